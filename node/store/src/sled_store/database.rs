//! One sled database with its value log, in one directory.

use super::cache::Cache;
use super::defrag::Leftover;
use super::failed_writes::FailedWriteWaker;
use super::pages::Pages;
use super::rows::{REGION, parse_region_key};
use super::value_log::ValueLog;
use super::write::Writer;
use super::{SledOptions, guard, io_error, segment_cleaning, sync_dir, watchdog};
use crate::error::StoreError;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How often, and how long apart, to retry while a database that this process has dropped is still closing: sled does
/// that on its own threads. A second and a half is far more than it takes.
const CLOSING_TRIES: u32 = 75;
const CLOSING_PAUSE: Duration = Duration::from_millis(20);

const READ_AHEAD_BYTES: usize = 1 << 20;

/// The end of the name of a snapshot that sled is writing.
const UNFINISHED: &str = "generating";

pub(super) struct Database {
    pub(super) db: sled::Db,
    _waker: FailedWriteWaker,
    pub(super) values: ValueLog,
    pub(super) path: PathBuf,
    pub(super) cache: Cache,
    /// The least size of sled's file that was seen since its segments were last cleaned.
    pub(super) cleaned_bytes: AtomicU64,
    pub(super) writer: Mutex<Writer>,
    /// Each read holds a clone of this. The writer replaces it when it has removed values, and does not write over them
    /// before the earlier clones are gone.
    pub(super) readers: Mutex<Arc<()>>,
    /// Blob files that are durable. Its lock also keeps two checkpoints from running at once.
    synced_blobs: Mutex<BTreeSet<OsString>>,
    /// Declared after `db`, because `db` writes when it is dropped.
    pub(super) leftover: Leftover,
}

/// Rule 4. An unfinished snapshot that sled can read must stay: its rename may have been lost, and sled may have erased
/// the torn end of its log since.
fn open_sled(path: &Path, options: SledOptions) -> Result<sled::Db, StoreError> {
    match open_sled_when_closed(path, options) {
        Err(error) if error.is_damage() && remove_unfinished_snapshot(path)? => open_sled_when_closed(path, options),
        opened => opened,
    }
}

/// Removes the newest one, which is the one that sled reads. `false` if there is none.
fn remove_unfinished_snapshot(dir: &Path) -> Result<bool, StoreError> {
    if !dir.is_dir() {
        return Ok(false);
    }
    let is_unfinished = |name: &OsString| Path::new(name).extension().is_some_and(|end| end == UNFINISHED);
    let Some(name) = names(dir)?.into_iter().rfind(is_unfinished) else {
        return Ok(false);
    };
    let path = dir.join(name);
    fs::remove_file(&path).map_err(io_error("remove", &path))?;
    sync_dir(dir)?;
    Ok(true)
}

fn names(dir: &Path) -> Result<BTreeSet<OsString>, StoreError> {
    let items = fs::read_dir(dir).map_err(io_error("list", dir))?;
    items
        .map(|item| item.map(|item| item.file_name()).map_err(io_error("list", dir)))
        .collect()
}

#[expect(
    clippy::disallowed_methods,
    reason = "an engine is opened once, before anything is served"
)]
fn open_sled_when_closed(path: &Path, options: SledOptions) -> Result<sled::Db, StoreError> {
    for _ in 0..CLOSING_TRIES {
        match try_open_sled(path, options) {
            Err(error) if error.is_still_closing() => std::thread::sleep(CLOSING_PAUSE),
            opened => return opened,
        }
    }
    try_open_sled(path, options)
}

/// A start visits all leaves, which lie scattered over sled's file. Reading that in order takes the disk far fewer operations.
/// sled finds out whether an error matters.
fn read_ahead(path: &Path) {
    if let Ok(file) = File::open(path.join("db")) {
        let _ = io::copy(
            &mut io::BufReader::with_capacity(READ_AHEAD_BYTES, file),
            &mut io::sink(),
        );
    }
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
    /// Opens or creates it, with its own value log unless one is given.
    pub(super) fn open(path: &Path, options: SledOptions, values: Option<ValueLog>) -> Result<Self, StoreError> {
        // sled's recovery computes meanwhile.
        let db = std::thread::scope(|scope| {
            scope.spawn(|| read_ahead(path));
            open_sled(path, options)
        })?;
        let waker = FailedWriteWaker::start(&db).map_err(io_error("start a thread for", path))?;
        let values = values.map_or_else(|| ValueLog::open(path), Ok)?;
        // sled has renamed its snapshot, and does not sync the directory. The value log may be new.
        sync_dir(path)?;
        let (tree, dir) = (db.clone(), path.to_owned());
        let rows: Vec<_> = watchdog::run(path, move |_| {
            guard("scan", &dir, || {
                segment_cleaning::probe(&tree)?;
                tree.scan_prefix([REGION]).collect()
            })
        })?;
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
            _waker: waker,
            values,
            path: path.to_owned(),
            cache: Cache::new(options.cache_bytes),
            cleaned_bytes: AtomicU64::new(u64::MAX),
            writer: Mutex::new(Writer::new(pages)),
            readers: Mutex::default(),
            synced_blobs: Mutex::default(),
            leftover: Leftover::new(path),
        };
        database.measure_cache();
        Ok(database)
    }

    pub(super) fn lock_writer(&self) -> MutexGuard<'_, Writer> {
        self.writer.lock().unwrap_or_else(PoisonError::into_inner)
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

    pub(super) fn sled_bytes(&self) -> Result<u64, StoreError> {
        self.call("measure", sled::Db::size_on_disk)
    }

    pub(super) fn size_on_disk(&self) -> Result<u64, StoreError> {
        Ok(self.sled_bytes()? + self.values.size_on_disk()?)
    }

    pub(super) fn blobs(&self) -> Result<BTreeSet<OsString>, StoreError> {
        names(&self.path.join("blobs"))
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
