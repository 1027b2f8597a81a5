//! Three members under load, one of which is damaged again and again.

use super::load::RecordedLoad;
use super::{
    FREQUENT_CHECKS, all, assert_equal_hashes, cluster, flip_large_value, metric, rebuilds, store_file,
    wait_for_rebuild,
};
use crate::support::random::Random;
use crate::support::{Node, eventually, leader};
use std::fs;

/// A multiple of neither 2 nor 3, so that each kind meets leaders, followers and replacements.
const DAMAGE_KINDS: u64 = 5;

async fn damage(node: &mut Node, round: u64) {
    if round.is_multiple_of(DAMAGE_KINDS) {
        return flip_large_value(node).await;
    }
    node.kill();
    match round % DAMAGE_KINDS {
        1 => {
            let (path, mut random) = (store_file(node, "db"), Random(round));
            let mut bytes = fs::read(&path).unwrap();
            for block in bytes.chunks_mut(4_096) {
                block[random.index(block.len())] ^= 1;
            }
            fs::write(path, bytes).unwrap();
        }
        2 => fs::write(store_file(node, "values"), "").unwrap(),
        3 => fs::remove_dir_all(node.data_dir().join("state")).unwrap(),
        _ => fs::write(node.data_dir().join("state/FORMAT"), [0; 16]).unwrap(),
    }
    node.run();
}

/// Even rounds hit the leader of the first shard. In every third one, another member has just lost its volume.
async fn heal(rounds: u64) {
    let mut nodes = cluster(3, &FREQUENT_CHECKS).await;
    for round in 0..rounds {
        let load = RecordedLoad::start(&nodes, round).await;
        load.wait_for_writes().await;
        let leader = leader(&all(&nodes)).await.name.clone();
        let at = nodes.iter().position(|node| node.name == leader).unwrap();
        nodes.rotate_left((at + usize::from(round % 2 == 1)) % 3);
        let [victim, healthy, third] = &mut nodes[..] else {
            panic!()
        };
        let before = [&*victim, healthy].map(rebuilds);

        if round.is_multiple_of(3) {
            let lost = third.status().await.member_id;
            third.kill();
            third.wipe();
            damage(victim, round).await;
            healthy.remove(&lost).await;
            // Not before: at the address of a lost leader, its empty list of members would pass for the removal.
            third.run();
            healthy.add(third).await;
            wait_for_all_votes(third).await;
        } else {
            damage(victim, round).await;
        }
        wait_for_rebuild(victim, before[0]).await;
        load.wait_for_writes().await;
        load.assert_linearizable().await;
        assert_eq!(
            rebuilds(healthy),
            before[1],
            "round {round}: a healthy member was rebuilt"
        );
        assert_equal_hashes(&all(&nodes)).await;
    }
    println!("{rounds} of {rounds} damaged members healed");
}

/// The meta group, two shards and their sequencer.
async fn wait_for_all_votes(node: &Node) {
    eventually("the new member votes in all groups", || async {
        let shards = node.status().await.shards;
        let votes = shards.iter().filter(|shard| shard.role != "Learner").count();
        (votes == 4).then_some(()).ok_or(format!("{shards:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_damage_heals_under_load() {
    heal(DAMAGE_KINDS).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes"]
async fn long_fifty_damaged_members_heal_under_load() {
    heal(50).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn healthy_replicas_under_load_are_compared_and_scrubbed_without_an_alarm() {
    let nodes = cluster(3, &FREQUENT_CHECKS).await;
    let load = RecordedLoad::start(&nodes, 0).await;
    for name in ["althing_replica_comparisons_total", "althing_store_scrubs_total"] {
        let sum = || async {
            futures::future::join_all(nodes.iter().map(|node| metric(node, name)))
                .await
                .iter()
                .sum::<u64>()
        };
        let before = sum().await;
        eventually(name, || async {
            (sum().await >= before + 8).then_some(()).ok_or("too few".to_owned())
        })
        .await;
    }
    load.assert_linearizable().await;
    for node in &nodes {
        assert!(!fs::read_to_string(node.log_path()).unwrap().contains("differ"));
    }
}
