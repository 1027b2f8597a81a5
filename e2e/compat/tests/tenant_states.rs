//! What a release leaves after a bad day: a lost value, a frozen keyspace, and one that it has rolled back; and the backups of all.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use althing_harness::binaries::Binaries;
use althing_harness::command::{run, wait_until};
use althing_harness::tutorial::Tutorial;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tonic::Code;

use crate::backups::{cli, manifests};
use crate::build::Build;
use crate::cluster::{Cluster, DEFAULT, FIRST_MEMBER, TIMEOUT};
use crate::volumes::{assert_not_rebuilt, cut_log};
use crate::{archive, records};

const VOLUME: &str = "volume-tenant-states.tar.gz";
const BACKUPS: &str = "backups-tenant-states.tar.gz";
const BACKUP_DIRECTORY: &str = "backups";
/// Has [`ROLLED_BACK`] from before its rollback only.
const EARLY_BACKUPS: &str = "backups/early";
const CLUSTER_BACKUPS: &str = "backups/cluster";

const FROZEN: &str = "frozen";
const ROLLED_BACK: &str = "rolled-back";
/// In [`DEFAULT`], before all other keys.
const LOST_KEY: &str = "0/lost";
/// The longest revision that Lua does not round.
const LUA_REVISION_MAX: i64 = 99_999_999_999_999;
/// A keyspace that is not frozen takes a write in a small part of this time.
const FROZEN_WRITE_WAIT: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
struct TenantRecord {
    /// Without [`LOST_KEY`].
    keys: BTreeMap<String, Vec<String>>,
    /// The last revision of [`ROLLED_BACK`].
    revision: i64,
    /// Only releases up to 0.1.1 can leave [`FROZEN`] frozen.
    #[serde(default)]
    is_thawed: bool,
}

async fn keys(cluster: &Cluster) -> BTreeMap<String, Vec<String>> {
    let mut keys = BTreeMap::new();
    for keyspace in [DEFAULT, FROZEN, ROLLED_BACK] {
        let client = cluster.client(0, keyspace);
        let mut lines = client.range("a", "\0").await.unwrap();
        // A new leader takes the leases over by a write, which a freeze refuses.
        if keyspace != FROZEN {
            lines.extend(client.leases().await);
        }
        keys.insert(keyspace.to_owned(), lines);
    }
    keys
}

fn althing(build: &Build, cluster: &Cluster, location: &Path, line: &str) -> String {
    let (action, flags) = line.split_once(' ').unwrap();
    run(cli(build, action, location, cluster).args(flags.split(' '))).unwrap()
}

/// The flag that names the tenant of [`EARLY_BACKUPS`], whose UID is that of its first keyspace.
fn early_tenant(early: &Path) -> String {
    let saved = manifests(&early.join(ROLLED_BACK)).pop().unwrap();
    format!(
        "--tenant={}-{}",
        saved["cluster"].as_str().unwrap(),
        saved["keyspaceId"]
    )
}

fn open(volume: &Path) -> (Cluster, TenantRecord) {
    let (directory, record) = archive::unpack(volume);
    (Cluster::open(directory), record)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_value_stays_lost_and_a_frozen_keyspace_frozen_until_their_owners_act() {
    for file in records::all(VOLUME) {
        let (cluster, record) = open(&file);
        assert_eq!(keys(&cluster).await, record.keys);

        let client = cluster.client(0, DEFAULT);
        let lost = client.range(LOST_KEY, "").await.unwrap_err();
        assert!(
            lost.code() == Code::DataLoss && lost.message().contains(LOST_KEY),
            "{lost}"
        );
        client.put(LOST_KEY, "anew").await.unwrap();
        let found = client.range(LOST_KEY, "").await.unwrap();
        assert!(found[0].contains("version 2,"), "{found:?}");

        let frozen = cluster.client(0, FROZEN);
        let written = tokio::time::timeout(FROZEN_WRITE_WAIT, frozen.put("a/frozen", "")).await;
        assert_eq!(matches!(written, Ok(Ok(_))), record.is_thawed, "{written:?}");
        cluster.call_leader("DELETE", &format!("/v1/keyspaces/{FROZEN}/freeze"), &Value::Null);
        let thawed = async { while frozen.put("a/thawed", "").await.is_err() {} };
        tokio::time::timeout(TIMEOUT, thawed).await.unwrap();

        let next = cluster.client(0, ROLLED_BACK).put("a/next", "").await.unwrap();
        assert_eq!(next, record.revision + 1);
        assert_not_rebuilt(&cluster.directory().join(FIRST_MEMBER));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_to_a_backup_with_shorter_revisions_does_not_go_back() {
    for file in records::all(VOLUME) {
        let (cluster, record) = open(&file);
        let (backups, _) = archive::unpack::<TenantRecord>(&file.with_file_name(BACKUPS));
        let (early, client) = (backups.path().join(EARLY_BACKUPS), cluster.client(0, ROLLED_BACK));
        let mut newest = record.revision;
        for save_as in ["second", "third"] {
            let rollback = format!(
                "restore --keyspace={ROLLED_BACK} {} --replace={save_as}",
                early_tenant(&early)
            );
            althing(&Build::Current, &cluster, &early, &rollback);
            let revisions = client.write_round(3).await;
            assert!(revisions[0] > newest, "{revisions:?} after {newest}");
            newest = *revisions.last().unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_adopts_a_released_folder_only_if_it_was_saved_last_there() {
    for file in records::all(VOLUME) {
        let (cluster, record) = open(&file);
        let (backups, _) = archive::unpack::<TenantRecord>(&file.with_file_name(BACKUPS));
        let released = manifests(backups.path());
        // Later releases record each folder's tenant.
        let knows_owner = !file.parent().unwrap().ends_with("d7ef0d03");
        for (location, keyspace, is_adopted) in [
            (EARLY_BACKUPS, ROLLED_BACK, knows_owner),
            (CLUSTER_BACKUPS, ROLLED_BACK, true),
            (CLUSTER_BACKUPS, FROZEN, true),
        ] {
            let save_as = format!("{}-{keyspace}", location.replace('/', "-"));
            let location = backups.path().join(location);
            let flags = [format!("--keyspace={keyspace}"), format!("--replace={save_as}")];
            let rolled_back = run(cli(&Build::Current, "restore", &location, &cluster).args(flags));
            assert_eq!(rolled_back.is_ok(), is_adopted, "{rolled_back:?}");
            let report = althing(
                &Build::Current,
                &cluster,
                &location,
                &format!("backup --keyspace={keyspace} --output=json"),
            );
            assert_eq!(
                serde_json::from_str::<Value>(&report).unwrap()["folder"] == keyspace,
                is_adopted
            );
        }
        assert_eq!(keys(&cluster).await, record.keys);
        let present = manifests(backups.path());
        assert!(released.iter().all(|manifest| present.contains(manifest)));
    }
}

/// The first run has saved and dropped the keyspace. Its layout may have brought it back, empty.
#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_rollback_that_is_repeated_under_another_name_does_not_go_back() {
    for (file, is_closed) in records::all(VOLUME)
        .iter()
        .flat_map(|file| [None, Some(false), Some(true)].map(|is_closed| (file, is_closed)))
    {
        let (cluster, record) = open(file);
        let (backups, _) = archive::unpack::<TenantRecord>(&file.with_file_name(BACKUPS));
        let early = backups.path().join(EARLY_BACKUPS);
        let run = |line: &str| {
            althing(
                &Build::Current,
                &cluster,
                &early,
                &format!("{line} --keyspace={ROLLED_BACK}"),
            )
        };
        run("backup --name=interrupted");
        cluster.call_leader("DELETE", &format!("/v1/keyspaces/{ROLLED_BACK}"), &Value::Null);
        cluster.wait_for_layout(1);
        if let Some(is_closed) = is_closed {
            cluster.put_keyspace(ROLLED_BACK, &json!({"shards": 1, "loading": is_closed}));
        }
        // Nothing tells a keyspace that was created again from the next tenant of its name.
        let named = is_closed
            .map(|_| format!(" {}", early_tenant(&early)))
            .unwrap_or_default();
        run(&format!("restore --replace=second{named}"));
        let revision = cluster.client(0, ROLLED_BACK).put("a/next", "").await.unwrap();
        assert!(revision > record.revision, "{revision}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_released_cluster_backup_is_restored_twice_with_new_revisions_and_histories() {
    for file in records::all(BACKUPS) {
        let (backups, record) = archive::unpack::<TenantRecord>(&file);
        let location = backups.path().join(CLUSTER_BACKUPS);
        let history_of = |cluster: &Cluster, line: &str| {
            let report = althing(
                &Build::Current,
                cluster,
                &location,
                &format!("{line} --all-keyspaces --output=json"),
            );
            let report: Value = serde_json::from_str(&report).unwrap();
            report["history"].as_str().unwrap().to_owned()
        };
        let mut newest = BTreeMap::from([(DEFAULT, 0), (FROZEN, 0), (ROLLED_BACK, record.revision)]);
        let mut histories: Vec<String> = Vec::new();
        for id in ["00000000000000c2", "00000000000000c3"] {
            let cluster = Cluster::bootstrap_as(&Build::Current, &[], id);
            let named = histories.first().map(|source| format!(" --history={source}"));
            let source = history_of(&cluster, &format!("restore{}", named.unwrap_or_default()));
            assert_eq!(keys(&cluster).await, record.keys);
            for (keyspace, newest) in &mut newest {
                let revision = cluster.client(0, keyspace).put("a/copy", id).await.unwrap();
                assert!(revision > *newest, "{keyspace}: {revision} after {newest}");
                let was_long = *newest > LUA_REVISION_MAX;
                assert_eq!(revision > LUA_REVISION_MAX, was_long, "{keyspace}: {revision}");
                *newest = revision;
            }
            assert_eq!(history_of(&cluster, "backup"), id);
            histories.extend([source, id.to_owned()]);
        }
        let cluster = Cluster::bootstrap_as(&Build::Current, &[], "00000000000000c4");
        let check = |history| {
            let line = format!("backup --all-keyspaces --check --history={history}");
            althing(&Build::Current, &cluster, &location, &line)
        };
        let restorable = BTreeSet::from_iter(histories.iter().map(check));
        assert_eq!(restorable.len(), 3, "{restorable:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcdctl: cargo xtask setup"]
async fn revisions_are_shortened_as_the_manual_says() {
    const PORTS: [u16; 2] = [4_001, 4_002];
    let file = records::all(VOLUME)
        .into_iter()
        .find(|file| file.parent().unwrap().ends_with("d7ef0d03"));
    let (cluster, record) = open(&file.unwrap());
    assert!(record.revision > LUA_REVISION_MAX);
    let etcdctl = Binaries::installed("etcd").unwrap().path("etcdctl");
    let mut prelude = format!("PATH={}:$PATH", etcdctl.parent().unwrap().display());
    for ((variable, keyspace), port) in [("OLD", ROLLED_BACK), ("NEW", "short")].into_iter().zip(PORTS) {
        cluster.put_keyspace(keyspace, &json!({"shards": 1, "port": port}));
        prelude += &format!(" {variable}={}:{port}", cluster.client_address(0).ip());
    }
    let steps = Tutorial::read(
        "docs/operate/backup.md",
        "Shorten revisions",
        Some("Point-in-time recovery"),
    )
    .unwrap();
    let mut limited = Command::new("timeout");
    limited.arg(TIMEOUT.as_secs().to_string());
    steps.follow(&mut limited, cluster.directory(), &prelude).unwrap();
    let mut check = steps;
    check.blocks.truncate(2);
    check.expected.truncate(1);
    let refusal = check.follow(&mut Command::new("env"), cluster.directory(), &prelude);
    assert!(refusal.is_err(), "a keyspace with keys passes for a new one");

    // A line is `KEY: REVISIONS, lease ID, VALUE`.
    let unleased = |lines: &[String]| {
        let lines = lines.iter().filter_map(|line| line.split_once(", lease 0,"));
        Vec::from_iter(lines.map(|(key, value)| format!("{}{value}", key.split_once(": ").unwrap().0)))
    };
    let copy = cluster.client(0, "short");
    let copied = copy.keys(0).await.unwrap();
    assert_eq!(unleased(&copied), unleased(&record.keys[ROLLED_BACK]));
    assert!(copied.len() > 10 && copy.put("a/next", "").await.unwrap() < 1_000);
}

/// Damages the only copy of a value, and waits until the member has given it up.
async fn lose_value(cluster: &mut Cluster, release: &Build, needle: &str) {
    cut_log(cluster).await;
    cluster.stop(0);
    let path = cluster.directory().join(FIRST_MEMBER).join("state/sled/values");
    let mut values = fs::read(&path).unwrap();
    let at = values
        .windows(needle.len())
        .position(|bytes| bytes == needle.as_bytes());
    values[at.unwrap()] ^= 1;
    fs::write(path, values).unwrap();
    cluster.start(0, release);
    let log = cluster.directory().join(FIRST_MEMBER).with_extension("log");
    wait_until("it serves again, after a restart of its own", TIMEOUT, || {
        let log = fs::read_to_string(&log).unwrap();
        let since = log.split_once("these values are lost").map_or("", |(_, since)| since);
        since.contains("the state is rebuilt").then_some(()).ok_or(log.clone())
    })
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "records the release that ALTHING_RELEASE names"]
async fn helper_record_tenant_states() {
    const NEEDLE: &str = "<the value to lose>";
    let ((release, volume), (_, backups)) = (records::create(VOLUME), records::create(BACKUPS));
    let mut cluster = Cluster::bootstrap(&release);
    for keyspace in [FROZEN, ROLLED_BACK] {
        cluster.put_keyspace(keyspace, &json!({"shards": 1}));
    }
    for keyspace in [DEFAULT, FROZEN, ROLLED_BACK] {
        cluster.client(0, keyspace).write_round(1).await;
        cluster.client(0, keyspace).write_lease(1).await;
    }
    let value = format!("{NEEDLE}{}", "v".repeat(20_000));
    cluster.client(0, DEFAULT).put(LOST_KEY, &value).await.unwrap();

    let [early, all] = [EARLY_BACKUPS, CLUSTER_BACKUPS].map(|location| cluster.directory().join(location));
    althing(&release, &cluster, &early, &format!("backup --keyspace={ROLLED_BACK}"));
    althing(
        &release,
        &cluster,
        &early,
        &format!("restore --keyspace={ROLLED_BACK} --replace=first"),
    );
    let revision = cluster.client(0, ROLLED_BACK).write_round(2).await.pop().unwrap();
    althing(&release, &cluster, &all, "backup --all-keyspaces");
    let record = TenantRecord {
        keys: keys(&cluster).await,
        revision,
        is_thawed: true,
    };
    archive::pack(&backups, cluster.directory(), BACKUP_DIRECTORY, &record);

    lose_value(&mut cluster, &release, NEEDLE).await;
    assert_eq!(keys(&cluster).await, record.keys);
    cluster.stop(0);
    archive::pack(&volume, cluster.directory(), FIRST_MEMBER, &record);
}
