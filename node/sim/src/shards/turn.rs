//! The I/O layer around multi-Raft of many groups, simulated: the work of its threads, and how long it takes.

use super::io_layer::Io;
use super::machine::{self, NoStart, Said, Started, Writes};
use super::{Errand, Todo, World};
use crate::mutant::Sabotage;
use crate::process_todo::ProcessTodo;
use crate::testbed::conditions::MS;
use althing_raft::ids::{GroupId, LogPosition};
use althing_raft::io::Role;
use althing_routing::apply;
use althing_routing::effects::carry_out;
use althing_shard::multi_raft::GroupView;
use althing_shard::{Effect, Event};
use althing_store::MemStore;
use std::collections::{BTreeMap, BTreeSet};

/// Under [`Sabotage::AckBeforeSync`], how much longer a sync takes than in production: long enough for a crash.
const SABOTAGED_SYNC: u64 = 200 * MS;
/// How long a process is down that ended because of an error.
pub(super) const DOWN: u64 = 500 * MS;

impl World {
    /// Starts a machine's process from its disks.
    pub(super) fn start(&mut self, number: usize) {
        let machine = &mut self.machines[number];
        if machine.process.is_some() {
            return;
        }
        machine.boot += 1;
        let (boot, member) = (machine.boot, machine.member);
        match machine::start(machine, &self.shard_conditions.conditions, self.now) {
            Err(NoStart::Broken(error)) => self.violation(format!("{member} cannot start: {error}")),
            Err(NoStart::DiskFull) => {
                self.counts.disk_full += 1;
                self.later(DOWN, Todo::Start { machine: number });
            }
            Ok(Started { process, found, closed }) => {
                for found in &found {
                    let invariants = self.invariants(found.group);
                    invariants.booted(member, found.hard_state, found.log_start, &found.entries);
                }
                // The logs of some groups were emptied before the crash, and the removal was not recorded yet.
                for group in closed {
                    self.invariants(group).left(member, false);
                }
                self.trace
                    .note(self.now, number as u64, "start", &[boot, found.len() as u64], || {
                        format!("{member} boot {boot}, {} groups", found.len())
                    });
                let groups: Vec<GroupId> = process.groups.keys().copied().collect();
                self.machines[number].process = Some(process);
                let every = self.shard_conditions.conditions.checkpoint_every;
                self.process_later(every, number, ProcessTodo::Checkpoint);
                let facts = groups.iter().flat_map(|group| self.facts(number, *group)).collect();
                self.poll(number, facts);
                self.errands.push(Errand::Started { machine: number, boot });
            }
        }
    }

    /// Kills a process. What was not synced may be lost; callers that wait for it learn that the connection broke.
    pub(super) fn crash(&mut self, number: usize) {
        let machine = &mut self.machines[number];
        let Some(mut process) = machine.process.take() else {
            return;
        };
        self.counts.crashes += 1;
        let boot = machine.boot;
        self.trace.note(self.now, number as u64, "crash", &[boot], String::new);
        // The engine keeps at least its last checkpoint, and at most everything.
        match (machine.rng.below(4), process.torn.take()) {
            (0 | 1, _) => machine.checkpoint = process.engine.fork(),
            (2, Some((number, torn))) if number > machine.volume.checkpoint_number => machine.checkpoint = torn,
            (_, _) => {}
        }
        machine.volume.copies += 1;
        machine.volume.checkpoint_number = machine.volume.copies;
        drop(process);
        machine.disk.crash();
        self.ended.push(number);
    }

    /// A process that cannot write ends (pitfall P19), and restarts when there is space.
    pub(super) fn full(&mut self, number: usize) {
        self.counts.disk_full += 1;
        self.crash(number);
        self.later(DOWN, Todo::Start { machine: number });
    }

    /// What multi-Raft has to know of a group's state.
    pub(super) fn facts(&self, number: usize, group: GroupId) -> Vec<Event> {
        let process = self.machines[number].process.as_ref();
        let store = process.and_then(|process| process.groups.get(&group));
        store.map_or_else(Vec::new, |store| apply::facts(group, store).into())
    }

    pub(super) fn view(&self, number: usize, group: GroupId) -> Option<GroupView> {
        self.machines[number].process.as_ref()?.multi_raft.view(group)
    }

    /// Passes events to multi-Raft, and carries out its effects.
    pub(super) fn poll(&mut self, number: usize, events: Vec<Event>) {
        let machine = &mut self.machines[number];
        let (member, local) = (machine.member, machine.clock.local(self.now));
        let Some(process) = &mut machine.process else {
            return;
        };
        let applied = events.iter().filter_map(|event| match event {
            Event::Applied { group, .. } | Event::Installed { group, .. } => Some(*group),
            Event::Propose { .. }
            | Event::Read { .. }
            | Event::Confirm { .. }
            | Event::SetReads { .. }
            | Event::Configure { .. }
            | Event::Transfer { .. }
            | Event::Resolve { .. }
            | Event::Sequenced { .. }
            | Event::Stamped { .. }
            | Event::Retire { .. }
            | Event::Campaign { .. }
            | Event::Messages(_)
            | Event::PeerSeen { .. }
            | Event::Unreachable(_)
            | Event::StoreStands(_)
            | Event::Written(_)
            | Event::Members { .. }
            | Event::Checkpointed { .. }
            | Event::SnapshotBegun { .. }
            | Event::Forgotten { .. }
            | Event::SnapshotSent { .. }
            | Event::SnapshotReceived { .. } => None,
        });
        let mut touched: BTreeSet<GroupId> = applied.collect();
        let news = process
            .stall_watch
            .news(self.now, self.shard_conditions.conditions.election_timeout);
        process
            .multi_raft
            .set_busy(self.shard_conditions.is_busy(number, self.now));
        let effects = match process.multi_raft.poll(local, news.into_iter().chain(events)) {
            Ok(effects) => effects,
            Err(error) => return self.violation(format!("{member} stops: {error}")),
        };
        // The invariant checks hear of writes first: messages of this turn may only promise what was durable before it,
        // and the log with which a new leader begins must be known.
        for effect in &effects {
            if let Effect::Write { writes, .. } = effect {
                for write in writes {
                    let view = self.view(number, write.group).map(|view| view.raft);
                    let invariants = self.invariants(write.group);
                    invariants.wrote(member, write);
                    if let Some(view) = view.filter(|view| view.soft.role == Role::Leader) {
                        invariants.leader_commits(member, view.soft.term, view.commit);
                        invariants.changes(member, &view.soft, write);
                    }
                }
            }
        }
        effects.iter().for_each(|effect| touch(effect, &mut touched));
        let late = carry_out(effects, &mut Io { world: self, number });
        assert!(late.is_empty(), "invariant: no entry is applied within the turn");
        self.after_turn(number, &touched);
    }

    fn after_turn(&mut self, number: usize, touched: &BTreeSet<GroupId>) {
        let machine = &self.machines[number];
        let member = machine.member;
        let Some(process) = &machine.process else {
            return;
        };
        let views: Vec<(GroupId, GroupView)> = touched
            .iter()
            .filter_map(|group| Some((*group, process.multi_raft.view(*group)?)))
            .collect();
        for (group, view) in views {
            let invariants = self.invariants(group);
            invariants.commits(member, view.raft.commit);
            let soft = &view.raft.soft;
            invariants.holds(member, &soft.config, view.applied.index);
            if soft.role == Role::Leader {
                invariants.leader_commits(member, soft.term, view.raft.commit);
            }
        }
        let machine = &mut self.machines[number];
        let Some(process) = &mut machine.process else {
            return;
        };
        let wake_at = process
            .multi_raft
            .next_deadline()
            .map(|deadline| machine.clock.world(deadline).max(self.now));
        if wake_at != process.wake_at {
            process.wake_at = wake_at;
            if let Some(at) = wake_at {
                self.process_later(at - self.now, number, ProcessTodo::Wake);
            }
        }
    }

    /// The log's thread appends all waiting writes, and syncs once.
    pub(super) fn sync(&mut self, number: usize) {
        let early = self.breaks(Sabotage::AckBeforeSync);
        let machine = &mut self.machines[number];
        let member = machine.member;
        let Some(process) = &mut machine.process else {
            return;
        };
        if !process.syncing.is_empty() || process.writes.is_empty() {
            return;
        }
        process.syncing = process.writes.drain(..).collect();
        for writes in &process.syncing {
            let writes = match writes {
                Writes::Host(_, writes) => writes.as_slice(),
                Writes::Shell(write, _) => std::slice::from_ref(write),
            };
            match process.wal.append(writes) {
                Ok(()) => {}
                Err(error) if error.is_no_space() => return self.full(number),
                Err(error) => return self.violation(format!("{member} cannot append to its log: {error}")),
            }
        }
        let (soonest, latest) = self.shard_conditions.conditions.sync_time;
        let mut wait = machine.rng.between(soonest, latest);
        let (slow_until, slow) = machine.slow;
        if slow_until > self.now {
            self.counts.slow_syncs += 1;
            wait = slow;
        }
        let tokens = process.syncing.iter().rev().find_map(|writes| match writes {
            Writes::Host(token, _) => Some(*token),
            Writes::Shell(..) => None,
        });
        if let Some(token) = tokens.filter(|_| early) {
            self.process_later(wait, number, ProcessTodo::SaidSynced(token));
            wait += SABOTAGED_SYNC;
        }
        self.process_later(wait, number, ProcessTodo::Synced);
    }

    pub(super) fn synced(&mut self, number: usize) {
        let machine = &mut self.machines[number];
        let member = machine.member;
        let Some(process) = &mut machine.process else {
            return;
        };
        if std::mem::take(&mut process.sync_fails) {
            machine.disk.fail_syncs(true);
        }
        if process.wal.sync().is_err() {
            // Pitfall P19: after a failed sync the state of the disk is unknown, so the process ends.
            self.counts.sync_errors += 1;
            self.crash(number);
            return self.later(DOWN, Todo::Start { machine: number });
        }
        let mut last = None;
        for writes in std::mem::take(&mut process.syncing) {
            match writes {
                Writes::Host(token, writes) => {
                    for write in &writes {
                        self.invariants(write.group).synced(member, write);
                    }
                    last = Some(token);
                }
                Writes::Shell(_, promise) => promise.keep(()),
            }
        }
        self.trace.note(
            self.now,
            number as u64,
            "synced",
            &[last.map_or(0, |token| token.0)],
            || format!("{last:?}"),
        );
        if let Some(token) = last {
            self.poll(number, vec![Event::Written(token)]);
        }
        self.sync(number);
    }

    /// Makes the engine's present state durable.
    pub(super) fn make_durable(&mut self, number: usize) {
        let machine = &mut self.machines[number];
        if let Some(process) = &machine.process {
            machine.checkpoint = process.engine.fork();
            machine.volume.copies += 1;
            machine.volume.checkpoint_number = machine.volume.copies;
        }
    }

    pub(super) fn checkpoint(&mut self, number: usize) {
        let machine = &mut self.machines[number];
        let boot = machine.boot;
        let Some(process) = machine.process.as_mut() else {
            return;
        };
        let mut positions = BTreeMap::new();
        for (group, store) in &process.groups {
            positions.insert(*group, (process.register.incarnation(*group), store.applied().position));
        }
        let engine = process.engine.fork();
        machine.volume.copies += 1;
        let wait = machine.rng.below(self.shard_conditions.conditions.checkpoint_time);
        let done = Todo::Checkpointed {
            machine: number,
            boot,
            engine,
            number: machine.volume.copies,
            positions,
        };
        self.later(wait, done);
        let every = self.shard_conditions.conditions.checkpoint_every;
        self.process_later(every, number, ProcessTodo::Checkpoint);
    }

    /// Ends a checkpoint. The state machines have applied more meanwhile, and a later copy may already be durable.
    pub(super) fn checkpointed(
        &mut self,
        number: usize,
        engine: MemStore,
        copy: u64,
        positions: BTreeMap<GroupId, (u64, LogPosition)>,
    ) {
        let machine = &mut self.machines[number];
        if copy > machine.volume.checkpoint_number {
            machine.checkpoint = engine;
            machine.volume.checkpoint_number = copy;
        }
        let Some(process) = &mut machine.process else { return };
        let mut events = Vec::new();
        for (group, (incarnation, position)) in positions {
            if process.register.incarnation(group) == incarnation && process.groups.contains_key(&group) {
                process.status.set_durable(group, position);
                events.push(Event::Checkpointed { group, position });
            }
        }
        self.poll(number, events);
    }

    /// Every request is answered exactly once.
    pub(super) fn close(
        &mut self,
        number: usize,
        request: althing_raft::io::RequestId,
    ) -> Option<super::task::Promise<Said>> {
        let machine = &mut self.machines[number];
        let member = machine.member;
        match machine.process.as_mut()?.open.remove(&request) {
            Some(promise) => promise,
            None => {
                self.violation(format!("{member} answers {request:?} a second time"));
                None
            }
        }
    }
}

/// Adds the groups whose commit index, configuration or role an effect may have changed.
fn touch(effect: &Effect, touched: &mut BTreeSet<GroupId>) {
    match effect {
        Effect::Write { writes, .. } => touched.extend(writes.iter().map(|write| write.group)),
        Effect::Apply { group, .. } | Effect::Install { group, .. } | Effect::Changed { group, .. } => {
            touched.insert(*group);
        }
        Effect::Compact { .. }
        | Effect::SendStored(_)
        | Effect::Send { .. }
        | Effect::Complete { .. }
        | Effect::SendSnapshot { .. }
        | Effect::Discard { .. }
        | Effect::Stamp { .. }
        | Effect::Retired { .. }
        | Effect::Kept { .. }
        | Effect::LostEntries { .. }
        | Effect::Distrust { .. }
        | Effect::Peers(_) => {}
    }
}
