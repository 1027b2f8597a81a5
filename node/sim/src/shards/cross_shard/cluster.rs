//! Runs the clients of a workload against a simulated cluster.

use super::replay::{self, CallOutcome, CallRecord};
use super::requests::{self, Request};
use super::{Counts, Run, Workload};
use crate::Profile;
use crate::rng::Rng;
use crate::shards::checker::End;
use crate::shards::client::serve_at;
use crate::shards::layout::ShardLayout;
use crate::shards::member::Shell;
use crate::shards::waiting::BUSY_MAX;
use crate::shards::{Simulation, World};
use crate::testbed::conditions::MS;
use crate::testbed::decision::Planned;
use crate::world::scenario::{Scenario, ScenarioKind};
use althing_raft::ids::GroupId;
use althing_shard::map::KeyspaceId;
use althing_shard::route::ReadConsistency;
use althing_store::KeyspaceError;
use althing_store::ops::{Command, OpResult, Partitioning};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::rc::Rc;

const SHARDS: u64 = 4;
const SEQUENCER: GroupId = GroupId(SHARDS + 1);
const CLIENTS: u32 = 5;
const HOT_CLIENTS: u32 = 12;
const REQUESTS_PER_CLIENT: usize = 40;
const THINK_MAX: u64 = 40 * MS;
const FAULT_EVERY: u64 = 200 * MS;
const CHAOS: u64 = 5_000 * MS;

/// A client's request, as a decision.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct RequestChoice {
    /// Its number among the requests of its client.
    step: usize,
    /// Determines what the workload leaves open.
    choice: u64,
}

impl Workload {
    pub(crate) fn scenario(self, seed: u64) -> Scenario {
        let mut drawn = Scenario::draw(Profile::HotKeys, seed, Some(CHAOS));
        drawn.kind = ScenarioKind::CrossShard(self);
        drawn.hashed = !Rng::split(seed, "partitioning", 0).chance(500);
        drawn.conditions.clients = if self == Self::HotPair { HOT_CLIENTS } else { CLIENTS };
        if self != Self::HotPair {
            let faulty = Scenario::draw(Profile::Shards, seed, None).conditions;
            let conditions = &mut drawn.conditions;
            (conditions.members, conditions.faults, conditions.fault_every) =
                (faulty.members, faulty.faults, FAULT_EVERY);
            (conditions.net_loss, conditions.net_duplicate, conditions.net_spike) =
                (faulty.net_loss, faulty.net_duplicate, faulty.net_spike);
            drawn.patience = 1_000 * MS;
        }
        drawn
    }
}

impl World {
    pub(crate) fn found_with_four_shards(&mut self) {
        let members = self.scenario.conditions.members;
        let (partitioning, boundaries) = if !self.scenario.hashed {
            (Partitioning::Range, ["c", "e", "g"].map(Bytes::from))
        } else {
            (
                Partitioning::Hash {
                    slots: 16,
                    prefix_segments: None,
                },
                [4_u32, 8, 12].map(|slot| Bytes::copy_from_slice(&slot.to_be_bytes())),
            )
        };
        let replicas = (0..boundaries.len() + 2)
            .map(|first| (first..first + 3).map(|machine| machine % members).collect())
            .collect();
        self.schedules = false;
        self.start_with_layout(&ShardLayout {
            partitioning,
            boundaries: boundaries.into(),
            replicas,
            meta_voters: members,
        });
        self.schedule_chaos();
    }

    /// Whether clients and shards are done; otherwise what is missing.
    pub(crate) fn layout_converged(&self) -> Result<(), String> {
        if self.clients_busy > 0 {
            return Err(format!("{} clients are not done", self.clients_busy));
        }
        self.map()?
            .shards
            .iter()
            .try_for_each(|(group, shard)| self.group_is_whole(*group, &shard.replicas.iter().copied().collect()))
    }

    pub(crate) fn replay_cross_shard_calls(&self) -> Result<(), String> {
        let store = |group| {
            Some(
                &**self.machines[self.leader(group)?]
                    .process
                    .as_ref()?
                    .groups
                    .get(&group)?,
            )
        };
        let shards: Option<Vec<_>> = (1..=SHARDS).map(GroupId).map(store).collect();
        replay::check(&self.cross_shard_calls, &shards.ok_or("a shard has no leader")?)
    }
}

impl Simulation {
    pub(crate) fn begin_workload(self: &Rc<Self>, workload: Workload) {
        let clients = self.world.borrow().scenario.clients();
        self.world.borrow_mut().clients_busy = clients;
        for client in 0..clients {
            self.tasks.spawn(None, act(Rc::clone(self), workload, client));
        }
    }
}

pub(super) fn run(run: Run) -> Result<Counts, String> {
    let world = World::under(
        run.workload.scenario(run.seed),
        crate::Run::of(Profile::Shards, run.seed),
    );
    let simulation = Simulation::begin(world, run.seed);
    simulation.drive();
    if let Some(violation) = simulation.finish().violations.into_iter().next() {
        return Err(violation);
    }
    let world = simulation.world.borrow();
    let history = &world.cross_shard_calls;
    let count = |counts: fn(&CallRecord) -> bool| history.iter().filter(|call| counts(call)).count() as u64;
    Ok(Counts {
        done: count(|call| call.result().is_some()),
        refused: count(|call| call.outcome == CallOutcome::Failed),
        unknown: count(|call| call.outcome == CallOutcome::Unknown),
        spread: world.counts.spread,
        reads: count(|call| matches!(call.result(), Some(OpResult::Range(_)))),
        blocked: world.counts.locked,
        recovered: (world.counts.recoveries, world.recovered_commits),
        elections: (world.counts.elections, world.group_invariants[&SEQUENCER].elections),
        crashes: world.counts.crashes,
        events: world.counts.events,
    })
}

async fn act(simulation: Rc<Simulation>, workload: Workload, client: usize) {
    let mut rng = Rng::split(simulation.seed, "client", client as u64);
    let mut last: Option<CallRecord> = None;
    let repeats = simulation.world.borrow().repeats.clone();
    let mut planned = repeats
        .as_ref()
        .map(|case| case.choices.iter().filter(|planned| planned.client == client));
    for step in 0..REQUESTS_PER_CLIENT {
        let (machine, op) = if let Some(planned) = &mut planned {
            let Some(next) = planned.next() else { break };
            let wait = next.at_ns.saturating_sub(simulation.world.borrow().now);
            simulation.sleep(None, wait).await;
            (next.machine, next.op)
        } else {
            simulation.sleep(None, rng.between(1, THINK_MAX)).await;
            let (running, choice) = (simulation.world.borrow().running(), rng.next_u64());
            (
                rng.pick(&running).copied().unwrap_or_default(),
                RequestChoice { step, choice },
            )
        };
        let mut rng = Rng::new(op.choice);
        let request = requests::next(
            workload,
            client,
            op.step,
            last.as_ref().map(|call| (&call.request, call.result())),
            &mut rng,
        );
        let invoked = {
            let mut world = simulation.world.borrow_mut();
            let at_ns = world.now;
            world.record.borrow_mut().choices.push(Planned {
                at_ns,
                client,
                machine,
                op,
            });
            world.trace.note(at_ns, client as u64, "client", &[machine as u64], || {
                format!("at {machine}: {request:?}")
            });
            at_ns
        };
        let served = serve_at(&simulation, machine, |shell| {
            if workload == Workload::IdleRead {
                move_leaders(&shell, &request, &mut rng);
            }
            serve(shell, request.clone())
        });
        let outcome = match served.await {
            Ok(outcome) => outcome,
            Err(End::Failed(_)) => CallOutcome::Failed,
            Err(End::Unknown(_) | End::Ok(_)) => CallOutcome::Unknown,
        };
        let mut world = simulation.world.borrow_mut();
        let call = CallRecord {
            request,
            invoked,
            returned: world.now,
            outcome,
        };
        if workload == Workload::HotPair && (call.result().is_none() || call.returned - invoked > BUSY_MAX) {
            world.violation(format!("waiting: nothing fails, and yet {call:?}"));
        }
        world.trace.note(call.returned, client as u64, "ended", &[], || {
            format!("{:?}", call.outcome)
        });
        world.cross_shard_calls.push(call.clone());
        last = Some(call);
    }
    simulation.world.borrow_mut().clients_busy -= 1;
}

/// Gives the shard of a put another leader, and sometimes the sequencer too.
fn move_leaders(shell: &Shell, request: &Request, rng: &mut Rng) {
    let map = shell.layer.shard_maps.current();
    let (Request::Write(Command::Put(put)), Some(table)) = (request, map.table(KeyspaceId::FIRST)) else {
        return;
    };
    let shard = table.shard_of(&put.key).group;
    for group in std::iter::once(shard).chain(rng.chance(300).then_some(SEQUENCER)) {
        shell
            .node
            .simulation
            .world
            .borrow_mut()
            .transfer(group, None, shell.node.number);
    }
}

async fn serve(shell: Rc<Shell>, request: Request) -> CallOutcome {
    let response = match request {
        Request::Write(command) => shell.keyspace.execute(command).await,
        Request::Read(range) => {
            let found = shell.keyspace.range(range, ReadConsistency::Linearizable).await;
            found.map(|(revision, found)| (revision, OpResult::Range(found)))
        }
    };
    match response {
        Ok((revision, result)) => CallOutcome::Done(revision, result),
        Err(KeyspaceError::LeaderChanged | KeyspaceError::Timeout) => CallOutcome::Unknown,
        Err(_) => CallOutcome::Failed,
    }
}
