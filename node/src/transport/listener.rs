//! Incoming connections of peers: handshake, then messages, calls or a snapshot.
//!
//! Any program can connect, and only a hello says which member it is. So a connection without one gives way to newer ones: programs that
//! send nothing must not keep out a member that comes back.

use crate::net::accept::Acceptor;
use crate::net::connection::Connection;
use crate::net::permits::ConnectionPermits;
use crate::telemetry::metrics::Peer;
use crate::transport::Transport;
use crate::transport::demand::take_pings;
use crate::transport::frame_io::{READ_BUFFER_BYTES, WireError, read_frame};
use crate::transport::handshake::{Adopt, hear};
use crate::transport::incumbents::IncumbentStream;
use crate::transport::rpc;
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::replicas::member_info::MemberInfo;
use althing_shard::Event;
use althing_shard::frame::{Frame, Hello, HelloReply, Purpose};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// Connections whose hello is not answered yet: all members of a large cluster at once.
const HANDSHAKES_MAX: usize = 256;
/// Frames that wait for the event loop. A follower behind takes its time, and what does not fit is repeated.
const FRAMES_MAX: usize = 8_192;

/// Accepts until the task is aborted. `connections_max` is what the process can afford.
pub(crate) async fn run(
    mut acceptor: Acceptor,
    transport: Arc<Transport>,
    joiner: Arc<impl Adopt>,
    connections_max: usize,
) {
    let handshakes = ConnectionPermits::new(HANDSHAKES_MAX.min(connections_max));
    loop {
        let (mut socket, from) = acceptor.accept().await;
        let (place, mut visit) = handshakes.take().await;
        let (transport, joiner) = (Arc::clone(&transport), Arc::clone(&joiner));
        tokio::spawn(async move {
            let serving = async {
                let hello = tokio::select! {
                    biased;
                    hello = hear(&mut socket) => hello?,
                    () = visit.over() => return Err(WireError::Refused("it said nothing, and others came".to_owned())),
                };
                drop(visit);
                transport.greet(&hello, &mut socket, from, &*joiner).await?;
                drop(place);
                transport.serve(socket, from, hello).await
            };
            if let Err(error) = serving.await {
                tracing::debug!(%from, %error, "a peer's connection ended");
            }
        });
    }
}

/// Serves a connection on a worker thread, until it ends or is not waited for any more.
async fn serve_on(
    thread: &Handle,
    serving: impl Future<Output = Result<(), WireError>> + Send + 'static,
) -> Result<(), WireError> {
    let mut task = JoinSet::new();
    task.spawn_on(serving, thread);
    match task.join_next().await {
        Some(Ok(served)) => served,
        // It ends early with its runtime.
        Some(Err(_)) | None => Ok(()),
    }
}

impl Transport {
    /// Answers a hello.
    async fn greet(
        &self,
        hello: &Hello,
        socket: &mut Connection,
        from: SocketAddr,
        joiner: &impl Adopt,
    ) -> Result<(), WireError> {
        self.handshake.answer(hello, socket, from, joiner).await?;
        if hello.cluster == 0 {
            // Two nodes without a cluster: the other one asks which member is here. They may end up in different clusters, so neither opens a
            // stream to the other for it.
            return Err(WireError::Refused("a node without a cluster only asked".to_owned()));
        }
        self.peers.called(hello.from, hello.purpose);
        // A member that was down during a `member update` still announces its old address.
        let listed = self.stores.get(GroupId::META).and_then(|meta| meta.member(hello.from));
        let listed = MemberInfo::decode(&listed.unwrap_or_default());
        self.replicas.tell(Event::PeerSeen {
            member: hello.from,
            address: listed.peer_address_for(&hello.address).to_owned(),
        });
        Ok(())
    }

    /// Serves it until it ends, or a newer one of the same peer takes its place.
    async fn serve(self: Arc<Self>, socket: Connection, addr: SocketAddr, hello: Hello) -> Result<(), WireError> {
        let from = hello.from;
        let stranger = !self.status.shares_groups_with(from);
        let Some(mut connection) = self.peers.incoming.take(from, addr, hello.purpose, stranger) else {
            return Err(WireError::Refused(format!("{from} is one stranger too many")));
        };
        let serving = async {
            match hello.purpose {
                Purpose::Messages => {
                    let (socket, this) = (socket.detach()?, Arc::clone(&self));
                    let stream = self.handshake.incumbents.register(&hello);
                    let serving = async move { this.messages(socket.attach()?, from, &stream).await };
                    serve_on(self.threads.for_messages(), serving).await
                }
                Purpose::Calls => {
                    let (socket, this) = (socket.detach()?, Arc::clone(&self));
                    serve_on(self.threads.for_calls(), async move {
                        let membership = &this.handshake.membership;
                        rpc::serve(socket.attach()?, membership, &this.rpc, from).await
                    })
                    .await
                }
                Purpose::Snapshot => self.snapshot_receiver.receive(socket, from).await,
            }
        };
        tokio::select! {
            served = serving => served,
            () = connection.lost() => Err(WireError::Refused("another connection of this peer took its place".to_owned())),
        }
    }

    async fn messages(&self, socket: Connection, from: MemberId, stream: &IncumbentStream) -> Result<(), WireError> {
        let received = self
            .metrics
            .peer_received
            .get_or_create_owned(&Peer { peer: from.to_string() });
        let (reader, writer) = socket.into_split();
        let mut reader = tokio::io::BufReader::with_capacity(READ_BUFFER_BYTES, reader);
        let mut removed = pin!(self.handshake.membership.removed(from));
        loop {
            let (frame, bytes) = tokio::select! {
                frame = read_frame(&mut reader) => frame?,
                config = &mut removed => {
                    let goodbye = Frame::HelloReply(HelloReply::Removed { config });
                    writer.write_all(&goodbye.encode()).await?;
                    return Ok(());
                }
            };
            received.inc_by(bytes as u64);
            let Frame::Messages(mut messages) = frame else {
                return Err(WireError::Unexpected("a stream carries messages"));
            };
            if messages.iter().any(|message| message.from != from) {
                return Err(WireError::Unexpected("a message of another member"));
            }
            stream.spoke();
            self.peers.spoke(from);
            if take_pings(&mut messages) {
                writer.write_all(&Frame::Messages(Vec::new()).encode()).await?;
                if messages.is_empty() {
                    continue;
                }
            }
            // Full: drop it, as a network would.
            let _ = self.replicas.try_tell(Event::Messages(messages), FRAMES_MAX);
        }
    }
}
