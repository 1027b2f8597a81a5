//! Moves the tenants that a drain or a pin has somewhere else, a few at a time.

use std::collections::BTreeSet;

use althing_crds::{MigrationPhase, PoolMoveStatus};

use super::fleet::PoolStep;
use super::placement::{Pin, Placement};
use super::view::{ClusterHealth, PoolMove, PoolTenant, PoolView, StandbyPhase};

/// So many migrations that need a person do not hold up the others.
const BLOCKED_MAX: usize = 8;

#[derive(Default)]
pub(super) struct MovePlan {
    pub(super) steps: Vec<PoolStep>,
    /// The blocked ones first, then those under way.
    pub(super) moves: Vec<PoolMoveStatus>,
    /// The clusters that get a tenant now.
    pub(super) targets: BTreeSet<String>,
}

/// Whether a migration of the pool has done its work, or is not wanted any more.
fn is_spent(view: PoolView<'_>, placement: &Placement<'_>, one: &PoolMove) -> bool {
    let Some(tenant) = view.tenants.get(&one.layout).filter(|tenant| tenant.has_tenant) else {
        return true;
    };
    let is_unwanted =
        !placement.is_misplaced(&one.layout, &tenant.cluster) || placement.is_misplaced(&one.layout, &one.to);
    match one.phase {
        MigrationPhase::Complete => one.trouble.is_none() && tenant.declared_cluster == one.to,
        MigrationPhase::Switching => false,
        MigrationPhase::Pending
        | MigrationPhase::Copying
        | MigrationPhase::Comparing
        | MigrationPhase::Following
        | MigrationPhase::Failed => is_unwanted && tenant.cluster != one.to,
    }
}

fn hindrance(view: PoolView<'_>, placement: &Placement<'_>, layout: &str, tenant: &PoolTenant) -> Option<String> {
    if let Some(why) = tenant.immovable {
        Some(why.to_owned())
    } else if view.clusters[&tenant.cluster].health == ClusterHealth::Silent {
        Some(format!("RaftCluster {} does not answer", tenant.cluster))
    } else if placement.will_fit(layout, tenant.quota) {
        None
    } else if let Some(Pin::Cluster(pinned)) = placement.pins.get(layout) {
        Some(format!(
            "spec.pins has it in RaftCluster {pinned}, which cannot take it"
        ))
    } else {
        Some("no cluster has room for it; raise spec.maxClusters".to_owned())
    }
}

/// `restoring` has the keyspaces with a restore that has not ended. `placement` gets the moves that are planned.
pub(super) fn plan<'a>(view: PoolView<'a>, placement: &mut Placement<'a>, restoring: &BTreeSet<String>) -> MovePlan {
    let mut plan = MovePlan::default();
    let own = || view.moves.iter().filter(|one| one.is_own);
    let spent = own().filter(|one| !one.is_deleting && is_spent(view, placement, one));
    plan.steps.extend(spent.map(|one| PoolStep::EndMove(one.name.clone())));
    let open = own().filter(|one| one.is_open());
    let blocked = own().filter(|one| one.trouble.is_some() || one.phase == MigrationPhase::Failed);
    let busy = open.filter(|one| one.trouble.is_none()).count() + blocked.count().saturating_sub(BLOCKED_MAX);
    let standbys = view
        .tenants
        .values()
        .filter(|one| view.clusters.contains_key(&one.cluster));
    let is_away = |one: &&PoolTenant| matches!(one.standby, Some(StandbyPhase::Loading | StandbyPhase::Dropping));
    let busy = busy + standbys.filter(is_away).count();
    let mut free = usize::try_from(view.pool.spec.concurrent_moves).map_or(0, |most| most.saturating_sub(busy));
    plan.targets = (view.moves.iter().filter(|one| one.is_open()).map(|one| one.to.clone())).collect();
    let mut leaving = Vec::from_iter(view.tenants);
    leaving.retain(|(layout, tenant)| placement.is_misplaced(layout, &tenant.cluster));
    // One cluster after the other, so that each makes room for a new one.
    leaving.sort_by_key(|(_, tenant)| &tenant.cluster);
    for (layout, tenant) in leaving {
        let mut status = PoolMoveStatus {
            layout: layout.clone(),
            from: tenant.cluster.clone(),
            ..PoolMoveStatus::default()
        };
        if let Some(one) = view
            .open_move(layout)
            .or_else(|| own().find(|one| one.layout == *layout))
        {
            let failed = (one.phase == MigrationPhase::Failed).then(|| "it has failed".to_owned());
            let advice = |why| format!("KeyspaceMigration {}: {why}; delete it to try again", one.name);
            status.blocked = one.trouble.clone().or(failed).map(advice);
            (status.to, status.migration) = (Some(one.to.clone()), Some(one.name.clone()));
        } else if let Some(why) = hindrance(view, placement, layout, tenant) {
            status.blocked = Some(why);
        } else if let Some(to) = placement.choose(layout, tenant.quota, &[ClusterHealth::Settled]) {
            placement.add(to, tenant.quota);
            status.to = Some(to.to_owned());
            let is_quiet =
                tenant.has_tenant && tenant.declared_cluster == tenant.cluster && !restoring.contains(layout);
            if let Some(phase) = tenant.standby {
                // One that is still loading has counted already.
                if phase != StandbyPhase::Following || free > 0 {
                    free -= usize::from(phase == StandbyPhase::Following);
                    plan.steps.push(PoolStep::DropStandby(layout.clone()));
                }
            } else if free > 0 && is_quiet {
                free -= 1;
                plan.targets.insert(to.to_owned());
                plan.steps.push(PoolStep::Move {
                    layout: layout.clone(),
                    to: to.to_owned(),
                });
            }
        }
        plan.moves.push(status);
    }
    plan.moves
        .sort_by_key(|one| (one.blocked.is_none(), one.migration.is_none()));
    plan
}
