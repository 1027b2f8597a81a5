//! The end of a claim's tenant. Its layout stays for the grace period, without a recipient, so that the tenant is still saved and can
//! be moved, and nobody but the platform reaches it.

use althing_crds::{ClaimRef, DeletionPolicy, ShardLayout, ShardLayoutSpec};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use super::view::{PoolTenant, StandbyPhase};

/// A change of a layout. It holds only for the version that was read.
#[derive(Clone, PartialEq, Debug)]
pub enum LayoutChange {
    /// Create it, or replace its spec.
    Put(Box<ShardLayoutSpec>),
    /// Delete it.
    Delete,
}

/// What the API server has said of a layout's claim just now.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClaimSighting {
    /// Whether a claim of its name and pool is there, and is not being deleted.
    pub exists: bool,
    /// `None` if no namespace has the name.
    pub namespace_uid: Option<String>,
}

/// When the tenant of a released layout is deleted.
pub(super) fn expiry(claim: &ClaimRef) -> Option<Timestamp> {
    let second = claim
        .released_at
        .as_ref()?
        .0
        .as_second()
        .checked_add(claim.grace_seconds)?;
    Timestamp::from_second(second).ok()
}

pub(super) fn has_expired(claim: &ClaimRef, now: Timestamp) -> bool {
    expiry(claim).is_some_and(|expiry| expiry <= now)
}

/// The next change of a layout that has moved, or whose claim is gone.
#[must_use]
pub fn tend(layout: &ShardLayout, seen: &ClaimSighting, now: Timestamp) -> Option<LayoutChange> {
    let mut spec = layout.spec.clone();
    layout.cluster_name().clone_into(&mut spec.cluster_ref.name);
    if let Some(claim) = &mut spec.claim_ref {
        let is_same = seen.namespace_uid.as_ref() == Some(&claim.namespace_uid);
        // Objects that were restored into another Kubernetes have another namespace too, and their claim may be yet to come.
        if claim.released_at.is_none() && !seen.exists && (is_same || seen.namespace_uid.is_none()) {
            claim.released_at = Some(Time(now));
        }
        if claim.released_at.is_some() && !(seen.exists && is_same) {
            spec.deliver_to.clear();
            if has_expired(claim, now) {
                (spec.deletion_policy, spec.deletion_grace_seconds) = (DeletionPolicy::Delete, Some(0));
                if spec == layout.spec && PoolTenant::new(layout).is_deletable {
                    return layout
                        .metadata
                        .deletion_timestamp
                        .is_none()
                        .then_some(LayoutChange::Delete);
                }
            }
        }
    }
    (spec != layout.spec).then(|| LayoutChange::Put(Box::new(spec)))
}

/// The next change of a standby that is to leave its cluster. No migration moves one: it is loaded anew.
#[must_use]
pub fn drop_standby(layout: &ShardLayout) -> Option<LayoutChange> {
    let tenant = PoolTenant::new(layout);
    match tenant
        .standby
        .filter(|_| layout.metadata.deletion_timestamp.is_none())?
    {
        StandbyPhase::Failing => None,
        StandbyPhase::Dropping => tenant.is_deletable.then_some(LayoutChange::Delete),
        StandbyPhase::Loading | StandbyPhase::Following => Some(LayoutChange::Put(Box::new(ShardLayoutSpec {
            deletion_policy: DeletionPolicy::Delete,
            ..layout.spec.clone()
        }))),
    }
}
