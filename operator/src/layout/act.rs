//! Executes a layout's steps.

use althing_admin::ProblemReason;
use althing_admin::client::AdminError;
use althing_admin::migration::DepartureAction;
use althing_crds::{ShardLayout, ValidatedLayout, names};
use althing_plan::Reason;
use althing_plan::layout::tenant::{TenantAction, TenantStep};
use althing_plan::layout::{LayoutPlan, LayoutStep, Obstacle};

use super::snapshot::ClusterSnapshot;
use crate::context::Context;
use crate::error::Error;
use crate::events;
use crate::finalizer::set_finalizer;

/// Executes the steps in order. Returns an obstacle, not an error, if a member refuses a request for a reason that only
/// a person or time can remove.
pub(super) async fn run(
    context: &Context,
    raw: &ShardLayout,
    layout: &ValidatedLayout,
    world: &ClusterSnapshot,
    plan: &LayoutPlan,
    tenant_step: Option<&TenantStep>,
) -> Result<Option<Obstacle>, Error> {
    if let Some(step) = tenant_step {
        let leader = world.admin.at(world.leader()?);
        let answer = match &step.action {
            TenantAction::Delete(grace) => leader.delete_tenant(&step.uid, *grace).await,
            TenantAction::Undelete => leader.undelete_tenant(&step.uid).await,
            TenantAction::Forget { keyspace, operation } => leader
                .depart(keyspace, &DepartureAction::Forget(*operation))
                .await
                .map(drop),
        };
        if let (TenantAction::Delete(_), Err(AdminError::Refused { problem, .. })) = (&step.action, &answer)
            && problem.reason == ProblemReason::Unavailable
        {
            return Ok(Some(Obstacle {
                reason: Reason::Dropping,
                message: format!(
                    "{}; this layout stays until the shards of tenant {} have closed, or it is purged: see RaftCluster {}",
                    problem.message, step.uid, layout.cluster
                ),
                stuck: false,
            }));
        }
        if let Some(refused) = answered(layout, answer)? {
            return Ok(Some(refused));
        }
        let what = step.describe(&layout.keyspace);
        tracing::info!(
            layout = layout.name,
            step = step.word(),
            what,
            "the step for the layout succeeded"
        );
        events::layout(
            context,
            raw,
            step.word(),
            &format!("keyspace {}", layout.keyspace),
            what,
        )
        .await;
    }
    for (step, reason) in &plan.steps {
        match step {
            LayoutStep::AddFinalizer => set_finalizer(context, raw, names::FINALIZER_KEYSPACE, true).await?,
            LayoutStep::RemoveFinalizer => set_finalizer(context, raw, names::FINALIZER_KEYSPACE, false).await?,
            LayoutStep::Put(request) => {
                let answer = world
                    .admin
                    .at(world.leader()?)
                    .put_keyspace(&layout.keyspace, request)
                    .await
                    .map(drop);
                if let Some(refused) = answered(layout, answer)? {
                    return Ok(Some(refused));
                }
            }
            LayoutStep::Open(keyspace_id) => {
                let leader = world.admin.at(world.leader()?);
                let answer = leader.open_keyspace(&layout.keyspace, *keyspace_id).await;
                if let Some(refused) = answered(layout, answer)? {
                    return Ok(Some(refused));
                }
            }
            LayoutStep::Drop => {
                let answer = world.admin.at(world.leader()?).drop_keyspace(&layout.keyspace).await;
                if let Some(refused) = answered(layout, answer)? {
                    return Ok(Some(refused));
                }
            }
        }
        tracing::info!(
            layout = layout.name,
            step = step.word(),
            reason,
            "the step for the layout succeeded"
        );
        let subject = format!("keyspace {}", layout.keyspace);
        events::layout(context, raw, step.word(), &subject, format!("{subject}: {reason}")).await;
    }
    Ok(None)
}

pub(super) fn changes_map(step: &LayoutStep) -> bool {
    match step {
        LayoutStep::Put(_) | LayoutStep::Drop | LayoutStep::Open(_) => true,
        LayoutStep::AddFinalizer | LayoutStep::RemoveFinalizer => false,
    }
}

/// Sorts a member's answer: success, an obstacle to report, or an error that the next reconciliation may resolve.
fn answered(layout: &ValidatedLayout, answer: Result<(), AdminError>) -> Result<Option<Obstacle>, Error> {
    let source = match answer {
        Ok(()) => return Ok(None),
        Err(source) => source,
    };
    let refused = match &source {
        AdminError::Refused { problem, .. } => match problem.reason {
            ProblemReason::Invalid | ProblemReason::Forbidden => Some((Reason::Refused, true, &problem.message)),
            ProblemReason::Conflict => Some((Reason::Conflict, false, &problem.message)),
            // `NotFound`: the keyspace is gone already, as the next reconciliation will see.
            ProblemReason::NotFound
            | ProblemReason::NotLeader
            | ProblemReason::LearnerBehind
            | ProblemReason::Unavailable
            | ProblemReason::OtherCluster => None,
        },
        AdminError::Silent { .. } | AdminError::Status { .. } => None,
    };
    match refused {
        Some((reason, stuck, message)) => Ok(Some(Obstacle {
            reason,
            message: message.clone(),
            stuck,
        })),
        None => Err(Error::Node {
            doing: format!("change keyspace {} of {}", layout.keyspace, layout.cluster),
            source,
        }),
    }
}
