//! sled 0.34.7 as an engine, under rules that its real behaviour demands.
//!
//! Its behaviour, read in its source and seen in replays of power cuts: `flush` does not fsync on Linux (it calls
//! `sync_file_range`, which commits neither the device's cache nor the file's size); the `conf` file made at creation
//! is never synced, nor are files in `blobs/`, the names of its own snapshots and their directories; and a damaged file
//! can make `open` panic. Therefore:
//!
//! 1. Creation ends with an fsync of every file and directory, and only then the `FORMAT` marker is written. A
//!    directory without the marker is created anew if `FORMAT.new` shows that its creation was interrupted. Any other moves into quarantine.
//! 2. What sled takes for durable is durable: `althing_fsync` replaces `sync_file_range` by fdatasync. sled's order of
//!    writes relies on that, and so does the moment at which it reuses a segment of its file; without it, a power cut
//!    between two of our syncs left databases that opened as empty ones. What an earlier process wrote is synced before
//!    sled reads it. A failed sync of sled ends the process, and the next one reads what the disk has, not what the page cache
//!    still shows. sled's own flusher is off: a flush follows each [`FLUSH_BYTES`] applied, and each `checkpoint`.
//! 3. One tree of rows, and one batch per apply, which includes the applied record. Nothing spans trees.
//! 4. If `open` fails or panics, the directory moves into quarantine and the store starts empty: the WAL and snapshots
//!    rebuild it. Panics of all other calls are caught too; after one, every call fails. If a call finds damage, the next
//!    `open` reads all rows (`verify.rs`), unless a single value can be repaired (`damaged_values.rs`). Half a snapshot of sled is no damage, although sled takes it for that: it names
//!    the file `.generating`, and skips only `.in___motion`. `open` removes such a file of an interrupted start.
//! 5. No value ever becomes a blob file: one above [`INLINE_BYTES_MAX`] lies in a file of our own, see `value_log.rs`.
//! 6. One thread writes at a time; others only read. No sled transactions or merge operators.
//! 7. The cache is sized by the caller. sled exceeds that size by far if pages are read only once or twice; `cache.rs`
//!    prevents it.
//! 8. Deleting does not shrink the file; [`SledStore::defragment`] copies sled's rows into a fresh database and replaces
//!    the marker. The value log gives its free pages back without a copy ([`SledStore::release_free_pages`]).
//! 9. The host checks at start that the WAL's log has the last applied entry ([`crate::Mvcc::needs_log`]), because only
//!    the host sees both.
//! 10. On a full disk ([`StoreError::is_no_space`]) the host stops writing to sled.
//! 11. Only a few batches are queued for the disk, because sled can deadlock otherwise; `backlog.rs` says how.
//! 12. sled's recovery can lose rows in silence, so `open` compares all rows with their count and hash (`ledger.rs`).
//! 13. A failed write does not always wake the threads that wait for it; `failed_writes.rs` does.
//! 14. Without its flusher sled frees segments too slowly; the host calls [`SledStore::clean_segments`] from time to time.
//! 15. A start reads all of sled's file, and one small value keeps a page of the value log. So the host also calls
//!     [`SledStore::clean_values`].
//! 16. Both files keep the bytes of removed rows. [`SledStore::erase_removed_values`] and a defragmentation end that.

mod backlog;
mod broken;
mod cache;
mod census;
mod damaged_values;
mod database;
mod defrag;
mod failed_writes;
pub(crate) mod fuzz;
mod heads;
mod ledger;
mod pacer;
mod pages;
mod prefetch;
mod quarantined;
mod read;
mod removal;
mod rows;
mod segment_cleaning;
mod value_cleaning;
mod value_erasure;
mod value_file;
mod value_log;
mod verify;
mod watchdog;
mod write;

pub(crate) use damaged_values::DamagedValue;
pub use defrag::Defragmented;
pub use pages::PADDING_PERCENT_MAX;
pub use value_cleaning::{CleaningScope, SpaceUse};
pub use value_file::ValueFile;
pub use verify::ScrubCursor;
pub use watchdog::has_spinning_thread;

use crate::error::StoreError;
use crate::state::{Batch, BatchOp, KeySpan, Order, Page, PageLimit, RowHead, StateStore, StepLength, clear_page};
use broken::Broken;
use bytes::Bytes;
use database::Database;
use removal::Removal;
use rows::Changes;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};
use value_log::{ValueLog, Wait};
use write::Role;

/// Largest value or pack that may stay in sled. sled keeps a leaf of up to 20 rows (16, plus what a merge of leaves may add)
/// as one log record, and records above 128 KiB become blob files: 20 rows of 6 KiB with their keys stay below.
pub const INLINE_BYTES_MAX: usize = 6 << 10;

/// Most weight that one batch should have: readers and the next batch wait for it.
pub const BATCH_BYTES: usize = 128 << 10;

/// Weight applied between two flushes of the database, to bound what waits in memory for the disk. sled writes a few
/// bytes for every byte applied, at times twenty, and syncs each full segment of 512 KiB by itself.
const FLUSH_BYTES: usize = 8 * BATCH_BYTES;

/// Damaged stores kept for inspection; older ones are deleted so that they do not fill the volume.
pub const QUARANTINES_MAX: usize = 2;

/// Weight at which a batch of [`StateStore::remove_some_with`] ends, at the next pack.
fn removal_bytes(length: StepLength) -> usize {
    match length {
        StepLength::Short => BATCH_BYTES / 8,
        StepLength::Long => BATCH_BYTES * 3 / 8,
    }
}

const MARKER: &str = "FORMAT";
/// Content of the marker for a store in [`SLED_DIR`]; the name of a directory that a defragmentation created follows
/// it. Version 2: rows may be packed. Version 3: there is a value log. Version 4: a build that deletes rows must keep
/// the saved index right. Version 5: there is a ledger of all rows. Version 6: a decision, here or in the log, may be
/// of a batch. Version 7: sled's rows may have heads.
const MARKER_TEXT: &str = "althing-store 7";
const PREVIOUS_MARKER_TEXT: &str = "althing-store 6";
/// This build reads the earlier versions too, and replaces their marker before it writes.
const MARKER_TEXTS: [&str; 7] = [
    MARKER_TEXT,
    PREVIOUS_MARKER_TEXT,
    "althing-store 5",
    "althing-store 4",
    "althing-store 3",
    "althing-store 2",
    "althing-store 1",
];
/// The store format that this build writes: the number in its marker.
pub const STORE_FORMAT: u32 = match u32::from_str_radix(MARKER_TEXT.split_at("althing-store ".len()).1, 10) {
    Ok(format) => format,
    Err(_) => panic!("the marker ends with a number"),
};
/// Becomes the marker. It is there from the beginning of a creation.
const NEXT_MARKER: &str = "FORMAT.new";
/// A database whose creation was interrupted has no larger file.
const EMPTY_FILE_BYTES_MAX: u64 = 512 << 10;
const SLED_DIR: &str = "sled";
const QUARANTINE: &str = "quarantine-";

/// What a store writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum StoreFormat {
    /// What the release before can read, for as long as a member may go back to it.
    #[default]
    Previous,
    Current,
}

/// Options for sled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SledOptions {
    /// Bytes of page cache.
    pub cache_bytes: u64,
}

/// In which state `open` found the store.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Opened {
    /// As the last process left it.
    Existing,
    /// There was none.
    Created,
    /// It could not be read and was moved away; the state must be rebuilt.
    Quarantined {
        /// Where it is now.
        path: PathBuf,
        /// Why it was moved.
        reason: String,
    },
}

/// One sled database of a node; all its groups share it.
#[derive(Clone)]
pub struct SledStore(Arc<Inner>, Wait);

struct Inner {
    dir: PathBuf,
    /// The database in use. A call takes it once and keeps it to its end, so that it never sees half of two databases.
    current: RwLock<Arc<Database>>,
    broken: OnceLock<Broken>,
    /// See [`SledStore::damage`].
    damage: OnceLock<String>,
    /// Keys of damaged values; `None` unless the host repairs them.
    damaged_values: OnceLock<Mutex<BTreeSet<Bytes>>>,
    /// Held by the writing thread. While a defragmentation copies, batches are applied to its copy too.
    writer: Mutex<Writing>,
    /// Held by the running defragmentation, or cleaning of values.
    defragmenting: Mutex<()>,
    _lock: File,
}

type OpenDatabase<'a> = &'a dyn Fn(&Path) -> Result<Database, StoreError>;

/// State of the writing side.
#[derive(Default)]
struct Writing {
    /// The copy that a running defragmentation makes.
    copy: Option<Arc<Database>>,
    work: Work,
    format: StoreFormat,
}

/// What was done since the store was opened, for tests and to find out what the disk's time is spent on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Work {
    /// Applied batches.
    pub batches: u64,
    /// Flushes between batches (rule 2), without checkpoints.
    pub syncs: u64,
    /// Packs written again because some of their rows were removed.
    pub packs_rewritten: u64,
    /// Packs removed as a whole.
    pub packs_removed: u64,
}

fn io_error(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> StoreError {
    move |source| StoreError::Io {
        action,
        path: path.to_owned(),
        source,
    }
}

fn sync_dir(dir: &Path) -> Result<(), StoreError> {
    File::open(dir)
        .and_then(|dir| dir.sync_all())
        .map_err(io_error("sync", dir))
}

/// Syncs a directory with everything below it. If a sync fails, the file's pages are dropped from the cache, so that
/// the next attempt reads what the disk has.
fn sync_tree(dir: &Path) -> Result<(), StoreError> {
    for item in fs::read_dir(dir).map_err(io_error("list", dir))? {
        let path = item.map_err(io_error("list", dir))?.path();
        if path.is_dir() {
            sync_tree(&path)?;
        } else {
            File::open(&path)
                .and_then(|file| file.sync_all().inspect_err(|_| althing_fsync::forget(&file)))
                .map_err(io_error("sync", &path))?;
        }
    }
    sync_dir(dir)
}

fn remove_dir(dir: &Path) -> Result<(), StoreError> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io_error("remove", dir)(error)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Runs a call into sled and turns a panic into an error.
fn guard<T>(action: &'static str, path: &Path, call: impl FnOnce() -> sled::Result<T>) -> Result<T, StoreError> {
    match catch_unwind(AssertUnwindSafe(call)) {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(source)) => Err(StoreError::Engine {
            action,
            path: path.to_owned(),
            source,
        }),
        Err(panic) => {
            let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
            let message = text.or_else(|| panic.downcast_ref::<String>().cloned());
            let message = message.unwrap_or_else(|| "no message".to_owned());
            Err(StoreError::Panicked {
                action,
                path: path.to_owned(),
                message,
            })
        }
    }
}

impl SledStore {
    /// Opens the store in `dir`, creates it, or replaces a damaged one by an empty one.
    ///
    /// # Errors
    /// If another process has it open, another version wrote it, or the disk fails.
    pub fn open(dir: &Path, options: SledOptions) -> Result<(Self, Opened), StoreError> {
        let (store, opened) = Self::open_in_upgrade(dir, options)?;
        store.raise_format()?;
        Ok((store, opened))
    }

    /// As `open`, but a store of an earlier format, or a new one, stays readable for the release before until [`Self::raise_format`].
    ///
    /// # Errors
    /// As for `open`.
    pub fn open_in_upgrade(dir: &Path, options: SledOptions) -> Result<(Self, Opened), StoreError> {
        Self::open_with_values(dir, options, None)
    }

    /// Begins to write this release's format. [`Self::clean_values`] brings the present rows into it.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn raise_format(&self) -> Result<(), StoreError> {
        let writing = &mut *self.writing();
        if writing.format == StoreFormat::Previous {
            self.call(&self.current(), "mark", |database| {
                let name = database.path.file_name().unwrap_or_default();
                Self::mark(&self.0.dir, &name.to_string_lossy(), StoreFormat::Current)
            })?;
            writing.format = StoreFormat::Current;
        }
        Ok(())
    }

    /// As `open_in_upgrade`, with the value log in this file, such as one on a simulated disk.
    ///
    /// # Errors
    /// As for `open`.
    ///
    /// # Panics
    /// If the program lacks `althing_fsync`'s system call.
    pub fn open_with_values(
        dir: &Path,
        options: SledOptions,
        values: Option<&Arc<dyn ValueFile>>,
    ) -> Result<(Self, Opened), StoreError> {
        let given = |path: &Path| values.map(|file| ValueLog::in_file(path, Arc::clone(file)));
        let open = &|path: &Path| Database::open(path, options, given(path));
        assert!(
            althing_fsync::in_force(),
            "this program was linked without althing-fsync's sync_file_range, and a power cut could empty its state"
        );
        fs::create_dir_all(dir).map_err(io_error("create", dir))?;
        if let Some(parent) = dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            sync_dir(parent)?;
        }
        let lock_path = dir.join("LOCK");
        let lock = File::create(&lock_path).map_err(io_error("create", &lock_path))?;
        lock.try_lock().map_err(|error| match error {
            fs::TryLockError::WouldBlock => StoreError::Locked { dir: dir.to_owned() },
            fs::TryLockError::Error(source) => io_error("lock", &lock_path)(source),
        })?;

        let create = || Self::create(dir, open).map(|database| (database, StoreFormat::Previous));
        let ((database, format), opened) = match Self::open_marked(dir, open) {
            Ok(Some(existing)) => (existing, Opened::Existing),
            Ok(None) => (create()?, Opened::Created),
            Err(error) if error.is_damage() => {
                let (path, reason) = (Self::quarantine(dir)?, error.to_string());
                (create()?, Opened::Quarantined { path, reason })
            }
            Err(error) => return Err(error),
        };
        Ok((Self::of(dir, database, format, lock), opened))
    }

    fn of(dir: &Path, database: Arc<Database>, format: StoreFormat, lock: File) -> Self {
        let inner = Inner {
            dir: dir.to_owned(),
            current: RwLock::new(database),
            damage: OnceLock::new(),
            damaged_values: OnceLock::new(),
            broken: OnceLock::new(),
            writer: Mutex::new(Writing {
                format,
                ..Writing::default()
            }),
            defragmenting: Mutex::new(()),
            _lock: lock,
        };
        Self(Arc::new(inner), Wait::Yes)
    }

    /// Opens and checks the database that the marker names; `None` if there is none.
    fn open_marked(dir: &Path, open: OpenDatabase<'_>) -> Result<Option<(Arc<Database>, StoreFormat)>, StoreError> {
        let marker = dir.join(MARKER);
        let damaged = |what: &str| StoreError::Damaged {
            path: marker.clone(),
            what: what.to_owned(),
        };
        let Some(path) = Self::current_dir(dir)? else {
            let files = fs::read_dir(defrag::oldest(dir)?).into_iter().flatten().flatten();
            let largest = files.filter_map(|file| Some(file.metadata().ok()?.len())).max();
            // An interrupted change of the marker leaves that file too.
            if largest.is_some_and(|largest| largest > EMPTY_FILE_BYTES_MAX || !dir.join(NEXT_MARKER).exists()) {
                return Err(damaged("it is missing"));
            }
            return Ok(None);
        };
        if !path.is_dir() {
            return Err(damaged("it names a directory that is missing"));
        }
        // Deletes what a defragmentation left that was given up, or whose end was interrupted.
        defrag::remove_others(dir, Some(&path))?;
        // What a killed process wrote may still be only in the page cache, and sled takes what it reads for durable.
        sync_tree(&path)?;
        let text = fs::read_to_string(&marker).map_err(io_error("read", &marker))?;
        let format = if text.starts_with(MARKER_TEXT) {
            StoreFormat::Current
        } else {
            StoreFormat::Previous
        };
        let is_current = format == StoreFormat::Current || text.starts_with(PREVIOUS_MARKER_TEXT);
        let database = Arc::new(open(&path)?);
        database.balance(is_current)?;
        database.verify_if_suspect()?;
        // Before anything is written that an earlier version could not read.
        if !is_current && let Some(name) = path.file_name() {
            Self::mark(dir, &name.to_string_lossy(), format)?;
        }
        Ok(Some((database, format)))
    }

    /// Moves away a store that turned out to be unusable after it was opened (in `Mvcc::open`, or by the check of rule
    /// 9), so that the next `open` creates an empty one. Every handle must have been dropped before.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn quarantine(dir: &Path) -> Result<PathBuf, StoreError> {
        let path = match Self::current_dir(dir) {
            Ok(Some(path)) if path.is_dir() => path,
            Err(error) if !error.is_damage() => return Err(error),
            Ok(_) | Err(_) => defrag::oldest(dir)?,
        };
        fs::create_dir_all(&path).map_err(io_error("create", &path))?;
        // The marker goes first: a crash in between never leaves a store that `open` trusts.
        let marker = dir.join(MARKER);
        match fs::remove_file(&marker) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(io_error("remove", &marker)(error));
            }
            Ok(()) | Err(_) => sync_dir(dir)?,
        }
        let mut present = BTreeSet::new();
        for item in fs::read_dir(dir).map_err(io_error("list", dir))? {
            let name = item.map_err(io_error("list", dir))?.file_name();
            let number = name
                .to_str()
                .and_then(|name| name.strip_prefix(QUARANTINE))
                .map(str::parse::<u32>);
            if let Some(Ok(number)) = number {
                present.insert(number);
            }
        }
        let number = present.last().map_or(1, |last| last + 1);
        while present.len() >= QUARANTINES_MAX
            && let Some(oldest) = present.pop_first()
        {
            remove_dir(&dir.join(format!("{QUARANTINE}{oldest}")))?;
        }
        let target = dir.join(format!("{QUARANTINE}{number}"));
        fs::rename(&path, &target).map_err(io_error("move away", &path))?;
        sync_dir(dir)?;
        Ok(target)
    }

    /// The directory of the database in use; `None` if its creation was never finished.
    ///
    /// # Errors
    /// If another version wrote the marker, or it cannot be read.
    pub fn current_dir(dir: &Path) -> Result<Option<PathBuf>, StoreError> {
        let marker = dir.join(MARKER);
        let text = match fs::read(&marker) {
            Ok(bytes) => String::from_utf8_lossy(&bytes).into_owned(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(io_error("read", &marker)(error)),
        };
        let named = |version| {
            let rest = text.trim_end().strip_prefix(version)?;
            match rest {
                "" => Some(SLED_DIR),
                rest => rest.strip_prefix(' ').filter(|name| defrag::number(name).is_some()),
            }
        };
        let format = text
            .strip_prefix("althing-store ")
            .and_then(|rest| rest.split_whitespace().next());
        let is_later = format.and_then(|format| format.parse().ok()) > Some(STORE_FORMAT);
        match MARKER_TEXTS.into_iter().find_map(named) {
            Some(name) => Ok(Some(dir.join(name))),
            None if !is_later => Err(StoreError::Damaged {
                path: marker,
                what: "it names no format and database".to_owned(),
            }),
            None => Err(StoreError::Version {
                file: marker,
                found: text.trim().chars().take(80).collect(),
            }),
        }
    }

    fn create(dir: &Path, open: OpenDatabase<'_>) -> Result<Arc<Database>, StoreError> {
        defrag::remove_others(dir, None)?;
        let (path, next_marker) = (dir.join(SLED_DIR), dir.join(NEXT_MARKER));
        File::create(&next_marker).map_err(io_error("create", &next_marker))?;
        sync_dir(dir)?;
        let database = Arc::new(open(&path)?);
        database.balance(false)?;
        sync_tree(&path)?;
        Self::mark(dir, SLED_DIR, StoreFormat::Previous)?;
        Ok(database)
    }

    /// Makes a directory, whose content is durable, the database in use.
    fn mark(dir: &Path, name: &str, format: StoreFormat) -> Result<(), StoreError> {
        sync_dir(dir)?;
        let version = match format {
            StoreFormat::Previous => PREVIOUS_MARKER_TEXT,
            StoreFormat::Current => MARKER_TEXT,
        };
        let text = if name == SLED_DIR {
            format!("{version}\n")
        } else {
            format!("{version} {name}\n")
        };
        let (marker, new) = (dir.join(MARKER), dir.join(NEXT_MARKER));
        fs::write(&new, text).map_err(io_error("write", &new))?;
        File::open(&new)
            .and_then(|file| file.sync_all())
            .map_err(io_error("sync", &new))?;
        fs::rename(&new, &marker).map_err(io_error("rename", &new))?;
        sync_dir(dir)
    }

    fn writing(&self) -> MutexGuard<'_, Writing> {
        self.0.writer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn current(&self) -> Arc<Database> {
        Arc::clone(&self.0.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Runs a call, unless the store is broken. A panic of sled breaks it.
    fn call<T>(
        &self,
        database: &Database,
        action: &'static str,
        call: impl FnOnce(&Database) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        if let Some(broken) = self.0.broken.get() {
            return Err(broken.error(action, &database.path));
        }
        let result = call(database).map_err(|error| self.list_damaged_value(error));
        if let Err(error) = &result
            && error.is_damage()
            && !error.awaits_repair()
        {
            database.suspect();
            self.0.damage.get_or_init(|| error.to_string());
        }
        if let Err(StoreError::Panicked { .. }) = &result {
            // The first reason stays.
            let _ = self.0.broken.set(Broken::Panicked);
        }
        result
    }

    /// Number of blob files that sled made beside its log; rule 5 keeps this at zero.
    ///
    /// # Errors
    /// If the directory cannot be read.
    pub fn blob_files(&self) -> Result<usize, StoreError> {
        Ok(self.current().blobs()?.len())
    }

    /// About how much memory sled's cache takes at most. The kernel caches the value log.
    #[must_use]
    pub fn cache_bytes(&self) -> u64 {
        self.current().cache.filled_bytes()
    }

    /// Gives the value log's free pages back to the file system, for as long as `go_on` says so between its steps. It needs
    /// no room. Later writes to these pages cost more.
    /// A page is free when the removal of its values is durable, so a `checkpoint` before this call may free more.
    ///
    /// # Errors
    /// If the disk fails, or the file system cannot make holes in files.
    pub fn release_free_pages(&self, mut go_on: impl FnMut() -> bool) -> Result<(), StoreError> {
        while self.call(&self.current(), "free pages", Database::release_some)? && go_on() {}
        Ok(())
    }

    /// What was done since the store was opened.
    #[must_use]
    pub fn work(&self) -> Work {
        self.writing().work
    }

    /// Applies what `fill` removes and returns as one batch, to the copy of a defragmentation too.
    fn write<T>(
        &self,
        fill: impl FnOnce(&Database, &mut Changes, &mut Removal) -> Result<(T, Batch), StoreError>,
    ) -> Result<T, StoreError> {
        let writing = &mut *self.writing();
        self.call(&self.current(), "apply a batch", |database| {
            let (mut changes, mut removal) = (Changes::default(), Removal::default());
            let (filled, batch) = fill(database, &mut changes, &mut removal)?;
            for op in batch.0 {
                match op {
                    BatchOp::Put(key, value) => changes.put(&key, value),
                    BatchOp::Run(run) => changes.put_run(&run),
                    BatchOp::Delete(key) => removal.add(database, &key, &mut changes)?,
                }
            }
            let thinning = removal.finish(&mut changes);
            let has_flushed = database.write(&changes, Role::Caller, writing)?;
            let work = &mut writing.work;
            work.syncs += u64::from(has_flushed);
            work.batches += 1;
            work.packs_rewritten += thinning.rewritten;
            work.packs_removed += thinning.removed;
            Ok(filled)
        })
    }
}

impl StateStore for SledStore {
    const READS_AHEAD: bool = true;

    /// sled itself still waits for a leaf that its cache lacks. Its rows are small, so that is rare.
    fn without_waiting(&self) -> Self {
        Self(Arc::clone(&self.0), Wait::No)
    }

    fn for_list_among(&self, bytes: u64) -> Self {
        let prefetches = self.1 == Wait::Yes && bytes <= self.current().cache.prefetched_bytes_max();
        Self(Arc::clone(&self.0), if prefetches { Wait::Prefetching } else { self.1 })
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.call(&self.current(), "read", |database| database.get(key, self.1))
    }

    /// In the engine's order, so that it reads each pack once.
    fn get_many(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, StoreError> {
        let (mut order, mut rows) = (Vec::from_iter(0..keys.len()), vec![None; keys.len()]);
        order.sort_unstable_by_key(|at| keys[*at]);
        let mut last_pack = None;
        for at in order {
            let packed = last_pack.as_deref().and_then(|pack| crate::pack::find(pack, keys[at])?);
            rows[at] = match packed {
                Some(row) => Some(row),
                None => self.call(&self.current(), "read", |database| {
                    database.get_noting_pack(keys[at], self.1, &mut last_pack)
                })?,
            };
        }
        Ok(rows)
    }

    fn scan(&self, span: &KeySpan, order: Order, limit: PageLimit) -> Result<Page, StoreError> {
        let copy = |_: &Bytes, part: &[u8]| Bytes::copy_from_slice(part);
        self.call(&self.current(), "scan", |database| {
            database.scan(span, order, limit, |at, row| database.unfold(at, row, copy))
        })
    }

    fn scan_uncopied(&self, span: &KeySpan, limit: PageLimit) -> Result<Page, StoreError> {
        self.call(&self.current(), "scan", |database| {
            database.scan(span, Order::Forward, limit, |at, row| {
                database.unfold(at, row, Bytes::slice_ref)
            })
        })
    }

    fn get_head(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.call(&self.current(), "read", |database| database.get_head(key, self.1))
    }

    fn scan_heads(&self, span: &KeySpan, limit: PageLimit) -> Result<Vec<(Bytes, RowHead)>, StoreError> {
        self.call(&self.current(), "scan", |database| {
            database.scan(span, Order::Forward, limit, |at, row| {
                database.unfold_heads(at, row, |_| true)
            })
        })
    }

    fn apply(&self, batch: Batch) -> Result<(), StoreError> {
        self.write(|_, _, _| Ok(((), batch)))
    }

    fn remove_some_with(
        &self,
        keys: impl Iterator<Item: AsRef<[u8]>>,
        length: StepLength,
        also: impl FnOnce(usize) -> Batch,
    ) -> Result<usize, StoreError> {
        self.write(|database, changes, removal| {
            let mut removed = 0;
            for key in keys {
                // Never ends between two rows of one pack, which would be written twice.
                if removal.weight() >= removal_bytes(length) && !removal.has_pack_of(key.as_ref()) {
                    break;
                }
                removal.add(database, key.as_ref(), changes)?;
                removed += 1;
            }
            Ok((removed, also(removed)))
        })
    }

    fn clear_some(&self, span: &KeySpan) -> Result<bool, StoreError> {
        match clear_page(self, span) {
            Err(error) => self.clear_damaged_value(span, error).map(|()| false),
            cleared => cleared,
        }
    }

    fn checkpoint(&self) -> Result<(), StoreError> {
        self.call(&self.current(), "flush", Database::checkpoint)
    }

    fn size_on_disk(&self) -> Result<u64, StoreError> {
        self.call(&self.current(), "measure", Database::size_on_disk)
    }
}
