//! Rule 11: bounds the writes that sled has queued, because it can deadlock with more of them.
//!
//! sled writes each buffer of its log on a pool of seven threads, and each write ends by taking the lock of the segment
//! accountant. The same pool shortens the file. A thread that needs the file to grow again waits for that task, and holds
//! the lock meanwhile (`SegmentAccountant::bump_tip`). If seven writes are ahead of the task, they take all threads.
//!
//! So a batch waits until earlier batches are on disk. `flush` would also wait for the latest one, and sled has no other
//! documented call for this. These calls are public, hidden from its documentation, and safe under the pinned version.
//!
//! The bound is an estimate. A batch that could queue seven writes by itself is paced, see `pacer.rs`.

use super::BATCH_BYTES;
use super::pacer::BatchPacer;
use std::collections::VecDeque;

/// Most writes that may be queued, by the estimate of [`writes`]. It leaves room for segments that small batches fill.
const WRITES_MAX: usize = 6;
/// Weight that fills a segment of 512 KiB, about.
const SEGMENT_WEIGHT: usize = 2 * BATCH_BYTES;
/// A batch of ordinary writes stays far below this.
const PACED_WEIGHT: usize = 2 * SEGMENT_WEIGHT;

/// Writes that a batch queues: its manifest, its last rows, and each segment that it fills.
fn writes(weight: usize) -> usize {
    2 + weight / SEGMENT_WEIGHT
}

/// The position up to which sled's log is on disk.
pub(super) fn durable(db: &sled::Db) -> sled::Lsn {
    db.context.pagecache.log.stable_offset()
}

/// Only a reservation tells where the log ends. sled cancels some itself, and skips them when it reads the log.
/// It must be cancelled: completed, it would free page 0.
pub(super) fn log_end(log: &sled::Log) -> sled::Result<(sled::Lsn, sled::DiskPtr)> {
    log.reserve(sled::LogKind::Free, 0, &(), &sled::pin())?.abort()
}

/// The batches of one database that may not be on its disk yet, oldest first.
#[derive(Default)]
pub(super) struct Backlog {
    queued: VecDeque<Queued>,
    pacer: BatchPacer,
}

struct Queued {
    /// A position in sled's log behind the batch. One inside it would not do: a batch becomes stable as a whole.
    end: sled::Lsn,
    writes: usize,
}

impl Backlog {
    /// Applies a batch of this weight, once the disk has taken enough of the earlier ones. Returns its end in the log.
    pub(super) fn apply(&mut self, db: &sled::Db, batch: sled::Batch, weight: usize) -> sled::Result<sled::Lsn> {
        let log = &db.context.pagecache.log;
        let writes = writes(weight);
        self.wait_for_room(log, writes)?;
        self.pacer.apply(db, batch, weight >= PACED_WEIGHT)?;
        let (end, _) = log_end(log)?;
        self.note_writes(end, writes);
        Ok(end)
    }

    pub(super) fn wait_for_room(&mut self, log: &sled::Log, writes: usize) -> sled::Result<()> {
        if let Some(end) = self.make_room(writes) {
            log.make_stable(end)?;
        }
        Ok(())
    }

    /// Counts writes that are queued until the log is stable up to `end`.
    pub(super) fn note_writes(&mut self, end: sled::Lsn, writes: usize) {
        self.queued.push_back(Queued { end, writes });
    }

    /// Forgets the oldest batches until so many more writes fit. Returns up to where the log must be stable first.
    fn make_room(&mut self, writes: usize) -> Option<sled::Lsn> {
        let mut end = None;
        while self.queued.iter().map(|queued| queued.writes).sum::<usize>() + writes > WRITES_MAX {
            let Some(oldest) = self.queued.pop_front() else { break };
            end = Some(oldest.end);
        }
        end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For each batch of these weights, the number of the last batch that it waits for.
    fn waits(weights: &[usize]) -> Vec<Option<sled::Lsn>> {
        let mut backlog = Backlog::default();
        let apply = |(end, &weight)| {
            let writes = writes(weight);
            let wait = backlog.make_room(writes);
            backlog.queued.push_back(Queued { end, writes });
            wait
        };
        (0..).zip(weights).map(apply).collect()
    }

    #[test]
    fn three_small_batches_are_queued_at_most() {
        assert_eq!(waits(&[1, BATCH_BYTES, 1, 1, 1]), [None, None, None, Some(0), Some(1)]);
    }

    #[test]
    fn a_large_batch_is_queued_alone() {
        assert_eq!(waits(&[1, 1, 2 << 20, 1]), [None, None, Some(1), Some(2)]);
    }

    #[test]
    fn a_batch_is_on_disk_when_the_third_one_after_it_is_applied() {
        let dir = tempfile::tempdir().unwrap();
        let db = sled::Config::new()
            .path(dir.path())
            .flush_every_ms(None)
            .open()
            .unwrap();
        let (mut backlog, mut ends) = (Backlog::default(), Vec::new());
        for number in 0..300_usize {
            let mut batch = sled::Batch::default();
            batch.insert(&number.to_be_bytes(), vec![7; 3_000]);
            ends.push(backlog.apply(&db, batch, 3_000).unwrap());
            if let Some(earlier) = number.checked_sub(3) {
                assert!(durable(&db) >= ends[earlier]);
            }
        }
    }
}
