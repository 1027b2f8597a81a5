//! Tests of the JSON gateway, over HTTP/1.1 as its clients use it.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

use crate::support::users::{Guarded, NO_USER, guarded};
use crate::support::{Local, start, start_as, start_with};
use althing_api::ServerSettings;
use expect_test::expect;
use serde_json::Value;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// Within this time everything arrives, also on a busy machine.
const SOON: Duration = Duration::from_secs(20);

/// Requests in the order in which they are sent, with their paths below `/v3/`.
const STORY: &[(&str, &str)] = &[
    ("kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#),
    // Without padding, URL-safe, in camel case, and with a field that does not exist.
    ("kv/put", r#"{"key":"-_8","value":"MQ","prevKv":true,"unknown":[{}]}"#),
    (
        "kv/range",
        r#"{"key":"AA==","range_end":"AA","sort_order":"DESCEND","sortTarget":3,"limit":"1"}"#,
    ),
    (
        "kv/txn",
        r#"{"compare":[{"key":"Zm9v","target":"CREATE","result":0,"create_revision":"0"}],
            "success":[{"request_put":{"key":"Zm9v","value":"Mg=="}}],
            "failure":[{"request_range":{"key":"Zm9v","keys_only":true}}]}"#,
    ),
    (
        "kv/txn",
        r#"{"compare":[{"key":"Zm9v","version":1}],
            "success":[{"request_delete_range":{"key":"Zm9v","prev_kv":true}}]}"#,
    ),
    ("kv/compaction", r#"{"revision":3,"physical":true}"#),
    ("kv/range", r#"{"key":"Zm9v","revision":"2"}"#),
    ("lease/grant", r#"{"TTL":60,"ID":"7"}"#),
    ("kv/put", r#"{"key":"Zm9v","lease":"7"}"#),
    ("kv/lease/timetolive", r#"{"ID":"7","keys":true}"#),
    ("lease/keepalive", r#"{"ID":"7"}{"ID":"8"}"#),
    ("kv/lease/revoke", r#"{"ID":"7"}"#),
    ("lease/leases", "{}"),
    ("cluster/member/list", ""),
    ("maintenance/status", "{}"),
    ("auth/status", "{}"),
    ("auth/authenticate", r#"{"name":"root","password":"secret"}"#),
];

/// The response to a request, as it arrives.
struct Response {
    status: u16,
    /// `None` if the body comes in chunks.
    bytes: Option<usize>,
    /// Which pages may read it, if any.
    origin: Option<String>,
    socket: BufReader<TcpStream>,
}

impl Response {
    /// Sends a request to a path below `/v3/`.
    async fn of(address: SocketAddr, path: &str, body: &str) -> Self {
        Self::of_head(address, &format!("POST /v3/{path} HTTP/1.1"), body).await
    }

    /// Sends a request with this first line, which header fields may follow.
    async fn of_head(address: SocketAddr, head: &str, body: &str) -> Self {
        let socket = TcpStream::connect(address).await.unwrap();
        let mut response = Self {
            status: 0,
            bytes: None,
            origin: None,
            socket: BufReader::new(socket),
        };
        let request = format!(
            "{head}\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        response.socket.write_all(request.as_bytes()).await.unwrap();
        let status = response.line().await;
        response.status = status.split(' ').nth(1).unwrap().parse().unwrap();
        loop {
            let field = response.line().await.to_ascii_lowercase();
            if field.is_empty() {
                return response;
            }
            if let Some(bytes) = field.strip_prefix("content-length: ") {
                response.bytes = Some(bytes.parse().unwrap());
            }
            if let Some(origin) = field.strip_prefix("access-control-allow-origin: ") {
                response.origin = Some(origin.to_owned());
            }
        }
    }

    async fn line(&mut self) -> String {
        let mut line = String::new();
        let read = self.socket.read_line(&mut line);
        tokio::time::timeout(SOON, read).await.expect("a line").unwrap();
        line.trim_end().to_owned()
    }

    async fn read(&mut self, bytes: usize) -> String {
        let mut text = vec![0; bytes];
        let read = self.socket.read_exact(&mut text);
        tokio::time::timeout(SOON, read).await.expect("the body").unwrap();
        String::from_utf8(text).unwrap()
    }

    /// The next chunk; `None` at the end.
    async fn chunk(&mut self) -> Option<String> {
        let bytes = usize::from_str_radix(&self.line().await, 16).unwrap();
        let chunk = self.read(bytes).await;
        assert_eq!(self.line().await, "");
        (bytes > 0).then_some(chunk)
    }

    /// The rest of the body.
    async fn text(mut self) -> String {
        if let Some(bytes) = self.bytes {
            return self.read(bytes).await;
        }
        let mut text = String::new();
        while let Some(chunk) = self.chunk().await {
            text += &chunk;
        }
        text
    }
}

#[tokio::test]
async fn requests_in_json_are_answered_as_by_etcd() {
    let server = start().await;
    let mut story = String::new();
    for (path, body) in STORY {
        let response = Response::of(server.address, path, body).await;
        story += &format!("{path}: {} ", response.status);
        story += response.text().await.trim_end();
        story += "\n";
    }
    expect![[r#"
        kv/put: 200 {"header":{"cluster_id":"12","member_id":"10","revision":"2","raft_term":"3"}}
        kv/put: 200 {"header":{"cluster_id":"12","member_id":"10","revision":"3","raft_term":"3"}}
        kv/range: 200 {"header":{"cluster_id":"12","member_id":"10","revision":"3","raft_term":"3"},"kvs":[{"key":"+/8=","create_revision":"3","mod_revision":"3","version":"1","value":"MQ=="}],"more":true,"count":"2"}
        kv/txn: 200 {"header":{"cluster_id":"12","member_id":"10","revision":"3","raft_term":"3"},"responses":[{"response_range":{"header":{"revision":"3"},"kvs":[{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1"}],"count":"1"}}]}
        kv/txn: 200 {"header":{"cluster_id":"12","member_id":"10","revision":"4","raft_term":"3"},"succeeded":true,"responses":[{"response_delete_range":{"header":{"revision":"4"},"deleted":"1","prev_kvs":[{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1","value":"YmFy"}]}}]}
        kv/compaction: 200 {"header":{"cluster_id":"12","member_id":"10","revision":"4","raft_term":"3"}}
        kv/range: 400 {"error":"etcdserver: mvcc: required revision has been compacted","message":"etcdserver: mvcc: required revision has been compacted","code":11,"details":[]}
        lease/grant: 200 {"header":{"cluster_id":"12","member_id":"10","revision":"4","raft_term":"3"},"ID":"7","TTL":"60"}
        kv/put: 200 {"header":{"cluster_id":"12","member_id":"10","revision":"5","raft_term":"3"}}
        kv/lease/timetolive: 200 {"header":{"cluster_id":"12","member_id":"10","revision":"5","raft_term":"3"},"ID":"7","TTL":"60","grantedTTL":"60","keys":["Zm9v"]}
        lease/keepalive: 200 {"result":{"header":{"cluster_id":"12","member_id":"10","revision":"5","raft_term":"3"},"ID":"7","TTL":"60"}}
        {"result":{"header":{"cluster_id":"12","member_id":"10","revision":"5","raft_term":"3"},"ID":"8"}}
        kv/lease/revoke: 200 {"header":{"cluster_id":"12","member_id":"10","revision":"6","raft_term":"3"}}
        lease/leases: 200 {"header":{"cluster_id":"12","member_id":"10","revision":"6","raft_term":"3"}}
        cluster/member/list: 200 {"header":{"cluster_id":"12","member_id":"10","raft_term":"3"},"members":[{"ID":"10","name":"orders-0","peerURLs":["http://orders-0.orders-peers:2380"],"clientURLs":["http://orders-0.orders-peers:2379"]}]}
        maintenance/status: 200 {"header":{"cluster_id":"12","member_id":"10","revision":"6","raft_term":"3"},"version":"3.7.3","dbSize":"4096","leader":"10","raftIndex":"7","raftTerm":"3","raftAppliedIndex":"6","dbSizeInUse":"1024","storageVersion":"3.7.0","dbSizeQuota":"8192","downgradeInfo":{}}
        auth/status: 200 {"header":{"cluster_id":"12","member_id":"10","revision":"6","raft_term":"3"},"authRevision":"1"}
        auth/authenticate: 400 {"error":"etcdserver: authentication is not enabled","message":"etcdserver: authentication is not enabled","code":9,"details":[]}
    "#]]
    .assert_eq(&story);
}

/// Checks the error that a request is answered with.
async fn refused(address: SocketAddr, head: &str, body: &str, status: u16, code: i64, text: &str) {
    let response = Response::of_head(address, head, body).await;
    let answered = response.status;
    let error: Value = serde_json::from_str(&response.text().await).unwrap();
    assert_eq!(
        (answered, error["code"].as_i64()),
        (status, Some(code)),
        "{head} {error}"
    );
    // Clients read one or the other, as their etcd had it.
    assert_eq!(error["error"], error["message"]);
    assert!(error["message"].as_str().unwrap().contains(text), "{head} {error}");
}

#[tokio::test]
async fn refusals_have_the_code_of_grpc_and_its_status_of_http() {
    let server = start().await;
    let no_key = "etcdserver: key is not provided";
    for (head, body, status, code, text) in [
        ("POST /v3/kv/range", "{}", 400, 3, no_key),
        // Its old name, and no body at all.
        ("POST /v3beta/kv/range", "", 400, 3, no_key),
        ("POST /v3/kv/range", "[]", 400, 3, "a request is a JSON object"),
        ("POST /v3/kv/range", "{\"key\":", 400, 3, "ends within a JSON object"),
        ("POST /v3/kv/range", "{\"key\":\"?\"}", 400, 3, "invalid base64"),
        ("POST /v3/kv/range", "{\"limit\":\"x\"}", 400, 3, "invalid digit"),
        (
            "POST /v3/kv/put",
            "{\"key\":\"YQ==\",\"lease\":5}",
            404,
            5,
            "etcdserver: requested lease not found",
        ),
        ("POST /v3/kv/nothing", "{}", 404, 5, "Not Found"),
        ("GET /v3/kv/range", "", 501, 12, "Method Not Allowed"),
        (
            "POST /v3/cluster/member/add",
            "{}",
            501,
            12,
            "is not supported by this Althing release; ",
        ),
    ] {
        refused(server.address, &format!("{head} HTTP/1.1"), body, status, code, text).await;
    }
}

#[tokio::test]
async fn a_client_that_has_not_logged_in_hears_that_before_its_request_is_parsed() {
    let Guarded { server, .. } = guarded().await;
    let head = "POST /v3/kv/txn HTTP/1.1";
    refused(server.address, head, "no JSON", 400, 3, NO_USER).await;
}

#[tokio::test]
async fn a_web_page_can_change_nothing() {
    let server = start().await;
    // A browser sends such a request with the visitor's certificate, without a question before it.
    for path in ["/v3/kv/deleterange", "/etcdserverpb.KV/DeleteRange"] {
        let head = format!("POST {path} HTTP/1.1\r\nOrigin: https://example.com\r\nContent-Type: text/plain");
        refused(server.address, &head, r#"{"key":"YQ=="}"#, 403, 7, "web pages").await;
    }
}

#[tokio::test]
async fn pages_whose_origin_is_listed_may_ask_and_read_the_answer() {
    const SHOP: &str = "https://shop.example";
    for (cors, has_certificate, origin, status, allowed) in [
        (SHOP, false, SHOP, 200, Some(SHOP)),
        (SHOP, true, SHOP, 200, Some(SHOP)),
        (SHOP, false, "https://example.com", 403, None),
        ("*", false, SHOP, 200, Some("*")),
        // The certificate may be that of a visitor who does not know what the page does.
        ("*", true, SHOP, 403, None),
    ] {
        let settings = ServerSettings {
            origins: cors.parse().unwrap(),
            ..ServerSettings::default()
        };
        let server = start_as(settings, Local::new(), Arc::new(())).await;
        if has_certificate {
            server.certificate.verified(None, None);
        }
        let case = format!("{cors} {origin} {has_certificate}");
        let head = format!("POST /v3/kv/range HTTP/1.1\r\nOrigin: {origin}");
        let response = Response::of_head(server.address, &head, r#"{"key":"YQ=="}"#).await;
        assert_eq!(
            (response.status, response.origin.as_deref()),
            (status, allowed),
            "{case}"
        );
        // The page may also read why a request fails.
        let response = Response::of_head(server.address, &head, "{}").await;
        assert_eq!(response.origin.as_deref(), allowed, "{case}");
        // What a browser asks before it sends the header of a token.
        let head = format!("OPTIONS /v3/kv/range HTTP/1.1\r\nOrigin: {origin}");
        let response = Response::of_head(server.address, &head, "").await;
        assert_eq!(response.status == 200, allowed.is_some(), "{case}");
        assert_eq!(response.origin.as_deref(), allowed, "{case}");
    }
}

#[tokio::test]
async fn headers_become_metadata_and_the_deadline() {
    let mut keyspace = Local::new();
    // The barrier waits for more requests than come, so it never opens.
    keyspace.gate = Some(tokio::sync::Barrier::new(9));
    let server = start_with(keyspace, Arc::new(())).await;
    server.keyspace.led.store(false, Ordering::SeqCst);
    for (field, status, code, text) in [
        ("Grpc-Metadata-Hasleader: true", 503, 14, "etcdserver: no leader"),
        ("Grpc-Timeout: 50m", 504, 4, "context deadline exceeded"),
        ("Grpc-Timeout: 5x", 400, 3, "malformed grpc-timeout"),
    ] {
        let head = format!("POST /v3/kv/range HTTP/1.1\r\n{field}");
        refused(server.address, &head, r#"{"key":"YQ=="}"#, status, code, text).await;
    }
}

#[tokio::test]
async fn a_request_may_be_as_large_as_in_grpc() {
    let server = start().await;
    let too_large = "grpc: received message larger than max (";
    // A put may have 1.5 MiB, and a message 2 MiB. In base64 they are a third larger.
    for (value, status, code, text) in [
        (2_200_000, 400, 3, "etcdserver: request is too large"),
        (3_200_000, 429, 8, too_large),
        // This one is refused before it is a message.
        (5_000_000, 429, 8, too_large),
    ] {
        let body = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "A".repeat(value));
        refused(server.address, "POST /v3/kv/put HTTP/1.1", &body, status, code, text).await;
    }
    let body = format!(r#"{{"key":"YQ==","value":"{}"}}"#, "A".repeat(2_000_000));
    let response = Response::of(server.address, "kv/put", &body).await;
    assert_eq!(response.status, 200);
    // The answer is written on another thread.
    let response = Response::of(server.address, "kv/range", r#"{"key":"YQ=="}"#).await;
    assert!(response.text().await.len() > 2_000_000);
}

#[tokio::test]
async fn a_watch_sends_a_chunk_for_each_response_until_the_client_leaves() {
    let server = start().await;
    let watch = r#"{"create_request":{"key":"Zm9v","prev_kv":true}}"#;
    let mut watch = Response::of(server.address, "watch", watch).await;
    let mut heard = watch.chunk().await.unwrap();
    for (path, body) in [
        ("kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#),
        ("kv/deleterange", r#"{"key":"Zm9v"}"#),
    ] {
        assert_eq!(Response::of(server.address, path, body).await.status, 200);
        heard += &watch.chunk().await.unwrap();
    }
    expect![[r#"
        {"result":{"header":{"cluster_id":"12","member_id":"10","revision":"1","raft_term":"3"},"created":true}}
        {"result":{"header":{"cluster_id":"12","member_id":"10","revision":"2","raft_term":"3"},"events":[{"kv":{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1","value":"YmFy"}}]}}
        {"result":{"header":{"cluster_id":"12","member_id":"10","revision":"3","raft_term":"3"},"events":[{"type":"DELETE","kv":{"key":"Zm9v","mod_revision":"3"},"prev_kv":{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1","value":"YmFy"}}]}}
    "#]]
    .assert_eq(&heard);

    assert_eq!(server.keyspace.streams(), 1);
    drop(watch);
    let left = async {
        while server.keyspace.streams() > 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(SOON, left).await.expect("the watch ends");
}

#[tokio::test]
async fn a_watch_says_when_it_has_sent_everything_if_the_same_body_asks() {
    let server = start().await;
    let requests = r#"{"create_request":{"key":"Zm9v","start_revision":2}}{"progress_request":{}}"#;
    let mut watch = Response::of(server.address, "watch", requests).await;
    let heard = watch.chunk().await.unwrap() + &watch.chunk().await.unwrap();
    expect![[r#"
        {"result":{"header":{"cluster_id":"12","member_id":"10","revision":"1","raft_term":"3"},"created":true}}
        {"result":{"header":{"cluster_id":"12","member_id":"10","revision":"1","raft_term":"3"},"watch_id":"-1"}}
    "#]]
    .assert_eq(&heard);
}

#[tokio::test]
async fn a_stream_ends_with_its_error_as_the_last_line() {
    let server = start().await;
    let head = "POST /v3/watch HTTP/1.1\r\nGrpc-Timeout: 2S";
    let mut watch = Response::of_head(server.address, head, r#"{"create_request":{"key":"YQ=="}}"#).await;
    assert!(watch.chunk().await.unwrap().contains(r#""created":true"#));
    assert_eq!(
        watch.chunk().await.unwrap().trim_end(),
        r#"{"error":{"grpc_code":4,"http_code":504,"http_status":"Gateway Timeout","message":"context deadline exceeded","code":4,"details":[]}}"#
    );
    assert_eq!(watch.chunk().await, None);

    // Without an answer before it, the error also decides on the status.
    let response = Response::of(server.address, "watch", r#"{"create_request":5}"#).await;
    assert_eq!(response.status, 400);
    let error: Value = serde_json::from_str(&response.text().await).unwrap();
    assert_eq!(error["error"]["grpc_code"], 3, "{error}");
}

#[tokio::test]
async fn a_snapshot_is_a_line_for_each_piece_and_one_for_the_sum() {
    let server = start().await;
    let response = Response::of(server.address, "maintenance/snapshot", "{}").await;
    assert_eq!(response.status, 200);
    let text = response.text().await;
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let lines: Vec<Value> = lines.collect();
    assert_eq!(lines.len(), 2, "{text}");
    assert_eq!(lines[0]["result"]["version"], "3.6.0");
    // 32 bytes in base64.
    assert_eq!(lines[1]["result"]["blob"].as_str().unwrap().len(), 44);
}

#[tokio::test]
async fn a_stream_without_any_answer_is_an_empty_body() {
    let server = start().await;
    let response = Response::of(server.address, "lease/keepalive", "").await;
    assert_eq!(response.status, 200);
    assert_eq!(response.text().await, "");
}

#[tokio::test]
async fn base64_may_have_line_breaks() {
    let server = start().await;
    let txn = r#"{"success":[{"request_put":{"key":"Zm9v\n","value":"YmFy\r\nYmF6\nYQ==\n"}}]}"#;
    assert_eq!(Response::of(server.address, "kv/txn", txn).await.status, 200);
    let range = r#"{"key":"Zm9v","rangeEnd":"Zm9w\n","limit":1}"#;
    let found = Response::of(server.address, "kv/range", range).await.text().await;
    assert!(found.contains(r#""value":"YmFyYmF6YQ==""#), "{found}");
}
