//! Rule 4: the damaged stores that were moved away.

use super::database::Database;
use super::{QUARANTINE, SledOptions, SledStore, StoreFormat, io_error, remove_dir, sync_dir};
use crate::error::StoreError;
use althing_raft::ids::GroupId;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;

fn list(dir: &Path) -> Result<BTreeMap<u32, PathBuf>, StoreError> {
    let items = fs::read_dir(dir).map_err(io_error("list", dir))?.flatten();
    let number = |item: &fs::DirEntry| item.file_name().to_str()?.strip_prefix(QUARANTINE)?.parse().ok();
    Ok(items.filter_map(|item| Some((number(&item)?, item.path()))).collect())
}

/// An empty file, which says that a group's state in this store may be wrong.
fn distrust_mark(store: &Path, group: GroupId) -> PathBuf {
    store.join(format!("DISTRUSTED-{}", group.0))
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

    /// Records that a group's state has turned out to be wrong. It may stem from the store in quarantine, so that is no better.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn distrust_quarantined(&self, group: GroupId) -> Result<(), StoreError> {
        let Some((_, path)) = list(&self.0.dir)?.pop_last() else {
            return Ok(());
        };
        let mark = distrust_mark(&path, group);
        File::create(&mark).map_err(io_error("create", &mark))?;
        sync_dir(&path)
    }

    /// Whether [`Self::distrust_quarantined`] was called for this store, which [`Self::open_quarantined`] has opened.
    #[must_use]
    pub fn is_distrusted(&self, group: GroupId) -> bool {
        distrust_mark(&self.0.dir, group).exists()
    }

    /// Deletes the stores in quarantine.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn remove_quarantined(dir: &Path) -> Result<(), StoreError> {
        list(dir)?.values().try_for_each(|path| remove_dir(path))
    }
}
