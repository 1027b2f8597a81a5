//! One reconciliation of a `RaftCluster`: read, validate, plan, execute, update the status. It never waits; the next
//! reconciliation looks again. An unchanged cluster is checked without the API server, by the same stages `planning` and
//! `reporting`; only a reconciliation that has read its objects goes through `execution`.

mod execution;
mod planning;
mod ports;
mod reporting;
mod retained;
mod stops;
mod tenants;

use std::sync::Arc;
use std::time::Duration;

use althing_crds::{RaftCluster, ValidatedCluster};
use althing_plan::model::{Held, Plan, Workload};
use althing_plan::{ConditionKind, ConditionState, ConditionStatus, Reason};
use kube::ResourceExt;
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;

use self::execution::{execute, tell_refusals};
use self::planning::PlannedCluster;
use self::reporting::{export, report, status_report, with_certificates};
use crate::assigned_ports::PortHistory;
use crate::backup::{agent, initial};
use crate::certificates;
use crate::cluster::apply::namespace_of;
use crate::cluster::memory::{ClusterInputs, LastLook, Seen};
use crate::cluster::observe::{ask, read};
use crate::cluster::outcome::Outcome;
use crate::cluster::update_status::{StatusReport, is_told, unreadable};
use crate::cluster::{apply, placement, upkeep};
use crate::context::Context;
use crate::error::{Error, ErrorAction};
use crate::runtime::health::RARELY;
use crate::runtime::installation::ELSEWHERE;
use crate::runtime::{installation, turn};

/// After steps. Short, so that scaling takes seconds.
const AFTER_STEPS: Duration = Duration::from_millis(300);
/// While the plan waits for something.
const WHILE_WAITING: Duration = Duration::from_secs(1);
/// While only a person can help, or the plan waits for something that may take hours.
const WHILE_BLOCKED: Duration = Duration::from_secs(5);
/// Reasons of waits that may take hours: a full node, an image that cannot be pulled, a member that keeps the last
/// rollout from ending, a volume that grows, or one that is deleted and cannot be replaced. The watches report changes of
/// pods and claims earlier, and progress has other waits beside these.
const LASTING: [Reason; 8] = [
    Reason::Restoring,
    Reason::NodeLost,
    Reason::MemberPending,
    Reason::MemberFailing,
    Reason::VersionPending,
    Reason::VolumeGrowing,
    Reason::VolumeTerminating,
    Reason::VolumesDeleted,
];
/// While the cluster is as declared. Failures that change no Kubernetes object are noticed within this time.
const SETTLED: Duration = Duration::from_secs(10);

/// Reconciles one cluster.
pub(crate) async fn reconcile(
    guarded: Arc<DeserializeGuard<RaftCluster>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    turn::run(&context, &guarded, reconcile_cluster(&guarded, &context)).await
}

/// Decides when to reconcile again after an error.
pub(crate) fn error_policy(
    guarded: Arc<DeserializeGuard<RaftCluster>>,
    error: &Error,
    context: Arc<Context>,
) -> Action {
    let name = guarded.name_any();
    match error.action() {
        ErrorAction::Edit => {
            tracing::warn!(cluster = name, %error, "the cluster needs an edit");
            Action::requeue(RARELY)
        }
        ErrorAction::LookAgain => {
            tracing::info!(cluster = name, %error, "the cause passes by itself; reconciling again");
            Action::requeue(WHILE_WAITING)
        }
        ErrorAction::Retry => {
            let wait = context.failed(&turn::key(&guarded));
            tracing::error!(cluster = name, %error, seconds = wait.as_secs(), "cannot reconcile the cluster; trying again");
            Action::requeue(wait)
        }
    }
}

async fn reconcile_cluster(guarded: &DeserializeGuard<RaftCluster>, context: &Context) -> Result<Action, Error> {
    let name = guarded.name_any();
    let namespace = namespace_of(guarded);
    let seen = match turn::readable(guarded) {
        Ok(seen) => seen,
        Err(error) => {
            unreadable(context, &namespace, &name, &error).await?;
            return Err(error);
        }
    };
    let key = format!("{namespace}/{name}");
    let must_read_certificates = || {
        let standings = context.standings();
        let standing = standings.get(&key);
        standing.is_some_and(|standing| standing.must_be_read(certificates::now()))
    };
    if !must_read_certificates()
        && let Some(known) = context.memory().look(&key)
        && known.cluster.resource_version() == seen.resource_version()
        && let Some(next) = check_cached(context, &key, &known).await
    {
        return Ok(Action::requeue(next));
    }
    let mark = context.memory().mark(&key);
    // The watch's copy may be old, and the status has facts that must not be lost: the cluster id, and that the cluster
    // exists.
    let Some(raw) = turn::latest(context, guarded).await? else {
        context.forget_cluster(&namespace, &name);
        // Not `await_change`: `health` expects another reconciliation of every object that the watch still has.
        return Ok(Action::requeue(RARELY));
    };
    let Some(raw) = installation::hold(context, raw).await? else {
        context.metrics.forget(&namespace, &name);
        return Ok(Action::requeue(ELSEWHERE));
    };
    let (raw, cluster, invalid) = match ValidatedCluster::try_from(&raw) {
        Ok(cluster) => (raw, cluster, None),
        Err(error) => {
            let Some((raw, cluster)) = raw.last_valid() else {
                let told = with_certificates(context, &raw, &key, StatusReport::invalid(&error.to_string()));
                report(context, &raw, &told).await?;
                return Err(error.into());
            };
            let held = Held {
                reason: Reason::Invalid,
                message: format!("{error}. Until that is corrected, the last valid spec applies"),
                passes: false,
            };
            (raw, cluster, Some(held))
        }
    };
    let cluster = context.settings.restricted(cluster);
    let objects = match read(&context.client, &raw).await {
        Ok(objects) => objects,
        Err(error) => {
            let told = with_certificates(context, &raw, &key, StatusReport::unobserved(&error.to_string()));
            report(context, &raw, &told).await?;
            return Err(error);
        }
    };
    let (cluster, held_tls) = certificates::as_members_run(cluster, &objects.pods);
    let held: Vec<Held> = invalid.into_iter().chain(held_tls).collect();
    let mut outcome = Outcome::default();
    let layouts = context.layouts.of(&namespace, &name).unwrap_or_default();
    let exists = raw.status.as_ref().is_some_and(|status| status.bootstrapped);
    // Before the members are asked: the operator needs a certificate for that, and new pods mount theirs.
    if let Err(error) = certificates::keep(context, &cluster, &objects, &layouts, exists, &mut outcome).await {
        let told = with_certificates(context, &raw, &key, StatusReport::unobserved(&error.to_string()));
        report(context, &raw, &told).await?;
        return Err(error);
    }
    // First, so that a keyspace which the agent has loaded is not seen as closed.
    let location = agent::keep(context, &raw).await;
    let answers = ask(&context.admin(&key), &raw, &objects.pods).await;
    let observed = (answers, location);
    let mut planned = PlannedCluster::new(context, &raw, &cluster, objects.clone(), held.clone(), observed).await;
    planned.try_pods(context, &cluster).await;
    planned.await_services(context, &cluster);
    if planned.tenants.is_none() {
        let unlisted = Error::Stale("the ShardLayouts and their Services are not listed yet".to_owned());
        outcome.enter("ReadLayouts", None, Err(unlisted));
    }
    planned.give_orders().await;
    execute(context, &raw, &cluster, &planned, &mut outcome).await;
    tell_refusals(context, &raw, &key, &outcome).await;
    let status_report = status_report(&raw, &cluster, &planned, &outcome);
    let unchanged = report(context, &raw, &status_report).await?;
    // After the status, whose write expects the version that was read.
    if let Some(tenants) = planned.tenants.as_ref().filter(|_| planned.acts()) {
        upkeep::port_history(context, &raw, &cluster, &tenants.assigned_ports(), &mut outcome).await;
    }
    let is_settled = outcome.is_idle() && !must_read_certificates();
    let next = next_turn(&cluster, &planned);
    if let Some(status) = unchanged {
        let known = ClusterInputs {
            cluster: RaftCluster {
                status: Some(status),
                ..raw
            },
            valid: cluster,
            held,
            objects,
            last_look: LastLook::default(),
        };
        context.memory().keep(&key, mark, known, is_settled);
    }
    // After any successful step, looks again soon, and retries refused steps then too. Otherwise the error decides,
    // with a backoff.
    match outcome.done {
        0 => outcome.into_error().map_or_else(|| Ok(Action::requeue(next)), Err),
        _ => Ok(Action::requeue(AFTER_STEPS)),
    }
}

/// Checks an unchanged cluster from memory: asks its members, but not the API server. Plans only if they answer otherwise than
/// before. Returns `None` if there is a step to take or a status to write.
async fn check_cached(context: &Context, key: &str, known: &ClusterInputs) -> Option<Duration> {
    let (raw, cluster) = (&known.cluster, &known.valid);
    let answers = ask(&context.admin(key), raw, &known.objects.pods).await;
    let certificates = context
        .standings()
        .get(key)
        .map(|standing| standing.condition(certificates::now()));
    let is_standby = context.agents.is_standby(raw, althing_crds::names::DEFAULT_KEYSPACE);
    if initial::is_due(raw, answers.loading) && !is_standby || initial::is_due(raw, None) {
        return None;
    }
    let seen = Seen {
        answers,
        certificates,
        location: agent::keep(context, raw).await,
    };
    if let Some(next) = known.last_look.next(&seen) {
        return Some(next);
    }
    let (objects, held) = (known.objects.clone(), known.held.clone());
    let observed = (seen.answers.clone(), seen.location.clone());
    let mut planned = PlannedCluster::new(context, raw, cluster, objects, held, observed).await;
    planned.await_services(context, cluster);
    // Why a member that ran is silent, only the API server can tell: its pod may be gone, or its node lost. One that does
    // not start may stay so for days, and the watches report when it does.
    let mut slots = planned.world.observed.slots.values();
    let as_remembered = slots.all(|slot| match &slot.workload {
        Workload::Absent | Workload::Pending { .. } | Workload::Failed { .. } => true,
        Workload::Running | Workload::Ended { .. } | Workload::Terminating => {
            slot.report.is_some() || planned.unasked().is_some()
        }
    });
    let tenants = planned.tenants.as_ref()?;
    let is_current = (!planned.acts()
        || apply::is_applied(context, cluster, &planned.resources(context, cluster, tenants))
            && PortHistory::of(raw).with(&tenants.assigned_ports()) == PortHistory::of(raw)
            && retained::chores(&cluster.name, tenants, &planned.world).is_empty())
        && tenants
            .label_changes(&cluster.name, &planned.world, &planned.withdrawal)
            .is_empty();
    let told = status_report(raw, cluster, &planned, &Outcome::default());
    if !planned.plan.steps.is_empty() || !as_remembered || !is_current || !is_told(raw, &told) {
        return None;
    }
    planned.give_orders().await;
    export(context, raw, &told);
    let has_news = planned.acts() && placement::tell(context, cluster, &planned.world, &planned.plan.evacuate).await;
    let next = next_turn(cluster, &planned);
    // The plan for a silent member depends on its node too, and on the time.
    let mut slots = planned.world.observed.slots.values();
    let all_answer = slots.all(|slot| slot.report.is_some() || slot.workload == Workload::Absent);
    // So does a grace period.
    let is_in_grace =
        |state: &ConditionState| (state.kind, state.status) == (ConditionKind::Degraded, ConditionStatus::Unknown);
    // No watch of this controller reports the end of a migration.
    let is_quiet = !has_news && tenants.importing.is_empty() && !awaits_services(cluster, &planned);
    if all_answer && is_quiet && !told.conditions.iter().any(is_in_grace) {
        known.last_look.set(seen, next);
    }
    Some(next)
}

/// No watch starts a reconciliation when a tenant's Service or its endpoints change, or an order must be renewed.
fn awaits_services(cluster: &ValidatedCluster, planned: &PlannedCluster) -> bool {
    let tenants = planned.tenants.as_ref();
    !planned.withdrawal.unlisted.is_empty()
        || tenants.is_some_and(|tenants| tenants.awaits_members(&cluster.name, &planned.world))
}

fn next_turn(cluster: &ValidatedCluster, planned: &PlannedCluster) -> Duration {
    next_look(&planned.plan).min(if awaits_services(cluster, planned) {
        WHILE_WAITING
    } else {
        SETTLED
    })
}

fn next_look(plan: &Plan) -> Duration {
    let waits = || plan.waits.iter().filter(|wait| wait.reason != Reason::Paused);
    if !plan.steps.is_empty() {
        AFTER_STEPS
    } else if waits().any(|wait| !LASTING.contains(&wait.reason)) {
        WHILE_WAITING
    } else if waits().next().is_some() || !plan.blocked.is_empty() {
        WHILE_BLOCKED
    } else {
        SETTLED
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_plan::model::Wait;

    #[test]
    fn what_may_take_hours_is_looked_at_seldom() {
        let wait = |reason| Wait {
            subject: String::new(),
            reason,
            message: String::new(),
        };
        for (reasons, expected) in [
            (&[Reason::Paused][..], SETTLED),
            (&[Reason::NodeLost], WHILE_BLOCKED),
            (&[Reason::NodeLost, Reason::LearnerBehind], WHILE_WAITING),
            // No node has room for the member that is to stand in.
            (
                &[Reason::VolumeTerminating, Reason::MemberPending, Reason::VolumesDeleted],
                WHILE_BLOCKED,
            ),
            (&[], SETTLED),
        ] {
            let plan = Plan {
                waits: reasons.iter().copied().map(wait).collect(),
                ..Plan::default()
            };
            assert_eq!(next_look(&plan), expected, "{reasons:?}");
        }
    }
}
