//! Compares two keyspaces key by key.

use super::{Progress, Report};
use crate::source::Page;
use crate::{BackupError, Revision, Row, Source};
use bytes::Bytes;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::vec;

/// Keys that a comparison names: enough for a person to see what they have in common.
const EXAMPLES_MAX: usize = 10;

/// What a comparison has found.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Compared {
    /// Keys that both have, with the same value, revisions, version and lease.
    pub same: u64,
    /// Keys that only one has, or that differ.
    pub different: u64,
    /// The first ones of these.
    pub examples: Vec<Bytes>,
}

impl Compared {
    fn add(&mut self, key: &Bytes, is_same: bool) {
        if is_same {
            self.same += 1;
        } else {
            self.different += 1;
            if self.examples.len() < EXAMPLES_MAX {
                self.examples.push(key.clone());
            }
        }
    }

    /// Compares two pages that begin at the same key, as far as both reach. Returns that last key, unless there are no more.
    pub(super) fn add_pages(&mut self, pages: [Page; 2]) -> Option<Bytes> {
        let last = pages
            .iter()
            .filter(|page| page.more)
            .filter_map(|page| Some(&page.rows.last()?.key))
            .min();
        let mut pairs = BTreeMap::<&Bytes, [Option<&Row>; 2]>::new();
        for (side, page) in pages.iter().enumerate() {
            for row in page.rows.iter().filter(|row| last.is_none_or(|last| row.key <= *last)) {
                pairs.entry(&row.key).or_default()[side] = Some(row);
            }
        }
        pairs
            .into_iter()
            .for_each(|(key, [one, other])| self.add(key, one == other));
        last.cloned()
    }
}

/// The keys of a keyspace, one by one.
struct Keys<'a> {
    source: &'a dyn Source,
    at: Revision,
    page: vec::IntoIter<Row>,
    last: Option<Bytes>,
    more: bool,
}

impl<'a> Keys<'a> {
    fn new(source: &'a dyn Source, at: Revision) -> Self {
        Self {
            source,
            at,
            page: Vec::new().into_iter(),
            last: None,
            more: true,
        }
    }

    async fn next(&mut self) -> Result<Option<Row>, BackupError> {
        loop {
            if let Some(row) = self.page.next() {
                self.last = Some(row.key.clone());
                return Ok(Some(row));
            }
            if !self.more {
                return Ok(None);
            }
            let page = self.source.page(self.at, self.last.as_ref()).await?;
            self.more = page.more;
            self.page = page.rows.into_iter();
        }
    }
}

/// Compares all keys as they were at a revision.
///
/// # Errors
/// If one keyspace cannot be read; `Compacted` if it does not have the revision any more.
pub async fn compare(
    one: &dyn Source,
    other: &dyn Source,
    at: Revision,
    report: Report<'_>,
) -> Result<Compared, BackupError> {
    let (mut one, mut other) = (Keys::new(one, at), Keys::new(other, at));
    let mut found = Compared::default();
    let mut progress = Progress {
        through: at,
        ..Progress::default()
    };
    let (mut left, mut right) = (one.next().await?, other.next().await?);
    loop {
        let (order, key) = match (&left, &right) {
            (None, None) => return Ok(found),
            (Some(row), None) => (Ordering::Less, &row.key),
            (None, Some(row)) => (Ordering::Greater, &row.key),
            (Some(row), Some(its)) => (row.key.cmp(&its.key), (&row.key).min(&its.key)),
        };
        found.add(key, left == right);
        if order.is_le() {
            left = one.next().await?;
        }
        if order.is_ge() {
            right = other.next().await?;
        }
        progress.changes += 1;
        report(progress);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_are_compared_as_far_as_both_reach() {
        let row = |text: &'static str| Row {
            key: text[..1].into(),
            value: text.into(),
            create_revision: Revision(2),
            mod_revision: Revision(2),
            version: 1,
            lease: 0,
        };
        let page = |rows: &'static str, more| Page {
            rows: rows.split(' ').map(row).collect(),
            more,
        };
        let mut found = Compared::default();
        assert_eq!(
            found
                .add_pages([page("a b1 d", true), page("a b2 c d e", true)])
                .unwrap(),
            "d"
        );
        assert_eq!(found.add_pages([page("e f", false), page("e", false)]), None);
        assert_eq!((found.same, found.examples.concat()), (3, b"bcf".to_vec()));
    }
}
