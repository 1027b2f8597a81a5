//! `spec.backup` of a cluster.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::names::DAYS_KEPT;
use crate::raft_backup_schedule::day;
use crate::{BackupCluster, BackupRetention, BackupStorage, JobPodTemplate, RaftBackupScheduleSpec, RestoreTest};

/// Where a cluster saves all its keyspaces, continuously.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("(!has(self.storage.s3) || has(self.storage.s3.folder)) && (!has(self.storage.gcs) || has(self.storage.gcs.folder)) && (!has(self.storage.azure) || has(self.storage.azure.folder)) && (!has(self.storage.volume) || has(self.storage.volume.folder))")
        .message("spec.backup.storage needs a folder, such as s3: {bucket: backups, folder: production}"),
    validation = Rule::new("!has(self.timeZone) || has(self.cron)")
        .message("spec.backup.timeZone is that of spec.backup.cron; write both")
)]
pub struct ClusterBackup {
    /// Where backups are stored. Its folder is required.
    pub storage: BackupStorage,
    /// Retention policy; if not given, any time of the last seven days can be restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<BackupRetention>,
    /// When full backups begin, such as "30 2 * * *"; every 24 hours if not given. The first one begins at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    #[x_kube(validation = Rule::new("self.matches('^(@[a-z]+|[^ ]+( +[^ ]+){4})$')")
        .message("spec.backup.cron must have five fields (minute, hour, day, month, weekday), such as '30 2 * * *'"))]
    pub cron: Option<String>,
    /// The IANA time zone of cron, such as Europe/Berlin; UTC if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: Option<String>,
    /// Periodic restore test of the newest backup. The saved keyspaces take turns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test: Option<RestoreTest>,
    /// The Secret with username and password of a user with the role root. Only keyspaces with users and without TLS need it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub user_secret_name: Option<String>,
    /// Changes to the pods of the Jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<JobPodTemplate>,
    /// Passes tenants from one namespace to another. `kubectl althing promote` writes it. It acts once, so it can stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotion: Option<Promotion>,
}

/// An order to make a namespace the home of tenants that have been saved to the same location. Without force, the namespace that has
/// them must declare the same order, and removing it from either one leaves the tenants where they are.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promotion {
    /// The ids of the clusters that lose their tenants, from status.location.otherHomes.
    #[schemars(
        length(min = 1, max = 256),
        inner(regex(pattern = "^[0-9a-f]{16}$"), length(max = 16))
    )]
    pub from: Vec<String>,
    /// The status.clusterId of the cluster that has this order in the namespace that gets them.
    #[schemars(regex(pattern = "^[0-9a-f]{16}$"), length(max = 16))]
    pub to: String,
    /// The names of their keyspaces; if not given, all of them, and the right to create tenants.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1000), inner(length(min = 1, max = 63)))]
    pub keyspaces: Option<Vec<String>>,
    /// Takes them without their homes, and consents to the loss of all writes that those have not saved.
    #[serde(default)]
    pub force: bool,
    /// Any text. An order that is repeated needs another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub id: Option<String>,
}

impl Promotion {
    /// As a JSON merge patch, which leaves no field of an earlier order.
    #[must_use]
    pub fn merge_patch(&self) -> serde_json::Value {
        serde_json::json!({"from": self.from, "to": self.to, "keyspaces": self.keyspaces, "force": self.force, "id": self.id})
    }
}

/// What the location of `spec.backup` records.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LocationStatus {
    /// When it got its first record. A recent time after a loss means that the folder is mistyped, or has expired.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created_at: Option<Time>,
    /// Another namespace's planned promotion of this one's tenants. Copy it to spec.backup.promotion to consent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<Promotion>,
    /// Whether this cluster's planned promotion still has tenants to get.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_promoting: bool,
    /// The clusters outside of this namespace that have tenants there, or may create them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "atomic"))]
    pub other_homes: Vec<OtherHomeStatus>,
}

/// A cluster whose tenants a promotion can take.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct OtherHomeStatus {
    /// Its id.
    pub cluster_id: String,
    /// Its name, unless only its backups are known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Its keyspaces, with `default`.
    pub keyspaces: i32,
    /// Until when its last heartbeat shows them as saved. Later changes may be saved too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved_until: Option<Time>,
}

impl ClusterBackup {
    /// Whether it records the homes of tenants. A volume belongs to one site, so it is only a copy.
    #[must_use]
    pub fn records_homes(&self) -> bool {
        self.storage.volume.is_none()
    }

    /// The schedule that carries it out for the cluster of this name.
    #[must_use]
    pub fn schedule(&self, cluster: &str) -> RaftBackupScheduleSpec {
        let week = BackupRetention {
            days: Some(DAYS_KEPT),
            ..BackupRetention::default()
        };
        RaftBackupScheduleSpec {
            cluster_ref: BackupCluster {
                name: cluster.to_owned(),
            },
            keyspace: None,
            all_keyspaces: true,
            user_secret_name: self.user_secret_name.clone(),
            storage: self.storage.clone(),
            pod_template: self.pod_template.clone(),
            every_seconds: day(),
            cron: self.cron.clone(),
            time_zone: self.time_zone.clone(),
            continuous: true,
            keep: self.keep.clone().unwrap_or(week),
            test: self.test.clone(),
            paused: false,
        }
    }
}
