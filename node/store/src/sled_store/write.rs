//! Applies batches, and flushes between them.

use super::backlog::Backlog;
use super::removal::Removal;
use super::{Database, FLUSH_BYTES, SledStore, guard};
use crate::error::StoreError;
use std::sync::PoisonError;

/// State of the writing side.
#[derive(Default)]
pub(super) struct Writing {
    /// Of the database in use.
    pub(super) backlog: Backlog,
    /// The copy that a running defragmentation makes, and its backlog.
    pub(super) copy: Option<(sled::Db, Backlog)>,
    /// Weight applied since the last flush.
    pub(super) unsynced: usize,
    pub(super) work: Work,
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

impl SledStore {
    /// Applies a batch. `weight` is that of its puts.
    pub(super) fn commit(
        &self,
        writing: &mut Writing,
        database: &Database,
        mut rows: sled::Batch,
        removal: Removal,
        weight: usize,
    ) -> Result<(), StoreError> {
        let weight = weight + removal.weight();
        if writing.unsynced > 0 && writing.unsynced + weight > FLUSH_BYTES {
            self.call(database, "flush", |db| db.flush())?;
            self.measure_cache(database);
            writing.unsynced = 0;
            writing.work.syncs += 1;
        }
        writing.unsynced += weight;
        let thinning = removal.finish(&mut rows);
        writing.work.batches += 1;
        writing.work.packs_rewritten += thinning.rewritten;
        writing.work.packs_removed += thinning.removed;
        let mut apply = |rows| self.call(database, "apply a batch", |db| writing.backlog.apply(db, rows, weight));
        match writing.copy.as_mut() {
            None => apply(rows),
            Some((to, backlog)) => {
                apply(rows.clone())?;
                // The copy is not in use yet: if it fails, only the defragmentation fails.
                if guard("apply a batch", &database.path, || backlog.apply(to, rows, weight)).is_err() {
                    writing.copy = None;
                }
                Ok(())
            }
        }
    }

    /// What was done since the store was opened.
    #[must_use]
    pub fn work(&self) -> Work {
        self.0.writer.lock().unwrap_or_else(PoisonError::into_inner).work
    }
}
