//! Rule 15: moves live values, so that the value log and sled's file stay in proportion to them.
//!
//! A pass visits sled's rows in order, so the values that it moves of one storage slot come to lie together. It moves those of
//! sparse segments, and those that small batches have left in sled, which a start would have to read. Rows of the format before heads
//! get theirs, and keep their place. A pass for order moves the values that lie far from those of the rows before them. Each step is an ordinary batch, so `write.rs` says why a crash loses nothing.

use super::cache::SCANNED;
use super::census::{InlineStarts, RowSpace};
use super::database::Database;
use super::pages::{Extent, SEGMENT_BYTES};
use super::rows::{Changes, Content, DATA, Stored};
use super::value_log::Wait;
use super::write::Role;
use super::{SledStore, StoreFormat};
use crate::error::StoreError;
use crate::mvcc::layout::repairable_table;
use sled::IVec;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::PoisonError;

/// Bytes that one step moves. No batch is applied while they are written and synced.
const STEP_BYTES: u64 = SEGMENT_BYTES / 2;
/// Rows that one step changes, and rows that it looks at.
const STEP_CHANGES: usize = 256;
const STEP_ROWS: usize = 4096;
/// A step's values are brought together if a read of them in order would seek so often. Those that were moved before need three at most.
const SEEKS_MIN: usize = 5;

/// Where the bytes of a store are.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SpaceUse {
    /// sled's file.
    pub sled_file: u64,
    /// The copy of it that is being written.
    pub sled_copy: u64,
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
    /// Values that no pass for order has seen.
    pub unordered_values: u64,
    /// Whether such a pass was stopped before its end.
    pub is_partly_ordered: bool,
}

/// What a pass is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CleaningScope {
    /// Values in sled. Its work grows with those.
    InlineValues,
    /// Also sparse segments and missing heads. It visits all rows.
    Everything,
    /// Values that lie apart from their slot's others. It visits all rows, and goes on where the last such pass was stopped.
    Order,
}

/// A row that a step has read, and whether its value moves.
struct Candidate {
    at: IVec,
    row: IVec,
    content: Content,
    moves: bool,
}

/// A row that a step has looked at.
struct VisitedRow {
    at: IVec,
    row: IVec,
    space: RowSpace,
}

impl VisitedRow {
    /// Its value, unless that is longer than a segment: such a one wastes less than two pages, and is read at once.
    fn movable(&self) -> Option<Extent> {
        self.space.logged.filter(|extent| u64::from(extent.len) < SEGMENT_BYTES)
    }
}

fn is_scattered(rows: &[VisitedRow]) -> bool {
    let seeks = rows.windows(2).filter(|pair| {
        let [one, next] = [&pair[0], &pair[1]].map(|row| repairable_table(&row.at[1..]).zip(row.movable()));
        one.zip(next)
            .is_some_and(|((table, one), (next_table, next))| table == next_table && !one.leads_to(next))
    });
    seeks.count() >= SEEKS_MIN
}

struct CleaningPass {
    scope: CleaningScope,
    sparse: BTreeMap<u64, u64>,
    format: StoreFormat,
    /// The keys of sled that are still to be visited.
    spans: VecDeque<Range<Vec<u8>>>,
}

impl CleaningPass {
    fn moves(&self, row: &VisitedRow) -> bool {
        let is_wanted = |extent: Extent| {
            self.scope == CleaningScope::Order || extent.segments().any(|segment| self.sparse.contains_key(&segment))
        };
        row.movable().is_some_and(is_wanted) || row.space.inline_bytes > 0
    }

    fn changes(&self, row: &VisitedRow) -> bool {
        self.moves(row) || row.space.lacks_heads && self.format == StoreFormat::Current
    }
}

impl Database {
    /// The next rows to change.
    fn next_rows(&self, pass: &mut CleaningPass) -> Result<Vec<VisitedRow>, StoreError> {
        let (mut rows, mut bytes, mut open) = (Vec::new(), 0, None);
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
            let row = VisitedRow { at, row, space };
            if pass.changes(&row) {
                bytes += space.logged.map_or(space.inline_bytes, |extent| extent.len.into());
                rows.push(row);
            }
            if bytes >= STEP_BYTES || rows.len() >= STEP_CHANGES {
                break;
            }
        }
        if pass.scope == CleaningScope::Order && !is_scattered(&rows) {
            rows.clear();
        }
        Ok(rows)
    }

    /// Reads a row's value, beside the writer. `None` if the writer has changed the row meanwhile.
    fn read_candidate(&self, visited: VisitedRow, moves: bool) -> Result<Option<Candidate>, StoreError> {
        let VisitedRow { at, row, .. } = visited;
        match self.content(&at, &row, Wait::Yes) {
            Err(_) if self.row(&at)?.as_ref() != Some(&row) => Ok(None),
            content => Ok(Some(Candidate {
                at,
                row,
                content: content?,
                moves,
            })),
        }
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
        let (format, sled_copy) = {
            let writing = self.writing();
            // The copy's own thread reports its failure.
            let copied = writing.copy.as_ref().and_then(|copy| copy.sled_bytes().ok());
            (writing.format, copied.unwrap_or_default())
        };
        self.call(&self.current(), "measure", |database| {
            let (sled_file, value_file) = (database.sled_bytes()?, database.values.size_on_disk()?);
            let writer = database.lock_writer();
            let census = &writer.census;
            Ok(SpaceUse {
                sled_file,
                sled_copy,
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
                unordered_values: census.order.new_bytes,
                is_partly_ordered: census.order.resumes_at.is_some(),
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
        let (mut starts, mut sparse) = (InlineStarts::default(), BTreeMap::new());
        let spans = match scope {
            CleaningScope::InlineValues => {
                starts = std::mem::take(&mut writer.census.inline_starts);
                starts.spans().collect()
            }
            CleaningScope::Everything => {
                starts = std::mem::take(&mut writer.census.inline_starts);
                sparse = writer.census.sparse_segments(&writer.pages);
                [vec![DATA]..vec![DATA + 1]].into()
            }
            CleaningScope::Order => [writer.census.order.begin()..vec![DATA + 1]].into(),
        };
        drop(writer);
        let mut pass = CleaningPass {
            scope,
            sparse,
            format,
            spans,
        };
        let changed = self.run_pass(&database, &mut pass, go_on);
        let census = &mut database.lock_writer().census;
        if scope == CleaningScope::Order {
            census.order.resumes_at = pass.spans.pop_front().map(|rest| rest.start);
        } else if changed.is_err() || !pass.spans.is_empty() {
            census.inline_starts.merge(starts);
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
            let (pinned, mut read) = (database.pin(), Vec::new());
            for row in self.call(database, "clean", |database| database.next_rows(pass))? {
                let moves = pass.moves(&row);
                match self.call(database, "clean", |database| database.read_candidate(row, moves)) {
                    Ok(candidate) => read.extend(candidate),
                    Err(error) if error.awaits_repair() => {}
                    Err(error) => return Err(error),
                }
            }
            drop(pinned);
            if read.is_empty() {
                continue;
            }
            let writing = &mut *self.writing();
            changed += self.call(database, "clean", |database| {
                let changes = database.changes_of(read, pass.format)?;
                database.write(&changes, Role::Cleaner, writing)?;
                Ok((changes.rows.len() + changes.repointed.len()) as u64)
            })?;
        }
        Ok(changed)
    }
}
