//! History that clients have compacted and the shard retains: how far back it goes, and how many bytes it has.
//!
//! [`ShardCommand::Retain`](crate::ops::ShardCommand::Retain) says from which revision on the sweep leaves it alone. For
//! clients that do not ask for it, it does not exist.

use crate::mvcc::index::{History, IndexCursor, LOOKS_MAX};
use crate::mvcc::layout::{AppliedRecord, Slot};
use crate::mvcc::shard::Shard;
use crate::mvcc::view::history;
use crate::mvcc::{Mvcc, State, Sweep, Writer};
use crate::ops::{Range, Revision};
use crate::state::StateStore;

/// The history that a count is about. In another slot there are other keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Extent {
    slot: Slot,
    kept_from: i64,
    compacted: i64,
}

/// Bytes of retained history, as last counted.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RetainedBytes {
    bytes: u64,
    /// What was counted; `None`: a count is due.
    extent: Option<Extent>,
}

impl RetainedBytes {
    /// The estimate for a shard that gets `part` bytes of the `whole` rows.
    pub(super) fn share(self, part: u64, whole: u64) -> Self {
        let bytes = u128::from(self.bytes) * u128::from(part) / u128::from(whole.max(1));
        Self {
            bytes: u64::try_from(bytes).unwrap_or(u64::MAX),
            extent: None,
        }
    }

    /// The estimate for a shard that gets the rows of two.
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_add(other.bytes),
            extent: None,
        }
    }
}

/// Bytes of a key's changes that clients have compacted.
fn bytes_before(compacted: i64, history: &History) -> u64 {
    let old = &history.changes[..history.prunable(compacted)];
    old.iter().map(|change| change.bytes()).sum()
}

/// A count under way.
pub(super) struct Count {
    extent: Extent,
    cursor: IndexCursor,
    bytes: u64,
}

impl Shard {
    /// Where history begins for clients that ask for retained history, if the others have compacted up to `compacted`.
    fn kept_from(&self, compacted: i64) -> i64 {
        self.retained.map_or(compacted, |from| from.0.min(compacted))
    }

    /// Where history begins for a range that names a revision.
    pub(super) fn history_for(&self, range: &Range, compacted: i64) -> i64 {
        let begins = if range.retained {
            self.kept_from(compacted)
        } else {
            compacted
        };
        history(self.source, begins)
    }
}

impl AppliedRecord {
    /// History before this revision may be deleted. Without retention it is the compacted revision.
    pub(crate) fn kept_from(&self) -> i64 {
        self.shard.kept_from(self.compacted)
    }

    /// Where the history begins that two shards both have; `None` if neither retains any.
    pub(super) fn retained_with(&self, other: &Self) -> Option<Revision> {
        let retains = self.shard.retained.is_some() || other.shard.retained.is_some();
        retains.then(|| Revision(self.kept_from().max(other.kept_from())))
    }
}

impl State {
    /// What there is to count; `None` without retained history.
    fn extent(&self) -> Option<Extent> {
        let (kept_from, compacted) = (self.record.kept_from(), self.record.compacted);
        (kept_from < compacted).then(|| Extent {
            slot: self.slot(),
            kept_from,
            compacted,
        })
    }

    /// Counts it without a pause, for a state that no reader has yet. For the quota, what is not counted is data of clients:
    /// a keyspace would be full because its leader has just started.
    pub(super) fn count_at_once(&mut self) {
        let Some(Extent { compacted, .. }) = self.extent() else {
            return;
        };
        let mut bytes = 0;
        self.index.walk(IndexCursor::default(), usize::MAX, |_, history| {
            bytes += bytes_before(compacted, history);
            0
        });
        // Some of it is older than what is retained, and the sweep deletes that first.
        self.retained = RetainedBytes { bytes, extent: None };
    }

    /// Bytes of retained history. Until a new count has ended, that of the last one.
    pub(super) fn retained_bytes(&self) -> u64 {
        let counted = self.extent().map_or(0, |_| self.retained.bytes);
        counted.min(self.index.sums.bytes)
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Where the history begins that it was told to retain; `None`: it retains none.
    #[must_use]
    pub fn retained_revision(&self) -> Option<Revision> {
        self.read().record.shard.retained
    }

    /// Where history begins, for clients that ask for retained history or for the others; `None` if nothing was ever
    /// compacted.
    #[must_use]
    pub fn first_revision(&self, retained: bool) -> Option<Revision> {
        let state = self.read();
        let first = if retained {
            state.record.kept_from()
        } else {
            state.record.compacted
        };
        Some(Revision(first)).filter(|first| first.0 >= 0)
    }

    /// Does one step of counting retained history, once its older part is deleted.
    pub(super) fn count_retained(&self, writer: &mut Writer<S>) -> Sweep {
        let last = writer.count.take();
        let (extent, bytes) = {
            let state = self.read();
            let Some(extent) = state.extent().filter(|extent| state.retained.extent != Some(*extent)) else {
                return Sweep::Done;
            };
            let last = last.filter(|count| count.extent == extent);
            let (cursor, mut bytes) = last.map(|count| (count.cursor, count.bytes)).unwrap_or_default();
            let next = state.index.walk(cursor, LOOKS_MAX, |_, history| {
                bytes += bytes_before(extent.compacted, history);
                history.prunable(extent.compacted)
            });
            if let Some(cursor) = next {
                writer.count = Some(Count { extent, cursor, bytes });
                return Sweep::More;
            }
            (extent, bytes)
        };
        self.write().retained = RetainedBytes {
            bytes,
            extent: Some(extent),
        };
        Sweep::Done
    }
}
