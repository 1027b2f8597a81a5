//! Gives the default keyspace the quota that this node was started with, as etcd's members have it: by a setting, not by a request.

use crate::platform::{Scheduler, ShardMapCache};
use althing_raft::ids::GroupId;
use althing_raft::io::Role;
use althing_routing::group_status::GroupStatus;
use althing_shard::map::{KeyspaceId, KeyspaceRecord};
use althing_shard::meta::{KeyspaceSpec, MetaChange, MetaState};
use std::sync::Arc;
use std::time::Duration;

/// Between two looks at the quota: it changes with the settings of the leader.
const INTERVAL: Duration = Duration::from_secs(1);
/// The same while there is none: a new cluster takes any amount until then.
const FIRST_INTERVAL: Duration = Duration::from_millis(50);

/// Keeps the quota as it should be, while this node leads the meta group, until the task is aborted.
pub(crate) async fn keep(
    quota_bytes: u64,
    scheduler: Arc<Scheduler>,
    shard_maps: Arc<ShardMapCache>,
    status: Arc<GroupStatus>,
) {
    loop {
        let has_quota = shard_maps
            .current()
            .state
            .keyspaces
            .get(&KeyspaceId::DEFAULT)
            .is_some_and(|record| record.quota_bytes.is_some());
        tokio::time::sleep(if has_quota { INTERVAL } else { FIRST_INTERVAL }).await;
        let leads = status.soft(GroupId::META).is_some_and(|soft| soft.role == Role::Leader);
        let shard_map = shard_maps.current();
        let Some(change) = change(&shard_map.state, quota_bytes).filter(|_| leads) else {
            continue;
        };
        match scheduler.change(change, shard_map.state.version).await {
            Ok(()) => tracing::info!(quota_bytes, "the default keyspace has this quota now"),
            Err(error) => tracing::debug!(%error, "the default keyspace has another quota still"),
        }
    }
}

/// What gives the default keyspace this quota; `None` if it has it, or there is no map yet.
fn change(state: &MetaState, quota_bytes: u64) -> Option<MetaChange> {
    let record = state.keyspaces.get(&KeyspaceId::DEFAULT)?;
    let spec = KeyspaceSpec {
        quota_bytes: Some(quota_bytes),
        ..spec_of(record)
    };
    let change = state.put_keyspace(&record.name, &spec).ok()?;
    (!change.is_empty()).then_some(change)
}

/// The spec that leaves a keyspace as it is.
pub(crate) fn spec_of(record: &KeyspaceRecord) -> KeyspaceSpec {
    KeyspaceSpec {
        shards: record.declared_shards().min,
        max_shards: record.shard_bounds.map(|bounds| bounds.max),
        replicas: record.replicas,
        partitioning: Some(record.partitioning),
        split_keys: record.split_keys.clone(),
        port: record.port,
        quota_bytes: record.quota_bytes,
        reads: record.reads.clone(),
        limits: record.limits,
        loading: false,
        client_authorities: record.client_authorities.clone(),
        retention_seconds: record.retained.as_ref().map(|past| past.seconds),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::ids::MemberId;
    use althing_shard::map::MemberRecord;
    use std::collections::BTreeMap;

    #[test]
    fn the_quota_changes_once_and_nothing_else_does() {
        let mut state = MetaState::default();
        assert_eq!(change(&state, 7), None);
        let members = BTreeMap::from([(MemberId(1), MemberRecord::default())]);
        state.apply(&state.initial_map(&members).unwrap());
        let before = state.keyspaces[&KeyspaceId::DEFAULT].clone();
        state.apply(&change(&state, 7).unwrap());
        let mut after = state.keyspaces[&KeyspaceId::DEFAULT].clone();
        assert_eq!(after.quota_bytes.take(), Some(7));
        assert_eq!(after, before);
        assert_eq!(change(&state, 7), None);
    }
}
