//! `RaftCluster`: the members of a cluster.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::auto_compaction::AutoCompaction;
use crate::object_templates::{CertificateTemplate, ExtraMetadata, ServiceTemplate};
use crate::otlp::Otlp;
use crate::pod_template::PodTemplate;
use crate::status::RaftClusterStatus;

/// A replicated, etcd-compatible key-value cluster.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "althing.dev",
    version = "v1alpha1",
    kind = "RaftCluster",
    plural = "raftclusters",
    shortname = "rcl",
    category = "althing",
    namespaced,
    status = "RaftClusterStatus",
    derive = "PartialEq",
    doc = "A replicated, etcd-compatible key-value cluster: its members, their version, volumes and placement.",
    scale(
        spec_replicas_path = ".spec.members",
        status_replicas_path = ".status.currentMembers",
        label_selector_path = ".status.selector"
    ),
    printcolumn(name = "Members", type_ = "integer", json_path = ".spec.members"),
    printcolumn(name = "Serving", type_ = "integer", json_path = ".status.readyMembers", description = "members that serve"),
    printcolumn(name = "Version", type_ = "string", json_path = ".spec.version"),
    printcolumn(name = "Leader", type_ = "string", json_path = ".status.leader"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Tenants", type_ = "integer", json_path = ".status.tenants", description = "keyspaces besides default"),
    printcolumn(
        name = "Message", type_ = "string", priority = 1,
        json_path = ".status.conditions[?(@.type=='Ready')].message"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("size(self.metadata.name) <= 40")
        .message("metadata.name must be at most 40 characters: pods, volumes and services add to it"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name must be a DNS label such as orders or orders-eu: small letters, digits and '-', starting with a letter; services are named after it"),
    validation = Rule::new("!(self.metadata.name in ['default', 'kubernetes']) && !self.metadata.name.endsWith('-peers')")
        .message("metadata.name must not be default or kubernetes, nor end in -peers: Kubernetes and other clusters have services and accounts of these names"),
    validation = Rule::new("!isQuantity(self.spec.storage.size) || !isQuantity(oldSelf.spec.storage.size) || quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size)) >= 0 || (has(self.status) && has(self.status.volumeSize) && isQuantity(self.status.volumeSize) && quantity(self.spec.storage.size).compareTo(quantity(self.status.volumeSize)) >= 0)")
        .message("spec.storage.size can grow but not shrink: volumes cannot be made smaller; write the size that they have or a larger one"),
    validation = Rule::new("(self.spec.tls.mode == 'Disabled') == (oldSelf.spec.tls.mode == 'Disabled') || !has(self.status) || !has(self.status.currentMembers) || self.status.currentMembers == 0")
        .message("spec.tls.mode cannot change to or from Disabled while members run: those with TLS and those without cannot talk to each other; write the mode as it was, or stop all members first (spec.members: 0)"),
    cel
)]
#[serde(rename_all = "camelCase")]
pub struct RaftClusterSpec {
    /// How many members: an odd number from 1 to 9, any from 11 to 1000, or 0 to stop the cluster for a while.
    /// With 0 no pod runs and every volume is kept; the same members come back with the old number. If a manifest leaves it out,
    /// `kubectl apply` keeps what `kubectl scale` has set.
    #[serde(default = "default_members")]
    #[schemars(range(min = 0, max = 1000))]
    #[x_kube(
        validation = Rule::new("self >= 0 && self <= 1000").message("spec.members must be 1, 3, 5, 7 or 9, from 11 to 1000, or 0 to stop all members"),
        validation = Rule::new("self % 2 == 1 || self == 0 || self > 10")
            .message("spec.members must be odd; write 1, 3, 5, 7 or 9, any number from 11 to 1000, or 0 to stop all members: an even number tolerates no more failures than one member fewer")
    )]
    pub members: i32,
    /// Version of the members' binary, the tag of their image. For a rollback, set the previous version.
    #[schemars(length(max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[0-9]+[.][0-9]+[.][0-9]+(-[0-9A-Za-z.-]+)?$')")
        .message("spec.version must be a version such as 0.2.0 or 0.3.0-rc.1, without a leading v"))]
    pub version: String,
    /// Where the members' image comes from, if not from the operator's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<ImageOverride>,
    /// The members' volumes.
    pub storage: Storage,
    /// Saves all keyspaces continuously, by the RaftBackupSchedule NAME-cluster. Changing or removing it deletes no backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<crate::ClusterBackup>,
    /// The backup that a new cluster starts from. Clients are refused until it is restored. It has no effect on one that
    /// already serves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_from: Option<crate::RestoreSource>,
    /// TLS for clients, peers and the admin API.
    #[serde(default)]
    pub tls: Tls,
    /// Further host names by which clients reach the keyspace `default` on the shared port; those of the cluster's Services need no
    /// entry. Only the first label counts, and no keyspace can take it. A change causes a rolling restart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 253)))]
    #[x_kube(validation = Rule::new("self.all(host, host.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*$'))")
        .message("spec.hostNames must be host names such as db.example.com, without a scheme, port or wildcard"))]
    pub host_names: Vec<String>,
    /// Traces.
    #[serde(default)]
    pub telemetry: Telemetry,
    /// Request limits; etcd's defaults if not given.
    #[serde(default, skip_serializing_if = "Limits::is_default")]
    pub limits: Limits,
    /// Compacts the history of every keyspace, for clients that do not. A change causes a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auto_compaction: Option<AutoCompaction>,
    /// Labels and annotations for all objects that the operator creates for the cluster. No member restarts. A key that is
    /// removed here may stay on existing objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inherited_metadata: Option<ExtraMetadata>,
    /// The clients' Service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<ServiceTemplate>,
    /// Labels and annotations of the members' ServiceAccount.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_account: Option<ExtraMetadata>,
    /// Placement and size of the members' pods.
    #[serde(default)]
    pub pod_template: PodTemplate,
    /// While true, the operator does not scale, upgrade or replace members. It still updates the status, and recreates
    /// lost or evicted pods with the settings that last served.
    #[serde(default)]
    pub paused: bool,
    /// Any change causes a rolling restart, the leader last. Use the current time, such as 2026-01-31T12:00:00Z.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub restarted_at: Option<String>,
    /// Seconds after which a member on an unreachable node is replaced: a new member copies the data from the others,
    /// and the old volume is deleted. The others must have a quorum. With 0, a member is replaced only when you delete
    /// its volume claim.
    #[serde(default = "default_replace_lost_after")]
    #[schemars(range(min = 0, max = 604_800))]
    #[x_kube(validation = Rule::new("self == 0 || (self >= 60 && self <= 604800)")
        .message("spec.replaceLostMembersAfterSeconds must be from 60 (a minute) to 604800 (a week), or 0 for never"))]
    pub replace_lost_members_after_seconds: i32,
    /// Retention policy for volumes that are no longer needed.
    #[serde(default)]
    pub volume_retention: VolumeRetention,
}

fn default_members() -> i32 {
    3
}

/// Longer than a node takes to restart, and than a rack takes to get its power back; a copy of the data costs more than waiting.
fn default_replace_lost_after() -> i32 {
    900
}

/// Where the members' image comes from.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ImageOverride {
    /// Registry and repository, without tag.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub repository: Option<String>,
    /// Tag; `spec.version` if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub tag: Option<String>,
    /// Image pull policy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pull_policy: Option<PullPolicy>,
    /// Names of image pull Secrets in the cluster's namespace, in addition to those in the operator's settings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 253)))]
    pub pull_secrets: Vec<String>,
}

/// When an image is pulled.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PullPolicy {
    /// At every start.
    Always,
    /// If the node does not have it.
    IfNotPresent,
    /// Never: it must be on the node.
    Never,
}

/// A member's volume.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Size of each volume. It can grow, if the storage class allows expansion. It can go back to the size that the volumes have, and
    /// never below.
    #[schemars(length(min = 1, max = 32))]
    #[x_kube(validation = Rule::new("isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))")
        .message("spec.storage.size must be a positive quantity such as 10Gi"))]
    pub size: String,
    /// Storage class of new volumes; the Kubernetes cluster's default if not given. Existing volumes stay in their class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 253))]
    pub storage_class_name: Option<String>,
}

/// TLS for clients, peers and the admin API.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.issuerRef) == (self.mode == 'CertManager')")
        .message("spec.tls.issuerRef names the issuer of cert-manager: write it with mode CertManager, and only then"),
    validation = Rule::new("!has(self.certificate) || self.mode == 'CertManager'")
        .message("spec.tls.certificate is for cert-manager: write it only with mode CertManager"),
    validation = Rule::new("has(self.secretName) == (self.mode == 'Provided')")
        .message("spec.tls.secretName names the Secret with the members' certificate: write it with mode Provided, and only then")
)]
pub struct Tls {
    /// Where certificates come from. With Disabled there are none, and everything is sent in plain text.
    #[serde(default)]
    pub mode: TlsMode,
    /// The issuer of cert-manager that signs certificates, in mode CertManager.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issuer_ref: Option<IssuerRef>,
    /// Subject, key type and names of the Certificates, in mode CertManager.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<CertificateTemplate>,
    /// The Secret with the certificate for all members, in mode Provided: tls.crt, tls.key, and the CA bundle in
    /// ca.crt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// Additional SANs (host names and IP addresses) for the members' certificate, in the modes Auto and CertManager.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 253)))]
    #[x_kube(validation = Rule::new("self.all(host, host.matches('^([*][.])?[A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?$|^[0-9A-Fa-f:.]+$'))")
        .message("spec.tls.hosts must be host names such as orders.example.com, or addresses such as 10.0.0.7"))]
    pub hosts: Vec<String>,
    /// Any change rotates the cluster's CA, in mode Auto. Use the current time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    pub authority_renewed_at: Option<String>,
    /// Seconds that clients have to load new files during a CA rotation; a week if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0, max = 31_536_000))]
    #[x_kube(validation = Rule::new("self >= 0 && self <= 31536000")
        .message("spec.tls.clientsFollowSeconds must be from 0 to 31536000 (a year)"))]
    pub clients_follow_seconds: Option<i32>,
}

/// Where certificates come from.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TlsMode {
    /// The operator signs them with the cluster's own CA.
    #[default]
    Auto,
    /// cert-manager signs them.
    CertManager,
    /// You provide them in a Secret.
    Provided,
    /// There are none: traffic is not encrypted.
    Disabled,
}

/// An issuer of cert-manager.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct IssuerRef {
    /// Name of the issuer.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Its kind, such as Issuer or ClusterIssuer.
    #[serde(default = "issuer")]
    #[schemars(length(min = 1, max = 63))]
    pub kind: String,
    /// Its API group.
    #[serde(default = "cert_manager")]
    #[schemars(length(min = 1, max = 253))]
    pub group: String,
}

fn issuer() -> String {
    "Issuer".to_owned()
}

fn cert_manager() -> String {
    "cert-manager.io".to_owned()
}

/// Request limits.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Limits {
    /// Bytes of the largest request that writes (etcd's `--max-request-bytes`); 1572864 if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_485_760))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 10485760")
        .message("spec.limits.maxRequestBytes must be from 1 to 10485760; larger values belong into several keys"))]
    pub max_request_bytes: Option<i64>,
    /// Comparisons or operations of a transaction (etcd's `--max-txn-ops`); 128 if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 10_000))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 10000")
        .message("spec.limits.maxTxnOps must be from 1 to 10000"))]
    pub max_txn_ops: Option<i64>,
}

impl Limits {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// The members' settings that differ from their defaults, by name.
    pub fn settings(&self) -> impl Iterator<Item = (&'static str, i64)> {
        let settings = [
            ("max_request_bytes", self.max_request_bytes),
            ("max_txn_ops", self.max_txn_ops),
        ];
        settings.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }
}

/// Traces.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Telemetry {
    /// Where traces and metrics go; nowhere if not given. Metrics are always served for Prometheus too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub otlp: Option<Otlp>,
    /// Fraction of requests that are traced, from 0 to 1.
    #[serde(default = "default_sample_ratio")]
    #[schemars(range(min = 0.0, max = 1.0))]
    #[x_kube(validation = Rule::new("self >= 0.0 && self <= 1.0")
        .message("spec.telemetry.sampleRatio must be from 0 to 1, such as 0.05 for one request in twenty"))]
    pub sample_ratio: f64,
}

impl Default for Telemetry {
    fn default() -> Self {
        Self {
            otlp: None,
            sample_ratio: default_sample_ratio(),
        }
    }
}

fn default_sample_ratio() -> f64 {
    0.05
}

/// What becomes of volumes that are no longer needed (the same words as a StatefulSet's
/// `persistentVolumeClaimRetentionPolicy`).
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeRetention {
    /// When a member is removed by scaling down. The data are copies of what the others hold.
    #[serde(default = "delete")]
    pub when_scaled: Retention,
    /// When the cluster is deleted. A cluster of the same name takes retained volumes over.
    #[serde(default = "retain")]
    pub when_deleted: Retention,
}

impl Default for VolumeRetention {
    fn default() -> Self {
        Self {
            when_scaled: delete(),
            when_deleted: retain(),
        }
    }
}

fn delete() -> Retention {
    Retention::Delete
}

fn retain() -> Retention {
    Retention::Retain
}

/// Whether a volume is kept.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retention {
    /// Kept until a person deletes it.
    Retain,
    /// Deleted.
    Delete,
}
