//! An evicted pod gets its signal while Services still lead to it. A client that dials a vanished address waits for 20 seconds.

use super::Node;
use crate::client::endpoints::withdrawal_time;
use althing_admin::withdrawal::WithdrawalPhase;
use std::time::Duration;
use tokio::time::Instant;

impl Node {
    /// Serves on for as long as Kubernetes takes to drop this member from the Services of its keyspaces, and `max` at most.
    pub async fn outlast_services(&self, max: Duration) {
        let delay = withdrawal_time(&self.layer.shard_maps.current(), self.member.node.me).min(max);
        // An operator has clients sent away only when the Services have followed.
        let is_dropped = self.member.client_slots.withdrawal.phase(Instant::now()) >= WithdrawalPhase::Dismissing;
        if !delay.is_zero() && !is_dropped {
            tracing::info!(?delay, "serving until the Services have dropped this member");
            tokio::time::sleep(delay).await;
        }
    }
}
