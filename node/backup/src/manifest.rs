//! What a backup consists of: the JSON object that is written last.

use crate::{BackupError, Revision};
pub use althing_admin::retention::Mark;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The format of manifests and objects that this version writes. It reads this one and all before it.
pub const FORMAT: u32 = 1;
/// The manifest's name in its folder.
pub const MANIFEST: &str = "manifest.json";

/// A full backup, or a segment of changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// Its format.
    pub format: u32,
    /// Name of the keyspace, which is the first part of every path.
    pub keyspace: String,
    /// Id of the cluster that the keyspace was read from, sixteen hex digits. Segments only follow backups of the same one.
    pub cluster: String,
    /// Id of the keyspace in that cluster; absent: the server did not say. Segments only follow backups of the same
    /// one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keyspace_id: Option<u32>,
    /// What is in it.
    pub content: Content,
    /// When each revision was the newest one, oldest first: how a time becomes a revision. A full backup has one mark, a
    /// segment one every few seconds and one for its last revision.
    pub marks: Vec<Mark>,
    /// How its objects are encrypted; absent: they are not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub encryption: Option<Encryption>,
    /// Its objects, in the order in which they are loaded.
    pub objects: Vec<ObjectRecord>,
    /// The object with the users; absent: this backup does not have them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<ObjectRecord>,
    /// Whether clients had to log in when this segment was saved. It shows the loss of the record that has their users.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_login: bool,
}

/// What is in a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Content {
    /// All keys and leases.
    Full {
        /// As of this revision.
        revision: i64,
    },
    /// All changes after a revision, up to another. If both are the same, the backup has the users alone.
    Changes {
        /// The last revision before them.
        after: i64,
        /// The last one among them.
        through: i64,
    },
}

/// How objects are encrypted: AES-256-GCM, each with a nonce of its own in its header.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Encryption {
    /// Tells which key is needed, and does not give the key away.
    pub key_id: String,
}

/// An object of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ObjectRecord {
    /// Its name in the manifest's folder.
    pub name: String,
    /// Its size as it is stored.
    pub bytes: u64,
    /// SHA-256 of its bytes as they are stored, in hex digits.
    pub sha256: String,
    /// Number of changes in it.
    pub changes: u64,
}

#[derive(Deserialize)]
struct Probe {
    format: u32,
}

impl Content {
    /// The newest revision that it has.
    #[must_use]
    pub fn through(self) -> Revision {
        match self {
            Self::Full { revision } => Revision(revision),
            Self::Changes { through, .. } => Revision(through),
        }
    }
}

impl Manifest {
    /// The folder of the manifest and its objects, without a slash at the end.
    #[must_use]
    pub fn folder(&self) -> String {
        match self.content {
            Content::Full { revision } => format!("{}/full/{revision:020}", self.keyspace),
            Content::Changes { after, through } => {
                let folder = format!("{}/changes/{after:020}-{through:020}", self.keyspace);
                // Users change without a revision, so their backups differ by the time.
                match self.marks.last().filter(|_| after == through) {
                    Some(mark) => format!("{folder}-{:020}", mark.time),
                    None => folder,
                }
            }
        }
    }

    /// Its JSON.
    ///
    /// # Panics
    /// Never: all its fields can be written as JSON.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::to_vec_pretty(self).expect("invariant: a manifest has text keys and no failing fields")
    }

    /// Reads a manifest; `path` is for the error.
    ///
    /// # Errors
    /// `Damaged` if it is none, `Format` if a newer version wrote it.
    pub fn decode(path: &str, json: &[u8]) -> Result<Self, BackupError> {
        decode_json(path, json, FORMAT)
    }
}

/// Reads JSON whose field `format` is at most `known`.
pub(crate) fn decode_json<T: DeserializeOwned>(path: &str, json: &[u8], known: u32) -> Result<T, BackupError> {
    let damaged = |error: serde_json::Error| BackupError::Damaged {
        object: path.to_owned(),
        what: error.to_string(),
    };
    let Probe { format } = serde_json::from_slice(json).map_err(damaged)?;
    if format == 0 || format > known {
        return Err(BackupError::Format {
            object: path.to_owned(),
            found: format,
            known,
        });
    }
    serde_json::from_slice(json).map_err(damaged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_comes_back_and_one_of_a_newer_version_says_so() {
        let mut manifest = Manifest {
            format: FORMAT,
            keyspace: "orders".to_owned(),
            cluster: "00000000000000a1".to_owned(),
            keyspace_id: None,
            content: Content::Changes { after: 7, through: 12 },
            marks: vec![Mark {
                time: 100,
                revision: 12,
            }],
            encryption: None,
            objects: Vec::new(),
            users: None,
            needs_login: false,
        };
        assert_eq!(
            manifest.folder(),
            "orders/changes/00000000000000000007-00000000000000000012"
        );
        assert_eq!(Manifest::decode("m", &manifest.encode()), Ok(manifest.clone()));
        // A backup without users looks as all did before users were saved.
        assert!(!String::from_utf8(manifest.encode()).unwrap().contains("users"));
        let guarded = String::from_utf8(manifest.encode())
            .unwrap()
            .replacen('{', r#"{"needsLogin":true,"#, 1);
        assert!(Manifest::decode("m", guarded.as_bytes()).unwrap().needs_login);
        manifest.format = FORMAT + 1;
        let newer = BackupError::Format {
            object: "m".to_owned(),
            found: FORMAT + 1,
            known: FORMAT,
        };
        assert_eq!(Manifest::decode("m", &manifest.encode()), Err(newer));
    }
}
