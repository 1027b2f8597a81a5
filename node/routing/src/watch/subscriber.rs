//! The feed of a shard without a replica here subscribes to the keys of its watches, and a replica pushes their changes.
//!
//! A subscription is one call, which lasts some seconds. It never changes: the next one replaces it, and goes on from the feed's
//! position. Whatever is out of the ordinary ends it, and the feed polls for a while, which deals with every case.

use crate::health::relay::relay_to;
use crate::platform::Platform;
use crate::queue::within;
use crate::watch::Watches;
use crate::watch::feed::{Feed, State};
use crate::watch::message::{PushedChanges, Subscription, WatchRequest, WatchResponse};
use crate::watch::pusher::PushCredit;
use crate::watch::read::{ANSWER_TIMEOUT, NEWS_WAIT};
use althing_raft::ids::Now;
use althing_shard::watch::FilterMark;
use althing_store::ops::{Revision, Span};
use parking_lot::RwLockWriteGuard;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Most different key ranges in a subscription. A kube-apiserver has about 60.
const RANGES_MAX: usize = 256;
/// Most watches of a feed that subscribes: they are rung on a thread that serves sockets.
const WATCHES_MAX: usize = 1_024;
/// Shortest life of a subscription, however many watches begin.
const LIFE_MIN: Duration = Duration::from_millis(20);
/// Longest life: it is replaced before the source ends it.
const LIFE_MAX: Duration = NEWS_WAIT.saturating_sub(Duration::from_secs(1));
/// How long the first push may take. None comes from an earlier release, or from a member that cannot connect to this one.
const CONFIRMATION_WAIT: Duration = Duration::from_secs(1);
/// How long the feed polls after that.
const POLLING_UNCONFIRMED: Duration = Duration::from_secs(30);
/// How long it polls after a subscription has ended early.
const POLLING_ENDED: Duration = Duration::from_secs(1);
/// If watches wait for the shard's progress twice within this time, the source is asked to push all of it for [`LIFE_MAX`].
const PROGRESS_OFTEN: Duration = Duration::from_millis(250);

/// The subscription whose pushes a feed takes.
pub(super) struct ActiveSubscription {
    id: u64,
    filter: FilterMark,
    prev_kv: bool,
    progress_upto: Revision,
    credit: PushCredit,
    is_confirmed: bool,
    has_lost_a_push: bool,
}

/// What a feed remembers between its subscriptions.
#[derive(Default)]
pub(super) struct SubscriptionPace {
    last_id: u64,
    polls_until: Option<Now>,
    progress_asked: Option<Now>,
    all_progress_until: Option<Now>,
}

impl SubscriptionPace {
    /// Up to where the source is to tell its progress, if a watch waits for `expected`.
    fn progress_upto(&mut self, expected: Option<Revision>, now: Now) -> Revision {
        if expected.is_some()
            && self
                .progress_asked
                .replace(now)
                .is_some_and(|last| now.since(last) < PROGRESS_OFTEN)
        {
            self.all_progress_until = Some(now.after(LIFE_MAX));
        }
        if self.all_progress_until.is_some_and(|until| now < until) {
            Revision(i64::MAX)
        } else {
            expected.unwrap_or_default()
        }
    }
}

impl Feed {
    /// Has the subscription replaced if it does not do any more. Not before its first push, or a slow source would never be heard.
    pub(super) fn check_subscription(&self, state: RwLockWriteGuard<'_, State>) {
        let hub = &state.hub;
        let is_outdated = state.subscription.as_ref().is_some_and(|active| {
            let lacks = !hub.is_covered_by(active.filter)
                || (hub.wants_prev() && !active.prev_kv)
                || hub.expected() > Some(active.progress_upto);
            active.has_lost_a_push || (active.is_confirmed && (lacks || active.credit.is_half_used()))
        });
        drop(state);
        if is_outdated {
            self.renewal.try_push((), 1);
        }
    }

    fn is_confirmed(&self) -> bool {
        self.read()
            .subscription
            .as_ref()
            .is_some_and(|active| active.is_confirmed)
    }
}

impl<P: Platform> Watches<P> {
    /// Makes the feed's next subscription the active one; `None` if it is to poll.
    fn next_subscription(&self, feed: &Feed, pace: &mut SubscriptionPace) -> Option<Subscription> {
        let now = self.platform.now();
        let polls = pace.polls_until.is_some_and(|until| now < until);
        // Rounds gather more changes in a message than pushes do.
        if polls || feed.is_leaderless() || self.round_length(feed.group).is_some() {
            return None;
        }
        // Pushes are not relayed.
        if self
            .replicas(feed.group)
            .into_iter()
            .any(|source| relay_to(&self.platform, source).is_some())
        {
            return None;
        }
        let mut request = feed.request(Some(Revision(0)), false, NEWS_WAIT);
        feed.renewal.drain();
        let mut state = feed.write();
        let (hub, epoch) = (&state.hub, state.epoch?);
        if hub.is_empty() || hub.len() > WATCHES_MAX || request.resolved.revision > hub.upto() {
            return None;
        }
        let (ranges, filter) = hub.filter(RANGES_MAX)?;
        (request.after, request.prev_kv) = (Some(hub.upto()), hub.wants_prev());
        let id = self.last_subscription.fetch_add(1, Ordering::Relaxed);
        let progress_upto = pace.progress_upto(hub.expected(), now);
        state.subscription = Some(ActiveSubscription {
            id,
            filter,
            prev_kv: request.prev_kv,
            progress_upto,
            credit: PushCredit::default(),
            is_confirmed: false,
            has_lost_a_push: false,
        });
        Some(Subscription {
            request,
            ranges,
            member: self.platform.me(),
            id,
            replaces: std::mem::replace(&mut pace.last_id, id),
            epoch,
            progress_upto,
        })
    }

    /// Takes pushes for the life of one subscription. `false`, at once, if the feed is to poll instead.
    pub(super) async fn subscribe(&self, feed: &Feed, pace: &mut SubscriptionPace) -> bool {
        let Some(subscription) = self.next_subscription(feed, pace) else {
            return false;
        };
        feed.hold().release();
        let (request, replicas) = (subscription.request.clone(), self.replicas(feed.group));
        let subscribe = WatchRequest::Subscribe(Box::new(subscription));
        let call = self.ask(feed.group, &replicas, subscribe, NEWS_WAIT + ANSWER_TIMEOUT);
        let life = async {
            self.platform.sleep(LIFE_MIN).await;
            let renewal = |wait| within(feed.renewal.next(), self.platform.sleep(wait));
            if renewal(CONFIRMATION_WAIT).await.is_none() && feed.is_confirmed() {
                renewal(LIFE_MAX.saturating_sub(CONFIRMATION_WAIT)).await;
            }
        };
        let response = within(call, life).await;
        let ended = feed.write().subscription.take();
        let ended = ended.expect("invariant: only the feed's task ends its subscription");
        if response.is_some() || ended.has_lost_a_push {
            pace.polls_until = Some(self.platform.now().after(POLLING_ENDED));
        } else if !ended.is_confirmed {
            pace.polls_until = Some(self.platform.now().after(POLLING_UNCONFIRMED));
        }
        // An earlier release has taken it for a poll.
        if let Some(Ok(WatchResponse::Changes(Ok(changes)))) = response {
            feed.publish(&request, changes, self.recent_bytes());
        }
        true
    }

    /// Publishes what a source has pushed, unless its subscription has ended.
    pub(super) fn take_push(&self, push: PushedChanges) {
        let is_active = |active: &ActiveSubscription| active.id == push.id;
        let feeds: Vec<Arc<Feed>> = {
            let all = self.feeds();
            let of_group = all.range((push.group, Span::default())..).map(|(_, feed)| feed);
            of_group.take_while(|feed| feed.group == push.group).cloned().collect()
        };
        let subscribed = |feed: &Arc<Feed>| feed.read().subscription.as_ref().is_some_and(is_active);
        let Some(feed) = feeds.into_iter().find(subscribed) else {
            return;
        };
        let (filter, prev_kv) = {
            let mut state = feed.write();
            let has_gap = push.after > state.hub.upto();
            let Some(active) = state.subscription.as_mut().filter(|active| is_active(active)) else {
                return;
            };
            active.credit.spend(&push.changes);
            active.is_confirmed = true;
            active.has_lost_a_push |= has_gap;
            (active.filter, active.prev_kv)
        };
        let request = feed.request(Some(push.after), prev_kv, NEWS_WAIT);
        feed.publish_some(&request, push.changes, Some(filter), self.recent_bytes());
        feed.check_subscription(feed.write());
    }
}
