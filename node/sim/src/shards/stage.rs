//! The simulated cluster with many shards on a stage (`crate::stage`): two scenes, the picture of them, and the user's actions.

use super::checker::Ask;
use super::conditions::ShardConditions;
use super::{Simulation, Todo, World, client, reconfigure};
use crate::run::Run;
use crate::stage::picture::{
    ANSWERS_SHOWN, Cluster, EntryText, InFlight, LOG_SHOWN, MemberState, ReplicaState, entries, text,
};
use crate::stage::{Act, Cast, Progress, Scene, Staged};
use crate::testbed::Fault;
use althing_raft::ids::GroupId;
use althing_routing::message::ShardRequest;
use std::cell::Cell;
use std::rc::Rc;

/// Shards of the scene that begins with several: enough for transactions over some of them.
const SHARDS: u32 = 3;
/// The person's requests count as one client each, because they need not wait for one another. The first one's number.
const FIRST_PERSON: usize = 1_000;

/// A simulation, and what holds it together.
pub(crate) struct ShardStage {
    simulation: Rc<Simulation>,
    now: Cell<u64>,
    /// What the person has asked for so far.
    asked: usize,
}

impl ShardStage {
    /// The run that the simulator draws from the seed.
    pub(crate) fn drawn(run: Run) -> Self {
        Self::begin(World::new(run), run.seed)
    }

    /// A scene: nothing fails or changes by itself, and it has no end.
    pub(crate) fn scene(scene: Scene, cast: Cast, run: Run) -> Self {
        let stage = Self::begin(World::under(ShardConditions::staged(run.seed, cast), run), run.seed);
        let by_itself = |todo: &Todo| matches!(todo, Todo::Fault | Todo::Reconfigure | Todo::Calm);
        let mut world = stage.simulation.world.borrow_mut();
        world.queue.retain(|_, todo| !by_itself(todo));
        drop(world);
        if scene == Scene::Shards {
            stage.want_shards(SHARDS);
        }
        stage
    }

    fn begin(world: World, seed: u64) -> Self {
        let simulation = Simulation::new(world, seed);
        simulation.world.borrow_mut().initial_map();
        simulation.begin_clients();
        Self {
            simulation,
            now: Cell::new(0),
            asked: 0,
        }
    }

    fn want_shards(&self, wanted: u32) {
        let there = Rc::clone(&self.simulation);
        let wish = reconfigure::want_shards(there, wanted);
        self.simulation.tasks.spawn(None, wish);
    }
}

impl Drop for ShardStage {
    fn drop(&mut self) {
        self.simulation.end();
    }
}

impl Staged for ShardStage {
    fn progress(&self) -> Progress {
        let world = self.simulation.world.borrow();
        Progress {
            now: world.now,
            notes: world.trace.notes(),
            trace_hash: world.trace.hash(),
        }
    }

    fn next_at(&self) -> Option<u64> {
        let world = self.simulation.world.borrow();
        world.queue.first_key_value().map(|((at, _), _)| *at)
    }

    fn take_next(&mut self) -> bool {
        self.simulation.step(&self.now)
    }

    fn act(&mut self, act: &Act) -> Result<(), String> {
        match act {
            Act::Strike { fault } => self.simulation.world.borrow_mut().obey(fault),
            Act::Start { machine } => {
                self.simulation.world.borrow_mut().start(*machine);
                Ok(())
            }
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

    fn cluster(&self) -> Cluster {
        self.simulation.world.borrow().cluster()
    }

    fn entries(&self, member: usize, group: u64) -> Vec<EntryText> {
        self.simulation.world.borrow().entries(member, GroupId(group))
    }

    fn judge(&mut self) -> Vec<String> {
        self.simulation.end();
        self.simulation.world.borrow_mut().outcomes().violations
    }

    fn keep_lines(&mut self) {
        self.simulation.world.borrow_mut().trace.keep();
    }

    fn lines(&self) -> Vec<String> {
        self.simulation.world.borrow().trace.kept()
    }
}

impl World {
    fn obey(&mut self, fault: &Fault) -> Result<(), String> {
        if let Fault::Crash { machine, down_ns } = fault {
            self.crash(*machine);
            self.later(*down_ns, Todo::Start { machine: *machine });
        } else if let Fault::Pause { machine, for_ns, .. } = fault {
            self.pause(*machine, *for_ns);
        } else if let Fault::Split { side, .. } = fault {
            self.net.split(*side);
        } else if *fault == Fault::Heal {
            self.net.heal();
        } else {
            return Err("this fault exists only in the scenes with one Raft group".to_owned());
        }
        Ok(())
    }

    fn cluster(&self) -> Cluster {
        let machines = 0..self.machines.len();
        let links = machines
            .clone()
            .flat_map(|from| (0..self.machines.len()).map(move |to| (from, to)));
        Cluster {
            members: machines.map(|machine| self.member_state(machine)).collect(),
            cut: links
                .filter(|(from, to)| from != to && !self.net.reaches(*from, *to))
                .collect(),
            messages: self.in_flight(),
            // Clients are tasks here; `answers` has what they asked for.
            clients: Vec::new(),
            answers: self.checker.answers(ANSWERS_SHOWN),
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
            let (from, to, sent, group, kind) = if let Todo::Arrive { sent, frame, .. } = todo {
                found.extend(InFlight::in_frame(*number, (*sent, *arrives), frame, find));
                continue;
            } else if let Todo::Call {
                from, to, sent, ask, ..
            } = todo
            {
                let (group, kind) = about(ask);
                (*from, *to, *sent, group, kind)
            } else if let Todo::Snapshot {
                from,
                to,
                sent,
                group,
                lost: false,
                ..
            } = todo
            {
                (*from, *to, *sent, *group, "snapshot")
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
                details: String::new(),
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
