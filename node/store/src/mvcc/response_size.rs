//! The memory that a response will take. The index knows it before any row is fetched.

use crate::mvcc::exec::Path;
use crate::mvcc::index::{IndexCursor, LOOKS_MAX};
use crate::mvcc::view::{COLLECTED_MIN, View, is_within, limit_of, needs_values, rows_wanted};
use crate::mvcc::{ChangeQuery, Mvcc, State};
use crate::ops::{Command, Delete, KeyRange, Op, Put, Range, Revision, Txn};
use crate::state::StateStore;
use bytes::Bytes;

/// Memory of a row that is listed: its location, and its key in the engine.
const LISTED_BYTES: u64 = 128;
/// Memory of a key in a response, beside the key and its value.
const RETURNED_BYTES: u64 = 192;
/// The same of an event.
pub(super) const EVENT_BYTES: usize = 384;
/// The allocator rounds a size up by about one part in so many.
const ROUNDING_SHARE: u64 = 8;

/// Most keys of a small range, deleted ones included, and its most memory: some dozen microseconds of reading.
const SMALL_RANGE_KEYS_MAX: usize = 32;
const SMALL_RANGE_BYTES_MAX: u64 = 64 << 10;

/// Memory of a row of so many bytes in a response.
pub(super) fn returned_bytes(row: u64) -> u64 {
    RETURNED_BYTES + row + row / ROUNDING_SHARE
}

fn each_op<'t>(ops: &'t [Op], visit: &mut dyn FnMut(&'t Op)) {
    for op in ops {
        if let Op::Txn(inner) = op {
            each_op(&inner.success, visit);
            each_op(&inner.failure, visit);
        } else {
            visit(op);
        }
    }
}

/// The most that the ranges of a branch return of its own puts, which no index has yet.
fn read_back_bytes(branch: &[Op]) -> u64 {
    if matches!(branch, [] | [Op::Put(_) | Op::Range(_) | Op::Delete(_)]) {
        return 0;
    }
    let (mut puts, mut ranges) = (Vec::new(), Vec::new());
    each_op(branch, &mut |op| match op {
        Op::Put(put) => puts.push((&put.key, put.value.as_ref().map_or(0, Bytes::len))),
        Op::Range(range) if rows_wanted(range) > 0 => ranges.push(&range.keys),
        Op::Range(_) | Op::Delete(_) | Op::Txn(_) | Op::Lease(_) => {}
    });
    if ranges.is_empty() {
        return 0;
    }
    puts.sort_unstable();
    let mut sums = vec![0];
    for (at, (key, value_bytes)) in puts.iter().enumerate() {
        sums.push(sums[at] + returned_bytes((key.len() + value_bytes) as u64));
    }
    let within = |keys: &KeyRange| {
        let first = puts.partition_point(|(key, _)| *key < keys.start());
        sums[first + puts[first..].partition_point(|(key, _)| keys.contains(key))] - sums[first]
    };
    ranges.into_iter().map(within).sum()
}

impl State {
    pub(super) fn is_small_range(&self, range: &Range) -> bool {
        self.index.has_at_most(&range.keys, SMALL_RANGE_KEYS_MAX) && self.range_bytes(range) <= SMALL_RANGE_BYTES_MAX
    }

    /// Memory that a range takes while it is read.
    pub(super) fn range_bytes(&self, range: &Range) -> u64 {
        let wanted = rows_wanted(range) as u64;
        if wanted == 0 {
            return 0;
        }
        let named = range.revision.map(|revision| revision.0).filter(|named| *named > 0);
        let has_values = needs_values(range);
        let (mut rows, mut stored, mut returned, mut largest) = (0, 0, 0, 0);
        let view = View {
            index: &self.index,
            delta: None,
        };
        view.each_while(&range.keys, named.unwrap_or(self.record.current), |key, change| {
            if is_within(change.place().id.main, range.mod_revision) {
                let bytes = returned_bytes(if has_values { change.bytes() } else { key.len() as u64 });
                returned += bytes;
                largest = bytes.max(largest);
            }
            rows += 1;
            stored += change.bytes();
            rows < wanted && range.bytes_max.is_none_or(|max| stored <= max)
        });
        let collected = limit_of(range).saturating_mul(2).saturating_add(COLLECTED_MIN) as u64;
        rows * LISTED_BYTES + collected.saturating_mul(largest).min(returned)
    }

    /// The same for a transaction that only reads.
    pub(super) fn txn_bytes(&self, txn: &Txn, path: &Path) -> u64 {
        let mut nested = path.nested.iter();
        let ops = path.branch(txn).iter().map(|op| match op {
            Op::Range(range) => self.range_bytes(range),
            Op::Txn(inner) => nested.next().map_or(0, |path| self.txn_bytes(inner, path)),
            Op::Put(_) | Op::Delete(_) | Op::Lease(_) => 0,
        });
        ops.sum()
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Memory of the single keys that a command's response may have, and of its own puts that it reads back. [`Mvcc::weigh`] finds
    /// that of its ranges.
    #[must_use]
    pub fn single_keys_bytes(&self, command: &Command) -> u64 {
        match command {
            Command::Put(Put { key, prev_kv: true, .. })
            | Command::Delete(Delete {
                keys: KeyRange::Single(key),
                prev_kv: true,
            }) => self.key_bytes(key, None),
            Command::Txn(txn) => {
                self.single_keys_bytes_of(txn) + read_back_bytes(&txn.success).max(read_back_bytes(&txn.failure))
            }
            Command::Put(_) | Command::Delete(_) | Command::Compact(_) | Command::Shard(_) => 0,
        }
    }

    fn single_keys_bytes_of(&self, txn: &Txn) -> u64 {
        let ops = txn.success.iter().chain(&txn.failure).map(|op| match op {
            Op::Put(Put { key, prev_kv: true, .. })
            | Op::Delete(Delete {
                keys: KeyRange::Single(key),
                prev_kv: true,
            }) => self.key_bytes(key, None),
            Op::Range(Range {
                keys: KeyRange::Single(key),
                revision,
                ..
            }) => self.key_bytes(key, *revision),
            Op::Txn(inner) => self.single_keys_bytes_of(inner),
            Op::Range(_) | Op::Put(_) | Op::Delete(_) | Op::Lease(_) => 0,
        });
        ops.sum()
    }

    /// Bytes of a key's present row; 0 if it has none.
    pub fn stored_bytes(&self, key: &[u8]) -> u64 {
        let change = self.read().index.get(key).and_then(|history| history.at(i64::MAX));
        change.map_or(0, |change| change.bytes())
    }

    /// How many changes of a key clients have not compacted.
    #[must_use]
    pub fn changes_since_compaction(&self, key: &[u8]) -> usize {
        let state = self.read();
        let history = state.index.get(key);
        history.map_or(0, |history| {
            history.changes.len() - history.prunable(state.record.compacted)
        })
    }

    fn key_bytes(&self, key: &[u8], at: Option<Revision>) -> u64 {
        let at = at.filter(|at| at.0 > 0).map_or(i64::MAX, |at| at.0);
        let change = self.read().index.get(key).and_then(|history| history.at(at));
        change.map_or(0, |change| returned_bytes(change.bytes()))
    }

    /// Memory of a query's events at one revision. It looks at all keys of the query, and lets writers in between.
    #[must_use]
    pub fn revision_bytes(&self, query: &ChangeQuery, Revision(revision): Revision) -> u64 {
        let keys = query.keys.clone().unwrap_or(KeyRange::From(Bytes::new()));
        let (mut bytes, mut next) = (0, Some(IndexCursor::default()));
        while let Some(cursor) = next {
            next = self.read().index.look_through(&keys, cursor, LOOKS_MAX, |_, history| {
                for change in history.between(revision - 1, revision) {
                    let before = history.at(revision - 1).filter(|_| query.prev_kv);
                    bytes += EVENT_BYTES as u64 + change.bytes() + before.map_or(0, |before| before.bytes());
                }
            });
        }
        bytes
    }
}
