//! One schedule for many tenants.

use althing_crds::RaftBackup;
use axum::routing::get;
use axum::{Json, Router};
use serde_json::{Value, json};

use super::backups::{declare, degraded, end, settled};
use super::harness::Harness;
use super::members::Members;

/// A schedule whose first backup has saved all but `green`. Returns the name of its continuous backup.
async fn partly_saved(harness: &mut Harness) -> String {
    for name in ["blue", "green"] {
        harness.declare(name, 0, json!({"keyspace": name}));
        harness.settle_layout(name).await;
    }
    declare(
        harness,
        "raftbackupschedules",
        "RaftBackupSchedule",
        "daily",
        json!({"allKeyspaces": true, "continuous": true}),
    );
    harness.reconcile_schedule("daily").await.unwrap();
    let full = harness.names("raftbackups").remove(0);
    harness.reconcile_run::<RaftBackup>("raftbackups", &full).await.unwrap();
    let report = json!({"keyspaceIds": [1, 2], "from": 60, "until": 60, "failure": "green is down"});
    end(harness, &format!("{full}-backup"), "Failed", &report.to_string());
    harness.reconcile_run::<RaftBackup>("raftbackups", &full).await.unwrap();
    harness.reconcile_schedule("daily").await.unwrap();
    let follower = harness
        .names("raftbackups")
        .into_iter()
        .find(|name| *name != full)
        .expect("the saved tenants are followed");
    harness
        .reconcile_run::<RaftBackup>("raftbackups", &follower)
        .await
        .unwrap();
    harness.reconcile_schedule("daily").await.unwrap();
    follower
}

async fn backups(harness: &mut Harness) -> [Value; 2] {
    harness.reconcile_schedule("daily").await.unwrap();
    harness.reconcile_all().await;
    ["blue", "green"].map(|name| harness.object("shardlayouts", name)["status"]["backup"].clone())
}

#[tokio::test]
async fn one_tenants_failure_neither_marks_the_others_nor_stops_their_window() {
    let mut harness = settled(189).await;
    let job = partly_saved(&mut harness).await + "-backup";
    let healthy = |until: &str| json!({"restorable": {"from": "1970-01-01T00:01:00Z", "until": until}, "cluster": "orders", "dueAt": until});
    let [blue, green] = backups(&mut harness).await;
    assert_eq!(blue, healthy("1970-01-01T00:01:00Z"));
    assert!(green["failure"].is_string() && green["restorable"].is_null(), "{green}");
    assert!(degraded(&harness, "raftbackupschedules", "daily").contains("green is down"));

    let progress = json!({"failure": "no leader", "until": 600, "keyspaces": {"2": {"until": 600}, "3": {"failure": "no leader"}}});
    follow(&harness, 189, &job, progress).await;
    assert_eq!(
        backups(&mut harness).await,
        [
            healthy("1970-01-01T00:10:00Z"),
            json!({"failure": "no leader", "dueAt": "2026-01-01T00:00:00Z"})
        ]
    );
}

#[tokio::test]
async fn a_recreated_schedule_adopts_its_continuous_backup_and_that_replaces_its_job() {
    let mut harness = settled(190).await;
    let follower = partly_saved(&mut harness).await;
    let job = format!("{follower}-backup");
    let chain = [
        ("raftbackupschedules", "daily"),
        ("raftbackups", &follower),
        ("jobs", &job),
    ];
    for (resource, name) in chain {
        harness.recreate(resource, name);
    }
    harness.reconcile_schedule("daily").await.unwrap();
    harness
        .reconcile_run::<RaftBackup>("raftbackups", &follower)
        .await
        .unwrap_err();
    harness
        .reconcile_run::<RaftBackup>("raftbackups", &follower)
        .await
        .unwrap();
    for pair in chain
        .map(|(resource, name)| harness.object(resource, name)["metadata"].clone())
        .windows(2)
    {
        assert_eq!(pair[1]["ownerReferences"][0]["uid"], pair[0]["uid"]);
    }
}

/// Lets the Job's pod run on node n2, where it reports this.
async fn follow(harness: &Harness, net: u8, job: &str, progress: Value) {
    let address = Members::address(net, 9);
    let listener = tokio::net::TcpListener::bind((address.as_str(), 2382)).await.unwrap();
    let routes = Router::new().route("/", get(move || std::future::ready(Json(progress.clone()))));
    tokio::spawn(axum::serve(listener, routes).into_future());
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": job, "uid": harness.object("jobs", job)["metadata"]["uid"]});
    let metadata =
        json!({"name": "follower", "labels": {"batch.kubernetes.io/job-name": job}, "ownerReferences": [owner]});
    let status = json!({"phase": "Running", "podIP": address});
    harness.foreign(
        "pods",
        json!({"metadata": metadata, "spec": {"nodeName": "n2", "containers": []}, "status": status}),
    );
    harness.edit("jobs", job, |job| job["status"] = json!({"ready": 1}));
}

/// After a turn of the follower and its schedule: why that is degraded, and the end of its window.
async fn schedule_after(harness: &mut Harness, follower: &str) -> (String, Value) {
    harness
        .reconcile_run::<RaftBackup>("raftbackups", follower)
        .await
        .unwrap();
    harness.reconcile_schedule("daily").await.unwrap();
    let until = harness.object("raftbackupschedules", "daily")["status"]["restorable"]["until"].clone();
    (degraded(harness, "raftbackupschedules", "daily"), until)
}

#[tokio::test]
async fn a_follower_whose_node_is_lost_gets_a_new_job_at_once_and_is_never_called_backed_up_meanwhile() {
    let mut harness = settled(163).await;
    let follower = partly_saved(&mut harness).await;
    let (job, full) = (format!("{follower}-backup"), harness.names("raftbackups").remove(1));
    harness.edit("raftbackups", &full, |full| {
        (full["status"]["phase"], full["status"]["conditions"]) = (json!("Complete"), json!([]));
    });
    let progress = json!({"keyspaceIds": [2], "until": 600, "keyspaces": {"2": {"from": 60, "until": 600}}});
    follow(&harness, 163, &job, progress).await;
    let until = json!("1970-01-01T00:10:00Z");
    assert_eq!(
        schedule_after(&mut harness, &follower).await,
        (String::new(), until.clone())
    );
    let [followed, _] = backups(&mut harness).await;
    assert_eq!(followed["restorable"]["until"], until);

    harness.edit("pods", "follower", |pod| {
        pod["status"]["podIP"] = json!(Members::address(163, 10))
    });
    let (why, _) = schedule_after(&mut harness, &follower).await;
    assert!(why.contains("no longer answers"), "{why}");

    let first = harness.object("jobs", &job)["metadata"]["uid"].clone();
    harness.edit("jobs", &job, |job| job["status"] = json!({"ready": 0}));
    harness.edit("pods", "follower", |pod| {
        pod["status"]["conditions"] =
            json!([{"type": "ContainersReady", "status": "True"}, {"type": "Ready", "status": "False"}]);
    });
    for expected in [
        "node n2 is lost",
        "until its next pod works",
        "until its next pod works",
    ] {
        let (why, told) = schedule_after(&mut harness, &follower).await;
        assert!(why.contains(expected) && told == until, "{why} {told}");
        let [blue, _] = backups(&mut harness).await;
        assert!(
            blue["restorable"] == followed["restorable"] && blue["failure"].is_string(),
            "{blue}"
        );
        assert_eq!(harness.context.metrics.backups_due.get("shop", "blue"), Some(600));
    }
    let next = harness.object("jobs", &job)["metadata"]["uid"].clone();
    assert!(next.is_string() && next != first, "{next}");

    // As it is replaced each day.
    harness.remove("raftbackups", &follower);
    harness.reconcile_schedule("daily").await.unwrap();
    assert_eq!(
        harness.object("raftbackupschedules", "daily")["status"]["restorable"]["until"],
        until
    );
}

#[tokio::test]
async fn a_tenant_is_due_once_its_cluster_has_any_schedule_also_after_a_restart_of_the_operator() {
    let mut harness = settled(166).await;
    harness.declare("blue", 0, json!({"keyspace": "blue"}));
    harness.settle_layout("blue").await;
    let due = |harness: &Harness| harness.context.metrics.backups_due.get("shop", "blue");
    assert_eq!(due(&harness), None);
    let status = harness.object("shardlayouts", "blue")["status"].clone();
    assert_eq!(
        [&status["cluster"], &status["size"]],
        ["orders", "4.0K"],
        "the columns of kubectl get"
    );
    declare(
        &harness,
        "raftbackupschedules",
        "RaftBackupSchedule",
        "daily",
        json!({"keyspace": "default"}),
    );
    for _ in 0..2 {
        harness.reconcile_all().await;
        assert_eq!(due(&harness), Some(1_767_225_600), "when it was declared");
        harness.restart();
    }
    harness.remove("raftbackupschedules", "daily");
    harness.reconcile_all().await;
    assert_eq!(due(&harness), None);
}
