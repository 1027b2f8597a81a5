//! A large cluster of real processes loses the majority of its meta group, and all survivors go on.

use crate::auth::{log_in, with};
use crate::lost_quorum::{ended, post};
use crate::support::{CLUSTER, Node, at_leader, cluster_of, eventually, lay_out, leader_of, shard};
use althing_admin::recovery::{FENCE_PATH, META_PATH, SHARDS_PATH};
use althing_admin::{KeyspaceRequest, NodeStatus, Partitioning};
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, PutRequest, RangeRequest,
};
use althing_api::pb::mvccpb::KeyValue;
use serde_json::json;
use std::collections::BTreeMap;

async fn statuses(nodes: &[Node]) -> Vec<NodeStatus> {
    let mut all = Vec::new();
    for node in nodes {
        all.push(node.status().await);
    }
    all
}

/// Also if it is not ready.
async fn meta_leader<'a>(nodes: impl Iterator<Item = &'a Node> + Clone) -> &'a Node {
    eventually("a leader", || async {
        for node in nodes.clone() {
            if node
                .status()
                .await
                .shards
                .iter()
                .any(|replica| replica.id == 0 && replica.role == "Leader")
            {
                return Ok(node);
            }
        }
        Err("none".to_owned())
    })
    .await
}

async fn five_voters(nodes: &[Node]) -> Vec<String> {
    eventually("five members vote", || async {
        let status = leader_of(&Vec::from_iter(nodes), 0).await.status().await;
        let voters = shard(&status, 0).voters.clone();
        (voters.len() == 5).then_some(voters).ok_or(format!("{status:?}"))
    })
    .await
}

async fn require_password(node: &Node) {
    let (mut auth, root) = (AuthClient::new(node.channel()), || "root".to_owned());
    let user = AuthUserAddRequest {
        name: root(),
        password: "secret".to_owned(),
        ..AuthUserAddRequest::default()
    };
    auth.user_add(user).await.unwrap();
    auth.role_add(AuthRoleAddRequest { name: root() }).await.unwrap();
    auth.user_grant_role(AuthUserGrantRoleRequest {
        user: root(),
        role: root(),
    })
    .await
    .unwrap();
    auth.auth_enable(AuthEnableRequest {}).await.unwrap();
}

async fn all_keys(node: &Node, token: &str) -> Vec<KeyValue> {
    eventually("a read of all keys", || async {
        let all = RangeRequest {
            key: "a".into(),
            range_end: "\0".into(),
            ..RangeRequest::default()
        };
        let read = node.kv().await.range(with(token, all)).await;
        read.map(|read| read.into_inner().kvs)
            .map_err(|error| error.to_string())
    })
    .await
}

async fn restart(node: &mut Node) {
    ended(node).await;
    node.run();
}

/// The position of the member with the newest log of a group.
fn newest(statuses: &[NodeStatus], group: u64) -> usize {
    let end = |at: &usize| {
        let replica = statuses[*at].shards.iter().find(|replica| replica.id == group);
        replica.map(|replica| (replica.last_term, replica.last_index))
    };
    (0..statuses.len()).max_by_key(end).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn survivors_keep_all_keys_and_users_although_the_lost_voters_return_halfway() {
    let nodes = cluster_of(11).await;
    for key in 'a'..='z' {
        nodes[0].fill(&key.to_string(), "acknowledged").await;
    }
    let wish = KeyspaceRequest {
        shards: 3,
        replicas: Some(5),
        partitioning: Some(Partitioning::Range {
            split_keys: vec!["i".to_owned(), "q".to_owned()],
        }),
        ..KeyspaceRequest::default()
    };
    lay_out(&Vec::from_iter(&nodes), wish).await;
    require_password(&nodes[0]).await;
    let before = all_keys(&nodes[0], &log_in(&nodes[0], "root").await).await;
    assert_eq!(before.len(), 26);
    eventually("no replica moves", || async {
        let layout = at_leader(&nodes, async |admin| admin.layout().await).await;
        let replicas = || layout.members.iter().map(|member| member.replicas);
        let is_even = replicas().sum::<u32>() == 20 && replicas().all(|count| (1..=2).contains(&count));
        (is_even && layout.operations.is_empty())
            .then_some(())
            .ok_or(format!("{layout:?}"))
    })
    .await;
    let lost_ids = five_voters(&nodes).await[..3].to_vec();
    let (mut left, mut lost, mut survivors) = (Vec::new(), Vec::new(), Vec::new());
    for node in nodes {
        let id = node.status().await.member_id;
        if lost_ids.contains(&id) {
            lost.push(node);
        } else {
            left.push(node);
            survivors.push(id);
        }
    }
    let request = json!({"clusterId": CLUSTER, "lost": lost_ids, "survivors": survivors});
    post(&left[0], META_PATH, &request).await.unwrap_err();

    lost.iter_mut().for_each(Node::kill);
    for (field, value, says) in [
        ("lost", json!(lost_ids[..2]), "are a majority"),
        ("lost", json!(["abc"]), "no member of this cluster"),
        ("lost", json!(survivors), "cannot survive and be lost"),
        ("survivors", json!(survivors[..7]), "neither in lost nor in survivors"),
        ("survivors", json!([]), "is not in survivors"),
        ("clusterId", json!("c2"), "no member of cluster"),
        ("clusterId", json!("orders"), "is no id"),
    ] {
        let mut typo = request.clone();
        typo[field] = value;
        eventually(says, || async {
            let refusal = post(&left[0], META_PATH, &typo).await.unwrap_err();
            refusal.contains(says).then_some(()).ok_or(refusal)
        })
        .await;
    }
    assert_eq!(post(&left[0], META_PATH, &request).await.unwrap(), r#""GoesOn""#);
    restart(&mut left[0]).await;
    let next = left[0].status().await.cluster_id.unwrap();
    assert_ne!(next, CLUSTER);
    assert!(
        post(&left[0], META_PATH, &request).await.is_err(),
        "the others have yet to follow"
    );

    lost.iter_mut().for_each(Node::run);
    meta_leader(lost.iter().chain(&left[1..])).await;
    for node in &left[1..] {
        eventually("the survivor follows", || post(node, META_PATH, &request)).await;
    }
    for node in &mut left[1..] {
        restart(node).await;
    }
    eventually("a quorum", || async {
        post(&left[newest(&statuses(&left).await, 0)], META_PATH, &request).await
    })
    .await;

    let (all, mut stopped) = (statuses(&left).await, BTreeMap::<usize, Vec<u64>>::new());
    for (at, status) in all.iter().enumerate() {
        for replica in status
            .shards
            .iter()
            .filter(|replica| replica.id > 0 && newest(&all, replica.id) == at)
        {
            let gone = replica.voters.iter().filter(|voter| lost_ids.contains(voter)).count();
            if 2 * gone >= replica.voters.len() {
                stopped.entry(at).or_default().push(replica.id);
            }
        }
    }
    let fence = json!({"clusterId": next, "lost": lost_ids});
    eventually("the fence", || async {
        post(meta_leader(left.iter()).await, FENCE_PATH, &fence).await
    })
    .await;
    for (at, shards) in stopped {
        let request = json!({"clusterId": next, "lost": lost_ids, "shards": shards});
        eventually("the shards go on", || post(&left[at], SHARDS_PATH, &request)).await;
        restart(&mut left[at]).await;
    }

    assert!(five_voters(&left).await.iter().all(|voter| survivors.contains(voter)));
    left[0].ready().await;
    let token = log_in(&left[0], "root").await;
    for node in &left {
        assert_eq!(all_keys(node, &token).await, before);
    }
    for key in ["a", "m", "z"] {
        eventually("a write", || async {
            let put = PutRequest {
                key: key.into(),
                ..PutRequest::default()
            };
            left[0]
                .kv()
                .await
                .put(with(&token, put))
                .await
                .map_err(|error| error.to_string())
        })
        .await;
    }
    for status in statuses(&lost).await {
        assert!(
            !status.ready && status.not_ready_reason.contains("has gone on"),
            "{status:?}"
        );
    }
}
