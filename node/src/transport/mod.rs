//! Connections between members: Raft messages, RPC and snapshots.

mod demand;
pub mod frame_io;
pub(crate) mod handshake;
mod incoming;
mod incumbents;
pub(crate) mod listener;
mod liveness;
pub(crate) mod peer_search;
pub(crate) mod peer_threads;
mod peers;
pub(crate) mod rpc;
mod send_queue;
mod snapshot;

use crate::net::connect::Connector;
use crate::replica::Replicas;
use crate::replica::handle::ReplicaHandle;
use crate::setup::Setup;
use crate::storage::disk_space::DiskSpace;
use crate::storage::groups::Groups;
use crate::telemetry::metrics::Metrics;
use althing_routing::replicas::group_status::GroupStatus;
use frame_io::WireError;
use handshake::{Handshake, Standing};
use peer_threads::PeerThreads;
use peers::Peers;
use rpc::RpcClient;
use snapshot::{SnapshotReceiver, SnapshotSender};
use std::sync::Arc;
use tokio::runtime::Handle;

/// This node's connections to its peers.
pub(crate) struct Transport {
    /// Raft messages out.
    pub(crate) peers: Arc<Peers>,
    /// Requests that need an answer.
    pub(crate) rpc: Arc<RpcClient>,
    /// Snapshots out.
    pub(crate) snapshots: SnapshotSender,
    snapshot_receiver: Arc<SnapshotReceiver>,
    handshake: Arc<Handshake>,
    replicas: Arc<ReplicaHandle>,
    status: Arc<GroupStatus>,
    stores: Arc<Groups>,
    metrics: Arc<Metrics>,
    threads: Arc<PeerThreads>,
}

impl Transport {
    /// Without connections. `connector` opens them. Snapshots wait for the disk, so tasks of the runtime that calls
    /// this send them.
    #[must_use]
    pub(crate) fn new(
        setup: &Setup,
        replicas: &Replicas,
        disk_space: DiskSpace,
        connector: Connector,
        threads: PeerThreads,
    ) -> Arc<Self> {
        let threads = Arc::new(threads);
        let (clock, metrics) = (setup.clock, Arc::clone(&setup.metrics));
        let handshake = Arc::new(Handshake::new(
            Arc::clone(&setup.node),
            Arc::clone(&replicas.membership),
            connector,
            setup.config.election_timeout,
            clock,
        ));
        let peers = Arc::new(Peers::new(
            Arc::clone(&handshake),
            Arc::clone(&replicas.handle),
            Arc::clone(&metrics),
            Arc::clone(&replicas.tenants),
            clock,
            threads.first().clone(),
        ));
        let rpc = RpcClient::new(
            Arc::clone(&handshake),
            Arc::clone(&peers),
            Arc::clone(&metrics),
            clock,
            Arc::clone(&threads),
        );
        let snapshots = SnapshotSender::new(
            Arc::clone(&handshake),
            Arc::clone(&peers),
            Arc::clone(&replicas.handle),
            Arc::clone(&replicas.stores),
            clock,
            Handle::current(),
        );
        let snapshot_receiver = SnapshotReceiver {
            replicas: Arc::clone(&replicas.handle),
            stores: Arc::clone(&replicas.stores),
            imports: Arc::clone(&replicas.imports),
            memory: Arc::clone(replicas.tenants.memory()),
            memory_limit: Arc::clone(&setup.memory_limit),
            disk_space,
        };
        Arc::new(Self {
            peers,
            rpc: Arc::new(rpc),
            snapshots,
            snapshot_receiver: Arc::new(snapshot_receiver),
            handshake,
            replicas: Arc::clone(&replicas.handle),
            status: Arc::clone(&replicas.status),
            stores: Arc::clone(&replicas.stores),
            metrics,
            threads,
        })
    }

    /// Says which member lives at an address, and in which cluster it is.
    ///
    /// # Errors
    /// If none answers, or one of another version.
    pub(crate) async fn standing_at(&self, address: &str) -> Result<Standing, WireError> {
        self.handshake.standing_at(address).await
    }

    /// The address of another process with this member's id, if a peer had that one first.
    pub(crate) fn original(&self) -> Option<&String> {
        self.handshake.original.get()
    }

    /// Ends all connections. Calls under way fail, and so does every later one.
    pub(crate) fn close(&self) {
        self.rpc.close();
        self.peers.close();
    }
}
