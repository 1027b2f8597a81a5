//! Rules keys out of a filtered or sorted range by the index alone, so that their rows are never fetched.

use crate::mvcc::view::{View, VisibleKey, is_within, limit_of, sorts};
use crate::ops::{Range, SortOrder, SortTarget};
use std::collections::BinaryHeap;

/// Lower ones come first in the answer. The position in key order decides a tie.
type Rank = (i64, usize);

enum KeyStanding {
    Filtered,
    Ranked(Rank),
    /// Only its row tells.
    Unknown,
}

pub(super) struct RowChoice<'r> {
    range: &'r Range,
    /// That of the first key beyond the limit, which shows that there are more.
    last: Option<Rank>,
}

impl<'r> RowChoice<'r> {
    /// `None` if the range takes keys as they come.
    pub(super) fn new(view: View<'_>, range: &'r Range, revision: i64) -> Option<Self> {
        if range.count_only || !range.filters() && !sorts(range) {
            return None;
        }
        let (mut choice, limit) = (Self { range, last: None }, limit_of(range));
        if limit < usize::MAX {
            let (mut best, mut position) = (BinaryHeap::new(), 0);
            view.each_visible(&range.keys, revision, |visible| {
                if let KeyStanding::Ranked(rank) = choice.standing(position, visible) {
                    if best.len() <= limit {
                        best.push(rank);
                    } else if let Some(mut worst) = best.peek_mut().filter(|worst| rank < **worst) {
                        *worst = rank;
                    }
                }
                position += 1;
                true
            });
            choice.last = best.peek().copied().filter(|_| best.len() > limit);
        }
        Some(choice)
    }

    fn standing(&self, position: usize, VisibleKey { change, head, .. }: VisibleKey<'_>) -> KeyStanding {
        let (range, modified) = (self.range, change.place().id.main);
        let is_created_within = match head {
            Some(head) => Some(is_within(head.create, range.create_revision)),
            None => (range.create_revision == (0, 0)).then_some(true),
        };
        if !is_within(modified, range.mod_revision) || is_created_within == Some(false) {
            return KeyStanding::Filtered;
        }
        let (target, order) = range.sort.unwrap_or((SortTarget::Key, SortOrder::Ascending));
        let field = match target {
            SortTarget::Key => i64::try_from(position).ok(),
            SortTarget::Mod => Some(modified),
            SortTarget::Create => head.map(|head| head.create),
            SortTarget::Version => head.map(|head| head.version),
            SortTarget::Value => None,
        };
        match field.filter(|_| is_created_within.is_some()) {
            Some(field) if order == SortOrder::Descending => KeyStanding::Ranked((!field, position)),
            Some(field) => KeyStanding::Ranked((field, position)),
            None => KeyStanding::Unknown,
        }
    }

    /// Whether the key at this position may be in the answer.
    pub(super) fn admits(&self, position: usize, visible: VisibleKey<'_>) -> bool {
        match self.standing(position, visible) {
            KeyStanding::Filtered => false,
            KeyStanding::Ranked(rank) => self.last.is_none_or(|last| rank <= last),
            KeyStanding::Unknown => true,
        }
    }
}
