//! `RaftBackup`: one backup of one or all keyspaces.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::JobPodTemplate;
use crate::backup_storage::{BackupCluster, BackupRetention, BackupRunStatus, BackupStorage};

/// One backup of one or all keyspaces.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "althing.dev",
    version = "v1alpha1",
    kind = "RaftBackup",
    plural = "raftbackups",
    shortname = "rbk",
    category = "althing",
    namespaced,
    status = "BackupRunStatus",
    derive = "PartialEq",
    doc = "One backup of one or all keyspaces of a RaftCluster. Deleting it deletes nothing in the storage.",
    selectable = ".spec.clusterRef.name",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Keyspace", type_ = "string", json_path = ".spec.keyspace"),
    printcolumn(name = "All", type_ = "boolean", json_path = ".spec.allKeyspaces"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Revision", type_ = "integer", json_path = ".status.revision"),
    printcolumn(name = "Bytes", type_ = "integer", json_path = ".status.bytes"),
    printcolumn(
        name = "Message", type_ = "string", priority = 1,
        json_path = ".status.conditions[?(@.type=='Ready')].message"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("size(self.metadata.name) <= 55").message("metadata.name must be at most 55 characters: a Job is named after it"),
    validation = Rule::new("self.spec == oldSelf.spec").message("spec cannot change: a backup is made once; make another RaftBackup"),
    cel
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = Rule::new("!has(self.allKeyspaces) || !self.allKeyspaces || !has(self.keyspace) || self.keyspace == 'default'")
        .message("spec.allKeyspaces and spec.keyspace both say what to save; write one of them"))]
pub struct RaftBackupSpec {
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
    /// Where the backup is stored.
    pub storage: BackupStorage,
    /// Changes to the pods of the Jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<JobPodTemplate>,
    /// With false: a full backup at one revision. With true: continuous backup for point-in-time recovery, with an RPO
    /// of seconds, until this object is deleted. It starts with a full backup only if the storage has none.
    #[serde(default)]
    pub continuous: bool,
    /// Retention policy, applied after this backup; nothing is deleted if not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<BackupRetention>,
}

impl RaftBackupSpec {
    /// The one keyspace that is saved; `None` for all. Objects that release 0.1 stored name `default` beside `allKeyspaces`.
    #[must_use]
    pub fn only_keyspace(&self) -> Option<&str> {
        self.keyspace.as_deref().filter(|_| !self.all_keyspaces)
    }
}
