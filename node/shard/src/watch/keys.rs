//! The keys of watches, and which watches a key concerns.

use crate::watch::ranges::RangeIndex;
use althing_store::ops::KeyRange;
use bytes::Bytes;
use std::collections::BTreeMap;

/// The keys that a watch has in one shard, in a form with an order, so that equal watches are found.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Keys {
    /// One key.
    One(Bytes),
    /// All keys from the first one up to the second one, which does not belong to them. `None`: without an end.
    Range(Bytes, Option<Bytes>),
}

impl Keys {
    /// Of a range. The span of a [`KeyRange::Part`] is left out: a shard's changes are of its own keys only.
    #[must_use]
    pub fn of(keys: &KeyRange) -> Self {
        match keys {
            KeyRange::Single(key) => Self::One(key.clone()),
            KeyRange::Between(start, end) => Self::Range(start.clone(), Some(end.clone())),
            KeyRange::From(start) => Self::Range(start.clone(), None),
            KeyRange::Part { start, end, .. } => Self::Range(start.clone(), end.clone()),
        }
    }

    /// Whether a key is one of them.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        match self {
            Self::One(only) => only[..] == *key,
            Self::Range(start, end) => start[..] <= *key && end.as_ref().is_none_or(|end| *key < end[..]),
        }
    }
}

/// The fewest ranges that have all these keys and no other, in order.
pub(super) fn disjoint_ranges<'k>(all: impl Iterator<Item = &'k Keys>) -> Vec<KeyRange> {
    let bounds = |keys: &Keys| match keys {
        Keys::One(key) => (key.clone(), Some(Bytes::from([&key[..], &[0]].concat()))),
        Keys::Range(start, end) => (start.clone(), end.clone()),
    };
    let mut ranges: Vec<(Bytes, Option<Bytes>)> = all.map(bounds).collect();
    ranges.sort();
    ranges.dedup_by(|(start, end), (_, earlier_end)| {
        let touches = earlier_end.as_ref().is_none_or(|earlier_end| *start <= *earlier_end);
        if touches {
            *earlier_end = earlier_end.take().zip(end.take()).map(|(one, other)| one.max(other));
        }
        touches
    });
    let range = |(start, end)| match end {
        Some(end) => KeyRange::Between(start, end),
        None => KeyRange::From(start),
    };
    ranges.into_iter().map(range).collect()
}

/// Numbers of different [`Keys`].
#[derive(Default)]
pub(super) struct KeyIndex {
    numbers: BTreeMap<Keys, u64>,
    ranges: RangeIndex,
}

impl KeyIndex {
    pub(super) fn number(&self, keys: &Keys) -> Option<u64> {
        self.numbers.get(keys).copied()
    }

    /// Adds keys that are not in the index.
    pub(super) fn add(&mut self, keys: Keys, number: u64) {
        if let Keys::Range(start, end) = &keys {
            self.ranges.add(start.clone(), end.clone(), number);
        }
        self.numbers.insert(keys, number);
    }

    pub(super) fn remove(&mut self, keys: &Keys) {
        if self.numbers.remove(keys).is_some()
            && let Keys::Range(start, end) = keys
        {
            self.ranges.remove(start, end.as_ref());
        }
    }

    /// Adds the numbers of everything that has this key.
    pub(super) fn find(&self, key: &Bytes, found: &mut Vec<u64>) {
        found.extend(self.numbers.get(&Keys::One(key.clone())));
        self.ranges.find(key, found);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn key(byte: u8) -> Bytes {
        vec![byte].into()
    }

    proptest! {
        #[test]
        fn each_watched_key_is_in_one_range_of_a_filter_and_no_other_key_in_any(
            drawn in proptest::collection::vec((0..20_u8, 0..6_u8), 0..8),
        ) {
            let keys = |&(start, length): &(u8, u8)| match length {
                0 => Keys::One(key(start)),
                5 => Keys::Range(key(start), None),
                _ => Keys::Range(key(start), Some(key(start + length))),
            };
            let all: Vec<Keys> = drawn.iter().map(keys).collect();
            let ranges = disjoint_ranges(all.iter());
            for key in (0..26).flat_map(|byte| [vec![byte], vec![byte, 0]]) {
                let found = ranges.iter().filter(|range| range.contains(&key)).count();
                prop_assert_eq!(found, usize::from(all.iter().any(|keys| keys.contains(&key))));
            }
        }
    }
}
