//! A member leaves the Services and sends its clients away while its process goes on.

use super::balance::{PORT, sent_away, watch, with_tenant};
use crate::keyspaces::{channel, put};
use crate::support::{Node, eventually, http1, leader_of, three};
use althing_admin::withdrawal::{PATH, WithdrawalOrder, WithdrawalPhase};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Returns the HTTP status.
async fn order(node: &Node, member_id: &str, seconds: u64, dismiss_clients: bool) -> u16 {
    let order = WithdrawalOrder {
        member_id: member_id.to_owned(),
        seconds,
        dismiss_clients,
    };
    let http = althing_admin::http::direct().build().unwrap();
    let response = http.put(node.admin_url() + PATH).json(&order).send().await;
    response.unwrap().status().as_u16()
}

async fn passes_probe(node: &Node) -> bool {
    let response = http1::get(node.admin_url().replace("http://", ""), "/readyz").await;
    response.unwrap().starts_with("HTTP/1.1 200")
}

async fn takes_connections(node: &Node) -> bool {
    let response = http1::get(node.client_address(), "/version").await;
    response.is_ok_and(|response| response.starts_with("HTTP/1.1 200"))
}

async fn reaches(node: &Node, phase: WithdrawalPhase) {
    eventually("the member follows its order", || async {
        let found = node.status().await.withdrawal;
        (found == Some(phase)).then_some(()).ok_or(format!("{found:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_fails_the_probe_then_sends_clients_away_and_the_member_returns_when_it_expires() {
    let node = Node::start("a-0");
    node.bootstrap().await;
    let nodes = with_tenant(vec![node]).await;
    let (node, id) = (&nodes[0], nodes[0].ready().await.member_id);
    for (id, seconds, status) in [("0000000000000001", 60, 409), (&id, 0, 400), (&id, u64::MAX, 400)] {
        assert_eq!(order(node, id, seconds, true).await, status);
    }
    assert!(passes_probe(node).await);

    assert_eq!(order(node, &id, 300, false).await, 200);
    assert!(!passes_probe(node).await && node.status().await.ready);
    let cache = watch(node, true).await;
    put(&channel(node, PORT, "blue").await, "other", "w").await;

    assert_eq!(order(node, &id, 300, true).await, 200);
    sent_away(cache).await;
    reaches(node, WithdrawalPhase::Dismissed).await;
    assert!(!takes_connections(node).await);

    assert_eq!(order(node, &id, 1, true).await, 200);
    reaches(node, WithdrawalPhase::InService).await;
    assert!(passes_probe(node).await);
    eventually("the member takes clients again", || async {
        takes_connections(node)
            .await
            .then_some(())
            .ok_or("it closes them".to_owned())
    })
    .await;

    assert_eq!(order(node, &id, 300, false).await, 200);
    let http = althing_admin::http::direct().build().unwrap();
    http.delete(node.admin_url() + PATH).send().await.unwrap();
    assert!(passes_probe(node).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_closes_its_connections_long_before_its_process_ends() {
    let nodes = three().await;
    let leader = leader_of(&Vec::from_iter(&nodes), 0).await;
    let leaver = nodes.iter().find(|node| node.name != leader.name).unwrap();
    let mut kept = TcpStream::connect(leaver.client_address()).await.unwrap();
    kept.write_all(b"GET /version HTTP/1.1\r\nhost: localhost\r\n\r\n")
        .await
        .unwrap();
    assert_eq!(kept.read_u8().await.unwrap(), b'H');

    leader.remove(&leaver.status().await.member_id).await;
    let closed = timeout(Duration::from_secs(15), kept.read_to_end(&mut Vec::new())).await;
    closed.expect("the connection is closed").unwrap();
    assert!(!takes_connections(leaver).await);
    leaver.admin().status().await.expect("its process still runs");
}
