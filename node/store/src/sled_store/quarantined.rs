//! Rule 4: the damaged stores that were moved away.

use super::database::Database;
use super::{QUARANTINE, SledOptions, SledStore, StoreFormat, io_error, remove_dir};
use crate::error::StoreError;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

fn list(dir: &Path) -> Result<BTreeMap<u32, PathBuf>, StoreError> {
    let items = fs::read_dir(dir).map_err(io_error("list", dir))?.flatten();
    let number = |item: &fs::DirEntry| item.file_name().to_str()?.strip_prefix(QUARANTINE)?.parse().ok();
    Ok(items.filter_map(|item| Some((number(&item)?, item.path()))).collect())
}

impl SledStore {
    /// Opens the store that went into quarantine last, to copy what is intact. It has all its rows, and some values may be
    /// unreadable.
    ///
    /// # Errors
    /// If rows are missing or wrong, or the disk fails.
    pub fn open_quarantined(&self, options: SledOptions) -> Result<Option<Self>, StoreError> {
        let Some((_, path)) = list(&self.0.dir)?.pop_last() else {
            return Ok(None);
        };
        let database = Arc::new(Database::open(&path, options, None)?);
        database.balance(true)?;
        // The lock of this store covers it.
        let unlocked = File::open(&path).map_err(io_error("open", &path))?;
        Ok(Some(Self::of(&path, database, StoreFormat::Current, unlocked)))
    }

    /// Deletes the stores in quarantine.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn remove_quarantined(dir: &Path) -> Result<(), StoreError> {
        list(dir)?.values().try_for_each(|path| remove_dir(path))
    }
}
