//! One-time orders, pod templates, backups of all keyspaces and `spec.restoreFrom`, with Jobs in memory.

use althing_admin::KeyspaceRequest;
use althing_crds::RaftBackup;
use serde_json::{Value, json};

use super::backups::{declare, degraded, end, keyspaces, of_default, phase, reconcile_restore, settled};
use super::harness::{Harness, spec};

fn change(harness: &Harness, keyspace: &str, change: impl FnOnce(&mut KeyspaceRequest)) {
    let mut group = harness.members.0.lock();
    change(&mut group.layout.keyspaces.get_mut(keyspace).expect("a keyspace").request);
}

fn replace_cluster(harness: &Harness) {
    harness.edit("raftclusters", "orders", |cluster| {
        cluster["metadata"]["uid"] = json!("another")
    });
}

#[tokio::test]
async fn a_refused_restore_never_runs_also_if_an_earlier_release_left_it_waiting() {
    let mut harness = settled(210).await;
    declare(
        &harness,
        "raftrestores",
        "RaftRestore",
        "all",
        json!({"allKeyspaces": true}),
    );
    reconcile_restore(&mut harness, "all", 1).await;
    assert!(degraded(&harness, "raftrestores", "all").contains("keyspace default has keys"));
    // The members refuse this quota.
    change(&harness, "default", |request| request.quota_bytes = Some(13));
    declare(&harness, "raftrestores", "RaftRestore", "one", of_default());
    reconcile_restore(&mut harness, "one", 1).await;
    change(&harness, "default", |request| request.quota_bytes = None);
    declare(&harness, "raftrestores", "RaftRestore", "old", of_default());
    harness.edit("raftrestores", "old", |old| {
        old["status"] = json!({"phase": "Waiting", "conditions": [{
            "type": "Ready", "status": "False", "reason": "Refused", "message": "it has keys",
            "lastTransitionTime": "2026-01-01T00:00:00Z"
        }]});
    });
    for name in ["all", "one", "old"] {
        reconcile_restore(&mut harness, name, 3).await;
        assert_eq!(phase(&harness, "raftrestores", name), "Failed", "{name}");
    }
    declare(&harness, "raftrestores", "RaftRestore", "right", of_default());
    reconcile_restore(&mut harness, "right", 2).await;
    assert_eq!(harness.names("jobs"), ["right-restore"]);
}

#[tokio::test]
async fn a_restore_that_names_no_keyspace_is_of_all_and_its_job_names_none() {
    let mut harness = settled(185).await;
    declare(&harness, "raftrestores", "RaftRestore", "used", json!({}));
    reconcile_restore(&mut harness, "used", 1).await;
    assert!(degraded(&harness, "raftrestores", "used").contains("keyspace default has keys"));
    change(&harness, "default", |request| request.loading = true);
    declare(&harness, "raftrestores", "RaftRestore", "new", json!({}));
    reconcile_restore(&mut harness, "new", 1).await;
    let flags = harness.object("jobs", "new-restore")["spec"]["template"]["spec"]["containers"][0]["args"].to_string();
    assert!(flags.contains("restore") && !flags.contains("keyspace"), "{flags}");
    harness.declare("blue", 0, json!({"keyspace": "blue"}));
    harness.reconcile_layout("blue").await.unwrap();
    assert_eq!(keyspaces(&harness), ["default"], "no tenant is created empty");
}

#[tokio::test]
async fn orders_and_their_jobs_end_with_their_cluster() {
    let mut harness = settled(211).await;
    declare(&harness, "raftbackups", "RaftBackup", "now", json!({}));
    harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
    for name in ["running", "waiting"] {
        declare(&harness, "raftrestores", "RaftRestore", name, of_default());
        reconcile_restore(&mut harness, name, 2).await;
    }
    declare(
        &harness,
        "raftrecoveries",
        "RaftRecovery",
        "lost",
        json!({"lost": ["orders-0"]}),
    );
    harness.reconcile_recovery("lost").await.unwrap();
    assert_eq!(harness.names("jobs"), ["now-backup", "running-restore"]);
    replace_cluster(&harness);
    for name in ["running", "waiting"] {
        reconcile_restore(&mut harness, name, 1).await;
        assert!(degraded(&harness, "raftrestores", name).contains("orders was deleted"));
    }
    harness.reconcile_run::<RaftBackup>("raftbackups", "now").await.unwrap();
    harness.reconcile_recovery("lost").await.unwrap();
    assert_eq!(phase(&harness, "raftbackups", "now"), "Failed");
    assert_eq!(phase(&harness, "raftrecoveries", "lost"), "Failed");
    assert_eq!(harness.names("jobs"), Vec::<String>::new());
}

#[tokio::test]
async fn the_refusal_of_a_recovery_becomes_final() {
    let mut harness = settled(212).await;
    declare(
        &harness,
        "raftrecoveries",
        "RaftRecovery",
        "lost",
        json!({"lost": ["orders-0"]}),
    );
    harness.reconcile_recovery("lost").await.unwrap();
    harness.edit("raftrecoveries", "lost", |recovery| {
        assert!(recovery["status"]["refusedAt"].is_string());
        recovery["status"]["refusedAt"] = json!("2020-01-01T00:00:00Z");
    });
    harness.reconcile_recovery("lost").await.unwrap();
    assert_eq!(phase(&harness, "raftrecoveries", "lost"), "Failed");
}

async fn back_up(harness: &mut Harness, name: &str, spec: Value) {
    declare(harness, "raftbackups", "RaftBackup", name, spec);
    harness.reconcile_run::<RaftBackup>("raftbackups", name).await.unwrap();
}

#[tokio::test]
async fn a_job_gets_its_pod_template_and_the_settings_of_its_cloud() {
    let mut harness = settled(213).await;
    let template = json!({
        "labels": {"team": "a", "app.kubernetes.io/component": "member"}, "serviceAccountName": "backups",
        "env": [{"name": "HTTPS_PROXY", "value": "http://127.0.0.1:3128"}], "resources": {"limits": {"memory": "64Mi"}},
        "spec": {"priorityClassName": "low"}
    });
    let gcs = json!({"gcs": {"bucket": "backups", "folder": "shop", "secretName": "google"}});
    back_up(&mut harness, "gcs", json!({"storage": gcs, "podTemplate": template})).await;
    let pod = &harness.object("jobs", "gcs-backup")["spec"]["template"];
    let (labels, container) = (&pod["metadata"]["labels"], &pod["spec"]["containers"][0]);
    assert_eq!(
        [&labels["team"], &labels["app.kubernetes.io/component"]],
        ["a", "backup"]
    );
    assert_eq!(
        [&pod["spec"]["serviceAccountName"], &pod["spec"]["priorityClassName"]],
        ["backups", "low"]
    );
    assert_eq!(container["resources"], template["resources"]);
    assert_eq!(container["args"][1], "gs://backups/shop");
    assert_eq!(container["env"][2]["valueFrom"]["secretKeyRef"]["name"], "google");
    assert_eq!(container["env"][4], template["env"][0]);

    let azure = json!({"azure": {"account": "shop", "container": "backups", "secretName": "azure"}});
    back_up(&mut harness, "azure", json!({"storage": azure})).await;
    let container = &harness.object("jobs", "azure-backup")["spec"]["template"]["spec"]["containers"][0];
    assert_eq!(container["args"][1], "az://backups");
    assert_eq!(
        container["env"][2],
        json!({"name": "AZURE_STORAGE_ACCOUNT_NAME", "value": "shop"})
    );
    assert_eq!(container["envFrom"][0]["secretRef"]["name"], "azure");

    back_up(
        &mut harness,
        "typo",
        json!({"podTemplate": {"spec": {"nodeSelecter": {}}}}),
    )
    .await;
    assert_eq!(phase(&harness, "raftbackups", "typo"), "Failed");
    assert!(degraded(&harness, "raftbackups", "typo").contains("nodeSelecter is no field"));
}

#[tokio::test]
async fn a_schedule_names_unsaved_keyspaces_and_survives_a_wrong_time_zone() {
    let mut harness = settled(214).await;
    harness.declare("blue", 0, json!({"keyspace": "blue"}));
    harness.settle_layout("blue").await;
    let spec = json!({"keyspace": "default", "cron": "30 2 * * *", "timeZone": "Berlin"});
    declare(&harness, "raftbackupschedules", "RaftBackupSchedule", "daily", spec);
    harness.reconcile_schedule("daily").await.unwrap();
    assert!(degraded(&harness, "raftbackupschedules", "daily").contains("spec.timeZone"));
    let full = harness.names("raftbackups").remove(0);
    harness.reconcile_run::<RaftBackup>("raftbackups", &full).await.unwrap();
    end(
        &harness,
        &format!("{full}-backup"),
        "Complete",
        r#"{"from": 0, "until": 60}"#,
    );
    harness.reconcile_run::<RaftBackup>("raftbackups", &full).await.unwrap();
    harness.reconcile_schedule("daily").await.unwrap();
    let status = |harness: &Harness| harness.object("raftbackupschedules", "daily")["status"].clone();
    let told = status(&harness);
    assert_eq!(
        told["restorable"],
        json!({"from": "1970-01-01T00:00:00Z", "until": "1970-01-01T00:01:00Z"})
    );
    assert!(
        told["conditions"][3]["message"]
            .to_string()
            .contains("without a backup: blue;"),
        "{told}"
    );

    harness.edit("raftbackupschedules", "daily", |daily| {
        daily["spec"]["timeZone"] = json!("UTC")
    });
    replace_cluster(&harness);
    harness.reconcile_schedule("daily").await.unwrap();
    assert_eq!(status(&harness)["conditions"][0]["reason"], "NoBackup");
}

#[tokio::test]
async fn restore_from_acts_only_on_what_is_closed_and_an_edit_replaces_a_failed_restore() {
    let mut harness = settled(215).await;
    let source = |bucket: &str| json!({"storage": {"s3": {"bucket": bucket}}});
    harness.edit("raftclusters", "orders", |cluster| {
        cluster["spec"]["restoreFrom"] = source("typo")
    });
    harness.settle().await;
    assert_eq!(harness.names("raftrestores"), Vec::<String>::new());

    change(&harness, "default", |request| request.loading = true);
    harness.declare("blue", 0, json!({"keyspace": "blue", "restoreFrom": source("backups")}));
    harness.reconcile_times(2).await;
    harness.reconcile_layout("blue").await.unwrap();
    assert_eq!(harness.condition("Ready"), ("False".into(), "Restoring".into()));
    assert_eq!(harness.condition("Available").0, "False");
    assert_eq!(keyspaces(&harness), ["default"]);
    reconcile_restore(&mut harness, "orders-cluster", 1).await;
    end(&harness, "orders-cluster-restore", "Failed", "no such bucket");
    reconcile_restore(&mut harness, "orders-cluster", 1).await;
    harness.reconcile_times(1).await;
    assert_eq!(harness.condition("Degraded"), ("True".into(), "RestoreFailed".into()));
    harness.edit("raftclusters", "orders", |cluster| {
        cluster["spec"]["restoreFrom"] = source("backups")
    });
    harness.reconcile_times(2).await;
    assert_eq!(
        harness.object("raftrestores", "orders-cluster")["spec"]["storage"],
        source("backups")["storage"]
    );

    change(&harness, "default", |request| request.loading = false);
    harness.settle().await;
    for _ in 0..2 {
        harness.reconcile_layout("blue").await.unwrap();
        change(&harness, "blue", |request| assert!(request.loading));
    }
    assert_eq!(harness.names("raftrestores"), ["blue-keyspace", "orders-cluster"]);
}

#[tokio::test]
async fn a_tenant_that_the_restore_of_its_cluster_has_not_filled_stays_closed_also_without_restore_from() {
    let mut harness = settled(216).await;
    let restore_from = |harness: &Harness, source: Value| {
        harness.edit("raftclusters", "orders", |cluster| {
            cluster["spec"]["restoreFrom"] = source
        });
    };
    restore_from(&harness, json!({"storage": {"s3": {"bucket": "backups"}}}));
    change(&harness, "default", |request| request.loading = true);
    harness.declare("blue", 0, json!({"keyspace": "blue"}));
    harness.reconcile_times(2).await;
    reconcile_restore(&mut harness, "orders-cluster", 1).await;

    restore_from(&harness, Value::Null);
    harness.reconcile_times(2).await;
    harness.reconcile_layout("blue").await.unwrap();
    assert_eq!(harness.condition("Ready"), ("False".into(), "Restoring".into()));
    assert_eq!(keyspaces(&harness), ["default"]);

    restore_from(&harness, json!({"storage": {"s3": {"bucket": "backups"}}}));
    let report = r#"{"history": "00000000000000a1", "failure": "keyspace red: damaged"}"#;
    change(&harness, "default", |request| request.loading = false);
    harness.reconcile_times(2).await;
    assert_eq!(harness.condition("Ready"), ("False".into(), "Restoring".into()));
    end(&harness, "orders-cluster-restore", "Failed", report);
    reconcile_restore(&mut harness, "orders-cluster", 1).await;
    assert_eq!(
        degraded(&harness, "raftrestores", "orders-cluster"),
        r#""Failed": "keyspace red: damaged""#
    );
    harness.settle().await;
    let ready_at = k8s_openapi::jiff::Timestamp::now().strftime("%FT%TZ").to_string();
    for _ in 0..2 {
        harness.reconcile_layout("blue").await.unwrap();
        change(&harness, "blue", |request| assert!(request.loading));
    }
    assert_eq!(
        harness.object("raftrestores", "blue-keyspace")["spec"]["history"],
        "00000000000000a1"
    );
    reconcile_restore(&mut harness, "blue-keyspace", 1).await;
    end(&harness, "blue-keyspace-restore", "Failed", "there is no full backup");
    reconcile_restore(&mut harness, "blue-keyspace", 1).await;
    harness.reconcile_layout("blue").await.unwrap();
    let reason = degraded(&harness, "shardlayouts", "blue");
    assert!(
        reason.contains("has not filled") && reason.contains("no full backup"),
        "{reason}"
    );

    harness.declare("later", 0, json!({"keyspace": "later"}));
    harness.edit("shardlayouts", "later", |later| {
        later["metadata"]["creationTimestamp"] = json!(ready_at)
    });
    harness.settle_layout("later").await;
    change(&harness, "later", |request| assert!(!request.loading));
}

#[tokio::test]
async fn a_schedule_is_degraded_while_another_cluster_writes_to_its_storage() {
    let mut harness = settled(217).await;
    declare(
        &harness,
        "raftbackupschedules",
        "RaftBackupSchedule",
        "daily",
        json!({}),
    );
    harness.reconcile_schedule("daily").await.unwrap();
    let full = harness.names("raftbackups").remove(0);
    harness.reconcile_run::<RaftBackup>("raftbackups", &full).await.unwrap();
    end(
        &harness,
        &format!("{full}-backup"),
        "Complete",
        r#"{"keyspaceIds": [1], "conflict": "cluster b writes too"}"#,
    );
    harness.reconcile_run::<RaftBackup>("raftbackups", &full).await.unwrap();
    harness.reconcile_schedule("daily").await.unwrap();
    assert_eq!(phase(&harness, "raftbackups", &full), "Complete");
    assert_eq!(
        degraded(&harness, "raftbackupschedules", "daily"),
        r#""SharedLocation": "cluster b writes too""#
    );
}

#[tokio::test]
async fn the_shortest_schedule_saves_all_keyspaces_and_each_job_names_its_writer() {
    let mut harness = settled(218).await;
    declare(
        &harness,
        "raftbackupschedules",
        "RaftBackupSchedule",
        "daily",
        json!({}),
    );
    harness.reconcile_schedule("daily").await.unwrap();
    let full = harness.names("raftbackups").remove(0);
    harness.reconcile_run::<RaftBackup>("raftbackups", &full).await.unwrap();
    back_up(&mut harness, "once", json!({})).await;
    back_up(&mut harness, "stored", json!({"keyspace": "default"})).await;
    for (name, flag, writer) in [
        (full.as_str(), "--all-keyspaces", "schedule/shop/daily"),
        ("once", "--all-keyspaces", "backup/shop/once"),
        ("stored", "--keyspace=default", "backup/shop/stored"),
    ] {
        let container = &harness.object("jobs", &format!("{name}-backup"))["spec"]["template"]["spec"]["containers"][0];
        assert!(
            container["args"].as_array().unwrap().contains(&json!(flag)),
            "{container}"
        );
        assert_eq!(
            container["env"][2],
            json!({"name": "ALTHING_BACKUP_WRITER", "value": writer})
        );
    }
}

#[tokio::test]
async fn a_cluster_is_born_closed_for_a_restore_that_waits_and_its_tenants_wait_too() {
    for (net, phase, is_closed) in [(219, "Waiting", true), (164, "Complete", false)] {
        let mut harness = Harness::new(net, spec(1)).await;
        declare(
            &harness,
            "raftrestores",
            "RaftRestore",
            "all",
            json!({"allKeyspaces": true}),
        );
        harness.edit("raftrestores", "all", |all| all["status"] = json!({"phase": phase}));
        harness.declare("blue", 0, json!({"keyspace": "blue"}));
        harness.reconcile_times(12).await;
        change(&harness, "default", |request| assert_eq!(request.loading, is_closed));
        harness.reconcile_layout("blue").await.unwrap();
        assert_eq!(keyspaces(&harness) == ["default"], is_closed);
    }
}

#[tokio::test]
async fn a_tenant_is_created_closed_for_a_restore_that_waits() {
    let mut harness = settled(165).await;
    declare(
        &harness,
        "raftrestores",
        "RaftRestore",
        "past",
        json!({"keyspace": "blue"}),
    );
    for (name, is_closed) in [("blue", true), ("green", false)] {
        harness.declare(name, 0, json!({"keyspace": name}));
        harness.reconcile_layout(name).await.unwrap();
        change(&harness, name, |request| assert_eq!(request.loading, is_closed));
    }
}

fn name_location(harness: &Harness, folder: Option<&str>) {
    let backup = folder.map(|folder| json!({"storage": {"s3": {"bucket": "backups", "folder": folder}}}));
    harness.edit("raftclusters", "orders", |cluster| {
        cluster["spec"]["backup"] = json!(backup)
    });
}

#[tokio::test]
async fn a_cluster_with_a_location_has_a_schedule_for_as_long_as_it_names_it() {
    let mut harness = settled(167).await;
    let pod = harness.object("pods", "orders-0")["metadata"]["uid"].clone();
    let spec = |harness: &Harness| harness.object("raftbackupschedules", "orders-cluster")["spec"].clone();
    for folder in ["first", "second"] {
        name_location(&harness, Some(folder));
        harness.settle().await;
        assert_eq!(spec(&harness)["storage"]["s3"]["folder"], folder);
    }
    harness.edit("raftbackupschedules", "orders-cluster", |own| {
        own["spec"]["continuous"] = json!(false)
    });
    harness.reconcile_times(1).await;
    assert_eq!(spec(&harness)["continuous"], true);

    harness.reconcile_schedule("orders-cluster").await.unwrap();
    let full = harness.names("raftbackups").remove(0);
    harness.reconcile_run::<RaftBackup>("raftbackups", &full).await.unwrap();
    let job = harness.object("jobs", &format!("{full}-backup")).to_string();
    for part in [
        "s3://backups/second",
        "--all-keyspaces",
        "--keep-days=7",
        "cluster/shop/orders",
    ] {
        assert!(job.contains(part), "{part}: {job}");
    }

    name_location(&harness, None);
    harness.settle().await;
    assert_eq!(spec(&harness), Value::Null);
    assert_eq!(
        harness.object("pods", "orders-0")["metadata"]["uid"],
        pod,
        "no member restarts"
    );
}

#[tokio::test]
async fn a_persons_schedule_with_the_name_of_the_clusters_own_is_neither_changed_nor_deleted() {
    let mut harness = settled(168).await;
    declare(
        &harness,
        "raftbackupschedules",
        "RaftBackupSchedule",
        "orders-cluster",
        json!({}),
    );
    let before = harness.object("raftbackupschedules", "orders-cluster");
    name_location(&harness, Some("production"));
    harness.reconcile_times(2).await;
    assert_eq!(harness.condition("Degraded"), ("True".into(), "NameTaken".into()));
    name_location(&harness, None);
    harness.settle().await;
    assert_eq!(harness.object("raftbackupschedules", "orders-cluster"), before);
}
