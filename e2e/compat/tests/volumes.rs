//! Volumes that releases wrote open whole, and accept writes.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use althing_harness::command::{run, wait_until};
use futures::{StreamExt, stream};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::build::{Build, NODE};
use crate::cluster::{Cluster, DEFAULT, FIRST_MEMBER, TIMEOUT};
use crate::keyspace::SPLIT_KEY;
use crate::{archive, records};

/// A member that was killed in its first run.
const KILLED: &str = "volume-killed.tar.gz";
/// The log of shard 1 was cut, so only the store has the older data. Only the log has the last round of writes, as
/// after a power cut: the store is the one from before that round.
const CUT_LOG: &str = "volume-cut-log.tar.gz";

const HASHED: &str = "hashed";
/// A log keeps 5,000 entries, and is cut once 1,000 more can go.
const ENTRIES_TO_CUT: usize = 6_200;
const CONCURRENT_REQUESTS: usize = 200;
/// From store format 4 on, a shard with enough history saves its key index.
const SAVED_INDEX_FORMAT: u32 = 4;
/// Up to store format 6 it needs 128 MiB, and from then on sixteen times as much.
const MIB_TO_SAVE_INDEX: [usize; 2] = [140, 2_100];

/// By the names in `formats.parts` of a member's status.
type Formats = BTreeMap<String, u32>;

#[derive(Serialize, Deserialize)]
struct VolumeRecord {
    formats: Formats,
    /// The revisions of all sample writes, by keyspace.
    revisions: BTreeMap<String, Vec<i64>>,
    served: BTreeMap<String, Value>,
}

impl VolumeRecord {
    fn has_shards(&self) -> bool {
        self.formats.contains_key("shardMap")
    }

    fn has_users_and_leases(&self) -> bool {
        self.formats.contains_key("users")
    }

    async fn write_round(&mut self, cluster: &Cluster, round: i64) {
        let has_leases = self.has_users_and_leases();
        for (keyspace, revisions) in &mut self.revisions {
            let client = cluster.client(0, keyspace);
            if has_leases {
                client.write_lease(round).await;
            }
            revisions.extend(client.write_round(round).await);
            revisions.extend(client.write_contended().await);
        }
    }

    async fn observe(&self, cluster: &Cluster) -> BTreeMap<String, Value> {
        let status = cluster.get(0, "/v1/status");
        let mut served = BTreeMap::from(["memberId", "clusterId"].map(|id| (id.to_owned(), status[id].clone())));
        if self.has_shards() {
            served.insert("shards".to_owned(), json!(cluster.shards()));
        }
        for (keyspace, revisions) in &self.revisions {
            let client = cluster.client(0, keyspace);
            for revision in revisions.iter().chain(&[0]) {
                served.insert(format!("{keyspace} at {revision}"), json!(client.keys(*revision).await));
            }
            if self.has_users_and_leases() {
                served.insert(format!("{keyspace} leases"), json!(client.leases().await));
                served.insert(format!("{keyspace} users"), json!(client.users().await));
            }
        }
        served
    }

    async fn assert_served(&self, cluster: &Cluster) {
        let served = self.observe(cluster).await;
        for (what, recorded) in &self.served {
            assert_eq!(&served[what], recorded, "{what}");
        }
    }
}

fn store_format(volume: &Path) -> u32 {
    let marker = fs::read_to_string(volume.join("state/FORMAT")).unwrap();
    marker.split_whitespace().nth(1).unwrap().parse().unwrap()
}

/// The index after which the log of shard 1 begins.
fn log_start(volume: &Path) -> Option<u64> {
    let mut inspect = Command::new(Build::Current.binary(NODE));
    let output = inspect
        .args(["inspect", "--output", "json", "--data-dir"])
        .arg(volume)
        .output()
        .unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    report["groups"].as_array()?.iter().find(|group| group["group"] == 1)?["logStart"].as_u64()
}

pub(crate) fn assert_not_rebuilt(volume: &Path) {
    for entry in fs::read_dir(volume.join("state")).unwrap() {
        let is_quarantine = entry.unwrap().file_name().to_string_lossy().starts_with("quarantine");
        assert!(
            !is_quarantine,
            "the store was taken for damaged, and rebuilt from the log"
        );
    }
}

async fn assert_volumes_open(name: &str) {
    for file in records::all(name) {
        let (directory, mut record) = archive::unpack::<VolumeRecord>(&file);
        let volume = directory.path().join(FIRST_MEMBER);
        assert_eq!(store_format(&volume), record.formats["store"]);
        assert!(name != CUT_LOG || log_start(&volume) > Some(0), "the log is whole");
        let mut cluster = Cluster::open(directory);
        record.assert_served(&cluster).await;

        record.write_round(&cluster, 4).await;
        for revisions in record.revisions.values() {
            assert!(revisions.is_sorted_by(|a, b| a < b), "{revisions:?}");
        }
        record
            .served
            .retain(|what, _| !what.ends_with(" at 0") && !what.ends_with(" leases"));
        if !record.has_shards() {
            cluster.split(DEFAULT, &[SPLIT_KEY]);
        }
        record.assert_served(&cluster).await;

        record.served = record.observe(&cluster).await;
        cluster.restart(0, &Build::Current);
        record.assert_served(&cluster).await;
        if record.has_users_and_leases() {
            let client = cluster.client(0, DEFAULT);
            client.assert_revoke_deletes_keys(1).await;
            client.enable_auth().await;
            client.assert_permissions_hold().await;
        }
        assert_not_rebuilt(&volume);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn released_volumes_of_killed_members_open() {
    assert_volumes_open(KILLED).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn released_volumes_with_a_cut_log_open() {
    assert_volumes_open(CUT_LOG).await;
}

#[test]
fn every_format_up_to_the_reported_one_has_fixtures() {
    let cluster = Cluster::bootstrap(&Build::Current);
    let reported = &cluster.get(0, "/v1/status")["formats"];
    let current = Formats::deserialize(&reported["parts"]).unwrap();
    wait_until("the store has the reported format", TIMEOUT, || {
        let found = store_format(&cluster.directory().join(FIRST_MEMBER));
        (found == current["store"])
            .then_some(())
            .ok_or_else(|| found.to_string())
    })
    .unwrap();
    assert!(reported["volume"].as_u64().unwrap() >= u64::from(current["store"]));
    for name in [KILLED, CUT_LOG] {
        let recorded: Vec<VolumeRecord> = records::all(name).iter().map(|file| archive::unpack(file).1).collect();
        for (part, format) in recorded.iter().flat_map(|record| &record.formats) {
            assert!(
                current.get(part) >= Some(format),
                "a release had {part} format {format}: {current:?}"
            );
        }
        for (part, newest) in &current {
            for format in 1..=*newest {
                let has_fixture = recorded.iter().any(|record| record.formats.get(part) == Some(&format));
                assert!(
                    has_fixture,
                    "{part} format {format} has no {name}: see e2e/compat/README.md"
                );
            }
        }
    }
}

fn formats_of(cluster: &Cluster) -> Formats {
    Formats::deserialize(&cluster.get(0, "/v1/status")["formats"]["parts"]).unwrap_or_else(|_| {
        // In the releases that report no parts, only the store's format changed. Each other part came with one of them.
        let store = store_format(&cluster.directory().join(FIRST_MEMBER));
        let others = [("identity", 1), ("wal", 1), ("shardMap", 2), ("users", 3)];
        let others = others.into_iter().filter(|(_, since)| store >= *since);
        others
            .map(|(part, _)| (part.to_owned(), 1))
            .chain([("store".to_owned(), store)])
            .collect()
    })
}

pub(crate) async fn cut_log(cluster: &Cluster) {
    let client = cluster.client(0, DEFAULT);
    let deletes = stream::iter(0..ENTRIES_TO_CUT).map(|_| client.delete("a/absent"));
    deletes.buffer_unordered(CONCURRENT_REQUESTS).count().await;
    wait_until("a checkpoint cuts the log", TIMEOUT, || {
        let start = log_start(&cluster.directory().join(FIRST_MEMBER));
        start.filter(|start| *start > 0).ok_or("it is whole".to_owned())
    })
    .unwrap();
}

async fn record_volume(name: &str) {
    let (release, file) = records::create(name);
    let mut cluster = Cluster::bootstrap(&release);
    let mut record = VolumeRecord {
        formats: formats_of(&cluster),
        revisions: [(DEFAULT.to_owned(), Vec::new())].into(),
        served: BTreeMap::new(),
    };
    if record.has_shards() {
        cluster.put_keyspace(HASHED, &json!({"shards": 2, "partitioning": {"hash": {"slots": 16}}}));
        record.revisions.insert(HASHED.to_owned(), Vec::new());
    }
    record.write_round(&cluster, 1).await;
    if record.has_shards() {
        cluster.split(DEFAULT, &[SPLIT_KEY]);
    }
    let client = cluster.client(0, DEFAULT);
    if record.has_users_and_leases() {
        client.write_users().await;
    }
    let saves_index = name == CUT_LOG && record.formats["store"] >= SAVED_INDEX_FORMAT;
    if saves_index {
        for _ in 0..MIB_TO_SAVE_INDEX[usize::from(record.formats["store"] > 6)] {
            client.put("a/ballast", &"\0".repeat(1 << 20)).await.unwrap();
        }
    }
    let compacted = client.put("a/ballast", "").await.unwrap();
    record.write_round(&cluster, 2).await;
    if name == CUT_LOG {
        cut_log(&cluster).await;
    }
    client.compact(compacted).await;
    if saves_index {
        client.defragment().await;
    }
    let store = cluster.directory().join(FIRST_MEMBER).join("state");
    let checkpoint = cluster.directory().join("checkpoint");
    if name == CUT_LOG {
        cluster.stop(0);
        run(Command::new("cp").arg("-a").args([&store, &checkpoint])).unwrap();
        cluster.start(0, &release);
        cluster.wait_until_ready(0);
    }
    record.write_round(&cluster, 3).await;
    record.served = record.observe(&cluster).await;
    cluster.kill(0);
    if name == CUT_LOG {
        fs::remove_dir_all(&store).unwrap();
        fs::rename(&checkpoint, &store).unwrap();
    }
    archive::pack(&file, cluster.directory(), FIRST_MEMBER, &record);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "records the release that ALTHING_RELEASE names"]
async fn helper_record_volumes() {
    record_volume(KILLED).await;
    record_volume(CUT_LOG).await;
}
