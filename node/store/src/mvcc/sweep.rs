//! Deletes the history that a compaction made unreachable.
//!
//! The engine keeps rows by revision, twenty to a pack, and a key's old rows are spread over many packs. So a round
//! first visits all keys to find the oldest of those rows, then deletes them in the engine's order, and then removes
//! them from the index: a pack is changed once for all of its rows, and most packs are deleted whole. Each step is
//! bounded, and no lock on the index is held while the engine writes.
//!
//! Oldest first, so that a crash or a snapshot in the middle of a round finds a correct state: of a key's old rows the
//! newest are left, never a put without the deletion that followed.

use crate::error::StoreError;
use crate::mvcc::index::{IndexCursor, LOOKS_MAX};
use crate::mvcc::layout::RowLocation;
use crate::mvcc::{Index, Mvcc, Sweep, Writer};
use crate::state::StateStore;
use bytes::Bytes;
use std::collections::BTreeSet;
use std::ops::Bound;

/// Rows that one round deletes in a small index: about 5 MiB of memory. A longer history takes
/// several rounds, each of which visits all keys again.
const ROUND_ROWS: usize = 128 << 10;
/// In a large index, a round deletes one row for so many keys. The round then takes less than a tenth of the index's memory,
/// and visits twice so many keys for each row, however many there are.
const KEYS_PER_ROUND_ROW: u64 = 16;
/// Rows handed to the engine at once: more than it removes in a batch of whole packs.
const NAMED_MAX: usize = 4096;

/// A sweep under way.
pub(super) struct Sweeping {
    /// The compacted revision, or an earlier one that is retained or that a reader holds.
    target: i64,
    phase: Phase,
}

impl Sweeping {
    /// Whether a round has ended, and the next one has not begun.
    pub(super) fn is_between_rounds(&self) -> bool {
        matches!(&self.phase, Phase::Look { cursor, .. } if *cursor == IndexCursor::default())
    }
}

enum Phase {
    /// Looks for old rows.
    Look { cursor: IndexCursor, found: Oldest },
    /// The engine deletes them.
    Delete {
        rows: BTreeSet<RowLocation>,
        /// The last row that is deleted.
        deleted: Option<RowLocation>,
        more: bool,
    },
    /// The index forgets them.
    Forget {
        cursor: IndexCursor,
        rows: BTreeSet<RowLocation>,
        more: bool,
    },
}

impl Phase {
    fn look(index: &Index) -> Self {
        let rows = usize::try_from(index.sums.keys / KEYS_PER_ROUND_ROW).expect("invariant: keys fit into memory");
        Self::Look {
            cursor: IndexCursor::default(),
            found: Oldest::new(rows.max(ROUND_ROWS)),
        }
    }
}

/// Collects the oldest of the rows that it is given. They are kept in order, because sorting a million of them would be
/// one long step.
struct Oldest {
    rows: BTreeSet<RowLocation>,
    rows_max: usize,
    /// The oldest row that was left out.
    beyond: Option<RowLocation>,
}

impl Oldest {
    fn new(rows_max: usize) -> Self {
        Self {
            rows: BTreeSet::new(),
            rows_max,
            beyond: None,
        }
    }

    /// `false` if the row is too new; all later rows of its key are too, then.
    fn add(&mut self, row: RowLocation) -> bool {
        if self.beyond.is_some_and(|beyond| row >= beyond) {
            return false;
        }
        self.rows.insert(row);
        if self.rows.len() > self.rows_max {
            self.beyond = self.rows.pop_last();
        }
        true
    }

    /// The rows, and whether others were left out.
    fn into_rows(self) -> (BTreeSet<RowLocation>, bool) {
        (self.rows, self.beyond.is_some())
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Does one step of deleting history.
    pub(super) fn sweep(&self, writer: &mut Writer<S>) -> Result<Sweep, StoreError> {
        let kept_from = self.read().record.kept_from();
        // The compaction may have been taken back since (`Exec::admit`).
        let sweeping = match writer.sweep.take().filter(|sweeping| sweeping.target <= kept_from) {
            Some(sweeping) => sweeping,
            None => {
                if self.read().record.swept >= kept_from {
                    return Ok(self.count_retained(writer));
                }
                // Under this lock no reader takes a hold, and none looks at `history_from`.
                let mut state = self.write();
                let target = self.holds.limit(kept_from);
                if state.record.swept >= target {
                    return Ok(Sweep::Paused);
                }
                state.record.history_from = state.record.history_from.max(target);
                Sweeping {
                    target,
                    phase: Phase::look(&state.index),
                }
            }
        };
        let target = sweeping.target;
        let next = self.sweep_on(writer, sweeping)?;
        writer.sweep = next.map(|phase| Sweeping { target, phase });
        Ok(Sweep::More)
    }

    /// Does one step, and returns the next phase; `None` if all is done.
    fn sweep_on(&self, writer: &Writer<S>, Sweeping { target, phase }: Sweeping) -> Result<Option<Phase>, StoreError> {
        Ok(Some(match phase {
            Phase::Look { cursor, mut found } => {
                let cursor = self
                    .read()
                    .index
                    .old_rows(cursor, target, LOOKS_MAX, |row| found.add(row));
                match cursor {
                    Some(cursor) => Phase::Look { cursor, found },
                    None => {
                        let (rows, more) = found.into_rows();
                        if rows.is_empty() {
                            return self.swept(writer, target);
                        }
                        // Rows that reach the engine after their deletion would come back. And after a crash there must
                        // not be deleted rows without the compaction.
                        self.write_pending(writer)?;
                        Phase::Delete {
                            rows,
                            deleted: None,
                            more,
                        }
                    }
                }
            }
            Phase::Delete { rows, deleted, more } => {
                let left = rows.range((deleted.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
                let next: Vec<RowLocation> = left.take(NAMED_MAX).copied().collect();
                let deleted = next[..self.delete_some(&next)?].last().copied().or(deleted);
                if deleted.as_ref() != rows.last() {
                    Phase::Delete { rows, deleted, more }
                } else {
                    let cursor = IndexCursor::default();
                    Phase::Forget { cursor, rows, more }
                }
            }
            Phase::Forget { cursor, rows, more } => {
                // More rows may have become old since the search; those are not deleted yet.
                let last = rows.last().copied();
                let deleted = |row| Some(row) <= last && rows.contains(&row);
                let cursor = self.write().index.forget(cursor, target, LOOKS_MAX, deleted);
                match cursor {
                    Some(cursor) => Phase::Forget { cursor, rows, more },
                    None if more => Phase::look(&self.read().index),
                    None => return self.swept(writer, target),
                }
            }
        }))
    }

    /// Deletes the first of these rows in one batch, and returns how many.
    fn delete_some(&self, rows: &[RowLocation]) -> Result<usize, StoreError> {
        let keys: Vec<Bytes> = {
            let state = self.read();
            rows.iter().map(|row| state.key_of(*row).into()).collect()
        };
        let mut is_listed = false;
        let deleted = self.store.remove_some_with(&keys, |deleted| {
            let list = self.read().list_removals(rows[..deleted].iter().copied());
            is_listed = !list.0.is_empty();
            list
        })?;
        if is_listed {
            self.write().count_removals(deleted);
        }
        Ok(deleted)
    }

    /// Records that history before `target` is deleted.
    fn swept(&self, writer: &Writer<S>, target: i64) -> Result<Option<Phase>, StoreError> {
        {
            let mut state = self.write();
            state.record.swept = target;
            state.pending.touch();
        }
        self.write_pending(writer)?;
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::layout::RowId;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_round_takes_the_oldest_rows_whatever_order_they_are_found_in(
            mut mains in proptest::collection::btree_set(0_i64..200, 0..60).prop_map(Vec::from_iter).prop_shuffle(),
            rows_max in 1_usize..20,
        ) {
            let place = |main| RowLocation { id: RowId { main, sub: 0 }, source: 0, late: false };
            let mut oldest = Oldest::new(rows_max);
            for main in &mains {
                oldest.add(place(*main));
            }
            let (rows, more) = oldest.into_rows();
            mains.sort_unstable();
            prop_assert_eq!(more, mains.len() > rows_max);
            mains.truncate(rows_max);
            prop_assert_eq!(rows, mains.into_iter().map(place).collect::<BTreeSet<_>>());
        }
    }
}
