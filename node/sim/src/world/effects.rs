//! The I/O layer around multi-Raft, simulated: the work of its threads, and how long it takes.

use super::Todo;
use super::World;
use super::clients;
use super::io_layer::Io;
use super::lease_invariants;
use super::machine::{self, GROUP, Job, NoStart, Origin, Waiter};
use crate::history::Outcome;
use crate::mutant::Sabotage;
use crate::process_todo::ProcessTodo;
use crate::testbed::clock::Clock;
use crate::testbed::conditions::MS;
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{Index, LogPosition, MemberId};
use althing_raft::io::{RequestId, Role, View};
use althing_routing::apply::{Batch, cut, facts};
use althing_routing::effects::carry_out;
use althing_routing::lock_queues::LockQueues;
use althing_shard::{Done, Effect, EntryWork, Event, Item, Refusal};
use althing_store::{CommandResult, MemStore};
use std::sync::Arc;

/// Under [`Sabotage::AckBeforeSync`], how much longer a sync takes than in production: long enough for a crash.
const SABOTAGED_SYNC: u64 = 200 * MS;

/// Largest value of a process's clock when it starts.
const FIRST_TIME_MAX: u64 = 20_000 * MS;

impl World {
    /// Starts a machine's process from its disks.
    pub(super) fn start(&mut self, number: usize) {
        let forget_vote = self.breaks(Sabotage::ForgetVote);
        let machine = &mut self.machines[number];
        if machine.process.is_some() || machine.volume.gone {
            return;
        }
        machine.boot += 1;
        let (boot, member) = (machine.boot, machine.member);
        if self.conditions.leases.is_some() {
            // The clock of a new process starts at a random value, so times read by an earlier process mean nothing.
            let before = machine.clock.local(self.now);
            machine.clock.offset = machine.rng.below(FIRST_TIME_MAX);
            machine.clock.since = self.now;
            self.leases.rebased(member, before, machine.clock.local(self.now));
        }
        match machine::start(machine, &self.conditions, self.now, forget_vote) {
            Err(NoStart::Damaged(_)) if machine.volume.damaged => self.replace_damaged(number),
            Err(NoStart::Damaged(error) | NoStart::Broken(error)) => {
                self.invariants.violation(format!("{member} cannot start: {error}"));
            }
            Err(NoStart::DiskFull) => {
                self.counts.disk_full += 1;
                self.later(500 * MS, Todo::Start { machine: number });
            }
            Ok(found) => {
                machine.volume.damaged = false;
                self.invariants
                    .booted(member, found.hard_state, found.log_start, &found.entries);
                let facts = facts(GROUP, &found.process.mvcc);
                machine.process = Some(found.process);
                let last = found.entries.last().map_or(found.log_start.index, |entry| entry.index);
                self.trace.note(self.now, number as u64, "start", &[boot, last.0], || {
                    format!("{member} boot {boot}, log {}..={last}", found.log_start.index.next())
                });
                self.process_later(self.conditions.checkpoint_every, number, ProcessTodo::Checkpoint);
                self.poll(number, facts.into());
            }
        }
    }

    /// Kills a process. What was not synced may be lost; its clients never get an answer.
    pub(super) fn crash(&mut self, number: usize) {
        let machine = &mut self.machines[number];
        let Some(process) = machine.process.take() else {
            return;
        };
        self.counts.crashes += 1;
        if let Some(view) = process.multi_raft.view(GROUP) {
            self.counts.add_reads(view.raft.lease.counts);
        }
        self.leases.stopped(number);
        let boot = machine.boot;
        self.trace.note(self.now, number as u64, "crash", &[boot], String::new);
        // The engine keeps at least its last checkpoint, and at most everything.
        if machine.rng.chance(500) {
            machine.checkpoint = process.store.fork();
            machine.volume.checkpoint_at = process.mvcc.applied().position.index;
        }
        drop(process);
        machine.disk.crash();
        for client in 0..self.clients.all.len() {
            let lost = self.clients.all[client]
                .current
                .as_ref()
                .is_some_and(|current| (current.machine, current.boot) == (number, boot));
            if lost {
                self.client_ends(
                    client,
                    Outcome::Unknown {
                        error: "the connection broke".to_owned(),
                    },
                );
            }
        }
    }

    /// Passes events to multi-Raft, and carries out its effects.
    pub(super) fn poll(&mut self, number: usize, events: Vec<Event>) {
        let machine = &mut self.machines[number];
        let (member, local) = (machine.member, machine.clock.local(self.now));
        let Some(process) = &mut machine.process else {
            return;
        };
        let news = process.stall_watch.news(self.now, self.conditions.election_timeout);
        let effects = match process.multi_raft.poll(local, news.into_iter().chain(events)) {
            Ok(effects) => effects,
            Err(error) => return self.invariants.violation(format!("{member} stops: {error}")),
        };
        // The invariant checks hear of writes first: messages of this turn may only promise what was durable before it,
        // and the log with which a new leader begins must be known.
        let view = process.multi_raft.view(GROUP).map(|view| view.raft);
        let asleep = view.as_ref().filter(|view| view.hibernates);
        if !std::mem::replace(&mut process.asleep, asleep.is_some()) {
            asleep
                .into_iter()
                .for_each(|view| self.invariants.falls_asleep(member, view));
        }
        for effect in &effects {
            if let Effect::Write { writes, .. } = effect {
                writes.iter().for_each(|write| self.invariants.wrote(member, write));
                if let Some(View { soft, commit, .. }) = &view
                    && soft.role == Role::Leader
                {
                    self.invariants.leader_commits(member, soft.term, *commit);
                    writes
                        .iter()
                        .for_each(|write| self.invariants.changes(member, soft, write));
                }
            }
        }
        let late = carry_out(effects, &mut Io { world: self, number });
        assert!(late.is_empty(), "invariant: no entry is applied within the turn");
        self.after_turn(number);
    }

    /// Checks the lease invariants by true time.
    fn watch_leases(&mut self, number: usize, view: View) {
        let clocks: Vec<Clock> = self.machines.iter().map(|machine| machine.clock).collect();
        let (member, now) = (self.machines[number].member, self.now);
        let seen = (view.lease, view.soft, view.commit);
        let local = |machine: usize| lease_invariants::shown(&clocks, machine, now);
        let broken = self.leases.turn(number, member, seen, &local);
        broken.into_iter().for_each(|text| self.lease_broken(text));
    }

    /// Counts a broken lease promise if clocks drift beyond their bound, where it is expected; otherwise it is a
    /// violation.
    pub(super) fn lease_broken(&mut self, text: String) {
        if self.wild {
            self.counts.wild += 1;
        } else {
            self.invariants.violation(text);
        }
    }

    fn after_turn(&mut self, number: usize) {
        let machine = &mut self.machines[number];
        let Some(process) = &mut machine.process else {
            return;
        };
        if let Some(view) = process.multi_raft.view(GROUP) {
            self.invariants.commits(machine.member, view.raft.commit);
            let soft = &view.raft.soft;
            let follows = matches!(soft.role, Role::Learner | Role::Follower);
            let lags = follows && view.raft.apply_backlog_bytes > self.conditions.apply_backlog_bytes_max();
            let now = (view.applied.index, view.raft.last.index);
            let before = std::mem::replace(&mut process.lagged, lags.then_some(now));
            if let Some((applied, last)) = before.filter(|_| lags)
                && applied == now.0
                && last < now.1
            {
                self.invariants.violation(format!(
                    "{} takes entries up to {}, and its state machine has {} bytes waiting",
                    machine.member, now.1, view.raft.apply_backlog_bytes
                ));
            }
            self.invariants.holds(machine.member, &soft.config, view.applied.index);
            if soft.role == Role::Leader {
                self.invariants
                    .leader_commits(machine.member, soft.term, view.raft.commit);
            }
        }
        let view = process.multi_raft.view(GROUP).map(|view| view.raft);
        if let Some(view) = view.filter(|_| self.conditions.leases.is_some()) {
            self.watch_leases(number, view);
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

    /// A process that cannot write ends (pitfall P19), and restarts when there is space.
    pub(super) fn full(&mut self, number: usize) {
        self.counts.disk_full += 1;
        self.crash(number);
        self.later(500 * MS, Todo::Start { machine: number });
    }

    /// The log's thread appends all waiting writes, and syncs once.
    pub(super) fn sync(&mut self, number: usize) {
        let early = self.breaks(Sabotage::AckBeforeSync);
        let machine = &mut self.machines[number];
        let Some(process) = &mut machine.process else {
            return;
        };
        if !process.syncing.is_empty() || process.writes.is_empty() {
            return;
        }
        process.syncing = process.writes.drain(..).collect();
        for (_, writes) in &process.syncing {
            if let Err(error) = process.wal.append(writes) {
                if error.is_no_space() {
                    return self.full(number);
                }
                return self
                    .invariants
                    .violation(format!("{} cannot append to its log: {error}", machine.member));
            }
        }
        let mut wait = machine
            .rng
            .between(self.conditions.sync_time.0, self.conditions.sync_time.1);
        let (slow_until, slow) = machine.slow;
        if slow_until > self.now {
            self.counts.slow_syncs += 1;
            wait = slow;
        }
        if early {
            let token = process.syncing.last().expect("invariant: there are writes").0;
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
            self.crash(number);
            return self.later(500 * MS, Todo::Start { machine: number });
        }
        let synced = std::mem::take(&mut process.syncing);
        let mut last = None;
        for (token, writes) in synced {
            writes.iter().for_each(|write| self.invariants.synced(member, write));
            last = Some(token);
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

    /// The state machine's thread takes its next job.
    pub(super) fn work(&mut self, number: usize) {
        let machine = &mut self.machines[number];
        let Some(process) = &mut machine.process else {
            return;
        };
        if process.working || process.jobs.is_empty() {
            return;
        }
        process.working = true;
        let applies = matches!(process.jobs.front(), Some(Job::Apply(_)));
        process.stall_watch.begin(self.now, applies);
        let mut wait = machine
            .rng
            .between(self.conditions.apply_time.0, self.conditions.apply_time.1);
        if matches!(process.jobs.front(), Some(Job::Install(_))) {
            wait += self.conditions.snapshot_time.1 / 4;
        }
        let (slow_until, slow) = machine.slow_store;
        if slow_until > self.now {
            wait = wait.max(slow);
        }
        self.process_later(wait, number, ProcessTodo::Worked);
    }

    pub(super) fn worked(&mut self, number: usize) {
        let Some(process) = &mut self.machines[number].process else {
            return;
        };
        process.working = false;
        process.stall_watch.end();
        let events = match process.jobs.pop_front() {
            None => Vec::new(),
            Some(Job::Apply(items)) => cut(items)
                .into_iter()
                .flat_map(|items| self.apply(number, items))
                .collect(),
            Some(Job::Install(meta)) => self.install(number, meta),
        };
        let installed = matches!(events.first(), Some(Event::Installed { .. }));
        if !events.is_empty() {
            self.poll(number, events);
        }
        if installed && let Some(down) = self.machines[number].dies_at_install.take() {
            // The state machine has installed the snapshot, and the log does not know it yet (pitfall P15).
            self.counts.install_crashes += 1;
            self.crash(number);
            return self.later(down, Todo::Start { machine: number });
        }
        self.work(number);
    }

    fn apply(&mut self, number: usize, mut items: Vec<Item>) -> Vec<Event> {
        let machine = &self.machines[number];
        let member = machine.member;
        let Some(process) = &machine.process else {
            return Vec::new();
        };
        let mvcc = Arc::clone(&process.mvcc);
        let skips = self.breaks(Sabotage::SkipCommand) && number == 0;
        for item in &mut items {
            if skips && matches!(item.work, EntryWork::Command { .. }) && item.position.index.0 % 20 == 0 {
                item.work = EntryWork::Noop;
            }
        }
        for item in &items {
            match &item.work {
                EntryWork::Noop | EntryWork::Command { .. } => {}
                EntryWork::Reads { .. } => self.counts.read_changes += 1,
                EntryWork::Configure { state, .. } => {
                    self.counts.config_changes += 1;
                    self.counts.joint_changes += u64::from(state.is_joint());
                }
            }
        }
        let indexes: Vec<Index> = items.iter().map(|item| item.position.index).collect();
        let batch = match Batch::new(mvcc.applied(), items) {
            Ok(batch) => batch,
            Err(error) => {
                self.invariants
                    .violation(format!("{member} cannot read its log: {error}"));
                return Vec::new();
            }
        };
        let last = batch.meta.position;
        let applied = batch.apply(&mvcc, |_| None);
        let results = match applied.and_then(|applied| mvcc.write_out().map(|()| applied.results)) {
            Ok(results) => results,
            Err(error) => {
                self.invariants
                    .violation(format!("{member} cannot apply up to entry {}: {error}", last.index));
                return Vec::new();
            }
        };
        self.trace
            .note(self.now, number as u64, "applied", &[last.index.0, last.term.0], || {
                format!("{} of term {}", last.index, last.term)
            });
        for ((index, waiter), result) in indexes.into_iter().zip(&batch.waiters).zip(results) {
            self.invariants.answered(member, index, result.as_ref());
            if let (Some(request), Some(result)) = (waiter, result) {
                self.answer(number, *request, &result);
            }
        }
        let mut events = Vec::new();
        // No request waits for locks here.
        batch.announce(GROUP, &mvcc, &LockQueues::default(), |event| events.push(event));
        events
    }

    fn install(&mut self, number: usize, meta: SnapshotMeta) -> Vec<Event> {
        let machine = &mut self.machines[number];
        let member = machine.member;
        let Some(process) = &mut machine.process else {
            return Vec::new();
        };
        let mvcc = Arc::clone(&process.mvcc);
        let installed = process.imports.install(GROUP, &meta, |import| mvcc.install(import));
        let installed = installed
            .ok_or_else(|| "no received snapshot is waiting".to_owned())
            .and_then(|installed| installed.map_err(|error| error.to_string()));
        let origin = process.received_from.take();
        let again = origin.is_some() && process.installed_from == origin;
        process.installed_from = origin.or(process.installed_from);
        match installed {
            Ok(found) if found == meta => {
                // An installation is durable by the store's contract.
                machine.checkpoint = process.store.fork();
                machine.volume.checkpoint_at = meta.position.index;
                self.counts.installs += 1;
                if again {
                    self.second_snapshot(member, origin);
                }
                self.trace
                    .note(self.now, number as u64, "installed", &[meta.position.index.0], || {
                        format!("{:?}", meta.position)
                    });
                let mut events = vec![Event::Installed { group: GROUP, meta }];
                events.extend(facts(GROUP, &mvcc));
                events
            }
            Ok(found) => {
                self.invariants
                    .violation(format!("{member} installed {found:?} instead of {meta:?}"));
                Vec::new()
            }
            Err(error) => {
                self.invariants
                    .violation(format!("{member} cannot install a snapshot: {error}"));
                Vec::new()
            }
        }
    }

    /// Checks a second snapshot that one leader sent to a running member. The first one is enough, unless the leader's
    /// log had no room for the entries after it.
    fn second_snapshot(&mut self, member: MemberId, origin: Option<Origin>) {
        let leader = origin.map(|origin| &self.machines[origin.machine]);
        let process = leader.and_then(|leader| leader.process.as_ref());
        if process.is_some_and(|process| process.wal.stats().let_go == 0) {
            self.invariants.violation(format!(
                "{member} needs a second snapshot: the log was truncated beyond the first one while it travelled"
            ));
        }
    }

    pub(super) fn checkpoint(&mut self, number: usize) {
        let machine = &mut self.machines[number];
        let (boot, member) = (machine.boot, machine.member);
        self.process_later(self.conditions.checkpoint_every, number, ProcessTodo::Checkpoint);
        let machine = &mut self.machines[number];
        let Some(process) = machine.process.as_mut() else {
            return;
        };
        match process.mvcc.checkpoint() {
            Ok(meta) => {
                let store = process.store.fork();
                let wait = machine.rng.below(self.conditions.checkpoint_time);
                self.later(
                    wait,
                    Todo::Checkpointed {
                        machine: number,
                        boot,
                        store,
                        position: meta.position,
                    },
                );
            }
            Err(error) => self
                .invariants
                .violation(format!("{member} cannot checkpoint: {error}")),
        }
    }

    /// Ends a checkpoint. The state machine has applied more meanwhile, and may even have installed a snapshot.
    pub(super) fn checkpointed(&mut self, number: usize, store: MemStore, position: LogPosition) {
        let machine = &mut self.machines[number];
        if position.index >= machine.volume.checkpoint_at {
            machine.checkpoint = store;
            machine.volume.checkpoint_at = position.index;
            self.poll(number, vec![Event::Checkpointed { group: GROUP, position }]);
        }
    }

    /// Passes the state machine's answer to the waiting client.
    fn answer(&mut self, number: usize, request: RequestId, result: &CommandResult) {
        match self.close(number, request) {
            Some(Waiter::Client(client)) => {
                self.client_ends_at(client, number, request, clients::command_outcome(result));
            }
            Some(Waiter::Vigil) => self.wrote(true),
            Some(Waiter::Nobody | Waiter::Probe { .. }) | None => {}
        }
    }

    /// Passes multi-Raft's answer to the request's sender.
    pub(super) fn complete(&mut self, number: usize, request: RequestId, result: Result<Done, Refusal>) {
        if let Ok(Done::Transferred { .. }) = result {
            self.counts.transfers += 1;
        }
        let client = match self.close(number, request) {
            Some(Waiter::Client(client)) => client,
            Some(Waiter::Probe { term, leader }) => return self.probed(number, (term, leader), result),
            Some(Waiter::Nobody | Waiter::Vigil) | None => return,
        };
        let Some(current) = self.clients.all[client].current.clone() else {
            return;
        };
        match result {
            Ok(Done::Read { index }) => {
                let boot = self.machines[number].boot;
                let waits = (current.machine, current.boot, current.request) == (number, boot, request);
                // Raft thesis, section 6.4. The first entry of a new leader counts too, although no client sees it. A
                // read under a lease owes only the writes to its key.
                if waits && self.conditions.leases.is_none() && index < current.committed {
                    self.invariants.violation(format!(
                        "{} serves a read at entry {index}, which began after entry {} was committed",
                        self.machines[number].member, current.committed
                    ));
                }
                let (soonest, latest) = self.conditions.leases.map_or((0, 0), |leases| leases.serve_time);
                if waits && latest == 0 {
                    self.read(client, number);
                } else if waits {
                    // Another thread reads the state, and may be late.
                    let wait = self.machines[number].rng.between(soonest, latest);
                    self.later(
                        wait,
                        Todo::Serve {
                            machine: number,
                            boot,
                            client,
                            request,
                        },
                    );
                }
            }
            Ok(done @ (Done::Configured { .. } | Done::ReadsSet { .. } | Done::Transferred { .. })) => self
                .invariants
                .violation(format!("a client's request is answered with {done:?}")),
            Err(refusal) => {
                self.client_ends_at(client, number, request, clients::refusal_outcome(&current.op, refusal));
            }
        }
    }

    /// Every request is answered exactly once.
    fn close(&mut self, number: usize, request: RequestId) -> Option<Waiter> {
        let machine = &mut self.machines[number];
        let waiter = machine.process.as_mut()?.open.remove(&request);
        if waiter.is_none() {
            self.invariants
                .violation(format!("{} answers {request:?} a second time", machine.member));
        }
        waiter
    }

    /// Ends a client's operation, unless the client has gone on to another one.
    fn client_ends_at(&mut self, client: usize, number: usize, request: RequestId, outcome: Outcome) {
        let boot = self.machines[number].boot;
        let waits = self.clients.all[client]
            .current
            .as_ref()
            .is_some_and(|current| (current.machine, current.boot, current.request) == (number, boot, request));
        if waits {
            self.client_ends(client, outcome);
        }
    }
}
