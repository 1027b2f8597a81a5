//! The hash of a keyspace's history, by which its members are compared.

use super::KeyspaceRouter;
use crate::health::serves;
use crate::platform::Platform;
use crate::rpc::message::{ShardRequest, ShardResponse};
use althing_shard::map::{Route, RouteTable};
use althing_store::ops::{OpError, Revision, RevisionSource};
use althing_store::{HashQuery, HistoryHash, KeyspaceError};
use std::time::Duration;

/// Longest time that another member may take to hash a shard: as long as any call may take.
const HASH_TIMEOUT: Duration = Duration::from_secs(20);
/// How often the shards are hashed again because some had compacted more history than others. A compaction takes far
/// less time than a hash, and the next one comes minutes later.
const PASSES_MAX: usize = 3;

impl<P: Platform> KeyspaceRouter<P> {
    /// Hashes the keyspace's history: of this member's replicas where it has any. The hash is the same at all members,
    /// for the same revisions, unless their states differ.
    ///
    /// # Errors
    /// What to tell the client, after all tries.
    pub async fn hash(&self, query: HashQuery) -> Result<HistoryHash, KeyspaceError> {
        let mut retry = self.retry_state();
        loop {
            let table = self.served(&mut retry).await?;
            match self.hash_over(&table, query).await {
                Ok(hash) => return Ok(hash),
                Err(failure) => self.again(failure, &mut retry).await?,
            }
        }
    }

    async fn hash_over(&self, table: &RouteTable, mut query: HashQuery) -> Result<HistoryHash, KeyspaceError> {
        if table.source == RevisionSource::Sequenced {
            query.upto = Some(self.settle(table, query.upto).await?);
        }
        for _ in 0..PASSES_MAX {
            let (mut whole, mut even) = (None, true);
            for route in table.shards() {
                let hash = self.hash_in(route, query).await?;
                let so_far: HistoryHash = *whole.get_or_insert(HistoryHash { sum: 0, ..hash });
                even &= so_far.from == hash.from;
                whole = Some(HistoryHash {
                    from: so_far.from.max(hash.from),
                    ..so_far.with(hash)
                });
            }
            let whole = whole.ok_or(KeyspaceError::NoLeader)?;
            if even {
                return Ok(whole);
            }
            query.from = whole.from;
        }
        Err(KeyspaceError::Timeout)
    }

    /// Has the leaders of all shards wait until they have everything up to a revision; `None`: the newest one. Returns
    /// the revision.
    async fn settle(&self, table: &RouteTable, upto: Option<Revision>) -> Result<Revision, KeyspaceError> {
        let newest = self.cross_shard.newest.confirmed(table.sequencer.as_ref()).await?;
        let upto = upto.unwrap_or(newest);
        if upto > newest {
            return Err(OpError::FutureRevision.into());
        }
        for route in table.shards() {
            self.watches.resolve(route.group, &route.replicas).await?;
        }
        Ok(upto)
    }

    async fn hash_in(&self, route: &Route, query: HashQuery) -> Result<HistoryHash, KeyspaceError> {
        if serves(&self.platform, route.group) {
            return self.local.hash(route.group, query).await;
        }
        let ask = ShardRequest::Hash {
            group: route.group,
            query,
        };
        let shard_client = &self.shard_client;
        match shard_client
            .ask(route.group, &route.replicas, &ask, HASH_TIMEOUT)
            .await?
        {
            ShardResponse::Hash(hash) => Ok(hash),
            ShardResponse::Answer(answer) => Err(answer.result.err().map_or(KeyspaceError::Timeout, Into::into)),
            ShardResponse::Failure(failure) => Err(failure),
            ShardResponse::Stamp(_)
            | ShardResponse::Control(_)
            | ShardResponse::Newest(..)
            | ShardResponse::Lease(_)
            | ShardResponse::Batch(_)
            | ShardResponse::Watch(_) => Err(KeyspaceError::Timeout),
        }
    }
}
