//! The world on a stage (`crate::stage`): the scenes, the picture of them, and the user's actions.

use super::World;
use super::scenario::Scenario;
use super::simulation::Simulation;
use super::todo::Todo;
use crate::one_group::scene;
use crate::run::Run;
use crate::shards::checker::Ask;
use crate::shards::{client, reconfigure};
use crate::stage::picture::{
    ANSWERS_SHOWN, Answer, Cluster, EntryText, InFlight, LOG_SHOWN, MemberState, ReplicaState, entries, text,
};
use crate::stage::{Act, Cast, Progress, Scene};
use crate::testbed::Fault;
use crate::testbed::conditions::Churn;
use althing_raft::ids::GroupId;
use althing_routing::rpc::message::ShardRequest;
use std::rc::Rc;

/// Shards of the scene that begins with several: enough for transactions over some of them.
const SHARDS: u32 = 3;
/// The person's requests count as one client each, because they need not wait for one another. The first one's number.
const FIRST_PERSON: usize = 1_000;

/// A simulation, and what holds it together.
pub(crate) struct StagedWorld {
    simulation: Rc<Simulation>,
    /// What the person has asked for so far.
    asked: usize,
}

impl StagedWorld {
    /// The run that the simulator draws from the seed.
    pub(crate) fn drawn(run: Run) -> Self {
        Self {
            simulation: Simulation::begin(World::under(Scenario::of(run), run), run.seed),
            asked: 0,
        }
    }

    /// A scene: nothing fails or changes by itself, and it has no end.
    pub(crate) fn scene(scene: Scene, cast: Cast, run: Run) -> Self {
        let scenario = match scene {
            Scene::Group | Scene::Leases => Scenario::one_group(scene::conditions(scene, cast)),
            Scene::Shard | Scene::Shards => Scenario::staged(run.seed, cast),
        };
        let mut world = World::under(scenario, run);
        world.tears_state = world.scenario.has_shards();
        world.seat_clients(cast);
        let stage = Self {
            simulation: Simulation::begin(world, run.seed),
            asked: 0,
        };
        let by_itself = |todo: &Todo| {
            matches!(
                todo,
                Todo::Fault | Todo::Reconfigure | Todo::Calm | Todo::CheckAvailability
            )
        };
        stage
            .simulation
            .world
            .borrow_mut()
            .queue
            .retain(|_, todo| !by_itself(todo));
        if scene == Scene::Shards {
            stage.want_shards(SHARDS);
        }
        stage
    }

    fn want_shards(&self, wanted: u32) {
        let there = Rc::clone(&self.simulation);
        let wish = reconfigure::want_shards(there, wanted);
        self.simulation.tasks.spawn(None, wish);
    }

    pub(crate) fn progress(&self) -> Progress {
        let world = self.simulation.world.borrow();
        Progress {
            now: world.now,
            notes: world.trace.notes(),
            trace_hash: world.trace.hash(),
        }
    }

    /// When the next event happens.
    pub(crate) fn next_at(&self) -> Option<u64> {
        let world = self.simulation.world.borrow();
        world.queue.first_key_value().map(|((at, _), _)| *at)
    }

    /// Takes the next event; `false` if the run is over.
    pub(crate) fn take_next(&mut self) -> bool {
        self.simulation.step()
    }

    /// Does what a person wants; fails with the reason why it is not possible.
    pub(crate) fn act(&mut self, act: &Act) -> Result<(), String> {
        let mut world = self.simulation.world.borrow_mut();
        let has_shards = world.scenario.has_shards();
        match act {
            Act::Strike {
                fault: Fault::Wipe { .. },
            } if has_shards && world.scenario.conditions.churn != Churn::Wipe => Err(
                "this run has no operator that would replace the member: choose a scene with one Raft group".to_owned(),
            ),
            Act::Strike {
                fault: Fault::Wipe { machine, .. },
            } if !world.can_lose(*machine) => {
                Err("another copy is not complete, and no protocol survives the loss of both: wait".to_owned())
            }
            Act::Strike { fault } => {
                world.strike(fault.clone());
                Ok(())
            }
            Act::Start { machine } => {
                world.start(*machine);
                Ok(())
            }
            Act::Shards { .. } if !has_shards => {
                Err("this is one Raft group; the scenes with shards can split".to_owned())
            }
            Act::Ask { machine, op } if !has_shards => world.ask_as_person(*machine, op.clone()),
            Act::Ask { machine, op } => {
                let (there, person) = (Rc::clone(&self.simulation), FIRST_PERSON + self.asked);
                let (machine, ask) = (*machine, Ask::One(op.clone()));
                self.asked += 1;
                self.simulation.tasks.spawn(None, async move {
                    client::ask_recorded(&there, person, machine, ask).await;
                });
                Ok(())
            }
            Act::Shards { wanted } => {
                self.want_shards(*wanted);
                Ok(())
            }
        }
    }

    pub(crate) fn cluster(&self) -> Cluster {
        self.simulation.world.borrow().cluster()
    }

    /// The last entries of a member's log, with their contents.
    pub(crate) fn entries(&self, member: usize, group: u64) -> Vec<EntryText> {
        self.simulation.world.borrow().entries(member, GroupId(group))
    }

    /// All violations of a run that is over.
    pub(crate) fn judge(&mut self) -> Vec<String> {
        self.simulation.finish().violations
    }

    /// From now on the lines of the trace are kept.
    pub(crate) fn keep_lines(&mut self) {
        self.simulation.world.borrow_mut().trace.keep();
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.simulation.world.borrow().trace.kept()
    }
}

impl Drop for StagedWorld {
    fn drop(&mut self) {
        self.simulation.end();
    }
}

impl World {
    fn cluster(&self) -> Cluster {
        let machines = (0..self.machines.len()).filter(|machine| !self.machines[*machine].volume.gone);
        let links = machines
            .clone()
            .flat_map(|from| machines.clone().map(move |to| (from, to)));
        Cluster {
            members: machines.clone().map(|machine| self.member_state(machine)).collect(),
            cut: links
                .filter(|(from, to)| from != to && !self.net.reaches(*from, *to))
                .collect(),
            messages: self.in_flight(),
            clients: self.client_states(),
            answers: if self.scenario.has_shards() {
                self.checker.answers(ANSWERS_SHOWN)
            } else {
                let answers = self.clients.recorder.completed().iter().rev();
                answers.take(ANSWERS_SHOWN).map(Answer::from).collect()
            },
        }
    }

    fn member_state(&self, number: usize) -> MemberState {
        let machine = &self.machines[number];
        let groups = machine.process.iter().flat_map(|process| &process.groups);
        let replicas = groups.filter_map(|(group, store)| {
            let view = self.view(number, *group)?;
            let invariants = self.group_invariants.get(group);
            let log = invariants.map(|invariants| invariants.log(machine.member, LOG_SHOWN));
            let has_keys = *group != GroupId::META && !self.others.contains(group);
            let span = store.shard_range().span;
            let prepared = store.prepared().into_iter();
            Some(ReplicaState {
                keys: has_keys.then(|| (text(&span.start), span.end.as_ref().map(text))),
                prepared: prepared
                    .map(|(txn, _)| (txn.to_string(), self.machine_of(txn.member)))
                    .collect(),
                ..ReplicaState::new(*group, &view, log.unwrap_or_default(), |member| self.machine_of(member))
            })
        });
        MemberState {
            number,
            id: machine.member.to_string(),
            process: MemberState::process(machine.process.is_some(), machine.paused_until > self.now),
            disk: MemberState::disk(machine.disk.is_full(), machine.frozen_until > self.now),
            replicas: replicas.collect(),
        }
    }

    fn in_flight(&self) -> Vec<InFlight> {
        let find = |member| self.machine_of(member);
        let mut found = Vec::new();
        for ((arrives, number), todo) in &self.queue {
            let (from, to, sent, group, kind, details) = if let Todo::Arrive { sent, frame, .. } = todo {
                found.extend(InFlight::in_frame(*number, (*sent, *arrives), frame, find));
                continue;
            } else if let Todo::Call {
                from, to, sent, ask, ..
            } = todo
            {
                let (group, kind) = about(ask);
                (*from, *to, *sent, group, kind, String::new())
            } else if let Todo::Snapshot(transfer) = todo
                && !transfer.lost
            {
                let details = format!("the state up to entry {}", transfer.parcel.meta.position.index);
                (
                    transfer.origin.machine,
                    transfer.to,
                    transfer.sent,
                    transfer.group,
                    "snapshot",
                    details,
                )
            } else {
                continue;
            };
            found.push(InFlight {
                id: (*number, 0),
                group: group.0,
                from,
                to,
                sent_ns: sent,
                arrives_ns: *arrives,
                kind,
                details,
            });
        }
        found
    }

    fn entries(&self, member: usize, group: GroupId) -> Vec<EntryText> {
        let machine = &self.machines[member];
        let (Some(process), Some(view)) = (&machine.process, self.view(member, group)) else {
            return Vec::new();
        };
        let invariants = self.group_invariants.get(&group);
        let log = invariants.map(|invariants| invariants.log(machine.member, 0));
        let (_, durable) = log.unwrap_or_default();
        entries(&process.wal, group, view.raft.oldest, durable)
    }
}

/// The group that a request is about, and what it asks for.
fn about(ask: &ShardRequest) -> (GroupId, &'static str) {
    match ask {
        ShardRequest::Execute { group, .. } => (*group, "command for a shard"),
        ShardRequest::Read { group, .. } => (*group, "read of a shard"),
        ShardRequest::Stamp { group, .. } => (*group, "revisions wanted"),
        ShardRequest::Newest { group, .. } => (*group, "newest revision wanted"),
        ShardRequest::Lease { group, .. } => (*group, "request for a lease"),
        ShardRequest::Batch { group, .. } => (*group, "several requests"),
        ShardRequest::Hash { group, .. } => (*group, "hash wanted"),
        ShardRequest::Control(_) => (GroupId::META, "scheduler"),
        ShardRequest::Watch(_) => (GroupId::META, "watch"),
    }
}
