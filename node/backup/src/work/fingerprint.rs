//! Tells whether an interrupted import has the same source again. Two etcds with equal flags have equal cluster ids.

use crate::checksum::Checksum;
use crate::source::etcd::EtcdSource;
use crate::{BackupError, Change, Revision, Source};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The newest change that an import has loaded.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SourceFingerprint {
    key: Bytes,
    pub(super) revision: i64,
    checksum: Checksum,
}

impl SourceFingerprint {
    pub(super) fn of(change: &Change) -> Self {
        let mut checksum = Checksum::default();
        if let Change::Put(row) = change {
            checksum.add(row);
        }
        Self {
            key: Bytes::copy_from_slice(change.key()),
            revision: change.revision().0,
            checksum,
        }
    }

    /// Whether the source lacks this change. The import has all changes up to `through`.
    ///
    /// # Errors
    /// If the source cannot be read.
    pub async fn contradicts(&self, source: &EtcdSource, through: i64) -> Result<bool, BackupError> {
        let at = Revision(self.revision.max(through));
        if source.head().await?.revision < at {
            return Ok(true);
        }
        let mut found = Checksum::default();
        match source.row(self.key.clone(), at).await {
            // The watch finds out whether the import can go on.
            Err(BackupError::Compacted { .. }) => return Ok(false),
            row => row?.iter().for_each(|row| found.add(row)),
        }
        Ok(found != self.checksum)
    }
}
