//! Tenants of one member, each with a certificate for its own keyspace. No keyspace has authentication switched on.

use super::pki::{Authority, Client, write};
use super::{Member, alone, greet};
use crate::support::eventually;
use crate::support::http1::http_request;
use althing_admin::tenants::TenantList;
use althing_api::pb::etcdserverpb::watch_client::WatchClient;
use althing_api::pb::etcdserverpb::{WatchCreateRequest, WatchRequest, watch_request::RequestUnion};
use futures::StreamExt;
use serde_json::json;

/// The port that all keyspaces share.
const SHARED: u16 = 2379;
/// A port for metrics alone.
const METRICS: u16 = 2377;
const PEERS: u16 = 2380;
const ADMIN: u16 = 2381;
const BLUE: u16 = 2479;
/// Clients of its own have one connection at a time.
const GREEN: u16 = 2579;

/// Repeats a call of the admin API until it succeeds, and returns the body.
async fn call(member: &Member, operator: &Client, method: &str, path: &str, body: &str) -> String {
    let request = http_request(method, path, body);
    let request = request.replacen("\r\n\r\n", "\r\ncontent-type: application/json\r\n\r\n", 1);
    eventually(&format!("{method} {path} succeeds"), || async {
        let answer = operator.ask(&member.host, ADMIN, &request).await;
        if answer.starts_with("HTTP/1.1 200") {
            Ok(answer.split_once("\r\n\r\n").unwrap().1.to_owned())
        } else {
            Err(answer)
        }
    })
    .await
}

/// Makes a keyspace, as the operator does.
pub(super) async fn declare(member: &Member, operator: &Client, name: &str, wanted: &str) {
    call(member, operator, "PUT", &format!("/v1/keyspaces/{name}"), wanted).await;
}

/// Waits until a client writes there. A port opens a moment after its keyspace was made, and may count a connection a moment
/// after its end.
pub(super) async fn opens(member: &Member, client: &Client, port: u16) {
    eventually(&format!("a client writes at port {port}"), || async {
        let channel = client.channel_at(&member.host, port).await?;
        write(&channel).await
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenants_certificate_opens_its_own_keyspace_and_no_other() {
    let ours = Authority::new("ours");
    let member = alone(&ours).await;
    let host = member.host.as_str();
    let operator = Client::new(&[&ours], Some(&ours.member(host)));
    let (blue, green) = (
        format!(r#"{{"shards":1,"port":{BLUE}}}"#),
        format!(r#"{{"shards":1,"port":{GREEN},"limits":{{"connections":1}}}}"#),
    );
    declare(&member, &operator, "blue", &blue).await;
    declare(&member, &operator, "green", &green).await;
    let client = |user: &str| Client::new(&[&ours], Some(&ours.client_named(user)));
    for port in [SHARED, BLUE, GREEN] {
        opens(&member, &operator, port).await;
    }

    for (user, own) in [
        ("root@blue", BLUE),
        ("root@green", GREEN),
        ("root@default", SHARED),
        ("root", SHARED),
    ] {
        let tenant = client(user);
        // These connections stay, and take none of the places that the clients of the keyspace have.
        let mut strangers = Vec::new();
        for port in [SHARED, BLUE, GREEN].into_iter().filter(|port| *port != own) {
            let channel = tenant.channel_at(host, port).await.unwrap();
            let refusal = write(&channel).await.unwrap_err();
            assert!(
                refusal.contains("etcdserver: permission denied"),
                "{user} at {port}: {refusal}"
            );
            strangers.push(channel);
        }
        opens(&member, &tenant, own).await;
        opens(&member, &client("root@green"), GREEN).await;
    }

    // By name, over JSON, and what tells about all keyspaces.
    let (blue, root, nameless) = (
        client("root@blue"),
        client("root"),
        Client::new(&[&ours], Some(&ours.nameless_client())),
    );
    let range = http_request("POST", "/v3/kv/range", r#"{"key":"aw=="}"#);
    let metrics = http_request("GET", "/metrics", "");
    for (client, port, name, request, status) in [
        (&blue, SHARED, "blue", &range, "200"),
        (&blue, SHARED, "green", &range, "403"),
        (&blue, SHARED, "localhost", &range, "403"),
        (&blue, BLUE, "green", &range, "200"),
        (&blue, BLUE, "blue", &metrics, "403"),
        (&root, BLUE, "blue", &metrics, "403"),
        (&root, SHARED, "blue", &range, "403"),
        (&nameless, SHARED, "blue", &range, "403"),
        (&nameless, SHARED, "localhost", &range, "200"),
        (&operator, SHARED, "blue", &range, "200"),
        (&blue, METRICS, "localhost", &metrics, "403"),
        (&root, METRICS, "localhost", &metrics, "200"),
    ] {
        let request = request.replacen("host: localhost", &format!("host: {name}"), 1);
        let answer = client.ask(host, port, &request).await;
        let expected = format!("HTTP/1.1 {status}");
        assert!(answer.starts_with(&expected), "{name} at {port}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenants_certificate_does_not_open_the_next_tenant_of_its_name() {
    let ours = Authority::new("ours");
    let member = alone(&ours).await;
    let operator = Client::new(&[&ours], Some(&ours.member(&member.host)));
    let create = async || {
        declare(&member, &operator, "blue", &format!(r#"{{"shards":1,"port":{BLUE}}}"#)).await;
        let list: TenantList = serde_json::from_str(&call(&member, &operator, "GET", "/v1/tenants", "").await).unwrap();
        let client = Client::new(
            &[&ours],
            Some(&ours.client_of("root@blue", &list.named("blue").unwrap().uid)),
        );
        opens(&member, &client, BLUE).await;
        client
    };
    let first = create().await;
    call(&member, &operator, "DELETE", "/v1/keyspaces/blue", "").await;
    let second = create().await;
    let range = http_request("POST", "/v3/kv/range", r#"{"key":"aw=="}"#).replacen("host: localhost", "host: blue", 1);
    for port in [BLUE, SHARED] {
        for (client, status) in [(&first, "HTTP/1.1 403"), (&second, "HTTP/1.1 200")] {
            let answer = client.ask(&member.host, port, &range).await;
            assert!(answer.starts_with(status), "at {port}: {answer}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenants_certificate_opens_no_other_keyspace_while_its_member_starts() {
    const TENANTS: usize = 12;
    let ours = Authority::new("ours");
    let mut member = alone(&ours).await;
    let host = member.host.clone();
    let operator = Client::new(&[&ours], Some(&ours.member(&host)));
    for number in 0..TENANTS {
        declare(&member, &operator, &format!("t{number}"), r#"{"shards":1}"#).await;
    }
    let put = |name: &str| {
        let request = http_request("POST", "/v3/kv/put", r#"{"key":"aw=="}"#);
        request.replacen("host: localhost", &format!("host: {name}"), 1)
    };
    let tenant = async |number: usize| {
        let client = Client::new(&[&ours], Some(&ours.client_named(&format!("root@t{number}"))));
        eventually("the tenant writes in its own keyspace", || async {
            for other in [format!("t{}", (number + 1) % TENANTS), "localhost".to_owned()] {
                let response = client.ask(&host, SHARED, &put(&other)).await;
                assert!(!response.starts_with("HTTP/1.1 200"), "t{number} writes in {other}");
            }
            let response = client.ask(&host, SHARED, &put(&format!("t{number}"))).await;
            response.starts_with("HTTP/1.1 200").then_some(()).ok_or(response)
        })
        .await;
    };
    for _ in 0..3 {
        member.terminate();
        member.run(&format!("a={}", member.peer_url()));
        futures::future::join_all((0..TENANTS).map(&tenant)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_of_a_keyspaces_own_authority_open_its_port_and_nothing_else() {
    let [ours, theirs, next] = ["ours", "theirs", "next"].map(Authority::new);
    let member = alone(&ours).await;
    let host = member.host.as_str();
    let operator = Client::new(&[&ours], Some(&ours.member(host)));
    let blue = |authorities: &[&Authority]| {
        let bundle: String = authorities.iter().map(|authority| authority.pem()).collect();
        json!({"shards": 1, "port": BLUE, "clientAuthorities": bundle}).to_string()
    };
    declare(&member, &operator, "blue", &blue(&[&theirs])).await;
    let green = json!({"shards": 1, "port": GREEN}).to_string();
    declare(&member, &operator, "green", &green).await;
    let client = |authority: &Authority, user: &str| Client::new(&[&ours], Some(&authority.client_named(user)));
    let app = client(&theirs, "app");
    opens(&member, &app, BLUE).await;
    opens(&member, &client(&ours, "root@green"), GREEN).await;

    // An empty answer: the handshake fails.
    let (health, metrics) = (http_request("GET", "/health", ""), http_request("GET", "/metrics", ""));
    for (authority, user, port, request, status) in [
        (&theirs, "app", BLUE, &health, "200"),
        (&theirs, "app", BLUE, &metrics, "403"),
        (&theirs, "app", GREEN, &health, ""),
        (&theirs, "root@green", GREEN, &health, ""),
        (&theirs, "root@green", BLUE, &health, "403"),
        (&theirs, "root@blue", SHARED, &health, ""),
        (&theirs, "app", METRICS, &metrics, ""),
        (&theirs, "app", ADMIN, &health, ""),
        // Of the cluster's clients only those of this keyspace.
        (&ours, "root@blue", BLUE, &health, "200"),
        (&ours, "root@green", BLUE, &health, ""),
        (&ours, "root", BLUE, &health, ""),
    ] {
        let answer = client(authority, user).ask(host, port, request).await;
        let found = answer.strip_prefix("HTTP/1.1 ").unwrap_or_default();
        assert_eq!(found.get(..3).unwrap_or_default(), status, "{user} at {port}: {answer}");
    }
    eventually(
        "the audit log has a certificate that the handshake has refused",
        || async {
            let log = member.log();
            let words = ["audit", "login", "denied", "blue", "address", ":2479"];
            let is_found = log.lines().any(|line| words.iter().all(|word| line.contains(word)));
            is_found.then_some(()).ok_or(log)
        },
    )
    .await;
    let posing = Client::new(&[&ours], Some(&theirs.member(host)));
    let reply = match posing.connect(host, PEERS, b"althing-peer").await {
        Ok(mut socket) => greet(&mut socket).await,
        Err(_) => None,
    };
    assert_eq!(reply, None);

    // Another authority takes over, without a restart. What the former one had opened ends with it.
    let open = app.channel_at(host, BLUE).await.unwrap();
    write(&open).await.unwrap();
    declare(&member, &operator, "blue", &blue(&[&theirs, &next])).await;
    opens(&member, &client(&next, "app"), BLUE).await;
    opens(&member, &app, BLUE).await;
    declare(&member, &operator, "blue", &blue(&[&next])).await;
    eventually("the former authority opens nothing", || async {
        let answer = app.ask(host, BLUE, &health).await;
        if answer.is_empty() { Ok(()) } else { Err(answer) }
    })
    .await;
    eventually("the connection of the former authority ends", || async {
        match write(&open).await {
            Err(error) if error.contains("UnknownCA") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_admits_the_clusters_certificates_only_for_as_long_as_its_access_says_so() {
    let [ours, theirs] = ["ours", "theirs"].map(Authority::new);
    let member = alone(&ours).await;
    let host = member.host.as_str();
    let operator = Client::new(&[&ours], Some(&ours.member(host)));
    let client = |authority: &Authority, user: &str| Client::new(&[&ours], Some(&authority.client_named(user)));
    let (plain, named, own) = (
        client(&ours, "root"),
        client(&ours, "root@blue"),
        client(&theirs, "app"),
    );
    let range = http_request("POST", "/v3/kv/range", r#"{"key":"aw=="}"#).replacen("host: localhost", "host: blue", 1);
    let set = async |access: serde_json::Value, expected: [bool; 2]| {
        let blue = json!({"shards": 1, "port": BLUE, "clientAuthorities": theirs.pem(), "access": access});
        declare(&member, &operator, "blue", &blue.to_string()).await;
        opens(&member, &own, BLUE).await;
        for port in [SHARED, BLUE] {
            for (client, is_admitted) in [&plain, &named].into_iter().zip(expected) {
                eventually(&format!("{access} holds at port {port}"), || async {
                    let answer = client.ask(host, port, &range).await;
                    let is_refused = answer.is_empty() || answer.starts_with("HTTP/1.1 403");
                    let holds = if is_admitted {
                        answer.starts_with("HTTP/1.1 200")
                    } else {
                        is_refused
                    };
                    holds.then_some(()).ok_or(answer)
                })
                .await;
            }
        }
        assert!(operator.ask(host, SHARED, &range).await.starts_with("HTTP/1.1 200"));
    };
    set(json!(null), [false, true]).await;
    set(json!({"clusterClients": "Admitted"}), [true, true]).await;

    let create = WatchCreateRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    let mut watches = WatchClient::new(plain.channel_at(host, BLUE).await.unwrap());
    let requests = futures::stream::iter([request]).chain(futures::stream::pending());
    let mut updates = watches.watch(requests).await.unwrap().into_inner();
    assert!(updates.message().await.unwrap().unwrap().created);

    set(json!({"ownAuthoritiesOnly": true}), [false, false]).await;
    opens(&member, &own, BLUE).await;
    // The last write is the first that the watch must not show.
    let revision = |answer: String| {
        let body: serde_json::Value = serde_json::from_str(answer.split_once("\r\n\r\n").unwrap().1).unwrap();
        body["header"]["revision"].as_str().unwrap().parse::<i64>().unwrap()
    };
    let last = revision(operator.ask(host, SHARED, &range).await);
    while let Ok(Some(update)) = updates.message().await {
        let mut written = update.events.iter().filter_map(|event| event.kv.as_ref());
        assert!(written.all(|kv| kv.mod_revision < last), "{update:?}");
        if update.canceled {
            break;
        }
    }
}
