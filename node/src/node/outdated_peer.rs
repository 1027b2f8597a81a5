//! Finds a peer whose release is too early to run beside this one.
//!
//! Only its own report counts. The levels in the shard map stay low in a cluster whose members were all stopped for their upgrade.

use super::Node;
use althing_routing::rpc::replica_command::{ReplicaCommand, ReplicaReport, send_command};
use althing_shard::map::FeatureLevel;
use futures::future::join_all;
use std::collections::BTreeMap;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Between two questions to the same peer. A report has all its groups.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

impl Node {
    /// Ends with that peer's name. Once the cluster has a level, the handshake keeps such peers out.
    pub(super) async fn outdated_peer(&self) -> String {
        loop {
            let map = self.layer.shard_maps.current();
            if map.tenants.level() >= FeatureLevel::OLDEST_PEER {
                drop(map);
                return std::future::pending().await;
            }
            let doubtful = map.state.members.iter().filter_map(|(id, record)| {
                (*id != self.member.node.me && record.features < FeatureLevel::OLDEST_PEER).then_some(*id)
            });
            let doubtful = Vec::from_iter(doubtful);
            drop(map);
            let command = ReplicaCommand::Observe { known: BTreeMap::new() };
            let ask = |peer: &_| send_command(&self.layer.platform, *peer, &command, ASK_INTERVAL);
            let mut pause = POLL_INTERVAL;
            for report in join_all(doubtful.iter().map(ask)).await {
                match report {
                    Ok(ReplicaReport::View(view)) if view.features < FeatureLevel::OLDEST_PEER => return view.name,
                    Ok(_) | Err(_) => pause = ASK_INTERVAL,
                }
            }
            tokio::time::sleep(pause).await;
        }
    }
}
