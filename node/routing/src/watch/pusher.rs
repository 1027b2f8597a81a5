//! Serves the subscription of another member: it watches those keys in this member's feed, and pushes their changes.

use crate::platform::Platform;
use crate::queue::{Queue, within};
use crate::rpc::message::ShardRequest;
use crate::watch::Watches;
use crate::watch::bell::Bell;
use crate::watch::feed::Seat;
use crate::watch::message::{PushedChanges, Subscription, WatchRequest};
use crate::watch::read::NEWS_WAIT;
use althing_raft::ids::MemberId;
use althing_shard::watch::{Most, event_bytes};
use althing_store::ops::{KeyRange, Revision};
use althing_store::watch::{Event, WatchId};
use althing_store::{Changes, KeyspaceError};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a push has of one range, unless a single revision has more.
const RANGE_CHANGES_MAX: Most = Most {
    events: 1_000,
    bytes: 64 << 10,
};
/// Bytes of one push. More is left to a poll, which is answered where no socket waits for it.
const PUSH_BYTES_MAX: usize = 192 << 10;
/// What one subscription may be sent. Pushes are not acknowledged, so this bounds what waits for a slow member.
const CREDIT_PUSHES: usize = 512;
const CREDIT_BYTES: usize = 2 << 20;

fn bytes_of(changes: &Changes) -> usize {
    changes.events.iter().map(event_bytes).sum()
}

/// What a subscription has been sent. Both sides count it.
#[derive(Default)]
pub(super) struct PushCredit {
    pushes: usize,
    bytes: usize,
}

impl PushCredit {
    pub(super) fn spend(&mut self, changes: &Changes) {
        self.pushes += 1;
        self.bytes += bytes_of(changes);
    }

    pub(super) fn is_half_used(&self) -> bool {
        self.pushes >= CREDIT_PUSHES / 2 || self.bytes >= CREDIT_BYTES / 2
    }

    fn is_used(&self) -> bool {
        self.pushes >= CREDIT_PUSHES || self.bytes >= CREDIT_BYTES
    }
}

type Served = BTreeMap<(MemberId, u64), Arc<Queue<WatchId>>>;

/// The subscriptions that are being served, by member and id. Each ends when its queue is closed.
#[derive(Default)]
pub(super) struct ServedSubscriptions(Mutex<Served>);

impl ServedSubscriptions {
    fn lock(&self) -> MutexGuard<'_, Served> {
        self.0.lock()
    }

    /// Adds one for as long as the result is kept, and ends the one that it replaces.
    fn add(&self, subscription: &Subscription, queue: &Arc<Queue<WatchId>>) -> ServedSubscription<'_> {
        let (mut all, key) = (self.lock(), (subscription.member, subscription.id));
        if let Some(replaced) = all.remove(&(subscription.member, subscription.replaces)) {
            replaced.close();
        }
        all.insert(key, Arc::clone(queue));
        ServedSubscription { all: self, key }
    }
}

struct ServedSubscription<'a> {
    all: &'a ServedSubscriptions,
    key: (MemberId, u64),
}

impl Drop for ServedSubscription<'_> {
    fn drop(&mut self) {
        self.all.lock().remove(&self.key);
    }
}

enum NextPush {
    Changes(Changes),
    /// The feed has yet to begin.
    NotYet,
    /// The subscriber must poll.
    Never,
}

/// The changes of all seats after a revision, in order.
fn next_push(seats: &[Seat], after: Revision, subscription: &Subscription) -> NextPush {
    let feed = seats.first().map(|seat| &seat.feed);
    let Some(feed) = feed.filter(|feed| seats.iter().all(|seat| Arc::ptr_eq(feed, &seat.feed))) else {
        return NextPush::Never;
    };
    let (state, epoch) = (feed.read(), subscription.epoch);
    if state.epoch.is_none() && !state.ended {
        return NextPush::NotYet;
    }
    let batches = seats
        .iter()
        .map(|seat| state.hub.read(seat.place, after, RANGE_CHANGES_MAX));
    let Some(batches) = batches
        .collect::<Option<Vec<_>>>()
        .filter(|_| state.epoch == Some(epoch) && !state.ended)
    else {
        return NextPush::Never;
    };
    drop(state);
    let upto = batches.iter().map(|batch| batch.upto).min().unwrap_or(after);
    let all = batches
        .iter()
        .flat_map(|batch| &batch.events)
        .map(|shared| &shared.event);
    let mut events: Vec<Event> = all.filter(|event| event.kv.mod_revision <= upto).cloned().collect();
    // Stable: each watch lies within one range, and gets the changes of a revision in their order.
    events.sort_by_key(|event| event.kv.mod_revision);
    if !subscription.request.prev_kv {
        for event in &mut events {
            event.prev_kv = None;
        }
    }
    let changes = Changes { events, upto, epoch };
    if bytes_of(&changes) > PUSH_BYTES_MAX {
        return NextPush::Never;
    }
    NextPush::Changes(changes)
}

impl<P: Platform> Watches<P> {
    /// Pushes until the subscription is replaced, or its time or credit is used up. The response has no changes.
    ///
    /// # Errors
    /// If this member has no replica of the shard.
    pub(super) async fn push_changes(self: &Arc<Self>, subscription: &Subscription) -> Result<Changes, KeyspaceError> {
        let (group, after) = (
            subscription.request.group,
            subscription.request.after.unwrap_or_default(),
        );
        self.replica(group).ok_or(KeyspaceError::Stopped)?;
        self.keep_for(&subscription.request);
        if !self.is_cut_off(group) {
            self.push_after(after, subscription).await;
        }
        Ok(Changes {
            events: Vec::new(),
            upto: after,
            epoch: subscription.epoch,
        })
    }

    async fn push_after(self: &Arc<Self>, mut after: Revision, subscription: &Subscription) {
        let Subscription {
            request,
            member,
            id,
            progress_upto,
            ..
        } = subscription;
        let (group, end) = (request.group, self.platform.now().after(request.wait.min(NEWS_WAIT)));
        let Some(span) = self
            .shard_maps
            .current()
            .state
            .shards
            .get(&group)
            .map(|shard| shard.span.clone())
        else {
            return;
        };
        let rung = Arc::new(Queue::default());
        let bell = Bell::new(&rung, WatchId(0));
        let join = |keys: &KeyRange| self.join(group, &span, keys, request.prev_kv, &bell);
        // Before the earlier subscription leaves, so that the feed keeps what it knows of these keys.
        let seats: Vec<Seat> = subscription.ranges.iter().map(join).collect();
        let _served = self.served.add(subscription, &rung);
        // Rings for changes of any key.
        let mut progress = (after < *progress_upto).then(|| join(&KeyRange::From(Bytes::new())));
        let mut credit = PushCredit::default();
        while !credit.is_used() {
            bell.quiet();
            match next_push(&seats, after, subscription) {
                NextPush::Changes(changes)
                    if credit.pushes == 0
                        || !changes.events.is_empty()
                        || (progress.is_some() && changes.upto > after) =>
                {
                    credit.spend(&changes);
                    let after = std::mem::replace(&mut after, changes.upto);
                    progress.take_if(|_| changes.upto >= *progress_upto);
                    let push = WatchRequest::Push(PushedChanges {
                        group,
                        id: *id,
                        after,
                        changes,
                    });
                    if !self.platform.notify(*member, ShardRequest::Watch(push)) {
                        return;
                    }
                }
                NextPush::Changes(_) | NextPush::NotYet => {
                    let left = end.since(self.platform.now());
                    if left.is_zero() || within(rung.all(), self.platform.sleep(left)).await.flatten().is_none() {
                        return;
                    }
                }
                NextPush::Never => return,
            }
        }
    }
}
