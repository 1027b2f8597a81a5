//! The certificates of readers, which read the admin port and open nothing else.

use super::pki::{Authority, Client};
use super::{alone, greet};
use crate::support::eventually;
use std::fs;

#[tokio::test(flavor = "multi_thread")]
async fn a_readers_certificate_reads_the_admin_port_and_opens_nothing_else_until_its_ca_is_removed() {
    let (ours, readers) = (Authority::new("ours"), Authority::new("readers"));
    let member = alone(&ours).await;
    let host = member.host.as_str();
    // Neither its name nor its purposes make it a member's.
    let reader = Client::new(&[&ours], Some(&readers.member(host)));
    assert_eq!(reader.ask_admin(host, "GET", "/metrics").await, "");
    member.admit(&readers, &reader).await;

    let nameless = Client::new(&[&ours], None);
    for (method, path, statuses) in [
        ("GET", "/healthz", ["200", "200"]),
        ("GET", "/readyz", ["200", "200"]),
        ("GET", "/", ["200", "403"]),
        ("GET", "/metrics", ["200", "403"]),
        ("GET", "/v1/layout", ["200", "403"]),
        ("GET", "/v1/tenants", ["200", "403"]),
        ("DELETE", "/v1/keyspaces/blue", ["403", "403"]),
        ("POST", "/v1/keyspaces/default/token", ["403", "403"]),
    ] {
        for (client, status) in [&reader, &nameless].into_iter().zip(statuses) {
            let answer = client.ask_admin(host, method, path).await;
            let expected = format!("HTTP/1.1 {status}");
            assert!(answer.starts_with(&expected), "{method} {path}: {answer}");
        }
    }
    reader.write(host).await.unwrap_err();
    if let Ok(mut socket) = reader.connect(host, 2380, b"althing-peer").await {
        assert_eq!(greet(&mut socket).await, None);
    }

    fs::write(member.readers_file(), "").unwrap();
    eventually("the reader is refused", || async {
        let answer = reader.ask_admin(host, "GET", "/healthz").await;
        answer.is_empty().then_some(()).ok_or(answer)
    })
    .await;
}
