//! The rules of `RaftBackup`, `RaftBackupSchedule` and `RaftRestore`, as the API server runs them.

use althing_crds::{
    KeyspaceMigration, RaftBackup, RaftBackupSchedule, RaftCluster, RaftRestore, ValidatedCluster, names,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

fn object<T: DeserializeOwned>(kind: &str, more: &Value) -> T {
    let mut raw = json!({
        "apiVersion": "althing.dev/v1alpha1", "kind": kind,
        "metadata": {"name": "orders", "namespace": "shop"},
        "spec": {"clusterRef": {"name": "orders"}, "storage": {"s3": {"bucket": "backups"}}}
    });
    for (name, value) in more.as_object().expect("fields of the spec") {
        raw["spec"][name] = value.clone();
    }
    serde_json::from_value(raw).expect("the shape of the kind")
}

#[track_caller]
fn refused(outcome: Result<(), impl std::fmt::Display>, says: &str) {
    let message = outcome.expect_err("the rule refuses").to_string();
    assert!(message.contains(says), "expected `{says}` in: {message}");
}

#[test]
fn fence_false_is_refused_in_a_new_migration_and_keeps_its_meaning_in_a_stored_one() {
    let migration = |fence: Value| {
        let etcd = json!({"endpoints": ["http://etcd:2379"], "fence": fence});
        object::<KeyspaceMigration>("KeyspaceMigration", &json!({"layout": "blue", "fromEtcd": etcd}))
    };
    let (stored, unsaid) = (migration(json!(false)), migration(Value::Null));
    assert!(unsaid.validate_cel().is_ok() && migration(json!(true)).validate_cel().is_ok());
    refused(stored.validate_cel(), "clientsStopped");
    assert!(stored.spec.from_etcd.is_some_and(|etcd| etcd.stops_writes()));
}

#[test]
fn a_backup_needs_a_cluster_and_one_place() {
    let backup = |more: Value| object::<RaftBackup>("RaftBackup", &more).validate_cel();
    assert!(backup(json!({})).is_ok());
    assert!(
        backup(json!({"storage": {"volume": {"claimName": "backups", "folder": "a/b"}}, "continuous": true})).is_ok()
    );
    let endpoint = json!({"storage": {"s3": {"bucket": "backups", "endpoint": "http://minio.storage.svc:9000"}}});
    assert!(backup(endpoint).is_ok());
    for (more, says) in [
        (json!({"storage": {}}), "exactly one of"),
        (json!({"allKeyspaces": true, "keyspace": "blue"}), "write one of them"),
        (json!({"storage": {"gcs": {"bucket": "gs://backups"}}}), "without gs://"),
        (
            json!({"storage": {"azure": {"account": "shop.example", "container": "backups"}}}),
            "without its domain",
        ),
        (
            json!({"storage": {"s3": {"bucket": "backups"}, "volume": {"claimName": "backups"}}}),
            "exactly one of",
        ),
        (json!({"storage": {"s3": {"bucket": "s3://backups"}}}), "without s3://"),
        (
            json!({"storage": {"volume": {"claimName": "backups", "folder": "../etc"}}}),
            "must be a path such as",
        ),
        (
            json!({"storage": {"s3": {"bucket": "backups", "endpoint": "https://key:secret@minio"}}}),
            "without a user",
        ),
        (json!({"keyspace": "Orders"}), "must be the name of a keyspace"),
        (json!({"keep": {"backups": 0}}), "must be from 1 to 10000"),
    ] {
        refused(backup(more), says);
    }
}

#[test]
fn naming_no_keyspace_saves_all_and_stored_objects_keep_their_meaning() {
    for (more, only) in [
        (json!({}), None),
        (json!({"allKeyspaces": true}), None),
        (json!({"allKeyspaces": true, "keyspace": "default"}), None),
        (json!({"keyspace": "default"}), Some("default")),
    ] {
        let backup: RaftBackup = object("RaftBackup", &more);
        let schedule: RaftBackupSchedule = object("RaftBackupSchedule", &more);
        assert!(
            backup.validate_cel().is_ok() && schedule.validate_cel().is_ok(),
            "{more}"
        );
        assert_eq!([backup.spec.only_keyspace(), schedule.spec.only_keyspace()], [only; 2]);
    }
}

#[test]
fn a_restore_that_names_no_keyspace_is_of_all_and_stored_objects_keep_their_meaning() {
    let replace = json!({"confirmKeyspace": "default", "saveAs": "before"});
    for (more, is_of_all) in [
        (json!({}), true),
        (json!({"time": "2026-01-31T12:00:00Z", "skipUnsaved": true}), true),
        (json!({"allKeyspaces": true}), true),
        (json!({"allKeyspaces": true, "keyspace": "default"}), true),
        (json!({"keyspace": "default"}), false),
        (json!({"savedKeyspace": "blue"}), false),
        (json!({"replace": replace}), false),
    ] {
        let restore: RaftRestore = object("RaftRestore", &more);
        assert!(restore.validate_cel().is_ok(), "{more}");
        assert_eq!(
            (restore.spec.is_of_all(), restore.spec.target()),
            (is_of_all, "default")
        );
    }
}

#[test]
fn a_backup_is_made_once() {
    let [before, after] = [1, 2].map(|count| object::<RaftBackup>("RaftBackup", &json!({"keep": {"backups": count}})));
    assert!(before.validate_cel_update(&before).is_ok());
    refused(after.validate_cel_update(&before), "make another RaftBackup");
}

#[test]
fn a_restore_names_one_moment_and_a_test_cannot_delete_a_keyspace_of_clients() {
    let restore = |more: Value| object::<RaftRestore>("RaftRestore", &more).validate_cel();
    assert!(restore(json!({"time": "2026-01-31T12:00:00Z", "prefix": "/registry/"})).is_ok());
    assert!(restore(json!({"test": true, "keyspace": "restore-test-orders"})).is_ok());
    for (more, says) in [
        (
            json!({"time": "2026-01-31T12:00:00Z", "revision": 7}),
            "write one of them",
        ),
        (json!({"time": "yesterday"}), "must be a time such as"),
        (json!({"skipUnsaved": true}), "all keyspaces to spec.time"),
        (
            json!({"replace": {"confirmKeyspace": "blue", "saveAs": "before"}}),
            "to consent",
        ),
        (json!({"test": true}), "must begin with restore-test-"),
    ] {
        refused(restore(more), says);
    }
}

#[test]
fn a_schedule_makes_a_backup_a_day_and_keeps_a_week_of_them() {
    let schedule: RaftBackupSchedule = object("RaftBackupSchedule", &json!({"test": {}}));
    assert!(schedule.validate_cel().is_ok());
    let spec = &schedule.spec;
    assert_eq!((spec.every_seconds, spec.keep.backups), (86_400, 7));
    assert_eq!(spec.test.as_ref().map(|test| test.every_seconds), Some(604_800));
    let hectic: RaftBackupSchedule = object("RaftBackupSchedule", &json!({"everySeconds": 10}));
    refused(hectic.validate_cel(), "must be from 300");
}

#[test]
fn a_clusters_own_backup_needs_only_a_storage_with_a_folder() {
    let cluster = |name: &str, storage: &Value| -> RaftCluster {
        let spec = json!({"version": "0.2.0", "storage": {"size": "1Gi"}, "backup": {"storage": storage}});
        serde_json::from_value(json!({"metadata": {"name": name}, "spec": spec})).expect("a cluster")
    };
    for (kind, place) in [
        ("s3", json!({"bucket": "backups"})),
        ("gcs", json!({"bucket": "backups"})),
        ("azure", json!({"account": "shop", "container": "backups"})),
        ("volume", json!({"claimName": "backups"})),
    ] {
        let mut storage = json!({kind: place});
        refused(
            ValidatedCluster::try_from(&cluster("orders", &storage)).map(drop),
            "needs a folder",
        );
        storage[kind]["folder"] = json!("production");
        let name = "a".repeat(names::MAX_NAME_LENGTH);
        let raw = cluster(&name, &storage);
        assert!(ValidatedCluster::try_from(&raw).is_ok(), "{kind}");
        let spec = raw.spec.backup.expect("it is declared").schedule(&name);
        assert_eq!(
            (spec.only_keyspace(), spec.continuous, spec.keep.days),
            (None, true, Some(7))
        );
        assert!(
            RaftBackupSchedule::new(&names::cluster_schedule(&name), spec)
                .validate_cel()
                .is_ok()
        );
    }
}
