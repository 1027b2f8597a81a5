//! Lets a keyspace's first shard stand in for the meta group, to confirm who may use the keyspace: see [`crate::keyspace::access_floor`].

use super::KeyspaceRouter;
use crate::health::lacks_meta_group;
use crate::keyspace::access_floor::{self, AccessFloor, FloorRequest};
use crate::platform::Platform;
use crate::queue::within;
use crate::rpc::retry::RetryState;
use althing_raft::ids::GroupId;
use althing_store::KeyspaceError;
use std::time::Duration;

/// How long the meta group has for a confirmation before the shard is asked too, and the pause between two such attempts.
const META_PATIENCE: Duration = Duration::from_millis(300);
/// How long a request that needs no quorum waits for a replica of the first shard.
const REPLICA_PATIENCE: Duration = Duration::from_millis(500);

impl<P: Platform> KeyspaceRouter<P> {
    /// Commits in the keyspace's first shard that members with an older shard map must not serve it.
    ///
    /// # Errors
    /// If that shard has no quorum in time.
    pub async fn require_map_version(&self, map_version: u64) -> Result<(), KeyspaceError> {
        let floor = AccessFloor {
            map_version,
            users_revision: 0,
        };
        self.raise_floor(floor, &mut self.retry_state()).await
    }

    pub(super) async fn raise_floor(&self, floor: AccessFloor, retry: &mut RetryState) -> Result<(), KeyspaceError> {
        loop {
            let has_change = self.has_reached(floor);
            let map = self.shard_maps.latest().map_err(|_| KeyspaceError::NoLeader)?;
            // A member that sees the keyspace serve has this change too.
            let first = map.table(self.id).map(|table| table.shards()[0].clone());
            drop(map);
            let raised = match first {
                Some(first) => {
                    access_floor::query(&self.platform, &self.shard_client, &first, FloorRequest::Raise(floor)).await
                }
                None => has_change.then_some(floor).ok_or(KeyspaceError::NoLeader),
            };
            match raised {
                Ok(_) => return Ok(()),
                // The change is made, so the client must not hear that nothing has happened.
                Err(failure) => self.again(failure, retry).await.map_err(|_| KeyspaceError::Timeout)?,
            }
        }
    }

    fn has_reached(&self, floor: AccessFloor) -> bool {
        self.local.store(GroupId::META).is_ok_and(|meta| {
            meta.current_revision().0 >= floor.users_revision
                && self.shard_maps.current().state.version >= floor.map_version
        })
    }

    /// Whether this member is cut off from the meta group, and its replica of the first shard shows that it has missed a change.
    pub(super) fn is_below_floor(&self) -> bool {
        let store = || self.platform.store(self.table().ok()?.shards()[0].group);
        lacks_meta_group(&self.platform)
            && store().is_some_and(|store| !self.has_reached(AccessFloor::of_shard::<P>(&store)))
    }

    /// Whether some replica of the first shard responds, and has applied a change that this member has missed.
    pub(super) async fn is_below_applied_floor(&self) -> bool {
        let Ok(table) = self.table() else { return false };
        let first = &table.shards()[0];
        let query = access_floor::query(&self.platform, &self.shard_client, first, FloorRequest::Applied);
        let floor = within(Box::pin(query), self.platform.sleep(REPLICA_PATIENCE)).await;
        floor.is_some_and(|floor| floor.is_ok_and(|floor| !self.has_reached(floor)))
    }

    /// Ends once the first shard has confirmed that this member has every change that was acknowledged before.
    pub(super) async fn confirm_by_shard(&self) {
        if !lacks_meta_group(&self.platform) {
            self.platform.sleep(META_PATIENCE).await;
        }
        loop {
            let table = self.shard_maps.current().table(self.id).cloned();
            if let Some(table) = table
                && let Ok(floor) = access_floor::query(
                    &self.platform,
                    &self.shard_client,
                    &table.shards()[0],
                    FloorRequest::Present,
                )
                .await
                && self.has_reached(floor)
            {
                return;
            }
            self.platform.sleep(META_PATIENCE).await;
        }
    }
}
