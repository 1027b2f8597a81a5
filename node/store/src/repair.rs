//! Repairs a damaged value of the value log from copies at peers, while its groups serve.
//!
//! A value holds one revision row, or a pack of them. Its replacement is verified in one of two ways: it has the checksum of
//! the value, or each of its rows has passed a checksum at a peer. The damaged bytes stay until then, and peers get them as
//! copies that are not intact: members whose packs are damaged in different rows repair each other.
//!
//! A row of which no replica has a copy becomes one whose value is lost. That decides what later entries do, so all replicas
//! must make the same change: the caller asks [`RowCopies::rules_out`] of each one first.

mod copies;
mod plan;

pub(crate) use copies::RowCopy;
pub use copies::{RowCopies, RowQuery};
pub use plan::ValueReplacement;

use crate::error::StoreError;
use crate::mvcc::Mvcc;
use crate::mvcc::layout::{Slot, parse_revision_key, parse_saved_index_key};
use crate::mvcc::repair::NeededRow;
use crate::mvcc::row_sources::Source;
use crate::ops::Revision;
use crate::sled_store::{DamagedValue, SledStore};
use crate::state::Batch;
use althing_raft::ids::GroupId;
use bytes::Bytes;
use std::sync::Arc;

type Store = Arc<Mvcc<SledStore>>;

/// One attempt to repair a value.
pub struct ValueRepair {
    engine: SledStore,
    value: DamagedValue,
    slot: Slot,
    /// The groups that have rows in its slot, with their sources when the attempt began.
    users: Vec<(Store, Vec<Source>)>,
    /// `None` if an index lacks them.
    needed: Option<Vec<NeededRow>>,
}

impl ValueRepair {
    /// Begins with one of [`SledStore::damaged_values`]. `find` gives the open groups. `None` if the value needs no copy, or its
    /// groups are changing; it stays listed in the second case.
    ///
    /// # Errors
    /// If the engine fails.
    pub fn begin(
        engine: &SledStore,
        key: &[u8],
        find: impl Fn(GroupId) -> Option<Store>,
    ) -> Result<Option<Self>, StoreError> {
        let Some(value) = engine.damaged_value(key)? else {
            return Ok(None);
        };
        let slot = parse_revision_key(key).map(|(slot, ..)| slot);
        let groups = slot.map(|slot| slot.users(engine)).transpose()?.unwrap_or_default();
        let Some(slot) = slot.filter(|_| !groups.is_empty()) else {
            if let Some(slot) = parse_saved_index_key(key) {
                // The next start scans the rows instead.
                let mut batch = Batch::default();
                batch.delete(slot.saved_index_key());
                engine.replace_value(&value, batch)?;
            }
            // The slot is being cleared, or is that of an import. Whoever reads the value later lists it again.
            engine.forget_damaged_value(key);
            return Ok(None);
        };
        let (mut users, mut needed) = (Vec::new(), Some(Vec::new()));
        for group in groups {
            let Some(store) = find(group) else { return Ok(None) };
            let listed = store.needed_rows(&value.span);
            needed = needed.zip(listed.rows).map(|(all, rows)| [all, rows].concat());
            users.push((store, listed.sources));
        }
        let engine = engine.clone();
        Ok(Some(Self {
            engine,
            value,
            slot,
            users,
            needed,
        }))
    }

    /// The groups that have rows in the value's slot. Their other replicas may have copies.
    pub fn stores(&self) -> impl Iterator<Item = &Store> {
        self.users.iter().map(|(store, _)| store)
    }

    /// What is wrong with the value.
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.value.reason
    }

    /// The keys whose values it holds, as far as they are known, with the revisions.
    #[must_use]
    pub fn keys(&self) -> Vec<(Bytes, Revision)> {
        let puts = self.needed.iter().flatten().filter(|row| row.known.is_lost());
        puts.map(|row| (row.known.key.clone(), Revision(row.id.main))).collect()
    }

    /// What to ask the other replicas for.
    #[must_use]
    pub fn query(&self) -> RowQuery {
        plan::query(&self.value, self.needed.as_deref())
    }

    /// The best replacement that these responses allow. `is_alone` says that the groups have no other replica.
    #[must_use]
    pub fn plan(&self, responses: &[&RowCopies], is_alone: bool) -> Option<ValueReplacement> {
        let copies: Vec<RowCopy> = responses.iter().flat_map(|copies| &copies.rows).cloned().collect();
        plan::replacement(&self.value, self.needed.as_deref(), &copies, is_alone)
    }

    /// Replaces the value, durably. `false` if it or its groups have changed since the attempt began.
    ///
    /// # Errors
    /// If the engine fails.
    pub fn finish(&self, replacement: ValueReplacement) -> Result<bool, StoreError> {
        for (store, sources) in &self.users {
            // The rows that are needed follow from the applied state, so that must reach the disk first. This also waits for a
            // split or merge that is under way.
            store.write_out()?;
            if store.sources() != *sources {
                return Ok(false);
            }
        }
        if !self
            .slot
            .users(&self.engine)?
            .into_iter()
            .eq(self.stores().map(|store| store.group()))
        {
            return Ok(false);
        }
        self.engine.replace_value(&self.value, replacement.batch)
    }
}
