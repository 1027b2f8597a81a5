//! Volumes that earlier releases have written, and this one reads.
//!
//! `VERSION.tar.gz` beside this file has the data directory of a member that was killed, and `seen.json` with what clients
//! saw before. New volumes are recorded in `e2e/compat`.

use crate::support::Node;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{LeaseLeasesRequest, LeaseTimeToLiveRequest, RangeRequest};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// What each archive has besides the data directory.
const SEEN: &str = "seen.json";

fn archives() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/volumes")
}

fn tar(what: &str, archive: &Path, folder: &Path, files: &[&str]) {
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", what]).arg(archive).arg("-C").arg(folder);
    assert!(tar.args(files).status().unwrap().success(), "{}", archive.display());
}

/// A member whose volume is the folder `data` in this one. Its files are small, and mostly zeros.
fn member(folder: TempDir) -> Node {
    let flags = ["--wal-segment-bytes", "4194304", "--volume-reserve-bytes", "0"];
    Node::prepare("old-0", folder, &flags)
}

/// All keys at a revision, with everything that clients see of them.
async fn keys(node: &Node, revision: i64) -> Vec<String> {
    let all = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        revision,
        ..RangeRequest::default()
    };
    let found = node.kv().await.range(all).await.unwrap().into_inner();
    let shown = found.kvs.iter().map(|kv| {
        let [key, value] = [&kv.key, &kv.value].map(|bytes| String::from_utf8_lossy(bytes));
        let (created, changed) = (kv.create_revision, kv.mod_revision);
        format!(
            "{key}: created at {created}, version {} at {changed}, lease {}, {value}",
            kv.version, kv.lease
        )
    });
    shown.collect()
}

/// All keys at two revisions, and all leases.
async fn seen(node: &Node, earlier: i64, last: i64) -> Value {
    let mut client = LeaseClient::new(node.channel());
    let mut found = Vec::new();
    let all = client.lease_leases(LeaseLeasesRequest {}).await.unwrap().into_inner();
    for lease in all.leases {
        let request = LeaseTimeToLiveRequest {
            id: lease.id,
            keys: true,
        };
        let lease = client.lease_time_to_live(request).await.unwrap().into_inner();
        let mut keys: Vec<_> = lease.keys.iter().map(|key| String::from_utf8_lossy(key)).collect();
        keys.sort();
        found.push(format!("{}: {} s, {}", lease.id, lease.granted_ttl, keys.join(" ")));
    }
    found.sort();
    let (before, now) = (keys(node, earlier).await, keys(node, last).await);
    json!({"earlier": earlier, "last": last, "keysEarlier": before, "keys": now, "leases": found})
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_of_an_earlier_release_has_its_keys_revisions_and_leases() {
    let files = fs::read_dir(archives()).unwrap().map(|file| file.unwrap().path());
    let mut recorded: Vec<PathBuf> = files
        .filter(|path| path.extension().is_some_and(|kind| kind == "gz"))
        .collect();
    recorded.sort();
    assert!(!recorded.is_empty(), "the archives are missing");
    for archive in recorded {
        println!("{}", archive.display());
        let folder = tempfile::tempdir().unwrap();
        tar("-xzf", &archive, folder.path(), &[]);
        let before: Value = serde_json::from_slice(&fs::read(folder.path().join(SEEN)).unwrap()).unwrap();
        let [earlier, last] = ["earlier", "last"].map(|revision| before[revision].as_i64().unwrap());
        let mut node = member(folder);
        node.run();
        node.ready().await;
        assert_eq!(seen(&node, earlier, last).await, before);
        assert!(node.put("a/next", "v").await.unwrap() > last);

        // What this release made of it.
        assert!(node.terminate().success());
        node.run();
        node.ready().await;
        assert_eq!(seen(&node, earlier, last).await, before);
    }
}
