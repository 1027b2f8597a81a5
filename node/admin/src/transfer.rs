//! What the programs that back up, restore and move keyspaces share with the operator, whose Jobs they are.

mod keyspace_ids;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{DEFAULT_KEYSPACE, KeyspaceStatus};

/// How the name of the writer begins that a cluster's `spec.backup` has. Manifests record it.
pub const LOCATION_WRITER_PREFIX: &str = "cluster/";

/// More keyspace ids are packed in a termination message, so that Kubernetes does not cut it.
const LISTED_IDS_MAX: usize = 200;

/// The result of a transfer, or the state of a continuous backup. Each kind of transfer fills the fields that it knows.
///
/// A Job may outlive an upgrade of the operator, so fields keep their names and types. Times are in seconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TransferReport {
    /// The same for a person.
    #[serde(skip)]
    pub summary: String,
    /// The keyspace that was loaded.
    pub keyspace: Option<String>,
    /// The URL of the backups' location.
    pub place: Option<String>,
    /// Their name there.
    pub name: Option<String>,
    /// Their folder, which has the UID too for a later tenant of the name.
    pub folder: Option<String>,
    /// The UID of their tenant.
    pub tenant: Option<String>,
    /// The id of the cluster that has written them.
    pub history: Option<String>,
    /// The newest revision that was saved, or the one that a loaded keyspace goes on from.
    pub revision: Option<i64>,
    /// The newest revision that was restored.
    pub restored: Option<i64>,
    /// Keys and changes.
    pub changes: Option<u64>,
    /// About their bytes.
    pub bytes: Option<u64>,
    /// Whether the users did not come along.
    pub users_missing: bool,
    /// The keyspaces that were saved, in ascending order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub keyspace_ids: Vec<u32>,
    /// The start of the restorable window.
    pub from: Option<u64>,
    /// Its end.
    pub until: Option<u64>,
    /// Of a continuous backup, by the ids of keyspaces.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub keyspaces: BTreeMap<u32, KeyspaceProgress>,
    /// Keys that a backup lacks, because their values are lost.
    pub lost_keys: Option<usize>,
    /// Backups that were deleted. Jobs of 0.1.1 list their names.
    #[serde(skip_deserializing)]
    pub deleted: Option<usize>,
    /// Whether expired backups could not be deleted.
    pub delete_failed: Option<bool>,
    /// Says which other cluster writes to the location too.
    pub conflict: Option<String>,
    /// Keys that were the same at both ends.
    pub compared: Option<u64>,
    /// Whether the target of a migration serves.
    pub switched: Option<bool>,
    /// Whether the etcd was fenced.
    pub fenced: Option<bool>,
    /// Changes that have stayed behind in the etcd.
    pub later_writes: Option<u64>,
    /// Why it has failed, for one keyspace or for all.
    pub failure: Option<String>,
    /// Whether another try would fail alike.
    #[serde(rename = "final")]
    pub is_final: Option<bool>,
}

/// How far the continuous backup of one keyspace is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyspaceProgress {
    /// [`TransferReport::from`].
    pub from: Option<u64>,
    /// [`TransferReport::until`].
    pub until: Option<u64>,
    /// Why it keeps failing.
    pub failure: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct PackedIds {
    packed_keyspace_ids: String,
}

impl TransferReport {
    /// The fields that are known.
    #[must_use]
    pub fn to_json(&self) -> Value {
        let mut json = serde_json::json!(self);
        if let Value::Object(fields) = &mut json {
            // After a switch from an etcd, `null` says that the number is unknown.
            fields.retain(|name, value| !value.is_null() || (name == "laterWrites" && self.fenced.is_some()));
        }
        json
    }

    /// As the termination message of a pod.
    #[must_use]
    pub fn to_message(&self) -> String {
        let mut json = self.to_json();
        if self.keyspace_ids.len() > LISTED_IDS_MAX {
            json["keyspaceIds"] = Value::Array(Vec::new());
            json["packedKeyspaceIds"] = keyspace_ids::pack(self.keyspace_ids.iter().copied()).into();
        }
        json.to_string()
    }

    /// `None` if the message is no report. Without one, Kubernetes keeps the end of the log.
    #[must_use]
    pub fn from_message(message: &str) -> Option<Self> {
        let mut report: Self = serde_json::from_str(message).ok()?;
        let PackedIds { packed_keyspace_ids } = serde_json::from_str(message).ok()?;
        report.keyspace_ids.extend(keyspace_ids::unpack(&packed_keyspace_ids)?);
        Some(report)
    }
}

/// Whether a keyspace refuses clients until it is loaded.
#[must_use]
pub fn is_loading(keyspaces: &[KeyspaceStatus], name: &str) -> bool {
    keyspaces
        .iter()
        .any(|keyspace| keyspace.name == name && keyspace.loading)
}

/// Why a restore of all keyspaces may not begin. It would close `default` of a cluster that serves tenants.
#[must_use]
pub fn cluster_in_use(keyspaces: &[KeyspaceStatus]) -> Option<String> {
    let has_keys = |keyspace: &&KeyspaceStatus| keyspace.shards.iter().any(|shard| shard.keys > 0);
    let name = &keyspaces.iter().find(has_keys)?.name;
    (!is_loading(keyspaces, DEFAULT_KEYSPACE)).then(|| {
        format!("keyspace {name} has keys; restore all keyspaces into a new cluster, or one into a new keyspace")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_of_a_thousand_keyspaces_fits_a_termination_message() {
        let report = TransferReport {
            keyspace_ids: (0..1_000).map(|id| id * 99).collect(),
            until: Some(7),
            ..TransferReport::default()
        };
        let message = report.to_message();
        assert!(message.len() < 3_072, "{}", message.len());
        assert_eq!(TransferReport::from_message(&message), Some(report));
    }

    #[test]
    fn the_report_of_a_job_from_before_an_upgrade_is_read() {
        let message = r#"{"revision": 7, "keyspaceIds": [2], "deleted": ["blue/full/1"], "conflict": null, "lostKeys": 0, "tenant": null}"#;
        let report = TransferReport::from_message(message).unwrap();
        assert_eq!((report.revision, report.keyspace_ids), (Some(7), vec![2]));
    }
}
