//! Frees segments, and copies the live entries of slow groups that keep them.
//!
//! Segments are freed from the oldest on. A single entry of a group that writes once a week would keep all later
//! segments on the volume. So once most of the log is garbage, the live entries of its oldest segment are copied to the
//! end, as in every log-structured store; raft-engine calls this the rewrite queue. A copy is a record of its own kind:
//! unlike an entry it does not replace the tail of the log, so it can be written at any time. The original is freed
//! only after the copy was synced.

use super::Wal;
use super::kept::read_run;
use crate::error::WalError;
use crate::record::{Record, entry_record_len};
use crate::recover::extend_runs;
use crate::segment::{io_error, segment_name};
use althing_raft::ids::GroupId;
use althing_raft::mutant::Mutant;
use std::collections::VecDeque;

/// Nothing is copied while the log has at most this many segments: there is little to gain.
pub const LAGGARD_SEGMENTS: usize = 4;
/// Entries are copied only if the live bytes, times this, fit into the log: then at least half of it is garbage, and
/// copying never writes more than it frees.
const LIVE_SHARE: u64 = 2;
/// Bytes copied per sync, but at least one entry: a few milliseconds, so that no request waits long for it.
const COPY_BYTES_MAX: usize = 1 << 20;

impl Wal {
    /// While its volume is short of space, the log keeps one spare, and copies entries to free every segment but the active one.
    ///
    /// # Errors
    /// Any failure is final.
    pub fn set_cramped(&mut self, is_cramped: bool) -> Result<(), WalError> {
        self.check_usable()?;
        self.is_cramped = is_cramped;
        self.may_rewrite |= is_cramped;
        while self.spares.len() > self.spares_max()
            && let Some(spare) = self.spares.pop()
        {
            let removed = self.disk.remove(&spare).map_err(io_error("remove", &spare));
            self.latch(removed)?;
        }
        Ok(())
    }

    /// Whether it has more segments than a cramped log aims at.
    #[must_use]
    pub fn may_shrink(&self) -> bool {
        self.segments.len() > 1 || self.spares.len() > 1
    }

    /// Whether the next `sync` may free a segment, or copy entries.
    #[must_use]
    pub fn has_garbage(&self) -> bool {
        self.garbage
    }

    fn spares_max(&self) -> usize {
        if self.is_cramped { 1 } else { super::SPARES_MAX }
    }

    /// The oldest segment with a live entry, and the group of that entry.
    pub(super) fn oldest_live(&self) -> Option<(u64, GroupId)> {
        let first = |(group, log): (&GroupId, &super::GroupLog)| {
            let oldest = log.runs.iter().map(|run| run.segment).min();
            oldest.map(|segment| (segment, *group))
        };
        self.groups.iter().filter_map(first).min()
    }

    /// Bytes of live records.
    pub(super) fn live_bytes(&self) -> u64 {
        let runs = self.groups.values().flat_map(|log| &log.runs);
        runs.map(|run| run.bytes).sum()
    }

    /// Frees segments from the oldest on, up to the first one that is still needed. Only after a sync, so that the
    /// records that make them free are durable, and only if the active segment begins with the groups' states.
    pub(super) fn collect_garbage(&mut self) -> Result<(), WalError> {
        self.may_rewrite |= self.garbage;
        if !self.garbage || self.offset == crate::record::SEGMENT_HEADER_BYTES as u64 {
            return Ok(());
        }
        self.garbage = false;
        let live_from = self
            .oldest_live()
            .map_or_else(|| self.active_segment(), |(segment, _)| segment);
        let keep_from = self.keep_from(live_from);
        let keep_from = keep_from + u64::from(Mutant::FreeLiveSegment.active() && keep_from < self.active_segment());
        if self.oldest_segment() < keep_from {
            self.sync_watermark(keep_from)?;
        }
        while let Some((number, bytes)) = self.segments.front().copied().filter(|(number, _)| *number < keep_from) {
            let path = self.dir.join(segment_name(number));
            if self.spares.len() < self.spares_max()
                && bytes == self.options.segment_bytes
                && number > self.erased_through
            {
                let spare = self.next_spare_path("spare");
                self.disk.rename(&path, &spare).map_err(io_error("set aside", &path))?;
                self.spares.push(spare);
            } else {
                self.disk.remove(&path).map_err(io_error("remove", &path))?;
            }
            // One at a time: recovery must never find a gap between segments.
            self.disk.sync_dir(&self.dir).map_err(io_error("sync", &self.dir))?;
            self.segments.pop_front();
        }
        Ok(())
    }

    /// If the log is long and mostly garbage, copies some live entries out of the oldest segment. The next sync makes
    /// the copies durable, and after it the segment can be freed.
    pub(super) fn rewrite_laggards(&mut self) -> Result<(), WalError> {
        // Appends alone add no garbage, and deciding takes a look at all groups.
        let segments_max = if self.is_cramped || self.is_erasing() {
            1
        } else {
            LAGGARD_SEGMENTS
        };
        if !std::mem::take(&mut self.may_rewrite) || self.segments.len() <= segments_max {
            return Ok(());
        }
        let in_use: u64 = self.segments.iter().map(|(_, bytes)| bytes).sum();
        let Some((segment, group)) = self.oldest_live() else {
            return Ok(());
        };
        let is_due = segment <= self.erased_through
            || (self.is_cramped || self.segments.len() > LAGGARD_SEGMENTS)
                && self.live_bytes().saturating_mul(LIVE_SHARE) <= in_use;
        // Entries that are kept for other members in older segments would keep this one too.
        if segment == self.active_segment() || !is_due || self.oldest_kept().is_some_and(|kept| kept <= segment) {
            return Ok(());
        }
        let log = self.groups.get(&group).expect("invariant: its run was just seen");
        let (at, run) = log
            .runs
            .iter()
            .copied()
            .enumerate()
            .find(|(_, run)| run.segment == segment)
            .expect("invariant: its run was just seen");
        let mut budget = COPY_BYTES_MAX;
        let mut entries = Vec::new();
        for entry in read_run(&*self.disk, &self.segment_path(run.segment), group, run)? {
            let bytes = entry_record_len(&entry);
            if !entries.is_empty() && bytes > budget {
                break;
            }
            budget = budget.saturating_sub(bytes);
            entries.push(entry);
        }
        match self.reserve(self.groups.len(), entries.iter().map(entry_record_len)) {
            Ok(()) => {}
            // Copying needs space before it frees space. Without it the log keeps its length.
            Err(WalError::NoSpace { .. }) => {
                self.may_rewrite = true;
                return Ok(());
            }
            Err(error) => return Err(error),
        }
        let mut copies = VecDeque::new();
        for entry in entries {
            let index = entry.index;
            let place = self.push(group, Record::Rewrite(entry))?;
            extend_runs(&mut copies, place, index);
        }
        self.write_batch()?;
        let log = self.groups.get_mut(&group).expect("invariant: its run was just seen");
        let copied = copies.back().map_or(run.first, |last| last.last.next());
        let mut runs: Vec<_> = log.runs.drain(..).collect();
        let mut rest = runs.remove(at);
        if copied <= rest.last {
            rest.first = copied;
            rest.bytes = rest.bytes.saturating_sub(copies.iter().map(|run| run.bytes).sum());
            runs.insert(at, rest);
        }
        runs.splice(at..at, copies);
        log.runs = runs.into();
        self.garbage = true;
        Ok(())
    }
}
