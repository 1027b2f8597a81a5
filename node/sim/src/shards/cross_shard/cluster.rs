//! Runs the clients of a workload against a simulated cluster.

use super::replay::{self, CallOutcome, CallRecord};
use super::requests::{self, Request};
use super::{Counts, Run, Workload};
use crate::Profile;
use crate::rng::Rng;
use crate::shards::checker::End;
use crate::shards::client::serve_at;
use crate::shards::conditions::ShardConditions;
use crate::shards::layout::ShardLayout;
use crate::shards::member::Shell;
use crate::shards::waiting::BUSY_MAX;
use crate::shards::{Simulation, Todo, World};
use crate::testbed::Fault;
use crate::testbed::conditions::MS;
use crate::testbed::nemesis::strike;
use althing_raft::ids::GroupId;
use althing_shard::map::KeyspaceId;
use althing_shard::route::ReadConsistency;
use althing_store::KeyspaceError;
use althing_store::ops::{Command, OpResult, Partitioning};
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

const SHARDS: u64 = 4;
const SEQUENCER: GroupId = GroupId(SHARDS + 1);
const CLIENTS: usize = 5;
const HOT_CLIENTS: usize = 12;
const REQUESTS_PER_CLIENT: usize = 40;
const THINK_MAX: u64 = 40 * MS;
const FAULT_EVERY: u64 = 200 * MS;
const CHAOS: u64 = 5_000 * MS;
/// How often, and for how long, the repaired cluster is checked for unfinished work.
const CALM_LOOK: u64 = 500 * MS;
const CALM_MAX: u64 = 120_000 * MS;

type History = Rc<RefCell<Vec<CallRecord>>>;

fn world(run: Run) -> World {
    let mut drawn = ShardConditions::draw(Profile::HotKeys, run.seed, None);
    if run.workload != Workload::HotPair {
        let faulty = ShardConditions::draw(Profile::Shards, run.seed, None).conditions;
        let conditions = &mut drawn.conditions;
        (conditions.members, conditions.faults, conditions.fault_every) = (faulty.members, faulty.faults, FAULT_EVERY);
        (conditions.net_loss, conditions.net_duplicate, conditions.net_spike) =
            (faulty.net_loss, faulty.net_duplicate, faulty.net_spike);
        drawn.patience = 1_000 * MS;
    }
    let members = drawn.conditions.members;
    let (partitioning, boundaries) = if Rng::split(run.seed, "partitioning", 0).chance(500) {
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
    let mut world = World::under(drawn, crate::Run::of(Profile::Shards, run.seed));
    world.schedules = false;
    world.start_with_layout(&ShardLayout {
        partitioning,
        boundaries: boundaries.into(),
        replicas,
        meta_voters: members,
    });
    world.later(FAULT_EVERY, Todo::Fault);
    world
}

pub(super) fn run(run: Run) -> Result<Counts, String> {
    let (simulation, history) = (Simulation::new(world(run), run.seed), History::default());
    let clients = if run.workload == Workload::HotPair {
        HOT_CLIENTS
    } else {
        CLIENTS
    };
    simulation.world.borrow_mut().clients_busy = clients;
    for client in 0..clients {
        simulation.tasks.spawn(
            None,
            act(Rc::clone(&simulation), run.workload, client, Rc::clone(&history)),
        );
    }
    simulation.tasks.spawn(None, converge(Rc::clone(&simulation)));
    simulation.drive(&Cell::new(0));
    simulation.end();
    let (mut world, history) = (simulation.world.borrow_mut(), history.take());
    if let Some(violation) = world.outcomes().violations.into_iter().next() {
        return Err(violation);
    }
    let store = |group| {
        Some(
            &**world.machines[world.leader(group)?]
                .process
                .as_ref()?
                .groups
                .get(&group)?,
        )
    };
    let shards: Option<Vec<_>> = (1..=SHARDS).map(GroupId).map(store).collect();
    replay::check(&history, &shards.ok_or("a shard has no leader")?)?;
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

async fn converge(simulation: Rc<Simulation>) {
    simulation.sleep(None, CHAOS).await;
    simulation.world.borrow_mut().repair();
    loop {
        simulation.sleep(None, CALM_LOOK).await;
        let mut world = simulation.world.borrow_mut();
        let whole = world.map().and_then(|map| {
            map.shards
                .iter()
                .try_for_each(|(group, shard)| world.group_is_whole(*group, &shard.replicas.iter().copied().collect()))
        });
        world.done = whole.is_ok() && world.clients_busy == 0;
        if world.now > CALM_MAX {
            world.violation(format!(
                "liveness: clients or shards are not done long after all is repaired: {whole:?}"
            ));
        }
    }
}

async fn act(simulation: Rc<Simulation>, workload: Workload, client: usize, history: History) {
    let mut rng = Rng::split(simulation.seed, "client", client as u64);
    let mut last: Option<CallRecord> = None;
    for step in 0..REQUESTS_PER_CLIENT {
        simulation.sleep(None, rng.between(1, THINK_MAX)).await;
        let request = requests::next(
            workload,
            client,
            step,
            last.as_ref().map(|call| (&call.request, call.result())),
            &mut rng,
        );
        let machine = rng
            .pick(&simulation.world.borrow().running())
            .copied()
            .unwrap_or_default();
        let invoked = simulation.world.borrow().now;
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
        history.borrow_mut().push(call.clone());
        last = Some(call);
    }
    simulation.world.borrow_mut().clients_busy -= 1;
}

/// Gives the shard of a put another leader, and sometimes the sequencer too.
fn move_leaders(shell: &Shell, request: &Request, rng: &mut Rng) {
    let map = shell.layer.shard_maps.current();
    let (Request::Write(Command::Put(put)), Some(table)) = (request, map.table(KeyspaceId::DEFAULT)) else {
        return;
    };
    let shard = table.shard_of(&put.key).group;
    for GroupId(group) in std::iter::once(shard).chain(rng.chance(300).then_some(SEQUENCER)) {
        strike(
            &mut *shell.node.simulation.world.borrow_mut(),
            Fault::Transfer {
                to: None,
                instead: shell.node.number,
                group,
            },
        );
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
