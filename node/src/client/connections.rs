//! The client ports: a listener each, and a server on each thread that serves sockets.
//!
//! Connections are dealt out in turn and stay where they are put. (The kernel's own way, `SO_REUSEPORT`, deals them out by hash: a
//! handful of busy clients may then share one thread while another idles.)
//!
//! With TLS, a client shakes hands before its connection gets to a thread. A handshake takes up to milliseconds of processor time, and a
//! thousand clients come back at once when a member is lost. The event loop, which runs on one of the threads, must not wait for them.

use crate::client::scheduler::ClientScheduler;
use crate::net::accept::Acceptor;
use crate::net::connection::{Connection, DetachedConnection};
use crate::net::connection_limits::{AnonymousVisit, ConnectionSlots, SlotStream, Traffic};
use crate::net::permits::Visit;
use althing_api::PortService;
use althing_routing::limits::tenants::{Tenant, TenantConnection, Tenants};
use std::sync::Arc;
use tokio::io::AsyncWriteExt;
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::task::JoinSet;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;

/// Connections on their way to a thread: a burst of clients that reconnect at once.
pub(crate) const ARRIVALS_MAX: usize = 1_024;

/// What a connection holds for as long as it is there: a slot of this process, and one of the keyspace whose port it is.
type Slot = (OwnedSemaphorePermit, Option<TenantConnection>);

/// A connection on its way to a thread, its slot, and the service of the port that accepted it.
pub(crate) type Arrival = (DetachedConnection, Slot, Option<AnonymousVisit>, PortService);

/// Accepts connections for `port_service` until the member stops. Without a free slot it accepts none: the descriptors
/// and the memory that are left are for the log, the state store and peers. If the port is that of `tenant` and has as many
/// connections as it may have, a new one is closed. Clients of gRPC take that for a server that is not there yet, and come back
/// after ever longer pauses. Connections whose keyspace is not known have one share, in which the oldest gives way to a new one.
pub(crate) async fn accept(
    mut acceptor: Acceptor,
    worker_queues: Vec<mpsc::Sender<Arrival>>,
    port_service: PortService,
    client_slots: Arc<ConnectionSlots>,
    (tenants, tenant): (Arc<Tenants>, Option<Arc<Tenant>>),
) {
    let dealer = Arc::new(Dealer {
        worker_queues,
        client_slots: Arc::clone(&client_slots),
        tenants,
        tenant,
    });
    // They end with the port. Each has a slot.
    let mut greetings = JoinSet::new();
    let mut port_service = port_service.listed_in(Arc::clone(&client_slots.open));
    let mut is_accepting = client_slots.is_accepting.subscribe();
    loop {
        // A handshake has the authorities of the moment of `accept`. So every later revocation applies to its connection.
        let (socket, client) = tokio::select! {
            biased;
            _ = is_accepting.wait_for(|is_accepting| !is_accepting) => break,
            _ = port_service.revocation() => continue,
            accepted = acceptor.accept() => accepted,
        };
        if client_slots.withdrawal.refuses_connections() {
            continue;
        }
        let accepted = (socket, port_service.clone().with_address(client.ip()));
        while greetings.try_join_next().is_some() {}
        let slot = tokio::select! {
            biased;
            slot = client_slots.take() => slot,
            _ = is_accepting.wait_for(|is_accepting| !is_accepting) => break,
        };
        if acceptor.tls().is_some() {
            let greeting = client_slots.greet();
            greetings.spawn(Arc::clone(&dealer).greet(accepted, slot, greeting));
        } else {
            dealer.deal(accepted, slot).await;
        }
    }
    drop(acceptor);
    while greetings.join_next().await.is_some() {}
}

/// Deals out the connections of a port.
struct Dealer {
    worker_queues: Vec<mpsc::Sender<Arrival>>,
    client_slots: Arc<ConnectionSlots>,
    tenants: Arc<Tenants>,
    /// The keyspace whose port it is.
    tenant: Option<Arc<Tenant>>,
}

impl Dealer {
    /// Shakes hands, unless another client needs the slot first.
    async fn greet(
        self: Arc<Self>,
        (mut socket, port_service): (Connection, PortService),
        slot: OwnedSemaphorePermit,
        mut greeting: Visit,
    ) {
        let greeted = tokio::select! {
            biased;
            greeted = socket.flush() => greeted.is_ok(),
            () = greeting.over() => false,
        };
        drop(greeting);
        // If not, the port's log has the reason.
        if greeted {
            self.deal((socket, port_service), slot).await;
        }
    }

    /// Brings a connection to the thread whose turn it is. It counts for its keyspace from now on, and not before its handshake:
    /// connections without a certificate would take the places of the keyspace's clients. So would those of other keyspaces'
    /// clients, which hear with each request that they are wrong here.
    async fn deal(&self, (socket, mut port_service): (Connection, PortService), slot: OwnedSemaphorePermit) {
        let certificate = socket.certificate();
        let is_stranger = certificate.is_some_and(|certificate| !port_service.is_open_to(&certificate));
        let tenant = self.tenant.as_ref().filter(|_| !is_stranger);
        // This connection has its slot already.
        let (open, free) = (self.client_slots.taken() - 1, self.client_slots.free() + 1);
        let has_share = match tenant {
            Some(tenant) => tenant.admits_connection(free),
            None => self.tenants.admits_anonymous_connection(open, free) || self.client_slots.end_oldest_anonymous(),
        };
        if !has_share {
            return;
        }
        let of_tenant = tenant.map(Tenant::connect);
        if of_tenant.as_ref().is_some_and(Option::is_none) {
            return;
        }
        let slot: Slot = (slot, of_tenant.flatten());
        // Off this runtime's event queue; the thread that serves it has its own.
        let socket = match socket.detach() {
            Ok(socket) => socket,
            Err(error) => {
                tracing::warn!(%error, "cannot hand a client to its thread");
                return;
            }
        };
        let anonymous = tenant.is_none().then(|| self.client_slots.anonymous());
        if let Some(anonymous) = &anonymous {
            port_service = port_service.with_identified_flag(Arc::clone(&anonymous.is_identified));
        }
        let turn = self.client_slots.next_turn() % self.worker_queues.len();
        // Without a receiver the node goes down.
        let _ = self.worker_queues[turn]
            .send((socket, slot, anonymous, port_service))
            .await;
    }
}

/// Serves the connections of one thread, on that thread, until `drained` says to finish what is under way. Their bytes count as `traffic`.
pub(crate) async fn serve(
    arrivals: mpsc::Receiver<Arrival>,
    mut drained: watch::Receiver<bool>,
    traffic: Arc<Traffic>,
    tenants: Arc<Tenants>,
) {
    let connections = ReceiverStream::new(arrivals).filter_map(move |(socket, slot, anonymous, port_service)| {
        match socket.attach() {
            Ok(socket) => {
                let port_service = port_service.with_certificate(socket.certificate());
                Some((
                    SlotStream::new(socket, slot, Arc::clone(&traffic)).with_visit(anonymous),
                    port_service,
                ))
            }
            Err(error) => {
                tracing::warn!(%error, "cannot serve a client");
                None
            }
        }
    });
    let until = async {
        // The other end dropped means the same.
        let _ = drained.wait_for(|drained| *drained).await;
    };
    let scheduler = ClientScheduler::start(tenants);
    althing_api::serve(connections, until, |keyspace| scheduler.connection(keyspace)).await;
}
