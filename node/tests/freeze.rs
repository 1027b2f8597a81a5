//! A frozen keyspace has its last acknowledged write, and takes no further one.

use crate::keyspaces::{asked, becomes, channel, get, put};
use crate::many_tenants::create_as;
use crate::staged_loads::{Load, call};
use crate::support::requests::{self, changes_of};
use crate::support::{eventually, leader_of, three};
use althing_admin::conditions::KeyspaceCondition;
use althing_admin::{KeyspaceRequest, Partitioning};
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::watch_client::WatchClient;
use althing_api::pb::etcdserverpb::watch_request::RequestUnion;
use althing_api::pb::etcdserverpb::{AuthRoleAddRequest, TxnRequest, WatchRequest};
use serde_json::json;
use std::cell::Cell;
use std::time::Duration;
use tokio_stream::StreamExt;

#[tokio::test(flavor = "multi_thread")]
async fn writers_at_all_members_stop_at_a_freeze_and_go_on_after_the_thaw_and_reads_never_stop() {
    let nodes = three().await;
    let two_shards = KeyspaceRequest {
        partitioning: Some(Partitioning::Range {
            split_keys: vec!["m".to_owned()],
        }),
        ..asked(2)
    };
    create_as(&nodes, "blue", &two_shards).await;
    becomes(&nodes[0], "blue", |blue| blue.current_shards == 2).await;
    let reader = channel(&nodes[0], 2379, "blue").await;
    let (written, newest) = (Cell::new(0), Cell::new(0));
    // Each writes to both shards at once.
    let writers = futures::future::join_all(nodes.iter().map(async |node| {
        let mut kv = KvClient::new(channel(node, 2379, "blue").await);
        for number in 0..u32::MAX {
            let put = |shard| requests::put(&format!("{shard}/{}", node.name), &number.to_string());
            let txn = TxnRequest {
                success: vec![put("a"), put("z")],
                ..TxnRequest::default()
            };
            if let Ok(response) = kv.txn(txn).await {
                written.set(written.get() + 1);
                newest.set(newest.get().max(response.into_inner().header.unwrap().revision));
            }
        }
    }));
    let written_more = async || {
        let before = written.get();
        let look = || async { (written.get() > before + 10).then_some(()).ok_or("few".to_owned()) };
        eventually("writes are acknowledged", look).await;
    };
    let values = async || {
        let mut values = Vec::new();
        for node in &nodes {
            let value = get(&reader, &format!("a/{}", node.name)).await;
            assert_eq!(value, get(&reader, &format!("z/{}", node.name)).await);
            values.push(value);
        }
        values
    };
    let story = async {
        written_more().await;
        let load = Load::ended(&nodes, Some("before")).await;
        load.step(&nodes, "freeze", json!({})).await;
        let frozen = values().await;
        // Neither a declaration nor the scheduler ends it.
        create_as(&nodes, "blue", &two_shards).await;
        becomes(leader_of(&Vec::from_iter(&nodes), 0).await, "blue", |blue| {
            blue.message.contains("frozen")
        })
        .await;
        tokio::time::sleep(Duration::from_millis(1_500)).await;
        assert_eq!(values().await, frozen);
        let leader = leader_of(&Vec::from_iter(&nodes), 0).await.admin();
        let listed = leader.conditions().await.unwrap();
        assert_eq!(listed.of_keyspace("blue"), [KeyspaceCondition::Frozen]);
        let role = AuthRoleAddRequest { name: "r".to_owned() };
        AuthClient::new(reader.clone()).role_add(role).await.unwrap_err();

        // A backup follows the changes up to the last one.
        let create = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(changes_of("a", "zz", 2))),
        };
        let creates = tokio_stream::once(create).chain(tokio_stream::pending());
        let mut responses = WatchClient::new(reader.clone())
            .watch(creates)
            .await
            .unwrap()
            .into_inner();
        let mut seen = 0;
        while seen < newest.get() {
            let events = requests::next(&mut responses).await.events;
            seen = events
                .last()
                .map_or(seen, |event| event.kv.as_ref().unwrap().mod_revision);
        }
        assert_eq!(seen, newest.get());

        call(&nodes, &format!("DELETE loads/{}", load.0["id"]), json!({}), 200).await;
        written_more().await;
        assert_eq!(leader.conditions().await.unwrap().of_keyspace("blue"), []);
        put(&reader, "k", "thawed").await;
    };
    tokio::select! {
        _ = writers => unreachable!("they never end"),
        () = story => {}
    }
}
