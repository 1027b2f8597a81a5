//! Unary RPC between members, beside the stream of Raft messages.
//!
//! Contract: [`RpcClient::call`] brings bytes to the [`RpcHandler`] of another node and its answer back, or says whether the call may have
//! happened. There is one connection per peer, opened by the first call and again after it broke; calls and answers travel on it in
//! any order. Everything under way is bounded per peer, and beyond that a call is refused at once. Calls to a peer that shows no sign of
//! life (`crate::transport::liveness`) end, and new ones are refused, however much time they have.
//!
//! What it is not: it repeats nothing and routes nothing; it does not know what a call says.

mod chunks;
mod client;
mod round_trips;
mod server;
#[cfg(test)]
mod tests;

pub(crate) use round_trips::measure_round_trips;
pub(crate) use server::serve;

use crate::clock::Clock;
use crate::telemetry::metrics::{Call, CallOutcome, Metrics};
use crate::transport::handshake::Handshake;
use crate::transport::peer_threads::PeerThreads;
use crate::transport::peers::Peers;
use althing_raft::ids::MemberId;
use async_trait::async_trait;
use bytes::Bytes;
use client::{Connection, Link};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

/// Calls under way to one peer: what a node's clients may ask of another node's shards at one time, with as many again to spare.
pub(crate) const CALLS_MAX: usize = 8_192;
/// Calls under way to one peer that wait for news, beside the others: one for each shard of the largest keyspace.
pub(crate) const WAITS_MAX: usize = althing_shard::meta::SHARDS_MAX as usize;
/// Bytes of calls under way to one peer. They wait in memory, here and there.
pub(crate) const CALL_BYTES_MAX: usize = 64 << 20;
/// Bytes of one answer: a range over a large shard, which etcd would answer too.
pub(crate) const ANSWER_BYTES_MAX: usize = 512 << 20;
/// Longest time that a call may take: longer than any request of a client. A connection on which nothing comes for longer although
/// something is awaited is dead.
pub(crate) const CALL_TIMEOUT_MAX: Duration = Duration::from_secs(20);

/// Set in the id of a call that wants no answer.
const NOTIFICATION_BIT: u64 = 1 << 63;

/// When a call is answered. Each kind has places of its own, so that calls which wait for news never keep others out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CallKind {
    /// As soon as possible.
    Prompt,
    /// When there is news, which may take seconds.
    Waits,
}

/// Answers the calls of other members.
#[async_trait]
pub(crate) trait RpcHandler: Send + Sync + 'static {
    /// Answers one call. Dropped half-way if the connection breaks: what must go on regardless belongs into a task of its own.
    /// An empty call needs no work: its caller measures how long the answer takes.
    async fn answer(&self, from: MemberId, body: Bytes) -> Bytes;
}

/// Why a call has no answer.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum RpcError {
    /// No address of the member is known.
    #[error("member {0} has no known address; it is not in the cluster, or this node has not heard of it yet")]
    NoAddress(MemberId),
    /// As much as may be is under way.
    #[error("too many calls to member {0} are under way; ask again later")]
    Busy(MemberId),
    /// The call has too many bytes.
    #[error("a call of {0} bytes is over the limit of {CALL_BYTES_MAX}")]
    TooLong(usize),
    /// The member shows no sign of life; nothing of the call was sent.
    #[error("member {0} shows no sign of life")]
    Silent(MemberId),
    /// There is no connection; nothing of the call was sent.
    #[error("member {peer} cannot be reached: {reason}")]
    Unreachable {
        peer: MemberId,
        /// Why not.
        reason: String,
    },
    /// The connection broke. The call may have happened.
    #[error("the connection to member {0} broke before it answered")]
    Broken(MemberId),
    /// It took too long. The call may have happened, or still happen.
    #[error("member {0} did not answer in time")]
    Timeout(MemberId),
    /// The other node says that there is no answer. The call may have happened.
    #[error("member {peer} gives no answer: {reason}")]
    NoAnswer {
        peer: MemberId,
        /// Its reason.
        reason: String,
    },
    /// This node is going down. The call may have happened.
    #[error("the node is going down")]
    Stopped,
}

impl RpcError {
    /// Whether the other node may have done what the call asked for.
    #[must_use]
    pub(crate) fn may_have_happened(&self) -> bool {
        match self {
            Self::NoAddress(_) | Self::Busy(_) | Self::TooLong(_) | Self::Silent(_) | Self::Unreachable { .. } => false,
            Self::Broken(_) | Self::Timeout(_) | Self::NoAnswer { .. } | Self::Stopped => true,
        }
    }
}

/// A node's calls, out and in.
pub(crate) struct RpcClient {
    handshake: Arc<Handshake>,
    peers: Arc<Peers>,
    metrics: Arc<Metrics>,
    clock: Clock,
    threads: Arc<PeerThreads>,
    /// Weak, because the handler holds the client.
    answerer: OnceLock<Weak<dyn RpcHandler>>,
    links: Mutex<Links>,
}

#[derive(Default)]
struct Links {
    closed: bool,
    all: BTreeMap<MemberId, Arc<Link>>,
}

impl RpcClient {
    /// Without connections, and answering nothing yet.
    #[must_use]
    pub(super) fn new(
        handshake: Arc<Handshake>,
        peers: Arc<Peers>,
        metrics: Arc<Metrics>,
        clock: Clock,
        threads: Arc<PeerThreads>,
    ) -> Self {
        Self {
            handshake,
            peers,
            metrics,
            clock,
            threads,
            answerer: OnceLock::new(),
            links: Mutex::default(),
        }
    }

    /// From now on calls are answered, for as long as the handler lives. The first one stays.
    pub(crate) fn answer_by(&self, answerer: &Arc<impl RpcHandler>) {
        let weak: Weak<dyn RpcHandler> = Arc::downgrade(answerer) as Weak<dyn RpcHandler>;
        if self.answerer.set(weak).is_err() {
            tracing::error!("a node's calls are answered by one answerer; the second one is ignored");
        }
    }

    /// The handler, while it lives.
    pub(crate) fn answerer(&self) -> Option<Arc<dyn RpcHandler>> {
        self.answerer.get().and_then(Weak::upgrade)
    }

    /// As `call_expecting`, for a small answer.
    pub(crate) async fn call(
        &self,
        to: MemberId,
        kind: CallKind,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, RpcError> {
        self.call_expecting(to, kind, body, 0, timeout).await
    }

    /// Asks another node, or this one. An answer in pieces is gathered in a buffer of `expected_bytes`, which need not grow then.
    ///
    /// # Errors
    /// See [`RpcError`]; [`RpcError::may_have_happened`] tells the two kinds apart.
    pub(crate) async fn call_expecting(
        &self,
        to: MemberId,
        kind: CallKind,
        body: Bytes,
        expected_bytes: usize,
        timeout: Duration,
    ) -> Result<Bytes, RpcError> {
        let timeout = timeout.min(CALL_TIMEOUT_MAX);
        if body.len() > CALL_BYTES_MAX {
            return Err(RpcError::TooLong(body.len()));
        }
        let answer = async {
            if to == self.me() {
                let answerer = self.answerer().ok_or(RpcError::Stopped)?;
                return Ok(answerer.answer(to, body).await);
            }
            // An empty call measures the round trip, which must not keep a stream open.
            if !body.is_empty() {
                self.peers.need(to);
            }
            self.link(to)?.call(kind, body, expected_bytes).await
        };
        let started = self.clock.instant();
        let result = tokio::time::timeout(timeout, answer)
            .await
            .unwrap_or(Err(RpcError::Timeout(to)));
        if to != self.me() {
            self.count(&result, started);
        }
        result
    }

    /// Sends a call that is not answered, and may get lost. `false` if it cannot be sent.
    pub(crate) fn notify(&self, to: MemberId, body: Bytes) -> bool {
        self.peers.need(to);
        to != self.me() && self.link(to).is_ok_and(|link| link.notify(body))
    }

    fn count(&self, result: &Result<Bytes, RpcError>, started: Instant) {
        let metrics = &self.metrics;
        let outcome = match result {
            Ok(_) => {
                let took = self.clock.instant().duration_since(started);
                metrics.call_duration.observe(took.as_secs_f64());
                CallOutcome::answered
            }
            Err(error) if error.may_have_happened() => CallOutcome::unknown,
            Err(_) => CallOutcome::refused,
        };
        metrics.calls.get_or_create(&Call { outcome }).inc();
    }

    fn link(&self, to: MemberId) -> Result<Arc<Link>, RpcError> {
        let known = self.peers.address(to).is_some();
        let mut links = self.links.lock();
        if links.closed {
            return Err(RpcError::Stopped);
        }
        if !known {
            links.all.remove(&to);
            return Err(RpcError::NoAddress(to));
        }
        if self.peers.is_silent(to) {
            return Err(RpcError::Silent(to));
        }
        if let Some(link) = links.all.get(&to) {
            return Ok(Arc::clone(link));
        }
        // A new peer is a good time to forget those that left.
        links.all.retain(|peer, _| self.peers.address(*peer).is_some());
        let link = Arc::new(Link::open(
            self.connection(to, CALL_TIMEOUT_MAX),
            self.threads.for_calls(),
        ));
        links.all.insert(to, Arc::clone(&link));
        Ok(link)
    }

    fn connection(&self, peer: MemberId, silence: Duration) -> Connection {
        Connection {
            handshake: Arc::clone(&self.handshake),
            peers: Arc::clone(&self.peers),
            metrics: Arc::clone(&self.metrics),
            clock: self.clock,
            peer,
            silence,
        }
    }

    fn me(&self) -> MemberId {
        self.handshake.node.me
    }

    /// Ends all connections; calls under way fail, and so does every later one.
    pub(crate) fn close(&self) {
        let mut links = self.links.lock();
        links.closed = true;
        links.all.clear();
    }
}
