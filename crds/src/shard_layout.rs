//! `ShardLayout`: one keyspace and its shards.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::status::ShardLayoutStatus;

/// The refusal of a layout that would serve the keys of `default` at a port that is meant for a tenant.
pub const PORT_NEEDS_KEYSPACE: &str =
    "spec.port needs spec.keyspace: name the tenant's keyspace, or write `keyspace: default` for the cluster's own";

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
    printcolumn(name = "Cluster", type_ = "string", json_path = ".status.cluster"),
    printcolumn(name = "Keyspace", type_ = "string", json_path = ".spec.keyspace"),
    printcolumn(name = "Shards", type_ = "integer", json_path = ".spec.shards"),
    printcolumn(name = "Current", type_ = "integer", json_path = ".status.currentShards"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Size", type_ = "string", json_path = ".status.size"),
    printcolumn(name = "Backup", type_ = "date", json_path = ".status.backup.restorable.until", description = "the age of the last saved state"),
    printcolumn(name = "Lag", type_ = "integer", json_path = ".status.standbyLagSeconds", priority = 1, description = "seconds that a standby is behind at most"),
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
#[x_kube(
    validation = Rule::new("has(self.minShards) || !has(self.partitioning) || !has(self.partitioning.range) || size(self.partitioning.range.splitKeys) < self.shards")
        .message("spec.partitioning.range.splitKeys: n keys cut the keyspace into n + 1 ranges, which is more than spec.shards; name fewer keys or ask for more shards (with one shard, leave splitKeys empty)"),
    validation = Rule::new("!has(self.partitioning) || !has(self.partitioning.hash) || self.shards <= self.partitioning.hash.slots")
        .message("spec.shards is more than spec.partitioning.hash.slots: every shard needs a slot; ask for fewer shards (slots cannot change)"),
    validation = Rule::new("!has(self.minShards) || has(self.maxShards)")
        .message("spec.minShards needs spec.maxShards; for a fixed number, write spec.shards"),
    validation = Rule::new("!has(self.minShards) || !has(self.maxShards) || self.minShards <= self.maxShards")
        .message("spec.minShards is more than spec.maxShards; lower the first or raise the second"),
    validation = Rule::new("has(self.minShards) || !has(self.maxShards) || self.shards <= self.maxShards")
        .message("spec.shards is more than spec.maxShards; raise spec.maxShards, or write a lower spec.minShards"),
    validation = Rule::new("!has(self.minShards) || !has(oldSelf.minShards) || self.shards == oldSelf.shards || self.shards == 1 || self.shards == self.minShards")
        .message("spec.shards has no effect beside spec.minShards; change spec.minShards and spec.maxShards, or remove them"),
    validation = Rule::new("!has(self.minShards) || !has(self.partitioning) || !has(self.partitioning.range) || size(self.partitioning.range.splitKeys) < self.minShards")
        .message("spec.partitioning.range.splitKeys: n keys cut the keyspace into n + 1 ranges, which is more than spec.minShards; name fewer keys or raise spec.minShards"),
    validation = Rule::new("!has(self.maxShards) || !has(self.partitioning) || !has(self.partitioning.hash) || self.maxShards <= self.partitioning.hash.slots")
        .message("spec.maxShards is more than spec.partitioning.hash.slots: every shard needs a slot; lower spec.maxShards (slots cannot change)"),
    validation = Rule::new("(has(self.partitioning) && has(self.partitioning.hash)) == (has(oldSelf.partitioning) && has(oldSelf.partitioning.hash))")
        .message("spec.partitioning cannot change between range (also: not given) and hash: it says where every key lives; make another ShardLayout with another keyspace and copy the data"),
    validation = Rule::new("!has(self.deletionPolicy) || self.deletionPolicy == 'Retain' || (has(self.keyspace) && self.keyspace != 'default')")
        .message("spec.deletionPolicy: the keyspace default lives as long as its RaftCluster and cannot be deleted alone; write Retain or leave it out"),
    validation = Rule::new("!has(self.restoreFrom) || (has(self.keyspace) && self.keyspace != 'default')")
        .message("spec.restoreFrom: the keyspace default is created with its RaftCluster; write restoreFrom there"),
    validation = Rule::new("!has(self.limits) || !has(self.limits.connections) || has(self.port) || has(self.service)")
        .message("spec.limits.connections counts those to spec.port; give the keyspace a port"),
    validation = Rule::new("!has(self.tls) || !has(self.tls.clientCA) || has(self.port) || has(self.service)")
        .message("spec.tls.clientCA is for the clients of spec.port; give the keyspace a port"),
    validation = Rule::new("!has(self.service) || (has(self.keyspace) && self.keyspace != 'default')")
        .message("spec.service: the keyspace default has the Service of its RaftCluster; name another keyspace"),
    validation = Rule::new("has(self.service) || !(has(self.deliverTo) || (has(self.auth) && has(self.keyspace) && self.keyspace != 'default'))")
        .message("spec.deliverTo and spec.auth need a Service; add `service: {}`"),
    validation = Rule::new("!has(self.tls) || !has(self.tls.revokedAt) || has(self.service) || (has(self.port) && has(self.keyspace) && self.keyspace != 'default')")
        .message("spec.tls.revokedAt: only a keyspace other than default, with a port or a Service, has certificates of its own"),
    validation = Rule::new("!has(self.admitClusterClients) || (has(self.keyspace) && self.keyspace != 'default')")
        .message("spec.admitClusterClients: the keyspace default always admits them; name another keyspace, or leave it out"),
    validation = Rule::new("has(self.keyspace) || !has(self.port)").message(PORT_NEEDS_KEYSPACE),
    validation = Rule::new("(has(self.keyspace) ? self.keyspace : 'default') == (has(oldSelf.keyspace) ? oldSelf.keyspace : 'default')")
        .message("spec.keyspace cannot change; make another ShardLayout for another keyspace")
)]
pub struct ShardLayoutSpec {
    /// The cluster, in the same namespace.
    pub cluster_ref: ClusterRef,
    /// The keyspace: an etcd revision domain of its own. Every cluster has `default`; any other name makes another one. A
    /// keyspace has one ShardLayout. Not given: default, but a layout with a port or a Service must name it.
    #[serde(default = "default_keyspace")]
    #[schemars(length(min = 1, max = 40), transform = without_default)]
    #[x_kube(
        validation = Rule::new("size(self) <= 40 && self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')")
            .message("spec.keyspace must be a DNS label of at most 40 characters such as default or audit-eu: small letters, digits and '-', beginning and ending with a letter or digit")
    )]
    pub keyspace: String,
    /// How many shards, 1 to 1024. More are made by splits, fewer by merges, while it serves.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 1024))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1024").message("spec.shards must be from 1 to 1024"))]
    pub shards: i32,
    /// The fewest shards, in place of `shards`. It needs maxShards.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1024))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1024").message("spec.minShards must be from 1 to 1024"))]
    pub min_shards: Option<i32>,
    /// The most shards. With it, hot or large shards are split and cold ones merged, down to minShards, or else to `shards`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1024))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1024").message("spec.maxShards must be from 1 to 1024"))]
    pub max_shards: Option<i32>,
    /// Replicas of each shard: an odd number. Not given: every member holds one, up to 7; above nine members, 3.
    /// More than the cluster has members means every member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 9))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 9 && self % 2 == 1")
        .message("spec.replicas must be 1, 3, 5, 7 or 9"))]
    pub replicas: Option<i32>,
    /// How keys are assigned to shards; by range if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitioning: Option<Partitioning>,
    /// A port where the members serve this keyspace only; the cluster's Service has it too, and the Secret LAYOUT-keyspace has a
    /// certificate for it. Without one, the keyspace is reached at the cluster's own port by a host whose first label is the
    /// keyspace's name; see admitClusterClients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1024, max = 65535))]
    #[x_kube(
        validation = Rule::new("self >= 1024 && self <= 65535").message("spec.port must be from 1024 to 65535, such as 2479"),
        validation = Rule::new("!(self in [2379, 2380, 2381])")
            .message("spec.port cannot be 2379, 2380 or 2381: the members use them for clients, peers and admin; write another one such as 2479")
    )]
    pub port: Option<i32>,
    /// Gives the keyspace the Service LAYOUT-keyspace, which leads to the members that hold its shards, and a Secret of that name
    /// for its clients. It needs no spec.port; `service: {}` is enough.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<crate::ServiceTemplate>,
    /// Secrets, also of other namespaces, that get the endpoint and a client certificate each. That of a removed one is revoked.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub deliver_to: Vec<crate::SecretDelivery>,
    /// Lets the certificates of the cluster's clients, such as that of the Secret CLUSTER-client, open this keyspace too. Not given:
    /// they are refused, unless the keyspace is older than 0.2 and had no CA of its own; see status.admitsClusterClients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admit_cluster_clients: Option<bool>,
    /// Enables authentication, with exactly these users and roles. It needs TLS, and but for `default` a Service. If it is removed, these users are
    /// deleted, and authentication stays on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<crate::KeyspaceAuth>,
    /// Storage quota of all shards together, such as 8Gi. Beyond it, writes are refused as in etcd; deletes and
    /// compactions are not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 32))]
    #[x_kube(validation = Rule::new("isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))")
        .message("spec.quota must be a positive quantity such as 8Gi"))]
    pub quota: Option<String>,
    /// How much history the keyspace keeps after its clients have compacted it, such as 2h. Only clients that ask for it see it.
    /// If a volume has little room, the keyspace keeps less.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 8))]
    #[x_kube(validation = Rule::new("self.matches('^([1-9][0-9]{0,3}m|[1-9][0-9]{0,2}h)$')")
        .message("spec.retention must be minutes or hours, such as 30m or 2h"))]
    pub retention: Option<String>,
    /// Compacts the keyspace's history, for clients that do not. Not given: as in the cluster that it has moved out of, or as in
    /// its present one. Where those do not compact, a delivery to Kamaji keeps 5m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_compaction: Option<crate::AutoCompaction>,
    /// Time between progress notifications for idle watches, such as 5s. It holds for new watch streams. Not given: as in the
    /// cluster that the keyspace has moved out of, or as in its present one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 8))]
    #[x_kube(validation = Rule::new("self.matches('^[1-9][0-9]{0,3}[sm]$')")
        .message("spec.watchProgressNotifyInterval must be seconds or minutes, such as 5s or 10m"))]
    pub watch_progress_notify_interval: Option<String>,
    /// How shards serve linearizable reads. Not given: as set through the admin API, else by ReadIndex.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reads: Option<Reads>,
    /// Rate limits and other limits for the keyspace's clients; none if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits: Option<KeyspaceLimits>,
    /// Client authentication (mTLS) on the keyspace's port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<KeyspaceTls>,
    /// What becomes of the keyspace when this ShardLayout is deleted.
    #[serde(default)]
    pub deletion_policy: DeletionPolicy,
    /// The backup that a new keyspace starts from. Clients are refused until it is restored. It has no effect on one that
    /// already serves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_from: Option<crate::RestoreSource>,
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
    /// The KeyspaceClaim that it is bound to. The operator writes it, with the other fields that follow from the claim and its pool.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim_ref: Option<crate::ClaimRef>,
}

impl ShardLayout {
    /// The cluster that has its tenant.
    #[must_use]
    pub fn cluster_name(&self) -> &str {
        let moved_to = self.status.as_ref().and_then(|status| status.moved_to.as_deref());
        moved_to.unwrap_or(&self.spec.cluster_ref.name)
    }
}

impl ShardLayoutSpec {
    /// With the defaults of all other fields.
    #[must_use]
    pub fn new(cluster: &str, keyspace: &str) -> Self {
        let spec = serde_json::json!({"clusterRef": {"name": cluster}, "keyspace": keyspace});
        serde_json::from_value(spec).expect("invariant: no other field is required")
    }

    /// The fewest and the most shards. They are equal if the number is fixed.
    #[must_use]
    pub fn shard_bounds(&self) -> (i32, i32) {
        let min = self.min_shards.unwrap_or(self.shards);
        (min, self.max_shards.unwrap_or(min))
    }
}

fn default_keyspace() -> String {
    crate::names::DEFAULT_KEYSPACE.to_owned()
}

/// The API server fills in defaults before it checks the rules, which could then not tell an omitted field.
fn without_default(schema: &mut schemars::Schema) {
    schema.remove("default");
}

fn one() -> i32 {
    1
}

/// What becomes of a keyspace whose ShardLayout is deleted.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeletionPolicy {
    /// It stays as it is, with its data, Service and Secret. A ShardLayout of the same keyspace and Secrets takes it over.
    #[default]
    Retain,
    /// It is dropped, with its data, after deletionGraceSeconds.
    Delete,
}

/// A cluster in the same namespace.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRef {
    /// Name of the RaftCluster.
    #[schemars(length(min = 1, max = 40))]
    pub name: String,
}

/// How keys are assigned to shards: exactly one of the two.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.range) != has(self.hash)")
    .message("spec.partitioning takes exactly one of `range: {splitKeys: [...]}` and `hash: {slots: 16384}`"))]
pub struct Partitioning {
    /// By ranges of the key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub range: Option<RangePartitioning>,
    /// By a hash of the key's prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash: Option<HashPartitioning>,
}

/// Ranges of the key.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RangePartitioning {
    /// Where ranges shall begin, in ascending order, without the first (which begins at the empty key). A byte that is no
    /// text is written `\x00`, a backslash `\\`. Where there are fewer than shards, the rest is cut by size and load.
    #[serde(default)]
    #[schemars(length(max = 1023), inner(length(min = 1, max = 1024)))]
    pub split_keys: Vec<String>,
}

/// A hash of the key's prefix.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("has(self.prefixSegments) == has(oldSelf.prefixSegments) && (!has(self.prefixSegments) || self.prefixSegments == oldSelf.prefixSegments)")
    .message("spec.partitioning.hash.prefixSegments cannot change: it says where every key lives; make another ShardLayout with another keyspace and copy the data"))]
pub struct HashPartitioning {
    /// Hash slots.
    #[schemars(range(min = 1, max = 65536))]
    #[x_kube(
        validation = Rule::new("self >= 1 && self <= 65536")
            .message("spec.partitioning.hash.slots must be from 1 to 65536, such as 16384"),
        validation = Rule::new("self == oldSelf")
            .message("spec.partitioning.hash.slots cannot change: it says where every key lives; make another ShardLayout with another keyspace and copy the data")
    )]
    pub slots: i32,
    /// How many `/`-separated segments of the key are hashed; the whole key if not given. Keys with the same segments stay in
    /// one shard.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 16))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 16")
        .message("spec.partitioning.hash.prefixSegments must be from 1 to 16"))]
    pub prefix_segments: Option<i32>,
}

/// Limits for the clients of a keyspace.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceLimits {
    /// Rate limit in requests per second, at each member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1000000")
        .message("spec.limits.requestsPerSecond must be from 1 to 1000000, such as 500"))]
    pub requests_per_second: Option<i32>,
    /// Rate limit in bytes of requests and responses per second, at each member, such as 20Mi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 32))]
    #[x_kube(validation = Rule::new("isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))")
        .message("spec.limits.bytesPerSecond must be a positive quantity such as 20Mi"))]
    pub bytes_per_second: Option<String>,
    /// Concurrent watches, at each member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1000000")
        .message("spec.limits.watches must be from 1 to 1000000, such as 5000"))]
    pub watches: Option<i32>,
    /// Concurrent leases, in the whole keyspace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1000000")
        .message("spec.limits.leases must be from 1 to 1000000, such as 5000"))]
    pub leases: Option<i32>,
    /// Concurrent connections to spec.port, at each member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000_000))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1000000")
        .message("spec.limits.connections must be from 1 to 1000000, such as 100"))]
    pub connections: Option<i32>,
    /// The keyspace's weight in fair queuing, 1 to 1000; 100 if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 1_000))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 1000")
        .message("spec.limits.weight must be from 1 to 1000; 100 is the usual one"))]
    pub weight: Option<i32>,
}

/// Client authentication (mTLS) on the port of a keyspace.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceTls {
    /// The CA of the keyspace's own clients. Its certificates are accepted on spec.port only.
    #[serde(default, rename = "clientCA", skip_serializing_if = "Option::is_none")]
    pub client_ca: Option<ClientCa>,
    /// Any change revokes the certificates that the operator has issued for this layout, and issues new ones. Use the current
    /// time, such as 2026-01-31T12:00:00Z.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub revoked_at: Option<String>,
}

/// A CA bundle for client certificates.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClientCa {
    /// The Secret with the CA bundle in ca.crt; it needs no private key.
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,
}

/// How linearizable reads are served.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("self.mode != 'ReadIndex' || (!has(self.responders) && !has(self.revisions) && !has(self.leaseMillis))")
    .message("spec.reads: responders, revisions and leaseMillis belong to leases; leave them out, or write `mode: RosterLease` or `mode: LeaderLease`"))]
pub struct Reads {
    /// The protocol.
    #[serde(default)]
    pub mode: ReadMode,
    /// Which replicas serve reads locally under a roster lease.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub responders: Option<ReadResponders>,
    /// What the revision in the response header of a local read guarantees; Current if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revisions: Option<ReadRevisions>,
    /// Length of a read lease in milliseconds: a responder that fails can block writes for this long. 1000 if not
    /// given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 100, max = 60000))]
    #[x_kube(validation = Rule::new("self >= 100 && self <= 60000")
        .message("spec.reads.leaseMillis must be from 100 to 60000, such as 1000"))]
    pub lease_millis: Option<i32>,
}

/// The protocol of linearizable reads.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadMode {
    /// The leader confirms its leadership with a heartbeat round, then the member reads locally.
    #[default]
    ReadIndex,
    /// The leader reads locally under a lease.
    LeaderLease,
    /// Every responder reads locally under a roster lease.
    RosterLease,
}

/// Which replicas serve reads locally.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadResponders {
    /// All that vote.
    #[default]
    All,
}

/// What the revision in a response header guarantees.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadRevisions {
    /// No client has seen a newer one: a local read waits for all writes in progress. Kubernetes needs this.
    #[default]
    Current,
    /// It may be older than one seen elsewhere: a local read waits for writes of its own keys only.
    OfKeys,
}
