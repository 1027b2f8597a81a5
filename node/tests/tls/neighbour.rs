//! A neighbour on the network of three members, which has no certificate of the cluster's authority. It tries every port with every call, with
//! what it has recorded of members and clients, and with nonsense.
//!
//! The members run the same program, so each call goes to one of them, in turn.

use super::pki::{Authority, Client};
use super::{Member, form_cluster};
use crate::support::http1::{SOON, http_request, send};
use crate::support::proxy::{self, pass_on};
use crate::support::random::Random;
use crate::support::raw::Raw;
use crate::support::{eventually, loopback};
use althing_admin::{LayoutStatus, NodeStatus, paths};
use althing_api::GATEWAY_PATHS;
use althing_api::pb::authpb::UserAddOptions;
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::cluster_client::ClusterClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{
    AuthRoleListRequest, AuthStatusRequest, AuthUserAddRequest, AuthUserListRequest, LeaseGrantRequest,
    LeaseLeasesRequest, MemberListRequest, RangeRequest,
};
use althing_raft::ids::{GroupId, Index, MemberId, Term};
use althing_raft::message::{Body, Message};
use althing_shard::frame::{Frame, Hello, PROTOCOL_VERSION, Purpose};
use bytes::{Bytes, BytesMut};
use http::uri::PathAndQuery;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::future::{Ready, ready};
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, duplex, split};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tonic::Request;

const CLIENTS: u16 = 2379;
const PEERS: u16 = 2380;
const ADMIN: u16 = 2381;
/// This one speaks plain text.
const METRICS: u16 = 2378;
const PORTS: [u16; 4] = [CLIENTS, PEERS, ADMIN, METRICS];

/// A value that is stored, and the same in JSON.
const SECRET: &str = "treasure-map";
const SECRET_IN_JSON: &str = "dHJlYXN1cmUtbWFw";

/// Three times the default: a member that gets no processor for a second, because of this test and others, must not cost the leader its
/// term. The first election takes that much longer.
const ELECTION: [&str; 2] = ["--election-timeout", "3000"];

/// Connections between members whose recordings are sent again. Six streams of messages go between three members, and some calls.
const STREAMS: usize = 8;

/// A term that the cluster does not reach by itself.
const LATER: Term = Term(1_000);

/// Damaged pieces of recordings that the neighbour sends. Each costs the member a handshake at most, which takes milliseconds.
const DAMAGED: usize = 200;

/// Methods that have no path in the JSON gateway.
const GRPC_ONLY: [&str; 3] = [
    "/etcdserverpb.KV/RangeStream",
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
];

const METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];

/// Messages of gRPC: an empty one, and one with two texts. That is a key and a value, the ends of a range, or a name and a password.
const MESSAGES: [&[u8]; 2] = [b"", b"\x0a\x01a\x12\x01z"];

/// Cuts the end off, and changes some bytes.
fn damage(bytes: &[u8], random: &mut Random) -> Vec<u8> {
    let mut damaged = bytes[..=random.index(bytes.len())].to_vec();
    for _ in 0..random.below(4) {
        let at = random.index(damaged.len());
        damaged[at] = random.below(256).to_le_bytes()[0];
    }
    damaged
}

fn check_hides_secret(answer: &[u8], what: &str) {
    for secret in [SECRET, SECRET_IN_JSON] {
        let shown = answer.windows(secret.len()).any(|part| part == secret.as_bytes());
        assert!(!shown, "{what} shows a stored value");
    }
}

/// Has a client with a good certificate send a request, and gives the bytes that a neighbour sees of it.
async fn record(client: &Client, host: &str, port: u16, protocol: &[u8], request: &[u8]) -> Vec<u8> {
    let (near, far) = duplex(64 << 10);
    let (sent, mut heard) = split(far);
    let (mut from_member, to_member) = TcpStream::connect((host, port)).await.unwrap().into_split();
    let mut recorded = Vec::new();
    let forth = pass_on(sent, to_member, |said| {
        recorded.extend_from_slice(said);
        ready(true)
    });
    // It fails once the client is gone.
    let back = copy(&mut from_member, &mut heard);
    let talk = async {
        let mut socket = client.connect_over(near, host, protocol).await.unwrap();
        socket.write_all(request).await.unwrap();
        socket.flush().await.unwrap();
        socket.read_u8().await.expect("an answer");
    };
    let talk = async { tokio::join!(forth, back, talk) };
    let (passed, _, ()) = timeout(SOON, talk).await.expect("an end");
    passed.unwrap();
    recorded
}

/// What callers have said to members, connection by connection.
type Overheard = Arc<Mutex<Vec<Vec<u8>>>>;

/// Writes down what one more caller says to a member.
fn overhear(overheard: Overheard) -> impl FnMut(&[u8]) -> Ready<bool> {
    let number = {
        let mut all = overheard.lock();
        all.push(Vec::new());
        all.len() - 1
    };
    move |said: &[u8]| {
        overheard.lock()[number].extend_from_slice(said);
        ready(true)
    }
}

/// Has one member say to another what would end the present leader's term: it calls itself the leader of a later one.
fn pose(from: &NodeStatus, to: &NodeStatus) -> Bytes {
    let (sender, receiver): (MemberId, MemberId) = (from.member_id.parse().unwrap(), to.member_id.parse().unwrap());
    let cluster = to.cluster_id.as_deref().unwrap();
    let hello = Frame::Hello(Hello {
        version: PROTOCOL_VERSION,
        cluster: u64::from_str_radix(cluster, 16).unwrap(),
        from: sender,
        to: receiver,
        address: from.peer_address.clone(),
        purpose: Purpose::Messages,
    });
    let heartbeat = |group| Message {
        group,
        from: sender,
        to: receiver,
        term: LATER,
        body: Body::Heartbeat {
            commit: Index::ZERO,
            round: 0,
        },
    };
    let heartbeats = [GroupId::META, GroupId::FIRST_SHARD].map(heartbeat);
    let mut said = BytesMut::new();
    hello.encode_to(&mut said);
    Frame::Messages(heartbeats.into()).encode_to(&mut said);
    said.freeze()
}

/// A document of the admin API, as a member sees it.
async fn read<T: DeserializeOwned>(member: &Member, ours: &Authority, path: &str) -> T {
    let own = ours.member(&member.host);
    let answer = Client::new(&[ours], Some(&own))
        .ask_admin(&member.host, "GET", path)
        .await;
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    serde_json::from_str(body).unwrap()
}

/// A member's process, and everything else that the neighbour must leave as it is. All members say the same of that.
async fn state(member: &Member, ours: &Authority) -> (u32, String) {
    let client = Client::new(&[ours], Some(&ours.client()));
    let channel = client.channel(&member.host).await.unwrap();
    let everything = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        ..RangeRequest::default()
    };
    let keys = KvClient::new(channel.clone()).range(everything).await.unwrap();
    let keys = keys.into_inner();
    let revision = keys.header.map(|header| header.revision);
    let request = MemberListRequest { linearizable: true };
    let members = ClusterClient::new(channel.clone()).member_list(request).await.unwrap();
    let mut auth = AuthClient::new(channel.clone());
    let status = auth.auth_status(AuthStatusRequest {}).await.unwrap().into_inner();
    let users = auth.user_list(AuthUserListRequest {}).await.unwrap().into_inner().users;
    let roles = auth.role_list(AuthRoleListRequest {}).await.unwrap().into_inner().roles;
    let leases = LeaseClient::new(channel).lease_leases(LeaseLeasesRequest {}).await;
    // Not the shard map's version: the quota is written down a moment after the start.
    let layout: LayoutStatus = read(member, ours, paths::LAYOUT).await;
    let placed = layout.members.iter().map(|member| (&member.id, member.state));
    let placed: Vec<_> = placed.collect();
    let keyspaces = layout.keyspaces.iter();
    let keyspaces: Vec<_> = keyspaces
        .map(|keyspace| (&keyspace.name, keyspace.state, keyspace.desired_shards, keyspace.port))
        .collect();
    let process: NodeStatus = read(member, ours, paths::STATUS).await;
    let leaders: BTreeSet<_> = process
        .shards
        .iter()
        .map(|shard| (shard.id, shard.term, &shard.leader))
        .collect();
    let text = format!(
        "revision {revision:?}, keys {:?}, members {:?}, users {users:?}, roles {roles:?}, \
         authentication {} at {}, leases {:?}, layout {placed:?} {keyspaces:?}, leaders {leaders:?}",
        keys.kvs,
        members.into_inner().members,
        status.enabled,
        status.auth_revision,
        leases.unwrap().into_inner().leases,
    );
    (process.process_id.unwrap(), text)
}

/// The states of all members.
async fn states(members: &[Member], ours: &Authority) -> Vec<(u32, String)> {
    let mut states = Vec::new();
    for member in members {
        states.push(state(member, ours).await);
    }
    states
}

/// The paths of the admin API, as its own document lists them, for members, keyspaces and shards that exist.
async fn admin_paths(member: &Member, ours: &Authority) -> Vec<String> {
    let document: serde_json::Value = read(member, ours, paths::OPENAPI).await;
    let id = read::<NodeStatus>(member, ours, paths::STATUS).await.member_id;
    let declared = document["paths"].as_object().unwrap().keys();
    let mut found: Vec<String> = declared
        .map(|path| {
            let id = if path.starts_with(paths::MEMBERS) {
                id.as_str()
            } else {
                "1"
            };
            path.replace("{id}", id).replace("{name}", "default")
        })
        .collect();
    assert!(found.len() > 10, "{found:?}");
    found.extend(["/", "/docs", paths::OPENAPI].map(str::to_owned));
    found
}

/// Calls a method over a connection of its own.
async fn call(stranger: &Client, host: &str, method: &'static str, message: &'static [u8]) -> Result<Bytes, String> {
    let mut grpc = tonic::client::Grpc::new(stranger.channel(host).await?);
    grpc.ready().await.map_err(|error| error.to_string())?;
    let request = Request::new(tokio_stream::once(Bytes::from_static(message)));
    let answers = grpc.streaming(request, PathAndQuery::from_static(method), Raw).await;
    let mut answers = answers.map_err(|status| status.to_string())?.into_inner();
    let answer = answers.message().await.map_err(|status| status.to_string())?;
    Ok(answer.unwrap_or_default())
}

/// Tries every call of etcd's API, over gRPC and over the JSON gateway.
async fn call_everything(stranger: &Client, hosts: &[&str]) {
    let methods: BTreeSet<_> = GATEWAY_PATHS.iter().map(|(_, method)| *method).collect();
    let methods = methods.into_iter().chain(GRPC_ONLY);
    let calls = methods.flat_map(|method| MESSAGES.map(|message| (method, message)));
    for ((method, message), host) in calls.zip(hosts.iter().cycle()) {
        let called = timeout(SOON, call(stranger, host, method, message)).await;
        let refused = called.unwrap_or_else(|_| panic!("{method} has no end"));
        assert!(refused.is_err(), "{method} answers {refused:?}");
    }
    for ((path, _), host) in GATEWAY_PATHS.iter().zip(hosts.iter().cycle()) {
        let request = http_request("POST", &format!("/v3/{path}"), r#"{"key":"AA==","range_end":"AA=="}"#);
        let asked = timeout(SOON, stranger.ask(host, CLIENTS, &request)).await;
        assert_eq!(asked.as_deref(), Ok(""), "{path}");
    }
}

/// Tries every path of the admin API with every method of HTTP. Callers without a certificate get only the probes.
async fn administer(stranger: &Client, hosts: &[&str], paths: &[String], has_certificate: bool) {
    let requests = paths.iter().flat_map(|path| METHODS.map(|method| (method, path)));
    for ((method, path), host) in requests.zip(hosts.iter().cycle()) {
        let asked = timeout(SOON, stranger.ask_admin(host, method, path)).await;
        let answer = asked.unwrap_or_else(|_| panic!("{method} {path} has no end"));
        check_hides_secret(answer.as_bytes(), path);
        if has_certificate {
            assert_eq!(answer, "", "{method} {path}");
        } else if !(["GET", "HEAD"].contains(&method) && ["/healthz", "/readyz"].contains(&path.as_str())) {
            assert!(answer.starts_with("HTTP/1.1 403"), "{method} {path}: {answer}");
        }
    }
}

/// Poses as another member at each peer port, behind a handshake of its own.
async fn greet(stranger: &Client, hosts: &[&str], lies: &[Bytes]) {
    for (host, lie) in hosts.iter().zip(lies) {
        for protocol in ["althing-peer", "h2", "http/1.1"] {
            if let Ok(socket) = stranger.connect(host, PEERS, protocol.as_bytes()).await {
                assert_eq!(send(socket, lie, false).await, b"", "{protocol}");
            }
        }
    }
}

/// Sends recordings to every port of every member, whole and damaged. Those of TLS reach a port of plain text too, and the other way round.
async fn replay(recordings: &[Vec<u8>], nameless: &Client, hosts: &[&str]) {
    for recording in recordings {
        for (host, port) in hosts.iter().flat_map(|host| PORTS.map(|port| (*host, port))) {
            let socket = TcpStream::connect((host, port)).await.unwrap();
            check_hides_secret(&send(socket, recording, true).await, "a replay");
        }
    }
    let mut random = Random(17);
    for _ in 0..DAMAGED {
        let recording = &recordings[random.index(recordings.len())];
        let damaged = damage(recording, &mut random);
        let (host, port) = (hosts[random.index(hosts.len())], PORTS[random.index(PORTS.len())]);
        let socket = TcpStream::connect((host, port)).await.unwrap();
        check_hides_secret(&send(socket, &damaged, true).await, "a damaged replay");
    }
    // The admin port also hears callers without a certificate.
    let request = http_request("PUT", "/v1/keyspaces/default", r#"{"shards":2}"#);
    for host in hosts.iter().cycle().take(DAMAGED / 4) {
        let damaged = damage(request.as_bytes(), &mut random);
        let socket = nameless.connect(host, ADMIN, b"http/1.1").await.unwrap();
        check_hides_secret(&send(socket, &damaged, true).await, "a damaged request");
    }
}

/// Asks the port of metrics, which speaks plain text, for all that the other ports have.
async fn ask_for_more_than_metrics(hosts: &[&str], admin_paths: &[String]) {
    let calls = GATEWAY_PATHS.iter().map(|(path, _)| format!("/v3/{path}"));
    let paths = calls.chain(admin_paths.iter().cloned());
    let requests = paths.flat_map(|path| ["GET", "POST"].map(|method| (method, path.clone())));
    for ((method, path), host) in requests.zip(hosts.iter().cycle()) {
        let socket = TcpStream::connect((*host, METRICS)).await.unwrap();
        let answer = send(socket, http_request(method, &path, "").as_bytes(), false).await;
        check_hides_secret(&answer, &path);
        let is_api = path.starts_with("/v");
        assert!(!is_api || answer.starts_with(b"HTTP/1.1 404"), "{method} {path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_neighbour_without_a_certificate_of_the_cluster_changes_reads_and_breaks_nothing() {
    let (ours, foreign) = (Authority::new("ours"), Authority::new("foreign"));
    let mut members = ["a", "b", "c"].map(Member::new);
    let overheard = Overheard::default();
    for member in &mut members {
        member.flags = &ELECTION;
        member.peer_host = loopback();
        let listener = TcpListener::bind((member.peer_host.as_str(), PEERS)).await.unwrap();
        let (address, overheard) = (format!("{}:{PEERS}", member.host), Arc::clone(&overheard));
        // Other members call the proxy instead.
        tokio::spawn(proxy::run(listener, address, move || overhear(Arc::clone(&overheard))));
    }
    form_cluster(&mut members, &ours).await;
    let hosts = members.each_ref().map(|member| member.host.as_str());

    // What others do. Authentication is off, so a client that got in could do everything.
    let client = Client::new(&[&ours], Some(&ours.client()));
    let channel = client.channel(hosts[0]).await.unwrap();
    let grant = LeaseGrantRequest { id: 7, ttl: 3600 };
    LeaseClient::new(channel.clone()).lease_grant(grant).await.unwrap();
    let user = AuthUserAddRequest {
        name: "app".to_owned(),
        options: Some(UserAddOptions { no_password: true }),
        ..AuthUserAddRequest::default()
    };
    AuthClient::new(channel).user_add(user).await.unwrap();
    let body = format!(r#"{{"key":"{SECRET_IN_JSON}","value":"{SECRET_IN_JSON}"}}"#);
    let put = http_request("POST", "/v3/kv/put", &body);
    let of_member = Client::new(&[&ours], Some(&ours.member(hosts[0])));
    let look = http_request("GET", paths::STATUS, "");
    let of_clients = [
        record(&client, hosts[0], CLIENTS, b"http/1.1", put.as_bytes()).await,
        record(&of_member, hosts[0], ADMIN, b"http/1.1", look.as_bytes()).await,
    ];
    let before = eventually("all members know all of them, and say the same", || async {
        let seen = states(&members, &ours).await;
        let agree = seen.iter().all(|(_, state)| *state == seen[0].1);
        // A new cluster writes down one by one where clients reach its members.
        let known = hosts
            .iter()
            .all(|host| seen[0].1.contains(&format!("https://{host}:{CLIENTS}")));
        if agree && known {
            Ok(seen)
        } else {
            Err(format!("{seen:?}"))
        }
    })
    .await;
    assert!(before[0].1.contains(SECRET), "{before:?}");

    // The value has gone from member to member by now.
    let mut recordings = overheard.lock().clone();
    for recording in &recordings {
        check_hides_secret(recording, "what members say to each other");
    }
    // Members that found a cluster ask each other again and again, and hang up. The streams are longer.
    recordings.sort_by_key(|recording| Reverse(recording.len()));
    recordings.truncate(STREAMS);
    let mut statuses = Vec::new();
    for member in &members {
        statuses.push(read::<NodeStatus>(member, &ours, paths::STATUS).await);
    }
    let others = statuses.iter().cycle().skip(1);
    let lies: Vec<Bytes> = statuses.iter().zip(others).map(|(to, from)| pose(from, to)).collect();
    recordings.extend(of_clients);
    recordings.push(put.into_bytes());
    recordings.extend(lies.iter().map(|lie| lie.to_vec()));

    let admin_paths = admin_paths(&members[0], &ours).await;
    let nameless = Client::new(&[&ours], None);
    let stranger = Client::new(&[&ours], Some(&foreign.member(hosts[0])));
    let tries = async |neighbour: &Client, has_certificate: bool| {
        call_everything(neighbour, &hosts).await;
        administer(neighbour, &hosts, &admin_paths, has_certificate).await;
        greet(neighbour, &hosts, &lies).await;
    };
    tokio::join!(tries(&nameless, false), tries(&stranger, true), async {
        replay(&recordings, &nameless, &hosts).await;
        ask_for_more_than_metrics(&hosts, &admin_paths).await;
    });

    // No other leader either.
    assert_eq!(states(&members, &ours).await, before);
    for member in &members {
        client.write(&member.host).await.unwrap();
        assert!(!member.log().contains("panicked"));
    }
}
