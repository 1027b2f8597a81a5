//! Faults under load: the cluster recovers without help, loses no acknowledged write, and returns no stale read.
//! One fault after another hits the same cluster, until a scenario fails.

use std::time::Duration;

use althing_harness::command::wait_until;

use crate::fixtures::{CHANGE_LIMIT, Cluster, judge, pod_uid, pod_uids, testbed, wait_for_new_pod};

/// Longest time without writes after the loss of a leader: an election timeout of 1 to 2 s, and the clients' time to
/// give up a dead connection (2 s) and to find another member through the Service.
const GAP_MAX: Duration = Duration::from_secs(15);
/// The same when all members restart at once: their pods end, are scheduled, and start first. That takes seconds on an idle
/// machine.
const RESTART_GAP_MAX: Duration = Duration::from_secs(60);

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_deleted_leader_pod_and_then_all_pods_at_once_come_back_with_their_volumes() {
    deleted_pods(1);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn with_four_shards_a_deleted_leader_pod_and_then_all_pods_at_once_come_back_with_their_volumes() {
    deleted_pods(4);
}

fn deleted_pods(shards: u32) {
    let testbed = testbed();
    let cluster = Cluster::take_over(&testbed, shards);
    let load = cluster.load();
    let leader = cluster.leader();
    let id = cluster.member_id(&leader);
    let before = pod_uid(&cluster, &leader);
    cluster.kubectl(&["delete", "pod", &leader, "--wait=false"]);
    wait_for_new_pod(&cluster, &leader, &before);
    println!(
        "deleted leader pod: healed after {:.1} s",
        cluster.wait_ready(3, CHANGE_LIMIT).as_secs_f64()
    );
    judge("deleted leader pod", load, GAP_MAX);
    assert_eq!(cluster.member_id(&leader), id, "the same volume is the same member");

    let load = cluster.load();
    let ids = || cluster.three().map(|member| cluster.member_id(&member));
    let (pods, before) = (pod_uids(&cluster), ids());
    cluster.kubectl(&["delete", "pods", "--all", "--wait=false"]);
    for (member, pod) in cluster.three().iter().zip(&pods) {
        wait_for_new_pod(&cluster, member, pod);
    }
    println!(
        "all pods deleted: healed after {:.1} s",
        cluster.wait_ready(3, CHANGE_LIMIT).as_secs_f64()
    );
    judge("all pods deleted", load, RESTART_GAP_MAX);
    assert_eq!(ids(), before, "the same volumes are the same members");
    cluster.hand_on();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_killed_node_process_comes_back() {
    killed_process(1);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn with_four_shards_a_killed_node_process_comes_back() {
    killed_process(4);
}

fn killed_process(shards: u32) {
    let testbed = testbed();
    let cluster = Cluster::take_over(&testbed, shards);
    let load = cluster.load();
    let leader = cluster.leader();
    let id = cluster.member_id(&leader);
    let restarts = restarts(&cluster, &leader);
    testbed.kill_container(&cluster.namespace, &leader, "member").unwrap();
    wait_until("kubelet starts it again", CHANGE_LIMIT, || {
        let now = self::restarts(&cluster, &leader);
        if now > restarts {
            Ok(())
        } else {
            Err(format!("{now} restarts"))
        }
    })
    .unwrap();
    println!(
        "kill -9 of the leader: healed after {:.1} s",
        cluster.wait_ready(3, CHANGE_LIMIT).as_secs_f64()
    );
    judge("kill -9 of the leader", load, GAP_MAX);
    assert_eq!(cluster.member_id(&leader), id);
    cluster.hand_on();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_leader_cut_off_the_network_is_replaced_and_follows_when_it_returns() {
    partitioned_leader(1);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn with_four_shards_a_leader_cut_off_the_network_is_replaced_and_follows_when_it_returns() {
    partitioned_leader(4);
}

fn partitioned_leader(shards: u32) {
    let testbed = testbed();
    let cluster = Cluster::take_over(&testbed, shards);
    let load = cluster.load();
    let leader = cluster.leader();
    let node = testbed.node_of(&cluster.namespace, &leader).unwrap();
    let partition = testbed.partition(node).unwrap();
    // The majority continues without it.
    load.wait_for_writes(100, CHANGE_LIMIT).unwrap();
    partition.heal().unwrap();
    println!(
        "partitioned leader: healed after {:.1} s",
        cluster.wait_ready(3, CHANGE_LIMIT).as_secs_f64()
    );
    judge("partitioned leader", load, GAP_MAX);
    cluster.hand_on();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_lost_volume_is_replaced_by_a_new_member() {
    lost_volume(1);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn with_four_shards_a_lost_volume_is_replaced_by_a_new_member() {
    lost_volume(4);
}

fn lost_volume(shards: u32) {
    let testbed = testbed();
    let cluster = Cluster::take_over(&testbed, shards);
    let load = cluster.load();
    let victim = format!("{}-1", cluster.name);
    let id = cluster.member_id(&victim);
    let before = pod_uid(&cluster, &victim);
    cluster.kubectl(&["delete", "pvc", &format!("data-{victim}"), "--wait=false"]);
    cluster.kubectl(&["delete", "pod", &victim, "--wait=false"]);
    wait_for_new_pod(&cluster, &victim, &before);
    println!(
        "deleted volume: healed after {:.1} s",
        cluster.wait_ready(3, CHANGE_LIMIT).as_secs_f64()
    );
    cluster.wait_shards();
    judge("deleted volume", load, GAP_MAX);
    assert_ne!(cluster.member_id(&victim), id, "an empty volume is another member");
    assert_eq!(
        cluster.etcdctl(&["member", "list"]).lines().count(),
        3,
        "and the old one is gone"
    );
    cluster.hand_on();
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn a_claim_deleted_just_before_another_volume_is_lost_costs_no_data() {
    let testbed = testbed();
    let cluster = Cluster::take_over(&testbed, 1);
    let load = cluster.load();
    let members = [0, 1].map(|ordinal| format!("{}-{ordinal}", cluster.name));
    let ids = members.each_ref().map(|member| cluster.member_id(member));
    let before = pod_uid(&cluster, &members[1]);
    for member in &members {
        cluster.kubectl(&["delete", "pvc", &format!("data-{member}"), "--wait=false"]);
    }
    cluster.kubectl(&["delete", "pod", &members[1], "--wait=false"]);
    wait_for_new_pod(&cluster, &members[1], &before);
    println!(
        "two deleted volumes: healed after {:.1} s",
        cluster.wait_ready(3, CHANGE_LIMIT * 2).as_secs_f64()
    );
    judge("two deleted volumes", load, GAP_MAX);
    for (member, id) in members.iter().zip(&ids) {
        assert_ne!(cluster.member_id(member), *id, "an empty volume is another member");
    }
    cluster.hand_on();
}

fn restarts(cluster: &Cluster<'_>, pod: &str) -> u64 {
    let pod = cluster
        .testbed
        .get(&["pod", pod, "--namespace", &cluster.namespace])
        .unwrap();
    pod["status"]["containerStatuses"][0]["restartCount"]
        .as_u64()
        .unwrap_or_default()
}
