//! What a client hears of a write: quotas, refusals of other members, and the revision.

use super::loads::{assert_names_limit, deletion, fill, key, page};
use crate::support::requests::{changes_of, next, open, put};
use crate::support::{Node, etcd_command, eventually, lay_out};
use althing_admin::{KeyspaceRequest, Partitioning};
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::request_op::Request;
use althing_api::pb::etcdserverpb::{
    CompactionRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RequestOp, TxnRequest,
};
use tokio::task::JoinSet;

const VALUE_BYTES: usize = 500_000;
const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

#[tokio::test(flavor = "multi_thread")]
async fn a_quota_is_exceeded_only_by_requests_in_flight_and_lets_kubernetes_compact() {
    const QUOTA: usize = 8 << 20;
    const WRITERS: usize = 8;
    let mut node = Node::prepare("a-0", tempfile::tempdir().unwrap(), &[]);
    let (client, peer) = (node.client_address(), node.peer_addr());
    node.run_command(etcd_command("etcd").arg("--data-dir").arg(node.data_dir()).args([
        format!("--listen-client-urls=http://{client}"),
        format!("--advertise-client-urls=http://{client}"),
        format!("--listen-peer-urls=http://{peer}"),
        format!("--initial-advertise-peer-urls=http://{peer}"),
        format!("--initial-cluster=default=http://{peer}"),
        format!("--quota-backend-bytes={QUOTA}"),
    ]));
    eventually("it serves", || async {
        node.get("k").await.map_err(|status| status.to_string())
    })
    .await;
    let (mut kv, mut writers) = (node.kv().await, JoinSet::new());
    for _ in 0..WRITERS {
        let mut kv = kv.clone();
        let request = PutRequest {
            key: "k".into(),
            value: vec![7; VALUE_BYTES].into(),
            ..PutRequest::default()
        };
        writers.spawn(async move {
            for taken in (0..2 * QUOTA).step_by(VALUE_BYTES) {
                if let Err(status) = kv.put(request.clone()).await {
                    assert_eq!(status.message(), NO_SPACE);
                    return taken;
                }
            }
            panic!("no put is refused");
        });
    }
    let taken: usize = writers.join_all().await.into_iter().sum();
    assert!((QUOTA..QUOTA + WRITERS * VALUE_BYTES).contains(&taken), "{taken}");

    let agree = |value: &str| TxnRequest {
        success: vec![put("compact_rev_key", value)],
        ..TxnRequest::default()
    };
    assert_eq!(kv.txn(agree(&"7".repeat(100))).await.unwrap_err().message(), NO_SPACE);
    let mut revision = 0;
    for _ in 0..1_024 {
        revision = kv.txn(agree("7")).await.unwrap().into_inner().header.unwrap().revision;
    }
    assert_eq!(kv.txn(agree("7")).await.unwrap_err().message(), NO_SPACE);
    kv.compact(CompactionRequest {
        revision,
        physical: true,
    })
    .await
    .unwrap();
    eventually("puts are taken again", || async {
        node.put("k", "v").await.map_err(|status| status.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quotas_and_refusals_hold_for_shards_at_another_member() {
    const KEYS: usize = 40;
    let [one, other] = ["a-0", "a-1"].map(|name| Node::start_with(name, &["--memory-limit-bytes", "134217728"]));
    one.bootstrap().await;
    one.add(&other).await;
    let layout = KeyspaceRequest {
        shards: 2,
        replicas: Some(1),
        partitioning: Some(Partitioning::Range {
            split_keys: vec![key(0)],
        }),
        quota_bytes: Some((KEYS * VALUE_BYTES) as u64),
        ..KeyspaceRequest::default()
    };
    let nodes = [&one, &other];
    lay_out(&nodes, layout).await;
    eventually("each member has some of the three groups", || async {
        let groups = [
            one.status().await.shards.len() - 1,
            other.status().await.shards.len() - 1,
        ];
        // During a move a put can have an unknown outcome, and its repetition would take quota.
        matches!(groups, [1, 2] | [2, 1])
            .then_some(())
            .ok_or(format!("{groups:?}"))
    })
    .await;
    assert_eq!(fill(&one, KEYS / 2, VALUE_BYTES, 0).await, KEYS / 2);
    assert_eq!(fill(&other, KEYS, VALUE_BYTES, 0).await, KEYS / 2);
    assert_eq!(fill(&one, KEYS, VALUE_BYTES, 0).await, 0);
    for node in nodes {
        let mut kv = node.kv().await;
        let refusal = kv.delete_range(deletion(KEYS, true)).await.unwrap_err();
        assert_eq!(refusal.message(), "etcdserver: request is too large");
        let twice = vec![
            RequestOp {
                request: Some(Request::RequestRange(page(0)))
            };
            2
        ];
        assert_names_limit(
            &kv.txn(TxnRequest {
                success: twice,
                ..TxnRequest::default()
            })
            .await
            .unwrap_err(),
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revocation_has_the_revision_of_its_deletion_while_others_write() {
    let node = Node::start("a-0");
    node.bootstrap().await;
    let (mut kv, mut leases, mut writers) = (node.kv().await, LeaseClient::new(node.channel()), JoinSet::new());
    let put = |key: &'static str, lease| PutRequest {
        key: key.into(),
        lease,
        ..PutRequest::default()
    };
    for _ in 0..4 {
        let mut kv = kv.clone();
        writers.spawn(async move { while kv.put(put("other", 0)).await.is_ok() {} });
    }
    let mut events = open(&node.endpoint(), vec![changes_of("k", "", 0)]).await.unwrap();
    assert!(next(&mut events).await.created);
    for id in 1..=50 {
        leases.lease_grant(LeaseGrantRequest { id, ttl: 60 }).await.unwrap();
        kv.put(put("k", id)).await.unwrap();
        next(&mut events).await;
        let revoked = leases.lease_revoke(LeaseRevokeRequest { id }).await.unwrap();
        let deleted = next(&mut events).await.events.remove(0).kv.unwrap();
        assert_eq!(revoked.into_inner().header.unwrap().revision, deleted.mod_revision);
    }
    assert!(writers.try_join_next().is_none(), "a writer has stopped");
}
