//! What a backup consists of: the JSON object that is written last.

use crate::catalog::Retention;
use crate::{BackupError, Revision};
pub use althing_admin::retention::Mark;
use althing_admin::transfer::LOCATION_WRITER_PREFIX;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The format of manifests and objects that this version writes. It reads this one and all before it.
pub(crate) const BACKUP_FORMAT: u32 = 2;
/// That format, before a writer has named itself.
pub const FORMAT: Format = Format {
    number: BACKUP_FORMAT,
    origin: None,
};
/// The manifest's name in its folder.
pub const MANIFEST: &str = "manifest.json";

/// A full backup, or a segment of changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// Its format.
    #[serde(flatten)]
    pub format: Format,
    /// The keyspace's folder, which is the first part of every path.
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

/// The number of a manifest's format, with what the first one lacks.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Format {
    #[serde(rename = "format")]
    number: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    origin: Option<Origin>,
}

/// Who has written a backup, and whose keys it has. With that, it needs no record outside its own folder.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Origin {
    /// Ends the name of its folder, which no other backup has. It orders the backups of one second.
    pub id: String,
    /// Only this one deletes it, or its [successor](Writer::succeeds) at a later home of its tenant.
    pub writer: Writer,
    /// Absent for an etcd.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<Tenant>,
    /// Whether its changes were read after later ones had been made. Its mark then says nothing about the keyspace at that time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_late: bool,
}

/// A schedule, or a single backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Writer {
    /// Any text. Programs with the same one share their backups.
    pub name: String,
    /// What it keeps; absent: everything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
}

/// The tenant whose keys a backup has.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Tenant {
    /// Of its keyspace.
    pub name: String,
    /// Stays through rollbacks, restores and moves.
    pub uid: String,
    /// The revisions at which it has arrived from another cluster.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub moves: BTreeSet<i64>,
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
    /// Its size before it was compressed; absent: it was not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub content_bytes: Option<u64>,
    /// SHA-256 of its bytes as they are stored, in hex digits.
    pub sha256: String,
    /// Number of changes in it.
    pub changes: u64,
}

#[derive(Deserialize)]
struct Probe {
    format: u32,
}

impl From<Origin> for Format {
    fn from(origin: Origin) -> Self {
        Self {
            number: BACKUP_FORMAT,
            origin: Some(origin),
        }
    }
}

impl Writer {
    /// The name of a program that has none, and keeps everything.
    pub const UNNAMED: &str = "unnamed";

    /// Without a name, programs share their backups only if they keep the same.
    #[must_use]
    pub fn new(name: Option<String>, retention: Option<Retention>) -> Self {
        let name = name.unwrap_or_else(|| match retention {
            None => Self::UNNAMED.to_owned(),
            Some(Retention { fulls, seconds: None }) => format!("{}/keep-{fulls}", Self::UNNAMED),
            Some(Retention {
                fulls,
                seconds: Some(seconds),
            }) => format!("{}/keep-{fulls}-{seconds}s", Self::UNNAMED),
        });
        Self { name, retention }
    }

    pub(crate) fn is_unnamed(&self) -> bool {
        *self == Self::new(None, self.retention)
    }

    pub(crate) fn has_written(&self, backup: &Manifest) -> bool {
        backup.writer().is_some_and(|writer| writer.name == self.name)
    }

    /// Whether this one goes on with another cluster's writer, and keeps at least as much. The clusters that share a location have one
    /// writer in this sense; any other has to have the same name.
    pub(crate) fn succeeds(&self, earlier: &Self) -> bool {
        let is_locations = |writer: &Self| writer.name.starts_with(LOCATION_WRITER_PREFIX);
        let keeps_enough = self.retention.zip(earlier.retention).is_some_and(|(own, other)| {
            own.seconds.is_some() && own.seconds >= other.seconds && own.fulls >= other.fulls
        });
        keeps_enough && (self.name == earlier.name || is_locations(self) && is_locations(earlier))
    }
}

impl ObjectRecord {
    /// About the memory that it needs when it is read.
    pub(crate) fn unpacked_bytes(&self) -> u64 {
        self.content_bytes.unwrap_or(self.bytes)
    }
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
    /// `None` in format 1.
    #[must_use]
    pub fn origin(&self) -> Option<&Origin> {
        self.format.origin.as_ref()
    }

    /// `None` in format 1.
    #[must_use]
    pub fn writer(&self) -> Option<&Writer> {
        self.origin().map(|origin| &origin.writer)
    }

    /// `None` in format 1, and for an etcd.
    #[must_use]
    pub fn tenant(&self) -> Option<&Tenant> {
        self.origin()?.tenant.as_ref()
    }

    pub(crate) fn is_full(&self) -> bool {
        matches!(self.content, Content::Full { .. })
    }

    pub(crate) fn is_late(&self) -> bool {
        self.origin().is_some_and(|origin| origin.is_late)
    }

    /// The folder of the manifest and its objects, without a slash at the end.
    #[must_use]
    pub fn folder(&self) -> String {
        let keyspace = &self.keyspace;
        match (self.content, self.origin()) {
            (Content::Full { revision }, Some(Origin { id, .. })) => format!("{keyspace}/full/0-{revision:020}-{id}"),
            (Content::Changes { after, through }, Some(Origin { id, .. })) => {
                format!("{keyspace}/changes/{after:020}-{through:020}-{id}")
            }
            (Content::Full { revision }, None) => format!("{keyspace}/full/{revision:020}"),
            (Content::Changes { after, through }, None) => {
                let folder = format!("{keyspace}/changes/{after:020}-{through:020}");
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
        serde_json::to_vec(self).expect("invariant: a manifest has text keys and no failing fields")
    }

    /// Reads a manifest; `path` is for the error.
    ///
    /// # Errors
    /// `Damaged` if it is none, `Format` if a newer version wrote it.
    pub fn decode(path: &str, json: &[u8]) -> Result<Self, BackupError> {
        decode_json(path, json, BACKUP_FORMAT)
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
        manifest.format = Origin {
            id: "5-6".to_owned(),
            writer: Writer::new(None, None),
            tenant: None,
            is_late: false,
        }
        .into();
        assert!(manifest.folder().ends_with("12-5-6"));
        assert_eq!(Manifest::decode("m", &manifest.encode()), Ok(manifest.clone()));
        manifest.format.number += 1;
        let newer = BackupError::Format {
            object: "m".to_owned(),
            found: BACKUP_FORMAT + 1,
            known: BACKUP_FORMAT,
        };
        assert_eq!(Manifest::decode("m", &manifest.encode()), Err(newer));
    }
}
