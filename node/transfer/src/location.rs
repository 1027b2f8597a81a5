//! Which backups a transfer writes or reads.

use std::path::{Path, PathBuf};

use althing_admin::DEFAULT_KEYSPACE;
use althing_backup::cluster_index::ClusterIndex;
use althing_backup::format::Key;
use althing_backup::storage::Storage;

use crate::error::TransferError;

/// The most keyspaces that a message names.
const NAMES_MAX: usize = 5;

/// Where backups are, and what opens them.
#[derive(Clone, Debug)]
pub struct BackupLocation {
    /// A directory, or the URL of a bucket.
    pub url: String,
    /// Their name there; `None`: that of the keyspace.
    pub name: Option<String>,
    /// Have the keys that decrypt them. The first one encrypts new ones.
    pub key_files: Vec<PathBuf>,
}

impl BackupLocation {
    pub(crate) fn keys(&self) -> Result<Vec<Key>, TransferError> {
        self.key_files.iter().map(|file| read_key(file)).collect()
    }

    /// What a command reads that names no keyspace: whether that is a backup of all keyspaces, or else `default`, beside which there
    /// is nothing. `is_for_one` if its other flags fit only one keyspace.
    pub(crate) async fn means_cluster(&self, storage: &Storage, is_for_one: bool) -> Result<bool, TransferError> {
        if !is_for_one && ClusterIndex::read(storage, u64::MAX).await?.is_some() {
            return Ok(true);
        }
        let names = storage.keyspaces().await?;
        if names.iter().all(|name| name == DEFAULT_KEYSPACE) {
            return Ok(false);
        }
        let why = if is_for_one {
            "these flags fit only one keyspace"
        } else {
            "none of its backups is of all keyspaces"
        };
        Err(TransferError::refusal(format!(
            "{} has backups of {}, and {why}\n  name one with --keyspace",
            self.url,
            some_of(&names)
        )))
    }
}

/// The first of these names, and the number of the others.
pub(crate) fn some_of(names: &[String]) -> String {
    match names.split_at_checked(NAMES_MAX) {
        Some((first, others)) if !others.is_empty() => format!("{} and {} more", first.join(", "), others.len()),
        Some(_) | None => names.join(", "),
    }
}

pub(crate) fn read_key(file: &Path) -> Result<Key, TransferError> {
    let text = std::fs::read_to_string(file).map_err(TransferError::file("read", file))?;
    Ok(Key::parse(&text)?)
}
