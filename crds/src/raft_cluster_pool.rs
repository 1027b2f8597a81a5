//! `RaftClusterPool`: clusters of one template, which host the tenants of claims.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ResourceRequirements;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, LabelSelector, ObjectMeta};
use kube::core::{Selector, SelectorExt};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{KeyspaceLimits, Promotion, RaftClusterSpec, names};

/// Enough for the default number of control planes, with 100 CRDs each.
const MEMBER_MEMORY: &str = "4Gi";
const MEMBER_CPU: &str = "250m";

/// Creates clusters from a template, and places the tenants of claims on them.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "althing.dev",
    version = "v1alpha1",
    kind = "RaftClusterPool",
    plural = "raftclusterpools",
    shortname = "rpl",
    category = "althing",
    namespaced,
    status = "RaftClusterPoolStatus",
    derive = "PartialEq",
    doc = "RaftClusters of one template, which host the tenants of KeyspaceClaims. Deleting it deletes neither.",
    printcolumn(name = "Version", type_ = "string", json_path = ".spec.template.version"),
    printcolumn(name = "Tenants", type_ = "integer", json_path = ".status.tenants"),
    printcolumn(name = "Vacancies", type_ = "integer", json_path = ".status.vacancies"),
    printcolumn(name = "To-Move", type_ = "integer", json_path = ".status.tenantsToMove"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(
        name = "Message", type_ = "string", priority = 1,
        json_path = ".status.conditions[?(@.type=='Ready')].message"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("size(self.metadata.name) <= 30 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name must be a DNS label of at most 30 characters that starts with a letter: clusters are named after it"),
    cel
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.template.backup) && !has(self.template.backup.storage.volume)")
        .message("spec.template.backup needs a bucket, such as storage: {s3: {bucket: backups, folder: production}}"),
    validation = Rule::new("!has(self.template.backup) || !has(self.template.backup.promotion)")
        .message("spec.template.backup.promotion: write a pool's order as spec.promotion"),
    validation = Rule::new("!has(self.template.restoreFrom)")
        .message("spec.template.restoreFrom: a pool finds its tenants in spec.template.backup; leave it out"),
    validation = Rule::new("self.template.tls.mode == 'Auto'")
        .message("spec.template.tls.mode must be Auto: each claim gets a certificate that holds in all clusters"),
    validation = Rule::new("self.minClusters <= self.maxClusters")
        .message("spec.minClusters is more than spec.maxClusters; lower the first or raise the second")
)]
pub struct RaftClusterPoolSpec {
    /// The spec of each RaftCluster. A change goes through one cluster at a time, and stops at the first that fails. Without
    /// podTemplate.resources, a member has 4Gi of memory.
    pub template: RaftClusterSpec,
    /// The namespaces whose claims get a tenant; none if not given. A claim that is bound stays so.
    #[serde(default)]
    pub allowed_namespaces: AllowedNamespaces,
    /// The defaults and maxima of tenants.
    #[serde(default)]
    pub tenants: PoolTenants,
    /// The fewest clusters.
    #[serde(default = "default_min_clusters")]
    #[schemars(range(min = 1, max = 100))]
    pub min_clusters: i32,
    /// The most clusters. A drain may add one.
    #[serde(default = "default_max_clusters")]
    #[schemars(range(min = 1, max = 100))]
    pub max_clusters: i32,
    /// Names of clusters to empty. Their tenants move to the others, and each cluster that the pool has created is then deleted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 40)))]
    pub drain: Vec<String>,
    /// How many tenants move at a time. With 0, no move begins.
    #[serde(default = "default_concurrent_moves")]
    #[schemars(range(min = 0, max = 8))]
    pub concurrent_moves: i32,
    /// Claims whose tenants are to be in a certain cluster. They move there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["namespace", "claim"]))]
    pub pins: Vec<ClaimPin>,
    /// As spec.backup.promotion of a RaftCluster, for all clusters of the pool. `kubectl althing promote` writes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotion: Option<Promotion>,
}

fn default_min_clusters() -> i32 {
    1
}

fn default_max_clusters() -> i32 {
    10
}

fn default_concurrent_moves() -> i32 {
    2
}

impl RaftClusterPoolSpec {
    /// The template, with the defaults of a pool.
    #[must_use]
    pub fn cluster_spec(&self) -> RaftClusterSpec {
        let amount = |(name, amount): (&str, &str)| (name.to_owned(), Quantity(amount.to_owned()));
        let mut spec = self.template.clone();
        spec.pod_template.resources.get_or_insert_with(|| ResourceRequirements {
            requests: Some([("cpu", MEMBER_CPU), ("memory", MEMBER_MEMORY)].map(amount).into()),
            limits: Some([amount(("memory", MEMBER_MEMORY))].into()),
            claims: None,
        });
        spec
    }

    /// Identifies [`Self::cluster_spec`].
    #[must_use]
    pub fn template_hash(&self) -> String {
        names::digest(&serde_json::to_string(&self.cluster_spec()).expect("invariant: a spec is JSON"))
    }
}

/// Namespaces by their names, and further ones by their labels.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct AllowedNamespaces {
    /// Their names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1000), inner(length(min = 1, max = 63)))]
    pub names: Vec<String>,
    /// Their labels. An empty selector takes all namespaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selector: Option<LabelSelector>,
}

impl AllowedNamespaces {
    /// A selector that is not valid takes none.
    #[must_use]
    pub fn admits(&self, namespace: &ObjectMeta) -> bool {
        let (selector, none) = (self.selector.clone().map(Selector::try_from), BTreeMap::new());
        let labels = namespace.labels.as_ref().unwrap_or(&none);
        namespace.name.as_ref().is_some_and(|name| self.names.contains(name))
            || selector.is_some_and(|selector| selector.is_ok_and(|selector| selector.matches(labels)))
    }
}

/// What the tenant of each claim gets.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!isQuantity(self.quota) || !isQuantity(self.maxQuota) || quantity(self.quota).compareTo(quantity(self.maxQuota)) <= 0")
        .message("spec.tenants.quota is more than spec.tenants.maxQuota; lower the first or raise the second")
)]
pub struct PoolTenants {
    /// The quota of a new tenant whose claim names none.
    #[serde(default = "default_quota")]
    #[schemars(length(max = 16), regex(pattern = r"^[1-9][0-9]*(Mi|Gi|Ti|M|G|T)$"))]
    pub quota: String,
    /// The largest quota that a claim may ask for.
    #[serde(default = "default_max_quota")]
    #[schemars(length(max = 16), regex(pattern = r"^[1-9][0-9]*(Mi|Gi|Ti|M|G|T)$"))]
    pub max_quota: String,
    /// The most tenants in one cluster. Their quotas must fit its volumes too.
    #[serde(default = "default_per_cluster")]
    #[schemars(range(min = 1, max = 900))]
    pub per_cluster: i32,
    /// The most tenants for the claims of one namespace, with those that are kept for its deleted ones.
    #[serde(default = "default_per_namespace")]
    #[schemars(range(min = 1))]
    pub per_namespace: i32,
    /// Replicas of each tenant.
    #[serde(default = "default_replicas")]
    #[schemars(range(min = 1, max = 7))]
    #[x_kube(validation = Rule::new("self % 2 == 1").message("spec.tenants.replicas must be 1, 3, 5 or 7"))]
    pub replicas: i32,
    /// Rate limits and other limits of each tenant; none if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<KeyspaceLimits>,
    /// For how long a deleted claim's tenant is kept, and comes back with the claim.
    #[serde(default = "default_grace")]
    #[schemars(range(min = 0, max = 7_776_000))]
    pub deletion_grace_seconds: i32,
}

fn default_quota() -> String {
    "2Gi".to_owned()
}

fn default_max_quota() -> String {
    "8Gi".to_owned()
}

fn default_per_cluster() -> i32 {
    50
}

fn default_per_namespace() -> i32 {
    50
}

fn default_replicas() -> i32 {
    3
}

fn default_grace() -> i32 {
    7 * 86_400
}

impl Default for PoolTenants {
    fn default() -> Self {
        Self {
            quota: default_quota(),
            max_quota: default_max_quota(),
            per_cluster: default_per_cluster(),
            per_namespace: default_per_namespace(),
            replicas: default_replicas(),
            limits: None,
            deletion_grace_seconds: default_grace(),
        }
    }
}

/// Where the tenant of one claim is to be.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = Rule::new("has(self.cluster) != (has(self.dedicated) && self.dedicated)")
    .message("spec.pins takes exactly one of `cluster: NAME` and `dedicated: true` for each claim"))]
pub struct ClaimPin {
    /// The claim's namespace.
    #[schemars(length(min = 1, max = 63))]
    pub namespace: String,
    /// Its name.
    #[schemars(length(min = 1, max = 63))]
    pub claim: String,
    /// A cluster of the pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40))]
    pub cluster: Option<String>,
    /// Gives it a cluster of its own.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub dedicated: bool,
}

/// Status of a `RaftClusterPool`.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RaftClusterPoolStatus {
    /// The generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready, Progressing, Degraded.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// The layouts in its clusters.
    pub tenants: i64,
    /// How many more tenants of the default quota fit, with the clusters that it may still add.
    pub vacancies: i64,
    /// The tenants that a drain or a pin has yet to move.
    pub tenants_to_move: i64,
    /// The RaftClusters with the label althing.dev/pool.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub clusters: Vec<PoolClusterStatus>,
    /// The first 64 of tenantsToMove, the blocked ones first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub moves: Vec<PoolMoveStatus>,
    /// The number in the name of its newest cluster. No name is used twice.
    pub last_ordinal: i64,
}

/// One cluster of a pool.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PoolClusterStatus {
    /// Its name.
    pub name: String,
    /// Its layouts, with those that are moving in.
    pub tenants: i64,
    /// The sum of their quotas.
    pub quota_bytes: i64,
    /// The sum that its volumes can hold. New tenants get three quarters of it.
    pub quota_bytes_max: i64,
    /// Why it takes no new tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub closed: Option<String>,
}

/// A tenant that is to leave its cluster.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolMoveStatus {
    /// Its ShardLayout.
    pub layout: String,
    /// Its cluster.
    pub from: String,
    /// The cluster that gets it. That may change until its move begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Its KeyspaceMigration, once its move has begun.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration: Option<String>,
    /// Why it cannot move.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blocked: Option<String>,
}
