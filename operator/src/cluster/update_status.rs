//! Writes the status of a cluster, whatever the outcome of the reconciliation.
//!
//! Three field managers write it. One has the facts that must not be lost (`clusterId`, `bootstrapped`), and writes them
//! only if the resource has not changed since it was read. Another one has `trial`, which is written before a member
//! stops. The third has the rest. So a status from old observations cannot overwrite those facts.

use althing_crds::{KeyspaceSummary, RaftCluster, RaftClusterStatus, RejectedImage, ServedMembers, Trial, names};
use althing_plan::Reason;
use althing_plan::backup::homes;
use althing_plan::{Assessment, ConditionKind, ConditionState, ConditionStatus, status};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::core::{ApiResource, DynamicObject};
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use crate::apply_status::{Unseen, apply_status};
use crate::context::Context;
use crate::error::Error;
use crate::events;
use crate::runtime::installation::is_anothers;

const OBSERVER: &str = "althing-operator-status";
const MEMORY: &str = "althing-operator-memory";
const TRIAL: &str = "althing-operator-trial";

/// Records the cluster's id, and whether the cluster exists. Fails if the resource has changed since it was read.
pub(crate) async fn record_cluster_id(
    context: &Context,
    raw: &RaftCluster,
    id: &str,
    bootstrapped: bool,
) -> Result<(), Error> {
    let fields = json!({"clusterId": id, "bootstrapped": bootstrapped});
    let written = apply_status(context, raw, MEMORY, Unseen::Refuse, &fields).await;
    written
        .map(drop)
        .map_err(Error::kube(format!("record the cluster id of {}", raw.name_any())))
}

/// Records which member tries a new declaration. Without the record, its pod would be started again as a lost one.
pub(crate) async fn record_trial(
    context: &Context,
    raw: &RaftCluster,
    member: String,
    workload_hash: &str,
) -> Result<(), Error> {
    let trial = Trial {
        member,
        generation: raw.metadata.generation.unwrap_or_default(),
        workload_hash: workload_hash.to_owned(),
    };
    let written = apply_status(context, raw, TRIAL, Unseen::Overwrite, &json!({"trial": trial})).await;
    written.map(drop).map_err(Error::kube(format!(
        "record which member of {} tries the new declaration",
        raw.name_any()
    )))
}

/// What a reconciliation reports.
#[derive(Clone, Debug, Default)]
pub(crate) struct StatusReport {
    pub(crate) conditions: Vec<ConditionState>,
    /// Members and leader; `None` if they could not be observed.
    pub(crate) assessment: Option<Assessment>,
    /// One sentence for each step, wait and refusal.
    pub(crate) activity: Vec<String>,
    /// The size that every member's volume has; `None` if no volume was seen: the status keeps the last one.
    pub(crate) volume_size: Option<String>,
    /// The image that members serve with; `None` if none serves as new ones would start: the status keeps the last one.
    pub(crate) image: Option<String>,
    /// What else they serve with; `None` likewise.
    pub(crate) served: Option<ServedMembers>,
    /// The spec that was followed, as JSON; `None` keeps the last one.
    pub(crate) valid_spec: Option<String>,
    /// Counts only with an assessment.
    pub(crate) rejected_image: Option<RejectedImage>,
    pub(crate) undeclared_keyspaces: Vec<KeyspaceSummary>,
    /// `None` keeps the last number, on which the guard against the cluster's deletion rests.
    pub(crate) tenants: Option<i32>,
    /// Counts only with an assessment.
    pub(crate) location: Option<althing_crds::LocationStatus>,
    /// Members that the weakest group can lose; `None` if that is not known.
    pub(crate) spare: Option<i64>,
    pub(crate) availability: crate::metrics::KeyspaceAvailability,
}

impl StatusReport {
    /// The conditions of a cluster of which no valid spec is known.
    pub(crate) fn invalid(message: &str) -> Self {
        Self::every(
            |kind| match kind {
                ConditionKind::Ready => (ConditionStatus::False, Reason::Invalid),
                ConditionKind::Progressing => (ConditionStatus::False, Reason::Invalid),
                ConditionKind::Degraded => (ConditionStatus::True, Reason::Invalid),
                ConditionKind::Available
                | ConditionKind::QuorumHealthy
                | ConditionKind::Spread
                | ConditionKind::EnoughSpace
                | ConditionKind::CertificatesValid => (ConditionStatus::Unknown, Reason::Invalid),
            },
            message,
        )
    }

    /// The conditions of a cluster that could not be observed.
    pub(crate) fn unobserved(message: &str) -> Self {
        Self::every(|_| (ConditionStatus::Unknown, Reason::NotObserved), message)
    }

    fn every(judge: impl Fn(ConditionKind) -> (ConditionStatus, Reason), message: &str) -> Self {
        let conditions = ConditionKind::ALL
            .into_iter()
            // Members without TLS have none, and the callers add that of others.
            .filter(|kind| *kind != ConditionKind::CertificatesValid)
            .map(|kind| {
                let (status, reason) = judge(kind);
                ConditionState {
                    kind,
                    status,
                    reason,
                    message: message.to_owned(),
                }
            })
            .collect();
        Self {
            conditions,
            activity: vec![format!("Blocked: {message}.")],
            ..Self::default()
        }
    }
}

/// Whether the cluster's status is up to date.
pub(crate) fn is_told(raw: &RaftCluster, status_report: &StatusReport) -> bool {
    let old = raw.status.clone().unwrap_or_default();
    old == next(raw, &old, status_report)
}

fn next(raw: &RaftCluster, old: &RaftClusterStatus, status_report: &StatusReport) -> RaftClusterStatus {
    new_status(
        &raw.name_any(),
        raw.metadata.generation,
        old,
        status_report,
        &Time(Timestamp::now()),
    )
}

/// Writes the status if it differs from the present one, and publishes events for transitions. Returns the status if
/// the write did not change the resource: the status was up to date, or the installed definition is older than this
/// operator and drops new fields.
pub(crate) async fn update(
    context: &Context,
    raw: &RaftCluster,
    status_report: &StatusReport,
) -> Result<Option<RaftClusterStatus>, Error> {
    let old = raw.status.clone().unwrap_or_default();
    let new = next(raw, &old, status_report);
    if new == old {
        return Ok(Some(new));
    }
    let mut body = serde_json::to_value(&new).expect("invariant: a status is JSON");
    if let Value::Object(fields) = &mut body {
        // Other field managers write these.
        for field in ["clusterId", "bootstrapped", "trial"] {
            fields.remove(field);
        }
        if new.serving().is_none() {
            fields.remove("readyMembers");
        }
    }
    let written = apply_status(context, raw, OBSERVER, Unseen::Overwrite, &body).await;
    // Refusals have events of their own.
    let is_refusal =
        |condition: &&Condition| Reason::includes(&[Reason::StepFailed, Reason::NameTaken], &condition.reason);
    let told: Vec<Condition> = new.conditions.iter().filter(|one| !is_refusal(one)).cloned().collect();
    events::conditions(context, raw, &old.conditions, &told).await;
    let [before, request] = [&old, &new].map(|status| status.location.as_ref()?.request.as_ref());
    if let Some(request) = request.filter(|_| request != before && written.is_ok()) {
        events::promotion_requested(context, raw, homes::request_note(raw, request)).await;
    }
    match written {
        Ok(written) => Ok((written.resource_version() == raw.resource_version()).then_some(new)),
        Err(error) => Err(Error::kube(format!("update the status of {}", raw.name_any()))(error)),
    }
}

/// Turns the conditions of a cluster that this operator cannot read to Unknown: its last status must not pass for the
/// present one. Its memory stays, for an operator that can read it.
pub(crate) async fn unreadable(context: &Context, namespace: &str, name: &str, error: &Error) -> Result<(), Error> {
    let kind = ApiResource::erase::<RaftCluster>(&());
    let clusters: Api<DynamicObject> = Api::namespaced_with(context.client.clone(), namespace, &kind);
    let found = clusters.get_opt(name).await;
    let found = found.map_err(Error::kube(format!("read RaftCluster {name}")))?;
    let Some(raw) = found.filter(|raw| !is_anothers(context, raw)) else {
        return Ok(());
    };
    let old: Vec<Condition> = serde_json::from_value(raw.data["status"]["conditions"].clone()).unwrap_or_default();
    let told = StatusReport::unobserved(&error.to_string()).conditions;
    context.metrics.health(namespace, name, &told, None);
    let now = Time(Timestamp::now());
    let mut new = status::conditions(&old, &told, raw.metadata.generation, &now);
    // What was known last of the certificates.
    let is_kept = |one: &&Condition| told.iter().all(|state| state.kind.word() != one.type_);
    new.extend(old.iter().filter(is_kept).cloned());
    if new == old {
        return Ok(());
    }
    let seen = RaftClusterStatus {
        members: serde_json::from_value(raw.data["status"]["members"].clone()).unwrap_or_default(),
        ..RaftClusterStatus::default()
    };
    let body = json!({"status": {
        "conditions": new, "members": status::unobserved(&seen).members,
        "leader": null, "readyMembers": null, "activity": null, "undeclaredKeyspaces": null
    }});
    // Not applied: that would remove the fields of the status that this patch leaves out.
    let how = PatchParams {
        field_manager: Some(OBSERVER.to_owned()),
        ..PatchParams::default()
    };
    let written = clusters.patch_status(name, &how, &Patch::Merge(&body)).await;
    written
        .map(drop)
        .map_err(Error::kube(format!("update the status of {name}")))
}

/// Computes the new status. Pure: the time is a parameter.
fn new_status(
    name: &str,
    generation: Option<i64>,
    old: &RaftClusterStatus,
    status_report: &StatusReport,
    now: &Time,
) -> RaftClusterStatus {
    let seen = status_report.assessment.as_ref();
    let seen = seen.map_or_else(
        || status::unobserved(old),
        |seen| RaftClusterStatus {
            rejected_image: status_report.rejected_image.clone(),
            location: status_report.location.clone(),
            ..status::cluster(old, seen)
        },
    );
    RaftClusterStatus {
        observed_generation: generation,
        conditions: status::conditions(&old.conditions, &status_report.conditions, generation, now),
        selector: Some(names::selector_string(name)),
        volume_size: status_report.volume_size.clone().or_else(|| old.volume_size.clone()),
        image: status_report.image.clone().or_else(|| old.image.clone()),
        served: status_report.served.clone().or_else(|| old.served.clone()),
        activity: status_report.activity.clone(),
        last_valid_spec: status_report.valid_spec.clone().or_else(|| old.last_valid_spec.clone()),
        undeclared_keyspaces: status_report.undeclared_keyspaces.clone(),
        tenants: status_report.tenants.or(old.tenants),
        ..seen
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_is_kept_and_an_unseen_cluster_has_neither_leader_nor_count() {
        let old = RaftClusterStatus {
            cluster_id: Some("c1".into()),
            bootstrapped: true,
            leader: Some("orders-1".into()),
            ready_members: 3,
            ..RaftClusterStatus::default()
        };
        let now = Time(Timestamp::from_second(1).expect("a time"));
        let new = new_status("orders", Some(4), &old, &StatusReport::unobserved("x"), &now);
        assert_eq!(
            (new.cluster_id.as_deref(), new.bootstrapped, new.serving(), new.leader),
            (Some("c1"), true, None, None)
        );
        assert_eq!(new.observed_generation, Some(4));
    }
}
