//! Valid requests of all calls that a tenant has, with their options and sizes.

use crate::support::random::Random;
use althing_api::pb::etcdserverpb::request_op::Request;
use althing_api::pb::etcdserverpb::watch_request::RequestUnion;
use althing_api::pb::{authpb, etcdserverpb as pb, v3electionpb as election, v3lockpb as lock};
use bytes::Bytes;
use prost::Message;
use serde_json::{Value, json};

/// Each run begins with this lease, and with a value under this key.
pub(super) const LEASE: i64 = 7;
pub(super) const BIG: &str = "big";
const BIG_BASE64: &str = "Ymln";
/// Near the limit of a request.
const BYTES_MAX: usize = 1_400_000;

/// What one client sends.
#[derive(Clone)]
pub(super) enum Call {
    /// A method of gRPC, its messages, and the number of responses to wait for. A stream stays open until its run ends.
    Grpc(&'static str, Vec<Bytes>, usize),
    Json(&'static str, Value),
    /// A call that may wait for ever, and that its client gives up.
    Abandoned(&'static str, Bytes),
    /// Announces a message of this length, and never sends it.
    Stalled(&'static str, usize),
}

impl Call {
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Grpc(_, messages, _) => messages.iter().map(Bytes::len).sum(),
            Self::Json(_, body) => body.to_string().len(),
            Self::Abandoned(_, message) => message.len(),
            Self::Stalled(..) => 0,
        }
    }
}

fn once(path: &'static str, message: impl Message) -> Call {
    Call::Grpc(path, vec![message.encode_to_vec().into()], 1)
}

fn stream(path: &'static str, message: impl Message, count: usize) -> Call {
    Call::Grpc(path, vec![message.encode_to_vec().into(); count], count)
}

/// A name, and how to draw its calls. Those are sent in order without a wait, the last one by many clients.
pub(super) type Kind = (&'static str, fn(&mut Draw) -> Vec<Call>);

pub(super) const SNAPSHOT: &str = "/etcdserverpb.Maintenance/Snapshot";
pub(super) const HASH_KV: &str = "/etcdserverpb.Maintenance/HashKV";
const PUT: &str = "/etcdserverpb.KV/Put";
const TXN: &str = "/etcdserverpb.KV/Txn";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const LOCK: &str = "/v3lockpb.Lock/Lock";

pub(super) const KINDS: [Kind; 18] = [
    ("put", |draw| vec![once(PUT, draw.put(BYTES_MAX))]),
    ("ignore_value", |draw| vec![once(PUT, draw.touch())]),
    ("ignore_value after a large put", |draw| {
        vec![once(PUT, big(BYTES_MAX)), once(PUT, draw.touch())]
    }),
    ("range", |draw| {
        vec![once("/etcdserverpb.KV/Range", draw.range(BYTES_MAX))]
    }),
    ("range stream", Draw::range_stream),
    ("deletion", |draw| {
        vec![once("/etcdserverpb.KV/DeleteRange", draw.deletion())]
    }),
    ("transaction", |draw| vec![once(TXN, draw.txn(1))]),
    ("nested transaction", |draw| vec![once(TXN, draw.txn(3))]),
    ("compaction", Draw::compaction),
    ("watch", Draw::watch),
    ("lease", Draw::lease),
    ("keep-alive", Draw::keep_alive),
    ("lock", Draw::lock),
    ("election", Draw::election),
    ("maintenance", Draw::maintenance),
    ("users", Draw::users),
    ("JSON", Draw::json),
    ("stalled", |draw| {
        vec![Call::Stalled(
            draw.one_of([PUT, TXN, WATCH, LOCK]),
            draw.size(BYTES_MAX),
        )]
    }),
];

pub(super) fn big(bytes: usize) -> pb::PutRequest {
    pb::PutRequest {
        key: BIG.into(),
        value: vec![7; bytes].into(),
        ..pb::PutRequest::default()
    }
}

/// Calls that enable authentication one after the other, and a login.
pub(super) fn login() -> ([Call; 3], Call) {
    let (root, password) = (|| "root".to_owned(), || "secret".to_owned());
    let user = pb::AuthUserAddRequest {
        name: root(),
        password: password(),
        ..pb::AuthUserAddRequest::default()
    };
    let setup = [
        once("/etcdserverpb.Auth/UserAdd", user),
        once(
            "/etcdserverpb.Auth/UserGrantRole",
            pb::AuthUserGrantRoleRequest {
                user: root(),
                role: root(),
            },
        ),
        once("/etcdserverpb.Auth/AuthEnable", ()),
    ];
    (
        setup,
        once(
            "/etcdserverpb.Auth/Authenticate",
            pb::AuthenticateRequest {
                name: root(),
                password: password(),
            },
        ),
    )
}

pub(super) struct Draw(pub(super) Random);

impl Draw {
    pub(super) fn one_of<T, const N: usize>(&mut self, all: [T; N]) -> T {
        all.into_iter().nth(self.0.index(N)).unwrap()
    }

    fn flag(&mut self) -> bool {
        self.one_of([false, true])
    }

    /// From 1 to `max`: that for a quarter, otherwise of any magnitude.
    pub(super) fn size(&mut self, max: usize) -> usize {
        let any = max >> self.0.below(u64::from(max.max(1).ilog2()) + 1);
        self.one_of([max, any, any, any]).max(1)
    }

    fn text(&mut self, max: usize) -> String {
        "k".repeat(self.size(max))
    }

    fn keys(&mut self, max: usize) -> (Bytes, Bytes) {
        let long = self.text(max / 2);
        let (key, end) = self.one_of([(BIG, ""), ("\0", "\0"), ("k", "l"), (&long, ""), ("a", &long)]);
        (key.to_owned().into(), end.to_owned().into())
    }

    /// Of a new key.
    fn put(&mut self, max: usize) -> pb::PutRequest {
        let key_max = self.one_of([16, 16, max / 2]);
        let key = format!("{}{:x}", self.text(key_max), self.0.next());
        pb::PutRequest {
            value: self.text(max.saturating_sub(key.len())).into(),
            key: key.into(),
            lease: self.one_of([0, LEASE]),
            prev_kv: self.flag(),
            ..pb::PutRequest::default()
        }
    }

    fn touch(&mut self) -> pb::PutRequest {
        let (lease, ignore_lease) = self.one_of([(0, false), (0, true), (LEASE, false)]);
        pb::PutRequest {
            lease,
            ignore_lease,
            ignore_value: true,
            prev_kv: self.flag(),
            ..big(0)
        }
    }

    fn range(&mut self, max: usize) -> pb::RangeRequest {
        let (key, range_end) = self.keys(max);
        pb::RangeRequest {
            key,
            range_end,
            limit: self.one_of([0, 1, 500]),
            revision: self.one_of([0, 0, 2]),
            sort_order: self.one_of([0, 1, 2]),
            sort_target: self.one_of([0, 1, 2, 3, 4]),
            serializable: self.flag(),
            keys_only: self.one_of([false, false, true]),
            count_only: self.one_of([false, false, true]),
            min_mod_revision: self.one_of([0, 0, 3]),
            max_mod_revision: self.one_of([0, 0, 100]),
            min_create_revision: self.one_of([0, 0, 2]),
            max_create_revision: self.one_of([0, 0, 100]),
        }
    }

    /// It neither sorts nor filters.
    fn range_stream(&mut self) -> Vec<Call> {
        let pb::RangeRequest {
            key,
            range_end,
            limit,
            keys_only,
            ..
        } = self.range(BYTES_MAX);
        let range = pb::RangeRequest {
            key,
            range_end,
            limit,
            keys_only,
            ..pb::RangeRequest::default()
        };
        vec![once("/etcdserverpb.KV/RangeStream", range)]
    }

    fn deletion(&mut self) -> pb::DeleteRangeRequest {
        let (key, range_end) = self.keys(BYTES_MAX);
        pb::DeleteRangeRequest {
            key,
            range_end,
            prev_kv: self.flag(),
        }
    }

    fn txn(&mut self, levels: usize) -> pb::TxnRequest {
        let widths = Vec::from_iter((0..levels).map(|_| self.size(126 / levels)));
        let (bytes, writes) = (self.size(BYTES_MAX), self.flag());
        let mut txn = self.level(&widths, bytes, writes);
        if writes {
            let operation = |request| pb::RequestOp { request: Some(request) };
            txn.success.push(operation(Request::RequestPut(self.touch())));
            txn.failure
                .push(operation(Request::RequestDeleteRange(self.deletion())));
        }
        txn
    }

    fn level(&mut self, widths: &[usize], bytes: usize, writes: bool) -> pb::TxnRequest {
        let each = bytes / (widths[0] + 1);
        let operation = |_| {
            let request = match &widths[1..] {
                [] if writes && self.flag() => Request::RequestPut(self.put(each)),
                [] => Request::RequestRange(self.range(each)),
                below => Request::RequestTxn(self.level(below, each, writes)),
            };
            pb::RequestOp { request: Some(request) }
        };
        let success = (0..widths[0]).map(operation).collect();
        let (key, range_end) = self.keys(each);
        let compare = pb::Compare {
            key,
            range_end,
            result: self.one_of([0, 1, 2, 3]),
            target: self.one_of([0, 1, 2, 3, 4]),
            target_union: None,
        };
        pb::TxnRequest {
            compare: vec![compare; self.one_of([0, 0, 1])],
            success,
            failure: Vec::new(),
        }
    }

    fn compaction(&mut self) -> Vec<Call> {
        let compaction = pb::CompactionRequest {
            revision: self.one_of([2, 3, 50]),
            physical: self.flag(),
        };
        vec![once("/etcdserverpb.KV/Compact", compaction)]
    }

    fn watch(&mut self) -> Vec<Call> {
        let (key, range_end) = self.keys(BYTES_MAX);
        let create = pb::WatchCreateRequest {
            key,
            range_end,
            start_revision: self.one_of([0, 0, 2, 1_000_000]),
            progress_notify: self.flag(),
            filters: self.one_of([vec![], vec![], vec![0], vec![1]]),
            prev_kv: self.flag(),
            fragment: self.flag(),
            watch_id: 0,
        };
        vec![stream(
            WATCH,
            pb::WatchRequest {
                request_union: Some(RequestUnion::CreateRequest(create)),
            },
            self.size(32),
        )]
    }

    fn lease(&mut self) -> Vec<Call> {
        let calls = [
            once(
                "/etcdserverpb.Lease/LeaseGrant",
                pb::LeaseGrantRequest {
                    ttl: self.one_of([1, 600]),
                    id: 0,
                },
            ),
            once("/etcdserverpb.Lease/LeaseRevoke", pb::LeaseRevokeRequest { id: LEASE }),
            once(
                "/etcdserverpb.Lease/LeaseTimeToLive",
                pb::LeaseTimeToLiveRequest {
                    id: LEASE,
                    keys: self.flag(),
                },
            ),
            once("/etcdserverpb.Lease/LeaseLeases", ()),
        ];
        vec![self.one_of(calls)]
    }

    fn keep_alive(&mut self) -> Vec<Call> {
        vec![stream(
            "/etcdserverpb.Lease/LeaseKeepAlive",
            pb::LeaseKeepAliveRequest { id: LEASE },
            self.size(32),
        )]
    }

    fn lock(&mut self) -> Vec<Call> {
        let name = self.text(BYTES_MAX / 7);
        if !name.len().is_multiple_of(2) {
            // Each gets a lease of its own, so all but one wait.
            let contender = lock::LockRequest {
                name: name.into(),
                lease: 0,
            };
            return vec![Call::Abandoned(LOCK, contender.encode_to_vec().into())];
        }
        let unlock = lock::UnlockRequest {
            key: format!("{name}/{LEASE}").into(),
        };
        vec![
            once("/v3lockpb.Lock/Unlock", unlock),
            once(
                LOCK,
                lock::LockRequest {
                    name: name.into(),
                    lease: LEASE,
                },
            ),
        ]
    }

    fn election(&mut self) -> Vec<Call> {
        let (name, value) = (self.text(BYTES_MAX / 8), Bytes::from(self.text(BYTES_MAX / 2)));
        let (key, name) = (Bytes::from(format!("{name}/{LEASE}")), Bytes::from(name));
        let leader = Some(election::LeaderKey {
            name: name.clone(),
            key,
            rev: self.one_of([0, 3]),
            lease: LEASE,
        });
        let campaign = election::CampaignRequest {
            name: name.clone(),
            lease: LEASE,
            value: value.clone(),
        };
        let (campaign, named) = (
            once("/v3electionpb.Election/Campaign", campaign),
            election::LeaderRequest { name },
        );
        let calls = [
            campaign.clone(),
            Call::Grpc("/v3electionpb.Election/Observe", vec![named.encode_to_vec().into()], 0),
            once("/v3electionpb.Election/Leader", named),
            once(
                "/v3electionpb.Election/Proclaim",
                election::ProclaimRequest {
                    leader: leader.clone(),
                    value,
                },
            ),
            once("/v3electionpb.Election/Resign", election::ResignRequest { leader }),
        ];
        vec![campaign, self.one_of(calls)]
    }

    fn maintenance(&mut self) -> Vec<Call> {
        let path = self.one_of([
            "/etcdserverpb.Maintenance/Status",
            "/etcdserverpb.Maintenance/Alarm",
            "/etcdserverpb.Maintenance/Hash",
            HASH_KV,
            SNAPSHOT,
            "/etcdserverpb.Maintenance/Defragment",
            "/etcdserverpb.Cluster/MemberList",
        ]);
        vec![once(path, ())]
    }

    fn users(&mut self) -> Vec<Call> {
        let (name, (key, range_end)) = (self.text(1_024), self.keys(BYTES_MAX));
        let user = pb::AuthUserAddRequest {
            name: name.clone(),
            options: Some(authpb::UserAddOptions { no_password: true }),
            ..pb::AuthUserAddRequest::default()
        };
        let grant = pb::AuthRoleGrantPermissionRequest {
            name: name.clone(),
            perm: Some(authpb::Permission {
                perm_type: 2,
                key,
                range_end,
            }),
        };
        let calls = [
            once("/etcdserverpb.Auth/UserAdd", user),
            once("/etcdserverpb.Auth/RoleGrantPermission", grant),
            once(
                "/etcdserverpb.Auth/RoleGet",
                pb::AuthRoleGetRequest { role: name.clone() },
            ),
            once("/etcdserverpb.Auth/RoleList", ()),
        ];
        vec![
            once("/etcdserverpb.Auth/RoleAdd", pb::AuthRoleAddRequest { name }),
            self.one_of(calls),
        ]
    }

    fn json(&mut self) -> Vec<Call> {
        let (value, prev_kv) = ("YWFh".repeat(self.size(BYTES_MAX / 3)), self.flag());
        let all = json!({"key": "AA==", "range_end": "AA==", "prev_kv": prev_kv});
        let calls = [
            Call::Json("kv/put", json!({"key": BIG_BASE64, "value": value, "prev_kv": prev_kv})),
            Call::Json(
                "kv/put",
                json!({"key": BIG_BASE64, "ignore_value": true, "prev_kv": prev_kv}),
            ),
            Call::Json(
                "kv/txn",
                json!({"success": vec![json!({"request_range": all}); self.size(128)]}),
            ),
            Call::Json("watch", json!({"create_request": {"key": value}})),
            Call::Json("kv/range", all.clone()),
            Call::Json("kv/deleterange", all),
        ];
        vec![self.one_of(calls)]
    }
}
