//! The connection of one peer, from the side that answers.

use super::chunks::{Gathering, PIECE_BYTES, RpcMessage, Says, write};
use super::{ANSWER_BYTES_MAX, CALL_BYTES_MAX, CALLS_MAX, NOTIFICATION_BIT, RpcClient, WAITS_MAX};
use crate::mailbox::Mailbox;
use crate::net::connection::Connection;
use crate::replica::membership::Membership;
use crate::telemetry::metrics::Peer;
use crate::transport::frame_io::{READ_BUFFER_BYTES, WireError, read_frame};
use althing_raft::ids::MemberId;
use althing_shard::frame::Frame;
use bytes::Bytes;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, BufReader};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;

/// Bytes of the answers in several pieces that are sent at the same time, unless it is a single one. Those for watches have
/// no grant, so the peer counts them only when they are whole.
const GATHERED_BYTES_MAX: usize = 16 << 20;

/// How long a removed member may still use its connection, to finish its transactions over several shards and free their locks.
pub(super) const REMOVAL_GRACE: Duration = Duration::from_secs(2);

/// An answer's share of what may be under way: a call, and bytes.
type Share = (OwnedSemaphorePermit, OwnedSemaphorePermit);

/// Answers a peer's calls until its connection ends. Each call is a task of its own on this thread.
pub(crate) async fn serve(
    mut socket: Connection,
    membership: &Membership,
    rpc: &RpcClient,
    from: MemberId,
) -> Result<(), WireError> {
    let sent = rpc
        .metrics
        .peer_sent
        .get_or_create_owned(&Peer { peer: from.to_string() });
    let (reader, mut writer) = socket.split();
    let answers = Arc::new(Mailbox::default());
    tokio::select! {
        ended = take(membership, rpc, from, reader, &answers) => ended,
        ended = write(&mut writer, Says::Answers, Vec::new(), &answers, |_| true, &sent) => ended,
    }
}

async fn take(
    membership: &Membership,
    rpc: &RpcClient,
    from: MemberId,
    reader: impl AsyncRead + Unpin,
    answers: &Arc<Mailbox<RpcMessage<Share>>>,
) -> Result<(), WireError> {
    let received = rpc
        .metrics
        .peer_received
        .get_or_create_owned(&Peer { peer: from.to_string() });
    let mut reader = BufReader::with_capacity(READ_BUFFER_BYTES, reader);
    let mut gathering = Gathering::new(CALL_BYTES_MAX);
    // The caller keeps the places of each kind apart.
    let places = Arc::new(Semaphore::new(CALLS_MAX + WAITS_MAX));
    let room = Arc::new(Semaphore::new(GATHERED_BYTES_MAX));
    let mut removed = pin!(async {
        membership.removed(from).await;
        tokio::time::sleep(REMOVAL_GRACE).await;
    });
    // Ends with the connection.
    let mut tasks = JoinSet::new();
    loop {
        let (frame, bytes) = tokio::select! {
            frame = read_frame(&mut reader) => frame?,
            // It hears why when it comes back.
            () = &mut removed => return Ok(()),
        };
        received.inc_by(bytes as u64);
        let Frame::Call(piece) = frame else {
            return Err(WireError::Unexpected("a connection for calls carries calls"));
        };
        let id = piece.id;
        let Some(body) = gathering.add(piece, 0)? else {
            continue;
        };
        let place = acquire(&places, 1).await;
        let (answers, room) = (Arc::clone(answers), Arc::clone(&room));
        let answerer = rpc.answerer();
        let answered = rpc.metrics.calls_answered.clone();
        tasks.spawn(async move {
            let answer = match answerer {
                Some(answerer) => fitting(answerer.answer(from, body).await),
                None => Err("the node is starting, or going down".to_owned()),
            };
            answered.inc();
            if id & NOTIFICATION_BIT != 0 {
                return;
            }
            let bytes = answer.as_ref().map_or(0, Bytes::len);
            let bytes = if bytes > PIECE_BYTES {
                bytes.min(GATHERED_BYTES_MAX)
            } else {
                0
            };
            let share = (place, acquire(&room, bytes).await);
            answers.push(RpcMessage {
                id,
                body: answer,
                with: share,
            });
        });
        while let Some(ended) = tasks.try_join_next() {
            if let Err(error) = ended {
                tracing::error!(%from, %error, "an RPC handler's task ended early");
                return Err(WireError::Unexpected("a call that cannot be answered"));
            }
        }
    }
}

async fn acquire(semaphore: &Arc<Semaphore>, permits: usize) -> OwnedSemaphorePermit {
    let permits = u32::try_from(permits).expect("invariant: answers are under their limit");
    Arc::clone(semaphore)
        .acquire_many_owned(permits)
        .await
        .expect("invariant: the semaphore is never closed")
}

fn fitting(answer: Bytes) -> Result<Bytes, String> {
    if answer.len() > ANSWER_BYTES_MAX {
        Err(format!(
            "the answer has {} bytes, more than {ANSWER_BYTES_MAX}; ask for less at a time",
            answer.len()
        ))
    } else {
        Ok(answer)
    }
}
