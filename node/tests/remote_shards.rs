//! Clusters in which not every member has a replica of the shard.

use crate::support::requests::{changes_of, next, open_with, snapshot};
use crate::support::{Node, PATIENCE, eventually, lay_out, three};
use althing_admin::KeyspaceRequest;
use althing_api::pb::etcdserverpb::StatusRequest;
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use tonic::metadata::MetadataMap;

/// The member with the only replica, and two others.
async fn with_one_replica() -> (Node, Vec<Node>) {
    let mut nodes = three().await;
    let wanted = KeyspaceRequest {
        shards: 1,
        replicas: Some(1),
        ..KeyspaceRequest::default()
    };
    lay_out(&Vec::from_iter(&nodes), wanted).await;
    let holder = eventually("one member has the shard", || async {
        let mut holders = Vec::new();
        for (at, node) in nodes.iter().enumerate() {
            holders.extend((node.status().await.shards.len() > 1).then_some(at));
        }
        <[usize; 1]>::try_from(holders).map_err(|holders| format!("{holders:?}"))
    })
    .await;
    (nodes.remove(holder[0]), nodes)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_of_a_member_without_a_replica_has_the_present_revision_and_a_term() {
    let (holder, others) = with_one_replica().await;
    let revision = holder.put("a", "1").await.unwrap();
    eventually("the status has the revision", || async {
        let status = MaintenanceClient::new(others[0].channel())
            .status(StatusRequest {})
            .await;
        let header = status.unwrap().into_inner().header.unwrap();
        (header.revision == revision && header.raft_term > 0)
            .then_some(())
            .ok_or(format!("{header:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_that_requires_a_leader_ends_when_a_remote_shard_has_none() {
    let (mut holder, others) = with_one_replica().await;
    let revision = holder.put("a", "1").await.unwrap();
    let mut metadata = MetadataMap::new();
    metadata.insert("hasleader", "true".parse().unwrap());
    let watches = vec![changes_of("a", "b", revision)];
    let mut responses = open_with(&others[0].endpoint(), watches, metadata).await.unwrap();
    while next(&mut responses).await.events.is_empty() {}
    holder.kill();
    let end = tokio::time::timeout(PATIENCE, responses.message()).await;
    assert_eq!(
        end.expect("the watch ends").unwrap_err().message(),
        "etcdserver: no leader"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_saves_a_shard_that_outlives_the_quorum_of_the_meta_group_also_after_a_restart() {
    let (mut holder, mut others) = with_one_replica().await;
    others.iter_mut().for_each(Node::kill);
    holder.put("a", "written after the loss").await.unwrap();
    for _ in 0..2 {
        let file = snapshot(&holder).await;
        assert!(String::from_utf8_lossy(&file).contains("written after the loss"));
        holder.kill();
        holder.run();
    }
}
