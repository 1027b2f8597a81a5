//! A keyspace's users and permissions. They are rows of the meta group, of which every member has a replica, so a member
//! decides about a request without a message.
//!
//! A change is acknowledged once it is in force at every member. Most members say within a round trip that they have it.
//! For the others time says it: a member relies on its replica only for [`CONFIRMED_FOR`] after the meta group has
//! confirmed it, and the change waits longer than that. That authentication is off holds for [`OPEN_FOR`], and the member's
//! readiness probe confirms it for all keyspaces at once, so it costs no request a message.
//!
//! Without the meta group, the keyspace's first shard gives the confirmation. So each change is committed there too.

use super::{COMMAND_BYTES_MAX, KeyspaceRouter, ranged};
use crate::keyspace::access_floor::AccessFloor;
use crate::platform::{Platform, PlatformEvent, Store};
use crate::queue::{FairLock, within};
use crate::replicas::encoding::encoded;
use crate::replicas::member_info::MemberInfo;
use crate::rpc::message::{ReadTerms, ShardRequest, ShardResponse};
use crate::rpc::retry::RetryState;
use althing_auth::{AuthCommand, AuthError, AuthState, Identity, Request as Asked, STATUS};
use althing_raft::ids::{GroupId, MemberId, Now};
use althing_shard::map::{KeyspaceId, Route};
use althing_shard::meta::{LARGE_CLUSTER_MIN, auth_key, auth_rows};
use althing_store::ops::{
    Command, Compare, CompareOp, CompareTarget, Delete, KeyRange, Op, OpError, OpResult, Put, Range, RangeResult,
    Revision, Span, Txn,
};
use althing_store::{CommandResult, KeyspaceError};
use bytes::Bytes;
use futures::future::{join, join_all};
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// How long a member relies on its users after the meta group has confirmed them: one read of the meta group per second
/// costs nothing beside the requests of clients.
const CONFIRMED_FOR: Duration = Duration::from_secs(1);
/// How long a change waits for members that do not answer. Longer than [`CONFIRMED_FOR`] by more than clocks drift.
const SPREAD_WAIT: Duration = Duration::from_millis(1500);
/// How long a member relies on a confirmation that authentication is off: several readiness probes, or an election.
const OPEN_FOR: Duration = Duration::from_secs(2);
/// As [`SPREAD_WAIT`] for [`OPEN_FOR`], when authentication is switched on. Clients wait 5 seconds.
const ENABLE_WAIT: Duration = Duration::from_secs(3);
/// How long one member may take to answer, so that a silent one does not keep the others from being asked.
const MEMBER_TIMEOUT: Duration = Duration::from_millis(200);
/// Between two rounds of questions: members apply a change when they hear of the next entry or heartbeat.
const SPREAD_INTERVAL: Duration = Duration::from_millis(10);
/// How often a change is made again because another one came first. People and scripts make them one by one.
const RACES_MAX: usize = 20;
/// Longest wait of a change for those ahead of it at this member.
const TURN_WAIT: Duration = Duration::from_secs(3);

/// The users as this member has read them.
#[derive(Clone, Default)]
struct Known {
    /// The meta group's revision at that time.
    read_at: Revision,
    /// The revision of the last change; 0: there never was one.
    written_at: Revision,
    state: Arc<AuthState>,
}

/// What a member keeps of a keyspace's users.
#[derive(Default)]
pub(super) struct AuthCache {
    /// Changes that raced here would each be proposed to the meta group again and again.
    changes: FairLock,
    known: RwLock<Known>,
    /// When this member last asked for a confirmation that it got.
    confirmed: Mutex<Option<Now>>,
    /// When it last asked a replica of the first shard whether it has missed a change, and heard of none.
    floor_checked: Mutex<Option<Now>>,
    /// Whether this member has applied everything that it knew to be committed when it stopped.
    replayed: AtomicBool,
    /// One request asks for a confirmation, and the others wait for it.
    asking: FairLock,
    /// Removals of members whose confirmations have certainly expired.
    expired_removals: AtomicU64,
}

impl AuthCache {
    fn known(&self) -> Known {
        self.known.read().clone()
    }

    fn confirmed(&self) -> Option<Now> {
        *self.confirmed.lock()
    }

    fn set_confirmed(&self, at: Now) {
        let mut confirmed = self.confirmed.lock();
        *confirmed = (*confirmed).max(Some(at));
    }
}

/// Reads the row that every change writes.
fn status_read(id: KeyspaceId) -> Txn {
    Txn {
        success: vec![Op::Range(Range::of(KeyRange::Single(auth_key(id, STATUS))))],
        ..Txn::default()
    }
}

/// The revision of the last change, from the answer to [`status_read`].
fn written_at(answer: CommandResult) -> Result<Revision, KeyspaceError> {
    let OpResult::Txn { mut results, .. } = answer.result? else {
        return Err(KeyspaceError::Timeout);
    };
    let found = results.pop().map(|(_, only)| ranged(only));
    let row = found.and_then(|found| found.kvs.into_iter().next());
    Ok(row.map(|row| row.mod_revision).unwrap_or_default())
}

impl<P: Platform> KeyspaceRouter<P> {
    /// Whether this member's users were confirmed so lately that it cannot have missed an acknowledged `auth enable`. Otherwise
    /// [`KeyspaceRouter::guard`] may lack what came while the member was down or cut off.
    #[must_use]
    pub fn knows_users(&self) -> bool {
        let now = self.platform.now();
        let is_recent = |asked: Option<Now>| asked.is_some_and(|asked| now.since(asked) < OPEN_FOR);
        is_recent(self.meta_confirmed()) || is_recent(self.auth.confirmed())
    }

    fn meta_confirmed(&self) -> Option<Now> {
        self.platform.health()?.meta_confirmed()
    }

    /// The keyspace's users as this member has them; `None` if clients need not log in. No message, and no waiting.
    ///
    /// # Errors
    /// If they cannot be read: then no client may be served.
    pub fn guard(&self) -> Result<Option<Arc<AuthState>>, KeyspaceError> {
        let Some(meta) = self.platform.store(GroupId::META) else {
            // Without a cluster there are no keys to guard. A member that has one, and no replica yet, cannot guard them.
            return if self.platform.has_cluster() {
                Err(KeyspaceError::NoLeader)
            } else {
                Ok(None)
            };
        };
        if self.is_below_floor() {
            return Err(KeyspaceError::NoLeader);
        }
        let present = meta.current_revision();
        {
            let known = self.auth.known.read();
            if known.read_at == present {
                return Ok(known.state.enabled().then(|| Arc::clone(&known.state)));
            }
        }
        let state = self.read_auth(&meta)?.state;
        Ok(state.enabled().then_some(state))
    }

    /// The keyspace's users with every change that was acknowledged before this was called.
    ///
    /// # Errors
    /// If neither the meta group nor the first shard confirms them in time.
    pub async fn users(&self) -> Result<Arc<AuthState>, KeyspaceError> {
        let came = self.platform.now();
        if !self.is_confirmed(came) {
            if !self.platform.has_cluster() {
                // The client has other members to ask.
                return Err(KeyspaceError::NoLeader);
            }
            let mut retry = self.retry_state();
            let limit = self.platform.sleep(retry.left(came));
            let asking = within(self.auth.asking.lock(), limit).await;
            let _asking = asking.ok_or(KeyspaceError::Timeout)?;
            if !self.is_confirmed(came) {
                let asked = self.platform.now();
                match within(self.confirm_auth(&mut retry), Box::pin(self.confirm_by_shard())).await {
                    Some(confirmed) => confirmed?,
                    None => self.auth.set_confirmed(asked),
                }
            }
        }
        Ok(self.present_auth()?.state)
    }

    /// Whether this member may rely on its users for a request that came at this time.
    fn is_confirmed(&self, came: Now) -> bool {
        let now = self.platform.now();
        let confirmed = self.auth.confirmed();
        confirmed.is_some_and(|asked| asked >= came || now.since(asked) < CONFIRMED_FOR)
    }

    /// The keyspace's users as this member knows them, for requests that are to work without other members.
    ///
    /// # Errors
    /// If the member has just started, and the meta group has a leader that does not answer in time, or none and the
    /// member has not applied again what it knew. Also if authentication is off here, and the first shard knows better.
    pub async fn known_users(&self) -> Result<Arc<AuthState>, KeyspaceError> {
        if self.meta_confirmed().or(self.auth.confirmed()).is_none() {
            let leader = self.platform.soft(GroupId::META).and_then(|soft| soft.leader);
            if leader.is_some() {
                return self.users().await;
            }
            if !self.has_replayed().await {
                return Err(KeyspaceError::NoLeader);
            }
        }
        if !self.knows_users() && !self.present_auth()?.state.enabled() {
            self.check_floor().await?;
        }
        Ok(self.present_auth()?.state)
    }

    /// A cut-off etcd shows no write that came after `auth enable`, but this member may still reach the keyspace's shards.
    async fn check_floor(&self) -> Result<(), KeyspaceError> {
        let checked = || self.auth.floor_checked.lock();
        let asked = self.platform.now();
        if checked().is_some_and(|checked| asked.since(checked) < CONFIRMED_FOR) {
            return Ok(());
        }
        if self.is_below_applied_floor().await {
            return Err(KeyspaceError::NoLeader);
        }
        *checked() = Some(asked);
        Ok(())
    }

    async fn has_replayed(&self) -> bool {
        if !self.auth.replayed.load(Ordering::Acquire) {
            let views = self.platform.views().await;
            let meta = views.iter().find(|(group, _)| *group == GroupId::META);
            let replayed = meta.is_some_and(|(_, view)| view.applied.index >= view.raft.commit);
            self.auth.replayed.store(replayed, Ordering::Release);
        }
        self.auth.replayed.load(Ordering::Acquire)
    }

    /// Changes the keyspace's users for a client, if it may do that when the change takes effect. Returns when the change
    /// is in force everywhere.
    ///
    /// # Errors
    /// The inner one is etcd's refusal; the outer one says that the client may not change users, that the keyspace is being
    /// loaded and the client has not logged in, that the meta group does not answer, or that too many others change users.
    pub async fn change_users(
        &self,
        by: Option<&Identity>,
        command: &AuthCommand,
    ) -> Result<Result<(), AuthError>, KeyspaceError> {
        let turn = within(self.auth.changes.lock(), self.platform.sleep(TURN_WAIT)).await;
        let is_led = || {
            self.platform
                .soft(GroupId::META)
                .is_some_and(|soft| soft.leader.is_some())
        };
        let turn = turn.ok_or_else(|| {
            if is_led() {
                KeyspaceError::TooManyRequests
            } else {
                KeyspaceError::NoLeader
            }
        })?;
        let mut retry = self.retry_state();
        let wait_for = |switches_on: bool| if switches_on { ENABLE_WAIT } else { SPREAD_WAIT };
        for _ in 0..RACES_MAX {
            self.confirm_auth(&mut retry).await?;
            let present = self.present_auth()?;
            // The change takes effect only if the users are still these.
            present.state.may(by, Asked::Administer)?;
            if by.is_none() && self.is_loading() {
                // Otherwise the first client that adds the user root could read and change all that is restored.
                return Err(OpError::Loading.into());
            }
            let next = match present.state.after(command) {
                Ok(Some(next)) => next,
                unchanged => {
                    drop(turn);

                    // The client may repeat a change that was never answered, because a member did not have it yet.
                    self.commit_in_shard(present.written_at).await?;
                    let wait = wait_for(matches!(
                        command,
                        AuthCommand::Enable { .. } | AuthCommand::Restore { .. }
                    ));
                    self.spread(present.written_at, wait).await;
                    return Ok(unchanged.map(|_| ()));
                }
            };
            let mut change = self.auth_change(&present, &next);
            change.compares.push(self.while_not_frozen()?);
            let change = Command::Txn(change);
            let bytes = encoded(&change);
            if bytes.len() > COMMAND_BYTES_MAX {
                return Err(KeyspaceError::TooLarge);
            }
            let route = self.meta_route()?;
            let answer = match self.execute_in(&route, &change, bytes, &retry).await {
                Ok(answer) => answer,
                Err(failure) => {
                    self.again(failure, &mut retry).await?;
                    continue;
                }
            };
            if let OpResult::Txn { succeeded: true, .. } = answer.result? {
                drop(turn);
                let wait = wait_for(next.enabled() && !present.state.enabled());
                let written_down = within(self.write_down(&route, &retry), self.platform.sleep(wait));
                let in_force = async {
                    // First, because confirmations by the shard must have expired too.
                    self.commit_in_shard(answer.revision).await?;
                    self.spread(answer.revision, wait).await;
                    Ok::<_, KeyspaceError>(())
                };
                join(in_force, written_down).await.0?;
                return Ok(Ok(()));
            }
        }
        Err(KeyspaceError::TooManyRequests)
    }

    async fn commit_in_shard(&self, Revision(users_revision): Revision) -> Result<(), KeyspaceError> {
        let floor = AccessFloor {
            users_revision,
            map_version: 0,
        };
        self.raise_floor(floor, &mut self.retry_state()).await
    }

    /// Gives a staged keyspace the users of the frozen one that it replaces. To be called at the leader of the meta group.
    ///
    /// # Errors
    /// If the meta group does not answer, or the staged keyspace changes meanwhile.
    pub async fn copy_users(&self, from: &Self) -> Result<(), KeyspaceError> {
        let (users, unswapped) = (from.users().await?, self.while_not_frozen()?);
        let present = self.present_auth()?;
        if users.changes() == 0 || present.state == users || !self.is_loading() {
            return Ok(());
        }
        let mut change = self.auth_change(&present, &users);
        change.compares.push(unswapped);
        let answer = self
            .local
            .execute(GroupId::META, encoded(&Command::Txn(change)))
            .await?;
        let is_copied = matches!(answer.result?, OpResult::Txn { succeeded: true, .. });
        is_copied.then_some(()).ok_or(KeyspaceError::TooManyRequests)
    }

    /// Whether the keyspace is being loaded, also while it has no shard yet.
    fn is_loading(&self) -> bool {
        let shard_map = self.shard_maps.current();
        let record = shard_map.state.keyspaces.get(&self.id);
        record.is_some_and(|record| record.loading)
    }

    /// The meta group, as requests to shards need it.
    fn meta_route(&self) -> Result<Route, KeyspaceError> {
        // Without a replica the member is just joining.
        let soft = self.platform.soft(GroupId::META).ok_or(KeyspaceError::NoLeader)?;
        Ok(Route {
            group: GroupId::META,
            span: Span {
                start: Bytes::new(),
                end: None,
            },
            epoch: 0,
            replicas: soft.config.voters.into_iter().collect(),
        })
    }

    /// Makes the transaction that changes the rows, unless another change came first.
    fn auth_change(&self, present: &Known, next: &AuthState) -> Txn {
        let compare = Compare {
            keys: KeyRange::Single(auth_key(self.id, STATUS)),
            op: CompareOp::Equal,
            target: CompareTarget::Mod(present.written_at.0),
        };
        let row = |(name, row): (String, Option<Bytes>)| {
            let key = auth_key(self.id, &name);
            match row {
                Some(row) => Op::Put(Put {
                    key,
                    value: Some(row),
                    lease: Some(0),
                    prev_kv: false,
                }),
                None => Op::Delete(Delete {
                    keys: KeyRange::Single(key),
                    prev_kv: false,
                }),
            }
        };
        Txn {
            compares: vec![compare],
            success: present.state.difference(next).into_iter().map(row).collect(),
            failure: Vec::new(),
        }
    }

    /// Has the members write down that the last change is committed, which their logs say with the next entry only. A member
    /// that starts again before the others goes by the users that it has for certain ([`KeyspaceRouter::known_users`]).
    async fn write_down(&self, route: &Route, retry: &RetryState) {
        let next = Command::Txn(status_read(self.id));
        if let Err(error) = self.execute_in(route, &next, encoded(&next), retry).await {
            tracing::debug!(%error, "a change of users is in force, and members may forget it until they hear from each other");
        }
    }

    /// Waits until this member has every change that was committed when this was called.
    async fn confirm_auth(&self, retry: &mut RetryState) -> Result<(), KeyspaceError> {
        let asked = self.platform.now();
        loop {
            match self.confirm_once(retry).await {
                Ok(()) => break,
                Err(failure) => self.again(failure, retry).await?,
            }
        }
        self.auth.set_confirmed(asked);
        Ok(())
    }

    async fn confirm_once(&self, retry: &RetryState) -> Result<(), KeyspaceError> {
        let route = self.meta_route()?;
        let read = self.read_in(&route, ReadTerms::default(), status_read(self.id), retry);
        let newest = written_at(read.await?)?;
        // A member without a vote asks one that has a vote, and may be behind.
        if self.present_auth()?.written_at < newest {
            return Err(KeyspaceError::NoLeader);
        }
        Ok(())
    }

    /// Waits until every member has a change, or until none relies on an older state any more.
    async fn spread(&self, written: Revision, wait: Duration) {
        let Some(soft) = self.platform.soft(GroupId::META).filter(|_| written > Revision(0)) else {
            return;
        };
        let end = self.platform.now().after(wait);
        // A member that was just removed cannot be asked, and may still rely on its last confirmation.
        let removals = self.platform.member_removals();
        if removals > self.auth.expired_removals.load(Ordering::Relaxed) {
            self.platform.sleep(ENABLE_WAIT).await;
            self.auth.expired_removals.fetch_max(removals, Ordering::Relaxed);
        }
        let contexts = self.local.store(GroupId::META).map(|meta| meta.members());
        let contexts = contexts.unwrap_or_default();
        // A member that was only invited so far serves no client.
        let joined = |member: &MemberId| {
            let context = contexts.get(member);
            context.is_none_or(|context| !MemberInfo::decode(context).is_awaited(*member))
        };
        let config = soft.config;
        let mut members: BTreeSet<MemberId> = config.voters;
        members.extend(
            config
                .outgoing
                .iter()
                .chain(&config.learners)
                .filter(|member| joined(member)),
        );
        // In turn, the timeouts of a lost zone would add up to minutes.
        let at_once = if members.len() >= LARGE_CLUSTER_MIN {
            members.len()
        } else {
            1
        };
        loop {
            for batch in Vec::from_iter(members.clone()).chunks(at_once) {
                let responses = join_all(batch.iter().map(|member| self.has_change(*member, written))).await;
                for (member, _) in batch.iter().zip(responses).filter(|(_, has)| *has) {
                    members.remove(member);
                }
            }
            if members.is_empty() {
                return;
            }
            if self.platform.now() >= end {
                tracing::warn!(
                    ?members,
                    "these members do not say that they have heard of a change of users"
                );
                return;
            }
            self.platform.sleep(SPREAD_INTERVAL).await;
        }
    }

    async fn has_change(&self, member: MemberId, written: Revision) -> bool {
        let ask = ShardRequest::Read {
            group: GroupId::META,
            terms: ReadTerms {
                serializable: true,
                ..ReadTerms::default()
            },
            txn: status_read(self.id),
        };
        match self.platform.call(member, ask, MEMBER_TIMEOUT).await {
            Ok(ShardResponse::Answer(answer)) => written_at(answer).is_ok_and(|newest| newest >= written),
            Ok(_) | Err(_) => false,
        }
    }

    /// What this member's replica of the meta group says now.
    fn present_auth(&self) -> Result<Known, KeyspaceError> {
        let meta = self.local.store(GroupId::META)?;
        let known = self.auth.known();
        if known.read_at == meta.current_revision() {
            return Ok(known);
        }
        self.read_auth(&meta)
    }

    /// Reads the users again if they have changed. Most changes of the meta group are others.
    fn read_auth(&self, meta: &Store<P>) -> Result<Known, KeyspaceError> {
        let status = Range::of(KeyRange::Single(auth_key(self.id, STATUS)));
        let (read_at, found) = self.read_meta(meta, &status)?;
        let written_at = found.kvs.first().map(|row| row.mod_revision).unwrap_or_default();
        let known = self.auth.known();
        let known = if written_at == known.written_at {
            Known { read_at, ..known }
        } else {
            let (read_at, found) = self.read_meta(meta, &Range::of(auth_rows(self.id)))?;
            let prefix = auth_key(self.id, "").len();
            // Every change writes a row, and there may have been another one by now.
            let written_at = found.kvs.iter().map(|row| row.mod_revision).max().unwrap_or_default();
            let rows = found.kvs.iter().filter_map(|row| {
                let name = std::str::from_utf8(&row.key[prefix..]).ok()?;
                Some((name, &row.value))
            });
            let state = AuthState::load(rows).map_err(|error| {
                tracing::error!(%error, "the users cannot be read; no client of the keyspace is served");
                KeyspaceError::Stopped
            })?;
            Known {
                read_at,
                written_at,
                state: Arc::new(state),
            }
        };
        *self.auth.known.write() = known.clone();
        Ok(known)
    }

    pub(super) fn read_meta(&self, meta: &Store<P>, range: &Range) -> Result<(Revision, RangeResult), KeyspaceError> {
        let read = meta.range(range).map_err(|error| {
            tracing::error!(%error, "the state store failed a read of the meta group");
            self.platform.note(PlatformEvent::StoreFailed(&error));
            KeyspaceError::Stopped
        })?;
        Ok(read?)
    }
}
