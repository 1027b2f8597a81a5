//! Rule 8: copies sled's rows into a fresh database while reads and writes continue. The value log stays: the directory of the copy
//! gets a second name for its file.
//!
//! Rows are copied page by page. No batch is applied while a page is read and written, and batches between pages go to
//! both databases, so all rows before the cursor are equal in both. At the end the copy is flushed, each of its files
//! and directories is synced, and one rename replaces the marker: a crash before it leaves the old database, one after
//! it the new one, and the next open deletes the other. Readers keep the database that they began with.

use super::cache::SCANNED;
use super::database::Database;
use super::write::CHANGE_WEIGHT;
use super::{BATCH_BYTES, Broken, Inner, SLED_DIR, SledOptions, SledStore, io_error, remove_dir, sync_tree};
use crate::error::StoreError;
use sled::IVec;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, TryLockError};

/// Rows per page: some milliseconds during which no batch is applied.
const PAGE_ROWS: usize = 512;
/// The same in bytes.
const PAGE_BYTES: usize = BATCH_BYTES;

/// Bytes after which the copy's segments are cleaned, and it is synced. sled writes a new leaf several times, and would leave a file of
/// three times its rows. The WAL's syncs do not wait long behind so few bytes, and the last sync is short.
const ROUND_BYTES: usize = 2 << 20;

/// Result of a defragmentation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Defragmented {
    /// Bytes on disk before.
    pub before: u64,
    /// Bytes on disk after.
    pub after: u64,
    /// Rows copied.
    pub rows: u64,
}

/// Deletes a database's directory after it is closed, if another one has replaced it.
pub(super) struct Leftover {
    path: PathBuf,
    replaced: AtomicBool,
    /// Shared with the database that replaces it.
    in_use: Arc<()>,
}

impl Leftover {
    pub(super) fn new(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            replaced: AtomicBool::new(false),
            in_use: Arc::default(),
        }
    }
}

impl Drop for Leftover {
    fn drop(&mut self) {
        if self.replaced.load(Ordering::Acquire) {
            // The next open deletes what remains of it.
            let _ = fs::remove_dir_all(&self.path);
        }
    }
}

/// The number in a database directory's name.
pub(super) fn number(name: &str) -> Option<u64> {
    let rest = name.strip_prefix(SLED_DIR)?;
    if rest.is_empty() {
        return Some(0);
    }
    rest.strip_prefix('-')?.parse().ok()
}

/// The directory that is most likely the one in use, if the marker does not say it: a newer one may be half a copy.
pub(super) fn oldest(dir: &Path) -> Result<PathBuf, StoreError> {
    let items = fs::read_dir(dir).map_err(io_error("list", dir))?.flatten();
    let databases = items.filter_map(|item| Some((number(item.file_name().to_str()?)?, item.path())));
    Ok(databases.min().map_or_else(|| dir.join(SLED_DIR), |(_, path)| path))
}

/// Deletes database directories beside the one in use.
pub(super) fn remove_others(dir: &Path, keep: Option<&Path>) -> Result<(), StoreError> {
    for item in fs::read_dir(dir).map_err(io_error("list", dir))? {
        let item = item.map_err(io_error("list", dir))?;
        let ours = item.file_name().to_str().is_some_and(|name| number(name).is_some());
        if ours && Some(&*item.path()) != keep {
            remove_dir(&item.path())?;
        }
    }
    Ok(())
}

impl SledStore {
    /// Copies sled's rows into a fresh database and continues with that. This returns the garbage in sled's file to
    /// the volume, which must have room for both files meanwhile. Runs beside readers and the writer. `go_on` is
    /// asked between pages, for instance whether there is still room.
    ///
    /// # Errors
    /// If another defragmentation is under way, `go_on` returns `false`, or the copy fails. The store is then
    /// unchanged.
    pub fn defragment(
        &self,
        options: SledOptions,
        mut go_on: impl FnMut() -> bool,
    ) -> Result<Defragmented, StoreError> {
        let inner = &*self.0;
        let _alone = match inner.defragmenting.try_lock() {
            Ok(guard) => guard,
            Err(TryLockError::Poisoned(guard)) => guard.into_inner(),
            Err(TryLockError::WouldBlock) => {
                return Err(StoreError::Defragment {
                    path: inner.dir.clone(),
                    what: "it is under way already",
                });
            }
        };
        let old = self.current();
        let before = self.call(&old, "measure", Database::size_on_disk)?;
        let last = old.path.file_name().and_then(|name| number(name.to_str()?));
        let name = format!("{SLED_DIR}-{}", last.unwrap_or_default() + 1);
        let path = inner.dir.join(&name);
        remove_dir(&path)?;
        let copied = self.copy(&old, &path, &name, options, &mut go_on);
        self.writing().copy = None;
        match copied {
            Ok((rows, after)) => {
                old.leftover.replaced.store(true, Ordering::Release);
                Ok(Defragmented { before, after, rows })
            }
            Err(error) => {
                // If the marker may already name the copy, both directories stay, all later calls fail, and the next
                // open finds out which one it names.
                if inner.broken.get().is_none() {
                    remove_dir(&path)?;
                }
                Err(error)
            }
        }
    }

    /// Whether a read still keeps the files of a database that a defragmentation has replaced.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn has_replaced_files(&self) -> Result<bool, StoreError> {
        let items = fs::read_dir(&self.0.dir)
            .map_err(io_error("list", &self.0.dir))?
            .flatten();
        Ok(items.filter_map(|item| number(item.file_name().to_str()?)).count() > 1)
    }

    fn copy(
        &self,
        old: &Database,
        path: &Path,
        name: &str,
        options: SledOptions,
        go_on: &mut impl FnMut() -> bool,
    ) -> Result<(u64, u64), StoreError> {
        let inner: &Inner = &self.0;
        let stopped = |what| StoreError::Defragment {
            path: inner.dir.clone(),
            what,
        };
        fs::create_dir(path).map_err(io_error("create", path))?;
        let new = Arc::new(Database::open(path, options, Some(old.values.link_into(path)?))?);
        self.writing().copy = Some(Arc::clone(&new));
        let sync = || new.flush().and_then(|()| sync_tree(path));
        let (mut rows, mut unsynced) = (0, 0);
        let mut cursor = Vec::new();
        loop {
            if unsynced >= ROUND_BYTES {
                unsynced = 0;
                new.clean_segments(&mut *go_on)?;
                sync()?;
            }
            if !go_on() {
                return Err(stopped(
                    "there is not enough room on the volume, or the node is going down",
                ));
            }
            let writer = self.writing();
            if writer.copy.is_none() {
                return Err(stopped("the copy could not be written"));
            }
            let page = self.call(old, "scan", |old| old.page_from(&cursor))?;
            let Some((last, _)) = page.last() else { break };
            cursor = [last, &[0][..]].concat();
            rows += page.len() as u64;
            let (mut batch, mut weight) = (sled::Batch::default(), 0);
            for (at, row) in page {
                weight += CHANGE_WEIGHT + row.len();
                batch.insert(at, row);
            }
            unsynced += weight;
            new.write_copied(batch, weight)?;
        }
        // This flushes and syncs most of the copy while batches are still applied; little is left for the second flush.
        sync()?;
        let mut writer = self.writing();
        if writer.copy.is_none() {
            return Err(stopped("the copy could not be written"));
        }
        sync()?;
        let after = new.size_on_disk()?;
        if let Err(error) = Self::mark(&inner.dir, name, writer.format) {
            let unchanged = Self::current_dir(&inner.dir).is_ok_and(|present| present.as_ref() == Some(&old.path));
            if !unchanged {
                // The first reason stays.
                let _ = inner.broken.set(Broken::Unmarked);
            }
            return Err(error);
        }
        writer.copy = None;
        new.lock_writer()
            .succeed(&mut old.lock_writer(), Arc::clone(&old.leftover.in_use));
        *inner.current.write().unwrap_or_else(PoisonError::into_inner) = new;
        Ok((rows, after))
    }
}

impl Database {
    /// The rows from a key of sled on. The caller keeps the writer out.
    fn page_from(&self, cursor: &[u8]) -> Result<Vec<(IVec, IVec)>, StoreError> {
        let (mut page, mut bytes) = (Vec::new(), 0);
        let mut rows = self.call("scan", |db| Ok(db.range(cursor..)))?;
        while page.len() < PAGE_ROWS
            && bytes < PAGE_BYTES
            && let Some((at, row)) = self.call("scan", |_| rows.next().transpose())?
        {
            self.access_again(&at, SCANNED)?;
            bytes += at.len() + row.len();
            page.push((at, row));
        }
        Ok(page)
    }
}
