//! Rule 4: finds damage in rows that a start does not read.
//!
//! A start reads only the rows that are newer than the saved index. So a damaged older row would survive every restart. A
//! call that finds damage therefore leaves a file, and the next `open` reads all rows.

use super::cache::SCANNED;
use super::database::Database;
use super::rows::DATA;
use super::{SledStore, io_error, sync_dir};
use crate::error::StoreError;
use bytes::Bytes;
use std::fs::{self, File};

/// Its name in the directory of a database.
const SUSPECT: &str = "SUSPECT";

impl Database {
    /// Makes the next `open` read all rows. If that fails, the next call that finds the damage tries again.
    pub(super) fn suspect(&self) {
        if File::create_new(self.path.join(SUSPECT)).is_ok() {
            let _ = sync_dir(&self.path);
        }
    }

    pub(super) fn verified_if_suspect(self) -> Result<Self, StoreError> {
        let file = self.path.join(SUSPECT);
        if file.exists() {
            self.verify()?;
            fs::remove_file(&file).map_err(io_error("remove", &file))?;
        }
        Ok(self)
    }

    fn verify(&self) -> Result<(), StoreError> {
        let _pinned = self.pin();
        let mut rows = self.call("scan", |db| Ok(db.scan_prefix([DATA])))?;
        while let Some((at, row)) = self.call("scan", |_| rows.next().transpose())? {
            self.access_again(&at, SCANNED)?;
            self.unfold(&at, &row, |_, _| Bytes::new())?;
        }
        Ok(())
    }
}

impl SledStore {
    /// Reads all rows, and compares their checksums. For a store that no thread writes to.
    ///
    /// # Errors
    /// If a row is damaged, or the disk fails.
    pub fn verify(&self) -> Result<(), StoreError> {
        self.call(&self.current(), "scan", Database::verify)
    }
}
