//! Keeps the history that a feed is about to read.

use althing_raft::ids::Now;
use althing_store::ops::Revision;
use althing_store::{HistoryHold, Mvcc, StateStore};
use std::time::Duration;

/// How long history is kept for a feed that makes no progress: longer than any transaction over several shards takes.
/// After that, a compaction may cost its watches some changes, and their clients hear so.
const HOLD_MAX: Duration = Duration::from_secs(60);

/// A compaction may come right after a write. What a feed has yet to read stays all the same, for as long as this
/// lives.
#[derive(Default)]
pub(super) struct Hold {
    held: Option<HistoryHold>,
    /// Later changes stay.
    position: Revision,
    /// Since when there are some that the feed has not read.
    behind: Option<Now>,
}

impl Hold {
    /// From now on nothing before this revision is kept.
    pub(super) fn begin(&mut self, position: Revision) {
        *self = Self {
            position,
            ..Self::default()
        };
    }

    /// The feed is about to read the changes after this revision.
    pub(super) fn keep<S: StateStore>(&mut self, store: &Mvcc<S>, after: Revision, now: Now) {
        if after > self.position {
            (self.position, self.behind) = (after, None);
        }
        if store.current_revision() <= self.position {
            self.behind = None;
        } else if now.since(*self.behind.get_or_insert(now)) > HOLD_MAX {
            self.held = None;
            return;
        }
        let held = self.held.get_or_insert_with(|| store.hold_history(self.position));
        held.advance(self.position);
    }

    /// The feed has read all that there is, up to this revision.
    pub(super) fn advance(&mut self, position: Revision) {
        (self.position, self.behind) = (self.position.max(position), None);
        if let Some(held) = &mut self.held {
            held.advance(self.position);
        }
    }

    /// Later changes stay, as long as it is held.
    pub(super) fn position(&self) -> Revision {
        self.position
    }

    /// There is no replica here.
    pub(super) fn release(&mut self) {
        self.held = None;
    }

    pub(super) fn is_held(&self) -> bool {
        self.held.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::ids::GroupId;
    use althing_store::MemStore;

    #[test]
    fn a_feed_that_does_not_get_on_keeps_history_for_a_limited_time() {
        let store = Mvcc::open(MemStore::default(), GroupId::FIRST_SHARD).unwrap();
        let (mut hold, start) = (Hold::default(), Now(1));
        let later = start.after(2 * HOLD_MAX);
        hold.keep(&store, store.current_revision(), start);
        hold.keep(&store, store.current_revision(), later);
        assert!(hold.is_held(), "it has read everything");
        hold.begin(Revision(0));
        hold.keep(&store, Revision(0), start);
        assert!(hold.is_held());
        hold.keep(&store, Revision(0), later);
        assert!(!hold.is_held());
        hold.keep(&store, Revision(1), later);
        assert!(hold.is_held(), "it has got on");
    }
}
