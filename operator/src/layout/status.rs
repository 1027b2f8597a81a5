//! Writes the status of a layout, whatever the outcome of the reconciliation.

use althing_crds::{ShardLayout, ShardLayoutStatus, ValidatedLayout};
use althing_plan::layout::{LayoutAssessment, changes};
use althing_plan::status;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::{Resource, ResourceExt};

use crate::apply::namespace_of;
use crate::apply_status::Unseen;
use crate::context::Context;
use crate::error::Error;
use crate::{events, turn};

/// Whether the layout's status is up to date.
pub(super) fn is_told(raw: &ShardLayout, layout: &ValidatedLayout, assessment: &LayoutAssessment) -> bool {
    let old = raw.status.clone().unwrap_or_default();
    old == next(raw, Some(layout), &old, assessment)
}

/// Writes the status if it differs from the present one, and publishes events for the changes.
pub(super) async fn write(
    context: &Context,
    raw: &ShardLayout,
    layout: Option<&ValidatedLayout>,
    assessment: &LayoutAssessment,
) -> Result<(), Error> {
    let old = raw.status.clone().unwrap_or_default();
    export(context, raw, assessment);
    let new = next(raw, layout, &old, assessment);
    if turn::write_status(context, raw, Unseen::Overwrite, &old, &new, |status| &status.conditions).await? {
        for told in changes(&raw.spec.keyspace, &old, &new) {
            events::layout(context, raw, told.reason, &told.subject, told.note).await;
        }
    }
    Ok(())
}

/// Exports the conditions as metrics.
pub(super) fn export(context: &Context, raw: &ShardLayout, assessment: &LayoutAssessment) {
    let (namespace, cluster) = (namespace_of(raw), &raw.spec.cluster_ref.name);
    context
        .metrics
        .layout(&namespace, cluster, &raw.name_any(), &assessment.conditions);
}

fn next(
    raw: &ShardLayout,
    layout: Option<&ValidatedLayout>,
    old: &ShardLayoutStatus,
    assessment: &LayoutAssessment,
) -> ShardLayoutStatus {
    let endpoint = layout.and_then(super::endpoint);
    let now = Time(Timestamp::now());
    status::layout(old, assessment, endpoint, raw.meta().generation, &now)
}
