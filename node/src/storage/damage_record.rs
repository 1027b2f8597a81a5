//! The file by which a process that has found damage tells the next one what to do. It is removed when the member serves again.

use crate::clock::wall_seconds;
use crate::storage::atomic_file;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::{fs, io};

const FILE: &str = "damage.json";

/// What the next start does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum RepairStep {
    /// Reads the whole state, and discards it only if the damage shows again: an error that a request causes at every
    /// member must not cost them all their data.
    Verify,
    /// Discards the state of this group.
    Discard(u64),
    /// Copies the intact groups out of quarantine.
    Salvage,
    /// Goes on rebuilding what was discarded.
    Rebuild,
}

/// Damage that is not repaired yet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DamageRecord {
    pub(crate) reason: String,
    /// Seconds since 1970.
    pub(crate) found_at: u64,
    pub(crate) next: RepairStep,
    /// Groups that cannot apply their next entry. They start suspended, and keep their states.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) suspended: Vec<u64>,
    /// Whether the cause is a damaged value. If the start finds none, it suspends nothing.
    #[serde(default)]
    pub(crate) is_of_value: bool,
}

impl DamageRecord {
    #[must_use]
    pub(crate) fn new(reason: String, next: RepairStep) -> Self {
        Self {
            reason,
            found_at: wall_seconds(),
            next,
            suspended: Vec::new(),
            is_of_value: false,
        }
    }

    /// A record that cannot be read asks for a verification.
    #[must_use]
    pub(crate) fn read(dir: &Path) -> Option<Self> {
        match fs::read(dir.join(FILE)).and_then(|json| Ok(serde_json::from_slice(&json)?)) {
            Ok(record) => Some(record),
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => Some(Self::new(format!("{FILE} is unreadable: {error}"), RepairStep::Verify)),
        }
    }

    /// # Errors
    /// If the disk refuses.
    pub(crate) fn write(&self, dir: &Path) -> io::Result<()> {
        atomic_file::replace(&dir.join(FILE), &serde_json::to_vec(self)?)
    }

    /// # Errors
    /// If the disk refuses.
    pub(crate) fn remove(dir: &Path) -> io::Result<()> {
        fs::remove_file(dir.join(FILE))
    }
}
