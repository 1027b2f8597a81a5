//! The calls. Those that read come first, so that they meet the input as it was loaded, and those with logins last.

use althing_proto::etcdserverpb as pb;
use althing_proto::etcdserverpb::auth_client::AuthClient;
use althing_proto::etcdserverpb::cluster_client::ClusterClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use althing_proto::etcdserverpb::request_op::Request;
use althing_proto::etcdserverpb::watch_client::WatchClient;
use althing_proto::v3electionpb::election_client::ElectionClient;
use althing_proto::v3electionpb::{CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest};
use althing_proto::v3lockpb::lock_client::LockClient;
use althing_proto::v3lockpb::{LockRequest, UnlockRequest};
use bytes::Bytes;
use data_encoding::BASE64;
use futures::future::LocalBoxFuture;
use futures::{TryStreamExt, stream};
use serde_json::json;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::input::{InputSize, OBJECTS, ROW_BYTES, ROWS, end_of};
use super::session::{Session, ops, put};
use crate::kubernetes::{compare_and_put, revision};
use crate::load::{stream_ended, watch};

/// Makes the call with this number. No number comes twice in a run.
pub(super) type Call = for<'a> fn(&'a Session, usize) -> LocalBoxFuture<'a, Result<(), Status>>;

pub(super) struct Case {
    pub(super) name: &'static str,
    pub(super) callers: usize,
    /// Of a round, with the small and the large input: about half a second of etcd's time.
    calls: [usize; 2],
    /// Comes before each call, and is not measured.
    pub(super) prepare: Option<Call>,
    pub(super) call: Call,
}

impl Case {
    pub(super) fn calls(&self, size: InputSize) -> usize {
        self.calls[usize::from(size == InputSize::Large)]
    }
}

macro_rules! call {
    (|$session:ident, $number:pat_param| $body:expr) => {
        |$session, $number| Box::pin(async move { $body.map(drop) })
    };
}

macro_rules! case {
    ($name:literal, $callers:expr, $calls:expr, $($call:tt)*) => {
        Case { name: $name, callers: $callers, calls: $calls, prepare: None, call: call!($($call)*) }
    };
}

const MANY: usize = 12;
const FEW: usize = 2;
const READS: [usize; 2] = [4_000; 2];
const WRITES: [usize; 2] = [2_000; 2];
const LISTS: [usize; 2] = [60, 8];
const KEY_LISTS: [usize; 2] = [600, 100];
/// Above the leases that last.
const REVOKED: i64 = 1 << 32;

pub(super) const CASES: &[Case] = &[
    case!("get", MANY, READS, |s, n| range(s, n, get(s, n)).await),
    case!("get, one caller", 1, [1_500; 2], |s, n| range(s, n, get(s, n)).await),
    case!("get, serializable", MANY, READS, |s, n| range(
        s,
        n,
        pb::RangeRequest {
            serializable: true,
            ..get(s, n)
        }
    )
    .await),
    case!("get at a revision", MANY, READS, |s, n| range(
        s,
        n,
        pb::RangeRequest {
            revision: s.earlier,
            ..get(s, n)
        }
    )
    .await),
    case!("list objects", FEW, LISTS, |s, n| range(s, n, list(OBJECTS)).await),
    case!("list small rows", FEW, [100, 12], |s, n| range(s, n, list(ROWS)).await),
    case!("list by RangeStream", FEW, LISTS, |s, n| drain(
        s.kv(n).range_stream(list(OBJECTS)).await?.into_inner()
    )
    .await),
    case!("page of 500 objects", FEW, [150; 2], |s, n| range(
        s,
        n,
        page(s, OBJECTS, n)
    )
    .await),
    case!("page of 500 small rows", FEW, [600; 2], |s, n| range(
        s,
        n,
        page(s, ROWS, n)
    )
    .await),
    case!("keys only", FEW, KEY_LISTS, |s, n| range(s, n, keys(OBJECTS, 0)).await),
    case!("keys only at a revision", FEW, KEY_LISTS, |s, n| range(
        s,
        n,
        keys(OBJECTS, s.earlier)
    )
    .await),
    case!("count only", FEW, [2_000, 500], |s, n| range(
        s,
        n,
        pb::RangeRequest {
            count_only: true,
            ..list(OBJECTS)
        }
    )
    .await),
    case!("newest of a prefix", FEW, [200, 20], |s, n| range(
        s,
        n,
        last(SortTarget::Mod)
    )
    .await),
    case!("last created of a prefix", FEW, [200, 20], |s, n| range(
        s,
        n,
        last(SortTarget::Create)
    )
    .await),
    case!("sorted by value", FEW, [100, 12], |s, n| range(
        s,
        n,
        last(SortTarget::Value)
    )
    .await),
    case!("filtered by revision", FEW, [150, 16], |s, n| {
        range(
            s,
            n,
            pb::RangeRequest {
                min_mod_revision: s.earlier + 1,
                ..list(OBJECTS)
            },
        )
        .await
    }),
    case!("txn of reads", MANY, [1_000, 200], |s, n| {
        txn(
            s,
            n,
            (n..n + s.input.scaled(8)).map(|n| Request::RequestRange(get(s, n))),
        )
        .await
    }),
    case!("JSON get", MANY, [2_000; 2], |s, n| s
        .json(n, "kv/range", json!({"key": BASE64.encode(&get(s, n).key)}))
        .await),
    case!("JSON list", FEW, [150, 16], |s, n| json_list(s, n, false).await),
    case!("JSON keys only", FEW, [1_000, 200], |s, n| json_list(s, n, true).await),
    case!("watch, opened and closed", MANY, READS, |s, n| watch_from(s, n, 0)
        .await),
    case!("watch, catching up", FEW, [24, 8], |s, n| catch_up(s, n).await),
    case!("keep-alive once", MANY, READS, |s, n| keep_alive(s, n).await),
    case!("keep-alive once, one caller", 1, [1_000; 2], |s, n| keep_alive(s, n)
        .await),
    case!("time to live", MANY, READS, |s, n| {
        leases(s, n)
            .lease_time_to_live(pb::LeaseTimeToLiveRequest {
                id: s.lease(n),
                keys: true,
            })
            .await
    }),
    case!("list leases", FEW, [2_000, 1_000], |s, n| leases(s, n)
        .lease_leases(pb::LeaseLeasesRequest {})
        .await),
    case!("status", MANY, READS, |s, n| maintenance(s, n)
        .status(pb::StatusRequest {})
        .await),
    case!("list alarms", MANY, WRITES, |s, n| maintenance(s, n)
        .alarm(pb::AlarmRequest::default())
        .await),
    case!("list members", MANY, READS, |s, n| {
        ClusterClient::new(s.channel(n))
            .member_list(pb::MemberListRequest { linearizable: true })
            .await
    }),
    case!("hash", 1, [120, 15], |s, n| maintenance(s, n)
        .hash_kv(pb::HashKvRequest::default())
        .await),
    case!("snapshot", 1, [30, 6], |s, n| drain(
        maintenance(s, n).snapshot(pb::SnapshotRequest {}).await?.into_inner()
    )
    .await),
    case!("put", MANY, WRITES, |s, n| s.kv(n).put(write(s, "/put/", n)).await),
    case!("put, one caller", 1, [500; 2], |s, n| s
        .kv(n)
        .put(write(s, "/alone/", n))
        .await),
    case!("put, previous value", MANY, WRITES, |s, n| {
        s.kv(n)
            .put(pb::PutRequest {
                prev_kv: true,
                ..write(s, "/previous/", n % 500)
            })
            .await
    }),
    case!("put with a lease", MANY, WRITES, |s, n| s
        .kv(n)
        .put(pb::PutRequest {
            lease: s.lease(n),
            ..write(s, "/leased/", n)
        })
        .await),
    case!("put of a large value", FEW, [400, 80], |s, n| {
        s.kv(n)
            .put(put(
                s.input.key("/large/", n % 10),
                s.input.value(n, s.input.scaled(25_000)),
            ))
            .await
    }),
    case!("JSON put", MANY, WRITES, |s, n| {
        let pb::PutRequest { key, value, .. } = write(s, "/json/", n);
        s.json(
            n,
            "kv/put",
            json!({"key": BASE64.encode(&key), "value": BASE64.encode(&value)}),
        )
        .await
    }),
    case!("txn that creates", MANY, WRITES, |s, n| s
        .kv(n)
        .txn(compare_and_put(write(s, "/created/", n), 0))
        .await),
    case!("txn, nested", MANY, WRITES, |s, n| {
        txn(s, n, [Request::RequestTxn(compare_and_put(write(s, "/nested/", n), 0))]).await
    }),
    case!("txn of puts", FEW, [500, 150], |s, n| s
        .fill(&format!("/batch/{n}/"), s.input.scaled(10), ROW_BYTES, 0)
        .await),
    Case {
        prepare: Some(call!(|s, n| s.kv(n).put(write(s, "/deleted/", n)).await)),
        ..case!("delete", MANY, WRITES, |s, n| delete(
            s,
            n,
            s.input.key("/deleted/", n),
            Bytes::new()
        )
        .await)
    },
    Case {
        prepare: Some(call!(|s, n| s
            .fill(&format!("/gone/{n}/"), s.input.scaled(10), ROW_BYTES, 0)
            .await)),
        ..case!("delete by prefix", FEW, [500, 200], |s, n| {
            delete(s, n, format!("/gone/{n}/").into(), end_of(&format!("/gone/{n}/"))).await
        })
    },
    case!("grant", MANY, WRITES, |s, n| s.grant(2 * REVOKED + n as i64).await),
    Case {
        prepare: Some(call!(|s, n| {
            s.grant(REVOKED + n as i64).await?;
            s.fill(
                &format!("/revoked/{n}/"),
                s.input.scaled(10),
                ROW_BYTES,
                REVOKED + n as i64,
            )
            .await
        })),
        ..case!("revoke", FEW, [400, 150], |s, n| leases(s, n)
            .lease_revoke(pb::LeaseRevokeRequest { id: REVOKED + n as i64 })
            .await)
    },
    case!("lock and unlock", MANY, [300; 2], |s, n| lock(s, n).await),
    case!("election", MANY, [200; 2], |s, n| elect(s, n).await),
    case!("put to watchers", 1, [3; 2], |s, n| fan_out(s, n).await),
    case!("defragment", 1, [1; 2], |s, n| maintenance(s, n)
        .defragment(pb::DefragmentRequest {})
        .await),
    Case {
        prepare: Some(call!(|s, n| s.fill(ROWS, s.input.rows(), ROW_BYTES + n, 0).await)),
        ..case!("compact", 1, [1; 2], |s, n| {
            let revision = revision(range(s, n, get(s, n)).await?.header);
            s.kv(n)
                .compact(pb::CompactionRequest {
                    revision,
                    physical: true,
                })
                .await
        })
    },
    Case {
        prepare: Some(call!(|s, n| enable_logins(s, n).await)),
        ..case!("login", FEW, [12; 2], |s, n| log_in(s, n).await)
    },
    Case {
        prepare: Some(call!(|s, n| enable_logins(s, n).await)),
        ..case!("login's token in a get", MANY, READS, |s, n| {
            let (mut request, token) = (tonic::Request::new(get(s, n)), s.token.borrow().clone());
            request
                .metadata_mut()
                .insert("token", token.ok_or_else(|| Status::internal("no login"))?);
            s.kv(n).range(request).await
        })
    },
];

fn leases(session: &Session, number: usize) -> LeaseClient<Channel> {
    LeaseClient::new(session.channel(number))
}

fn maintenance(session: &Session, number: usize) -> MaintenanceClient<Channel> {
    MaintenanceClient::new(session.channel(number))
}

fn get(session: &Session, number: usize) -> pb::RangeRequest {
    pb::RangeRequest {
        key: session.input.key(OBJECTS, number % session.input.objects()),
        ..pb::RangeRequest::default()
    }
}

fn list(prefix: &'static str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: prefix.into(),
        range_end: end_of(prefix),
        ..pb::RangeRequest::default()
    }
}

fn page(session: &Session, prefix: &'static str, number: usize) -> pb::RangeRequest {
    pb::RangeRequest {
        key: session.input.key(prefix, number),
        limit: 500,
        ..list(prefix)
    }
}

fn keys(prefix: &'static str, revision: i64) -> pb::RangeRequest {
    pb::RangeRequest {
        keys_only: true,
        revision,
        ..list(prefix)
    }
}

fn last(target: SortTarget) -> pb::RangeRequest {
    pb::RangeRequest {
        sort_target: target.into(),
        sort_order: SortOrder::Descend.into(),
        limit: 1,
        ..list(OBJECTS)
    }
}

fn write(session: &Session, prefix: &str, number: usize) -> pb::PutRequest {
    let input = session.input;
    put(input.key(prefix, number), input.value(number, input.scaled(500)))
}

async fn range(session: &Session, number: usize, request: pb::RangeRequest) -> Result<pb::RangeResponse, Status> {
    Ok(session.kv(number).range(request).await?.into_inner())
}

async fn txn(session: &Session, number: usize, requests: impl IntoIterator<Item = Request>) -> Result<(), Status> {
    let txn = pb::TxnRequest {
        success: ops(requests),
        ..pb::TxnRequest::default()
    };
    session.kv(number).txn(txn).await.map(drop)
}

async fn delete(session: &Session, number: usize, key: Bytes, range_end: Bytes) -> Result<(), Status> {
    let request = pb::DeleteRangeRequest {
        key,
        range_end,
        prev_kv: true,
    };
    session.kv(number).delete_range(request).await.map(drop)
}

async fn drain<T>(responses: Streaming<T>) -> Result<(), Status> {
    responses.map_ok(drop).try_collect().await
}

async fn json_list(session: &Session, number: usize, keys_only: bool) -> Result<(), Status> {
    let [key, end] = [OBJECTS.into(), end_of(OBJECTS)].map(|key: Bytes| BASE64.encode(&key));
    let body = json!({"key": key, "range_end": end, "limit": session.input.scaled(60), "keys_only": keys_only});
    session.json(number, "kv/range", body).await
}

async fn keep_alive(session: &Session, number: usize) -> Result<(), Status> {
    let request = pb::LeaseKeepAliveRequest {
        id: session.lease(number),
    };
    let mut responses = leases(session, number)
        .lease_keep_alive(stream::iter([request]))
        .await?;
    responses.get_mut().message().await?.map(drop).ok_or_else(stream_ended)
}

async fn watches(
    session: &Session,
    number: usize,
    (prefix, start_revision): (&str, i64),
    count: usize,
) -> Result<Streaming<pb::WatchResponse>, Status> {
    let request = pb::WatchCreateRequest {
        key: prefix.to_owned().into(),
        range_end: end_of(prefix),
        start_revision,
        ..pb::WatchCreateRequest::default()
    };
    let mut client = WatchClient::new(session.channel(number)).max_decoding_message_size(usize::MAX);
    watch(&mut client, vec![request; count]).await
}

async fn watch_from(session: &Session, number: usize, revision: i64) -> Result<Streaming<pb::WatchResponse>, Status> {
    watches(session, number, (OBJECTS, revision), 1).await
}

async fn receive(mut responses: Streaming<pb::WatchResponse>, mut events: usize) -> Result<(), Status> {
    while events > 0 {
        events = events.saturating_sub(responses.message().await?.ok_or_else(stream_ended)?.events.len());
    }
    Ok(())
}

async fn catch_up(session: &Session, number: usize) -> Result<(), Status> {
    receive(watch_from(session, number, 1).await?, session.input.objects()).await
}

/// 200 puts, each to all watchers of one stream.
async fn fan_out(session: &Session, number: usize) -> Result<(), Status> {
    const PUTS: usize = 200;
    let (prefix, watchers) = (format!("/watched/{number}/"), session.input.scaled(20));
    let responses = watches(session, number, (&prefix, 0), watchers).await?;
    let puts = async {
        for at in 0..PUTS {
            let request = put(session.input.key(&prefix, at), session.input.value(at, ROW_BYTES));
            session.kv(at).put(request).await?;
        }
        Ok(())
    };
    futures::try_join!(puts, receive(responses, PUTS * watchers)).map(drop)
}

async fn lock(session: &Session, number: usize) -> Result<(), Status> {
    let (mut client, name, lease) = (
        LockClient::new(session.channel(number)),
        "/lock".into(),
        session.lease(number),
    );
    let key = client.lock(LockRequest { name, lease }).await?.into_inner().key;
    client.unlock(UnlockRequest { key }).await.map(drop)
}

async fn elect(session: &Session, number: usize) -> Result<(), Status> {
    let (mut client, name) = (ElectionClient::new(session.channel(number)), Bytes::from("/election"));
    let campaign = CampaignRequest {
        name: name.clone(),
        lease: session.lease(number),
        value: "candidate".into(),
    };
    let leader = client.campaign(campaign).await?.into_inner().leader;
    let proclamation = ProclaimRequest {
        leader: leader.clone(),
        value: "leader".into(),
    };
    client.proclaim(proclamation).await?;
    client.leader(LeaderRequest { name }).await?;
    client.resign(ResignRequest { leader }).await.map(drop)
}

/// The user's password is its name: these members last for a minute, on loopback.
const ROOT: &str = "root";

async fn log_in(session: &Session, number: usize) -> Result<String, Status> {
    let request = pb::AuthenticateRequest {
        name: ROOT.to_owned(),
        password: ROOT.to_owned(),
    };
    let mut auth = AuthClient::new(session.channel(number));
    Ok(auth.authenticate(request).await?.into_inner().token)
}

async fn enable_logins(session: &Session, number: usize) -> Result<(), Status> {
    if number > 0 || session.token.borrow().is_some() {
        return Ok(());
    }
    let (mut auth, root) = (AuthClient::new(session.channel(number)), || ROOT.to_owned());
    let user = pb::AuthUserAddRequest {
        name: root(),
        password: root(),
        ..pb::AuthUserAddRequest::default()
    };
    auth.user_add(user).await?;
    auth.role_add(pb::AuthRoleAddRequest { name: root() }).await?;
    auth.user_grant_role(pb::AuthUserGrantRoleRequest {
        user: root(),
        role: root(),
    })
    .await?;
    auth.auth_enable(pb::AuthEnableRequest {}).await?;
    let token = log_in(session, number).await?;
    session.token.replace(token.parse().ok());
    Ok(())
}
