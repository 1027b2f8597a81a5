//! Clients that go on calling, and take none of their small responses.

use super::shares::{loud_and_quiet, neighbour_is_served};
use crate::keyspaces::{channel, put};
use crate::support::{Node, PATIENCE, eventually, http2};
use althing_admin::KeyspaceLimits;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{LeaseLeasesRequest, RangeRequest};
use prost::Message;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

/// More than a tenant's share of the calls.
const CALLS_BEYOND_SHARE: usize = 4_000;
/// What a connection may have open. With their responses they would exceed the member's limit.
const STREAMS_MAX: usize = 65_000;
const RANGE: &str = "/etcdserverpb.KV/Range";

fn range() -> RangeRequest {
    RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    }
}

fn grpc(message: &[u8]) -> Vec<u8> {
    [&http2::message_prefix(message.len()), message].concat()
}

/// The bytes of a connection with so many calls.
fn calls(window: usize, method: &str, path: &str, body: &[u8], count: usize) -> Vec<u8> {
    let (headers, mut sent) = (http2::headers(method, "loud", path), http2::preface(window));
    for stream in (1..2 * count).step_by(2) {
        sent.extend(http2::frame(http2::HEADERS, stream, &headers));
        sent.extend(http2::frame(http2::LAST_DATA, stream, body));
    }
    sent
}

async fn fill(node: &Node) {
    put(&channel(node, 2379, "loud").await, "k", &"v".repeat(3_800)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_counts_for_its_tenant_until_its_response_is_sent() {
    let mut cluster = loud_and_quiet(KeyspaceLimits::default()).await;
    let node = &cluster.nodes[0];
    fill(node).await;
    let loud = KvClient::new(channel(node, 2379, "loud").await);
    let leases = LeaseClient::new(channel(node, 2379, "loud").await);
    let read = async || {
        let read = loud.clone().range(range()).await;
        read.map(drop).map_err(|status| status.message().to_owned())
    };
    for (path, body) in [
        (RANGE, grpc(&range().encode_to_vec())),
        ("/etcdserverpb.Lease/LeaseLeases", grpc(&[])),
        ("/v3/kv/range", br#"{"key":"aw=="}"#.to_vec()),
    ] {
        let mut sockets = Vec::new();
        // A few at a time, so that they do not fill the share while they run.
        for _ in 0..CALLS_BEYOND_SHARE / 200 {
            let mut socket = TcpStream::connect(node.client_address()).await.unwrap();
            socket.write_all(&calls(0, "POST", path, &body, 200)).await.unwrap();
            sockets.push(socket);
            let _ = read().await;
            // These calls queue at the lessor, where a read does not wait for them.
            let _ = leases.clone().lease_leases(LeaseLeasesRequest {}).await;
        }
        eventually(path, async || match read().await {
            Err(refusal) if refusal == "etcdserver: too many requests" => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
        neighbour_is_served(node).await;
        drop(sockets);
        eventually("the share is free", read).await;
    }
    cluster.check("unread responses").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_takes_neither_refusals_nor_probes_is_closed() {
    let mut cluster = loud_and_quiet(KeyspaceLimits::default()).await;
    let node = &cluster.nodes[0];
    fill(node).await;
    let closed = || {
        let log = std::fs::read_to_string(node.log_path()).unwrap();
        log.matches("closing a client connection: it does not read").count()
    };
    for sent in [
        calls(1 << 20, "POST", RANGE, &grpc(&range().encode_to_vec()), STREAMS_MAX),
        calls(0, "GET", "/version", &[], STREAMS_MAX),
    ] {
        let (before, mut socket) = (closed(), TcpStream::connect(node.client_address()).await.unwrap());
        // The member may close it before the end.
        let _ = tokio::time::timeout(PATIENCE, socket.write_all(&sent)).await.unwrap();
        eventually("the connection is closed", async || {
            (closed() > before).then_some(()).ok_or("it is open".to_owned())
        })
        .await;
        neighbour_is_served(node).await;
    }
    cluster.check("unread refusals").await;
}
