//! The feed of a shard: one task that reads its changes for all watches of this member.

use crate::platform::{ChangesAnswer, Platform};
use crate::queue::{Queue, make_way, within};
use crate::task::{Task, Work};
use crate::watch::bell::Bell;
use crate::watch::feeds::RecentBytes;
use crate::watch::history::History;
use crate::watch::hold::Hold;
use crate::watch::message::ChangesRequest;
use crate::watch::pace::is_full_read;
use crate::watch::read::NEWS_WAIT;
use crate::watch::resolve::Resolving;
use crate::watch::subscriber::{ActiveSubscription, SubscriptionPace};
use crate::watch::{Job, RETRY_PAUSE, Watches};
use althing_raft::ids::{GroupId, Now};
use althing_shard::watch::{Batch, FilterMark, Hub, Most, News, Place};
use althing_store::ops::{KeyRange, Revision, Span};
use althing_store::{ChangeQuery, Changes, ChangesEnd, KeyspaceError, Mvcc, StateStore};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How long a feed goes on without watches: a client that lost its connection comes back within this time.
const LINGER: Duration = Duration::from_secs(10);
/// Revisions before the present one that a feed begins with, so that clients which come back find what they missed.
const REACH: i64 = 1_000;
/// Bytes of recent changes that a feed keeps at least, however many feeds there are.
const RECENT_BYTES_MIN: usize = 16 << 10;
/// Bytes that it keeps of changes which are older than [`NEWS_WAIT`], or twice that.
const STALE_BYTES_MAX: usize = 256 << 10;
/// What a watch takes in its turn; the others of its stream come next.
pub(super) const TURN: Most = Most {
    events: 1_000,
    bytes: 256 << 10,
};
/// Most watches that an event loop rings itself.
const QUICK_WATCHES_MAX: usize = 1_024;
/// How long to wait for a new shard map. Without a quorum there is none.
const MAP_WAIT: Duration = Duration::from_secs(1);
/// Pause between two attempts to begin: the scheduler writes a split or merge into the shard map a moment after it
/// happened.
const ROUTE_PAUSE: Duration = Duration::from_millis(50);
/// How long history is kept for the watches of a feed that has ended: they look for their shards at once.
const HANDOVER: Duration = Duration::from_secs(2);

/// The changes of a shard, while it has these partition keys.
pub(crate) struct Feed {
    pub(super) group: GroupId,
    pub(super) span: Span,
    state: RwLock<State>,
    pub(super) history: History,
    resolving: Mutex<Resolving>,
    is_leaderless: AtomicBool,
    /// Its task waits for another member, which it may still do when a replica here has begun to serve.
    pub(super) is_remote: AtomicBool,
    hold: Mutex<Hold>,
    /// Has an item when the subscription must be replaced.
    pub(super) renewal: Queue<()>,
}

pub(super) struct State {
    pub(super) hub: Hub<Arc<Bell>>,
    /// The epoch of the shard range that it reads; another one means other keys. `None`: it has yet to begin.
    pub(super) epoch: Option<u64>,
    /// The shard has other keys now: nothing comes any more.
    pub(super) ended: bool,
    /// Counts the bytes of the hub's recent changes.
    recent: RecentBytes,
    /// What they may take, as of the last read.
    recent_bytes_max: usize,
    pub(super) subscription: Option<ActiveSubscription>,
}

/// What a read brought.
pub(super) enum Taken {
    News,
    Nothing,
    /// The shard has other keys now.
    OtherKeys,
}

impl Feed {
    fn new(group: GroupId, span: Span, recent: RecentBytes) -> Self {
        Self {
            group,
            span,
            state: RwLock::new(State {
                hub: Hub::default(),
                epoch: None,
                ended: false,
                recent,
                recent_bytes_max: RECENT_BYTES_MIN,
                subscription: None,
            }),
            history: History::default(),
            resolving: Mutex::default(),
            is_leaderless: AtomicBool::new(false),
            is_remote: AtomicBool::new(false),
            hold: Mutex::default(),
            renewal: Queue::default(),
        }
    }

    /// Whether its last read went to other members, and none of them knew a leader.
    pub(super) fn is_leaderless(&self) -> bool {
        self.is_leaderless.load(Ordering::Relaxed)
    }

    pub(super) fn hold(&self) -> MutexGuard<'_, Hold> {
        self.hold.lock()
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, State> {
        self.state.read()
    }

    pub(super) fn write(&self) -> RwLockWriteGuard<'_, State> {
        self.state.write()
    }

    pub(super) fn resolving(&self) -> MutexGuard<'_, Resolving> {
        self.resolving.lock()
    }

    /// Rings watches of the hub. Streams that serve other clients can read it meanwhile.
    fn ring(&self, those: impl FnOnce(&Hub<Arc<Bell>>, &mut dyn FnMut(&Arc<Bell>))) {
        let mut rung = Vec::new();
        let mut mark = |bell: &Arc<Bell>| {
            if bell.mark() {
                rung.push(Arc::clone(bell));
            }
        };
        those(&self.read().hub, &mut mark);
        rung.iter().for_each(|bell| bell.push());
    }

    /// Rings all watches.
    pub(super) fn ring_all(&self) {
        self.ring(|hub, ring| hub.ring_all(ring));
    }

    /// It has read all changes up to here.
    pub(super) fn upto(&self) -> Revision {
        self.read().hub.upto()
    }

    /// The latest revision that a watch waits for.
    pub(super) fn expected(&self) -> Option<Revision> {
        let state = self.read();
        state.hub.expected().filter(|_| !state.ended)
    }

    /// Asks for changes after a revision; `None`: after the present one, and only if the shard has exactly these keys.
    pub(super) fn request(&self, after: Option<Revision>, prev_kv: bool, wait: Duration) -> ChangesRequest {
        let all = || KeyRange::Part {
            start: Bytes::new(),
            end: None,
            span: self.span.clone(),
        };
        ChangesRequest {
            group: self.group,
            keys: after.is_none().then(all),
            after,
            prev_kv,
            retained: false,
            resolved: self.resolved(),
            wait,
        }
    }

    /// What to read next.
    fn next_request(&self) -> ChangesRequest {
        let (upto, prev_kv) = {
            let state = self.read();
            (state.hub.upto(), state.hub.wants_prev())
        };
        // Only a response shows that there is a leader again.
        let wait = if self.is_leaderless() { RETRY_PAUSE } else { NEWS_WAIT };
        self.request(Some(upto), prev_kv, wait)
    }

    /// Takes in the answer to a request.
    pub(super) fn publish(&self, request: &ChangesRequest, changes: Changes, keep: usize) -> Taken {
        self.publish_some(request, changes, None, keep)
    }

    /// The same for changes that may have passed a filter.
    pub(super) fn publish_some(
        &self,
        request: &ChangesRequest,
        changes: Changes,
        filter: Option<FilterMark>,
        keep: usize,
    ) -> Taken {
        let after = request.after.unwrap_or_default();
        let concerned = {
            let mut state = self.write();
            if state.epoch != Some(changes.epoch) {
                return Taken::OtherKeys;
            }
            let news = News {
                after,
                events: changes.events,
                upto: changes.upto,
                prev_kv: request.prev_kv,
            };
            let concerned = match filter {
                Some(mark) => state.hub.publish_filtered(news, mark, keep),
                None => state.hub.publish(news, keep),
            };
            state.recent_bytes_max = keep;
            // A revision beyond a feed's part is kept only while the others leave room. Otherwise its watches read it from history.
            if !state.recent.fits(state.hub.recent_bytes()) {
                state.hub.limit_recent(keep);
            }
            let bytes = state.hub.recent_bytes();
            state.recent.set(bytes);
            concerned
        };
        if let Some(concerned) = concerned {
            self.ring(|hub, ring| hub.ring(&concerned, ring));
        }
        if changes.upto > after {
            Taken::News
        } else {
            Taken::Nothing
        }
    }

    fn expire_recent(&self) {
        let mut state = self.write();
        state.hub.expire_recent(STALE_BYTES_MAX);
        let bytes = state.hub.recent_bytes();
        state.recent.set(bytes);
    }

    /// Reads and publishes the newest changes without waiting for the disk. `false` if that leaves work for the feed's task.
    pub(super) fn try_publish<S: StateStore>(&self, store: &Mvcc<S>) -> bool {
        let (watches, keep) = {
            let state = self.read();
            (state.hub.len(), state.recent_bytes_max)
        };
        let request = self.next_request();
        let after = request.after.unwrap_or_default();
        if watches > QUICK_WATCHES_MAX || request.resolved.revision > after {
            return false;
        }
        let Some(changes) = store.try_changes(&ChangeQuery {
            keys: None,
            after,
            resolved: Revision(0),
            prev_kv: request.prev_kv,
            retained: false,
            events_max: TURN.events,
            bytes_max: TURN.bytes,
        }) else {
            return false;
        };
        let upto = changes.upto;
        let is_done =
            !matches!(self.publish(&request, changes, keep), Taken::OtherKeys) && upto >= store.current_revision();
        if is_done {
            self.hold().advance(upto);
        }
        is_done
    }
}

/// A watch's place in the feed of a shard, which it leaves when this is dropped.
pub(super) struct Seat {
    pub(super) feed: Arc<Feed>,
    pub(super) place: Place,
}

/// What a watch finds in its feed.
pub(super) enum Found {
    /// The next changes; if there are none, the bell rings when there are.
    Batch(Batch),
    /// The same, and no bell rings any more: look again.
    Last(Batch),
    /// They are not there any more: they must be read from history.
    Behind,
    /// The shard has other keys now.
    Ended,
}

impl Seat {
    /// The next changes after a revision.
    pub(super) fn read(&self, after: Revision, most: Most) -> Found {
        let state = self.feed.read();
        match state.hub.read(self.place, after, most) {
            Some(batch) if !state.ended => Found::Batch(batch),
            Some(batch) if batch.upto > after => Found::Last(batch),
            None if !state.ended => Found::Behind,
            Some(_) | None => Found::Ended,
        }
    }

    /// Has the bell rung once the feed has come to a revision; `true` if it has already.
    pub(super) fn expect(&self, revision: Revision) -> bool {
        let mut state = self.feed.write();
        let is_reached = state.hub.expect(self.place, revision);
        self.feed.check_subscription(state);
        is_reached
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.feed.write().hub.leave(self.place);
    }
}

/// Ends a feed with its task, also if that panics: its watches would otherwise wait for ever.
struct Running<'a, P: Platform> {
    watches: &'a Watches<P>,
    feed: &'a Arc<Feed>,
}

impl<P: Platform> Drop for Running<'_, P> {
    fn drop(&mut self) {
        // First, so that watches which look for the shard again get a new feed.
        let key = (self.feed.group, self.feed.span.clone());
        let mut feeds = self.watches.feeds();
        if feeds.get(&key).is_some_and(|present| Arc::ptr_eq(present, self.feed)) {
            feeds.remove(&key);
        }
        drop(feeds);
        self.feed.write().ended = true;
        self.feed.ring_all();
    }
}

/// Ends a feed's hold with its task. Watches may keep the feed itself for longer.
struct Holding<'a>(&'a Feed);

impl Drop for Holding<'_> {
    fn drop(&mut self) {
        self.0.hold().release();
    }
}

impl<P: Platform> Watches<P> {
    /// A watch joins the feed of a shard, which begins if there is none.
    pub(super) fn join(
        self: &Arc<Self>,
        group: GroupId,
        span: &Span,
        keys: &KeyRange,
        prev_kv: bool,
        bell: &Arc<Bell>,
    ) -> Seat {
        let mut feeds = self.feeds();
        let feed = feeds.entry((group, span.clone())).or_insert_with(|| {
            let recent = self.platform.feeds().count_recent();
            let feed = Arc::new(Feed::new(group, span.clone(), recent));
            let (watches, runs) = (Arc::clone(self), Arc::clone(&feed));
            self.platform
                .spawn(Task(Work::Watch(Job::Feed { watches, feed: runs })));
            feed
        });
        // With the lock held, so that the feed does not end as one without watches.
        let mut state = feed.write();
        let place = state.hub.join(keys, prev_kv, Arc::clone(bell));
        feed.check_subscription(state);
        let feed = Arc::clone(feed);
        Seat { feed, place }
    }

    /// Whether a feed has been without watches for long; it is gone then.
    fn is_idle(&self, feed: &Arc<Feed>, since: &mut Option<Now>) -> bool {
        if !feed.read().hub.is_empty() {
            *since = None;
            return false;
        }
        let now = self.platform.now();
        if now.since(*since.get_or_insert(now)) < LINGER {
            return false;
        }
        let mut feeds = self.feeds();
        let idle = feed.read().hub.is_empty();
        if idle {
            feeds.remove(&(feed.group, feed.span.clone()));
        }
        idle
    }

    /// What a feed may keep of recent changes.
    pub(super) fn recent_bytes(&self) -> usize {
        (self.platform.feeds().recent_bytes_max() / self.feeds().len().max(1)).max(RECENT_BYTES_MIN)
    }

    /// Whether the shard has the feed's keys and serves them, as far as this member knows.
    fn is_routed(&self, feed: &Feed) -> bool {
        let shard_map = self.shard_maps.current();
        let loading = |keyspace| shard_map.table(keyspace).is_some_and(|table| table.loading);
        let shard = shard_map.state.shards.get(&feed.group);
        shard.is_some_and(|shard| shard.span == feed.span && !loading(shard.keyspace))
    }

    /// Reads the changes of a shard until it has other keys, or no watches.
    pub(super) async fn run_feed(&self, feed: &Arc<Feed>) {
        let _holding = Holding(feed);
        {
            let _running = Running { watches: self, feed };
            self.follow(feed).await;
        }
        // The watches go on from here at other feeds. A hold counts for all shards that get its history.
        if feed.hold().is_held() {
            self.platform.sleep(HANDOVER).await;
        }
    }

    async fn follow(&self, feed: &Arc<Feed>) {
        let mut empty_since = None;
        loop {
            if self.is_idle(feed, &mut empty_since) || !self.is_routed(feed) {
                return;
            }
            if self.begin(feed).await {
                break;
            }
            // No replica answers; or a split or merge is applied and not in the shard map yet, or the other way round.
            within(self.shard_maps.fresh(), self.platform.sleep(MAP_WAIT)).await;
            self.platform.sleep(ROUTE_PAUSE).await;
        }
        let mut listener = self.platform.feeds().listen(feed.group);
        let mut pace = SubscriptionPace::default();
        let mut expired = self.platform.now();
        while !self.is_idle(feed, &mut empty_since) {
            if self.platform.now().since(expired) >= NEWS_WAIT {
                expired = self.platform.now();
                feed.expire_recent();
            }

            let here = self.replica(feed.group).is_some();
            feed.is_remote.store(!here, Ordering::Relaxed);
            if !here && self.subscribe(feed, &mut pace).await {
                continue;
            }
            let request = feed.next_request();
            let read = self.read(feed, &request).await;
            let round = self
                .round_length(feed.group)
                .filter(|_| matches!(&read, Ok(Ok(changes)) if !is_full_read(changes)));
            match read {
                Ok(Ok(changes)) => match feed.publish(&request, changes, self.recent_bytes()) {
                    Taken::News => match round {
                        Some(length) => self.next_round(length).await,
                        None => make_way().await,
                    },
                    // Another member has waited for changes already.
                    Taken::Nothing if !here => {}
                    Taken::Nothing => listener.park(feed, self.platform.sleep(NEWS_WAIT)).await,
                    Taken::OtherKeys => return,
                },
                // Its watches take what is here, and go on at the shards that have their keys now. If this feed was too
                // slow for a compaction, each watch finds out by itself whether it has lost anything.
                Ok(Err(ChangesEnd::WrongShard | ChangesEnd::Compacted(_) | ChangesEnd::TooLarge(_))) => return,
                Err(_) if !self.is_routed(feed) => return,
                Err(error) => {
                    tracing::debug!(group = %feed.group, %error, "the changes of a shard cannot be read now");
                    self.platform.sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Finds out where the shard is, and begins a little before. `false` if that is not possible now.
    async fn begin(&self, feed: &Feed) -> bool {
        let first = feed.request(None, false, Duration::ZERO);
        let Ok(Ok(Changes {
            upto: present, epoch, ..
        })) = self.read(feed, &first).await
        else {
            return false;
        };
        // Nothing older is held: clients that ask for compacted history must hear so.
        feed.hold().begin(present);
        for reach in [REACH, 0] {
            let after = Revision((present.0 - reach).max(0));
            let prev_kv = feed.read().hub.wants_prev();
            let request = feed.request(Some(after), prev_kv, Duration::ZERO);
            match self.read(feed, &request).await {
                Ok(Ok(changes)) if changes.epoch == epoch => {
                    {
                        let mut state = feed.write();
                        state.epoch = Some(epoch);
                        state.hub.begin(after);
                    }
                    feed.ring_all();
                    feed.publish(&request, changes, self.recent_bytes());
                    return true;
                }
                Ok(Err(ChangesEnd::Compacted(_) | ChangesEnd::TooLarge(_))) => {}
                Ok(Ok(_) | Err(ChangesEnd::WrongShard)) | Err(_) => return false,
            }
        }
        false
    }

    /// Reads here or at another member.
    async fn read(&self, feed: &Feed, request: &ChangesRequest) -> Result<ChangesAnswer, KeyspaceError> {
        let found = match self.replica(request.group) {
            Some(store) => {
                if let Some(after) = request.after {
                    feed.hold().keep(&store, after, self.platform.now());
                }
                self.look(store, request).await
            }
            None => {
                feed.hold().release();
                self.changes_elsewhere(request.clone()).await
            }
        };
        feed.is_leaderless
            .store(matches!(found, Err(KeyspaceError::NoLeader)), Ordering::Relaxed);
        found
    }

    /// Reads at another member until the feed has come to the resolved revision.
    pub(super) async fn advance(&self, feed: &Feed) {
        loop {
            let request = feed.next_request();
            // Such a request would wait for the next write, and the next round of resolving with it.
            if feed.read().epoch.is_none() || request.after >= Some(request.resolved.revision) {
                return;
            }
            let Ok(Ok(changes)) = self.changes_elsewhere(request.clone()).await else {
                return;
            };
            // The feed's own task notices if the shard has other keys.
            if !matches!(feed.publish(&request, changes, self.recent_bytes()), Taken::News) {
                return;
            }
        }
    }
}
