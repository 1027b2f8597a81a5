//! The status that the operator reports.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::{JsonSchema, Schema};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::pod_template::{PodTemplate, any_object};

/// Status of a `RaftCluster`. Written by the operator only. Its memory is `clusterId`, `bootstrapped`, `image`, `served`,
/// `trial`, `lastValidSpec`, `rejectedImage` and `tenants`; the rest can be observed again.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
#[schemars(transform = without_default_count)]
pub struct RaftClusterStatus {
    /// The generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready, Available, Progressing, Degraded, QuorumHealthy, Spread, EnoughSpace, CertificatesValid (with TLS).
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// The cluster's id, sixteen hex digits; recorded before the first member is bootstrapped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// The cluster was seen to exist. It is never bootstrapped again.
    pub bootstrapped: bool,
    /// The leader's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Members that had a pod when pods were last listed: what the scale subresource reports.
    pub current_members: i32,
    /// Members that serve; absent if they could not be observed.
    pub ready_members: i32,
    /// Selects the members' pods, for the scale subresource.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// The size that every member's volume has: `spec.storage.size` may go back to it, when volumes did not grow as declared.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 32))]
    pub volume_size: Option<String>,
    /// The image that members last served with.
    // Lost members start with it while a version is refused, and until a member has served as declared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The other pod settings that members last served with.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub served: Option<ServedMembers>,
    /// The canary: the member that restarted first for the newest change.
    // Until it has served, all others stay as they served last. Without this record, a lost pod would look like
    // the one that tries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trial: Option<Trial>,
    /// The members, by ordinal.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub members: Vec<MemberStatus>,
    /// What is being done or waited for, one sentence each; empty when all is as declared.
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub activity: Vec<String>,
    /// The last spec that passed all rules, as JSON. The operator follows it while the present one is invalid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_valid_spec: Option<String>,
    /// The declared image, if it cannot read a member's volume.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejected_image: Option<RejectedImage>,
    /// Tenants besides `default`, with retained ones and deleted ones in their grace period; the last known number. While there
    /// is one, deleting the cluster needs the annotation althing.dev/allow-deletion: "true".
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenants: Option<i32>,
    /// Keyspaces without a ShardLayout, such as restored or retained ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub undeclared_keyspaces: Vec<KeyspaceSummary>,
    /// What the location of `spec.backup` records; the last known state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub location: Option<crate::LocationStatus>,
}

/// With a default, the API server would show an unknown number of members as 0.
fn without_default_count(schema: &mut Schema) {
    if let Some(Value::Object(count)) = schema.pointer_mut("/properties/readyMembers") {
        count.remove("default");
    }
}

impl RaftClusterStatus {
    /// Members that serve; `None` if they could not be observed.
    #[must_use]
    pub fn serving(&self) -> Option<i32> {
        let is_unknown = |condition: &Condition| condition.type_ == "Available" && condition.status == "Unknown";
        (!self.conditions.iter().any(is_unknown)).then_some(self.ready_members)
    }
}

/// An image that cannot read a member's volume.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RejectedImage {
    /// The image.
    pub image: String,
    /// The member.
    pub member: String,
    /// UID of its claim. The rejection ends with that claim.
    pub claim_uid: String,
}

/// A keyspace, as the shard map has it.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceSummary {
    /// Its name.
    pub name: String,
    /// Shards that exist.
    pub current_shards: i32,
    /// The shards; at most 128 of all keyspaces together.
    #[serde(default)]
    pub shards: Vec<ShardState>,
}

/// What members served with last, apart from their image.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServedMembers {
    /// The hash in the annotation of their pods.
    pub workload_hash: String,
    /// Their spec.podTemplate.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(schema_with = "any_object")]
    pub pod_template: PodTemplate,
    /// Their spec.image.pullSecrets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pull_secrets: Vec<String>,
}

fn is_default(template: &PodTemplate) -> bool {
    *template == PodTemplate::default()
}

/// The member that tries a change before the others.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Trial {
    /// Its name.
    pub member: String,
    /// The generation of the spec with this change.
    // A later edit ends the trial: if the same change is declared again, a lost pod must not try it.
    pub generation: i64,
    /// The hash in the annotation of pods with this change.
    pub workload_hash: String,
}

/// One member.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// `<cluster>-<ordinal>`.
    pub name: String,
    /// Ordinal.
    pub ordinal: i32,
    /// The id that lives in its volume; none before its first boot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member_id: Option<String>,
    /// Leader, Voter, NonVoter, Learner or None.
    pub role: String,
    /// Whether it serves linearizable requests, and clients reach it.
    pub ready: bool,
    /// Why not, or what is going on; empty when ready.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// Replication lag in log entries, as the leader sees it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<i64>,
    /// Replicas of shards that it holds; absent if not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<i32>,
    /// Whether it is being drained of its replicas.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub draining: bool,
    /// The Kubernetes node or machine that it runs on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Version of the binary that it runs, or ran last.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

/// Status of a `ShardLayout`.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ShardLayoutStatus {
    /// The generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready, Progressing, Degraded.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// Shards that exist: what the scale subresource reports.
    pub current_shards: i32,
    /// Where the keyspace's revisions come from: Dense or Sequenced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revisions: Option<String>,
    /// Where clients reach the keyspace, `host:port`; absent where only a name tells it apart (a host whose first label is the
    /// keyspace's name leads to it).
    #[serde(skip_serializing_if = "Option::is_none")]
    pub endpoint: Option<String>,
    /// Identifies the keyspace and the versions of the password Secrets that were last applied to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub passwords_version: Option<String>,
    /// Bytes of all shards together, approximately.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,
    /// The same for people, such as 1.5G, in powers of 1024.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<String>,
    /// The RaftCluster in which the tenant lives now: movedTo, or else spec.clusterRef.name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// Bytes of history that clients have compacted, approximately.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retained_bytes: Option<i64>,
    /// The shards, in order of their ranges; of many, those that need attention first.
    #[schemars(length(max = 128))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["id"]))]
    pub shards: Vec<ShardState>,
    /// Shards that exist and are not listed, because there are too many for one object.
    #[serde(skip_serializing_if = "is_zero")]
    pub shards_not_listed: i32,
    /// What is being done to the shards, oldest first.
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["id"]))]
    pub operations: Vec<LayoutOperation>,
    /// Keys at which busy shards could be split. Empty with spec.maxShards, which splits them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["key"]))]
    pub suggested_splits: Vec<SuggestedSplit>,
    /// The UID of the tenant that the layout had last. It stays through rollbacks and restores.
    #[serde(rename = "tenantUID", skip_serializing_if = "Option::is_none")]
    pub tenant_uid: Option<String>,
    /// The UID of a tenant that another layout had while this one claimed its keyspace. Only spec.tenantUID adopts that tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub refused_tenant: Option<String>,
    /// Changes with each rollback and restore. A RaftRestore names it in spec.replace.state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// The tenant's backups, if its cluster or an earlier one has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<TenantBackup>,
    /// Of a standby that is loaded: by how many seconds it is behind its tenant's home at most, in steps that double from 30.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby_lag_seconds: Option<i64>,
    /// The hours within which the quota is forecast to be used up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub full_within_hours: Option<i64>,
    /// The users of spec.auth that were applied last. They are deleted if that field is removed.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<String>,
    /// Whether the certificates of the cluster's clients open the keyspace. Absent for default, and until all members run 0.2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub admits_cluster_clients: Option<bool>,
    /// Identifies the recipients, CAs and users that were in force last. A deleted layout stays until they are those of its spec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access_version: Option<String>,
    /// Digests of the keyspace's own client CAs.
    #[serde(rename = "clientCAs", skip_serializing_if = "Vec::is_empty")]
    pub client_cas: Vec<String>,
    /// The last removal of one of these CAs, or of the cluster's clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revocation: Option<Revocation>,
    /// The RaftCluster to which the tenant has moved last. It counts in place of spec.clusterRef, which may be changed to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moved_to: Option<String>,
}

/// The backups of one tenant.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TenantBackup {
    /// The times that can be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restorable: Option<crate::RestorableWindow>,
    /// Why the tenant is not being saved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The RaftCluster whose backups these are. After a move it is the former one, until the new one has saved the tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    /// When a newer saved state is due. AlthingBackupOverdue fires half an hour later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub due_at: Option<Time>,
}

/// The removal of a client CA. The operator tells it to members that lag behind the meta group.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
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

fn is_zero(number: &i32) -> bool {
    *number == 0
}

impl ShardLayoutStatus {
    /// The most shards that are listed: with a few hundred bytes each, the object stays small enough to be written often.
    pub const MAX_SHARDS: usize = 128;
    /// The most operations that are listed; the cluster itself runs few at a time.
    pub const MAX_OPERATIONS: usize = 16;
    /// The most splits that are suggested.
    pub const MAX_SUGGESTED: usize = 8;
}

/// One shard.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardState {
    /// Raft group.
    pub id: i64,
    /// What it holds: the first key, and the first that it does not hold; of a hash keyspace, slots.
    #[serde(default)]
    pub range: String,
    /// Serving, Starting, NoLeader, Splitting, Merging, Moving, Behind, or Unknown.
    #[serde(default)]
    pub state: String,
    /// The leader's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Names of the voters.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub voters: Vec<String>,
    /// Bytes that it holds, approximately.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,
    /// Approximate replication lag of its slowest voter, in log entries.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<i64>,
    /// Whether it is idle and hibernates.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub hibernating: bool,
}

/// A key at which a busy shard could be split.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SuggestedSplit {
    /// The key, as spec.partitioning.range.splitKeys has it.
    pub key: String,
    /// Which shard is busy, and how much.
    pub reason: String,
}

/// Something that is being done to the shards.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LayoutOperation {
    /// Its number, for `althing` and the admin API.
    pub id: i64,
    /// Split, Merge, Move, Create, Sequence or Drop.
    pub kind: String,
    /// The shards that it is about.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub shards: Vec<i64>,
    /// Its current phase.
    #[serde(default)]
    pub phase: String,
    /// Why it is done.
    #[serde(default)]
    pub reason: String,
}
