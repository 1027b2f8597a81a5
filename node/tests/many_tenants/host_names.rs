//! Each host name keeps its keyspace, or is refused.

use crate::keyspaces::{asked, becomes, channel, get, put};
use crate::support::{Node, eventually, leader, refusal, three};
use althing_admin::{KeyspaceState, ProblemReason};
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::{PutRequest, RangeRequest};
use althing_api::pb::metadata::KEYSPACE;
use tonic::{Code, Request};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

async fn conflict(node: &Node, keyspace: &str) -> String {
    let problem = refusal(node.admin().put_keyspace(keyspace, &asked(1)).await);
    assert_eq!(problem.reason, ProblemReason::Conflict, "{}", problem.message);
    problem.message
}

async fn is_healthy(node: &Node, host: &str) -> bool {
    let mut health = HealthClient::new(channel(node, 2379, host).await);
    health.check(HealthCheckRequest::default()).await.is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn beside_a_tenant_only_declared_names_and_addresses_lead_to_default() {
    let mut node = Node::start_with("h-0", &["--host-names=shop.example.test"]);
    node.bootstrap().await;
    put(&channel(&node, 2379, "shop.example.test").await, "owner", "default").await;

    // Neither a probe nor a client that names another keyspace uses `default`.
    assert!(is_healthy(&node, "balancer").await);
    let mut early = Request::new(RangeRequest {
        key: "owner".into(),
        ..RangeRequest::default()
    });
    early.metadata_mut().insert(KEYSPACE, "other".parse().unwrap());
    let refused = KvClient::new(channel(&node, 2379, "other").await).range(early).await;
    assert_eq!(refused.unwrap_err().code(), Code::FailedPrecondition);
    node.admin().put_keyspace("other", &asked(1)).await.unwrap();

    for _ in ["before a restart", "after it"] {
        for host in ["blue.localhost", "green.localhost"] {
            let request = PutRequest {
                key: "owner".into(),
                ..PutRequest::default()
            };
            let refused = KvClient::new(channel(&node, 2379, host).await).put(request).await;
            let refused = refused.unwrap_err();
            assert_eq!(refused.code(), Code::FailedPrecondition, "{refused}");
            assert!(refused.message().contains("--host-names"), "{refused}");
        }
        for host in [
            "shop.example.test",
            "SHOP:2379",
            "localhost",
            "default",
            "127.0.0.1",
            "[::1]",
        ] {
            let owner = get(&channel(&node, 2379, host).await, "owner").await;
            assert_eq!(owner.as_deref(), Some("default"), "{host}");
        }
        assert!(is_healthy(&node, "balancer").await);
        node.kill();
        node.run();
        node.ready().await;
    }
    for taken in ["shop", "localhost"] {
        assert!(conflict(&node, taken).await.contains("another name"));
    }

    // A client that came too early keeps no tenant from coming.
    node.admin().put_keyspace("blue", &asked(1)).await.unwrap();
    becomes(&node, "blue", |found| found.state == KeyspaceState::Active).await;
    assert_eq!(get(&channel(&node, 2379, "blue.localhost").await, "owner").await, None);
    let names = node.admin().host_names().await.unwrap();
    assert!(names.refuses_undeclared && names.undeclared.is_empty(), "{names:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_tenant_waits_until_the_names_in_use_at_any_member_are_declared() {
    let mut nodes = three().await;
    let first = leader(&nodes.iter().collect::<Vec<_>>()).await;
    let follower = nodes.iter().position(|node| node.name != first.name).unwrap();
    let alias = channel(&nodes[follower], 2379, "shop.example.test").await;
    put(&alias, "order", "default").await;

    let names = first.admin().host_names().await.unwrap();
    let used = &names.undeclared["shop"];
    assert_eq!((used.host.as_str(), used.connections), ("shop.example.test", 1));
    assert!(!names.refuses_undeclared);
    assert!(conflict(first, "shop").await.contains("would take them over"));
    assert!(conflict(first, "blue").await.contains("shop.example.test"));
    assert_eq!(get(&alias, "order").await.as_deref(), Some("default"));

    nodes[follower].terminate();
    nodes[follower].require(&["--host-names=shop.example.test"]);
    nodes[follower].run();
    nodes[follower].ready().await;
    let alias = channel(&nodes[follower], 2379, "shop.example.test").await;
    put(&alias, "order", "later").await;
    eventually("the tenant is created", || async {
        let admin = leader(&nodes.iter().collect::<Vec<_>>()).await.admin();
        admin
            .put_keyspace("blue", &asked(1))
            .await
            .map_err(|error| error.to_string())
    })
    .await;
    assert_eq!(get(&alias, "order").await.as_deref(), Some("later"));
}
