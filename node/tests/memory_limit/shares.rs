//! What clients make a member hold before and beside their commands, and what passes a rate limit.

use super::cluster::{LimitedCluster, Scale};
use super::loads::assert_names_limit;
use crate::keyspaces::{asked, channel, put};
use crate::many_tenants::create_as;
use crate::support::requests::{self, changes_of, next};
use crate::support::{Node, PATIENCE, eventually, http2};
use althing_admin::{KeyspaceLimits, KeyspaceRequest};
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::watch_client::WatchClient;
use althing_api::pb::etcdserverpb::watch_request::RequestUnion;
use althing_api::pb::etcdserverpb::{
    Compare, LeaseGrantRequest, LeaseKeepAliveRequest, RangeRequest, RequestOp, TxnRequest, WatchRequest, request_op,
};
use althing_api::pb::v3electionpb::LeaderRequest;
use althing_api::pb::v3electionpb::election_client::ElectionClient;
use futures::future::join_all;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tonic::codec::CompressionEncoding;

const TOO_MANY: &str = "etcdserver: too many requests";

pub(super) async fn loud_and_quiet(limits: KeyspaceLimits) -> LimitedCluster {
    let cluster = LimitedCluster::start(Scale::Quick, 1).await;
    create_as(&cluster.nodes, "loud", &KeyspaceRequest { limits, ..asked(1) }).await;
    create_as(&cluster.nodes, "quiet", &asked(1)).await;
    cluster
}

pub(super) async fn neighbour_is_served(node: &Node) {
    let (quiet, large) = (channel(node, 2379, "quiet").await, "x".repeat(200_000));
    put(&quiet, "k", &large).await;
    let endpoint = node.endpoint().origin("http://quiet".parse().unwrap());
    let mut watch = requests::open(&endpoint, vec![changes_of(&large, "", 0)])
        .await
        .unwrap();
    assert!(!next(&mut watch).await.canceled);
}

/// Begins calls on one connection. Each announces a message of this length, and never sends it.
pub(crate) async fn stall(node: &Node, tenant: &str, path: &str, calls: usize, length: usize) -> TcpStream {
    let headers = http2::headers("POST", tenant, path);
    let mut sent = http2::preface(http2::DEFAULT_WINDOW);
    for stream in (1..2 * calls).step_by(2) {
        sent.extend(http2::frame(http2::HEADERS, stream, &headers));
        sent.extend(http2::frame(http2::DATA, stream, &http2::message_prefix(length)));
    }
    let mut socket = TcpStream::connect(node.client_address()).await.unwrap();
    socket.write_all(&sent).await.unwrap();
    socket
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_calls_use_up_only_their_own_tenants_share() {
    let mut cluster = loud_and_quiet(KeyspaceLimits::default()).await;
    let node = &cluster.nodes[0];
    let loud = KvClient::new(channel(node, 2379, "loud").await);
    for (path, calls, length) in [
        ("/etcdserverpb.KV/Put", 150, 500_000),
        ("/etcdserverpb.KV/Put", 1_000, 30_000),
        ("/v3lockpb.Lock/Lock", 150, 500_000),
        ("/etcdserverpb.Watch/Watch", 150, 500_000),
    ] {
        let range = RangeRequest {
            key: vec![7; 2 * length].into(),
            ..RangeRequest::default()
        };
        let read = async || {
            loud.clone()
                .range(range.clone())
                .await
                .map_err(|status| status.message().to_owned())
        };
        eventually("the share is free", read).await;
        let _stalled = stall(node, "loud", path, calls, length).await;
        // A read among the first calls would leave its room free.
        neighbour_is_served(node).await;
        let refusal = eventually(path, || async {
            let reads = join_all([read(), read(), read()]).await;
            reads.into_iter().find_map(Result::err).ok_or("served".to_owned())
        });
        assert_eq!(refusal.await, TOO_MANY);
        neighbour_is_served(node).await;
    }
    cluster.check("stalled calls").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_on_streams_whose_responses_are_not_read_count_for_their_tenant() {
    const STREAMS: usize = 200;
    const REQUESTS: usize = 64;
    let mut cluster = loud_and_quiet(KeyspaceLimits::default()).await;
    let node = &cluster.nodes[0];
    let endpoint = node
        .endpoint()
        .origin("http://loud".parse().unwrap())
        .initial_stream_window_size(0);
    let request = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(changes_of(&"k".repeat(32_000), "", 0))),
    };
    let (mut streams, sent) = (Vec::new(), tokio::sync::watch::Sender::new(0));
    for stream in 1..=STREAMS {
        let (request, counter) = (request.clone(), sent.clone());
        let requests = tokio_stream::iter((0..REQUESTS).map(move |_| {
            counter.send_modify(|sent| *sent += 1);
            request.clone()
        }));
        streams.push(WatchClient::new(endpoint.connect_lazy()).watch(requests).await.unwrap());
        let mut sent = sent.subscribe();
        tokio::time::timeout(PATIENCE, sent.wait_for(|sent| *sent == stream * REQUESTS))
            .await
            .unwrap()
            .unwrap();
    }
    neighbour_is_served(node).await;
    drop(streams);
    cluster.check("unread streams").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn renewals_under_way_count_for_their_tenant() {
    let mut cluster = loud_and_quiet(KeyspaceLimits::default()).await;
    let node = &cluster.nodes[0];
    let endpoint = node
        .endpoint()
        .origin("http://loud".parse().unwrap())
        .initial_stream_window_size(64);
    let leases = LeaseClient::new(endpoint.connect_lazy());
    let streams = join_all((0..400).map(async |_| {
        let renewals = futures::stream::iter(vec![LeaseKeepAliveRequest { id: 7 }; 4_000]);
        let mut responses = leases.clone().lease_keep_alive(renewals).await?.into_inner();
        responses.message().await.map(|_| responses)
    }))
    .await;
    assert!(streams.iter().any(Result::is_ok));
    assert!(
        streams
            .iter()
            .filter_map(|stream| stream.as_ref().err())
            .all(|status| status.message().starts_with(TOO_MANY))
    );
    neighbour_is_served(node).await;
    drop(streams);
    cluster.check("renewals").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn watch_keys_names_and_operations_count_by_their_memory() {
    let mut cluster = loud_and_quiet(KeyspaceLimits::default()).await;
    let node = &cluster.nodes[0];
    let loud = channel(node, 2379, "loud").await;
    let create = RequestUnion::CreateRequest(changes_of(&"k".repeat(1_000_000), "", 0));
    let creates = vec![
        WatchRequest {
            request_union: Some(create)
        };
        300
    ];
    let mut watches = WatchClient::new(loud.clone())
        .watch(tokio_stream::iter(creates))
        .await
        .unwrap()
        .into_inner();
    let mut reasons = Vec::new();
    for _ in 0..300 {
        reasons.push(next(&mut watches).await.cancel_reason);
    }
    reasons.dedup();
    assert_eq!(reasons, ["", TOO_MANY]);

    // Less than a megabyte, with 74,088 ranges.
    let level = |request| TxnRequest {
        success: vec![RequestOp { request: Some(request) }; 42],
        ..TxnRequest::default()
    };
    let range = RangeRequest {
        key: "k".into(),
        ..RangeRequest::default()
    };
    let nested = (0..2).fold(level(request_op::Request::RequestRange(range)), |txn, _| {
        level(request_op::Request::RequestTxn(txn))
    });
    assert_eq!(
        KvClient::new(loud.clone()).txn(nested).await.unwrap_err().message(),
        TOO_MANY
    );

    // A megabyte that the same transaction reads back 1,764 times.
    let range = RangeRequest {
        key: "own".into(),
        ..RangeRequest::default()
    };
    let mut read_back = level(request_op::Request::RequestTxn(level(
        request_op::Request::RequestRange(range),
    )));
    read_back
        .success
        .insert(0, requests::put("own", &"v".repeat(1_000_000)));
    assert_names_limit(&KvClient::new(loud.clone()).txn(read_back).await.unwrap_err());

    let (mut election, mut observers) = (
        ElectionClient::new(loud)
            .send_compressed(CompressionEncoding::Gzip)
            .accept_compressed(CompressionEncoding::Gzip),
        Vec::new(),
    );
    for _ in 0..8 {
        observers.push(
            election
                .observe(LeaderRequest {
                    name: vec![7; 1_000_000].into(),
                })
                .await,
        );
    }
    assert!(
        observers[0].is_ok()
            && observers[7]
                .as_ref()
                .is_err_and(|status| status.message().starts_with(TOO_MANY))
    );
    neighbour_is_served(node).await;
    cluster.check("large keys").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn beyond_its_rate_a_control_plane_keeps_its_heartbeats_and_small_updates_wait() {
    let cluster = loud_and_quiet(KeyspaceLimits {
        requests_per_second: Some(20),
        ..KeyspaceLimits::default()
    })
    .await;
    let kv = KvClient::new(channel(&cluster.nodes[0], 2379, "loud").await);
    let served = async |count: usize, key: &str, bytes: usize| {
        let update = TxnRequest {
            compare: vec![Compare {
                key: key.to_owned().into(),
                ..Compare::default()
            }],
            success: vec![requests::put(key, &"v".repeat(bytes))],
            failure: Vec::new(),
        };
        let all = join_all((0..count).map(async |_| kv.clone().txn(update.clone()).await)).await;
        all.into_iter().flatten().count()
    };
    let (large, small, heartbeats) = tokio::join!(
        biased;
        served(200, "/registry/secrets/a/b", 20_000),
        served(15, "/registry/pods/a/b", 2_000),
        served(35, "/registry/leases/kube-node-lease/b", 500),
    );
    assert!(large < 200);
    assert_eq!((small, heartbeats), (15, 35));
}

#[tokio::test(flavor = "multi_thread")]
async fn beyond_its_rate_a_kube_apiserver_renews_its_endpoint() {
    let cluster = loud_and_quiet(KeyspaceLimits {
        requests_per_second: Some(20),
        ..KeyspaceLimits::default()
    })
    .await;
    let loud = channel(&cluster.nodes[0], 2379, "loud").await;
    let reads = async |count: usize, key: &'static str| {
        let range = RangeRequest {
            key: key.into(),
            ..RangeRequest::default()
        };
        let all = join_all((0..count).map(async |_| KvClient::new(loud.clone()).range(range.clone()).await)).await;
        all.into_iter().flatten().count()
    };
    let grant = async |_| {
        let request = LeaseGrantRequest { ttl: 15, id: 0 };
        LeaseClient::new(loud.clone()).lease_grant(request).await
    };
    let (others, own, grants) = tokio::join!(
        biased;
        reads(200, "/registry/pods/a/b"),
        reads(15, "/registry/masterleases/10.0.0.1"),
        join_all((0..15).map(grant)),
    );
    assert!(others < 200);
    assert_eq!((own, grants.into_iter().flatten().count()), (15, 15));
}
