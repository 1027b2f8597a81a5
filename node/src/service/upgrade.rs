//! Until when ports are as open as in release 0.1.

use althing_routing::shard_map::ShardMap;
use althing_shard::map::FeatureLevel;

/// Whether the cluster may still have members of release 0.1. A member that knows no cluster, or has lost its map, does not assume so.
pub(crate) fn awaits_upgrade(shard_map: &ShardMap) -> bool {
    shard_map.state.version > 0 && shard_map.tenants.level() < FeatureLevel::CLOSED
}
