//! Opens a group: loads its state from the engine.

use crate::error::StoreError;
use crate::mvcc::gc::Search;
use crate::mvcc::holds::Holds;
use crate::mvcc::index::Loader;
use crate::mvcc::layout::{AppliedRecord, LeaseTable, RowLocation, Slot, slot_key};
use crate::mvcc::leases::{LeaseRecord, lease_id};
use crate::mvcc::lending::Lent;
use crate::mvcc::row_sources::Source;
use crate::mvcc::saved_index::{Loaded, scan_cost};
use crate::mvcc::slot_refs::{SlotRecord, clear_unused, put_sources, referred_to};
use crate::mvcc::txns::Table;
use crate::mvcc::walk::{walk, walk_intact};
use crate::mvcc::{Mvcc, State, Writer, decode_stored};
use crate::ops::LeaseId;
use crate::state::{Batch, StateStore};
use althing_raft::ids::GroupId;
use std::collections::BTreeMap;
use std::sync::{Mutex, RwLock};

/// What the scans of a group's rows have found so far.
struct Scanned {
    index: Loader,
    /// Of each key its newest row that has a lease. Whether the key has a newer row is known only at the end.
    leased: BTreeMap<Vec<u8>, (RowLocation, LeaseId)>,
}

impl<S: StateStore> Mvcc<S> {
    /// Opens a group's state. It loads the saved index if there is one, and scans the heads of the other rows. A group that was never
    /// written is fresh: revision 1, nothing applied, no members.
    ///
    /// # Errors
    /// If the engine fails, or if stored rows contradict each other: rebuild from a snapshot and the log then.
    pub fn open(store: S, group: GroupId) -> Result<Self, StoreError> {
        let (number, inherited) = match SlotRecord::load(&store, group)?.unwrap_or(SlotRecord::FIRST) {
            SlotRecord::Here { own, inherited } => (own, inherited),
            SlotRecord::Gone { next } => {
                let record = SlotRecord::Here {
                    own: next,
                    inherited: Vec::new(),
                };
                let mut batch = Batch::default();
                batch.put(slot_key(group), record.encode());
                store.apply(batch)?;
                (next, Vec::new())
            }
        };
        let slot = Slot { group, number };
        // Deletes what an interrupted snapshot installation left.
        clear_unused(&store, group, Some(number))?;

        let mut state = State::fresh(slot);
        state.own = u8::try_from(inherited.len()).expect("invariant: a group has at most 256 sources");
        state.sources = inherited;
        state.sources.push(Source::own(slot));
        state.roll_back_deletion(&store)?;
        state.load_tables(&store)?;
        state.load_index(&store)?;
        state.count_at_once();
        let last_slot = referred_to(&store, group)?.last().copied();
        let mut writer = Writer::new(last_slot.map_or(number, |last| last.max(number)));
        writer.searches = Search::all(&store, &state)?;
        // A source may have rows that the index lacks.
        if !state.has_gaps
            && let Some(unused) = state.let_unused_go()
        {
            let mut batch = Batch::default();
            put_sources(&mut batch, group, (&unused, slot), (&state.sources, slot));
            store.apply(batch)?;
            let gone = unused
                .iter()
                .zip(&state.sources)
                .filter(|(_, now)| now.spans.is_empty());
            writer.stale_slots.extend(gone.map(|(source, _)| source.slot));
        }
        Ok(Self {
            store,
            group,
            state: RwLock::new(state),
            writer: Mutex::new(writer),
            lent: Lent::default(),
            holds: Holds::default(),
        })
    }
}

impl State {
    /// Loads everything but rows.
    fn load_tables<S: StateStore>(&mut self, store: &S) -> Result<(), StoreError> {
        let (group, slot) = (self.group, self.slot());
        let unreadable = |what| move |source| StoreError::Unreadable { group, what, source };
        let odd = |what: &str| StoreError::Corrupt {
            group,
            what: format!("the key of {what} has a wrong length"),
        };
        if let Some(bytes) = store.get(&slot.applied_key())? {
            self.record = AppliedRecord::decode(bytes).map_err(unreadable("the applied record"))?;
            self.record.needs_log = store.get(&slot.needs_log_key())?.is_some();
        }
        walk(store, slot.members_span(), |key, context| {
            let member = slot.parse_member_key(&key).ok_or_else(|| odd("a member"))?;
            self.members.insert(member, context);
            Ok(())
        })?;
        for table in [Table::Prepared, Table::Decided] {
            walk(store, slot.txns_span(table), |key, row| {
                let txn = slot.parse_txn_key(table, &key).ok_or_else(|| odd("a transaction"))?;
                let loaded = self.txns.load(table, txn, row);
                loaded.map_err(unreadable("a transaction's row"))
            })?;
        }
        for table in [LeaseTable::First, LeaseTable::Changed] {
            walk(store, slot.leases_span(table), |key, row| {
                let lease = slot.parse_lease_key(table, &key).ok_or_else(|| odd("a lease"))?;
                let record = LeaseRecord::decode(row).map_err(unreadable("the record of a lease"))?;
                self.leases.set(lease, Some(record));
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Builds the index, and attaches keys to their leases.
    fn load_index<S: StateStore>(&mut self, store: &S) -> Result<(), StoreError> {
        let mut leased = BTreeMap::new();
        let saved = self.load_saved_index(store, |key, place, lease| {
            leased.insert(key.to_vec(), (place, lease));
        });
        let saved = match saved {
            Err(error) if error.awaits_repair() => {
                let mut batch = Batch::default();
                batch.delete(self.slot().saved_index_key());
                store.apply(batch)?;
                leased.clear();
                None
            }
            saved => saved?,
        };
        let (saved_cost, from, index) = match saved {
            Some(Loaded { index, revision }) => (scan_cost(&index), revision + 1, Loader::after(index)),
            None => (0, 0, Loader::new(self.record.shard.shard_range.partitioning)),
        };
        let mut scanned = Scanned { index, leased };
        for source in 0..=self.own {
            for late in [false, true] {
                self.has_gaps |= self.load_rows(store, (source, late), from, &mut scanned)?;
            }
        }
        self.is_suspended = self.has_gaps;
        self.index = scanned.index.finish();
        self.saved.add_rows(scan_cost(&self.index) - saved_cost, from);
        for (key, (place, lease)) in scanned.leased {
            let newest = self.index.get(&key).and_then(|history| history.changes.last());
            if newest.is_some_and(|newest| newest.place() == place) {
                self.leases.set_key(&key, Some(lease));
            }
        }
        Ok(())
    }

    /// Loads the late rows of one source or its other rows, from a revision on. Returns whether a damaged value was left out.
    fn load_rows<S: StateStore>(
        &self,
        store: &S,
        (number, late): (u8, bool),
        from: i64,
        scanned: &mut Scanned,
    ) -> Result<bool, StoreError> {
        let (group, current) = (self.group, self.record.current);
        let partitioning = self.record.shard.shard_range.partitioning;
        let source = &self.sources[usize::from(number)];
        let gaps = walk_intact(store, S::scan_heads, source.slot.rows_from(from, late), |key, head| {
            let id = if late {
                source.slot.parse_late_key(&key)
            } else {
                source.slot.parse_row_key(&key)
            };
            let id = id.ok_or_else(|| StoreError::Corrupt {
                group,
                what: "a row's key has a wrong length".to_owned(),
            })?;
            let (row, bytes) = decode_stored(group, late, head.bytes)?;
            let place = RowLocation {
                source: number,
                late,
                id,
            };
            if !source.has(partitioning, &row.key) {
                return Ok(());
            }
            if id.main > current {
                let what = format!("a row of revision {} although the current one is {current}", id.main);
                return Err(StoreError::Corrupt { group, what });
            }
            scanned.index.load(place, &row, bytes + head.omitted);
            if let Some(lease) = row.live.as_ref().and_then(|live| lease_id(live.lease)) {
                let newest = scanned.leased.entry(row.key.to_vec()).or_insert((place, lease));
                if newest.0.id.main <= id.main {
                    *newest = (place, lease);
                }
            }
            Ok(())
        })?;
        Ok(!gaps.is_empty())
    }

    /// Drops the spans of sources that have no row of the group any more. If there are any, returns the sources as they
    /// were before.
    pub(super) fn let_unused_go(&mut self) -> Option<Vec<Source>> {
        let before = self.sources.clone();
        for (number, source) in (0_u8..=u8::MAX).zip(&mut self.sources) {
            if number != self.own && self.index.rows_of(number) == 0 {
                source.spans.clear();
            }
        }
        (before != self.sources).then_some(before)
    }
}
