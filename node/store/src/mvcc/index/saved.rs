//! The bytes of a saved index ([`crate::mvcc::saved_index`]). Pure.
//!
//! ```text
//! chunk    := key*                          in the order of the index: by buckets, then by keys
//! key      := shared | length | bytes       so many bytes of the key before it, and these
//!             | lease | changes | change*   the lease is 0 if the key has none, or a newer change
//!             | version | create            the latter as the distance to the last change
//! change   := location | row bytes * 2 + 1 if it is a deletion
//! removals := location*
//! location := revision | sub * 2 + 1 if the row is late | source
//! ```
//!
//! All numbers are varints. A revision is its distance from that of the location before it.

use super::key_map::InOrder;
use super::{Bucket, Change, Head, History, Index, REMOVAL, Sums};
use crate::codec::{CodecError, varint};
use crate::mvcc::layout::{RowId, RowLocation};
use crate::mvcc::leases::lease_id;
use crate::ops::{LeaseId, Partitioning};
use smallvec::SmallVec;

fn put_location(earlier: i64, place: RowLocation, out: &mut Vec<u8>) {
    varint::put_after(earlier, place.id.main, out);
    varint::put(u64::from(place.id.sub) << 1 | u64::from(place.late), out);
    varint::put(place.source.into(), out);
}

fn take_location(earlier: i64, rest: &mut &[u8]) -> Result<RowLocation, CodecError> {
    let main = varint::take_after(earlier, rest, "a revision")?;
    let sub: u32 = varint::take(rest, "the number of a change")?;
    Ok(RowLocation {
        id: RowId { main, sub: sub >> 1 },
        late: sub & 1 == 1,
        source: varint::take(rest, "a source")?,
    })
}

/// Encodes rows that were deleted. They should be in order.
pub(crate) fn encode_removals(rows: impl Iterator<Item = RowLocation>) -> Vec<u8> {
    let (mut out, mut earlier) = (Vec::new(), 0);
    for place in rows {
        put_location(earlier, place, &mut out);
        earlier = place.id.main;
    }
    out
}

/// A chunk that is being written.
#[derive(Default)]
pub(crate) struct Chunk {
    bytes: Vec<u8>,
    last_key: Vec<u8>,
}

impl Chunk {
    /// Adds a key with its changes up to and including a revision. Returns their number.
    pub(crate) fn push(&mut self, key: &[u8], history: &History, revision: i64, lease: Option<LeaseId>) -> usize {
        let changes = history.between(i64::MIN, revision);
        if changes.is_empty() {
            return 0;
        }
        let out = &mut self.bytes;
        let shared = self
            .last_key
            .iter()
            .zip(key)
            .take_while(|(one, other)| one == other)
            .count();
        varint::put(shared as u64, out);
        varint::put((key.len() - shared) as u64, out);
        out.extend_from_slice(&key[shared..]);
        self.last_key.truncate(shared);
        self.last_key.extend_from_slice(&key[shared..]);

        let lease = lease.filter(|_| changes.len() == history.changes.len());
        varint::put(lease.map_or(0, |lease| lease.0.cast_unsigned()), out);
        varint::put(changes.len() as u64, out);
        let mut earlier = 0;
        for change in changes {
            put_location(earlier, change.place(), out);
            varint::put(
                u64::from(change.rest & (REMOVAL - 1)) << 1 | u64::from(change.removal()),
                out,
            );
            earlier = change.main;
        }
        // If the key has newer changes, this is their head. The scan of the newer rows finds the right one.
        varint::put(history.head.version.cast_unsigned(), out);
        varint::put_after(history.head.create, earlier, out);
        changes.len()
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }
}

/// Rows that were deleted since an index was saved.
#[derive(Default)]
pub(crate) struct Removed {
    /// A bit for each row, see [`word_and_bit`]. Rows of neighbouring revisions take few words, which stay in the processor's
    /// cache. The rows of one huge revision take a word each, 24 bytes with its name.
    #[expect(
        clippy::disallowed_types,
        reason = "its order does not matter, and a tree would take five times as long"
    )]
    words: std::collections::HashMap<Change, u64>,
    /// The newest revision among them.
    newest: i64,
}

/// Rows share a word if only the last six bits of their revisions differ. A [`Change`] without a size names it in 16 bytes.
fn word_and_bit(mut place: RowLocation) -> (Change, u64) {
    let bit = 1 << (place.id.main & 63);
    place.id.main >>= 6;
    (Change::new(place, 0, false), bit)
}

impl Removed {
    /// Adds the rows of [`encode_removals`].
    pub(crate) fn read(&mut self, mut rest: &[u8]) -> Result<(), CodecError> {
        let mut earlier = 0;
        while !rest.is_empty() {
            let place = take_location(earlier, &mut rest)?;
            let (word, bit) = word_and_bit(place);
            *self.words.entry(word).or_default() |= bit;
            earlier = place.id.main;
            self.newest = self.newest.max(earlier);
        }
        Ok(())
    }

    pub(crate) fn len(&self) -> usize {
        self.words.values().map(|word| word.count_ones() as usize).sum()
    }

    fn has(&self, place: RowLocation) -> bool {
        let (word, bit) = word_and_bit(place);
        place.id.main <= self.newest && self.words.get(&word).is_some_and(|word| word & bit != 0)
    }
}

/// Makes an index of chunks.
pub(crate) struct Restorer {
    removed: Removed,
    /// The present number of each source, by its number in the chunks; `None` if the group has let it go.
    sources: Vec<Option<u8>>,
    /// The buckets before the present one.
    index: Index,
    bucket: Option<u32>,
    keys: InOrder,
    sums: Sums,
    last_key: Vec<u8>,
}

impl Restorer {
    pub(crate) fn new(partitioning: Partitioning, removed: Removed, sources: Vec<Option<u8>>) -> Self {
        Self {
            removed,
            sources,
            index: Index::new(partitioning),
            bucket: None,
            keys: InOrder::default(),
            sums: Sums::default(),
            last_key: Vec::new(),
        }
    }

    /// Adds the next chunk. `leased` gets each key that has a lease, with its newest row.
    pub(crate) fn read(
        &mut self,
        mut rest: &[u8],
        mut leased: impl FnMut(&[u8], RowLocation, LeaseId),
    ) -> Result<(), CodecError> {
        let mut key = Vec::new();
        while !rest.is_empty() {
            let impossible = CodecError::Impossible { what: "a key" };
            let shared: usize = varint::take(&mut rest, "a key")?;
            let length: usize = varint::take(&mut rest, "a key")?;
            let own = rest.split_off(..length).filter(|_| shared <= key.len());
            key.truncate(shared);
            key.extend_from_slice(own.ok_or(impossible)?);
            let lease = lease_id(varint::take::<u64>(&mut rest, "a lease")?.cast_signed());
            let history = self.take_history(&mut rest)?;
            if let Some(newest) = history.changes.last() {
                lease.inspect(|lease| leased(&key, newest.place(), *lease));
                self.push(&key, history)?;
            }
        }
        Ok(())
    }

    /// A key's history, without the changes that were deleted.
    fn take_history(&self, rest: &mut &[u8]) -> Result<History, CodecError> {
        let (mut changes, mut earlier) = (SmallVec::new(), 0);
        for _ in 0..varint::take::<usize>(rest, "the number of changes")? {
            let place = take_location(earlier, rest)?;
            let size: usize = varint::take(rest, "the size of a row")?;
            earlier = place.id.main;
            if !self.removed.has(place) {
                let source = self.sources.get(usize::from(place.source)).copied().flatten();
                let source = source.ok_or(CodecError::Impossible { what: "a source" })?;
                changes.push(Change::new(RowLocation { source, ..place }, size >> 1, size & 1 == 1));
            }
        }
        let version = varint::take::<u64>(rest, "a version")?.cast_signed();
        let create = earlier.wrapping_sub(varint::take_after(0, rest, "a revision")?);
        let head = Head { create, version };
        Ok(History { head, changes })
    }

    fn push(&mut self, key: &[u8], history: History) -> Result<(), CodecError> {
        let bucket = Some(self.index.bucket_of(key));
        if (bucket, key) <= (self.bucket, &self.last_key[..]) {
            return Err(CodecError::Impossible {
                what: "the order of keys",
            });
        }
        if bucket != self.bucket {
            self.end_bucket();
            self.bucket = bucket;
        }
        key.clone_into(&mut self.last_key);
        self.sums.add_key(key, &history);
        self.keys.push(key, history, |_, _, _| {
            unreachable!("each key is larger than the one before it")
        });
        Ok(())
    }

    fn end_bucket(&mut self) {
        if let Some(number) = self.bucket {
            let (keys, sums) = (std::mem::take(&mut self.keys).finish(), std::mem::take(&mut self.sums));
            self.index.sums.add_all(&sums);
            self.index.buckets.insert(number, Bucket { keys, sums });
        }
    }

    pub(crate) fn finish(mut self) -> Index {
        self.end_bucket();
        self.index
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::{btree_map, vec};
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in vec(prop_oneof![0_u8..4, any::<u8>()], 0..60)) {
            let mut removed = Removed::default();
            let _ = removed.read(&bytes);
            let _ = Restorer::new(Partitioning::Range, removed, vec![Some(0), None]).read(&bytes, |_, _, _| {});
        }

        #[test]
        fn exactly_the_listed_rows_are_removed(
            rows in btree_map((1_i64..200, 0_u32..2, 0_u8..2, any::<bool>()), any::<bool>(), 0..300),
        ) {
            let place = |&(main, sub, source, late): &_| RowLocation { id: RowId { main, sub }, source, late };
            let listed = || rows.iter().filter(|(_, is_listed)| **is_listed).map(|(row, _)| place(row));
            let mut removed = Removed::default();
            removed.read(&encode_removals(listed())).unwrap();
            prop_assert_eq!(removed.len(), listed().count());
            for (row, is_listed) in &rows {
                prop_assert_eq!(removed.has(place(row)), *is_listed);
            }
        }
    }

    #[test]
    fn a_chunk_that_comes_twice_is_refused() {
        let place = RowLocation {
            id: RowId { main: 2, sub: 0 },
            source: 0,
            late: false,
        };
        let history = History {
            head: Head { create: 2, version: 1 },
            changes: [Change::new(place, 40, false)].into(),
        };
        let mut chunk = Chunk::default();
        chunk.push(b"key", &history, 2, None);
        let bytes = chunk.into_bytes();
        assert_eq!(bytes, b"\0\x03key\0\x01\x02\0\0\x50\x01\0");

        let mut restorer = Restorer::new(Partitioning::Range, Removed::default(), vec![Some(0)]);
        assert_eq!(restorer.read(&bytes, |_, _, _| {}), Ok(()));
        let what = "the order of keys";
        assert_eq!(
            restorer.read(&bytes, |_, _, _| {}),
            Err(CodecError::Impossible { what })
        );
    }
}
