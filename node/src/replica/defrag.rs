//! Keeps the state store's files in proportion to what they hold.
//!
//! The value log gives free pages back, and its sparse segments are cleaned, which needs room for half a segment. sled hardly ever
//! shrinks its file, so its rows are copied into a new one; in between, its segments are cleaned. `due.rs` decides when. A client
//! can ask for all of it (etcd's `defrag`).

mod due;

use crate::clock::Clock;
use crate::replica::Replicas;
use crate::replica::handle::ReplicaHandle;
use crate::setup::Setup;
use crate::storage::groups::Groups;
use crate::storage::volume_status::VolumeStatus;
use crate::telemetry::metrics::Metrics;
use crate::telemetry::process::MAINTENANCE;
use althing_admin::history::{EventKind, HistoryEvent};
use althing_api::keyspace::KeyspaceError;
use althing_store::{CleaningScope, Defragmented, SledOptions, SledStore, SpaceUse, StateStore, StoreError};
use due::{OrderSchedule, StoreFill, copy_bytes, unwritten_copy_bytes};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, OwnedMutexGuard};

/// How often a member looks at its file.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// How often it has sled's segments cleaned. A file that grows with its data gains nothing from that, and pays each time.
const CLEANING_INTERVAL: Duration = Duration::from_secs(60);
/// The same for a file that is much larger than a new one.
const LOOSE_CLEANING_INTERVAL: Duration = Duration::from_secs(10);
/// After a copy that a member made by itself, so many times as long as it took none is made, within these bounds.
const REST_TIMES: u32 = 5;
const REST_MIN: Duration = Duration::from_secs(20);
const REST_MAX: Duration = Duration::from_secs(120);
/// After so long, a pass for order lets other work have its turn.
const ORDER_TURN: Duration = Duration::from_secs(15);
/// Steps of a cleaning after which the pages that it has freed go back to a volume that is short of space.
const RELEASE_STEPS: u32 = 4;
/// How long a defragmentation waits for the deletion of compacted history, which it would copy otherwise.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(30);
/// How often it looks whether that is done.
const SWEEP_INTERVAL: Duration = Duration::from_millis(50);

/// How much of its time the work takes from others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Pace {
    /// Half of it: someone waits for the end, or few clients write.
    Brisk,
    /// A fifth, or half while the files are out of proportion.
    Gentle,
    /// A fifth, or all while they are. For steps that leave the writer alone while they read.
    KeepingUp,
}

impl Pace {
    /// Pauses for each moment of work.
    fn pauses(self, is_behind: bool) -> u32 {
        match (self, is_behind) {
            (Self::KeepingUp, true) => 0,
            (Self::Brisk, _) | (Self::Gentle, true) => 1,
            (Self::Gentle | Self::KeepingUp, false) => 4,
        }
    }
}

/// Why sled's rows are copied.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CopyCause {
    /// A client has asked. The value log is cleaned before.
    Client,
    /// The file has grown.
    Garbage,
    /// The files must lose the bytes of removed rows. The value log loses them before.
    Erasure,
}

impl CopyCause {
    fn pace(self) -> Pace {
        match self {
            Self::Client | Self::Erasure => Pace::Brisk,
            Self::Garbage => Pace::Gentle,
        }
    }
}

/// Why nothing was defragmented.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DefragError {
    /// The volume has no room for a copy.
    #[error(
        "a copy of sled's rows, of about {in_use} bytes, does not fit on the volume, which has {free} bytes free for it; delete more, compact, and try again, \
         or enlarge the volume"
    )]
    NoRoom {
        /// Bytes to copy.
        in_use: u64,
        /// Bytes free.
        free: u64,
    },
    /// The state store refused or failed. It is what it was.
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("the volume is full, or the node is going down")]
    Interrupted,
    /// The node is going down.
    #[error("the node is going down")]
    Stopped,
}

/// Runs work that takes minutes on a thread of its own, so that it takes no thread that reads need.
async fn apart<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, KeyspaceError> {
    let (tell, done) = tokio::sync::oneshot::channel();
    let started = std::thread::Builder::new().name(MAINTENANCE.to_owned()).spawn(move || {
        // The client may have given up.
        let _ = tell.send(work());
    });
    if let Err(error) = started {
        tracing::error!(%error, "cannot start a thread");
        return Err(KeyspaceError::Stopped);
    }
    done.await.map_err(|_| {
        tracing::error!("a maintenance task ended in a panic");
        KeyspaceError::Stopped
    })
}

/// Gives the state store's garbage back to the volume when it is asked to, and when that is due.
pub(crate) struct Defragmenter {
    stores: Arc<Groups>,
    volume: Arc<VolumeStatus>,
    /// Says when the node goes down.
    replicas: Arc<ReplicaHandle>,
    clock: Clock,
    metrics: Arc<Metrics>,
    /// Bytes of the state store's page cache.
    cache_bytes: u64,
    /// Held by the defragmentation that runs, also after its client has given up.
    turn: Arc<Mutex<()>>,
    /// What the last look has found.
    fill: parking_lot::Mutex<Option<StoreFill>>,
    order: parking_lot::Mutex<OrderSchedule>,
    /// The times of `order` count from here.
    created: Instant,
}

impl Defragmenter {
    /// For the state store of these groups.
    #[must_use]
    pub(crate) fn new(setup: &Setup, replicas: &Replicas, volume: Arc<VolumeStatus>) -> Self {
        Self {
            stores: Arc::clone(&replicas.stores),
            volume,
            replicas: Arc::clone(&replicas.handle),
            clock: setup.clock,
            metrics: Arc::clone(&setup.metrics),
            cache_bytes: setup.budgets.store_cache,
            turn: Arc::default(),
            fill: parking_lot::Mutex::default(),
            order: parking_lot::Mutex::default(),
            created: setup.clock.instant(),
        }
    }

    fn engine(&self) -> Option<SledStore> {
        let stores = self.stores.all();
        // The engine is every group's.
        stores.first().map(|(_, store)| store.engine().clone())
    }

    /// Gives all garbage back for a client, beside everything else. Work that is under way ends first: the client cannot know of it.
    ///
    /// # Errors
    /// If there is no room for it, or the disk refuses.
    pub(crate) async fn defragment(self: &Arc<Self>) -> Result<Defragmented, DefragError> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        self.run(turn, CopyCause::Client).await
    }

    /// Leaves no byte of the rows that were removed before, in any file of the store that a read does not keep open.
    ///
    /// # Errors
    /// As of [`Self::defragment`].
    pub(crate) async fn erase(self: &Arc<Self>) -> Result<(), DefragError> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        self.run(turn, CopyCause::Erasure).await.map(drop)
    }

    async fn run(self: &Arc<Self>, turn: OwnedMutexGuard<()>, cause: CopyCause) -> Result<Defragmented, DefragError> {
        self.wait_for_sweeps().await;
        self.note("started to defragment the state store".to_owned());
        let this = Arc::clone(self);
        // `apart` says why if the copy did not come to its end.
        let copied = apart(move || {
            let _turn = turn;
            this.copy(cause)
        });
        let done = copied.await.unwrap_or(Err(DefragError::Stopped));
        match &done {
            Ok(done) => {
                tracing::info!(
                    before = done.before,
                    after = done.after,
                    rows = done.rows,
                    "defragmented the state store"
                );
                let [before, after] = [done.before, done.after].map(|bytes| bytes >> 20);
                self.note(format!("defragmented the state store from {before} to {after} MiB"));
            }
            Err(error) => {
                tracing::warn!(%error, "the state store was not defragmented");
                self.note(format!("did not defragment the state store: {error}"));
            }
        }
        done
    }

    fn note(&self, text: String) {
        let event = HistoryEvent::new(EventKind::Defragmented, "", text);
        self.metrics.recent.note(event);
    }

    async fn wait_for_sweeps(&self) {
        let until = self.clock.instant() + SWEEP_TIMEOUT;
        let _hurry = self.stores.hurry_sweeps();
        let sweeping = || self.stores.all().iter().any(|(_, store)| store.is_sweeping());
        while sweeping() && self.clock.instant() < until {
            tokio::time::sleep(SWEEP_INTERVAL).await;
        }
    }

    /// What long work calls between its steps. It pauses, and says whether the node still runs.
    fn pauses(&self, pace: Pace) -> impl FnMut() -> bool {
        let mut last: Option<Instant> = None;
        move || {
            if let Some(last) = last {
                let is_behind = self.fill.lock().is_some_and(StoreFill::is_behind);
                // No batch is applied during a step, and the apply thread must get its turn.
                std::thread::sleep(self.clock.instant().duration_since(last) * pace.pauses(is_behind));
            }
            last = Some(self.clock.instant());
            !self.replicas.is_stopping()
        }
    }

    /// Has the value log give its free pages back to the volume.
    fn release_free_pages(&self, engine: &SledStore) -> Result<(), StoreError> {
        let disk_space = &self.volume.disk_space;
        // sled never recovers from a write that finds no room.
        if disk_space.takes_cleaning(disk_space.free()) {
            engine.checkpoint()?;
        }
        engine.release_free_pages(self.pauses(Pace::Brisk))
    }

    /// Returns how many rows it has changed.
    fn clean_values(&self, engine: &SledStore, scope: CleaningScope, pace: Pace) -> Result<u64, StoreError> {
        let (disk_space, mut pause, mut steps) = (&self.volume.disk_space, self.pauses(pace), 0_u32);
        let end_of_turn = self.clock.instant() + ORDER_TURN;
        engine.clean_values(scope, || {
            if scope == CleaningScope::Order && (self.clock.instant() >= end_of_turn || !self.is_order_due()) {
                return false;
            }
            steps += 1;
            if steps.is_multiple_of(RELEASE_STEPS) && !disk_space.takes_extras(disk_space.free()) {
                // The next look says why not.
                let _ = self.release_free_pages(engine);
            }
            // sled never recovers from a write that finds no room.
            pause() && disk_space.takes_cleaning(disk_space.free())
        })
    }

    fn age(&self) -> Duration {
        self.clock.instant().duration_since(self.created)
    }

    fn is_order_due(&self) -> bool {
        let fill = *self.fill.lock();
        fill.is_some_and(|fill| self.order.lock().is_due(fill, self.age()))
    }

    fn due_pass(&self, fill: StoreFill) -> Option<(CleaningScope, Pace)> {
        let is_calm = self.order.lock().is_calm(self.age());
        let order = (CleaningScope::Order, if is_calm { Pace::Brisk } else { Pace::Gentle });
        let for_space = fill.due_cleaning().map(|scope| (scope, Pace::KeepingUp));
        for_space.or(self.is_order_due().then_some(order))
    }

    /// Cleans the value log for a client. Without holes in files, its free pages serve the next writes.
    fn shrink_value_log(&self, engine: &SledStore) -> Result<(), StoreError> {
        let _ = self.release_free_pages(engine);
        self.clean_values(engine, CleaningScope::Everything, Pace::Brisk)?;
        let _ = self.release_free_pages(engine);
        Ok(())
    }

    fn erase_values(&self, engine: &SledStore) -> Result<(), DefragError> {
        let (disk_space, mut pause) = (&self.volume.disk_space, self.pauses(Pace::Brisk));
        // sled never recovers from a write that finds no room.
        let has_ended = engine.erase_removed_values(|| pause() && disk_space.takes_cleaning(disk_space.free()))?;
        has_ended.then_some(()).ok_or(DefragError::Interrupted)
    }

    /// Has sled free its segments for later writes.
    fn clean_segments(&self, engine: &SledStore) {
        let mut pause = self.pauses(Pace::Gentle);
        let disk_space = &self.volume.disk_space;
        // sled never recovers from a write that finds no room.
        let has_room = || !self.volume.short_of_space() && disk_space.takes_cleaning(disk_space.free());
        if let Err(error) = engine.clean_segments(|| pause() && has_room()) {
            tracing::warn!(%error, "the state store cannot clean its segments");
        }
    }

    fn copy(&self, cause: CopyCause) -> Result<Defragmented, DefragError> {
        let engine = self.engine().ok_or(DefragError::Stopped)?;
        let before = engine.size_on_disk()?;
        match cause {
            CopyCause::Client => self.shrink_value_log(&engine)?,
            CopyCause::Erasure => self.erase_values(&engine)?,
            CopyCause::Garbage => {}
        }
        let in_use = copy_bytes(engine.space_use()?);
        let disk_space = &self.volume.disk_space;
        // A copy that no client has asked for must not make the member refuse writes.
        let spares_writes = cause != CopyCause::Client && !self.volume.short_of_space();
        let kept = if spares_writes { disk_space.free_again() } else { 0 };
        let fits = || in_use <= disk_space.room_for_copy(kept);
        let fits = fits() || !spares_writes && disk_space.clear() && fits();
        let no_room = || DefragError::NoRoom {
            in_use,
            free: disk_space.room_for_copy(kept),
        };
        if !fits {
            return Err(no_room());
        }
        let options = SledOptions {
            cache_bytes: self.cache_bytes,
        };
        let (mut is_full, mut pause) = (false, self.pauses(cause.pace()));
        let go_on = || {
            let is_running = pause();
            let free = disk_space.free();
            is_full = !disk_space.takes_cleaning(free) || free < kept;
            !is_full && is_running
        };
        match engine.defragment(options, go_on) {
            Err(_) if is_full => Err(no_room()),
            copied => Ok(Defragmented { before, ..copied? }),
        }
    }

    fn fill(&self, engine: &SledStore) -> Option<StoreFill> {
        let space = tokio::task::block_in_place(|| engine.space_use()).ok()?;
        let on_disk = space.sled_file + space.value_file;
        self.metrics.store_bytes.set(i64::try_from(on_disk).unwrap_or(i64::MAX));
        self.volume.keep_room_for_copy(unwritten_copy_bytes(space));
        let is_short = self.volume.short_of_space();
        let fill = StoreFill { space, is_short };
        *self.fill.lock() = Some(fill);
        self.order.lock().observe(fill, self.age());
        Some(fill)
    }

    /// Does what is due, for as long as the node runs.
    pub(crate) async fn keep_in_proportion(self: Arc<Self>) {
        // The tenants' shares leave room for a copy from the first moment.
        if let Some(engine) = self.engine() {
            self.fill(&engine);
        }
        tokio::join!(
            self.release_when_due(),
            self.clean_segments_when_due(),
            self.clean_when_due()
        );
    }

    /// Beside all other work, which may take minutes: it needs no room, and a full volume waits for it.
    async fn release_when_due(self: &Arc<Self>) {
        let mut has_failed = false;
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            let Some(engine) = self.engine() else { continue };
            if self
                .fill(&engine)
                .is_some_and(|fill| fill.is_release_due() && (fill.is_short || !has_failed))
            {
                let this = Arc::clone(self);
                if let Ok(Err(error)) = apart(move || this.release_free_pages(&engine)).await
                    && !std::mem::replace(&mut has_failed, true)
                {
                    tracing::warn!(%error, "the state store cannot give free pages back to the volume");
                }
            }
        }
    }

    /// Also beside the other work: sled's file would grow for as long as a copy or a pass over a large store takes.
    async fn clean_segments_when_due(self: &Arc<Self>) {
        let mut cleaned = self.age();
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            let is_loose = self.fill.lock().is_some_and(StoreFill::is_sled_loose);
            let interval = if is_loose {
                LOOSE_CLEANING_INTERVAL
            } else {
                CLEANING_INTERVAL
            };
            if let Some(engine) = self.engine().filter(|_| self.age() >= cleaned + interval) {
                let this = Arc::clone(self);
                // `apart` says why if it did not come to its end.
                let _ = apart(move || this.clean_segments(&engine)).await;
                cleaned = self.age();
            }
        }
    }

    async fn clean_when_due(self: &Arc<Self>) {
        let now = || self.clock.instant();
        let rest = |started: Instant| now() + (now().duration_since(started) * REST_TIMES).clamp(REST_MIN, REST_MAX);
        let (mut next_copy, mut next_pass, mut last_copy) = (now(), now(), SpaceUse::default());
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            let Some(engine) = self.engine() else { continue };
            let (Some(fill), Ok(turn)) = (self.fill(&engine), Arc::clone(&self.turn).try_lock_owned()) else {
                continue;
            };
            let (started, this) = (now(), Arc::clone(self));
            if started >= next_copy && fill.is_copy_due(last_copy) {
                // It says itself what came of it; what was in its way may have changed next time.
                if self.run(turn, CopyCause::Garbage).await.is_ok() {
                    last_copy = self.fill(&engine).map_or(last_copy, |fill| fill.space);
                }
                next_copy = rest(started);
            } else if let Some((scope, pace)) = self.due_pass(fill).filter(|_| started >= next_pass) {
                let changed = apart(move || this.clean_values(&engine, scope, pace)).await;
                if let Ok(Err(error)) = &changed {
                    tracing::warn!(%error, "the state store cannot clean its value log");
                }
                // Damaged values stay, and a full volume stops a pass.
                if !matches!((changed, scope), (Ok(Ok(1..)), _) | (Ok(Ok(_)), CleaningScope::Order)) {
                    next_pass = rest(started);
                }
            }
        }
    }
}
