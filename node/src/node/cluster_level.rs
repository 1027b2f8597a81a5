//! Keeps earlier releases off this member's connections and its volume, once the cluster's level has passed them.

use crate::join::Joiner;
use crate::node_info::NodeInfo;
use crate::platform::ShardMapCache;
use althing_shard::map::FeatureLevel;
use althing_store::SledStore;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Ends when the volume has recorded the level.
pub(super) async fn follow(
    shard_maps: Arc<ShardMapCache>,
    node: Arc<NodeInfo>,
    joiner: Arc<Joiner>,
    engine: SledStore,
) {
    while shard_maps.current().tenants.level() < FeatureLevel::CLOSED {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    node.require_current_protocol();
    // The volume may be full. Until it has room, the peers' handshakes keep an earlier release out.
    while let Err(error) = joiner.raise_format().await {
        tracing::debug!(%error, "the identity keeps its format for now");
        tokio::time::sleep(20 * POLL_INTERVAL).await;
    }
    while let Err(error) = tokio::task::block_in_place(|| engine.raise_format()) {
        tracing::debug!(%error, "the state store keeps its format for now");
        tokio::time::sleep(20 * POLL_INTERVAL).await;
    }
}
