//! What the operator does by its agent's reports.

use std::sync::Arc;

use axum::routing::get;
use axum::{Json, Router};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::backups::{declare, degraded, keyspaces, reconcile_restore, settled};
use super::harness::{Harness, spec};
use super::members::Members;

const JOB: &str = "orders-agent";

/// The pod of the agent's Job.
struct AgentPod(Arc<Mutex<Value>>);

impl AgentPod {
    async fn start(harness: &Harness, net: u8) -> Self {
        let (address, report) = (Members::address(net, 9), Arc::new(Mutex::new(json!({}))));
        let listener = tokio::net::TcpListener::bind((address.as_str(), 2382)).await.unwrap();
        let served = Arc::clone(&report);
        let routes = Router::new().route("/", get(move || std::future::ready(Json(served.lock().clone()))));
        tokio::spawn(axum::serve(listener, routes).into_future());
        let metadata = json!({"name": "agent", "labels": {"batch.kubernetes.io/job-name": JOB}});
        let status = json!({"phase": "Running", "podIP": address});
        harness.foreign(
            "pods",
            json!({"metadata": metadata, "spec": {"containers": []}, "status": status}),
        );
        Self(report)
    }

    async fn tell(&self, harness: &mut Harness, report: Value) {
        *self.0.lock() = report;
        harness.reconcile_times(8).await;
    }
}

fn backup() -> Value {
    json!({"storage": {"s3": {"bucket": "backups", "folder": "fleet"}}})
}

fn names(names: &Value) -> Value {
    json!({"ageSeconds": 0, "createsNames": true, "names": names})
}

fn is_closed(harness: &Harness, keyspace: &str) -> bool {
    harness.group().layout.keyspaces[keyspace].request.loading
}

async fn with_location(net: u8) -> (Harness, AgentPod) {
    let mut harness = settled(net).await;
    harness.edit("raftclusters", "orders", |cluster| cluster["spec"]["backup"] = backup());
    let agent = AgentPod::start(&harness, net).await;
    harness.settle().await;
    (harness, agent)
}

async fn layout_reason(harness: &mut Harness, name: &str) -> String {
    for _ in 0..2 {
        harness.reconcile_layout(name).await.unwrap();
    }
    harness.layout_condition(name, "Ready").1
}

#[tokio::test]
async fn a_new_cluster_waits_for_its_location_and_is_a_standby_until_a_promotion_names_it() {
    let mut declared = spec(3);
    declared["backup"] = backup();
    declared["restoreFrom"] = json!({"storage": {"s3": {"bucket": "old"}}});
    let mut harness = Harness::new(171, declared).await;
    let agent = AgentPod::start(&harness, 171).await;
    agent.tell(&mut harness, json!({"failure": "no such bucket"})).await;
    assert_eq!(harness.condition("Ready").1, "LocationPending");
    assert!(harness.status().to_string().contains("no such bucket"));

    let lost = "00000000000000a1";
    let elsewhere = json!({"ageSeconds": 0, "otherHomes": [{"cluster": lost, "keyspaces": 2}]});
    for _ in 0..4 {
        agent.tell(&mut harness, elsewhere.clone()).await;
    }
    for kind in ["Ready", "Available"] {
        assert_eq!(harness.condition(kind), ("False".into(), "HomeElsewhere".into()));
    }
    assert_eq!(harness.condition("Degraded").0, "False");
    assert_eq!(harness.status()["location"]["otherHomes"][0]["clusterId"], lost);
    assert!(is_closed(&harness, "default"));

    for (to, is_meant) in [
        (json!("00000000000000b2"), false),
        (harness.status()["clusterId"].clone(), true),
    ] {
        harness.edit("raftclusters", "orders", |cluster| {
            cluster["spec"]["backup"]["promotion"] = json!({"from": [lost], "to": to, "force": true});
        });
        agent.tell(&mut harness, elsewhere.clone()).await;
        let job = harness.object("jobs", JOB).to_string();
        assert_eq!(job.contains("--promotion="), is_meant, "{job}");
    }
    for _ in 0..4 {
        agent
            .tell(&mut harness, names(&json!({"default": {"due": null}})))
            .await;
    }
    assert!(is_closed(&harness, "default"));
    assert_eq!(harness.condition("Available"), ("False".into(), "Restoring".into()));
    assert_eq!(harness.names("raftrestores"), Vec::<String>::new());
}

#[tokio::test]
async fn a_tenant_is_created_for_its_agent_to_open_only_if_a_recent_report_says_that_its_name_is_free() {
    let (mut harness, agent) = with_location(172).await;
    harness.declare("blue", 0, json!({"keyspace": "blue"}));
    for (report, reason) in [
        (json!({}), "LocationPending"),
        (json!({"ageSeconds": 31, "createsNames": true}), "LocationPending"),
        (json!({"ageSeconds": 0}), "HomeElsewhere"),
        (names(&json!({"blue": {"peer": "next"}})), "HomeElsewhere"),
        (names(&json!({"blue": "unrecorded"})), "HomeElsewhere"),
    ] {
        agent.tell(&mut harness, report.clone()).await;
        assert_eq!(layout_reason(&mut harness, "blue").await, reason, "{report}");
        assert_eq!(keyspaces(&harness), ["default"]);
    }
    agent.tell(&mut harness, names(&json!({}))).await;
    harness.settle_layout("blue").await;
    assert!(!is_closed(&harness, "blue") && harness.group().layout.keyspaces["blue"].request.awaits_home);

    // One that serves needs no location.
    harness.restart();
    agent.tell(&mut harness, json!({"failure": "the bucket is away"})).await;
    harness.edit("shardlayouts", "blue", |blue| blue["spec"]["quota"] = json!("64Mi"));
    harness.settle_layout("blue").await;
    assert_eq!(harness.condition("Ready").0, "True");
}

#[tokio::test]
async fn an_order_that_has_stayed_in_git_counts_only_where_the_location_has_nothing_to_give() {
    let (mut harness, agent) = with_location(173).await;
    let old = json!({"storage": {"s3": {"bucket": "old"}}});
    harness.declare("blue", 0, json!({"keyspace": "blue", "restoreFrom": old}));
    harness.declare("green", 0, json!({"keyspace": "green"}));
    agent
        .tell(
            &mut harness,
            names(&json!({"blue": {"due": null}, "green": {"due": null}})),
        )
        .await;
    for name in ["blue", "green"] {
        assert_eq!(layout_reason(&mut harness, name).await, "Restoring");
        assert!(is_closed(&harness, name));
    }
    assert_eq!(harness.names("raftrestores"), Vec::<String>::new());
    declare(
        &harness,
        "raftrestores",
        "RaftRestore",
        "old",
        json!({"keyspace": "green"}),
    );
    reconcile_restore(&mut harness, "old", 2).await;
    assert_eq!(harness.names("jobs"), [JOB]);
    harness.remove("raftrestores", "old");

    let damaged = json!({"unloadable": "its backup is damaged"});
    agent
        .tell(&mut harness, names(&json!({"blue": damaged, "green": damaged})))
        .await;
    assert_eq!(layout_reason(&mut harness, "green").await, "RestoreFailed");
    assert!(degraded(&harness, "shardlayouts", "green").contains("its backup is damaged"));
    for (id, restores) in [
        (json!("00000000000000a1"), 0),
        (harness.status()["clusterId"].clone(), 1),
    ] {
        harness.edit("shardlayouts", "blue", |blue| {
            blue["metadata"]["annotations"] = json!({"althing.dev/restore-into": id});
        });
        layout_reason(&mut harness, "blue").await;
        assert_eq!(harness.names("raftrestores").len(), restores);
    }
    declare(
        &harness,
        "raftrestores",
        "RaftRestore",
        "old",
        json!({"keyspace": "green"}),
    );
    for name in ["old", "blue-keyspace"] {
        reconcile_restore(&mut harness, name, 2).await;
    }
    assert_eq!(harness.names("jobs"), ["blue-keyspace-restore", JOB]);
    assert!(is_closed(&harness, "green"));
}

#[tokio::test]
async fn a_schedule_says_whether_its_cluster_has_a_location_with_records() {
    let mut harness = settled(175).await;
    declare(
        &harness,
        "raftbackupschedules",
        "RaftBackupSchedule",
        "daily",
        json!({}),
    );
    let agent = AgentPod::start(&harness, 175).await;
    for (backup, report, reason) in [
        (Value::Null, json!({}), "NoLocation"),
        (backup(), json!({"failure": "no conditional writes"}), "LocationPending"),
        (backup(), json!({"ageSeconds": 0, "createdAt": 60}), "BackedUp"),
    ] {
        harness.edit("raftclusters", "orders", |cluster| cluster["spec"]["backup"] = backup);
        agent.tell(&mut harness, report).await;
        harness.reconcile_schedule("daily").await.unwrap();
        let told = &harness.object("raftbackupschedules", "daily")["status"]["conditions"][4];
        assert_eq!([&told["type"], &told["reason"]], ["HomesRecorded", reason]);
    }
}

#[tokio::test]
async fn a_standby_is_closed_shows_its_lag_and_raises_no_alarm_unless_it_fails() {
    let (mut harness, agent) = with_location(174).await;
    let old = json!({"storage": {"s3": {"bucket": "old"}}});
    harness.declare("blue", 0, json!({"keyspace": "blue", "restoreFrom": old}));
    let current_at = k8s_openapi::jiff::Timestamp::now().as_second() - 500;
    for (failure, degraded) in [(None, "False"), (Some("its backup is damaged"), "True")] {
        let mut report = names(&json!({"default": "here", "blue": {"elsewhere": "a1"}}));
        report["standbys"] = json!({"blue": {"currentAt": current_at, "failure": failure, "wasForced": true}});
        agent.tell(&mut harness, report).await;
        assert_eq!(layout_reason(&mut harness, "blue").await, "HomeElsewhere");
        assert!(is_closed(&harness, "blue"));
        assert_eq!(harness.layout_condition("blue", "Degraded").0, degraded);
        assert_eq!(
            harness.object("shardlayouts", "blue")["status"]["standbyLagSeconds"],
            960
        );
    }
    harness.reconcile_times(2).await;
    assert_eq!(super::layouts::events(&harness, "ForcedAway"), 1);
    let metrics = &harness.context.metrics;
    assert_eq!(metrics.standbys.get("shop", "orders", "blue"), Some(current_at));
    assert_eq!(
        ["default", "blue"].map(|name| metrics.keyspaces.available("shop", "orders", name)),
        [Some(1), None]
    );

    let status = &harness.object("shardlayouts", "blue")["status"];
    assert_eq!([&status["size"], &status["currentShards"]], [&Value::Null, &json!(1)]);

    // The agent has closed a tenant, and its report is from before that.
    agent.tell(&mut harness, names(&json!({"blue": "here"}))).await;
    assert_eq!(layout_reason(&mut harness, "blue").await, "HandingOver");
    assert_eq!(harness.names("raftrestores"), Vec::<String>::new());
    assert_eq!(harness.context.metrics.standbys.get("shop", "orders", "blue"), None);
}

#[tokio::test]
async fn a_deleted_standby_frees_its_name_at_once_and_a_tenant_that_is_due_here_keeps_its_grace_period() {
    let (mut harness, agent) = with_location(204).await;
    let standings = json!({"default": "here", "blue": {"elsewhere": "a1"}, "amber": {"due": null}});
    agent.tell(&mut harness, names(&standings)).await;
    for name in ["blue", "amber"] {
        let spec = json!({"keyspace": name, "deletionPolicy": "Delete", "deletionGraceSeconds": 600});
        harness.declare(name, 0, spec);
        layout_reason(&mut harness, name).await;
        harness.delete("shardlayouts", name);
        harness.reconcile_layout(name).await.unwrap();
    }
    assert_eq!(harness.group().rows.graces, [0, 600]);
}

#[tokio::test]
async fn a_home_shows_a_planned_order_and_its_agent_gets_the_same_as_text() {
    let (mut harness, agent) = with_location(178).await;
    let order = json!({"from": ["00000000000000a1"], "to": "00000000000000b2", "force": false, "id": "$(AWS_SECRET_ACCESS_KEY)"});
    agent
        .tell(&mut harness, json!({"ageSeconds": 0, "request": order}))
        .await;
    assert_eq!(harness.status()["location"]["request"], order);
    assert_eq!(super::layouts::events(&harness, "PromotionRequested"), 1);
    harness.edit("raftclusters", "orders", |cluster| {
        cluster["spec"]["backup"]["promotion"] = order
    });
    agent.tell(&mut harness, names(&json!({}))).await;
    assert!(
        harness
            .object("jobs", JOB)
            .to_string()
            .contains("$$(AWS_SECRET_ACCESS_KEY)")
    );
}

#[tokio::test]
async fn an_agent_that_fails_for_long_is_started_again_with_the_present_credentials() {
    let (mut harness, agent) = with_location(176).await;
    harness.edit("jobs", JOB, |job| {
        job["metadata"]["creationTimestamp"] = json!("2020-01-01T00:00:00Z")
    });
    let first = harness.object("jobs", JOB)["metadata"]["uid"].clone();
    for (age, stays) in [(10, true), (61, false)] {
        agent
            .tell(&mut harness, json!({"ageSeconds": age, "failure": "403"}))
            .await;
        assert_eq!(harness.object("jobs", JOB)["metadata"]["uid"] == first, stays);
    }
}
