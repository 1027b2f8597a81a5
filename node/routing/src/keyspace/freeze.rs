//! Stops the writes of a keyspace that can still be read. The shards' own logs decide, so it does not matter which shard map a
//! member has, or which commands are under way.

use super::KeyspaceRouter;
use super::load::{SHARDS_AT_ONCE, repeatable};
use crate::platform::Platform;
use althing_raft::ids::GroupId;
use althing_shard::map::Route;
use althing_shard::meta::keyspace_key;
use althing_store::KeyspaceError;
use althing_store::ops::{Command, Compare, CompareOp, CompareTarget, KeyRange, OpError, Range, ShardCommand};
use futures::future::join_all;

impl<P: Platform> KeyspaceRouter<P> {
    /// Seals all shards with the operation that the shard map has for this ([`althing_shard::map::KeyspaceRecord::frozen`]). Once it
    /// has returned, no further write takes effect.
    ///
    /// # Errors
    /// As of any command, after all tries. Some shards may be sealed then; the call can be repeated.
    pub async fn freeze(&self, operation: u64) -> Result<(), KeyspaceError> {
        let (table, mut retry) = (self.table()?, self.retry_state());
        loop {
            // A shard cannot be sealed while it has cross-shard transactions. It refuses a drain once it is sealed.
            let _ = self.tell_each(table.shards(), &ShardCommand::Drain { operation }).await;
            match self.tell_each(table.shards(), &ShardCommand::Seal { operation }).await {
                Ok(()) => return Ok(()),
                Err(failure) => self.again(repeatable(failure), &mut retry).await?,
            }
        }
    }

    /// Gives all shards a command, whichever refuse it. Returns the first failure.
    async fn tell_each(&self, routes: &[Route], command: &ShardCommand) -> Result<(), KeyspaceError> {
        let (retry, mut outcome) = (self.retry_state(), Ok(()));
        for some in routes.chunks(SHARDS_AT_ONCE) {
            let mut told = Vec::new();
            for route in some {
                told.push(self.load_at(route, Command::Shard(command.clone()), &retry));
            }
            for answer in join_all(told).await {
                outcome = outcome.and(answer.map(drop));
            }
        }
        outcome
    }

    /// A comparison in the meta group that holds until the keyspace is frozen, or changed otherwise.
    ///
    /// # Errors
    /// `Loading` if it is frozen already.
    pub(super) fn while_not_frozen(&self) -> Result<Compare, KeyspaceError> {
        let (meta, keys) = (
            self.local.store(GroupId::META)?,
            KeyRange::Single(keyspace_key(self.id)),
        );
        let (_, row) = self.read_meta(&meta, &Range::of(keys.clone()))?;
        // After the row, so that it is at least as new.
        let shard_map = self.shard_maps.latest().map_err(|_| KeyspaceError::NoLeader)?;
        let record = shard_map.state.keyspaces.get(&self.id);
        if record.is_some_and(|record| record.frozen.is_some()) {
            return Err(OpError::Loading.into());
        }
        Ok(Compare {
            keys,
            op: CompareOp::Equal,
            target: CompareTarget::Mod(row.kvs.first().map_or(0, |row| row.mod_revision.0)),
        })
    }
}
