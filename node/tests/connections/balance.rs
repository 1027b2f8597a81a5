//! Connections move between members, as behind a Service.

use crate::keyspaces::{asked, channel, put};
use crate::many_tenants::create_as;
use crate::support::requests::{changes_of, next, open_with};
use crate::support::{Node, eventually, three};
use althing_admin::KeyspaceRequest;
use althing_api::pb::etcdserverpb::{WatchCreateRequest, WatchResponse};
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tonic::Streaming;
use tonic::metadata::MetadataMap;

pub(super) const PORT: u16 = 4000;

pub(super) async fn with_tenant(nodes: Vec<Node>) -> Vec<Node> {
    super::raise_own_limit();
    create_as(
        &nodes,
        "blue",
        &KeyspaceRequest {
            port: Some(PORT),
            ..asked(1)
        },
    )
    .await;
    for node in &nodes {
        put(&channel(node, PORT, "blue").await, "other", "v").await;
    }
    nodes
}

/// On a connection of its own.
pub(super) async fn watch(node: &Node, progress_notify: bool) -> Streaming<WatchResponse> {
    let mut metadata = MetadataMap::new();
    metadata.insert("hasleader", "true".parse().unwrap());
    let request = WatchCreateRequest {
        progress_notify,
        ..changes_of("k", "", 0)
    };
    let mut responses = open_with(&node.endpoint_at(PORT), vec![request], metadata)
        .await
        .unwrap();
    assert!(next(&mut responses).await.created);
    responses
}

pub(super) async fn sent_away(mut responses: Streaming<WatchResponse>) {
    let last = next(&mut responses).await;
    assert!(last.header.unwrap().revision > 1 && !last.canceled && last.events.is_empty());
    assert_eq!(
        responses.message().await.unwrap_err().message(),
        "etcdserver: server stopped"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_all_connections_sends_away_only_watches_that_can_resume() {
    let nodes = with_tenant(three().await).await;
    let plain = join_all((0..5).map(|_| watch(&nodes[0], false))).await;
    let json = althing_admin::http::direct()
        .build()
        .unwrap()
        .post(format!("{}v3/watch", nodes[0].endpoint_at(PORT).uri()));
    let json = json
        .header("grpc-metadata-hasleader", "true")
        .body(r#"{"create_request": {"key": "aw==", "progress_notify": true}}"#);
    let mut json = json.send().await.unwrap();
    let mut line = async || String::from_utf8(json.chunk().await.unwrap().unwrap().into()).unwrap();
    assert!(line().await.contains("created"));
    let caches = join_all((0..60).map(|_| watch(&nodes[0], true))).await;
    let moved = FuturesUnordered::from_iter(caches.into_iter().map(sent_away));
    assert_eq!(moved.take(10).count().await, 10);
    put(&channel(&nodes[0], PORT, "blue").await, "k", "v").await;
    assert!(line().await.contains("events"));
    for mut responses in plain {
        assert_eq!(next(&mut responses).await.events.len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_stops_closes_its_ports_and_sends_its_clients_away_one_after_the_other() {
    let mut nodes = with_tenant(three().await).await;
    let mut ends = FuturesUnordered::new();
    for _ in 0..10 {
        let watches = join_all((0..60).map(|_| watch(&nodes[0], false))).await;
        ends.extend(
            watches
                .into_iter()
                .map(async |mut responses| responses.message().await.unwrap_err()),
        );
    }
    let signalled = Instant::now();
    nodes[0].signal(rustix::process::Signal::TERM);
    while let Some(status) = ends.next().await {
        assert_eq!(status.message(), "etcdserver: server stopped");
        if ends.len() == 100 {
            assert!(signalled.elapsed() >= Duration::from_secs(1));
            TcpStream::connect(nodes[0].endpoint_at(PORT).uri().authority().unwrap().as_str())
                .await
                .unwrap_err();
        }
    }
    assert_eq!(nodes[0].exit_code().await, Some(0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_says_while_its_connections_would_not_fit_the_others() {
    let mut small = Node::prepare("a-1", tempfile::tempdir().unwrap(), &[]);
    small.with_ulimit("-n 256");
    small.run();
    let large = Node::start("a-0");
    large.bootstrap().await;
    large.add(&small).await;
    let nodes = with_tenant(vec![large, small]).await;
    let mut clients = Vec::new();
    for _ in 0..140 {
        clients.push(super::client(&nodes[0]).await);
    }
    for is_told in [true, false] {
        eventually("the status follows", || async {
            let reason = nodes[0].ready().await.not_ready_reason;
            (reason.contains("the others lack room") == is_told)
                .then_some(())
                .ok_or(reason)
        })
        .await;
        clients.truncate(80);
    }
}
