//! Where a group's state lies in the engine.
//!
//! ```text
//! group u64 | 'S'                             -> slot u32             the slot in use
//! group u64 | 'D' | slot u32 | 'A'            -> applied record
//! group u64 | 'D' | slot u32 | 'E'            -> nothing: the log must have the last applied entry
//! group u64 | 'D' | slot u32 | 'M' | member   -> the member's context
//! group u64 | 'D' | slot u32 | 'R' | main u64 | sub u32 -> revision row
//! group u64 | 'D' | slot u32 | 'L' | main u64 | sub u32 -> late row: its revision is below some that
//!                                                           existed before; begins with an index
//! group u64 | 'D' | slot u32 | 'P' | transaction -> its part that is prepared here
//! group u64 | 'D' | slot u32 | 'T' | transaction -> the decision, if this group coordinates it
//! group u64 | 'D' | slot u32 | 'G' | lease -> record of a lease that existed when the slot began
//! group u64 | 'D' | slot u32 | 'H' | lease -> record of a lease that is newer, or has changed since
//! group u64 | 'D' | slot u32 | 'U'         -> main i64 | late u8: an unfinished deletion, see `large_deletion.rs`
//! group u64 | 'D' | slot u32 | 'I' | ...   -> the saved key index, see `saved_index.rs`
//! group u64 | 'D' | slot u32 | 'X' | 'R' or 'L' | main u64 | sub u32 -> the key of a row whose value is lost
//! ```
//!
//! Big-endian in keys, so that byte order is number order; little-endian in values. Rows are sorted by revision first:
//! they are written in order, which is cheap for the engine, and already are the history that a watch needs. A snapshot
//! is installed into a new slot; one put of the slot record makes it the state.

use crate::codec::{
    CodecError, Reader, decode_reads, decode_snapshot_meta, encode_reads, encode_snapshot_meta, put_bytes,
};
use crate::mvcc::shard::Shard;
use crate::mvcc::txns::Table;
use crate::ops::{KeyValue, LeaseId, OpError, Revision, TxnId, key_checksum};
use crate::state::KeySpan;
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_raft::roster::ReadsState;
use bytes::{BufMut, Bytes};

/// Version of rows and of the applied record. N-1 must stay readable.
const ROW_VERSION: u8 = 1;
/// Version of a row whose value is lost. It is otherwise as a row of version 1 with an empty value.
const LOST_ROW_VERSION: u8 = 2;

/// A revision, and the number of a change inside it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct RowId {
    pub(crate) main: i64,
    pub(crate) sub: u32,
}

/// Largest number of a change inside its revision: the index uses the top bit.
pub(crate) const SUB_MAX: u32 = u32::MAX >> 1;

/// Where a row lies: its id, its source, and whether it is a late row. Older rows come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct RowLocation {
    pub(crate) id: RowId,
    /// The slot, by its number in the group's list of sources (`crate::mvcc::row_sources`).
    pub(crate) source: u8,
    /// Whether it is a late row: its revision is below some that existed before it.
    pub(crate) late: bool,
}

/// Bytes of a revision row's key, for size estimates.
pub(crate) const ROW_KEY_BYTES: u64 = 8 + 1 + 4 + 1 + 8 + 4;

/// Bytes that all keys of one table of a slot begin with.
const TABLE_PREFIX_BYTES: usize = 8 + 1 + 4 + 1;

/// The slot and the kind of the table that a key is in, and the rest of the key.
fn split_table(key: &[u8]) -> Option<(Slot, u8, &[u8])> {
    let (group, rest) = key.split_first_chunk()?;
    let (number, rest) = rest.strip_prefix(b"D")?.split_first_chunk()?;
    let (kind, rest) = rest.split_first()?;
    let (group, number) = (GroupId(u64::from_be_bytes(*group)), u32::from_be_bytes(*number));
    Some((Slot { group, number }, *kind, rest))
}

/// The slot and id of a revision row, and whether it is late; `None` for any other key.
pub(crate) fn parse_revision_key(key: &[u8]) -> Option<(Slot, RowId, bool)> {
    match split_table(key)? {
        (slot, kind @ (b'R' | b'L'), _) => Some((slot, slot.parse_id(kind, key)?, kind == b'L')),
        _ => None,
    }
}

/// The slot, if the key is that of a part of its saved index.
pub(crate) fn parse_saved_index_key(key: &[u8]) -> Option<Slot> {
    split_table(key).and_then(|(slot, kind, _)| (kind == b'I').then_some(slot))
}

/// The table of a key, if a damaged value in it can be repaired: that of revision rows, late rows or the saved index.
pub(crate) fn repairable_table(key: &[u8]) -> Option<&[u8]> {
    (parse_revision_key(key).is_some() || parse_saved_index_key(key).is_some()).then(|| &key[..TABLE_PREFIX_BYTES])
}

pub(crate) fn is_revision_key(key: &[u8]) -> bool {
    matches!(split_table(key), Some((_, b'R' | b'L', _)))
}

/// Whether a key is of a slot's tables that a start reads whole.
pub(crate) fn is_read_at_start(key: &[u8]) -> bool {
    split_table(key).is_some_and(|(_, kind, _)| !matches!(kind, b'R' | b'L' | b'I'))
}

/// The head of a revision row: all that comes before the client's value. It decodes as the row with an empty value. Any other
/// row is all head.
pub(crate) fn head_of<'a>(key: &[u8], stored: &'a [u8]) -> &'a [u8] {
    let head = || {
        let start = match split_table(key)?.1 {
            b'R' => 0,
            b'L' => LATE_HEADER_BYTES,
            _ => return None,
        };
        let [_, live, key_len @ ..] = *stored.get(start..)?.first_chunk::<6>()?;
        let fields = start + 6 + if live == 0 { 0 } else { 24 };
        stored.get(..fields.checked_add(u32::from_le_bytes(key_len) as usize)?)
    };
    head().unwrap_or(stored)
}

/// A group's slot: it gives the prefix of its keys.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Slot {
    pub(crate) group: GroupId,
    pub(crate) number: u32,
}

pub(crate) fn slot_key(group: GroupId) -> Vec<u8> {
    let mut key = group.0.to_be_bytes().to_vec();
    key.push(b'S');
    key
}

pub(crate) fn data_prefix(group: GroupId) -> Vec<u8> {
    // Capacity for the longest key with this prefix: one allocation instead of one per part.
    let mut key = Vec::with_capacity(ROW_KEY_BYTES as usize);
    key.put_u64(group.0);
    key.push(b'D');
    key
}

fn txn_kind(table: Table) -> u8 {
    match table {
        Table::Prepared => b'P',
        Table::Decided => b'T',
    }
}

/// Which of the two tables a lease's record is in. The first one is written once, in packs, so that a split or a
/// snapshot costs little however many leases there are. A record of the second one counts before one of the first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaseTable {
    First,
    Changed,
}

impl LeaseTable {
    fn kind(self) -> u8 {
        match self {
            Self::First => b'G',
            Self::Changed => b'H',
        }
    }
}

impl Slot {
    pub(crate) fn prefix(self) -> Vec<u8> {
        let mut key = data_prefix(self.group);
        key.put_u32(self.number);
        key
    }

    fn kind(self, kind: u8) -> Vec<u8> {
        let mut key = self.prefix();
        key.push(kind);
        key
    }

    pub(crate) fn applied_key(self) -> Vec<u8> {
        self.kind(b'A')
    }

    /// The key of the row that says that the state needs its log ([`AppliedRecord::needs_log`]).
    pub(crate) fn needs_log_key(self) -> Vec<u8> {
        self.kind(b'E')
    }

    /// The key of the marker of a large deletion that is not finished.
    pub(crate) fn unfinished_key(self) -> Vec<u8> {
        self.kind(b'U')
    }

    /// The key of the saved index's header. The keys of its other rows begin with it.
    pub(crate) fn saved_index_key(self) -> Vec<u8> {
        self.kind(b'I')
    }

    /// The key of the mark that goes with a row whose value is lost.
    pub(crate) fn lost_key(self, id: RowId, late: bool) -> Vec<u8> {
        let row = self.key_of(RowLocation { id, source: 0, late });
        [&self.kind(b'X')[..], &row[TABLE_PREFIX_BYTES - 1..]].concat()
    }

    pub(crate) fn lost_span(self) -> KeySpan {
        KeySpan::prefix(&self.kind(b'X'))
    }

    /// The revision in the key of such a mark.
    pub(crate) fn parse_lost_key(key: &[u8]) -> Option<i64> {
        Some(i64::from_be_bytes(*key.get(TABLE_PREFIX_BYTES + 1..)?.first_chunk()?))
    }

    pub(crate) fn member_key(self, member: MemberId) -> Vec<u8> {
        let mut key = self.kind(b'M');
        key.put_u64(member.0);
        key
    }

    pub(crate) fn members_span(self) -> KeySpan {
        KeySpan::prefix(&self.kind(b'M'))
    }

    pub(crate) fn row_key(self, id: RowId) -> Vec<u8> {
        let mut key = self.kind(b'R');
        key.put_i64(id.main);
        key.put_u32(id.sub);
        key
    }

    /// The key of a row in this slot.
    pub(crate) fn key_of(self, place: RowLocation) -> Vec<u8> {
        if place.late {
            self.late_key(place.id)
        } else {
            self.row_key(place.id)
        }
    }

    pub(crate) fn late_key(self, id: RowId) -> Vec<u8> {
        let mut key = self.kind(b'L');
        key.put_i64(id.main);
        key.put_u32(id.sub);
        key
    }

    pub(crate) fn late_span(self) -> KeySpan {
        KeySpan::prefix(&self.kind(b'L'))
    }

    /// Rows up to and including revision `to`.
    pub(crate) fn rows_span(self, to: i64) -> KeySpan {
        let end = RowId {
            main: to.saturating_add(1),
            sub: 0,
        };
        KeySpan {
            start: self.kind(b'R').into(),
            end: Some(self.row_key(end).into()),
        }
    }

    pub(crate) fn all_rows_span(self) -> KeySpan {
        KeySpan::prefix(&self.kind(b'R'))
    }

    /// The late rows or the others, from a revision on.
    pub(crate) fn rows_from(self, main: i64, late: bool) -> KeySpan {
        let (id, source) = (RowId { main, sub: 0 }, 0);
        KeySpan {
            start: self.key_of(RowLocation { id, source, late }).into(),
            ..if late { self.late_span() } else { self.all_rows_span() }
        }
    }

    /// Decodes a row's key; `None` if it does not belong to this slot.
    pub(crate) fn parse_row_key(self, key: &[u8]) -> Option<RowId> {
        self.parse_id(b'R', key)
    }

    pub(crate) fn parse_late_key(self, key: &[u8]) -> Option<RowId> {
        self.parse_id(b'L', key)
    }

    fn parse_id(self, kind: u8, key: &[u8]) -> Option<RowId> {
        let rest = key.strip_prefix(&self.kind(kind)[..])?;
        let (main, sub) = rest.split_at_checked(8)?;
        let sub = u32::from_be_bytes(sub.try_into().ok()?);
        (sub <= SUB_MAX).then_some(RowId {
            main: i64::from_be_bytes(main.try_into().ok()?),
            sub,
        })
    }

    /// Rows of transactions: the prepared ones, or the decisions.
    pub(crate) fn txns_span(self, table: Table) -> KeySpan {
        KeySpan::prefix(&self.kind(txn_kind(table)))
    }

    pub(crate) fn txn_key(self, table: Table, txn: TxnId) -> Vec<u8> {
        let mut key = self.kind(txn_kind(table));
        for part in [txn.member.0, txn.nonce, txn.number] {
            key.put_u64(part);
        }
        key
    }

    pub(crate) fn parse_txn_key(self, table: Table, key: &[u8]) -> Option<TxnId> {
        let rest = key.strip_prefix(&self.kind(txn_kind(table))[..])?;
        let mut parts = rest.chunks(8).map(|part| part.try_into().map(u64::from_be_bytes));
        let mut part = || parts.next()?.ok();
        let txn = TxnId {
            member: MemberId(part()?),
            nonce: part()?,
            number: part()?,
        };
        (rest.len() == 24).then_some(txn)
    }

    pub(crate) fn leases_span(self, table: LeaseTable) -> KeySpan {
        KeySpan::prefix(&self.kind(table.kind()))
    }

    pub(crate) fn lease_key(self, table: LeaseTable, lease: LeaseId) -> Vec<u8> {
        let mut key = self.kind(table.kind());
        // Without the sign, byte order is number order.
        key.put_i64(lease.0 ^ i64::MIN);
        key
    }

    pub(crate) fn parse_lease_key(self, table: LeaseTable, key: &[u8]) -> Option<LeaseId> {
        let rest = key.strip_prefix(&self.kind(table.kind())[..])?;
        Some(LeaseId(i64::from_be_bytes(rest.try_into().ok()?) ^ i64::MIN))
    }

    pub(crate) fn parse_member_key(self, key: &[u8]) -> Option<MemberId> {
        let rest = key.strip_prefix(&self.kind(b'M')[..])?;
        Some(MemberId(u64::from_be_bytes(rest.try_into().ok()?)))
    }
}

/// Bytes in front of a late row.
pub(crate) const LATE_HEADER_BYTES: usize = 8;

/// One change of one key, as stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Row {
    pub(crate) key: Bytes,
    /// `None` for a removal.
    pub(crate) live: Option<Live>,
}

/// What a put stores beside the key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Live {
    pub(crate) create: i64,
    pub(crate) version: i64,
    pub(crate) lease: i64,
    pub(crate) value: Bytes,
    /// The value is lost, and empty here. With `version` 0, the other fields are lost too.
    pub(crate) is_lost: bool,
}

impl Row {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let value_len = self.live.as_ref().map_or(0, |live| 24 + live.value.len());
        let mut out = Vec::with_capacity(6 + self.key.len() + value_len);
        out.push(if self.is_lost() { LOST_ROW_VERSION } else { ROW_VERSION });
        out.push(u8::from(self.live.is_some()));
        put_bytes(&self.key, &mut out);
        if let Some(live) = &self.live {
            out.put_i64_le(live.create);
            out.put_i64_le(live.version);
            out.put_i64_le(live.lease);
            out.put_slice(&live.value);
        }
        out
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader(bytes);
        let is_lost = match reader.u8("row version")? {
            ROW_VERSION => false,
            LOST_ROW_VERSION => true,
            tag => {
                return Err(CodecError::Tag {
                    what: "row version",
                    tag,
                });
            }
        };
        let live = reader.u8("row kind")?;
        let key = reader.bytes("row key")?;
        let live = match live {
            0 => {
                reader.finish("removal row")?;
                None
            }
            1 => Some(Live {
                create: reader.i64("create revision")?,
                version: reader.i64("version")?,
                lease: reader.i64("lease")?,
                value: reader.0,
                is_lost,
            }),
            tag => {
                return Err(CodecError::Tag { what: "row kind", tag });
            }
        };
        Ok(Self { key, live })
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.live.as_ref().is_some_and(|live| live.is_lost)
    }

    /// The client's error if it needs what is lost of this row: the value, or else only the other fields.
    pub(crate) fn loss(&self, main: i64, needs_value: bool) -> Option<OpError> {
        let live = self.live.as_ref()?;
        (live.is_lost && (needs_value || live.version == 0)).then(|| OpError::ValueLost {
            revision: Revision(main),
            key_checksum: key_checksum(&self.key),
        })
    }

    /// A late row's value: `index u64 | row`, with the index of the last entry in its batch.
    pub(crate) fn into_late(row: &[u8], at: Index) -> Vec<u8> {
        let mut out = Vec::with_capacity(LATE_HEADER_BYTES + row.len());
        out.put_u64_le(at.0);
        out.put_slice(row);
        out
    }

    pub(crate) fn split_late(value: Bytes) -> Result<(Index, Bytes), CodecError> {
        let mut reader = Reader(value);
        let at = Index(reader.u64("a late row's entry")?);
        Ok((at, reader.0))
    }

    /// The row as clients see it; `None` for a removal.
    pub(crate) fn into_key_value(self, main: i64) -> Option<KeyValue> {
        let live = self.live?;
        Some(KeyValue {
            key: self.key,
            create_revision: Revision(live.create),
            mod_revision: Revision(main),
            version: live.version,
            value: live.value,
            lease: live.lease,
        })
    }
}

/// Version of an applied record that also has the read specification.
const APPLIED_WITH_READS: u8 = 2;
/// ... and the group's state as a shard.
const APPLIED_WITH_SHARD: u8 = 3;

/// The applied record: it describes the state that a slot's rows make up. Written in the same batch as they are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct AppliedRecord {
    pub(crate) meta: SnapshotMeta,
    /// Current revision.
    pub(crate) current: i64,
    /// History before this is gone for clients; -1 if never compacted.
    pub(crate) compacted: i64,
    /// ... and before this it is also deleted on disk.
    pub(crate) swept: i64,
    /// No change at or after this revision is deleted, or about to be. At most `kept_from`: readers with a hold may
    /// read before that. It is not stored, because a crash or a snapshot may come in the middle of a sweep.
    pub(crate) history_from: i64,
    /// Its state as a shard.
    pub(crate) shard: Shard,
    /// Whether the last applied entry came from this member's log, and not with a snapshot or a split. It has a row of
    /// its own, because other members and earlier versions read the rest. No state of an earlier version has that row.
    pub(crate) needs_log: bool,
}

impl AppliedRecord {
    /// A keyspace that was never written. As in etcd, its revision is 1.
    pub(crate) fn fresh() -> Self {
        Self {
            meta: SnapshotMeta::default(),
            current: 1,
            compacted: -1,
            swept: -1,
            history_from: -1,
            shard: Shard::default(),
            needs_log: false,
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        // With the default read specification, or as the only shard of its keyspace, a group is written as earlier
        // versions wrote it.
        let with_shard = self.shard != Shard::default();
        let with_reads = with_shard || self.meta.reads != ReadsState::default();
        let mut out = vec![match (with_reads, with_shard) {
            (_, true) => APPLIED_WITH_SHARD,
            (true, false) => APPLIED_WITH_READS,
            (false, false) => ROW_VERSION,
        }];
        out.put_i64_le(self.current);
        out.put_i64_le(self.compacted);
        out.put_i64_le(self.swept);
        encode_snapshot_meta(&self.meta, &mut out);
        if with_reads {
            encode_reads(&self.meta.reads, &mut out);
        }
        if with_shard {
            self.shard.encode(&mut out);
        }
        out
    }

    pub(crate) fn decode(bytes: Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader(bytes);
        let (with_reads, with_shard) = match reader.u8("applied record")? {
            ROW_VERSION => (false, false),
            APPLIED_WITH_READS => (true, false),
            APPLIED_WITH_SHARD => (true, true),
            tag => {
                return Err(CodecError::Tag {
                    what: "applied record version",
                    tag,
                });
            }
        };
        let current = reader.i64("current revision")?;
        let compacted = reader.i64("compacted revision")?;
        let swept = reader.i64("swept revision")?;
        let mut meta = decode_snapshot_meta(&mut reader.0)?;
        if with_reads {
            meta.reads = decode_reads(&mut reader.0)?;
        }
        let shard = if with_shard {
            Shard::decode(&mut reader)?
        } else {
            Shard::default()
        };
        reader.finish("applied record")?;
        let mut record = Self {
            meta,
            current,
            compacted,
            swept,
            history_from: compacted,
            shard,
            needs_log: false,
        };
        record.history_from = record.kept_from();
        Ok(record)
    }
}
