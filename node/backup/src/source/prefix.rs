//! The keys that a source reads. Pure.

use super::etcd::ZERO;
use bytes::Bytes;

/// The empty one has all keys.
#[derive(Clone, Debug, Default)]
pub(super) struct KeyPrefix(pub(super) Bytes);

/// How a range of keys lies to a prefix.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum RangeOverlap {
    Outside,
    Inside,
    Across,
}

impl KeyPrefix {
    pub(super) fn start(&self) -> Bytes {
        if self.0.is_empty() { ZERO } else { self.0.clone() }
    }

    /// As etcd's `range_end`.
    pub(super) fn end(&self) -> Bytes {
        althing_admin::text::prefix_end(&self.0).into()
    }

    pub(super) fn overlap(&self, key: &[u8], range_end: &[u8]) -> RangeOverlap {
        let (end, is_open) = (self.end(), range_end == ZERO);
        if key.starts_with(&self.0) {
            let is_inside = end == ZERO || (!is_open && range_end <= &end[..]);
            if is_inside {
                RangeOverlap::Inside
            } else {
                RangeOverlap::Across
            }
        } else if key < &self.0[..] && (is_open || range_end > &self.0[..]) {
            RangeOverlap::Across
        } else {
            RangeOverlap::Outside
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RangeOverlap::{Across, Inside, Outside};
    use super::*;

    #[test]
    fn a_range_is_inside_a_prefix_only_with_all_its_keys() {
        for (key, end, expected) in [
            ("/a/", "/a0", Inside),
            ("/a/x", "", Inside),
            ("/a/x", "\0", Across),
            ("/a/", "/b", Across),
            ("/a", "/b", Across),
            ("\0", "\0", Across),
            ("/a", "", Outside),
            ("/", "/a/", Outside),
            ("/a0", "\0", Outside),
        ] {
            assert_eq!(
                KeyPrefix("/a/".into()).overlap(key.as_bytes(), end.as_bytes()),
                expected,
                "{key} {end}"
            );
        }
        assert_eq!(KeyPrefix(Bytes::from_static(b"a\xff")).end(), "b");
        assert_eq!(KeyPrefix::default().end(), ZERO);
    }
}
