//! Rows as they come, which become an index by one sort. That is faster than inserting them one by one.

use super::key_map::InOrder;
use super::{ALL, Bucket, Change, Head, History, Index, Sums};
use crate::mvcc::layout::{Row, RowLocation};
use crate::ops::Partitioning;
use std::ops::Range;

/// Keys with one change each, in any order.
#[derive(Default)]
pub(super) struct Unsorted {
    /// The keys, one after another.
    bytes: Vec<u8>,
    /// Where each key is in `bytes`, and what its row says.
    rows: Vec<(Range<usize>, Head, Change)>,
}

impl Unsorted {
    pub(super) fn push(&mut self, place: RowLocation, row: &Row, row_bytes: usize) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&row.key);
        let change = Change::new(place, row_bytes, row.live.is_none());
        self.rows.push((start..self.bytes.len(), Head::after(row), change));
    }

    /// The memory that it takes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.rows[..])
    }

    fn key(&self, at: usize) -> &[u8] {
        &self.bytes[self.rows[at].0.clone()]
    }

    /// The positions of the rows, each with its bucket: by buckets, keys and revisions, and otherwise as they came.
    fn order(&self, index: &Index) -> Vec<(u32, u64, usize)> {
        let keys = (0..self.rows.len()).map(|at| self.key(at));
        let shared = keys.reduce(|shared, key| {
            let equal = shared.iter().zip(key).take_while(|(one, other)| one == other);
            if key.starts_with(shared) {
                shared
            } else {
                &shared[..equal.count()]
            }
        });
        let shared = shared.map_or(0, <[u8]>::len);
        // The eight bytes after what all keys share decide most comparisons, without a look at the keys.
        let entry = |at| {
            let (key, mut first) = (self.key(at), [0; 8]);
            first.iter_mut().zip(&key[shared..]).for_each(|(to, byte)| *to = *byte);
            (index.bucket_of(key), u64::from_be_bytes(first), at)
        };
        let mut order: Vec<_> = (0..self.rows.len()).map(entry).collect();
        order.sort_unstable();
        for alike in order.chunk_by_mut(|one, other| (one.0, one.1) == (other.0, other.1)) {
            alike.sort_by_key(|(.., at)| (self.key(*at), self.rows[*at].2.main));
        }
        order
    }

    /// Makes an index of the rows, and is empty afterwards.
    pub(super) fn take(&mut self, partitioning: Partitioning) -> Index {
        let mut index = Index::new(partitioning);
        for rows in self.order(&index).chunk_by(|one, other| one.0 == other.0) {
            let mut keys = InOrder::default();
            for (.., at) in rows {
                let (_, head, change) = self.rows[*at];
                let changes = [change].into();
                keys.push(self.key(*at), History { head, changes }, |_, history, later| {
                    history.join(later)
                });
            }
            let (keys, mut sums) = (keys.finish(), Sums::default());
            keys.range(ALL).for_each(|(key, history)| sums.add_key(key, history));
            index.sums.add_all(&sums);
            index.buckets.insert(rows[0].0, Bucket { keys, sums });
        }
        self.bytes.clear();
        self.rows.clear();
        index
    }
}
