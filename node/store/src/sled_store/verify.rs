//! Rule 4: finds damage in rows that a start does not read.
//!
//! A start reads no values of revision rows that have heads. A scrub reads them in the background. A
//! call that finds damage leaves a file, and the next `open` reads all rows.

use super::cache::SCANNED;
use super::database::Database;
use super::rows::{DATA, data_key};
use super::{SledStore, io_error, sync_dir};
use crate::error::StoreError;
use bytes::Bytes;
use std::fs::{self, File};

/// Its name in the directory of a database.
const SUSPECT: &str = "SUSPECT";

/// Bytes that one step of a scrub reads. No page of the value log is reused meanwhile.
const SCRUB_STEP_BYTES: usize = 256 << 10;

/// How far a scrub has come. The default is its start.
#[derive(Clone, Debug, Default)]
pub struct ScrubCursor(Vec<u8>);

impl Database {
    /// Makes the next `open` read all rows. If that fails, the next call that finds the damage tries again.
    pub(super) fn suspect(&self) {
        if File::create_new(self.path.join(SUSPECT)).is_ok() {
            let _ = sync_dir(&self.path);
        }
    }

    pub(super) fn verify_if_suspect(&self) -> Result<(), StoreError> {
        let file = self.path.join(SUSPECT);
        if file.exists() {
            self.verify()?;
            fs::remove_file(&file).map_err(io_error("remove", &file))?;
        }
        Ok(())
    }

    fn verify(&self) -> Result<(), StoreError> {
        let mut cursor = ScrubCursor::default();
        while self.scrub_some(&mut cursor)?.is_some() {}
        Ok(())
    }

    fn scrub_some(&self, cursor: &mut ScrubCursor) -> Result<Option<usize>, StoreError> {
        let _pinned = self.pin();
        let mut rows = self.call("scan", |db| Ok(db.range(data_key(&cursor.0)..vec![DATA + 1])))?;
        let mut bytes = 0;
        while bytes < SCRUB_STEP_BYTES
            && let Some((at, row)) = self.call("scan", |_| rows.next().transpose())?
        {
            self.access_again(&at, SCANNED)?;
            match self.unfold(&at, &row, Bytes::slice_ref) {
                Ok(page) => bytes += page.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>(),
                // The writer has removed the row and its chunks meanwhile.
                Err(_) if self.row(&at)?.as_ref() != Some(&row) => {}
                Err(error) => {
                    if error.awaits_repair() {
                        cursor.0 = [&at[1..], &[0]].concat();
                    }
                    return Err(error);
                }
            }
            cursor.0 = [&at[1..], &[0]].concat();
        }
        Ok((bytes > 0).then_some(bytes))
    }
}

impl SledStore {
    /// Reads the next rows with their values, and compares their checksums. Returns their bytes; `None` at the end. Runs
    /// beside readers and the writer. After an error that [awaits a repair](StoreError::awaits_repair), it can go on.
    ///
    /// # Errors
    /// If a row is damaged, or the disk fails.
    pub fn scrub_some(&self, cursor: &mut ScrubCursor) -> Result<Option<usize>, StoreError> {
        self.call(&self.current(), "scan", |database| database.scrub_some(cursor))
    }

    /// The first damage that any call has found since the store was opened.
    #[must_use]
    pub fn damage(&self) -> Option<&str> {
        self.0.damage.get().map(String::as_str)
    }

    /// Reads all rows, and compares their checksums. For a store that no thread writes to. Values that can be repaired are
    /// only [listed](Self::damaged_values).
    ///
    /// # Errors
    /// If a row is damaged, or the disk fails.
    pub fn verify(&self) -> Result<(), StoreError> {
        let mut cursor = ScrubCursor::default();
        loop {
            match self.scrub_some(&mut cursor) {
                Ok(None) => return Ok(()),
                Err(error) if !error.awaits_repair() => return Err(error),
                Ok(Some(_)) | Err(_) => {}
            }
        }
    }
}
