//! Damage to single values: at all replicas at once, and without any good copy.

use super::{
    LARGE_KEY, NEEDLE, REBUILT, all, assert_equal_hashes, cluster, damage, flip, flip_large_value, has_corrupt_alarm,
    large_value, logged, unsplit_cluster,
};
use crate::support::random::Random;
use crate::support::{Node, cut, eventually, hand_over, http1, lay_out, leader_of};
use althing_admin::KeyspaceRequest;
use althing_api::pb::etcdserverpb::request_op::Request;
use althing_api::pb::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};
use althing_backup::Source;
use althing_backup::source::etcd::EtcdSource;
use tonic::Code;

/// Bytes of a row before its value: with the keys of these tests, and in a pack.
const HEADER_BYTES: usize = 64;
/// Runs that share a cluster. Each has keys of its own.
const RUNS_PER_CLUSTER: u64 = 12;

/// What happens right after the damage.
#[derive(Clone, Copy, Debug)]
enum Activity {
    Reads,
    SplitOrMerge,
    Snapshots,
    RestartOfAll,
    Compaction,
    EntriesThatRead,
}

const ACTIVITIES: [Activity; 6] = [
    Activity::Reads,
    Activity::SplitOrMerge,
    Activity::Snapshots,
    Activity::RestartOfAll,
    Activity::Compaction,
    Activity::EntriesThatRead,
];

pub(super) async fn assert_serves(node: &Node, values: &[(String, String)]) {
    for (key, value) in values {
        let read = || async {
            let request = RangeRequest {
                key: key.clone().into(),
                ..RangeRequest::default()
            };
            let response = node.kv().await.range(request).await;
            response.map_err(|status| format!("{key} at {}: {status}", node.name))
        };
        let found = eventually("the key is served", read).await.into_inner().kvs;
        assert!(
            found.len() == 1 && found[0].value == value.as_bytes(),
            "{key} at {} is wrong",
            node.name
        );
    }
}

async fn put_all(node: &Node, puts: impl Iterator<Item = PutRequest>) -> i64 {
    let success = puts.map(|put| RequestOp {
        request: Some(Request::RequestPut(put)),
    });
    let txn = TxnRequest {
        success: success.collect(),
        ..TxnRequest::default()
    };
    let send = || async {
        node.kv()
            .await
            .txn(txn.clone())
            .await
            .map_err(|status| status.to_string())
    };
    eventually("the puts are taken", send)
        .await
        .into_inner()
        .header
        .unwrap()
        .revision
}

fn put((key, value): &(String, String)) -> PutRequest {
    PutRequest {
        key: key.clone().into(),
        value: value.clone().into(),
        ..PutRequest::default()
    }
}

fn keep_value(key: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        ignore_value: true,
        ..PutRequest::default()
    }
}

async fn compact(node: &Node) {
    let revision = put_all(node, [put(&("mark".to_owned(), String::new()))].into_iter()).await;
    let compact = || async {
        match node
            .kv()
            .await
            .compact(CompactionRequest {
                revision,
                physical: true,
            })
            .await
        {
            Err(status) if status.code() != Code::OutOfRange => Err(status.to_string()),
            Ok(_) | Err(_) => Ok(()),
        }
    };
    eventually("it compacts", compact).await;
}

/// Damages each member in another value: neighbours in one pack, or values of their own.
async fn run(nodes: &mut Vec<Node>, seed: u64, is_split: &mut bool) {
    let mut random = Random(seed);
    let activity = ACTIVITIES[usize::try_from(seed).unwrap() % ACTIVITIES.len()];
    let (prefix, is_packed) = (["c", "x"][random.index(2)], random.below(2) == 0);
    let (count, bytes) = if is_packed { (30, 700) } else { (4, 8_000) };
    println!("seed {seed}: {activity:?}, packed: {is_packed}");
    let needle = |number: usize| format!("<{seed}:{number}>");
    let value = |number| {
        (
            format!("{prefix}/{seed:03}/{number:02}"),
            needle(number) + &"v".repeat(bytes),
        )
    };
    let mut values: Vec<_> = (0..count).map(value).collect();
    put_all(&nodes[0], values.iter().map(put)).await;

    let first = random.index(count - 2);
    // Before any damage: the sweep or an entry could otherwise find it while another member has not written the value yet.
    for (node, number) in nodes.iter().zip(first..) {
        damage(node, &needle(number), |_, _| {}).await;
    }
    for (node, number) in nodes.iter().zip(first..) {
        let (kind, bit) = (random.below(3), 1 << random.below(8));
        let (before, after) = (
            1 + random.index(if is_packed { HEADER_BYTES } else { HEADER_BYTES / 2 }),
            random.index(bytes),
        );
        let change = |file: &mut [u8], at: usize| match kind {
            0 => file[at + after] ^= bit,
            1 => file[at - before] ^= bit,
            _ => file[at..=at + after].fill(0),
        };
        damage(node, &needle(number), change).await;
    }

    match activity {
        Activity::Reads => {}
        Activity::SplitOrMerge if std::mem::replace(is_split, !*is_split) => {
            lay_out(
                &all(nodes),
                KeyspaceRequest {
                    shards: 1,
                    ..KeyspaceRequest::default()
                },
            )
            .await;
        }
        Activity::SplitOrMerge => cut(&all(nodes), &["m"]).await,
        Activity::Snapshots => {
            let newcomer = Node::start(&format!("orders-{}", seed + 3));
            leader_of(&all(nodes), 0).await.add(&newcomer).await;
            let leaving = nodes[0].status().await.member_id;
            nodes.push(newcomer);
            hand_over(&all(nodes), 0, &nodes[1]).await;
            nodes[1].remove(&leaving).await;
            nodes.remove(0);
        }
        Activity::RestartOfAll => {
            nodes.iter_mut().for_each(Node::kill);
            nodes.iter_mut().for_each(Node::run);
        }
        Activity::Compaction => {
            values[first].1 = "another one".to_owned();
            put_all(&nodes[0], [put(&values[first])].into_iter()).await;
            compact(&nodes[0]).await;
        }
        Activity::EntriesThatRead => {
            put_all(&nodes[0], values.iter().map(|(key, _)| keep_value(key))).await;
        }
    }
    for node in nodes.iter() {
        assert_serves(node, &values).await;
    }
    assert_equal_hashes(&all(nodes)).await;
    for node in nodes.iter() {
        assert_eq!(logged(node, "these values are lost"), 0, "seed {seed}");
        assert!(!node.data_dir().join("state/quarantine-1").exists(), "seed {seed}");
    }
    // Keeps the history that is hashed short.
    compact(&nodes[0]).await;
}

async fn search(seeds: std::ops::Range<u64>) {
    let (mut nodes, mut is_split) = (Vec::new(), true);
    for seed in seeds.clone() {
        if (seed - seeds.start).is_multiple_of(RUNS_PER_CLUSTER) {
            nodes.clear();
            (nodes, is_split) = (cluster(3, &[]).await, true);
        }
        run(&mut nodes, seed, &mut is_split).await;
    }
    println!("{0} of {0} runs served every value", seeds.count());
}

#[tokio::test(flavor = "multi_thread")]
async fn three_replicas_with_damage_in_different_values_repair_each_other() {
    search(0..6).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes"]
async fn long_two_hundred_times_damage_at_all_replicas_costs_no_value() {
    search(6..206).await;
}

async fn assert_is_lost(node: &Node, key: &str) {
    eventually("the key fails by name, with the alarm", || async {
        let all = RangeRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            ..RangeRequest::default()
        };
        let status = node.kv().await.range(all).await.map(drop).unwrap_err();
        let reason = node.status().await.not_ready_reason;
        let is_named = status.code() == Code::DataLoss && status.message().contains(key) && reason.contains(key);
        is_named.then_some(()).ok_or(format!("{status}; {reason}"))
    })
    .await;
    assert_eq!(node.get(key).await.unwrap_err().code(), Code::DataLoss);
    assert!(has_corrupt_alarm(node).await);
}

/// The keys that a backup reads, and those that it leaves out.
async fn backed_up(node: &Node) -> [Vec<bytes::Bytes>; 2] {
    let source = EtcdSource::new(node.channel(), node.client_address()).without_lost_values();
    let (at, mut keys, mut more) = (source.head().await.unwrap().revision, Vec::new(), true);
    while more {
        let page = source.page(at, keys.last()).await.unwrap();
        keys.extend(page.rows.into_iter().map(|row| row.key));
        more = page.more;
    }
    [keys, source.lost_keys()]
}

/// `restarts`: the damage is there at a start, when no index knows the key.
async fn lose_a_value(members: usize, restarts: bool) {
    let mut nodes = cluster(members, &[]).await;
    let others = ["a", "b", "z"].map(|key| (key.to_owned(), key.repeat(9_000)));
    put_all(&nodes[0], others.iter().map(put)).await;
    assert_equal_hashes(&all(&nodes)).await;
    for node in &mut nodes {
        damage(node, NEEDLE, |_, _| {}).await;
        if restarts {
            node.kill();
        }
        flip_large_value(node).await;
    }
    if restarts {
        nodes.iter_mut().for_each(Node::run);
    }
    for _ in ["it is found", "a restart does not forget it"] {
        for node in &nodes {
            node.ready().await;
            assert_is_lost(node, LARGE_KEY).await;
            assert_serves(node, &others).await;
            assert!(
                http1::get(node.client_address(), "/readyz")
                    .await
                    .unwrap()
                    .contains(" 200 ")
            );
        }
        nodes.iter_mut().for_each(Node::kill);
        nodes.iter_mut().for_each(Node::run);
    }
    assert_serves(&nodes[0], &others).await;
    assert_eq!(
        backed_up(&nodes[0]).await,
        [vec!["a", "b", "mark", "z"], vec![LARGE_KEY]]
    );
    let refused = nodes[0].kv().await.put(keep_value(LARGE_KEY)).await.unwrap_err();
    assert_eq!(refused.code(), Code::DataLoss, "{refused}");

    nodes[0].fill(LARGE_KEY, "anew").await;
    compact(&nodes[0]).await;
    assert_equal_hashes(&all(&nodes)).await;
    for node in &nodes {
        let is_over = || async {
            (!has_corrupt_alarm(node).await)
                .then_some(())
                .ok_or("it has not".to_owned())
        };
        eventually("the alarm ends", is_over).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn on_a_single_member_one_bad_value_costs_that_value() {
    tokio::join!(lose_a_value(1, false), lose_a_value(1, true));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_that_is_damaged_at_all_replicas_costs_that_value() {
    lose_a_value(3, false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_member_with_its_whole_log_loses_nothing() {
    let node = unsplit_cluster(1, &[]).await.remove(0);
    flip_large_value(&node).await;
    assert_serves(&node, &[(LARGE_KEY.to_owned(), large_value())]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_value_is_not_given_up_while_the_member_with_the_last_copy_is_down() {
    let mut nodes = cluster(3, &[]).await;
    damage(&nodes[2], NEEDLE, |_, _| {}).await;
    nodes[2].kill();
    for node in &nodes[..2] {
        flip(node, NEEDLE).await;
    }
    for node in &nodes[..2] {
        eventually("the alarm names the key", || async {
            node.get(LARGE_KEY).await.unwrap_err();
            let reason = node.status().await.not_ready_reason;
            (reason.contains(LARGE_KEY) && reason.contains("Start the other members"))
                .then_some(())
                .ok_or(reason)
        })
        .await;
    }
    put_all(&nodes[0], [put(&("b".to_owned(), String::new()))].into_iter()).await;
    nodes[2].run();
    for node in &nodes {
        assert_serves(node, &[(LARGE_KEY.to_owned(), large_value())]).await;
        assert_eq!(logged(node, REBUILT), 0);
    }
}
