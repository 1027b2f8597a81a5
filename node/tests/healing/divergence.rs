//! Replicas that differ although all their checksums hold, as after a loss of rows under an earlier store format.

use super::load::RecordedLoad;
use super::{
    FREQUENT_CHECKS, LARGE_KEY, NEEDLE, REBUILT, all, assert_equal_hashes, cluster, has_corrupt_alarm, large_value,
    rebuilds, wait_for_rebuild,
};
use crate::support::{Node, etcd_command, eventually, logs};
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{CompactionRequest, LeaseGrantRequest};
use althing_launcher::Process;
use althing_store::{Batch, KeySpan, Order, PageLimit, SledOptions, SledStore, StateStore};

const LEASE: i64 = 0x1122_3344_5566_7788;

#[derive(Clone, Copy)]
enum RowFault {
    MissingKey,
    WrongValue,
    MissingLease,
}

/// Stops the member, and changes its rows through the engine.
fn falsify(node: &mut Node, fault: RowFault) {
    assert!(node.terminate().success());
    let (engine, _) = SledStore::open(&node.data_dir().join("state"), SledOptions { cache_bytes: 8 << 20 }).unwrap();
    let everything = PageLimit {
        rows: usize::MAX,
        bytes: usize::MAX,
    };
    let mut batch = Batch::default();
    for (key, row) in engine.scan(&KeySpan::prefix(b""), Order::Forward, everything).unwrap() {
        let needle = row.windows(NEEDLE.len()).position(|window| window == NEEDLE.as_bytes());
        match (fault, needle) {
            (RowFault::MissingKey, Some(_)) => batch.delete(key),
            (RowFault::WrongValue, Some(at)) => batch.put(key, [&row[..at], b"T", &row[at + 1..]].concat()),
            (RowFault::MissingLease, _) if key.ends_with(&LEASE.to_be_bytes()[1..]) => batch.delete(key),
            _ => {}
        }
    }
    assert!(!batch.0.is_empty());
    engine.apply(batch).unwrap();
    engine.checkpoint().unwrap();
}

/// Runs a stopped member with etcd's flags.
fn run_as_etcd(node: &Node, flags: &[&str]) -> Process {
    let mut command = etcd_command("etcd");
    command
        .args(["--name", &node.name, "--data-dir"])
        .arg(node.data_dir())
        .args(flags);
    for (flag, address) in [
        ("listen-client", node.client_address()),
        ("advertise-client", node.client_address()),
        ("listen-peer", node.peer_addr()),
        ("initial-advertise-peer", node.peer_addr()),
    ] {
        command.arg(format!("--{flag}-urls=http://{address}"));
    }
    Process::start(&mut command, &node.log_path()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_that_differs_from_the_majority_is_rebuilt_under_load() {
    let mut nodes = cluster(3, &FREQUENT_CHECKS).await;
    crate::support::balanced(&all(&nodes)).await;
    let grant = LeaseGrantRequest { id: LEASE, ttl: 3_600 };
    LeaseClient::new(nodes[0].channel()).lease_grant(grant).await.unwrap();
    let load = RecordedLoad::start(&nodes, 0).await;
    for (node, fault) in nodes
        .iter_mut()
        .zip([RowFault::MissingKey, RowFault::WrongValue, RowFault::MissingLease])
    {
        falsify(node, fault);
        node.run();
        wait_for_rebuild(node, 0).await;
    }
    load.assert_linearizable().await;
    assert_equal_hashes(&all(&nodes)).await;
    assert!(nodes.iter().all(|node| rebuilds(node) == 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn two_replicas_that_differ_raise_the_alarm_and_wait_for_the_third() {
    let mut nodes = cluster(3, &FREQUENT_CHECKS).await;
    assert_equal_hashes(&all(&nodes)).await;
    falsify(&mut nodes[0], RowFault::WrongValue);
    nodes[2].kill();
    nodes[0].run();
    let is_raised = async |nodes: &[Node]| has_corrupt_alarm(&nodes[0]).await || has_corrupt_alarm(&nodes[1]).await;
    eventually("the alarm is raised", || async {
        is_raised(&nodes).await.then_some(()).ok_or(String::new())
    })
    .await;
    assert!(nodes.iter().all(|node| !node.data_dir().join("damage.json").exists()));

    nodes[2].run();
    wait_for_rebuild(&nodes[0], 0).await;
    eventually("the alarm ends", || async {
        (!is_raised(&nodes).await).then_some(()).ok_or(String::new())
    })
    .await;
    assert_eq!(rebuilds(&nodes[1]), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn with_initial_corrupt_check_a_member_that_differs_never_serves_its_data() {
    let mut nodes = cluster(3, &[]).await;
    assert_equal_hashes(&all(&nodes)).await;
    falsify(&mut nodes[1], RowFault::WrongValue);
    let _etcd = run_as_etcd(&nodes[1], &["--feature-gates=InitialCorruptCheck=true"]);
    let read = || async { nodes[1].get(LARGE_KEY).await.map_err(|status| status.to_string()) };
    assert!(eventually("it serves", read).await == Some(large_value()));
    logs::has(&nodes[1].log_path(), REBUILT).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_compact_hash_check_a_compaction_finds_a_member_that_differs() {
    let mut nodes = cluster(3, &[]).await;
    assert_equal_hashes(&all(&nodes)).await;
    falsify(&mut nodes[1], RowFault::WrongValue);
    nodes.iter_mut().for_each(Node::kill);
    let flags = ["--feature-gates=CompactHashCheck=true", "--compact-hash-check-time=1s"];
    let _etcds: Vec<_> = nodes.iter().map(|node| run_as_etcd(node, &flags)).collect();
    let read = || async { nodes[1].get(LARGE_KEY).await.map_err(|status| status.to_string()) };
    assert!(eventually("it serves", read).await != Some(large_value()));
    let compact = async || {
        let revision = nodes[0].put("a", "").await?;
        nodes[0]
            .kv()
            .await
            .compact(CompactionRequest {
                revision,
                physical: false,
            })
            .await
    };
    eventually("it is compacted", || async {
        compact().await.map_err(|status| status.to_string())
    })
    .await;
    logs::has(&nodes[1].log_path(), REBUILT).await;
}
