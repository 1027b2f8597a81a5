//! What `althing-node inspect` reports about sound and damaged volumes, and that it does not change them.

use crate::support::Node;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

fn inspect(dir: &Path, args: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_althing-node"))
        .env_clear()
        .args(["inspect", "--data-dir"])
        .arg(dir)
        .args(args)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Every file with its content.
fn content(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for item in std::fs::read_dir(dir).unwrap() {
        let path = item.unwrap().path();
        if path.is_dir() {
            all.extend(content(&path));
        } else {
            all.insert(path.clone(), std::fs::read(&path).unwrap());
        }
    }
    all
}

fn damage(path: &Path, at: usize) {
    let mut bytes = std::fs::read(path).unwrap();
    bytes[at] ^= 0x55;
    std::fs::write(path, bytes).unwrap();
}

async fn volume() -> Node {
    let mut node = Node::start("orders-0");
    node.bootstrap().await;
    for number in 0..40 {
        node.put(&format!("k{number}"), "v").await.unwrap();
    }
    assert!(node.terminate().success());
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sound_volume_is_described_and_left_as_it_is() {
    let node = volume().await;
    let dir = node.data_dir();
    let before = content(&dir);
    let said = inspect(&dir, &[]);
    for expected in [
        "identity  orders-0, member ",
        "cluster 00000000000000c1",
        "0000000000000001.wal",
        "<- written to",
        "revision 41",
        "40 keys",
        "voter ",
        "verdict   Start",
        "next      start the node",
    ] {
        assert!(said.contains(expected), "{expected:?} is missing:\n{said}");
    }
    let json: serde_json::Value = serde_json::from_str(&inspect(&dir, &["-o", "json"])).unwrap();
    assert_eq!(json["verdict"]["action"], "start");
    assert_eq!(json["groups"][1]["state"]["read"]["keys"], 40);
    assert_eq!(json["identity"]["read"]["name"], "orders-0");
    assert_eq!(content(&dir), before, "nothing was changed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_log_is_located_and_the_rest_is_still_shown() {
    let node = volume().await;
    let dir = node.data_dir();
    damage(&dir.join("wal/0000000000000001.wal"), 500);
    let before = content(&dir);
    let said = inspect(&dir, &[]);
    for expected in [
        "BROKEN",
        "0000000000000001.wal, byte ",
        "verdict   Refuse",
        "remove this member",
        "orders-0",
    ] {
        assert!(said.contains(expected), "{expected:?} is missing:\n{said}");
    }
    assert_eq!(content(&dir), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_state_and_a_damaged_identity_are_told() {
    let mut node = volume().await;
    let dir = node.data_dir();
    std::fs::write(dir.join("state/sled/conf"), b"this is not a sled configuration").unwrap();
    let before = content(&dir);
    let said = inspect(&dir, &[]);
    assert!(said.contains("verdict   Rebuild") && said.contains("BROKEN"), "{said}");
    assert_eq!(content(&dir), before);
    // The node does what the verdict says.
    node.run();
    node.ready().await;
    assert_eq!(node.get("k39").await.unwrap().as_deref(), Some("v"));
    assert!(node.terminate().success());
    let said = inspect(&dir, &[]);
    assert!(
        said.contains("earlier damage: quarantine-1") && said.contains("verdict   Start"),
        "{said}"
    );

    std::fs::write(dir.join("identity.json"), b"{").unwrap();
    let said = inspect(&dir, &[]);
    assert!(
        said.contains("identity  BROKEN") && said.contains("verdict   Refuse"),
        "{said}"
    );
    assert!(said.contains("40 keys"), "what can be read is shown: {said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_that_a_start_repairs_is_told_from_a_lost_state() {
    let mut node = Node::start("orders-0");
    node.bootstrap().await;
    let value = "large value".repeat(100_000);
    node.put("k", &value).await.unwrap();
    assert!(node.terminate().success());
    let dir = node.data_dir();
    let report = || serde_json::from_str::<serde_json::Value>(&inspect(&dir, &["-o", "json"])).unwrap();
    let mut repairs = async |cause: &str| {
        let (before, found) = (content(&dir), report());
        assert_eq!(found["verdict"]["action"], "repair", "{found}");
        let text = found["verdict"]["text"].as_str().unwrap();
        assert!(text.contains(cause) && !text.contains("althing-inspect"), "{text}");
        assert_eq!(found["groups"][1]["state"]["read"]["keys"], 1);
        assert_eq!(content(&dir), before);
        node.run();
        node.ready().await;
        assert_eq!(node.get("k").await.unwrap().as_ref(), Some(&value));
        assert!(node.terminate().success());
    };

    let bytes = report()["state"]["bytes"].as_u64().unwrap();
    std::fs::create_dir(dir.join("state/sled-1")).unwrap();
    std::fs::write(dir.join("state/sled-1/db"), vec![1; 1 << 20]).unwrap();
    assert_eq!(report()["state"]["bytes"], bytes + (1 << 20), "a killed copy counts");
    std::fs::remove_dir_all(dir.join("state/sled-1")).unwrap();

    let marker = dir.join("state/FORMAT");
    std::fs::remove_file(&marker).unwrap();
    repairs("it is missing").await;
    let text = std::fs::read_to_string(&marker).unwrap();
    std::fs::write(&marker, format!("{} sled-9\n", text.trim())).unwrap();
    repairs("a directory that is missing").await;

    let values = dir.join("state/sled/values");
    let stored = std::fs::read(&values).unwrap();
    damage(
        &values,
        stored.windows(11).position(|bytes| bytes == b"large value").unwrap() + 1_000,
    );
    let found = report();
    assert_eq!(found["verdict"]["action"], "repair", "{found}");
    assert!(
        found["verdict"]["text"].as_str().unwrap().contains("1 of its values"),
        "{found}"
    );
}

/// Runs a node until it ends by itself, and returns its exit code.
fn refused(node: &mut Node) -> Option<i32> {
    let output = node.command().output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("restore-identity"), "{said}");
    output.status.code()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_without_its_identity_is_never_taken_for_new_and_gets_it_back() {
    let mut node = volume().await;
    let dir = node.data_dir();
    let identity = std::fs::read(dir.join("identity.json")).unwrap();
    let restore = |args: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_althing-node"));
        let output = command
            .env_clear()
            .args(["restore-identity", "--data-dir"])
            .arg(&dir)
            .args(args)
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
        (output.status.success(), said)
    };
    let (done, said) = restore(&[]);
    assert!(!done && said.contains("has an identity"), "{said}");

    std::fs::remove_file(dir.join("identity.json")).unwrap();
    assert_eq!(refused(&mut node), Some(65));
    assert!(!dir.join("identity.json").exists(), "no id is drawn");
    let said = inspect(&dir, &[]);
    assert!(
        said.contains("verdict   Refuse") && said.contains("restore-identity"),
        "{said}"
    );
    let (done, said) = restore(&[]);
    assert!(done && said.contains("belongs to orders-0 again"), "{said}");
    assert_eq!(std::fs::read(dir.join("identity.json")).unwrap(), identity);

    // Older volumes have no copy of the identity: the state names the only member, and the operator must name the
    // cluster.
    std::fs::remove_file(dir.join("identity.json")).unwrap();
    std::fs::remove_file(dir.join("wal/identity.json")).unwrap();
    let (done, said) = restore(&[]);
    assert!(!done && said.contains("--cluster-id"), "{said}");
    let (done, said) = restore(&["--cluster-id", "c1"]);
    assert!(done, "{said}");
    // Its format follows the cluster's level at the next start.
    let owner = |identity: &[u8]| {
        let identity: serde_json::Value = serde_json::from_slice(identity).unwrap();
        ["name", "memberId", "clusterId"].map(|field| identity[field].as_str().unwrap().to_owned())
    };
    assert_eq!(
        owner(&std::fs::read(dir.join("identity.json")).unwrap()),
        owner(&identity)
    );

    // This identity is older than the bootstrap. The node must not create a new cluster over the log.
    let early = String::from_utf8(identity)
        .unwrap()
        .replace("\"00000000000000c1\"", "null")
        .replace("checksum", "unknown");
    std::fs::write(dir.join("identity.json"), early).unwrap();
    assert_eq!(refused(&mut node), Some(65));
    std::fs::remove_file(dir.join("identity.json")).unwrap();
    restore(&["--cluster-id", "c1"]);
    node.run();
    node.ready().await;
    assert_eq!(node.get("k39").await.unwrap().as_deref(), Some("v"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_in_a_later_format_is_refused_and_stays_as_it_is() {
    let mut node = volume().await;
    let dir = node.data_dir();
    let identity = std::fs::read_to_string(dir.join("identity.json")).unwrap();
    let later = identity.replace("\"formatVersion\": ", "\"formatVersion\": 9");
    assert_ne!(identity, later);
    // With the old checksum it would be damage.
    let later = later.replace("checksum", "unknown");
    std::fs::write(dir.join("identity.json"), later).unwrap();
    let before = content(&dir);
    let said = inspect(&dir, &[]);
    assert!(
        said.contains("verdict   Refuse") && said.contains("start the release that wrote the volume"),
        "{said}"
    );
    let output = node.command().output().unwrap();
    assert_eq!(output.status.code(), Some(78));
    assert_eq!(content(&dir), before, "nothing was changed");
    std::fs::write(dir.join("identity.json"), identity).unwrap();
    node.run();
    node.ready().await;
    assert_eq!(node.get("k39").await.unwrap().as_deref(), Some("v"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_in_use_is_looked_at_from_outside_and_goes_on() {
    let node = Node::start("orders-0");
    node.bootstrap().await;
    node.put("k", "v").await.unwrap();
    let said = inspect(&node.data_dir(), &[]);
    assert!(
        said.contains("in use by a process") && said.contains("verdict   InUse"),
        "{said}"
    );
    assert!(said.contains("shard 1") && said.contains("/v1/status"), "{said}");
    node.put("k", "w").await.unwrap();
}

#[test]
fn an_empty_directory_another_folder_and_a_missing_one_are_told_apart() {
    let dir = tempfile::tempdir().unwrap();
    let said = inspect(dir.path(), &[]);
    assert!(
        said.contains("verdict   Wait") && said.contains("identity  none"),
        "{said}"
    );
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    std::fs::write(dir.path().join("process.json"), "{}").unwrap();
    std::fs::create_dir(dir.path().join("volume")).unwrap();
    let said = inspect(dir.path(), &[]);
    assert!(
        said.contains("this is not a volume") && said.contains("did you mean --data-dir "),
        "{said}"
    );
    let output = Command::new(env!("CARGO_BIN_EXE_althing-node"))
        .args(["inspect", "--data-dir", "/nonexistent/volume"])
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(
        !output.status.success() && said.contains("is the volume mounted"),
        "{said}"
    );
}
