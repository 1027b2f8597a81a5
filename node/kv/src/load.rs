//! What is loaded into a keyspace: keys and leases as another keyspace has them, or as a backup has kept them.
//!
//! Contract: a [`LoadBatch`] says what keys *are*, not what to do with them. So loading it again changes nothing, and a
//! client that lost an answer sends the batch again. A key keeps its newest change, by `mod_revision`, whatever the order
//! in which batches arrive. Leases come in the batch that first names them, or before. A key that no batch names stays as
//! it is: a source that was read again at a later revision must say what was deleted since.
//!
//! The same bytes are the body of `POST /v1/keyspaces/{name}/rows`, and the content of a backup's objects:
//!
//! ```text
//! batch  := version u8 | body
//! body   := leases u32 | (id i64 | ttl i64) ... | changes u32 | change ...
//! change := 0 u8 | key | create revision i64 | mod revision i64 | version i64 | value | lease i64
//!         | 1 u8 | key | revision i64
//! ```
//!
//! Little-endian, byte strings as `len u32 | bytes`. Backups live for years: a version is never reused, and every later
//! build reads all earlier ones.

use crate::codec::{CodecError, Reader, put_bytes, put_key_value, put_len, take_key_value};
use crate::ops::{KeyValue, LeaseId, Revision};
use bytes::{BufMut, Bytes, BytesMut};

pub use crate::revision_clock::{CLOCK_REVISION_MIN, REVISION_JUMP, REVISION_MAX, clock_time, revision_after};

/// Version of the encoding that this build writes.
pub const BATCH_VERSION: u8 = 1;
/// Bytes of a batch that is sent to a keyspace: small enough that other commands of the shard do not wait for it for long,
/// and large enough that the round trip does not count. One change may be larger.
pub const BATCH_BYTES: usize = 256 << 10;
/// Bytes of a change beside its key and its value.
const CHANGE_BYTES: usize = 41;
/// Bytes of a lease.
const LEASE_BYTES: usize = 16;

/// A lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LeaseRow {
    /// The lease.
    pub lease: LeaseId,
    /// Seconds that it was granted. It has all of them again when the keyspace begins to serve.
    pub ttl: i64,
}

/// What became of a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    /// It is so, with all its revisions.
    Put(KeyValue),
    /// It was deleted.
    Delete {
        /// The key.
        key: Bytes,
        /// The revision of the deletion.
        revision: Revision,
    },
}

impl Change {
    /// The key.
    #[must_use]
    pub fn key(&self) -> &Bytes {
        match self {
            Self::Put(kv) => &kv.key,
            Self::Delete { key, .. } => key,
        }
    }

    /// The revision of the change.
    #[must_use]
    pub fn revision(&self) -> Revision {
        match self {
            Self::Put(kv) => kv.mod_revision,
            Self::Delete { revision, .. } => *revision,
        }
    }

    /// Whether a keyspace can have such a change.
    fn is_sound(&self) -> bool {
        let numbers = match self {
            Self::Put(kv) => kv.version > 0 && (1..=kv.mod_revision.0).contains(&kv.create_revision.0),
            Self::Delete { .. } => true,
        };
        numbers && !self.key().is_empty() && (1..=REVISION_MAX).contains(&self.revision().0)
    }

    /// About its bytes in a batch.
    #[must_use]
    pub fn bytes(&self) -> usize {
        CHANGE_BYTES
            + match self {
                Self::Put(kv) => kv.key.len() + kv.value.len(),
                Self::Delete { key, .. } => key.len(),
            }
    }
}

/// Leases and keys to load, in this order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct LoadBatch {
    /// The leases that the keys of this batch or of later ones have.
    pub leases: Vec<LeaseRow>,
    /// The keys. Changes of one key are in the order of their revisions.
    pub changes: Vec<Change>,
}

impl LoadBatch {
    /// Whether there is nothing in it.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.leases.is_empty() && self.changes.is_empty()
    }

    /// Whether a keyspace can have all of this: each key has a name, revisions and a version, and each lease an id.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        let leases = self.leases.iter().all(|row| row.lease != LeaseId(0) && row.ttl > 0);
        leases && self.changes.iter().all(Change::is_sound)
    }

    /// About its bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.leases.len() * LEASE_BYTES + self.changes.iter().map(Change::bytes).sum::<usize>()
    }

    /// The same in smaller batches, to be loaded in this order. Only a batch of one change has more than `bytes_max`.
    #[must_use]
    pub fn split(self, bytes_max: usize) -> Vec<Self> {
        let mut pieces = Vec::new();
        for lease in self.leases {
            with_room(&mut pieces, LEASE_BYTES, bytes_max).leases.push(lease);
        }
        for change in self.changes {
            let piece = with_room(&mut pieces, change.bytes(), bytes_max);
            piece.changes.push(change);
        }
        pieces.into_iter().map(|(_, piece)| piece).collect()
    }

    /// Its bytes, with their version.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.bytes() + 16);
        out.put_u8(BATCH_VERSION);
        put_batch(self, &mut out);
        out.freeze()
    }

    /// Decodes a batch that fills `bytes` exactly. Keys and values share its memory.
    ///
    /// # Errors
    /// If the bytes are anything else.
    pub fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader(bytes);
        match reader.u8("batch")? {
            BATCH_VERSION => {}
            tag => {
                return Err(CodecError::Tag {
                    what: "batch version",
                    tag,
                });
            }
        }
        let batch = take_batch(&mut reader)?;
        reader.finish("batch")?;
        Ok(batch)
    }
}

/// The last piece, or a new one if that has no room for so many bytes more.
fn with_room(pieces: &mut Vec<(usize, LoadBatch)>, bytes: usize, bytes_max: usize) -> &mut LoadBatch {
    if pieces.last().is_none_or(|(taken, _)| taken + bytes > bytes_max) {
        pieces.push((0, LoadBatch::default()));
    }
    let (taken, piece) = pieces.last_mut().expect("invariant: there is one by now");
    *taken += bytes;
    piece
}

/// Appends a batch without its version: a command has one of its own.
pub(crate) fn put_batch(batch: &LoadBatch, out: &mut impl BufMut) {
    put_len(batch.leases.len(), out);
    for LeaseRow { lease, ttl } in &batch.leases {
        out.put_i64_le(lease.0);
        out.put_i64_le(*ttl);
    }
    put_len(batch.changes.len(), out);
    for change in &batch.changes {
        match change {
            Change::Put(kv) => {
                out.put_u8(0);
                put_key_value(kv, out);
            }
            Change::Delete { key, revision } => {
                out.put_u8(1);
                put_bytes(key, out);
                out.put_i64_le(revision.0);
            }
        }
    }
}

pub(crate) fn take_batch(reader: &mut Reader) -> Result<LoadBatch, CodecError> {
    // Reserves nothing for the counts, which may be wrong: the lists grow with what is read.
    let mut batch = LoadBatch::default();
    for _ in 0..reader.u32("leases")? {
        batch.leases.push(LeaseRow {
            lease: LeaseId(reader.i64("lease")?),
            ttl: reader.i64("time to live")?,
        });
    }
    for _ in 0..reader.u32("changes")? {
        batch.changes.push(match reader.u8("change")? {
            0 => Change::Put(take_key_value(reader)?),
            1 => Change::Delete {
                key: reader.bytes("key")?,
                revision: Revision(reader.i64("revision")?),
            },
            tag => return Err(CodecError::Tag { what: "change", tag }),
        });
    }
    Ok(batch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn change() -> impl Strategy<Value = Change> {
        let bytes = || proptest::collection::vec(any::<u8>(), 0..20).prop_map(Bytes::from);
        prop_oneof![
            (bytes(), bytes(), any::<[i64; 4]>()).prop_map(|(key, value, [create, modified, version, lease])| {
                Change::Put(KeyValue {
                    key,
                    create_revision: Revision(create),
                    mod_revision: Revision(modified),
                    version,
                    value,
                    lease,
                })
            }),
            (bytes(), any::<i64>()).prop_map(|(key, revision)| Change::Delete {
                key,
                revision: Revision(revision),
            }),
        ]
    }

    fn batch() -> impl Strategy<Value = LoadBatch> {
        let lease = any::<(i64, i64)>().prop_map(|(lease, ttl)| LeaseRow {
            lease: LeaseId(lease),
            ttl,
        });
        let leases = proptest::collection::vec(lease, 0..5);
        (leases, proptest::collection::vec(change(), 0..8)).prop_map(|(leases, changes)| LoadBatch { leases, changes })
    }

    proptest! {
        #[test]
        fn a_batch_comes_back_and_what_is_cut_short_or_longer_is_refused(batch in batch(), cut: usize) {
            let bytes = batch.encode();
            prop_assert!(LoadBatch::decode(bytes.slice(..cut % bytes.len())).is_err());
            let mut longer = bytes.to_vec();
            longer.push(0);
            prop_assert!(LoadBatch::decode(longer.into()).is_err());
            prop_assert_eq!(LoadBatch::decode(bytes), Ok(batch));
        }

        #[test]
        fn the_pieces_of_a_batch_are_small_and_have_all_of_it_in_its_order(batch in batch(), bytes_max in 0..200_usize) {
            let pieces = batch.clone().split(bytes_max);
            let mut joined = LoadBatch::default();
            for piece in pieces {
                prop_assert!(piece.bytes() <= bytes_max || piece.leases.len() + piece.changes.len() == 1);
                prop_assert!(joined.changes.is_empty() || piece.leases.is_empty());
                joined.leases.extend(piece.leases);
                joined.changes.extend(piece.changes);
            }
            prop_assert_eq!(joined, batch);
        }
    }
}
