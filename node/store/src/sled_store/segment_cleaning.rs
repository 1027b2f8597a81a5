//! Rule 14: has sled move the last pages out of segments that are mostly garbage, so that it can use them again.
//!
//! That is the work of sled's flusher, which is off (rule 2). Without it sled moves one page whenever it writes a leaf anew, which
//! it does after ten changes of that leaf. Scattered removals, as of a compaction, pin segments faster, and the file grows until
//! the next defragmentation. No public call moves pages. So a step changes a tiny leaf ten times.
//!
//! A cleaning waits until the file has grown. While half of the segments are free, sled always finds pages to move.

use super::SledStore;
use super::backlog::log_end;
use super::database::Database;
use crate::error::StoreError;
use std::sync::atomic::Ordering;

/// The tree of that leaf. It holds no state, and a database that was never cleaned lacks it.
const TREE: &str = "cleaning";
/// sled writes a leaf anew after so many changes.
const CHANGES_PER_STEP: usize = 10;
/// A step that has moved no page writes less than this to sled's log.
const IDLE_STEP_BYTES_MAX: sled::Lsn = 224;
/// Steps during which no batch is applied: about a millisecond.
const SLICE_STEPS: usize = 32;
/// A cleaning ends after so many steps in a row that have moved nothing. sled also spends a step on a page that has moved by itself.
const IDLE_STEPS_MAX: usize = 512;
/// Steps of one cleaning.
const STEPS_MAX: usize = 16_384;
const SEGMENT_BYTES: u32 = 512 << 10;

/// How far a cleaning has come.
#[derive(Default)]
struct CleaningProgress {
    steps: usize,
    idle_steps: usize,
}

impl CleaningProgress {
    fn note_step(&mut self, bytes: sled::Lsn) {
        self.steps += 1;
        self.idle_steps = if bytes > IDLE_STEP_BYTES_MAX {
            0
        } else {
            self.idle_steps + 1
        };
    }

    fn is_done(&self) -> bool {
        self.steps >= STEPS_MAX || self.idle_steps >= IDLE_STEPS_MAX
    }
}

/// Reads the leaf, so that a start notices if sled's recovery has lost it. sled would spin in the first step.
pub(super) fn probe(db: &sled::Db) -> sled::Result<()> {
    if db.tree_names().iter().any(|name| *name == TREE) {
        db.open_tree(TREE)?.get([])?;
    }
    Ok(())
}

impl SledStore {
    /// Frees segments of sled's file for later writes, for as long as `go_on` says so between its slices. It does a bounded amount of
    /// work, and none unless the file has grown since the last call. The file grows by a few more segments meanwhile.
    ///
    /// # Errors
    /// If the engine or the disk fails.
    pub fn clean_segments(&self, go_on: impl FnMut() -> bool) -> Result<(), StoreError> {
        let database = self.current();
        let before = self.call(&database, "measure", Database::sled_bytes)?;
        // The file may have shrunk, or this is the first look.
        let cleaned = database.cleaned_bytes.fetch_min(before, Ordering::Relaxed);
        if before < cleaned.saturating_add(SEGMENT_BYTES.into()) {
            return Ok(());
        }
        self.call(&database, "clean segments", |database| database.clean_segments(go_on))?;
        let after = self.call(&database, "measure", Database::sled_bytes)?;
        database.cleaned_bytes.store(after, Ordering::Relaxed);
        Ok(())
    }
}

impl Database {
    pub(super) fn clean_segments(&self, mut go_on: impl FnMut() -> bool) -> Result<(), StoreError> {
        let mut progress = CleaningProgress::default();
        while !progress.is_done() && go_on() {
            self.clean_slice(&mut progress)?;
        }
        Ok(())
    }

    fn clean_slice(&self, progress: &mut CleaningProgress) -> Result<(), StoreError> {
        let writer = &mut *self.lock_writer();
        self.call("clean segments", |db| {
            let (tree, log) = (db.open_tree(TREE)?, &db.context.pagecache.log);
            writer.backlog.wait_for_room(log, 1)?;
            let (mut end, _) = log_end(log)?;
            for _ in 0..SLICE_STEPS {
                for _ in 0..CHANGES_PER_STEP / 2 {
                    tree.insert([], &[])?;
                    tree.remove([])?;
                }
                let start = std::mem::replace(&mut end, log_end(log)?.0);
                progress.note_step(end - start);
                if start / i64::from(SEGMENT_BYTES) != end / i64::from(SEGMENT_BYTES) {
                    writer.backlog.note_writes(end, 1);
                    break;
                }
            }
            Ok(())
        })
    }
}
