//! What a member tells its peers of its clients' connections.

use super::local_member::LocalMember;
use crate::health::Standing;
use althing_admin::withdrawal::WithdrawalPhase;
use althing_raft::ids::MemberId;
use althing_routing::shard_map::ShardMap;
use althing_shard::map::KeyspaceId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tokio::time::Instant;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ConnectionReport {
    /// Slots.
    pub(crate) free: usize,
    /// Connections of the keyspace that has most.
    pub(crate) largest: usize,
    /// See [`althing_api::OpenConnections`]. It has the keyspaces for which the member takes further clients.
    pub(crate) movable: BTreeMap<u32, usize>,
}

/// The members that each keyspace's Service leads to, once for each shard.
pub(crate) fn holders(shard_map: &ShardMap) -> impl Iterator<Item = (KeyspaceId, MemberId)> {
    let shards = shard_map.state.shards.values().filter(|shard| !shard.sequencer);
    shards.flat_map(|shard| shard.replicas.iter().map(|holder| (shard.keyspace, *holder)))
}

impl ConnectionReport {
    pub(crate) fn of(member: &LocalMember, shard_map: &ShardMap) -> Self {
        let (health, counts) = (&member.health, member.client_slots.open.movable());
        let is_in_service = member.client_slots.withdrawal.phase(Instant::now()) == WithdrawalPhase::InService;
        let is_ready = health.standing() == Standing::Ready && !health.is_draining() && is_in_service;
        let served =
            holders(shard_map).filter(|(id, holder)| is_ready && *holder == member.node.me && health.serves(*id));
        Self {
            free: member.client_slots.free(),
            largest: member.client_slots.open.most_of_one_keyspace(),
            movable: served
                .map(|(id, _)| (id.0, counts.get(&id.0).copied().unwrap_or_default()))
                .collect(),
        }
    }
}
