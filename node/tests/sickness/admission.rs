//! Writes are admitted by what they cost, against the room of their shard's majority.

use super::{channel, is_endpoint, join, put, put_request, writes};
use crate::bad_volumes::freezer;
use crate::disk_full::Small;
use crate::many_tenants::health::holders;
use crate::many_tenants::{create_as, replicated};
use crate::support::{Node, at_leader, cluster_of, eventually, leader_of, requests, shard};
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::request_op::Request;
use althing_api::pb::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};
use tonic::Code;

const VALUE_BYTES: usize = 1_000_000;
const MIB: u64 = 1 << 20;

#[tokio::test(flavor = "multi_thread")]
async fn puts_that_copy_a_value_keep_to_the_quota_also_directly_behind_the_large_one() {
    let (nodes, mut layout) = (cluster_of(4).await, replicated(3));
    layout.quota_bytes = Some(8 * MIB);
    for name in ["leader", "follower", "stranger"] {
        create_as(&nodes, name, &layout).await;
        let (group, held, others) = holders(&nodes, name, 3).await;
        let leader = leader_of(&Vec::from_iter(&nodes), group).await;
        let node = match name {
            "leader" => leader,
            "follower" => held
                .iter()
                .map(|at| &nodes[*at])
                .find(|node| node.name != leader.name)
                .unwrap(),
            _ => &nodes[others[0]],
        };
        writes(node, name).await;
        let kv = KvClient::new(channel(node, name));
        let copy = |_| async {
            let request = PutRequest {
                ignore_value: true,
                ..put_request("k", 0)
            };
            // Until the large put has arrived, and they fill the quota.
            loop {
                if let Err(refusal) = kv.clone().put(request.clone()).await {
                    return assert_eq!(refusal.code(), Code::ResourceExhausted, "{refusal}");
                }
            }
        };
        let (large, _) = tokio::join!(
            put(leader, name, "k", VALUE_BYTES),
            futures::future::join_all((0..400).map(copy))
        );
        large.unwrap();
        let bytes = shard(&leader.status().await, group).bytes.unwrap();
        assert!((7 * MIB..16 * MIB).contains(&bytes), "{name}: {bytes} bytes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_that_return_a_value_keep_to_the_memory_limit_directly_behind_the_large_put() {
    const LIMIT: u64 = 256 * MIB;
    let switches = tempfile::tempdir().unwrap();
    let frozen = switches.path().join("frozen");
    let mut node = Node::prepare(
        "m-0",
        tempfile::tempdir().unwrap(),
        &["--memory-limit-bytes", &LIMIT.to_string()],
    );
    node.with_env(vec![
        ("LD_PRELOAD".to_owned(), freezer(switches.path())),
        ("FROZEN".to_owned(), frozen.clone()),
    ]);
    node.run();
    node.bootstrap().await;
    let read = RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    };
    let read = RequestOp {
        request: Some(Request::RequestRange(read)),
    };
    let txn = TxnRequest {
        success: vec![requests::put("other", ""), read],
        ..TxnRequest::default()
    };
    let (kv, first) = (KvClient::new(node.channel()), shard(&node.status().await, 1).last_index);
    let proposed = async |count: u64| {
        eventually("they are in the log", || async {
            (shard(&node.status().await, 1).last_index >= first + count)
                .then_some(())
                .ok_or_else(String::new)
        })
        .await;
    };
    std::fs::write(&frozen, "").unwrap();
    let reads = async {
        proposed(1).await;
        futures::future::join_all((0..400).map(|_| async { kv.clone().txn(txn.clone()).await.is_ok() })).await
    };
    let thaw = async {
        proposed(401).await;
        std::fs::remove_file(&frozen).unwrap();
    };
    let (large, served, ()) = tokio::join!(put(&node, "localhost", "k", VALUE_BYTES), reads, thaw);
    assert!(large.is_ok() && served.contains(&true));
    assert!(node.peak_memory() < LIMIT, "{} MiB", node.peak_memory() / MIB);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root, to mount small file systems"]
async fn a_majority_without_room_refuses_puts_at_all_members_and_still_deletes_and_drops() {
    let volumes = [256; 4].map(Small::mount);
    let nodes = Vec::from_iter(volumes.iter().enumerate().map(|(at, volume)| {
        let mut node = Node::prepare(
            &format!("m-{at}"),
            tempfile::tempdir().unwrap(),
            &["--volume-reserve-bytes", "67108864"],
        );
        node.with_data_dir(volume.0.path().join("data"));
        node.run();
        node
    }));
    join(&nodes).await;
    create_as(&nodes, "blue", &replicated(3)).await;
    let (_, held, others) = holders(&nodes, "blue", 3).await;
    held[..2].iter().for_each(|at| volumes[*at].leave(76 * MIB));
    let (stranger, mut taken) = (&nodes[others[0]], 0);
    while put(stranger, "blue", "k", VALUE_BYTES).await.is_ok() {
        taken += 1;
        assert!(taken < 24, "the reserve is being used up");
    }
    // The log gives some room back.
    held[..2].iter().for_each(|at| volumes[*at].leave(44 * MIB));
    for node in &nodes {
        let refusal = eventually("puts are refused", || async {
            put(node, "blue", "small", 1).await.err().ok_or_else(String::new)
        })
        .await;
        assert_eq!(refusal.message(), "etcdserver: mvcc: database space exceeded");
        assert!(is_endpoint(node).await, "{}", node.name);
    }
    let mut kv = KvClient::new(channel(stranger, "blue"));
    let deleted = kv
        .delete_range(DeleteRangeRequest {
            key: "k".into(),
            ..DeleteRangeRequest::default()
        })
        .await
        .unwrap()
        .into_inner();
    assert_eq!(deleted.deleted, 1);
    kv.compact(CompactionRequest {
        revision: deleted.header.unwrap().revision,
        physical: false,
    })
    .await
    .unwrap();
    at_leader(&nodes, async |admin| admin.drop_keyspace("blue").await).await;
    holders(&nodes, "blue", 0).await;
}
