//! Clusters in which only some members vote in the meta group.

use super::{KEYS, SECOND, SEED, ScriptedCluster, put};
use crate::history::Op;
use crate::shards::checker::Ask;
use crate::shards::replica_steps::ZONES;
use crate::shards::{Simulation, World};
use crate::world::scenario::Scenario;
use crate::{Profile, Run};
use althing_raft::ids::GroupId;
use althing_shard::map::{KeyspaceId, MemberState};
use althing_shard::meta::{KeyspaceSpec, MetaChange, MetaState};
use althing_shard::scheduler::META_VOTERS;
use althing_store::ops::Partitioning;
use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

const SETTLE_SECONDS_MAX: u32 = 600;

impl ScriptedCluster {
    /// With production's timers.
    fn of_size(members: usize, voters: usize) -> Self {
        let staged = Scenario::scripted(SEED, members);
        let mut world = World::under(staged, Run::of(Profile::Shards, SEED));
        world.found_with(voters);
        Self::of(world)
    }

    pub(super) fn change_map(&self, change: impl Fn(&MetaState) -> MetaChange) {
        self.settle("the map changes", |map| {
            let (shell, change, version) = (self.shell(self.leader(GroupId::META)), change(map), map.version);
            self.join(&self.spawn(async move { shell.scheduler.change(change, version).await }))
                .is_ok()
        });
    }

    /// As `until`, for conditions that are too expensive to check after each event.
    fn settle(&self, what: &str, holds: impl Fn(&MetaState) -> bool) {
        for _ in 0..SETTLE_SECONDS_MAX {
            let map = self.world().map();
            if map.is_ok_and(|map| holds(&map)) {
                return;
            }
            self.pass(SECOND);
        }
        panic!("timed out waiting until {what}");
    }

    fn split_into(&self, shards: u32) {
        let spec = KeyspaceSpec {
            shards,
            partitioning: Some(Partitioning::Hash {
                slots: 16_384,
                prefix_segments: None,
            }),
            ..KeyspaceSpec::default()
        };
        self.settle("the first shard has moved", |map| map.operations.is_empty());
        self.change_map(|map| map.put_keyspace("default", &spec).unwrap());
        let version = Cell::new(0);
        self.settle("the shards are in place", |map| {
            let is_still = version.replace(map.version) == map.version && map.operations.is_empty();
            is_still && map.shards_of(KeyspaceId::FIRST).len() == shards as usize
        });
    }

    pub(super) fn voters(&self, group: GroupId) -> Vec<usize> {
        let leader = self.leader(group);
        let world = self.world();
        let voters = world.view(leader, group).unwrap().raft.soft.config.voting();
        voters.iter().map(|voter| world.machine_of(*voter).unwrap()).collect()
    }

    pub(super) fn meta_voters_by_zone(&self) -> [usize; ZONES] {
        let voters = self.voters(GroupId::META);
        std::array::from_fn(|zone| voters.iter().filter(|voter| *voter % ZONES == zone).count())
    }

    pub(super) fn lose(&self, machines: &[usize]) {
        for machine in machines {
            let mut world = self.world();
            world.crash(*machine);
            // Otherwise its peers never count it as silent, and each call to it has an unknown outcome.
            world.machines[*machine].vanished = true;
            world.machines[*machine].silent_at = world.now + 2 * SECOND;
        }
    }

    fn has_spread_voters(&self) -> bool {
        let mut zones = self.meta_voters_by_zone();
        zones.sort_unstable();
        zones == [1, 2, 2]
    }

    /// Each machine writes a key of its own, and reads one of all.
    fn serve_at(&self, machines: &[usize], value: &str) {
        let requests = machines.iter().flat_map(|machine| {
            let key = KEYS[machine % KEYS.len()].to_owned();
            [
                put(&format!("k{machine}"), &format!("{value}{machine}")),
                Ask::One(Op::Get { key }),
            ]
            .map(|ask| self.request(*machine, ask))
        });
        for request in requests.collect::<Vec<_>>() {
            self.response(&request);
        }
    }
}

#[test]
fn the_scheduler_spreads_shards_and_votes_so_that_a_zone_can_be_lost() {
    let (members, shards) = (12, 4);
    let cluster = ScriptedCluster::of_size(members, META_VOTERS);
    cluster.split_into(shards);
    let groups = cluster.world().map().unwrap().shards;
    for group in groups.keys() {
        let voters = cluster.voters(*group);
        let zones: BTreeSet<usize> = voters.iter().map(|voter| voter % ZONES).collect();
        assert_eq!((voters.len(), zones.len()), (3, 3), "group {group}");
    }

    let zone = cluster.leader(GroupId::META) % ZONES;
    let (lost, left): (Vec<usize>, Vec<usize>) = (0..members).partition(|machine| machine % ZONES == zone);
    cluster.serve_at(&lost, "before");
    cluster.lose(&lost);
    cluster.pass(5 * SECOND);
    assert!(groups.keys().all(|group| cluster.world().leader(*group).is_some()));
    cluster.serve_at(&left, "during");
    cluster.settle("the lost voters are replaced", |_| {
        cluster.meta_voters_by_zone()[zone] == 0
    });
    assert_eq!(cluster.voters(GroupId::META).len(), META_VOTERS);

    for machine in &lost {
        cluster.world().machines[*machine].vanished = false;
        cluster.world().start(*machine);
    }
    cluster.settle("the zone votes again", |_| cluster.has_spread_voters());
    cluster.serve_at(&lost, "after");
    cluster.check();
}

pub(super) fn setting(name: &str, default: u32) -> u32 {
    std::env::var(name).map_or(default, |text| text.parse().expect(name))
}

#[test]
fn ten_members_all_vote_and_keep_seven_replicas() {
    let cluster = ScriptedCluster::of_size(10, 10);
    let voters = [GroupId::META, GroupId::FIRST_SHARD].map(|group| cluster.voters(group).len());
    assert_eq!(voters, [10, 7]);
}

#[test]
fn of_eleven_members_five_vote_and_one_that_is_drained_hands_its_vote_on() {
    let cluster = ScriptedCluster::of_size(11, 11);
    cluster.settle("the votes are spread", |_| cluster.has_spread_voters());
    let leader = cluster.leader(GroupId::META);
    let drained = cluster
        .voters(GroupId::META)
        .into_iter()
        .find(|voter| *voter != leader)
        .unwrap();
    let member = cluster.world().machines[drained].member;
    cluster.change_map(|map| map.set_member_state(member, MemberState::Draining).unwrap());
    cluster.pass(20 * SECOND);
    assert!(cluster.has_spread_voters() && !cluster.voters(GroupId::META).contains(&drained));
    assert_eq!(
        cluster.voters(GroupId::FIRST_SHARD).len(),
        3,
        "it is still a large cluster"
    );
    cluster.check();
}

/// Runs of the profile `shards`, with more members. All begin as voters, so votes move under faults.
fn survive_random_faults(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let mut drawn = Scenario::draw(Profile::Shards, seed, None);
        drawn.conditions.members = 11 + usize::try_from(seed % 4).unwrap();
        // So that voters are replaced within the short faults of a run.
        drawn.limits.reach = Duration::from_millis(1_500);
        let simulation = Simulation::new(World::under(drawn, Run::of(Profile::Shards, seed)), seed);
        simulation.world.borrow_mut().initial_map();
        simulation.begin_shard_clients();
        simulation.drive();
        simulation.end();
        let violations = simulation.world.borrow_mut().outcomes().violations;
        assert!(violations.is_empty(), "seed {seed}: {violations:?}");
    }
}

#[test]
fn large_clusters_survive_random_faults() {
    survive_random_faults(0..4);
}

#[test]
#[ignore = "takes minutes"]
fn long_large_clusters_survive_random_faults() {
    let first = setting("ALTHING_FIRST_SEED", 4).into();
    survive_random_faults(first..first + 100);
}
