//! Backups, restores and schedules with Jobs in memory.

use althing_crds::{RaftBackup, RaftRestore};
use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::Action;
use serde_json::{Value, json};

use super::harness::{Harness, spec};
use super::refusals::Refusal;
use crate::runtime::health::RARELY;

pub(super) async fn settled(net: u8) -> Harness {
    let mut harness = Harness::new(net, spec(1)).await;
    harness.settle().await;
    harness
}

pub(super) fn declare(harness: &Harness, resource: &str, kind: &str, name: &str, more: Value) {
    let mut spec = json!({"clusterRef": {"name": "orders"}, "storage": {"s3": {"bucket": "backups"}}});
    for (field, value) in more.as_object().expect("fields of the spec") {
        spec[field] = value.clone();
    }
    let metadata = json!({"name": name, "namespace": "shop", "generation": 1});
    let raw = json!({"apiVersion": "althing.dev/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec});
    harness.foreign(resource, raw);
}

pub(super) fn of_default() -> Value {
    json!({"keyspace": "default"})
}

/// Lets the Job end, with the program's last words.
pub(super) fn end(harness: &Harness, job: &str, how: &str, said: &str) {
    let ended = json!({"terminated": {"exitCode": 0, "message": said}});
    let container =
        json!({"name": "althing", "image": "x", "imageID": "x", "ready": false, "restartCount": 0, "state": ended});
    let labels = json!({"batch.kubernetes.io/job-name": job});
    harness.foreign(
        "pods",
        json!({
            "apiVersion": "v1", "kind": "Pod", "spec": {"containers": []},
            "metadata": {"name": format!("{job}-x1"), "namespace": "shop", "labels": labels},
            "status": {"containerStatuses": [container]}
        }),
    );
    harness.edit("jobs", job, |job| {
        job["status"] = json!({"conditions": [{"type": how, "status": "True"}]})
    });
}

pub(super) fn phase(harness: &Harness, resource: &str, name: &str) -> Value {
    harness.object(resource, name)["status"]["phase"].clone()
}

fn requests(harness: &Harness) -> u64 {
    harness.server.0.lock().requests
}

#[tokio::test]
async fn a_backup_is_made_by_a_job_and_costs_nothing_afterwards() {
    let mut harness = settled(230).await;
    declare(&harness, "raftbackups", "RaftBackup", "now", json!({}));
    for _ in 0..2 {
        harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
    }
    assert_eq!(harness.names("jobs"), ["now-backup"]);
    assert_eq!(phase(&harness, "raftbackups", "now"), "Running");
    end(
        &harness,
        "now-backup",
        "Complete",
        r#"{"revision": 7, "changes": 3, "bytes": 100}"#,
    );
    harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
    let status = harness.object("raftbackups", "now")["status"].clone();
    assert_eq!([&status["phase"], &status["revision"]], [&json!("Complete"), &json!(7)]);
    let before = requests(&harness);
    for _ in 0..10 {
        harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
    }
    assert_eq!(requests(&harness), before);
}

#[tokio::test]
async fn a_job_is_looked_at_again_soon_until_a_pod_of_it_works() {
    let mut harness = settled(239).await;
    declare(&harness, "raftbackups", "RaftBackup", "now", json!({}));
    let rarely = Action::requeue(RARELY);
    for _ in 0..3 {
        let next = harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
        assert_ne!(
            next, rarely,
            "its first pod may end before the Job's status tells of it"
        );
    }
    harness.edit("jobs", "now-backup", |job| job["status"] = json!({"ready": 1}));
    let next = harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
    assert_eq!(next, rarely);
}

#[tokio::test]
async fn a_backup_that_fails_tells_what_the_program_said() {
    let mut harness = settled(231).await;
    declare(&harness, "raftbackups", "RaftBackup", "now", json!({}));
    harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
    end(&harness, "now-backup", "Failed", "there is no bucket backups");
    harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
    assert_eq!(phase(&harness, "raftbackups", "now"), "Failed");
    let server = harness.server.0.lock();
    assert!(server.warnings.iter().any(|note| note.contains("no bucket backups")));
}

/// The reason and the message of the condition Degraded; empty unless it holds.
pub(super) fn degraded(harness: &Harness, resource: &str, name: &str) -> String {
    let status = harness.object(resource, name)["status"].clone();
    let condition = status["conditions"][2].clone();
    assert_eq!(condition["type"], "Degraded", "{status}");
    match condition["status"].as_str() {
        Some("True") => format!("{}: {}", condition["reason"], condition["message"]),
        _ => String::new(),
    }
}

#[tokio::test]
async fn a_pod_that_cannot_mount_its_volumes_is_told_and_saves_no_changes() {
    let mut harness = settled(245).await;
    declare(
        &harness,
        "raftbackups",
        "RaftBackup",
        "all",
        json!({"continuous": true}),
    );
    let ready = |harness: &Harness| harness.object("raftbackups", "all")["status"]["conditions"][0]["status"].clone();
    harness.reconcile_run::<RaftBackup>("raftbackups", "all").await.unwrap();
    let metadata = json!({
        "name": "all-backup-x1", "namespace": "shop", "labels": {"batch.kubernetes.io/job-name": "all-backup"},
        "creationTimestamp": Timestamp::now().to_string()
    });
    let container = json!({
        "name": "althing", "image": "x", "imageID": "", "ready": false, "restartCount": 0,
        "state": {"waiting": {"reason": "ContainerCreating"}}
    });
    harness.foreign(
        "pods",
        json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": []},
            "status": {"phase": "Pending", "containerStatuses": [container]}
        }),
    );
    harness.reconcile_run::<RaftBackup>("raftbackups", "all").await.unwrap();
    assert_eq!(ready(&harness), "False");
    assert_eq!(degraded(&harness, "raftbackups", "all"), "", "the pod is new");

    harness.edit("pods", "all-backup-x1", |pod| {
        pod["metadata"]["creationTimestamp"] = json!("2020-01-01T00:00:00Z");
    });
    harness.reconcile_run::<RaftBackup>("raftbackups", "all").await.unwrap();
    assert!(degraded(&harness, "raftbackups", "all").contains("kubectl describe pod all-backup-x1"));

    harness.edit("jobs", "all-backup", |job| job["status"] = json!({"ready": 1}));
    harness.reconcile_run::<RaftBackup>("raftbackups", "all").await.unwrap();
    assert_eq!(ready(&harness), "True");
}

fn refuse(harness: &Harness, resource: &'static str) {
    harness.refuse(Refusal {
        method: "POST",
        resource,
        name: "",
        code: 403,
        message: "admission webhook \"labels.example.com\" denied the request",
    });
}

#[tokio::test]
async fn a_job_that_is_refused_or_whose_name_is_taken_is_told_and_made_later() {
    let mut harness = settled(235).await;
    declare(&harness, "raftbackups", "RaftBackup", "now", json!({}));
    refuse(&harness, "jobs");
    harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
    assert!(degraded(&harness, "raftbackups", "now").contains("labels.example.com"));
    harness.allow();
    let metadata = json!({"name": "now-backup", "namespace": "shop"});
    harness.foreign(
        "jobs",
        json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata}),
    );
    harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
    assert!(degraded(&harness, "raftbackups", "now").contains("another Job now-backup"));
    harness.remove("jobs", "now-backup");
    harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
    assert_eq!(harness.names("jobs"), ["now-backup"]);
    assert_eq!(degraded(&harness, "raftbackups", "now"), "");
}

#[tokio::test]
async fn a_schedule_whose_backups_are_refused_says_so() {
    let mut harness = settled(236).await;
    declare(
        &harness,
        "raftbackupschedules",
        "RaftBackupSchedule",
        "daily",
        json!({}),
    );
    refuse(&harness, "raftbackups");
    harness.reconcile_schedule("daily").await.unwrap();
    assert!(degraded(&harness, "raftbackupschedules", "daily").contains("labels.example.com"));
    harness.allow();
    harness.reconcile_schedule("daily").await.unwrap();
    assert_eq!(degraded(&harness, "raftbackupschedules", "daily"), "");
    assert_eq!(harness.names("raftbackups").len(), 1);
}

#[tokio::test]
async fn a_schedule_leaves_copies_of_its_backups_alone() {
    let mut harness = settled(237).await;
    declare(
        &harness,
        "raftbackupschedules",
        "RaftBackupSchedule",
        "daily",
        json!({}),
    );
    declare(
        &harness,
        "raftbackups",
        "RaftBackup",
        "copy",
        json!({"continuous": true}),
    );
    harness.edit("raftbackups", "copy", |copy| {
        copy["metadata"]["labels"] = json!({"althing.dev/schedule": "daily"});
    });
    harness.reconcile_schedule("daily").await.unwrap();
    let backups = harness.names("raftbackups");
    assert!(backups.len() == 2 && backups[0] == "copy", "{backups:?}");
}

#[tokio::test]
async fn two_restores_of_a_keyspace_do_not_mix_their_keys() {
    let mut harness = settled(238).await;
    for name in ["first", "second"] {
        declare(&harness, "raftrestores", "RaftRestore", name, of_default());
    }
    for _ in 0..3 {
        for name in ["second", "first"] {
            harness
                .reconcile_run::<RaftRestore>("raftrestores", name)
                .await
                .unwrap();
        }
    }
    assert_eq!(harness.names("jobs"), ["first-restore"]);
    assert_eq!(phase(&harness, "raftrestores", "second"), "Waiting");
}

#[tokio::test]
async fn a_keyspace_is_closed_before_the_job_that_restores_it() {
    let mut harness = settled(232).await;
    declare(&harness, "raftrestores", "RaftRestore", "old", json!({"revision": 7}));
    harness
        .reconcile_run::<RaftRestore>("raftrestores", "old")
        .await
        .unwrap();
    let is_loading = |harness: &Harness| {
        let group = harness.members.0.lock();
        group.layout.keyspaces["default"].request.loading
    };
    assert!(is_loading(&harness));
    assert_eq!(harness.names("jobs"), Vec::<String>::new());
    harness
        .reconcile_run::<RaftRestore>("raftrestores", "old")
        .await
        .unwrap();
    assert_eq!(harness.names("jobs"), ["old-restore"]);
    let flags = harness.object("jobs", "old-restore")["spec"]["template"]["spec"]["containers"][0]["args"].clone();
    let flags: Vec<String> = serde_json::from_value(flags).expect("flags");
    assert!(flags.contains(&"--revision=7".to_owned()), "{flags:?}");
}

pub(super) async fn reconcile_restore(harness: &mut Harness, name: &str, times: usize) {
    for _ in 0..times {
        harness
            .reconcile_run::<RaftRestore>("raftrestores", name)
            .await
            .unwrap();
    }
}

/// A cluster, and a test `try` whose Job runs.
async fn tested(net: u8) -> Harness {
    let mut harness = settled(net).await;
    let test = json!({"test": true, "keyspace": "restore-test-daily"});
    declare(&harness, "raftrestores", "RaftRestore", "try", test);
    reconcile_restore(&mut harness, "try", 3).await;
    assert_eq!(finalizers(&harness, "try"), json!(["althing.dev/keyspace"]));
    assert!(harness.group().layout.keyspaces["restore-test-daily"].temporary);
    harness
}

pub(super) fn finalizers(harness: &Harness, restore: &str) -> Value {
    harness.object("raftrestores", restore)["metadata"]["finalizers"].clone()
}

pub(super) fn keyspaces(harness: &Harness) -> Vec<String> {
    let group = harness.members.0.lock();
    group.layout.keyspaces.keys().cloned().collect()
}

#[tokio::test]
async fn the_keyspace_of_a_test_is_gone_when_the_test_has_ended() {
    let mut harness = tested(233).await;
    end(&harness, "try-restore", "Complete", "");
    reconcile_restore(&mut harness, "try", 3).await;
    assert_eq!(phase(&harness, "raftrestores", "try"), "Complete");
    assert_eq!(keyspaces(&harness), ["default"]);
    assert_eq!(finalizers(&harness, "try"), json!([]));
}

#[tokio::test]
async fn a_test_that_is_deleted_takes_its_job_and_its_keyspace_along_before_the_next_one_begins() {
    let mut harness = tested(246).await;
    harness.delete("raftrestores", "try");
    let test = json!({"test": true, "keyspace": "restore-test-daily"});
    declare(&harness, "raftrestores", "RaftRestore", "try-again", test);
    reconcile_restore(&mut harness, "try-again", 1).await;
    assert_eq!(phase(&harness, "raftrestores", "try-again"), "Waiting");

    reconcile_restore(&mut harness, "try", 1).await;
    assert_eq!(harness.names("jobs"), Vec::<String>::new());
    assert_eq!(keyspaces(&harness), ["default", "restore-test-daily"]);
    reconcile_restore(&mut harness, "try", 2).await;
    assert_eq!(keyspaces(&harness), ["default"]);
    assert_eq!(finalizers(&harness, "try"), json!([]));

    reconcile_restore(&mut harness, "try-again", 3).await;
    assert_eq!(harness.names("jobs"), ["try-again-restore"]);
}

#[tokio::test]
async fn a_test_waits_until_the_members_have_room_for_a_copy() {
    let mut harness = settled(247).await;
    let test = json!({"test": true, "keyspace": "restore-test-daily", "savedKeyspace": "default"});
    declare(&harness, "raftrestores", "RaftRestore", "try", test);
    // The saved keyspace has 5000 bytes.
    harness.members.0.lock().free_bytes = 9_999;
    reconcile_restore(&mut harness, "try", 2).await;
    assert!(degraded(&harness, "raftrestores", "try").contains("NoRoom"));
    assert_eq!(harness.names("jobs"), Vec::<String>::new());
    harness.members.0.lock().free_bytes = 10_000;
    reconcile_restore(&mut harness, "try", 3).await;
    assert_eq!(harness.names("jobs"), ["try-restore"]);
}

#[tokio::test]
async fn a_schedule_makes_a_full_backup_and_then_follows_and_tests_it() {
    let mut harness = settled(234).await;
    let more = json!({"continuous": true, "test": {}});
    declare(&harness, "raftbackupschedules", "RaftBackupSchedule", "daily", more);
    harness.reconcile_schedule("daily").await.unwrap();
    let full = harness.names("raftbackups");
    assert!(full.len() == 1 && full[0].starts_with("daily-full-"), "{full:?}");
    harness.edit("raftbackups", &full[0], |backup| {
        backup["status"] = json!({"phase": "Complete"});
    });
    for _ in 0..3 {
        harness.reconcile_schedule("daily").await.unwrap();
    }
    let (backups, tests) = (harness.names("raftbackups"), harness.names("raftrestores"));
    assert!(
        backups.len() == 2 && backups[0].starts_with("daily-follow-"),
        "{backups:?}"
    );
    assert!(tests.len() == 1 && tests[0].starts_with("daily-test-"), "{tests:?}");
    let status = harness.object("raftbackupschedules", "daily")["status"].clone();
    assert!(status["lastBackupAt"].is_string(), "{status}");
    assert_eq!(status["conditions"][0]["reason"], "BackedUp");
}

#[tokio::test]
async fn a_test_never_drops_a_tenant_that_has_its_name() {
    for (net, has_layout) in [(191, false), (192, true)] {
        let mut harness = settled(net).await;
        harness.declare("real", 0, json!({"keyspace": "restore-test-daily"}));
        harness.settle_layout("real").await;
        if !has_layout {
            harness.remove("shardlayouts", "real");
        }
        declare(
            &harness,
            "raftrestores",
            "RaftRestore",
            "try",
            json!({"test": true, "keyspace": "restore-test-daily"}),
        );
        reconcile_restore(&mut harness, "try", 4).await;
        assert_eq!(phase(&harness, "raftrestores", "try"), "Failed");
        assert_eq!(keyspaces(&harness), ["default", "restore-test-daily"]);
    }
}
