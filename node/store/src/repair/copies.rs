//! What replicas ask each other for, and respond with.
//!
//! ```text
//! copies := 1 | complete u8 | applied before u64 | applied after u64 | (main i64 | sub u32 | intact u8 | row (len u32 | bytes))*
//! ```

use crate::codec::{CodecError, Reader, put_bytes};
use crate::mvcc::layout::{Row, RowId};
use crate::ops::Revision;
use althing_raft::ids::Index;
use bytes::{BufMut, Bytes};

/// No JSON begins with it.
const VERSION: u8 = 1;

/// The rows that a replica asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RowQuery {
    /// The first revision.
    pub from: i64,
    /// The last revision.
    pub to: i64,
    /// Larger rows are left out.
    pub row_bytes_max: usize,
    /// Whether removals are wanted too.
    pub removals: bool,
}

impl RowQuery {
    /// A query with these fields.
    #[must_use]
    pub fn new(from: i64, to: i64, row_bytes_max: usize, removals: bool) -> Self {
        Self {
            from,
            to,
            row_bytes_max,
            removals,
        }
    }

    pub(crate) fn wants(self, row: &Row, bytes: usize) -> bool {
        bytes <= self.row_bytes_max && (self.removals || row.live.is_some())
    }
}

/// A row as one replica has it. Its number inside the revision may differ between replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RowCopy {
    pub(crate) id: RowId,
    /// Without the index that a late row begins with.
    pub(crate) row: Bytes,
    /// Whether it has passed a checksum, and has its value.
    pub(crate) is_intact: bool,
}

/// The response of one replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RowCopies {
    pub(crate) rows: Vec<RowCopy>,
    /// Whether it has no other rows of the query.
    pub(crate) is_complete: bool,
    pub(crate) applied_before: Index,
    pub(crate) applied_after: Index,
}

impl RowCopies {
    /// Whether the replica will never have the values that a replacement gives up, and has applied no entry with them that the
    /// asking replica could still apply without them.
    ///
    /// The asking replica had applied entry `asked_at` before its query, and has applied `applied` now. Its log reaches back
    /// to `oldest`: a replica that is further behind gets a snapshot.
    #[must_use]
    pub fn rules_out(&self, lost: &[(Bytes, Revision)], oldest: Index, asked_at: Index, applied: Index) -> bool {
        let is_damaged = |main: i64| self.rows.iter().any(|row| row.id.main == main && !row.is_intact);
        let has_rows = self.applied_before >= asked_at || lost.iter().all(|(_, revision)| is_damaged(revision.0));
        self.is_complete && (has_rows || self.applied_after.next() < oldest) && self.applied_after <= applied
    }

    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = vec![VERSION, u8::from(self.is_complete)];
        out.put_u64_le(self.applied_before.0);
        out.put_u64_le(self.applied_after.0);
        for RowCopy { id, row, is_intact } in &self.rows {
            out.put_i64_le(id.main);
            out.put_u32_le(id.sub);
            out.put_u8(u8::from(*is_intact));
            put_bytes(row, &mut out);
        }
        out.into()
    }

    /// Reads them.
    ///
    /// # Errors
    /// If they are cut short, or something else.
    pub fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let (mut reader, what) = (Reader(bytes), "copies of rows");
        match reader.u8(what)? {
            VERSION => {}
            tag => return Err(CodecError::Tag { what, tag }),
        }
        let mut copies = Self {
            is_complete: reader.u8(what)? == 1,
            applied_before: Index(reader.u64(what)?),
            applied_after: Index(reader.u64(what)?),
            rows: Vec::new(),
        };
        while !reader.0.is_empty() {
            let id = RowId {
                main: reader.i64(what)?,
                sub: reader.u32(what)?,
            };
            let (is_intact, row) = (reader.u8(what)? == 1, reader.bytes(what)?);
            copies.rows.push(RowCopy { id, row, is_intact });
        }
        Ok(copies)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_given_up_only_if_the_peer_cannot_get_it_and_is_not_ahead() {
        for (before, after, is_complete, rules_out) in [
            (20, 25, true, true),
            (20, 25, false, false),
            // It may have applied an entry that read the value.
            (20, 31, true, false),
            // The log will bring it the value.
            (15, 15, true, false),
            (0, 0, true, true),
        ] {
            let (applied_before, applied_after) = (Index(before), Index(after));
            let copies = RowCopies {
                rows: Vec::new(),
                is_complete,
                applied_before,
                applied_after,
            };
            assert_eq!(RowCopies::decode(copies.encode()).unwrap(), copies);
            let lost = [(Bytes::new(), Revision(5))];
            assert_eq!(
                copies.rules_out(&lost, Index(10), Index(20), Index(30)),
                rules_out,
                "{copies:?}"
            );
        }
    }
}
