//! Compacted entries that other members may still need.
//!
//! They keep their segments while there is space, and a restart forgets them. So they need no disk format, and recovery
//! reads no more than without them.

use super::Wal;
use crate::disk::Disk;
use crate::error::WalError;
use crate::record::{Record, read_record};
use crate::recover::{Run, compact_runs};
use crate::segment::{io_error, segment_name};
use althing_raft::entry::Entry;
use althing_raft::ids::{GroupId, Index};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// If the log has more segments than this, it deletes what it keeps for other members.
pub const KEPT_SEGMENTS_MAX: usize = 16;
/// The same limit in bytes, for large segments: a tenth of a volume of the default size.
pub const KEPT_BYTES_MAX: u64 = 1 << 30;

/// Location of some entries, so that they can be read without access to the log.
pub struct Stored {
    disk: Arc<dyn Disk>,
    group: GroupId,
    first: Index,
    last: Index,
    parts: Vec<(PathBuf, Run)>,
}

impl Stored {
    /// Reads the entries: all of them, in order.
    ///
    /// # Errors
    /// If the disk fails, or the segment was freed meanwhile.
    pub fn read(&self) -> Result<Vec<Entry>, WalError> {
        let mut entries = Vec::new();
        for (path, run) in &self.parts {
            entries.extend(read_run(&*self.disk, path, self.group, *run)?);
        }
        entries.retain(|entry| (self.first..=self.last).contains(&entry.index));
        Ok(entries)
    }
}

impl Wal {
    /// Finds entries of a group, including those that [`Wal::compact_keeping`] has kept; `None` if some are gone.
    #[must_use]
    pub fn stored(&self, group: GroupId, first: Index, last: Index) -> Option<Stored> {
        let log = self.groups.get(&group)?;
        let mut parts = Vec::new();
        let mut next = first;
        for run in log.kept.iter().chain(&log.runs) {
            if next <= last && (run.first..=run.last).contains(&next) {
                next = run.last.next();
                parts.push((self.segment_path(run.segment), *run));
            }
        }
        (next > last).then(|| Stored {
            disk: Arc::clone(&self.disk),
            group,
            first,
            last,
            parts,
        })
    }

    /// Whether any entries are kept for other members.
    #[must_use]
    pub fn keeps(&self) -> bool {
        !self.keeping.is_empty()
    }

    /// Gives up all entries that are kept for other members. The next `sync` frees their segments.
    pub fn let_go(&mut self) {
        if !self.keeps() {
            return;
        }
        self.let_go += 1;
        self.groups.values_mut().for_each(|log| log.kept.clear());
        self.keeping.clear();
        self.garbage = true;
    }

    /// Gives up the kept entries of a group up to `keep_after`.
    pub(super) fn keep_only(&mut self, group: GroupId, keep_after: Index) {
        if let Some(log) = self.groups.get_mut(&group) {
            self.garbage |= !compact_runs(&mut log.kept, keep_after).is_empty();
            if log.kept.is_empty() {
                self.keeping.remove(&group);
            } else {
                self.keeping.insert(group);
            }
        }
    }

    /// The oldest segment with kept entries.
    pub(super) fn oldest_kept(&self) -> Option<u64> {
        let kept = self.keeping.iter().flat_map(|group| &self.groups[group].kept);
        kept.map(|run| run.segment).min()
    }

    /// The first segment to keep, given that live entries begin in `live_from`: an older one if it has kept entries and
    /// the log is not too long.
    pub(super) fn keep_from(&mut self, live_from: u64) -> u64 {
        let bytes_max = KEPT_BYTES_MAX.min(KEPT_SEGMENTS_MAX as u64 * self.options.segment_bytes);
        let mut in_use: u64 = self.segments.iter().map(|(_, bytes)| bytes).sum();
        let mut keep_from = live_from;
        for (segment, bytes) in &self.segments {
            if *segment >= live_from {
                break;
            }
            if in_use <= bytes_max {
                keep_from = *segment;
                break;
            }
            in_use -= bytes;
        }
        self.keeping.retain(|group| {
            let log = self
                .groups
                .get_mut(group)
                .expect("invariant: a group with kept entries is not forgotten");
            // Entries after a gap are useless to a member that needs those in the gap.
            if let Some(at) = log.kept.iter().rposition(|run| run.segment < keep_from) {
                log.kept.drain(..=at);
                self.let_go += 1;
            }
            !log.kept.is_empty()
        });
        self.oldest_kept().map_or(live_from, |kept| kept.min(live_from))
    }

    pub(super) fn segment_path(&self, segment: u64) -> PathBuf {
        self.dir.join(segment_name(segment))
    }
}

/// Reads the entries of a run, in order.
pub(super) fn read_run(disk: &dyn Disk, path: &Path, group: GroupId, run: Run) -> Result<Vec<Entry>, WalError> {
    let file = disk.open(path, false).map_err(io_error("open", path))?;
    let len = usize::try_from(run.to - run.from).expect("invariant: a run lies in a segment, which fits in memory");
    let mut bytes = vec![0; len];
    file.read_exact_at(&mut bytes, run.from)
        .map_err(io_error("read", path))?;
    let bytes = Bytes::from(bytes);
    let corrupt = |at: usize, what: String| WalError::Corrupt {
        file: path.to_owned(),
        offset: run.from + at as u64,
        what,
    };
    let mut found: BTreeMap<Index, Entry> = BTreeMap::new();
    let mut at = 0;
    while at < bytes.len() {
        let raw =
            read_record(run.segment, &bytes, at).ok_or_else(|| corrupt(at, "a live record is damaged".to_owned()))?;
        let next = raw.next;
        if raw.group == group {
            match raw.parse().map_err(|error| corrupt(at, error.to_string()))? {
                // A later record of the same index replaced the earlier one.
                Record::Entry(entry) | Record::Rewrite(entry) if (run.first..=run.last).contains(&entry.index) => {
                    found.insert(entry.index, entry);
                }
                Record::Entry(_)
                | Record::Rewrite(_)
                | Record::HardState(_)
                | Record::Reset(_)
                | Record::Compact(_)
                | Record::BatchEnd { .. } => {}
            }
        }
        at = next;
    }
    let complete = found.len() as u64 == run.last.0 - run.first.0 + 1;
    if !complete {
        return Err(corrupt(
            0,
            format!("entries {} to {} are not all there", run.first, run.last),
        ));
    }
    Ok(found.into_values().collect())
}
