//! Gives the default keyspace the quota that this node was started with, as etcd's members have it: by a setting, not by a request.
//! Also compares the quotas of all keyspaces with the volume.

use crate::platform::{Scheduler, ShardMapCache};
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::io::Role;
use althing_routing::replicas::group_status::GroupStatus;
use althing_shard::map::{KeyspaceId, KeyspaceRecord};
use althing_shard::meta::{KeyspaceSpec, MetaChange, MetaState};
use std::collections::BTreeMap;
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
            .keyspace(KeyspaceId::DEFAULT_NAME)
            .is_some_and(|(_, record)| record.quota_bytes.is_some());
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
    let (_, record) = state.keyspace(KeyspaceId::DEFAULT_NAME)?;
    let spec = KeyspaceSpec {
        quota_bytes: Some(quota_bytes),
        ..spec_of(record)
    };
    let change = state.put_keyspace(&record.name, &spec).ok()?;
    (!change.is_empty()).then_some(change)
}

/// A warning if the keyspaces of a member would fill its volume before their quotas. Shards count as equally large.
pub(crate) fn overcommitment(state: &MetaState, member: MemberId, volume_bytes: u64) -> Option<String> {
    let mut shards = BTreeMap::<KeyspaceId, (u64, u64)>::new();
    for shard in state.shards.values().filter(|shard| !shard.sequencer) {
        let (here, all) = shards.entry(shard.keyspace).or_default();
        (*here, *all) = (*here + u64::from(shard.replicas.contains(&member)), *all + 1);
    }
    let parts = shards
        .iter()
        .filter_map(|(id, (here, all))| Some(state.keyspaces.get(id)?.quota_bytes? / all * here));
    let promised = parts.fold(0, u64::saturating_add);
    (state.keyspaces.len() > 1 && volume_bytes > 0 && promised > volume_bytes).then(|| {
        format!(
            "its keyspaces may hold {} MiB, and the volume has {} MiB, so one may be refused within its quota",
            promised >> 20,
            volume_bytes >> 20
        )
    })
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
        access: None,
        retention_seconds: record.retained.as_ref().map(|past| past.seconds),
        history: record.history.declared,
        inherited_history: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_shard::map::{MemberRecord, ShardRecord};

    #[test]
    fn quotas_count_for_a_member_by_the_shards_that_it_holds() {
        const MIB: u64 = 1 << 20;
        let mut state = MetaState::default();
        state.apply(
            &state
                .initial_map(&BTreeMap::from([(MemberId(1), MemberRecord::default())]))
                .unwrap(),
        );
        state.apply(&change(&state, 60 * MIB).unwrap());
        assert_eq!(
            overcommitment(&state, MemberId(1), MIB),
            None,
            "one keyspace has no neighbour to starve"
        );
        let spec = KeyspaceSpec {
            shards: 2,
            quota_bytes: Some(100 * MIB),
            ..KeyspaceSpec::default()
        };
        state.apply(&state.put_keyspace("blue", &spec).unwrap());
        for member in [1, 2] {
            let shard = ShardRecord {
                keyspace: KeyspaceId(2),
                replicas: vec![MemberId(member)],
                ..state.shards[&GroupId::FIRST_SHARD].clone()
            };
            state.shards.insert(GroupId(1 + member), shard);
        }
        let warning = overcommitment(&state, MemberId(1), 109 * MIB).unwrap();
        assert!(
            warning.contains("may hold 110 MiB, and the volume has 109 MiB"),
            "{warning}"
        );
        assert_eq!(overcommitment(&state, MemberId(1), 110 * MIB), None);
        assert_eq!(overcommitment(&state, MemberId(2), 50 * MIB), None);
    }

    #[test]
    fn the_quota_changes_once_and_nothing_else_does() {
        let mut state = MetaState::default();
        assert_eq!(change(&state, 7), None);
        let members = BTreeMap::from([(MemberId(1), MemberRecord::default())]);
        state.apply(&state.initial_map(&members).unwrap());
        let before = state.keyspaces[&KeyspaceId::FIRST].clone();
        state.apply(&change(&state, 7).unwrap());
        let mut after = state.keyspaces[&KeyspaceId::FIRST].clone();
        assert_eq!(after.quota_bytes.take(), Some(7));
        assert_eq!(after, before);
        assert_eq!(change(&state, 7), None);
    }
}
