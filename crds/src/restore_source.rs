//! `spec.restoreFrom` of a cluster or layout.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::{BackupStorage, JobPodTemplate};

/// The backup that a new cluster or keyspace starts from.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreSource {
    /// Where the backup is.
    pub storage: BackupStorage,
    /// The one saved keyspace to restore. If not given, a cluster gets all keyspaces, and a layout the one of its name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40))]
    pub saved_keyspace: Option<String>,
    /// The point in time, such as 2026-01-31T12:00:00Z; the newest state if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64), extend("format" = "date-time"))]
    pub time: Option<String>,
    /// States that keyspaces of a cluster whose backups lack the time may stay closed. Otherwise they refuse the restore of all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_unsaved: bool,
    /// The id of the cluster whose backups to take. Needed if several have written to the storage; the
    /// restore then lists them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^[0-9a-f]{16}$"))]
    pub history: Option<String>,
    /// States that the keys need no login here, although they may have needed one and the backup lacks its users.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_login_needed: bool,
    /// Changes to the pod of the Job.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<JobPodTemplate>,
}
