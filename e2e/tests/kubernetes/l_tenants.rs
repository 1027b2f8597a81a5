//! Tenants that are one `ShardLayout` each, as docs/operate/tenants.md says.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use althing_harness::command::{run, wait_until};
use althing_harness::scrape::Scrape;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::fixtures::{
    CHANGE_LIMIT, Cluster, OPERATOR_NAMESPACE, condition_of, insist, install_operator, kubectl, replace_operator_pods,
    testbed, with_files,
};
use crate::l_hosted::{ENTRIES, Tenant};
use crate::m_lost_data::{ANY_HOST, wait_phase};
use crate::m_whole_cluster::{SCHEDULE, apply, base, object, source};

pub(crate) fn layout(cluster: &Cluster<'_>, name: &str) -> Value {
    let spec = json!({"clusterRef": {"name": cluster.name}, "keyspace": name, "replicas": 3, "service": {}});
    object(cluster, "ShardLayout", name, &spec)
}

/// Declares a tenant with a namespace of its own, whose Secret `etcd` accepts its credentials.
fn host<'a>(cluster: &Cluster<'a>, name: &str) -> Cluster<'a> {
    let home = Cluster::named(cluster.testbed, &format!("{}-{name}", cluster.name));
    kubectl(cluster.testbed, &["create", "namespace", &home.namespace]);
    home.kubectl(&["create", "secret", "generic", "etcd"]);
    home.kubectl(&[
        "annotate",
        "secret",
        "etcd",
        &format!("althing.dev/accept-from={}/{name}", cluster.namespace),
    ]);
    apply(cluster, [delivered(cluster, name, &home)]);
    home
}

fn delivered(cluster: &Cluster<'_>, name: &str, home: &Cluster<'_>) -> Value {
    let mut declared = layout(cluster, name);
    declared["spec"]["deliverTo"] = json!([{"namespace": home.namespace, "secretName": "etcd"}]);
    declared
}

pub(crate) fn address(cluster: &Cluster<'_>, layout: &str) -> String {
    cluster.kubectl(&[
        "get",
        "service",
        &format!("{layout}-keyspace"),
        "-o=jsonpath={.spec.clusterIP}",
    ])
}

pub(crate) fn client(cluster: &Cluster<'_>, address: &str, files: &TempDir) -> Command {
    let mut etcdctl = with_files(
        cluster.testbed.etcdctl(&format!("https://{address}:2379")).unwrap(),
        files,
    );
    etcdctl.arg(ANY_HOST);
    etcdctl
}

/// The ready pods behind a layout's Service.
pub(crate) fn endpoints(cluster: &Cluster<'_>, layout: &str) -> BTreeSet<String> {
    let ready = "-o=jsonpath={.items[*].endpoints[?(@.conditions.ready==true)].targetRef.name}";
    let names = cluster.kubectl(&[
        "get",
        "endpointslices",
        &format!("-l=kubernetes.io/service-name={layout}-keyspace"),
        ready,
    ]);
    names.split_whitespace().map(str::to_owned).collect()
}

/// Waits until a layout's Service leads to the voters of its shard, and returns them.
fn wait_endpoints(cluster: &Cluster<'_>, layout: &str, count: usize) -> BTreeSet<String> {
    cluster.wait_object(
        &format!("shardlayout/{layout}"),
        "has its Service at its voters",
        |found| {
            let voters: BTreeSet<String> =
                serde_json::from_value(found["status"]["shards"][0]["voters"].clone()).unwrap_or_default();
            let found = endpoints(cluster, layout);
            (voters.len() == count && voters == found)
                .then_some(voters)
                .ok_or(format!("{found:?}"))
        },
    )
}

fn wait_for_backup(cluster: &Cluster<'_>) {
    cluster.wait_object(SCHEDULE, "has a backup", |found| {
        found["status"]["lastBackupAt"]
            .as_str()
            .map(drop)
            .ok_or_else(|| found["status"].to_string())
    });
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn default_has_declared_users_and_keeps_them_in_a_rollback() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let (s3, cluster) = (testbed.s3_server().unwrap(), Cluster::named(&testbed, "ordinary"));
    let mut objects = base(&cluster, &s3, &Value::Null);
    let password = format!("of-{}", std::process::id());
    let auth = json!({
        "roles": [{"name": "app", "permissions": [{"prefix": "/app/", "access": "ReadWrite"}]}],
        "users": [{"name": "app", "passwordSecretName": "app", "roles": ["app"]}],
    });
    objects.extend([
        json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "app"}, "stringData": {"password": password}}),
        object(&cluster, "ShardLayout", "main", &json!({"clusterRef": {"name": cluster.name}, "auth": auth})),
    ]);
    let schedule = objects
        .iter()
        .position(|one| one["kind"] == "RaftBackupSchedule")
        .unwrap();
    let mut schedule = objects.remove(schedule);
    apply(&cluster, objects);
    cluster.wait_ready(3, CHANGE_LIMIT);
    let cluster = cluster.with_tls();
    cluster.wait_layout("main", 1);
    let put = |key: &str| {
        run(cluster
            .client()
            .args(["put", key, "v", &format!("--user=app:{password}")]))
    };
    insist("the user writes", || put("/app/good"));
    assert!(put("/other").unwrap_err().to_string().contains("permission denied"));

    schedule["spec"]["continuous"] = false.into();
    apply(&cluster, [schedule]);
    wait_for_backup(&cluster);
    put("/app/mistake").unwrap();
    let mut restore = source(&s3);
    restore["clusterRef"] = json!({"name": cluster.name});
    restore["replace"] = json!({"confirmKeyspace": "default", "saveAs": "before"});
    apply(&cluster, [object(&cluster, "RaftRestore", "undo", &restore)]);
    wait_phase(&cluster, "raftrestore/undo", "Complete");
    insist("the user writes again", || put("/app/next"));
    let keys = cluster.etcdctl(&["get", "--prefix", "--keys-only", "/"]);
    assert_eq!(Vec::from_iter(keys.split_whitespace()), ["/app/good", "/app/next"]);
    assert!(put("/other").unwrap_err().to_string().contains("permission denied"));
    cluster.wait_ready(3, CHANGE_LIMIT);
    cluster.leader();
    cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_tenant_has_declared_users_and_a_certificate_that_is_revoked_alone() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::declare(&testbed, "access", 3, "  tls: {mode: Auto}\n");
    let homes = ["blue", "green"].map(|name| host(&cluster, name));
    for name in ["blue", "green"] {
        cluster.wait_layout(name, 1);
    }
    let [blue, green] = ["blue", "green"].map(|name| address(&cluster, name));
    let [old, of_green] = [0, 1].map(|at| homes[at].secret_files("etcd", &ENTRIES));
    let put = |address: &str, files: &TempDir, more: &[&str]| {
        run(client(&cluster, address, files).args(["put", "/app/k", "v"]).args(more))
    };
    insist("blue serves", || put(&blue, &old, &[]));
    insist("green serves", || put(&green, &of_green, &[]));
    assert!(put(&green, &old, &[]).is_err() && put(&cluster.address(), &old, &[]).is_err());

    let password = |text: &str| {
        let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "app"}, "stringData": {"password": text}});
        apply(&cluster, [secret]);
        format!("--user=app:{text}")
    };
    let login = password(&format!("first-{}", std::process::id()));
    let auth = |access: &str| {
        let roles = json!([{"name": "app", "permissions": [{"prefix": "/app/", "access": access}]}]);
        let users = json!([{"name": "app", "passwordSecretName": "app", "roles": ["app"]}]);
        cluster.edit_object("shardlayout/blue", &json!({"auth": {"users": users, "roles": roles}}));
        cluster.wait_layout("blue", 1);
    };
    auth("ReadWrite");
    put(&blue, &old, &[&login]).unwrap();
    let denied = run(client(&cluster, &blue, &old).args(["put", "/other", "v", &login]));
    assert!(denied.unwrap_err().to_string().contains("permission denied"));
    let next_login = password(&format!("second-{}", std::process::id()));
    auth("Read");
    assert!(
        put(&blue, &old, &[&next_login])
            .unwrap_err()
            .to_string()
            .contains("permission denied")
    );
    assert!(
        put(&blue, &old, &[&login])
            .unwrap_err()
            .to_string()
            .contains("authentication failed")
    );

    cluster.edit_object("shardlayout/blue", &json!({"auth": null}));
    cluster.wait_layout("blue", 1);
    let removed = put(&blue, &old, &[&next_login]).unwrap_err().to_string();
    assert!(removed.contains("authentication failed"), "{removed}");

    cluster.edit_object("shardlayout/blue", &json!({"tls": {"revokedAt": "now"}}));
    cluster.wait_layout("blue", 1);
    let new = homes[0].secret_files("etcd", &ENTRIES);
    insist("the new certificate is root", || put(&blue, &new, &[]));
    wait_until("no member takes the former certificate", CHANGE_LIMIT, || {
        let is_refused = (0..6).all(|_| put(&blue, &old, &["--command-timeout=1s"]).is_err());
        is_refused.then_some(()).ok_or_else(String::new)
    })
    .unwrap();
    // With `Retain`, garbage collection leaves the way in.
    cluster.kubectl(&[
        "delete",
        "shardlayout",
        "green",
        "--cascade=foreground",
        "--timeout=120s",
    ]);
    apply(&cluster, [delivered(&cluster, "green", &homes[1])]);
    cluster.wait_layout("green", 1);
    assert_eq!(address(&cluster, "green"), green);
    put(&green, &of_green, &[]).unwrap();
    for home in homes {
        kubectl(&testbed, &["delete", "namespace", &home.namespace, "--wait=false"]);
    }
    cluster.delete();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_tenants_service_drops_a_lost_member_while_the_operator_is_down() {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create(&testbed, "unattended", 5);
    apply(&cluster, [layout(&cluster, "blue")]);
    cluster.wait_layout("blue", 1);
    let voters = wait_endpoints(&cluster, "blue", 3);
    let scale = |replicas: u32| {
        let args = ["scale", "deployment", "--all", &format!("--replicas={replicas}")];
        testbed.kubectl_in(OPERATOR_NAMESPACE, &args).unwrap();
    };
    scale(0);
    replace_operator_pods(&testbed);
    cluster.kubectl(&["delete", "pod", voters.first().unwrap(), "--grace-period=1"]);
    wait_until("the Service has two endpoints", CHANGE_LIMIT, || {
        let left = endpoints(&cluster, "blue");
        (left.len() == 2).then_some(()).ok_or(format!("{left:?}"))
    })
    .unwrap();
    let url = format!("http://{}:2379", address(&cluster, "blue"));
    let put = || run(testbed.etcdctl(&url)?.args(["put", "k", "v"]));
    insist("the two have a leader", put);
    for _ in 0..10 {
        put().unwrap();
    }
    scale(2);
    assert_eq!(wait_endpoints(&cluster, "blue", 3), voters);
    cluster.delete();
}

/// Runs `work` while a control plane writes all the time. Returns how many writes there were, and the errors.
fn while_writing(tenant: &Tenant<'_>, work: impl FnOnce()) -> (usize, Vec<String>) {
    struct Stop<'a>(&'a AtomicBool);
    impl Drop for Stop<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    let stopped = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let (mut count, mut errors) = (0, Vec::new());
            while !stopped.load(Ordering::Relaxed) {
                count += 1;
                let mut kubectl = tenant.control_plane.kubectl().unwrap();
                kubectl.args([
                    "annotate",
                    "--overwrite",
                    "namespace",
                    "default",
                    &format!("count={count}"),
                ]);
                errors.extend(run(&mut kubectl).err().map(|error| error.to_string()));
                std::thread::sleep(Duration::from_secs(1));
            }
            (count, errors)
        });
        let stop = Stop(&stopped);
        work();
        drop(stop);
        writer.join().unwrap()
    })
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn long_of_two_hundred_tenants_one_is_rolled_back_while_its_neighbour_serves() {
    const TENANTS: usize = 200;
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let s3 = testbed.s3_server().unwrap();
    let mut cluster = Cluster::named(&testbed, "hosting");
    let mut objects = base(&cluster, &s3, &Value::Null);
    let mut schedule = objects.pop().unwrap();
    (schedule["spec"]["allKeyspaces"], schedule["spec"]["keyspace"]) = (false.into(), "blue".into());
    objects.last_mut().unwrap()["spec"]["members"] = 9.into();
    apply(&cluster, objects);
    cluster.wait_ready(9, CHANGE_LIMIT);
    cluster.files = Some(cluster.client_files());

    let begun = Instant::now();
    let homes = ["blue", "green"].map(|name| host(&cluster, name));
    apply(
        &cluster,
        (2..TENANTS).map(|number| layout(&cluster, &format!("t{number}"))),
    );
    wait_until("all tenants are Ready", Duration::from_secs(900), || {
        std::thread::sleep(Duration::from_secs(3));
        let all = testbed
            .get(&["shardlayouts", "--namespace", &cluster.namespace])
            .map_err(|error| error.to_string())?;
        let ready = all["items"]
            .as_array()
            .unwrap()
            .iter()
            .map(|layout| condition_of(layout, "Ready"));
        let others: Vec<_> = ready
            .filter(|ready| ready.as_ref().is_none_or(|(status, ..)| status != "True"))
            .collect();
        others
            .is_empty()
            .then_some(())
            .ok_or_else(|| format!("{} are not, such as {:?}", others.len(), others[0]))
    })
    .unwrap();
    println!(
        "{TENANTS} tenants are Ready after {:.0} s",
        begun.elapsed().as_secs_f64()
    );
    let sets = cluster.kubectl(&[
        "get",
        "services",
        r"-o=jsonpath={.items[*].metadata.annotations.althing\.dev/members}",
    ]);
    println!(
        "their Services lead to {:?}",
        sets.split_whitespace().collect::<BTreeSet<_>>()
    );

    let [blue, green] = [(0, "blue", 7443), (1, "green", 8443)].map(|(at, name, port)| {
        let host = format!("{} {name}-keyspace.{}.svc", address(&cluster, name), cluster.namespace);
        Tenant::start_with(&testbed, (name, port), homes[at].secret_files("etcd", &ENTRIES), &host)
    });
    for tenant in [&blue, &green] {
        tenant.control_plane.wait_ready().unwrap();
        tenant.write("settings");
    }
    let (mut all, mut forwarded) = (0.0, 0.0);
    let holders = ["blue", "green"].map(|name| (name, wait_endpoints(&cluster, name, 3)));
    for member in (0..9).map(|ordinal| format!("hosting-{ordinal}")) {
        let ip = cluster.kubectl(&["get", "pod", &member, "-o=jsonpath={.status.podIP}"]);
        let page = Scrape::parse(&cluster.read_admin(&format!("https://{ip}:2381/metrics")));
        for (name, voters) in &holders {
            let requests = page.get(&format!(r#"althing_keyspace_requests_total{{keyspace="{name}"}}"#));
            all += requests;
            forwarded += if voters.contains(&member) { 0.0 } else { requests };
        }
    }
    println!("{forwarded} of {all} requests came to a member without a replica");
    assert!(all > 0.0 && forwarded <= all * 0.05);

    schedule["spec"]["continuous"] = false.into();
    schedule["spec"]["cron"] = Value::Null;
    schedule["spec"]["timeZone"] = Value::Null;
    apply(&cluster, [schedule]);
    wait_for_backup(&cluster);
    blue.write("mistake");
    let (writes, errors) = while_writing(&green, || {
        let mut restore = source(&s3);
        restore["clusterRef"] = json!({"name": cluster.name});
        restore["keyspace"] = "blue".into();
        restore["replace"] = json!({"confirmKeyspace": "blue", "saveAs": "blue-before"});
        apply(&cluster, [object(&cluster, "RaftRestore", "undo", &restore)]);
        wait_phase(&cluster, "raftrestore/undo", "Complete");
        // This list comes from the apiserver's watch cache, which has to reload.
        let cached = || blue.get(&["--raw", "/api/v1/namespaces/shop/configmaps?resourceVersion=0"]);
        wait_until("blue has forgotten its mistake", CHANGE_LIMIT, || {
            let list = cached();
            (list.contains("settings") && !list.contains("mistake"))
                .then_some(())
                .ok_or(list)
        })
        .unwrap();
        blue.write("afterwards");
    });
    println!("green wrote {writes} times during the rollback");
    assert_eq!(errors, Vec::<String>::new());
    assert!(
        s3.request(&testbed, "GET", "?prefix=blue-before")
            .unwrap()
            .contains("manifest.json")
    );

    let mut of_blue = (0, Vec::new());
    let of_green = while_writing(&green, || {
        of_blue = while_writing(&blue, || {
            for (replicas, name) in [(5, "blue"), (5, "green"), (3, "blue"), (3, "green")] {
                cluster.edit_object(&format!("shardlayout/{name}"), &json!({"replicas": replicas}));
                wait_endpoints(&cluster, name, replicas);
            }
            cluster.edit(&json!({"restartedAt": "now"}));
            cluster.wait_object("raftcluster/hosting", "begins its rollout", |found| {
                let is_observed = found["status"]["observedGeneration"] == found["metadata"]["generation"];
                is_observed.then_some(()).ok_or_else(String::new)
            });
            cluster.wait_ready(9, Duration::from_secs(900));
        });
    });
    println!("writes and errors during moves and a rollout: {of_blue:?}, {of_green:?}");
    assert!(of_blue.1.is_empty() && of_green.1.is_empty());
    drop((blue, green));
    for home in homes {
        kubectl(&testbed, &["delete", "namespace", &home.namespace, "--wait=false"]);
    }
    cluster.delete();
}
