//! What the drain of a node means for the shards of its members, as the members themselves say.

use std::collections::{BTreeMap, BTreeSet};

use althing_admin::client::AdminError;
use althing_admin::disruption::{DisruptionReport, Impact, ShardImpact};
use althing_crds::{RaftCluster, names};
use althing_plan::cluster::advice::{Action, Advice};
use futures::{StreamExt, stream};
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;

use super::drain::{full_name, is_ready};
use super::members::Member;
use crate::kubernetes::Kubernetes;

/// Each takes a `kubectl port-forward`.
const CONCURRENT_MEMBERS_MAX: usize = 8;
/// The most keyspaces that a sentence names.
const NAMES_MAX: usize = 5;

pub(super) struct MemberDisruption {
    /// Or why the member has not said it.
    pub(super) report: Result<DisruptionReport, String>,
    pub(super) claim: ClaimState,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ClaimState {
    Kept,
    /// It asks for the member's last copies to be moved.
    Evacuating,
    Deleted,
}

impl ClaimState {
    fn of(claim: &impl ResourceExt) -> Self {
        let asked = claim.annotations().get(names::ANNOTATION_EVACUATE);
        if claim.meta().deletion_timestamp.is_some() {
            Self::Deleted
        } else if asked.is_some_and(|value| value == "true") {
            Self::Evacuating
        } else {
            Self::Kept
        }
    }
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
        let state = claim.iter().flatten().next().map_or(ClaimState::Kept, ClaimState::of);
        let report = async {
            claim.map_err(|error| format!("cannot read its claim: {error}"))?;
            let member = reach_any(&kubernetes, &cluster.name_any(), pod).await?;
            member
                .admin
                .disruption(&pod.name_any())
                .await
                .map_err(AdminError::cause)
        };
        let report = report.await;
        (full_name(pod), MemberDisruption { report, claim: state })
    });
    asked.buffer_unordered(CONCURRENT_MEMBERS_MAX).collect().await
}

/// The member in this pod, or a ready one in its place: kubectl leads to no pod that is `Pending`, although its member may run.
async fn reach_any(kubernetes: &Kubernetes, cluster: &str, pod: &Pod) -> Result<Member, String> {
    let why = match Member::in_pod(kubernetes, cluster, pod).await {
        Ok(member) => return Ok(member),
        Err(why) => why,
    };
    let pods = kubernetes.members(cluster).await.unwrap_or_default();
    let mut others = pods.iter().filter(|other| other.name_any() != pod.name_any());
    let other = others.find(|other| is_ready(other)).ok_or(why)?;
    Member::in_pod(kubernetes, cluster, other).await
}

/// What is lost with the member's volume, as the rest of a sentence about the member; `None` if nothing is.
fn at_stake(report: &DisruptionReport) -> Option<String> {
    let lost = report.shards.iter().filter(|shard| shard.volume_loss == Impact::Loss);
    let is_only_copy = |shard: &&ShardImpact| shard.stop == Impact::UnreplicatedDowntime;
    let (only, needed): (Vec<&ShardImpact>, Vec<&ShardImpact>) = lost.partition(is_only_copy);
    let (words, shards) = if only.is_empty() {
        ("is needed for the quorum of", needed)
    } else {
        ("has the only copy of", only)
    };
    let names = shards
        .iter()
        .map(|shard| shard.keyspace.as_deref().unwrap_or("the meta group"));
    let names: BTreeSet<&str> = names.collect();
    let shown = Vec::from_iter(names.iter().copied().take(NAMES_MAX)).join(", ");
    match names.len() {
        0 => None,
        count if count <= NAMES_MAX => Some(format!("{words} {shown}")),
        count => Some(format!("{words} {shown} and {} more", count - NAMES_MAX)),
    }
}

fn see_why(cluster: &RaftCluster) -> String {
    let (name, namespace) = (cluster.name_any(), cluster.namespace().unwrap_or_default());
    format!("`althing why {name} -n {namespace}` says what that takes")
}

/// Why the member's eviction might lose data, and what to do; `None` if it would not.
pub(super) fn loss(member: &MemberDisruption, cluster: &RaftCluster) -> Option<(String, String)> {
    let why = match &member.report {
        _ if member.claim != ClaimState::Deleted => return None,
        Ok(report) => at_stake(report)?,
        Err(why) => format!("may have the only copy of a keyspace ({why})"),
    };
    Some((
        format!("its claim is being deleted, and it {why}"),
        format!("wait until other members have its data; {}", see_why(cluster)),
    ))
}

/// What clients notice of a pod's eviction, and how to move a member that cannot run elsewhere.
pub(super) fn notes(
    pod: &Pod,
    is_pinned: bool,
    cluster: Option<&RaftCluster>,
    member: Option<&MemberDisruption>,
) -> Vec<String> {
    if member.is_some_and(|member| member.claim == ClaimState::Deleted) {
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
    } else if let Some(stake) = report.and_then(at_stake) {
        notes.push(format!(
            "{name} {stake}: keep its claim; those clients wait until it runs again"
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
    let is_evacuating = member.is_some_and(|member| member.claim == ClaimState::Evacuating);
    notes.extend(advice.map(|advice| {
        if is_evacuating && matches!(&advice, Advice::Run(command) if command.action == Action::Evacuate) {
            format!("the last copies are to leave {name}; {}", see_why(cluster))
        } else {
            format!("to move {name}, cordon the node; {advice}; then check again")
        }
    }));
    notes
}
