//! Finds the changes of keys that change rarely, in a shard where much else has changed since.
//!
//! A scan reads the rows of all keys. After an outage, thousands of watches may each need a few rows among millions. The
//! index knows where these are: to look at all keys of a watch takes less time than to read the rows of all others.

use super::{LOOKS_MAX, Reading, SCANS_MAX};
use crate::error::StoreError;
use crate::mvcc::index::{History, IndexCursor};
use crate::mvcc::layout::RowLocation;
use crate::mvcc::{Mvcc, State};
use crate::state::StateStore;
use std::collections::BinaryHeap;
use std::sync::RwLockReadGuard;

/// Pieces of [`LOOKS_MAX`] keys that a search looks at: some ten milliseconds, about as long as all scans of a reader.
const PIECES_MAX: usize = 128;
/// Revisions that the scans of a reader get through. A reader that is not further behind needs no search.
const SCANNED: i64 = 16 * 1024;

/// The first changes of some keys, at most [`LOOKS_MAX`].
struct FirstChanges {
    after: i64,
    /// All changes up to this revision are wanted.
    upto: i64,
    /// The last one is on top.
    places: BinaryHeap<RowLocation>,
}

impl FirstChanges {
    fn add(&mut self, history: &History) {
        for change in history.between(self.after, self.upto) {
            let place = change.place();
            if place.id.main > self.upto {
                return;
            }
            self.places.push(place);
            if self.places.len() > LOOKS_MAX {
                self.leave_out_last();
            }
        }
    }

    /// Leaves out the last revision, with all its changes.
    fn leave_out_last(&mut self) {
        let Some(last) = self.places.pop() else { return };
        self.upto = last.id.main - 1;
        while self.places.peek().is_some_and(|place| place.id.main > self.upto) {
            self.places.pop();
        }
    }
}

impl Reading<'_> {
    /// Whether the keys are so rare among the rows that were scanned last that the scans of this reader will not find
    /// enough for an answer. `found`: the number of events before.
    pub(super) fn needs_search(&self, rows: usize, found: usize) -> bool {
        let matched = self.events.len().saturating_sub(found);
        !self.full && self.last - self.upto > SCANNED && matched * SCANS_MAX < rows
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Adds the next changes of the reader's keys. Adds none if there are too many keys to look at. Returns a lock on the
    /// same state; `None` as of `look_for_changes`.
    pub(super) fn search<'s>(
        &'s self,
        mut state: RwLockReadGuard<'s, State>,
        reading: &mut Reading<'_>,
    ) -> Result<Option<RwLockReadGuard<'s, State>>, StoreError> {
        let Some(keys) = reading.query.keys.as_ref() else {
            return Ok(Some(state));
        };
        let mut first = FirstChanges {
            after: reading.upto,
            upto: reading.last,
            places: BinaryHeap::new(),
        };
        let mut cursor = IndexCursor::default();
        for _ in 0..PIECES_MAX {
            let next = state
                .index
                .look_through(keys, cursor, LOOKS_MAX, |_, history| first.add(history));
            let Some(next) = next else {
                let rows = state.found(first.places.into_sorted_vec());
                drop(state);
                return self.take_rows(rows, first.upto, reading);
            };
            cursor = next;
            // Writers come in between.
            drop(state);
            state = self.read();
            if !state.has_all_after(first.after, reading) {
                return Ok(None);
            }
        }
        Ok(Some(state))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::index::Change;
    use crate::mvcc::layout::RowId;

    #[test]
    fn the_first_changes_are_whole_revisions_in_whatever_order_the_keys_come() {
        let place = |main, sub| RowLocation {
            id: RowId { main, sub },
            source: 0,
            late: false,
        };
        let mut first = FirstChanges {
            after: 10,
            upto: 900,
            places: BinaryHeap::new(),
        };
        // Each revision changes all three keys.
        for sub in [1, 2, 0] {
            let changes = (1..1_000).map(|main| Change::new(place(main, sub), 0, false));
            first.add(&History {
                changes: changes.collect(),
                ..History::default()
            });
        }
        let upto = first.upto;
        let expected = (11..=upto).flat_map(|main| (0..3).map(move |sub| place(main, sub)));
        assert_eq!(first.places.into_sorted_vec(), Vec::from_iter(expected));
        assert_eq!(upto, 10 + LOOKS_MAX as i64 / 3);
    }
}
