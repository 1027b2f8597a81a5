//! What `RaftBackup`, `RaftBackupSchedule` and `RaftRestore` have in common.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A cluster in the same namespace.
#[derive(JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupCluster {
    /// Name of the RaftCluster.
    #[schemars(length(min = 1, max = 40))]
    pub name: String,
}

/// Backup storage: exactly one of S3, GCS, Azure and a volume, with the credentials to read it.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(given, given)")
    .message("spec.storage takes exactly one of `s3: {bucket: ...}`, `gcs`, `azure` and `volume: {claimName: ...}`"))]
pub struct BackupStorage {
    /// An S3 or S3-compatible bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Storage>,
    /// A Google Cloud Storage bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gcs: Option<GcsStorage>,
    /// An Azure Blob Storage container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub azure: Option<AzureStorage>,
    /// A volume in the same namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volume: Option<VolumeStorage>,
    /// The Secret whose entry `key` encrypts the backups: 32 random bytes in base64 (`openssl rand -base64 32`). Without one they
    /// are not encrypted. Keep a copy elsewhere: without the key nothing can be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub key_secret_name: Option<String>,
}

/// An S3 bucket.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct S3Storage {
    /// Name of the bucket.
    #[schemars(length(min = 3, max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9][a-z0-9.-]*[a-z0-9]$')")
        .message("spec.storage.s3.bucket must be the name of a bucket, without s3:// and without a folder"))]
    pub bucket: String,
    /// Key prefix in the bucket; the whole bucket if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')")
        .message("spec.storage.s3.folder must be a path such as production/orders, without slashes at its ends"))]
    pub folder: Option<String>,
    /// The bucket's region, such as eu-central-1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub region: Option<String>,
    /// The server's URL, if it is not Amazon's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    #[x_kube(validation = Rule::new("self.matches('^https?://[^/@]+/?$')")
        .message("spec.storage.s3.endpoint must be a URL such as https://minio.storage.svc:9000, without a user and a path"))]
    pub endpoint: Option<String>,
    /// Calls BUCKET.HOST in place of HOST/BUCKET, for servers that demand it. `endpoint` names the server alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub virtual_hosted_style: Option<bool>,
    /// The Secret with the entries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and optionally AWS_SESSION_TOKEN.
    /// Without it, the Job uses the cloud identity of its ServiceAccount.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
    /// The Secret whose entry `ca.crt` has the CA bundle (PEM) that verifies the server. It replaces the public CAs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub ca_secret_name: Option<String>,
}

/// A Google Cloud Storage bucket.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GcsStorage {
    /// Name of the bucket.
    #[schemars(length(min = 1, max = 222))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9][a-z0-9._-]+[a-z0-9]$')")
        .message("spec.storage.gcs.bucket must be the name of a bucket, without gs:// and without a folder"))]
    pub bucket: String,
    /// Name prefix in the bucket; none if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')")
        .message("spec.storage.gcs.folder must be a path such as production/orders, without slashes at its ends"))]
    pub folder: Option<String>,
    /// The Secret whose entry GOOGLE_SERVICE_ACCOUNT_KEY has a key in JSON. Without it, the Job uses workload identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
}

/// An Azure Blob Storage container.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AzureStorage {
    /// Name of the storage account.
    #[schemars(length(min = 1, max = 24))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]{3,24}$')")
        .message("spec.storage.azure.account must be the name of a storage account, without its domain"))]
    pub account: String,
    /// Name of the container.
    #[schemars(length(min = 1, max = 63))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9][a-z0-9-]+[a-z0-9]$')")
        .message("spec.storage.azure.container must be the name of a container, without az:// and without a folder"))]
    pub container: String,
    /// Name prefix in the container; none if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')")
        .message("spec.storage.azure.folder must be a path such as production/orders, without slashes at its ends"))]
    pub folder: Option<String>,
    /// The account's URL, if it is not in Azure's public cloud.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    #[x_kube(validation = Rule::new("self.matches('^https?://[^@?]+$')")
        .message("spec.storage.azure.endpoint must be a URL such as https://ACCOUNT.blob.core.usgovcloudapi.net, without a token"))]
    pub endpoint: Option<String>,
    /// The Secret with the entry AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN. Without it, the Job uses workload identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: Option<String>,
}

/// A volume for backups.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeStorage {
    /// The name of its PersistentVolumeClaim.
    #[schemars(length(min = 1, max = 253))]
    pub claim_name: String,
    /// Directory in the volume; its root if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z0-9_][A-Za-z0-9._-]*(/[A-Za-z0-9_][A-Za-z0-9._-]*)*$')")
        .message("spec.storage.volume.folder must be a path such as production/orders, without slashes at its ends"))]
    pub folder: Option<String>,
}

/// Retention policy. A backup that a retained one depends on is retained too.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupRetention {
    /// Number of full backups to keep.
    #[serde(default = "week_of_days")]
    #[schemars(range(min = 1, max = 10_000))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 10000").message("spec.keep.backups must be from 1 to 10000"))]
    pub backups: i32,
    /// Also keep what point-in-time recovery needs for this many days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3650))]
    #[x_kube(validation = Rule::new("self >= 1 && self <= 3650")
        .message("spec.keep.days must be from 1 to 3650 (ten years)"))]
    pub days: Option<i32>,
}

impl Default for BackupRetention {
    fn default() -> Self {
        Self {
            backups: week_of_days(),
            days: None,
        }
    }
}

fn week_of_days() -> i32 {
    7
}

/// Status of a `RaftBackup` or `RaftRestore`.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BackupRunStatus {
    /// The generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready, Progressing, Degraded.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// Waiting, Running, Complete or Failed. The last two are final.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// When it completed or failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<Time>,
    /// The newest revision that was saved, or restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
    /// How many changes were saved, or restored; of a full backup, how many keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes: Option<i64>,
    /// Bytes that were written to the storage, or read from it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,
    /// The UID of the RaftCluster that this is bound to. It never acts on a later cluster of the same name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_uid: Option<String>,
    /// The times that can be restored from the storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restorable: Option<RestorableWindow>,
    /// The ids of the keyspaces that were saved.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub keyspace_ids: Vec<i64>,
    /// The id of the cluster whose backups were restored, or that was saved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub history: Option<String>,
    /// Says which other cluster writes the same backups to the storage.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub conflict: Option<String>,
}

/// The times that can be restored. Between full backups, that needs a continuous one.
#[derive(JsonSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RestorableWindow {
    /// The oldest one. Only full backups report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Time>,
    /// The newest one. It may stand still while no key changes.
    pub until: Time,
}
