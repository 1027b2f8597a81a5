//! Whether the volume has room and answers: what the threads that write to it have found, and its free space of a moment ago.

use crate::clock::Clock;
use crate::setup::Setup;
use crate::storage::disk_space::{DiskSpace, Volume};
use crate::telemetry::metrics::Metrics;
use althing_raft::ids::Now;
use althing_routing::health::SyncTimes;
use althing_routing::replicas::apply::stands_still;
use parking_lot::{Mutex, RwLock};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// How long an answer about room holds, so that thousands of requests a second do not each ask the file system: what comes in
/// meanwhile is within the room that is kept for commands under way.
const MEASURED_FOR_MICROS: u64 = 2_000;
/// How often the volume is measured.
const VOLUME_INTERVAL: Duration = Duration::from_secs(2);

/// How often its free bytes are sampled in between, for the member's vitals.
const SAMPLES_PER_INTERVAL: u32 = 20;

/// Since when a thread has been waiting for the volume: a disk that neither answers nor fails keeps it there for ever.
#[derive(Debug, Default)]
pub(crate) struct DiskWait {
    /// In nanoseconds of the core's time; 0 while it does not wait.
    since: AtomicU64,
    /// The same for threads that wait side by side.
    parallel: Mutex<Vec<Now>>,
}

impl DiskWait {
    pub(crate) fn begin(&self, clock: Clock) {
        self.since.store(clock.now().0.max(1), Ordering::Relaxed);
    }

    pub(crate) fn end(&self) {
        self.since.store(0, Ordering::Relaxed);
    }

    /// As `begin` and `end` around some work, for one of several threads.
    pub(crate) fn during<T>(&self, clock: Clock, work: impl FnOnce() -> T) -> T {
        let change = |change: &dyn Fn(&mut Vec<Now>)| {
            let mut all = self.parallel.lock();
            change(&mut all);
            self.since
                .store(all.first().map_or(0, |oldest| oldest.0.max(1)), Ordering::Relaxed);
        };
        let began = clock.now();
        change(&|all| all.push(began));
        let done = work();
        change(&|all| {
            if let Some(at) = all.iter().position(|other| *other == began) {
                all.remove(at);
            }
        });
        done
    }

    /// How long the present operation has taken so far.
    #[must_use]
    pub(crate) fn so_far(&self, clock: Clock) -> Duration {
        match self.since.load(Ordering::Relaxed) {
            0 => Duration::ZERO,
            since => clock.now().since(Now(since)),
        }
    }
}

/// Whether a thread that writes to the volume makes progress.
#[derive(Clone, Default)]
pub(crate) struct WriterStatus {
    /// It waits for room.
    pub(crate) starved: Arc<AtomicBool>,
    /// How long it has been waiting for the volume.
    pub(crate) wait: Arc<DiskWait>,
}

/// Whether the volume has room and answers.
pub(crate) struct VolumeStatus {
    clock: Clock,
    metrics: Arc<Metrics>,
    election_timeout: Duration,
    /// Bytes that clients' writes leave free.
    reserve: u64,
    /// Where space is measured.
    pub(crate) disk_space: DiskSpace,
    /// Free bytes, and when they were last measured, in microseconds.
    free: (AtomicU64, AtomicU64),
    /// Space, as last measured.
    space: RwLock<Volume>,
    /// Bytes that a copy of sled's rows would still take.
    copy_bytes: AtomicU64,
    /// Whether writes were refused when this was last asked.
    refused: AtomicBool,
    /// The log's writer.
    pub(crate) log: WriterStatus,
    /// The apply thread: committed entries wait with it.
    pub(crate) store: WriterStatus,
    pub(crate) syncs: Arc<Mutex<SyncTimes>>,
}

impl VolumeStatus {
    /// As measured now.
    #[must_use]
    pub(crate) fn measured(setup: &Setup) -> Self {
        let config = &setup.config;
        let status = Self {
            clock: setup.clock,
            metrics: Arc::clone(&setup.metrics),
            election_timeout: config.election_timeout,
            reserve: config.volume_reserve_bytes,
            disk_space: DiskSpace::new(config.data_dir.clone(), config.volume_reserve_bytes),
            free: (AtomicU64::new(u64::MAX), AtomicU64::new(0)),
            space: RwLock::default(),
            copy_bytes: AtomicU64::new(0),
            refused: AtomicBool::new(false),
            log: WriterStatus::default(),
            store: WriterStatus::default(),
            syncs: Arc::default(),
        };
        status.measure();
        status.free();
        status
    }

    /// Space on the volume, some seconds ago at most.
    #[must_use]
    pub(crate) fn space(&self) -> Volume {
        *self.space.read()
    }

    /// Free bytes that clients may still fill.
    #[must_use]
    pub(crate) fn free_for_clients(&self) -> u64 {
        self.space().free.saturating_sub(self.reserve)
    }

    fn measure(&self) {
        match self.disk_space.measure() {
            Ok(volume) => {
                self.metrics
                    .volume_free
                    .set(i64::try_from(volume.free).unwrap_or(i64::MAX));
                self.metrics
                    .volume_size
                    .set(i64::try_from(volume.size).unwrap_or(i64::MAX));
                *self.space.write() = volume;
            }
            Err(error) => tracing::warn!(%error, "cannot measure the volume"),
        }
    }

    /// Free bytes on the volume, a moment ago at most.
    fn free(&self) -> u64 {
        let now = u64::try_from(self.clock.uptime().as_micros()).expect("invariant: no process runs for 500,000 years");
        let (free, measured_at) = &self.free;
        let last = measured_at.load(Ordering::Acquire);
        if last == 0 || now.saturating_sub(last) >= MEASURED_FOR_MICROS {
            free.store(self.disk_space.free(), Ordering::Relaxed);
            measured_at.store(now.max(1), Ordering::Release);
        }
        free.load(Ordering::Relaxed)
    }

    /// Whether the volume is too full for writes.
    #[must_use]
    pub(crate) fn short_of_space(&self) -> bool {
        let short = self.is_short(self.free());
        // Only if it differs: all threads that serve clients read it for each write.
        if self.refused.load(Ordering::Relaxed) != short {
            self.refused.store(short, Ordering::Relaxed);
        }
        short
    }

    /// The same, some seconds ago at most. It does not ask the disk, which may not answer.
    #[must_use]
    pub(crate) fn was_short_of_space(&self) -> bool {
        self.is_short(self.space().free)
    }

    /// Whether clients could still write after so many bytes more.
    pub(crate) fn has_room_for(&self, bytes: u64) -> bool {
        !self.is_short(self.free().saturating_sub(bytes))
    }

    fn is_short(&self, free: u64) -> bool {
        let refused = self.refused.load(Ordering::Relaxed);
        !self.disk_space.takes_growth(free, refused) || self.log.starved.load(Ordering::Acquire)
    }

    /// Whether the volume has room for a file that the member can do without, beside the writes of clients.
    #[must_use]
    pub(crate) fn has_room_to_spare(&self) -> bool {
        self.disk_space.takes_extras(self.free()) && !self.short_of_space()
    }

    /// Whether the volume has no room for what the member can do without, some seconds ago at most. It does not ask the disk.
    #[must_use]
    pub(crate) fn was_crowded(&self) -> bool {
        let space = self.space();
        space.size > 0 && !self.disk_space.takes_extras(space.free)
    }

    /// Why writes that need space are refused, with the way out; none if they are taken. Free bytes are not named: the operator writes
    /// this into the cluster's status, and they change all the time.
    #[must_use]
    pub(crate) fn writes_refused(&self) -> Option<String> {
        self.short_of_space().then(|| {
            let mib = |bytes: u64| bytes.div_ceil(1 << 20);
            format!(
                "its volume of {} MiB is too full, and writes are taken again when {} MiB are free; make room on the volume or enlarge it, \
                 or delete keys, then compact and defragment",
                mib(self.space().size),
                mib(self.disk_space.free_again()).max(1)
            )
        })
    }

    /// Whether not even a deletion can be taken, because the state store could not write it. Reads would then wait behind it.
    #[must_use]
    pub(crate) fn out_of_space(&self) -> bool {
        if self.disk_space.takes_commands(self.free()) {
            return false;
        }
        // Deletions are what makes room.
        !(self.disk_space.clear() && self.disk_space.takes_commands(self.disk_space.free()))
    }

    /// Bytes that clients may still fill, a moment ago at most.
    pub(crate) fn room(&self) -> u64 {
        if self.short_of_space() { 0 } else { self.last_room() }
    }

    /// The same as last sampled. It does not ask the disk.
    pub(crate) fn last_room(&self) -> u64 {
        let free = self.free.0.load(Ordering::Relaxed);
        if self.is_short(free) {
            0
        } else {
            (free - self.reserve).max(1)
        }
    }

    /// The part of that which tenants share. The rest is for small tenants, for what the files of stopped ones still grow, and for a
    /// copy of sled's rows, without which no tenant is erased.
    pub(crate) fn shared_room(&self) -> u64 {
        let for_copy = self.copy_bytes.load(Ordering::Relaxed) + (self.disk_space.free_again() - self.reserve);
        self.last_room().saturating_sub(for_copy.max(self.reserve / 2))
    }

    pub(crate) fn keep_room_for_copy(&self, bytes: u64) {
        self.copy_bytes.store(bytes, Ordering::Relaxed);
    }

    /// See [`DiskSpace::is_exhausted`]. It does not ask the disk.
    pub(crate) fn was_exhausted(&self) -> bool {
        self.disk_space.is_exhausted(self.free.0.load(Ordering::Relaxed))
    }

    /// See [`SyncTimes::wait`].
    pub(crate) fn wait_millis(&self) -> u64 {
        let waiting = self.log_waits().max(self.store_stands().unwrap_or_default());
        let syncs = self.syncs.lock();
        syncs.wait(self.clock.now(), waiting, self.election_timeout)
    }

    /// For how long the log's writer has been waiting for the volume.
    fn log_waits(&self) -> Duration {
        self.log.wait.so_far(self.clock)
    }

    /// For how long the volume has left a write of the log unanswered; zero if the log waits for room, which is another matter.
    #[must_use]
    pub(crate) fn log_unanswered(&self) -> Duration {
        let waited = self.log_waits();
        if self.log.starved.load(Ordering::Acquire) {
            Duration::ZERO
        } else {
            waited
        }
    }

    /// Sets the metric of how long the log's writer has been waiting.
    pub(crate) fn report_log_wait(&self) {
        let seconds = self.log_waits().as_secs();
        self.metrics.wal_wait.set(i64::try_from(seconds).unwrap_or(i64::MAX));
    }

    /// For how long nothing that is committed has been applied here, if that is a fault of this machine: the apply thread waits for room on
    /// the volume, or for a disk that does not answer.
    #[must_use]
    pub(crate) fn store_stands(&self) -> Option<Duration> {
        let waited = self.store.wait.so_far(self.clock);
        let starved = self.store.starved.load(Ordering::Acquire);
        stands_still(waited, starved, self.election_timeout).then_some(waited)
    }

    /// Measures the volume again and again, and keeps the reserve file, until the task is aborted.
    pub(crate) async fn watch(self: Arc<Self>) {
        let mut was_short = false;
        loop {
            self.measure();
            let short = self.short_of_space();
            if short != was_short {
                was_short = short;
                let free = self.space().free;
                tracing::warn!(
                    free,
                    reserve = self.reserve,
                    short,
                    "whether the volume is short of space has changed"
                );
            }
            if let Err(error) = self.disk_space.reserve_file().keep(self.space()) {
                tracing::debug!(%error, "the reserve file cannot be created, so a full volume leaves less room for deletions");
            }
            for _ in 0..SAMPLES_PER_INTERVAL {
                tokio::time::sleep(VOLUME_INTERVAL / SAMPLES_PER_INTERVAL).await;
                self.free();
            }
        }
    }
}
