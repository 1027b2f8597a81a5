//! The state store's file in proportion to what it holds.
//!
//! sled and the value log use freed parts of their files again, and hardly ever give them back. So a member copies what is live into a new
//! file when the old one has become many times as large, and when it is short of space as soon as that gives some back;
//! clients can ask for it too (etcd's
//! `defrag`). [`Fill::is_due`] decides; the rest of this module does it. A full volume has no room for a copy, so there the value log
//! gives its free pages back first. In between, sled's segments are cleaned, which slows the file's growth under steady writes.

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
use althing_store::{Defragmented, SledOptions, SledStore, StateStore, StoreError};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Mutex, OwnedMutexGuard};

/// How often a member looks at its file.
const LOOK_INTERVAL: Duration = Duration::from_secs(2);
/// How often it has sled's segments cleaned. A file that grows with its data gains nothing from that, and pays each time.
const CLEANING_INTERVAL: Duration = Duration::from_secs(60);
/// A file below this is left alone: it costs less than the copies would.
const FILE_BYTES_MIN: u64 = 32 << 20;
/// Percent of what is live that the files may take. sled keeps its parts half full on average, and what waits for a compaction
/// comes and goes.
const FILE_PERCENT: u64 = 400;
/// The same of a member that is short of space.
const SHORT_BYTES_MIN: u64 = 8 << 20;
const SHORT_PERCENT: u64 = 150;
/// After a copy that a member made by itself, so many times as long as it took none is made, and no less than
/// `REST_MIN`.
const REST_TIMES: u32 = 10;
const REST_MIN: Duration = Duration::from_secs(20);
/// How long a defragmentation waits for the deletion of compacted history, which it would copy otherwise.
const SWEEP_TIMEOUT: Duration = Duration::from_secs(30);
/// How often it looks whether that is done.
const SWEEP_INTERVAL: Duration = Duration::from_millis(50);

/// What a decision needs to know of the file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Fill {
    /// Bytes of the file.
    pub(crate) on_disk: u64,
    /// Bytes of the rows in it.
    pub(crate) in_use: u64,
}

impl Fill {
    /// Whether the file should be copied now.
    #[must_use]
    pub(crate) fn is_due(self, short_of_space: bool) -> bool {
        let (least, percent) = if short_of_space {
            (SHORT_BYTES_MIN, SHORT_PERCENT)
        } else {
            (FILE_BYTES_MIN, FILE_PERCENT)
        };
        self.on_disk >= least && 100 * self.on_disk >= percent * self.in_use
    }

    /// Whether a copy would give little back, because the last one came out as `copy`. Small rows stay in sled, which needs twice
    /// their bytes however new it is.
    fn is_as_tight_as(self, copy: Self) -> bool {
        4 * self.on_disk <= 5 * copy.on_disk && 5 * self.in_use >= 4 * copy.in_use
    }
}

/// How much of its time a copy takes from others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Pace {
    /// Half of it: a client waits for the end.
    Brisk,
    /// A fifth.
    Gentle,
}

impl Pace {
    /// Pauses for each moment of work.
    fn pauses(self) -> u32 {
        match self {
            Self::Brisk => 1,
            Self::Gentle => 4,
        }
    }
}

/// Why nothing was defragmented.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DefragError {
    /// The volume has no room for a copy.
    #[error(
        "a copy of {in_use} bytes of rows does not fit on the volume, which has {free} bytes free for it; delete more, compact, and try again, \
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

/// Copies the state store's file when it is asked to, and when the file is due.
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
        }
    }

    fn engine(&self) -> Option<SledStore> {
        let stores = self.stores.all();
        // The engine is every group's.
        stores.first().map(|(_, store)| store.engine().clone())
    }

    fn in_use(&self) -> u64 {
        let stores = self.stores.all();
        stores.iter().map(|(_, store)| store.rows_size().in_use).sum()
    }

    /// Copies what is live into a new file for a client, beside everything else. A copy that is under way ends first: the client
    /// cannot know when the member makes one by itself.
    ///
    /// # Errors
    /// If there is no room for it, or the disk refuses.
    pub(crate) async fn defragment(self: &Arc<Self>) -> Result<Defragmented, DefragError> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        self.run(turn, Pace::Brisk).await
    }

    async fn run(self: &Arc<Self>, turn: OwnedMutexGuard<()>, pace: Pace) -> Result<Defragmented, DefragError> {
        self.wait_for_sweeps().await;
        self.note("started to defragment the state store".to_owned());
        let this = Arc::clone(self);
        // `apart` says why if the copy did not come to its end.
        let copied = apart(move || {
            let _turn = turn;
            this.copy(pace)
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
                // No batch is applied during a step, and the apply thread must get its turn.
                std::thread::sleep(self.clock.instant().duration_since(last) * pace.pauses());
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

    fn copy(&self, pace: Pace) -> Result<Defragmented, DefragError> {
        let (engine, in_use) = (self.engine().ok_or(DefragError::Stopped)?, self.in_use());
        let disk_space = &self.volume.disk_space;
        // A copy that no client has asked for must not make the member refuse writes.
        let spares_writes = pace == Pace::Gentle && !self.volume.short_of_space();
        let kept = if spares_writes { disk_space.free_again() } else { 0 };
        let fits = || disk_space.takes_copy(in_use, kept);
        let fits = fits() || !spares_writes && disk_space.clear() && fits();
        let no_room = || DefragError::NoRoom {
            in_use,
            free: disk_space.free().saturating_sub(kept),
        };
        if !fits {
            return Err(no_room());
        }
        let options = SledOptions {
            cache_bytes: self.cache_bytes,
        };
        let (mut is_full, mut pause) = (false, self.pauses(pace));
        let go_on = || {
            let is_running = pause();
            let free = disk_space.free();
            is_full = !disk_space.takes_cleaning(free) || free < kept;
            !is_full && is_running
        };
        match engine.defragment(options, go_on) {
            Err(_) if is_full => Err(no_room()),
            copied => Ok(copied?),
        }
    }

    /// Copies the file whenever it is due, for as long as the node runs.
    pub(crate) async fn keep_in_proportion(self: Arc<Self>) {
        let (mut rested, mut last_copy) = (self.clock.instant(), Fill::default());
        let (mut cleaned, mut has_warned) = (rested, false);
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            let Some(engine) = self.engine() else { continue };
            if self.volume.short_of_space() {
                let (this, engine) = (Arc::clone(&self), engine.clone());
                if let Ok(Err(error)) = apart(move || this.release_free_pages(&engine)).await
                    && !std::mem::replace(&mut has_warned, true)
                {
                    tracing::warn!(%error, "the state store cannot give free pages back to the volume");
                }
            }
            let Ok(on_disk) = engine.size_on_disk() else { continue };
            self.metrics.store_bytes.set(i64::try_from(on_disk).unwrap_or(i64::MAX));
            let Ok(turn) = Arc::clone(&self.turn).try_lock_owned() else {
                continue;
            };
            let (started, in_use) = (self.clock.instant(), self.in_use());
            let fill = Fill { on_disk, in_use };
            if started >= rested && fill.is_due(self.volume.short_of_space()) && !fill.is_as_tight_as(last_copy) {
                // It says itself what came of it; what was in its way may have changed next time.
                if let Ok(done) = self.run(turn, Pace::Gentle).await {
                    let (on_disk, in_use) = (done.after, self.in_use());
                    last_copy = Fill { on_disk, in_use };
                }
                let ended = self.clock.instant();
                rested = ended + (ended.duration_since(started) * REST_TIMES).max(REST_MIN);
            } else if started >= cleaned + CLEANING_INTERVAL {
                let this = Arc::clone(&self);
                // `apart` says why if it did not come to its end.
                let _ = apart(move || this.clean_segments(&engine)).await;
                cleaned = self.clock.instant();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn a_file_is_copied_again_only_after_it_has_grown_or_lost_rows() {
        let fill = |on_disk, in_use| Fill { on_disk, in_use };
        let later = [fill(210, 100), fill(260, 100), fill(200, 70)];
        assert_eq!(
            later.map(|now| now.is_as_tight_as(fill(200, 100))),
            [true, false, false]
        );
        assert!(!fill(210, 100).is_as_tight_as(Fill::default()));
    }

    #[test]
    fn a_file_is_copied_when_it_is_many_times_what_is_live() {
        for (on_disk, in_use, short, expected, why) in [
            (1_300, 12, false, true, "after a burst"),
            (31, 0, false, false, "it is small"),
            (300, 100, false, false, "three times is sled's own way"),
            (400, 100, false, true, "four times is not"),
            (160, 100, true, true, "the volume is full"),
            (140, 100, true, false, "it would give little back"),
            (10, 0, true, true, "little is much on a full volume"),
        ] {
            let fill = Fill {
                on_disk: on_disk * MIB,
                in_use: in_use * MIB,
            };
            assert_eq!(fill.is_due(short), expected, "{why}");
        }
    }
}
