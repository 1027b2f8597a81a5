//! Clusters with ten shards for each member: what they cost while idle, and that they survive the loss of a zone.

mod costs;

use super::large_clusters::setting;
use super::{SECOND, SEED, ScriptedCluster, put};
use crate::history::{Op, Reply};
use crate::rng::Rng;
use crate::shards::checker::{Ask, End, Told};
use crate::shards::layout::ShardLayout;
use crate::shards::replica_steps::ZONES;
use crate::shards::{World, client};
use crate::testbed::conditions::MS;
use crate::world::scenario::Scenario;
use crate::{Profile, Run};
use althing_raft::ids::GroupId;
use althing_raft::io::Role;
use althing_shard::scheduler::META_VOTERS;
use althing_store::ops::Partitioning;
use std::collections::BTreeSet;
use std::rc::Rc;

const SHARDS_PER_MEMBER: usize = 10;
/// As a real member's readiness probe reads the meta group.
const PROBE_INTERVAL: u64 = 500 * MS;
const LOOK_INTERVAL: u64 = 100 * MS;

fn key(shard: usize) -> String {
    format!("k{shard:05}")
}

/// Even in leaders and replicas, with a replica in each zone, and otherwise random as the scheduler's placement is.
fn layout(members: usize) -> ShardLayout {
    let shards = members * SHARDS_PER_MEMBER;
    let mut rng = Rng::split(SEED, "placement", 0);
    let mut zones: [BTreeSet<(usize, u64, usize)>; ZONES] = std::array::from_fn(|zone| {
        (zone..members)
            .step_by(ZONES)
            .map(|machine| (0, rng.next_u64(), machine))
            .collect()
    });
    let place = |shard: usize| {
        // The sequencer is led in the meta leader's zone, by another member.
        let leader = (shard + 2 * ZONES) % members;
        let followers = (1..ZONES).map(|step| {
            let zone = &mut zones[(leader + step) % ZONES];
            let (load, _, machine) = zone.pop_first().unwrap();
            zone.insert((load + 1, rng.next_u64(), machine));
            machine
        });
        std::iter::once(leader).chain(followers).collect()
    };
    ShardLayout {
        partitioning: Partitioning::Range,
        boundaries: (1..shards).map(|shard| key(shard).into()).collect(),
        replicas: (0..=shards).map(place).collect(),
        meta_voters: META_VOTERS,
    }
}

impl ScriptedCluster {
    fn hibernating(members: usize) -> Self {
        let mut scripted = Scenario::scripted(SEED, members);
        scripted.conditions.segment_bytes = 64 << 10;
        // After the end: a simulated checkpoint is one more copy of the engine in memory.
        scripted.conditions.checkpoint_every = 60 * SECOND;
        let mut world = World::under(scripted, Run::of(Profile::Shards, SEED));
        world.tears_state = false;
        let cluster = Self::with_layout(world, &layout(members));
        for machine in 0..members {
            let shell = cluster.shell(machine);
            cluster.simulation.tasks.spawn(Some(machine), async move {
                shell.node.pause(PROBE_INTERVAL * machine as u64 / members as u64).await;
                loop {
                    shell.layer.shard_maps.fresh().await;
                    shell.node.pause(PROBE_INTERVAL).await;
                }
            });
        }
        cluster.within("all shards hibernate", 0, 20 * SECOND, || {
            let world = cluster.world();
            let mut processes = world.machines.iter().flat_map(|machine| &machine.process);
            processes.all(|process| process.multi_raft.hibernating() + 1 >= process.groups.len())
        });
        cluster
    }

    fn within(&self, what: &str, since: u64, limit: u64, holds: impl Fn() -> bool) {
        while !holds() {
            assert!(self.world().now < since + limit, "timed out waiting until {what}");
            self.pass(LOOK_INTERVAL);
        }
        println!("  {what} after {} ms", (self.world().now - since) / MS);
    }

    fn all_groups_are_led(&self) -> bool {
        let world = self.world();
        let softs = world
            .machines
            .iter()
            .flat_map(|machine| &machine.process)
            .flat_map(|process| process.status.softs());
        let led: BTreeSet<GroupId> = softs
            .filter(|(_, soft)| soft.role == Role::Leader)
            .map(|(group, _)| group)
            .collect();
        led.len() == world.group_invariants.len()
    }

    /// Every shard serves a request, and all running members take part.
    fn ask_every_shard(&self, what: &str, ask: fn(usize, usize) -> Ask) -> Vec<Told> {
        /// The scheduler may move a leader under a write.
        const ATTEMPTS: usize = 2;
        let (running, since) = {
            let world = self.world();
            (world.running(), world.now)
        };
        let shards = self.world().machines.len() * SHARDS_PER_MEMBER;
        let clients = running.iter().copied().enumerate().map(|(first, machine)| {
            let (simulation, step) = (Rc::clone(&self.simulation), running.len());
            self.spawn(async move {
                let mut responses = Vec::new();
                for shard in (first..shards).step_by(step) {
                    for attempt in 1.. {
                        match client::ask_recorded(&simulation, machine, machine, ask(shard, attempt)).await {
                            End::Ok(told) => {
                                responses.push(told);
                                break;
                            }
                            End::Failed(error) | End::Unknown(error) => {
                                assert!(attempt < ATTEMPTS, "shard {shard}: {error}")
                            }
                        }
                    }
                }
                responses
            })
        });
        let responses = clients
            .collect::<Vec<_>>()
            .iter()
            .flat_map(|client| self.join(client))
            .collect();
        println!("  {shards} shards {what} in {} ms", (self.world().now - since) / MS);
        responses
    }

    fn survive_the_loss_of_a_zone(&self) {
        self.ask_every_shard("are written", |shard, attempt| {
            put(&key(shard), &format!("before {shard} {attempt}"))
        });
        let zone = self.leader(GroupId::META) % ZONES;
        let lost: Vec<usize> = (zone..self.world().machines.len()).step_by(ZONES).collect();
        let since = self.world().now;
        self.lose(&lost);
        self.within("a zone is lost: all groups have leaders", since, 10 * SECOND, || {
            self.all_groups_are_led()
        });
        for read in self.ask_every_shard("are read", |shard, _| Ask::One(Op::Get { key: key(shard) })) {
            assert!(matches!(read, Told::One(Reply::Get { seen: Some(_), .. })), "{read:?}");
        }
        self.ask_every_shard("are written", |shard, attempt| {
            put(&key(shard), &format!("after {shard} {attempt}"))
        });
        let puts = (0..SHARDS_PER_MEMBER)
            .map(|shard| (key(shard), format!("together {shard}")))
            .collect();
        self.response(&self.request(zone + 1, Ask::Txn { puts, expect: None }));
        self.check();
        self.within("the lost voters are replaced", since, 30 * SECOND, || {
            self.meta_voters_by_zone()[zone] == 0
        });
        self.check();
    }
}

#[test]
fn every_shard_survives_the_loss_of_a_zone() {
    ScriptedCluster::hibernating(11).survive_the_loss_of_a_zone();
}

#[test]
fn the_idle_traffic_of_a_member_is_bounded_by_its_replicas() {
    let members = 90;
    let traffic = ScriptedCluster::hibernating(members).idle_traffic();
    traffic.check(members);
}

#[test]
#[ignore = "takes minutes, and 11 GiB of memory"]
fn long_a_thousand_members_survive_the_loss_of_a_zone() {
    let largest = setting("ALTHING_MEMBERS", 1_000) as usize;
    let baseline = costs::resident_bytes();
    for members in [11, 100]
        .into_iter()
        .filter(|members| *members < largest)
        .chain([largest])
    {
        println!("{members} members");
        let cluster = ScriptedCluster::hibernating(members);
        cluster.print_costs(baseline);
        cluster.survive_the_loss_of_a_zone();
    }
}
