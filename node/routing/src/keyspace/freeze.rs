//! Freezes a keyspace, which stops its writes, or closes it, which stops reads too. The shards' own logs decide, so it does not matter which shard map a
//! member has, or which commands are under way.

use super::KeyspaceRouter;
use super::load::{SHARDS_AT_ONCE, repeatable};
use crate::platform::Platform;
use crate::queue::within;
use althing_raft::ids::GroupId;
use althing_shard::map::{Route, RouteTable};
use althing_shard::meta::keyspace_key;
use althing_store::ops::{
    Command, Compare, CompareOp, CompareTarget, KeyRange, OpError, Range, Revision, ShardCommand,
};
use althing_store::{CLOSE_FROZEN_BIT, FREEZE_BIT, KeyspaceError};
use futures::future::join_all;
use std::time::Duration;

impl<P: Platform> KeyspaceRouter<P> {
    /// Seals all shards with the operation that the shard map has for this ([`althing_shard::map::KeyspaceRecord::frozen`]), which
    /// freezes or closes them. Returns their newest revision: a frozen shard is open for a moment before it closes, and may take a write then.
    ///
    /// # Errors
    /// As of any command, after all tries. Some shards may be sealed then; the call can be repeated.
    pub async fn seal(&self, table: &RouteTable, operation: u64) -> Result<Revision, KeyspaceError> {
        self.seal_routes(table.shards(), operation).await
    }

    /// Closes the shards that an operation has frozen. They take no write in between. Returns their newest revision.
    ///
    /// # Errors
    /// If one does not respond, or lacks that freeze. The call can be repeated.
    pub async fn close_frozen(&self, table: &RouteTable, operation: u64) -> Result<Revision, KeyspaceError> {
        let close = Command::Shard(ShardCommand::Seal {
            operation: operation | CLOSE_FROZEN_BIT,
        });
        self.tell_each(table.shards(), close).await
    }

    async fn seal_routes(&self, routes: &[Route], operation: u64) -> Result<Revision, KeyspaceError> {
        let mut retry = self.retry_state();
        let tell = |command: ShardCommand| self.tell_each(routes, Command::Shard(command));
        loop {
            // A shard refuses both once it has the seal. It cannot be sealed while it has cross-shard transactions.
            if operation & FREEZE_BIT == 0 {
                let operation = operation | FREEZE_BIT;
                let _ = tell(ShardCommand::Unseal { operation }).await;
            }
            let _ = tell(ShardCommand::Drain { operation }).await;
            match tell(ShardCommand::Seal { operation }).await {
                Ok(newest) => return Ok(newest),
                Err(failure) => self.again(repeatable(failure), &mut retry).await?,
            }
        }
    }

    /// Seals the shards that respond within a time, each by itself, so that a lost one holds up no other.
    pub async fn seal_reachable(&self, table: &RouteTable, operation: u64, within_time: Duration) {
        let mut sealed = Vec::new();
        for route in table.shards() {
            sealed.push(self.seal_routes(std::slice::from_ref(route), operation));
        }
        within(join_all(sealed), self.platform.sleep(within_time)).await;
    }

    /// Gives all shards a command, whichever refuse it. Returns their newest revision, or the first failure.
    pub(super) async fn tell_each(&self, routes: &[Route], command: Command) -> Result<Revision, KeyspaceError> {
        let (retry, mut outcome) = (self.retry_state(), Ok(Revision(0)));
        for some in routes.chunks(SHARDS_AT_ONCE) {
            let mut told = Vec::new();
            for route in some {
                told.push(self.load_at(route, command.clone(), &retry));
            }
            for answer in join_all(told).await {
                outcome = outcome.and_then(|newest| Ok(answer?.revision.max(newest)));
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
