//! A running node, and the order in which it shuts down.

mod allocator_purge;
mod cluster_level;
mod dismissal;
mod erasure;
mod error;
mod outdated_peer;
pub(crate) mod outdated_peer_url;
mod ports;
mod repair;
mod shutdown_delay;
mod start;
mod start_options;
mod upkeep;
mod volume_shares;

pub use dismissal::MemberDismissal;
pub use error::NodeError;
pub use repair::RepairError;
pub(crate) use start_options::StartOptions;

use crate::client::port::ClientPort;
use crate::clock::Clock;
use crate::formation::{Formation, FormationError};
use crate::integrity::IntegrityService;
use crate::peer_service::PeerService;
use crate::platform::RequestLayer;
use crate::replica::ReplicaThreads;
use crate::runtime::{Tasks, Workers};
use crate::service::local_member::LocalMember;
use crate::telemetry::Telemetry;
use crate::transport::Transport;
use althing_raft::ids::GroupId;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// How often to look whether the node is ready: a supervisor waits for it.
const READY_INTERVAL: Duration = Duration::from_millis(50);

/// A running node.
pub struct Node {
    clock: Clock,
    /// For a node that was started with the members of a new cluster.
    formation: Option<Formation>,
    pub(crate) member: Arc<LocalMember>,
    pub(crate) layer: Arc<RequestLayer>,
    transport: Arc<Transport>,
    /// Kept for as long as calls are answered.
    _peer_service: Arc<PeerService>,
    integrity: Arc<IntegrityService>,
    replicas: ReplicaThreads,
    clients: ClientPort,
    tasks: Tasks,
    net: Workers,
}

impl Node {
    /// Forms a cluster with the members of the settings' `initial_cluster`. Ends at once if there is none, or if the volume names a cluster.
    ///
    /// # Errors
    /// If the node must not take part in a new cluster, or cannot.
    pub async fn form_cluster(&self) -> Result<(), FormationError> {
        match &self.formation {
            Some(formation) => formation.run().await,
            None => Ok(()),
        }
    }

    /// Ends when the node serves clients, and the list of members says where they reach it.
    pub async fn ready(&self) {
        while !((self.member.health.takes_clients() || self.follows_as_learner()) && self.is_listed()) {
            tokio::time::sleep(READY_INTERVAL).await;
        }
    }

    /// Ends when the meta group has a leader. `all_led` would not do: it holds until the event loop has first reported.
    pub(crate) async fn has_leader(&self) {
        let leader = || self.member.status.soft(GroupId::META)?.leader;
        while leader().is_none() {
            tokio::time::sleep(READY_INTERVAL).await;
        }
    }

    /// A supervisor must not wait for a promotion that a client orders after the start.
    fn follows_as_learner(&self) -> bool {
        self.member.awaits_promotion() && self.member.status.all_led([GroupId::META])
    }

    /// Whether the list of members has what this one says of itself.
    fn is_listed(&self) -> bool {
        let node = &self.member.node;
        self.member
            .info_of(node.me)
            .is_some_and(|listed| listed.corrected(&node.advertised).is_none())
    }

    /// Has the node's metrics exported over OTLP, for as long as the node runs.
    pub fn export_metrics(&self, telemetry: &Telemetry) {
        // The exporter outlives the node.
        let (scraper, maps) = (
            Arc::downgrade(&self.member.scraper),
            Arc::downgrade(&self.layer.shard_maps),
        );
        telemetry.export_metrics(move || {
            let (scraper, map) = (scraper.upgrade(), maps.upgrade().map(|maps| maps.current()));
            async move { scraper?.text(map?).await }
        });
    }

    /// Goes down in order. Takes at most about the sum of the timeouts for the handover and for clients, and the last sync.
    pub async fn shutdown(mut self) {
        tracing::info!("shutting down");
        // Not ready first: clients that watch it go elsewhere, and all others are still served.
        self.member.health.drain();
        self.clients.health.shut_down().await;
        if !self.transport.peers.connected().is_empty() {
            self.clients.thin_out().await;
        }
        // Then leadership, while requests still come in: the new leaders take them, and no client waits for an election.
        self.replicas.hand_over().await;
        self.replicas.decline_leadership();
        // Then no new requests or connections, and the end of those there are.
        self.clients.dismiss().await;
        self.member.replicas.stop();
        self.clients.finish(self.clock).await;
        self.layer.cross_shard.drain().await;
        self.replicas.finish_commands().await;
        // The admin port is among these tasks, so an operator could watch until now.
        self.tasks.abort();
        self.transport.close();
        // The log and the state last: nothing writes into them any more. The worker threads end after the event loop, which runs on one.
        let replicas = self.replicas.stop().await;
        let joined = tokio::task::block_in_place(|| replicas.and(self.net.stop()));
        if joined.is_err() {
            tracing::error!("a thread panicked");
        }
        tracing::info!("stopped");
    }
}

/// Raises the soft limit of file descriptors to the hard one. The soft one is 1,024 nearly everywhere, for the sake of programs that
/// use `select`.
///
/// # Errors
/// If the system refuses; the limit is what it was.
pub fn raise_descriptor_limit() -> io::Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    Ok(setrlimit(Resource::Nofile, raised)?)
}
