//! Writes batches to one database, and flushes between them.
//!
//! Two orders keep a row from pointing to wrong bytes. A value is durable before sled gets its row, because sled may
//! write that at any moment. And a page of the value log is used again only after the batch that removed its last value
//! is durable, and all reads that began before that batch have ended.

use super::backlog::{self, Backlog};
use super::census::{RowCensus, RowSpace};
use super::database::Database;
use super::ledger::{LEDGER_KEY, RowLedger};
use super::pages::{Extent, Pages, Placement};
use super::removal::SLED_PARTS;
use super::rows::{Changes, Content, Kind, SMALL_BYTES_MAX, Stored, chunk_key, region_key};
use super::value_log::Pointer;
use super::{FLUSH_BYTES, INLINE_BYTES_MAX, StoreFormat, Writing};
use crate::error::StoreError;
use crate::mvcc::layout::is_read_at_start;
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, PoisonError};

/// Weight of any change of one of sled's rows, beside the row itself. sled writes the leaf again after every ten changes.
pub(super) const CHANGE_WEIGHT: usize = 64;

/// Who writes a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Caller,
    /// Its values have outlived their neighbours, and go to the value log in one run.
    Cleaner,
}

/// Pages that a batch has left without values.
struct Retired {
    pages: Vec<usize>,
    /// The end of that batch in sled's log.
    end: sled::Lsn,
    /// Shared with the reads that began before that batch, and after the one before it in the queue.
    readers: Arc<()>,
}

/// State of the writing side.
pub(super) struct Writer {
    pub(super) ledger: RowLedger,
    pub(super) census: RowCensus,
    pub(super) pages: Pages,
    /// Oldest first. Short, because sled has few batches queued (rule 11), and a read ends after one page of rows.
    retired: VecDeque<Retired>,
    /// How many have left that queue.
    freed: u64,
    pub(super) backlog: Backlog,
    /// Weight applied since the last flush.
    unflushed: usize,
    /// Whether a batch has failed after it was counted in `pages`. The counts may then differ from sled's rows.
    in_doubt: bool,
}

impl Writer {
    pub(super) fn new(pages: Pages) -> Self {
        Self {
            ledger: RowLedger::default(),
            census: RowCensus::default(),
            pages,
            retired: VecDeque::new(),
            freed: 0,
            backlog: Backlog::default(),
            unflushed: 0,
            in_doubt: false,
        }
    }

    /// Takes the value log over from the writer of a database whose rows this one has, durably. No page is reused while `reads` is
    /// shared: a read of that database sees no later batch.
    pub(super) fn succeed(&mut self, old: &mut Self, reads: Arc<()>) {
        (self.ledger, self.in_doubt) = (old.ledger, old.in_doubt);
        self.census = std::mem::take(&mut old.census);
        self.pages = std::mem::take(&mut old.pages);
        self.retired.push_back(Retired {
            pages: old.retired.drain(..).flat_map(|retired| retired.pages).collect(),
            end: 0,
            readers: reads,
        });
    }

    /// `durable` is the position up to which sled's log is on disk.
    fn free_retired(&mut self, durable: sled::Lsn) {
        while let Some(oldest) = self.retired.front_mut()
            && oldest.end <= durable
            && Arc::get_mut(&mut oldest.readers).is_some()
        {
            self.pages.free(&oldest.pages);
            self.retired.pop_front();
            self.freed += 1;
        }
    }
}

/// A batch for sled, and about how much sled writes for it.
#[derive(Default)]
struct Rows {
    batch: sled::Batch,
    weight: usize,
    /// As it is after the batch.
    ledger: RowLedger,
    added: Vec<RowSpace>,
    removed: Vec<RowSpace>,
}

impl Rows {
    /// [`Database::uncount`] comes first.
    fn set(&mut self, at: &[u8], row: Option<Vec<u8>>) {
        self.weight += CHANGE_WEIGHT + row.as_ref().map_or(0, Vec::len);
        match row {
            Some(row) => {
                self.ledger.add(at, &row);
                self.added.push(RowSpace::of(at, &row));
                self.batch.insert(at, row);
            }
            None => self.batch.remove(at),
        }
    }
}

impl Database {
    /// Applies a batch. Returns whether it has flushed the batches before.
    pub(super) fn write(&self, changes: &Changes, role: Role, writing: &mut Writing) -> Result<bool, StoreError> {
        let writer = &mut *self.lock_writer();
        if writer.in_doubt {
            return Err(StoreError::Io {
                action: "apply a batch to",
                path: self.path.clone(),
                source: io::Error::other("an earlier batch has failed; restart the process"),
            });
        }
        writer.free_retired(backlog::durable(&self.db));

        let (mut rows, mut logged, mut removed) = (Rows::default(), Vec::new(), Vec::new());
        rows.ledger = writer.ledger;
        let inline_bytes_max = match role {
            Role::Caller => changes.inline_bytes_max(),
            Role::Cleaner => SMALL_BYTES_MAX,
        };
        let is_logged = |at: &[u8], content: &Content| {
            let is_kept = content.kind == Kind::Value && is_read_at_start(&at[1..]);
            content.bytes.len() > if is_kept { INLINE_BYTES_MAX } else { inline_bytes_max }
        };
        for (at, content) in &changes.rows {
            removed.extend(self.replace(at, &mut rows)?);
            match content {
                Some(content) if is_logged(at, content) => logged.push((&at[..], content)),
                content => rows.set(at, content.as_ref().map(Content::inline_row)),
            }
        }
        for (at, row) in &changes.repointed {
            self.uncount(at, &mut rows)?;
            rows.set(at, Some(row.clone()));
        }
        let added = self.log(&mut writer.pages, &logged, role, writing.format, &mut rows)?;
        let flushes = self.flush_before(writer, rows.weight)?;

        writer.in_doubt = true;
        let counted = writer.pages.count(&added, &removed);
        let counted = counted.ok_or_else(|| self.values.damaged("a row points to free pages".to_owned()))?;
        for (region, counts) in counted.regions {
            let at = region_key(region);
            self.uncount(&at, &mut rows)?;
            rows.set(&at, counts);
        }
        rows.batch.insert(LEDGER_KEY, rows.ledger.encode());
        writer.ledger = rows.ledger;
        rows.removed.into_iter().for_each(|row| writer.census.subtract(row));
        rows.added.into_iter().for_each(|row| match role {
            Role::Caller => writer.census.add(row),
            Role::Cleaner => writer.census.add_moved(row),
        });
        // The copy is not in use yet: if either batch fails, it is given up.
        let copy = writing.copy.take().map(|copy| (copy, rows.batch.clone()));
        let end = self.apply_rows(writer, rows.batch, rows.weight)?;
        writer.in_doubt = false;
        writing.copy = copy.and_then(|(copy, batch)| copy.write_copied(batch, rows.weight).is_ok().then_some(copy));

        if !counted.unused.is_empty() {
            let readers = std::mem::take(&mut *self.readers.lock().unwrap_or_else(PoisonError::into_inner));
            let pages = counted.unused;
            writer.retired.push_back(Retired { pages, end, readers });
        }
        Ok(flushes)
    }

    /// Applies rows of another database as they are.
    pub(super) fn write_copied(&self, batch: sled::Batch, weight: usize) -> Result<(), StoreError> {
        let writer = &mut *self.lock_writer();
        self.flush_before(writer, weight)?;
        self.apply_rows(writer, batch, weight).map(drop)
    }

    /// Flushes if too much would wait with a further batch, and says whether it did.
    fn flush_before(&self, writer: &mut Writer, weight: usize) -> Result<bool, StoreError> {
        let flushes = writer.unflushed > 0 && writer.unflushed + weight > FLUSH_BYTES;
        if flushes {
            self.flush()?;
            self.measure_cache();
            writer.unflushed = 0;
        }
        Ok(flushes)
    }

    /// Returns the end of the batch in sled's log.
    fn apply_rows(&self, writer: &mut Writer, batch: sled::Batch, weight: usize) -> Result<sled::Lsn, StoreError> {
        writer.unflushed += weight;
        self.call("apply a batch", |db| writer.backlog.apply(db, batch, weight))
    }

    /// Makes all removals so far durable. The result says whether the reads that may still need their values have ended.
    pub(super) fn settle_removals(&self) -> Result<impl Fn() -> bool, StoreError> {
        let mut writer = self.lock_writer();
        let readers = std::mem::take(&mut *self.readers.lock().unwrap_or_else(PoisonError::into_inner));
        writer.retired.push_back(Retired {
            pages: Vec::new(),
            end: 0,
            readers,
        });
        let awaited = writer.freed + writer.retired.len() as u64;
        drop(writer);
        self.checkpoint()?;
        Ok(move || {
            let mut writer = self.lock_writer();
            writer.free_retired(backlog::durable(&self.db));
            writer.freed >= awaited
        })
    }

    /// Gives the free pages of one region back to the file system. `false` if none were left.
    pub(super) fn release_some(&self) -> Result<bool, StoreError> {
        // No batch may take these pages meanwhile.
        let writer = &mut *self.lock_writer();
        writer.free_retired(backlog::durable(&self.db));
        let Some(free) = writer.pages.next_unreleased() else {
            return Ok(false);
        };
        free.iter().try_for_each(|bytes| self.values.punch_hole(bytes))?;
        writer.pages.released();
        Ok(true)
    }

    /// Takes the row that is at a key now out of the ledger, and returns it.
    fn uncount(&self, at: &[u8], rows: &mut Rows) -> Result<Option<sled::IVec>, StoreError> {
        Ok(self.row(at)?.inspect(|row| {
            rows.ledger.subtract(at, row);
            rows.removed.push(RowSpace::of(at, row));
        }))
    }

    /// Prepares the end of the row that is at a key now. Returns its place in the value log, if it has one.
    fn replace(&self, at: &[u8], rows: &mut Rows) -> Result<Option<Extent>, StoreError> {
        let Some(row) = self.uncount(at, rows)? else {
            return Ok(None);
        };
        match self.decode(at, &row)?.1 {
            Stored::Logged(pointer) => return Ok(Some(pointer.extent)),
            Stored::Inline(bytes) => rows.weight += bytes.len() / SLED_PARTS,
            Stored::Chunked(chunks, len) => {
                for chunk in (0..chunks).map(|number| chunk_key(at, number)) {
                    self.uncount(&chunk, rows)?;
                    rows.set(&chunk, None);
                }
                rows.weight += len / SLED_PARTS;
            }
        }
        Ok(None)
    }

    /// Writes to the value log, and adds the rows that point there.
    fn log(
        &self,
        pages: &mut Pages,
        logged: &[(&[u8], &Content)],
        role: Role,
        format: StoreFormat,
        rows: &mut Rows,
    ) -> Result<Vec<Extent>, StoreError> {
        let len = |content: &Content| u32::try_from(content.bytes.len()).expect("invariant: values are below 4 GiB");
        let placement = |content: &Content| match content.kind {
            Kind::Value => Placement::of_replaceable(len(content)),
            // Packs mostly go in the order in which they came.
            Kind::Pack => Placement::Dense(len(content)),
        };
        let contents = logged.iter().map(|(_, content)| *content);
        let extents = match role {
            Role::Caller => pages.allocate(&Vec::from_iter(contents.map(placement))),
            Role::Cleaner => pages.allocate_run(&Vec::from_iter(contents.map(len))),
        };
        let mut values = Vec::with_capacity(logged.len());
        for (&extent, (at, content)) in extents.iter().zip(logged) {
            rows.set(
                at,
                Some(content.logged_row(at, Pointer::new(extent, &content.bytes), format)),
            );
            values.push((extent, &content.bytes));
        }
        values.sort_unstable_by_key(|(extent, _)| extent.offset);
        let syncs = !values.is_empty();
        let written = self
            .values
            .write(&values)
            .and_then(|()| if syncs { self.values.sync() } else { Ok(()) });
        // The import of a snapshot tries again after a failure.
        written.inspect_err(|_| pages.give_back(&extents))?;
        Ok(extents)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SledOptions;
    use crate::sled_store::rows::data_key;
    use crate::sled_store::value_log::Wait;
    use bytes::Bytes;

    const VALUE_BYTES: usize = 8 << 10;

    fn open() -> (tempfile::TempDir, Database) {
        let dir = tempfile::tempdir().unwrap();
        let database = Database::open(dir.path(), SledOptions { cache_bytes: 8 << 20 }, None).unwrap();
        (dir, database)
    }

    /// Returns how many values the file has room for afterwards.
    fn overwrite(database: &Database, byte: u8) -> u64 {
        let mut changes = Changes::default();
        changes.put(b"key", Bytes::from(vec![byte; VALUE_BYTES]));
        database.write(&changes, Role::Caller, &mut Writing::default()).unwrap();
        database.flush().unwrap();
        database.values.len().unwrap() / VALUE_BYTES as u64
    }

    #[test]
    fn a_read_in_progress_keeps_its_value_and_the_file_grows_only_meanwhile() {
        let (_dir, database) = open();
        assert_eq!([1, 2, 3, 4].map(|byte| overwrite(&database, byte)), [1, 2, 2, 2]);

        let (pinned, at) = (database.pin(), data_key(b"key"));
        let row = database.row(&at).unwrap().unwrap();
        assert_eq!([5, 6, 7].map(|byte| overwrite(&database, byte)), [2, 3, 4]);
        assert_eq!(
            database.content(&at, &row, Wait::Yes).unwrap().bytes,
            vec![4; VALUE_BYTES]
        );

        drop(pinned);
        assert_eq!([8, 9, 10].map(|byte| overwrite(&database, byte)), [4, 4, 4]);
    }

    #[test]
    fn a_page_stays_reserved_until_the_removal_of_its_value_is_durable() {
        let mut writer = Writer::new(Pages::default());
        let value = writer.pages.allocate(&[Placement::Dense(4_096)]);
        let pages = writer.pages.count(&value, &value).unwrap().unused;
        let (end, readers) = (100, Arc::default());
        writer.retired.push_back(Retired { pages, end, readers });
        writer.free_retired(end - 1);
        assert_ne!(writer.pages.allocate(&[Placement::Dense(4_096)]), value);
        writer.free_retired(end);
        assert_eq!(writer.pages.allocate(&[Placement::Dense(4_096)]), value);
    }

    #[test]
    fn no_page_is_reused_while_a_read_has_the_database_before_a_defragmentation() {
        use crate::{Batch, SledStore, StateStore};
        let (dir, options) = (tempfile::tempdir().unwrap(), SledOptions { cache_bytes: 8 << 20 });
        let store = SledStore::open(dir.path(), options).unwrap().0;
        let overwrite = |byte: u8| {
            let mut batch = Batch::default();
            batch.put("key", vec![byte; VALUE_BYTES]);
            store.apply(batch).unwrap();
            store.checkpoint().unwrap();
            store.current().values.len().unwrap() / VALUE_BYTES as u64
        };
        overwrite(1);
        let old = store.current();
        store.defragment(options, || true).unwrap();
        assert_eq!([2, 3, 4].map(overwrite), [2, 3, 4]);
        assert_eq!(old.get(b"key", Wait::Yes).unwrap().unwrap(), vec![1; VALUE_BYTES]);
        drop(old);
        assert_eq!([5, 6, 7].map(overwrite), [4, 4, 4]);
    }

    #[test]
    fn a_value_in_the_chunks_of_version_2_is_read_and_goes_with_all_of_them() {
        let (_dir, database) = open();
        let (value, at) = (vec![7; 7_000], data_key(b"key"));
        database.db.insert(&at, &[1, 0x58, 0x1b, 0, 0]).unwrap();
        database.db.insert(b"ckey\0\0\0\0", &value[..6_144]).unwrap();
        database.db.insert(b"ckey\0\0\0\x01", &value[6_144..]).unwrap();
        assert_eq!(database.get(b"key", Wait::Yes).unwrap().unwrap(), value);

        let mut changes = Changes::default();
        changes.remove(at);
        database.write(&changes, Role::Caller, &mut Writing::default()).unwrap();
        let keys: Vec<_> = database.db.iter().keys().map(Result::unwrap).collect();
        assert_eq!(keys, [LEDGER_KEY]);
    }
}
