//! What other programs can learn about a volume without starting a member on it: which member it belongs to, and the
//! exit code of a start that refuses it.

use serde::{Deserialize, Serialize};

/// Names the member that the volume belongs to: a [`VolumeIdentity`] as JSON.
pub const IDENTITY_FILE: &str = "identity.json";

/// A copy beside the log, from which `althing-node restore-identity` restores a lost identity.
pub const IDENTITY_COPY: &str = "wal/identity.json";

/// The file that a member keeps locked (flock) while it uses the volume.
pub const LOCK_FILE: &str = "LOCK";

/// Exit code if no member can start from the volume as it is and a restart would not help (`EX_DATAERR`). While other
/// members have the data, the volume can be replaced by an empty one.
pub const EXIT_VOLUME_UNUSABLE: u8 = 65;

/// Exit code if another release wrote the volume in a format that this one does not read (`EX_CONFIG`). The volume is sound,
/// and a start of the other release goes on from it, so the volume must not be replaced.
pub const EXIT_OTHER_RELEASE: u8 = 78;

/// Exit code of a member that was removed from its cluster (`EX_NOUSER`). It says nothing against the volume, which may be retained.
pub const EXIT_REMOVED: u8 = 67;

/// The member that a volume belongs to. Unknown fields are ignored: a later release may have written them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeIdentity {
    /// Format of this file. The log and the state have their own.
    pub format_version: u32,
    /// The member's name.
    pub name: String,
    /// The member's id, sixteen hex digits.
    pub member_id: String,
    /// The cluster's id; `None` until the member has joined a cluster.
    pub cluster_id: Option<String>,
}
