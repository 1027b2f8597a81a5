//! The map is set back, as by a forced recovery, while the shards keep what they have done.

use super::stories::{ROUNDS_MAX, spec, wish};
use super::world::World;
use althing_shard::meta::MetaState;
use althing_shard::scheduler::schedule;

/// A cluster that has gone from one number of shards to another, and each map on the way.
fn resharded(from: u32, to: u32) -> (World, Vec<MetaState>) {
    let mut world = World::new(1, 3);
    wish(&mut world, "default", &spec(from, None));
    world.settle(ROUNDS_MAX);
    let mut maps = vec![world.meta.clone()];
    wish(&mut world, "default", &spec(to, None));
    for _ in 0..60 {
        maps.push(world.meta.clone());
        let _ = world.step();
    }
    world.check_rest();
    maps.dedup();
    (world, maps)
}

#[test]
fn a_split_or_merge_that_the_map_has_lost_at_any_step_is_restored_with_all_keys() {
    for (from, to) in [(2, 3), (3, 2)] {
        for map in resharded(from, to).1 {
            let (mut world, _) = resharded(from, to);
            world.meta = map;
            world.clients = false;
            world.settle(ROUNDS_MAX);
            world.check_rest();
        }
    }
}

#[test]
fn nothing_is_planned_from_a_map_that_cannot_be_restored() {
    let (world, maps) = resharded(2, 8);
    let plan = schedule(&maps[0], &world.observed, world.now, &world.limits);
    assert_eq!(plan.steps, []);
    assert!(plan.pending[0].reason.contains("backup"), "{plan:?}");
}

#[test]
fn the_number_of_a_lost_keyspaces_shard_is_not_given_out_again() {
    let (mut world, maps) = resharded(2, 2);
    world.clients = false;
    for name in ["lost", "later"] {
        world.meta = maps[0].clone();
        wish(&mut world, name, &spec(1, None));
        world.settle(ROUNDS_MAX);
        world.check_rest();
    }
    assert_eq!(world.meta.counters.next_group, maps[0].counters.next_group + 2);
}
