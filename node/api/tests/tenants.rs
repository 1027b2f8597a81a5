//! Clients whose certificate is for a single keyspace. The tests' keyspace is `orders`.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

use crate::auth::{call, methods};
use crate::server::Seen;
use crate::support::users::{DENIED, Guarded, guarded, put};
use crate::support::{Local, Running, lock, start, start_with};
use althing_api::GATEWAY_PATHS;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;

/// Methods that the list of all others lacks.
const MORE_METHODS: [&str; 3] = [
    "/etcdserverpb.Watch/Watch",
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
];

/// What is answered over plain HTTP, and a path without an answer.
const PAGES: [&str; 7] = [
    "/health",
    "/livez",
    "/readyz",
    "/readyz/non_learner",
    "/version",
    "/metrics",
    "/nothing",
];

/// Sends a request over HTTP/1.1. Returns the status and the body.
async fn ask(server: &Running, method: &str, path: &str) -> (String, String) {
    let mut socket = TcpStream::connect(server.address).await.unwrap();
    let request = format!("{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await.unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().to_owned(), body.to_owned())
}

#[tokio::test]
async fn a_certificate_for_another_keyspace_opens_no_call_with_and_without_users() {
    let Guarded { server, root, .. } = guarded().await;
    // The second client has also logged in as root.
    for (server, token) in [(start().await, None), (server, Some(root))] {
        server.certificate.verified(Some("root@events"), None);
        let before = server.keyspace.bytes.load(Ordering::SeqCst);
        for path in methods().into_iter().chain(MORE_METHODS.map(str::to_owned)) {
            let refusal = call(&server, &path, token.as_deref()).await.unwrap_err();
            let found = (refusal.code(), refusal.message());
            assert_eq!(found, (Code::PermissionDenied, DENIED), "{path}");
        }
        for (path, _) in GATEWAY_PATHS {
            let (status, body) = ask(&server, "POST", &format!("/v3/{path}")).await;
            assert!(status == "403" && body.contains(DENIED), "{path}: {status} {body}");
        }
        for path in PAGES {
            let (status, body) = ask(&server, "GET", path).await;
            assert_eq!((&*status, body.trim_end()), ("403", DENIED), "{path}");
        }
        let after = server.keyspace.bytes.load(Ordering::SeqCst);
        assert_eq!(after, before, "the keyspace's limits do not count it");
    }
}

#[tokio::test]
async fn a_refused_request_in_json_is_read_to_its_end_and_counts_for_its_method() {
    // An answer that does not wait for the rest comes within it. On a slower machine the test finds less, and does not fail.
    const EARLY: Duration = Duration::from_millis(200);
    // Time for what takes milliseconds, on a slow machine.
    const SOON: Duration = Duration::from_secs(60);
    let seen = Arc::new(Seen::default());
    let server = start_with(Local::new(), Arc::<Seen>::clone(&seen)).await;
    server.certificate.verified(Some("root@events"), None);
    let mut socket = TcpStream::connect(server.address).await.unwrap();
    let half = b"POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{";
    socket.write_all(half).await.unwrap();
    let mut answer = [0; 12];
    let early = tokio::time::timeout(EARLY, socket.read_exact(&mut answer)).await;
    assert!(early.is_err(), "the client still sends");
    socket.write_all(b"}").await.unwrap();
    let read = socket.read_exact(&mut answer);
    tokio::time::timeout(SOON, read).await.unwrap().unwrap();
    assert_eq!(answer, *b"HTTP/1.1 403");
    assert_eq!(*lock(&seen.0), [("etcdserverpb.KV/Put", Code::PermissionDenied)]);
}

#[tokio::test]
async fn a_certificate_for_this_keyspace_or_for_none_opens_it() {
    for (common_name, metrics) in [
        // They tell about the other keyspaces too.
        ("root@orders", "403"),
        ("root", "200"),
        ("ann@example.com", "200"),
    ] {
        let server = start().await;
        server.certificate.verified(Some(common_name), None);
        KvClient::new(server.channel.clone()).put(put("a")).await.unwrap();
        call(&server, "/etcdserverpb.Maintenance/Status", None).await.unwrap();
        assert_eq!(ask(&server, "POST", "/v3/maintenance/status").await.0, "200");
        assert_eq!(ask(&server, "GET", "/health").await.0, "200");
        assert_eq!(ask(&server, "GET", "/metrics").await.0, metrics, "{common_name}");
    }
}
