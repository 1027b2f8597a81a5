//! How many connections clients, peers and the admin API may hold.
//!
//! Every connection takes a file descriptor and some memory of the process. The log and the state store need descriptors too, and
//! without one the process ends. So a share is kept back for them, and clients wait in the kernel's queue when the rest is in use.

use crate::net::connection::Connection;
use crate::net::permits::{Visit, Visits};
use crate::net::withdrawal::Withdrawal;
use althing_api::OpenConnections;
use rustix::process::{Resource, getrlimit};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};

/// Descriptors that clients never get, at most: those of [`PEERS_MAX`] and [`ADMINS_MAX`], and more than as many again for files (a
/// defragmentation opens those of the state store twice), streams to peers and the ports of keyspaces. Of a small limit it is half.
const KEPT_MAX: u64 = 1_024;
/// Incoming connections of peers: three per member of a large cluster, and room for reconnects that overlap.
const PEERS_MAX: u64 = 256;
/// Connections to the admin port and those for metrics: an operator, scrapers and probes hold a handful.
const ADMINS_MAX: u64 = 128;
/// Memory of one connection that sends a request now and then: its buffers, HTTP/2's state and the kernel's socket.
const CONNECTION_BYTES: u64 = 64 << 10;
/// Clients' connections may take this part of the memory; the state store's cache, the log and requests under way need the rest.
const MEMORY_PART: u64 = 4;

/// How many connections of each kind there may be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ConnectionLimits {
    /// Of clients.
    pub(crate) clients: usize,
    /// From peers.
    pub(crate) peers: usize,
    /// To the admin port and the ports for metrics, all together.
    pub(crate) admins: usize,
}

impl ConnectionLimits {
    /// What a process with so many descriptors and bytes of memory can afford.
    #[must_use]
    pub(crate) fn of(descriptors: u64, memory: u64) -> Self {
        let kept = (descriptors / 2).min(KEPT_MAX);
        let clients = (descriptors - kept).min(memory / MEMORY_PART / CONNECTION_BYTES);
        let places = |count: u64| {
            usize::try_from(count)
                .unwrap_or(usize::MAX)
                .clamp(1, Semaphore::MAX_PERMITS)
        };
        Self {
            clients: places(clients),
            peers: places((kept / 4).min(PEERS_MAX)),
            admins: places((kept / 8).min(ADMINS_MAX)),
        }
    }

    /// How many connections each of so many ports for admins and metrics may have. One at least, or it would serve nothing.
    #[must_use]
    pub(crate) fn admins_of_each(&self, ports: usize) -> usize {
        (self.admins / ports.max(1)).max(1)
    }

    /// That of this process, which may take so much memory.
    #[must_use]
    pub(crate) fn of_this_process(memory: u64) -> Self {
        // No limit is as good as a large one.
        Self::of(getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX), memory)
    }
}

/// The slots for connections of clients. A connection holds one until it ends, or until a newer one needs it while it still shakes hands:
/// clients without a certificate must not keep out those that have one.
pub(crate) struct ConnectionSlots {
    count: usize,
    free: Arc<Semaphore>,
    greetings: Visits,
    /// Connections that count for no keyspace yet.
    anonymous: Visits,
    /// Clients wait, and the log says so.
    told: AtomicBool,
    turns: AtomicUsize,
    /// What all connections have carried.
    pub(crate) traffic: Arc<Traffic>,
    /// The open ports of keyspaces, whose connections share these slots.
    pub(crate) keyspace_ports: watch::Sender<Vec<u16>>,
    pub(crate) open: Arc<OpenConnections>,
    /// Turns `false` when the member stops, which closes all listeners.
    pub(crate) is_accepting: watch::Sender<bool>,
    pub(crate) withdrawal: Withdrawal,
    /// Whether the other members lack slots for these connections.
    pub(crate) is_overcommitted: AtomicBool,
}

impl ConnectionSlots {
    /// All free.
    #[must_use]
    pub(crate) fn new(count: usize) -> Self {
        Self {
            count,
            free: Arc::new(Semaphore::new(count)),
            greetings: Visits::default(),
            anonymous: Visits::default(),
            told: AtomicBool::new(false),
            turns: AtomicUsize::new(0),
            traffic: Arc::default(),
            keyspace_ports: watch::Sender::default(),
            open: Arc::default(),
            is_accepting: watch::Sender::new(true),
            withdrawal: Withdrawal::default(),
            is_overcommitted: AtomicBool::new(false),
        }
    }

    /// Counts the connections of all ports together, which take turns at the threads.
    pub(crate) fn next_turn(&self) -> usize {
        self.turns.fetch_add(1, Ordering::Relaxed)
    }

    /// How many there are.
    #[must_use]
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// How many connections there are.
    #[must_use]
    pub(crate) fn taken(&self) -> usize {
        self.count - self.free.available_permits()
    }

    /// How many more there may be.
    #[must_use]
    pub(crate) fn free(&self) -> usize {
        self.free.available_permits()
    }

    /// A place for one connection; waits until there is one.
    pub(crate) async fn take(&self) -> OwnedSemaphorePermit {
        let free = Arc::clone(&self.free);
        if let Ok(place) = Arc::clone(&free).try_acquire_owned() {
            // Some must have left before it is news again: a client more or less at the limit would fill the log.
            if free.available_permits() > self.count / 8 && self.told.swap(false, Ordering::Relaxed) {
                tracing::info!("there is room for clients again");
            }
            return place;
        }
        if !self.greetings.end_quietest() && !self.told.swap(true, Ordering::Relaxed) {
            tracing::warn!("{}; more clients wait until some leave", self.full());
        }
        free.acquire_owned()
            .await
            .expect("invariant: the semaphore is never closed")
    }

    /// A connection with a slot begins to shake hands. It must end when the visit is over, and drops it once it has shaken hands.
    #[must_use]
    pub(crate) fn greet(&self) -> Visit {
        self.greetings.begin()
    }

    /// A connection with a slot has yet to name its keyspace.
    pub(crate) fn anonymous(&self) -> AnonymousVisit {
        AnonymousVisit {
            visit: Some(self.anonymous.begin()),
            is_identified: Arc::default(),
        }
    }

    /// Ends the oldest of those, or of the handshakes if they are more. Says whether there was one.
    pub(crate) fn end_oldest_anonymous(&self) -> bool {
        std::cmp::max_by_key(&self.greetings, &self.anonymous, |visits| visits.len()).end_quietest()
    }

    /// What a person should know: that clients wait.
    #[must_use]
    pub(crate) fn problem(&self) -> Option<String> {
        (self.free.available_permits() == 0 && self.greetings.is_empty()).then(|| self.full())
    }

    /// The operator writes it into the cluster's status, so it has no figure that changes.
    pub(crate) fn overcommitment(&self) -> Option<String> {
        let message = "if this member stops, the others lack room for the connections of its clients; give the members more memory or \
                       file descriptors";
        self.is_overcommitted
            .load(Ordering::Relaxed)
            .then(|| message.to_owned())
    }

    fn full(&self) -> String {
        format!(
            "clients hold all {} connections that this process has for them; look for clients that leak connections, or give it more \
             file descriptors (ulimit -n) or memory",
            self.count
        )
    }
}

/// Bytes that connections have carried. Those of TLS itself do not count.
#[derive(Debug, Default)]
pub(crate) struct Traffic {
    /// From the other ends.
    pub(crate) received: AtomicU64,
    /// To them.
    pub(crate) sent: AtomicU64,
}

/// Has a connection give way to newer ones until it names its keyspace.
pub(crate) struct AnonymousVisit {
    /// `None` once it is over.
    visit: Option<Visit>,
    pub(crate) is_identified: Arc<AtomicBool>,
}

/// A connection that gives its place back when it ends.
pub(crate) struct SlotStream<P = OwnedSemaphorePermit> {
    socket: Connection,
    traffic: Arc<Traffic>,
    _place: P,
    anonymous: Option<AnonymousVisit>,
}

impl<P> SlotStream<P> {
    /// A connection in its place, whose bytes count as `traffic`.
    #[must_use]
    pub(crate) fn new(socket: Connection, place: P, traffic: Arc<Traffic>) -> Self {
        Self {
            socket,
            traffic,
            _place: place,
            anonymous: None,
        }
    }

    pub(crate) fn with_visit(self, anonymous: Option<AnonymousVisit>) -> Self {
        Self { anonymous, ..self }
    }

    fn must_give_way(&mut self, context: &mut Context<'_>) -> bool {
        self.anonymous
            .take_if(|anonymous| anonymous.is_identified.load(Ordering::Relaxed));
        self.anonymous.as_mut().is_some_and(|anonymous| {
            anonymous.visit.take_if(|visit| visit.poll_over(context).is_ready());
            anonymous.visit.is_none()
        })
    }

    fn wrote(&self, polled: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = &polled {
            self.traffic.sent.fetch_add(*bytes as u64, Ordering::Relaxed);
        }
        polled
    }
}

impl<P: Unpin> AsyncRead for SlotStream<P> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        if this.must_give_way(context) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        let before = buffer.filled().len();
        let polled = Pin::new(&mut this.socket).poll_read(context, buffer);
        let bytes = buffer.filled().len() - before;
        if bytes > 0 {
            this.traffic.received.fetch_add(bytes as u64, Ordering::Relaxed);
        }
        polled
    }
}

impl<P: Unpin> AsyncWrite for SlotStream<P> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let polled = Pin::new(&mut this.socket).poll_write(context, bytes);
        this.wrote(polled)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let polled = Pin::new(&mut this.socket).poll_write_vectored(context, pieces);
        this.wrote(polled)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_what_log_store_peers_and_admin_leave() {
        let plenty = 64 << 30;
        for (descriptors, memory, clients, peers, admins) in [
            (256, plenty, 128, 32, 16),
            (1_024, plenty, 512, 128, 64),
            (20_000, plenty, 18_976, 256, 128),
            // A container with a gigabyte, and no limit of descriptors to speak of.
            (1 << 30, 1 << 30, 4_096, 256, 128),
            (u64::MAX, u64::MAX, (1 << 46) - 1, 256, 128),
            (0, 0, 1, 1, 1),
        ] {
            let expected = ConnectionLimits { clients, peers, admins };
            assert_eq!(
                ConnectionLimits::of(descriptors, memory),
                expected,
                "{descriptors} {memory}"
            );
        }
    }

    #[test]
    fn ports_for_metrics_share_the_connections_of_the_admin_port() {
        let limits = ConnectionLimits::of(256, 64 << 30);
        let each = [0, 1, 5, 99].map(|ports| limits.admins_of_each(ports));
        assert_eq!(each, [16, 16, 3, 1]);
    }

    #[tokio::test]
    async fn a_connection_without_a_free_slot_waits_and_gets_the_next_one() {
        let places = ConnectionSlots::new(2);
        let (first, second) = (places.take().await, places.take().await);
        assert_eq!(places.taken(), 2);
        assert!(
            places
                .problem()
                .is_some_and(|problem| problem.contains("all 2 connections"))
        );
        {
            let third = places.take();
            tokio::pin!(third);
            tokio::select! {
                biased;
                _ = &mut third => panic!("there are two places"),
                () = std::future::ready(()) => {}
            }
            drop(first);
            let _third = third.await;
            assert_eq!(places.taken(), 2);
        }
        drop(second);
        assert_eq!((places.taken(), places.problem()), (0, None));
    }

    #[tokio::test]
    async fn a_connection_that_never_ends_its_handshake_gives_its_slot_to_the_next_one() {
        let places = ConnectionSlots::new(2);
        let (settled, silent) = (places.take().await, places.take().await);
        let mut greeting = places.greet();
        assert_eq!(places.problem(), None, "the next one gets a slot");
        let gives_way = async {
            greeting.over().await;
            drop(silent);
        };
        let (next, ()) = tokio::join!(places.take(), gives_way);
        drop(greeting);
        assert!(places.problem().is_some(), "now clients wait");
        drop((settled, next));
        assert_eq!(places.taken(), 0);
    }
}
