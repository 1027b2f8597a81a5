//! Which keys permissions cover.

use althing_kv::ops::KeyRange;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The `range_end` of a range without an end.
const TO_THE_END: &[u8] = b"\0";

/// What a request does with keys.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// It reads them.
    Read,
    /// It writes or deletes them.
    Write,
}

/// What a permission allows.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Grant {
    /// To read keys.
    Read,
    /// To write and delete keys.
    Write,
    /// Both.
    ReadWrite,
}

impl Grant {
    /// Whether it allows such an access.
    #[must_use]
    pub fn allows(self, access: Access) -> bool {
        match self {
            Self::Read => access == Access::Read,
            Self::Write => access == Access::Write,
            Self::ReadWrite => true,
        }
    }
}

/// The keys of a permission, as the client named them: a permission is revoked by the same names, and shown with them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PermittedKeys {
    /// The key, or the first key of a range.
    pub key: Bytes,
    /// First key after the range. Empty: one key. One zero byte: all keys from `key` on.
    pub range_end: Bytes,
}

impl PermittedKeys {
    /// Whether etcd accepts them.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        !self.key.is_empty() && (self.range_end.is_empty() || self.range_end == TO_THE_END || self.key < self.range_end)
    }

    /// First key, and first key after the last one.
    fn limits(&self) -> (Bytes, Option<Bytes>) {
        let end = if self.range_end.is_empty() {
            Some(Bytes::from([&self.key[..], b"\0"].concat()))
        } else if self.range_end == TO_THE_END {
            None
        } else {
            Some(self.range_end.clone())
        };
        (self.key.clone(), end)
    }
}

/// The union of permitted ranges, in order. None is empty, and no two touch: so a range is permitted if it lies in one
/// of them, also if several permissions share in it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Covered(Vec<(Bytes, Option<Bytes>)>);

impl Covered {
    pub(crate) fn of<'a>(permitted: impl Iterator<Item = &'a PermittedKeys>) -> Self {
        let mut ranges: Vec<_> = permitted.map(PermittedKeys::limits).collect();
        ranges.retain(|(start, end)| end.as_ref().is_none_or(|end| start < end));
        ranges.sort();
        let mut merged: Vec<(Bytes, Option<Bytes>)> = Vec::new();
        for (start, end) in ranges {
            let touches = |(_, last): &(Bytes, Option<Bytes>)| last.as_ref().is_none_or(|last| start <= *last);
            if !merged.last().is_some_and(touches) {
                merged.push((start, end));
                continue;
            }
            if let Some((_, last)) = merged.last_mut() {
                let longer = match (&*last, &end) {
                    (None, _) => false,
                    (Some(_), None) => true,
                    (Some(last), Some(end)) => end > last,
                };
                if longer {
                    *last = end;
                }
            }
        }
        Self(merged)
    }

    /// The end of the last range that begins at or before a key. The inner `None`: it has no end.
    fn end_of(&self, key: &[u8]) -> Option<Option<&Bytes>> {
        let next = self.0.partition_point(|(start, _)| start[..] <= *key);
        let (_, end) = self.0.get(next.checked_sub(1)?)?;
        Some(end.as_ref())
    }

    pub(crate) fn has(&self, key: &[u8]) -> bool {
        match self.end_of(key) {
            None => false,
            Some(None) => true,
            Some(Some(end)) => *key < end[..],
        }
    }

    /// Whether all keys of a range are covered. An empty range needs its first key.
    pub(crate) fn covers(&self, keys: &KeyRange) -> bool {
        let (start, end) = match keys {
            KeyRange::Single(key) => return self.has(key),
            KeyRange::Between(start, end) => (start, Some(end)),
            KeyRange::From(start) => (start, None),
            KeyRange::Part { start, end, .. } => (start, end.as_ref()),
        };
        match (self.end_of(start), end) {
            (None, _) | (Some(Some(_)), None) => false,
            (Some(None), _) => true,
            (Some(Some(covered)), Some(end)) => start < covered && end <= covered,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Few and short keys, so that ranges often touch.
    fn key() -> impl Strategy<Value = Bytes> {
        prop::collection::vec(prop::sample::select(vec![b'a', b'b', b'c']), 1..3).prop_map(Bytes::from)
    }

    fn permitted() -> impl Strategy<Value = PermittedKeys> {
        let end = prop_oneof![Just(Bytes::new()), Just(Bytes::from_static(TO_THE_END)), key()];
        (key(), end).prop_map(|(key, range_end)| PermittedKeys { key, range_end })
    }

    fn range() -> impl Strategy<Value = KeyRange> {
        prop_oneof![
            key().prop_map(KeyRange::Single),
            key().prop_map(KeyRange::From),
            (key(), key()).prop_map(|(start, end)| KeyRange::Between(start, end)),
        ]
    }

    /// One key of each stretch between two limits that the strategies above can draw.
    fn every_key() -> Vec<Bytes> {
        let letters = *b"abc";
        let mut keys = vec![Bytes::from_static(b"\xff")];
        for first in letters {
            let mut add = |key: Vec<u8>| {
                keys.push(Bytes::from([&key[..], b"\0"].concat()));
                keys.push(Bytes::from(key));
            };
            add(vec![first]);
            for second in letters {
                add(vec![first, second]);
            }
        }
        keys
    }

    /// The rules of the wire for one key.
    fn permits(permitted: &PermittedKeys, key: &Bytes) -> bool {
        match &permitted.range_end[..] {
            b"" => *key == permitted.key,
            b"\0" => *key >= permitted.key,
            _ => *key >= permitted.key && *key < permitted.range_end,
        }
    }

    proptest! {
        #[test]
        fn a_range_is_covered_if_each_of_its_keys_is_permitted(
            permissions in prop::collection::vec(permitted(), 0..6),
            range in range(),
        ) {
            let covered = Covered::of(permissions.iter());
            let permitted = |key: &Bytes| permissions.iter().any(|permission| permits(permission, key));
            let first = match &range {
                KeyRange::Single(key) | KeyRange::From(key) | KeyRange::Between(key, _) => key.clone(),
                KeyRange::Part { start, .. } => start.clone(),
            };
            let keys = every_key();
            let model = permitted(&first) && keys.iter().filter(|key| range.contains(key)).all(permitted);
            prop_assert_eq!(covered.covers(&range), model);
        }
    }

    #[test]
    fn permissions_without_keys_are_refused() {
        let valid = |key: &'static [u8], range_end: &'static [u8]| {
            let (key, range_end) = (Bytes::from_static(key), Bytes::from_static(range_end));
            PermittedKeys { key, range_end }.is_valid()
        };
        assert!(valid(b"a", b"") && valid(b"a", b"b") && valid(b"b", b"\0") && valid(b"\0", b"\0"));
        assert!(!valid(b"", b"") && !valid(b"", b"\0") && !valid(b"b", b"a") && !valid(b"a", b"a"));
    }
}
