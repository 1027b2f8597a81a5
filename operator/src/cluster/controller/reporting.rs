//! The stage that computes the cluster's status, writes it, and exports it as metrics.

use std::collections::{BTreeMap, BTreeSet};

use althing_admin::migration::DeparturePhase;
use althing_admin::tenants::TenantPhase;
use althing_crds::{RaftCluster, RaftClusterStatus, TlsMode, ValidatedCluster, names};
use althing_plan::cluster::grace::ConditionHistory;
use althing_plan::layout::undeclared;
use althing_plan::model::Plan;
use althing_plan::{ConditionKind, ConditionState, ConditionStatus, Reason, assess, explain, spare_now};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::planning::PlannedCluster;
use super::tenants::ClusterTenants;
use crate::certificates;
use crate::cluster::outcome::{Outcome, Refusal, TAKE_NAME};
use crate::cluster::update_status::{StatusReport, update};
use crate::cluster::{served, upkeep};
use crate::context::Context;
use crate::error::Error;
use crate::metrics::KeyspaceAvailability;

/// Writes the status, and exports it as metrics.
pub(super) async fn report(
    context: &Context,
    raw: &RaftCluster,
    status_report: &StatusReport,
) -> Result<Option<RaftClusterStatus>, Error> {
    export(context, raw, status_report);
    update(context, raw, status_report).await
}

pub(super) fn export(context: &Context, raw: &RaftCluster, status_report: &StatusReport) {
    let namespace = raw.namespace().unwrap_or_default();
    let (metrics, name) = (&context.metrics, raw.name_any());
    metrics.cluster(&namespace, &name, &raw.spec);
    metrics.health(&namespace, &name, &status_report.conditions, status_report.spare);
    metrics
        .keyspaces
        .set_available(&namespace, &name, &status_report.availability);
}

pub(super) fn status_report(
    raw: &RaftCluster,
    cluster: &ValidatedCluster,
    planned: &PlannedCluster,
    outcome: &Outcome,
) -> StatusReport {
    let (desired, world, plan) = (&planned.desired, &planned.world, &planned.plan);
    let standing = planned.standing.iter();
    let standing = standing.map(|standing| standing.condition(certificates::now()));
    if let Some(held) = planned.unasked() {
        let mut told = StatusReport::unobserved(&format!("members may serve, but cannot be asked: {}", held.message));
        told.conditions.extend(standing);
        return told;
    }
    let observed = world.observed.with_silent_groups();
    let assessment = assess(desired, &world.observed, plan);
    let is_lost =
        |state: &ConditionState| (state.kind, state.status) == (ConditionKind::QuorumHealthy, ConditionStatus::False);
    let lacks_quorum = assessment.conditions.iter().any(is_lost);
    if let Some(doubt) = world.doubt.as_ref().filter(|_| lacks_quorum) {
        let mut told = StatusReport::unobserved(doubt);
        told.conditions.extend(standing);
        return told;
    }
    let refused: Vec<&Refusal> = outcome.lasting().collect();
    let mut activity = explain(desired, &world.observed, &without_refused(planned, &refused));
    let mut conditions = assessment.conditions.clone();
    let history = ConditionHistory {
        conditions: raw.status.as_ref().map_or(&[], |status| &status.conditions),
        generation: raw.metadata.generation,
        now: &Time(Timestamp::now()),
    };
    history.soften_cluster(&mut conditions, desired, &observed, plan);
    if let Some(first) = refused
        .iter()
        .find(|one| one.reason() == Reason::NameTaken)
        .or(refused.first())
    {
        let message: Vec<String> = refused.iter().map(|refusal| refusal.error.to_string()).collect();
        let message = message.join(". ");
        activity.extend(refused.iter().map(|refusal| format!("Failed: {}.", refusal.error)));
        for condition in &mut conditions {
            let status = match condition.kind {
                ConditionKind::Ready => ConditionStatus::False,
                ConditionKind::Progressing => ConditionStatus::True,
                // Existing damage is the more important reason.
                ConditionKind::Degraded if condition.status != ConditionStatus::True => ConditionStatus::True,
                ConditionKind::Available
                | ConditionKind::Degraded
                | ConditionKind::QuorumHealthy
                | ConditionKind::Spread
                | ConditionKind::EnoughSpace
                | ConditionKind::CertificatesValid => continue,
            };
            condition.status = status;
            condition.reason = first.reason();
            message.clone_into(&mut condition.message);
        }
    }
    conditions.extend(standing);
    StatusReport {
        conditions,
        assessment: Some(assessment),
        activity,
        volume_size: upkeep::volume_size(cluster, &world.claims, &world.observed),
        image: planned.serves().then(|| planned.image.reference.clone()),
        served: planned
            .serves()
            .then(|| served::members(cluster, &planned.workload_hash)),
        valid_spec: serde_json::to_string(&raw.spec).ok(),
        rejected_image: planned.rejected_image.clone(),
        undeclared_keyspaces: match &planned.tenants {
            Some(tenants) => {
                let mut found = undeclared(&world.keyspaces, &tenants.claims);
                for test in world
                    .tenants
                    .iter()
                    .flat_map(|all| &all.tenants)
                    .filter(|one| one.temporary)
                {
                    found.retain(|keyspace| keyspace.name != test.name);
                }
                found
            }
            None => raw
                .status
                .iter()
                .flat_map(|status| status.undeclared_keyspaces.clone())
                .collect(),
        },
        tenants: tenant_count(raw, planned),
        location: planned.location.clone(),
        availability: match &world.available {
            Some(each) => KeyspaceAvailability::Each(for_clients(each, &cluster.name, planned)),
            None if desired.deleting => {
                let layouts = planned.tenants.iter().flat_map(|all| all.layouts.values());
                KeyspaceAvailability::without_cluster(layouts)
            }
            None if lacks_quorum && world.observed.consensus.is_none() && cluster.members.get() > 0 => {
                KeyspaceAvailability::NoQuorum {
                    declared: planned
                        .tenants
                        .iter()
                        .flat_map(ClusterTenants::bound)
                        .cloned()
                        .collect(),
                    serving: world.self_reliant.clone(),
                }
            }
            None => KeyspaceAvailability::Unknown,
        },
        spare: spare_now(&observed.groups),
    }
}

/// The tenants that would end with the cluster. While its members do not say, the number only rises, by the layouts that have had one.
fn tenant_count(raw: &RaftCluster, planned: &PlannedCluster) -> Option<i32> {
    let count = |names: BTreeSet<&String>| {
        let others = names.into_iter().filter(|name| *name != names::DEFAULT_KEYSPACE);
        i32::try_from(others.count()).unwrap_or(i32::MAX)
    };
    let Some(all) = &planned.world.tenants else {
        let last = raw.status.as_ref().and_then(|status| status.tenants);
        return last.max(planned.tenants.as_ref().map(|all| count(all.bound().collect())));
    };
    let has_moved = |name: &str| {
        all.departure(name)
            .is_some_and(|left| left.phase == DeparturePhase::Moved)
    };
    let held = all.tenants.iter();
    let held = held.filter(|one| !one.temporary && one.phase != TenantPhase::Dropping && !has_moved(&one.name));
    Some(count(held.map(|one| &one.name).collect()))
}

/// Whether each keyspace serves, and its Service has an endpoint. One that is being loaded has clients only if a layout declares it,
/// and no etcd serves them meanwhile.
fn for_clients(serves: &BTreeMap<String, bool>, cluster: &str, planned: &PlannedCluster) -> BTreeMap<String, bool> {
    let world = &planned.world;
    let has_endpoint = world.pods.keys().any(|ordinal| world.is_endpoint(*ordinal));
    let cut_off = planned.tenants.as_ref().map(|all| all.without_endpoint(cluster, world));
    let cut_off = cut_off.unwrap_or_default();
    let is_reached = |keyspace: &String| has_endpoint && !cut_off.contains(keyspace);
    let unserved = planned.tenants.iter().flat_map(|all| all.unserved(world));
    let each = serves.iter();
    each.map(|(keyspace, serves)| (keyspace.clone(), *serves && is_reached(keyspace)))
        .chain(unserved.map(|keyspace| (keyspace.clone(), false)))
        .filter(|(keyspace, _)| !planned.standbys.contains(keyspace))
        .collect()
}

/// The plan without steps that were not taken: refused ones, the later steps of their members, and all of them if
/// another application has the cluster's names.
fn without_refused(planned: &PlannedCluster, refused: &[&Refusal]) -> Plan {
    let mut plan = planned.plan.clone();
    let names_taken = refused.iter().any(|refusal| refusal.step == TAKE_NAME);
    let mut given_up: BTreeSet<Option<String>> = BTreeSet::new();
    plan.steps.retain(|next| {
        let member = next.step.member(&planned.desired, &planned.world.observed);
        let mut refusals = refused.iter();
        if refusals.any(|refusal| refusal.step == next.step.word() && refusal.member == member) {
            given_up.insert(member.clone());
        }
        !names_taken && !given_up.contains(&member)
    });
    plan
}

/// Adds what was known last of the cluster's certificates: they go on to end while the cluster cannot be observed.
pub(super) fn with_certificates(
    context: &Context,
    raw: &RaftCluster,
    key: &str,
    mut report: StatusReport,
) -> StatusReport {
    let known = context.standings().get(key).cloned();
    let known = known.map(|standing| standing.condition(certificates::now()));
    let unknown = || ConditionState {
        kind: ConditionKind::CertificatesValid,
        status: ConditionStatus::Unknown,
        reason: Reason::NotObserved,
        message: "the cluster could not be observed since this operator started".to_owned(),
    };
    let has_tls = raw.spec.tls.mode != TlsMode::Disabled;
    report.conditions.extend(known.or_else(|| has_tls.then(unknown)));
    report
}
