//! `RaftRecovery`: the survivors of a lost quorum go on.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::BackupCluster;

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
    doc = "Disaster recovery: rebuilds a RaftCluster, or some of its shards, from a survivor after permanent quorum loss.",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec['cluster','clusterRef.name']"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Survivor", type_ = "string", json_path = ".status.survivor"),
    printcolumn(name = "Message", type_ = "string", json_path = ".status.message"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.cluster) != has(self.clusterRef)").message("spec takes exactly one of `clusterRef: {name: ...}` and `cluster`"),
    validation = Rule::new("has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef) || self.clusterRef == oldSelf.clusterRef)")
        .message("spec.clusterRef cannot change; make another RaftRecovery")
)]
pub struct RaftRecoverySpec {
    /// The cluster, in the same namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_ref: Option<BackupCluster>,
    /// The same as clusterRef.name.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("spec.cluster cannot change; make another RaftRecovery"))]
    pub cluster: String,
    /// Names of the members that are permanently lost, with their data, such as orders-1.
    #[schemars(length(min = 1, max = 1000))]
    #[x_kube(validation = Rule::new("self == oldSelf").message("spec.lost cannot change: consent was given for these members; make another RaftRecovery"))]
    pub lost: Vec<String>,
    /// Set it to `status.consent` to start the recovery. Read `status.mayBeLost` first: acknowledged writes can be
    /// lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 1024))]
    pub consent: Option<String>,
}

impl RaftRecoverySpec {
    /// The name of the cluster, from either field.
    #[must_use]
    pub fn cluster_name(&self) -> &str {
        self.cluster_ref.as_ref().map_or(&self.cluster, |cluster| &cluster.name)
    }
}

/// How far a recovery is.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum RecoveryPhase {
    /// It is not carried out: the cluster has a quorum, or may have one. It fails unless that changes within seconds.
    #[default]
    Refused,
    /// It waits for `spec.consent`.
    AwaitsConsent,
    /// The survivors carry it out.
    Recovering,
    /// The survivor serves, and the cluster grows again. This object does nothing any more.
    Recovered,
    /// The quorum came back after the consent, and no survivor has gone on. This object does nothing any more.
    NotNeeded,
    /// It was refused, or its cluster was deleted. This object does nothing any more.
    Failed,
}

impl RecoveryPhase {
    /// Whether the object does nothing any more.
    #[must_use]
    pub fn is_final(self) -> bool {
        matches!(self, Self::Recovered | Self::NotNeeded | Self::Failed)
    }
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
    /// The member that the cluster is rebuilt from: the most up-to-date survivor. Absent if all survivors go on.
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
    /// The same for single shards that have lost their majority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shard_decision: Option<ShardRecoveryDecision>,
    /// The UID of the RaftCluster that this is bound to. It never acts on a later cluster of the same name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_uid: Option<String>,
    /// Since when it is refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_at: Option<Time>,
}

/// What all survivors are asked to agree to. Ids are sixteen hex digits.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RecoveryDecision {
    /// The cluster that has lost its quorum.
    pub cluster_id: String,
    /// The cluster that the survivor begins.
    pub next_cluster_id: String,
    /// The survivor; empty if all survivors go on.
    pub survivor_id: String,
    /// The lost members.
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub lost_ids: Vec<String>,
}

/// Which replicas the shards go on from. Ids of members and the cluster are sixteen hex digits.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ShardRecoveryDecision {
    /// The cluster.
    pub cluster_id: String,
    /// The lost members.
    pub lost_ids: Vec<String>,
    /// The survivor of each shard, by the shard's number.
    pub survivor_ids: BTreeMap<String, String>,
}
