//! A hash of a shard's history, by which members are compared.
//!
//! It is a sum over changes, so it depends neither on how rows are stored nor on how keys are divided into shards: the
//! hash of a keyspace is the sum of its shards' hashes. A change counts if a read or a watch may still ask for it. So
//! members agree although they delete compacted history at different times.

use crate::error::StoreError;
use crate::mvcc::index::{Change, History, IndexCursor, LOOKS_MAX};
use crate::mvcc::layout::{Row, Slot};
use crate::mvcc::shard::Access;
use crate::mvcc::{Mvcc, State, decode_row};
use crate::ops::{KeyRange, OpError, Revision, RevisionSource};
use crate::state::StateStore;
use althing_kv::{HashQuery, HistoryHash};
use bytes::Bytes;

/// The number that a change adds to the sum.
fn number_of(revision: i64, row: &Row) -> u64 {
    let (create, version, lease, value) = match &row.live {
        Some(live) => (live.create, live.version, live.lease, &live.value[..]),
        // A deletion: no put has version 0.
        None => (0, 0, 0, &[][..]),
    };
    let key_bytes = row.key.len() as u64;
    let mut crc = crc32c::crc32c(&key_bytes.to_le_bytes());
    for number in [revision, create, version, lease] {
        crc = crc32c::crc32c_append(crc, &number.to_le_bytes());
    }
    crc = crc32c::crc32c_append(crc, &row.key);
    crc = crc32c::crc32c_append(crc, value);
    // A sum of checksums would not change if two keys swapped their values, because checksums are linear. SplitMix64 is
    // not.
    let mut bits = u64::from(crc).wrapping_add(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

/// The changes of a key that count.
pub(super) fn counted(history: &History, from: i64, upto: i64) -> impl Iterator<Item = Change> {
    let at_first = history.at(from).filter(|change| !change.removal());
    at_first.into_iter().chain(history.between(from, upto).iter().copied())
}

impl State {
    /// The revisions that a query means here.
    fn hashed(&self, query: HashQuery) -> Result<(i64, i64), OpError> {
        let (record, everything) = (&self.record, KeyRange::From(Bytes::new()));
        self.admit_read(false, |shard| !shard.shard_range.span.is_empty())?;
        let upto = query.upto.map_or(record.current, |Revision(upto)| upto);
        if record.shard.source == RevisionSource::Dense && upto > record.current {
            return Err(OpError::FutureRevision);
        }
        if upto < record.compacted {
            return Err(OpError::Compacted);
        }
        // A transaction that is prepared may still commit at such a revision.
        self.txns.admit(&everything, Access::Read, Some(Revision(upto)))?;
        Ok((query.from.0.max(record.compacted).min(upto), upto))
    }

    /// The slot that the group writes into, and the epoch. Another one of either means that keys have moved.
    fn place(&self) -> (Slot, u64) {
        (self.slot(), self.record.shard.shard_range.epoch)
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Hashes history, page by page, without keeping the writer waiting. Takes as long as it takes to read all of it.
    ///
    /// # Errors
    /// The inner one is the client's, or `WrongShard` if keys have moved meanwhile. The outer one is the engine's.
    pub fn hash(&self, query: HashQuery) -> Result<Result<HistoryHash, OpError>, StoreError> {
        self.hash_paced(query, || true)
    }

    /// As [`Self::hash`], and calls `go_on` after each row. It may sleep. If it says no, the client's error is `Stale`.
    ///
    /// # Errors
    /// As [`Self::hash`].
    pub fn hash_paced(
        &self,
        query: HashQuery,
        mut go_on: impl FnMut() -> bool,
    ) -> Result<Result<HistoryHash, OpError>, StoreError> {
        let (place, from, upto, hold) = {
            let state = self.read();
            let (from, upto) = match state.hashed(query) {
                Ok(revisions) => revisions,
                Err(error) => return Ok(Err(error)),
            };
            // Taken with the state's lock, under which no sweep begins.
            (state.place(), from, upto, self.holds.add(Revision(from)))
        };
        let (mut sum, mut next) = (0_u64, Some(IndexCursor::default()));
        while let Some(cursor) = next {
            let mut rows = Vec::new();
            {
                let state = self.read();
                if state.place() != place {
                    return Ok(Err(OpError::WrongShard));
                }
                next = state.index.walk(cursor, LOOKS_MAX, |_, history| {
                    let before = rows.len();
                    rows.extend(
                        counted(history, from, upto).map(|change| (change.place(), state.find(change.place()))),
                    );
                    rows.len() - before
                });
            }
            for (location, found) in rows {
                let row = found.fetch(&self.store)?;
                if row.is_none() && self.read().place() != place {
                    return Ok(Err(OpError::WrongShard));
                }
                let row = decode_row(self.group, location, row)?;
                if let Some(loss) = row.loss(location.id.main, true) {
                    return Ok(Err(loss));
                }
                sum = sum.wrapping_add(number_of(location.id.main, &row));
                if !go_on() {
                    return Ok(Err(OpError::Stale));
                }
            }
        }
        drop(hold);
        let [from, upto] = [from, upto].map(Revision);
        Ok(Ok(HistoryHash { sum, from, upto }))
    }
}
