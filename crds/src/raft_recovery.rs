//! `RaftRecovery`: one survivor of a lost quorum goes on alone.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A cluster that has lost its quorum for good, and what may be lost with it.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[expect(clippy::duplicated_attributes, reason = "each column names its type")]
#[kube(
    group = "althing.dev",
    version = "v1alpha1",
    kind = "RaftRecovery",
    plural = "raftrecoveries",
    shortname = "rrc",
    category = "althing",
    namespaced,
    status = "RaftRecoveryStatus",
    derive = "PartialEq",
    doc = "Disaster recovery: rebuilds a RaftCluster from one survivor after permanent quorum loss.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.cluster"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Survivor", type_ = "string", json_path = ".status.survivor"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
pub struct RaftRecoverySpec {
    /// The RaftCluster, in the same namespace.
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("spec.cluster cannot change; make another RaftRecovery"))]
    pub cluster: String,
    /// Names of the members that are permanently lost, with their data, such as orders-1.
    #[schemars(length(min = 1, max = 9))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("spec.lost cannot change: consent was given for these members; make another RaftRecovery"))]
    pub lost: Vec<String>,
    /// Set it to `status.consent` to start the recovery. Read `status.mayBeLost` first: acknowledged writes can be
    /// lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub consent: Option<String>,
}

/// How far a recovery is.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoveryPhase {
    /// It is not carried out: the cluster has a quorum, or may have one. It is looked at again.
    #[default]
    Refused,
    /// It waits for `spec.consent`.
    AwaitsConsent,
    /// The survivor is being made the only member.
    Recovering,
    /// The survivor serves, and the cluster grows again. This object does nothing any more.
    Recovered,
    /// The quorum came back after the consent, and no survivor has gone on. This object does nothing any more.
    NotNeeded,
}

/// Status of a `RaftRecovery`. Written by the operator only. While `phase` is `Recovering` it is the operator's memory: the
/// survivor and the ids never change then.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RaftRecoveryStatus {
    /// Progress of the recovery.
    pub phase: RecoveryPhase,
    /// Human-readable reason for the phase.
    pub message: String,
    /// The member that the cluster is rebuilt from: the most up-to-date survivor.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub survivor: Option<String>,
    /// What the cluster may lose, one sentence each.
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub may_be_lost: Vec<String>,
    /// What `spec.consent` must say.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consent: Option<String>,
    /// The recovery request that is sent to the members.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decision: Option<RecoveryDecision>,
}

/// What all survivors are asked to agree to. Ids are sixteen hex digits.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoveryDecision {
    /// The cluster that has lost its quorum.
    pub cluster_id: String,
    /// The cluster that the survivor begins.
    pub next_cluster_id: String,
    /// The survivor.
    pub survivor_id: String,
    /// The lost members.
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub lost_ids: Vec<String>,
}
