//! One reconciliation of a `ShardLayout`: read, validate, plan, execute, update the status. It gives the declared
//! keyspace to the meta group, whose scheduler splits, merges and places the shards, and shows their state.

mod act;
mod observe;
mod status;

use std::sync::Arc;
use std::time::Duration;

use althing_crds::{ShardLayout, ValidatedLayout, names};
use althing_plan::Reason;
use althing_plan::grace::ConditionHistory;
use althing_plan::layout::{LayoutAssessment, LayoutObserved, LayoutPlan, Obstacle, Seen, assess, plan};
use althing_plan::{ConditionKind, ConditionState, ConditionStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use kube::core::DeserializeGuard;
use kube::runtime::controller::Action;

pub(crate) use observe::{claims, cluster_seen, layout as shard_map};

use crate::apply::namespace_of;
use crate::backup::initial::restore_layout;
use crate::context::Context;
use crate::error::Error;
use crate::health::RARELY;
use crate::installation::ELSEWHERE;
use crate::memory::Known;
use crate::turn;

/// While shards are split, merged or moved: a split takes less than a second, and the status should show its progress.
const WHILE_WORKING: Duration = Duration::from_secs(1);
/// While only a person can help, or another layout has the keyspace.
const WHILE_BLOCKED: Duration = Duration::from_secs(10);
/// While the layout is as declared. Changes of shards alter no Kubernetes object, and are noticed within this time.
const SETTLED: Duration = Duration::from_secs(10);

/// Reconciles one layout.
pub(crate) async fn reconcile(
    guarded: Arc<DeserializeGuard<ShardLayout>>,
    context: Arc<Context>,
) -> Result<Action, Error> {
    turn::run(&context, &guarded, reconcile_layout(&guarded, &context)).await
}

async fn reconcile_layout(guarded: &DeserializeGuard<ShardLayout>, context: &Context) -> Result<Action, Error> {
    let namespace = namespace_of(guarded);
    let name = guarded.name_any();
    let seen = turn::readable(guarded).inspect_err(|error| {
        context
            .metrics
            .layout(&namespace, "", &name, &unobserved(error).conditions);
    })?;
    let cluster = format!("{namespace}/{}", seen.spec.cluster_ref.name);
    if let Some(known) = context.memory().recall(&cluster)
        && let Some(next) = idle(context, seen, &known).await
    {
        return Ok(Action::requeue(next));
    }
    // Its last status tells which changes of the shards have had their events.
    let Some(raw) = turn::latest(context, guarded).await? else {
        context.metrics.forget_layout(&namespace, &name);
        // Not `await_change`: `health` expects another reconciliation of every object that the watch still has.
        return Ok(Action::requeue(RARELY));
    };
    let (layout, mistake) = match ValidatedLayout::try_from(&raw) {
        Ok(layout) => (layout, None),
        Err(error) => {
            let Some(layout) = raw.observable() else {
                status::write(context, &raw, None, &invalid(&error.to_string())).await?;
                return Err(error.into());
            };
            (layout, Some(error))
        }
    };
    let mut world = match observe::observe(context, &raw, &layout).await {
        Ok(world) => world,
        Err(error) => {
            status::write(context, &raw, Some(&layout), &unobserved(&error)).await?;
            return Err(error);
        }
    };
    if world.anothers {
        context.metrics.forget_layout(&namespace, &name);
        return Ok(Action::requeue(ELSEWHERE));
    }
    // The turn of the cluster reads it. Until then the last status is nearer the truth than that no member answers.
    if world.unread && raw.status.is_some() {
        return Ok(Action::requeue(WHILE_WORKING));
    }
    let planned = plan(&layout, &world.observed);
    if let Some(error) = mistake.filter(|_| !layout.deleting) {
        let assessment = LayoutAssessment {
            table: assess(&layout, &world.observed, &planned, None).table,
            ..invalid(&format!(
                "{error}. Until that is corrected, the keyspace keeps its settings"
            ))
        };
        // Without the layout: its endpoint may not be the keyspace's.
        status::write(context, &raw, None, &assessment).await?;
        return Ok(Action::requeue(WHILE_BLOCKED));
    }
    let planned = restore_layout(context, &raw, world.cluster.as_ref(), &world.observed.layout, planned).await;
    let outcome = act::run(context, &raw, &layout, &world, &planned).await;
    if layout.deleting {
        return ended(outcome, &planned);
    }
    let refused = match outcome {
        Ok(refused) => refused,
        Err(error) => {
            let failed = Obstacle {
                reason: Reason::StepFailed.word(),
                message: error.to_string(),
                stuck: false,
            };
            let assessment = judge(&raw, &layout, &world, &planned, Some(&failed));
            status::write(context, &raw, Some(&layout), &assessment).await?;
            return Err(error);
        }
    };
    if !planned.steps.is_empty() && refused.is_none() {
        // Reads the shard map again, so that the status shows what the request has changed.
        world.observed.layout = observe::layout(&world.admin, world.leader.as_deref()).await;
    }
    let assessment = judge(&raw, &layout, &world, &planned, refused.as_ref());
    status::write(context, &raw, Some(&layout), &assessment).await?;
    Ok(Action::requeue(next_look(&assessment, &world.observed)))
}

/// Checks a layout of an unchanged cluster from memory: asks the members, but not the API server. Returns `None` if
/// there is a step to take or a status to write.
async fn idle(context: &Context, seen: &ShardLayout, known: &Known) -> Option<Duration> {
    let layout = known.valid_layouts.of(seen)?;
    let world = observe::recall(context, seen, known).await.ok()?;
    let planned = plan(&layout, &world.observed);
    let planned = restore_layout(context, seen, world.cluster.as_ref(), &world.observed.layout, planned).await;
    let assessment = judge(seen, &layout, &world, &planned, None);
    let is_idle = planned.steps.is_empty() && !layout.deleting && !world.anothers;
    (is_idle && status::is_told(seen, &layout, &assessment)).then(|| {
        status::export(context, seen, &assessment);
        next_look(&assessment, &world.observed)
    })
}

/// The planner's assessment, with the members' listeners and the grace period.
fn judge(
    raw: &ShardLayout,
    layout: &ValidatedLayout,
    world: &observe::ObservedLayout,
    planned: &LayoutPlan,
    refused: Option<&Obstacle>,
) -> LayoutAssessment {
    let mut assessment = assess(layout, &world.observed, planned, refused);
    // The Service sends clients to every member.
    if let Some(port) = layout.port.filter(|_| assessment.is_ready())
        && let Some((member, _)) = world.ports.iter().find(|(_, ports)| !ports.contains(&port))
    {
        let unserved = Obstacle {
            reason: Reason::PortNotServed.word(),
            message: format!(
                "{member} does not listen on spec.port {port}; if that lasts, a sidecar may have the port: see the member's log"
            ),
            stuck: false,
        };
        assessment = assess(layout, &world.observed, &LayoutPlan::default(), Some(&unserved));
    }
    if assessment.is_ready() && !world.has_endpoint && matches!(world.observed.layout, Seen::Layout(_)) {
        let unserved = Obstacle {
            reason: Reason::NoMemberReady.word(),
            message: format!(
                "no member is ready, so the Service has no endpoint: see RaftCluster {}",
                layout.cluster
            ),
            stuck: false,
        };
        assessment = assess(layout, &world.observed, &LayoutPlan::default(), Some(&unserved));
    }
    let history = ConditionHistory {
        conditions: raw.status.as_ref().map_or(&[], |status| &status.conditions),
        generation: raw.metadata.generation,
        now: &Time(Timestamp::now()),
    };
    history.soften_layout(&mut assessment.conditions);
    assessment
}

/// A layout that is being deleted gets no status: it is gone, or waits until its keyspace is.
fn ended(outcome: Result<Option<Obstacle>, Error>, planned: &LayoutPlan) -> Result<Action, Error> {
    match outcome? {
        Some(refused) => {
            tracing::warn!(
                reason = refused.reason,
                message = refused.message,
                "the keyspace of the deleted layout cannot be deleted yet"
            );
            Ok(Action::requeue(WHILE_BLOCKED))
        }
        // Another finalizer may still hold the layout.
        None if planned.steps.is_empty() && planned.obstacle.is_none() => Ok(Action::requeue(RARELY)),
        None => Ok(Action::requeue(WHILE_WORKING)),
    }
}

fn next_look(assessment: &LayoutAssessment, observed: &LayoutObserved) -> Duration {
    let is = |kind, status| {
        assessment
            .conditions
            .iter()
            .any(|condition| condition.kind == kind && condition.status == status)
    };
    let silent = match observed.layout {
        Seen::Layout(_) | Seen::NotServed => false,
        Seen::NoLeader => true,
    };
    if is(ConditionKind::Degraded, ConditionStatus::True) {
        WHILE_BLOCKED
    } else if silent && !is(ConditionKind::Ready, ConditionStatus::True)
        || is(ConditionKind::Progressing, ConditionStatus::True)
    {
        WHILE_WORKING
    } else {
        SETTLED
    }
}

fn unobserved(error: &Error) -> LayoutAssessment {
    let unknown = |kind| ConditionState {
        kind,
        status: ConditionStatus::Unknown,
        reason: Reason::NotObserved.to_string(),
        message: error.to_string(),
    };
    let kinds = [
        ConditionKind::Ready,
        ConditionKind::Progressing,
        ConditionKind::Degraded,
    ];
    LayoutAssessment {
        conditions: kinds.map(unknown).into(),
        table: None,
    }
}

fn invalid(message: &str) -> LayoutAssessment {
    let state = |kind, status| ConditionState {
        kind,
        status,
        reason: Reason::Invalid.to_string(),
        message: message.to_owned(),
    };
    LayoutAssessment {
        conditions: vec![
            state(ConditionKind::Ready, ConditionStatus::False),
            state(ConditionKind::Progressing, ConditionStatus::False),
            state(ConditionKind::Degraded, ConditionStatus::True),
        ],
        table: None,
    }
}

/// The address of the keyspace for clients; `None` for a keyspace without a port that is not the default one. Clients
/// reach that by a host name, and the operator does not know its DNS records.
fn endpoint(layout: &ValidatedLayout) -> Option<String> {
    let namespace = layout.namespace.as_deref().unwrap_or("default");
    let default = (layout.keyspace == names::DEFAULT_KEYSPACE).then_some(names::CLIENT_PORT);
    let port = layout.port.or(default)?;
    Some(format!("{}.{namespace}.svc:{port}", layout.cluster))
}
