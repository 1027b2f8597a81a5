//! `KeyspaceMigration`: moves a tenant in from etcd, or to another cluster.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::JobPodTemplate;

/// Copies a tenant while it serves, follows and compares it, and switches.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "althing.dev",
    version = "v1alpha1",
    kind = "KeyspaceMigration",
    plural = "keyspacemigrations",
    shortname = "ksm",
    category = "althing",
    namespaced,
    status = "KeyspaceMigrationStatus",
    selectable = ".spec.layout",
    derive = "PartialEq",
    doc = "Moves the tenant of a ShardLayout in from etcd, or to another RaftCluster, while it serves.",
    printcolumn(name = "Layout", type_ = "string", json_path = ".spec.layout"),
    printcolumn(name = "Target", type_ = "string", json_path = ".status.targetCluster"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Copied", type_ = "integer", json_path = ".status.copiedKeys"),
    printcolumn(name = "Lag", type_ = "integer", json_path = ".status.lagRevisions"),
    printcolumn(
        name = "Message", type_ = "string", priority = 1,
        json_path = ".status.conditions[?(@.type=='Ready')].message"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("size(self.metadata.name) <= 55").message("metadata.name must be at most 55 characters: a Job is named after it"),
    cel
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.toCluster) != has(self.fromEtcd)")
        .message("spec takes exactly one of toCluster and fromEtcd"),
    validation = Rule::new("self.layout == oldSelf.layout && has(self.toCluster) == has(oldSelf.toCluster) && (!has(self.toCluster) || self.toCluster == oldSelf.toCluster)")
        .message("spec.layout and spec.toCluster cannot change; delete this KeyspaceMigration, and make another")
)]
pub struct KeyspaceMigrationSpec {
    /// The tenant's ShardLayout, in the same namespace.
    #[schemars(length(max = 40), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub layout: String,
    /// The RaftCluster to which the tenant moves. The layout needs spec.service, and both clusters the TLS mode Auto or the same CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 40), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub to_cluster: Option<String>,
    /// The etcd whose keys and leases fill the layout's keyspace, which must never have had a key. A change begins the copy anew,
    /// but for one of clientsStopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from_etcd: Option<EtcdMigrationSource>,
    /// With Manual, it follows the source until this is changed to Automatic.
    #[serde(default)]
    pub switch: MigrationSwitch,
    /// Changes to the pod of the Job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<JobPodTemplate>,
}

/// When a migration switches.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigrationSwitch {
    /// Not yet.
    #[default]
    Manual,
    /// As soon as the copy has caught up.
    Automatic,
}

/// An etcd of release 3.5 to 3.7.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EtcdMigrationSource {
    /// URLs of its members, such as `https://etcd-0.etcd:2379`.
    #[schemars(
        length(min = 1, max = 9),
        inner(length(max = 300), regex(pattern = r"^https?://[^\s,/@$]+/?$"))
    )]
    pub endpoints: Vec<String>,
    /// Takes only the keys with this prefix, and their leases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub prefix: Option<String>,
    /// The Secret whose ca.crt verifies the members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret_name: Option<String>,
    /// The Secret with a client certificate, in tls.crt and tls.key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub certificate_secret_name: Option<String>,
    /// The Secret with a login, in username and password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub user_secret_name: Option<String>,
    /// The consent to make these keys read-only in the etcd at the switch, for good. It needs the role root there. The switch
    /// needs this or clientsStopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    // The API server accepts a stored `false` for as long as it does not change.
    #[x_kube(validation = Rule::new("self")
        .message("leave spec.fromEtcd.fence out, and set spec.fromEtcd.clientsStopped once the etcd's clients are stopped"))]
    pub fence: Option<bool>,
    /// States that the etcd's clients are stopped. The switch still waits until nobody writes the keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub clients_stopped: bool,
    /// States that all keys with the prefix are this tenant's, although it ends inside a name, as /shop does in /shop-config.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub owns_prefix: bool,
    /// States that the keys need no login here, although they did in the etcd.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_login_needed: bool,
}

impl EtcdMigrationSource {
    /// Whether the switch fences the etcd.
    #[must_use]
    pub fn is_fenced(&self) -> bool {
        self.fence == Some(true)
    }

    /// Whether the etcd takes no writes after the switch. Only objects from before 0.2.0 have `fence: false`, which said so.
    #[must_use]
    pub fn stops_writes(&self) -> bool {
        self.fence.is_some() || self.clients_stopped
    }
}

/// Status of a `KeyspaceMigration`.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceMigrationStatus {
    /// How far it is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<MigrationPhase>,
    /// The layout's keyspace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace: Option<String>,
    /// The RaftCluster that the tenant leaves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_cluster: Option<String>,
    /// The RaftCluster that gets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target_cluster: Option<String>,
    /// Keys and later changes that are copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copied_keys: Option<i64>,
    /// About their bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copied_bytes: Option<i64>,
    /// Keys that were the same at both ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compared_keys: Option<i64>,
    /// Revisions of the source that are not copied yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_revisions: Option<i64>,
    /// When the switch was seen.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub switched_at: Option<Time>,
    /// Changes that have stayed behind in the etcd, other than deletions of keys with a lease. It is watched until the first, for an hour at most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub later_writes: Option<i64>,
    /// The generation that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready, Progressing, Degraded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

/// How far a migration is.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigrationPhase {
    /// Nothing is being copied.
    Pending,
    /// All keys are read.
    Copying,
    /// They are read at both ends.
    Comparing,
    /// It is ready to switch.
    Following,
    /// The source's writes are stopped.
    Switching,
    /// The target serves.
    Complete,
    /// It never switches.
    Failed,
}
