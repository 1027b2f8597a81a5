//! The stage that changes the cluster's objects, and takes the plan's steps.

use althing_crds::{RaftCluster, ValidatedCluster};
use althing_plan::{holds_drains, min_available};
use kube::ResourceExt;

use super::planning::PlannedCluster;
use super::retained;
use crate::cluster::execute::Executor;
use crate::cluster::outcome::{Outcome, Refusal, TAKE_NAME};
use crate::cluster::{apply, build, placement, upkeep};
use crate::context::Context;
use crate::events;

pub(super) async fn execute(
    context: &Context,
    raw: &RaftCluster,
    cluster: &ValidatedCluster,
    planned: &PlannedCluster,
    outcome: &mut Outcome,
) {
    let world = &planned.world;
    if !planned.desired.deleting {
        // Also while the cluster is paused: a volume that is declared to be retained must not be deleted with the
        // cluster.
        upkeep::claims(context, cluster, world, outcome).await;
        upkeep::enlarged_volumes(context, raw, cluster, world, outcome).await;
    }
    if planned.acts() {
        if !apply_resources(context, cluster, planned, outcome).await {
            return;
        }
        let version = planned.standing.as_ref().map(|standing| standing.version.as_str());
        let version = version.filter(|version| !version.is_empty());
        upkeep::pods(context, cluster, world, version, outcome).await;
        placement::tell(context, cluster, world, &planned.plan.evacuate).await;
        if let Some(tenants) = &planned.tenants {
            retained::keep(context, cluster, tenants, world, outcome).await;
        }
    } else if !planned.desired.deleting && holds_drains(&planned.desired, &world.observed) {
        // A pause must not let a drain delete data.
        let needed = min_available(&planned.desired, &world.observed, &planned.plan);
        let budget = needed.map(|pods| build::disruption_budget(cluster, pods));
        apply::disruption_budget(context, cluster, budget.as_ref(), outcome).await;
    }
    // Also while the cluster is paused: a pod that was started again must get its clients back.
    if let Some(tenants) = planned.tenants.as_ref().filter(|_| !planned.desired.deleting) {
        upkeep::member_sets(
            context,
            cluster,
            world,
            tenants.label_changes(&cluster.name, world, &planned.withdrawal),
            outcome,
        )
        .await;
    }
    // The planner decides which steps remain for a cluster that is paused or being deleted.
    let executor = Executor {
        context,
        raw,
        cluster,
        image: &planned.image,
        workload_hash: &planned.workload_hash,
        served: planned.served.as_ref(),
        world,
    };
    executor.run(&planned.desired, &planned.plan, outcome).await;
}

/// Applies the objects that are neither pods nor volumes. Returns false if another application has the cluster's names.
async fn apply_resources(
    context: &Context,
    cluster: &ValidatedCluster,
    planned: &PlannedCluster,
    outcome: &mut Outcome,
) -> bool {
    let world = &planned.world;
    let exists = world.observed.bootstrapped;
    if !exists && !world.taken.is_empty() {
        for (ordinal, taken) in &world.taken {
            let refused = taken.owner.check(taken.object.clone(), &cluster.name);
            outcome.enter(TAKE_NAME, Some(ordinal.member(&cluster.name)), refused);
        }
        return false;
    }
    // Without the layouts, the ports of the services are not known, so the objects stay as they are.
    match &planned.tenants {
        Some(tenants) => {
            apply::resources(
                context,
                cluster,
                &planned.resources(context, cluster, tenants),
                exists,
                outcome,
            )
            .await
        }
        None => true,
    }
}

/// Counts refused steps, and publishes an Event for each new one.
pub(super) async fn tell_refusals(context: &Context, raw: &RaftCluster, key: &str, outcome: &Outcome) {
    let id = |refusal: &Refusal| format!("{} {}", refusal.step, refusal.member.as_deref().unwrap_or_default());
    let news = context.told().news(key, outcome.lasting().map(id).collect());
    for refusal in outcome.lasting() {
        let namespace = raw.namespace().unwrap_or_default();
        context.metrics.refused(&namespace, &raw.name_any(), &refusal.step);
        if news.contains(&id(refusal)) {
            events::refused(context, raw, refusal).await;
        }
    }
}
