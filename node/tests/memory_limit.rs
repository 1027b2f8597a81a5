//! A member whose clients write more keys than its memory holds.

mod admission;
pub(crate) mod cluster;
mod forwarded;
mod loads;
mod search;
pub(crate) mod shares;
mod tenants;
mod unread;

use crate::support::requests::put;
use crate::support::{Node, eventually};
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::{AlarmRequest, AlarmType, CompactionRequest, DeleteRangeRequest, TxnRequest};
use tonic::{Code, Status};

/// The least limit. The key index gets 8 MiB of it, and a deletion 16.
const LIMIT: u64 = 128 << 20;
const KEY_BYTES: usize = 2_000;
const KEYS_AT_ONCE: usize = 50;
/// More keys than fit into the limit.
const KEYS_MAX: usize = 70_000;

fn key(number: usize) -> String {
    format!("{number:0KEY_BYTES$}")
}

/// Writes keys until the member refuses. Returns how many it has taken, and the refusal.
async fn fill(node: &Node) -> (usize, Status) {
    let mut kv = node.kv().await;
    for first in (0..KEYS_MAX).step_by(KEYS_AT_ONCE) {
        let success = (first..first + KEYS_AT_ONCE).map(|number| put(&key(number), "v"));
        let request = TxnRequest {
            success: success.collect(),
            ..TxnRequest::default()
        };
        if let Err(status) = kv.txn(request).await {
            return (first, status);
        }
    }
    panic!("the member has taken {KEYS_MAX} keys");
}

/// Deletes the keys before this one, and returns the revision.
async fn delete_before(node: &Node, end: usize) -> Result<i64, Status> {
    let request = DeleteRangeRequest {
        key: key(0).into(),
        range_end: key(end).into(),
        prev_kv: true,
    };
    let answer = node.kv().await.delete_range(request).await?;
    Ok(answer.into_inner().header.unwrap().revision)
}

async fn says_that_it_is_full(node: &Node) {
    let why = eventually("the member says that it refuses writes", || async {
        node.status().await.writes_refused.ok_or("it takes them".to_owned())
    });
    let why = why.await;
    assert!(why.contains("key index has used up its budget (8 MiB"), "{why}");
    let alarms = MaintenanceClient::new(node.channel())
        .alarm(AlarmRequest::default())
        .await;
    assert_eq!(alarms.unwrap().into_inner().alarms[0].alarm(), AlarmType::Nospace);
    let metrics = node.metrics().await;
    let line = r#"althing_writes_refused{keyspace="default"} 1"#;
    assert!(metrics.contains(line), "{line} is not in:\n{metrics}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_refuses_puts_and_huge_deletions_before_its_memory_is_full_and_smaller_deletions_make_room() {
    let mut node = Node::start_with("a-0", &["--memory-limit-bytes", &LIMIT.to_string()]);
    node.bootstrap().await;
    let (taken, status) = fill(&node).await;
    assert_eq!(
        (status.code(), status.message()),
        (Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded")
    );
    assert!(taken >= 4_000, "{taken} keys are within the budget");
    says_that_it_is_full(&node).await;

    node.kill();
    node.run();
    node.ready().await;
    says_that_it_is_full(&node).await;
    assert_eq!(node.get(&key(7)).await.unwrap().as_deref(), Some("v"), "reads go on");

    let agree = TxnRequest {
        success: vec![put("compact_rev_key", "7")],
        ..TxnRequest::default()
    };
    let agreed = node.kv().await.txn(agree).await;
    agreed.expect("Kubernetes writes this before each compaction");

    let refused = delete_before(&node, taken).await.unwrap_err();
    assert_eq!(refused.message(), "etcdserver: request is too large");
    let mut revision = 0;
    for end in (1_000..taken + 1_000).step_by(1_000) {
        revision = delete_before(&node, end).await.unwrap();
    }
    let physical = true;
    let compaction = CompactionRequest { revision, physical };
    node.kv().await.compact(compaction).await.unwrap();
    eventually("puts are taken again", || async {
        node.put("k", "v").await.map_err(|status| status.to_string())
    })
    .await;
    assert_eq!(node.status().await.writes_refused, None);
}
