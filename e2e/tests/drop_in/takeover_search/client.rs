//! Writes a scenario's data, and reads all that a client can see.

use std::fmt::Debug;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::{Duration, Instant};

use althing_proto::authpb::{Permission, UserAddOptions};
use althing_proto::etcdserverpb::alarm_request::AlarmAction;
use althing_proto::etcdserverpb::auth_client::AuthClient;
use althing_proto::etcdserverpb::cluster_client::ClusterClient;
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::request_op::Request as Op;
use althing_proto::etcdserverpb::{self as pb, AlarmType};
use rand::prelude::*;
use tokio::runtime::{Builder, Runtime};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Response, Status};

use super::scenario::{Keys, MIB, Users};

const PATIENCE: Duration = Duration::from_secs(90);
pub(super) const PASSWORD: &str = "password";
/// Keys from here on are read one at a time.
const LARGE: &str = "z/";
/// Users, roles and leases of which the details are compared.
const DETAILS_MAX: usize = 50;

pub(super) struct Client {
    runtime: Runtime,
    channel: Channel,
    token: Option<String>,
}

/// Calls a method with a message until it is served, and gives its refusal or its response.
macro_rules! call {
    ($client:expr, $service:ident . $method:ident, $message:expr) => {
        $client.call($message, async |channel, request| {
            let service = $service::new(channel);
            service.max_decoding_message_size(usize::MAX).$method(request).await
        })
    };
}

/// An attempt that was repeated may have done it.
fn done<T>(outcome: Result<T, Status>) {
    if let Err(status) = outcome {
        let message = status.message();
        assert!(message.contains("exist") || message.contains("not found"), "{status}");
    }
}

fn digest(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn put(key: String, value: Vec<u8>, lease: i64) -> Op {
    Op::RequestPut(pb::PutRequest {
        key: key.into(),
        value: value.into(),
        lease,
        ..Default::default()
    })
}

impl Client {
    pub(super) fn new(url: String, user: Option<&str>) -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let endpoint = Endpoint::from_shared(url).unwrap().timeout(Duration::from_secs(30));
        let channel = runtime.block_on(async { endpoint.connect_lazy() });
        let mut client = Self {
            runtime,
            channel,
            token: None,
        };
        if let Some(user) = user {
            let login = pb::AuthenticateRequest {
                name: user.to_owned(),
                password: PASSWORD.to_owned(),
            };
            client.token = Some(call!(client, AuthClient.authenticate, login).unwrap().token);
        }
        client
    }

    fn call<M: Clone, T>(
        &self,
        message: M,
        send: impl AsyncFn(Channel, Request<M>) -> Result<Response<T>, Status>,
    ) -> Result<T, Status> {
        let end = Instant::now() + PATIENCE;
        loop {
            let mut request = Request::new(message.clone());
            if let Some(token) = &self.token {
                request.metadata_mut().insert("token", token.parse().unwrap());
            }
            let outcome = self.runtime.block_on(send(self.channel.clone(), request));
            let is_passing = |status: &Status| {
                [Code::Unavailable, Code::Cancelled, Code::DeadlineExceeded].contains(&status.code())
                    || [
                        "in sync with leader",
                        "transport error",
                        "is not enabled",
                        "too many requests",
                    ]
                    .iter()
                    .any(|words| status.message().contains(words))
            };
            match outcome {
                Err(status) if is_passing(&status) && Instant::now() < end => {
                    std::thread::sleep(Duration::from_millis(50))
                }
                outcome => return outcome.map(Response::into_inner),
            }
        }
    }

    fn write(&self, ops: impl IntoIterator<Item = Op>) {
        let success = ops.into_iter().map(|op| pb::RequestOp { request: Some(op) }).collect();
        let txn = pb::TxnRequest {
            success,
            ..Default::default()
        };
        call!(self, KvClient.txn, txn).unwrap();
    }

    pub(super) fn put(&self, key: &str) {
        self.write([put(key.to_owned(), b"value".to_vec(), 0)]);
    }

    fn grant(&self, id: i64) -> i64 {
        let ttl = 3_600 + id.abs();
        done(call!(self, LeaseClient.lease_grant, pb::LeaseGrantRequest { id, ttl }));
        id
    }

    fn range(&self, from: &[u8], end: &[u8], limit: i64, revision: i64) -> Result<pb::RangeResponse, Status> {
        let range = pb::RangeRequest {
            key: from.to_vec().into(),
            range_end: end.to_vec().into(),
            limit,
            revision,
            ..Default::default()
        };
        call!(self, KvClient.range, range)
    }

    fn revision(&self) -> i64 {
        self.range(b"app/", b"", 1, 0).unwrap().header.unwrap().revision
    }

    /// Puts and deletions of a few keys, and perhaps a compaction.
    pub(super) fn write_history(&self, random: &mut StdRng) {
        let leases = [0, 0, self.grant(1), self.grant(2)];
        for _ in 0..random.random_range(20..100) {
            let key = format!("app/{}", random.random_range(0..20));
            let op = if random.random_bool(0.2) {
                Op::RequestDeleteRange(pb::DeleteRangeRequest {
                    key: key.into(),
                    ..Default::default()
                })
            } else {
                let value = vec![random.random(); random.random_range(0..8_000)];
                put(key, value, *leases.choose(random).unwrap())
            };
            self.write([op]);
        }
        if random.random_bool(0.4) {
            let compaction = pb::CompactionRequest {
                revision: self.revision() - random.random_range(0..8),
                physical: true,
            };
            let compacted = call!(self, KvClient.compact, compaction);
            assert!(compacted.is_ok() || compacted.unwrap_err().message().contains("compacted"));
        }
    }

    pub(super) fn write_keys(&self, keys: Keys) {
        let large =
            |number: u64, mib: u64| self.write([put(format!("{LARGE}{number}"), vec![7; (mib * MIB) as usize], 0)]);
        let many = |count: usize, bytes: usize, lease_of: &dyn Fn(usize) -> i64| {
            for first in (0..count).step_by(100) {
                let lease = lease_of(first);
                let numbers = first..count.min(first + 100);
                self.write(numbers.map(|number| put(format!("many/{number:0bytes$}"), vec![1; 10], lease)));
            }
        };
        match keys {
            Keys::Few => {}
            Keys::Large(mib) => large(0, mib),
            Keys::Bulk(count) => (0..count).for_each(|number| large(number, 1)),
            Keys::Long(count) => many(count, 895, &|_| 0),
            Keys::Leased(count) => many(count, 8, &|first| self.grant(first as i64 + 10)),
        }
    }

    fn add_role(&self, name: &str, permissions: impl IntoIterator<Item = String>) {
        done(call!(
            self,
            AuthClient.role_add,
            pb::AuthRoleAddRequest { name: name.to_owned() }
        ));
        for prefix in permissions {
            let grant = pb::AuthRoleGrantPermissionRequest {
                name: name.to_owned(),
                perm: Some(Permission {
                    perm_type: 2,
                    key: format!("{prefix}/").into(),
                    range_end: format!("{prefix}0").into(),
                }),
            };
            call!(self, AuthClient.role_grant_permission, grant).unwrap();
        }
    }

    /// With the role of the same name.
    fn add_user(&self, name: &str, has_password: bool) {
        self.add_role(name, [name.to_owned()]);
        let user = pb::AuthUserAddRequest {
            name: name.to_owned(),
            password: if has_password { PASSWORD } else { "" }.to_owned(),
            options: Some(UserAddOptions {
                no_password: !has_password,
            }),
            ..Default::default()
        };
        done(call!(self, AuthClient.user_add, user));
        let grant = pb::AuthUserGrantRoleRequest {
            user: name.to_owned(),
            role: name.to_owned(),
        };
        call!(self, AuthClient.user_grant_role, grant).unwrap();
    }

    /// `root` and `app` come first, because etcd reads all roles at each change of a user.
    pub(super) fn write_users(&self, users: Users, has_auth: bool) {
        for name in ["root", "app"].into_iter().filter(|_| has_auth) {
            self.add_user(name, true);
        }
        match users {
            Users::None => {}
            Users::Accounts(count) => {
                (0..count).for_each(|number| self.add_user(&format!("user-{number}"), number % 2 == 0))
            }
            Users::Roles(count) => (0..count).for_each(|number| self.add_role(&format!("role-{number}"), [])),
            Users::Permissions(count) => self.add_role("wide", (0..count).map(|number| format!("part-{number}"))),
            Users::LongName(bytes) => self.add_role(&"n".repeat(bytes), []),
        }
        if has_auth {
            call!(self, AuthClient.auth_enable, pb::AuthEnableRequest {}).unwrap();
        }
    }

    pub(super) fn alarm(&self, action: AlarmAction, alarm: AlarmType) {
        let request = pb::AlarmRequest {
            action: action.into(),
            member_id: 1,
            alarm: alarm.into(),
        };
        call!(self, MaintenanceClient.alarm, request).unwrap();
    }

    pub(super) fn members(&self) -> Vec<pb::Member> {
        let list = pb::MemberListRequest { linearizable: true };
        call!(self, ClusterClient.member_list, list).unwrap().members
    }

    pub(super) fn remove_member(&self, id: u64) {
        done(call!(self, ClusterClient.member_remove, pb::MemberRemoveRequest { id }));
    }

    pub(super) fn add_member(&self, url: String, is_learner: bool) {
        let peer_ur_ls = vec![url];
        done(call!(
            self,
            ClusterClient.member_add,
            pb::MemberAddRequest { peer_ur_ls, is_learner }
        ));
    }

    pub(super) fn promote_member(&self, id: u64) {
        let promoted = call!(self, ClusterClient.member_promote, pb::MemberPromoteRequest { id });
        assert!(
            promoted.is_ok() || self.members().iter().all(|member| !member.is_learner),
            "{promoted:?}"
        );
    }

    pub(super) fn move_member(&self, id: u64, url: String) {
        let peer_ur_ls = vec![url];
        done(call!(
            self,
            ClusterClient.member_update,
            pb::MemberUpdateRequest { id, peer_ur_ls }
        ));
    }

    fn observe_keys(&self, mut from: Vec<u8>, end: &[u8], limit: i64, lines: &mut Vec<String>) {
        loop {
            let page = self.range(&from, end, limit, 0).unwrap();
            lines.extend(page.kvs.iter().map(|kv| {
                let (key, content) = (&kv.key[kv.key.len().saturating_sub(20)..], digest((&kv.key, &kv.value)));
                let numbers = [kv.create_revision, kv.mod_revision, kv.version, kv.lease];
                format!("key {} {numbers:?} {content}", key.escape_ascii())
            }));
            let Some(last) = page.kvs.last().filter(|_| page.more) else {
                return;
            };
            from = [&last.key[..], b"\0"].concat();
        }
    }

    /// Keys, some of their history, leases, users, roles and members.
    pub(super) fn observe(&self) -> Vec<String> {
        let (revision, mut lines) = (self.revision(), Vec::new());
        self.observe_keys(vec![0], LARGE.as_bytes(), 1_000, &mut lines);
        self.observe_keys(LARGE.into(), b"\0", 1, &mut lines);
        let mut note = |what: &str, value: &dyn Debug| lines.push(format!("{what} {value:?}"));
        note("revision", &revision);
        for back in [1, 7, 8, 30, 120].into_iter().filter(|back| *back < revision) {
            let found = self.range(b"app/", b"app0", 0, revision - back);
            let found = found
                .map(|found| digest(found.kvs))
                .map_err(|status| status.message().to_owned());
            note("history", &(back, found));
        }
        let mut leases = call!(self, LeaseClient.lease_leases, pb::LeaseLeasesRequest {})
            .unwrap()
            .leases;
        leases.sort_by_key(|lease| lease.id);
        note("leases", &leases);
        for id in leases.iter().map(|lease| lease.id).take(DETAILS_MAX) {
            let lease = call!(
                self,
                LeaseClient.lease_time_to_live,
                pb::LeaseTimeToLiveRequest { id, keys: true }
            )
            .unwrap();
            note("lease", &(id, lease.granted_ttl, lease.keys.len()));
        }
        let users = call!(self, AuthClient.user_list, pb::AuthUserListRequest {})
            .unwrap()
            .users;
        let roles = call!(self, AuthClient.role_list, pb::AuthRoleListRequest {})
            .unwrap()
            .roles;
        note("users and roles", &(users.len(), roles.len(), digest((&users, &roles))));
        for name in users.into_iter().take(DETAILS_MAX) {
            note(
                "user",
                &call!(self, AuthClient.user_get, pb::AuthUserGetRequest { name })
                    .unwrap()
                    .roles,
            );
        }
        // etcd 3.5 lists the permissions of `root`, which has all.
        for role in roles.into_iter().filter(|role| role != "root").rev().take(DETAILS_MAX) {
            note(
                "role",
                &digest(
                    call!(self, AuthClient.role_get, pb::AuthRoleGetRequest { role })
                        .unwrap()
                        .perm,
                ),
            );
        }
        let mut members = self.members();
        members.sort_by_key(|member| member.id);
        for member in members {
            // Members are named by their hosts. etcd 3.5 lists a restored one without its name until it has started.
            let has_its_name = member.peer_ur_ls[0].contains(&format!("//{}:", member.name));
            assert!(has_its_name || member.client_ur_ls.is_empty(), "{member:?}");
            note("member", &(member.id, member.peer_ur_ls, member.is_learner));
        }
        lines
    }

    /// Whether it may read the keys of the role `app`, and others.
    pub(super) fn may_read(&self) -> [bool; 2] {
        [&b"app/1"[..], b"other"].map(|key| self.range(key, b"", 1, 0).is_ok())
    }
}
