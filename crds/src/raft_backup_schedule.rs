//! `RaftBackupSchedule`: makes backups of a cluster, and tests that they can be restored.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::JobPodTemplate;
use crate::backup_storage::{BackupCluster, BackupRetention, BackupStorage, RestorableWindow};

/// Makes backups of a cluster, and tests that they can be restored.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "althing.dev",
    version = "v1alpha1",
    kind = "RaftBackupSchedule",
    plural = "raftbackupschedules",
    shortname = "rbs",
    category = "althing",
    namespaced,
    status = "RaftBackupScheduleStatus",
    derive = "PartialEq",
    doc = "Makes backups of one or all keyspaces of a RaftCluster, keeps as many as declared, and tests that they can be restored.",
    selectable = ".spec.clusterRef.name",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Keyspace", type_ = "string", json_path = ".spec.keyspace"),
    printcolumn(name = "All", type_ = "boolean", json_path = ".spec.allKeyspaces"),
    printcolumn(name = "Ready", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].status"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.conditions[?(@.type=='Ready')].reason"),
    printcolumn(name = "Covered", type_ = "string", json_path = ".status.conditions[?(@.type=='KeyspacesCovered')].status"),
    printcolumn(name = "Last backup", type_ = "date", json_path = ".status.lastBackupAt"),
    printcolumn(name = "Last test", type_ = "date", json_path = ".status.lastTestAt"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("size(self.metadata.name) <= 36 && self.metadata.name.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')")
        .message("metadata.name must be a DNS label of at most 36 characters, such as orders-daily: backups and a keyspace for tests are named after it"),
    cel
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.allKeyspaces) || !self.allKeyspaces || !has(self.keyspace) || self.keyspace == 'default'")
        .message("spec.allKeyspaces and spec.keyspace both say what to save; write one of them"),
    validation = Rule::new("!has(self.timeZone) || has(self.cron)").message("spec.timeZone is that of spec.cron; write both")
)]
pub struct RaftBackupScheduleSpec {
    /// The cluster, in the same namespace.
    pub cluster_ref: BackupCluster,
    /// The only keyspace to save. If not given, all are saved, with their layouts and users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')")
        .message("spec.keyspace must be the name of a keyspace, such as default"))]
    pub keyspace: Option<String>,
    /// The same as naming no keyspace.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all_keyspaces: bool,
    /// The Secret with username and password of a user with the role root, if a keyspace has users. Saving all with TLS needs none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub user_secret_name: Option<String>,
    /// Where backups are stored.
    pub storage: BackupStorage,
    /// Changes to the pods of the Jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<JobPodTemplate>,
    /// Seconds from one full backup to the next; a day if not given.
    #[serde(default = "day")]
    #[schemars(range(min = 300, max = 31_536_000))]
    #[x_kube(validation = Rule::new("self >= 300 && self <= 31536000")
        .message("spec.everySeconds must be from 300 (five minutes) to 31536000 (a year)"))]
    pub every_seconds: i32,
    /// When full backups begin, such as "30 2 * * *", in place of everySeconds. The first one begins at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    #[x_kube(validation = Rule::new("self.matches('^(@[a-z]+|[^ ]+( +[^ ]+){4})$')")
        .message("spec.cron must have five fields (minute, hour, day, month, weekday), such as '30 2 * * *'"))]
    pub cron: Option<String>,
    /// The IANA time zone of cron, such as Europe/Berlin; UTC if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub time_zone: Option<String>,
    /// Continuous backup between full backups, for point-in-time recovery with an RPO of seconds.
    #[serde(default)]
    pub continuous: bool,
    /// Retention policy.
    #[serde(default)]
    pub keep: BackupRetention,
    /// Periodic restore test of the newest backup. The saved keyspaces take turns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub test: Option<RestoreTest>,
    /// While true, no backup and no test begins.
    #[serde(default)]
    pub paused: bool,
}

impl RaftBackupScheduleSpec {
    /// The one keyspace that is saved; `None` for all. Objects that release 0.1 stored name `default` beside `allKeyspaces`.
    #[must_use]
    pub fn only_keyspace(&self) -> Option<&str> {
        self.keyspace.as_deref().filter(|_| !self.all_keyspaces)
    }
}

pub(crate) fn day() -> i32 {
    86_400
}

/// Restores the newest backup into a keyspace of its own, and deletes that afterwards.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreTest {
    /// Seconds from one test to the next; a week if not given.
    #[serde(default = "week")]
    #[schemars(range(min = 3600, max = 31_536_000))]
    #[x_kube(validation = Rule::new("self >= 3600 && self <= 31536000")
        .message("spec.test.everySeconds must be from 3600 (an hour) to 31536000 (a year)"))]
    pub every_seconds: i32,
    /// Each test takes one keyspace. Tests then follow each other so fast that all are reached within this time;
    /// 30 days if not given, or everySeconds if that is more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 3600, max = 31_536_000))]
    pub all_within_seconds: Option<i32>,
    /// The cluster to restore into, in the same namespace; the source cluster if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cluster_ref: Option<BackupCluster>,
}

fn week() -> i32 {
    604_800
}

/// Status of a `RaftBackupSchedule`.
#[derive(JsonSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RaftBackupScheduleStatus {
    /// The generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Ready, Progressing, Degraded, KeyspacesCovered, HomesRecorded.
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// Start time of the newest complete full backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_backup_at: Option<Time>,
    /// Start time of the newest successful restore test.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_test_at: Option<Time>,
    /// When the next full backup is due.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_backup_at: Option<Time>,
    /// The times that can be restored from the storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restorable: Option<RestorableWindow>,
}
