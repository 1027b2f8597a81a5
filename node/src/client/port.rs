//! The client port, from the node's start until its last request has ended.

use crate::client::connections::{self, ARRIVALS_MAX};
use crate::client::endpoints::{EndpointConfig, RECONNECT_DELAY};
use crate::client::servers::DefaultEndpoint;
use crate::client::withdrawal::{BATCH_INTERVAL, batch_size};
use crate::clock::Clock;
use crate::net::accept::Acceptor;
use crate::net::connection_limits::ConnectionSlots;
use crate::replica::Replicas;
use crate::runtime::Workers;
use althing_api::health::HealthSwitch;
use althing_api::{KeyspaceNames, PortGuard, PortService, VirtualHosts};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinHandle};

/// How long requests under way may take when the node goes down.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);
/// How long clients are still served after they were asked to leave: longer than watches wait for their last progress notification.
const DISMISSAL_TIMEOUT: Duration = Duration::from_millis(1_500);

/// So many connections leave a stopping member at once.
const LAST_CONNECTIONS_MAX: usize = 64;

/// The client port. Every worker thread serves a part of its connections.
pub(crate) struct ClientPort {
    /// The health service of the default keyspace.
    pub(crate) health: HealthSwitch,
    /// Their handshakes go on after the ports have closed, until these are aborted.
    accepting: Vec<AbortHandle>,
    client_slots: Arc<ConnectionSlots>,
    /// Tells the port to finish, on each thread.
    drain: watch::Sender<bool>,
    serving: Vec<JoinHandle<()>>,
    /// Keeps the connections open.
    _open: PortGuard,
}

impl ClientPort {
    /// Serves `default` from now on, under every name that no other keyspace has had. The second part of the result is for the other keyspaces,
    /// whose ports are at the address of the first acceptor on the network, with TLS if it has TLS.
    pub(crate) fn start(
        acceptors: Vec<Acceptor>,
        (default, names): (&DefaultEndpoint, Arc<dyn KeyspaceNames>),
        client_slots: Arc<ConnectionSlots>,
        replicas: &Replicas,
        workers: &Workers,
    ) -> (Self, EndpointConfig) {
        let virtual_hosts = VirtualHosts::with_names(default.server.clone(), names);
        let (port_service, open) = PortService::by_name(virtual_hosts.clone());
        let (drain, drained) = watch::channel(false);
        let (worker_queues, serving): (Vec<_>, Vec<_>) = workers
            .handles()
            .map(|(worker, thread)| {
                let (worker_queue, arrivals) = mpsc::channel(ARRIVALS_MAX);
                let (replicas, tenants) = (Arc::clone(&replicas.handle), Arc::clone(&replicas.tenants));
                // Answers come back to the thread that serves the client.
                thread.spawn(async move { replicas.deliver(worker).await });
                let serving = thread.spawn(connections::serve(
                    arrivals,
                    drained.clone(),
                    Arc::clone(&client_slots.traffic),
                    tenants,
                ));
                (worker_queue, serving)
            })
            .unzip();
        let on_network = |acceptor: &&Acceptor| acceptor.addr().network().is_some();
        let first = acceptors.iter().find(on_network).or(acceptors.first());
        let first = first.expect("invariant: every node listens for clients");
        // Without an address of the network, the ports are for this machine too.
        let ip = first
            .addr()
            .network()
            .map_or(Ipv4Addr::LOCALHOST.into(), |addr| addr.ip());
        let tls = first.tls();
        let accept = |acceptor| {
            let (worker_queues, client_slots) = (worker_queues.clone(), Arc::clone(&client_slots));
            let accepting = connections::accept(
                acceptor,
                worker_queues,
                port_service.clone(),
                client_slots,
                (Arc::clone(&replicas.tenants), None),
            );
            tokio::spawn(accepting).abort_handle()
        };
        let accepting = acceptors.into_iter().map(accept).collect();
        let port = Self {
            health: default.health.clone(),
            accepting,
            client_slots: Arc::clone(&client_slots),
            drain,
            serving,
            _open: open,
        };
        let endpoints = EndpointConfig {
            virtual_hosts,
            ip,
            tls,
            worker_queues,
            client_slots,
            tenants: Arc::clone(&replicas.tenants),
            reconnect_delay: RECONNECT_DELAY,
        };
        (port, endpoints)
    }

    /// With many connections: accepts no more, and sends their clients away at a pace that the other members can take.
    pub(crate) async fn thin_out(&self) {
        let open = &self.client_slots.open;
        let batch = batch_size(open.count());
        let mut pace = tokio::time::interval(BATCH_INTERVAL);
        while open.count() > LAST_CONNECTIONS_MAX {
            self.client_slots.is_accepting.send_replace(false);
            open.dismiss(batch);
            pace.tick().await;
        }
    }

    /// Accepts no more connections, asks all clients to leave, and gives them a moment.
    pub(crate) async fn dismiss(&self) {
        self.client_slots.is_accepting.send_replace(false);
        self.accepting.iter().for_each(AbortHandle::abort);
        self.drain.send_replace(true);
        // `finish` waits for the others.
        let _ = tokio::time::timeout(DISMISSAL_TIMEOUT, self.drain.closed()).await;
    }

    /// After [`Self::dismiss`]: waits for the requests under way, for `DRAIN_TIMEOUT` at most.
    pub(crate) async fn finish(&mut self, clock: Clock) {
        let end = clock.instant() + DRAIN_TIMEOUT;
        for serving in &mut self.serving {
            if tokio::time::timeout_at(end.into(), serving).await.is_err() {
                tracing::warn!("requests were still under way after {DRAIN_TIMEOUT:?}");
            }
        }
    }
}
