//! The log writer, with group commit: all writes that gathered during one sync share the next one.

use crate::clock::Clock;
use crate::config::RAFT_THREADS_MAX;
use crate::mailbox::Mailbox;
use crate::replica::event_loops::{EventLoops, loop_of_token};
use crate::replica::message::WalJob;
use crate::replica::pending::PendingRequests;
use crate::runtime::die;
use crate::storage::disk_space::{DiskSpace, RETRY_INTERVAL};
use crate::storage::volume_status::DiskWait;
use crate::telemetry::metrics::Metrics;
use althing_admin::history::{EventKind, HistoryEvent};
use althing_raft::io::StoredAppend;
use althing_routing::health::SyncTimes;
use althing_routing::replicas::stored_append::UnreadAppend;
use althing_shard::{Event, WriteToken};
use althing_wal::{Wal, WalError};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// How often to look whether what the log can do without still has room.
const ROOM_INTERVAL: Duration = Duration::from_secs(1);
/// For how long one such look copies entries, unless writes come.
const SHRINK_TIME_MAX: Duration = Duration::from_millis(250);
/// A sync that takes longer is an event: half of the usual election timeout, while disks take milliseconds.
const SLOW_SYNC: Duration = Duration::from_millis(500);

/// The last write of each event loop that a sync covers.
type LastWrites = [Option<WriteToken>; RAFT_THREADS_MAX];

/// The thread's state.
pub(crate) struct Writer {
    pub(crate) wal: Wal,
    /// Where the work comes from.
    pub(crate) mailbox: Arc<Mailbox<WalJob>>,
    /// The event loop, which is told what is durable.
    pub(crate) event_loops: Arc<EventLoops>,
    pub(crate) pending_requests: Arc<PendingRequests>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) clock: Clock,
    /// Set while the volume has no room for the next segment.
    pub(crate) starved: Arc<AtomicBool>,
    /// Shows whether the volume answers.
    pub(crate) wait: Arc<DiskWait>,
    pub(crate) syncs: Arc<Mutex<SyncTimes>>,
    /// Takes what is to be read back and sent.
    pub(crate) reader: SyncSender<UnreadAppend>,
    /// Measures the volume.
    pub(crate) disk_space: DiskSpace,
    pub(crate) erasure: Option<LogErasure>,
}

/// An erasure that was asked for.
pub(crate) struct LogErasure {
    done: oneshot::Sender<()>,
    has_begun: bool,
    next_step: Instant,
}

impl Writer {
    /// Runs until the mailbox is closed and empty.
    pub(crate) fn run(mut self) {
        self.write_all();
        if let Err(error) = self.wal.close() {
            die("the log cannot be closed", &error);
        }
    }

    fn write_all(&mut self) {
        let disk_space = self.disk_space.clone();
        self.wal.ask_for_room(move |bytes| disk_space.takes_segment(bytes));
        let mut look_at = self.clock.instant();
        loop {
            let now = self.clock.instant();
            if look_at <= now && self.has_extras() {
                look_at = now + ROOM_INTERVAL;
                self.wait.begin(self.clock);
                self.make_room();
                self.wait.end();
            }
            self.erase_some();
            let step = self.erasure.as_ref().map(|erasure| erasure.next_step);
            let retry = self.wal.wants_space().then(|| now + RETRY_INTERVAL);
            let look = self.has_extras().then_some(look_at);
            let Some(jobs) = self.mailbox.take(retry.into_iter().chain(look).chain(step).min()) else {
                return;
            };
            self.wait.begin(self.clock);
            if !jobs.is_empty() {
                let started = self.clock.instant();
                let mut last = LastWrites::default();
                let mut others = Vec::new();
                let mut jobs = VecDeque::from(jobs);
                while let Some(job) = jobs.pop_front() {
                    if !self.append(job, &mut jobs, &mut last, &mut others) {
                        return;
                    }
                }
                self.sync(started, last, others);
            }
            self.prepare();
            self.wait.end();
        }
    }

    /// Appends, and waits for room if it takes that, while what comes gathers in `later`; `false` if the node ends first. What is
    /// then not written was promised to no client.
    fn append(
        &mut self,
        job: WalJob,
        later: &mut VecDeque<WalJob>,
        last: &mut LastWrites,
        others: &mut Vec<oneshot::Sender<()>>,
    ) -> bool {
        loop {
            let result = match &job {
                WalJob::Write { writes, .. } | WalJob::WriteFor { writes, .. } => self.wal.append(writes),
                WalJob::Compact {
                    group,
                    up_to,
                    keep_after,
                } => self.wal.compact_keeping(*group, *up_to, *keep_after),
                WalJob::Send(append) => {
                    self.find(append);
                    Ok(())
                }
                WalJob::Forget(groups) => {
                    groups.iter().for_each(|group| self.wal.forget(*group));
                    Ok(())
                }
                WalJob::Erase(_) => Ok(()),
            };
            match result {
                Ok(()) => break,
                Err(error @ WalError::NoSpace { .. }) => {
                    if !self.starved.swap(true, Ordering::AcqRel) {
                        tracing::error!(%error, "the volume is full: writes wait, reads go on");
                    }
                    if self.mailbox.is_closed() {
                        return false;
                    }
                    if last.iter().any(Option::is_some) || !others.is_empty() {
                        // What was appended before need not wait with it.
                        self.sync(self.clock.instant(), std::mem::take(last), std::mem::take(others));
                    }
                    later.extend(self.mailbox.take(Some(self.clock.instant())).into_iter().flatten());
                    if !self.cut_ahead(later) && !self.disk_space.clear() {
                        std::thread::sleep(RETRY_INTERVAL);
                    }
                }
                Err(error) => die("the log cannot be written", &error),
            }
        }
        match job {
            WalJob::Write { token, .. } => last[loop_of_token(token)] = Some(token),
            WalJob::WriteFor { done, .. } => others.push(done),
            WalJob::Erase(done) => {
                self.erasure = Some(LogErasure {
                    done,
                    has_begun: false,
                    next_step: self.clock.instant(),
                })
            }
            WalJob::Compact { .. } | WalJob::Send(_) | WalJob::Forget(_) => {}
        }
        true
    }

    /// Truncates the log as jobs behind a write ask for, while that write waits for room: this may free a segment. `false` if there was none.
    /// Such a job covers only entries that were durable when it was sent, so none that waits.
    fn cut_ahead(&mut self, later: &mut VecDeque<WalJob>) -> bool {
        let before = later.len();
        later.retain(|job| {
            let WalJob::Compact {
                group,
                up_to,
                keep_after,
            } = job
            else {
                return true;
            };
            match self.wal.compact_keeping(*group, *up_to, *keep_after) {
                Ok(()) => false,
                // It takes a segment itself, or its log begins with a snapshot that waits, too.
                Err(WalError::NoSpace { .. } | WalError::Misuse { .. }) => true,
                Err(error) => die("the log cannot be written", &error),
            }
        });
        let cut = later.len() < before;
        if cut {
            self.sync(self.clock.instant(), LastWrites::default(), Vec::new());
        }
        cut
    }

    /// Finds the entries of an append in the log, and has them read and sent.
    fn find(&self, append: &StoredAppend) {
        match UnreadAppend::find(&self.wal, append) {
            // Full: the append is lost, as it might be on the way.
            Ok(unread) => drop(self.reader.try_send(unread)),
            Err(forgotten) => self.event_loops.tell(forgotten.into()),
        }
    }

    /// Does a step of the erasure, if one is due. It takes half of the time, and begins only while a further segment fits beside the reserve.
    fn erase_some(&mut self) {
        let began = self.clock.instant();
        let Some(mut erasure) = self.erasure.take_if(|erasure| erasure.next_step <= began) else {
            return;
        };
        self.wait.begin(self.clock);
        let stepped = if erasure.has_begun {
            self.wal.erase_some()
        } else if self.disk_space.takes_segment_ahead(self.wal.next_bytes()) {
            erasure.has_begun = true;
            self.wal.begin_erasure().map(|()| true)
        } else {
            Ok(false)
        };
        self.wait.end();
        let ended = self.clock.instant();
        erasure.next_step = match stepped {
            Ok(true) => ended + ended.duration_since(began),
            Ok(false) | Err(WalError::NoSpace { .. }) => ended + ROOM_INTERVAL,
            Err(error) => die("the log cannot be erased", &error),
        };
        if erasure.has_begun && !self.wal.is_erasing() {
            self.report_size();
            // The caller may be gone with its node.
            let _ = erasure.done.send(());
        } else {
            self.erasure = Some(erasure);
        }
    }

    fn has_extras(&self) -> bool {
        self.wal.keeps() || self.wal.may_shrink()
    }

    /// What is kept for other members, and old segments, go before clients are refused anything.
    fn make_room(&mut self) {
        let Ok(volume) = self.disk_space.measure() else { return };
        let is_cramped = !self.disk_space.takes_extras(volume.free);
        if let Err(error) = self.wal.set_cramped(is_cramped) {
            die("the log cannot remove a spare segment", &error);
        }
        if !is_cramped {
            return;
        }
        if self.wal.keeps() {
            tracing::warn!(
                free = volume.free,
                "the volume is filling: the log keeps nothing more for members that are behind"
            );
            self.wal.let_go();
        }
        let end = self.clock.instant() + SHRINK_TIME_MAX;
        loop {
            // Untimed: most of these write nothing.
            self.sync_wal();
            if !self.wal.has_garbage() || !self.mailbox.is_empty() || self.clock.instant() >= end {
                break;
            }
        }
        self.report_size();
    }

    fn sync_wal(&mut self) {
        if let Err(error) = self.wal.sync() {
            die("the log cannot be made durable", &error);
        }
    }

    fn report_size(&self) {
        let bytes = i64::try_from(self.wal.disk_bytes()).unwrap_or(i64::MAX);
        self.metrics.wal_bytes.set(bytes);
    }

    fn sync(&mut self, started: Instant, last: LastWrites, others: Vec<oneshot::Sender<()>>) {
        self.sync_wal();
        let ended = self.clock.instant();
        // Clients wait for this, and for nothing below.
        for token in last.into_iter().flatten() {
            self.pending_requests.synced(token, started, ended);
            self.event_loops.tell(Event::Written(token));
        }
        for done in others {
            // The caller may have given up.
            let _ = done.send(());
        }
        let metrics = &self.metrics;
        let took = ended.duration_since(started);
        metrics.wal_fsync.observe(took.as_secs_f64());
        metrics.recent.syncs.add(took);
        if last.iter().any(Option::is_some) {
            self.syncs.lock().add(self.clock.now(), took);
        }
        if took >= SLOW_SYNC {
            let text = format!("a sync of the log took {:.1} s", took.as_secs_f64());
            metrics.recent.note(HistoryEvent::new(EventKind::SlowSync, "", text));
        }
        self.report_size();
    }

    /// Makes the next segment, a little at a time, while no write waits for it.
    fn prepare(&mut self) {
        // Out of the reserve only what is needed: deletions are written there.
        let ahead = self.wal.lacks_next() && !self.wal.wants_space();
        if !ahead || self.disk_space.takes_segment_ahead(self.wal.next_bytes()) {
            match self.wal.prepare() {
                Ok(()) | Err(WalError::NoSpace { .. }) => {}
                Err(error) => die("the log cannot make its next segment", &error),
            }
        }
        let starved = self.wal.wants_space();
        if self.starved.swap(starved, Ordering::AcqRel) != starved {
            tracing::warn!(
                starved,
                "whether the volume has room for the log's next segment has changed"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::entry::{Entry, Payload};
    use althing_raft::ids::Term;
    use althing_raft::ids::{GroupId, Index, LogPosition};
    use althing_wal::GroupWrite;
    use althing_wal::Options;
    use althing_wal::sim_disk::SimDisk;
    use std::path::Path;
    use std::sync::mpsc::sync_channel;

    const GROUP: GroupId = GroupId::FIRST_SHARD;

    fn write(index: u64, bytes: usize) -> GroupWrite {
        let entry = Entry {
            term: Term(1),
            index: Index(index),
            payload: Payload::Command(vec![7_u8; bytes].into()),
        };
        GroupWrite {
            group: GROUP,
            hard_state: None,
            reset_to: None,
            entries: vec![entry],
        }
    }

    #[tokio::test]
    async fn a_write_that_waits_for_room_gets_it_from_a_cut_that_was_asked_for_behind_it() {
        let disk = SimDisk::new(1);
        let options = Options { segment_bytes: 4096 };
        let (mut wal, _) = Wal::open(Arc::new(disk.clone()), Path::new("/wal"), options).unwrap();
        // Two segments that could die, and a third that is half full.
        let last = 48;
        for index in 1..=last {
            wal.append(&[write(index, 100)]).unwrap();
            wal.sync().unwrap();
        }
        assert_eq!(wal.stats().segments, 3);
        disk.fill(true);
        let mailbox = Arc::new(Mailbox::default());
        let (done, written) = oneshot::channel();
        let larger_than_what_is_left = write(last + 1, 3_000);
        mailbox.push(WalJob::WriteFor {
            writes: vec![larger_than_what_is_left],
            done,
        });
        mailbox.push(WalJob::Compact {
            group: GROUP,
            up_to: LogPosition {
                term: Term(1),
                index: Index(last),
            },
            keep_after: Index(last),
        });
        let dir = tempfile::tempdir().unwrap();
        let writer = Writer {
            wal,
            mailbox: Arc::clone(&mailbox),
            event_loops: Arc::default(),
            pending_requests: Arc::default(),
            metrics: Arc::new(Metrics::new("1".to_owned())),
            clock: Clock::start(),
            starved: Arc::default(),
            wait: Arc::default(),
            syncs: Arc::default(),
            reader: sync_channel(1).0,
            disk_space: DiskSpace::new(dir.path().to_owned(), 0),
            erasure: None,
        };
        let starved = Arc::clone(&writer.starved);
        let thread = std::thread::spawn(move || writer.run());
        // Some tries of 200 ms.
        let written = tokio::time::timeout(Duration::from_secs(20), written).await;
        written.expect("the cut waits behind the write").unwrap();
        mailbox.close();
        thread.join().unwrap();
        assert!(!starved.load(Ordering::Acquire), "clients may write again");
    }
}
