//! Finds out up to which revision a shard has everything although it has no writes.
//!
//! In a keyspace of several shards a shard does not know which revisions the others get. A watch over several shards
//! may send a change only when all of them have come so far. So while a watch waits for a shard, this asks the
//! sequencer for its newest revision, and then the shard's leader to wait until it has all of its part up to there.
//! Shards with enough writes are never asked, and neither are those that no watch waits for.

use crate::platform::Platform;
use crate::task::{Task, Work};
use crate::watch::feed::Feed;
use crate::watch::message::Resolved;
use crate::watch::{Job, RETRY_PAUSE, Watches};
use althing_raft::ids::Now;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Shortest time between two rounds of one shard: each costs its leader a round of messages. A change waits so much
/// longer for shards without writes.
const ROUND_INTERVAL: Duration = Duration::from_millis(3);
/// Shards that are asked at this interval. With more of them it grows, so that a watch of everything costs a cluster with
/// a thousand idle shards no more messages than one with ten.
const SHARDS_MAX: usize = 8;

/// The interval when so many shards are being asked.
fn round_interval(shards: usize) -> Duration {
    ROUND_INTERVAL * u32::try_from(shards.div_ceil(SHARDS_MAX)).unwrap_or(u32::MAX)
}

/// What is known of a shard, and whether a task finds out more.
#[derive(Default)]
pub(super) struct Resolving {
    pub(super) known: Resolved,
    running: bool,
    /// When the last round began.
    began: Option<Now>,
}

/// A task that asks a shard how far it is. If it panics, the watches that waited for it have another one begin.
struct Asking<'a, P> {
    watches: &'a Watches<P>,
    feed: &'a Feed,
}

impl<'a, P> Asking<'a, P> {
    fn new(watches: &'a Watches<P>, feed: &'a Feed) -> Self {
        watches.resolving.fetch_add(1, Ordering::Relaxed);
        Self { watches, feed }
    }
}

impl<P> Drop for Asking<'_, P> {
    fn drop(&mut self) {
        self.watches.resolving.fetch_sub(1, Ordering::Relaxed);
        if std::thread::panicking() {
            self.feed.resolving().running = false;
            self.feed.ring_all();
        }
    }
}

impl Feed {
    /// The last answer.
    pub(super) fn resolved(&self) -> Resolved {
        self.resolving().known
    }

    /// `false` if a task runs already.
    fn begin_resolving(&self) -> bool {
        !std::mem::replace(&mut self.resolving().running, true)
    }

    /// Whether a watch waits for a revision that is not resolved yet.
    fn is_unresolved(&self) -> bool {
        let known = self.resolved().revision;
        self.expected().is_some_and(|revision| revision > known)
    }
}

impl<P: Platform> Watches<P> {
    /// A watch waits until a shard of a sequenced keyspace has come to some revision.
    pub(super) fn begin_resolving(self: &Arc<Self>, feed: &Arc<Feed>) {
        if feed.is_unresolved() && feed.begin_resolving() {
            let (watches, feed) = (Arc::clone(self), Arc::clone(feed));
            self.platform.spawn(Task(Work::Watch(Job::Resolve { watches, feed })));
        }
    }

    /// Asks until no watch waits for it any more.
    pub(super) async fn run_resolving(&self, feed: &Feed) {
        let _asking = Asking::new(self, feed);
        loop {
            if !feed.is_unresolved() {
                feed.resolving().running = false;
                // A watch that came before this line saw that a task runs.
                if !feed.is_unresolved() || !feed.begin_resolving() {
                    return;
                }
            }
            if self.advances_by_itself(feed).await {
                continue;
            }
            let now = self.platform.now();
            let began = feed.resolving().began;
            let interval = round_interval(self.resolving.load(Ordering::Relaxed));
            let pause = began.map_or(Duration::ZERO, |began| interval.saturating_sub(now.since(began)));
            if !pause.is_zero() {
                self.platform.sleep(pause).await;
                // The shard may have had writes meanwhile.
                continue;
            }
            feed.resolving().began = Some(now);
            match self.ask_resolved(feed).await {
                Some(resolved) => {
                    feed.resolving().known = resolved;
                    if self.replica(feed.group).is_some() && !feed.is_remote.load(Ordering::Relaxed) {
                        self.platform.feeds().applied(feed.group);
                    } else {
                        // The feed waits for another member, which was asked before this was known.
                        self.advance(feed).await;
                    }
                }
                None => self.platform.sleep(RETRY_PAUSE).await,
            }
        }
    }

    /// On a busy member, waits a whole round for the shard's own writes, which tell how far it is at no cost.
    async fn advances_by_itself(&self, feed: &Feed) -> bool {
        let Some(length) = self.round_length(feed.group) else {
            return false;
        };
        let before = feed.upto().max(feed.resolved().revision);
        self.next_round(length).await;
        self.platform.sleep(length).await;
        feed.upto() > before || !feed.is_unresolved()
    }

    async fn ask_resolved(&self, feed: &Feed) -> Option<Resolved> {
        let shard_map = self.shard_maps.current();
        let shard = shard_map.state.shards.get(&feed.group)?;
        let table = shard_map.table(shard.keyspace)?;
        // In this order. An answer that is not confirmed may be old, and is true all the same: all revisions up to it
        // had been given out.
        let revision = self.newest.unconfirmed(table.sequencer.as_ref()).await.ok()?;
        let (index, _) = self.resolve(feed.group, &shard.replicas).await.ok()?;
        Some(Resolved { revision, index })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_of_many_idle_shards_causes_a_limited_number_of_rounds() {
        assert_eq!(round_interval(1), ROUND_INTERVAL);
        for shards in [1, 8, 9, 100, 1_000, 100_000] {
            let rounds = shards as f64 / round_interval(shards).as_secs_f64();
            assert!(rounds < 3_000.0, "{rounds} in a second for {shards} shards");
        }
    }
}
