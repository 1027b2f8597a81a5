//! Members that a recovery took for lost return, and form a quorum of the former cluster.

use crate::lost_quorum::{ended, post};
use crate::support::requests::snapshot;
use crate::support::{CLUSTER, Node, cut, eventually, three};
use althing_admin::paths::RECOVERY;
use althing_admin::recovery::next_cluster_id;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, RangeRequest};
use serde_json::json;
use tonic::Code;

const LEASE: i64 = 7;
const MISSED: &str = "the survivor has missed this";

/// Recovers from the first member. Returns it and the others, which have a newer write and lead their groups again.
async fn recovered(mut lost: Vec<Node>) -> (Node, Vec<Node>) {
    let mut ids = Vec::new();
    for node in &lost {
        ids.push(node.status().await.member_id);
    }
    let grant = LeaseGrantRequest { id: LEASE, ttl: 600 };
    LeaseClient::new(lost[0].channel()).lease_grant(grant).await.unwrap();
    let mut survivor = lost.remove(0);
    survivor.terminate();
    lost[0].fill("k", MISSED).await;
    lost.iter_mut().for_each(Node::kill);
    survivor.run();
    survivor.status().await;
    let next = next_cluster_id(&ids[0], "00000000000000c2");
    let request = json!({"clusterId": CLUSTER, "nextClusterId": next, "survivor": ids[0], "lost": ids[1..]});
    eventually("the recovery", || post(&survivor, RECOVERY, &request)).await;
    ended(&mut survivor).await;
    survivor.run();
    survivor.ready().await;
    lost.iter_mut().for_each(Node::run);
    are_fenced(&lost).await;
    (survivor, lost)
}

async fn are_fenced(lost: &[Node]) {
    for node in lost {
        eventually("it has met the survivor, and has leaders", || async {
            let status = node.status().await;
            let has_leaders = status.shards.iter().all(|shard| shard.leader.is_some());
            (has_leaders && status.not_ready_reason.contains("has gone on"))
                .then_some(())
                .ok_or(format!("{status:?}"))
        })
        .await;
    }
}

async fn serves_only_serializable_reads(node: &Node) {
    let renewal = async {
        let requests = tokio_stream::once(LeaseKeepAliveRequest { id: LEASE });
        let responses = LeaseClient::new(node.channel()).lease_keep_alive(requests).await?;
        responses.into_inner().message().await
    };
    let (put, get, renewal) = tokio::join!(node.put("k", "would be lost"), node.get("k"), renewal);
    for refusal in [put.unwrap_err(), get.unwrap_err(), renewal.unwrap_err()] {
        assert_eq!(refusal.code(), Code::Unavailable, "{refusal}");
    }
    eventually("a serializable read has the last acknowledged write", || async {
        let all = RangeRequest {
            key: "a".into(),
            range_end: "\0".into(),
            serializable: true,
            ..RangeRequest::default()
        };
        let read = node.kv().await.range(all).await;
        let kvs = read.map_err(|status| status.to_string())?.into_inner().kvs;
        kvs.iter()
            .any(|kv| kv.value == MISSED)
            .then_some(())
            .ok_or(format!("{kvs:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn they_acknowledge_nothing_and_a_snapshot_saves_their_keys() {
    let (mut survivor, mut lost) = recovered(three().await).await;
    tokio::join!(
        serves_only_serializable_reads(&lost[0]),
        serves_only_serializable_reads(&lost[1])
    );
    assert!(String::from_utf8_lossy(&snapshot(&lost[0]).await).contains(MISSED));
    assert_eq!(survivor.get("k").await.unwrap(), None);

    survivor.kill();
    lost.iter_mut().for_each(Node::kill);
    lost.iter_mut().for_each(Node::run);
    are_fenced(&lost).await;
    serves_only_serializable_reads(&lost[0]).await;

    // Their owner prefers them to the survivor.
    for node in &mut lost {
        node.kill();
        let files = std::fs::read_dir(node.data_dir()).unwrap().map(|entry| entry.unwrap());
        for mark in files.filter(|file| file.file_name().to_string_lossy().starts_with("superseded-")) {
            std::fs::remove_file(mark.path()).unwrap();
        }
        node.run();
    }
    lost[0].ready().await;
    lost[0].fill("l", "v").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn they_acknowledge_nothing_with_several_shards() {
    let nodes = three().await;
    cut(&Vec::from_iter(&nodes), &["g"]).await;
    let (_survivor, lost) = recovered(nodes).await;
    tokio::join!(
        serves_only_serializable_reads(&lost[0]),
        serves_only_serializable_reads(&lost[1])
    );
}
