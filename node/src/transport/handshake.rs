//! How a connection between members begins.
//!
//! The caller says which member of which cluster it is, and which member it wants. The other side accepts, or says why not. A member
//! that was removed from the cluster learns it here.
//!
//! With TLS, both have shown a certificate of the cluster's authority before. That says that they are members of this cluster or of another
//! one with the same authority; which member it is, and of which cluster, is what they say here.

use crate::clock::Clock;
use crate::net::connect::Connector;
use crate::net::connection::Connection;
use crate::net::socket_options::tune;
use crate::node_info::NodeInfo;
use crate::replica::membership::Membership;
use crate::transport::frame_io::{WireError, read_frame, read_hello, write_frame};
use crate::transport::incumbents::IncumbentStreams;
use althing_admin::recovery::has_gone_on;
use althing_raft::ids::MemberId;
use althing_shard::frame::{Frame, Hello, HelloReply, PREVIOUS_PROTOCOL_VERSION, PROTOCOL_VERSION, Purpose};
use async_trait::async_trait;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Time for the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Questions for the standing of the member at an address: its id, its cluster, and once more if another member came there in between.
const STANDING_QUESTIONS: usize = 3;

/// Lets an empty node into the cluster that calls it.
#[async_trait]
pub(crate) trait Adopt: Send + Sync + 'static {
    /// Says which cluster the node is in then; `None` if it cannot join.
    async fn adopt(&self, cluster: u64) -> Option<u64>;

    /// What the node, which is in no cluster, answers to one that names none either.
    fn prospect(&self) -> HelloReply;

    /// Hears that a member of a cluster looks for another member at the address of this node, which is in no cluster: the other member was
    /// here before.
    fn sought(&self, call: &Hello);
}

/// What is known of the member at an address.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Standing {
    /// Its id.
    pub(crate) member: MemberId,
    /// Where it belongs.
    pub(crate) place: Place,
}

/// Where a member belongs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Place {
    /// To this cluster.
    Cluster(u64),
    /// To none: it founds one with others, and holds the first log of this one.
    Founds(Option<u64>),
    /// To none: it waits until a client invites it.
    Waits,
    /// To none: it waits for its operator.
    Operated,
}

/// Begins connections, as the caller and as the member that is called.
pub(crate) struct Handshake {
    pub(super) node: Arc<NodeInfo>,
    pub(super) membership: Arc<Membership>,
    connector: Connector,
    pub(super) election_timeout: Duration,
    pub(super) incumbents: IncumbentStreams,
    /// The address of the process because of which a peer refused this one.
    pub(super) original: OnceLock<String>,
    /// Peers that have accepted a stream of this process. The rival that they name may be the rest of that stream.
    accepted_by: Mutex<BTreeSet<MemberId>>,
}

impl Handshake {
    #[must_use]
    pub(super) fn new(
        node: Arc<NodeInfo>,
        membership: Arc<Membership>,
        connector: Connector,
        election_timeout: Duration,
        clock: Clock,
    ) -> Self {
        Self {
            node,
            membership,
            connector,
            election_timeout,
            incumbents: IncumbentStreams::new(clock, election_timeout),
            original: OnceLock::new(),
            accepted_by: Mutex::default(),
        }
    }

    /// Connects and says hello.
    ///
    /// # Errors
    /// If no address answers in time, or the member there refuses.
    pub(super) async fn connect(
        &self,
        peer: MemberId,
        address: &str,
        purpose: Purpose,
    ) -> Result<Connection, WireError> {
        let spoken = self.node.protocol();
        match self.connect_once(peer, address, purpose).await {
            Err(_) if self.node.protocol() != spoken => self.connect_once(peer, address, purpose).await,
            connected => connected,
        }
    }

    async fn connect_once(&self, peer: MemberId, address: &str, purpose: Purpose) -> Result<Connection, WireError> {
        let mut attempts = self.connector.connect(address, purpose, self.election_timeout).await?;
        let mut last = WireError::Timeout;
        while let Some(attempt) = attempts.next().await {
            let connected = match attempt {
                Ok((socket, addr)) => self.greet(peer, socket, purpose).await.map(|socket| (socket, addr)),
                Err(error) => Err(error.into()),
            };
            match connected {
                Ok((socket, addr)) => {
                    self.connector.resolver.answered(address, addr);
                    return Ok(socket);
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Says which member lives at an address; `guess` is one that may.
    ///
    /// # Errors
    /// If none answers, or one of another cluster or version.
    pub(super) async fn who_is_at(&self, guess: MemberId, address: &str) -> Result<MemberId, WireError> {
        match self.ask_at(self.cluster(), guess, address).await? {
            HelloReply::Accepted => Ok(guess),
            HelloReply::WrongMember { member } => Ok(member),
            reply @ (HelloReply::OtherCluster { .. }
            | HelloReply::Version { .. }
            | HelloReply::Removed { .. }
            | HelloReply::Duplicate { .. }
            | HelloReply::Waits
            | HelloReply::Founds { .. }) => Err(WireError::Refused(refusal(&reply).unwrap_or_default())),
        }
    }

    /// Says which member lives at an address, and where it belongs. An empty node stays empty.
    ///
    /// # Errors
    /// If none answers, one of another version, or one that does not know yet where it belongs.
    pub(super) async fn standing_at(&self, address: &str) -> Result<Standing, WireError> {
        // No member has this id.
        let mut guess = MemberId(0);
        for _ in 0..STANDING_QUESTIONS {
            // Asked in the name of no cluster, each member names its own.
            let place = match self.ask_at(0, guess, address).await? {
                HelloReply::WrongMember { member } => {
                    guess = member;
                    continue;
                }
                HelloReply::Accepted => Place::Operated,
                HelloReply::Waits => Place::Waits,
                HelloReply::Founds { cluster } => Place::Founds(Some(cluster).filter(|cluster| *cluster != 0)),
                HelloReply::OtherCluster { cluster } if cluster != 0 => Place::Cluster(cluster),
                reply @ (HelloReply::OtherCluster { .. }
                | HelloReply::Version { .. }
                | HelloReply::Removed { .. }
                | HelloReply::Duplicate { .. }) => {
                    return Err(WireError::Refused(refusal(&reply).unwrap_or_default()));
                }
            };
            return Ok(Standing { member: guess, place });
        }
        Err(WireError::Unexpected("another member each time"))
    }

    /// Says hello to what lives at an address, and hangs up.
    async fn ask_at(&self, cluster: u64, guess: MemberId, address: &str) -> Result<HelloReply, WireError> {
        // Not as a stream: the member's own one would lose its place.
        let purpose = Purpose::Snapshot;
        let mut attempts = self.connector.connect(address, purpose, self.election_timeout).await?;
        let mut last = WireError::Timeout;
        let mut socket = loop {
            match attempts.next().await {
                Some(Ok((socket, _))) => break socket,
                Some(Err(error)) => last = error.into(),
                None => return Err(last),
            }
        };
        // One address is enough: the others get no connection.
        drop(attempts);
        self.hello(cluster, guess, &mut socket, purpose).await
    }

    /// This node's cluster; 0 if it is in none.
    fn cluster(&self) -> u64 {
        self.node.cluster().unwrap_or_default()
    }

    /// Says hello to what answers at an address of the peer.
    async fn greet(&self, peer: MemberId, mut socket: Connection, purpose: Purpose) -> Result<Connection, WireError> {
        let reply = self.hello(self.cluster(), peer, &mut socket, purpose).await?;
        if purpose == Purpose::Messages {
            self.note_duplicate(peer, &reply);
        }
        if let HelloReply::OtherCluster { cluster: other @ 1.. } = reply
            && let Some(own) = self.node.cluster().filter(|own| has_gone_on(peer.0, *own, other))
        {
            self.membership.note_survivor(peer, own);
        }
        match refusal(&reply) {
            None => Ok(socket),
            Some(reason) => {
                self.note_removed(&reply);
                Err(WireError::Refused(reason))
            }
        }
    }

    async fn hello(
        &self,
        cluster: u64,
        peer: MemberId,
        socket: &mut Connection,
        purpose: Purpose,
    ) -> Result<HelloReply, WireError> {
        let hello = Frame::Hello(Hello {
            version: self.node.protocol(),
            cluster,
            from: self.node.me,
            to: peer,
            address: self.node.advertised.peer_address.clone(),
            purpose,
        });
        let handshake = async {
            write_frame(socket, &hello).await?;
            read_frame(socket).await
        };
        let (reply, _) = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake)
            .await
            .map_err(|_| WireError::Timeout)??;
        match reply {
            Frame::HelloReply(reply) => {
                // Only a member of this cluster responds so to the previous version.
                if reply
                    == (HelloReply::Version {
                        newest: PROTOCOL_VERSION,
                    })
                {
                    self.node.require_current_protocol();
                }
                Ok(reply)
            }
            Frame::Hello(_)
            | Frame::Messages(_)
            | Frame::SnapshotHead(_)
            | Frame::SnapshotFrom(_)
            | Frame::SnapshotChunk(_)
            | Frame::SnapshotEnd
            | Frame::SnapshotReply(_)
            | Frame::Call(_)
            | Frame::Answer(_)
            | Frame::NoAnswer { .. } => Err(WireError::Unexpected("no answer to the hello")),
        }
    }

    /// The other side said goodbye.
    pub(super) fn parted(&self, reply: &HelloReply) -> WireError {
        self.note_removed(reply);
        WireError::Refused(refusal(reply).unwrap_or_default())
    }

    fn note_duplicate(&self, peer: MemberId, reply: &HelloReply) {
        let mut accepted_by = self.accepted_by.lock();
        if *reply == HelloReply::Accepted {
            accepted_by.insert(peer);
        } else if let HelloReply::Duplicate { address } = reply
            && !accepted_by.contains(&peer)
        {
            self.original.get_or_init(|| address.clone());
        }
    }

    fn note_removed(&self, reply: &HelloReply) {
        let HelloReply::Removed { config } = reply else { return };
        let before = self.membership.is_removed();
        self.membership.set_removed_by(*config);
        if self.membership.is_removed() && !before {
            tracing::warn!(%config, "this member was removed from its cluster; it serves nothing any more");
        }
    }

    /// Answers a hello. An empty node may join the caller's cluster before that, so this must not be interrupted.
    ///
    /// # Errors
    /// If the caller is refused.
    pub(super) async fn answer(
        &self,
        hello: &Hello,
        socket: &mut Connection,
        from: SocketAddr,
        joiner: &impl Adopt,
    ) -> Result<(), WireError> {
        tune(socket, hello.purpose, self.election_timeout)?;
        let reply = self.judge(hello, joiner).await;
        write_frame(socket, &Frame::HelloReply(reply.clone())).await?;
        if reply != HelloReply::Accepted {
            return Err(WireError::Refused(format!(
                "{} from {}: {reply:?}",
                hello.address, hello.from
            )));
        }
        self.connector.resolver.called(&hello.address, from);
        Ok(())
    }

    async fn judge(&self, hello: &Hello, joiner: &impl Adopt) -> HelloReply {
        let other_version = HelloReply::Version {
            newest: PROTOCOL_VERSION,
        };
        if !(PREVIOUS_PROTOCOL_VERSION..=PROTOCOL_VERSION).contains(&hello.version) {
            return other_version;
        }
        if hello.to != self.node.me {
            // Members ask at any address which member is there; a stream of messages is for the one that they know there.
            let expected = hello.purpose == Purpose::Messages && hello.cluster != 0;
            if expected && self.node.cluster().is_none() {
                joiner.sought(hello);
            }
            return HelloReply::WrongMember { member: self.node.me };
        }
        let cluster = match self.node.cluster() {
            Some(cluster) => cluster,
            // A peer that knows this member's random id has it from the list of members, so its cluster wants this member.
            None if hello.cluster != 0 => joiner.adopt(hello.cluster).await.unwrap_or_default(),
            None => return joiner.prospect(),
        };
        if cluster != hello.cluster {
            return HelloReply::OtherCluster { cluster };
        }
        if hello.version == PROTOCOL_VERSION {
            self.node.require_current_protocol();
        }
        if hello.version < self.node.protocol() {
            other_version
        } else if let Some(config) = self.membership.look_soon(hello.from).await {
            HelloReply::Removed { config }
        } else if let Some(address) = self.incumbents.rival_of(hello).await {
            tracing::warn!(
                member = %hello.from, connected = address, refused = hello.address,
                "refused a second process with a member's id; was its volume copied?"
            );
            HelloReply::Duplicate { address }
        } else {
            HelloReply::Accepted
        }
    }
}

/// Hears whose connection it is.
///
/// # Errors
/// If the other side says no hello in time.
pub(super) async fn hear(socket: &mut Connection) -> Result<Hello, WireError> {
    let first = tokio::time::timeout(HANDSHAKE_TIMEOUT, read_hello(socket))
        .await
        .map_err(|_| WireError::Timeout)?;
    let Frame::Hello(hello) = first? else {
        return Err(WireError::Unexpected("a connection starts with a hello"));
    };
    Ok(hello)
}

fn refusal(reply: &HelloReply) -> Option<String> {
    match reply {
        HelloReply::Accepted => None,
        HelloReply::OtherCluster { cluster: 0 } | HelloReply::Waits | HelloReply::Founds { .. } => {
            Some("the peer is in no cluster yet".to_owned())
        }
        HelloReply::OtherCluster { cluster } => Some(format!("the peer belongs to cluster {cluster:016x}")),
        HelloReply::WrongMember { member } => Some(format!("member {member} lives there now; was the volume wiped?")),
        HelloReply::Version { newest } if *newest < PROTOCOL_VERSION => {
            Some("the peer runs a release that this cluster has left behind; upgrade it".to_owned())
        }
        HelloReply::Version { newest } => Some(format!(
            "the peer speaks protocol version {newest} and this build {PROTOCOL_VERSION}"
        )),
        HelloReply::Duplicate { address } => Some(format!(
            "another process with this member's id is connected, at {address}"
        )),
        HelloReply::Removed { config } if config.0 == 0 => Some("the peer's list of members lacks this one".to_owned()),
        HelloReply::Removed { .. } => Some("the leader says that this member was removed from the cluster".to_owned()),
    }
}
