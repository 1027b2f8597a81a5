//! Rule 15: moves live values, so that the value log and sled's file stay in proportion to them.
//!
//! A pass visits sled's rows in order, so the values that it moves of one storage slot come to lie together. It moves those of
//! sparse segments, and those that small batches have left in sled, which a start would have to read. Rows of the format before heads
//! get theirs, and keep their place. Each step is an ordinary batch, so `write.rs` says why a crash loses nothing.

use super::cache::SCANNED;
use super::census::RowSpace;
use super::database::Database;
use super::pages::SEGMENT_BYTES;
use super::rows::{Changes, Content, DATA, Stored};
use super::value_log::Wait;
use super::write::Role;
use super::{SledStore, StoreFormat};
use crate::error::StoreError;
use sled::IVec;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::PoisonError;

/// Bytes that one step moves. No batch is applied while they are written and synced.
const STEP_BYTES: u64 = SEGMENT_BYTES / 2;
/// Rows that one step changes, and rows that it looks at.
const STEP_CHANGES: usize = 256;
const STEP_ROWS: usize = 4096;

/// Where the bytes of a store are.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SpaceUse {
    /// sled's file.
    pub sled_file: u64,
    /// Its rows.
    pub sled_rows: u64,
    /// The part of them that a cleaning moves to the value log.
    pub inline_values: u64,
    /// What the value log takes of the volume.
    pub value_file: u64,
    /// Its values.
    pub logged_values: u64,
    /// Its pages without values that still take space.
    pub free_pages: u64,
    /// What a cleaning would add to those.
    pub sparse: u64,
    /// The number of sled's rows that a cleaning would give heads.
    pub rows_without_heads: u64,
}

/// What a pass is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CleaningScope {
    /// Values in sled. Its work grows with those.
    InlineValues,
    /// Also sparse segments and missing heads. It visits all rows.
    Everything,
}

/// A row that a step has read, and whether its value moves.
struct Candidate {
    at: IVec,
    row: IVec,
    content: Content,
    moves: bool,
}

struct CleaningPass {
    sparse: BTreeMap<u64, u64>,
    format: StoreFormat,
    /// The keys of sled that are still to be visited.
    spans: VecDeque<Range<Vec<u8>>>,
    read: Vec<Candidate>,
}

impl Database {
    /// Reads the next values to change, beside the writer. After an error the pass can go on behind that value.
    fn read_candidates(&self, pass: &mut CleaningPass) -> Result<(), StoreError> {
        let (_pinned, mut bytes) = (self.pin(), 0);
        let mut open = None;
        for _ in 0..STEP_ROWS {
            let Some(span) = pass.spans.front_mut() else { break };
            let next = self.call("scan", |db| {
                open.get_or_insert_with(|| db.range(span.clone())).next().transpose()
            });
            let Some((at, row)) = next? else {
                (open, _) = (None, pass.spans.pop_front());
                continue;
            };
            span.start = [&at, &[0][..]].concat();
            self.access_again(&at, SCANNED)?;
            let space = RowSpace::of(&at, &row);
            // A value that is longer than a segment wastes less than two pages.
            let small = space.logged.filter(|extent| u64::from(extent.len) < SEGMENT_BYTES);
            let is_sparse =
                small.is_some_and(|extent| extent.segments().any(|segment| pass.sparse.contains_key(&segment)));
            let moves = is_sparse || space.inline_bytes > 0;
            if moves || space.lacks_heads && pass.format == StoreFormat::Current {
                let content = match self.content(&at, &row, Wait::Yes) {
                    // The writer has removed the row and its chunks meanwhile.
                    Err(_) if self.row(&at)?.as_ref() != Some(&row) => continue,
                    content => content?,
                };
                bytes += content.bytes.len() as u64;
                pass.read.push(Candidate {
                    at,
                    row,
                    content,
                    moves,
                });
            }
            if bytes >= STEP_BYTES || pass.read.len() >= STEP_CHANGES {
                break;
            }
        }
        Ok(())
    }

    /// The batch for those that no batch has changed since they were read. The caller keeps the writer out.
    fn changes_of(&self, read: Vec<Candidate>, format: StoreFormat) -> Result<Changes, StoreError> {
        let mut changes = Changes::default();
        for Candidate {
            at,
            row,
            content,
            moves,
        } in read
        {
            if self.row(&at)?.as_ref() != Some(&row) {
                continue;
            }
            match self.decode(&at, &row)?.1 {
                Stored::Logged(pointer) if !moves => {
                    changes
                        .repointed
                        .push((at.to_vec(), content.logged_row(&at, pointer, format)));
                }
                Stored::Logged(_) | Stored::Inline(_) | Stored::Chunked(..) => {
                    changes.set(at.to_vec(), content.kind, content.bytes)
                }
            }
        }
        Ok(changes)
    }
}

impl SledStore {
    /// Measures the files, and says what they hold.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn space_use(&self) -> Result<SpaceUse, StoreError> {
        let format = self.writing().format;
        self.call(&self.current(), "measure", |database| {
            let (sled_file, value_file) = (database.sled_bytes()?, database.values.size_on_disk()?);
            let writer = database.lock_writer();
            let census = &writer.census;
            Ok(SpaceUse {
                sled_file,
                sled_rows: census.row_bytes,
                inline_values: census.inline_bytes,
                value_file,
                logged_values: census.logged_bytes(),
                free_pages: value_file.saturating_sub(writer.pages.all_kept_bytes()),
                sparse: census.sparse_segments(&writer.pages).values().sum(),
                rows_without_heads: if format == StoreFormat::Current {
                    census.without_heads
                } else {
                    0
                },
            })
        })
    }

    /// Makes one pass, for as long as `go_on` says so between its steps, and returns how many rows it has changed. It runs beside
    /// readers and the writer. A step needs room for half a segment, and the pages that it leaves are free after a `checkpoint`.
    /// Damaged values stay where they are, and are [listed](Self::damaged_values).
    ///
    /// # Errors
    /// If the engine or the disk fails.
    pub fn clean_values(&self, scope: CleaningScope, go_on: impl FnMut() -> bool) -> Result<u64, StoreError> {
        // A defragmentation would move the census away meanwhile.
        let _alone = self.0.defragmenting.lock().unwrap_or_else(PoisonError::into_inner);
        let (format, database) = (self.writing().format, self.current());
        let mut writer = database.lock_writer();
        let starts = std::mem::take(&mut writer.census.inline_starts);
        let (sparse, spans) = match scope {
            CleaningScope::InlineValues => (BTreeMap::new(), starts.spans().collect()),
            CleaningScope::Everything => (
                writer.census.sparse_segments(&writer.pages),
                [vec![DATA]..vec![DATA + 1]].into(),
            ),
        };
        drop(writer);
        let mut pass = CleaningPass {
            sparse,
            format,
            spans,
            read: Vec::new(),
        };
        let changed = self.run_pass(&database, &mut pass, go_on);
        if changed.is_err() || !pass.spans.is_empty() {
            database.lock_writer().census.inline_starts.merge(starts);
        }
        changed
    }

    fn run_pass(
        &self,
        database: &Database,
        pass: &mut CleaningPass,
        mut go_on: impl FnMut() -> bool,
    ) -> Result<u64, StoreError> {
        let mut changed = 0;
        while !pass.spans.is_empty() && go_on() {
            match self.call(database, "clean", |database| database.read_candidates(pass)) {
                Err(error) if !error.awaits_repair() => return Err(error),
                Ok(()) | Err(_) => {}
            }
            if pass.read.is_empty() {
                continue;
            }
            let writing = &mut *self.writing();
            changed += self.call(database, "clean", |database| {
                let changes = database.changes_of(std::mem::take(&mut pass.read), pass.format)?;
                database.write(&changes, Role::Cleaner, writing)?;
                Ok((changes.rows.len() + changes.repointed.len()) as u64)
            })?;
        }
        Ok(changed)
    }
}
