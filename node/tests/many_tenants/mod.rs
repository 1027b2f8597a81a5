//! Dozens of keyspaces on one cluster: none reaches another, and together they keep to the member's budgets.

pub(crate) mod health;
mod host_names;

use crate::keyspaces::{asked, becomes, channel, get, put};
use crate::support::{Node, eventually, three};
use althing_admin::{KeyspaceRequest, KeyspaceState};
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::{PutRequest, RangeRequest};
use althing_shard::meta::KEYSPACES_MAX;
use std::time::{Duration, Instant};
use tonic::{Code, Status};

const TENANTS: usize = 24;
/// Longest time in which no keyspace may get its replicas.
const PROGRESS_WAIT: Duration = Duration::from_secs(60);
/// A client that has lost its connection tries so often, a millisecond apart.
const CONNECTS_MAX: usize = 60_000;

pub(crate) fn tenant(number: usize) -> String {
    format!("t{number}")
}

pub(crate) fn replicated(replicas: u32) -> KeyspaceRequest {
    KeyspaceRequest {
        replicas: Some(replicas),
        ..asked(1)
    }
}

async fn ask_for(nodes: &[&Node], name: &str, request: &KeyspaceRequest) {
    eventually("the meta leader takes the keyspace", || async {
        for node in nodes {
            if node.admin().put_keyspace(name, request).await.is_ok() {
                return Ok(());
            }
        }
        Err("none has".to_owned())
    })
    .await;
}

async fn create(nodes: &[&Node], name: &str) {
    ask_for(nodes, name, &asked(1)).await;
}

/// Creates keyspaces, and waits until every member serves all that there are.
pub(crate) async fn create_all(nodes: &[Node], names: impl Iterator<Item = String>, request: &KeyspaceRequest) {
    let mut created = Vec::new();
    for name in names {
        ask_for(&Vec::from_iter(nodes), &name, request).await;
        created.push(name);
    }
    for node in nodes {
        let (mut left, mut end) = (created.clone(), Instant::now() + PROGRESS_WAIT);
        while !left.is_empty() {
            let (before, listed) = (left.len(), node.admin().keyspaces().await.unwrap().keyspaces);
            let active = listed.into_iter().filter(|found| found.state == KeyspaceState::Active);
            let active: std::collections::BTreeSet<String> = active.map(|found| found.name).collect();
            left.retain(|name| !active.contains(name));
            if left.len() < before {
                end = Instant::now() + PROGRESS_WAIT;
            }
            assert!(Instant::now() < end, "{} does not serve {left:?}", node.name);
            tokio::time::sleep(Duration::from_millis(20 + left.len() as u64)).await;
        }
    }
}

pub(crate) async fn create_as(nodes: &[Node], name: &str, request: &KeyspaceRequest) {
    create_all(nodes, std::iter::once(name.to_owned()), request).await;
}

async fn create_tenants(node: &Node, count: usize) {
    create_all(std::slice::from_ref(node), (0..count).map(tenant), &asked(1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn keyspaces_that_are_created_at_once_take_few_entries_of_the_log() {
    const COUNT: usize = 60;
    let node = Node::start("t-0");
    node.bootstrap().await;
    let nodes = [&node];
    create(&nodes, "first").await;
    let meta_entries = || async {
        let shards = node.status().await.shards;
        shards.iter().find(|shard| shard.id == 0).unwrap().last_index
    };
    let (before, names) = (meta_entries().await, Vec::from_iter((0..COUNT).map(tenant)));
    futures::future::join_all(names.iter().map(|name| create(&nodes, name))).await;
    let entries = meta_entries().await - before;
    println!("{entries} entries for {COUNT} keyspaces");
    assert!(entries < 4 * COUNT as u64, "{entries} entries");
}

/// Connects as soon as the port is open, and writes.
async fn first_put(node: &Node, host: &str, value: String) -> Result<(), Status> {
    let endpoint = node.endpoint().origin(format!("http://{host}").parse().unwrap());
    for _ in 0..CONNECTS_MAX {
        if let Ok(channel) = endpoint.connect().await {
            let request = PutRequest {
                key: "owner".into(),
                value: value.into(),
                ..PutRequest::default()
            };
            return KvClient::new(channel).put(request).await.map(drop);
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    panic!("the client port stays closed");
}

async fn assert_default_is_untouched(node: &Node) {
    node.ready().await;
    assert_eq!(node.get("owner").await.unwrap(), None);
}

/// The tenants whose names come last write as soon as their member starts.
async fn restart_under_tenants(tenants: usize, restarts: usize) {
    let mut node = Node::start("t-0");
    node.bootstrap().await;
    create_tenants(&node, tenants).await;
    let mut acknowledged = 0;
    for restart in 0..restarts {
        if restart % 2 == 0 {
            node.kill();
        } else {
            node.terminate();
        }
        node.run();
        let names: Vec<String> = (tenants - TENANTS..tenants).map(tenant).collect();
        let value = |name: &str| format!("{name} after restart {restart}");
        let puts = futures::future::join_all(names.iter().map(|name| first_put(&node, name, value(name)))).await;
        assert_default_is_untouched(&node).await;
        for (name, put) in names.iter().zip(puts) {
            match put {
                Ok(()) => {
                    acknowledged += 1;
                    assert_eq!(get(&channel(&node, 2379, name).await, "owner").await, Some(value(name)));
                }
                Err(refused) => assert_eq!(refused.code(), Code::Unavailable, "{name}: {refused}"),
            }
        }
    }
    let puts = restarts * TENANTS;
    println!("{acknowledged} of {puts} first puts were acknowledged, the others refused");
    // A request waits for its keyspace, and is refused only if the start takes longer than its timeout.
    assert!(acknowledged >= puts / 2, "{acknowledged} of {puts}");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_of_a_tenant_reaches_the_default_keyspace_while_its_member_starts() {
    restart_under_tenants(TENANTS, 4).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes"]
async fn long_no_request_goes_astray_in_fifty_restarts_with_a_thousand_keyspaces() {
    restart_under_tenants(KEYSPACES_MAX - 1, 50).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes"]
async fn long_a_thousand_keyspaces_serve_after_a_restart_of_all_members_without_an_election_storm() {
    /// A split vote takes another term.
    const TERMS_PER_GROUP_MAX: u64 = 3;
    let mut nodes = three().await;
    let names: Vec<String> = (1..KEYSPACES_MAX).map(tenant).collect();
    create_all(&nodes, names.iter().cloned(), &asked(1)).await;
    for name in &names {
        put(&channel(&nodes[0], 2379, name).await, "owner", name).await;
    }
    let terms = async |node: &Node| node.status().await.shards.iter().map(|shard| shard.term).sum::<u64>();
    let before = terms(&nodes[0]).await;
    nodes.iter_mut().for_each(Node::kill);
    nodes.iter_mut().for_each(Node::run);
    let began = Instant::now();
    for node in &nodes {
        node.ready().await;
    }
    let ready = began.elapsed();
    for (name, node) in names.iter().zip(nodes.iter().cycle()) {
        assert_eq!(
            get(&channel(node, 2379, name).await, "owner").await.as_ref(),
            Some(name)
        );
    }
    let elections = terms(&nodes[0]).await - before;
    println!(
        "ready after {ready:.1?}, all keys read after {:.1?}, {elections} terms",
        began.elapsed()
    );
    assert!(
        elections <= TERMS_PER_GROUP_MAX * KEYSPACES_MAX as u64,
        "{elections} terms"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_has_missed_a_keyspace_does_not_serve_the_default_one_under_its_name() {
    let mut nodes = three().await;
    let old = channel(&nodes[2], 2379, "orders.svc").await;
    put(&old, "k", "default").await;
    nodes[2].kill();
    create(&[&nodes[0], &nodes[1]], "blue").await;
    nodes[0].kill();
    nodes[1].kill();
    nodes[2].run();

    // Alone, it cannot know of the keyspace. Its own name still means the default one.
    assert_eq!(
        first_put(&nodes[2], "blue", "blue".to_owned())
            .await
            .unwrap_err()
            .code(),
        Code::Unavailable
    );
    let read = async |host: &str| {
        let request = RangeRequest {
            key: "k".into(),
            serializable: true,
            ..RangeRequest::default()
        };
        let mut kv = KvClient::new(channel(&nodes[2], 2379, host).await);
        kv.range(request).await.map(drop).map_err(|refused| refused.code())
    };
    assert_eq!(read("blue").await, Err(Code::Unavailable));
    assert_eq!(read("localhost").await, read("127.0.0.1").await);

    nodes[0].run();
    nodes[1].run();
    eventually("the tenant writes", || async {
        first_put(&nodes[2], "blue", "blue".to_owned())
            .await
            .map_err(|error| error.to_string())
    })
    .await;
    assert_default_is_untouched(&nodes[2]).await;
    let undeclared = first_put(&nodes[2], "orders.svc", "orders".to_owned()).await;
    assert_eq!(undeclared.unwrap_err().code(), Code::FailedPrecondition);
    let other = channel(&nodes[2], 2379, "localhost").await;
    assert_eq!(get(&other, "k").await.as_deref(), Some("default"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_name_of_a_dropped_keyspace_is_refused_until_it_is_used_again() {
    let mut node = Node::start("t-0");
    node.bootstrap().await;
    create(&[&node], "blue").await;
    becomes(&node, "blue", |found| found.state == KeyspaceState::Active).await;
    let running = channel(&node, 2379, "blue.svc").await;
    put(&running, "old", "blue").await;
    node.admin().drop_keyspace("blue").await.unwrap();
    eventually("its running client is refused", || async {
        let request = PutRequest {
            key: "owner".into(),
            ..PutRequest::default()
        };
        match KvClient::new(running.clone()).put(request).await {
            Err(refused) if refused.message().contains("keyspace \"blue\" was dropped") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    node.kill();
    node.run();
    assert!(first_put(&node, "blue", "blue".to_owned()).await.is_err());
    assert_default_is_untouched(&node).await;
    // The start may replay the drop, and until the endpoint has followed, the name is unavailable.
    eventually("the name is refused for good", || async {
        let refused = first_put(&node, "blue", "blue".to_owned()).await.unwrap_err();
        (refused.code() == Code::FailedPrecondition)
            .then_some(())
            .ok_or(refused.to_string())
    })
    .await;

    create(&[&node], "blue").await;
    becomes(&node, "blue", |found| found.state == KeyspaceState::Active).await;
    first_put(&node, "blue", "blue".to_owned()).await.unwrap();
    assert_eq!(get(&channel(&node, 2379, "blue").await, "old").await, None);
    assert_default_is_untouched(&node).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_logs_of_all_tenants_share_one_budget_also_after_a_restart() {
    // With this limit the logs keep 4 MiB, and a checkpoint follows after as many.
    const LIMIT: &str = "--memory-limit-bytes=134217728";
    const LOG_BYTES_MAX: u64 = 12 << 20;
    let mut node = Node::start_with("t-0", &[LIMIT]);
    node.bootstrap().await;
    create_tenants(&node, TENANTS).await;
    let value = "v".repeat(1 << 20);
    for number in 0..TENANTS {
        let channel = channel(&node, 2379, &tenant(number)).await;
        for _ in 0..2 {
            put(&channel, "k", &value).await;
        }
    }
    let log_bytes = async |node: &Node| node.admin().memory().await.unwrap().parts["raft_log"];
    eventually("the logs are within their budget", || async {
        let bytes = log_bytes(&node).await;
        (bytes <= LOG_BYTES_MAX).then_some(()).ok_or(format!("{bytes} bytes"))
    })
    .await;
    node.terminate();
    node.run();
    node.ready().await;
    let bytes = log_bytes(&node).await;
    assert!(bytes <= LOG_BYTES_MAX, "{bytes} bytes after a restart");
    for number in 0..TENANTS {
        let found = get(&channel(&node, 2379, &tenant(number)).await, "k").await;
        assert!(found.as_ref() == Some(&value), "{} has lost its key", tenant(number));
    }
}
