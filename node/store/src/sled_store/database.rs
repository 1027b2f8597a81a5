//! One sled database with its value log, in one directory.

use super::cache::Cache;
use super::defrag::Leftover;
use super::pages::Pages;
use super::rows::{REGION, parse_region_key};
use super::value_log::ValueLog;
use super::write::Writer;
use super::{SledOptions, guard, io_error, sync_dir};
use crate::error::StoreError;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// How often, and how long apart, to retry while a database that this process has dropped is still closing: sled does
/// that on its own threads. A second and a half is far more than it takes.
const CLOSING_TRIES: u32 = 75;
const CLOSING_PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Database {
    pub(super) db: sled::Db,
    pub(super) values: ValueLog,
    pub(super) path: PathBuf,
    pub(super) cache: Cache,
    pub(super) writer: Mutex<Writer>,
    /// Each read holds a clone of this. The writer replaces it when it has removed values, and does not write over them
    /// before the earlier clones are gone.
    pub(super) readers: Mutex<Arc<()>>,
    /// Blob files that are durable. Its lock also keeps two checkpoints from running at once.
    synced_blobs: Mutex<BTreeSet<OsString>>,
    /// Declared after `db`, because `db` writes when it is dropped.
    pub(super) leftover: Leftover,
}

#[expect(
    clippy::disallowed_methods,
    reason = "an engine is opened once, before anything is served"
)]
fn open_sled(path: &Path, options: SledOptions) -> Result<sled::Db, StoreError> {
    for _ in 0..CLOSING_TRIES {
        match try_open_sled(path, options) {
            Err(error) if error.is_still_closing() => std::thread::sleep(CLOSING_PAUSE),
            opened => return opened,
        }
    }
    try_open_sled(path, options)
}

fn try_open_sled(path: &Path, options: SledOptions) -> Result<sled::Db, StoreError> {
    guard("open", path, || {
        sled::Config::new()
            .path(path)
            .flush_every_ms(None)
            .cache_capacity(options.cache_bytes)
            .mode(sled::Mode::HighThroughput)
            .open()
    })
}

impl Database {
    /// Opens or creates it.
    pub(super) fn open(path: &Path, options: SledOptions) -> Result<Self, StoreError> {
        let db = open_sled(path, options)?;
        let values = ValueLog::open(path)?;
        // sled has renamed its snapshot, and does not sync the directory. The value log may be new.
        sync_dir(path)?;
        let rows: Vec<_> = guard("scan", path, || db.scan_prefix([REGION]).collect())?;
        let regions = rows
            .iter()
            .map(|(key, counts)| Some((parse_region_key(key)?, &counts[..])));
        let bytes = values.len()?;
        let pages = regions
            .collect::<Option<Vec<_>>>()
            .and_then(|regions| Pages::load(bytes, regions));
        let pages = pages.ok_or_else(|| values.damaged(format!("it ends at byte {bytes}, before values in use")))?;
        let database = Self {
            db,
            values,
            path: path.to_owned(),
            cache: Cache::new(options.cache_bytes),
            writer: Mutex::new(Writer::new(pages)),
            readers: Mutex::default(),
            synced_blobs: Mutex::default(),
            leftover: Leftover::new(path),
        };
        database.measure_cache();
        Ok(database)
    }

    pub(super) fn call<T>(
        &self,
        action: &'static str,
        call: impl FnOnce(&sled::Db) -> sled::Result<T>,
    ) -> Result<T, StoreError> {
        guard(action, &self.path, || call(&self.db))
    }

    pub(super) fn damaged(&self, what: &str, at: &[u8]) -> StoreError {
        StoreError::Damaged {
            path: self.path.clone(),
            what: format!("{what} at key {}", at.escape_ascii()),
        }
    }

    pub(super) fn flush(&self) -> Result<(), StoreError> {
        self.call("flush", |db| db.flush()).map(drop)
    }

    pub(super) fn size_on_disk(&self) -> Result<u64, StoreError> {
        Ok(self.call("measure", sled::Db::size_on_disk)? + self.values.size_on_disk()?)
    }

    pub(super) fn blobs(&self) -> Result<BTreeSet<OsString>, StoreError> {
        let dir = self.path.join("blobs");
        let names = fs::read_dir(&dir).map_err(io_error("list", &dir))?;
        names
            .map(|item| item.map(|item| item.file_name()).map_err(io_error("list", &dir)))
            .collect()
    }

    /// The value log is durable already.
    pub(super) fn checkpoint(&self) -> Result<(), StoreError> {
        let mut synced = self.synced_blobs.lock().unwrap_or_else(PoisonError::into_inner);
        self.flush()?;
        // By rule 5 there are none. If there are, they are part of the state.
        let blobs = self.blobs()?;
        let dir = self.path.join("blobs");
        let new: Vec<_> = blobs.difference(&synced).collect();
        for name in &new {
            let path = dir.join(name);
            match File::open(&path).and_then(|file| file.sync_all()) {
                // sled has removed it meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                other => other.map_err(io_error("sync", &path))?,
            }
        }
        if !new.is_empty() {
            sync_dir(&dir)?;
        }
        *synced = blobs;
        Ok(())
    }
}
