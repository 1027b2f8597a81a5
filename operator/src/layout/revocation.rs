//! Carries the removal of a client CA, or of the cluster's clients, to members that are cut off from the meta group. They forget it at a restart, so the status
//! keeps it, and each reconciliation tells those that still lag. The tenant's shard commits it too, because that serves without the
//! meta group.

use althing_admin::ClusterClients;
use althing_crds::Revocation;
use althing_plan::Reason;
use althing_plan::layout::Obstacle;
use althing_plan::model::Ordinal;
use futures::future::join_all;

use super::LayoutTurn;
use super::cache::LayoutRecord;
use crate::certificates::authority_digests;
use crate::cluster::observe::{meta_index, recorded_id};
use crate::error::Error;

impl LayoutTurn<'_> {
    /// Notes a revocation if the shard map lacks a CA of the status, or no longer admits the cluster's clients.
    pub(super) async fn notice_revocation(&mut self) -> Result<(), Error> {
        let (Some(keyspace), Some(leader)) = (self.own_keyspace(), &self.snapshot.listeners.leader) else {
            return Ok(());
        };
        let present = authority_digests(keyspace.client_authorities.as_deref().unwrap_or_default());
        let access = keyspace
            .effective_access()
            .filter(|_| self.snapshot.tenants.is_closed_by_default());
        let admits = access.map(|access| access.cluster_clients != ClusterClients::Refused);
        let has_closed = (self.status.admits_cluster_clients, admits) == (Some(true), Some(false));
        if has_closed || self.status.client_cas.iter().any(|before| !present.contains(before)) {
            // Read after the map, so its index includes that.
            let status = self
                .snapshot
                .admin
                .at(leader)
                .status()
                .await
                .map_err(|source| Error::Node {
                    doing: format!("revoke a CA of keyspace {}", self.layout.keyspace),
                    source,
                })?;
            let revocation = Revocation {
                cluster_id: self.snapshot.tenants.cluster.clone(),
                map_version: self.snapshot.tenants.version.cast_signed(),
                meta_index: meta_index(&status).cast_signed(),
                ..Revocation::default()
            };
            self.status.revocation = Some(revocation);
        }
        (self.status.client_cas, self.status.admits_cluster_clients) = (present, admits);
        Ok(())
    }

    /// Returns an obstacle while a running holder has neither applied the last revocation nor acknowledged it, or while the
    /// shard could serve without it.
    pub(super) async fn spread_revocation(&mut self, record: &mut LayoutRecord) -> Option<Obstacle> {
        let (holders, snapshot, layout) = (self.holders(), &self.snapshot, &self.layout);
        let cluster = recorded_id(snapshot.cluster.as_ref()?)?;
        self.status
            .revocation
            .take_if(|revocation| revocation.cluster_id != cluster);
        let revocation = self.status.revocation.as_mut()?;
        let (version, index) = (
            revocation.map_version.unsigned_abs(),
            revocation.meta_index.unsigned_abs(),
        );
        let running = &snapshot.listeners.running;
        let mut requests = Vec::new();
        for (ordinal, (url, applied)) in running {
            // One that is silent would cost each layout a timeout.
            if applied.is_some_and(|applied| applied < index) {
                requests.push(async move {
                    snapshot
                        .admin
                        .at(url)
                        .revoke(&layout.keyspace, version)
                        .await
                        .ok()
                        .map(|()| *ordinal)
                });
            }
        }
        let told: Vec<Ordinal> = join_all(requests).await.into_iter().flatten().collect();
        let lags = |holder: &Ordinal| match running.get(holder).and_then(|(_, applied)| *applied) {
            Some(applied) => applied < index,
            None => !revocation.applied,
        };
        let holders = holders?;
        let lagging: Vec<Ordinal> = holders.ordinals().filter(lags).collect();
        let this = Some((cluster.to_owned(), version));
        let mut is_committed = revocation.applied || record.committed_revocation == this;
        if let Some(leader) = snapshot.listeners.leader.as_ref().filter(|_| !is_committed)
            && snapshot
                .admin
                .at(leader)
                .revoke(&layout.keyspace, version)
                .await
                .is_ok()
        {
            (is_committed, record.committed_revocation) = (true, this);
        }
        revocation.applied = is_committed && lagging.is_empty();
        let is_majority_told =
            holders.ordinals().filter(|holder| told.contains(holder)).count() > holders.ordinals().count() / 2;
        let unsure = match lagging
            .iter()
            .find(|holder| running.contains_key(holder) && !told.contains(holder))
        {
            Some(holder) => holder.member(&layout.cluster),
            None if is_committed || is_majority_told => return None,
            None => "the keyspace's shard".to_owned(),
        };
        Some(Obstacle {
            reason: Reason::RevocationPending,
            message: format!(
                "{unsure} has not confirmed the revocation, and may still accept the former certificates: see RaftCluster {}",
                layout.cluster
            ),
            stuck: false,
        })
    }
}
