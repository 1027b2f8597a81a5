//! Writes sample data to a keyspace, and reads everything back as lines that can be recorded and compared.

use std::net::SocketAddr;

use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::{self as pb, request_op};
use althing_proto::mvccpb::KeyValue;
use sha2::{Digest, Sha256};
use tonic::Request;
use tonic::transport::{Channel, Endpoint};

use crate::cluster::TIMEOUT;

/// Sample keys have these prefixes, which lie on both sides of [`SPLIT_KEY`].
const PREFIXES: [&str; 2] = ["a", "x"];
pub(crate) const SPLIT_KEY: &str = "m";
/// More than the store keeps in one row.
const LARGE_VALUE_BYTES: usize = 20_000;
/// Enough rows in one transaction for the store to pack them.
const TXN_KEYS_PER_PREFIX: usize = 12;
const CONTENDING_CLIENTS: usize = 12;
const LEASE_SECONDS: i64 = 100_000;

pub(crate) struct KeyspaceClient {
    pub(crate) channel: Channel,
    pub(crate) token: Option<String>,
}

fn put_request(key: &str, value: &str) -> pb::PutRequest {
    pb::PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        ..Default::default()
    }
}

fn describe(kv: &KeyValue) -> String {
    let digest = u64::from_be_bytes(Sha256::digest(&kv.value)[..8].try_into().unwrap());
    format!(
        "{}: created {}, modified {}, version {}, lease {}, {} bytes {digest:016x}",
        kv.key.escape_ascii(),
        kv.create_revision,
        kv.mod_revision,
        kv.version,
        kv.lease,
        kv.value.len()
    )
}

impl KeyspaceClient {
    pub(crate) fn new(address: SocketAddr, keyspace: &str) -> Self {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        let endpoint = endpoint.origin(format!("http://{keyspace}").parse().unwrap());
        Self {
            channel: endpoint.timeout(TIMEOUT).connect_lazy(),
            token: None,
        }
    }

    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.parse().unwrap());
        }
        request
    }

    fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone())
    }

    fn lease(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone())
    }

    pub(crate) async fn put(&self, key: &str, value: &str) -> tonic::Result<i64> {
        let response = self.kv().put(self.request(put_request(key, value))).await?;
        Ok(response.into_inner().header.unwrap().revision)
    }

    /// The keys from `start` up to `end`.
    pub(crate) async fn range(&self, start: &str, end: &str) -> tonic::Result<Vec<String>> {
        let range = pb::RangeRequest {
            key: start.to_owned().into(),
            range_end: end.to_owned().into(),
            ..Default::default()
        };
        let response = self.kv().range(self.request(range)).await?;
        Ok(response.get_ref().kvs.iter().map(describe).collect())
    }

    pub(crate) async fn delete(&self, key: &str) -> i64 {
        let delete = pb::DeleteRangeRequest {
            key: key.to_owned().into(),
            ..Default::default()
        };
        let response = self.kv().delete_range(self.request(delete)).await.unwrap();
        response.into_inner().header.unwrap().revision
    }

    pub(crate) async fn compact(&self, revision: i64) {
        let compaction = pb::CompactionRequest {
            revision,
            physical: true,
        };
        self.kv().compact(self.request(compaction)).await.unwrap();
    }

    pub(crate) async fn defragment(&self) {
        let mut maintenance = MaintenanceClient::new(self.channel.clone());
        maintenance
            .defragment(self.request(pb::DefragmentRequest {}))
            .await
            .unwrap();
    }

    /// Creates, changes and deletes keys in both shards, and returns the revisions. Rounds count from 1.
    pub(crate) async fn write_round(&self, round: i64) -> Vec<i64> {
        let value = format!("round {round}");
        let large = value.repeat(LARGE_VALUE_BYTES / value.len());
        let (mut revisions, mut txn) = (Vec::new(), pb::TxnRequest::default());
        for prefix in PREFIXES {
            let once = format!("once/{round}\0é");
            for (name, value) in [
                ("changed", &*value),
                ("deleted", &value),
                ("large", &large),
                (&once, ""),
            ] {
                revisions.push(self.put(&format!("{prefix}/{name}"), value).await.unwrap());
            }
            revisions.push(self.delete(&format!("{prefix}/deleted")).await);
            txn.success.extend((0..TXN_KEYS_PER_PREFIX).map(|number| pb::RequestOp {
                request: Some(request_op::Request::RequestPut(put_request(
                    &format!("{prefix}/txn/{number}"),
                    &value,
                ))),
            }));
        }
        let response = self.kv().txn(self.request(txn)).await.unwrap();
        revisions.push(response.into_inner().header.unwrap().revision);
        revisions
    }

    /// Concurrent transactions on the same keys of both shards, which are committed in batches. Returns their sorted revisions.
    pub(crate) async fn write_contended(&self) -> Vec<i64> {
        let write = async |client: usize| {
            let puts = PREFIXES.map(|prefix| put_request(&format!("{prefix}/contended"), &client.to_string()));
            let success = puts
                .map(|put| pb::RequestOp {
                    request: Some(request_op::Request::RequestPut(put)),
                })
                .into();
            let response = self
                .kv()
                .txn(self.request(pb::TxnRequest {
                    success,
                    ..Default::default()
                }))
                .await;
            response.unwrap().into_inner().header.unwrap().revision
        };
        let mut revisions = futures::future::join_all((0..CONTENDING_CLIENTS).map(&write)).await;
        revisions.sort_unstable();
        assert!(revisions.is_sorted_by(|a, b| a < b), "{revisions:?}");
        revisions
    }

    /// Grants a lease with a key in both shards.
    pub(crate) async fn write_lease(&self, id: i64) {
        let grant = pb::LeaseGrantRequest {
            id,
            ttl: LEASE_SECONDS + id,
        };
        self.lease().lease_grant(self.request(grant)).await.unwrap();
        for prefix in PREFIXES {
            let put = pb::PutRequest {
                lease: id,
                ..put_request(&format!("{prefix}/leased/{id}"), "leased")
            };
            self.kv().put(self.request(put)).await.unwrap();
        }
    }

    pub(crate) async fn assert_revoke_deletes_keys(&self, id: i64) {
        let before = self.keys(0).await.unwrap().len();
        self.lease()
            .lease_revoke(self.request(pb::LeaseRevokeRequest { id }))
            .await
            .unwrap();
        assert_eq!(self.keys(0).await.unwrap().len(), before - PREFIXES.len());
    }

    /// All keys at a revision, where 0 is the newest; `None` if it is compacted.
    pub(crate) async fn keys(&self, revision: i64) -> Option<Vec<String>> {
        let all = pb::RangeRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            revision,
            ..Default::default()
        };
        match self.kv().range(self.request(all)).await {
            Err(status) if status.message().ends_with("has been compacted") => None,
            response => Some(response.unwrap().get_ref().kvs.iter().map(describe).collect()),
        }
    }

    pub(crate) async fn leases(&self) -> Vec<String> {
        let all = self
            .lease()
            .lease_leases(self.request(pb::LeaseLeasesRequest {}))
            .await
            .unwrap();
        let mut lines = Vec::new();
        for pb::LeaseStatus { id } in all.into_inner().leases {
            let request = self.request(pb::LeaseTimeToLiveRequest { id, keys: true });
            let lease = self.lease().lease_time_to_live(request).await.unwrap().into_inner();
            lines.push(format!("lease {id}: {} s", lease.granted_ttl));
            lines.extend(
                lease
                    .keys
                    .iter()
                    .map(|key| format!("lease {id}: {}", key.escape_ascii())),
            );
        }
        lines.sort();
        lines
    }

    /// The newest keys, with leases, users and roles.
    pub(crate) async fn contents(&self) -> Vec<String> {
        [self.keys(0).await.unwrap(), self.leases().await, self.users().await].concat()
    }
}
