//! The I/O layer around multi-Raft, simulated: the work of its threads, and how long it takes.

use super::io_layer::Io;
use super::process::{NoStart, Process, Said, Started, Waiter, Writes};
use super::todo::{ProcessTodo, Todo};
use super::turn_checks::{applied_groups, touch};
use super::{World, process};
use crate::mutant::Sabotage;
use crate::shards::errand::Errand;
use crate::testbed::conditions::MS;
use althing_raft::ids::{GroupId, LogPosition, Now};
use althing_raft::io::RequestId;
use althing_routing::replicas::apply;
use althing_routing::replicas::effects::carry_out;
use althing_shard::multi_raft::GroupView;
use althing_shard::{Done, Event};
use althing_store::MemStore;
use std::collections::BTreeMap;

/// Under [`Sabotage::AckBeforeSync`], how much longer a sync takes than in production: long enough for a crash.
const SABOTAGED_SYNC: u64 = 200 * MS;
/// How long a process is down that ended because of an error.
pub(crate) const DOWN: u64 = 500 * MS;
/// Largest value of a process's clock when it starts.
const FIRST_TIME_MAX: u64 = 20_000 * MS;

impl World {
    /// Starts a machine's process from its disks.
    pub(crate) fn start(&mut self, number: usize) {
        let forget_vote = self.breaks(Sabotage::ForgetVote);
        let machine = &mut self.machines[number];
        if machine.process.is_some() || machine.volume.gone {
            return;
        }
        machine.boot += 1;
        let (boot, member) = (machine.boot, machine.member);
        if self.scenario.conditions.leases.is_some() {
            // The clock of a new process starts at a random value, so times read by an earlier process mean nothing.
            let before = machine.clock.local(self.now);
            machine.clock.offset = machine.rng.below(FIRST_TIME_MAX);
            machine.clock.since = self.now;
            for leases in self.leases.values_mut() {
                leases.rebased(member, before, machine.clock.local(self.now));
            }
        }
        match process::start(machine, &self.scenario, self.now, forget_vote) {
            Err(NoStart::Damaged(_)) if machine.volume.damaged => {
                self.counts.flips_found += 1;
                self.replace_volume(number);
            }
            Err(NoStart::Damaged(error) | NoStart::Broken(error)) => {
                self.violation(format!("{member} cannot start: {error}"))
            }
            Err(NoStart::DiskFull) => {
                self.counts.disk_full += 1;
                self.later(DOWN, Todo::Start { machine: number });
            }
            Ok(Started { process, found, closed }) => {
                machine.volume.damaged = false;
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
                let every = self.scenario.conditions.checkpoint_every;
                self.process_later(every, number, ProcessTodo::Checkpoint);
                let facts = groups.iter().flat_map(|group| self.facts(number, *group)).collect();
                self.poll(number, facts);
                if self.scenario.has_shards() {
                    self.errands.push(Errand::Started { machine: number, boot });
                }
            }
        }
    }

    /// Kills a process. What was not synced may be lost; callers that wait for it learn that the connection broke.
    pub(crate) fn crash(&mut self, number: usize) {
        self.count_reads(number);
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
        self.leases.values_mut().for_each(|leases| leases.stopped(number));
        self.disconnect_clients(number);
    }

    pub(super) fn restart(&mut self, machine: usize, down_ns: u64) {
        self.crash(machine);
        self.later(down_ns, Todo::Start { machine });
    }

    /// Adds the reads of a process to the counts, at its end or that of the run.
    pub(super) fn count_reads(&mut self, number: usize) {
        let Some(Process { multi_raft, .. }) = &self.machines[number].process else {
            return;
        };
        for view in multi_raft.groups().filter_map(|group| multi_raft.view(group)) {
            self.counts.add_reads(view.raft.lease.counts);
        }
    }

    /// A process that cannot write ends (pitfall P19), and restarts when there is space.
    pub(super) fn full(&mut self, number: usize) {
        self.counts.disk_full += 1;
        self.restart(number, DOWN);
    }

    /// What multi-Raft has to know of a group's state.
    pub(crate) fn facts(&self, number: usize, group: GroupId) -> Vec<Event> {
        let process = self.machines[number].process.as_ref();
        let store = process.and_then(|process| process.groups.get(&group));
        store.map_or_else(Vec::new, |store| apply::facts(group, store).into())
    }

    pub(crate) fn view(&self, number: usize, group: GroupId) -> Option<GroupView> {
        self.machines[number].process.as_ref()?.multi_raft.view(group)
    }

    /// Passes events to multi-Raft, and carries out its effects.
    pub(crate) fn poll(&mut self, number: usize, events: Vec<Event>) {
        let machine = &mut self.machines[number];
        let (member, local) = (machine.member, machine.clock.local(self.now));
        let Some(process) = &mut machine.process else {
            return;
        };
        let mut touched = applied_groups(&events);
        let news = process
            .stall_watch
            .news(self.now, self.scenario.conditions.election_timeout);
        process.multi_raft.set_busy(self.scenario.is_busy(number, self.now));
        let effects = match process.multi_raft.poll(local, news.into_iter().chain(events)) {
            Ok(effects) => effects,
            Err(error) => return self.violation(format!("{member} stops: {error}")),
        };
        self.check_writes(number, &effects);
        effects.iter().for_each(|effect| touch(effect, &mut touched));
        let late = carry_out(effects, &mut Io { world: self, number });
        assert!(late.is_empty(), "invariant: no entry is applied within the turn");
        self.check_replicas(number, touched);
        self.set_timer(number);
    }

    fn set_timer(&mut self, number: usize) {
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
    pub(crate) fn sync(&mut self, number: usize) {
        let early = self.breaks(Sabotage::AckBeforeSync);
        let machine = &mut self.machines[number];
        let member = machine.member;
        let Some(process) = &mut machine.process else {
            return;
        };
        if !process.syncing.is_empty() || process.writes.is_empty() {
            return;
        }
        process.stall_watch.begin_sync(self.now);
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
        let (soonest, latest) = self.scenario.conditions.sync_time;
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
        let lies = self.breaks(Sabotage::LyingDisk);
        let machine = &mut self.machines[number];
        let member = machine.member;
        let Some(process) = &mut machine.process else {
            return;
        };
        if std::mem::take(&mut process.sync_fails) {
            machine.disk.fail_syncs(true);
        }
        if !lies && process.wal.sync().is_err() {
            // Pitfall P19: after a failed sync the state of the disk is unknown, so the process ends.
            self.counts.sync_errors += 1;
            return self.restart(number, DOWN);
        }
        process.stall_watch.end_sync(self.now);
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
    pub(crate) fn make_durable(&mut self, number: usize) {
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
        let wait = machine.rng.below(self.scenario.conditions.checkpoint_time);
        let done = Todo::Checkpointed {
            machine: number,
            boot,
            engine,
            number: machine.volume.copies,
            positions,
        };
        self.later(wait, done);
        let every = self.scenario.conditions.checkpoint_every;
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

    pub(crate) fn ask_multi_raft(
        &mut self,
        number: usize,
        waiter: Waiter,
        event: impl FnOnce(RequestId, Now) -> Event,
    ) {
        let (now, patience) = (self.now, self.scenario.patience);
        let machine = &mut self.machines[number];
        let deadline = Now(machine.clock.local(now).0 + patience);
        let Some(process) = &mut machine.process else { return };
        let event = event(process.request(waiter), deadline);
        self.process_later(0, number, ProcessTodo::Tell(event));
    }

    /// Passes an answer to what waits for it. Every request is answered exactly once.
    pub(super) fn answer(&mut self, number: usize, request: RequestId, said: Said) {
        let machine = &mut self.machines[number];
        let member = machine.member;
        let Some(process) = &mut machine.process else { return };
        self.counts.transfers += u64::from(matches!(said, Said::Host(Ok(Done::Transferred { .. }))));
        match (process.open.remove(&request), said) {
            (None, _) => self.violation(format!("{member} answers {request:?} a second time")),
            (Some(Waiter::Task(promise)), said) => promise.keep(said),
            (Some(Waiter::Client(client)), said) => self.answer_client(client, number, request, said),
            (Some(Waiter::Vigil), Said::Applied(_)) => self.wrote(true),
            (Some(Waiter::Probe { term, leader }), Said::Host(result)) => self.probed(number, (term, leader), result),
            (Some(Waiter::Nobody | Waiter::Vigil | Waiter::Probe { .. }), _) => {}
        }
    }
}
