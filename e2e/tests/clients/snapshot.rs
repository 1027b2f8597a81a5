//! The way to etcd: `etcdctl snapshot save` with a member of Althing, and a new etcd from the file.

use std::path::{Path, PathBuf};
use std::process::Command;

use althing_harness::binaries::Binaries;
use althing_harness::command::run;
use althing_harness::single::Member;
use althing_harness::system::System;
use althing_proto::etcdserverpb::PutRequest;
use althing_proto::etcdserverpb::kv_client::KvClient;
use serde_json::Value;
use tokio::runtime::Runtime;

/// Enough for several pages of the file and for several shards.
const KEYS: usize = 1000;
/// Seconds that a watch gets which ends at once, if all is well.
const WATCH_LIMIT: &str = "60";

/// Stands for the newest revision in requests.
pub(super) const PRESENT: i64 = 0;

/// etcd's programs.
pub(super) struct Tools {
    pub(super) etcd: PathBuf,
    etcdctl: PathBuf,
    etcdutl: PathBuf,
}

impl Tools {
    pub(super) fn find() -> Self {
        let built = Binaries::installed("etcd").unwrap();
        Self {
            etcd: built.path("etcd"),
            etcdctl: built.path("etcdctl"),
            etcdutl: built.path("etcdutl"),
        }
    }

    fn etcdctl(&self, member: &Member, args: &[&str]) -> String {
        let mut command = Command::new(&self.etcdctl);
        command.arg(format!("--endpoints={}", member.endpoint())).args(args);
        run(&mut command).unwrap()
    }

    pub(super) fn etcdutl(&self, args: &[&str], file: &Path) -> String {
        run(Command::new(&self.etcdutl).arg("snapshot").args(args).arg(file)).unwrap()
    }

    /// All keys as they were at a revision, or as they are at [`PRESENT`].
    pub(super) fn keys(&self, member: &Member, revision: i64) -> Value {
        let revision = format!("--rev={revision}");
        let answer = self.etcdctl(member, &["get", "--prefix", "", &revision, "--write-out=json"]);
        serde_json::from_str::<Value>(&answer).unwrap()["kvs"].take()
    }
}

/// Writes keys, a lease and users. The last change is a deletion, so no key has the present revision.
fn fill(tools: &Tools, member: &Member) {
    Runtime::new().unwrap().block_on(async {
        let mut kv = KvClient::connect(member.url()).await.unwrap();
        for number in 0..KEYS {
            // In another order than that of the keys. Some are written again.
            let key = number * 7 % (KEYS - 100);
            let request = PutRequest {
                key: format!("{key:04}").into(),
                value: vec![b'v'; number * 10].into(),
                ..PutRequest::default()
            };
            kv.put(request).await.unwrap();
        }
    });
    let granted = tools.etcdctl(member, &["lease", "grant", "600"]);
    let lease = format!("--lease={}", granted.split(' ').nth(1).unwrap());
    for args in [
        &["put", &lease, "leased", "value"][..],
        &["user", "add", "root:secret"],
        &["role", "add", "root"],
        &["user", "grant-role", "root", "root"],
        &["del", "0007"],
    ] {
        tools.etcdctl(member, args);
    }
}

/// Moves what a member has to a new etcd. `split`: where its keyspace is split before.
fn move_to_etcd(split: &[&str]) {
    let tools = Tools::find();
    let althing = Member::start_own().unwrap();
    if !split.is_empty() {
        althing.split(split).unwrap();
    }
    fill(&tools, &althing);
    let folder = tempfile::tempdir().unwrap();
    let (file, data) = (folder.path().join("snapshot.db"), folder.path().join("data"));
    let saved = tools.etcdctl(&althing, &["snapshot", "save", file.to_str().unwrap()]);
    assert!(saved.contains("Server version 3.6.0"), "{saved}");

    let status = tools.etcdutl(&["status", "--write-out=json"], &file);
    let status: Value = serde_json::from_str(&status).unwrap();
    let revision = status["revision"].as_i64().unwrap();
    let keys = tools.keys(&althing, PRESENT);
    let count = keys.as_array().unwrap().len();
    assert_eq!(count, KEYS - 100, "one more with a lease, and one less");
    assert_eq!(status["totalKey"], count, "{status}");

    let into = format!("--data-dir={}", data.display());
    tools.etcdutl(&["restore", &into], &file);
    let etcd = Member::start_with(System::Etcd, &tools.etcd, &[into]).unwrap();
    assert!(tools.keys(&etcd, revision) == keys, "etcd has the keys of the snapshot");
    // A client that lacks the last deletion must hear that it has missed something.
    let mut watch = Command::new("timeout");
    watch.arg(WATCH_LIMIT).arg(&tools.etcdctl);
    watch.arg(format!("--endpoints={}", etcd.endpoint()));
    let ended = run(watch.args(["watch", "0007", &format!("--rev={}", revision - 1)]));
    let ended = ended.unwrap_err().to_string();
    assert!(ended.contains("has been compacted"), "{ended}");
    let put = tools.etcdctl(&etcd, &["put", "next", "value", "--write-out=json"]);
    let put: Value = serde_json::from_str(&put).unwrap();
    assert_eq!(put["header"]["revision"], revision + 1, "{put}");
    let leases = tools.etcdctl(&etcd, &["lease", "list"]);
    let lease = leases.lines().nth(1).unwrap();
    let told = tools.etcdctl(&etcd, &["lease", "timetolive", "--keys", lease]);
    assert!(
        told.contains("granted with TTL(600s)") && told.contains("attached keys([leased])"),
        "{told}"
    );
    tools.etcdctl(&etcd, &["auth", "enable"]);
    let found = tools.etcdctl(&etcd, &["--user=root:secret", "get", "leased"]);
    assert_eq!(found, "leased\nvalue\n");
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn etcd_goes_on_from_a_snapshot_of_althing() {
    move_to_etcd(&[]);
}

#[test]
#[ignore = "needs etcd: cargo xtask setup"]
fn etcd_goes_on_from_a_snapshot_of_several_shards() {
    move_to_etcd(&["0300", "0600"]);
}
