//! Tells the tasks that read a shard's changes when there may be new ones.

use crate::queue::within;
use crate::watch::feed::Feed;
use althing_raft::ids::GroupId;
use althing_store::{Mvcc, StateStore};
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

/// Bytes of recent changes that all feeds of a member keep together: those of half a second under full load. Watches that
/// are further behind read history.
const RECENT_BYTES_MAX: usize = 16 << 20;

/// The shards whose changes are waited for at this member.
pub struct Feeds {
    /// Listeners of all shards: a member without watches pays for one load.
    listeners: AtomicUsize,
    shards: RwLock<BTreeMap<GroupId, Arc<Mutex<Listening>>>>,
    recent_bytes_max: usize,
    /// Bytes of recent changes in all feeds.
    recent_bytes: Arc<AtomicUsize>,
}

impl Default for Feeds {
    fn default() -> Self {
        Self::keeping(RECENT_BYTES_MAX)
    }
}

/// What a feed has of [`Feeds::recent_bytes`], until this is dropped.
pub(super) struct RecentBytes {
    all: Arc<AtomicUsize>,
    all_max: usize,
    own: usize,
}

impl RecentBytes {
    /// Whether all feeds keep to their bound if this one has so many bytes.
    pub(super) fn fits(&self, bytes: usize) -> bool {
        self.all.load(Ordering::Relaxed).saturating_sub(self.own) + bytes <= self.all_max
    }

    pub(super) fn set(&mut self, bytes: usize) {
        self.all.fetch_add(bytes, Ordering::Relaxed);
        self.all.fetch_sub(self.own, Ordering::Relaxed);
        self.own = bytes;
    }
}

impl Drop for RecentBytes {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The tasks that wait for one shard.
#[derive(Default)]
struct Listening {
    /// How often the shard has changed.
    changes: u64,
    last: u64,
    /// By their numbers, each with its waker while it waits.
    listeners: BTreeMap<u64, Option<Waker>>,
    /// Those of them that wait for a feed which has read everything.
    parked: BTreeMap<u64, Arc<Feed>>,
}

/// Hears of a shard's changes until it is dropped.
pub(super) struct Listener<'a> {
    feeds: &'a Feeds,
    group: GroupId,
    listening: Arc<Mutex<Listening>>,
    number: u64,
    heard: u64,
}

fn lock(listening: &Mutex<Listening>) -> MutexGuard<'_, Listening> {
    listening.lock()
}

impl Feeds {
    /// Feeds that keep so many bytes of recent changes together.
    #[must_use]
    pub fn keeping(recent_bytes_max: usize) -> Self {
        Self {
            listeners: AtomicUsize::new(0),
            shards: RwLock::default(),
            recent_bytes_max,
            recent_bytes: Arc::default(),
        }
    }

    /// Bytes of recent changes that all feeds may keep.
    pub(super) fn recent_bytes_max(&self) -> usize {
        self.recent_bytes_max
    }

    /// About the bytes of recent changes that they keep now.
    #[must_use]
    pub fn recent_bytes(&self) -> usize {
        self.recent_bytes.load(Ordering::Relaxed)
    }

    /// Counts the recent changes of another feed.
    pub(super) fn count_recent(&self) -> RecentBytes {
        RecentBytes {
            all: Arc::clone(&self.recent_bytes),
            all_max: self.recent_bytes_max,
            own: 0,
        }
    }

    /// A shard's replica at this member may answer something else than before: it has applied entries, got another
    /// state by a snapshot or a merge, or is gone. To be called after the change.
    pub fn applied(&self, group: GroupId) {
        self.wake_unless(group, |_| false);
    }

    /// As [`Self::applied`], after a few writes of single keys. Feeds that wait get the changes on this thread, if that is quick,
    /// and their tasks sleep on.
    pub fn publish_applied<S: StateStore>(&self, group: GroupId, store: &Mvcc<S>) {
        self.wake_unless(group, |feed| feed.try_publish(store));
    }

    fn wake_unless(&self, group: GroupId, is_served: impl Fn(&Feed) -> bool) {
        // No order is needed: both sides take the lock of the shard's state in between. A listener that is missed here
        // reads that state after the change.
        if self.listeners.load(Ordering::Relaxed) == 0 {
            return;
        }
        let listening = self.shards.read().get(&group).cloned();
        let Some(listening) = listening else { return };
        let (mut waiting, mut feeds) = (Vec::new(), Vec::new());
        {
            let Listening {
                changes,
                listeners,
                parked,
                ..
            } = &mut *lock(&listening);
            *changes += 1;
            for (number, waker) in listeners {
                match parked.get(number) {
                    Some(feed) => feeds.extend(waker.clone().map(|waker| (Arc::clone(feed), waker))),
                    None => waiting.extend(waker.take()),
                }
            }
        }
        waiting.extend(
            feeds
                .into_iter()
                .filter(|(feed, _)| !is_served(feed))
                .map(|(_, waker)| waker),
        );
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Hears of a shard's changes from now on.
    pub(super) fn listen(&self, group: GroupId) -> Listener<'_> {
        let mut shards = self.shards.write();
        self.listeners.fetch_add(1, Ordering::Relaxed);
        let listening = Arc::clone(shards.entry(group).or_default());
        let (number, heard) = {
            let mut listening = lock(&listening);
            listening.last += 1;
            let number = listening.last;
            listening.listeners.insert(number, None);
            (number, listening.changes)
        };
        Listener {
            feeds: self,
            group,
            listening,
            number,
            heard,
        }
    }
}

impl Listener<'_> {
    /// As [`Self::change`], but not woken for changes that [`Feeds::publish_applied`] gives to the feed. Ends with `limit` at the latest.
    pub(super) async fn park(&mut self, feed: &Arc<Feed>, limit: impl Future<Output = ()>) {
        lock(&self.listening).parked.insert(self.number, Arc::clone(feed));
        within(self.change(), limit).await;
        lock(&self.listening).parked.remove(&self.number);
    }

    /// Waits until the shard has changed since this was called last, or since the listener began.
    pub(super) async fn change(&mut self) {
        let (listening, number, heard) = (&self.listening, self.number, &mut self.heard);
        poll_fn(|context| {
            let mut listening = lock(listening);
            if listening.changes != *heard {
                *heard = listening.changes;
                return Poll::Ready(());
            }
            listening.listeners.insert(number, Some(context.waker().clone()));
            Poll::Pending
        })
        .await;
    }
}

impl Drop for Listener<'_> {
    fn drop(&mut self) {
        let mut shards = self.feeds.shards.write();
        let left = {
            let mut listening = lock(&self.listening);
            listening.parked.remove(&self.number);
            listening.listeners.remove(&self.number);
            listening.listeners.len()
        };
        if left == 0 {
            shards.remove(&self.group);
        }
        self.feeds.listeners.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::task::Context;

    const GROUP: GroupId = GroupId(1);

    #[test]
    fn a_change_between_a_look_at_the_state_and_the_wait_is_not_missed() {
        let feeds = Feeds::default();
        let mut context = Context::from_waker(Waker::noop());
        feeds.applied(GROUP);
        let mut listener = feeds.listen(GROUP);
        {
            let mut change = pin!(listener.change());
            assert!(change.as_mut().poll(&mut context).is_pending(), "that was before");
            feeds.applied(GroupId(2));
            assert!(change.as_mut().poll(&mut context).is_pending(), "another shard's");
        }
        feeds.applied(GROUP);
        assert!(pin!(listener.change()).poll(&mut context).is_ready());
        assert!(pin!(listener.change()).poll(&mut context).is_pending());
    }

    #[test]
    fn the_recent_changes_of_a_feed_count_until_it_is_gone() {
        let feeds = Feeds::default();
        let (mut first, mut second) = (feeds.count_recent(), feeds.count_recent());
        first.set(100);
        second.set(7);
        first.set(60);
        assert_eq!(feeds.recent_bytes(), 67);
        drop(first);
        assert_eq!(feeds.recent_bytes(), 7);
    }

    #[test]
    fn nothing_is_left_of_listeners_that_are_gone() {
        let feeds = Feeds::default();
        let (first, second) = (feeds.listen(GROUP), feeds.listen(GROUP));
        drop(first);
        assert_eq!(feeds.shards.read().len(), 1);
        drop(second);
        assert!(feeds.shards.read().is_empty());
        assert_eq!(feeds.listeners.load(Ordering::Relaxed), 0);
    }
}
