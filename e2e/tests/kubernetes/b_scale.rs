//! Scales a cluster up and down under load.

use std::time::Duration;

use althing_harness::command::wait_until;

use crate::fixtures::{CHANGE_LIMIT, Cluster, install_operator, judge, testbed};

/// Longest time without writes. A member hands over leadership before it is removed, so at worst there is one election.
const GAP_MAX: Duration = Duration::from_secs(10);

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn scaling_from_three_to_five_to_three_loses_no_write_and_shows_no_stale_read() {
    scaling("scale", 1, 5);
}

#[test]
#[ignore = "needs the bed: cargo xtask e2e"]
fn with_four_shards_scaling_from_three_to_five_to_three_loses_no_write_and_shows_no_stale_read() {
    scaling("scale", 4, 5);
}

/// Twelve unoptimised members saturate two cores, so this runs on the release build.
#[test]
#[ignore = "needs the bed: cargo xtask e2e --release"]
fn long_twelve_members_have_five_voters_and_scaling_there_and_back_loses_no_write() {
    scaling("large", 4, 12);
}

fn assert_large(cluster: &Cluster<'_>, members: u32, shards: u32) {
    wait_until(
        "few members vote, and each shard has three replicas",
        CHANGE_LIMIT,
        || {
            let (_, _, quorum) = cluster.condition("QuorumHealthy").unwrap_or_default();
            let replicas: u64 = cluster.replicas().iter().map(|(_, count)| count).sum();
            let budget = cluster.kubectl(&["get", "pdb", "-o", "jsonpath={.items[0].spec.minAvailable}"]);
            // The sequencer has replicas too.
            let holds = quorum.starts_with("5 of 5 voters")
                && replicas == 3 * u64::from(shards + 1)
                && budget.trim() == (members - 1).to_string();
            holds
                .then_some(())
                .ok_or(format!("{quorum}; {replicas} replicas; minAvailable {budget}"))
        },
    )
    .unwrap();
    let listed = cluster.etcdctl(&["member", "list"]);
    let full_members = listed.lines().filter(|line| line.ends_with("false"));
    assert_eq!(full_members.count(), members as usize, "{listed}");
}

fn scaling(name: &str, shards: u32, members: u32) {
    let testbed = testbed();
    install_operator(&testbed, &[]);
    let cluster = Cluster::create_with_shards(&testbed, name, 3, shards);

    // A higher rate measures the pauses of a key more exactly. Only optimised members keep up with it.
    let factor = if members > 9 { 4 } else { 1 };
    let load = cluster.faster_load(factor);
    cluster.scale(members);
    println!(
        "3 to {members}: {:.1} s",
        cluster.wait_ready(members, CHANGE_LIMIT).as_secs_f64()
    );
    cluster.wait_shards();
    if members > 9 {
        assert_large(&cluster, members, shards);
    }
    judge(&format!("3 to {members}"), load, GAP_MAX);

    let load = cluster.faster_load(factor);
    cluster.scale(3);
    println!(
        "{members} to 3: {:.1} s",
        cluster.wait_ready(3, CHANGE_LIMIT).as_secs_f64()
    );
    cluster.wait_shards();
    judge(&format!("{members} to 3"), load, GAP_MAX);

    let members = cluster.etcdctl(&["member", "list"]);
    assert_eq!(members.lines().count(), 3, "{members}");
    cluster.delete();
}
