//! Many clients at once, whose requests members put into batches.

use crate::support::requests::{changes_of, next, open, put};
use crate::support::{balanced, cut, eventually, lay_out, three};
use althing_admin::KeyspaceRequest;
use althing_api::pb::etcdserverpb::{PutRequest, RangeRequest, TxnRequest};
use std::collections::BTreeMap;
use tokio::task::JoinSet;

#[tokio::test(flavor = "multi_thread")]
async fn six_hundred_contending_transactions_each_get_a_revision_and_events_and_none_times_out() {
    contend(|_| "a".to_owned()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn six_hundred_transactions_that_share_only_their_last_key_do_not_time_out() {
    contend(|client| format!("a{client}")).await;
}

async fn contend(first_key: fn(usize) -> String) {
    const CLIENTS: usize = 600;
    let nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    cut(&all, &["m"]).await;
    balanced(&all).await;
    let mut clients = JoinSet::new();
    for (client, mut kv) in [nodes[0].kv().await, nodes[1].kv().await, nodes[2].kv().await]
        .into_iter()
        .cycle()
        .take(CLIENTS)
        .enumerate()
    {
        let value = client.to_string();
        let txn = TxnRequest {
            success: vec![put(&first_key(client), &value), put("x", &value)],
            ..TxnRequest::default()
        };
        clients.spawn(async move {
            loop {
                match kv.txn(txn.clone()).await {
                    Ok(response) => return (response.into_inner().header.unwrap().revision, value),
                    Err(status) => assert!(status.message().contains("too many requests"), "{status}"),
                }
            }
        });
    }
    let written: BTreeMap<i64, String> = clients.join_all().await.into_iter().collect();
    assert_eq!(written.len(), CLIENTS);
    let watch = changes_of("a", "y", *written.keys().next().unwrap());
    let mut responses = open(&nodes[1].endpoint(), vec![watch]).await.unwrap();
    let mut events = Vec::new();
    while events.len() < 2 * CLIENTS {
        let kvs = next(&mut responses)
            .await
            .events
            .into_iter()
            .map(|event| event.kv.unwrap());
        events.extend(kvs.map(|kv| (kv.mod_revision, String::from_utf8(kv.value.to_vec()).unwrap())));
    }
    let expected: Vec<_> = written.into_iter().flat_map(|write| [write.clone(), write]).collect();
    assert_eq!(events, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_a_member_without_replicas_read_their_writes_large_and_small() {
    let nodes = three().await;
    let all: Vec<_> = nodes.iter().collect();
    cut(&all, &["m"]).await;
    let wanted = KeyspaceRequest {
        shards: 2,
        replicas: Some(1),
        ..KeyspaceRequest::default()
    };
    lay_out(&all, wanted).await;
    eventually("the shards and their sequencer have a member each", || async {
        let mut groups = Vec::new();
        for node in &nodes {
            groups.push(node.status().await.shards.len());
        }
        (groups == [2; 3])
            .then_some(())
            .ok_or(format!("with the meta group: {groups:?}"))
    })
    .await;
    let mut clients = JoinSet::new();
    for (member, node) in nodes.iter().enumerate() {
        for (client, mut kv) in vec![node.kv().await; 60].into_iter().enumerate() {
            let key = format!("{}/{member}/{client}", ["a", "x"][client % 2]);
            clients.spawn(async move {
                for round in 0..15 {
                    // More than a batch may return.
                    let value = vec![round; if client == 0 && round % 3 != 0 { 300_000 } else { 10 }];
                    let put = PutRequest {
                        key: key.clone().into(),
                        value: value.clone().into(),
                        prev_kv: true,
                        ..PutRequest::default()
                    };
                    let written = kv.put(put).await.unwrap().into_inner();
                    assert_eq!(written.prev_kv.map(|before| before.value[0]), round.checked_sub(1));
                    let revision = written.header.unwrap().revision;
                    let range = RangeRequest {
                        key: key.clone().into(),
                        range_end: if round % 2 == 0 {
                            String::new()
                        } else {
                            format!("{key}!")
                        }
                        .into(),
                        ..RangeRequest::default()
                    };
                    let found = kv.range(range).await.unwrap().into_inner();
                    assert_eq!(found.kvs[0].mod_revision, revision);
                    assert!(found.kvs[0].value == value && found.header.unwrap().revision >= revision);
                }
            });
        }
    }
    clients.join_all().await;
}
