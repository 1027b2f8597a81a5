//! Space on the volume. A segment is allocated as a whole before it is needed, and every batch reserves its segments
//! before its first byte is written. So a full volume refuses a whole batch before anything of it was written, and
//! never interrupts one.

use super::{STATE_BYTES_MAX, STATE_RECORD_BYTES, Wal};
use crate::error::{WalError, is_full};
use crate::record::{BATCH_END_BYTES, Record, SEGMENT_HEADER_BYTES};
use crate::segment::{Filling, io_error};
use std::path::PathBuf;

/// Bytes of the next segment that one call of `prepare` fills at least: about a millisecond, so that no batch waits long for it.
pub(super) const PREPARE_BYTES: u64 = 1 << 20;
const PREPARE_BYTES_MAX: u64 = 8 << 20;
/// Bytes at the end of a segment that only compactions may use; enough for more than a hundred. On a full volume, a
/// compaction may free the segment that the next write needs. If it needed a new segment itself, the log would be
/// stuck.
const CUTS_BYTES: u64 = 16 << 10;
/// A segment must be at least this many times larger than these bytes. Smaller segments, as in tests, reserve nothing
/// for compactions.
const CUTS_SHARE: u64 = 64;

/// Bytes of a segment that records other than compactions may use.
pub(super) fn without_cuts(segment: u64) -> u64 {
    if segment >= CUTS_BYTES * CUTS_SHARE {
        segment - CUTS_BYTES
    } else {
        segment
    }
}

impl Wal {
    /// Sets a function that the log asks before it allocates more of a segment: whether the volume has this many bytes
    /// for it. `false` counts as a full volume, but no write was needed to find out. Without the function, the log
    /// takes all the space there is.
    pub fn ask_for_room(&mut self, may_grow: impl Fn(u64) -> bool + Send + 'static) {
        self.may_grow = Box::new(may_grow);
    }

    /// Fills a part of the next segment, if none is ready and the active one is half full. Call it when the log is
    /// idle: otherwise the batch that needs the segment waits until all of it is filled.
    ///
    /// # Errors
    /// `NoSpace` if the volume has no space for it; the active segment still has space for a while. Any other failure
    /// is final.
    pub fn prepare(&mut self) -> Result<(), WalError> {
        self.check_usable()?;
        if !self.lacks_next() {
            // The volume refused a segment, but an old one may have been freed since.
            self.out_of_space = false;
            return Ok(());
        }
        // It keeps pace with large batches, or the one that fills the active segment would wait for all that is left.
        let behind = self
            .next_bytes()
            .saturating_sub(2 * self.active_bytes().saturating_sub(self.offset));
        let result = self.fill(behind.clamp(PREPARE_BYTES, PREPARE_BYTES_MAX));
        if matches!(result, Err(WalError::NoSpace { .. })) && self.make_room()? {
            return Ok(());
        }
        self.latch(result)
    }

    /// Whether it is time to allocate the next segment.
    #[must_use]
    pub fn lacks_next(&self) -> bool {
        self.spares.is_empty() && self.offset * 2 >= self.active_bytes()
    }

    /// Bytes of the next segment that are not allocated yet.
    #[must_use]
    pub fn next_bytes(&self) -> u64 {
        let filled = self.filling.as_ref().map_or(0, |filling| filling.at);
        self.options.segment_bytes.saturating_sub(filled)
    }

    /// Frees the segments of entries that are kept for other members; `false` if that freed nothing.
    fn make_room(&mut self) -> Result<bool, WalError> {
        let before = self.segments.len();
        self.let_go();
        let result = self.sync_active().and_then(|()| self.collect_garbage());
        self.latch(result)?;
        Ok(self.segments.len() < before)
    }

    /// Whether the volume refused a segment at the last attempt.
    #[must_use]
    pub fn wants_space(&self) -> bool {
        self.out_of_space
    }

    /// Reserves all segments that records of these sizes will open, if there are `groups` groups afterwards.
    pub(super) fn reserve(&mut self, groups: usize, sizes: impl IntoIterator<Item = usize>) -> Result<(), WalError> {
        let needed = self.rolls(groups, sizes);
        while self.spares.len() < needed {
            let result = self.fill(u64::MAX);
            if matches!(result, Err(WalError::NoSpace { .. })) && self.make_room()? {
                continue;
            }
            self.latch(result)?;
        }
        Ok(())
    }

    /// Reserves space for a compaction.
    pub(super) fn reserve_cut(&mut self) -> Result<(), WalError> {
        if self.offset + (STATE_RECORD_BYTES + BATCH_END_BYTES) as u64 <= self.active_bytes() {
            return Ok(());
        }
        self.reserve(self.groups.len(), [STATE_RECORD_BYTES])
    }

    /// The offset in the active segment at which this record and the end of its batch must end at the latest.
    pub(super) fn limit(&self, record: &Record) -> u64 {
        match record {
            Record::Compact(_) => self.active_bytes(),
            Record::HardState(_)
            | Record::Entry(_)
            | Record::Rewrite(_)
            | Record::Reset(_)
            | Record::BatchEnd { .. } => without_cuts(self.active_bytes()),
        }
    }

    /// Number of segments that `push` opens for records of these sizes.
    fn rolls(&self, groups: usize, sizes: impl IntoIterator<Item = usize>) -> usize {
        let states = groups * STATE_BYTES_MAX;
        let header = SEGMENT_HEADER_BYTES as u64;
        let mut rolls = 0;
        let mut used = self.offset + self.batch.len() as u64;
        let mut limit = without_cuts(self.active_bytes());
        for bytes in sizes {
            if used + (bytes + BATCH_END_BYTES) as u64 > limit {
                rolls += 1;
                used = header;
                limit = without_cuts(self.options.segment_bytes);
            }
            if used == header {
                used += states as u64;
            }
            used += bytes as u64;
        }
        rolls
    }

    /// Fills up to `bytes` of the next segment, and makes it a spare when it is complete.
    pub(super) fn fill(&mut self, bytes: u64) -> Result<(), WalError> {
        if !(self.may_grow)(self.next_bytes()) {
            if let Some(filling) = self.filling.take() {
                self.give_back(filling)?;
            }
            return Err(self.no_space());
        }
        if self.filling.is_none() {
            let path = self.next_spare_path("new");
            self.filling = Some(self.roomy(|wal| Filling::begin(&*wal.disk, path))?);
        }
        let mut filling = self.filling.take().expect("invariant: just set");
        let whole = self.options.segment_bytes;
        let filled = filling.fill(bytes, whole);
        match filled {
            Ok(true) => {
                let spare = self.next_spare_path("spare");
                let from = filling.path;
                self.disk.rename(&from, &spare).map_err(io_error("rename", &from))?;
                self.spares.push(spare);
                self.out_of_space = false;
                Ok(())
            }
            Ok(false) => {
                self.filling = Some(filling);
                Ok(())
            }
            Err(error) => {
                self.give_back(filling)?;
                self.roomy(|_| Err(error))
            }
        }
    }

    /// Removes a half-made segment, so that its space is available to others on the volume.
    fn give_back(&self, filling: Filling) -> Result<(), WalError> {
        let path = filling.path.clone();
        drop(filling);
        self.disk.remove(&path).map_err(io_error("remove", &path))
    }

    fn no_space(&mut self) -> WalError {
        self.out_of_space = true;
        WalError::NoSpace {
            dir: self.dir.clone(),
            bytes: self.options.segment_bytes,
        }
    }

    /// Turns the error of a full volume into `NoSpace`.
    fn roomy<T>(&mut self, act: impl FnOnce(&Self) -> Result<T, WalError>) -> Result<T, WalError> {
        match act(self) {
            Err(WalError::Io { source, .. }) if is_full(&source) => Err(self.no_space()),
            other => other,
        }
    }

    pub(super) fn next_spare_path(&mut self, ending: &str) -> PathBuf {
        let path = self.dir.join(format!("{:04x}.{ending}", self.next_spare));
        self.next_spare += 1;
        path
    }
}
