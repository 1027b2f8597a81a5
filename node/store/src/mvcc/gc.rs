//! Deletes what is no longer needed: compacted history, states that a snapshot replaced, and removed groups.

use crate::error::StoreError;
use crate::mvcc::index::Index;
use crate::mvcc::layout::{RowLocation, Slot, slot_key};
use crate::mvcc::row_sources::Source;
use crate::mvcc::saved_index::SavedIndex;
use crate::mvcc::slot_refs::{SlotRecord, parts_in_use};
use crate::mvcc::sweep::Sweeping;
use crate::mvcc::{IndexSaving, Mvcc, State, Sweep, Writer, decode_stored, successor};
use crate::ops::Partitioning;
use crate::state::{Batch, CLEAR_PAGE, KeySpan, StateStore, StepLength};
use bytes::Bytes;
use std::collections::BTreeSet;

/// Rows of a leftover that are sorted into the engine's order and deleted together.
const LEFTOVER_ROWS_MAX: usize = 16 << 10;

/// Rows of a discarded state, in slots that other groups still refer to.
pub(super) struct Leftover {
    index: Index,
    /// The slot of each source whose rows must be deleted one by one. `None` for slots that are cleared as a whole.
    slots: Vec<Option<Slot>>,
    /// Keys of the rows to delete next.
    next: Vec<Bytes>,
}

impl Leftover {
    /// For rows that all lie in slots that other groups refer to.
    pub(super) fn of_shared(sources: Vec<Source>, index: Index) -> Self {
        Self {
            index,
            slots: sources.into_iter().map(|source| Some(source.slot)).collect(),
            next: Vec::new(),
        }
    }

    /// Deletes some of it; `true` if nothing is left.
    fn clear_some<S: StateStore>(&mut self, store: &S) -> Result<bool, StoreError> {
        if self.next.is_empty() {
            let places = self.index.take_some(LEFTOVER_ROWS_MAX);
            if places.is_empty() {
                return Ok(true);
            }
            let key = |place: RowLocation| -> Option<Bytes> {
                let slot = self.slots[usize::from(place.source)]?;
                Some(slot.key_of(place).into())
            };
            self.next = places.into_iter().filter_map(key).collect();
            self.next.sort_unstable();
        }
        if !self.next.is_empty() {
            let removed = store.remove_some(&self.next)?;
            self.next.drain(..removed);
        }
        Ok(false)
    }
}

/// Finds and deletes the leftovers in a slot after a start, which has forgotten them.
pub(super) struct Search {
    partitioning: Partitioning,
    /// The parts of the slot that groups referred to at the start. These never grow.
    in_use: Source,
    late: bool,
    /// The rows that are not looked at yet.
    rest: KeySpan,
}

impl Search {
    /// The searches that a group must do in the slots that it shares.
    pub(super) fn all<S: StateStore>(store: &S, state: &State) -> Result<Vec<Self>, StoreError> {
        let mut searches = Vec::new();
        for slot in state.inherited_slots() {
            if let Some(in_use) = parts_in_use(store, slot, state.group)?.filter(|in_use| !in_use.is_whole()) {
                searches.extend([false, true].map(|late| Self {
                    partitioning: state.record.shard.shard_range.partitioning,
                    in_use: in_use.clone(),
                    late,
                    rest: slot.rows_from(0, late),
                }));
            }
        }
        Ok(searches)
    }

    /// Looks at some rows, and deletes those of no group; `true` if none is left to look at.
    fn clear_some<S: StateStore>(&mut self, store: &S) -> Result<bool, StoreError> {
        let page = store.scan_uncopied(&self.rest, CLEAR_PAGE)?;
        let Some((last, _)) = page.last() else { return Ok(true) };
        let mut next = successor(last);
        let mut unused = Vec::new();
        for (key, stored) in page {
            let (row, _) = decode_stored(self.in_use.slot.group, self.late, stored)?;
            if !self.in_use.has(self.partitioning, &row.key) {
                unused.push(key);
            }
        }
        if !unused.is_empty() {
            next = unused
                .get(store.remove_some(&unused)?)
                .map_or(next, |key| Bytes::copy_from_slice(key));
        }
        self.rest.start = next;
        Ok(false)
    }
}

impl State {
    /// Adds to a batch the removal of all references to slots other than its own.
    pub(super) fn delete_refs(&self, batch: &mut Batch) {
        for slot in self.inherited_slots() {
            batch.delete(slot.ref_key(self.group));
        }
    }

    fn inherited_slots(&self) -> BTreeSet<Slot> {
        let own = self.slot();
        let others = self
            .sources
            .iter()
            .filter(|source| source.slot != own && !source.spans.is_empty());
        others.map(|source| source.slot).collect()
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Notes for `compact_step` what a replaced state leaves in the engine. The state's references must be deleted
    /// already.
    pub(super) fn leave_behind(&self, writer: &mut Writer<S>, old: State) -> Result<(), StoreError> {
        let own = old.slot();
        let mut shared = false;
        let mut slots = Vec::new();
        for source in &old.sources {
            let used = source.slot != own && !source.spans.is_empty();
            let others = used && source.slot.is_referred_to(&self.store)?;
            slots.push(others.then_some(source.slot));
            shared |= others;
        }
        writer.stale_slots.extend(old.inherited_slots());
        writer.stale_slots.push(own);
        if shared {
            let index = old.index;
            writer.leftovers.push(Leftover {
                index,
                slots,
                next: Vec::new(),
            });
        }
        Ok(())
    }

    /// The replica is being closed: from now on the state can be without its log. Once a [`Mvcc::checkpoint`] has made
    /// this durable, the log may be emptied. What is applied after this call does not need the log either.
    ///
    /// # Errors
    /// If the engine fails.
    pub fn let_log_go(&self) -> Result<(), StoreError> {
        let mut writer = self.writer();
        writer.closing = true;
        let slot = {
            let mut state = self.write();
            state.record.needs_log = false;
            state.slot()
        };
        let mut batch = Batch::default();
        batch.delete(slot.needs_log_key());
        self.store.apply(batch)
    }

    /// Removes the group from this node: at once and for good it reads as if it had never been here. `compact_step`
    /// deletes its data; drop this handle when it returns `Done`. Afterwards write only to a new handle of the group.
    ///
    /// # Errors
    /// If the engine fails.
    pub fn retire(&self) -> Result<(), StoreError> {
        let mut writer = self.writer();
        let next = writer.last_slot + 1;
        let mut batch = Batch::default();
        self.read().delete_refs(&mut batch);
        batch.put(slot_key(self.group), SlotRecord::Gone { next }.encode());
        self.store.apply(batch)?;
        writer.last_slot = next;
        writer.sweep = None;
        let mut nothing = State::fresh(Slot {
            group: self.group,
            number: next,
        });
        // It owns no keys, so that later requests are refused with `WrongShard`.
        nothing.record.shard.shard_range.span.end = Some(Bytes::new());
        nothing.saved = SavedIndex::never();
        writer.saving = None;
        let old = std::mem::replace(&mut *self.write(), nothing);
        self.leave_behind(&mut writer, old)
    }

    /// Whether `compact_step` has history to delete now.
    #[must_use]
    pub fn is_sweeping(&self) -> bool {
        let state = self.read();
        state.record.swept < self.holds.limit(state.record.kept_from())
    }

    /// Whether the engine still has compacted history, or rows of a state that a snapshot has replaced.
    #[must_use]
    pub fn has_unreachable_rows(&self) -> bool {
        let has_slots = !self.writer().stale_slots.is_empty();
        let state = self.read();
        has_slots || state.record.swept < state.record.kept_from()
    }

    /// Deletes a bounded number of rows that compaction, an installed snapshot or the group's removal made unreachable.
    /// Then it counts what is retained, and saves the key index, if these are due. The writing thread calls it between
    /// batches, until it returns `Done`.
    ///
    /// # Errors
    /// If the engine fails.
    pub fn compact_step(&self) -> Result<Sweep, StoreError> {
        self.compact_step_with(IndexSaving::WhenDue, StepLength::Long)
    }

    /// As `compact_step`, with another rule for saving the key index, and another length of a step through compacted history.
    ///
    /// # Errors
    /// If the engine fails.
    pub fn compact_step_with(&self, saving: IndexSaving, length: StepLength) -> Result<Sweep, StoreError> {
        match self.compact_some(saving, length) {
            Err(error) if error.awaits_repair() => Ok(Sweep::Paused),
            swept => swept,
        }
    }

    fn compact_some(&self, saving: IndexSaving, length: StepLength) -> Result<Sweep, StoreError> {
        let mut writer = self.writer();
        // After a large deletion has failed half-way, the index must not be saved.
        if writer.is_pinned() || self.read().is_deleting || self.is_suspended() {
            return Ok(Sweep::Paused);
        }
        if let Some(slot) = writer.stale_slots.last().copied() {
            // The last group that refers to the slot clears it.
            let done = slot.is_referred_to(&self.store)? || self.store.clear_some(&KeySpan::prefix(&slot.prefix()))?;
            if done {
                writer.stale_slots.pop();
            }
            return Ok(Sweep::More);
        }
        if let Some(leftover) = writer.leftovers.last_mut() {
            if leftover.clear_some(&self.store)? {
                writer.leftovers.pop();
            }
            return Ok(Sweep::More);
        }
        if self.keep_saved_index(&mut writer, saving)? {
            return Ok(Sweep::More);
        }
        let swept = self.sweep(&mut writer, length)?;
        // So savings and rounds of the sweep take turns, however much clients write.
        let sweep = writer.sweep.as_ref();
        if sweep.map_or(writer.count.is_none(), Sweeping::is_between_rounds) && self.begin_saving(&mut writer, saving) {
            return Ok(Sweep::More);
        }
        // It comes last, because it may read gigabytes and find nothing.
        if let Some(search) = writer.searches.last_mut().filter(|_| swept != Sweep::More) {
            let cleared = search.clear_some(&self.store);
            if cleared.inspect_err(|error| self.distrust_saved_index(self.read().slot(), error))? {
                writer.searches.pop();
            }
            return Ok(Sweep::More);
        }
        Ok(swept)
    }
}
