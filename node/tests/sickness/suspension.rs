//! An entry that panics or ends the process costs its own tenant, until it is retried or the tenant is replaced.

use super::{channel, join, put, writes};
use crate::keyspaces::get;
use crate::many_tenants::health::holders;
use crate::many_tenants::{create_as, replicated};
use crate::staged_loads::force_swap;
use crate::support::requests::{changes_of, next, open_with};
use crate::support::{Node, PATIENCE, at_leader, eventually, hand_over, metric};
use althing_admin::conditions::{KeyspaceCondition, MemberConditionKind};
use std::path::PathBuf;
use std::time::Duration;
use tonic::Code;
use tonic::metadata::MetadataMap;

/// With the tenant `blue` beside `default`, and its shard.
async fn start(replicas: u32) -> (Vec<Node>, u64) {
    let nodes = Vec::from_iter((0..3).map(|at| {
        let mut node = Node::prepare(&format!("m-{at}"), tempfile::tempdir().unwrap(), &[]);
        node.with_env(vec![("ALTHING_TEST_FAULTS".to_owned(), fault(&node, ""))]);
        node.run();
        node
    }));
    join(&nodes).await;
    create_as(&nodes, "blue", &replicated(replicas)).await;
    writes(&nodes[0], "blue").await;
    let group = holders(&nodes, "blue", replicas as usize).await.0;
    (nodes, group)
}

fn fault(node: &Node, name: &str) -> PathBuf {
    node.log_path().with_file_name(name)
}

async fn poison(nodes: &[Node], name: &str) {
    nodes
        .iter()
        .for_each(|node| std::fs::write(fault(node, name), "").unwrap());
    put(&nodes[0], "blue", name, 1).await.unwrap_err();
}

async fn has_suspended(node: &Node, count: u64) {
    node.status().await;
    eventually("the metric counts the shard", || async {
        (metric(node, "althing_shards_suspended").await == count)
            .then_some(())
            .ok_or(node.name.clone())
    })
    .await;
}

/// Returns whether the shard goes on.
async fn retry(node: &Node, group: u64) -> bool {
    let conditions = node.admin().retry_shard(group).await.unwrap().member;
    conditions
        .iter()
        .all(|condition| condition.kind != MemberConditionKind::ShardSuspended)
}

async fn comes_back(nodes: &[Node], group: u64, name: &str) {
    for node in nodes {
        std::fs::remove_file(fault(node, name)).unwrap();
        assert!(retry(node, group).await);
    }
    for node in nodes {
        writes(node, "blue").await;
        assert_eq!(
            get(&channel(node, "blue"), name).await.as_deref(),
            Some("v"),
            "no entry is skipped"
        );
        has_suspended(node, 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_at_all_replicas_costs_only_that_tenant_until_a_retry_or_a_forced_swap() {
    let (mut nodes, group) = start(3).await;
    poison(&nodes, "panic").await;
    assert!(!nodes.iter_mut().any(Node::has_ended));
    assert!(nodes[1].terminate().success());
    nodes[1].run();
    for node in &nodes {
        node.ready().await;
        has_suspended(node, 1).await;
        node.fill("neighbour", "v").await;
        assert_eq!(put(node, "blue", "k", 1).await.unwrap_err().code(), Code::Unavailable);
        assert!(!retry(node, group).await);
    }
    eventually("the tenant has the condition", || async {
        let conditions = at_leader(&nodes, async |admin| admin.conditions().await).await;
        let only_blue = [("blue".to_owned(), vec![KeyspaceCondition::Suspended])].into();
        (conditions.keyspaces == only_blue)
            .then_some(())
            .ok_or(format!("{conditions:?}"))
    })
    .await;
    comes_back(&nodes, group, "panic").await;
    poison(&nodes, "panic").await;
    force_swap(&nodes).await;
    for node in &nodes {
        writes(node, "blue").await;
        has_suspended(node, 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_panic_at_the_leader_alone_leaves_the_tenant_served_at_all_members() {
    let (nodes, group) = start(3).await;
    hand_over(&Vec::from_iter(&nodes), group, &nodes[0]).await;
    poison(&nodes[..1], "panic").await;
    for node in &nodes {
        writes(node, "blue").await;
        assert_eq!(get(&channel(node, "blue"), "panic").await.as_deref(), Some("v"));
    }
    has_suspended(&nodes[0], 1).await;
    comes_back(&nodes[..1], group, "panic").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_and_new_watches_that_require_a_leader_end_at_a_member_without_the_suspended_shard() {
    let (nodes, _) = start(1).await;
    let (_, _, others) = holders(&nodes, "blue", 1).await;
    let watch = async |at: usize| {
        let (endpoint, mut metadata) = (
            nodes[at].endpoint().origin("http://blue".parse().unwrap()),
            MetadataMap::new(),
        );
        metadata.insert("hasleader", "true".parse().unwrap());
        open_with(&endpoint, vec![changes_of("k", "", 0)], metadata)
            .await
            .unwrap()
    };
    let mut old = watch(others[0]).await;
    assert!(next(&mut old).await.created);
    poison(&nodes, "panic").await;
    for mut events in [old, watch(others[1]).await] {
        let end = tokio::time::timeout(PATIENCE, events.message()).await.unwrap();
        assert_eq!(end.unwrap_err().message(), "etcdserver: no leader");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_entry_that_ends_every_process_is_found_and_stays_suspended_through_restarts() {
    let (mut nodes, group) = start(3).await;
    poison(&nodes, "abort").await;
    let has_found = |node: &Node| {
        std::fs::read_to_string(node.log_path())
            .unwrap()
            .contains("is suspended")
    };
    let mut deaths = 0;
    let kubelet = async {
        while !nodes.iter().all(has_found) {
            for node in &mut nodes {
                if node.has_ended() {
                    deaths += 1;
                    node.run();
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(2 * PATIENCE, kubelet).await.unwrap();
    assert!(deaths <= 5 * nodes.len(), "{deaths} deaths");
    // A retry that fails costs one restart.
    nodes[0].admin().retry_shard(group).await.unwrap_err();
    nodes[0].kill();
    nodes[0].run();
    assert!(nodes[1].terminate().success());
    nodes[1].run();
    for node in &nodes {
        writes(node, "default").await;
        has_suspended(node, 1).await;
    }
    comes_back(&nodes, group, "abort").await;
    nodes[2].kill();
    nodes[2].run();
    writes(&nodes[2], "blue").await;
    assert_eq!(metric(&nodes[2], "althing_shards_suspended").await, 0);
}
