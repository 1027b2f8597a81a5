//! The commands for clusters in Kubernetes, as a person runs them, with an API server and members in memory.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a failing step is the test's failure"
)]

mod memory;

use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use flate2::read::GzDecoder;
use serde_json::{Value, json};

use self::memory::Memory;

/// A Kubernetes with the cluster `orders` in the namespace `shop`, and its members `orders-0`, which leads, and `orders-1`.
struct Bed {
    folder: tempfile::TempDir,
    api: Memory,
    members: [Memory; 2],
    /// `MEMBER_PORTS` of the program that stands in for kubectl.
    ports: String,
}

fn pod(name: &str, node: &str) -> Value {
    json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {
            "name": name, "namespace": "shop", "labels": {
                "app.kubernetes.io/name": "althing", "app.kubernetes.io/instance": "orders",
                "app.kubernetes.io/component": "member"
            },
            "ownerReferences": [
                {"apiVersion": "althing.dev/v1alpha1", "kind": "RaftCluster", "name": "orders", "uid": "u", "controller": true}
            ]
        },
        "spec": {"nodeName": node, "containers": [{"name": "member", "env": [{"name": "PASSWORD", "value": PLANTED}]}]},
        "status": {
            "phase": "Running", "conditions": [{"type": "Ready", "status": "True"}],
            "containerStatuses": [{
                "name": "member", "restartCount": 0, "ready": true, "image": "i", "imageID": "i"
            }]
        }
    })
}

fn shards(role: &str, leader: &str) -> Value {
    json!([{
        "id": 0, "role": role, "leader": leader, "term": 1, "commitIndex": 1, "appliedIndex": 1, "lastIndex": 1, "revision": 1,
        "configIndex": 1, "voters": ["a", "b"], "learners": [], "progress": [], "hibernating": true
    }])
}

/// A secret that no bundle may have.
const PLANTED: &str = "hunter2-planted";

impl Bed {
    fn new() -> Bed {
        let bed = Bed {
            folder: tempfile::tempdir().unwrap(),
            api: Memory::default(),
            members: Default::default(),
            ports: String::new(),
        };
        bed.api.put(
            "raftclusters",
            json!({
                "apiVersion": "althing.dev/v1alpha1", "kind": "RaftCluster",
                "metadata": {
                    "name": "orders", "namespace": "shop",
                    "annotations": {"kubectl.kubernetes.io/last-applied-configuration": PLANTED}
                },
                "spec": {"members": 3, "version": "0.1.0", "storage": {"size": "1Gi"}},
                "status": {"lastValidSpec": PLANTED, "members": [
                    {"name": "orders-0", "ordinal": 0, "role": "Leader", "ready": true},
                    {"name": "orders-1", "ordinal": 1, "role": "Voter", "ready": true},
                    {"name": "orders-2", "ordinal": 2, "role": "Voter", "ready": false, "reason": "Silent"}
                ]}
            }),
        );
        let mut ports = String::new();
        for (number, member) in bed.members.iter().enumerate() {
            let (name, id) = (format!("orders-{number}"), ["a", "b"][number]);
            bed.api.put("pods", pod(&name, &format!("node-{number}")));
            let status = json!({
                "name": name, "memberId": id, "clusterId": "c1", "version": "0.1.0", "peerAddress": "", "clientUrls": [],
                "adminUrl": "", "ready": true, "notReadyReason": "", "uptimeSeconds": 1,
                "storage": {"walBytes": 1024, "stateBytes": 1024, "freeBytes": 1048576},
                "shards": shards(["Leader", "Follower"][number], "a")
            });
            member.page("/v1/status", status);
            member.page("/metrics", "althing_grpc_requests_total{code=\"OK\"} 7\n");
            ports += &format!("{name}={} ", member.serve());
        }
        let server = format!("http://127.0.0.1:{}", bed.api.serve());
        let kubeconfig = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "bed",
            "contexts": [{"name": "bed", "context": {"cluster": "bed", "user": "bed", "namespace": "shop"}}],
            // Without an authority, the client would want those of this machine.
            "clusters": [{"name": "bed", "cluster": {"server": server, "certificate-authority-data": ""}}],
            "users": [{"name": "bed", "user": {}}]
        });
        std::fs::write(bed.folder.path().join("kubeconfig"), kubeconfig.to_string()).unwrap();
        Bed { ports, ..bed }
    }

    /// Runs a command. Returns what it prints, or what it complains.
    fn run(&self, line: &str) -> Result<String, String> {
        let stand_in = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/kubernetes/bin");
        let path = format!("{}:{}", stand_in.display(), std::env::var("PATH").unwrap_or_default());
        let mut command = Command::new(env!("CARGO_BIN_EXE_althing"));
        // A proxy of this machine does not lead to the servers of the test.
        for variable in ["HTTPS_PROXY", "https_proxy", "KUBERNETES_SERVICE_HOST"] {
            command.env_remove(variable);
        }
        let output = command
            .arg("--kube")
            .args(line.split(' '))
            .current_dir(self.folder.path())
            .env("KUBECONFIG", self.folder.path().join("kubeconfig"))
            .env("HOME", self.folder.path())
            .env("PATH", path)
            .env("MEMBER_PORTS", &self.ports)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        println!("{line}: {output:?}");
        if output.status.success() {
            Ok(String::from_utf8(output.stdout).unwrap())
        } else {
            Err(String::from_utf8(output.stderr).unwrap())
        }
    }
}

#[test]
fn the_leader_gives_its_shards_to_another_member() {
    let bed = Bed::new();
    bed.members[0].page(
        "/v1/shards/0/transfer-leader",
        json!({"shards": shards("Follower", "b")}),
    );
    let said = bed.run("transfer-leader orders --to orders-1").unwrap();
    assert_eq!(
        said,
        "in Kubernetes, context bed: orders-0 has given up 1 shard: orders-1 leads 1 of them\n"
    );
    let requests = bed.members[0].content().requests.join("\n");
    assert!(
        requests.contains(r#"POST /v1/shards/0/transfer-leader {"to":"b"}"#),
        "{requests}"
    );
}

#[test]
fn a_shard_is_tried_again_at_a_holder_only_after_the_one_before_has_succeeded() {
    const PATH: &str = "/v1/shards/0/retry";
    let bed = Bed::new();
    let conditions = |member| json!({"member": member, "keyspaces": {}});
    let retries = |at: usize| bed.members[at].content().requests.join("\n").matches(PATH).count();
    bed.members[1].page(PATH, conditions(json!([])));
    assert!(bed.run("retry-shard orders 0").unwrap_err().contains("orders-0: "));
    bed.members[0].page(
        PATH,
        conditions(json!([{"kind": "ShardSuspended", "message": "it panics"}])),
    );
    assert!(
        bed.run("retry-shard orders 0")
            .unwrap_err()
            .contains("orders-0: it panics")
    );
    assert_eq!([0, 1].map(retries), [2, 0]);
    assert!(
        bed.run("retry-shard orders 0 --member orders-1")
            .unwrap()
            .contains("shard 0 runs at orders-1")
    );
    bed.members[0].page(PATH, conditions(json!([])));
    assert!(bed.run("retry-shard orders 0").unwrap().contains("runs at orders-0"));
    assert_eq!([0, 1].map(retries), [3, 2]);
    assert!(bed.run("retry-shard orders 99").unwrap_err().contains("holds shard 99"));
}

#[test]
fn a_drain_is_held_by_the_budget_until_the_silent_member_is_back() {
    let bed = Bed::new();
    let budget = |allowed: i32| {
        json!({
            "metadata": {"name": "orders", "namespace": "shop"},
            "spec": {"selector": {"matchLabels": {"app.kubernetes.io/instance": "orders"}}},
            "status": {"disruptionsAllowed": allowed, "currentHealthy": 2 + allowed, "desiredHealthy": 2, "expectedPods": 3}
        })
    };
    bed.api.put("nodes", json!({"metadata": {"name": "node-1"}}));
    bed.api.put("poddisruptionbudgets", budget(0));
    let held = bed.run("drain-check node-1").unwrap_err();
    assert!(
        held.contains("shop/orders-1") && held.contains("orders-2 must serve first"),
        "{held}"
    );
    bed.api.put("poddisruptionbudgets", budget(1));
    let passes = bed.run("drain-check node-1").unwrap();
    assert!(
        passes.starts_with("`kubectl drain node-1` would go through now: 1 pod"),
        "{passes}"
    );
    let unknown = bed.run("drain-check node-7").unwrap_err();
    assert!(unknown.contains("there is no node node-7"), "{unknown}");
}

#[test]
fn a_support_bundle_has_logs_and_metrics_and_no_secret() {
    let bed = Bed::new();
    let secret = json!({"metadata": {"name": "orders-members", "namespace": "shop"}, "data": {"key": PLANTED}});
    bed.api.put("secrets", secret);
    for member in ["orders-0", "orders-1"] {
        let path = format!("/api/v1/namespaces/shop/pods/{member}/log");
        bed.api
            .page(&path, format!("a line of {member}\nlogs in with password={PLANTED}\n"));
    }
    bed.run("support-bundle orders --file bundle.tar.gz").unwrap();
    let path = bed.folder.path().join("bundle.tar.gz");
    let mode = std::fs::metadata(&path).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let mut bytes = Vec::new();
    let packed = std::fs::File::open(path).unwrap();
    GzDecoder::new(packed).read_to_end(&mut bytes).unwrap();
    let text = String::from_utf8_lossy(&bytes);
    for expected in [
        "objects/raftclusters.json",
        "a line of orders-1",
        "members/orders-0/metrics.txt",
        "althing_grpc_requests_total",
        "members/orders-1/status.json",
    ] {
        assert!(text.contains(expected), "{expected} is missing: {text}");
    }
    assert!(!text.contains(PLANTED), "{text}");
    let requests = bed.api.content().requests.join("\n");
    assert!(!requests.contains("/secrets"), "{requests}");
}

#[test]
fn top_shows_what_members_use_without_a_metrics_api() {
    let bed = Bed::new();
    let said = bed.run("top orders").unwrap();
    let row = said.lines().find(|line| line.starts_with("orders-0")).unwrap();
    let cells: Vec<&str> = row.split("  ").map(str::trim).filter(|cell| !cell.is_empty()).collect();
    assert_eq!(
        cells,
        ["orders-0", "-", "-", "2.0 KiB", "1.0 MiB", "1", "1", "0", "-"],
        "{said}"
    );
}

#[test]
fn why_asks_members_for_two_windows_and_ranks_what_is_unusual() {
    let bed = Bed::new();
    let silent = bed.run("why orders --since 15m").unwrap();
    for words in [
        "no member remembers enough",
        "note: orders-0 says nothing",
        "1. orders-2 does not answer\n",
        "note: orders-2 says nothing: it has no pod",
    ] {
        assert!(silent.contains(words), "{silent}");
    }
    for member in &bed.members {
        let lost = json!({
            "secondsAgo": 60, "kind": "PeerLost", "subject": "orders-2", "count": 1, "text": "lost the connection to orders-2"
        });
        let history = json!({
            "stepSeconds": 5, "recordedSeconds": 100_000, "wallMillis": 0, "series": {}, "events": [lost]
        });
        member.page("/v1/history", history);
    }
    let said = bed.run("why --since 15m").unwrap();
    assert!(said.contains("1. orders-2 does not answer\n"), "{said}");
    let requests = bed.members[1].content().requests.join("\n");
    for query in ["sinceSeconds=900&untilSeconds=0", "sinceSeconds=4500&untilSeconds=900"] {
        assert!(requests.contains(query), "{requests}");
    }
    let said: Value = serde_json::from_str(&bed.run("why orders --since 15m -o json").unwrap()).unwrap();
    assert_eq!(said["report"]["findings"][0]["cause"], "LostMember");
    let refused = bed.run("why orders --since 30h").unwrap_err();
    assert!(refused.contains("members remember 26 hours"), "{refused}");
}

#[test]
fn a_recovery_waits_for_the_consent_of_a_person() {
    let bed = Bed::new();
    let asks = json!({"status": {
        "phase": "AwaitsConsent", "message": "read", "mayBeLost": ["the newest writes"], "consent": "orders-0 goes on"
    }});
    let done = json!({"status": {"phase": "Recovered", "message": "the survivor serves"}});
    bed.api.content().reactions.insert(("POST", "raftrecoveries"), asks);
    bed.api.content().reactions.insert(("PATCH", "raftrecoveries"), done);

    let unnamed = bed.run("recover orders").unwrap_err();
    assert!(unnamed.contains("these do not serve now: orders-2"), "{unnamed}");
    let unasked = bed.run("recover orders --lost orders-1,orders-2").unwrap_err();
    assert!(unasked.contains("without your consent nothing is done"), "{unasked}");
    let said = bed.run("recover orders --lost orders-1,orders-2 --yes --wait").unwrap();
    assert!(
        said.contains("- the newest writes") && said.ends_with("the survivor serves\n"),
        "{said}"
    );
    let content = bed.api.content();
    let made = content
        .objects
        .iter()
        .filter(|((resource, ..), _)| resource == "raftrecoveries");
    let consents: Vec<&Value> = made.map(|(_, object)| &object["spec"]["consent"]).collect();
    assert_eq!(
        consents,
        [&json!("orders-0 goes on")],
        "the second run goes on with the first object"
    );
}

#[test]
fn a_backup_goes_where_the_schedule_has_its_backups() {
    let bed = Bed::new();
    let storage = json!({"s3": {"bucket": "backups"}, "keySecretName": "backup-key"});
    bed.api.put(
        "raftbackupschedules",
        json!({
            "apiVersion": "althing.dev/v1alpha1", "kind": "RaftBackupSchedule",
            "metadata": {"name": "daily", "namespace": "shop"},
            "spec": {"clusterRef": {"name": "orders"}, "keyspace": "default", "storage": storage}
        }),
    );
    let ready = json!({
        "type": "Ready", "status": "True", "reason": "Complete", "message": "everything up to revision 7 is there",
        "lastTransitionTime": "2026-01-01T00:00:00Z"
    });
    let complete = json!({"status": {"phase": "Complete", "revision": 7, "conditions": [ready]}});
    for resource in ["raftbackups", "raftrestores"] {
        bed.api.content().reactions.insert(("POST", resource), complete.clone());
    }
    let said = bed.run("backup raftbackupschedule/daily --wait").unwrap();
    assert!(said.contains("is complete: everything up to revision 7"), "{said}");
    let said = bed
        .run("restore raftbackupschedule/daily --keyspace again -o json")
        .unwrap();
    assert!(said.contains("\"kind\": \"raftrestore\""), "{said}");
    let content = bed.api.content();
    let spec = |kind: &str| {
        let mut found = content.objects.iter().filter(|((resource, ..), _)| resource == kind);
        found.next().unwrap().1["spec"].clone()
    };
    let (backup, restore) = (spec("raftbackups"), spec("raftrestores"));
    assert_eq!((&backup["storage"], &restore["storage"]), (&storage, &storage));
    assert_eq!(backup["clusterRef"]["name"], "orders");
    assert_eq!(
        (&restore["keyspace"], &restore["savedKeyspace"]),
        (&json!("again"), &json!("default"))
    );
}

#[test]
fn a_backup_that_names_no_keyspace_saves_all_and_its_retention_spans_commands() {
    let bed = Bed::new();
    bed.run("backup pvc/backups --keep 3").unwrap();
    let content = bed.api.content();
    let mut objects = content.objects.iter();
    let (_, backup) = objects.find(|((resource, ..), _)| resource == "raftbackups").unwrap();
    assert_eq!(backup["spec"]["allKeyspaces"], true);
    assert_eq!(
        backup["metadata"]["annotations"]["althing.dev/backup-series"],
        "orders-command"
    );
}

/// Adds a second cluster, the tenant `blue` of `orders`, and a schedule of `orders` that fails.
fn with_failing_schedule() -> Bed {
    let bed = Bed::new();
    let failing = json!({
        "type": "Degraded", "status": "True", "reason": "FollowFailed", "message": "no such bucket",
        "lastTransitionTime": "2026-01-01T00:00:00Z"
    });
    let of_orders =
        json!({"clusterRef": {"name": "orders"}, "keyspace": "blue", "storage": {"s3": {"bucket": "backups"}}});
    for (kind, name, spec, status) in [
        (
            "RaftCluster",
            "next",
            json!({"version": "0.2.0", "storage": {"size": "1Gi"}}),
            json!({}),
        ),
        (
            "ShardLayout",
            "blue",
            of_orders.clone(),
            json!({"backup": {"failure": "its follower fails"}}),
        ),
        (
            "RaftBackupSchedule",
            "daily",
            of_orders,
            json!({"conditions": [failing]}),
        ),
    ] {
        let metadata = json!({"name": name, "namespace": "shop"});
        let object = json!({"apiVersion": "althing.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec, "status": status});
        bed.api.put(&format!("{}s", kind.to_lowercase()), object);
    }
    bed
}

#[test]
fn why_tells_of_failing_backups_for_a_tenant_and_for_its_cluster() {
    let bed = with_failing_schedule();
    for (name, part) in [
        ("blue", "It is not being saved: its follower fails"),
        ("orders", "why shardlayout/blue"),
    ] {
        let said = bed.run(&format!("why {name}")).unwrap();
        assert!(
            said.contains(part) && said.contains("daily is degraded (FollowFailed)"),
            "{said}"
        );
    }
}

#[test]
fn among_several_clusters_a_rollback_means_that_of_its_schedule() {
    let bed = with_failing_schedule();
    bed.run("restore raftbackupschedule/daily --keyspace blue --replace blue-before")
        .unwrap();
    let content = bed.api.content();
    let mut objects = content.objects.iter();
    let (_, restore) = objects.find(|((resource, ..), _)| resource == "raftrestores").unwrap();
    assert_eq!(restore["spec"]["clusterRef"]["name"], "orders");
}

#[test]
fn a_restore_that_names_no_keyspace_restores_all() {
    for (flags, all) in [("", json!(true)), (" --keyspace default", Value::Null)] {
        let bed = Bed::new();
        bed.run(&format!("restore pvc/backups{flags}")).unwrap();
        let content = bed.api.content();
        let mut objects = content.objects.iter();
        let (_, restore) = objects.find(|((resource, ..), _)| resource == "raftrestores").unwrap();
        assert_eq!(restore["spec"]["allKeyspaces"], all);
    }
}
