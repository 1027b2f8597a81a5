//! Saves the key index in the engine, so that a start need not scan the heads of all rows to build it.
//!
//! A saved index has the rows up to one revision. Rows never change, so only two things can make it wrong:
//!
//! * The sweep deletes rows. It lists them in the batch that deletes them, and a start leaves them out.
//! * A late row has an older revision. The revision is chosen so that this is rare. The batch with that row deletes the saved
//!   index.
//!
//! A start loads it, and scans the newer rows. It lies in the group's own slot, so a split, a merge or a snapshot leaves it behind.
//!
//! ```text
//! slot | 'I'                                    -> header, written last
//! slot | 'I' | generation u32 | 0 | number u32  -> a chunk of keys, see `index/saved.rs`
//! slot | 'I' | generation u32 | 1 | number u32  -> rows that one batch of the sweep has deleted
//! header := generation u32 | revision i64 | chunks u32 | sources u32 | (group u64 | slot u32 | number u8)*
//! ```

use crate::codec::{CodecError, Reader, put_len};
use crate::error::StoreError;
use crate::mvcc::index::saved::{Chunk, Removed, Restorer, encode_removals};
use crate::mvcc::index::{Index, IndexCursor, LOOKS_MAX};
use crate::mvcc::layout::{RowLocation, Slot};
use crate::mvcc::walk::walk;
use crate::mvcc::{Mvcc, State, Writer};
use crate::ops::LeaseId;
use crate::state::{Batch, KeySpan, StateStore};
use althing_raft::ids::GroupId;
use bytes::{BufMut, Bytes};
use std::collections::BTreeMap;

/// A start needs as long for a row as for so many bytes that it reads. The same goes for a row that was deleted.
const ROW_COST: u64 = 400;
/// It reads about one part in so many of the rows' bytes: their heads, and the values that are still in sled.
const READ_PARTS: u64 = 16;
/// The index is saved again when the newer rows cost so many times its memory. A saved index is much smaller than that, unless
/// its keys are long and have no common prefixes.
const COST_PER_INDEX_BYTE: u64 = 2;
/// So many bytes of a key count as one more look of a step. This bounds a chunk, however long keys are.
const KEY_BYTES_PER_LOOK: usize = 64;

const CHUNKS: u8 = 0;
const REMOVALS: u8 = 1;

/// When [`Mvcc::compact_step_with`] saves the key index.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IndexSaving {
    /// When that saves a start a noticeable time.
    WhenDue,
    /// Also for a few rows, and in tiny steps. For tests and the simulator.
    Often,
    /// The volume is short of space. A saving that is under way is given up.
    Never,
}

/// The figures of an [`IndexSaving`].
#[derive(Clone, Copy)]
struct Pace {
    /// Rows that cost less are scanned.
    cost_min: u64,
    /// Keys and changes of one step.
    looks_max: usize,
    /// A chunk is written when it has so many bytes.
    chunk_bytes: usize,
}

impl IndexSaving {
    fn pace(self) -> Option<Pace> {
        match self {
            // A start scans that within half a second. Each chunk takes a sync.
            Self::WhenDue => Some(Pace {
                cost_min: 128 << 20,
                looks_max: LOOKS_MAX,
                chunk_bytes: 256 << 10,
            }),
            Self::Often => Some(Pace {
                cost_min: 1,
                looks_max: 6,
                chunk_bytes: 40,
            }),
            Self::Never => None,
        }
    }
}

/// What a scan of all rows of an index costs, in bytes.
pub(super) fn scan_cost(index: &Index) -> u64 {
    // A key is read, and then copied into the index.
    index.sums.bytes / READ_PARTS + index.sums.rows * ROW_COST + 2 * index.sums.key_bytes
}

/// Describes a saved index.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Header {
    generation: u32,
    /// It has the rows up to and including this revision.
    revision: i64,
    chunks: u32,
    /// The numbers that its sources have in it. A start numbers them anew.
    sources: BTreeMap<Slot, u8>,
}

impl Header {
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.put_u32_le(self.generation);
        out.put_i64_le(self.revision);
        out.put_u32_le(self.chunks);
        put_len(self.sources.len(), &mut out);
        for (slot, number) in &self.sources {
            out.put_u64_le(slot.group.0);
            out.put_u32_le(slot.number);
            out.put_u8(*number);
        }
        out
    }

    fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader(bytes);
        let mut header = Self {
            generation: reader.u32("generation")?,
            revision: reader.i64("revision")?,
            chunks: reader.u32("chunks")?,
            sources: BTreeMap::new(),
        };
        for _ in 0..reader.u32("sources")? {
            let (group, number) = (GroupId(reader.u64("source")?), reader.u32("source")?);
            header.sources.insert(Slot { group, number }, reader.u8("source")?);
        }
        reader.finish("header")?;
        Ok(header)
    }

    /// What the keys of all its rows begin with.
    fn prefix(&self, slot: Slot) -> Vec<u8> {
        [&slot.saved_index_key()[..], &self.generation.to_be_bytes()].concat()
    }

    fn span(&self, slot: Slot, kind: u8) -> KeySpan {
        KeySpan::prefix(&[&self.prefix(slot)[..], &[kind]].concat())
    }

    fn key(&self, slot: Slot, kind: u8, number: u32) -> Vec<u8> {
        [&self.prefix(slot)[..], &[kind], &number.to_be_bytes()].concat()
    }
}

/// What a state knows of its saved index.
#[derive(Default)]
pub(super) struct SavedIndex {
    /// The one in the engine, and the number of its lists of removals.
    stored: Option<(Header, u32)>,
    /// The revision of the one that is being saved. A state that replaces this one has none, which ends the saving.
    saving: Option<i64>,
    /// Whether applied rows have made them wrong.
    is_void: bool,
    /// What a start costs beyond loading `stored`.
    newer_cost: u64,
    /// Whether the group's slots are known to have nothing of other saved indexes.
    is_tidy: bool,
}

impl SavedIndex {
    /// For a removed group. Its slot belongs to the group's next replica, so it must not delete anything there.
    pub(super) fn never() -> Self {
        Self {
            is_tidy: true,
            ..Self::default()
        }
    }

    /// Notes new rows: what they cost, and the oldest of their revisions.
    pub(super) fn add_rows(&mut self, cost: u64, oldest: i64) {
        self.newer_cost += cost;
        let revision = self.stored.as_ref().map(|(header, _)| header.revision);
        self.is_void |= Some(oldest) <= revision.max(self.saving);
    }

    /// Notes that the keys of the index have got another order.
    pub(super) fn reorder(&mut self) {
        self.add_rows(0, i64::MIN);
    }

    /// Adds to a batch of applied rows what they mean for the saved index.
    pub(super) fn put_pending(&self, slot: Slot, batch: &mut Batch) {
        if self.is_void {
            batch.delete(slot.saved_index_key());
        }
    }

    fn is_due(&self, index: &Index, pace: Pace) -> bool {
        let cost = match self.stored {
            Some(_) => self.newer_cost,
            None => scan_cost(index),
        };
        cost >= pace.cost_min.max(index.sums.memory() * COST_PER_INDEX_BYTE)
    }
}

/// A saving that is under way. No rows are deleted meanwhile.
pub(super) struct Saving {
    header: Header,
    /// `None` when all keys are visited.
    cursor: Option<IndexCursor>,
    chunk: Chunk,
    /// [`SavedIndex::newer_cost`] at its beginning.
    saved_cost: u64,
}

/// The rows of a saved index that still exist.
pub(super) struct Loaded {
    pub(super) index: Index,
    /// It has no newer rows.
    pub(super) revision: i64,
}

impl State {
    /// The sources that the group refers to, with their numbers.
    fn numbered_sources(&self) -> BTreeMap<Slot, u8> {
        let numbered = self.sources.iter().zip(0..=u8::MAX);
        let used = numbered.filter(|(source, _)| !source.spans.is_empty());
        used.map(|(source, number)| (source.slot, number)).collect()
    }

    /// Loads the saved index, if there is one. `leased` gets each key that has a lease, with its newest row.
    pub(super) fn load_saved_index<S: StateStore>(
        &mut self,
        store: &S,
        mut leased: impl FnMut(&[u8], RowLocation, LeaseId),
    ) -> Result<Option<Loaded>, StoreError> {
        let (group, slot, what) = (self.group, self.slot(), "the saved index");
        let unreadable = |source| StoreError::Unreadable { group, what, source };
        let Some(header) = store.get(&slot.saved_index_key())? else {
            return Ok(None);
        };
        let header = Header::decode(header).map_err(unreadable)?;
        if !(0..i64::MAX).contains(&header.revision) {
            return Err(unreadable(CodecError::Impossible { what: "a revision" }));
        }
        // Visits the rows of one kind, and returns their number. None may be missing.
        let read = |kind, visit: &mut dyn FnMut(&[u8]) -> Result<(), CodecError>| {
            let mut count = 0;
            walk(store, header.span(slot, kind), |key, bytes| {
                if key != header.key(slot, kind, count) {
                    return Err(unreadable(CodecError::Impossible { what: "a number" }));
                }
                count += 1;
                visit(&bytes).map_err(unreadable)
            })?;
            Ok::<u32, StoreError>(count)
        };

        let mut removed = Removed::default();
        let removals = read(REMOVALS, &mut |bytes| removed.read(bytes))?;
        self.saved.newer_cost = removed.len() as u64 * ROW_COST;

        let (present, mut sources) = (self.numbered_sources(), vec![None; usize::from(u8::MAX) + 1]);
        for (slot, number) in &header.sources {
            sources[usize::from(*number)] = present.get(slot).copied();
        }
        let mut restorer = Restorer::new(self.record.shard.shard_range.partitioning, removed, sources);
        if read(CHUNKS, &mut |bytes| restorer.read(bytes, &mut leased))? != header.chunks {
            return Err(unreadable(CodecError::Impossible {
                what: "the number of chunks",
            }));
        }
        let (index, revision) = (restorer.finish(), header.revision);
        self.saved.stored = Some((header, removals));
        Ok(Some(Loaded { index, revision }))
    }

    /// The list that must be in the batch which deletes these rows; empty if the saved index has none of them.
    pub(super) fn list_removals(&self, rows: impl Iterator<Item = RowLocation>) -> Batch {
        let mut batch = Batch::default();
        if let Some((header, removals)) = &self.saved.stored {
            let saved = rows.filter(|row| row.id.main <= header.revision).map(|row| {
                let source = header.sources.get(&self.sources[usize::from(row.source)].slot);
                let source = *source.expect("invariant: a group gets new sources only with a new slot");
                RowLocation { source, ..row }
            });
            let list = encode_removals(saved);
            if !list.is_empty() {
                batch.put(header.key(self.slot(), REMOVALS, *removals), list);
            }
        }
        batch
    }

    /// Notes that a batch has deleted so many rows, and had a list of [`Self::list_removals`].
    pub(super) fn count_removals(&mut self, rows: usize) {
        let (_, removals) = self
            .saved
            .stored
            .as_mut()
            .expect("invariant: only a saved index has lists");
        *removals += 1;
        self.saved.newer_cost += rows as u64 * ROW_COST;
    }

    /// Where the group's slots may have saved indexes that are not in use.
    fn unused_saved_indexes(&self) -> Vec<KeySpan> {
        let mut spans = Vec::new();
        for slot in self.numbered_sources().into_keys() {
            let all = KeySpan::prefix(&slot.saved_index_key());
            match self.saved.stored.as_ref().filter(|_| slot == self.slot()) {
                None => spans.push(all),
                Some((header, _)) => {
                    let used = KeySpan::prefix(&header.prefix(slot));
                    let (start, end) = (super::successor(&all.start), Some(used.start));
                    spans.push(KeySpan { start, end });
                    spans.extend(used.end.map(|start| KeySpan { start, ..all }));
                }
            }
        }
        spans
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Does one step of saving the index, or of deleting one that is not in use. `false` if there is nothing to do.
    pub(super) fn keep_saved_index(&self, writer: &mut Writer<S>, when: IndexSaving) -> Result<bool, StoreError> {
        if self.read().saved.is_void {
            // That deletes the header.
            self.write_pending(writer)?;
            self.write().saved = SavedIndex::default();
        }
        if let Some(saving) = writer.saving.take() {
            match when.pace().filter(|_| self.read().saved.saving.is_some()) {
                Some(pace) => writer.saving = self.save_some(writer, saving, pace)?,
                None => self.end_saving(),
            }
            return Ok(true);
        }
        if self.read().saved.is_tidy {
            return Ok(false);
        }
        let unused = self.read().unused_saved_indexes();
        for span in &unused {
            if !self.lending_writer(writer, || self.store.clear_some(span))? {
                return Ok(true);
            }
        }
        self.write().saved.is_tidy = true;
        Ok(false)
    }

    /// Begins to save the index if that is due. No round of the sweep may be under way.
    pub(super) fn begin_saving(&self, writer: &mut Writer<S>, when: IndexSaving) -> bool {
        let state = self.read();
        let is_due = when.pace().is_some_and(|pace| state.saved.is_due(&state.index, pace));
        // While a backup is restored, each batch would make it void.
        if !is_due || state.record.shard.loading.is_some() {
            return false;
        }
        // A prepared transaction commits after its floor, and any other write after the current revision.
        let floors = state.txns.prepared.values().map(|prepared| prepared.floor);
        // After a split in the middle of a sweep, the index may still have deleted rows. They must be saved all or none: a put
        // without its deletion would bring the key back.
        let revision = floors
            .fold(state.record.current, i64::min)
            .max(state.record.history_from);
        let before = state.saved.stored.as_ref();
        writer.saving = Some(Saving {
            header: Header {
                generation: before.map_or(0, |(header, _)| header.generation.wrapping_add(1)),
                revision,
                chunks: 0,
                sources: state.numbered_sources(),
            },
            cursor: Some(IndexCursor::default()),
            chunk: Chunk::default(),
            saved_cost: state.saved.newer_cost,
        });
        drop(state);
        self.write().saved.saving = Some(revision);
        true
    }

    /// Visits some keys, or writes a chunk or the header. `None` if the index is saved.
    fn save_some(&self, writer: &Writer<S>, mut saving: Saving, pace: Pace) -> Result<Option<Saving>, StoreError> {
        let Saving {
            header, cursor, chunk, ..
        } = &mut saving;
        if let Some(from) = cursor.take_if(|_| chunk.len() < pace.chunk_bytes) {
            let state = self.read();
            *cursor = state.index.walk(from, pace.looks_max, |key, history| {
                chunk.push(key, history, header.revision, state.leases.lease_of(key)) + key.len() / KEY_BYTES_PER_LOOK
            });
            return Ok(Some(saving));
        }
        let (slot, mut batch) = (self.read().slot(), Batch::default());
        batch.put(
            header.key(slot, CHUNKS, header.chunks),
            std::mem::take(chunk).into_bytes(),
        );
        header.chunks += 1;
        if cursor.is_some() {
            self.lending_writer(writer, || self.store.apply(batch))?;
            return Ok(Some(saving));
        }
        // After a crash, the engine must have all rows that the chunks have seen.
        self.write_pending(writer)?;
        batch.put(slot.saved_index_key(), header.encode());
        self.store.apply(batch)?;
        self.end_saving();
        let saved = &mut self.write().saved;
        saved.stored = Some((saving.header, 0));
        saved.newer_cost -= saving.saved_cost;
        Ok(None)
    }

    /// Call it with an error that ends the process. If the index may name a row that is lost or unreadable, the next start must
    /// scan all rows, or it would meet the same error again.
    pub(super) fn distrust_saved_index(&self, slot: Slot, error: &StoreError) {
        if matches!(error, StoreError::Corrupt { .. } | StoreError::Unreadable { .. }) {
            let mut batch = Batch::default();
            batch.delete(slot.saved_index_key());
            // The first error says more.
            let _ = self.store.apply(batch).and_then(|()| self.store.checkpoint());
        }
    }

    fn end_saving(&self) {
        let saved = &mut self.write().saved;
        (saved.saving, saved.is_tidy) = (None, false);
    }
}

#[cfg(test)]
mod tests;
