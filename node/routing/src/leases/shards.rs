//! What concerns all shards that have a lease.

use crate::keyspace::unroutable;
use crate::leases::lessors::{Lessors, patient};
use crate::leases::message::{LeaseRequest, LeaseResponse};
use crate::platform::Platform;
use crate::replicas::local::failed;
use crate::rpc::message::{ShardRequest, ShardResponse};
use crate::rpc::retry::RetryState;
use althing_raft::ids::{GroupId, Now};
use althing_raft::roster::Footprint;
use althing_shard::map::{Route, RouteTable};
use althing_shard::route::{Plan, Request, plan, revocation, shards_with_lease};
use althing_store::ops::{Command, LeaseId, LessorId, OpError, Span};
use althing_store::{CommandResult, KeyspaceError};
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;

/// Longest time that a shard may take to list its keys of a lease.
const KEYS_TIMEOUT: Duration = Duration::from_secs(2);

impl<P: Platform> Lessors<P> {
    fn table(&self, home: GroupId) -> Result<Arc<RouteTable>, KeyspaceError> {
        let shard_map = self.shard_maps.current();
        let keyspace = shard_map.state.shards.get(&home).map(|shard| shard.keyspace);
        let table = keyspace.and_then(|keyspace| shard_map.table(keyspace));
        table.cloned().ok_or(KeyspaceError::NoLeader)
    }

    /// The spans of other shards that may have a lease.
    fn spans(&self, home: GroupId, lease: LeaseId) -> Result<Vec<Span>, KeyspaceError> {
        let known = self.local.store(home)?.lease(lease);
        Ok(known.map(|known| known.spans).unwrap_or_default())
    }

    /// Revokes a lease: it is gone with its keys on all shards, at one revision. `lessor` is set if it has expired.
    ///
    /// # Errors
    /// `LeaseNotFound` if there is no such lease; otherwise as of any command.
    pub(super) async fn revoke(
        &self,
        home: GroupId,
        lease: LeaseId,
        lessor: Option<LessorId>,
        end: Now,
    ) -> Result<CommandResult, KeyspaceError> {
        let mut retry = RetryState::until(end);
        loop {
            // Another member may learn late which shards have the lease.
            let term = self.local.led_term(home)?;
            if lessor.is_some_and(|lessor| lessor != LessorId(term.0)) {
                // Another lessor takes over, although at this member.
                return Err(KeyspaceError::NotLeader);
            }
            let failure = match self.try_revoke(home, lease, lessor, &retry).await {
                Ok(done) => return Ok(done),
                // Another shard got the lease meanwhile; or another lessor has taken over, as this member hears soon.
                Err(KeyspaceError::Op(OpError::Stale)) => OpError::WrongShard.into(),
                Err(failure) if lessor.is_some() => patient(failure),
                Err(failure) => failure,
            };
            retry.after(failure, &self.shard_maps).await?;
        }
    }

    async fn try_revoke(
        &self,
        home: GroupId,
        lease: LeaseId,
        lessor: Option<LessorId>,
        retry: &RetryState,
    ) -> Result<CommandResult, KeyspaceError> {
        let (table, spans) = (self.table(home)?, self.spans(home, lease)?);
        let txn = revocation(&table, lease, spans, lessor).ok_or(OpError::WrongShard)?;
        let command = Command::Txn(txn.clone());
        let plan = plan(&table, Request::Command(&command)).map_err(|error| unroutable(&error))?;
        match plan {
            Plan::One(_) => self.run_at(home, txn, retry).await,
            Plan::TwoPhase(parts) => {
                let done = self.cross_shard.write(table, parts, retry.order(), retry.end()).await;
                let (revision, result) = done?;
                let result = Ok(result);
                Ok(CommandResult { revision, result })
            }
            Plan::Snapshot(_) | Plan::Everywhere(_) => unreachable!("invariant: a revocation is a transaction"),
        }
    }

    /// The keys of a group that have a lease.
    ///
    /// # Errors
    /// `WrongShard` if the group does not own just this span.
    pub(super) async fn keys(&self, group: GroupId, lease: LeaseId, span: &Span) -> Result<Vec<Bytes>, KeyspaceError> {
        self.platform.catch_up(group, Footprint::All).await.map_err(failed)?;
        let store = self.local.store(group)?;
        let memory = self.local.reserve(group, store.lease_keys_bytes(lease)).await?;
        let mut keys = store.settled_lease_keys(lease).ok_or(OpError::WrongShard)?;
        // They stay together.
        memory.attach(keys.last_mut());
        // Afterwards, because a split may come in between.
        if store.shard_range().span != *span {
            return Err(OpError::WrongShard.into());
        }
        Ok(keys)
    }

    /// The keys of all shards that have a lease.
    pub(super) async fn all_keys(&self, home: GroupId, lease: LeaseId) -> Result<Vec<Bytes>, KeyspaceError> {
        let mut retry = RetryState::until(self.platform.deadline());
        loop {
            match self.try_all_keys(home, lease).await {
                Err(refused @ KeyspaceError::Op(_)) => retry.after(refused, &self.shard_maps).await?,
                answer => return answer,
            }
        }
    }

    async fn try_all_keys(&self, home: GroupId, lease: LeaseId) -> Result<Vec<Bytes>, KeyspaceError> {
        let (table, spans) = (self.table(home)?, self.spans(home, lease)?);
        let shards: Vec<Route> = shards_with_lease(&table, &spans).cloned().collect();
        let mut keys = Vec::new();
        for shard in shards {
            let found = if shard.group == home {
                self.keys(home, lease, &shard.span).await?
            } else {
                self.keys_elsewhere(&shard, lease).await?
            };
            keys.extend(found);
        }
        Ok(keys)
    }

    async fn keys_elsewhere(&self, shard: &Route, lease: LeaseId) -> Result<Vec<Bytes>, KeyspaceError> {
        let span = shard.span.clone();
        let ask = ShardRequest::Lease {
            group: shard.group,
            request: LeaseRequest::Keys { lease, span },
        };
        let asked = self.shard_client.ask(shard.group, &shard.replicas, &ask, KEYS_TIMEOUT);
        match asked.await? {
            ShardResponse::Lease(LeaseResponse::Keys(found)) => Ok(found),
            ShardResponse::Answer(CommandResult { result: Err(error), .. }) => Err(error.into()),
            ShardResponse::Answer(_)
            | ShardResponse::Failure(_)
            | ShardResponse::Stamp(_)
            | ShardResponse::Control(_)
            | ShardResponse::Newest(..)
            | ShardResponse::Lease(_)
            | ShardResponse::Watch(_)
            | ShardResponse::Batch(_)
            | ShardResponse::Hash(_) => Err(KeyspaceError::NoLeader),
        }
    }
}
