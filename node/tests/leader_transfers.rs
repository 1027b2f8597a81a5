//! Writes that meet a transfer of leadership.

use crate::support::{leader_of, three};
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::{MoveLeaderRequest, PutRequest};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokio::task::JoinSet;

#[tokio::test(flavor = "multi_thread")]
async fn no_write_fails_or_is_applied_twice_while_the_leader_moves() {
    let nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    let (mut writers, has_ended) = (JoinSet::new(), Arc::new(AtomicBool::new(false)));
    for (writer, node) in nodes.iter().cycle().take(9).enumerate() {
        let (mut kv, has_ended) = (node.kv().await, Arc::clone(&has_ended));
        let put = PutRequest {
            key: writer.to_string().into(),
            prev_kv: true,
            ..PutRequest::default()
        };
        kv.put(put.clone()).await.unwrap();
        writers.spawn(async move {
            for version in (1..).take_while(|_| !has_ended.load(Relaxed)) {
                let before = kv.put(put.clone()).await.unwrap().into_inner().prev_kv;
                assert_eq!(before.unwrap().version, version);
            }
        });
    }
    for target in nodes.iter().cycle().take(12) {
        let target_id = u64::from_str_radix(&target.status().await.member_id, 16).unwrap();
        let mut leader = MaintenanceClient::new(leader_of(&all, 1).await.channel());
        leader.move_leader(MoveLeaderRequest { target_id }).await.unwrap();
        target.put("moved", "").await.unwrap();
        assert_eq!(leader_of(&all, 1).await.name, target.name);
    }
    has_ended.store(true, Relaxed);
    writers.join_all().await;
}
