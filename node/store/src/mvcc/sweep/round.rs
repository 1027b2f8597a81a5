//! The rows that one round of a sweep deletes: the oldest of those that it finds, in the order of their revisions. Pure.
//!
//! They are found in the order of their keys. Sorting millions of them would be one long step, and a tree of single rows
//! would wait for memory several times for each. So they lie in pages that are in order, and a page is sorted when its turn comes.

use crate::mvcc::layout::{RowId, RowLocation};
use std::collections::BTreeMap;
use std::ops::Bound;

/// A page with so many rows is divided. That takes some microseconds, and sorting it some dozen.
const PAGE_ROWS: usize = 1024;

/// The bound of the first page.
const FIRST: RowLocation = RowLocation {
    id: RowId { main: i64::MIN, sub: 0 },
    source: 0,
    late: false,
};

pub(super) struct Round {
    /// Each page under a bound: its rows are at or after that, and before the next page's.
    pages: BTreeMap<RowLocation, Vec<RowLocation>>,
    rows: usize,
    rows_wanted: usize,
    /// Rows from this one on are left to a later round.
    beyond: Option<RowLocation>,
    /// The last row that is deleted. Its page and those before it are sorted.
    deleted: Option<RowLocation>,
}

impl Round {
    /// It keeps so many rows, and up to a page more.
    pub(super) fn new(rows_wanted: usize) -> Self {
        assert!(rows_wanted > 0, "invariant: a round deletes something");
        Self {
            pages: BTreeMap::from([(FIRST, Vec::new())]),
            rows: 0,
            rows_wanted,
            beyond: None,
            deleted: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// Whether it has all rows that it was given.
    pub(super) fn is_last(&self) -> bool {
        self.beyond.is_none()
    }

    /// `false` if the row is too new; all later rows of its key are too, then.
    pub(super) fn add(&mut self, row: RowLocation) -> bool {
        if self.beyond.is_some_and(|beyond| row >= beyond) {
            return false;
        }
        let page = self.pages.range_mut(..=row).next_back();
        let (_, page) = page.expect("invariant: the first page stays");
        page.push(row);
        self.rows += 1;
        if page.len() == PAGE_ROWS {
            page.select_nth_unstable(PAGE_ROWS / 2);
            let upper = page.split_off(PAGE_ROWS / 2);
            page.shrink_to_fit();
            self.pages.insert(upper[0], upper);
        }
        if self.rows > self.rows_wanted
            && let Some(last) = self.pages.last_entry()
            && self.rows - last.get().len() >= self.rows_wanted
        {
            self.beyond = Some(*last.key());
            self.rows -= last.remove().len();
        }
        true
    }

    /// The oldest rows that are not deleted yet, in order.
    pub(super) fn next_rows(&mut self, rows_max: usize) -> Vec<RowLocation> {
        let deleted = self.deleted;
        let first = self.pages.range(..=deleted.unwrap_or(FIRST)).next_back();
        let first = first.map_or(Bound::Unbounded, |(bound, _)| Bound::Included(*bound));
        let sorted = self.pages.range_mut((first, Bound::Unbounded)).flat_map(|(_, page)| {
            page.sort_unstable();
            &page[page.partition_point(|row| Some(*row) <= deleted)..]
        });
        sorted.take(rows_max).copied().collect()
    }

    /// Notes that the rows of [`Round::next_rows`] are deleted, up to and including this one.
    pub(super) fn note_deleted_up_to(&mut self, row: RowLocation) {
        self.deleted = Some(row);
    }

    /// Whether the deletion has reached this row. The round may not have the row.
    pub(super) fn has_passed(&self, row: RowLocation) -> bool {
        Some(row) <= self.deleted
    }

    /// Whether this round has deleted a row.
    pub(super) fn has_deleted(&self, row: RowLocation) -> bool {
        let has = |(_, page): (_, &Vec<RowLocation>)| page.binary_search(&row).is_ok();
        self.has_passed(row) && self.pages.range(..=row).next_back().is_some_and(has)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(althing_search::cases(64)))]

        #[test]
        fn a_round_deletes_the_oldest_rows_in_order_whatever_order_they_are_found_in(
            found in (0_i64..5_000).prop_map(|rows| Vec::from_iter(0..rows)).prop_shuffle(),
            rows_wanted in 1_usize..4_000,
            batch in 50_usize..2_000,
        ) {
            // The second row of each revision stays.
            let row = |main, sub| RowLocation { id: RowId { main, sub }, ..FIRST };
            let mut round = Round::new(rows_wanted);
            for main in &found {
                round.add(row(*main, 0));
            }
            let mut deleted = Vec::new();
            loop {
                let next = round.next_rows(2 * batch);
                let next = &next[..next.len().min(batch)];
                let Some(last) = next.last() else { break };
                prop_assert!(!round.has_deleted(next[0]));
                round.note_deleted_up_to(*last);
                deleted.extend_from_slice(next);
            }
            prop_assert!((rows_wanted.min(found.len())..rows_wanted + PAGE_ROWS).contains(&deleted.len()));
            prop_assert_eq!(round.is_last(), deleted.len() == found.len());
            for (at, main) in (0..found.len()).zip(0..) {
                prop_assert_eq!(deleted.get(at).copied(), (at < deleted.len()).then(|| row(main, 0)));
                prop_assert_eq!(round.has_deleted(row(main, 0)), at < deleted.len());
                prop_assert!(!round.has_deleted(row(main, 1)));
            }
        }
    }
}
