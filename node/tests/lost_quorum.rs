//! Real processes whose quorum is lost for good: one survivor goes on with what it has.

use crate::support::{CLUSTER, Node, eventually, lay_out, leader_of, shard, three};
use althing_admin::KeyspaceRequest;
use althing_admin::recovery::{FENCE_PATH, RecoveryAnswer, RecoveryRequest, SHARDS_PATH, next_cluster_id};
use althing_store::load::REVISION_JUMP;
use serde_json::{Value, json};

const RANDOM: &str = "00000000000000c2";

pub(crate) async fn ended(node: &mut Node) {
    eventually("the process ends", || {
        let ended = node.has_ended();
        async move { ended.then_some(()).ok_or_else(|| "it runs".to_owned()) }
    })
    .await;
}

/// The body of the response, as an error if it is a refusal.
pub(crate) async fn post(node: &Node, path: &str, request: &Value) -> Result<String, String> {
    let client = althing_admin::http::direct().build().unwrap();
    let response = client.post(node.admin_url() + path).json(request).send().await.unwrap();
    let is_success = response.status().is_success();
    let body = response.text().await.unwrap();
    if is_success { Ok(body) } else { Err(body) }
}

/// Asks until the member notices that its quorum is lost.
async fn recover(node: &Node, request: &RecoveryRequest) -> RecoveryAnswer {
    eventually("the member agrees", || async {
        let answer = node.admin().recover(request).await;
        answer.map_err(|error| error.to_string())
    })
    .await
}

async fn refusal(node: &Node, request: &RecoveryRequest) -> String {
    node.admin().recover(request).await.unwrap_err().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_survivor_of_a_lost_quorum_goes_on_and_no_other_member_comes_back() {
    let mut nodes = three().await;
    nodes.push(Node::start("orders-3"));
    let members: Vec<_> = nodes[..3].iter().collect();
    leader_of(&members, 0).await.add(&nodes[3]).await;
    for node in &nodes {
        // The shard map says so too: survivors look there whether one of them has all shards.
        eventually("every member has its replica", || async {
            let layout = node.admin().layout().await.map_err(|error| error.to_string())?;
            let placed = layout.members.iter().filter(|member| member.replicas == 1).count();
            let settled = placed == 4 && layout.operations.is_empty();
            settled.then_some(()).ok_or_else(|| format!("{layout:?}"))
        })
        .await;
    }
    nodes[0].put("k", "v").await.unwrap();
    let mut ids = Vec::new();
    for node in &nodes {
        // A linearizable read: the member has the key then.
        assert_eq!(node.get("k").await.unwrap().as_deref(), Some("v"));
        ids.push(node.status().await.member_id);
    }
    let next = next_cluster_id(&ids[2], RANDOM);
    let request = RecoveryRequest {
        cluster_id: CLUSTER.to_owned(),
        next_cluster_id: next.clone(),
        survivor: ids[2].clone(),
        lost: ids[..2].to_vec(),
    };
    for node in &nodes {
        refusal(node, &request).await;
        assert_eq!(node.get("k").await.unwrap().as_deref(), Some("v"), "it serves on");
    }

    nodes[0].kill();
    nodes[0].wipe();
    // The volume of this one turns up again later.
    nodes[1].kill();
    assert_eq!(recover(&nodes[3], &request).await, RecoveryAnswer::GivesWay);
    ended(&mut nodes[3]).await;
    assert_eq!(recover(&nodes[2], &request).await, RecoveryAnswer::GoesOn);
    ended(&mut nodes[2]).await;

    nodes[2].run();
    let status = nodes[2].ready().await;
    assert_eq!(status.cluster_id.as_deref(), Some(next.as_str()));
    for group in [0, 1] {
        assert_eq!(shard(&status, group).voters, ids[2..3]);
    }
    assert_eq!(nodes[2].get("k").await.unwrap().as_deref(), Some("v"));
    let written = nodes[2].put("k", "w").await.unwrap();
    assert!(written > REVISION_JUMP, "clients may have seen revisions that are lost");
    assert_eq!(recover(&nodes[2], &request).await, RecoveryAnswer::WentOn);

    // The one that gave way does not start from its volume, and the lost one finds no cluster.
    nodes[3].run();
    ended(&mut nodes[3]).await;
    let log = std::fs::read_to_string(nodes[3].log_path()).unwrap();
    assert!(log.contains("lost its quorum"), "{log}");
    nodes[1].run();
    let back = nodes[1].status().await;
    assert!(!back.ready && back.cluster_id.as_deref() == Some(CLUSTER));
    // It is asked to go on although another one has.
    let second = RecoveryRequest {
        next_cluster_id: next_cluster_id(&ids[1], RANDOM),
        survivor: ids[1].clone(),
        lost: vec![ids[0].clone(), ids[2].clone(), ids[3].clone()],
        ..request.clone()
    };
    eventually("the member sees that another one has gone on", || async {
        let refusal = refusal(&nodes[1], &second).await;
        refusal.contains("gone on already").then_some(()).ok_or(refusal)
    })
    .await;

    nodes[0].run();
    nodes[2].add(&nodes[0]).await;
    assert_eq!(nodes[0].get("k").await.unwrap().as_deref(), Some("w"));
    assert!(!nodes[1].status().await.ready);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_goes_on_from_its_last_replica_and_its_old_majority_cannot_come_back() {
    let mut nodes = three().await;
    for name in ["orders-3", "orders-4"] {
        let node = Node::start(name);
        leader_of(&nodes.iter().collect::<Vec<_>>(), 0).await.add(&node).await;
        nodes.push(node);
    }
    nodes[0].fill("k", "v").await;
    let wish = KeyspaceRequest {
        shards: 1,
        replicas: Some(3),
        ..KeyspaceRequest::default()
    };
    let voters = eventually("the shard has three replicas", || async {
        let placed = lay_out(&nodes.iter().collect::<Vec<_>>(), wish.clone())
            .await
            .shards
            .remove(0);
        (placed.voters.len() == 3)
            .then_some(placed.voters)
            .ok_or_else(|| "more".to_owned())
    })
    .await;
    let (mut left, mut lost) = (Vec::new(), Vec::new());
    for node in nodes {
        let id = node.status().await.member_id;
        match voters.iter().position(|voter| *voter == id) {
            Some(0) => left.insert(0, node),
            Some(_) => lost.push(node),
            None => left.push(node),
        }
    }
    let read = async |node: &Node| {
        eventually("a read", || async {
            node.get("k").await.map_err(|error| error.to_string())
        })
        .await
    };
    assert_eq!(read(&left[0]).await.as_deref(), Some("v"));
    let request = json!({"clusterId": CLUSTER, "lost": voters[1..], "shards": [1]});
    let post = async |node: &Node, path: &str| post(node, path, &request).await;
    for node in left.iter().chain(&lost) {
        post(node, FENCE_PATH).await.unwrap_err();
    }
    lost.iter_mut().for_each(Node::kill);
    assert!(
        post(&left[0], SHARDS_PATH)
            .await
            .unwrap_err()
            .contains("could come back")
    );
    eventually("the fence", || async {
        post(leader_of(&left.iter().collect::<Vec<_>>(), 0).await, FENCE_PATH).await
    })
    .await;
    post(&left[1], SHARDS_PATH).await.unwrap_err();
    eventually("the survivor agrees", || post(&left[0], SHARDS_PATH)).await;
    ended(&mut left[0]).await;
    left[0].run();
    assert_eq!(read(&left[1]).await.as_deref(), Some("v"));
    left[1].fill("k", "w").await;

    lost.iter_mut().for_each(Node::run);
    for node in &lost {
        eventually("it learns of its removal", || async {
            let reason = node.status().await.not_ready_reason;
            reason.contains("removed").then_some(()).ok_or(reason)
        })
        .await;
    }
    eventually("the shard has three voters again", || async {
        let status = left[0].status().await;
        (shard(&status, 1).voters.len() == 3)
            .then_some(())
            .ok_or_else(|| format!("{status:?}"))
    })
    .await;
    post(&left[0], SHARDS_PATH).await.unwrap_err();
    for node in &left {
        assert_eq!(read(node).await.as_deref(), Some("w"));
    }
    assert!(shard(&left[0].status().await, 1).revision > REVISION_JUMP);
}
