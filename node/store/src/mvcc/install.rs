//! Exports a group's state as a snapshot, and installs snapshots.

use crate::error::StoreError;
use crate::mvcc::layout::{Slot, slot_key};
use crate::mvcc::slot_refs::SlotRecord;
use crate::mvcc::{Mvcc, Writer};
use crate::snapshot::{Export, Import};
use crate::state::{Batch, StateStore};
use althing_raft::entry::SnapshotMeta;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl<S: StateStore> Mvcc<S> {
    /// A consistent snapshot of the applied state. Writing continues beside it; deletion of history pauses until it is
    /// dropped.
    ///
    /// # Errors
    /// If the engine fails to write what it does not have yet.
    pub fn export(&self) -> Result<Export<S>, StoreError> {
        // With the writer's lock, no other thread applies in between: the snapshot covers exactly what the engine has.
        let writer = self.writer();
        self.write_pending(&writer)?;
        let state = self.read();
        if state.has_gaps {
            let (group, what) = (self.group, "a damaged value awaits its repair".to_owned());
            return Err(StoreError::Snapshot { group, what });
        }
        Export::new(self.store.clone(), &state, Arc::clone(&writer.exports))
    }

    /// Begins to receive a snapshot. One at a time: an earlier import that was not installed becomes void.
    #[must_use]
    pub fn import(&self) -> Import<S> {
        let mut writer = self.writer();
        self.abandon(&mut writer);
        let import = self.new_slot(&mut writer);
        writer.importing = Some((writer.last_slot, Arc::clone(&import.void)));
        import
    }

    /// Gives up the import under way; its rows are deleted later. The caller makes sure that the import takes no chunk at
    /// this moment: its last rows could come after the deletion.
    pub fn abandon_import(&self) {
        self.abandon(&mut self.writer());
    }

    fn abandon(&self, writer: &mut Writer<S>) {
        if let Some((number, void)) = writer.importing.take() {
            void.store(true, Ordering::Release);
            let group = self.group;
            writer.stale_slots.push(Slot { group, number });
        }
    }

    fn new_slot(&self, writer: &mut Writer<S>) -> Import<S> {
        writer.last_slot += 1;
        let slot = Slot {
            group: self.group,
            number: writer.last_slot,
        };
        Import::new(self.store.clone(), slot)
    }

    /// Copies all rows into one new slot, for a group whose rows would otherwise lie in too many slots. It takes as
    /// long as installing a snapshot. An import from a peer that is under way continues: it covers more than this.
    pub(super) fn consolidate(&self, writer: &mut Writer<S>) -> Result<(), StoreError> {
        self.write_pending(writer)?;
        let export = Export::new(self.store.clone(), &self.read(), Arc::clone(&writer.exports))?;
        let mut import = self.new_slot(writer);
        for chunk in export {
            import.chunk(&chunk?)?;
        }
        {
            let (present, copy) = (self.read(), &mut import.state.record);
            copy.needs_log = present.record.needs_log;
            // All rows were copied, also those before the compacted revision.
            copy.history_from = present.record.history_from;
        }
        self.replace(writer, import)
    }

    /// Makes a complete import the state.
    fn replace(&self, writer: &mut Writer<S>, import: Import<S>) -> Result<(), StoreError> {
        let mut state = import.state;
        state.count_at_once();
        let slot = state.slot();
        let mut batch = Batch::default();
        state.put_tables(&state.record, slot, &mut batch);
        state.leases.put_all(slot, &mut batch);
        self.read().delete_refs(&mut batch);
        let record = SlotRecord::Here {
            own: slot.number,
            inherited: Vec::new(),
        };
        batch.put(slot_key(self.group), record.encode());
        self.store.apply(batch)?;
        self.store.checkpoint()?;
        let old = std::mem::replace(&mut *self.write(), state);
        writer.sweep = None;
        self.leave_behind(writer, old)
    }

    /// Makes a complete import the state, atomically and durably, and returns its position. The WAL's log may be reset
    /// to that position after this, and not before (pitfall P15). Call `compact_step` to delete the old state.
    ///
    /// # Errors
    /// `Snapshot` if it is incomplete, void, or not newer than what is applied (pitfall P13): nothing has changed then.
    /// Otherwise the engine failed and the process should end; after a restart the old state or the new one is there.
    pub fn install(&self, import: Import<S>) -> Result<SnapshotMeta, StoreError> {
        let mut writer = self.writer();
        let refuse = |what: String| StoreError::Snapshot {
            group: self.group,
            what,
        };
        if !import.is_complete() {
            return Err(refuse("its last chunk has not arrived".to_owned()));
        }
        let slot = import.state.slot();
        if writer.importing.as_ref().map(|(number, _)| *number) != Some(slot.number) {
            return Err(refuse("another import was begun after it".to_owned()));
        }
        let meta = import.state.record.meta.clone();
        let applied = self.applied().position;
        if meta.position.index <= applied.index && !self.is_suspended() {
            return Err(refuse(format!(
                "it covers {} and {} is applied",
                meta.position.index, applied.index
            )));
        }
        self.replace(&mut writer, import)?;
        writer.importing = None;
        Ok(meta)
    }
}
