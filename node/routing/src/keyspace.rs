//! A keyspace as this member serves it: requests find their shards, here or elsewhere, and are tried again until their
//! deadline.
//!
//! What only some requests need is awaited in a `Box`. Otherwise the futures of all requests would have room for it, and
//! they are copied several times.

mod access;
pub(crate) mod access_floor;
mod auth;
pub(crate) mod contention;
pub mod cross_shard;
mod freeze;
mod hash;
mod headers;
mod leases;
mod load;
pub mod lock_queues;
mod pages;
pub(crate) mod quota;
mod staged;
mod terms;

pub use terms::{LoggedTerms, publish_terms};

use crate::health::{defers_to_peers, serves};
use crate::keyspace::cross_shard::CrossShard;
use crate::leases::renewals::Renewals;
use crate::limits::tenants::Tenant;
use crate::limits::tenants::memory::{MemoryAccount, MemoryUse};
use crate::limits::write_admission::{WAIT_MIN, WriteAdmission, WriteCost, admitted_within};
use crate::platform::Platform;
use crate::replicas::encoding::encoded;
use crate::replicas::local::LocalReplicas;
use crate::request_layer::RequestLayer;
use crate::revisions::settled_reads::SettledReads;
use crate::rpc::forwarding::RequestForwarder;
use crate::rpc::message::{ReadTerms, ShardRequest};
use crate::rpc::replica_query;
use crate::rpc::retry::RetryState;
use crate::rpc::shard_client::ShardClient;
use crate::shard_map::ShardMapCache;
use crate::watch::{WatchSession, Watches};
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_raft::io::Role;
use althing_raft::mutant::Mutant;
use althing_shard::map::{KeyspaceId, KeyspaceState, Route, RouteTable};
use althing_shard::meta::tenants::TenantState;
use althing_shard::route::{
    Compaction, Mismatch, Parts, Plan, ReadConsistency, ReadPlan, Request, RouteError, look, plan,
};
use althing_shard::txn::{Failure, Order};
use althing_store::load::LoadBatch;
use althing_store::ops::{
    Command, LeaseOp, Op, OpError, OpResult, Put, Range, RangeResult, Revision, RevisionSource, ShardCommand, Txn,
};
use althing_store::{CommandResult, KeyspaceError, Weighing};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Bytes of an encoded command; above the largest limit that the API can be given, so that this is a backstop. Frames
/// of peers (16 MiB) and chunks of snapshots (14 MiB) must hold it.
pub const COMMAND_BYTES_MAX: usize = 12 << 20;

/// Routes the requests of one keyspace.
pub struct KeyspaceRouter<P> {
    id: KeyspaceId,
    platform: P,
    local: LocalReplicas<P>,
    shard_maps: Arc<ShardMapCache<P>>,
    shard_client: Arc<ShardClient<P>>,
    cross_shard: Arc<CrossShard<P>>,
    settled_reads: Arc<SettledReads<P>>,
    forwarder: Arc<RequestForwarder<P>>,
    renewals: Arc<Renewals<P>>,
    watches: Arc<Watches<P>>,
    tenant: Arc<Tenant>,
    admission: Arc<WriteAdmission<P>>,
    auth: auth::AuthCache,
    answered: headers::Answered,
    quota: quota::QuotaMeter,
    term: terms::TermCache,
    contended: Arc<contention::ContendedKeys<P>>,
    /// Whether it serves the loader of a staged keyspace, and no client.
    is_loader: bool,
}

/// The key by which kube-apiservers agree on a compaction. They compact only after they have put a revision there.
pub(crate) const COMPACTION_KEY: &[u8] = b"compact_rev_key";
/// Digits of the largest revision.
const REVISION_BYTES_MAX: usize = 19;

/// Whether a put needs space. The one that precedes a compaction of Kubernetes does not, or such a cluster would stay full.
fn counts(put: &Put) -> bool {
    put.key != COMPACTION_KEY || put.value.as_ref().is_none_or(|value| value.len() > REVISION_BYTES_MAX)
}

/// Whether a transaction may grant a lease, or put a key that `counts`. As in etcd, a lease needs space.
fn adds(txn: &Txn) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match op {
        Op::Put(put) => counts(put),
        Op::Txn(inner) => adds(inner),
        Op::Lease(op) => matches!(op, LeaseOp::Grant { .. }),
        Op::Range(_) | Op::Delete(_) => false,
    })
}

/// Whether a command may put a key.
pub(crate) fn puts(command: &Command) -> bool {
    fn any(txn: &Txn) -> bool {
        txn.success.iter().chain(&txn.failure).any(|op| match op {
            Op::Put(_) => true,
            Op::Txn(inner) => any(inner),
            Op::Lease(_) | Op::Range(_) | Op::Delete(_) => false,
        })
    }
    match command {
        Command::Put(_) => true,
        Command::Txn(txn) | Command::Shard(ShardCommand::Prepare { part: txn, .. }) => any(txn),
        Command::Delete(_) | Command::Compact(_) | Command::Shard(_) => false,
    }
}

/// Whether a command may need space: deletions and compaction are how space is made.
#[must_use]
pub fn grows(command: &Command) -> bool {
    match command {
        Command::Put(put) => counts(put),
        Command::Txn(txn) => adds(txn),
        Command::Delete(_) | Command::Compact(_) | Command::Shard(_) => false,
    }
}

/// Whether a shard without room refuses a command. The end of a cross-shard transaction passes.
pub(crate) fn needs_room(command: &Command) -> bool {
    match command {
        Command::Put(put) => counts(put),
        Command::Txn(txn) | Command::Shard(ShardCommand::Prepare { part: txn, .. }) => adds(txn),
        Command::Shard(ShardCommand::Load { batch }) => *batch != LoadBatch::default(),
        Command::Delete(_) | Command::Compact(_) | Command::Shard(_) => false,
    }
}

impl<P: Platform> KeyspaceRouter<P> {
    /// A keyspace of a member.
    #[must_use]
    pub fn new(id: KeyspaceId, layer: &RequestLayer<P>) -> Self {
        Self {
            id,
            platform: layer.platform.clone(),
            local: layer.local.clone(),
            shard_maps: Arc::clone(&layer.shard_maps),
            shard_client: Arc::clone(&layer.shard_client),
            cross_shard: Arc::clone(&layer.cross_shard),
            settled_reads: Arc::clone(&layer.settled_reads),
            forwarder: Arc::clone(&layer.forwarder),
            renewals: Arc::clone(&layer.renewals),
            watches: Arc::clone(&layer.watches),
            tenant: layer.platform.tenants().get(id),
            admission: Arc::clone(&layer.admission),
            auth: auth::AuthCache::default(),
            answered: headers::Answered::default(),
            quota: quota::QuotaMeter::default(),
            term: terms::TermCache::default(),
            contended: Arc::new(contention::ContendedKeys::new(layer)),
            is_loader: false,
        }
    }

    /// A client's request comes in. Says how long it has to wait, because the keyspace is at a limit. To be asked before
    /// anything is done for the request.
    ///
    /// # Errors
    /// `TooManyRequests` if that would take too long.
    pub fn admit(&self) -> Result<Duration, KeyspaceError> {
        self.tenant.admit(|| self.platform.now())
    }

    /// A request comes that is never refused, because its client would lose its leases, its watches or its login. Says how
    /// long it has to wait.
    pub fn admit_vital(&self) -> Duration {
        self.tenant.admit_vital(|| self.platform.now())
    }

    /// A request that was refused turns out to check whether the keyspace is healthy.
    ///
    /// # Errors
    /// `TooManyRequests` if there are too many of these, too.
    pub fn admit_health(&self) -> Result<(), KeyspaceError> {
        self.tenant.admit_health(|| self.platform.now())
    }

    /// Whether the keyspace has a limit of requests or of bytes.
    #[must_use]
    pub fn is_limited(&self) -> bool {
        self.tenant.is_limited()
    }

    /// A piece of a client's request or of its answer passes. Says how long `more` of it has to wait, if there is more.
    pub fn transfer(&self, bytes: usize, more: bool) -> Duration {
        self.tenant.transfer(bytes, more, || self.platform.now())
    }

    /// The keyspace's use of this member.
    #[must_use]
    pub fn tenant(&self) -> &Arc<Tenant> {
        &self.tenant
    }

    /// The leader of the first shard and the index that it has applied, from other members. `None` if they know of no leader.
    pub async fn remote_leader(&self) -> Option<(MemberId, Index)> {
        let table = self.table().ok()?;
        let state = replica_query::query(&self.platform, &self.shard_client, &table.shards()[0]).await?;
        Some((MemberId(state.leader?), Index(state.applied)))
    }

    /// The keyspace's routes.
    ///
    /// # Errors
    /// `NoLeader` if the keyspace does not serve yet, or any more.
    pub fn table(&self) -> Result<Arc<RouteTable>, KeyspaceError> {
        let shard_map = self.shard_maps.current();
        // Without a map there is no leader yet that could have made one.
        shard_map.table(self.id).cloned().ok_or(KeyspaceError::NoLeader)
    }

    /// The same for a request, which waits while this member has no shard map at all: it has just started or joined. A
    /// member without a cluster may stay so for long, and the client has other members to ask.
    async fn served(&self, retry: &mut RetryState) -> Result<Arc<RouteTable>, KeyspaceError> {
        loop {
            // One look for both questions: a second one could find the map that the first one lacked.
            let shard_map = self.shard_maps.current();
            if let Some(table) = shard_map.table(self.id) {
                if table.loading && !self.is_loader {
                    return Err(OpError::Loading.into());
                }
                // It was deleted, or has moved: its clients must not wait here.
                if table.frozen
                    && shard_map
                        .tenants
                        .get(self.id)
                        .is_some_and(|tenant| matches!(tenant.state, TenantState::Deleted { .. }))
                {
                    return Err(KeyspaceError::Stopped);
                }
                return Ok(Arc::clone(table));
            }
            // The leader may have told the client already that it serves.
            let record = shard_map.state.keyspaces.get(&self.id);
            let is_new = record.is_some_and(|record| record.state == KeyspaceState::Creating);
            if (shard_map.state.version > 0 && !is_new) || !self.platform.has_cluster() {
                return Err(KeyspaceError::NoLeader);
            }
            self.again(KeyspaceError::NoLeader, retry).await?;
        }
    }

    /// Whether this member can answer such a read of a group by itself.
    fn answers(&self, group: GroupId, terms: ReadTerms) -> bool {
        if terms.settled {
            self.platform.soft(group).is_some_and(|soft| soft.role == Role::Leader)
        } else {
            serves(&self.platform, group)
        }
    }

    /// Reads a range. Says the revision of the answer's header too.
    ///
    /// # Errors
    /// What to tell the client, after all tries.
    pub async fn range(
        &self,
        range: Range,
        consistency: ReadConsistency,
    ) -> Result<(Revision, RangeResult), KeyspaceError> {
        if range.bytes_max.is_some() {
            return Box::pin(self.page(range, consistency)).await;
        }
        let mut retry = self.retry_state();
        loop {
            let table = self.served(&mut retry).await?;
            let tried = self
                .range_over(&table, &range, retry.consistency(consistency), &retry)
                .await;
            match tried {
                Ok(found) => return Ok(self.answer(found)),
                Err(failure) => self.again(failure, &mut retry).await?,
            }
        }
    }

    /// Runs a transaction that only reads. Says the revision of the answer's header too.
    ///
    /// # Errors
    /// What to tell the client, after all tries.
    pub async fn read_txn(
        &self,
        txn: Txn,
        consistency: ReadConsistency,
    ) -> Result<(Revision, OpResult), KeyspaceError> {
        let mut retry = self.retry_state();
        loop {
            let table = self.served(&mut retry).await?;
            let tried = self
                .read_txn_over(&table, &txn, retry.consistency(consistency), &retry)
                .await;
            match tried {
                Ok(found) => return Ok(self.answer(found)),
                Err(failure) => self.again(failure, &mut retry).await?,
            }
        }
    }

    /// Replicates a command and applies it. Says the revision of the answer's header too.
    ///
    /// # Errors
    /// What to tell the client, after all tries.
    pub async fn execute(&self, command: Command) -> Result<(Revision, OpResult), KeyspaceError> {
        let (bytes, grows) = (encoded(&command), grows(&command));
        // The replica would refuse it too. But a cross-shard transaction would try again until its deadline.
        if bytes.len() > self.platform.command_bytes_max() {
            return Err(KeyspaceError::TooLarge);
        }
        let (mut retry, mut compaction) = (self.retry_state(), Compaction::default());
        let mut attached = BTreeSet::new();
        loop {
            let table = self.served(&mut retry).await?;
            if table.frozen {
                // It could come between the freeze and the close of its shard, and a swap would have to begin again.
                self.again(OpError::Sealed.into(), &mut retry).await?;
                continue;
            }
            let is_full = grows
                && match self.is_full_here(&table) {
                    Some(is_full) => is_full,
                    None => Box::pin(self.measure_quota(&table, bytes.len())).await,
                };
            if is_full {
                return Err(OpError::NoSpace.into());
            }
            let tried = self
                .execute_over(&table, &command, bytes.clone(), &mut compaction, &retry)
                .await;
            let failure = match tried {
                Ok(done) => return Ok(self.answer(done)),
                Err(failure) => failure,
            };
            if matches!(failure, KeyspaceError::Op(OpError::Locked { .. })) {
                let patience = WriteCost::of(&command, bytes.len()).patience(&self.platform, retry.end());
                if patience.is_zero() {
                    return Err(KeyspaceError::TooManyRequests);
                }
            }
            // A shard knows a lease only once the lease was attached to it.
            let unknown_lease = matches!(failure, KeyspaceError::Op(OpError::LeaseNotFound));
            if !unknown_lease || !Box::pin(self.attach(&table, &command, &mut attached, &mut retry)).await? {
                self.again(failure, &mut retry).await?;
            }
        }
    }

    /// Begins a client's stream of watches.
    #[must_use]
    pub fn watch(&self) -> WatchSession<P> {
        WatchSession::new(Arc::clone(&self.watches), self.id)
    }

    /// Whether its watches need nothing but this member's replica of its only shard.
    #[must_use]
    pub fn is_watched_here(&self) -> bool {
        self.watches.present_here(self.id).is_some()
    }

    /// Runs a command in a group.
    async fn execute_in(
        &self,
        route: &Route,
        command: &Command,
        bytes: Bytes,
        retry: &RetryState,
    ) -> Result<CommandResult, KeyspaceError> {
        let cost = WriteCost::of(command, bytes.len());
        let patience = || cost.patience(&self.platform, retry.end()).max(WAIT_MIN);
        // A request that met a lock waits at the shard's leader.
        let wait = (retry.order() == Order::InTurn).then(patience);
        if wait.is_none()
            && serves(&self.platform, route.group)
            && self.shard_maps.leader_if_leaving(route.group).is_none()
        {
            let admitted = async {
                let permit = self.admission.admit(route.group, command, bytes.len(), cost).await?;
                if matches!(command, Command::Put(Put { prev_kv: false, .. })) {
                    return Ok((permit, None));
                }
                Ok((permit, Some(self.local.admit(route.group, command).await?)))
            };
            let (permit, memory) = match cost {
                WriteCost::Small => admitted.await?,
                WriteCost::Large => Box::pin(admitted_within(&self.platform, patience(), admitted)).await?,
            };
            let mut answer = self.local.execute(route.group, bytes).await?;
            permit.end();
            if let Some(memory) = memory {
                self.local.count_response(route.group, memory, &mut answer)?;
            }
            return Ok(answer);
        }
        let _counted = self.forwarder.count_request();
        if wait.is_none()
            && let Some(answer) = self.forwarder.write(route, command, &bytes, retry.end()).await
        {
            return answer;
        }
        let wait = wait.or_else(|| self.shard_client.leader_check_is_due(route.group).then(patience));
        let ask = ShardRequest::Execute {
            group: route.group,
            command: bytes,
            wait: wait.unwrap_or_default(),
        };
        self.asked(route, &ask, retry).await
    }

    /// Reads in a group.
    async fn read_in(
        &self,
        route: &Route,
        terms: ReadTerms,
        txn: Txn,
        retry: &RetryState,
    ) -> Result<CommandResult, KeyspaceError> {
        if self.answers(route.group, terms) {
            return self.local.read(route.group, terms, txn, None).await;
        }
        let ask = ShardRequest::Read {
            group: route.group,
            terms,
            txn,
        };
        self.asked(route, &ask, retry).await
    }

    async fn asked(
        &self,
        route: &Route,
        ask: &ShardRequest,
        retry: &RetryState,
    ) -> Result<CommandResult, KeyspaceError> {
        let left = retry.left(self.platform.now());
        let answer = Box::pin(self.shard_client.ask(route.group, &route.replicas, ask, left)).await;
        answer?.into_answer()
    }

    /// A range of one shard, and the shard's revision.
    async fn range_in(
        &self,
        route: &Route,
        terms: ReadTerms,
        range: &Range,
        retry: &RetryState,
    ) -> Result<(Revision, RangeResult), KeyspaceError> {
        if self.answers(route.group, terms) {
            return Ok(self.local.range(route.group, terms, range).await??);
        }
        let txn = Txn {
            success: vec![Op::Range(range.clone())],
            ..Txn::default()
        };
        let answer = Box::pin(self.read_in(route, terms, txn, retry)).await?;
        match answer.result? {
            OpResult::Txn { mut results, .. } => {
                let (_, only) = results.pop().expect("invariant: one range is answered by one");
                Ok((answer.revision, ranged(only)))
            }
            other @ (OpResult::Range(_)
            | OpResult::Put { .. }
            | OpResult::Delete { .. }
            | OpResult::Compact
            | OpResult::Lease { .. }
            | OpResult::Shard(_)) => unreachable!("invariant: a transaction is answered as one, not as {other:?}"),
        }
    }

    /// A replica that has just left, or has no vote yet, says nothing about this member: the request tries again.
    fn unless_moved(&self, group: GroupId, failure: KeyspaceError) -> KeyspaceError {
        if matches!(failure, KeyspaceError::Stopped | KeyspaceError::Learner) && !serves(&self.platform, group) {
            return KeyspaceError::NoLeader;
        }
        failure
    }

    fn retry_state(&self) -> RetryState {
        RetryState::until(self.platform.deadline())
    }

    /// Whether to try again; the failure if not.
    async fn again(&self, failure: KeyspaceError, retry: &mut RetryState) -> Result<(), KeyspaceError> {
        retry.after(failure, &self.shard_maps).await
    }

    /// Reads at one revision of the keyspace.
    async fn snapshot(
        &self,
        table: &Arc<RouteTable>,
        parts: Parts,
        retry: &RetryState,
    ) -> Result<(Revision, OpResult), KeyspaceError> {
        Box::pin(self.cross_shard.read(table, parts, retry.end())).await
    }

    async fn range_over(
        &self,
        table: &Arc<RouteTable>,
        range: &Range,
        consistency: ReadConsistency,
        retry: &RetryState,
    ) -> Result<(Revision, RangeResult), KeyspaceError> {
        let own_keys = |group| self.local.reads_own_keys(group);
        match look(table, Request::Range(range), consistency, own_keys).map_err(|error| unroutable(&error))? {
            ReadPlan::One(group) => {
                let terms = terms(table, consistency);
                self.range_in(route_of(table, group), terms, range, retry)
                    .await
                    .map_err(|failure| self.unless_moved(group, failure))
            }
            ReadPlan::Latest(group) => Box::pin(self.latest_range(table, group, range, retry))
                .await
                .map_err(|failure| self.unless_moved(group, failure)),
            ReadPlan::Each(parts) => {
                Box::pin(self.range_of_each(table, &parts, ReadConsistency::Serializable, retry)).await
            }
            ReadPlan::Snapshot(parts) => {
                let (revision, result) = self.snapshot(table, parts, retry).await?;
                Ok((revision, ranged(result)))
            }
        }
    }

    /// A range of one shard in a sequenced keyspace, and a revision at or above every one that a client had been told of.
    async fn latest_range(
        &self,
        table: &RouteTable,
        group: GroupId,
        range: &Range,
        retry: &RetryState,
    ) -> Result<(Revision, RangeResult), KeyspaceError> {
        let route = route_of(table, group);
        let terms = ReadTerms {
            settled: true,
            ..ReadTerms::default()
        };
        let is_here = serves(&self.platform, group);
        let _counted = (!is_here).then(|| self.forwarder.count_request());
        let here = if is_here {
            self.settled_reads.upto(group, &route.replicas).await?
        } else if let Some(answer) = self.forwarder.read(route, range, retry.end()).await {
            let answer = answer?;
            return Ok((answer.revision, ranged(answer.result?)));
        } else {
            None
        };
        let (upto, (revision, found)) = match here {
            Some(upto) => (upto, self.local.range_applied(group, terms, range).await??),
            None => {
                let read = Box::pin(self.range_in(route, terms, range, retry));
                Box::pin(self.cross_shard.newest.before(table.sequencer.as_ref(), read)).await?
            }
        };
        let upto = if Mutant::HeaderOfShard.active() { revision } else { upto };
        Ok((revision.max(upto), found))
    }

    /// What every shard has of a range, each by itself.
    async fn range_of_each(
        &self,
        table: &RouteTable,
        parts: &Parts,
        consistency: ReadConsistency,
        retry: &RetryState,
    ) -> Result<(Revision, RangeResult), KeyspaceError> {
        let (mut results, mut oldest) = (BTreeMap::new(), Revision(i64::MAX));
        for (group, part) in parts.each() {
            let terms = terms(table, consistency);
            let answer = self
                .read_in(route_of(table, *group), terms, part.clone(), retry)
                .await
                .map_err(|failure| self.unless_moved(*group, failure))?;
            oldest = oldest.min(answer.revision);
            results.insert(*group, answer.result?);
        }
        let (_, result) = parts.merge(&results, oldest).map_err(|error| mismatched(&error))?;
        Ok((oldest, ranged(result)))
    }

    async fn read_txn_over(
        &self,
        table: &Arc<RouteTable>,
        txn: &Txn,
        consistency: ReadConsistency,
        retry: &RetryState,
    ) -> Result<(Revision, OpResult), KeyspaceError> {
        let own_keys = |group| self.local.reads_own_keys(group);
        match look(table, Request::ReadTxn(txn), consistency, own_keys).map_err(|error| unroutable(&error))? {
            ReadPlan::One(group) => {
                let (route, terms) = (route_of(table, group), terms(table, consistency));
                let answer = self
                    .read_in(route, terms, txn.clone(), retry)
                    .await
                    .map_err(|failure| self.unless_moved(group, failure))?;
                Ok((answer.revision, answer.result?))
            }
            ReadPlan::Snapshot(parts) => self.snapshot(table, parts, retry).await,
            ReadPlan::Latest(_) | ReadPlan::Each(_) => unreachable!("invariant: only ranges are read so"),
        }
    }

    async fn execute_over(
        &self,
        table: &Arc<RouteTable>,
        command: &Command,
        bytes: Bytes,
        compaction: &mut Compaction,
        retry: &RetryState,
    ) -> Result<(Revision, OpResult), KeyspaceError> {
        let plan = plan(table, Request::Command(command)).map_err(|error| unroutable(&error))?;
        match plan {
            Plan::One(group) => {
                let answer = self
                    .execute_in(route_of(table, group), command, bytes, retry)
                    .await
                    .map_err(|failure| self.unless_moved(group, failure))?;
                Ok((answer.revision, answer.result?))
            }
            Plan::Snapshot(_) => unreachable!("invariant: what writes is no read"),
            Plan::TwoPhase(parts) => {
                let order = contention::order_of(retry.order(), bytes.len());
                // Each shard weighs its part itself. Those that are here refuse before any lock is taken.
                let (mut bytes, tenants) = (0, self.platform.tenants());
                for (group, part) in parts.each() {
                    if self.local.has(*group) && !defers_to_peers(&self.platform, *group) {
                        bytes += self.local.weigh(*group, Weighing::of_txn(part)).await?;
                    }
                }
                let account = MemoryAccount(self.id, MemoryUse::Response);
                let memory = tenants.memory().reserve(&self.platform, account, bytes).await?;
                let write = self.contended.write(Arc::clone(table), parts, order, retry.end());
                let (revision, mut result) = Box::pin(write).await?;
                memory.attach_to_result(&mut result);
                Ok((revision, result))
            }
            Plan::Everywhere(groups) => {
                for group in groups {
                    let answer = self
                        .execute_in(route_of(table, group), command, bytes.clone(), retry)
                        .await
                        .map_err(|failure| self.unless_moved(group, failure))?;
                    compaction.answered(answer)?;
                }
                Ok(compaction.end()?)
            }
        }
    }
}

fn route_of(table: &RouteTable, group: GroupId) -> &Route {
    let route = table.shards().iter().find(|route| route.group == group);
    route.expect("invariant: a plan names the table's shards")
}

/// How one shard must make a read that needs nothing from the sequencer.
fn terms(table: &RouteTable, consistency: ReadConsistency) -> ReadTerms {
    ReadTerms {
        serializable: consistency == ReadConsistency::Serializable,
        settled: false,
        own_keys: table.source == RevisionSource::Sequenced,
    }
}

fn ranged(result: OpResult) -> RangeResult {
    match result {
        OpResult::Range(found) => found,
        other @ (OpResult::Put { .. }
        | OpResult::Delete { .. }
        | OpResult::Txn { .. }
        | OpResult::Compact
        | OpResult::Lease { .. }
        | OpResult::Shard(_)) => unreachable!("invariant: a range is answered as one, not as {other:?}"),
    }
}

/// Why a request over several shards came to nothing, in a client's words; what may be tried again, in the words for
/// that.
pub(crate) fn cross_shard_failure(failure: Failure) -> KeyspaceError {
    match failure {
        Failure::Refused(error) => error.into(),
        Failure::Moved => OpError::WrongShard.into(),
        Failure::Conflict { txn, coordinator, .. } => OpError::Locked { txn, coordinator }.into(),
        Failure::NotDone => KeyspaceError::NoLeader,
        Failure::TimedOut | Failure::Unknown | Failure::Lost { .. } => KeyspaceError::Timeout,
        Failure::Mismatch(error) => mismatched(&error),
    }
}

fn mismatched(error: &Mismatch) -> KeyspaceError {
    tracing::error!(%error, "a request over several shards makes no sense");
    KeyspaceError::Timeout
}

/// Too wide a request.
pub(crate) fn unroutable(error: &RouteError) -> KeyspaceError {
    match *error {
        RouteError::TooManyShards { shards, max } => KeyspaceError::TooManyShards { shards, max },
        RouteError::NotRouted => unreachable!("invariant: clients have no commands about shards"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_store::ops::{Delete, KeyRange, Put};

    #[test]
    fn etcd_22139_a_put_inside_nested_transactions_needs_space() {
        let key = Bytes::from_static(b"k");
        let put = Op::Put(Put {
            key: key.clone(),
            value: Some(Bytes::new()),
            lease: None,
            prev_kv: false,
        });
        let delete = Op::Delete(Delete {
            keys: KeyRange::Single(key),
            prev_kv: false,
        });
        for (op, expected) in [(put, true), (delete, false)] {
            let mut txn = Txn {
                success: vec![op],
                ..Txn::default()
            };
            for level in 0..3 {
                assert_eq!(grows(&Command::Txn(txn.clone())), expected, "{level}");
                txn = Txn {
                    failure: vec![Op::Txn(txn)],
                    ..Txn::default()
                };
            }
        }
    }
}
