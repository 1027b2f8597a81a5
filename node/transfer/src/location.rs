//! Which backups a transfer writes or reads.

use std::path::{Path, PathBuf};

use althing_backup::format::Key;

use crate::error::TransferError;

/// Where backups are, and what opens them.
#[derive(Clone, Debug)]
pub struct BackupLocation {
    /// A directory, or the URL of a bucket.
    pub url: String,
    /// Their name there; `None`: that of the keyspace.
    pub name: Option<String>,
    /// Has the key that encrypts them.
    pub key_file: Option<PathBuf>,
}

impl BackupLocation {
    pub(crate) fn key(&self) -> Result<Option<Key>, TransferError> {
        self.key_file.as_deref().map(read_key).transpose()
    }
}

pub(crate) fn read_key(file: &Path) -> Result<Key, TransferError> {
    let text = std::fs::read_to_string(file).map_err(TransferError::file("read", file))?;
    Ok(Key::parse(&text)?)
}
