//! Deletes the history that a compaction made unreachable.
//!
//! The engine keeps rows by revision, twenty to a pack, and a key's old rows are spread over many packs. So a round
//! first visits all keys to find the oldest of those rows, then deletes them in the engine's order, and then removes
//! them from the index: a pack is changed once for all of its rows, and most packs are deleted whole. Each step is
//! bounded, and no lock on the index is held while the engine writes.
//!
//! Oldest first, so that a crash or a snapshot in the middle of a round finds a correct state: of a key's old rows the
//! newest are left, never a put without the deletion that followed.

mod round;

use crate::error::StoreError;
use crate::mvcc::index::{IndexCursor, LOOKS_MAX};
use crate::mvcc::layout::{RowLocation, Slot};
use crate::mvcc::{Index, Mvcc, Sweep, Writer};
use crate::state::{StateStore, StepLength};
use round::Round;

/// Rows that one round deletes in a small index: about 4 MiB of memory. A longer history takes
/// several rounds, each of which visits all keys again.
const ROUND_ROWS: usize = 128 << 10;
/// In a large index, a round deletes one row for so many keys. The round then takes about a tenth of the index's memory,
/// and visits twice so many keys for each row, however many there are.
const KEYS_PER_ROUND_ROW: u64 = 4;
/// Rows offered to the engine at once: more than it removes in a batch of whole packs.
const OFFERED_MAX: usize = 4096;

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
    Look { cursor: IndexCursor, round: Round },
    /// The engine deletes them.
    Delete { round: Round },
    /// The index forgets them.
    Forget { cursor: IndexCursor, round: Round },
}

impl Phase {
    fn look(index: &mut Index) -> Self {
        index.begin_round();
        let rows = usize::try_from(index.sums.keys / KEYS_PER_ROUND_ROW);
        Self::Look {
            cursor: IndexCursor::default(),
            round: Round::new(rows.expect("invariant: keys fit into memory").max(ROUND_ROWS)),
        }
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Does one step of deleting history.
    pub(super) fn sweep(&self, writer: &mut Writer<S>, length: StepLength) -> Result<Sweep, StoreError> {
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
                    phase: Phase::look(&mut state.index),
                }
            }
        };
        let target = sweeping.target;
        let next = self.sweep_on(writer, sweeping, length)?;
        writer.sweep = next.map(|phase| Sweeping { target, phase });
        Ok(Sweep::More)
    }

    /// Does one step, and returns the next phase; `None` if all is done.
    fn sweep_on(
        &self,
        writer: &Writer<S>,
        Sweeping { target, phase }: Sweeping,
        length: StepLength,
    ) -> Result<Option<Phase>, StoreError> {
        let looks_max = match length {
            StepLength::Short => LOOKS_MAX / 2,
            StepLength::Long => LOOKS_MAX,
        };
        Ok(Some(match phase {
            Phase::Look { cursor, mut round } => {
                let cursor = self
                    .read()
                    .index
                    .old_rows(cursor, target, looks_max, |row| round.add(row));
                match cursor {
                    Some(cursor) => Phase::Look { cursor, round },
                    None if round.is_empty() => return self.swept(writer, target),
                    None => {
                        // Rows that reach the engine after their deletion would come back. And after a crash there must
                        // not be deleted rows without the compaction.
                        self.write_pending(writer)?;
                        Phase::Delete { round }
                    }
                }
            }
            Phase::Delete { mut round } => {
                let next = round.next_rows(OFFERED_MAX);
                let deleted = self.delete_some(writer, &next, length)?;
                round.note_deleted_up_to(next[deleted - 1]);
                if deleted < next.len() || !round.next_rows(1).is_empty() {
                    Phase::Delete { round }
                } else {
                    let cursor = IndexCursor::default();
                    Phase::Forget { cursor, round }
                }
            }
            Phase::Forget { cursor, round } => match self.forget_some(cursor, &round, target, looks_max) {
                Some(cursor) => Phase::Forget { cursor, round },
                None if round.is_last() => return self.swept(writer, target),
                None => Phase::look(&mut self.write().index),
            },
        }))
    }

    /// One step of [`Index::forget`].
    fn forget_some(&self, cursor: IndexCursor, round: &Round, target: i64, looks_max: usize) -> Option<IndexCursor> {
        let index = &mut self.write().index;
        // Rows that have become old since the search are not deleted yet. Without such rows, the round need not look each one
        // up, which would take half of the time.
        let looks_up = index.has_more_old_rows(target);
        index.forget(cursor, target, looks_max, |row| {
            let is_deleted = round.has_passed(row) && (!looks_up || round.has_deleted(row));
            debug_assert_eq!(is_deleted, round.has_deleted(row), "the round has found all old rows");
            is_deleted
        })
    }

    /// Deletes the first of these rows in one batch, and returns how many: at least one.
    fn delete_some(&self, writer: &Writer<S>, rows: &[RowLocation], length: StepLength) -> Result<usize, StoreError> {
        let slots: Vec<Slot> = self.read().sources.iter().map(|source| source.slot).collect();
        let keys = rows.iter().map(|row| slots[usize::from(row.source)].key_of(*row));
        let mut is_listed = false;
        let list = |deleted: usize| {
            let list = self.read().list_removals(rows[..deleted].iter().copied());
            is_listed = !list.0.is_empty();
            list
        };
        let deleted = self.lending_writer(writer, || self.store.remove_some_with(keys, length, list))?;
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
