//! Sends connections back to a member that has returned, and finds out whether this member's would fit the others.
//!
//! A member cannot tell a client where to go. It closes a connection in order, and the Service chooses among all its endpoints.

mod plan;

use crate::diagnostics::descriptions::Question;
use crate::health::Standing;
use crate::platform::RequestLayer;
use crate::service::connection_report::{ConnectionReport, holders};
use crate::service::local_member::LocalMember;
use althing_raft::ids::MemberId;
use althing_routing::platform::Replicas as _;
use futures::future::join_all;
use plan::{BalancePlanner, GAP_MIN, is_overcommitted};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const ROUND: Duration = Duration::from_secs(4);
/// For the clients of a round to connect again, before they are counted.
const SETTLING_TIME: Duration = Duration::from_secs(1);
/// Peers that are asked in a round.
const PEERS_MAX: usize = 16;

/// Runs until the task is aborted.
pub(crate) async fn run(member: Arc<LocalMember>, layer: Arc<RequestLayer>) {
    let (slots, mut planner) = (&member.client_slots, BalancePlanner::default());
    loop {
        tokio::time::sleep(SETTLING_TIME).await;
        let own = slots.open.movable();
        let peers = if slots.taken() > GAP_MIN {
            peers(&member, &layer, &own)
        } else {
            Vec::new()
        };
        let ask = |peer: &MemberId| Question::Connections.ask::<ConnectionReport>(&layer.platform, *peer);
        let responses = peers.iter().zip(join_all(peers.iter().map(ask)).await);
        let reports: BTreeMap<MemberId, ConnectionReport> = responses
            .filter_map(|(peer, report)| Some((*peer, report.ok()?)))
            .collect();
        // A peer that restarts changes nothing.
        if reports.len() == peers.len() {
            let largest = (!layer.platform.tenants().shares().are_one()).then(|| slots.open.most_of_one_keyspace());
            let was = slots.is_overcommitted.load(Ordering::Relaxed);
            slots.is_overcommitted.store(
                is_overcommitted(slots.taken(), largest, &reports, was),
                Ordering::Relaxed,
            );
        }
        // Otherwise the Services change, or clients are sent away in any case.
        let moves = if member.health.standing() == Standing::Ready {
            planner.round(&own, &reports)
        } else {
            Vec::new()
        };
        if moves.is_empty() {
            tokio::time::sleep(ROUND).await;
            continue;
        }
        tracing::info!(
            connections = moves.len(),
            "asking clients to reconnect, because another member has fewer"
        );
        let mut pace = tokio::time::interval(ROUND.div_f64(moves.len() as f64));
        pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        for keyspace in moves {
            pace.tick().await;
            slots.open.dismiss_movable(keyspace);
        }
        pace.tick().await;
    }
}

/// The other holders of the keyspaces that have clients here; of many, those with most of them.
fn peers(member: &LocalMember, layer: &RequestLayer, own: &BTreeMap<u32, usize>) -> Vec<MemberId> {
    let mut shared: BTreeMap<MemberId, usize> = BTreeMap::new();
    for (keyspace, holder) in holders(&layer.shard_maps.current()) {
        if let Some(count) = own.get(&keyspace.0).filter(|_| holder != member.node.me) {
            *shared.entry(holder).or_default() += count;
        }
    }
    let mut peers: Vec<MemberId> = shared.keys().copied().collect();
    peers.sort_by_key(|peer| Reverse(shared[peer]));
    peers.truncate(PEERS_MAX);
    peers
}
