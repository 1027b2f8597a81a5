//! Builds an index from the rows that a member finds at its start.
//!
//! Rows come in the order of their revisions, so their keys come in any order. In an index of millions of keys, each would
//! miss the processor's caches several times. So rows are sorted into small indexes, and these are merged as in a merge sort,
//! which reads and writes memory in order.

use super::unsorted::Unsorted;
use super::{ALL, Index};
use crate::mvcc::layout::{Row, RowLocation};
use crate::ops::Partitioning;

/// Bytes of the rows that are sorted into a small index: some 12,000 rows, which the second cache of a processor holds.
const RUN_BYTES: usize = 1 << 20;
/// The same for each slot that has keys, if that is more: a slot's map takes a KiB in each index, however few keys it has.
const SLOT_RUN_BYTES: usize = 3 << 10;
/// Small indexes that are merged at once. A merge costs most for copying keys, so few wide ones are the cheapest, as long as
/// the present page of each index stays in the processor's cache.
const SMALL_RUNS_MAX: usize = 32;
/// One in so many keys of a small index is looked up in the earlier ones. That is some tens, and enough for an estimate.
const SAMPLE_EVERY: usize = 512;

/// An index under construction.
pub(crate) struct Loader {
    /// Indexes of earlier rows, the earliest first.
    runs: Vec<Index>,
    /// How many of them, at the end, were never merged.
    small: usize,
    /// About how many keys of the runs an earlier run has too. A key takes four times the memory of a further change, so
    /// all runs are merged when a third of their keys are such.
    repeated: u64,
    newest: Unsorted,
    /// Slots with keys in the last run.
    slots: usize,
    partitioning: Partitioning,
    sizes: Sizes,
}

/// The constants above, which tests make smaller.
#[derive(Clone, Copy, Debug)]
struct Sizes {
    run_bytes: usize,
    slot_run_bytes: usize,
    small_runs_max: usize,
    sample_every: usize,
}

impl Loader {
    pub(crate) fn new(partitioning: Partitioning) -> Self {
        Self {
            runs: Vec::new(),
            small: 0,
            repeated: 0,
            newest: Unsorted::default(),
            slots: 0,
            partitioning,
            sizes: Sizes {
                run_bytes: RUN_BYTES,
                slot_run_bytes: SLOT_RUN_BYTES,
                small_runs_max: SMALL_RUNS_MAX,
                sample_every: SAMPLE_EVERY,
            },
        }
    }

    /// One that begins with the index of earlier rows.
    pub(crate) fn after(earlier: Index) -> Self {
        let mut loader = Self::new(earlier.partitioning);
        loader.runs.push(earlier);
        loader
    }

    /// As [`Index::load`].
    pub(crate) fn load(&mut self, place: RowLocation, row: &Row, row_bytes: usize) {
        self.newest.push(place, row, row_bytes);
        if self.newest.bytes() >= self.sizes.run_bytes.max(self.slots * self.sizes.slot_run_bytes) {
            self.end_run();
        }
    }

    fn end_run(&mut self) {
        let run = self.newest.take(self.partitioning);
        self.slots = run.buckets.len();
        let all = run.buckets.values().flat_map(|bucket| bucket.keys.range(ALL));
        let sample = all.step_by(self.sizes.sample_every);
        let repeated = sample.filter(|(key, _)| self.runs.iter().any(|run| run.get(key).is_some()));
        self.repeated += run.sums.keys.min((repeated.count() * self.sizes.sample_every) as u64);
        self.runs.push(run);
        self.small += 1;
        let keys = self.keys();
        if 3 * self.repeated > keys {
            self.merge_from(0);
            self.repeated = 0;
        } else if self.small == self.sizes.small_runs_max {
            self.merge_from(self.runs.len() - self.small);
            self.repeated = self.repeated.saturating_sub(keys - self.keys());
        }
    }

    /// Keys of all runs, the repeated ones each time.
    fn keys(&self) -> u64 {
        self.runs.iter().map(|run| run.sums.keys).sum()
    }

    /// Makes one run of the one at this position and all later ones.
    fn merge_from(&mut self, first: usize) {
        let later = self.runs.split_off(first + 1);
        self.runs[first].append(later);
        self.small = 0;
    }

    /// The index of all rows.
    pub(crate) fn finish(mut self) -> Index {
        self.runs.push(self.newest.take(self.partitioning));
        let mut all = Index::new(self.partitioning);
        all.append(self.runs);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mvcc::layout::{Live, RowId};
    use crate::ops::KeyRange;
    use bytes::Bytes;
    use proptest::prelude::*;

    const HASHED: Partitioning = Partitioning::Hash {
        slots: 3,
        prefix_segments: None,
    };

    fn row(main: i64, source: u8, key: Vec<u8>, exists: bool) -> (RowLocation, Row) {
        let id = RowId { main, sub: 0 };
        let live = exists.then(|| Live {
            create: main,
            version: main,
            lease: 0,
            value: Bytes::new(),
            is_lost: false,
        });
        (
            RowLocation {
                id,
                source,
                late: false,
            },
            Row { key: key.into(), live },
        )
    }

    #[test]
    fn keys_with_many_changes_are_not_held_many_times() {
        const KEYS: u64 = 2_000;
        let sizes = Sizes {
            run_bytes: 100 * 56,
            slot_run_bytes: 0,
            small_runs_max: 8,
            sample_every: 5,
        };
        let mut loader = Loader {
            sizes,
            ..Loader::new(Partitioning::Range)
        };
        let mut most = 0;
        for (main, written) in (1..).zip(0..20 * KEYS) {
            let (place, row) = row(main, 0, (written * 7 % KEYS).to_be_bytes().into(), true);
            loader.load(place, &row, 7);
            most = most.max(loader.keys());
        }
        assert!(most <= KEYS * 3 / 2, "{most}");
        assert_eq!(loader.finish().sums.keys, KEYS);
    }

    #[test]
    fn slots_without_keys_do_not_make_more_rows_wait_for_their_sort() {
        let mut loader = Loader::new(Partitioning::Hash {
            slots: 1 << 20,
            prefix_segments: None,
        });
        for main in 1..200_000_i64 {
            let (place, row) = row(main, 0, (main % 100).to_be_bytes().into(), true);
            loader.load(place, &row, 7);
            assert!(loader.newest.bytes() < RUN_BYTES);
        }
    }

    proptest! {
        #[test]
        fn merged_small_indexes_are_the_index_of_all_rows_in_whatever_order_rows_come(
            rows in proptest::collection::vec((0_u8..40, any::<bool>(), 0_u8..3), 0..200)
                .prop_map(|rows| (1_i64..).zip(rows).collect::<Vec<_>>())
                .prop_shuffle(),
            (run_bytes, small_runs_max, sample_every) in (1_usize..3000, 2_usize..6, 1_usize..16),
            partitioning in proptest::sample::select(vec![Partitioning::Range, HASHED]),
        ) {
            let mut at_once = Index::new(partitioning);
            let sizes = Sizes { run_bytes, slot_run_bytes: 0, small_runs_max, sample_every };
            let mut loader = Loader { sizes, ..Loader::new(partitioning) };
            for (main, (key, exists, source)) in rows {
                let (place, row) = row(main, source, [vec![7; 2], vec![key % 3; usize::from(key / 3)], vec![key % 2]].concat(), exists);
                at_once.load(place, &row, 7);
                loader.load(place, &row, 7);
            }
            let (merged, all) = (loader.finish(), KeyRange::From(Bytes::new()));
            prop_assert_eq!(merged.range(&all).collect::<Vec<_>>(), at_once.range(&all).collect::<Vec<_>>());
            prop_assert_eq!(&merged.sums, &at_once.sums);
            prop_assert_eq!(merged.count(&all, i64::MAX), at_once.count(&all, i64::MAX));
            prop_assert_eq!(merged.buckets.get(&0).map(|bucket| &bucket.sums), at_once.buckets.get(&0).map(|bucket| &bucket.sums));
        }
    }
}
