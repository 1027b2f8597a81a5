//! `KeyspaceClaim`: an etcd for a namespace, from a pool.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{HostingPlatform, RestorableWindow, names};

/// Asks a pool for a tenant.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "althing.dev",
    version = "v1alpha1",
    kind = "KeyspaceClaim",
    plural = "keyspaceclaims",
    shortname = "ksc",
    category = "althing",
    namespaced,
    status = "KeyspaceClaimStatus",
    derive = "PartialEq",
    doc = "An etcd from a RaftClusterPool, whose endpoint and client certificate arrive in a Secret.",
    printcolumn(name = "Pool", type_ = "string", json_path = ".spec.poolRef.name"),
    printcolumn(name = "Secret", type_ = "string", json_path = ".status.secretName"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Size", type_ = "string", json_path = ".status.size"),
    printcolumn(name = "Quota", type_ = "string", json_path = ".status.quota"),
    printcolumn(name = "Backup", type_ = "date", json_path = ".status.restorable.until", description = "the age of the last saved state"),
    printcolumn(
        name = "Message", type_ = "string", priority = 1,
        json_path = ".status.conditions[?(@.type=='Ready')].message"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("size(self.metadata.name) <= 63 && self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name must be a DNS label such as etcd or orders-eu: at most 63 small letters, digits and '-'"),
    cel
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.poolRef == oldSelf.poolRef")
    .message("spec.poolRef cannot change; make another KeyspaceClaim for another pool"))]
pub struct KeyspaceClaimSpec {
    /// The RaftClusterPool, which must allow this namespace.
    pub pool_ref: PoolRef,
    /// Storage quota, such as 4Gi, up to the pool's maximum. Not given: the pool's default, or what it has had.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16))]
    #[x_kube(validation = Rule::new("self.matches('^[1-9][0-9]{0,8}([.][0-9]{1,3})?(Mi|Gi|Ti|M|G|T)$')")
        .message("spec.quota must be a size such as 500Mi or 4Gi"))]
    pub quota: Option<String>,
    /// The Secret that the operator creates in this namespace; the claim's name if not given. A change revokes the former one's
    /// certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253), regex(pattern = r"^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$"))]
    pub secret_name: Option<String>,
    /// Adds the entries that this platform needs to the Secret. A change revokes its certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<HostingPlatform>,
    /// Any new value revokes the Secret's certificate, and issues another. Use the current time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub revoked_at: Option<String>,
    /// A new value replaces the keys by those of this time in status.restorable, such as 2026-01-31T12:00:00Z. It acts once, and
    /// only if it is written while the claim serves, so it can stay in Git. Removing it cancels a rollback that has not ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]+)?(Z|[+-][0-9]{2}:[0-9]{2})$')")
        .message("spec.rollbackTo must be a time such as 2026-01-31T12:00:00Z"))]
    pub rollback_to: Option<String>,
    /// For how long the keys are kept after the claim's deletion, if that is to be shorter than the pool says. Until then, a claim
    /// of the same name gets them back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 7_776_000))]
    pub deletion_grace_seconds: Option<i32>,
}

impl KeyspaceClaim {
    /// The namespace of its pool, which has its layout.
    #[must_use]
    pub fn pool_namespace(&self) -> String {
        let named = self.spec.pool_ref.namespace.clone();
        named.or_else(|| self.namespace()).unwrap_or_default()
    }

    /// The name of its layout and keyspace.
    #[must_use]
    pub fn layout_name(&self) -> String {
        let namespace = self.namespace().unwrap_or_default();
        names::claim_layout(&self.spec.pool_ref.name, &namespace, &self.name_any())
    }
}

/// A pool.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolRef {
    /// Its namespace; the claim's if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub namespace: Option<String>,
    /// Its name.
    #[schemars(length(max = 30), regex(pattern = r"^[a-z]([-a-z0-9]*[a-z0-9])?$"))]
    pub name: String,
}

/// Status of a `KeyspaceClaim`.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct KeyspaceClaimStatus {
    /// The generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready, Progressing, Degraded.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// Where clients reach it, `host:port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// The Secret with endpoint, ca.crt, tls.crt and tls.key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,
    /// The approximate size of its keys and their history, such as 1.5G, in powers of 1024.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<String>,
    /// The quota that it has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<String>,
    /// The times to which it can be rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restorable: Option<RestorableWindow>,
    /// What has become of spec.rollbackTo.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollback: Option<ClaimRollbackStatus>,
    /// Its ShardLayout in the pool's namespace; absent while it is not bound.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub layout: Option<String>,
    /// The RaftCluster that has its tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// The UID of its tenant. It never gets another.
    #[serde(rename = "tenantUID", skip_serializing_if = "Option::is_none")]
    pub tenant_uid: Option<String>,
}

/// The last rollback of a claim.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimRollbackStatus {
    /// Its spec.rollbackTo.
    pub time: String,
    /// How far it is.
    pub phase: RollbackPhase,
    /// What it waits for, or how it has ended.
    pub message: String,
}

/// How far a claim's rollback is.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RollbackPhase {
    /// It has not ended.
    Running,
    /// The keys are replaced.
    Complete,
    /// It has changed nothing.
    Failed,
    /// It was not written while the claim served here, and changes nothing.
    Ignored,
}

/// The claim that a layout is bound to. The operator writes it.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClaimRef {
    /// The claim's pool, in the layout's namespace.
    pub pool: String,
    /// The claim's namespace.
    pub namespace: String,
    /// Only a claim in the namespace of this UID gets the tenant. Change it to give the tenant to a namespace that was created again.
    #[serde(rename = "namespaceUID")]
    pub namespace_uid: String,
    /// The claim's name.
    pub name: String,
    /// The claim's UID.
    pub uid: String,
    /// For how long the tenant is kept after releasedAt.
    pub grace_seconds: i64,
    /// When the claim was found deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub released_at: Option<Time>,
    /// The claim's last spec.rollbackTo.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<RollbackRecord>,
}

/// A claim's order of a rollback.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RollbackRecord {
    /// The time that it asks for.
    pub time: String,
    /// The name under which the replaced keys are saved.
    pub save_as: String,
    /// The layout's status.state when it was ordered; absent if it is ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// Whether the claim has withdrawn it before it had ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub withdrawn: bool,
}
