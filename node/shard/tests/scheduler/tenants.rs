//! Keyspaces that share members: new ones under faults, and members without room.

use super::stories::{ROUNDS_MAX, spec, wish};
use super::world::World;
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::mutant::Mutant;
use althing_shard::load::MemberCapacity;
use althing_shard::map::{KeyspaceId, KeyspaceState, MemberState};

const MIB: u64 = 1 << 20;
const INDEX_BUDGET: u64 = 168 * MIB;

impl World {
    /// Runs until nothing is left to do. Each shard's key index has so many bytes. Returns what the scheduler waits for.
    fn settle_with(&mut self, index: u64, capacity_of: impl Fn(MemberId) -> (u64, u64)) -> String {
        let mut waits = Vec::new();
        for _ in 0..ROUNDS_MAX {
            for (id, member) in &self.members {
                let is_filled = |group: &GroupId| *group != GroupId::META && member.groups[group].applied > 0;
                let held: Vec<_> = member.groups.keys().copied().filter(is_filled).collect();
                let (budget, disk_free) = capacity_of(*id);
                assert!(held.len() as u64 * index <= budget, "member {id} has {held:?}");
                let capacity = MemberCapacity::new(budget, disk_free, held.into_iter().map(|group| (group, index)));
                self.observed.load.record_capacity(*id, Some(capacity));
            }
            waits = self.step().pending;
        }
        assert_eq!(
            self.meta.operations.len(),
            0,
            "a move that waits takes no turn from others"
        );
        waits.into_iter().map(|pending| pending.reason + "\n").collect()
    }

    fn replica_counts(&self) -> Vec<usize> {
        self.meta.shards.values().map(|shard| shard.replicas.len()).collect()
    }

    fn keyspace_state(&self, name: &str) -> KeyspaceState {
        self.meta.keyspace(name).unwrap().1.state
    }
}

const NAMES: [&str; 3] = ["default", "blue", "green"];

/// Three keyspaces with one replica each, on different members.
fn three_tenants(members: u64) -> World {
    let mut world = World::new(4, members);
    for name in NAMES {
        wish(&mut world, name, &spec(1, Some(1)));
    }
    world.settle(ROUNDS_MAX);
    world
}

#[test]
fn replicas_wait_for_members_with_memory_and_say_why() {
    let mut world = three_tenants(3);
    for name in NAMES {
        wish(&mut world, name, &spec(1, Some(3)));
    }
    let waits = world.settle_with(149 * MIB, |_| (INDEX_BUDGET, u64::MAX));
    assert_eq!(world.replica_counts(), [1, 1, 1]);
    assert_eq!(
        waits.matches("has no memory for the keys of shard").count(),
        3,
        "{waits}"
    );

    // Copies that begin together must fit together.
    world.settle_with(149 * MIB, |_| (2 * INDEX_BUDGET, u64::MAX));
    assert_eq!(world.replica_counts().iter().sum::<usize>(), 6);
    assert_eq!(world.settle_with(149 * MIB, |_| (3 * INDEX_BUDGET, u64::MAX)), "");
    world.check_rest();
    assert_eq!(world.replica_counts(), [3, 3, 3]);
}

#[test]
fn a_drained_member_gives_its_replica_to_the_one_member_with_a_disk_for_it_or_keeps_it() {
    let mut world = three_tenants(5);
    let leaving = world.meta.shards[&GroupId::FIRST_SHARD].replicas[0];
    world.wish(world.meta.set_member_state(leaving, MemberState::Draining).unwrap());
    let waits = world.settle_with(0, |_| (INDEX_BUDGET, 0));
    assert_eq!(world.meta.shards[&GroupId::FIRST_SHARD].replicas, [leaving]);
    assert!(waits.contains("has no room for shard 1"), "{waits}");

    // It has a replica already, so it is not the first choice.
    let roomy = world.meta.shards.values().last().unwrap().replicas[0];
    world.settle_with(0, |member| (INDEX_BUDGET, if member == roomy { u64::MAX } else { 0 }));
    assert_eq!(world.meta.shards[&GroupId::FIRST_SHARD].replicas, [roomy]);
}

#[test]
fn a_single_keyspace_that_has_filled_its_budget_still_gets_a_new_member() {
    let mut world = World::new(1, 2);
    world.settle(ROUNDS_MAX);
    world.join(3, &[]);
    for id in [1, 2, 3] {
        let held = (id < 3).then_some((GroupId::FIRST_SHARD, INDEX_BUDGET + MIB));
        let capacity = MemberCapacity::new(INDEX_BUDGET, u64::MAX, held);
        world.observed.load.record_capacity(MemberId(id), Some(capacity));
        drop(world.step());
    }
    world.settle(ROUNDS_MAX);
    assert_eq!(world.replica_counts(), [3]);
}

#[test]
fn a_keyspace_beyond_its_share_at_a_majority_is_full_everywhere_and_no_other_is() {
    let mut world = three_tenants(3);
    wish(&mut world, NAMES[1], &spec(1, Some(3)));
    world.settle(ROUNDS_MAX);
    let full = |world: &World| Vec::from_iter(world.meta.keyspaces.values().map(|record| record.full));
    for (member, is_over, is_full) in [(2, true, false), (3, true, true), (2, false, false)] {
        let over_share = is_over.then_some(KeyspaceId(2)).into_iter().collect();
        let capacity = MemberCapacity::new(INDEX_BUDGET, u64::MAX, []).with_over_share(over_share, [].into());
        world.observed.load.record_capacity(MemberId(member), Some(capacity));
        world.settle(ROUNDS_MAX);
        assert_eq!(full(&world), [false, is_full, false]);
    }
}

#[test]
fn a_suspended_shard_is_not_moved_and_holds_up_no_other() {
    let mut world = three_tenants(3);
    let (group, _) = world
        .meta
        .shards
        .iter()
        .find(|(_, shard)| shard.keyspace == KeyspaceId(2))
        .unwrap();
    let capacity = MemberCapacity::new(INDEX_BUDGET, u64::MAX, []).with_health(false, [*group]);
    for member in [1, 2, 3] {
        world
            .observed
            .load
            .record_capacity(MemberId(member), Some(capacity.clone()));
    }
    for name in NAMES {
        wish(&mut world, name, &spec(1, Some(3)));
    }
    for _ in 0..ROUNDS_MAX {
        drop(world.step());
    }
    assert_eq!(world.replica_counts(), [3, 1, 3]);
    assert!(world.meta.operations.is_empty());
}

#[test]
fn a_new_keyspace_does_not_serve_with_a_minority_of_its_replicas() {
    for silent_from in 0..4 {
        let mut world = World::new(5, 5);
        world.settle(ROUNDS_MAX);
        wish(&mut world, "blue", &spec(1, Some(5)));
        for _ in 0..silent_from {
            drop(world.step());
        }
        let first = world.meta.shards.values().last().unwrap().replicas[0];
        let silent: Vec<_> = (1..=5)
            .map(MemberId)
            .filter(|member| *member != first)
            .take(3)
            .collect();
        silent.iter().for_each(|member| world.flip(*member));
        for _ in 0..40 {
            drop(world.step());
        }
        assert_eq!(world.keyspace_state("blue"), KeyspaceState::Creating, "{silent_from}");
        silent.iter().for_each(|member| world.flip(*member));
        world.settle(ROUNDS_MAX);
        world.check_rest();
        assert_eq!(world.keyspace_state("blue"), KeyspaceState::Active);
    }
}

#[test]
fn a_new_keyspace_whose_members_fall_silent_goes_to_others() {
    let mut world = World::new(5, 7);
    wish(&mut world, "default", &spec(1, Some(1)));
    world.settle(ROUNDS_MAX);
    wish(&mut world, "blue", &spec(1, Some(3)));
    drop(world.step());
    let work = world.meta.operations.values().next().unwrap().work.clone();
    let althing_shard::map::Work::Create { group, to, .. } = work else {
        panic!("{work:?}")
    };
    to[1..].iter().for_each(|member| world.flip(*member));
    for _ in 0..40 {
        drop(world.step());
    }
    assert_eq!(world.keyspace_state("blue"), KeyspaceState::Active);
    assert_eq!(world.meta.shards[&group].replicas.len(), 3);
}

#[test]
fn a_keyspace_that_serves_with_too_few_voters_is_noticed() {
    assert!(Mutant::CreateWithFewVoters.fails(a_new_keyspace_does_not_serve_with_a_minority_of_its_replicas));
}
