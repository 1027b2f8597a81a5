//! Keyspaces whose keys come from elsewhere, through the admin API of a real process.

use crate::staged_loads::{Load, call, send};
use crate::support::requests::{changes_of, next, open};
use crate::support::{Node, eventually, reason};
use althing_admin::{KeyspaceRequest, Partitioning, ProblemReason};
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{
    AuthUserAddRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
    PutRequest, RangeRequest, WatchResponse,
};
use althing_store::load::{Change, LoadBatch};
use althing_store::ops::{KeyValue, Revision};
use serde_json::json;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

const PORT: u16 = 4001;
const LEASE: i64 = 7;
const TTL: i64 = 600;

/// A key with its create revision, mod revision and version.
pub(crate) fn row(key: &str, [create, modified, version]: [i64; 3], lease: i64) -> Change {
    Change::Put(KeyValue {
        key: key.to_owned().into(),
        create_revision: Revision(create),
        mod_revision: Revision(modified),
        version,
        value: format!("{key} of {modified}").into(),
        lease,
    })
}

fn wish(loading: bool) -> KeyspaceRequest {
    KeyspaceRequest {
        shards: 2,
        partitioning: Some(Partitioning::Range {
            split_keys: vec!["m".to_owned()],
        }),
        port: Some(PORT),
        loading,
        ..KeyspaceRequest::default()
    }
}

async fn channel(node: &Node) -> Channel {
    let endpoint = node.endpoint_at(PORT);
    eventually("the port is open", || async {
        endpoint.connect().await.map_err(|error| format!("{error:?}"))
    })
    .await
}

/// All keys as `key@create/mod/version`.
pub(crate) async fn keys(channel: &Channel) -> Result<Vec<String>, Status> {
    let request = RangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        ..RangeRequest::default()
    };
    let answer = KvClient::new(channel.clone()).range(request).await?.into_inner();
    let shown = answer.kvs.iter().map(|kv| {
        let key = String::from_utf8_lossy(&kv.key);
        format!("{key}@{}/{}/{}", kv.create_revision, kv.mod_revision, kv.version)
    });
    Ok(shown.collect())
}

/// Watches all keys from a revision on.
async fn watch(node: &Node, start_revision: i64) -> Streaming<WatchResponse> {
    let all = changes_of("\0", "\0", start_revision);
    open(&node.endpoint_at(PORT), vec![all]).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_keyspace_keeps_revisions_and_leases_and_serves_once_it_is_complete() {
    let nodes = &[Node::start("l-0")];
    let node = &nodes[0];
    node.bootstrap().await;
    let admin = node.admin();
    let made = admin.put_keyspace("copy", &wish(true)).await.unwrap();
    assert!(made.loading);

    let changes = vec![
        row("a", [3, 90, 5], LEASE),
        row("b", [40, 40, 1], 0),
        row("z", [2, 90, 7], LEASE),
        row("b", [40, 95, 2], 0),
    ];
    let load = Load::stage_into(nodes, "copy", None).await;
    for _ in 0..2 {
        load.fill(nodes, changes.clone(), &[LEASE]).await;
    }
    let batch = LoadBatch {
        leases: Vec::new(),
        changes,
    }
    .encode();
    assert_eq!(
        send(nodes, "POST keyspaces/copy/rows", batch).await.0,
        409,
        "no load is in place"
    );

    let copy = channel(node).await;
    let refused = keys(&copy).await.unwrap_err();
    assert!(refused.message().contains("being loaded"), "{refused}");
    // Otherwise a client could make itself the user root of what is loaded.
    let stranger = AuthUserAddRequest {
        name: "root".to_owned(),
        password: "stolen".to_owned(),
        ..AuthUserAddRequest::default()
    };
    let refused = AuthClient::new(copy.clone()).user_add(stranger).await.unwrap_err();
    assert!(refused.message().contains("being loaded"), "{refused}");
    // The users of a keyspace may take more bytes than a batch of keys.
    let line = format!("POST keyspaces/{}/users", load.0["name"].as_str().unwrap());
    let (_, problem) = send(nodes, &line, vec![0_u8; 10 << 20].into()).await;
    assert!(String::from_utf8_lossy(&problem).contains("damaged"), "{problem:?}");
    let mut early = watch(node, 0).await;
    let ended = loop {
        let response = next(&mut early).await;
        if response.canceled {
            break response;
        }
    };
    assert!(ended.cancel_reason.contains("being loaded"), "{ended:?}");
    node.ready().await;

    call(nodes, &load.line("end"), json!({"revision": 94, "compacted": 90}), 400).await;
    for _ in 0..2 {
        load.serve(nodes, 1_000, 90).await;
    }

    let expected = ["a@3/90/5", "b@40/95/2", "z@2/90/7"];
    let found = eventually("the member hears that the keyspace serves", || async {
        keys(&copy).await.map_err(|refused| refused.to_string())
    })
    .await;
    assert_eq!(found, expected);
    // A client that knows revision 90 of the source goes on from there.
    let mut changes = watch(node, 91).await;
    let first = loop {
        let response = next(&mut changes).await;
        if let Some(event) = response.events.first() {
            break event.kv.clone().unwrap();
        }
    };
    assert_eq!((&first.key[..], first.mod_revision), (&b"b"[..], 95));
    let put = PutRequest {
        key: "b".into(),
        ..PutRequest::default()
    };
    let put = KvClient::new(copy.clone()).put(put).await.unwrap().into_inner();
    assert!(put.header.unwrap().revision > 1_000);

    // The lease has its keys on both shards, and takes them with it.
    let mut leases = LeaseClient::new(copy.clone());
    let question = LeaseTimeToLiveRequest { id: LEASE, keys: true };
    let told = leases.lease_time_to_live(question).await.unwrap().into_inner();
    assert_eq!((told.granted_ttl, told.keys.len()), (TTL, 2));
    leases.lease_revoke(LeaseRevokeRequest { id: LEASE }).await.unwrap();
    let left = keys(&copy).await.unwrap();
    assert_eq!(left.len(), 1, "{left:?}");

    // It is not loaded a second time.
    assert_eq!(
        reason(admin.put_keyspace("copy", &wish(true)).await),
        ProblemReason::Conflict
    );
    assert_eq!(keys(&copy).await.unwrap(), left, "and serves on");
}

#[tokio::test(flavor = "multi_thread")]
async fn default_is_replaced_under_open_connections_and_stays_so_after_a_restart() {
    let mut nodes = crate::support::cluster_of(3).await;
    let open = nodes[1].channel();
    assert!(keys(&open).await.unwrap().is_empty());
    // As the CLI of 0.1.1 begins its load in place.
    call(
        &nodes,
        "PUT keyspaces/default",
        json!({"shards": 1, "loading": true}),
        409,
    )
    .await;
    let load = Load::stage_into(&nodes, "default", None).await;
    load.fill(&nodes, vec![row("k", [7, 9, 2], 0)], &[]).await;
    assert!(keys(&open).await.unwrap().is_empty(), "it serves meanwhile");
    load.serve(&nodes, 50, 50).await;
    let read = || async { keys(&open).await.map_err(|refused| refused.to_string()) };
    assert_eq!(eventually("the connection leads to the load", read).await, ["k@7/9/2"]);
    assert_eq!(nodes[1].put("k", "1").await.unwrap(), 51);

    let refused = call(
        &nodes,
        "POST loads",
        json!({"keyspace": "default", "replaces": 1, "key": "late"}),
        409,
    )
    .await;
    assert!(refused["message"].as_str().unwrap().contains("replaced"), "{refused}");
    call(&nodes, "DELETE keyspaces/default", json!({}), 400).await;
    eventually("the first shard is gone", || async {
        let shards = nodes[0].status().await.shards;
        shards
            .iter()
            .all(|shard| shard.id != 1)
            .then_some(())
            .ok_or(format!("{shards:?}"))
    })
    .await;
    nodes.iter_mut().for_each(Node::kill);
    nodes.iter_mut().for_each(Node::run);
    for node in &nodes {
        node.ready().await;
        assert_eq!(node.get("k").await.unwrap().as_deref(), Some("1"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keyspace_can_be_loaded_after_clients_have_asked_for_their_leases() {
    let nodes = &[Node::start("l-0")];
    let node = &nodes[0];
    node.bootstrap().await;
    let mut leases = LeaseClient::new(node.channel());
    let all = leases.lease_leases(LeaseLeasesRequest {}).await.unwrap().into_inner();
    assert!(all.leases.is_empty());
    let question = || LeaseTimeToLiveRequest { id: LEASE, keys: true };
    let told = leases.lease_time_to_live(question()).await.unwrap().into_inner();
    assert_eq!(told.ttl, -1);
    let renewal = tokio_stream::once(LeaseKeepAliveRequest { id: LEASE });
    let mut answers = leases.lease_keep_alive(renewal).await.unwrap().into_inner();
    assert_eq!(answers.message().await.unwrap().unwrap().ttl, 0);

    let load = Load::stage_into(nodes, "default", None).await;
    load.fill(nodes, vec![row("k", [7, 9, 2], LEASE)], &[LEASE]).await;
    load.serve(nodes, 50, 50).await;
    eventually("the member hears that the keyspace serves", || async {
        node.get("k").await.map_err(|refused| refused.to_string())
    })
    .await;
    let told = leases.lease_time_to_live(question()).await.unwrap().into_inner();
    assert_eq!((told.granted_ttl, told.keys.len()), (TTL, 1));
}
