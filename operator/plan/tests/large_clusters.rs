//! Clusters in which only some members vote. The model checks quorums and copies at every step.

use althing_plan::model::{Ordinal, Step};
use althing_plan::{explain, plan, spare, voters};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;

use crate::simulate::{Event, assert_as_declared, event_among, happen, recovers};
use crate::world::World;

fn assert_votes(world: &World) {
    let members = world.desired.members as usize;
    let voting = world.config.as_ref().expect("a cluster").voting().len();
    assert_eq!(voting, if members > 9 { 5 } else { members });
}

fn scale_through(sizes: &[u32]) {
    let mut world = World::sharded(3, 20, 3);
    for size in sizes {
        world.desired.members = *size;
        recovers(&mut world);
        assert_votes(&world);
        spread_shards(&mut world);
        let observed = world.observe();
        let protected = voters(&world.desired, &observed, &plan(&world.desired, &observed));
        assert_eq!((protected, spare(&observed.groups)), (*size as usize, Some(1)));
    }
}

/// The model's scheduler does not balance.
fn spread_shards(world: &mut World) {
    let (members, shards) = (
        world.desired.members,
        world.shards.as_ref().expect("shards").voters.len(),
    );
    for shard in (1_u32..).take(shards) {
        world.hold(shard.into(), &[0, 1, 2].map(|replica| (2 * shard + replica) % members));
    }
}

#[test]
fn five_members_of_a_large_cluster_vote_and_all_of_a_small_one() {
    scale_through(&[12, 9, 11, 7, 100, 30, 3]);
}

#[test]
#[ignore = "takes minutes"]
fn long_a_cluster_grows_to_a_thousand_members_and_shrinks_again() {
    scale_through(&[1_000, 3]);
}

#[test]
fn nine_members_and_a_stand_in_all_vote() {
    let mut world = World::sharded(9, 3, 3);
    happen(&mut world, &Event::DeleteClaim(4));
    for _ in 0..40 {
        world.turn(usize::MAX);
        assert!(world.config.as_ref().expect("a cluster").non_voters.is_empty());
    }
    assert_as_declared(&mut world);
}

#[test]
fn a_rollout_tries_one_member_and_then_restarts_a_tenth_at_a_time() {
    let mut world = World::sharded(50, 25, 3);
    spread_shards(&mut world);
    world.desired.workload_hash = "h2".to_owned();
    let mut batches = Vec::new();
    for _ in 0..60 {
        let steps = world.turn(usize::MAX).steps;
        let stops = steps
            .iter()
            .filter(|planned| matches!(planned.step, Step::StopMember(_)))
            .count();
        batches.extend((stops > 0).then_some(stops));
    }
    assert_eq!((batches[0], batches.iter().max()), (1, Some(&5)), "{batches:?}");
    assert_as_declared(&mut world);
}

#[test]
fn no_non_voter_restarts_while_another_member_is_down() {
    let mut world = World::sharded(12, 6, 3);
    spread_shards(&mut world);
    world.lose_node(10);
    world.desired.workload_hash = "h2".to_owned();
    world.story(4);
    assert!((0..12).all(|ordinal| world.pods[&Ordinal(ordinal)].hash == "h1"));
}

#[test]
fn the_activity_of_a_thousand_new_members_fits_a_status() {
    let mut world = World::new(1_000);
    let observed = world.observe();
    let told = explain(&world.desired, &observed, &plan(&world.desired, &observed));
    assert_eq!(told[50..], ["And 1951 more."]);
}

#[test]
fn a_cluster_that_is_scaled_across_nine_members_under_failures_always_recovers() {
    let mut chance = TestRunner::deterministic();
    let events = event_among(14, proptest::sample::select(&[0, 3, 7, 9, 11, 12, 14, 30][..]));
    let mut world = World::sharded(12, 6, 3);
    world.lag_rounds = 1;
    for _ in 0..althing_search::cases(100) {
        spread_shards(&mut world);
        for _ in 0..50 {
            happen(&mut world, &events.new_tree(&mut chance).expect("an event").current());
        }
        recovers(&mut world);
        assert_votes(&world);
    }
}
