//! A keyspace is never created empty and open while keys are due for it.
//!
//! A layout that was declared before its cluster's restore ended never gets an empty keyspace. If that restore has not filled it, it has
//! a restore of its own from the same backups, which succeeds or says why not.

use althing_admin::transfer::is_loading;
use althing_crds::names::DEFAULT_KEYSPACE;
use althing_crds::{RestoreSource, ShardLayout};

use super::{LayoutObserved, LayoutPlan, LayoutStep, ObservedMap, Obstacle};
use crate::Reason;
use crate::backup::homes::{KeyspaceStart, NameVerdict, handing_over, unrecorded};

/// The orders that bring keys to a layout's keyspace, beside its own `spec.restoreFrom`.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct PendingLoads {
    /// Whether the cluster has `spec.restoreFrom`, or a `RaftRestore` of all keyspaces.
    pub cluster_declares_restore: bool,
    /// The backups of the restore of all keyspaces that the cluster was created with, unless that had ended before the layout was declared.
    pub cluster_restore: Option<RestoreSource>,
    /// Whether a `RaftRestore`, or a migration from an etcd, is to fill it.
    pub awaits_order: bool,
    /// What the cluster's backup location says of its name; `None` without one.
    pub verdict: Option<NameVerdict>,
}

/// The restore that a closed keyspace is to have.
#[derive(Clone, PartialEq, Debug)]
pub struct KeyspaceRestore {
    /// The backups.
    pub source: RestoreSource,
    /// Whether they are the cluster's, because the layout names none.
    pub is_inherited: bool,
    /// The UID of the tenant whose backups are meant, if that is known.
    pub tenant: Option<String>,
}

/// Closes a new keyspace for its load. Returns the restore of one that is closed already.
pub(super) fn await_keys(
    layout: &ShardLayout,
    observed: &LayoutObserved,
    loads: &PendingLoads,
    plan: &mut LayoutPlan,
) -> Option<KeyspaceRestore> {
    let (ObservedMap::Layout(map), None, None) =
        (&observed.layout, &plan.obstacle, &layout.metadata.deletion_timestamp)
    else {
        return None;
    };
    let present = map
        .keyspaces
        .iter()
        .find(|present| present.name == layout.spec.keyspace);
    if present.is_some_and(|present| !present.loading) {
        // It is frozen, and a person must not thaw it.
        if observed
            .tenant
            .named
            .as_ref()
            .is_some_and(|named| named.closure.is_some())
        {
            plan.obstacle = Some(handing_over(&layout.spec.keyspace, "to another site"));
        }
        return None;
    }
    if is_loading(&map.keyspaces, DEFAULT_KEYSPACE)
        && (loads.cluster_declares_restore || loads.cluster_restore.is_some())
    {
        let message = format!(
            "RaftCluster {} is being restored: see its conditions",
            layout.spec.cluster_ref.name
        );
        *plan = LayoutPlan::obstacle(Reason::Restoring, message, false);
        return None;
    }
    let source = layout.spec.restore_from.as_ref().or(loads.cluster_restore.as_ref());
    let is_ordered = source.is_some() || loads.awaits_order;
    // The name of a deleted or moved tenant has rules of its own.
    let is_named = present.is_none() && (observed.tenant.named.is_some() || observed.tenant.departure.is_some());
    let start = match loads.verdict.as_ref().filter(|_| !is_named) {
        Some(verdict) => verdict.keyspace_start(is_ordered, present.is_some()),
        None => KeyspaceStart::AsDeclared,
    };
    for (step, _) in &mut plan.steps {
        if let LayoutStep::Put(request) = step {
            request.loading = present.is_none() && (is_ordered || start != KeyspaceStart::AsDeclared);
            // The report that calls its name free may be outdated.
            request.awaits_home = present.is_none() && !request.loading && loads.verdict.is_some();
        }
    }
    match start {
        KeyspaceStart::AsDeclared => {}
        KeyspaceStart::Closed(obstacle) => {
            plan.obstacle = present.and(Some(obstacle));
            return None;
        }
        KeyspaceStart::Refused(obstacle) => {
            *plan = LayoutPlan::obstacle(obstacle.reason, obstacle.message, obstacle.stuck);
            return None;
        }
    }
    if let Some(named) = (observed.tenant.named.as_ref()).filter(|named| named.awaits_home && source.is_none()) {
        if loads.verdict.is_some() {
            plan.obstacle = Some(unrecorded(&layout.spec.keyspace));
        } else if !is_ordered {
            let why = "its cluster has no location any more that could record its name".to_owned();
            plan.steps.push((LayoutStep::Open(named.keyspace_id), why));
        }
    }
    let (source, is_inherited) = (present.and(source)?.clone(), layout.spec.restore_from.is_none());
    plan.obstacle = Some(Obstacle {
        reason: Reason::Restoring,
        message: "clients are refused until its restore is complete".to_owned(),
        stuck: false,
    });
    // Unless the layout names a backup, it means the tenant that it had.
    let former = layout.status.as_ref().filter(|_| is_inherited);
    Some(KeyspaceRestore {
        source,
        is_inherited,
        tenant: layout.spec.tenant_uid.clone().or_else(|| former?.tenant_uid.clone()),
    })
}
