//! Reads a tenant and writes to it, wherever it answers.

use std::time::Duration;

use althing_admin::tenants::TenantPhase;
use althing_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::request_op::Request;
use althing_proto::etcdserverpb::{Compare, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest};
use tokio::time::timeout;

use super::lineage::{HEAD, Keys, Place};
use super::sequence::SiteSequence;
use super::site::SiteCluster;
use crate::clock;

const PAUSE: Duration = Duration::from_millis(150);
/// A frozen keyspace keeps a write waiting.
const CALL_LIMIT: Duration = Duration::from_secs(2);

impl SiteSequence {
    /// The keyspace of this name, if it is to serve.
    pub(super) async fn place(&self, cluster: &SiteCluster, name: &str) -> Option<Place> {
        let tenant = cluster.list().await?.named(name)?.clone();
        (tenant.phase == TenantPhase::Live).then(|| Place {
            site: cluster.site,
            cluster: cluster.member.id.clone(),
            keyspace_id: tenant.keyspace_id,
        })
    }

    async fn visit(&self, cluster: &SiteCluster, name: &'static str) -> Option<()> {
        let (place, client) = (self.place(cluster, name).await?, cluster.member.lazy_client(name));
        let found = timeout(CALL_LIMIT, client.keys(0)).await.ok()?.ok()?;
        (self.place(cluster, name).await? == place).then_some(())?;
        let keys = Keys::from_iter(found.keys.iter().map(|(key, row)| (key.clone(), row.value.clone())));
        let parent = self.lineage(name).read(&place, &keys, found.revision, clock::now())?;
        let (state, puts, deleted) = self.lineage(name).propose(parent);
        let put = |(key, value): (String, String)| {
            Request::RequestPut(PutRequest {
                key: key.into(),
                value: value.into(),
                ..PutRequest::default()
            })
        };
        let deletion = Request::RequestDeleteRange(DeleteRangeRequest {
            key: deleted.into(),
            ..DeleteRangeRequest::default()
        });
        let unchanged = Compare {
            key: HEAD.into(),
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            target_union: Some(TargetUnion::ModRevision(
                found.keys.get(HEAD).map_or(0, |row| row.modified),
            )),
            ..Compare::default()
        };
        let requests = puts.map(put).into_iter().chain([deletion]);
        let txn = TxnRequest {
            compare: vec![unchanged],
            success: requests.map(|request| RequestOp { request: Some(request) }).collect(),
            failure: Vec::new(),
        };
        let response = timeout(CALL_LIMIT, KvClient::new(client.0).txn(txn))
            .await
            .ok()?
            .ok()?
            .into_inner();
        // The next keyspace of the name may have taken it, whose first read then shows it.
        let is_same = cluster.list().await?.named(name)?.keyspace_id == place.keyspace_id;
        if response.succeeded && is_same {
            self.lineage(name)
                .acknowledge(&place, state, response.header.unwrap().revision, clock::now());
        }
        Some(())
    }

    /// `default` is that of each site's first cluster.
    pub(super) async fn use_tenant(&self, name: &'static str) {
        loop {
            for cluster in self.clusters_with(name) {
                let _turn = self.clients.read().await;
                self.visit(&cluster, name).await;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}
