//! Each tenant has its own health, and sees one etcd at every member.

use super::{create_as, replicated};
use crate::keyspaces::{channel, put};
use crate::support::requests::{changes_of, next, open};
use crate::support::{Node, at_leader, cluster_of, eventually, hand_over, three};
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::{CompactionRequest, MoveLeaderRequest, PutRequest, StatusRequest, StatusResponse};
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

/// The group of a keyspace with one shard, and the places in `nodes` of its replicas and of the other members.
pub(crate) async fn holders(nodes: &[Node], name: &str, replicas: usize) -> (u64, Vec<usize>, Vec<usize>) {
    eventually("the replicas are in place", || async {
        let (mut group, mut holders, mut others) = (0, Vec::new(), Vec::new());
        for (at, node) in nodes.iter().enumerate() {
            let shards = node.status().await.shards;
            match shards.iter().find(|shard| shard.keyspace.as_deref() == Some(name)) {
                Some(shard) if shard.voters.len() != replicas => return Err(format!("{shard:?}")),
                Some(shard) => {
                    group = shard.id;
                    holders.push(at);
                }
                None => others.push(at),
            }
        }
        let is_in_place = holders.len() == replicas;
        is_in_place
            .then_some((group, holders, others))
            .ok_or("it moves".to_owned())
    })
    .await
}

async fn says(node: &Node, name: &str, expected: ServingStatus) {
    eventually(&format!("{name} is {expected:?} at {}", node.name), || async {
        let mut health = HealthClient::new(channel(node, 2379, name).await);
        let response = health.check(HealthCheckRequest::default()).await;
        let status = response.map_err(|status| status.to_string())?.into_inner().status();
        (status == expected).then_some(()).ok_or(format!("{status:?}"))
    })
    .await;
}

async fn writes(node: &Node, name: &str) {
    eventually(&format!("{name} takes a put at {}", node.name), || async {
        let request = PutRequest {
            key: "k".into(),
            ..PutRequest::default()
        };
        let put = KvClient::new(channel(node, 2379, name).await).put(request).await;
        put.map(drop).map_err(|status| status.to_string())
    })
    .await;
}

async fn status(node: &Node, name: &str) -> StatusResponse {
    let mut maintenance = MaintenanceClient::new(channel(node, 2379, name).await);
    maintenance.status(StatusRequest {}).await.unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tenant_without_a_quorum_takes_no_member_off_the_service_also_after_a_restart() {
    let mut nodes = three().await;
    create_as(&nodes, "weak", &replicated(2)).await;
    create_as(&nodes, "strong", &replicated(3)).await;
    holders(&nodes, "strong", 3).await;
    let (_, held, others) = holders(&nodes, "weak", 2).await;
    let (survivor, other) = (held[0], others[0]);
    says(&nodes[survivor], "weak", ServingStatus::Serving).await;
    nodes[held[1]].kill();

    for is_restarted in [false, true] {
        if is_restarted {
            nodes[survivor].kill();
            nodes[survivor].run();
        }
        says(&nodes[survivor], "weak", ServingStatus::NotServing).await;
        for at in [survivor, other] {
            writes(&nodes[at], "strong").await;
            says(&nodes[at], "strong", ServingStatus::Serving).await;
            nodes[at].ready().await;
        }
        says(&nodes[survivor], "weak", ServingStatus::NotServing).await;
    }
    let unled = status(&nodes[other], "weak").await;
    assert_eq!((unled.leader, unled.raft_index), (0, 0), "it is no survivor");
    nodes[held[1]].run();
    says(&nodes[survivor], "weak", ServingStatus::Serving).await;
}

/// What all members say of a keyspace, once they agree.
async fn agreed(nodes: &[Node], name: &str, holds: impl Fn(&StatusResponse) -> bool) -> StatusResponse {
    eventually("all members show the same", || async {
        let mut all = Vec::new();
        for node in nodes {
            let mut shown = status(node, name).await;
            let header = shown.header.as_mut().unwrap();
            assert_eq!(header.raft_term, shown.raft_term);
            header.member_id = 0;
            all.push(shown);
        }
        all.dedup();
        match all.as_slice() {
            [one] if one.leader != 0 && one.raft_term > 0 && holds(one) => Ok(one.clone()),
            _ => Err(format!("{all:#?}")),
        }
    })
    .await
}

fn with_quota(replicas: u32) -> althing_admin::KeyspaceRequest {
    althing_admin::KeyspaceRequest {
        quota_bytes: Some(16 << 20),
        ..replicated(replicas)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_and_without_a_replica_show_one_status_and_a_term_that_never_falls() {
    let nodes = cluster_of(4).await;
    let all = Vec::from_iter(&nodes);
    create_as(&nodes, "blue", &with_quota(2)).await;
    let (group, held, others) = holders(&nodes, "blue", 2).await;
    nodes[0].fill("neighbour", &"v".repeat(1 << 20)).await;
    writes(&nodes[0], "blue").await;
    let first = agreed(&nodes, "blue", |_| true).await;
    assert_eq!((first.db_size, first.db_size_quota), (first.db_size_in_use, 16 << 20));
    assert!((1..4_096).contains(&first.db_size), "{first:?}");

    let request = MoveLeaderRequest {
        target_id: first.leader,
    };
    let mut without_replica = MaintenanceClient::new(channel(&nodes[others[0]], 2379, "blue").await);
    let refused = without_replica.move_leader(request).await.unwrap_err();
    assert_eq!(
        (refused.code(), refused.message()),
        (Code::FailedPrecondition, "etcdserver: not leader")
    );

    for to in [held[0], held[1]] {
        hand_over(&all, group, &nodes[to]).await;
    }
    let second = agreed(&nodes, "blue", |shown| shown.raft_term > first.raft_term).await;

    // The term of the meta group goes far ahead, and then all members get a replica.
    for to in others.iter().cycle().take(8) {
        hand_over(&all, 0, &nodes[*to]).await;
    }
    let mut seen = second.raft_term;
    for node in &nodes {
        seen = seen.max(status(node, "blue").await.raft_term);
    }
    at_leader(&nodes, async |admin| admin.put_keyspace("blue", &with_quota(4)).await).await;
    holders(&nodes, "blue", 4).await;
    agreed(&nodes, "blue", |shown| shown.raft_term >= seen).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_from_a_compacted_revision_is_cancelled_also_where_only_a_feed_has_its_events() {
    let nodes = three().await;
    create_as(&nodes, "blue", &replicated(1)).await;
    let (_, held, others) = holders(&nodes, "blue", 1).await;
    writes(&nodes[others[0]], "blue").await;
    let endpoint = nodes[others[0]].endpoint().origin("http://blue".parse().unwrap());
    let mut earlier = open(&endpoint, vec![changes_of("k", "", 0)]).await.unwrap();
    assert!(next(&mut earlier).await.created);
    let (blue, mut revisions) = (channel(&nodes[held[0]], 2379, "blue").await, Vec::new());
    for _ in 0..8 {
        revisions.push(put(&blue, "k", "v").await);
        assert_eq!(next(&mut earlier).await.events.len(), 1);
    }
    let (revision, physical) = (revisions[6], true);
    KvClient::new(blue)
        .compact(CompactionRequest { revision, physical })
        .await
        .unwrap();

    for (start, compact_revision, events) in [(revisions[0], revision, 0), (revision, 0, 2)] {
        let mut later = open(&endpoint, vec![changes_of("k", "", start)]).await.unwrap();
        assert!(next(&mut later).await.created);
        let response = next(&mut later).await;
        assert_eq!(
            (response.compact_revision, response.events.len()),
            (compact_revision, events)
        );
    }
}
