//! `spec.backup` of a cluster.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::raft_backup_schedule::day;
use crate::{BackupCluster, BackupRetention, BackupStorage, JobPodTemplate, RaftBackupScheduleSpec, RestoreTest};

/// So that extra full backups, as after an edit or a failure, do not shorten the restorable week.
const DAYS_KEPT: i32 = 7;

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
}

impl ClusterBackup {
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
