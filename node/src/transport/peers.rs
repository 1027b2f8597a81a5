//! Outgoing streams: one per peer, messages only. What cannot be sent is dropped; Raft repeats what matters.

use crate::clock::Clock;
use crate::net::connection::{Connection, ReadHalf};
use crate::replica::handle::ReplicaHandle;
use crate::telemetry::metrics::{Metrics, Peer};
use crate::transport::demand::{IDLE_PERIOD, StreamDemand, ping};
use crate::transport::frame_io::{WireError, read_frame};
use crate::transport::handshake::Handshake;
use crate::transport::incoming::IncomingConnections;
use crate::transport::liveness::{ATTEMPT_REST, Liveness, Look, Phase};
use crate::transport::send_queue::{QueuedMessages, SendQueue};
use althing_raft::ids::{MemberId, Now};
use althing_raft::message::Message;
use althing_routing::limits::tenants::Tenants;
use althing_shard::Event;
use althing_shard::frame::{Frame, Purpose};
use althing_shard::meta::LARGE_CLUSTER_MIN;
use althing_shard::peer_addresses::Address;
use backon::{BackoffBuilder, ExponentialBuilder};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

/// The longest wait after a failed connection: a restarted peer should be found within an election timeout.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The waits between attempts to connect. They never end.
pub(super) fn reconnect_waits() -> impl Iterator<Item = Duration> {
    let waits = ExponentialBuilder::new().with_min_delay(Duration::from_millis(50));
    waits.with_max_delay(BACKOFF_MAX).without_max_times().build()
}

struct Link {
    address: Address,
    send_queue: Arc<SendQueue>,
    life: Arc<Life>,
    task: JoinHandle<()>,
}

/// What the listener and a stream's task tell each other about their peer.
struct Life {
    liveness: Mutex<Liveness>,
    /// The task must begin anew at once.
    anew: Notify,
    /// Whether the peer shows no sign of life. Calls to it end then, instead of waiting for their deadlines.
    silent: watch::Sender<bool>,
    demand: StreamDemand,
}

impl Life {
    fn liveness(&self) -> MutexGuard<'_, Liveness> {
        self.liveness.lock()
    }

    /// The peer has shown a sign of life.
    fn returned(&self) {
        self.silent.send_if_modified(std::mem::take);
    }

    /// Opens the stream, or keeps it open.
    fn need(&self, clock: Clock) {
        if !self.demand.is_used.load(Ordering::Acquire) {
            let mut liveness = self.liveness();
            if liveness.wake(clock.now()) {
                self.returned();
                self.demand.woken.notify_one();
            }
            self.demand.is_used.store(true, Ordering::Release);
        }
    }

    /// Ends when the stream is not needed any more.
    async fn lapse(&self) {
        loop {
            tokio::time::sleep(IDLE_PERIOD).await;
            let mut liveness = self.liveness();
            if self.demand.has_lapsed() {
                liveness.enter(Phase::Unused);
                // This ends the connection for calls too: nothing would notice if its peer moved.
                self.silent.send_replace(true);
                return;
            }
        }
    }
}

/// All outgoing streams of a node.
pub(crate) struct Peers {
    handshake: Arc<Handshake>,
    replicas: Arc<ReplicaHandle>,
    metrics: Arc<Metrics>,
    tenants: Arc<Tenants>,
    clock: Clock,
    runtime: Handle,
    links: Mutex<BTreeMap<MemberId, Link>>,
    /// The connections that peers opened to this node.
    pub(crate) incoming: IncomingConnections,
}

impl Peers {
    /// Without connections. They are kept by tasks of `runtime`.
    #[must_use]
    pub(super) fn new(
        handshake: Arc<Handshake>,
        replicas: Arc<ReplicaHandle>,
        metrics: Arc<Metrics>,
        tenants: Arc<Tenants>,
        clock: Clock,
        runtime: Handle,
    ) -> Self {
        Self {
            handshake,
            replicas,
            metrics,
            tenants,
            clock,
            runtime,
            links: Mutex::default(),
            incoming: IncomingConnections::default(),
        }
    }

    /// Connects to these peers, and disconnects from all others.
    pub(crate) fn update(&self, book: BTreeMap<MemberId, Address>) {
        let mut links = self.links.lock();
        links.retain(|peer, link| {
            let keep = book.get(peer) == Some(&link.address);
            if !keep {
                link.task.abort();
                self.metrics.peer_connected.get_or_create(&label(*peer)).set(0);
            }
            if !book.contains_key(peer) {
                self.metrics.forget_peer(&peer.to_string());
            }
            keep
        });
        let is_large = book.len() + 1 >= LARGE_CLUSTER_MIN;
        for (peer, address) in book {
            let link = links.entry(peer).or_insert_with(|| {
                let (send_queue, queued) = SendQueue::new(peer, &self.metrics, Arc::clone(&self.tenants));
                let mut liveness = Liveness::new(self.clock.now(), self.handshake.election_timeout);
                liveness.enter(Phase::Unused);
                let life = Arc::new(Life {
                    liveness: Mutex::new(liveness),
                    anew: Notify::new(),
                    silent: watch::Sender::new(false),
                    demand: StreamDemand::default(),
                });
                let stream = Stream {
                    handshake: Arc::clone(&self.handshake),
                    replicas: Arc::clone(&self.replicas),
                    metrics: Arc::clone(&self.metrics),
                    clock: self.clock,
                    peer,
                    address: address.clone(),
                    send_queue: Arc::clone(&send_queue),
                    life: Arc::clone(&life),
                };
                let task = self.runtime.spawn(stream.run(queued));
                Link {
                    address,
                    send_queue,
                    life,
                    task,
                }
            });
            link.life.demand.is_optional.store(is_large, Ordering::Release);
            if !is_large {
                link.life.need(self.clock);
            }
        }
    }

    /// A call goes to a peer, which must be watched until it ends.
    pub(crate) fn need(&self, peer: MemberId) {
        let links = self.links.lock();
        if let Some(link) = links.get(&peer) {
            link.life.need(self.clock);
        }
    }

    /// Sends a turn's messages to a peer, or queues what its socket does not take.
    pub(crate) fn send(&self, to: MemberId, messages: Vec<Message>) {
        // Not under the lock: messages are encrypted and written here, and senders to other peers must not wait for that.
        let send_queue = {
            let links = self.links.lock();
            links
                .get(&to)
                .inspect(|link| link.life.need(self.clock))
                .map(|link| Arc::clone(&link.send_queue))
        };
        // Without an address there is nothing to do but to wait for one.
        if send_queue.is_some_and(|send_queue| send_queue.send(messages).is_err()) {
            self.replicas.tell(Event::Unreachable(to));
        }
    }

    /// A peer sent messages.
    pub(crate) fn spoke(&self, peer: MemberId) {
        self.sign_of_life(peer, Liveness::spoke);
    }

    /// A peer opened a connection to this member.
    pub(crate) fn called(&self, peer: MemberId, purpose: Purpose) {
        self.sign_of_life(peer, |liveness, now| liveness.called(now, purpose == Purpose::Messages));
    }

    fn sign_of_life(&self, peer: MemberId, sign: impl FnOnce(&mut Liveness, Now) -> bool) {
        let links = self.links.lock();
        if let Some(link) = links.get(&peer) {
            link.life.returned();
            if sign(&mut link.life.liveness(), self.clock.now()) {
                link.life.anew.notify_one();
            }
        }
    }

    /// Whether a peer shows no sign of life, so that a call to it would not be answered.
    #[must_use]
    pub(crate) fn is_silent(&self, peer: MemberId) -> bool {
        let links = self.links.lock();
        links.get(&peer).is_some_and(|link| *link.life.silent.borrow())
    }

    /// Ends once a peer shows no sign of life. Never ends for a peer that is not known.
    pub(crate) async fn silence(&self, peer: MemberId) {
        while let Some(mut silent) = self.watch_silence(peer) {
            if silent.wait_for(|silent| *silent).await.is_ok() {
                return;
            }
            // The peer has moved: it has another stream now.
        }
        std::future::pending().await
    }

    fn watch_silence(&self, peer: MemberId) -> Option<watch::Receiver<bool>> {
        let links = self.links.lock();
        links.get(&peer).map(|link| link.life.silent.subscribe())
    }

    /// Peers whose stream is needed and not open.
    pub(crate) fn missed(&self) -> BTreeSet<MemberId> {
        let links = self.links.lock();
        let missed = links.iter().filter(|(_, link)| link.life.liveness().is_missed());
        missed.map(|(peer, _)| *peer).collect()
    }

    /// Peers with an open stream.
    pub(crate) fn connected(&self) -> Vec<MemberId> {
        let links = self.links.lock();
        let connected = links.iter().filter(|(_, link)| link.life.liveness().is_open());
        connected.map(|(peer, _)| *peer).collect()
    }

    /// Where a peer lives.
    #[must_use]
    pub(crate) fn address(&self, peer: MemberId) -> Option<Address> {
        self.links.lock().get(&peer).map(|link| link.address.clone())
    }

    /// Ends all streams.
    pub(crate) fn close(&self) {
        self.update(BTreeMap::new());
    }
}

/// Why a connection to a silent peer is given up.
pub(crate) fn no_sign_of_life() -> WireError {
    WireError::Refused("the peer shows no sign of life".to_owned())
}

fn label(peer: MemberId) -> Peer {
    Peer { peer: peer.to_string() }
}

/// Keeps the stream to one peer open.
struct Stream {
    handshake: Arc<Handshake>,
    replicas: Arc<ReplicaHandle>,
    metrics: Arc<Metrics>,
    clock: Clock,
    peer: MemberId,
    address: Address,
    send_queue: Arc<SendQueue>,
    life: Arc<Life>,
}

impl Stream {
    async fn run(self, mut queued: QueuedMessages) {
        loop {
            self.life.demand.woken.notified().await;
            tokio::select! {
                () = self.keep_open(&mut queued) => {}
                () = self.life.lapse() => {}
            }
            self.send_queue.close();
            self.metrics.peer_connected.remove(&label(self.peer));
            tracing::debug!(peer = %self.peer, "closed an unused stream");
        }
    }

    async fn keep_open(&self, queued: &mut QueuedMessages) {
        let (peer, address) = (self.peer, &self.address);
        let gauge = self.metrics.peer_connected.get_or_create_owned(&label(peer));
        // It is there before the first measurement.
        drop(self.metrics.peer_round_trip.get_or_create(&label(peer)));
        let mut backoff = reconnect_waits();
        let mut told = false;
        loop {
            self.enter(Phase::Connecting);
            let connected = tokio::select! {
                connected = self.connect() => connected,
                () = self.overtaken() => {
                    tracing::debug!(%peer, address, "the peer opened a connection; connecting to it anew");
                    continue;
                }
            };
            match connected {
                Ok(socket) => {
                    tracing::info!(%peer, address, "connected to a peer");
                    told = false;
                    let opened = self.clock.instant();
                    self.enter(Phase::Open);
                    self.life.returned();
                    self.forget_call().await;
                    gauge.set(1);
                    let (ended, called) = tokio::select! {
                        ended = self.deliver(socket, queued) => (ended, false),
                        () = self.life.anew.notified() => {
                            (WireError::Refused("the peer opened a stream of its own".to_owned()), true)
                        }
                    };
                    self.send_queue.close();
                    gauge.set(0);
                    tracing::info!(%peer, address, error = %ended, "disconnected from a peer");
                    // A peer that accepts connections and ends them at once is not called in a loop.
                    if opened.elapsed() >= BACKOFF_MAX {
                        backoff = reconnect_waits();
                    }
                    if called {
                        // It is there: what waits for it need not wait any longer.
                        self.lost();
                        continue;
                    }
                }
                Err(error) if !told => {
                    told = true;
                    tracing::warn!(%peer, address, %error, "cannot connect to a peer; trying on");
                }
                Err(_) => {}
            }
            self.lost();
            self.life.liveness().enter(Phase::Waiting);
            tokio::select! {
                () = tokio::time::sleep(backoff.next().unwrap_or_default()) => {}
                () = self.life.anew.notified() => backoff = reconnect_waits(),
            }
        }
    }

    /// What was sent last may not have come, and nothing can be sent now.
    fn lost(&self) {
        self.send_queue.failures.inc();
        self.replicas.tell(Event::Unreachable(self.peer));
    }

    /// Ends if the peer has called, and the attempt to connect to it is not answered soon after.
    async fn overtaken(&self) {
        self.life.anew.notified().await;
        // If the attempt fails meanwhile, the next one begins at once.
        self.life.anew.notify_one();
        tokio::time::sleep(ATTEMPT_REST).await;
        self.forget_call().await;
    }

    /// A call of the peer that came while the stream was being opened asks for nothing any more.
    async fn forget_call(&self) {
        tokio::select! {
            biased;
            () = self.life.anew.notified() => {}
            () = std::future::ready(()) => {}
        }
    }

    fn enter(&self, phase: fn(Now) -> Phase) {
        self.life.liveness().enter(phase(self.clock.now()));
    }

    /// Sends until the connection breaks, or the peer is silent; says how it ended.
    async fn deliver(&self, socket: Connection, queued: &mut QueuedMessages) -> WireError {
        let (reader, writer) = socket.into_split();
        let writer = Arc::new(writer);
        self.send_queue.open(Arc::clone(&writer), queued);
        let mut said = pin!(self.listen(reader));
        let mut pings = pin!(self.keep_pinging());
        let mut silent = pin!(self.silence());
        loop {
            tokio::select! {
                delivered = self.send_queue.deliver(&writer, queued) => {
                    if let Err(error) = delivered {
                        return error.into();
                    }
                }
                () = &mut silent => return no_sign_of_life(),
                ended = &mut said => return ended,
                () = &mut pings => {}
            }
        }
    }

    /// The receiver only responds to pings and says goodbye; reading also notices a closed connection.
    async fn listen(&self, mut reader: ReadHalf) -> WireError {
        loop {
            match read_frame(&mut reader).await {
                Err(error) => return error,
                Ok((Frame::HelloReply(reply), _)) => return self.handshake.parted(&reply),
                Ok((Frame::Messages(messages), _)) if messages.is_empty() => {
                    self.life.liveness().spoke(self.clock.now());
                }
                Ok((
                    Frame::Hello(_)
                    | Frame::Messages(_)
                    | Frame::SnapshotHead(_)
                    | Frame::SnapshotFrom(_)
                    | Frame::SnapshotChunk(_)
                    | Frame::SnapshotEnd
                    | Frame::SnapshotReply(_)
                    | Frame::Call(_)
                    | Frame::Answer(_)
                    | Frame::NoAnswer { .. },
                    _,
                )) => return WireError::Unexpected("the receiver of a stream sends nothing"),
            }
        }
    }

    /// Pings a peer that may send no signs of life. Never ends.
    async fn keep_pinging(&self) {
        let interval = self.handshake.election_timeout / 2;
        loop {
            tokio::time::sleep(interval).await;
            let is_quiet = self.life.liveness().quiet_for(self.clock.now()) >= interval / 2;
            if is_quiet && self.life.demand.is_optional.load(Ordering::Acquire) {
                // A queue that stays full ends in silence.
                let _ = self.send_queue.send(vec![ping(self.handshake.node.me, self.peer)]);
            }
        }
    }

    /// Connects to the peer. Its callers learn meanwhile if it is silent: a frozen process accepts connections and does not answer.
    async fn connect(&self) -> Result<Connection, WireError> {
        let mut connecting = pin!(self.handshake.connect(self.peer, &self.address, Purpose::Messages));
        tokio::select! {
            connected = &mut connecting => connected,
            () = self.silence() => connecting.await,
        }
    }

    /// Ends when the peer has been silent for too long, and tells its callers.
    async fn silence(&self) {
        let clock = self.clock;
        let mut due = clock.now();
        loop {
            let look = self.life.liveness().look(clock.now(), due);
            match look {
                Look::At(next) => due = next,
                Look::Silent => {
                    self.life.silent.send_replace(true);
                    return;
                }
            }
            tokio::time::sleep_until(clock.instant_of(due).into()).await;
        }
    }
}
