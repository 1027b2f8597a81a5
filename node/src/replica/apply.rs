//! Applies committed entries: on the event loop if that is quick, otherwise on the apply thread.
//!
//! Handing a put over to a thread and its answer back costs two wake-ups, which take longer than the put. So the event loop applies a few
//! writes of single keys itself, if no earlier entry of their group is still under way. It never waits for them: what needs the disk or a
//! lock goes to the thread.

mod isolation;

use crate::clock::Clock;
use crate::mailbox::Mailbox;
use crate::memory_limit::MemoryLimit;
use crate::replica::event_loops::EventLoops;
use crate::replica::message::ApplyJob;
use crate::replica::pending::PendingRequests;
use crate::replica::shared::Shared;
use crate::runtime::die;
use crate::storage::groups::{Groups, Store};
use crate::storage::suspensions::ApplyFailure;
use crate::storage::volume_status::{DiskWait, WriterStatus};
use crate::telemetry::metrics::{Metrics, Shard};
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::GroupId;
use althing_routing::keyspace::lock_queues::LockQueues;
use althing_routing::limits::tenants::Tenants;
use althing_routing::limits::tenants::memory::UNCOUNTED_BYTES;
use althing_routing::replicas::apply::{Applied, Batch, cut, facts};
use althing_routing::watch::Feeds;
use althing_shard::Item;
use althing_store::{ApplyItem, CommandResult};
use isolation::catch_panic;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// Items that the event loop applies itself at most: some dozen microseconds, during which its thread serves no client.
const HERE_ITEMS_MAX: usize = 64;
const HERE_BYTES_MAX: usize = 256 << 10;
/// Weight that event loops apply between two write-outs. It bounds the memory of all groups while the disk hangs.
const HERE_UNWRITTEN_MAX: usize = 16 * althing_store::BATCH_BYTES;
/// The weight at which a write-out begins, so that event loops can go on meanwhile.
const WRITE_OUT_WEIGHT: usize = HERE_UNWRITTEN_MAX / 2;
/// Each entry counts so many bytes more towards a checkpoint, for what it takes in the log's memory until then. So a checkpoint
/// is due after 16,384 entries at most. etcd's `--snapshot-count` is 10,000.
const ENTRY_WEIGHT: usize = 1 << 10;
/// A batch with larger responses is cut: they are counted against the memory budget only after it.
const BATCH_RESPONSE_BYTES_MAX: u64 = 4 << 20;

/// Longest wait for the tasks of clients before one batch.
const CLIENTS_WAIT_MAX: Duration = Duration::from_millis(250);

/// What the event loop and the apply thread share.
pub(crate) struct Applier {
    /// The thread's mailbox.
    pub(crate) mailbox: Arc<Mailbox<ApplyJob>>,
    /// Where the answers go.
    pub(crate) event_loops: Arc<EventLoops>,
    pub(crate) pending_requests: Arc<PendingRequests>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) clock: Clock,
    pub(crate) groups: Arc<Groups>,
    /// Requests that wait for locks.
    pub(crate) locks: Arc<LockQueues>,
    /// Shards whose changes are waited for.
    pub(crate) feeds: Arc<Feeds>,
    /// The keyspaces that take turns.
    pub(super) tenants: Arc<Tenants>,
    /// Hears from the thread how large the key indexes are.
    pub(super) memory_limit: Arc<MemoryLimit>,
    /// The thread waits for room on the volume.
    pub(super) starved: Arc<AtomicBool>,
    /// Shows whether the thread makes progress.
    wait: Arc<DiskWait>,
    /// Shards that splits have created, to be started.
    births: mpsc::UnboundedSender<Birth>,
    /// Items of each group that were handed over and are not answered yet.
    handed: Mutex<BTreeMap<GroupId, usize>>,
    /// Those of them that suspended groups hold back. The Raft core's apply backlog bounds them.
    parked: Mutex<BTreeMap<GroupId, Vec<Item>>>,
    /// See [`HERE_UNWRITTEN_MAX`].
    unwritten: AtomicUsize,
    /// The thread knows that something waits for the engine.
    told: AtomicBool,
    /// Bytes applied since the last checkpoint was due, with [`ENTRY_WEIGHT`].
    bytes: AtomicUsize,
    /// Applied bytes after which a checkpoint is due. A restart replays at most about as much.
    checkpoint_bytes: usize,
}

/// A split has created a shard here.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Birth {
    /// The shard that was split.
    pub(crate) parent: GroupId,
    /// The new one.
    pub(crate) child: GroupId,
}

/// The next items after what is applied.
fn decode(applied: SnapshotMeta, items: Vec<Item>) -> Batch {
    Batch::new(applied, items).unwrap_or_else(|error| {
        die(
            "a committed command cannot be read; start a version that knows it",
            &error,
        )
    })
}

/// Memory of the stored values that a batch reads for its clients.
fn response_bytes(store: &Store, batch: &Batch) -> u64 {
    let awaited = batch
        .items
        .iter()
        .zip(&batch.waiters)
        .filter(|(_, waiter)| waiter.is_some());
    awaited
        .map(|(item, _)| {
            if let ApplyItem::Command { command, .. } = item {
                store.single_keys_bytes(command)
            } else {
                0
            }
        })
        .sum()
}

impl Applier {
    #[must_use]
    pub(crate) fn new(shared: &Shared, progress: &WriterStatus, births: mpsc::UnboundedSender<Birth>) -> Self {
        Self {
            mailbox: Arc::clone(&shared.apply),
            event_loops: Arc::clone(&shared.event_loops),
            pending_requests: Arc::clone(&shared.pending_requests),
            metrics: Arc::clone(&shared.metrics),
            clock: shared.clock,
            groups: Arc::clone(&shared.groups),
            locks: Arc::clone(&shared.locks),
            feeds: Arc::clone(&shared.feeds),
            tenants: Arc::clone(&shared.tenants),
            memory_limit: Arc::clone(&shared.memory_limit),
            starved: Arc::clone(&progress.starved),
            wait: Arc::clone(&progress.wait),
            births,
            handed: Mutex::default(),
            parked: Mutex::default(),
            unwritten: AtomicUsize::new(0),
            told: AtomicBool::new(false),
            bytes: AtomicUsize::new(0),
            checkpoint_bytes: shared.budgets.checkpoint,
        }
    }

    /// The store of a group that has entries.
    pub(super) fn store(&self, group: GroupId) -> Arc<Store> {
        self.groups
            .get(group)
            .expect("invariant: a group has its state machine before it has entries")
    }

    /// Takes the event loop's next committed items: applies and answers them here and now (`true`), or hands them to the thread. In the
    /// first case the caller wakes the group's watches.
    pub(crate) fn take(&self, group: GroupId, items: Vec<Item>) -> bool {
        let committed = self.clock.instant();
        // Only the event loop adds to them. What the thread has applied is not enough: its answers must be on their way too.
        let alone = !self.handed().contains_key(&group);
        if alone && self.fits_here(&items) && self.apply_here(group, &items, committed) {
            return true;
        }
        *self.handed().entry(group).or_default() += items.len();
        self.mailbox.push(ApplyJob::Items {
            group,
            items,
            committed,
        });
        false
    }

    fn handed(&self) -> MutexGuard<'_, BTreeMap<GroupId, usize>> {
        self.handed.lock()
    }

    fn fits_here(&self, items: &[Item]) -> bool {
        items.len() <= HERE_ITEMS_MAX
            && items.iter().map(Item::bytes).sum::<usize>() <= HERE_BYTES_MAX
            && self.unwritten.load(Ordering::Relaxed) < HERE_UNWRITTEN_MAX
            && !self.starved.load(Ordering::Acquire)
    }

    fn apply_here(&self, group: GroupId, items: &[Item], committed: Instant) -> bool {
        let store = self.store(group);
        let Some((applied, has_full_batch)) = store.try_applied() else {
            return false;
        };
        let next = items.first().map(|item| item.position.index);
        // A snapshot that is being installed lies between.
        if next != Some(applied.position.index.next())
            || has_full_batch
            || self.groups.crashes.concerns(group)
            || self.groups.digests.first_among(group, items).is_some()
        {
            return false;
        }
        let batch = decode(applied, items.to_vec());
        if !batch.is_quick() {
            return false;
        }
        let started = self.clock.instant();
        let apply = || store.try_apply_awaited(&batch.items, batch.meta.clone(), &|item| batch.waiters[item].is_some());
        match catch_panic(&store, &batch, apply) {
            Some(Ok(Some(results))) => {
                self.applied(group, &store, &batch, results, started, committed);
                self.groups.note_change(group);
                let weight = batch.bytes + items.len() * ENTRY_WEIGHT;
                let before = self.unwritten.fetch_add(weight, Ordering::Relaxed);
                let is_due = before < WRITE_OUT_WEIGHT && before + weight >= WRITE_OUT_WEIGHT;
                if !self.told.swap(true, Ordering::AcqRel) || is_due {
                    self.mailbox.push(ApplyJob::Behind);
                }
                true
            }
            // The thread deals with failures.
            None | Some(Ok(None) | Err(_)) => false,
        }
    }

    /// Applies on the thread, or in its pool.
    pub(super) fn apply(&self, group: GroupId, store: &Store, items: Vec<Item>, committed: Instant) {
        let (count, mut batches) = (items.len(), VecDeque::from(cut(items)));
        while !self.parked().contains_key(&group)
            && let Some(mut items) = batches.pop_front()
        {
            let digest_after = self.groups.digests.first_among(group, &items);
            if let Some(count) = digest_after.filter(|count| *count < items.len()) {
                batches.push_front(items.split_off(count));
            }
            let batch = decode(store.applied(), items.clone());
            let responses = response_bytes(store, &batch);
            if items.len() > 1 && responses > BATCH_RESPONSE_BYTES_MAX {
                batches.push_front(items.split_off(items.len() / 2));
                batches.push_front(items);
                continue;
            }
            if responses > UNCOUNTED_BYTES {
                self.wait_for_clients();
            }
            match self.apply_batch(group, store, &batch, committed) {
                Ok(()) if digest_after.is_some() => self.groups.digests.reached(store),
                Ok(()) => {}
                // One by one, so that all replicas stop at the same entry.
                Err(_) if items.len() > 1 => items.into_iter().rev().for_each(|item| batches.push_front(vec![item])),
                Err(failure) => {
                    self.groups.suspensions.add(group, items[0].position.index, failure);
                    batches.push_front(items);
                    break;
                }
            }
        }
        let left: Vec<Item> = batches.into_iter().flatten().collect();
        self.count_off(group, count - left.len());
        if !left.is_empty() {
            self.parked().entry(group).or_default().extend(left);
        }
    }

    /// Lets their tasks take the results so far. On a busy machine this thread could make hundreds of large ones before.
    fn wait_for_clients(&self) {
        let end = self.clock.instant() + CLIENTS_WAIT_MAX;
        while self.pending_requests.is_backlogged() && self.clock.instant() < end {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    fn count_off(&self, group: GroupId, count: usize) {
        let mut handed = self.handed();
        match handed.get_mut(&group) {
            Some(left) if *left > count => *left -= count,
            Some(_) | None => drop(handed.remove(&group)),
        }
    }

    fn apply_batch(
        &self,
        group: GroupId,
        store: &Store,
        batch: &Batch,
        committed: Instant,
    ) -> Result<(), ApplyFailure> {
        let started = self.clock.instant();
        let Applied { results, split_off } = self.attempt(store, batch)?;
        self.groups.suspensions.remove(group);
        if let Some(split_off) = split_off {
            let admitted = split_off.admit(|child| self.groups.get(child).is_some());
            let (child, born) =
                admitted.unwrap_or_else(|error| die("a split creates a shard that is here already", &error));
            self.groups.insert(child, born);
            // The receiver is gone if the node goes down; the next start finds the group.
            let _ = self.births.send(Birth { parent: group, child });
        }
        self.applied(group, store, batch, results, started, committed);
        for group in batch.changed(group) {
            self.groups.note_change(group);
            self.feeds.applied(group);
        }
        Ok(())
    }

    fn applied(
        &self,
        group: GroupId,
        store: &Store,
        batch: &Batch,
        results: Vec<Option<CommandResult>>,
        started: Instant,
        committed: Instant,
    ) {
        let applied = self.clock.instant();
        let labels = Shard { shard: group.0 };
        self.metrics
            .apply_duration
            .get_or_create(&labels)
            .observe(applied.duration_since(started).as_secs_f64());
        let answers = batch
            .waiters
            .iter()
            .copied()
            .zip(results)
            .filter_map(|(waiter, result)| waiter.zip(result));
        let commit_duration = self.metrics.commit_duration.get_or_create_owned(&labels);
        let recent = &self.metrics.recent;
        recent.applies.add(applied.duration_since(committed));
        self.pending_requests.applied(answers, committed, applied, |took| {
            commit_duration.observe(took.as_secs_f64());
            recent.commits.add(took);
        });
        let weight = batch.bytes + batch.items.len() * ENTRY_WEIGHT;
        self.bytes.fetch_add(weight, Ordering::Relaxed);
        batch.announce(group, store, &self.locks, |event| {
            self.event_loops.tell(event);
        });
    }

    /// Does on the thread what is soon over where the volume works. Should it take long, that is seen meanwhile (`VolumeStatus::store_stands`). What
    /// is large may take long, at every member alike.
    pub(super) fn soon<T>(&self, work: impl FnOnce() -> T) -> T {
        self.wait.during(self.clock, work)
    }

    pub(super) fn tell_facts(&self, group: GroupId, store: &Store) {
        for event in facts(group, store) {
            self.event_loops.tell(event);
        }
    }

    /// The thread is about to write out what the engine lacks, and must hear of what is applied later.
    pub(super) fn listen_again(&self) {
        self.unwritten.store(0, Ordering::Relaxed);
        self.told.store(false, Ordering::Release);
    }

    /// Whether event loops have applied something since [`Self::listen_again`]. They do not tell the thread again until then.
    pub(super) fn has_told(&self) -> bool {
        self.told.load(Ordering::Acquire)
    }

    pub(super) fn needs_write_out(&self) -> bool {
        self.unwritten.load(Ordering::Relaxed) >= WRITE_OUT_WEIGHT
    }

    /// Whether enough was applied since the last time.
    pub(super) fn checkpoint_due(&self) -> bool {
        let due = self.bytes.load(Ordering::Relaxed) >= self.checkpoint_bytes;
        if due {
            self.bytes.store(0, Ordering::Relaxed);
        }
        due
    }
}
