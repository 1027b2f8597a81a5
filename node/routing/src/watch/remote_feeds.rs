//! Keeps the history that feeds of other members are about to read here.
//!
//! A compaction may come right after a write. A feed of this member holds what it has yet to read ([`Hold`]). One of
//! another member is a round trip behind, and may be between two requests. So its last positions are held for a while.

use crate::platform::Platform;
use crate::watch::Watches;
use crate::watch::hold::Hold;
use althing_raft::ids::{GroupId, Now};
use althing_store::ops::Revision;
use althing_store::{Mvcc, StateStore};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// A position is held for one to two windows after a feed has asked from there. Each is longer than a request may wait
/// for changes, after which the feed asks again.
const WINDOW: Duration = Duration::from_secs(10);

/// The feeds of other members that read from replicas here, by shard.
#[derive(Default)]
pub(super) struct RemoteFeeds(Mutex<BTreeMap<GroupId, Positions>>);

/// Where the feeds of one shard are.
#[derive(Default)]
struct Positions {
    /// At the oldest position of the last window, or of this one.
    hold: Hold,
    /// The oldest position in this window.
    oldest: Option<Revision>,
}

impl RemoteFeeds {
    /// A feed asks for what comes after a revision. `true` if [`RemoteFeeds::end_window`] must be called from now on,
    /// after each window until it returns `false`.
    pub(super) fn keep<S: StateStore>(&self, group: GroupId, store: &Mvcc<S>, after: Revision, now: Now) -> bool {
        let mut groups = self.0.lock();
        let begins = !groups.contains_key(&group);
        let positions = groups.entry(group).or_default();
        if begins || after < positions.hold.position() {
            let mut hold = Hold::default();
            hold.begin(after);
            hold.keep(store, after, now);
            // Only now the earlier one ends.
            positions.hold = hold;
        }
        positions.oldest = Some(positions.oldest.map_or(after, |oldest| oldest.min(after)));
        begins
    }

    /// Lets go of the positions before the window that has ended. `false` if no feed has asked since.
    fn end_window<S: StateStore>(&self, group: GroupId, store: Option<&Mvcc<S>>, now: Now) -> bool {
        let mut groups = self.0.lock();
        let Some(positions) = groups.get_mut(&group) else {
            return false;
        };
        let (Some(oldest), Some(store)) = (positions.oldest.take(), store) else {
            groups.remove(&group);
            return false;
        };
        positions.hold.keep(store, oldest, now);
        true
    }
}

impl<P: Platform> Watches<P> {
    /// Holds history until no feed of another member has asked for a while.
    pub(super) async fn run_holding(&self, group: GroupId) {
        loop {
            self.platform.sleep(WINDOW).await;
            let (store, now) = (self.replica(group), self.platform.now());
            if !self.remote_feeds.end_window(group, store.as_deref(), now) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_store::ops::{Command, Put};
    use althing_store::{ApplyItem, ChangeQuery, MemStore, Sweep};
    use bytes::Bytes;

    const GROUP: GroupId = GroupId::FIRST_SHARD;

    fn apply(store: &Mvcc<MemStore>, command: Command) {
        let mut next = store.applied();
        next.position.index = next.position.index.next();
        store.apply(&[ApplyItem::unstamped(command)], next).unwrap();
    }

    fn put(store: &Mvcc<MemStore>) {
        let put = Put {
            key: Bytes::from_static(b"k"),
            value: Some(Bytes::new()),
            lease: Some(0),
            prev_kv: false,
        };
        apply(store, Command::Put(put));
    }

    /// Whether a compaction leaves everything after a revision.
    fn is_kept(store: &Mvcc<MemStore>, after: i64) -> bool {
        apply(store, Command::Compact(store.current_revision()));
        while store.compact_step().unwrap() == Sweep::More {}
        let query = ChangeQuery {
            keys: None,
            after: Revision(after),
            resolved: Revision(0),
            prev_kv: false,
            retained: false,
            events_max: 10,
            bytes_max: 1_000,
        };
        store.changes(&query).unwrap().is_ok()
    }

    #[test]
    fn what_a_feed_reads_next_stays_until_it_has_not_asked_for_a_while() {
        let store = Mvcc::open(MemStore::default(), GROUP).unwrap();
        let feeds = RemoteFeeds::default();
        let mut now = Now(1);
        assert!(feeds.keep(GROUP, &store, Revision(1), now));
        (0..4).for_each(|_| put(&store));
        assert!(!feeds.keep(GROUP, &store, Revision(2), now), "another one");
        assert!(is_kept(&store, 1));
        let mut end_window = || {
            now = now.after(WINDOW);
            feeds.end_window(GROUP, Some(&store), now)
        };
        assert!(end_window());
        put(&store);
        assert!(is_kept(&store, 1), "it may have asked just before");
        assert!(!end_window());
        put(&store);
        assert!(!is_kept(&store, 1));
    }
}
