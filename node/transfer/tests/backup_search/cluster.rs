//! A cluster of one real member, and its clients.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::Path;

use althing_admin::load::BOOTSTRAP_LOADING_PATH;
use althing_admin::migration::DepartureAction;
use althing_admin::tenants::{DELETION_PATH, TenantInfo, TenantList, TenantPhase};
use althing_admin::{DEFAULT_KEYSPACE, KeyspaceRequest, paths};
use althing_backup::target::admin::AdminTarget;
use althing_backup::target::members::Members;
use althing_launcher::{Addresses, ClusterAdmin, MemberSpec, Process, SMALL_SEGMENT_BYTES, bound};
use althing_proto::connect::{configure, endpoint};
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest,
    RangeRequest,
};
use althing_transfer::{Credentials, Endpoints};
use serde_json::{Value, json};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::eventually;
use crate::model::{Row, State, Write, ttl_of};

/// A lease with at most this TTL had ended before a backup saw it.
const ENDING_TTL_MAX: i64 = 5;

pub(crate) struct Cluster {
    pub(crate) id: String,
    addresses: Addresses,
    members: Members,
    channels: RefCell<BTreeMap<String, Channel>>,
    _process: Process,
}

impl Cluster {
    pub(crate) async fn start(folder: &Path, number: usize) -> Self {
        let cluster = Self::unformed(folder, number);
        cluster.bootstrap(false).await;
        cluster.serving(DEFAULT_KEYSPACE).await;
        cluster
    }

    pub(crate) fn unformed(folder: &Path, number: usize) -> Self {
        let (id, addresses) = (
            format!("{:016x}", 0xa0 + number),
            Addresses::reserve(Ipv4Addr::LOCALHOST).unwrap(),
        );
        let spec = MemberSpec {
            name: "single",
            data_dir: &folder.join(&id),
            addresses,
        };
        let mut command = bound();
        let program = std::env::var_os("ALTHING_NODE_BINARY").expect("ALTHING_NODE_BINARY names the member's program");
        command.env_remove("LD_PRELOAD").arg(program).args(spec.arguments());
        command.arg(format!("--wal-segment-bytes={SMALL_SEGMENT_BYTES}"));
        command.args(["--volume-reserve-bytes=16777216", "--raft-threads=1"]);
        let process = Process::start(&mut command, &folder.join(format!("{id}.log"))).unwrap();
        let urls = vec![format!("http://{}", addresses.admin)];
        Self {
            id,
            addresses,
            members: Members::new(urls, &Credentials::default().tls().unwrap()).unwrap(),
            channels: RefCell::default(),
            _process: process,
        }
    }

    /// Beside the sequence's other tasks.
    async fn call(&self, method: &'static str, path: String, body: Value) {
        let admin = self.addresses.admin;
        let call = move || ClusterAdmin::new([admin]).call_leader(method, &path, &body).unwrap();
        tokio::task::spawn_blocking(call).await.unwrap();
    }

    pub(crate) async fn bootstrap(&self, is_closed: bool) {
        let path = if is_closed {
            BOOTSTRAP_LOADING_PATH
        } else {
            paths::BOOTSTRAP
        };
        self.call("POST", path.to_owned(), json!({"clusterId": self.id})).await;
    }

    pub(crate) async fn declare(&self, name: &str, request: &KeyspaceRequest) {
        self.call("PUT", format!("/v1/keyspaces/{name}"), json!(request)).await;
    }

    pub(crate) fn endpoints(&self, keyspace: Option<&str>) -> Endpoints {
        let Addresses { client, admin, .. } = self.addresses;
        let (clients, admins) = (vec![client.to_string()], vec![format!("http://{admin}")]);
        Endpoints::new(clients, admins, keyspace.map(str::to_owned), &Credentials::default()).unwrap()
    }

    pub(crate) fn target(&self, keyspace: &str) -> AdminTarget {
        AdminTarget {
            members: self.members.clone(),
            keyspace: keyspace.to_owned(),
        }
    }

    pub(crate) async fn tenants(&self) -> TenantList {
        self.target(DEFAULT_KEYSPACE).tenants().await.unwrap()
    }

    pub(crate) async fn serving(&self, name: &str) -> TenantInfo {
        let live = async || {
            let listed = self.target(name).tenants().await.ok()?.named(name)?.clone();
            Some(listed).filter(|tenant| tenant.phase == TenantPhase::Live)
        };
        eventually(&format!("{name} serves"), live).await
    }

    pub(crate) async fn create(&self, name: &str) -> TenantInfo {
        self.call("PUT", format!("/v1/keyspaces/{name}"), json!({"shards": 1}))
            .await;
        self.serving(name).await
    }

    pub(crate) async fn purge(&self, uid: &str) {
        self.call("PUT", DELETION_PATH.replace("{uid}", uid), json!({"graceSeconds": 0}))
            .await;
    }

    /// Frees the name of a tenant that is purged, or has moved away.
    pub(crate) async fn free(&self, name: &str) {
        let gone = async || Some(self.tenants().await).filter(|list| list.named(name).is_none());
        if let Some(left) = eventually(&format!("{name} is dropped"), gone).await.departure(name) {
            let forget = DepartureAction::Forget(left.operation);
            self.target(name).depart(forget).await.unwrap();
        }
    }

    pub(crate) fn lazy_client(&self, keyspace: &str) -> Client {
        let server = endpoint(&self.addresses.client.to_string()).unwrap();
        let (uri, host) = (
            server.uri().clone(),
            Some(keyspace).filter(|name| *name != DEFAULT_KEYSPACE),
        );
        let mut channels = self.channels.borrow_mut();
        let channel = channels.entry(keyspace.to_owned());
        Client(
            channel
                .or_insert_with(|| configure(server, &uri, host).connect_lazy())
                .clone(),
        )
    }

    /// Once the keyspace responds, on a new connection.
    pub(crate) async fn client(&self, keyspace: &str) -> Client {
        self.channels.borrow_mut().remove(keyspace);
        let client = self.lazy_client(keyspace);
        eventually(&format!("{keyspace} responds"), async || client.keys(0).await.ok()).await;
        client
    }
}

pub(crate) struct Client(pub(crate) Channel);

impl Client {
    pub(crate) async fn write(&self, write: &Write) -> Result<(), Status> {
        let (mut kv, mut leases) = (KvClient::new(self.0.clone()), LeaseClient::new(self.0.clone()));
        match write.clone() {
            Write::Put { key, value, lease } => {
                let put = PutRequest {
                    key: key.into(),
                    value: value.into(),
                    lease,
                    ..PutRequest::default()
                };
                kv.put(put).await.map(drop)
            }
            Write::Delete(key) => {
                let deletion = DeleteRangeRequest {
                    key: key.into(),
                    ..DeleteRangeRequest::default()
                };
                kv.delete_range(deletion).await.map(drop)
            }
            Write::Grant(id) => leases
                .lease_grant(LeaseGrantRequest { id, ttl: ttl_of(id) })
                .await
                .map(drop),
            Write::Revoke(id) => leases.lease_revoke(LeaseRevokeRequest { id }).await.map(drop),
        }
    }

    /// Without leases. Revision 0 is the newest.
    pub(crate) async fn keys(&self, revision: i64) -> Result<State, Status> {
        let all = RangeRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            revision,
            ..RangeRequest::default()
        };
        let found = KvClient::new(self.0.clone()).range(all).await?.into_inner();
        let text = |bytes: &[u8]| str::from_utf8(bytes).unwrap().to_owned();
        let rows = found.kvs.iter().map(|found| {
            let row = Row {
                value: text(&found.value),
                created: found.create_revision,
                modified: found.mod_revision,
                version: found.version,
                lease: found.lease,
            };
            (text(&found.key), row)
        });
        Ok(State {
            revision: found.header.unwrap().revision,
            keys: rows.collect(),
            leases: BTreeSet::new(),
        })
    }

    /// What a restore has loaded, although a lease may have ended since.
    pub(crate) async fn restored(&self) -> State {
        let mut state = self.present().await;
        match self.keys(state.revision - 1).await {
            Ok(before) => (state.keys, state.revision) = (before.keys, state.revision - 1),
            Err(compacted) => assert_eq!(compacted.code(), Code::OutOfRange, "{compacted}"),
        }
        state
    }

    /// Fails if a lease has another TTL than was granted.
    pub(crate) async fn present(&self) -> State {
        let mut state = self.keys(0).await.unwrap();
        let mut client = LeaseClient::new(self.0.clone());
        let listed = client.lease_leases(LeaseLeasesRequest {}).await.unwrap();
        for id in listed.into_inner().leases.iter().map(|lease| lease.id) {
            let found = client.lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false });
            let granted = found.await.unwrap().into_inner().granted_ttl;
            if granted > ENDING_TTL_MAX {
                assert_eq!(granted, ttl_of(id), "the TTL of lease {id}");
                state.leases.insert(id);
            }
        }
        state
    }
}
