//! Makes the replacement of a damaged value from copies of its rows. Pure.

use super::copies::{RowCopy, RowQuery};
use crate::mvcc::layout::{LATE_HEADER_BYTES, Live, Row, RowId, RowLocation, Slot, parse_revision_key};
use crate::mvcc::repair::NeededRow;
use crate::ops::Revision;
use crate::pack;
use crate::sled_store::DamagedValue;
use crate::state::Batch;
use althing_raft::ids::Index;
use bytes::Bytes;
use std::collections::BTreeMap;

/// The rows that take the place of a damaged value.
#[derive(Debug)]
pub struct ValueReplacement {
    pub(super) batch: Batch,
    lost: Vec<(Bytes, Revision)>,
}

impl ValueReplacement {
    /// The keys whose values it gives up, with their revisions.
    #[must_use]
    pub fn lost(&self) -> &[(Bytes, Revision)] {
        &self.lost
    }
}

impl DamagedValue {
    fn place(&self) -> (Slot, RowId, bool) {
        parse_revision_key(&self.span.start).expect("invariant: only revision rows are repaired from copies")
    }

    fn key_of(&self, id: RowId) -> Vec<u8> {
        let (slot, _, late) = self.place();
        slot.key_of(RowLocation { id, source: 0, late })
    }

    fn spans(&self, id: RowId) -> bool {
        let key = self.key_of(id);
        self.span.start <= key && self.span.end.as_ref().is_none_or(|end| *end > key)
    }

    /// What the damaged bytes say of the rows, and whether all bytes fit into that.
    pub(crate) fn rows(&self) -> (Vec<RowCopy>, bool) {
        self.rows_of(&self.bytes)
    }

    fn rows_of(&self, bytes: &Bytes) -> (Vec<RowCopy>, bool) {
        let (slot, first, late) = self.place();
        let copy = |id: RowId, stored: &[u8]| {
            let row = bytes.slice_ref(stored.get(if late { LATE_HEADER_BYTES } else { 0 }..)?);
            Some(RowCopy {
                id,
                row,
                is_intact: false,
            })
        };
        if !self.is_pack {
            let rows = Vec::from_iter(copy(first, bytes));
            let is_whole = !rows.is_empty();
            return (rows, is_whole);
        }
        let entry = |entry: Option<(&[u8], &[u8])>| {
            let (key, stored) = entry?;
            let (own, id, is_late) = parse_revision_key(key)?;
            copy(id, stored).filter(|_| own == slot && is_late == late && self.spans(id))
        };
        let entries: Vec<_> = pack::entries(bytes).map(entry).collect();
        let rows: Vec<_> = entries.iter().flatten().cloned().collect();
        let is_whole =
            !rows.is_empty() && rows.len() == entries.len() && rows.is_sorted_by(|one, next| one.id < next.id);
        (rows, is_whole)
    }

    fn is_restored_by(&self, bytes: &[u8]) -> bool {
        bytes.len() == self.len && crc32c::crc32c(bytes) == self.checksum
    }

    /// The pack of these copies, up to the length of this one. Late rows are packed only in a large deletion, and not made here.
    fn pack_of<'c>(&self, copies: impl Iterator<Item = &'c RowCopy>) -> Bytes {
        let mut by_id: BTreeMap<RowId, &RowCopy> = BTreeMap::new();
        for copy in copies.filter(|copy| self.spans(copy.id)) {
            let chosen = by_id.entry(copy.id).or_insert(copy);
            if copy.is_intact {
                *chosen = copy;
            }
        }
        let rows: Vec<_> = by_id
            .into_iter()
            .map(|(id, copy)| (self.key_of(id), &copy.row))
            .collect();
        let mut bytes = 1;
        let fitting = rows.iter().take_while(|(key, row)| {
            bytes += pack::entry_bytes(key, row);
            bytes <= self.len && pack::fits(key, row)
        });
        let rows = &rows[..fitting.count()];
        pack::encode(rows.iter().map(|(key, row)| (&key[..], &row[..]))).into()
    }

    /// The original bytes, if copies bring back the checksum: as they are, in the place of the first rows, or of one row.
    fn restore(&self, copies: &[RowCopy]) -> Option<Bytes> {
        let mut drafts = vec![self.bytes.clone()];
        if self.is_pack {
            drafts.extend([self.pack_of(copies.iter()), self.pack_of(copies.iter().rev())]);
        } else if self.bytes.len() != self.len {
            drafts = vec![vec![0; self.len].into()];
        }
        let key = |copy: &RowCopy| Row::decode(copy.row.clone()).map(|row| row.key).ok();
        for draft in drafts {
            if self.is_restored_by(&draft) {
                return Some(draft);
            }
            for own in self.rows_of(&draft).0 {
                let at = own.row.as_ptr().addr() - draft.as_ptr().addr();
                // The damage may lie before the end of this row, where it hides the later rows of the pack.
                let end = at + own.row.len();
                let spliced = [&draft[..end], self.bytes.get(end..).unwrap_or_default()].concat();
                if self.is_restored_by(&spliced) {
                    return Some(spliced.into());
                }
                // Few are tried, or one could have the checksum by chance.
                let may_be_original = |copy: &&RowCopy| {
                    let fits = copy.id.main == own.id.main && copy.row.len() == own.row.len() && copy.row != own.row;
                    fits && (copy.id == own.id || key(copy) == key(&own))
                };
                for copy in copies.iter().filter(may_be_original) {
                    let mut patched = draft.to_vec();
                    patched[at..at + copy.row.len()].copy_from_slice(&copy.row);
                    if self.is_restored_by(&patched) {
                        return Some(patched.into());
                    }
                }
            }
        }
        None
    }

    /// The rows by the damaged bytes, for a group whose index lacks them. A peer must agree on all but the values.
    fn parsed_rows(&self, copies: &[RowCopy], is_alone: bool) -> Option<Vec<NeededRow>> {
        let (rows, is_whole) = self.rows();
        let without_value = |row: &Bytes| {
            let Row { key, live } = Row::decode(row.clone()).ok()?;
            let lose = |live| Live {
                value: Bytes::new(),
                is_lost: true,
                ..live
            };
            Some(Row {
                key,
                live: live.map(lose),
            })
        };
        let needed = |own: RowCopy| {
            let known = without_value(&own.row)?;
            let agrees =
                |copy: &RowCopy| copy.id.main == own.id.main && without_value(&copy.row).as_ref() == Some(&known);
            let is_plausible = |live: &Live| (1..=own.id.main).contains(&live.create) && live.version > 0;
            let is_plausible = !known.key.is_empty() && known.live.as_ref().is_none_or(is_plausible);
            (is_alone && is_plausible || copies.iter().any(agrees)).then_some(NeededRow { id: own.id, known })
        };
        rows.into_iter().map(needed).collect::<Option<_>>().filter(|_| is_whole)
    }
}

pub(super) fn query(value: &DamagedValue, needed: Option<&[NeededRow]>) -> RowQuery {
    let (_, first, _) = value.place();
    let Some(needed) = needed else {
        let next = value.span.end.as_ref().and_then(|end| parse_revision_key(end));
        let last = if value.is_pack {
            next.map_or(i64::MAX, |(_, id, _)| id.main)
        } else {
            first.main
        };
        return RowQuery::new(first.main, last, value.len, true);
    };
    let puts = needed.iter().filter(|row| row.known.is_lost()).map(|row| row.id.main);
    let (from, to) = (puts.clone().min(), puts.max());
    RowQuery::new(from.unwrap_or(1), to.unwrap_or(0), value.len, false)
}

pub(super) fn replacement(
    value: &DamagedValue,
    needed: Option<&[NeededRow]>,
    copies: &[RowCopy],
    is_alone: bool,
) -> Option<ValueReplacement> {
    let (slot, _, late) = value.place();
    let mut replacement = ValueReplacement {
        batch: Batch::default(),
        lost: Vec::new(),
    };
    if let Some(original) = value.restore(copies) {
        if value.is_pack {
            for (key, row) in pack::entries(&original).flatten() {
                replacement.batch.put(original.slice_ref(key), original.slice_ref(row));
            }
        } else {
            replacement.batch.put(value.span.start.clone(), original);
        }
        return Some(replacement);
    }
    let needed = needed
        .map(<[NeededRow]>::to_vec)
        .or_else(|| value.parsed_rows(copies, is_alone))?;
    // A revision puts a key once at most.
    let intact = copies.iter().filter(|copy| copy.is_intact).filter_map(|copy| {
        let row = Row::decode(copy.row.clone()).ok().filter(|row| row.live.is_some())?;
        Some(((copy.id.main, row.key), &copy.row))
    });
    let intact: BTreeMap<(i64, Bytes), &Bytes> = intact.collect();
    for NeededRow { id, known } in needed {
        let copy = intact.get(&(id.main, known.key.clone())).filter(|_| known.is_lost());
        if copy.is_none() && known.is_lost() {
            replacement.batch.put(slot.lost_key(id, late), known.key.clone());
            replacement.lost.push((known.key.clone(), Revision(id.main)));
        }
        let row = copy.map_or_else(|| known.encode(), |copy| copy.to_vec());
        let stored = if late { Row::into_late(&row, Index::ZERO) } else { row };
        replacement.batch.put(value.key_of(id), stored);
    }
    Some(replacement)
}
