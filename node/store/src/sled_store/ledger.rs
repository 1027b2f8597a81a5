//! Rule 12: proves that sled has all rows that it was given.
//!
//! After a wrong checksum, sled's recovery skips the rest of a segment and goes on with the next one. Rows are then
//! missing or old, and deleted ones are back. So each batch also writes the number of all rows and the sum of their hashes:
//!
//! ```text
//! 'l'    rows u64 | sum u64
//! ```
//!
//! A row that points into the value log contains the checksum of its value, so the sum covers the values too.

use super::cache::SCANNED;
use super::census::{RowCensus, RowSpace};
use super::database::Database;
use super::rows::DATA;
use super::watchdog;
use crate::error::StoreError;
use crate::state::KeySpan;
use bytes::Bytes;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

pub(super) const LEDGER_KEY: &[u8] = b"l";

/// A scan follows the leaves, and a read descends from the root. Reading one of so many rows visits the inner nodes too.
const ROWS_PER_LOOKUP: u64 = 8;
/// So many bytes are the same in sled's keys of one group.
const GROUP_PREFIX_BYTES: usize = 1 + 8;
/// With more, a start waits for the disk.
const THREADS_MAX: usize = 4;

/// The count and the hash of all other rows of a database.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct RowLedger {
    rows: u64,
    sum: u64,
}

/// Checksums are linear, so errors could cancel out in their sum. SplitMix64's finalizer is not.
fn hash(key: &[u8], row: &[u8]) -> u64 {
    let mut bits = u64::from(crc32c::crc32c(key)) << 32 | u64::from(crc32c::crc32c(row));
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

impl RowLedger {
    pub(super) fn add(&mut self, key: &[u8], row: &[u8]) {
        self.rows = self.rows.wrapping_add(1);
        self.sum = self.sum.wrapping_add(hash(key, row));
    }

    pub(super) fn subtract(&mut self, key: &[u8], row: &[u8]) {
        self.rows = self.rows.wrapping_sub(1);
        self.sum = self.sum.wrapping_sub(hash(key, row));
    }

    pub(super) fn encode(self) -> Vec<u8> {
        [self.rows, self.sum].map(u64::to_le_bytes).concat()
    }

    fn decode(row: &[u8]) -> Option<Self> {
        let (rows, sum) = row.split_first_chunk()?;
        Some(Self {
            rows: u64::from_le_bytes(*rows),
            sum: u64::from_le_bytes(sum.try_into().ok()?),
        })
    }
}

/// What one thread has found.
#[derive(Default)]
struct RowCount {
    counted: RowLedger,
    stored: Option<RowLedger>,
    census: RowCensus,
}

impl RowCount {
    fn and(mut self, other: Self) -> Self {
        self.counted.rows = self.counted.rows.wrapping_add(other.counted.rows);
        self.counted.sum = self.counted.sum.wrapping_add(other.counted.sum);
        self.stored = self.stored.or(other.stored);
        self.census.merge(other.census);
        self
    }
}

impl Database {
    /// Divides all keys of sled at the ends of the groups' rows.
    fn group_spans(&self, progress: &AtomicU64) -> Result<Vec<KeySpan>, StoreError> {
        let (mut spans, mut start) = (Vec::new(), Bytes::new());
        while let Some((at, _)) = self.call("scan", |db| db.range(&start[..]..&[DATA + 1][..]).next().transpose())?
            && let Some(end) = KeySpan::prefix(&at[..at.len().min(GROUP_PREFIX_BYTES)]).end
            && end > start
            && end[..] < [DATA + 1][..]
        {
            progress.fetch_add(1, Ordering::Relaxed);
            let start = std::mem::replace(&mut start, end.clone());
            spans.push(KeySpan { start, end: Some(end) });
        }
        spans.push(KeySpan { start, end: None });
        Ok(spans)
    }

    /// Counts the rows of one span after the other, for as long as other threads leave some.
    fn count_rows(&self, spans: &[KeySpan], next: &AtomicUsize, progress: &AtomicU64) -> Result<RowCount, StoreError> {
        let mut count = RowCount::default();
        while let Some(span) = spans.get(next.fetch_add(1, Ordering::Relaxed)) {
            let end = span.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            let mut rows = self.call("scan", |db| {
                Ok(db.range::<&[u8], _>((Bound::Included(&span.start[..]), end)))
            })?;
            while let Some((at, row)) = self.call("scan", |_| rows.next().transpose())? {
                progress.fetch_add(1, Ordering::Relaxed);
                self.access_again(&at, SCANNED)?;
                if count.counted.rows.is_multiple_of(ROWS_PER_LOOKUP) && self.row(&at)?.as_ref() != Some(&row) {
                    return Err(self.damaged("a row that only a scan finds", &at));
                }
                if at == LEDGER_KEY {
                    count.stored = RowLedger::decode(&row);
                } else {
                    count.counted.add(&at, &row);
                    count.census.add(RowSpace::of(&at, &row));
                }
            }
        }
        Ok(count)
    }

    fn count_all_rows(self: &Arc<Self>) -> Result<RowCount, StoreError> {
        let database = Arc::clone(self);
        let spans = watchdog::run(&self.path, move |progress| database.group_spans(progress))?;
        let shared = Arc::new((spans, AtomicUsize::new(0)));
        let count = || {
            let (database, shared) = (Arc::clone(self), Arc::clone(&shared));
            watchdog::run(&self.path, move |progress| {
                let (spans, next) = &*shared;
                database.count_rows(spans, next, progress)
            })
        };
        let threads = std::thread::available_parallelism()
            .map_or(1, usize::from)
            .min(THREADS_MAX);
        std::thread::scope(|scope| {
            let others = Vec::from_iter((1..threads).map(|_| scope.spawn(count)));
            others.into_iter().try_fold(count()?, |all, other| {
                let counted = other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
                Ok(all.and(counted?))
            })
        })
    }

    /// Compares all rows with the ledger. A database that is new or of an earlier format gets its first one, durably.
    pub(super) fn balance(self: &Arc<Self>, has_ledger: bool) -> Result<(), StoreError> {
        let RowCount {
            counted,
            stored,
            census,
        } = self.count_all_rows()?;
        if !has_ledger {
            self.call("write", |db| db.insert(LEDGER_KEY, counted.encode()))?;
            self.flush()?;
        } else if stored != Some(counted) {
            let what = match stored {
                None => "the count of its rows is missing".to_owned(),
                Some(stored) if stored.rows == counted.rows => "its rows are not those that were written".to_owned(),
                Some(stored) => format!("it has {} rows, and {} were written", counted.rows, stored.rows),
            };
            let path = self.path.clone();
            return Err(StoreError::Damaged { path, what });
        }
        let writer = &mut *self.lock_writer();
        (writer.ledger, writer.census) = (counted, census);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::{Batch, Opened, SledOptions, SledStore, StateStore};

    const OPTIONS: SledOptions = SledOptions { cache_bytes: 8 << 20 };

    /// Changes sled's rows without the ledger, as its recovery does, and opens the store again.
    fn opened_after(damage: impl FnOnce(&sled::Db)) -> Opened {
        let dir = tempfile::tempdir().unwrap();
        let store = SledStore::open(dir.path(), OPTIONS).unwrap().0;
        for bytes in [20_000, 10, 30_000] {
            let mut batch = Batch::default();
            batch.put("large", vec![7; bytes]);
            batch.put("a", "1");
            batch.put("b", "2");
            batch.put("gone", "3");
            store.apply(batch).unwrap();
        }
        store.remove_some(&["gone".into()]).unwrap();
        damage(&store.current().db);
        store.checkpoint().unwrap();
        drop(store);
        SledStore::open(dir.path(), OPTIONS).unwrap().1
    }

    #[test]
    fn rows_that_are_missing_old_or_back_are_found_at_the_next_start() {
        assert_eq!(opened_after(|_| ()), Opened::Existing);
        let cases: [&[(&str, Option<&str>)]; 6] = [
            &[("da", None)],
            &[("da", Some("\x000"))],
            &[("dgone", Some("\x003"))],
            &[("da", Some("\x002")), ("db", Some("\x001"))],
            &[("p\0\0\0\0\0\0\0\0", None)],
            &[("l", None)],
        ];
        for changes in cases {
            let opened = opened_after(|db| {
                for (key, row) in changes {
                    row.map_or_else(|| db.remove(key), |row| db.insert(key, row)).unwrap();
                }
            });
            assert!(matches!(opened, Opened::Quarantined { .. }), "{changes:?}");
        }
        let emptied = opened_after(|db| db.clear().unwrap());
        assert!(matches!(emptied, Opened::Quarantined { .. }));
    }
}
