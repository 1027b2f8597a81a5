//! Executes a layout's steps.

use althing_admin::ProblemReason;
use althing_crds::{ShardLayout, ValidatedLayout, names};
use althing_plan::Reason;
use althing_plan::layout::{LayoutPlan, LayoutStep, Obstacle};
use kube::api::{Patch, PatchParams};
use kube::{Api, Resource, ResourceExt};
use serde_json::json;

use super::snapshot::ClusterSnapshot;
use crate::admin::AdminError;
use crate::apply::namespace_of;
use crate::context::Context;
use crate::error::{Error, is_not_found};
use crate::events;

/// The field manager of the finalizer. It differs from the status' manager, because server-side apply removes what a
/// manager no longer sends.
const MANAGER: &str = "althing-operator-finalizer";

/// Executes the steps in order. Returns an obstacle, not an error, if a member refuses a request for a reason that only
/// a person or time can remove.
pub(super) async fn run(
    context: &Context,
    raw: &ShardLayout,
    layout: &ValidatedLayout,
    world: &ClusterSnapshot,
    plan: &LayoutPlan,
) -> Result<Option<Obstacle>, Error> {
    for (step, reason) in &plan.steps {
        match step {
            LayoutStep::AddFinalizer => finalizer(context, raw, true).await?,
            LayoutStep::RemoveFinalizer => finalizer(context, raw, false).await?,
            LayoutStep::Put(request) => {
                let answer = world
                    .admin
                    .put_keyspace(leader(world)?, &layout.keyspace, request)
                    .await;
                if let Some(refused) = answered(layout, answer)? {
                    return Ok(Some(refused));
                }
            }
            LayoutStep::Drop => {
                let answer = world.admin.drop_keyspace(leader(world)?, &layout.keyspace).await;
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
        LayoutStep::Put(_) | LayoutStep::Drop => true,
        LayoutStep::AddFinalizer | LayoutStep::RemoveFinalizer => false,
    }
}

fn leader(world: &ClusterSnapshot) -> Result<&str, Error> {
    world
        .listeners
        .leader
        .as_deref()
        .ok_or_else(|| Error::Stale("there is no leader to ask".into()))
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
        AdminError::Silent { .. } | AdminError::Strange { .. } => None,
    };
    match refused {
        Some((reason, stuck, message)) => Ok(Some(Obstacle {
            reason: reason.word(),
            message: message.clone(),
            stuck,
        })),
        None => Err(Error::Node {
            doing: format!("change keyspace {} of {}", layout.keyspace, layout.cluster),
            source,
        }),
    }
}

/// Adds or removes the operator's finalizer; others stay.
async fn finalizer(context: &Context, raw: &ShardLayout, wanted: bool) -> Result<(), Error> {
    let name = raw.name_any();
    let namespace = namespace_of(raw);
    let layouts: Api<ShardLayout> = Api::namespaced(context.client.clone(), &namespace);
    let mut body = json!({
        "apiVersion": ShardLayout::api_version(&()),
        "kind": ShardLayout::kind(&()),
        "metadata": {"name": name},
    });
    if wanted {
        body["metadata"]["finalizers"] = json!([names::FINALIZER_KEYSPACE]);
    }
    let how = PatchParams::apply(MANAGER).force();
    match layouts.patch(&name, &how, &Patch::Apply(&body)).await {
        Ok(_) => Ok(()),
        Err(error) if is_not_found(&error) => Ok(()),
        Err(error) => Err(Error::kube(format!("change the finalizer of ShardLayout {name}"))(
            error,
        )),
    }
}
