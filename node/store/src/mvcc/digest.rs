//! What replicas compare at one log index, and what one replica can check alone.

use crate::codec::put_bytes;
use crate::codec::shard::encode_txn_id;
use crate::error::StoreError;
use crate::mvcc::index::{IndexCursor, LOOKS_MAX};
use crate::mvcc::layout::AppliedRecord;
use crate::mvcc::{Mvcc, decode_row};
use crate::ops::Revision;
use crate::state::StateStore;
use althing_kv::HashQuery;
use althing_raft::ids::Index;
use bytes::BufMut;

/// A summary of a state. It is equal at all replicas that have applied the same entries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StateDigest {
    /// The last applied entry.
    pub index: Index,
    /// A checksum of revisions, configuration, members, leases, locks, decisions and the number of keys.
    pub tables: u32,
    /// The history as of that entry. [`Mvcc::hash`] can read it later, while entries are applied.
    pub history: HashQuery,
}

impl<S: StateStore> Mvcc<S> {
    /// Reads every row that the index names and a client may ask for. For a state that no thread writes to.
    ///
    /// # Errors
    /// If a row is missing or damaged, or the engine fails.
    pub fn verify_index(&self) -> Result<(), StoreError> {
        let state = self.read();
        let (from, upto) = (state.record.kept_from(), state.record.current);
        let mut next = Some(IndexCursor::default());
        while let Some(cursor) = next {
            let mut places = Vec::new();
            next = state.index.walk(cursor, LOOKS_MAX, |_, history| {
                let before = places.len();
                places.extend(super::hash::counted(history, from, upto.max(from)).map(|change| change.place()));
                places.len() - before
            });
            for place in places {
                match state.find(place).fetch(&self.store) {
                    Err(error) if error.awaits_repair() => {}
                    row => drop(decode_row(self.group, place, row?)?),
                }
            }
        }
        Ok(())
    }

    /// Summarises the state without reading the disk. `None` for a sealed shard: another group's log empties it.
    #[must_use]
    pub fn digest(&self) -> Option<StateDigest> {
        // In the middle of a large deletion, the index is ahead of the applied record.
        let _writer = self.writer();
        let state = self.read();
        if state.record.shard.sealed.is_some() {
            return None;
        }
        // Each member deletes history at its own pace.
        let record = AppliedRecord {
            swept: -1,
            ..state.record.clone()
        };
        let mut bytes = record.encode().to_vec();
        bytes.put_u64_le(state.index.sums.live_keys);
        for (member, context) in &state.members {
            bytes.put_u64_le(member.0);
            put_bytes(context, &mut bytes);
        }
        let mut tables = crc32c::crc32c(&bytes);
        for ((_, txn), row) in state.txns.rows() {
            bytes.clear();
            encode_txn_id(txn, &mut bytes);
            put_bytes(row.as_deref().unwrap_or_default(), &mut bytes);
            tables = crc32c::crc32c_append(tables, &bytes);
        }
        for (lease, row) in state.leases.records() {
            tables = crc32c::crc32c_append(tables, &lease.0.to_le_bytes());
            tables = crc32c::crc32c_append(tables, &row.encode());
        }
        Some(StateDigest {
            index: record.meta.position.index,
            tables,
            history: HashQuery {
                from: Revision(record.compacted),
                upto: Some(Revision(record.current)),
            },
        })
    }
}
