//! Compares a start that loads the saved index with one that scans all rows.

use super::{all, kind, scan_prefix};
use althing_store::ops::{LeaseId, Range, Revision};
use althing_store::{Batch, Locks, MemStore, Mvcc, Page, StateStore, groups};

pub fn rows(store: &impl StateStore) -> Page {
    scan_prefix(store, &[])
}

/// A copy with the rows that `keeps` says.
pub fn copy(store: &impl StateStore, keeps: impl Fn(&[u8]) -> bool) -> MemStore {
    let (copy, mut batch) = (MemStore::default(), Batch::default());
    let kept = rows(store).into_iter().filter(|(key, _)| keeps(key));
    kept.for_each(|(key, value)| batch.put(key, value));
    copy.apply(batch).unwrap();
    copy
}

/// Sizes, the keys of a lease, and all keys at each readable revision.
fn seen(mvcc: &Mvcc<MemStore>) -> String {
    let first = mvcc.first_revision(false).map_or(1, |first| first.0);
    let keys = super::world::clip(&all(), &mvcc.shard_range());
    let read = |revision| {
        let revision = Some(Revision(revision));
        let range = Range {
            revision,
            ..Range::of(keys.clone())
        };
        mvcc.range_with(&range, Locks::Ignore).unwrap()
    };
    let reads: Vec<_> = (first..=mvcc.current_revision().0).map(read).collect();
    format!("{:?} {:?} {reads:?}", mvcc.rows_size(), mvcc.lease_keys(LeaseId(7)))
}

pub fn assert_that_a_scan_finds_the_same(store: &impl StateStore) {
    if !rows(store).iter().any(|(key, _)| kind(key) == Some(b'I')) {
        return;
    }
    let (with, without) = (copy(store, |_| true), copy(store, |key| kind(key) != Some(b'I')));
    for group in groups(store).unwrap() {
        let [loaded, scanned] = [&with, &without].map(|store| Mvcc::open(store.clone(), group).unwrap());
        assert_eq!(seen(&loaded), seen(&scanned), "group {group}");
    }
}
