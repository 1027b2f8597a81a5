//! Which rows a request sees, and how its answer is made of them. Pure functions over the index.

use crate::error::StoreError;
use crate::mvcc::choice::RowChoice;
use crate::mvcc::index::{Change, Head, History, Index, bounds};
use crate::mvcc::layout::RowLocation;
use crate::mvcc::parse_row;
use crate::ops::{
    Compare, CompareOp, CompareTarget, KeyRange, KeyValue, OpError, Range, RangeResult, Revision, RevisionSource,
    SortOrder, SortTarget,
};
use althing_raft::ids::GroupId;
use bytes::Bytes;
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// A client's error or the engine's failure.
#[derive(Debug)]
pub(crate) enum Fail {
    Op(OpError),
    Store(StoreError),
}

impl From<OpError> for Fail {
    fn from(error: OpError) -> Self {
        Self::Op(error)
    }
}

impl From<StoreError> for Fail {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

/// Changes of the batch being applied, which are not in the index yet.
pub(crate) type Delta = BTreeMap<Bytes, History>;

/// A key that exists at a revision.
#[derive(Clone, Copy)]
pub(crate) struct VisibleKey<'k> {
    pub(crate) key: &'k [u8],
    pub(crate) change: Change,
    /// `None` if only its row has these fields: the key has changed since, or they are lost.
    pub(crate) head: Option<Head>,
}

/// What a range's answer says beside its keys.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RangeExtent {
    /// Number of keys, regardless of the limit.
    pub(crate) count: i64,
    /// Whether keys are left out because the rows have as many bytes as they may.
    pub(crate) more: bool,
}

/// The index with the batch's changes on top.
#[derive(Clone, Copy)]
pub(crate) struct View<'a> {
    pub(crate) index: &'a Index,
    pub(crate) delta: Option<&'a Delta>,
}

impl View<'_> {
    /// The last change of a key at or before `revision`, unless it is a deletion.
    fn visible(base: Option<&History>, delta: Option<&History>, revision: i64) -> Option<Change> {
        let change = delta
            .and_then(|delta| delta.at(revision))
            .or_else(|| base?.at(revision))?;
        (!change.removal()).then_some(change)
    }

    /// Number of the keys of a range that exist at a revision.
    fn count(self, keys: &KeyRange, revision: i64) -> usize {
        let in_index = self.index.count(keys, revision);
        let (Some(delta), Some(bounds)) = (self.delta, bounds(keys)) else {
            return in_index;
        };
        delta.range::<[u8], _>(bounds).fold(in_index, |count, (key, changed)| {
            let base = self.index.get(key);
            let exists = |delta| usize::from(Self::visible(base, delta, revision).is_some());
            count + exists(Some(changed)) - exists(None)
        })
    }

    /// Visits, in order, the keys that a range's answer may be made of.
    pub(crate) fn list(self, range: &Range, revision: i64, mut visit: impl FnMut(VisibleKey<'_>)) -> RangeExtent {
        let (limit, mut seen) = (rows_wanted(range), 0);
        if let Some(bytes_max) = range.bytes_max.filter(|_| limit > 0) {
            let (mut bytes, mut more) = (0_u64, false);
            self.each_visible(&range.keys, revision, |visible| {
                bytes = bytes.saturating_add(visible.change.bytes());
                more = seen > 0 && bytes > bytes_max;
                if !more {
                    visit(visible);
                    seen += 1;
                }
                !more && seen < limit
            });
            return RangeExtent { count: 0, more };
        }
        let (choice, mut is_cut) = (RowChoice::new(self, range, revision), false);
        self.each_visible(&range.keys, revision, |visible| {
            is_cut = seen == limit;
            if !is_cut && choice.as_ref().is_none_or(|choice| choice.admits(seen, visible)) {
                visit(visible);
            }
            seen += 1;
            !is_cut
        });
        let count = if is_cut {
            self.count(&range.keys, revision)
        } else {
            seen
        };
        RangeExtent {
            count: i64::try_from(count).expect("invariant: keys fit into memory"),
            more: false,
        }
    }

    /// Visits the keys of a range that exist at a revision, in order.
    pub(crate) fn each(self, keys: &KeyRange, revision: i64, mut visit: impl FnMut(&[u8], Change)) {
        self.each_while(keys, revision, |key, change| {
            visit(key, change);
            true
        });
    }

    /// As `each`, until `visit` returns `false`.
    pub(crate) fn each_while(self, keys: &KeyRange, revision: i64, mut visit: impl FnMut(&[u8], Change) -> bool) {
        self.each_visible(keys, revision, |visible| visit(visible.key, visible.change));
    }

    pub(super) fn each_visible(self, keys: &KeyRange, revision: i64, mut visit: impl FnMut(VisibleKey<'_>) -> bool) {
        let mut visit = |key: &[u8], base: Option<&History>, delta: Option<&History>| {
            Self::visible(base, delta, revision).is_none_or(|change| {
                let newest = delta.or(base).filter(|history| history.changes.last() == Some(&change));
                let head = newest.map(|history| history.head).filter(|head| head.version > 0);
                visit(VisibleKey { key, change, head })
            })
        };
        if let KeyRange::Single(key) = keys {
            visit(
                key,
                self.index.get(key),
                self.delta.and_then(|delta| delta.get(&key[..])),
            );
            return;
        }
        let Some(bounds) = bounds(keys) else { return };
        let mut base = self.index.range(keys).peekable();
        let mut delta = self
            .delta
            .map(|delta| delta.range::<[u8], _>(bounds))
            .into_iter()
            .flatten()
            .peekable();
        loop {
            let order = match (base.peek(), delta.peek()) {
                (None, None) => return,
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some((left, _)), Some((right, _))) => left[..].cmp(&right[..]),
            };
            let from_base = if order.is_le() { base.next() } else { None };
            let from_delta = if order.is_ge() { delta.next() } else { None };
            let key = from_base.map_or_else(|| from_delta.map_or(&[][..], |(key, _)| key), |(key, _)| key);
            let (base, delta) = (
                from_base.map(|(_, history)| history),
                from_delta.map(|(_, history)| history),
            );
            if !visit(key, base, delta) {
                return;
            }
        }
    }
}

/// Where history begins for a range that names a revision. Until the first compaction, etcd answers revision -1 with
/// the latest state. In a sequenced keyspace each shard would then read another state, so -1 is refused there.
pub(crate) fn history(source: RevisionSource, compacted: i64) -> i64 {
    match source {
        RevisionSource::Dense => compacted,
        RevisionSource::Sequenced => compacted.max(0),
    }
}

/// The revision that a range reads at. `current` includes what the surrounding transaction has written so far; `newest`
/// is the last revision that may be asked for.
pub(crate) fn read_revision(
    asked: Option<Revision>,
    current: i64,
    newest: i64,
    compacted: i64,
) -> Result<i64, OpError> {
    match asked {
        None => Ok(current),
        // As in etcd, which checks the ranges of a transaction. A plain range never gets here with a negative revision.
        Some(Revision(asked)) if asked < 0 && asked < compacted => Err(OpError::Compacted),
        Some(Revision(asked)) if asked <= 0 => Ok(current),
        Some(Revision(asked)) if asked > newest => Err(OpError::FutureRevision),
        Some(Revision(asked)) if asked < compacted => Err(OpError::Compacted),
        Some(Revision(asked)) => Ok(asked),
    }
}

/// Whether the limit applies to another order than that of keys.
pub(super) fn sorts(range: &Range) -> bool {
    match range.sort {
        None | Some((SortTarget::Key, SortOrder::Ascending) | (_, SortOrder::Unsaid)) => false,
        Some(_) => true,
    }
}

pub(super) fn needs_values(range: &Range) -> bool {
    !range.keys_only || matches!(range.sort, Some((SortTarget::Value, _)))
}

/// How many keys a range must look at: one more than its limit shows whether there are more. Filters and sorting need
/// all.
pub(crate) fn rows_wanted(range: &Range) -> usize {
    if range.count_only {
        0
    } else if range.filters() || sorts(range) {
        usize::MAX
    } else {
        limit_of(range).saturating_add(1)
    }
}

/// Rows beyond twice its limit that a range collects before it drops those that cannot be in its answer.
pub(super) const COLLECTED_MIN: usize = 256;

/// Collects the rows of a range in key order, and keeps little more than its answer needs. With a filter or another order, a range
/// fetches all rows that the index cannot rule out, whatever its limit is.
pub(crate) struct Collector<'r> {
    range: &'r Range,
    kvs: Vec<KeyValue>,
    /// One more than the limit, which shows whether there are more.
    needed: usize,
    /// Rows whose values are lost. They fail the range only if they are in its result.
    lost: Vec<(Bytes, OpError)>,
}

impl<'r> Collector<'r> {
    /// For so many rows.
    pub(crate) fn new(range: &'r Range, rows: usize) -> Self {
        let needed = limit_of(range).saturating_add(1);
        let kvs = Vec::with_capacity(rows.min(needed));
        Self {
            range,
            kvs,
            needed,
            lost: Vec::new(),
        }
    }

    /// Whether it may hold so many rows at once.
    pub(super) fn keeps(&self, rows: usize) -> bool {
        rows < self.needed.saturating_mul(2).saturating_add(COLLECTED_MIN)
    }

    /// Adds a row as the engine has it.
    pub(super) fn push_row(
        &mut self,
        group: GroupId,
        place: RowLocation,
        row: Option<Bytes>,
    ) -> Result<(), StoreError> {
        let (kv, loss) = parse_row(group, place, row, needs_values(self.range))?;
        self.lost.extend(loss.map(|loss| (kv.key.clone(), loss)));
        self.push(kv);
        Ok(())
    }

    /// As [`Self::finish`], unless the result needs a lost value.
    pub(super) fn finish_intact(mut self, extent: RangeExtent) -> Result<RangeResult, OpError> {
        let (lost, chooses) = (
            std::mem::take(&mut self.lost),
            sorts(self.range) || self.range.filters(),
        );
        let result = self.finish(extent);
        // What is lost may have decided which rows are left out.
        let is_needed = |key: &Bytes| chooses || result.kvs.iter().any(|kv| kv.key == *key);
        match lost.into_iter().find(|(key, _)| is_needed(key)) {
            Some((_, loss)) => Err(loss),
            None => Ok(result),
        }
    }

    pub(crate) fn push(&mut self, mut kv: KeyValue) {
        if !needs_values(self.range) {
            // The key shares the memory of the value.
            (kv.key, kv.value) = (Bytes::copy_from_slice(&kv.key), Bytes::new());
        }
        self.push_as_it_is(kv);
    }

    pub(super) fn push_as_it_is(&mut self, kv: KeyValue) {
        if !passes_filters(self.range, &kv) {
            return;
        }
        self.kvs.push(kv);
        if !self.keeps(self.kvs.len()) {
            sort(self.range, &mut self.kvs);
            self.kvs.truncate(self.needed);
        }
    }

    pub(crate) fn finish(self, extent: RangeExtent) -> RangeResult {
        let mut result = finish_range(self.range, self.kvs, extent.count);
        result.more |= extent.more;
        result
    }
}

pub(super) fn limit_of(range: &Range) -> usize {
    range
        .limit
        .map_or(usize::MAX, |limit| usize::try_from(limit).unwrap_or(usize::MAX))
}

/// A bound of 0 is none.
pub(super) fn is_within(revision: i64, (min, max): (i64, i64)) -> bool {
    (min == 0 || revision >= min) && (max == 0 || revision <= max)
}

fn passes_filters(range: &Range, kv: &KeyValue) -> bool {
    is_within(kv.mod_revision.0, range.mod_revision) && is_within(kv.create_revision.0, range.create_revision)
}

/// Stable, so ties stay in key order.
fn sort(range: &Range, kvs: &mut [KeyValue]) {
    let Some((target, order)) = range.sort else { return };
    let compare = |left: &KeyValue, right: &KeyValue| match target {
        SortTarget::Key => left.key.cmp(&right.key),
        SortTarget::Version => left.version.cmp(&right.version),
        SortTarget::Create => left.create_revision.cmp(&right.create_revision),
        SortTarget::Mod => left.mod_revision.cmp(&right.mod_revision),
        SortTarget::Value => left.value.cmp(&right.value),
    };
    kvs.sort_by(|left, right| {
        if order == SortOrder::Descending {
            compare(right, left)
        } else {
            compare(left, right)
        }
    });
}

/// Makes the answer of a range from its rows, which are in key order: filter, sort, truncate, drop values, in etcd's
/// order. From the rows of several shards together it makes the answer of all of them.
#[must_use]
pub fn finish_range(range: &Range, mut kvs: Vec<KeyValue>, count: i64) -> RangeResult {
    let limit = limit_of(range);
    if range.filters() {
        kvs.retain(|kv| passes_filters(range, kv));
    } else if matches!(range.sort, Some((_, SortOrder::Unsaid))) {
        kvs.truncate(limit.saturating_add(1));
    }
    sort(range, &mut kvs);
    let more = kvs.len() > limit;
    kvs.truncate(limit);
    if range.keys_only {
        for kv in &mut kvs {
            kv.value = Bytes::new();
        }
    }
    RangeResult { kvs, more, count }
}

/// Whether one comparison holds for one key; `None` is a missing key.
#[must_use]
pub fn compare_holds(compare: &Compare, kv: Option<&KeyValue>) -> bool {
    let number = |of: fn(&KeyValue) -> i64, with: &i64| kv.map_or(0, of).cmp(with);
    let order = match &compare.target {
        CompareTarget::Version(with) => number(|kv| kv.version, with),
        CompareTarget::Create(with) => number(|kv| kv.create_revision.0, with),
        CompareTarget::Mod(with) => number(|kv| kv.mod_revision.0, with),
        CompareTarget::Lease(with) => number(|kv| kv.lease, with),
        CompareTarget::Value(with) => match kv {
            // A missing value compares as false, even for `!=`.
            None => return false,
            Some(kv) => kv.value.cmp(with),
        },
    };
    match compare.op {
        CompareOp::Equal => order.is_eq(),
        CompareOp::Greater => order.is_gt(),
        CompareOp::Less => order.is_lt(),
        CompareOp::NotEqual => order.is_ne(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::select;

    proptest! {
        #[test]
        fn a_range_keeps_few_rows_and_has_the_answer_of_all_of_them(
            revisions in proptest::collection::vec(1..50_i64, 0..900),
            target in select(vec![SortTarget::Key, SortTarget::Mod, SortTarget::Value]),
            order in proptest::option::of(select(vec![SortOrder::Unsaid, SortOrder::Ascending, SortOrder::Descending])),
            (limit, keys_only, min) in (1..5_u64, any::<bool>(), select(vec![0, 10])),
        ) {
            let range = Range {
                sort: order.map(|order| (target, order)),
                limit: Some(limit),
                keys_only,
                mod_revision: (min, 0),
                ..Range::of(KeyRange::From(Bytes::new()))
            };
            let kv = |(number, revision): (u32, i64)| KeyValue {
                key: number.to_be_bytes().to_vec().into(),
                value: (revision % 7).to_string().into(),
                mod_revision: Revision(revision),
                ..KeyValue::default()
            };
            let all: Vec<_> = (0..).zip(revisions).map(kv).take(rows_wanted(&range)).collect();
            let mut collector = Collector::new(&range, all.len());
            for kv in &all {
                collector.push(kv.clone());
                prop_assert!(collector.kvs.len() < COLLECTED_MIN + 10);
            }
            let has_values = collector.kvs.iter().any(|kv| !kv.value.is_empty());
            prop_assert!(!keys_only || !has_values || target == SortTarget::Value);
            prop_assert_eq!(collector.finish(RangeExtent { count: 7, more: false }), finish_range(&range, all, 7));
        }
    }
}
