//! Shards follow load and bytes, and then stay.

use super::stories::{ROUNDS_MAX, spec, wish};
use super::traffic::key;
use super::world::{Faults, World};
use althing_raft::ids::MemberId;
use althing_search::amount;
use althing_shard::load::{LoadHistory, RequestExtent, RequestReservoir};
use althing_shard::map::KeyspaceId;
use althing_shard::meta::KeyspaceSpec;
use althing_store::partition::Partitioning;
use std::ops::Range;
use std::time::Duration;

fn bounded(min: u32, max: u32) -> KeyspaceSpec {
    KeyspaceSpec {
        max_shards: Some(max),
        ..spec(min, Some(3))
    }
}

/// Shards of 100 keys each.
fn equal(shards: u32) -> KeyspaceSpec {
    KeyspaceSpec {
        split_keys: (1..shards).map(|shard| key(u64::from(shard) * 100).into()).collect(),
        ..spec(shards, Some(3))
    }
}

fn cluster(seed: u64, members: u64, spec: &KeyspaceSpec) -> World {
    let mut world = World::new(seed, members);
    world.clients = false;
    world.traffic();
    wish(&mut world, "default", spec);
    run(&mut world, 10);
    world.settle(ROUNDS_MAX);
    world
}

/// Returns the reasons of all steps.
fn run(world: &mut World, seconds: u64) -> Vec<String> {
    (0..2 * seconds)
        .flat_map(|_| world.step().steps)
        .map(|step| step.reason)
        .collect()
}

#[track_caller]
fn stays(world: &mut World, seconds: u64) {
    assert_eq!(run(world, seconds), [""; 0]);
}

fn heat(world: &mut World, keys: Range<u64>) {
    world.traffic().ranges = vec![keys];
}

fn shards(world: &World) -> usize {
    world.meta.shards_of(KeyspaceId::FIRST).len()
}

/// Six members whose shards have followed a hot prefix.
fn heated() -> World {
    let mut world = cluster(1, 6, &bounded(1, 16));
    heat(&mut world, 0..1_000);
    run(&mut world, 120);
    assert!(shards(&world) >= 5);
    world
}

#[test]
fn shards_follow_a_moving_prefix_within_two_minutes_and_then_stay() {
    for seed in 0..amount(1, 10) {
        for (members, max, reads) in [(6, 10, false), (9, 64, false), (7, 24, true), (15, 48, true)] {
            let mut world = cluster(seed, members, &bounded(1, max));
            world.traffic().reads = reads;
            for start in [5_000, 1_000, 8_000] {
                heat(&mut world, start..start + 1_000);
                assert!(world.imbalance() > 2.0);
                for _ in 0..120 {
                    run(&mut world, 1);
                    assert!(shards(&world) <= max as usize);
                }
                let imbalance = world.imbalance();
                assert!(
                    imbalance <= 1.5,
                    "seed {seed}, {members} members, keys from {start}: {imbalance}"
                );
            }
            // The shards of the earlier prefixes are merged.
            run(&mut world, 400);
            // Sampling may still tip a member over the threshold. Flapping would take steps in most of these 30 windows.
            let restless = (0..30).filter(|_| !run(&mut world, 10).is_empty()).count();
            assert!(
                restless <= 2,
                "seed {seed}, {members} members: steps in {restless} windows"
            );
            assert!(world.imbalance() <= 1.5);
        }
    }
}

#[test]
fn equal_shards_are_spread_exactly_and_stay_under_even_load() {
    for seed in 0..amount(2, 20) {
        for count in [9, 27] {
            let mut world = cluster(seed, 9, &equal(count));
            let all = world.meta.shards_of(KeyspaceId::FIRST);
            for member in world.members.keys() {
                let held = all.iter().filter(|(_, shard)| shard.replicas.contains(member));
                let led = all
                    .iter()
                    .filter(|(group, _)| world.groups[group].leader == Some(*member));
                assert_eq!(
                    (held.count(), led.count()),
                    (all.len() / 3, all.len() / 9),
                    "seed {seed}"
                );
            }
            wish(
                &mut world,
                "default",
                &KeyspaceSpec {
                    max_shards: Some(64),
                    ..equal(count)
                },
            );
            heat(&mut world, 0..u64::from(count) * 100);
            stays(&mut world, 60);
            world.traffic().reads = true;
            stays(&mut world, 60);
        }
    }
}

#[test]
fn a_fixed_number_of_shards_is_placed_by_load_also_after_pauses_and_elections() {
    let mut world = cluster(1, 6, &equal(12));
    let all = world.meta.shards_of(KeyspaceId::FIRST);
    let on_first = (0..)
        .zip(all)
        .filter(|(_, (_, shard))| shard.replicas.contains(&MemberId(1)));
    let hot: Vec<_> = on_first.map(|(number, _)| number * 100..number * 100 + 100).collect();
    world.traffic().ranges = hot.clone();
    assert!(world.imbalance() > 1.9);
    run(&mut world, 120);
    assert!(world.imbalance() < 1.3, "{}", world.imbalance());
    assert_eq!(shards(&world), 12);
    world.traffic().ranges.clear();
    stays(&mut world, 120);
    world.traffic().ranges = hot;
    stays(&mut world, 30);
    world.observed.load = LoadHistory::default();
    stays(&mut world, 30);
}

#[test]
fn hashed_keys_are_split_between_slots() {
    let partitioning = Some(Partitioning::Hash {
        slots: 1_024,
        prefix_segments: None,
    });
    let mut world = cluster(
        1,
        6,
        &KeyspaceSpec {
            partitioning,
            ..bounded(1, 16)
        },
    );
    heat(&mut world, 0..40);
    run(&mut world, 120);
    assert!(world.imbalance() <= 1.5, "{}", world.imbalance());
    world.check_rest();
}

#[test]
fn a_single_hot_key_ends_the_splits() {
    let mut world = cluster(1, 6, &bounded(1, 64));
    heat(&mut world, 500..501);
    stays(&mut world, 60);
    world.traffic().ranges.push(0..1_000);
    run(&mut world, 120);
    assert!((3..=10).contains(&shards(&world)), "{}", shards(&world));
    stays(&mut world, 400);
}

#[test]
fn a_shard_is_not_split_where_many_requests_would_need_both_sides() {
    let splits = |extent: fn(u64) -> RequestExtent| {
        let mut world = cluster(1, 6, &bounded(1, 64));
        heat(&mut world, 0..1_000);
        world.traffic().extent = Some(extent);
        run(&mut world, 60);
        shards(&world) > 1
    };
    assert!(!splits(|_| RequestExtent::Until(key(1_000).into())));
    assert!(!splits(|first| RequestExtent::SecondKey(key(999 - first).into())));
    assert!(splits(|first| RequestExtent::Until(key(first + 5).into())));
    assert!(splits(|first| RequestExtent::SecondKey(key(first + 1).into())));
}

#[test]
fn ascending_keys_and_short_bursts_split_nothing() {
    let mut world = cluster(1, 6, &bounded(1, 64));
    for second in 0..60 {
        heat(&mut world, second * 100..second * 100 + 100);
        stays(&mut world, 1);
    }
    for _ in 0..12 {
        world.traffic().ranges.clear();
        stays(&mut world, 41);
        heat(&mut world, 0..1_000);
        stays(&mut world, 2);
    }
}

#[test]
fn cold_shards_are_merged_after_five_minutes_that_one_scheduler_has_seen() {
    let mut world = heated();
    wish(&mut world, "default", &bounded(2, 16));
    let count = shards(&world);
    world.traffic().ranges.clear();
    stays(&mut world, 280);
    world.observed.load = LoadHistory::default();
    run(&mut world, 280);
    assert_eq!(shards(&world), count);
    run(&mut world, 120);
    assert_eq!(shards(&world), 2);
    world.check_rest();
}

#[test]
fn nothing_is_merged_while_a_member_reports_no_load() {
    let mut world = heated();
    let count = shards(&world);
    world.traffic().ranges.clear();
    world.traffic().old_member = Some(MemberId(4));
    run(&mut world, 400);
    assert_eq!(shards(&world), count);
    // An old scheduler reads the row without its bounds.
    world.meta.keyspaces.get_mut(&KeyspaceId::FIRST).unwrap().shard_bounds = None;
    stays(&mut world, 10);
    wish(&mut world, "default", &bounded(1, 16));
    world.traffic().old_member = None;
    stays(&mut world, 1);
    run(&mut world, 400);
    assert_eq!(shards(&world), 1);
}

#[test]
fn changed_and_removed_bounds_hold_under_load() {
    let mut world = heated();
    for (spec, count) in [(bounded(1, 4), 4), (spec(2, Some(3)), 2)] {
        wish(&mut world, "default", &spec);
        run(&mut world, 90);
        assert_eq!(shards(&world), count);
        stays(&mut world, 60);
    }
    let error = world.meta.put_keyspace("default", &bounded(4, 3)).unwrap_err();
    assert!(error.to_string().contains("3 must be from 4"), "{error}");
}

#[test]
fn large_shards_are_split_and_not_merged_although_they_are_cold() {
    let mut world = cluster(1, 3, &bounded(1, 16));
    world.clients = true;
    run(&mut world, 30);
    world.clients = false;
    world.key_bytes = (1_500 << 20) / world.acknowledged.len() as u64;
    run(&mut world, 60);
    assert_eq!(shards(&world), 4);
    stays(&mut world, 400);
    world.check_rest();
}

#[test]
fn bytes_are_balanced_where_counts_are_equal() {
    let mut world = cluster(1, 6, &equal(12));
    world.key_bytes = 1 << 30;
    let all = world.meta.shards_of(KeyspaceId::FIRST);
    let mut large = Vec::new();
    for (group, shard) in all
        .into_iter()
        .filter(|(_, shard)| shard.replicas.contains(&MemberId(1)))
    {
        let state = world.groups.get_mut(&group).unwrap().states.last_mut().unwrap();
        state.data.insert(shard.span.start.clone(), 1);
        large.push(group);
    }
    assert_eq!(large.len(), 6);
    world.settle(ROUNDS_MAX);
    for member in world.members.values() {
        assert_eq!(
            large.iter().filter(|group| member.groups.contains_key(group)).count(),
            3
        );
    }
    stays(&mut world, 60);
}

#[test]
fn faults_lose_no_key_and_break_no_bound_while_shards_follow_the_load() {
    for seed in 0..amount(2, 30) {
        let mut world = cluster(seed, 5, &bounded(1, 8));
        world.clients = true;
        world.faults = Faults {
            lose: 10,
            repeat: 10,
            late: 3,
            delay: 2,
            stale: 10,
            depose: 1,
            lag: 10,
            mute: 10,
            ..Faults::default()
        };
        for second in 0..300 {
            let start = second / 100 * 60_000;
            heat(&mut world, start..start + 60_000);
            run(&mut world, 1);
            assert!(shards(&world) <= 8);
        }
        world.faults = Faults::default();
        run(&mut world, 90);
        world.settle(ROUNDS_MAX);
        world.check_rest();
        assert!(world.ended.contains_key("merge"), "seed {seed}: {:?}", world.ended);
    }
}

#[test]
fn a_hashed_range_needs_all_slots_unless_it_stays_under_one_prefix() {
    let partitioning = Some(Partitioning::Hash {
        slots: 1_024,
        prefix_segments: Some(1),
    });
    let world = cluster(
        1,
        3,
        &KeyspaceSpec {
            partitioning,
            ..bounded(1, 16)
        },
    );
    for (end, expected) in [("/a0", None), ("/b", Some(RequestExtent::AllSlots))] {
        let mut reservoir = RequestReservoir::default();
        reservoir.take(&world.meta, world.now);
        let extent = RequestExtent::Until(end.into());
        reservoir.offer_with_extent(KeyspaceId::FIRST, b"/a/", Some(&extent), false, 1, 0);
        let sample = reservoir.take(&world.meta, world.now.after(Duration::from_secs(1)));
        assert_eq!(sample.requests[0].extent, expected, "{end}");
    }
}
