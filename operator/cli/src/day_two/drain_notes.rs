//! What the drain of a node means for the shards of its members, as the members themselves say.

use std::collections::{BTreeMap, BTreeSet};

use althing_admin::disruption::{DisruptionReport, Impact};
use althing_crds::{RaftCluster, names};
use althing_plan::advice::Advice;
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;

use super::drain::full_name;
use super::members::Member;
use crate::kubernetes::Kubernetes;

/// Each takes a `kubectl port-forward`.
const CONCURRENT_MEMBERS_MAX: usize = 8;
/// The most keyspaces that a sentence names.
const NAMES_MAX: usize = 5;

pub(super) struct MemberDisruption {
    /// Or why the member has not said it.
    pub(super) report: Result<DisruptionReport, String>,
    pub(super) is_claim_deleted: bool,
}

/// By the pods' `namespace/name`.
pub(super) type DisruptionReports = BTreeMap<String, MemberDisruption>;

pub(super) async fn ask<'a>(
    kubernetes: &Kubernetes,
    members: impl Iterator<Item = (&'a Pod, &'a RaftCluster)>,
) -> DisruptionReports {
    let asked = stream::iter(members).map(|(pod, cluster)| async move {
        let kubernetes = kubernetes.within(pod.namespace().unwrap_or_default());
        let claims = kubernetes.api::<PersistentVolumeClaim>();
        let claim = claims.get_metadata_opt(&names::volume_of(&pod.name_any())).await;
        let is_claim_deleted = matches!(&claim, Ok(Some(claim)) if claim.metadata.deletion_timestamp.is_some());
        let report = async {
            claim.map_err(|error| format!("cannot read its claim: {error}"))?;
            Member::in_pod(&kubernetes, &cluster.name_any(), pod)
                .await?
                .disruption()
                .await
        };
        let report = report.await;
        (
            full_name(pod),
            MemberDisruption {
                report,
                is_claim_deleted,
            },
        )
    });
    asked.buffer_unordered(CONCURRENT_MEMBERS_MAX).collect().await
}

/// Names the keyspaces whose shards are lost with the member's volume; `None` if there is none.
fn at_stake(report: &DisruptionReport) -> Option<String> {
    let lost = report.shards.iter().filter(|shard| shard.volume_loss == Impact::Loss);
    let names: BTreeSet<&str> = lost
        .map(|shard| shard.keyspace.as_deref().unwrap_or("the meta group"))
        .collect();
    let shown = Vec::from_iter(names.iter().copied().take(NAMES_MAX)).join(", ");
    match names.len() {
        0 => None,
        count if count <= NAMES_MAX => Some(shown),
        count => Some(format!("{shown} and {} more", count - NAMES_MAX)),
    }
}

/// Why the member's eviction might lose data, and what to do; `None` if it would not.
pub(super) fn loss(member: &MemberDisruption) -> Option<(String, String)> {
    let (why, next) = match &member.report {
        _ if !member.is_claim_deleted => return None,
        Ok(report) => (
            format!("has the last copy of {}", at_stake(report)?),
            "wait until the operator has moved it",
        ),
        Err(why) => (
            format!("may have a last copy ({why})"),
            "wait until the member has been replaced",
        ),
    };
    Some((
        format!("its claim is being deleted, and its volume {why}"),
        next.to_owned(),
    ))
}

/// What clients notice of a pod's eviction, and how to move a member that cannot run elsewhere.
pub(super) fn notes(
    pod: &Pod,
    is_pinned: bool,
    cluster: Option<&RaftCluster>,
    member: Option<&MemberDisruption>,
) -> Vec<String> {
    if member.is_some_and(|member| member.is_claim_deleted) {
        return Vec::new();
    }
    let (name, mut notes) = (full_name(pod), Vec::new());
    let report = member.and_then(|member| member.report.as_ref().ok());
    if is_pinned {
        notes.push(format!(
            "{name} would stay Pending until the node is uncordoned: no other node reaches its volume"
        ));
    }
    let Some(cluster) = cluster else { return notes };
    let members = usize::try_from(cluster.spec.members).unwrap_or_default();
    if members == 1 {
        notes.push(format!(
            "{name} is the only member of {}: its clients wait until it runs again",
            cluster.name_any()
        ));
    } else if let Some(keyspaces) = report.and_then(at_stake) {
        notes.push(format!(
            "{name} has the only copy of {keyspaces}: keep its claim; those clients wait until it runs again"
        ));
    } else if let Some(Err(why)) = member.map(|member| &member.report) {
        notes.push(format!(
            "{name} may have the only copy of a keyspace: keep its claim; it cannot be asked: {why}"
        ));
    }
    let namespace = pod.namespace().unwrap_or_default();
    let advice = report
        .filter(|_| is_pinned)
        .and_then(|report| Advice::to_move(report, &namespace, members));
    notes.extend(advice.map(|advice| format!("to move {name}, cordon the node; {advice}; then check again")));
    notes
}
