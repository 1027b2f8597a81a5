//! What ports without TLS keep to themselves.

use crate::keyspaces::{asked, channel, put};
use crate::support::http1::{http_request, send};
use crate::support::{Node, eventually};
use althing_admin::KeyspaceRequest;
use tokio::net::TcpStream;

const BLUE: u16 = 2479;

async fn ask(node: &Node, port: u16, host: &str, path: &str) -> String {
    let address = node.peer_addr().replace(":2380", &format!(":{port}"));
    let request = http_request("GET", path, "").replacen("host: localhost", &format!("host: {host}"), 1);
    let socket = TcpStream::connect(address).await.unwrap();
    String::from_utf8(send(socket, request.as_bytes(), false).await).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_admin_port_answers_only_probes_to_a_foreign_host_name() {
    let node = Node::start("a-0");
    node.bootstrap().await;
    for (host, path, status) in [
        ("localhost:2381", "/v1/activity", "200"),
        ("example.com:2381", "/v1/activity", "403"),
        ("example.com:2381", "/healthz", "200"),
    ] {
        let answer = ask(&node, 2381, host, path).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{host}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_admin_port_has_the_metrics_of_other_tenants() {
    let node = Node::start("a-0");
    node.bootstrap().await;
    let blue = KeyspaceRequest {
        port: Some(BLUE),
        ..asked(1)
    };
    node.admin().put_keyspace("blue", &blue).await.unwrap();
    put(&channel(&node, BLUE, "localhost").await, "k", "v").await;
    eventually("the tenant is measured", || async {
        let page = node.metrics().await;
        page.contains(r#"keyspace="blue""#).then_some(()).ok_or(page)
    })
    .await;
    for (port, host) in [(BLUE, "localhost"), (2379, "blue")] {
        let answer = ask(&node, port, host, "/metrics").await;
        assert!(answer.starts_with("HTTP/1.1 404"), "{host}:{port}: {answer}");
    }
    let page = ask(&node, 2379, "localhost", "/metrics").await;
    assert!(
        page.contains(r#"keyspace="default""#) && page.contains("etcd_server_has_leader"),
        "{page}"
    );
    assert!(!page.contains("blue") && !page.contains(r#"shard="2""#), "{page}");
}
