//! Keyspaces whose keys come from elsewhere, through the admin API of a real process.

use crate::support::requests::{changes_of, next, open};
use crate::support::{Node, eventually, reason};
use althing_admin::client::AdminError;
use althing_admin::load::{LoadAnswer, LoadedRequest};
use althing_admin::{KeyspaceRequest, Partitioning, ProblemReason};
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::{
    AuthUserAddRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
    PutRequest, RangeRequest, WatchResponse,
};
use althing_store::load::{Change, LeaseRow, LoadBatch};
use althing_store::ops::{KeyValue, LeaseId, Revision};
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

/// Closes the default keyspace for a load. The member's shard map follows a moment later.
async fn close(node: &Node, loading: &KeyspaceRequest) {
    eventually("the keyspace is closed", || async {
        let closed = node.admin().put_keyspace("default", loading).await;
        closed.map_err(|error| error.to_string())
    })
    .await;
    eventually("the member hears that the keyspace is closed", || async {
        let all = node.admin().keyspaces().await.map_err(|error| error.to_string())?;
        let is_closed = all.keyspaces.iter().any(|keyspace| keyspace.loading);
        is_closed.then_some(()).ok_or_else(|| format!("{:?}", all.keyspaces))
    })
    .await;
}

/// Watches all keys from a revision on.
async fn watch(node: &Node, start_revision: i64) -> Streaming<WatchResponse> {
    let all = changes_of("\0", "\0", start_revision);
    open(&node.endpoint_at(PORT), vec![all]).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copied_keyspace_keeps_revisions_and_leases_and_serves_once_it_is_complete() {
    let node = Node::start("l-0");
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
    let leases = vec![LeaseRow {
        lease: LeaseId(LEASE),
        ttl: TTL,
    }];
    let batch = LoadBatch { leases, changes }.encode();
    for _ in 0..2 {
        let loaded = eventually("the batch is loaded", || async {
            let loaded = node.admin().load_rows("copy", batch.clone()).await;
            loaded.map_err(|error| error.to_string())
        })
        .await;
        assert_eq!(loaded, LoadAnswer { keys: 4, leases: 1 });
    }

    let copy = channel(&node).await;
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
    match admin.load_users("copy", vec![0_u8; 10 << 20]).await.unwrap_err() {
        AdminError::Refused { problem, .. } => assert!(problem.message.contains("damaged"), "{}", problem.message),
        error @ (AdminError::Silent { .. } | AdminError::Status { .. }) => panic!("{error}"),
    }
    let mut early = watch(&node, 0).await;
    let ended = loop {
        let response = next(&mut early).await;
        if response.canceled {
            break response;
        }
    };
    assert!(ended.cancel_reason.contains("being loaded"), "{ended:?}");
    node.ready().await;

    let older = LoadedRequest {
        revision: 94,
        compacted: 90,
        needs_login: false,
    };
    let end = LoadedRequest {
        revision: 1_000,
        compacted: 90,
        needs_login: false,
    };
    // The split may still be under way.
    eventually("an end before the last revision is refused", || async {
        match node.admin().end_load("copy", &older).await {
            Err(AdminError::Refused { problem, .. }) if problem.reason == ProblemReason::Invalid => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    for _ in 0..2 {
        let ended = eventually("the load ends", || async {
            let ended = node.admin().end_load("copy", &end).await;
            ended.map_err(|error| error.to_string())
        })
        .await;
        assert!(!ended.loading);
    }

    let expected = ["a@3/90/5", "b@40/95/2", "z@2/90/7"];
    let found = eventually("the member hears that the keyspace serves", || async {
        keys(&copy).await.map_err(|refused| refused.to_string())
    })
    .await;
    assert_eq!(found, expected);
    // A client that knows revision 90 of the source goes on from there.
    let mut changes = watch(&node, 91).await;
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
    assert!(put.header.unwrap().revision > end.revision);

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
        reason(admin.load_rows("copy", batch.clone()).await),
        ProblemReason::Conflict
    );
    assert_eq!(
        reason(admin.put_keyspace("copy", &wish(true)).await),
        ProblemReason::Conflict
    );
    assert_eq!(keys(&copy).await.unwrap(), left, "and serves on");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_keyspace_is_loaded_only_while_it_has_no_keys() {
    let node = Node::start("l-0");
    node.bootstrap().await;
    let loading = KeyspaceRequest {
        shards: 1,
        loading: true,
        ..KeyspaceRequest::default()
    };
    close(&node, &loading).await;
    let refused = node.put("k", "1").await.unwrap_err();
    assert!(refused.message().contains("being loaded"), "{refused}");
    // The member serves other keyspaces, and a restart would not help.
    node.ready().await;
    let end = LoadedRequest {
        revision: 50,
        compacted: 50,
        needs_login: false,
    };
    let batch = LoadBatch {
        leases: Vec::new(),
        changes: vec![row("k", [7, 9, 2], 0)],
    };
    node.admin().load_rows("default", batch.encode()).await.unwrap();
    node.admin().end_load("default", &end).await.unwrap();
    let found = eventually("the member hears that the keyspace serves", || async {
        node.get("k").await.map_err(|refused| refused.to_string())
    })
    .await;
    assert_eq!(found.as_deref(), Some("k of 9"));
    assert_eq!(node.put("k", "1").await.unwrap(), 51);
    let again = node.admin().put_keyspace("default", &loading).await;
    assert_eq!(reason(again), ProblemReason::Conflict);
    assert_eq!(node.put("k", "2").await.unwrap(), 52);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keyspace_can_be_loaded_after_clients_have_asked_for_their_leases() {
    let node = Node::start("l-0");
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

    let loading = KeyspaceRequest {
        shards: 1,
        loading: true,
        ..KeyspaceRequest::default()
    };
    close(&node, &loading).await;
    let batch = LoadBatch {
        leases: vec![LeaseRow {
            lease: LeaseId(LEASE),
            ttl: TTL,
        }],
        changes: vec![row("k", [7, 9, 2], LEASE)],
    };
    let end = LoadedRequest {
        revision: 50,
        compacted: 50,
        needs_login: false,
    };
    node.admin().load_rows("default", batch.encode()).await.unwrap();
    node.admin().end_load("default", &end).await.unwrap();
    eventually("the member hears that the keyspace serves", || async {
        node.get("k").await.map_err(|refused| refused.to_string())
    })
    .await;
    let told = leases.lease_time_to_live(question()).await.unwrap().into_inner();
    assert_eq!((told.granted_ttl, told.keys.len()), (TTL, 1));
}
