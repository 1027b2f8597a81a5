//! The keys of a range in order, over one bucket or several.

use super::History;
use super::key_map::Entries;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;

/// A key, and the position of its bucket in `Merge::rest`. The smallest key comes first.
type NextKey<'a> = Reverse<(&'a [u8], usize)>;

/// Keys with their histories, in order.
pub(crate) enum Keys<'a> {
    None,
    One(Entries<'a>),
    Many(Merge<'a>),
}

impl<'a> Iterator for Keys<'a> {
    type Item = (&'a [u8], &'a History);

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            Self::None => None,
            Self::One(keys) => keys.next(),
            Self::Many(keys) => keys.next(),
        }
    }
}

/// Merges the keys of several buckets into one order.
pub(crate) struct Merge<'a> {
    /// The next key of each bucket that has one.
    next: BinaryHeap<NextKey<'a>>,
    /// The history of that key, and the rest of its bucket.
    rest: Vec<(&'a History, Entries<'a>)>,
}

impl<'a> Merge<'a> {
    pub(super) fn new(buckets: impl Iterator<Item = Entries<'a>>) -> Self {
        let (mut next, mut rest) = (Vec::new(), Vec::new());
        for mut keys in buckets {
            if let Some((key, history)) = keys.next() {
                next.push(Reverse((key, rest.len())));
                rest.push((history, keys));
            }
        }
        Self {
            next: next.into(),
            rest,
        }
    }
}

impl<'a> Iterator for Merge<'a> {
    type Item = (&'a [u8], &'a History);

    fn next(&mut self) -> Option<Self::Item> {
        let mut first = self.next.peek_mut()?;
        let Reverse((key, at)) = *first;
        let (history, rest) = &mut self.rest[at];
        let found = (key, *history);
        match rest.next() {
            Some((key, after)) => {
                *first = Reverse((key, at));
                *history = after;
            }
            None => drop(PeekMut::pop(first)),
        }
        Some(found)
    }
}
