//! `RaftRestore`: loads backups into a new cluster, or into one keyspace.

#![allow(
    unreachable_pub,
    reason = "the derives write `pub` items of their own into this private module"
)]

use kube::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::JobPodTemplate;
use crate::backup_storage::{BackupCluster, BackupRunStatus, BackupStorage};
use crate::names::DEFAULT_KEYSPACE;

/// Loads backups into a cluster or a keyspace that has never had a key.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "althing.dev",
    version = "v1alpha1",
    kind = "RaftRestore",
    plural = "raftrestores",
    shortname = "rrs",
    category = "althing",
    namespaced,
    status = "BackupRunStatus",
    derive = "PartialEq",
    doc = "Loads backups into a new RaftCluster, or into one keyspace that has never had a key.",
    selectable = ".spec.clusterRef.name",
    printcolumn(name = "Cluster", type_ = "string", json_path = ".spec.clusterRef.name"),
    printcolumn(name = "Keyspace", type_ = "string", json_path = ".spec.keyspace"),
    printcolumn(name = "All", type_ = "boolean", json_path = ".spec.allKeyspaces"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Revision", type_ = "integer", json_path = ".status.revision"),
    printcolumn(
        name = "Message", type_ = "string", priority = 1,
        json_path = ".status.conditions[?(@.type=='Ready')].message"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    validation = Rule::new("size(self.metadata.name) <= 55").message("metadata.name must be at most 55 characters: a Job is named after it"),
    validation = Rule::new("self.spec == oldSelf.spec").message("spec cannot change: a restore happens once; make another RaftRestore"),
    cel
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("!has(self.revision) || !has(self.time)")
        .message("spec.revision and spec.time both say what to restore; write one of them, or none for the newest state"),
    validation = Rule::new("!has(self.allKeyspaces) || !self.allKeyspaces || ((!has(self.keyspace) || self.keyspace == 'default') && !has(self.savedKeyspace) && !has(self.revision) && !has(self.prefix))")
        .message("spec.allKeyspaces takes only spec.time: keyspace, savedKeyspace, revision and prefix are about one keyspace"),
    validation = Rule::new("!has(self.test) || !self.test || (has(self.keyspace) && self.keyspace.startsWith('restore-test-'))")
        .message("spec.test deletes the keyspace afterwards, so spec.keyspace must begin with restore-test-"),
    validation = Rule::new("!has(self.replace) || self.replace.confirmKeyspace == (has(self.keyspace) ? self.keyspace : 'default')")
        .message("spec.replace discards the keys of spec.keyspace; to consent, write its name into spec.replace.confirmKeyspace"),
    validation = Rule::new("!has(self.replace) || (!has(self.prefix) && (!has(self.test) || !self.test))")
        .message("spec.replace is for a whole keyspace, and takes neither spec.prefix nor spec.test"),
    validation = Rule::new("!has(self.replace) || (self.replace.saveAs != self.replace.confirmKeyspace && (!has(self.savedKeyspace) || self.replace.saveAs != self.savedKeyspace))")
        .message("spec.replace.saveAs must be a name that no keyspace has, such as blue-before-rollback"),
    validation = Rule::new("!has(self.skipUnsaved) || !self.skipUnsaved || (has(self.time) && !has(self.keyspace) && !has(self.savedKeyspace) && !has(self.prefix) && !has(self.replace)) || (has(self.time) && has(self.allKeyspaces) && self.allKeyspaces)")
        .message("spec.skipUnsaved is for a restore of all keyspaces to spec.time")
)]
pub struct RaftRestoreSpec {
    /// The cluster, in the same namespace. It may be declared together with this object.
    pub cluster_ref: BackupCluster,
    /// The only keyspace to load. Without spec.replace, it must not have had a key. If there is none, it is made. If not given, all are
    /// restored, into a cluster without keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')")
        .message("spec.keyspace must be the name of a keyspace, such as default"))]
    pub keyspace: Option<String>,
    /// As naming no keyspace, but refuses a storage that has only backups of default.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all_keyspaces: bool,
    /// Where the backup is.
    pub storage: BackupStorage,
    /// Changes to the pods of the Jobs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_template: Option<JobPodTemplate>,
    /// The keyspace that was saved, if it had another name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40))]
    #[x_kube(validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')")
        .message("spec.savedKeyspace must be the name of a keyspace, such as default"))]
    pub saved_keyspace: Option<String>,
    /// Restores the keys as they were at this revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    #[x_kube(validation = Rule::new("self >= 1").message("spec.revision must be at least 1"))]
    pub revision: Option<i64>,
    /// Point-in-time recovery: restores the keys as they were at this time, such as 2026-01-31T12:00:00Z.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    #[x_kube(validation = Rule::new("self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]+)?(Z|[+-][0-9]{2}:[0-9]{2})$')")
        .message("spec.time must be a time such as 2026-01-31T12:00:00Z"))]
    pub time: Option<String>,
    /// States that keyspaces whose backups lack spec.time may stay closed. Otherwise they refuse the restore of all.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skip_unsaved: bool,
    /// The id of the cluster whose backups to take. Needed if several have written to the storage; the
    /// restore then lists them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(regex(pattern = r"^[0-9a-f]{16}$"))]
    pub history: Option<String>,
    /// Restores only keys with this prefix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub prefix: Option<String>,
    /// States that all keys with the prefix are meant, although it ends inside a name, as /shop does in /shop-config.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub owns_prefix: bool,
    /// States that the keys need no login here, although they may have needed one and the backup lacks its users.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_login_needed: bool,
    /// Makes this a restore test: the keyspace is deleted afterwards.
    #[serde(default)]
    pub test: bool,
    /// Rolls back a keyspace that serves: its keys are backed up, and then replaced. Its address, certificates and users stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replace: Option<KeyspaceReplacement>,
}

impl RaftRestoreSpec {
    /// The keyspace that is loaded. A restore of all closes `default` first.
    #[must_use]
    pub fn target(&self) -> &str {
        self.keyspace.as_deref().unwrap_or(DEFAULT_KEYSPACE)
    }

    /// Whether all keyspaces are restored. Objects that release 0.1 stored name `default`, also beside `allKeyspaces`.
    #[must_use]
    pub fn is_of_all(&self) -> bool {
        let names = [&self.keyspace, &self.saved_keyspace, &self.prefix];
        self.all_keyspaces
            || names.iter().all(|name| name.is_none()) && self.revision.is_none() && self.replace.is_none()
    }
}

/// The consent to replace the keys of a keyspace.
#[derive(schemars::JsonSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyspaceReplacement {
    /// The name of the keyspace, once more.
    #[schemars(length(min = 1, max = 40))]
    pub confirm_keyspace: String,
    /// A new name in spec.storage for the backup of the replaced keys. As savedKeyspace of another restore, it undoes this one.
    /// It also names this order, which is spent after one attempt.
    #[schemars(length(max = 40), regex(pattern = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"))]
    pub save_as: String,
    /// The status.state of the ShardLayout. The rollback is refused if the keyspace has another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 27), regex(pattern = r"^[0-9a-f]{16}-[0-9]{1,10}$"))]
    pub state: Option<String>,
    /// Also replaces a keyspace whose shards are lost. Writes that no backup has are lost too.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// The UID of the tenant whose backup to take, if that is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 27), regex(pattern = r"^[0-9a-f]{16}-[0-9]{1,10}$"))]
    pub saved_tenant: Option<String>,
    /// After so many days, a backup of all keyspaces to the same storage deletes saveAs. Not given: it is kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 3650))]
    pub keep_days: Option<i32>,
}

impl KeyspaceReplacement {
    /// The consent for a keyspace.
    #[must_use]
    pub fn new(confirm_keyspace: String, save_as: String) -> Self {
        Self {
            confirm_keyspace,
            save_as,
            state: None,
            force: false,
            saved_tenant: None,
            keep_days: None,
        }
    }
}
