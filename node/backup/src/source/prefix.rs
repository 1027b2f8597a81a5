//! The keys that a source reads. Pure.

use super::etcd::ZERO;
use bytes::Bytes;

/// The empty one has all keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyPrefix(pub(crate) Bytes);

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

    /// Whether it ends inside a name, as `/shop` does, and not with a separator.
    pub(crate) fn ends_in_name(&self) -> bool {
        let last = self.0.last();
        last.is_some_and(|last| last.is_ascii_alphanumeric() || !last.is_ascii())
    }

    /// The ranges of keys in which that name goes on, as in `/shop-staging/`: all but the prefix itself, and what is below it.
    pub(super) fn neighbours(&self) -> impl Iterator<Item = (Bytes, Bytes)> {
        let with = |next: u8| Bytes::from([&self.0[..], &[next]].concat());
        let ranges = [(with(0), with(b'/')), (with(b'/' + 1), self.end())];
        self.ends_in_name().then_some(ranges).into_iter().flatten()
    }

    /// Whether a key is in those ranges.
    pub(crate) fn is_neighbours(&self, key: &[u8]) -> bool {
        let next = key.strip_prefix(&self.0[..]).and_then(<[u8]>::first);
        self.ends_in_name() && next.is_some_and(|next| *next != b'/')
    }

    /// The refusal for `what` is in those ranges, with the way on.
    pub(crate) fn takes_neighbour(&self, what: &str) -> String {
        format!(
            "the prefix \"{0}\" also takes {what}, which may be a neighbour's\n  \
             end it with the separator that its keys have, such as \"{0}/\". If all that begins so is this tenant's, say that: --owns-prefix, or the field ownsPrefix",
            self.0.escape_ascii()
        )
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
    fn a_key_is_a_neighbours_if_it_goes_on_with_the_name_that_the_prefix_ends_in() {
        for (prefix, key, expected) in [
            ("/shop", "/shop-staging/key", true),
            ("/shop", "/shop2/key", true),
            ("/shop", "/shop\0", true),
            ("/café", "/cafés/key", true),
            ("/shop", "/shop/key", false),
            ("/shop", "/shop", false),
            ("/shop", "/shoq", false),
            ("/shop/", "/shop/key", false),
            ("shop:", "shop:key", false),
            ("", "key", false),
        ] {
            let prefix = KeyPrefix(prefix.into());
            let is_in_range = prefix
                .neighbours()
                .any(|(start, end)| (start..end).contains(&Bytes::from(key)));
            assert_eq!(
                [is_in_range, prefix.is_neighbours(key.as_bytes())],
                [expected; 2],
                "{prefix:?} {key}"
            );
        }
    }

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
