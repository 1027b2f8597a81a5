//! Clients' connections: more than a process has file descriptors, and their end when it stops.

mod balance;
mod withdrawal;

use crate::keyspaces::{asked, channel, put};
use crate::many_tenants::create_as;
use crate::support::requests::{changes_of, next, open};
use crate::support::{Node, eventually, http1, leader};
use althing_admin::KeyspaceRequest;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::{PutRequest, RangeRequest, WatchCreateRequest};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tonic::transport::Channel;

/// The test holds the other end of every connection, so it needs as many file descriptors itself.
pub(crate) fn raise_own_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let current = maximum;
    setrlimit(Resource::Nofile, Rlimit { current, maximum }).unwrap();
}

/// A client with a connection of its own, after its first read.
async fn client(node: &Node) -> KvClient<Channel> {
    let channel = node
        .endpoint()
        .timeout(Duration::from_secs(30))
        .connect()
        .await
        .unwrap();
    let mut kv = KvClient::new(channel);
    read(&mut kv).await;
    kv
}

async fn read(kv: &mut KvClient<Channel>) -> Vec<u8> {
    let request = RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    };
    let answer = kv.range(request).await.unwrap().into_inner();
    answer.kvs.first().map(|kv| kv.value.to_vec()).unwrap_or_default()
}

/// Repeats that if it fails: a busy machine may elect another leader.
async fn write(kv: &mut KvClient<Channel>, value: Vec<u8>) {
    let request = PutRequest {
        key: "k".into(),
        value: value.into(),
        ..PutRequest::default()
    };
    eventually("a put is taken", || {
        let (mut kv, request) = (kv.clone(), request.clone());
        async move {
            let put = kv.put(request).await;
            put.map(drop).map_err(|status| status.to_string())
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_leak_connections_take_no_file_descriptor_from_log_store_peers_and_admin() {
    raise_own_limit();
    let mut nodes: Vec<Node> = (0..3)
        .map(|ordinal| {
            let mut node = Node::prepare(&format!("a-{ordinal}"), tempfile::tempdir().unwrap(), &[]);
            node.with_ulimit("-n 256");
            node.run();
            node
        })
        .collect();
    nodes[0].bootstrap().await;
    nodes[0].add(&nodes[1]).await;
    nodes[0].add(&nodes[2]).await;
    let busy = leader(&nodes.iter().collect::<Vec<_>>()).await;
    let mut first = client(busy).await;
    // 128 are accepted, as many wait in the kernel's queue, and the others try again and again to get into the queue.
    let mut idle = JoinSet::new();
    for _ in 0..300 {
        idle.spawn(TcpStream::connect(busy.client_address()));
    }
    let status = eventually("clients wait", || async {
        let status = busy.status().await;
        let clients = status.clients.unwrap();
        // The last client may come while the member says this.
        let says = status.ready && status.not_ready_reason.contains("all 128 connections");
        if clients.connections == clients.connections_max && says {
            Ok(status)
        } else {
            Err(format!("{status:?}"))
        }
    })
    .await;
    assert_eq!(status.clients.unwrap().connections_max, 128);

    // Enough for new segments of the log, and for checkpoints of the state.
    for number in 0..24_u8 {
        write(&mut first, vec![number; 1 << 20]).await;
    }
    assert_eq!(read(&mut first).await, vec![23; 1 << 20]);
    let name = busy.name.clone();
    for node in &nodes {
        // A member stays ready during an election.
        eventually("the member is ready and knows all leaders", || async {
            let status = node.status().await;
            let serves = status.ready && status.shards.iter().all(|shard| shard.leader.is_some());
            serves.then_some(()).ok_or_else(|| format!("{status:?}"))
        })
        .await;
    }
    // The other members follow, so the connections between peers work.
    let other = nodes.iter().find(|node| node.name != name).unwrap();
    assert_eq!(read(&mut client(other).await).await.len(), 1 << 20);

    drop(idle);
    let mut late = client(nodes.iter().find(|node| node.name == name).unwrap()).await;
    assert_eq!(read(&mut late).await.len(), 1 << 20);
    assert!(nodes.iter_mut().all(|node| !node.has_ended()));
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_that_say_nothing_keep_no_probe_from_the_admin_port() {
    let mut node = Node::prepare("a-0", tempfile::tempdir().unwrap(), &[]);
    // Leaves 16 connections for the admin port.
    node.with_ulimit("-n 256");
    node.run();
    node.bootstrap().await;
    let admin = node.admin_url();
    let address = admin.strip_prefix("http://").unwrap();
    let mut silent = Vec::new();
    for number in 0..40 {
        let mut socket = TcpStream::connect(address).await.unwrap();
        if number % 2 == 0 {
            socket.write_all(b"GET /healthz HTTP/1.1\r\n").await.unwrap();
        }
        silent.push(socket);
    }
    for _ in 0..3 {
        // Kubernetes gives a probe one second. The limit here allows for a busy machine.
        let answer = timeout(Duration::from_secs(10), http1::get(address, "/healthz")).await;
        let answer = answer.expect("a probe gets in").unwrap();
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    }
    assert!(node.status().await.ready && !node.has_ended());
}

#[tokio::test(flavor = "multi_thread")]
async fn more_clients_than_the_soft_limit_are_served_while_the_hard_one_has_room() {
    const CLIENTS: usize = 1_500;
    raise_own_limit();
    let mut node = Node::prepare("a-0", tempfile::tempdir().unwrap(), &[]);
    node.with_ulimit("-S -n 1024");
    node.run();
    node.bootstrap().await;
    let mut clients = Vec::new();
    while clients.len() < CLIENTS {
        let mut connecting = JoinSet::new();
        for _ in 0..100 {
            let endpoint = node.endpoint();
            connecting.spawn(async move {
                let mut kv = KvClient::new(endpoint.connect().await.unwrap());
                read(&mut kv).await;
                kv
            });
        }
        clients.extend(connecting.join_all().await);
    }
    write(clients.first_mut().unwrap(), vec![1]).await;
    assert_eq!(read(clients.last_mut().unwrap()).await, [1]);
    let status = node.ready().await;
    assert!(status.clients.unwrap().connections >= CLIENTS as u64, "{status:?}");
    assert!(!node.has_ended());
}

/// A connection as gRPC clients open it, on which no request comes.
async fn idle(address: String) -> TcpStream {
    let mut socket = TcpStream::connect(address).await.unwrap();
    // The preface of HTTP/2 and an empty frame of settings.
    let begins = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    socket.write_all(begins).await.unwrap();
    // The member has answered when the first frame is there, which has nine bytes at least.
    socket.read_exact(&mut [0; 9]).await.unwrap();
    socket
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_thousand_idle_clients_take_little_memory_and_no_time_of_others() {
    const CLIENTS: u64 = 10_000;
    // What the other tests of this file and their members' logs take of this process, and more.
    const OTHERS: u64 = 4_000;
    // What a member counts for each: `CONNECTION_BYTES` in `net/connection_limits.rs`.
    const BYTES_OF_EACH: u64 = 64 << 10;
    // What it takes for itself meanwhile. That counts where a machine allows few clients.
    const BYTES_BESIDE: u64 = 64 << 20;
    raise_own_limit();
    let node = Node::start("a-0");
    node.bootstrap().await;
    let mut busy = client(&node).await;
    write(&mut busy, vec![1]).await;
    // Both processes have as many file descriptors as the machine allows.
    let own = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let places = node.status().await.clients.unwrap().connections_max;
    let count = CLIENTS.min(own.saturating_sub(OTHERS)).min(places.saturating_sub(10));
    if count < CLIENTS {
        eprintln!(
            "only {count} idle clients: this machine allows {own} file descriptors, and the member {places} clients"
        );
    }
    let before = node.memory();
    let mut silent = Vec::new();
    while (silent.len() as u64) < count {
        let mut connecting = JoinSet::new();
        for _ in 0..100 {
            connecting.spawn(idle(node.client_address()));
        }
        silent.extend(connecting.join_all().await);
    }
    let taken = node.memory().saturating_sub(before);
    assert!(
        taken < BYTES_BESIDE + count * BYTES_OF_EACH,
        "{taken} bytes for {count} clients"
    );
    for number in 0..100 {
        // A put takes milliseconds. The limit here allows for a busy machine.
        let written = timeout(Duration::from_secs(10), write(&mut busy, vec![number])).await;
        written.expect("a client that is not idle is served");
    }
    assert_eq!(read(&mut client(&node).await).await, [99]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_stops_serves_on_and_then_tells_quiet_watches_how_far_they_are() {
    const TENANTS: u16 = 20;
    let mut nodes = [Node::start_with("a-0", &["--shutdown-delay-max-seconds=60"])];
    nodes[0].bootstrap().await;
    for port in 4000..4000 + TENANTS {
        let request = KeyspaceRequest {
            port: Some(port),
            ..asked(1)
        };
        create_as(&nodes, &format!("t{port}"), &request).await;
    }
    let [node] = &mut nodes;
    let tenant = channel(node, 4000, "any").await;
    let watch = |progress_notify| WatchCreateRequest {
        progress_notify,
        ..changes_of("quiet", "", 0)
    };
    let mut responses = open(&node.endpoint_at(4000), vec![watch(false), watch(true)])
        .await
        .unwrap();
    assert!(next(&mut responses).await.created && next(&mut responses).await.created);
    let revision = put(&tenant, "other", "v").await;

    let signalled = Instant::now();
    node.signal(rustix::process::Signal::TERM);
    let last = next(&mut responses).await;
    assert!(signalled.elapsed() >= Duration::from_millis(50) * TENANTS.into());
    assert_eq!(
        (last.watch_id, last.header.unwrap().revision, last.canceled),
        (1, revision, false)
    );
    assert_eq!(
        responses.message().await.unwrap_err().message(),
        "etcdserver: server stopped"
    );
    assert_eq!(node.exit_code().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_that_probes_with_options_hears_whether_the_member_is_healthy() {
    let node = Node::start("a-0");
    node.status().await;
    let probe = async |path| {
        let socket = TcpStream::connect(node.client_address()).await.unwrap();
        let response = http1::send(socket, http1::http_request("OPTIONS", path, "").as_bytes(), false).await;
        String::from_utf8_lossy(&response[9..12]).into_owned()
    };
    assert_eq!(probe("/health").await, "503");
    node.bootstrap().await;
    for path in ["/health", "/livez", "/readyz", "/version"] {
        eventually(path, || async {
            Some(probe(path).await).filter(|code| code != "200").map_or(Ok(()), Err)
        })
        .await;
    }
}
