//! Access that a layout takes away goes, even if the rest of the edit is refused, or the layout is deleted before the operator sees it.

use std::time::Instant;

use althing_crds::names::digest;
use althing_crds::{DeletionPolicy, ShardLayout, names};
use althing_plan::Reason;
use althing_plan::layout::ownership::taken;
use althing_plan::layout::{ObservedMap, Obstacle, access};
use kube::ResourceExt;
use serde_json::json;

use super::{LayoutRecord, LayoutTurn, act};
use crate::error::Error;
use crate::finalizer::set_finalizer;

/// What becomes of a deleted layout that has [`names::FINALIZER_ACCESS`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DeletedLayout {
    MayGo,
    /// Its tenant stays, and the last edit of its access is not in force.
    Withdraws,
}

impl DeletedLayout {
    pub(super) fn of(raw: &ShardLayout) -> Option<Self> {
        let has = |finalizer| raw.finalizers().iter().any(|name| name == finalizer);
        let deletes_tenant = raw.spec.deletion_policy == DeletionPolicy::Delete && has(names::FINALIZER_KEYSPACE);
        let in_force = raw.status.as_ref().and_then(|status| status.access_version.as_ref());
        let is_edited = in_force.is_some() && in_force != access_version(raw).as_ref();
        (raw.metadata.deletion_timestamp.is_some() && has(names::FINALIZER_ACCESS)).then_some(
            if is_edited && !deletes_tenant {
                Self::Withdraws
            } else {
                Self::MayGo
            },
        )
    }
}

/// `None` if the layout gives nobody access.
fn access_version(raw: &ShardLayout) -> Option<String> {
    let (spec, recipients) = (&raw.spec, access::recipients(raw));
    let gives_any = !recipients.is_empty() || spec.admit_cluster_clients.is_some();
    let fields = json!([
        recipients,
        spec.deliver_to,
        spec.admit_cluster_clients,
        spec.tls,
        spec.auth
    ]);
    gives_any.then(|| digest(&fields.to_string()))
}

impl LayoutTurn<'_> {
    /// Whether the tenant that serves under the keyspace's name is the one that this layout has had.
    pub(super) fn is_established(&self) -> bool {
        let live = self.observed.tenant.live();
        live.is_some_and(|tenant| self.status.tenant_uid.as_ref() == Some(&tenant.uid))
    }

    /// Keeps the layout in charge of its tenant if it asks for an older layout's port. Returns that refusal.
    pub(super) fn disregard_taken_port(&mut self) -> Option<Obstacle> {
        let refusal = taken(&self.layout.name, &self.observed.claims)?;
        if refusal.reason != Reason::PortTaken || self.layout.deleting || !self.is_established() {
            return None;
        }
        self.observed
            .claims
            .retain(|claim| claim.keyspace == self.layout.keyspace);
        Some(refusal)
    }

    /// Carries out [`access::plan_alone`]. Returns whether the layout is to be reconciled again soon.
    pub(super) async fn put_access_alone(&self, record: &mut LayoutRecord, is_cached: bool) -> Result<bool, Error> {
        let Some(keyspace) = self.own_keyspace().filter(|_| self.is_established()) else {
            return Ok(false);
        };
        let plan = access::plan_alone(&self.observed, keyspace);
        if plan.steps.is_empty() {
            return Ok(false);
        }
        if self.is_outdated(record, is_cached).await? {
            return Ok(true);
        }
        record.stepped_at = Some(Instant::now());
        let refused = act::run(self.context, &self.raw, &self.layout, &self.snapshot, &plan, None).await?;
        Ok(refused.is_none())
    }

    /// Whether the layout is known to have no tenant that stays.
    pub(super) fn has_nothing_to_withdraw(&self) -> bool {
        self.observed.cluster.is_none_or(|cluster| cluster.deleting)
            || (matches!(self.observed.layout, ObservedMap::Layout(_)) && !self.is_established())
    }

    /// Notes that the declared access is in force, and has the layout wait for the next edit of it.
    pub(super) async fn confirm_access(&mut self, record: &mut LayoutRecord) -> Result<(), Error> {
        self.status.access_version = access_version(&self.raw);
        let (finalizer, is_wanted) = (names::FINALIZER_ACCESS, self.status.access_version.is_some());
        if self.raw.finalizers().iter().any(|name| name == finalizer) == is_wanted {
            return Ok(());
        }
        record.version = None;
        match set_finalizer(self.context, &self.raw, finalizer, is_wanted).await {
            // The edit brings another reconciliation.
            Err(Error::Kube { source, .. }) if crate::error::is_conflict(&source) => Ok(()),
            outcome => outcome,
        }
    }
}
