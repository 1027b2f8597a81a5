//! The apply thread. It applies the entries that event loops do not apply themselves, or gives them to its pool. It also writes
//! applied rows to sled, installs snapshots, deletes compacted revisions, and saves the key indexes.

use crate::replica::active_groups::{ActiveGroups, GroupSize};
use crate::replica::apply::Applier;
use crate::replica::apply_pool::{ApplyPool, BatchCost};
use crate::replica::backlog::{Backlog, Ready};
use crate::replica::message::{ApplyJob, SnapshotJob};
use crate::replica::sweep_pace::{self, History};
use crate::runtime::die;
use crate::storage::disk_space::{DiskSpace, RETRY_INTERVAL};
use crate::storage::groups::{SnapshotImports, Store};
use althing_raft::ids::GroupId;
use althing_routing::limits::tenants::Share;
use althing_routing::limits::tenants::SharedSpace;
use althing_shard::Event;
use althing_store::{IndexSaving, StepLength, Sweep};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};

/// How long applied rows may wait for more before the engine gets them, in one batch for all groups. What a crash loses is in the
/// log. Each batch is synced, and wakes all threads of sled's pool, seven at least.
const WRITE_OUT_DELAY: Duration = Duration::from_secs(1);
/// Applied bytes of all groups that end the delay.
const PENDING_BYTES_MAX: u64 = 8 * althing_store::BATCH_BYTES as u64;
/// The keyspaces' shares of the key index are checked whenever it has grown or shrunk by this part of its budget.
const INDEX_STEP_PARTS: u64 = 256;
/// While clients write, how often the groups are searched for history to delete.
const SWEEP_SEARCH_INTERVAL: Duration = Duration::from_millis(50);
/// With several keyspaces, time after which the thread looks for new entries, although some still wait. Those of a keyspace that writes
/// little then wait for so long at most, and for one batch.
const TURN: Duration = Duration::from_millis(5);
/// Bytes that a disk which answers takes within moments.
const SMALL_BYTES: usize = 1 << 20;
/// How long to wait before sweeping again while a snapshot is exported.
const SWEEP_PAUSE: Duration = Duration::from_secs(1);
/// Most time that a keyspace is charged for a batch in the pool, during which it kept no other one from this thread.
const POOLED_CHARGE_MAX: Duration = TURN;

/// How often an entry is tried that waits for a repair, and how soon one whose retry is ordered.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// A job returns who pays for it, and how much.
type BatchPool = ApplyPool<(Share, Duration)>;

/// The thread's state.
pub(crate) struct ApplyThread {
    /// Where the work comes from, and what is shared with the event loop.
    pub(crate) applier: Arc<Applier>,
    /// Wakes the checkpointer; its queue holds one.
    pub(crate) checkpointer: SyncSender<()>,
    /// What the volume still takes.
    pub(crate) disk_space: DiskSpace,
    /// Snapshots on their way in.
    pub(crate) imports: Arc<SnapshotImports>,
    /// Small batches that the pool may apply at a time.
    pub(crate) spare_cpus: usize,
}

/// One round of the thread's loop.
#[derive(Clone, Copy)]
struct Turn {
    began: Instant,
    /// It had nothing to apply.
    idle: bool,
    /// Entries were applied a moment ago, here or by the event loop.
    clients_write: bool,
}

impl ApplyThread {
    /// Runs until the mailbox is closed and empty.
    pub(crate) fn run(self) {
        let mut leaving = Vec::new();
        let mut sweep_at = Some(self.applier.clock.instant());
        let mut write_at: Option<Instant> = None;
        let mut retry_at: Option<Instant> = None;
        let mut applied_at: Option<Instant> = None;
        let mut backlog = Backlog::default();
        let mailbox = Arc::clone(&self.applier.mailbox);
        let mut pool = ApplyPool::new(self.spare_cpus, move || mailbox.push(ApplyJob::Behind));
        // Groups that were in the pool when a sweep was due.
        let mut unswept = BTreeSet::new();
        let mut active = ActiveGroups::default();
        self.take_changes(&mut active);
        let mut shared_bytes = self.share_indexes(&active);
        loop {
            let mailbox = &self.applier.mailbox;
            let jobs = if backlog.is_empty() {
                mailbox.take(sweep_at.into_iter().chain(write_at).chain(retry_at).min())
            } else {
                mailbox.take_now()
            };
            let jobs = match jobs {
                Some(jobs) => jobs,
                None if backlog.is_empty() => return,
                // Nothing comes any more, and what is there is still applied.
                None => Vec::new(),
            };
            let (idle, began) = (jobs.is_empty() && backlog.is_empty(), self.applier.clock.instant());
            let shares = self.applier.tenants.shares();
            for job in jobs {
                match job {
                    ApplyJob::Items {
                        group,
                        items,
                        committed,
                    } => {
                        backlog.add(group, shares.of(group), items, committed);
                    }
                    ApplyJob::Behind => {}
                    ApplyJob::Snapshot(job) => {
                        // Snapshots must not overtake entries.
                        let (SnapshotJob::Install { group, .. } | SnapshotJob::Discard { group, .. }) = &job;
                        if !self.apply_all_of(*group, &mut backlog, &mut pool) {
                            return;
                        }
                        let group = *group;
                        self.snapshot_job(job);
                        self.applier.groups.note_change(group);
                    }
                    ApplyJob::Retire { group, reply } => {
                        // What the event loop handed over before it let go.
                        if !self.apply_all_of(group, &mut backlog, &mut pool) {
                            return;
                        }
                        leaving.extend(self.retire(group));
                        // The caller may be gone with its node.
                        let _ = reply.send(());
                    }
                }
            }
            let until = (!shares.are_one()).then(|| began + TURN);
            if !self.apply(&mut backlog, &mut pool, until) {
                return;
            }
            // Their next batches begin in the next turn, so that this one can write and sweep them.
            let (mut idle, mut owes_sweep) = (idle, false);
            while let Some((group, (share, took))) = pool.next_ended(false) {
                backlog.took(share, took);
                backlog.resume(group);
                idle = false;
                owes_sweep |= unswept.remove(&group);
            }
            retry_at = self.retry_suspended(retry_at, &mut backlog);
            let has_changes = self.take_changes(&mut active);
            write_at = self.write_out(write_at, &mut active, &pool);
            if self.applier.checkpoint_due() {
                // If it is busy it will see what is new by itself.
                let _ = self.checkpointer.try_send(());
            }
            applied_at = if idle && !has_changes { applied_at } else { Some(began) };
            let turn = Turn {
                began,
                idle,
                clients_write: sweep_pace::clients_write(applied_at.map(|at| began.duration_since(at))),
            };
            if sweep_at.is_none_or(|due| due <= self.applier.clock.instant()) {
                unswept.extend(pool.running());
            }
            sweep_at = self.sweep(turn, sweep_at.filter(|_| !owes_sweep), &mut leaving, &mut active, &pool);
            let (limit, bytes) = (&self.applier.memory_limit, active.indexes.sum());
            limit.set_indexes(bytes);
            if write_at.is_none() || bytes.abs_diff(shared_bytes) >= limit.index_budget() / INDEX_STEP_PARTS {
                shared_bytes = self.share_indexes(&active);
            }
        }
    }

    /// Gives suspended groups the tries that are due. Says when to come again.
    fn retry_suspended(&self, due: Option<Instant>, backlog: &mut Backlog) -> Option<Instant> {
        let (suspensions, now) = (&self.applier.groups.suspensions, self.applier.clock.instant());
        if due.is_some_and(|due| due > now) {
            return due;
        }
        for group in due.map(|_| suspensions.due_retries()).unwrap_or_default() {
            // Otherwise its batch in the pool would overtake them.
            if !backlog.is_paused(group) {
                backlog.add_first(
                    group,
                    self.applier.tenants.shares().of(group),
                    self.applier.unpark(group),
                    now,
                );
            }
        }
        suspensions.has_any().then(|| now + RETRY_PAUSE)
    }

    /// Measures the groups that have changed; `false` if none has.
    fn take_changes(&self, active: &mut ActiveGroups) -> bool {
        let changed = self.applier.groups.take_changed();
        for group in &changed {
            let groups = &self.applier.groups;
            let store = groups.get(*group).inspect(|store| groups.measure(*group, store));
            let size = store.map(|store| GroupSize {
                unwritten_bytes: store.pending_bytes() as u64,
                has_full_batch: store.has_full_batch(),
                index_bytes: store.limited_index_bytes(),
            });
            active.changed(*group, size);
        }
        !changed.is_empty()
    }

    /// Has the memory divided anew among keyspaces and responses. Returns the bytes of all key indexes.
    fn share_indexes(&self, active: &ActiveGroups) -> u64 {
        let (limit, tenants) = (&self.applier.memory_limit, &self.applier.tenants);
        tenants.set_used(
            SharedSpace::Index,
            limit.index_budget(),
            limit.index_budget(),
            &Vec::from_iter(active.indexes.iter()),
        );
        limit.set_indexes(active.indexes.sum());
        tenants.memory().set_limit(limit.response_bytes_max());
        active.indexes.sum()
    }

    /// Those of the groups that this thread can write to without waiting for the pool.
    fn free_stores(&self, groups: impl Iterator<Item = GroupId>, pool: &BatchPool) -> Vec<(GroupId, Arc<Store>)> {
        let free = groups.filter(|group| !pool.runs(*group));
        free.filter_map(|group| Some((group, self.applier.groups.get(group)?)))
            .collect()
    }

    /// As `apply`, and waits for what the pool has of a group.
    fn apply_all_of(&self, group: GroupId, backlog: &mut Backlog, pool: &mut BatchPool) -> bool {
        while self.apply(backlog, pool, None) {
            if !backlog.is_paused(group) {
                return true;
            }
            let (ended, (share, took)) = pool.next_ended(true).expect("invariant: a paused group is in the pool");
            backlog.took(share, took);
            backlog.resume(ended);
        }
        false
    }

    /// Applies what waits, until nothing is left or, if keyspaces take turns, the time has come. `false` if the node ended while there was no
    /// room: the log keeps what was not applied.
    fn apply(&self, backlog: &mut Backlog, pool: &mut BatchPool, until: Option<Instant>) -> bool {
        // Measuring the volume is a system call, so the small batches of many groups share one.
        let mut room = 0;
        while let Some(Ready {
            group,
            mut items,
            bytes,
            committed,
            share,
            ends_long,
        }) = backlog.next()
        {
            let store = self.applier.store(group);
            let waiting = (bytes + store.pending_bytes()) as u64;
            if let Some(left) = u64::checked_sub(room, waiting).filter(|left| *left > 0) {
                room = left;
            } else if self.disk_space.takes(waiting + SMALL_BYTES as u64) {
                room = SMALL_BYTES as u64;
            } else {
                room = 0;
                if !self.disk_space.takes(waiting) && !self.wait_for_room(waiting) {
                    return false;
                }
            }
            let began = self.applier.clock.instant();
            let last = items.last().filter(|_| ends_long);
            let cost = last.map_or(BatchCost::Small, |last| BatchCost::of(&store, last));
            let pooled = match cost {
                // It is applied in steps only if it is alone.
                BatchCost::LargeDeletion => items.split_off(items.len() - 1),
                // The meta group and one shard have nobody to keep waiting.
                BatchCost::Scan if self.applier.groups.count() > 2 => std::mem::take(&mut items),
                BatchCost::Small if !backlog.is_empty() && pool.has_free_cpu() => std::mem::take(&mut items),
                BatchCost::Small | BatchCost::Scan | BatchCost::Reshape => Vec::new(),
            };
            self.applier.apply(group, &store, items, committed);
            if store.has_full_batch() {
                self.give(&[&store]);
            }
            if !pooled.is_empty() {
                backlog.pause(group);
                let applier = Arc::clone(&self.applier);
                pool.add(group, cost, move || {
                    let began = applier.clock.now();
                    applier.apply(group, &store, pooled, committed);
                    (share, applier.clock.now().since(began).min(POOLED_CHARGE_MAX))
                });
            }
            let ended = self.applier.clock.instant();
            backlog.took(share, ended.duration_since(began));
            if until.is_some_and(|until| ended >= until) {
                break;
            }
        }
        true
    }

    /// Waits until the engine may write so many bytes; `false` if the node ended first.
    fn wait_for_room(&self, bytes: u64) -> bool {
        let starved = &self.applier.starved;
        starved.store(true, Ordering::Release);
        let wait = || self.disk_space.wait(bytes, || self.applier.mailbox.is_closed());
        let is_there = self.applier.soon(wait);
        starved.store(false, Ordering::Release);
        is_there
    }

    /// Gives the engine what was applied.
    fn give(&self, stores: &[&Store]) {
        if stores.is_empty() {
            return;
        }
        let write = || Store::write_out_together(stores.iter().copied());
        let written = if stores.iter().all(|store| store.pending_bytes() <= SMALL_BYTES) {
            self.applier.soon(write)
        } else {
            write()
        };
        if let Err(error) = written {
            die("applied entries cannot be written", &error);
        }
    }

    /// Takes a group away. What it leaves in the engine is deleted a little at a time, by this handle of it.
    fn retire(&self, group: GroupId) -> Option<Arc<Store>> {
        let store = self.applier.groups.get(group)?;
        self.applier.groups.leaving.fetch_add(1, Ordering::AcqRel);
        self.applier.groups.remove(group);
        self.imports.remove(group);
        self.applier.end_suspension(group);
        if let Err(error) = store.retire() {
            die("the state of a group that left cannot be deleted", &error);
        }
        Some(store)
    }

    fn snapshot_job(&self, job: SnapshotJob) {
        let (group, meta) = match job {
            SnapshotJob::Install { group, meta } => (group, meta),
            SnapshotJob::Discard { group, meta } => return self.imports.discard(group, &meta),
        };
        let store = self.applier.store(group);
        let installed = self
            .imports
            .install(group, &meta, |import| store.install(import))
            .expect("invariant: a whole snapshot stays until multi-Raft has decided");
        match installed {
            Ok(installed) => {
                tracing::info!(%group, index = %meta.position.index, "installed a snapshot");
                self.applier.end_suspension(group);
                self.applier
                    .event_loops
                    .tell(Event::Installed { group, meta: installed });
                self.applier.tell_facts(group, &store);
                self.applier.groups.damage.has_new_state.store(true, Ordering::Release);
                self.applier.feeds.applied(group);
            }
            Err(error) => die("a received snapshot cannot be installed", &error),
        }
    }

    /// Gives the engine what was applied, once it is much or has waited long enough. Says when to come again.
    fn write_out(&self, due: Option<Instant>, active: &mut ActiveGroups, pool: &BatchPool) -> Option<Instant> {
        let (now, pending) = (self.applier.clock.instant(), active.unwritten.sum());
        let late = due.is_some_and(|due| due <= now) || pending >= PENDING_BYTES_MAX || self.applier.needs_write_out();
        if (late || !active.full.is_empty()) && !self.disk_space.takes(pending) {
            // The log has it all; `apply` waits for room before it applies more.
            return Some(now + RETRY_INTERVAL);
        }
        let stores = if late {
            // In this order: the thread hears of whatever it does not find now.
            self.applier.listen_again();
            self.take_changes(active);
            self.free_stores(active.unwritten.iter().map(|(group, _)| group), pool)
        } else {
            self.free_stores(active.full.iter().copied(), pool)
        };
        self.give(&Vec::from_iter(stores.iter().map(|(_, store)| &**store)));
        for (group, _) in stores {
            active.written(group);
        }
        let is_awaited = !active.unwritten.is_empty() || self.applier.has_told();
        due.filter(|_| !late).or(is_awaited.then(|| now + WRITE_OUT_DELAY))
    }

    /// Whether something waits for the deletion of history: the key indexes need the memory, a keyspace refuses puts until then,
    /// or a defragmentation is to begin.
    fn sweep_is_urgent(&self, stores: &[(GroupId, Arc<Store>)]) -> bool {
        let applier = &self.applier;
        let frees_quota =
            |(group, store): &(GroupId, Arc<Store>)| applier.tenants.is_full(*group) && store.is_sweeping();
        applier.memory_limit.is_crowded() || applier.groups.sweeps_are_hurried() || stores.iter().any(frees_quota)
    }

    /// Deletes some of what is not needed any more: a step of each group, and then as many as the time allows that this
    /// turn took for other things ([`sweep_pace::allowance`]). Says when to go on ([`sweep_pace::rest`]); `None`: not before
    /// something is applied. A member does not rest if it is short of space, or [`Self::sweep_is_urgent`].
    fn sweep(
        &self,
        turn: Turn,
        due: Option<Instant>,
        leaving: &mut Vec<Arc<Store>>,
        active: &mut ActiveGroups,
        pool: &BatchPool,
    ) -> Option<Instant> {
        let now = self.applier.clock.instant();
        if due.is_some_and(|due| due > now) {
            return due;
        }
        if active.unswept.is_empty() && leaving.is_empty() {
            return None;
        }
        let free = self.disk_space.free();
        if !self.disk_space.takes_cleaning(free) {
            return Some(now + SWEEP_PAUSE);
        }
        let has_room = self.disk_space.takes_extras(free);
        let saving = if has_room {
            IndexSaving::WhenDue
        } else {
            IndexSaving::Never
        };
        let stores = self.free_stores(active.unswept.iter().copied(), pool);
        let rests = turn.clients_write && has_room && !self.sweep_is_urgent(&stores);
        let first = if rests { StepLength::Short } else { StepLength::Long };
        let step = |store: &Arc<Store>, length| match self.applier.soon(|| store.compact_step_with(saving, length)) {
            Ok(swept) => swept,
            Err(error) => die("old revisions cannot be deleted", &error),
        };
        let mut paused = false;
        let mut busy = Vec::new();
        for (group, store) in &stores {
            match step(store, first) {
                // Without room the key index was not saved.
                Sweep::Done if !has_room => {}
                Sweep::Done => drop(active.unswept.remove(group)),
                Sweep::More => busy.push(Arc::clone(store)),
                Sweep::Paused => paused = true,
            }
        }
        leaving.retain(|store| match step(store, first) {
            Sweep::Done => false,
            Sweep::More => {
                busy.push(Arc::clone(store));
                true
            }
            Sweep::Paused => {
                paused = true;
                true
            }
        });
        let sizes = busy.iter().map(|store| store.rows_size());
        let history = sizes.fold(History::default(), History::and);
        if !turn.idle {
            let allowance = sweep_pace::allowance(now.duration_since(turn.began), history);
            while !busy.is_empty() && self.applier.clock.instant() < now + allowance {
                busy.retain(|store| {
                    let swept = step(store, StepLength::Long);
                    paused |= swept == Sweep::Paused;
                    swept == Sweep::More
                });
            }
        }
        for (group, store) in stores {
            active.indexes.set(group, store.limited_index_bytes());
            self.applier.groups.measure(group, &store);
        }
        self.applier.groups.leaving.store(leaving.len(), Ordering::Release);
        if busy.is_empty() {
            paused
                .then_some(now + SWEEP_PAUSE)
                .or((!turn.idle).then(|| now + SWEEP_SEARCH_INTERVAL))
        } else if rests {
            let ended = self.applier.clock.instant();
            Some(ended + sweep_pace::rest(ended.duration_since(now), history))
        } else {
            Some(now)
        }
    }
}
