//! Reads the changes of a shard: at this member if it votes in the shard, otherwise at another one.

use crate::health::{is_stuck, serves};
use crate::platform::{ChangesAnswer, GroupRequest, Platform, PlatformEvent, Store};
use crate::queue::within;
use crate::replicas::local::failed;
use crate::rpc::message::{ShardRequest, ShardResponse};
use crate::task::{Task, Work};
use crate::watch::memory::REVISION_BYTES_MAX;
use crate::watch::message::{ChangesRequest, Resolved, WatchRequest, WatchResponse};
use crate::watch::{Job, Watches, unexpected};
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_raft::io::Witness;
use althing_raft::mutant::Mutant;
use althing_shard::Done;
use althing_shard::watch::Most;
use althing_store::ops::Revision;
use althing_store::{ChangeQuery, Changes, ChangesEnd, KeyspaceError};
use std::sync::Arc;
use std::time::Duration;

/// What a feed gets at once, unless a single revision has more: enough to spread the cost of an answer, little enough to
/// send its first changes soon. A watch that is behind gets no more than it takes in its turn, because the rest would
/// wait in memory, for thousands of clients.
const FEED: Most = Most {
    events: 4_096,
    bytes: 1 << 20,
};
/// A reader that is so few revisions behind lacks what was written a moment ago, which is in memory unless it is much.
/// That is read at once, because what reads here is a long task. Anything else is read on another thread, and so is a
/// revision with thousands of changes.
const NEAR: i64 = 256;
/// Longest wait for changes: each costs a request to another member, or a look at the feed.
pub(super) const NEWS_WAIT: Duration = Duration::from_secs(5);
/// Longest wait for changes at a replica without a leader, which may be cut off from the others: about as long as an
/// election takes. Then another replica is asked.
const LEADER_WAIT: Duration = Duration::from_secs(1);
/// Longest time that another member may take to answer, beside the wait.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Most entries that a replica may lack when a read waits for it. Under load a leader is ahead of its followers by far
/// fewer. A replica that lacks more has been away, and may need minutes.
const LACKS_MAX: u64 = 16_384;

/// Whether there is nothing new.
fn has_none(found: &ChangesAnswer, request: &ChangesRequest) -> bool {
    found.as_ref().is_ok_and(|changes| Some(changes.upto) <= request.after)
}

impl<P: Platform> Watches<P> {
    /// This member's replica of a shard, if it has all of the shard's history and is not withdrawn.
    pub(crate) fn replica(&self, group: GroupId) -> Option<Arc<Store<P>>> {
        // In this order: a replica that was closed and opened again meanwhile is empty, and has no vote.
        let store = self.platform.store(group)?;
        serves(&self.platform, group).then_some(store)
    }

    pub(super) fn replicas(&self, group: GroupId) -> Vec<MemberId> {
        let shard_map = self.shard_maps.current();
        let shard = shard_map.state.shards.get(&group);
        shard.map(|shard| shard.replicas.clone()).unwrap_or_default()
    }

    /// Reads once from a replica of this member.
    ///
    /// # Errors
    /// If the state store fails, or there is no memory now.
    pub(super) async fn look(
        &self,
        store: Arc<Store<P>>,
        request: &ChangesRequest,
    ) -> Result<ChangesAnswer, KeyspaceError> {
        let current = store.current_revision();
        let after = request.after.unwrap_or(current);
        let Resolved { revision, index } = request.resolved;
        let applied = store.applied().position.index >= index || Mutant::ResolveWithoutIndex.active();
        let resolved = revision > Revision(0) && applied;
        let (group, is_feed) = (request.group, request.keys.is_none());
        // Only a feed that begins does not wait.
        if is_feed
            && request.wait.is_zero()
            && let Some(large) = self.last_left_out(group).filter(|large| *large > after)
        {
            return Ok(Err(ChangesEnd::TooLarge(large)));
        }
        let most = if is_feed { FEED } else { self.turn() };
        let query = ChangeQuery {
            keys: request.keys.clone(),
            after,
            resolved: if resolved { revision } else { Revision(0) },
            prev_kv: request.prev_kv,
            retained: request.retained,
            events_max: most.events,
            bytes_max: most.bytes,
        };
        let found = if current.0.saturating_sub(after.0) <= NEAR && after >= store.last_large_revision() {
            store.changes_within(&query, REVISION_BYTES_MAX)
        } else {
            self.platform
                .changes_within(Arc::clone(&store), query.clone(), REVISION_BYTES_MAX)
                .await?
        };
        let found = match found {
            Ok(Err(ChangesEnd::TooLarge(revision))) if is_feed => {
                self.leave_out(group, revision);
                found
            }
            Ok(Err(ChangesEnd::TooLarge(revision))) => self.read_large(Arc::clone(&store), query, revision).await?,
            Ok(found) if !is_feed => Ok(self.counted(group, found).await?),
            found => found,
        };
        found.map_err(|error| {
            tracing::error!(group = %request.group, %error, "the state store failed a read for watches");
            self.platform.note(PlatformEvent::StoreFailed(&error));
            KeyspaceError::Stopped
        })
    }

    /// Reads from this member's replica, and waits for changes if there are none.
    async fn changes_here(&self, request: &ChangesRequest) -> Result<ChangesAnswer, KeyspaceError> {
        let end = self.platform.now().after(request.wait.min(NEWS_WAIT));
        let mut listener = self.platform.feeds().listen(request.group);
        loop {
            let store = self.replica(request.group).ok_or(KeyspaceError::Stopped)?;
            let found = self.look(store, request).await?;
            let left = end.since(self.platform.now());
            if !has_none(&found, request) || left.is_zero() {
                return Ok(found);
            }
            within(listener.change(), self.platform.sleep(left)).await;
        }
    }

    /// As `changes`, at another member.
    pub(super) async fn changes_elsewhere(&self, request: ChangesRequest) -> Result<ChangesAnswer, KeyspaceError> {
        let (group, timeout) = (request.group, request.wait + ANSWER_TIMEOUT);
        let (replicas, request) = (self.replicas(group), WatchRequest::Changes(request));
        match self.ask(group, &replicas, request, timeout).await? {
            WatchResponse::Changes(found) => Ok(found),
            WatchResponse::Resolved { .. } => Err(unexpected(group)),
        }
    }

    /// The changes of a shard. Waits for some if there are none.
    ///
    /// # Errors
    /// If no replica answers now.
    pub(super) async fn changes(&self, request: ChangesRequest) -> Result<ChangesAnswer, KeyspaceError> {
        if self.replica(request.group).is_some() {
            self.changes_here(&request).await
        } else {
            self.counted(request.group, self.changes_elsewhere(request).await?)
                .await
        }
    }

    pub(super) async fn ask(
        &self,
        group: GroupId,
        replicas: &[MemberId],
        request: WatchRequest,
        timeout: Duration,
    ) -> Result<WatchResponse, KeyspaceError> {
        let request = ShardRequest::Watch(request);
        match self.shard_client.ask(group, replicas, &request, timeout).await? {
            ShardResponse::Watch(response) => Ok(response),
            ShardResponse::Failure(failure) => Err(failure),
            ShardResponse::Answer(_)
            | ShardResponse::Stamp(_)
            | ShardResponse::Control(_)
            | ShardResponse::Lease(_)
            | ShardResponse::Newest(..)
            | ShardResponse::Batch(_)
            | ShardResponse::Hash(_) => Err(unexpected(group)),
        }
    }

    /// Has the shard's leader wait until every revision that the sequencer gave to the shard before now is applied, or
    /// never will be. Returns the last entry that it had to apply, and its current revision.
    ///
    /// # Errors
    /// If there is no leader now.
    pub(crate) async fn resolve(
        &self,
        group: GroupId,
        replicas: &[MemberId],
    ) -> Result<(Index, Revision), KeyspaceError> {
        let witness = self.platform.witness(group);
        let request = WatchRequest::Resolve { group, witness };
        match self.ask(group, replicas, request, ANSWER_TIMEOUT).await? {
            WatchResponse::Resolved { index, revision } => Ok((index, revision)),
            WatchResponse::Changes(_) => Err(unexpected(group)),
        }
    }

    /// Waits until this member's replica has applied an entry, but not for longer than this. Says whether it has. Does
    /// not wait for a replica that is gone or far behind.
    pub(crate) async fn has_applied(&self, group: GroupId, index: Index, patience: Duration) -> bool {
        let has = || {
            let applied = self.replica(group)?.applied().position.index;
            (index.0.saturating_sub(applied.0) <= LACKS_MAX).then_some(applied >= index)
        };
        // Mostly it has, and then nothing need listen.
        if has() == Some(true) {
            return true;
        }
        let end = self.platform.now().after(patience);
        let mut listener = self.platform.feeds().listen(group);
        loop {
            let there = has();
            if there != Some(false) {
                return there.is_some();
            }
            let left = end.since(self.platform.now());
            if left.is_zero() {
                return false;
            }
            within(listener.change(), self.platform.sleep(left)).await;
        }
    }

    async fn resolve_here(&self, group: GroupId, witness: Witness) -> Result<WatchResponse, KeyspaceError> {
        let done = self.platform.ask(group, GroupRequest::Resolve { witness }).await;
        let Done::Read { index } = done.map_err(failed)? else {
            return Err(unexpected(group));
        };
        let store = self.replica(group).ok_or(KeyspaceError::Stopped)?;
        let revision = store.current_revision();
        Ok(WatchResponse::Resolved { index, revision })
    }

    /// Has history kept for a feed of another member.
    pub(super) fn keep_for(self: &Arc<Self>, request: &ChangesRequest) {
        // Watches that are behind read their own keys.
        let (None, Some(after)) = (&request.keys, request.after) else {
            return;
        };
        let Some(store) = self.replica(request.group) else {
            return;
        };
        // A feed that begins does not wait, and takes what history there still is. It goes on from the present.
        let next = if request.wait.is_zero() {
            store.current_revision()
        } else {
            after
        };
        let (group, now) = (request.group, self.platform.now());
        if self.remote_feeds.keep(group, &store, next, now) {
            let watches = Arc::clone(self);
            self.platform.spawn(Task(Work::Watch(Job::Hold { watches, group })));
        }
    }

    pub(super) fn is_cut_off(&self, group: GroupId) -> bool {
        self.platform.soft(group).is_some_and(|soft| soft.leader.is_none()) || is_stuck(&self.platform, group)
    }

    /// The changes for another member, or for a watch of this one.
    ///
    /// # Errors
    /// `NoLeader` if there are none, and this member may be cut off from those that have some.
    async fn changes_for(self: &Arc<Self>, mut request: ChangesRequest) -> Result<ChangesAnswer, KeyspaceError> {
        self.keep_for(&request);
        let group = request.group;
        if self.is_cut_off(group) {
            request.wait = request.wait.min(LEADER_WAIT);
        }
        let found = self.changes_here(&request).await?;
        if has_none(&found, &request) && self.is_cut_off(group) {
            return Err(KeyspaceError::NoLeader);
        }
        Ok(found)
    }

    /// Answers a request of another member, or of this one.
    pub(crate) async fn answer(self: &Arc<Self>, request: WatchRequest) -> ShardResponse {
        let answer = match request {
            WatchRequest::Changes(request) => self.changes_for(request).await.map(WatchResponse::Changes),
            WatchRequest::Resolve { group, witness } => self.resolve_here(group, witness).await,
            WatchRequest::Subscribe(subscription) => {
                let last = self.push_changes(&subscription).await;
                last.map(|changes| WatchResponse::Changes(Ok(changes)))
            }
            WatchRequest::Push(push) => {
                let (upto, epoch) = (push.changes.upto, push.changes.epoch);
                self.take_push(push);
                Ok(WatchResponse::Changes(Ok(Changes {
                    events: Vec::new(),
                    upto,
                    epoch,
                })))
            }
        };
        answer.map_or_else(ShardResponse::Failure, ShardResponse::Watch)
    }
}
