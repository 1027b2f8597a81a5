//! Volumes with rare faults: one that neither answers nor fails, one that was set back to an earlier copy, and one that
//! lost a file.

use crate::support::{Node, eventually, leader, leader_of, shard, three};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

/// A library that holds back every write and sync while the file `FROZEN` exists. While `SLOW` exists, each sync takes longer than
/// all earlier ones of its thread together.
const FREEZER: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

static void thawed(void) {
    static const char *frozen;
    if (!frozen && !(frozen = getenv("FROZEN"))) return;
    while (access(frozen, F_OK) == 0) usleep(10000);
}
static void slowed(void) {
    static __thread unsigned seconds = 1;
    if (getenv("SLOW") && access(getenv("SLOW"), F_OK) == 0) sleep(seconds *= 2);
    if (getenv("DELAYED") && access(getenv("DELAYED"), F_OK) == 0) usleep(400000);
}
#define REAL(name) ((__typeof__(&name))dlsym(RTLD_NEXT, #name))
int fdatasync(int fd) { thawed(); slowed(); return REAL(fdatasync)(fd); }
int fsync(int fd) { thawed(); return REAL(fsync)(fd); }
ssize_t pwrite(int fd, const void *data, size_t size, off_t at) { thawed(); return REAL(pwrite)(fd, data, size, at); }
ssize_t pwrite64(int fd, const void *data, size_t size, off64_t at) { thawed(); return REAL(pwrite64)(fd, data, size, at); }
ssize_t pwritev(int fd, const struct iovec *data, int count, off_t at) { thawed(); return REAL(pwritev)(fd, data, count, at); }
"#;

/// Longest time to the first write after the fault: an election takes some seconds. The goal is four seconds on an idle
/// machine.
const SECONDS_MAX: u64 = 20;

/// Builds the library.
pub(crate) fn freezer(dir: &Path) -> PathBuf {
    let (source, library) = (dir.join("freezer.c"), dir.join("freezer.so"));
    std::fs::write(&source, FREEZER).unwrap();
    let output = Command::new("cc")
        .args(["-shared", "-fPIC", "-O1", "-o"])
        .args([&library, &source])
        .arg("-ldl")
        .output()
        .expect("there is a C compiler");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    library
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_does_not_answer_costs_seconds() {
    let dir = tempfile::tempdir().unwrap();
    let library = freezer(dir.path());
    let frozen = |name: &str| dir.path().join(name);
    let mut nodes = Vec::new();
    for ordinal in 0..3 {
        let name = format!("orders-{ordinal}");
        let mut node = Node::prepare(&name, tempfile::tempdir().unwrap(), &[]);
        node.with_env(vec![
            ("LD_PRELOAD".to_owned(), library.clone()),
            ("FROZEN".to_owned(), frozen(&name)),
        ]);
        node.run();
        nodes.push(node);
    }
    nodes[0].bootstrap().await;
    nodes[0].add(&nodes[1]).await;
    nodes[0].add(&nodes[2]).await;
    let all: Vec<_> = nodes.iter().collect();
    let old = leader(&all).await;
    let others: Vec<_> = all.iter().copied().filter(|node| node.name != old.name).collect();
    old.put("before", "v").await.unwrap();
    let old_id = Some(old.status().await.member_id);

    std::fs::write(frozen(&old.name), "").unwrap();
    let began = Instant::now();
    // Until another member leads: before that, writes may be acknowledged that only the followers made durable.
    let mut first = None;
    let new = loop {
        for node in &others {
            let put = tokio::time::timeout(Duration::from_secs(1), node.put("after", "v")).await;
            if matches!(put, Ok(Ok(_))) {
                first.get_or_insert(began.elapsed());
            }
        }
        let status = others[0].status().await;
        let leads = &shard(&status, 1).leader;
        if first.is_some() && leads.is_some() && *leads != old_id {
            break others[0];
        }
        assert!(
            began.elapsed() < Duration::from_secs(SECONDS_MAX),
            "no write, or no other leader"
        );
    };
    println!(
        "first write after {first:?}, another leader after {:?}",
        began.elapsed()
    );
    assert_eq!(new.get("after").await.unwrap().as_deref(), Some("v"));
    eventually("the member says why it does not serve", || async {
        let status = old.status().await;
        let says = !status.ready && status.not_ready_reason.contains("the volume does not answer");
        says.then_some(()).ok_or(status.not_ready_reason)
    })
    .await;

    std::fs::remove_file(frozen(&old.name)).unwrap();
    old.ready().await;
    assert_eq!(old.get("after").await.unwrap().as_deref(), Some("v"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_that_was_set_back_is_found_out_and_its_member_replaced() {
    let mut nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    let leads = leader_of(&all, 0).await.name.clone();
    let at = nodes.iter().position(|node| node.name != leads).unwrap();
    let lost = nodes[at].status().await.member_id;
    nodes[at].terminate();
    let copy = tempfile::tempdir().unwrap();
    let earlier = copy.path().join("data");
    copy_all(&nodes[at].data_dir(), &earlier);
    nodes[at].run();
    nodes[at].ready().await;
    for number in 0..50 {
        nodes[at].fill(&format!("k{number}"), "v").await;
    }
    nodes[at].kill();
    nodes[at].wipe();
    // Only the present leader knows what the member has acknowledged, and a copy could keep its disk busy until another one leads.
    std::fs::rename(earlier, nodes[at].data_dir()).unwrap();
    nodes[at].run();

    for _ in 0..2 {
        // The second start finds the loss in the volume itself, whichever member leads.
        let node = &mut nodes[at];
        let end = Instant::now() + Duration::from_secs(60);
        while !node.has_ended() {
            assert!(Instant::now() < end, "the loss is not noticed");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        node.kill();
        node.run();
    }

    let mut back = nodes.remove(at);
    let others: Vec<_> = nodes.iter().collect();
    eventually("the others go on", || async {
        let put = others[0].put("after", "v").await;
        put.map_err(|status| status.to_string())
    })
    .await;
    leader_of(&others, 0).await.remove(&lost).await;
    back.kill();
    back.wipe();
    back.run();
    leader_of(&others, 0).await.add(&back).await;
    for key in ["k0", "k49", "after"] {
        assert_eq!(back.get(key).await.unwrap().as_deref(), Some("v"), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_without_its_newest_log_file_is_refused() {
    let mut node = Node::start_with("orders-0", &["--wal-segment-bytes", "4194304"]);
    node.bootstrap().await;
    let value = "x".repeat(1_000_000);
    for number in 0..10 {
        node.put(&format!("k{number}"), &value).await.unwrap();
    }
    // The state store has all of it then.
    assert!(node.terminate().success());
    let files = std::fs::read_dir(node.data_dir().join("wal")).unwrap();
    let mut logs: Vec<_> = files
        .map(|file| file.unwrap().path())
        .filter(|path| path.extension().is_some_and(|end| end == "wal"))
        .collect();
    logs.sort();
    assert!(logs.len() >= 3, "{logs:?}");
    std::fs::remove_file(logs.pop().unwrap()).unwrap();

    node.run();
    let end = Instant::now() + Duration::from_secs(60);
    while !node.has_ended() {
        assert!(Instant::now() < end, "the loss is not noticed");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let mut inspect = Command::new(env!("CARGO_BIN_EXE_althing-node"));
    let output = inspect.args(["inspect", "--data-dir"]).arg(node.data_dir()).output();
    let inspected = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(inspected.contains("verdict   Refuse"), "{inspected}");
    for said in [std::fs::read_to_string(node.log_path()).unwrap(), inspected] {
        assert!(said.contains("the segment is missing"), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_member_refuses_a_log_that_is_zeroed_at_its_end_or_truncated_or_gone() {
    let mut node = Node::start("orders-0");
    node.bootstrap().await;
    for number in 0..60 {
        node.put(&format!("k{number}"), &"v".repeat(100)).await.unwrap();
    }
    node.kill();
    let wal = node.data_dir().join("wal");
    let segment = althing_wal::inspect::inspect(&wal).unwrap().segments.pop().unwrap();
    let file = std::fs::File::options()
        .write(true)
        .open(wal.join(&segment.name))
        .unwrap();
    file.set_len(segment.used - 3_000).unwrap();
    assert_refused(&mut node, "the file is truncated").await;
    file.set_len(segment.bytes).unwrap();
    assert_refused(&mut node, "the log was synced up to record").await;
    std::fs::remove_dir_all(wal).unwrap();
    assert_refused(&mut node, "all segments are missing").await;
}

async fn assert_refused(node: &mut Node, why: &str) {
    let mut inspect = Command::new(env!("CARGO_BIN_EXE_althing-node"));
    let output = inspect.args(["inspect", "--data-dir"]).arg(node.data_dir()).output();
    let inspected = String::from_utf8(output.unwrap().stdout).unwrap();
    assert!(
        inspected.contains("verdict   Refuse") && inspected.contains(why),
        "{inspected}"
    );
    node.run();
    assert_eq!(node.exit_code().await, Some(65));
    let log = std::fs::read_to_string(node.log_path()).unwrap();
    assert!(log.contains(why), "{log}");
}

pub(crate) fn copy_all(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_all(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}
