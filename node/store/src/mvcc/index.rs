//! The key index: every key's changes, in memory. A start loads what is saved of it, and scans the other rows.

mod key_map;
mod keys;
mod loader;
pub(super) mod saved;
mod sums;
mod tournament;
mod unsorted;

use crate::mvcc::layout::{ROW_KEY_BYTES, Row, RowId, RowLocation, SUB_MAX};
use crate::ops::{KeyRange, Partitioning};
use bytes::Bytes;
use key_map::KeyMap;
use keys::{Keys, Merge};
pub(crate) use loader::Loader;
use smallvec::SmallVec;
use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};
use sums::Sums;
pub(super) use sums::index_memory;

/// Keys and changes that one look at the index visits, if it may go on later: about a hundred microseconds of the index's lock,
/// for which a put may wait.
pub(crate) const LOOKS_MAX: usize = 1024;

/// One change, and where its row is. 16 bytes, because the index has one for each row.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Change {
    main: i64,
    /// The number inside the revision; the top bit marks a late row.
    sub: u32,
    /// Bytes of the row's value in the lower 23 bits, then a bit that marks a deletion, then the number of the source.
    rest: u32,
}

const LATE: u32 = SUB_MAX + 1;
const REMOVAL: u32 = 1 << 23;
const SOURCE_SHIFT: u32 = 24;

impl Change {
    pub(crate) fn new(place: RowLocation, row_bytes: usize, removal: bool) -> Self {
        // Rows are bounded by the request limit, below 8 MiB; a larger figure would only spoil an estimate.
        let bytes = u32::try_from(row_bytes).unwrap_or(REMOVAL - 1).min(REMOVAL - 1);
        assert!(
            place.id.sub <= SUB_MAX,
            "invariant: a command changes at most 2^31 keys"
        );
        Self {
            main: place.id.main,
            sub: if place.late { place.id.sub | LATE } else { place.id.sub },
            rest: u32::from(place.source) << SOURCE_SHIFT | if removal { bytes | REMOVAL } else { bytes },
        }
    }

    pub(crate) fn place(self) -> RowLocation {
        RowLocation {
            source: self.source(),
            late: self.sub & LATE != 0,
            id: RowId {
                main: self.main,
                sub: self.sub & !LATE,
            },
        }
    }

    pub(crate) fn removal(self) -> bool {
        self.rest & REMOVAL != 0
    }

    fn source(self) -> u8 {
        u8::try_from(self.rest >> SOURCE_SHIFT).expect("invariant: eight bits are left")
    }

    /// Bytes of its row and the row's key.
    pub(crate) fn bytes(self) -> u64 {
        ROW_KEY_BYTES + u64::from(self.rest & (REMOVAL - 1))
    }
}

/// A key's list of changes shrinks when fewer than one in so many of its entries are used, or only one. Otherwise spare
/// capacity stays, because a key that is written all the time needs it again.
const SPARE_CHANGES: usize = 8;

/// A key's present generation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Head {
    /// Revision that created it, 0 if the key does not exist.
    pub(crate) create: i64,
    /// Changes since, 0 if the key does not exist.
    pub(crate) version: i64,
}

impl Head {
    /// Of a key whose newest row this is.
    fn after(row: &Row) -> Self {
        row.live.as_ref().map_or_else(Self::default, |live| Self {
            create: live.create,
            version: live.version,
        })
    }
}

/// One key's changes, oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct History {
    pub(crate) head: Head,
    /// A single one takes no allocation: once history is compacted, most keys have no other.
    pub(crate) changes: SmallVec<Change, 1>,
}

impl History {
    /// Whether the key exists now.
    fn exists(&self) -> bool {
        self.changes.last().is_some_and(|change| !change.removal())
    }

    /// The revision of the last change; 0 without changes.
    fn newest(&self) -> i64 {
        self.changes.last().map_or(0, |change| change.main)
    }

    /// Adds other changes of the same key. Within one revision, they follow its own.
    fn join(&mut self, other: Self) {
        let newest = self.newest();
        if other.newest() >= newest {
            self.head = other.head;
        }
        self.changes.extend(&other.changes);
        if other.changes.first().is_some_and(|first| first.main < newest) {
            self.changes.sort_by_key(|change| change.main);
        }
    }

    /// The last change at or before `revision`, deletions included.
    pub(crate) fn at(&self, revision: i64) -> Option<Change> {
        let after = self.changes.partition_point(|change| change.main <= revision);
        after.checked_sub(1).map(|at| self.changes[at])
    }

    /// The changes after revision `after` up to and including revision `upto`.
    pub(crate) fn between(&self, after: i64, upto: i64) -> &[Change] {
        let newer = &self.changes[self.changes.partition_point(|change| change.main <= after)..];
        &newer[..newer.partition_point(|change| change.main <= upto)]
    }

    /// Bytes of its rows and their keys.
    pub(crate) fn bytes(&self) -> u64 {
        self.changes.iter().map(|change| change.bytes()).sum()
    }

    /// How many of its oldest changes no read at or after `compacted` can see.
    pub(crate) fn prunable(&self, compacted: i64) -> usize {
        let before = self.changes.partition_point(|change| change.main < compacted);
        if self.changes.get(before).is_some_and(|change| change.main == compacted) {
            return before;
        }
        match before.checked_sub(1).map(|at| self.changes[at]) {
            Some(last) if !last.removal() => before - 1,
            Some(_) | None => before,
        }
    }
}

/// The keys of one slot.
#[derive(Debug, Default)]
struct Bucket {
    keys: KeyMap,
    sums: Sums,
}

/// All keys. Each slot has a map of its own, so that a shard can be split between slots without visiting its keys.
#[derive(Debug, Default)]
pub(crate) struct Index {
    partitioning: Partitioning,
    /// A single one, number 0, if keys are not hashed.
    buckets: BTreeMap<u32, Bucket>,
    /// Over all buckets.
    pub(crate) sums: Sums,
    /// The oldest revision that was added since [`Self::begin_round`]; 0 if that is unknown.
    oldest_added: i64,
}

/// Where a look at the keys continues.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct IndexCursor {
    bucket: u32,
    /// The last key of the bucket that is done; `None` at its beginning.
    after: Option<Box<[u8]>>,
}

impl IndexCursor {
    fn behind(bucket: u32, key: &[u8]) -> Self {
        Self {
            bucket,
            after: Some(key.into()),
        }
    }
}

/// What `BTreeMap::range` takes.
type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

const ALL: Bounds<'_> = (Bound::Unbounded, Bound::Unbounded);

/// Bounds of a range, `None` if it is empty (a `BTreeMap` panics at some of those).
pub(crate) fn bounds(keys: &KeyRange) -> Option<Bounds<'_>> {
    match keys {
        KeyRange::Single(key) => Some((Bound::Included(key), Bound::Included(key))),
        KeyRange::Between(start, end)
        | KeyRange::Part {
            start, end: Some(end), ..
        } => (start < end).then_some((Bound::Included(start), Bound::Excluded(end))),
        KeyRange::From(start) | KeyRange::Part { start, end: None, .. } => {
            Some((Bound::Included(start), Bound::Unbounded))
        }
    }
}

/// Number of the slot at which a hashed shard is split.
fn slot_at(at: &[u8]) -> u32 {
    let number = at.try_into().map(u32::from_be_bytes);
    number.expect("invariant: hashed shards are split at keys of a slot number's length")
}

impl Index {
    pub(crate) fn new(partitioning: Partitioning) -> Self {
        Self {
            partitioning,
            ..Self::default()
        }
    }

    /// Distributes the keys by another partitioning.
    pub(crate) fn set_partitioning(&mut self, partitioning: Partitioning) {
        if partitioning != self.partitioning {
            let old = std::mem::replace(self, Self::new(partitioning));
            for (key, history) in old.buckets.values().flat_map(|bucket| bucket.keys.range(ALL)) {
                self.extend(key, history.head, &history.changes);
            }
        }
    }

    fn bucket_of(&self, key: &[u8]) -> u32 {
        self.partitioning.slot(key).unwrap_or(0)
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<&History> {
        self.buckets.get(&self.bucket_of(key))?.keys.get(key)
    }

    /// Keys of a range with their histories, in order.
    pub(crate) fn range(&self, keys: &KeyRange) -> Keys<'_> {
        let Some(bounds) = bounds(keys) else {
            return Keys::None;
        };
        match self.only_bucket(keys) {
            Some(bucket) => match self.buckets.get(&bucket) {
                Some(bucket) => Keys::One(bucket.keys.range(bounds)),
                None => Keys::None,
            },
            None => Keys::Many(Merge::new(
                self.buckets.values().map(|bucket| bucket.keys.range(bounds)),
            )),
        }
    }

    /// Whether a range lies in one bucket, and has few keys there.
    pub(crate) fn has_at_most(&self, keys: &KeyRange, count: usize) -> bool {
        self.only_bucket(keys).is_some() && self.range(keys).nth(count).is_none()
    }

    /// The bucket that has all keys of a range, if one does.
    fn only_bucket(&self, keys: &KeyRange) -> Option<u32> {
        match self.partitioning {
            Partitioning::Range => Some(0),
            Partitioning::Hash { .. } => self.partitioning.slot_of_all(keys),
        }
    }

    /// Number of the keys of a range that exist at a revision. It looks at single keys only where a neighbour has
    /// changed since.
    pub(crate) fn count(&self, keys: &KeyRange, revision: i64) -> usize {
        let Some(bounds) = bounds(keys) else { return 0 };
        let buckets = self.only_bucket(keys).map_or(0..=u32::MAX, |only| only..=only);
        let buckets = self.buckets.range(buckets);
        buckets.map(|(_, bucket)| bucket.keys.count(bounds, revision)).sum()
    }

    /// Visits the keys of a range, bucket by bucket, and so not always in order. Visits about `looks_max` from a cursor
    /// on, and returns where to continue (`None` at the end).
    pub(crate) fn look_through(
        &self,
        keys: &KeyRange,
        cursor: IndexCursor,
        looks_max: usize,
        mut visit: impl FnMut(&[u8], &History),
    ) -> Option<IndexCursor> {
        let (start, end) = bounds(keys)?;
        let IndexCursor { bucket: first, after } = cursor;
        let buckets = match self.partitioning.slot_of_all(keys) {
            Some(only) => self.buckets.range(only..=only),
            None => self.buckets.range(first..),
        };
        let mut looks = 0;
        for (&bucket, Bucket { keys, .. }) in buckets {
            if looks >= looks_max {
                return Some(IndexCursor { bucket, after: None });
            }
            looks += 1;
            let after = after.as_deref().filter(|_| bucket == first);
            let start = after.map_or(start, Bound::Excluded);
            for (key, history) in keys.range((start, end)) {
                visit(key, history);
                looks += 1;
                if looks >= looks_max {
                    return Some(IndexCursor::behind(bucket, key));
                }
            }
        }
        None
    }

    /// Adds changes that are newer than all others of the key.
    pub(crate) fn extend(&mut self, key: &[u8], head: Head, changes: &[Change]) {
        self.add(key, changes, |history| {
            history.head = head;
            history.changes.extend(changes);
        });
    }

    /// Lets `put_in` add changes to the history of a key, and keeps the sums.
    fn add<T>(&mut self, key: &[u8], changes: &[Change], put_in: impl FnOnce(&mut History) -> T) -> T {
        let revisions = changes.iter().map(|change| change.main);
        self.oldest_added = revisions.fold(self.oldest_added, i64::min);
        let bucket = self.buckets.entry(self.bucket_of(key)).or_default();
        bucket.keys.update(key, |history| {
            let (is_new, existed) = (history.changes.is_empty(), history.exists());
            let result = put_in(history);
            for sums in [&mut self.sums, &mut bucket.sums] {
                if is_new {
                    sums.enter(key);
                }
                sums.live_keys -= u64::from(existed);
                sums.live_keys += u64::from(history.exists());
                changes.iter().for_each(|change| sums.add(*change));
            }
            result
        })
    }

    /// Adds a row found in a scan, and says whether it is the key's newest so far. The rows of one scan come in revision
    /// order, the scans in any order.
    pub(crate) fn load(&mut self, place: RowLocation, row: &Row, row_bytes: usize) -> bool {
        let head = Head::after(row);
        let change = Change::new(place, row_bytes, row.live.is_none());
        self.add(&row.key, &[change], |history| {
            let is_newest = history.newest() <= change.main;
            if is_newest {
                history.head = head;
                history.changes.push(change);
            } else {
                let at = history.changes.partition_point(|before| before.main <= change.main);
                history.changes.insert(at, change);
            }
            is_newest
        })
    }

    /// Call it before a round of the sweep looks for [`Self::old_rows`].
    pub(crate) fn begin_round(&mut self) {
        self.oldest_added = i64::MAX;
    }

    /// Whether [`Self::old_rows`] may visit a change now that it did not visit earlier in this round. That is rare: it takes a
    /// late row, or a restore.
    pub(crate) fn has_more_old_rows(&self, compacted: i64) -> bool {
        self.oldest_added <= compacted
    }

    /// Visits the changes that no read at or after `compacted` can see, each key's oldest first. If `visit` returns
    /// `false`, the rest of that key is skipped. Visits about `looks_max` keys and changes from a cursor on, and
    /// returns where to continue (`None` at the end).
    ///
    /// Each key keeps its last change at or before `compacted`, unless that is a deletion before `compacted`. All
    /// changes at exactly `compacted` stay, because a watch may still start there (etcd#19179).
    pub(crate) fn old_rows(
        &self,
        cursor: IndexCursor,
        compacted: i64,
        looks_max: usize,
        mut visit: impl FnMut(RowLocation) -> bool,
    ) -> Option<IndexCursor> {
        self.walk(cursor, looks_max, |_, history| {
            let old = &history.changes[..history.prunable(compacted)];
            old.iter().take_while(|change| visit(change.place())).count()
        })
    }

    /// Visits keys, by buckets and then in order, from a cursor on, until about `looks_max` keys and changes were looked at; `visit`
    /// says at how many changes it has looked. Returns where to continue (`None` at the end).
    pub(crate) fn walk(
        &self,
        cursor: IndexCursor,
        looks_max: usize,
        mut visit: impl FnMut(&[u8], &History) -> usize,
    ) -> Option<IndexCursor> {
        let mut looks = 0;
        let IndexCursor { bucket: first, after } = cursor;
        for (number, bucket) in self.buckets.range(first..) {
            let after = after.as_deref().filter(|_| *number == first);
            let start = after.map_or(Bound::Unbounded, Bound::Excluded);
            for (key, history) in bucket.keys.prefetched_from(start) {
                looks += 1 + visit(key, history);
                if looks >= looks_max {
                    return Some(IndexCursor::behind(*number, key));
                }
            }
        }
        None
    }

    /// Removes from the index the changes that `old_rows` visits and that are `gone`, but none that follows an older
    /// change which stays. Bounds and result are those of `old_rows`.
    pub(crate) fn forget(
        &mut self,
        cursor: IndexCursor,
        compacted: i64,
        looks_max: usize,
        gone: impl Fn(RowLocation) -> bool,
    ) -> Option<IndexCursor> {
        let mut looks = 0;
        let IndexCursor { bucket: first, after } = cursor;
        for (number, bucket) in self.buckets.range_mut(first..) {
            let after = after.as_deref().filter(|_| *number == first);
            let start = after.map_or(Bound::Unbounded, Bound::Excluded);
            let stopped = bucket.keys.prune(start, |key, history| {
                let old = &history.changes[..history.prunable(compacted)];
                let count = old.iter().take_while(|change| gone(change.place())).count();
                if count > 0 {
                    for change in history.changes.drain(..count) {
                        self.sums.remove(change);
                        bucket.sums.remove(change);
                    }
                    let left = history.changes.len();
                    if left == 0 {
                        self.sums.leave(key);
                        bucket.sums.leave(key);
                    } else if left == 1 || history.changes.capacity() / SPARE_CHANGES > left {
                        history.changes.shrink_to_fit();
                    }
                }
                looks += 1 + count;
                if looks >= looks_max {
                    ControlFlow::Break(IndexCursor::behind(*number, key))
                } else {
                    ControlFlow::Continue(())
                }
            });
            if stopped.is_some() {
                return stopped;
            }
        }
        None
    }

    /// Number of rows in a source.
    pub(crate) fn rows_of(&self, source: u8) -> u64 {
        self.sums
            .by_source
            .get(usize::from(source))
            .copied()
            .unwrap_or_default()
    }

    /// Bytes of each slot that has rows, if keys are hashed.
    pub(crate) fn bytes_of_slots(&self) -> impl Iterator<Item = (u32, u64)> {
        let buckets = self.buckets.iter().filter(|(_, bucket)| bucket.sums.rows > 0);
        buckets.map(|(slot, bucket)| (*slot, bucket.sums.bytes))
    }

    /// Sums of the keys at and after a partition key.
    pub(crate) fn sums_after(&self, at: &Bytes) -> Sums {
        let mut sums = Sums::default();
        match self.partitioning {
            Partitioning::Range => {
                let after = self.range(&KeyRange::From(at.clone()));
                after.for_each(|(key, history)| sums.add_key(key, history));
            }
            Partitioning::Hash { .. } => {
                let after = self.buckets.range(slot_at(at)..);
                after.for_each(|(_, bucket)| sums.add_all(&bucket.sums));
            }
        }
        sums
    }

    /// Removes the keys at and after a partition key, of which these are the sums.
    pub(crate) fn split_off(&mut self, at: &Bytes, sums: Sums) -> Self {
        self.sums.remove_all(&sums);
        let mut buckets = match self.partitioning {
            Partitioning::Range => BTreeMap::new(),
            Partitioning::Hash { .. } => self.buckets.split_off(&slot_at(at)),
        };
        if self.partitioning == Partitioning::Range
            && let Some(bucket) = self.buckets.get_mut(&0)
        {
            let keys = bucket.keys.split_off(&at[..]);
            bucket.sums.remove_all(&sums);
            let sums = sums.clone();
            buckets.insert(0, Bucket { keys, sums });
        }
        Self {
            partitioning: self.partitioning,
            buckets,
            sums,
            oldest_added: 0,
        }
    }

    /// Gives sources other numbers: source `i` becomes `numbers[i]`.
    pub(crate) fn renumber(&mut self, numbers: &[u8]) {
        let sums = |sums: &mut Sums| {
            let mut by_source = std::mem::take(&mut sums.by_source).into_iter().zip(numbers);
            by_source.by_ref().for_each(|(rows, number)| *sums.of(*number) += rows);
        };
        sums(&mut self.sums);
        self.oldest_added = 0;
        for bucket in self.buckets.values_mut() {
            sums(&mut bucket.sums);
            bucket.keys.prune(Bound::Unbounded, |_, history| {
                for change in &mut history.changes {
                    let number = u32::from(numbers[usize::from(change.source())]);
                    change.rest = change.rest & !(u32::from(u8::MAX) << SOURCE_SHIFT) | number << SOURCE_SHIFT;
                }
                ControlFlow::<()>::Continue(())
            });
        }
    }

    /// Adds the keys of other indexes with the same partitioning. A key that several have gets the changes of all.
    pub(crate) fn append(&mut self, others: impl IntoIterator<Item = Self>) {
        self.oldest_added = 0;
        let mut maps: BTreeMap<u32, Vec<KeyMap>> = BTreeMap::new();
        for other in others {
            assert_eq!(
                self.partitioning, other.partitioning,
                "invariant: neighbours are of one keyspace"
            );
            self.sums.add_all(&other.sums);
            for (number, bucket) in other.buckets {
                let own = self.buckets.entry(number).or_default();
                own.sums.add_all(&bucket.sums);
                let maps = maps
                    .entry(number)
                    .or_insert_with(|| vec![std::mem::take(&mut own.keys)]);
                maps.push(bucket.keys);
            }
        }
        for (number, maps) in maps {
            let own = self.buckets.entry(number).or_default();
            own.keys = KeyMap::merged(maps, |key, history, other| {
                let counted = u64::from(history.exists()) + u64::from(other.exists());
                history.join(other);
                for sums in [&mut self.sums, &mut own.sums] {
                    sums.leave(key);
                    sums.live_keys -= counted - u64::from(history.exists());
                }
            });
        }
    }

    /// Removes some changes, for an index that is being discarded; returns none once it is empty.
    pub(crate) fn take_some(&mut self, rows_max: usize) -> Vec<RowLocation> {
        let mut places = Vec::new();
        while places.len() < rows_max
            && let Some(mut bucket) = self.buckets.first_entry()
        {
            match bucket.get_mut().keys.pop_change() {
                Some(change) => places.push(change.place()),
                None => drop(bucket.remove()),
            }
        }
        places
    }
}
