//! Tests of a whole request: client, HTTP/2, services, state machine, and back.

use crate::support::wire::Wire;
use crate::support::{Local, Running, lock, start, start_with};
use althing_api::Observer;
use althing_api::keyspace::{Alarm, Consistency};
use althing_api::pb::etcdserverpb::alarm_request::AlarmAction;
use althing_api::pb::etcdserverpb::auth_client::AuthClient;
use althing_api::pb::etcdserverpb::cluster_client::ClusterClient;
use althing_api::pb::etcdserverpb::compare::{CompareTarget, TargetUnion};
use althing_api::pb::etcdserverpb::downgrade_request::DowngradeAction;
use althing_api::pb::etcdserverpb::kv_client::KvClient;
use althing_api::pb::etcdserverpb::lease_client::LeaseClient;
use althing_api::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_api::pb::etcdserverpb::request_op::Request as Op;
use althing_api::pb::etcdserverpb::{
    AlarmRequest, AlarmType, AuthDisableRequest, AuthStatusRequest, AuthUserListRequest, AuthenticateRequest,
    CompactionRequest, Compare, DefragmentRequest, DeleteRangeRequest, DowngradeRequest, HashKvRequest, HashRequest,
    LeaseKeepAliveRequest, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MemberUpdateRequest, MoveLeaderRequest, PutRequest, RangeRequest, RangeResponse, RequestOp, StatusRequest,
    TxnRequest,
};
use expect_test::expect;
use futures::channel::mpsc::{UnboundedSender, unbounded};
use futures::{FutureExt, StreamExt};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tonic::codec::CompressionEncoding;
use tonic::{Code, Request, Status};

fn put(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..PutRequest::default()
    }
}

fn get(key: &str) -> RangeRequest {
    RangeRequest {
        key: key.to_owned().into(),
        ..RangeRequest::default()
    }
}

fn refusal<T: std::fmt::Debug>(outcome: Result<T, Status>) -> (Code, String) {
    let status = outcome.expect_err("a refusal");
    (status.code(), status.message().to_owned())
}

fn refused(code: Code, text: &str) -> (Code, String) {
    (code, text.to_owned())
}

#[tokio::test]
async fn a_key_is_put_read_and_deleted_with_etcds_revisions() {
    let server = start().await;
    let mut kv = KvClient::new(server.channel.clone());
    let mut story = String::new();

    let answer = kv.range(get("a")).await.expect("fresh").into_inner();
    story += &format!("{answer:?}\n");
    let answer = kv.put(put("a", "1")).await.expect("put").into_inner();
    story += &format!("{answer:?}\n");
    let request = PutRequest {
        prev_kv: true,
        ..put("a", "2")
    };
    let answer = kv.put(request).await.expect("put again").into_inner();
    story += &format!("{answer:?}\n");
    let old = RangeRequest {
        revision: 2,
        ..get("a")
    };
    let answer = kv.range(old).await.expect("history").into_inner();
    story += &format!("{answer:?}\n");
    let nothing = DeleteRangeRequest {
        key: "nothing".into(),
        ..DeleteRangeRequest::default()
    };
    let answer = kv.delete_range(nothing).await.expect("delete nothing").into_inner();
    story += &format!("{answer:?}\n");
    let everything = DeleteRangeRequest {
        key: "\0".into(),
        range_end: "\0".into(),
        prev_kv: true,
    };
    let answer = kv.delete_range(everything).await.expect("delete").into_inner();
    story += &format!("{answer:?}\n");

    expect![[r#"
        RangeResponse { header: Some(ResponseHeader { cluster_id: 12, member_id: 10, revision: 1, raft_term: 3 }), kvs: [], more: false, count: 0 }
        PutResponse { header: Some(ResponseHeader { cluster_id: 12, member_id: 10, revision: 2, raft_term: 3 }), prev_kv: None }
        PutResponse { header: Some(ResponseHeader { cluster_id: 12, member_id: 10, revision: 3, raft_term: 3 }), prev_kv: Some(KeyValue { key: b"a", create_revision: 2, mod_revision: 2, version: 1, value: b"1", lease: 0 }) }
        RangeResponse { header: Some(ResponseHeader { cluster_id: 12, member_id: 10, revision: 3, raft_term: 3 }), kvs: [KeyValue { key: b"a", create_revision: 2, mod_revision: 2, version: 1, value: b"1", lease: 0 }], more: false, count: 1 }
        DeleteRangeResponse { header: Some(ResponseHeader { cluster_id: 12, member_id: 10, revision: 3, raft_term: 3 }), deleted: 0, prev_kvs: [] }
        DeleteRangeResponse { header: Some(ResponseHeader { cluster_id: 12, member_id: 10, revision: 4, raft_term: 3 }), deleted: 1, prev_kvs: [KeyValue { key: b"a", create_revision: 2, mod_revision: 3, version: 2, value: b"2", lease: 0 }] }
    "#]]
    .assert_eq(&story);
}

/// Creates a key only if it does not exist, as kube-apiserver creates objects.
fn create(key: &str, value: &str) -> TxnRequest {
    TxnRequest {
        compare: vec![Compare {
            key: key.to_owned().into(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(0)),
            ..Compare::default()
        }],
        success: vec![RequestOp {
            request: Some(Op::RequestPut(put(key, value))),
        }],
        failure: vec![RequestOp {
            request: Some(Op::RequestRange(get(key))),
        }],
    }
}

#[tokio::test]
async fn a_transaction_creates_once_and_then_reads() {
    let server = start().await;
    let mut kv = KvClient::new(server.channel.clone());
    let mut story = String::new();
    for _ in 0..2 {
        let answer = kv.txn(create("a", "1")).await.expect("a transaction").into_inner();
        story += &format!("{answer:?}\n");
    }
    expect![[r#"
        TxnResponse { header: Some(ResponseHeader { cluster_id: 12, member_id: 10, revision: 2, raft_term: 3 }), succeeded: true, responses: [ResponseOp { response: Some(ResponsePut(PutResponse { header: Some(ResponseHeader { cluster_id: 0, member_id: 0, revision: 2, raft_term: 0 }), prev_kv: None })) }] }
        TxnResponse { header: Some(ResponseHeader { cluster_id: 12, member_id: 10, revision: 2, raft_term: 3 }), succeeded: false, responses: [ResponseOp { response: Some(ResponseRange(RangeResponse { header: Some(ResponseHeader { cluster_id: 0, member_id: 0, revision: 2, raft_term: 0 }), kvs: [KeyValue { key: b"a", create_revision: 2, mod_revision: 2, version: 1, value: b"1", lease: 0 }], more: false, count: 1 })) }] }
    "#]]
    .assert_eq(&story);
}

#[tokio::test]
async fn a_transaction_that_only_reads_is_a_read() {
    let server = start().await;
    let mut kv = KvClient::new(server.channel.clone());
    let local = RangeRequest {
        serializable: true,
        ..get("a")
    };
    let txn = TxnRequest {
        success: vec![RequestOp {
            request: Some(Op::RequestRange(local)),
        }],
        ..TxnRequest::default()
    };
    kv.txn(txn).await.expect("a transaction");
    assert_eq!(*lock(&server.keyspace.reads), [Consistency::Serializable]);
}

#[tokio::test]
async fn compacted_and_future_revisions_are_refused_with_the_texts_clients_match() {
    let server = start().await;
    let mut kv = KvClient::new(server.channel.clone());
    for value in ["1", "2", "3"] {
        kv.put(put("a", value)).await.expect("put");
    }
    let compact = |revision| CompactionRequest {
        revision,
        physical: false,
    };
    let answer = kv.compact(compact(3)).await.expect("compact").into_inner();
    assert_eq!(answer.header.expect("always there").revision, 4);

    let at = |revision| RangeRequest { revision, ..get("a") };
    let compacted = refused(
        Code::OutOfRange,
        "etcdserver: mvcc: required revision has been compacted",
    );
    let future = refused(
        Code::OutOfRange,
        "etcdserver: mvcc: required revision is a future revision",
    );
    assert_eq!(refusal(kv.range(at(2)).await), compacted);
    assert_eq!(
        kv.range(at(3)).await.expect("still readable").into_inner().kvs[0].value,
        "2"
    );
    assert_eq!(refusal(kv.range(at(i64::MAX)).await), future);
    assert_eq!(refusal(kv.compact(compact(3)).await), compacted);
    assert_eq!(refusal(kv.compact(compact(5)).await), future);
}

#[tokio::test]
async fn a_client_that_requires_a_leader_fails_at_once_without_one() {
    let server = start().await;
    server.keyspace.led.store(false, Ordering::SeqCst);
    let mut kv = KvClient::new(server.channel.clone());
    let mut request = Request::new(RangeRequest {
        serializable: true,
        ..get("a")
    });
    request
        .metadata_mut()
        .insert("hasleader", "true".parse().expect("ascii"));
    assert_eq!(
        refusal(kv.range(request).await),
        refused(Code::Unavailable, "etcdserver: no leader")
    );
    // A client that does not require a leader is answered from this member's state.
    let local = RangeRequest {
        serializable: true,
        ..get("a")
    };
    kv.range(local).await.expect("a local read");
}

#[tokio::test]
async fn a_write_over_the_limit_is_refused_in_etcds_words_and_one_far_over_in_grpcs() {
    let server = start().await;
    let mut kv = KvClient::new(server.channel.clone());
    let sized = |bytes: usize| PutRequest {
        key: "a".into(),
        value: vec![b'x'; bytes].into(),
        ..PutRequest::default()
    };
    const LIMIT: usize = 1536 * 1024;
    // The key with its length has 3 bytes, the value's length 4, and the log entry around them 18.
    const VALUE_MAX: usize = LIMIT - 25;
    kv.put(sized(VALUE_MAX)).await.expect("just under the limit");
    assert_eq!(
        refusal(kv.put(sized(VALUE_MAX + 1)).await),
        refused(Code::InvalidArgument, "etcdserver: request is too large")
    );
    let (code, text) = refusal(kv.put(sized(2 * LIMIT)).await);
    assert_eq!(code, Code::ResourceExhausted);
    assert_eq!(text, "grpc: received message larger than max (3145736 vs. 2097152)");
}

/// `levels` transactions within each other.
fn nested(levels: usize) -> TxnRequest {
    (0..levels).fold(TxnRequest::default(), |inner, _| TxnRequest {
        success: vec![RequestOp {
            request: Some(Op::RequestTxn(inner)),
        }],
        ..TxnRequest::default()
    })
}

#[tokio::test]
async fn transactions_can_be_nested_deeply_but_not_without_end() {
    let server = start().await;
    let mut kv = KvClient::new(server.channel.clone());
    kv.txn(nested(30)).await.expect("a deep one");
    assert_eq!(
        refusal(kv.txn(nested(60)).await),
        refused(
            Code::InvalidArgument,
            "etcdserver: transactions are nested too deeply; 50 levels are possible"
        )
    );
}

#[tokio::test]
async fn a_request_whose_deadline_passes_ends_with_that_and_is_not_cancelled() {
    let mut keyspace = Local::new();
    // The barrier waits for more requests than come, so it never opens.
    keyspace.gate = Some(tokio::sync::Barrier::new(9));
    let seen = Arc::new(Seen::default());
    let server = start_with(keyspace, Arc::<Seen>::clone(&seen)).await;
    let mut wire = Wire::connect(server.address).await;
    let deadline = [("grpc-timeout", &b"50m"[..])];
    // The second call is answered by other code.
    for answer in [
        wire.call("/etcdserverpb.KV/Range", &deadline, &get("a")).await,
        wire.call(
            "/etcdserverpb.Cluster/MemberList",
            &deadline,
            &MemberListRequest::default(),
        )
        .await,
    ] {
        let status = answer.field("grpc-status").zip(answer.field("grpc-message"));
        let expected = ("4".to_owned(), "context deadline exceeded".to_owned());
        assert_eq!(status, Some(expected));
    }
    let both = ["etcdserverpb.KV/Range", "etcdserverpb.Cluster/MemberList"];
    assert_eq!(*lock(&seen.0), both.map(|method| (method, Code::DeadlineExceeded)));
}

#[tokio::test]
async fn a_deadline_of_zero_has_passed_and_a_malformed_one_is_refused() {
    let server = start().await;
    let mut wire = Wire::connect(server.address).await;
    for (timeout, code, text) in [
        ("0S", "4", "context deadline exceeded"),
        ("5x", "13", "malformed grpc-timeout: \"5x\""),
    ] {
        let fields = [("grpc-timeout", timeout.as_bytes())];
        let members = MemberListRequest::default();
        for answer in [
            wire.call("/etcdserverpb.KV/Range", &fields, &get("a")).await,
            wire.call("/etcdserverpb.Cluster/MemberList", &fields, &members).await,
        ] {
            assert_eq!(answer.field("grpc-status").as_deref(), Some(code));
            assert_eq!(answer.field("grpc-message").as_deref(), Some(text));
        }
    }
}

#[tokio::test]
async fn a_client_with_a_user_hears_that_authentication_is_off() {
    let server = start().await;
    let mut auth = AuthClient::new(server.channel.clone());
    let request = AuthenticateRequest {
        name: "root".to_owned(),
        password: "secret".to_owned(),
    };
    assert_eq!(
        refusal(auth.authenticate(request).await),
        refused(Code::FailedPrecondition, "etcdserver: authentication is not enabled")
    );
    let status = auth
        .auth_status(AuthStatusRequest {})
        .await
        .expect("it is known")
        .into_inner();
    assert_eq!((status.enabled, status.auth_revision), (false, 1));
    auth.auth_disable(AuthDisableRequest {}).await.expect("it is off");
    let users = auth.user_list(AuthUserListRequest {}).await.expect("none").into_inner();
    assert!(users.users.is_empty());
}

#[tokio::test]
async fn a_range_may_be_larger_than_any_request() {
    let server = start().await;
    let mut kv = KvClient::new(server.channel.clone()).max_decoding_message_size(usize::MAX);
    for key in 0..6 {
        let value = vec![b'x'; 1024 * 1024].into();
        let key = format!("k{key}").into();
        kv.put(PutRequest {
            key,
            value,
            ..PutRequest::default()
        })
        .await
        .expect("put");
    }
    let all = RangeRequest {
        range_end: "\0".into(),
        ..get("k")
    };
    let answer = kv.range(all).await.expect("6 MiB").into_inner();
    assert_eq!(answer.kvs.len(), 6);
}

#[tokio::test]
async fn compressed_requests_are_answered_compressed_and_no_others() {
    let server = start().await;
    let mut kv = KvClient::new(server.channel.clone())
        .send_compressed(CompressionEncoding::Gzip)
        .accept_compressed(CompressionEncoding::Gzip);
    let value = "x".repeat(100_000);
    kv.put(put("a", &value)).await.expect("put");
    let found = kv.range(get("a")).await.expect("range").into_inner();
    assert_eq!(found.kvs[0].value, value);

    // This client gives the server no room for long answers.
    let mut wire = Wire::connect(server.address).await;
    let accepts = ("grpc-accept-encoding", &b"identity,deflate,gzip"[..]);
    let compressed = ("grpc-encoding", &b"gzip"[..]);
    for path in ["/etcdserverpb.KV/Range", "/etcdserverpb.Lease/LeaseLeases"] {
        let answer = wire.call(path, &[accepts], &get("b")).await;
        assert_eq!(answer.field("grpc-encoding"), None, "{path}");
    }
    let answer = wire
        .call("/etcdserverpb.KV/Range", &[accepts, compressed], &get("b"))
        .await;
    assert_eq!(answer.field("grpc-encoding").as_deref(), Some("gzip"));
}

#[tokio::test]
async fn a_small_message_that_unfolds_to_a_large_one_is_refused() {
    let server = start().await;
    let mut kv = KvClient::new(server.channel.clone()).send_compressed(CompressionEncoding::Gzip);
    let (code, text) = refusal(kv.put(put("a", &"x".repeat(16 << 20))).await);
    assert_eq!(code, Code::ResourceExhausted, "{text}");
}

#[tokio::test]
async fn a_thousand_requests_wait_side_by_side_on_one_connection() {
    const REQUESTS: usize = 1000;
    let mut keyspace = Local::new();
    keyspace.gate = Some(tokio::sync::Barrier::new(REQUESTS));
    let server = start_with(keyspace, Arc::new(())).await;
    let requests = (0..REQUESTS).map(|_| {
        let mut kv = KvClient::new(server.channel.clone());
        async move { kv.range(get("a")).await.map(|_| ()) }
    });
    // No request is answered before all have arrived.
    tokio::time::timeout(Duration::from_secs(60), futures::future::try_join_all(requests))
        .await
        .expect("all arrive")
        .expect("all are answered");
}

#[tokio::test]
async fn the_member_list_gives_client_urls_and_no_revision() {
    let server = start().await;
    let mut cluster = ClusterClient::new(server.channel.clone());
    let answer = cluster
        .member_list(MemberListRequest { linearizable: true })
        .await
        .expect("members")
        .into_inner();
    expect![[r#"
        MemberListResponse { header: Some(ResponseHeader { cluster_id: 12, member_id: 10, revision: 0, raft_term: 3 }), members: [Member { id: 10, name: "orders-0", peer_ur_ls: ["http://orders-0.orders-peers:2380"], client_ur_ls: ["http://orders-0.orders-peers:2379"], is_learner: false }] }"#]]
    .assert_eq(&format!("{answer:?}"));
    cluster
        .member_list(MemberListRequest { linearizable: false })
        .await
        .expect("members");
    assert_eq!(
        *lock(&server.keyspace.reads),
        [Consistency::Linearizable, Consistency::Serializable]
    );
}

#[tokio::test]
async fn a_member_gets_one_peer_url_that_others_can_connect_to() {
    let server = start().await;
    let mut cluster = ClusterClient::new(server.channel.clone());
    let mut update = async |id, urls: &[&str]| {
        let peer_ur_ls = urls.iter().map(|url| (*url).to_owned()).collect();
        cluster.member_update(MemberUpdateRequest { id, peer_ur_ls }).await
    };
    update(0xa, &["http://b:2380"]).await.expect("changed");
    update(0xa, &["http://b:2380", "http://c:2380"])
        .await
        .expect("the first counts");
    for (id, urls, code, text) in [
        (9, &["http://b:2380"][..], Code::NotFound, "member not found"),
        (0xa, &["http://b"], Code::InvalidArgument, "it has no port"),
        (0xa, &[], Code::InvalidArgument, "has none"),
    ] {
        let refused = refusal(update(id, urls).await);
        assert!(refused.0 == code && refused.1.contains(text), "{refused:?}");
    }
}

#[tokio::test]
async fn status_tells_what_etcdctl_prints() {
    let server = start().await;
    let mut maintenance = MaintenanceClient::new(server.channel.clone());
    let answer = maintenance.status(StatusRequest {}).await.expect("status").into_inner();
    expect![[r#"
        StatusResponse { header: Some(ResponseHeader { cluster_id: 12, member_id: 10, revision: 1, raft_term: 3 }), version: "3.7.3", db_size: 4096, leader: 10, raft_index: 7, raft_term: 3, raft_applied_index: 6, errors: [], db_size_in_use: 1024, is_learner: false, storage_version: "3.7.0", db_size_quota: 8192, downgrade_info: Some(DowngradeInfo { enabled: false, target_version: "" }) }"#]]
    .assert_eq(&format!("{answer:?}"));
}

#[tokio::test]
async fn alarms_are_listed_by_member_and_kind_and_clear_with_their_cause_only() {
    let server = start().await;
    let mut maintenance = MaintenanceClient::new(server.channel.clone());
    let ask = |action: AlarmAction, member_id, alarm: AlarmType| AlarmRequest {
        action: action.into(),
        member_id,
        alarm: alarm.into(),
    };
    let mut listed = async |request| {
        let answer = maintenance.alarm(request).await.expect("alarms").into_inner();
        answer
            .alarms
            .iter()
            .map(|alarm| (alarm.member_id, alarm.alarm()))
            .collect::<Vec<_>>()
    };
    assert_eq!(listed(ask(AlarmAction::Get, 0, AlarmType::None)).await, []);
    lock(&server.keyspace.alarms).push(Alarm::NoSpace);
    let present = [(0xa, AlarmType::Nospace)];
    assert_eq!(listed(ask(AlarmAction::Get, 0, AlarmType::None)).await, present);
    assert_eq!(listed(ask(AlarmAction::Get, 0xb, AlarmType::None)).await, []);
    assert_eq!(listed(ask(AlarmAction::Get, 0xa, AlarmType::Corrupt)).await, []);
    assert_eq!(
        listed(ask(AlarmAction::Deactivate, 0xa, AlarmType::Nospace)).await,
        present
    );
}

#[tokio::test]
async fn leadership_moves_only_to_a_member_that_can_take_it() {
    let server = start().await;
    let mut maintenance = MaintenanceClient::new(server.channel.clone());
    maintenance
        .move_leader(MoveLeaderRequest { target_id: 0xa })
        .await
        .expect("moved");
    assert_eq!(
        refusal(maintenance.move_leader(MoveLeaderRequest { target_id: 9 }).await),
        refused(Code::FailedPrecondition, "etcdserver: bad leader transferee")
    );
}

#[tokio::test]
async fn what_is_declared_and_not_answered_says_what_to_do_instead() {
    let server = start().await;
    let mut cluster = ClusterClient::new(server.channel.clone());
    let mut maintenance = MaintenanceClient::new(server.channel.clone());
    maintenance
        .defragment(DefragmentRequest {})
        .await
        .expect("nothing to do");
    for ((code, text), instead) in [
        (
            refusal(cluster.member_add(MemberAddRequest::default()).await),
            "spec.members",
        ),
        (
            refusal(cluster.member_remove(MemberRemoveRequest::default()).await),
            "spec.members",
        ),
        (
            refusal(cluster.member_promote(MemberPromoteRequest::default()).await),
            "spec.members",
        ),
    ] {
        assert_eq!(code, Code::Unimplemented);
        let (_, advice) = text
            .split_once("is not supported by this Althing release; ")
            .expect(&text);
        assert!(advice.contains(instead), "{text}");
    }
}

#[tokio::test]
async fn hashes_tell_which_revisions_they_are_of() {
    let server = start().await;
    let mut kv = KvClient::new(server.channel.clone());
    let mut maintenance = MaintenanceClient::new(server.channel.clone());
    for value in ["1", "2", "3"] {
        kv.put(put("a", value)).await.expect("put");
    }
    let mut hash = async |revision| {
        let hashed = maintenance.hash_kv(HashKvRequest { revision }).await?.into_inner();
        let header = hashed.header.expect("always there");
        Ok::<_, Status>((
            header.revision,
            hashed.compact_revision,
            hashed.hash_revision,
            hashed.hash,
        ))
    };
    let (header, compacted, revision, whole) = hash(0).await.expect("a hash");
    assert_eq!((header, compacted, revision), (4, -1, 4));
    assert_eq!(hash(4).await.expect("the same"), (4, -1, 4, whole));
    let (header, _, revision, earlier) = hash(3).await.expect("an earlier one");
    assert!((header, revision) == (4, 3) && earlier != whole);
    let future = "etcdserver: mvcc: required revision is a future revision";
    assert_eq!(refusal(hash(5).await), refused(Code::OutOfRange, future));
    let compact = CompactionRequest {
        revision: 4,
        physical: false,
    };
    kv.compact(compact).await.expect("compact");
    let compacted = "etcdserver: mvcc: required revision has been compacted";
    assert_eq!(refusal(hash(3).await), refused(Code::OutOfRange, compacted));
    let (_, compacted, _, present) = hash(0).await.expect("a hash");
    assert_eq!(compacted, 4);
    let hashed = maintenance.hash(HashRequest {}).await.expect("a hash").into_inner();
    assert_eq!(hashed.hash, present);
}

#[tokio::test]
async fn a_downgrade_is_refused_as_etcd_refuses_one() {
    let server = start().await;
    let mut maintenance = MaintenanceClient::new(server.channel.clone());
    let mut downgrade = async |action: DowngradeAction, version: &str| {
        let request = DowngradeRequest {
            action: action.into(),
            version: version.to_owned(),
        };
        maintenance.downgrade(request).await
    };
    for (version, text) in [
        ("3.6", "etcdserver: invalid downgrade target version"),
        ("3.6.0", "etcdserver: invalid downgrade target version"),
        ("v3.6", "etcdserver: wrong downgrade target version format"),
        ("3", "etcdserver: wrong downgrade target version format"),
    ] {
        for action in [DowngradeAction::Validate, DowngradeAction::Enable] {
            let refused = refused(Code::InvalidArgument, text);
            assert_eq!(refusal(downgrade(action, version).await), refused);
        }
    }
    let cancelled = downgrade(DowngradeAction::Cancel, "").await.expect("there is none");
    assert_eq!(cancelled.into_inner().version, "3.7");
}

/// Calls a method that the generated clients lack.
async fn call(server: &Running, path: &'static str) -> Result<RangeResponse, Status> {
    let mut client = tonic::client::Grpc::new(server.channel.clone());
    client.ready().await.expect("connected");
    let codec = tonic_prost::ProstCodec::<RangeRequest, RangeResponse>::default();
    let path = http::uri::PathAndQuery::from_static(path);
    client
        .unary(Request::new(get("a")), path, codec)
        .await
        .map(tonic::Response::into_inner)
}

#[tokio::test]
async fn services_and_methods_that_are_not_here_are_unimplemented() {
    let server = start().await;
    for (path, method) in [
        ("/etcdserverpb.KV/Look", "etcdserverpb.KV/Look"),
        ("/etcdserverpb.Auth/Look", "etcdserverpb.Auth/Look"),
        ("/etcdserverpb.Watch/Look", "etcdserverpb.Watch/Look"),
    ] {
        let text = format!("etcdserver: {method} is not supported by this Althing release");
        assert_eq!(refusal(call(&server, path).await), refused(Code::Unimplemented, &text));
    }
    assert_eq!(
        refusal(call(&server, "/nobody.Knows/This").await),
        refused(Code::Unimplemented, "unknown service")
    );
}

/// Records what it observes.
#[derive(Default)]
pub(crate) struct Seen(pub(crate) Mutex<Vec<(&'static str, Code)>>);

impl Observer for Seen {
    fn observe(&self, method: &'static str, code: Code, _duration: Duration) {
        lock(&self.0).push((method, code));
    }
}

#[tokio::test]
async fn the_observer_sees_method_and_code_of_every_request() {
    let seen = Arc::new(Seen::default());
    let server = start_with(Local::new(), Arc::<Seen>::clone(&seen)).await;
    let mut kv = KvClient::new(server.channel.clone());
    kv.put(put("a", "1")).await.expect("put");
    kv.range(get("")).await.expect_err("no key");
    call(&server, "/nobody.Knows/This").await.expect_err("unknown");
    assert_eq!(
        *lock(&seen.0),
        [
            ("etcdserverpb.KV/Put", Code::Ok),
            ("etcdserverpb.KV/Range", Code::InvalidArgument),
            ("other", Code::Unimplemented),
        ]
    );
}

/// Tells which streams have ended.
struct Ends(UnboundedSender<&'static str>);

impl Observer for Ends {
    fn observe(&self, _method: &'static str, _code: Code, _duration: Duration) {}

    fn stream_ended(&self, method: &'static str) {
        // The test may be over.
        let _ = self.0.unbounded_send(method);
    }
}

#[tokio::test]
async fn the_observer_hears_of_the_end_of_a_stream() {
    let (ends, mut ended) = unbounded();
    let server = start_with(Local::new(), Arc::new(Ends(ends))).await;
    let (more, renewals) = unbounded::<LeaseKeepAliveRequest>();
    let mut leases = LeaseClient::new(server.channel.clone());
    let answers = leases.lease_keep_alive(renewals).await.expect("a stream");
    assert_eq!(ended.next().now_or_never(), None, "it goes on");
    drop((more, answers));
    assert_eq!(ended.next().await, Some("etcdserverpb.Lease/LeaseKeepAlive"));
}
