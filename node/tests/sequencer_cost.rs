//! What an allocation costs the sequencer's leader, from which the manual derives its ceiling.

use crate::support::{Node, cluster_of, lay_out, metric};
use althing_admin::{KeyspaceRequest, Partitioning, ShardKind, ShardStatus};
use althing_api::pb::etcdserverpb::PutRequest;
use std::time::Duration;

const CALLS: &str = "althing_calls_answered_total";
const MEMBERS: u32 = 9;
const PUTS: u64 = 5_000;
const MICROSECONDS_PER_TICK: u64 = 10_000;

async fn led_sequencer(node: &Node) -> Option<ShardStatus> {
    let mut groups = node.status().await.shards.into_iter();
    groups.find(|group| group.kind == Some(ShardKind::Sequencer) && group.role == "Leader")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement"]
async fn long_a_put_takes_one_call_to_the_sequencer() {
    let nodes = cluster_of(MEMBERS as usize).await;
    let all: Vec<_> = nodes.iter().collect();
    let layout = KeyspaceRequest {
        shards: MEMBERS,
        replicas: Some(3),
        partitioning: Some(Partitioning::Range {
            split_keys: (1..MEMBERS).map(|key| key.to_string()).collect(),
        }),
        ..KeyspaceRequest::default()
    };
    lay_out(&all, layout.clone()).await;
    // Replicas and leaders spread, and idle shards hibernate.
    tokio::time::sleep(Duration::from_secs(30)).await;
    let shards = lay_out(&all, layout).await.shards;
    let (mut ids, mut found) = (Vec::new(), None);
    for node in &nodes {
        ids.push(node.status().await.member_id);
        found = found.or(led_sequencer(node).await.map(|group| (node, group)));
    }
    let (leader, sequencer) = found.unwrap();
    // The sequencer's leader has no other part in these puts, and must confirm its leadership for each.
    let shard = shards
        .iter()
        .find(|shard| {
            !shard.replicas.contains(sequencer.leader.as_ref().unwrap())
                && !sequencer.voters.contains(shard.leader.as_ref().unwrap())
        })
        .expect("shards are spread over the members");
    let writer = ids.iter().position(|id| Some(id) == shard.leader.as_ref()).unwrap();
    let mut kv = nodes[writer].kv().await;
    let put = PutRequest {
        key: format!("{}/", shard.start).into(),
        ..PutRequest::default()
    };

    let (calls_before, ticks_before) = (metric(leader, CALLS).await, leader.cpu_ticks());
    for _ in 0..PUTS {
        kv.put(put.clone()).await.unwrap();
    }
    let (ticks, calls) = (
        leader.cpu_ticks() - ticks_before,
        metric(leader, CALLS).await - calls_before,
    );
    assert!((PUTS..PUTS + PUTS / 10).contains(&calls), "{calls} calls");
    println!("CPU time per allocation: {} µs", ticks * MICROSECONDS_PER_TICK / PUTS);
}
