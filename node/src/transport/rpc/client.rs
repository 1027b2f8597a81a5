//! The connection to one peer, from the caller's side.

use super::chunks::{Gathering, RpcMessage, Says, write};
use super::{ANSWER_BYTES_MAX, CALL_BYTES_MAX, CALLS_MAX, CallKind, NOTIFICATION_BIT, RpcError, WAITS_MAX};
use crate::clock::Clock;
use crate::mailbox::Mailbox;
use crate::telemetry::metrics::{Metrics, Peer};
use crate::transport::frame_io::{READ_BUFFER_BYTES, WireError, read_frame};
use crate::transport::handshake::Handshake;
use crate::transport::peers::{Peers, no_sign_of_life, reconnect_waits};
use althing_raft::ids::{MemberId, Now};
use althing_shard::frame::{Frame, Purpose};
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

struct Reply {
    to: oneshot::Sender<Result<Bytes, RpcError>>,
    expected_bytes: usize,
}

/// A call on its way to the connection.
struct Sending {
    /// Moves to [`Awaited`] when the first byte is written. A notification has none.
    reply: Option<Reply>,
    /// Held until the last byte is written.
    _place: Arc<CallPermit>,
}

type Queue = Mailbox<RpcMessage<Sending>>;

/// The calls to one peer.
pub(super) struct Link {
    peer: MemberId,
    queue: Arc<Queue>,
    load: Arc<Load>,
    task: AbortHandle,
}

/// What the connection to one peer takes.
pub(super) struct Connection {
    pub(super) handshake: Arc<Handshake>,
    pub(super) peers: Arc<Peers>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) clock: Clock,
    pub(super) peer: MemberId,
    /// A connection that says nothing for so long although an answer is awaited counts as broken.
    pub(super) silence: Duration,
}

/// What is under way to one peer.
#[derive(Default)]
struct Load {
    prompt: AtomicUsize,
    waits: AtomicUsize,
    bytes: AtomicUsize,
}

impl Load {
    /// The calls of a kind, and how many there may be.
    fn calls(&self, kind: CallKind) -> (&AtomicUsize, usize) {
        match kind {
            CallKind::Prompt => (&self.prompt, CALLS_MAX),
            CallKind::Waits => (&self.waits, WAITS_MAX),
        }
    }
}

/// One call's share of it, held by its caller and by its bytes.
struct CallPermit {
    load: Arc<Load>,
    kind: CallKind,
    bytes: usize,
}

impl CallPermit {
    fn take(load: &Arc<Load>, kind: CallKind, bytes: usize) -> Option<Arc<Self>> {
        let (calls, max) = load.calls(kind);
        let calls = calls.fetch_add(1, Ordering::Relaxed);
        let waiting = load.bytes.fetch_add(bytes, Ordering::Relaxed);
        let place = Self {
            load: Arc::clone(load),
            kind,
            bytes,
        };
        (calls < max && waiting + bytes <= CALL_BYTES_MAX).then(|| Arc::new(place))
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        self.load.calls(self.kind).0.fetch_sub(1, Ordering::Relaxed);
        self.load.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Link {
    /// Not connected before the first call. The connection is served by a task of `runtime`.
    pub(super) fn open(connection: Connection, runtime: &Handle) -> Self {
        let (queue, peer) = (Arc::new(Queue::default()), connection.peer);
        let task = runtime.spawn(connection.run(Arc::clone(&queue))).abort_handle();
        Self {
            peer,
            queue,
            load: Arc::default(),
            task,
        }
    }

    /// One call, for as long as its caller waits.
    pub(super) async fn call(&self, kind: CallKind, body: Bytes, expected_bytes: usize) -> Result<Bytes, RpcError> {
        let busy = || RpcError::Busy(self.peer);
        let place = CallPermit::take(&self.load, kind, body.len()).ok_or_else(busy)?;
        let (to, answer) = oneshot::channel();
        let parcel = RpcMessage {
            id: 0,
            body: Ok(body),
            with: Sending {
                reply: Some(Reply { to, expected_bytes }),
                _place: Arc::clone(&place),
            },
        };
        self.queue.try_push(parcel, CALLS_MAX + WAITS_MAX).map_err(|_| busy())?;
        answer.await.unwrap_or(Err(RpcError::Broken(self.peer)))
    }

    /// `false` if too much is under way.
    pub(super) fn notify(&self, body: Bytes) -> bool {
        CallPermit::take(&self.load, CallKind::Prompt, body.len()).is_some_and(|place| {
            let parcel = RpcMessage {
                id: 0,
                body: Ok(body),
                with: Sending {
                    reply: None,
                    _place: place,
                },
            };
            self.queue.try_push(parcel, CALLS_MAX + WAITS_MAX).is_ok()
        })
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.queue.close();
        // What waits fails with it.
        self.task.abort();
    }
}

/// Calls that were sent, by their ids.
#[derive(Default)]
struct Awaited {
    next: u64,
    replies: BTreeMap<u64, Reply>,
}

impl Awaited {
    fn add(&mut self, reply: Reply) -> u64 {
        // Those of callers that gave up are answered some time; until then they must not pile up.
        if self.replies.len() >= 2 * (CALLS_MAX + WAITS_MAX) {
            self.replies.retain(|_, reply| !reply.to.is_closed());
        }
        let id = self.next_id();
        self.replies.insert(id, reply);
        id
    }

    fn next_id(&mut self) -> u64 {
        self.next += 1;
        self.next
    }
}

impl Connection {
    /// Connects for the first call, and again after the connection broke, until the queue is closed.
    async fn run(self, queue: Arc<Queue>) {
        let (peers, peer) = (&self.peers, self.peer);
        let mut backoff = reconnect_waits();
        while let Some(first) = queue.next().await {
            let connected = match peers.address(peer) {
                Some(address) => tokio::select! {
                    connected = self.handshake.connect(peer, &address, Purpose::Calls) => connected,
                    () = peers.silence(peer) => Err(no_sign_of_life()),
                },
                None => Err(WireError::Refused("its address is not known any more".to_owned())),
            };
            match connected {
                Ok(mut socket) => {
                    tracing::debug!(%peer, "connected to a peer for RPC");
                    backoff = reconnect_waits();
                    let (reader, writer) = socket.split();
                    let heard = AtomicU64::new(self.clock.now().0);
                    // A frozen process closes no connection. The calls that it has fail here, so that their callers ask other members.
                    let ended = tokio::select! {
                        ended = self.converse((reader, writer), first, &queue, &heard) => ended,
                        () = self.frozen(&heard) => Err(no_sign_of_life()),
                    };
                    match ended {
                        Ok(()) => return,
                        Err(error) => tracing::info!(%peer, %error, "the RPC connection to a peer broke"),
                    }
                }
                Err(error) => {
                    let reason = error.to_string();
                    tracing::debug!(%peer, reason, "cannot connect to a peer for RPC");
                    fail(peer, first, &reason);
                    // Calls fail at once meanwhile, so that their callers ask another member instead of waiting.
                    let pause = tokio::time::sleep(backoff.next().unwrap_or_default());
                    tokio::pin!(pause);
                    loop {
                        tokio::select! {
                            () = &mut pause => break,
                            more = queue.next() => match more {
                                Some(more) => fail(peer, more, &reason),
                                None => return,
                            },
                        }
                    }
                }
            }
        }
    }

    /// Ends once the peer shows no sign of life, neither on its own stream of messages nor here. A peer that cannot connect to this member
    /// has no such stream, and may answer calls all the same.
    async fn frozen(&self, heard: &AtomicU64) {
        loop {
            self.peers.silence(self.peer).await;
            let until = Now(heard.load(Ordering::Relaxed)).after(self.handshake.election_timeout);
            if self.clock.now() >= until {
                return;
            }
            tokio::time::sleep_until(self.clock.instant_of(until).into()).await;
        }
    }

    /// Sends calls and takes answers until the connection breaks, which fails all calls that were sent; `Ok` once the queue is closed. Notes
    /// in `heard` when the peer last said something.
    async fn converse(
        &self,
        (reader, mut writer): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin),
        first: Vec<RpcMessage<Sending>>,
        queue: &Queue,
        heard: &AtomicU64,
    ) -> Result<(), WireError> {
        let awaited = Mutex::new(Awaited::default());
        let label = Peer {
            peer: self.peer.to_string(),
        };
        let sent = self.metrics.peer_sent.get_or_create_owned(&label);
        let before = |parcel: &mut RpcMessage<Sending>| {
            parcel.id = match parcel.with.reply.take() {
                Some(reply) if reply.to.is_closed() => return false,
                Some(reply) => lock(&awaited).add(reply),
                None => lock(&awaited).next_id() | NOTIFICATION_BIT,
            };
            true
        };
        // Both at once, or two nodes that wait for each other to read would wait for ever.
        tokio::select! {
            ended = write(&mut writer, Says::Calls, first, queue, before, &sent) => ended,
            ended = self.answers(reader, &awaited, heard) => ended,
        }
    }

    async fn answers(
        &self,
        reader: impl AsyncRead + Unpin,
        awaited: &Mutex<Awaited>,
        heard: &AtomicU64,
    ) -> Result<(), WireError> {
        let mut reader = BufReader::with_capacity(READ_BUFFER_BYTES, reader);
        let mut gathering = Gathering::new(ANSWER_BYTES_MAX);
        let mut check = tokio::time::interval(self.silence / 2);
        let mut quiet = 0;
        loop {
            let next = read_frame(&mut reader);
            tokio::pin!(next);
            let (frame, _) = loop {
                tokio::select! {
                    biased;
                    frame = &mut next => break frame?,
                    _ = check.tick() => {
                        quiet = if lock(awaited).replies.is_empty() { 0 } else { quiet + 1 };
                        if quiet > 2 {
                            return Err(WireError::Timeout);
                        }
                    }
                }
            };
            quiet = 0;
            heard.store(self.clock.now().0, Ordering::Relaxed);
            let (id, answer) = match frame {
                Frame::Answer(piece) => {
                    let id = piece.id;
                    let reply = |reply: &Reply| (!reply.to.is_closed()).then_some(reply.expected_bytes);
                    let expected_bytes = lock(awaited).replies.get(&id).and_then(reply);
                    let Some(expected_bytes) = expected_bytes else {
                        // Its caller has given up, and with that the memory for it.
                        lock(awaited).replies.remove(&id);
                        gathering.abandon(id);
                        continue;
                    };
                    let Some(body) = gathering.add(piece, expected_bytes)? else {
                        // The tasks that were answered go first.
                        tokio::task::yield_now().await;
                        continue;
                    };
                    (id, Ok(body))
                }
                Frame::NoAnswer { id, reason } => (
                    id,
                    Err(RpcError::NoAnswer {
                        peer: self.peer,
                        reason,
                    }),
                ),
                Frame::HelloReply(reply) => return Err(self.handshake.parted(&reply)),
                Frame::Hello(_)
                | Frame::Messages(_)
                | Frame::SnapshotHead(_)
                | Frame::SnapshotFrom(_)
                | Frame::SnapshotChunk(_)
                | Frame::SnapshotEnd
                | Frame::SnapshotReply(_)
                | Frame::Call(_) => return Err(WireError::Unexpected("calls are followed by answers")),
            };
            // The caller of an unknown one gave up long ago.
            if let Some(reply) = lock(awaited).replies.remove(&id) {
                let _ = reply.to.send(answer);
            }
        }
    }
}

fn fail(peer: MemberId, parcels: Vec<RpcMessage<Sending>>, reason: &str) {
    for reply in parcels.into_iter().filter_map(|parcel| parcel.with.reply) {
        let reason = reason.to_owned();
        // The caller may have given up.
        let _ = reply.to.send(Err(RpcError::Unreachable { peer, reason }));
    }
}

fn lock(awaited: &Mutex<Awaited>) -> MutexGuard<'_, Awaited> {
    awaited.lock()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_that_wait_for_news_keep_no_others_out() {
        let load = Arc::default();
        let take = |kind| CallPermit::take(&load, kind, 1);
        let waits: Vec<_> = (0..WAITS_MAX).filter_map(|_| take(CallKind::Waits)).collect();
        assert_eq!(waits.len(), WAITS_MAX);
        assert!(take(CallKind::Waits).is_none());
        let others: Vec<_> = (0..CALLS_MAX).filter_map(|_| take(CallKind::Prompt)).collect();
        assert_eq!(others.len(), CALLS_MAX);
        assert!(take(CallKind::Prompt).is_none());
        drop(waits);
        assert!(take(CallKind::Waits).is_some());
    }
}
