//! An evicted pod gets its signal while Services still lead to it. A client that dials a vanished address waits for 20 seconds.

use super::Node;
use crate::client::endpoints::withdrawal_time;
use std::time::Duration;

impl Node {
    /// Serves on for as long as Kubernetes takes to drop this member from the Services of its keyspaces, and `max` at most.
    pub async fn outlast_services(&self, max: Duration) {
        let delay = withdrawal_time(&self.layer.shard_maps.current(), self.member.node.me).min(max);
        if !delay.is_zero() {
            tracing::info!(?delay, "serving until the Services have dropped this member");
            tokio::time::sleep(delay).await;
        }
    }
}
