//! Tenants that a release leaves on their way: one whose load awaits its swap, a deleted one, and one that has moved away, with its backups.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use althing_harness::command::{run, wait_until};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::backups::cli;
use crate::build::{Build, CLI};
use crate::cluster::{Cluster, FIRST_MEMBER, TIMEOUT, list};
use crate::loads::Running;
use crate::proxy::{Fault, Proxy};
use crate::volumes::assert_not_rebuilt;
use crate::{archive, records};

const SOURCE: &str = "volume-tenant-lives.tar.gz";
const TARGET: &str = "volume-move-target.tar.gz";
const BACKUPS: &str = "backups-moved-tenant.tar.gz";
const BACKUP_DIRECTORY: &str = "backups";
const SOURCE_BACKUPS: &str = "backups/source";
const TARGET_BACKUPS: &str = "backups/target";

const STAGED: &str = "staged";
const DELETED: &str = "deleted";
const MOVED: &str = "moved";
/// The contents of [`MOVED`] at its source.
const BEFORE_MOVE: &str = "before the move";
/// So that the recorded grace period does not end.
const FAR_FUTURE: &[(&str, &str)] = &[
    ("LD_PRELOAD", "/usr/$LIB/faketime/libfaketimeMT.so.1"),
    ("FAKETIME", "+100y"),
    ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
];

#[derive(Serialize, Deserialize)]
struct TenantLivesRecord {
    contents: BTreeMap<String, Vec<String>>,
    /// `/v1/tenants` of both clusters.
    source: Value,
    target: Value,
    /// The id of the load that is to become [`STAGED`].
    load: u64,
    /// The last revision of [`MOVED`].
    revision: i64,
}

fn tenants(cluster: &Cluster) -> Value {
    cluster.call_leader("GET", "/v1/tenants", &Value::Null)
}

fn named<'a>(tenants: &'a Value, name: &str) -> &'a Value {
    let found = list(&tenants["tenants"]).iter().find(|tenant| tenant["name"] == name);
    found.unwrap_or(&Value::Null)
}

fn deletion_path(tenants: &Value) -> String {
    format!(
        "/v1/tenants/{}/deletion",
        named(tenants, DELETED)["uid"].as_str().unwrap()
    )
}

/// Later releases may have added fields.
#[track_caller]
fn assert_as_recorded(cluster: &Cluster, recorded: &Value) {
    let present = tenants(cluster);
    for kind in ["tenants", "departures", "orders"] {
        let [now, then] = [&present, recorded].map(|all| all[kind].as_array().cloned().unwrap_or_default());
        assert_eq!(now.len(), then.len(), "{present}");
        for (now, then) in now.iter().zip(&then) {
            for (field, value) in then.as_object().unwrap() {
                assert_eq!(&now[field], value, "{field} of {now}");
            }
        }
    }
}

fn open(volume: &Path) -> (Cluster, TenantLivesRecord) {
    let (directory, record) = archive::unpack(volume);
    (Cluster::open(directory), record)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_load_is_swapped_in_a_deletion_undone_and_a_departure_kept() {
    for file in records::all(SOURCE) {
        let (cluster, record) = open(&file);
        assert_as_recorded(&cluster, &record.source);

        for step in ["freeze", "swap"] {
            cluster.call_leader("POST", &format!("/v1/loads/{}/{step}", record.load), &json!({}));
        }
        cluster.call_leader("DELETE", &deletion_path(&record.source), &Value::Null);
        cluster.wait_for_layout(1);
        for keyspace in [STAGED, DELETED] {
            let client = cluster.client(0, keyspace);
            let served = async { while client.range("a", "").await.is_err() {} };
            tokio::time::timeout(TIMEOUT, served).await.unwrap();
            assert_eq!(client.contents().await, record.contents[keyspace], "{keyspace}");
            client.put("a/next", "").await.unwrap();
        }
        cluster.client(0, MOVED).put("a/next", "").await.unwrap_err();
        assert_not_rebuilt(&cluster.directory().join(FIRST_MEMBER));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_that_a_release_has_moved_in_goes_on() {
    for file in records::all(TARGET) {
        let (cluster, record) = open(&file);
        assert_as_recorded(&cluster, &record.target);
        let client = cluster.client(0, MOVED);
        assert_eq!(client.contents().await, record.contents[MOVED]);
        assert!(client.put("a/next", "").await.unwrap() > record.revision);
        assert_not_rebuilt(&cluster.directory().join(FIRST_MEMBER));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_tenants_released_backups_restore_from_both_of_its_clusters() {
    for file in records::all(BACKUPS) {
        let (backups, record) = archive::unpack::<TenantLivesRecord>(&file);
        for (location, contents) in [(SOURCE_BACKUPS, BEFORE_MOVE), (TARGET_BACKUPS, MOVED)] {
            let cluster = Cluster::bootstrap_as(&Build::Current, &[], "00000000000000c3");
            let location = backups.path().join(location);
            run(cli(&Build::Current, "restore", &location, &cluster).arg("--all-keyspaces")).unwrap();
            assert_eq!(cluster.client(0, MOVED).contents().await, record.contents[contents]);
            assert_eq!(
                named(&tenants(&cluster), MOVED)["uid"],
                named(&record.target, MOVED)["uid"]
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_promotion_from_a_released_location_follows_a_move_that_the_lost_source_never_saved() {
    for file in records::all(BACKUPS) {
        let (backups, record) = archive::unpack::<TenantLivesRecord>(&file);
        let [location, of_target] = [SOURCE_BACKUPS, TARGET_BACKUPS].map(|location| backups.path().join(location));
        run(Command::new("cp").arg("-rT").args([&of_target, &location])).unwrap();
        let cluster = Cluster::bootstrap_as(&Build::Current, &[], "00000000000000c3");
        for name in [MOVED, DELETED] {
            let closed = json!({"shards": 1, "loading": true});
            cluster.call_leader("PUT", &format!("/v1/keyspaces/{name}"), &closed);
        }
        let flags = r#"--cluster-id=00000000000000c3 --cluster-name=cp --cluster-namespace=shop --object=o --status-port=0 --promotion={"from":["00000000000000c1"],"to":"00000000000000c3","force":true}"#;
        let mut agent = cli(&Build::Current, "agent", &location, &cluster);
        let _agent = Running(agent.args(flags.split(' ')).spawn().unwrap());
        for (name, home) in [(MOVED, &record.target), (DELETED, &record.source)] {
            let client = cluster.client(0, name);
            let served = tokio::time::timeout(TIMEOUT, async {
                while client.range("a", "b").await.is_err() {
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            });
            served.await.unwrap();
            assert_eq!(client.contents().await, record.contents[name]);
            assert_eq!(named(&tenants(&cluster), name)["uid"], named(home, name)["uid"]);
        }
    }
}

/// Restores a copy of [`MOVED`], and kills the command when the keys are loaded. Returns the id of its load.
fn stage_load(release: &Build, cluster: &Cluster, location: &Path) -> u64 {
    let proxy = Proxy::new(cluster.admin_address(0), Fault::Hold("/end"));
    let mut restore = Command::new(release.binary(CLI));
    restore.env_clear().env("HOME", cluster.directory());
    restore.arg("restore").arg(location).args([
        format!("--endpoint={}", cluster.client_address(0)),
        format!("--admin=http://{}", proxy.address),
        format!("--name={MOVED}"),
        format!("--keyspace={STAGED}"),
    ]);
    let known = tenants(cluster);
    let ids = list(&known["tenants"])
        .iter()
        .map(|tenant| tenant["keyspaceId"].as_u64());
    let load = ids.max().flatten().unwrap() + 1;
    let mut running = restore.spawn().unwrap();
    let _request = proxy.held();
    running.kill().unwrap();
    running.wait().unwrap();
    let staged = cluster.call_leader("PUT", &format!("/v1/loads/{load}"), &Value::Null);
    assert_eq!(staged["phase"], "Ended");
    load
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "records the release that ALTHING_RELEASE names, and needs libfaketime"]
async fn helper_record_tenant_lives() {
    let [(release, source_file), (_, target_file), (_, backups_file)] = [SOURCE, TARGET, BACKUPS].map(records::create);
    let mut source = Cluster::bootstrap(&release);
    let mut target = Cluster::bootstrap_as(&release, &[], "00000000000000c2");
    let mut contents = BTreeMap::new();
    for (keyspace, round, names) in [(DELETED, 1, &[DELETED][..]), (MOVED, 2, &[BEFORE_MOVE, STAGED])] {
        source.put_keyspace(keyspace, &json!({"shards": 1}));
        let client = source.client(0, keyspace);
        client.write_lease(round).await;
        client.write_round(round).await;
        for name in names {
            contents.insert((*name).to_owned(), client.contents().await);
        }
    }
    let [at_source, at_target] = [SOURCE_BACKUPS, TARGET_BACKUPS].map(|location| source.directory().join(location));
    run(cli(&release, "backup", &at_source, &source).arg("--all-keyspaces")).unwrap();
    let load = stage_load(&release, &source, &at_source);

    let mut migrate = Command::new(release.binary(CLI));
    migrate.env_clear().env("HOME", source.directory()).args([
        "migrate".to_owned(),
        format!("--keyspace={MOVED}"),
        format!("--from={}", source.client_address(0)),
        format!("--from-admin=http://{}", source.admin_address(0)),
        format!("--endpoint={}", target.client_address(0)),
        format!("--admin=http://{}", target.admin_address(0)),
    ]);
    run(&mut migrate).unwrap();
    let revision = target.client(0, MOVED).write_round(3).await.pop().unwrap();
    contents.insert(MOVED.to_owned(), target.client(0, MOVED).contents().await);
    run(cli(&release, "backup", &at_target, &target).arg("--all-keyspaces")).unwrap();
    source.wait_for_layout(1);

    source.set_environment(FAR_FUTURE);
    source.restart(0, &release);
    source.call_leader(
        "PUT",
        &deletion_path(&tenants(&source)),
        &json!({"graceSeconds": 86_400}),
    );
    let listed = wait_until("the deleted tenant is closed", TIMEOUT, || {
        let listed = tenants(&source);
        let is_closed = named(&listed, DELETED)["phase"] == "Deleted";
        is_closed.then(|| listed.clone()).ok_or_else(|| listed.to_string())
    });
    let record = TenantLivesRecord {
        contents,
        source: listed.unwrap(),
        target: tenants(&target),
        load,
        revision,
    };
    assert_eq!(record.source["departures"][0]["phase"], "Moved");
    source.stop(0);
    target.stop(0);
    archive::pack(&source_file, source.directory(), FIRST_MEMBER, &record);
    archive::pack(&target_file, target.directory(), FIRST_MEMBER, &record);
    archive::pack(&backups_file, source.directory(), BACKUP_DIRECTORY, &record);
}
