//! What only a staged load does to its shards. The map keeps clients and lessors away from them until the swap, so they can end
//! their load before it, and be read.

use super::load::{SHARDS_AT_ONCE, map_failure, repeatable};
use super::{KeyspaceRouter, route_of, terms, unroutable};
use crate::platform::Platform;
use crate::request_layer::RequestLayer;
use crate::rpc::retry::RetryState;
use crate::scheduler::Scheduler;
use althing_shard::map::{KeyspaceId, Route};
use althing_shard::route::{Plan, ReadConsistency, Request, plan};
use althing_store::ops::{
    Command, KeyRange, OpError, OpResult, Range, RangeResult, Revision, ShardCommand, ShardResult,
};
use althing_store::{KeyspaceError, LOAD_CHECKPOINT, LOAD_GOES_ON};
use futures::future::try_join_all;

impl<P: Platform> KeyspaceRouter<P> {
    /// A staged keyspace, for its loader.
    #[must_use]
    pub fn for_loader(id: KeyspaceId, layer: &RequestLayer<P>) -> Self {
        Self {
            is_loader: true,
            ..Self::new(id, layer)
        }
    }

    /// Drops the loaded history before a revision. All changes up to it must be loaded.
    ///
    /// # Errors
    /// As of any command, after all tries.
    pub async fn compact_load(&self, revision: Revision) -> Result<(), KeyspaceError> {
        let mut retry = self.retry_state();
        loop {
            let table = self.loading(&mut retry).await?;
            let compaction = Command::Shard(ShardCommand::Loaded {
                revision: LOAD_GOES_ON,
                compacted: revision,
            });
            match self.tell_each(table.shards(), compaction).await {
                Ok(_) => return Ok(()),
                Err(failure) => self.again(repeatable(failure), &mut retry).await?,
            }
        }
    }

    /// Records that all changes up to a revision are loaded, and returns the last such revision that all shards have; 0 only asks.
    ///
    /// # Errors
    /// `NotLoading` if the load has ended; otherwise as of any command, after all tries.
    pub async fn checkpoint_load(&self, through: Revision) -> Result<Revision, KeyspaceError> {
        let mut retry = self.retry_state();
        loop {
            let table = self.loading(&mut retry).await?;
            match self.checkpoint_at(table.shards(), through, &retry).await {
                Ok(common) => return Ok(common),
                Err(failure) => self.again(repeatable(failure), &mut retry).await?,
            }
        }
    }

    async fn checkpoint_at(
        &self,
        routes: &[Route],
        through: Revision,
        retry: &RetryState,
    ) -> Result<Revision, KeyspaceError> {
        let checkpoint = Command::Shard(ShardCommand::Loaded {
            revision: LOAD_CHECKPOINT,
            compacted: through,
        });
        // A shard without any loaded key may not know of the load.
        self.begin_at(routes, retry).await?;
        let mut common = Revision(i64::MAX);
        for some in routes.chunks(SHARDS_AT_ONCE) {
            let mut told = Vec::new();
            for route in some {
                told.push(self.load_at(route, checkpoint.clone(), retry));
            }
            for answer in try_join_all(told).await? {
                let Ok(OpResult::Shard(ShardResult::Checkpoint { through })) = answer.result else {
                    return Err(OpError::NotLoading.into());
                };
                common = common.min(through);
            }
        }
        Ok(common)
    }

    /// About so many bytes of the first keys, as they are loaded so far. The caller loads nothing meanwhile.
    ///
    /// # Errors
    /// As of any read, after all tries.
    pub async fn loaded_page(&self, keys: KeyRange, bytes: u64) -> Result<RangeResult, KeyspaceError> {
        let (mut retry, consistency) = (self.retry_state(), ReadConsistency::Linearizable);
        loop {
            let table = self.loading(&mut retry).await?;
            let range = Range {
                limit: Range::LOADER_LIMIT,
                bytes_max: Some(bytes / table.shards().len() as u64),
                ..Range::of(keys.clone())
            };
            let tried = match plan(&table, Request::Range(&range)).map_err(|error| unroutable(&error))? {
                Plan::One(group) => {
                    self.range_in(route_of(&table, group), terms(&table, consistency), &range, &retry)
                        .await
                }
                Plan::Snapshot(parts) => self.range_of_each(&table, &parts, consistency, &retry).await,
                Plan::TwoPhase(_) | Plan::Everywhere(_) => unreachable!("invariant: what writes is no read"),
            };
            match tried {
                Ok((_, found)) => return Ok(found),
                Err(failure) => self.again(repeatable(failure), &mut retry).await?,
            }
        }
    }

    /// Ends the load at all shards, or takes them to a later revision once it has ended.
    ///
    /// # Errors
    /// As [`KeyspaceRouter::end_load`].
    pub async fn end_staged(
        &self,
        scheduler: &Scheduler<P>,
        revision: Revision,
        compacted: Revision,
    ) -> Result<(), KeyspaceError> {
        let mut retry = self.retry_state();
        loop {
            let map = scheduler.present_map().await.map_err(|error| map_failure(&error))?;
            self.loading(&mut retry).await?;
            let failure = match self.end_shards(scheduler, &map, revision, compacted, &retry).await {
                Ok(Some(_)) => return Ok(()),
                Ok(None) => KeyspaceError::NoLeader,
                Err(failure) => repeatable(failure),
            };
            self.again(failure, &mut retry).await?;
        }
    }
}
