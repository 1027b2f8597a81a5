//! `ShardLayout` with all its fields. The types of the same names in the crate's root are released, and cannot grow.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into functions"
)]

use std::ops::{Deref, DerefMut};

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::RestorableWindow;

/// One keyspace of a cluster and how it is split into shards.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "althing.dev",
    version = "v1alpha1",
    kind = "ShardLayout",
    plural = "shardlayouts",
    shortname = "shl",
    category = "althing",
    namespaced,
    status = "ShardLayoutStatus",
    derive = "PartialEq",
    doc = "One keyspace of a RaftCluster and how it is split into shards.",
    scale(spec_replicas_path = ".spec.shards", status_replicas_path = ".status.currentShards"),
    selectable = ".spec.clusterRef.name",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Keyspace", type_ = "string", json_path = ".spec.keyspace"),
    printcolumn(name = "Shards", type_ = "integer", json_path = ".spec.shards"),
    printcolumn(name = "Current", type_ = "integer", json_path = ".status.currentShards"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Min", type_ = "integer", json_path = ".spec.minShards", priority = 1),
    printcolumn(name = "Max", type_ = "integer", json_path = ".spec.maxShards", priority = 1),
    printcolumn(name = "Tenant", type_ = "string", json_path = ".status.tenantUID", priority = 1),
    printcolumn(name = "Moved-To", type_ = "string", json_path = ".status.movedTo", priority = 1),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("size(self.metadata.name) <= 40").message("metadata.name must be at most 40 characters"),
    validation = Rule::new("!has(self.spec.service) || self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("with spec.service, metadata.name must be a DNS label that starts with a letter: the Service is named after it"),
    validation = Rule::new("self.spec.clusterRef.name == oldSelf.spec.clusterRef.name || (has(oldSelf.status) && has(oldSelf.status.movedTo) && self.spec.clusterRef.name == oldSelf.status.movedTo)")
        .message("spec.clusterRef.name cannot change, except to status.movedTo: first move the keyspace by a migration"),
    cel
)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ShardLayoutSpec {
    /// The released fields.
    #[serde(flatten)]
    pub base: crate::ShardLayoutSpec,
    /// With deletionPolicy Delete: for how long tenantUID can bring the deleted tenant back, up to 90 days. It keeps its name,
    /// port and disk space meanwhile. Not given: seven days. With 0, it is purged at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 7_776_000))]
    #[x_kube(validation = Rule::new("self >= 0 && self <= 7776000")
        .message("spec.deletionGraceSeconds must be from 0 to 7776000, such as 86400 for a day"))]
    pub deletion_grace_seconds: Option<i32>,
    /// The only tenant that this layout may change or delete. It brings a deleted one back, adopts one that was given to other
    /// Secrets, and never creates an empty one.
    #[serde(default, rename = "tenantUID", skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 27))]
    #[x_kube(validation = Rule::new("self.matches('^[0-9a-f]{16}-[0-9]{1,10}$')")
        .message("spec.tenantUID must be a UID that `althing tenants` lists, such as 5f0c1d2e3a4b6978-7"))]
    pub tenant_uid: Option<String>,
}

/// Status of a `ShardLayout`.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ShardLayoutStatus {
    /// The released fields.
    #[serde(flatten)]
    pub base: crate::ShardLayoutStatus,
    /// The UID of the tenant that the layout had last. It stays through rollbacks and restores.
    #[serde(default, rename = "tenantUID", skip_serializing_if = "Option::is_none")]
    pub tenant_uid: Option<String>,
    /// The UID of a tenant that another layout had while this one claimed its keyspace. Only spec.tenantUID adopts that tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_tenant: Option<String>,
    /// Changes with each rollback and restore. A RaftRestore names it in spec.replace.state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// The tenant's backups, if its cluster has a RaftBackupSchedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<TenantBackup>,
    /// The hours within which the quota is forecast to be used up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_within_hours: Option<i64>,
    /// The users of spec.auth that were applied last. They are deleted if that field is removed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<String>,
    /// Whether the certificates of the cluster's clients open the keyspace. Absent for default, and until all members run 0.2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admits_cluster_clients: Option<bool>,
    /// Digests of the keyspace's own client CAs.
    #[serde(default, rename = "clientCAs", skip_serializing_if = "Vec::is_empty")]
    pub client_cas: Vec<String>,
    /// The last removal of one of these CAs, or of the cluster's clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revocation: Option<Revocation>,
    /// The RaftCluster to which the tenant has moved last. It counts in place of spec.clusterRef, which may be changed to it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_to: Option<String>,
}

/// The backups of one tenant.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TenantBackup {
    /// The times that can be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restorable: Option<RestorableWindow>,
    /// Why the tenant is not being saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

/// The removal of a client CA. The operator tells it to members that lag behind the meta group.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Revocation {
    /// The cluster that the numbers belong to.
    pub cluster_id: String,
    /// A version of the shard map without the CA.
    pub map_version: i64,
    /// An index of the meta group's log that includes this version.
    pub meta_index: i64,
    /// Whether all holders of the keyspace have applied that index.
    pub applied: bool,
}

impl ShardLayout {
    /// The cluster that has its tenant.
    #[must_use]
    pub fn cluster_name(&self) -> &str {
        let moved_to = self.status.as_ref().and_then(|status| status.moved_to.as_deref());
        moved_to.unwrap_or(&self.spec.cluster_ref.name)
    }

    /// Its metadata and the released part of its spec.
    pub(crate) fn base(&self) -> crate::ShardLayout {
        crate::ShardLayout {
            metadata: self.metadata.clone(),
            spec: self.spec.base.clone(),
            status: None,
        }
    }

    /// See [`crate::ShardLayout::observable`].
    #[must_use]
    pub fn observable(&self) -> Option<crate::ValidatedLayout> {
        self.base().observable()
    }
}

impl From<crate::ShardLayoutSpec> for ShardLayoutSpec {
    fn from(base: crate::ShardLayoutSpec) -> Self {
        Self {
            base,
            deletion_grace_seconds: None,
            tenant_uid: None,
        }
    }
}

impl Deref for ShardLayoutSpec {
    type Target = crate::ShardLayoutSpec;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

impl DerefMut for ShardLayoutSpec {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.base
    }
}

impl From<crate::ShardLayoutStatus> for ShardLayoutStatus {
    fn from(base: crate::ShardLayoutStatus) -> Self {
        Self {
            base,
            ..Self::default()
        }
    }
}

impl Deref for ShardLayoutStatus {
    type Target = crate::ShardLayoutStatus;

    fn deref(&self) -> &Self::Target {
        &self.base
    }
}

impl DerefMut for ShardLayoutStatus {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.base
    }
}
