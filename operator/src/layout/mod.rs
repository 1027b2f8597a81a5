//! One reconciliation of a `ShardLayout`: read, validate, plan, execute, update the status. It gives the declared
//! keyspace to the meta group, whose scheduler splits, merges and places the shards, and shows their state.

mod act;
mod observe;
mod status;

use std::sync::Arc;
use std::time::Duration;

use althing_crds::{ShardLayout, ValidatedLayout, names};
use althing_plan::layout::{LayoutAssessment, LayoutObserved, LayoutPlan, Obstacle, Seen, assess, plan};
use althing_plan::{ConditionKind, ConditionState, ConditionStatus};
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
    let seen = turn::readable(guarded)?;
    let cluster = format!("{namespace}/{}", seen.spec.cluster_ref.name);
    if let Some(known) = context.memory().recall(&cluster)
        && let Some(next) = idle(context, seen, &known).await
    {
        return Ok(Action::requeue(next));
    }
    // Its last status tells which changes of the shards have had their events.
    let Some(raw) = turn::latest(context, guarded).await? else {
        // Not `await_change`: `health` expects another reconciliation of every object that the watch still has.
        return Ok(Action::requeue(RARELY));
    };
    let layout = match ValidatedLayout::try_from(&raw) {
        Ok(layout) => layout,
        Err(error) => {
            status::write(context, &raw, None, &invalid(&error.to_string())).await?;
            return Err(error.into());
        }
    };
    let mut world = observe::observe(context, &raw, &layout).await?;
    if world.anothers {
        return Ok(Action::requeue(ELSEWHERE));
    }
    // The turn of the cluster reads it. Until then the last status is nearer the truth than that no member answers.
    if world.unread && raw.status.is_some() {
        return Ok(Action::requeue(WHILE_WORKING));
    }
    let planned = plan(&layout, &world.observed);
    let planned = restore_layout(context, &raw, world.cluster.as_ref(), &world.observed.layout, planned).await;
    let outcome = act::run(context, &raw, &layout, &world, &planned).await;
    if layout.deleting {
        return ended(outcome, &planned);
    }
    let refused = match outcome {
        Ok(refused) => refused,
        Err(error) => {
            let failed = Obstacle {
                reason: "StepFailed",
                message: error.to_string(),
                stuck: false,
            };
            let assessment = assess(&layout, &world.observed, &planned, Some(&failed));
            status::write(context, &raw, Some(&layout), &assessment).await?;
            return Err(error);
        }
    };
    if !planned.steps.is_empty() && refused.is_none() {
        // Reads the shard map again, so that the status shows what the request has changed.
        world.observed.layout = observe::layout(&world.admin, world.leader.as_deref()).await;
    }
    let assessment = assess(&layout, &world.observed, &planned, refused.as_ref());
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
    let assessment = assess(&layout, &world.observed, &planned, None);
    let is_idle = planned.steps.is_empty() && !layout.deleting && !world.anothers;
    (is_idle && status::is_told(seen, &layout, &assessment)).then(|| next_look(&assessment, &world.observed))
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

fn invalid(message: &str) -> LayoutAssessment {
    let state = |kind, status| ConditionState {
        kind,
        status,
        reason: "Invalid".to_owned(),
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
