//! The state machines' thread: it runs one job after another, and each takes a while.

use super::World;
use super::links::Origin;
use super::process::{Job, Said, Store};
use super::todo::ProcessTodo;
use super::turn::DOWN;
use crate::mutant::Sabotage;
use crate::shards::checker;
use crate::shards::checker::Keys;
use crate::shards::errand::Errand;
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::replicas::apply::{Applied, Batch, SplitOff, cut};
use althing_routing::replicas::recover::clear;
use althing_shard::{EntryWork, Event, Item};
use althing_store::ops::{Command, Decision, OpResult, ShardCommand, ShardResult};
use althing_store::{ApplyItem, CommandResult, StoreError, codec};
use std::sync::Arc;

/// Chance that a job leaves a copy of the engine to which a crash may return.
const TORN_PER_MILLE: u64 = 100;

/// In a cluster of more machines, only splits and merges cause a look at the owners of all keys.
const OWNERS_CHECKED_OFTEN_MAX: usize = 16;

/// Under [`Sabotage::SkipCommand`], one entry in so many is skipped.
const SKIP_EVERY: u64 = 20;

impl World {
    /// The state machines' thread takes the next job.
    pub(crate) fn work(&mut self, number: usize) {
        let machine = &mut self.machines[number];
        let Some(process) = &mut machine.process else {
            return;
        };
        if process.working || process.jobs.is_empty() {
            return;
        }
        process.working = true;
        let applies = matches!(process.jobs.front(), Some(Job::Apply(..)));
        process.stall_watch.begin(self.now, applies);
        let (soonest, latest) = self.scenario.conditions.apply_time;
        let mut wait = machine.rng.between(soonest, latest);
        if matches!(process.jobs.front(), Some(Job::Install(..))) {
            wait += self.scenario.conditions.snapshot_time.1 / 4;
        }
        let (slow_until, slow) = machine.slow_store;
        if slow_until > self.now {
            wait = wait.max(slow);
        }
        self.process_later(wait, number, ProcessTodo::Worked);
    }

    pub(super) fn worked(&mut self, number: usize) {
        let machine = &mut self.machines[number];
        let torn = self.tears_state && machine.rng.chance(TORN_PER_MILLE);
        let Some(process) = &mut machine.process else {
            return;
        };
        process.working = false;
        process.stall_watch.end();
        if torn {
            machine.volume.copies += 1;
            process.torn = Some((machine.volume.copies, process.engine.fork()));
        }
        match process.jobs.pop_front() {
            None => {}
            Some(Job::Apply(group, items)) => self.apply_all(number, group, items),
            Some(Job::Install(group, meta)) => self.install(number, group, meta),
            Some(Job::Retire(group, promise)) => {
                let store = process.groups.remove(&group);
                process.imports.remove(group);
                process.locks.forget(group);
                process.feeds.applied(group);
                let cleared = store.map(|store| clear(&store));
                match cleared {
                    None | Some(Ok(())) => promise.keep(()),
                    Some(Err(error)) => {
                        self.violation(format!("the state of group {group} cannot be cleared: {error}"))
                    }
                }
            }
        }
        self.work(number);
    }

    fn apply_all(&mut self, number: usize, group: GroupId, mut items: Vec<Item>) {
        if self.breaks(Sabotage::SkipCommand) && number == 0 {
            for item in items
                .iter_mut()
                .filter(|item| item.position.index.0.is_multiple_of(SKIP_EVERY))
            {
                if matches!(item.work, EntryWork::Command { .. }) {
                    item.work = EntryWork::Noop;
                }
            }
        }
        // The checker must read each write before a later seal or compaction hides it, and the keys before and after a
        // transaction is finished. So each of these has a batch of its own.
        let apart = |item: &Item| match &item.work {
            EntryWork::Command { command, .. } => matches!(
                codec::decode_command(command.clone()),
                Ok(Command::Shard(ShardCommand::Seal { .. } | ShardCommand::Finish { .. }) | Command::Compact(_))
            ),
            EntryWork::Noop | EntryWork::Reads { .. } | EntryWork::Configure { .. } => false,
        };
        for items in cut(items) {
            for items in items.chunk_by(|last, item| !apart(last) && !apart(item)) {
                match self.apply(number, group, items) {
                    Ok(events) => self.poll(number, events),
                    Err(error) => {
                        let member = self.machines[number].member;
                        let text = format!("{member} cannot apply entries of group {group}: {error}");
                        return self.violation(text);
                    }
                }
            }
        }
    }

    fn apply(&mut self, number: usize, group: GroupId, items: &[Item]) -> Result<Vec<Event>, StoreError> {
        let machine = &self.machines[number];
        let (member, boot) = (machine.member, machine.boot);
        let Some(process) = &machine.process else {
            // It ended because of an earlier batch.
            return Ok(Vec::new());
        };
        let (locks, feeds) = (Arc::clone(&process.locks), Arc::clone(&process.feeds));
        let store = process.groups.get(&group);
        let store = Arc::clone(store.expect("invariant: a group that has entries has a state machine"));
        let batch = match Batch::new(store.applied(), items.to_vec()) {
            Ok(batch) => batch,
            Err(error) => {
                self.violation(format!("{member} cannot read the log of group {group}: {error}"));
                return Ok(Vec::new());
            }
        };
        let before = match &batch.items[..] {
            [
                ApplyItem::Command {
                    command: Command::Shard(ShardCommand::Finish { .. }),
                    ..
                },
            ] => checker::keys_of(&store, None),
            _ => None,
        };
        let Applied { results, split_off } = batch.apply(&store, |other| process.groups.get(&other).cloned())?;
        store.write_out()?;
        let _ = store.compact_step_with(althing_store::IndexSaving::Often, althing_store::StepLength::Short)?;
        let position = batch.meta.position;
        self.trace.note(
            self.now,
            number as u64,
            "applied",
            &[group.0, position.index.0, position.term.0],
            || {
                format!(
                    "group {group}: {} of term {}: {:?}",
                    position.index, position.term, batch.items
                )
            },
        );
        let born = split_off.as_ref().map(SplitOff::store);
        let stores: Vec<&Store> = std::iter::once(&*store).chain(born).collect();
        let mut reshapes = false;
        for (((item, work), waiter), result) in items.iter().zip(&batch.items).zip(&batch.waiters).zip(results) {
            self.counts.read_changes += u64::from(matches!(item.work, EntryWork::Reads { .. }));
            if let EntryWork::Configure { state, .. } = &item.work {
                self.counts.config_changes += 1;
                self.counts.joint_changes += u64::from(state.is_joint());
            }
            self.invariants(group)
                .answered(member, item.position.index, result.as_ref());
            let Some(result) = result else { continue };
            reshapes |= matches!(&result.result, Ok(OpResult::Shard(_)))
                && (self.machines.len() <= OWNERS_CHECKED_OFTEN_MAX || work.ends_batch());
            self.judge_result(group, &stores, work, &result, before.as_ref());
            if let Some(request) = waiter {
                self.recovered_commits += u64::from(finds_commit(work, &result));
                self.answer(number, *request, Said::Applied(result));
            }
        }
        if let Some(split_off) = split_off {
            self.counts.births += 1;
            let Some(process) = &mut self.machines[number].process else {
                return Ok(Vec::new());
            };
            match split_off.admit(|child| process.groups.contains_key(&child)) {
                Ok((child, born)) => {
                    process.groups.insert(child, born);
                    self.errands.push(Errand::SplitOff {
                        machine: number,
                        boot,
                        parent: group,
                        child,
                    });
                }
                Err(_) => {
                    // An empty replica is in the way. As in production, the process ends, and its next start clears one
                    // of the two.
                    self.restart(number, DOWN);
                    return Ok(Vec::new());
                }
            }
        }
        let mut events = Vec::new();
        batch.announce(group, &store, &locks, |event| events.push(event));
        if number.is_multiple_of(2) && batch.is_quick() {
            // As the event loop of a member does.
            feeds.publish_applied(group, &store);
        } else {
            batch.changed(group).into_iter().for_each(|group| feeds.applied(group));
        }
        if reshapes {
            self.look_at_shard_ranges();
        }
        Ok(events)
    }

    /// `before`: the group's keys before the item, if it was alone in its batch.
    fn judge_result(
        &mut self,
        group: GroupId,
        stores: &[&Store],
        item: &ApplyItem,
        result: &CommandResult,
        before: Option<&Keys>,
    ) {
        let now = self.moment();
        if let Some(text) = self.checker.batch_applied(group, stores[0], item, result, now) {
            self.violation(text);
        }
        if group != GroupId::META
            && let Some(revision) = checker::written(item, result)
            && let Some(text) = self.checker.applied(group, stores, revision, before, now)
        {
            self.violation(text);
        }
    }

    /// Checks a second snapshot that one leader sent to a running member. The first one is enough, unless the leader's
    /// log had no room for the entries after it.
    fn second_snapshot(&mut self, member: MemberId, origin: Option<Origin>) {
        let leader = origin.map(|origin| &self.machines[origin.machine]);
        let process = leader.and_then(|leader| leader.process.as_ref());
        if process.is_some_and(|process| process.wal.stats().let_go == 0) {
            self.violation(format!(
                "{member} needs a second snapshot: the log was truncated beyond the first one while it travelled"
            ));
        }
    }

    fn install(&mut self, number: usize, group: GroupId, meta: SnapshotMeta) {
        let machine = &mut self.machines[number];
        let member = machine.member;
        let Some(process) = &mut machine.process else { return };
        let store = process.groups.get(&group);
        let installed = store.and_then(|store| {
            let install = |import| store.install(import);
            process.imports.install(group, &meta, install)
        });
        let installed = installed
            .ok_or_else(|| "no received snapshot is waiting".to_owned())
            .and_then(|installed| installed.map_err(|error| error.to_string()));
        match installed {
            Ok(found) if found == meta => {
                process.feeds.applied(group);
                self.counts.installs += 1;
                let origin = process.received_from.remove(&group).flatten();
                // A shard's log is also truncated for splits, merges and removals, whoever needs it.
                if group == GroupId::META
                    && origin.is_some()
                    && std::mem::replace(&mut process.installed_from, origin) == origin
                {
                    self.second_snapshot(member, origin);
                }
                // An installation is durable by the store's contract.
                self.make_durable(number);
                self.trace.note(
                    self.now,
                    number as u64,
                    "installed",
                    &[group.0, meta.position.index.0],
                    || format!("group {group}: {:?}", meta.position),
                );
                if let Some(down) = self.machines[number].dies_at_install.take() {
                    // The log does not know of the snapshot yet (pitfall P15).
                    self.counts.install_crashes += 1;
                    return self.restart(number, down);
                }
                let mut events = vec![Event::Installed { group, meta }];
                events.extend(self.facts(number, group));
                self.poll(number, events);
            }
            Ok(found) => self.violation(format!("{member} installed {found:?} instead of {meta:?}")),
            Err(error) => self.violation(format!("{member} cannot install a snapshot of group {group}: {error}")),
        }
    }
}

/// Whether a recovery proposed to abort a transaction, and learns that it has committed.
fn finds_commit(item: &ApplyItem, result: &CommandResult) -> bool {
    let ApplyItem::Command {
        command: Command::Shard(ShardCommand::Decide {
            decision: Decision::Abort,
            ..
        }),
        ..
    } = item
    else {
        return false;
    };
    matches!(&result.result, Ok(OpResult::Shard(ShardResult::Decided(decision))) if *decision != Decision::Abort)
}
