//! Tests of the health service, and of what probes and scrapers ask over plain HTTP.

use crate::support::{Running, lock, start};

use althing_api::keyspace::{Alarm, Keyspace};
use expect_test::expect;
use std::sync::atomic::Ordering;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

#[tokio::test]
async fn the_health_service_follows_the_switch() {
    let server = start().await;
    let mut health = HealthClient::new(server.channel.clone());
    let mut check = async |service: &str| {
        let service = service.to_owned();
        health
            .check(HealthCheckRequest { service })
            .await
            .expect("known")
            .into_inner()
            .status()
    };
    assert_eq!(check("").await, ServingStatus::NotServing);
    server.health.set(server.keyspace.serving()).await;
    assert_eq!(check("").await, ServingStatus::Serving);
    assert_eq!(check("etcdserverpb.KV").await, ServingStatus::Serving);
    server.keyspace.led.store(false, Ordering::SeqCst);
    server.health.set(server.keyspace.serving()).await;
    assert_eq!(check("").await, ServingStatus::NotServing);
    server.keyspace.led.store(true, Ordering::SeqCst);
    server.health.set(server.keyspace.serving()).await;
    server.health.shut_down().await;
    assert_eq!(check("").await, ServingStatus::NotServing);
}

/// Sends a plain HTTP/1.1 GET, as probes do, and returns the status line and the body.
async fn http_get(server: &Running, path: &str) -> (String, String) {
    let mut stream = TcpStream::connect(server.address).await.expect("the server listens");
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.expect("an answer");
    let (head, body) = answer.split_once("\r\n\r\n").expect("head and body");
    (head.lines().next().unwrap_or_default().to_owned(), body.to_owned())
}

#[tokio::test]
async fn probes_over_plain_http_are_answered_as_by_etcd() {
    let server = start().await;
    let mut story = String::new();
    let mut ask = async |what: &str, paths: &[&str]| {
        story += &format!("{what}:\n");
        for path in paths {
            let (status, body) = http_get(&server, path).await;
            story += &format!("{path} -> {status}: {}\n", body.trim());
        }
    };
    let checks = [
        "/livez?verbose",
        "/livez/serializable_read",
        "/readyz?verbose",
        "/readyz/data_corruption",
        "/readyz/serializable_read",
        "/readyz/linearizable_read",
        "/readyz/non_learner?verbose",
    ];
    ask(
        "led",
        &["/health", "/livez", "/readyz", "/version", "/metrics", "/nothing"],
    )
    .await;
    ask("one by one", &checks).await;
    server.keyspace.led.store(false, Ordering::SeqCst);
    ask(
        "without leader",
        &[
            "/health",
            "/health?serializable=true",
            "/livez",
            "/readyz",
            "/readyz?exclude=linearizable_read&verbose",
            "/readyz/linearizable_read",
        ],
    )
    .await;
    server.keyspace.led.store(true, Ordering::SeqCst);
    lock(&server.keyspace.alarms).push(Alarm::NoSpace);
    ask("out of space", &["/health", "/health?exclude=NOSPACE", "/readyz"]).await;
    lock(&server.keyspace.alarms).push(Alarm::Corrupt);
    server.keyspace.learner.store(true, Ordering::SeqCst);
    ask("corrupt learner", &["/livez", "/readyz"]).await;
    expect![[r#"
        led:
        /health -> HTTP/1.1 200 OK: {"health":"true","reason":""}
        /livez -> HTTP/1.1 200 OK: ok
        /readyz -> HTTP/1.1 200 OK: ok
        /version -> HTTP/1.1 200 OK: {"etcdserver":"3.7.3","etcdcluster":"3.7.0","storage":"3.7.0"}
        /metrics -> HTTP/1.1 200 OK: process_resident_memory_bytes 1
        /nothing -> HTTP/1.1 404 Not Found: 404 page not found
        one by one:
        /livez?verbose -> HTTP/1.1 200 OK: [+]serializable_read ok
        ok
        /livez/serializable_read -> HTTP/1.1 200 OK: ok
        /readyz?verbose -> HTTP/1.1 200 OK: [+]data_corruption ok
        [+]serializable_read ok
        [+]linearizable_read ok
        [+]non_learner ok
        ok
        /readyz/data_corruption -> HTTP/1.1 200 OK: ok
        /readyz/serializable_read -> HTTP/1.1 200 OK: ok
        /readyz/linearizable_read -> HTTP/1.1 200 OK: ok
        /readyz/non_learner?verbose -> HTTP/1.1 200 OK: [+]non_learner ok
        ok
        without leader:
        /health -> HTTP/1.1 503 Service Unavailable: {"health":"false","reason":"RAFT NO LEADER"}
        /health?serializable=true -> HTTP/1.1 200 OK: {"health":"true","reason":""}
        /livez -> HTTP/1.1 200 OK: ok
        /readyz -> HTTP/1.1 503 Service Unavailable: [+]data_corruption ok
        [+]serializable_read ok
        [-]linearizable_read failed: etcdserver: request timed out
        [+]non_learner ok
        /readyz?exclude=linearizable_read&verbose -> HTTP/1.1 200 OK: [+]data_corruption ok
        [+]serializable_read ok
        [+]non_learner ok
        ok
        /readyz/linearizable_read -> HTTP/1.1 503 Service Unavailable: [-]linearizable_read failed: etcdserver: request timed out
        out of space:
        /health -> HTTP/1.1 503 Service Unavailable: {"health":"false","reason":"ALARM NOSPACE"}
        /health?exclude=NOSPACE -> HTTP/1.1 200 OK: {"health":"true","reason":""}
        /readyz -> HTTP/1.1 200 OK: ok
        corrupt learner:
        /livez -> HTTP/1.1 200 OK: ok
        /readyz -> HTTP/1.1 503 Service Unavailable: [-]data_corruption failed: alarm activated: CORRUPT
        [+]serializable_read ok
        [+]linearizable_read ok
        [-]non_learner failed: not supported for learner
    "#]]
    .assert_eq(&story);
}
