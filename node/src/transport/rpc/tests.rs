use super::chunks::{Gathering, Outbox, RpcMessage, Says};
use super::*;
use crate::config::RunArgs;
use crate::net::accept::Acceptor;
use crate::net::connect::Connector;
use crate::net::socket_options::Caller;
use crate::node_info::NodeInfo;
use crate::replica::Replicas;
use crate::setup::Setup;
use crate::storage::disk_space::DiskSpace;
use crate::transport::Transport;
use crate::transport::frame_io::{read_hello, write_frame};
use crate::transport::handshake::Adopt;
use crate::transport::listener;
use althing_raft::entry::ConfigState;
use althing_raft::ids::{GroupId, Index, Term};
use althing_raft::io::{Role, SoftState};
use althing_raft::message::{Body, Message};
use althing_routing::replicas::member_info::MemberInfo;
use althing_shard::frame::{Frame, HEADER_BYTES, Header, Hello, HelloReply, Piece};
use bytes::BytesMut;
use std::net::{Ipv4Addr, SocketAddr};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{Barrier, Notify};

const CLUSTER: u64 = 0xc1;
const SOON: Duration = Duration::from_secs(10);
/// Connections from peers that may say hello at the same time.
const CONNECTIONS: usize = 16;
/// These nodes send no heartbeats. With this election timeout none counts as silent before a test has ended.
const PATIENT: &str = "50s";
const A: MemberId = MemberId(0xa);
const B: MemberId = MemberId(0xb);

/// What calls and answers of a node need, without a database.
struct Node {
    me: MemberId,
    replicas: Replicas,
    transport: Arc<Transport>,
    addr: SocketAddr,
    /// Its sockets' thread.
    runtime: Option<Runtime>,
}

struct NoNode;

#[async_trait]
impl Adopt for NoNode {
    async fn adopt(&self, _cluster: u64) -> Option<u64> {
        None
    }

    fn prospect(&self) -> HelloReply {
        HelloReply::Accepted
    }

    fn sought(&self, _call: &Hello) {}
}

impl Node {
    async fn start(me: MemberId, cluster: u64) -> Self {
        Self::start_at(me, cluster, SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await
    }

    async fn start_at(me: MemberId, cluster: u64, at: SocketAddr) -> Self {
        Self::start_with(me, cluster, at, PATIENT).await
    }

    async fn start_with(me: MemberId, cluster: u64, at: SocketAddr, election_timeout: &str) -> Self {
        let settings = format!(
            "name = 'n'\ndata_dir = '/nowhere'\nclient_addr = '127.0.0.1:1'\npeer_addr = '{at}'\nadmin_addr = '127.0.0.1:1'\n\
             election_timeout = '{election_timeout}'"
        );
        let config = RunArgs::default().resolve(Some(&settings)).unwrap();
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .unwrap();
        // Spawned, because a port belongs to the runtime that binds it.
        let acceptor = runtime.spawn(Acceptor::bind(config.peer_addr.into(), Caller::Peer, None));
        let acceptor = acceptor.await.unwrap().unwrap();
        let addr = acceptor.addr().network().unwrap();
        let info = MemberInfo {
            peer_address: addr.to_string(),
            ..MemberInfo::default()
        };
        let node = NodeInfo::new(me, info, BTreeMap::new(), String::new());
        node.set_cluster(cluster);
        let disk_space = DiskSpace::new(config.data_dir.clone(), 0);
        let setup = Setup::new(config, Clock::start(), node);
        let replicas = Replicas::new(&setup, 0);
        let connector = Connector::default();
        let threads = PeerThreads::new(vec![runtime.handle().clone()], 1);
        let transport = Transport::new(&setup, &replicas, disk_space, connector, threads);
        runtime.spawn(listener::run(
            acceptor,
            Arc::clone(&transport),
            Arc::new(NoNode),
            CONNECTIONS,
        ));
        let handle = Arc::clone(&replicas.handle);
        // There is no event loop: a majority confirms whatever this node says.
        runtime.spawn(async move { handle.confirm_reads().await });
        Self {
            me,
            replicas,
            transport,
            addr,
            runtime: Some(runtime),
        }
    }

    /// Tells it where the others live.
    fn knows(&self, others: &[&Self]) {
        let book = others.iter().map(|node| (node.me, node.addr.to_string())).collect();
        self.transport.peers.update(book);
    }

    async fn call(&self, to: MemberId, body: impl Into<Bytes>) -> Result<Bytes, RpcError> {
        self.transport.rpc.call(to, CallKind::Prompt, body.into(), SOON).await
    }

    /// Leads, with these members.
    fn leads(&self, voters: &[MemberId]) {
        let config = ConfigState {
            voters: voters.iter().copied().collect(),
            index: Index(1),
            ..ConfigState::default()
        };
        self.replicas.status.set_soft(
            GroupId::META,
            SoftState {
                role: Role::Leader,
                leader: Some(self.me),
                term: Term(1),
                config,
            },
        );
    }

    fn die(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.die();
    }
}

async fn pair() -> (Node, Node) {
    let (a, b) = (Node::start(A, CLUSTER).await, Node::start(B, CLUSTER).await);
    a.knows(&[&b]);
    b.knows(&[&a]);
    (a, b)
}

/// Answers with the caller and the body.
struct Echo;

fn echoed(from: MemberId, body: &[u8]) -> Bytes {
    [&from.0.to_le_bytes()[..], body].concat().into()
}

#[async_trait]
impl RpcHandler for Echo {
    async fn answer(&self, from: MemberId, body: Bytes) -> Bytes {
        echoed(from, &body)
    }
}

/// Answers once so many wait for it.
struct Together(Barrier);

#[async_trait]
impl RpcHandler for Together {
    async fn answer(&self, from: MemberId, body: Bytes) -> Bytes {
        self.0.wait().await;
        echoed(from, &body)
    }
}

/// Never answers; says when it was asked.
#[derive(Default)]
struct Mute(Notify);

#[async_trait]
impl RpcHandler for Mute {
    async fn answer(&self, _: MemberId, _: Bytes) -> Bytes {
        self.0.notify_one();
        std::future::pending().await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_under_way_together_are_answered_in_any_order_and_each_caller_gets_its_own_answer() {
    const CALLS: usize = 1_000;
    let (a, b) = pair().await;
    // No call is answered before all have come: none waits for another one's answer.
    let together = Arc::new(Together(Barrier::new(CALLS)));
    b.transport.rpc.answer_by(&together);
    let a = Arc::new(a);
    let calls: Vec<_> = (0..CALLS)
        .map(|number| {
            let a = Arc::clone(&a);
            tokio::spawn(async move {
                let body = Bytes::from(number.to_string());
                assert_eq!(a.call(B, body.clone()).await, Ok(echoed(A, &body)));
            })
        })
        .collect();
    for call in calls {
        call.await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notification_arrives_and_calls_go_on_after_it() {
    let (a, b) = pair().await;
    let together = Arc::new(Together(Barrier::new(2)));
    b.transport.rpc.answer_by(&together);
    assert!(a.transport.rpc.notify(B, "news".into()));
    assert_eq!(a.call(B, "x").await, Ok(echoed(A, b"x")));
    assert!(!a.transport.rpc.notify(A, "news".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn both_nodes_call_each_other_and_themselves() {
    let (a, b) = pair().await;
    let echo = Arc::new(Echo);
    a.transport.rpc.answer_by(&echo);
    b.transport.rpc.answer_by(&echo);
    let (there, back, here) = tokio::join!(a.call(B, "x"), b.call(A, "y"), a.call(A, "z"));
    assert_eq!(there, Ok(echoed(A, b"x")));
    assert_eq!(back, Ok(echoed(B, b"y")));
    assert_eq!(here, Ok(echoed(A, b"z")));
}

#[tokio::test(flavor = "multi_thread")]
async fn bodies_far_longer_than_a_frame_come_back_whole_among_small_ones() {
    let (a, b) = pair().await;
    let echo = Arc::new(Echo);
    b.transport.rpc.answer_by(&echo);
    let long: Bytes = (0..40_usize << 20).map(|at| (at % 251) as u8).collect();
    let small = async {
        for number in 0..100_u8 {
            assert_eq!(a.call(B, vec![number]).await, Ok(echoed(A, &[number])));
        }
    };
    let (whole, empty, ()) = tokio::join!(a.call(B, long.clone()), a.call(B, ""), small);
    assert!(whole.unwrap() == echoed(A, &long));
    assert_eq!(empty, Ok(echoed(A, b"")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_dies_fails_its_calls_and_is_found_again_when_it_is_back() {
    // An address of this test's own: no other process can take its port while the peer is dead.
    let [.., high, low] = std::process::id().to_be_bytes();
    let home = SocketAddr::from(([127, 1 + high % 250, low, 250], 2380));
    let (a, mut b) = (Node::start(A, CLUSTER).await, Node::start_at(B, CLUSTER, home).await);
    a.knows(&[&b]);
    let mute = Arc::new(Mute::default());
    b.transport.rpc.answer_by(&mute);
    let (broken, ()) = tokio::join!(a.call(B, "x"), async {
        mute.0.notified().await;
        b.die();
    });
    assert_eq!(broken, Err(RpcError::Broken(B)));
    assert!(RpcError::Broken(B).may_have_happened());
    let gone = a.call(B, "x").await.unwrap_err();
    assert!(matches!(gone, RpcError::Unreachable { peer: B, .. }), "{gone}");
    assert!(!gone.may_have_happened());

    let again = Node::start_at(B, CLUSTER, home).await;
    let echo = Arc::new(Echo);
    again.transport.rpc.answer_by(&echo);
    let found = tokio::time::timeout(SOON, async {
        while a.call(B, "x").await != Ok(echoed(A, b"x")) {
            tokio::task::yield_now().await;
        }
    });
    found.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_that_say_nothing_keep_no_member_out() {
    /// If each of them had the time for a hello, the last ones would get their turn after a minute.
    const SILENT: usize = 12 * CONNECTIONS;
    let (a, b) = (Node::start(A, CLUSTER).await, Node::start(B, CLUSTER).await);
    let mut silent = Vec::new();
    for _ in 0..SILENT {
        silent.push(TcpStream::connect(b.addr).await.unwrap());
    }
    let echo = Arc::new(Echo);
    b.transport.rpc.answer_by(&echo);
    a.knows(&[&b]);
    assert_eq!(a.call(B, "x").await, Ok(echoed(A, b"x")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_takes_too_long_is_given_up_and_does_not_hold_up_others() {
    let (a, b) = pair().await;
    let mute = Arc::new(Mute::default());
    b.transport.rpc.answer_by(&mute);
    for _ in 0..3 {
        let call = a
            .transport
            .rpc
            .call(B, CallKind::Waits, Bytes::new(), Duration::from_millis(20));
        let given_up = call.await;
        assert_eq!(given_up, Err(RpcError::Timeout(B)));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_into_another_cluster_or_to_another_member_are_refused() {
    let a = Node::start(A, CLUSTER).await;
    let other = Node::start(B, CLUSTER + 1).await;
    a.knows(&[&other]);
    let RpcError::Unreachable { reason, .. } = a.call(B, "x").await.unwrap_err() else {
        panic!("another cluster's member answered");
    };
    assert_eq!(reason, format!("the peer belongs to cluster {:016x}", CLUSTER + 1));

    let somebody = MemberId(0xd);
    a.transport.peers.update([(somebody, other.addr.to_string())].into());
    let RpcError::Unreachable { reason, .. } = a.call(somebody, "x").await.unwrap_err() else {
        panic!("another member answered");
    };
    assert!(reason.contains("member 000000000000000b lives there now"), "{reason}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_removed_is_told_so_also_in_the_middle_of_its_calls() {
    let (a, b) = pair().await;
    let mute = Arc::new(Mute::default());
    b.transport.rpc.answer_by(&mute);
    b.leads(&[A, B]);
    let begun = Instant::now();
    let (broken, ()) = tokio::join!(a.call(B, "x"), async {
        mute.0.notified().await;
        b.leads(&[B]);
    });
    assert!(
        begun.elapsed() >= server::REMOVAL_GRACE,
        "it may finish its transactions"
    );
    assert_eq!(broken, Err(RpcError::Broken(B)));
    let refused = a.call(B, "x").await.unwrap_err();
    assert!(
        matches!(&refused, RpcError::Unreachable { reason, .. } if reason.contains("removed")),
        "{refused}"
    );
    assert!(a.replicas.membership.is_removed());
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_address_or_an_answerer_a_call_says_so() {
    let (a, b) = pair().await;
    let nobody = MemberId(0xe);
    assert_eq!(a.call(nobody, "x").await, Err(RpcError::NoAddress(nobody)));
    let silent = a.call(B, "x").await.unwrap_err();
    assert!(matches!(silent, RpcError::NoAnswer { peer: B, .. }), "{silent}");
    assert_eq!(a.call(A, "x").await, Err(RpcError::Stopped));
    // The handler ends with its owner.
    let echo = Arc::new(Echo);
    b.transport.rpc.answer_by(&echo);
    assert_eq!(a.call(B, "x").await, Ok(echoed(A, b"x")));
    drop(echo);
    assert!(matches!(a.call(B, "x").await, Err(RpcError::NoAnswer { .. })));
    // One that left is forgotten at once.
    a.transport.peers.update(BTreeMap::new());
    assert_eq!(a.call(B, "x").await, Err(RpcError::NoAddress(B)));
    a.transport.rpc.close();
    assert_eq!(a.call(B, "x").await, Err(RpcError::Stopped));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_round_trip_to_a_peer_is_measured_if_it_answers() {
    let (a, b) = pair().await;
    let measured = |times: u32| {
        let line = format!("althing_peer_round_trip_seconds_count{{peer=\"{B}\"}} {times}\n");
        a.transport.metrics.text().contains(&line)
    };
    round_trips::measure(&a.transport.rpc, B).await;
    assert!(measured(0));
    let echo = Arc::new(Echo);
    b.transport.rpc.answer_by(&echo);
    round_trips::measure(&a.transport.rpc, B).await;
    assert!(measured(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn beyond_what_may_be_under_way_calls_are_refused_at_once_and_places_come_back() {
    /// Only calls that say `x` wait for each other.
    struct SelectiveBarrier(Together);

    #[async_trait]
    impl RpcHandler for SelectiveBarrier {
        async fn answer(&self, from: MemberId, body: Bytes) -> Bytes {
            if body == "x" {
                self.0.answer(from, body).await
            } else {
                Bytes::new()
            }
        }
    }

    let (a, b) = pair().await;
    let full = Arc::new(SelectiveBarrier(Together(Barrier::new(CALLS_MAX))));
    b.transport.rpc.answer_by(&full);
    let long = Bytes::from(vec![0; CALL_BYTES_MAX]);
    {
        let call = a.call(B, long.clone());
        tokio::pin!(call);
        // Polled once: it is under way.
        tokio::select! {
            biased;
            _ = &mut call => panic!("answered before all have come"),
            () = std::future::ready(()) => {}
        }
        assert_eq!(a.call(B, "x").await, Err(RpcError::Busy(B)));
        let longer = Bytes::from(vec![0; CALL_BYTES_MAX + 1]);
        assert_eq!(a.call(B, longer).await, Err(RpcError::TooLong(CALL_BYTES_MAX + 1)));
    }
    // A call that was given up keeps its place for a while. Once another one is answered, all places are free.
    let a = Arc::new(a);
    let free = tokio::time::timeout(SOON, async {
        while a.call(B, "free").await == Err(RpcError::Busy(B)) {
            tokio::task::yield_now().await;
        }
    });
    free.await.unwrap();
    let (done, mut ended) = tokio::sync::mpsc::unbounded_channel();
    for _ in 0..2 * CALLS_MAX {
        let (a, done) = (Arc::clone(&a), done.clone());
        tokio::spawn(async move {
            // The test may have seen enough.
            let _ = done.send(a.call(B, "x").await);
        });
    }
    let mut busy = 0;
    while let Some(answer) = ended.recv().await {
        match answer {
            Err(RpcError::Busy(B)) => busy += 1,
            Ok(_) => break,
            Err(error) => panic!("{error}"),
        }
    }
    assert!(busy > 0, "none of twice as many was refused");
}

#[tokio::test]
async fn a_peer_that_says_nothing_any_more_counts_as_gone() {
    let a = Node::start(A, CLUSTER).await;
    // Shakes hands and sleeps.
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    a.transport
        .peers
        .update([(B, socket.local_addr().unwrap().to_string())].into());
    let peer = tokio::spawn(async move {
        let mut asleep = Vec::new();
        loop {
            let (mut socket, _) = socket.accept().await.unwrap();
            read_hello(&mut socket).await.unwrap();
            write_frame(&mut socket, &Frame::HelloReply(HelloReply::Accepted))
                .await
                .unwrap();
            asleep.push(socket);
        }
    });
    let connection = a.transport.rpc.connection(B, Duration::from_millis(100));
    let link = Link::open(connection, a.runtime.as_ref().unwrap().handle());
    assert_eq!(
        link.call(CallKind::Prompt, "x".into(), 0).await,
        Err(RpcError::Broken(B))
    );
    peer.abort();
}

/// A node that counts a peer as silent after two seconds.
async fn impatient() -> Node {
    Node::start_with(A, CLUSTER, SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), "1s").await
}

#[tokio::test]
async fn calls_to_a_peer_that_shows_no_sign_of_life_end_long_before_their_deadlines() {
    let a = impatient().await;
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    a.transport
        .peers
        .update([(B, socket.local_addr().unwrap().to_string())].into());
    // Answers on the stream and on the connection for calls, and then stands still. As for a frozen process, its kernel still accepts
    // connections.
    let freezes = async {
        let mut open = Vec::new();
        for _ in 0..2 {
            let (mut socket, _) = socket.accept().await.unwrap();
            read_hello(&mut socket).await.unwrap();
            write_frame(&mut socket, &Frame::HelloReply(HelloReply::Accepted))
                .await
                .unwrap();
            open.push(socket);
        }
        std::future::pending::<()>().await;
    };
    let calls = async {
        assert_eq!(a.call(B, "under way").await, Err(RpcError::Broken(B)));
        assert_eq!(a.call(B, "later").await, Err(RpcError::Silent(B)));
        assert!(!RpcError::Silent(B).may_have_happened());
    };
    tokio::select! {
        () = freezes => {}
        () = calls => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_that_takes_long_and_shows_signs_of_life_is_not_given_up() {
    let (a, b) = (impatient().await, Node::start(B, CLUSTER).await);
    a.knows(&[&b]);
    b.knows(&[&a]);
    let mute = Arc::new(Mute::default());
    b.transport.rpc.answer_by(&mute);
    let beats = async {
        loop {
            let alive = Message {
                group: GroupId::META,
                from: B,
                to: A,
                term: Term::ZERO,
                body: Body::Alive { boot: 1 },
            };
            b.transport.peers.send(A, vec![alive]);
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    // Longer than a silent peer would be waited for.
    let call = a
        .transport
        .rpc
        .call(B, CallKind::Waits, Bytes::new(), Duration::from_secs(3));
    tokio::select! {
        () = beats => {}
        answer = call => assert_eq!(answer, Err(RpcError::Timeout(B))),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn in_a_large_cluster_a_call_opens_the_stream_and_pings_show_that_its_peer_lives() {
    let (a, b) = (impatient().await, Node::start(B, CLUSTER).await);
    let book = (B.0..B.0 + 20).map(|id| (MemberId(id), b.addr.to_string()));
    a.transport.peers.update(book.collect());
    let mute = Arc::new(Mute::default());
    b.transport.rpc.answer_by(&mute);
    // Longer than a silent peer would be waited for.
    let call = a
        .transport
        .rpc
        .call(B, CallKind::Waits, "x".into(), Duration::from_secs(3));
    assert_eq!(call.await, Err(RpcError::Timeout(B)));
    assert_eq!(a.transport.peers.connected(), [B]);
    assert!(a.transport.peers.missed().is_empty());
}

fn parcel(id: u64, len: usize) -> RpcMessage<()> {
    RpcMessage {
        id,
        body: Ok(Bytes::from(vec![id as u8; len])),
        with: (),
    }
}

#[test]
fn a_small_body_does_not_wait_for_the_rest_of_a_long_one() {
    let mut outbox = Outbox::new(Says::Answers);
    outbox.extend([parcel(1, 3 << 20), parcel(2, 3)]);
    let mut out = BytesMut::new();
    outbox.fill(&mut out);
    let mut ids = Vec::new();
    while !out.is_empty() {
        let header = Header::decode(out.split_to(HEADER_BYTES)[..].try_into().unwrap()).unwrap();
        let Ok(Frame::Answer(piece)) = header.decode_body(out.split_to(header.len).freeze()) else {
            panic!("an answer was sent");
        };
        ids.push((piece.id, piece.last));
    }
    assert_eq!(ids, [(2, true), (1, false)]);
    assert!(!outbox.is_empty());
}

fn piece(id: u64, last: bool, body: &'static str) -> Piece {
    Piece {
        id,
        last,
        body: body.into(),
    }
}

#[test]
fn pieces_are_put_together_by_call_and_no_more_than_allowed_is_kept() {
    let mut gathering = Gathering::new(6);
    assert_eq!(gathering.add(piece(1, false, "abc"), 0).unwrap(), None);
    assert_eq!(
        gathering.add(piece(2, true, "much longer, but whole"), 0).unwrap(),
        Some("much longer, but whole".into())
    );
    assert_eq!(gathering.add(piece(3, false, "uv"), 0).unwrap(), None);
    assert_eq!(gathering.add(piece(1, true, "d"), 0).unwrap(), Some("abcd".into()));
    // What is whole counts no more.
    assert_eq!(gathering.add(piece(3, false, "wx"), 0).unwrap(), None);
    assert_eq!(gathering.add(piece(4, false, "yz"), 0).unwrap(), None);
    assert!(gathering.add(piece(5, false, "!"), 0).is_err());
    // Nor can nothing be sent for ever.
    assert!(Gathering::new(6).add(piece(1, false, ""), 0).is_err());
}

#[test]
fn a_peer_begins_no_more_calls_than_may_be_under_way() {
    let mut gathering = Gathering::new(2 * CALLS_MAX);
    let last = CALLS_MAX as u64;
    for id in 0..last {
        assert_eq!(gathering.add(piece(id, false, "x"), 0).unwrap(), None);
    }
    assert_eq!(gathering.add(piece(0, true, "y"), 0).unwrap(), Some("xy".into()));
    assert_eq!(gathering.add(piece(last, false, "x"), 0).unwrap(), None);
    assert!(gathering.add(piece(last + 1, false, "x"), 0).is_err());
}
