//! How much a command reads beside what it writes. The thread that applies commands does these reads, and all other
//! commands wait for them. So a member weighs a command before it proposes it.
//!
//! It also weighs the memory of deletions. A replica that runs out of it while it applies one would do so at each start.

use crate::mvcc::Mvcc;
use crate::mvcc::index::{Index, IndexCursor};
use crate::mvcc::view::rows_wanted;
use crate::ops::{Command, Delete, KeyRange, Op, Revision, ShardCommand, Txn};
use crate::state::StateStore;

/// Most keys that one command may read: some ten milliseconds, during which no other command is applied.
const ROWS_MAX: u64 = 10_000;
/// Most bytes of them, for the same reason, and because the member has all of them in memory.
const BYTES_MAX: u64 = 64 << 20;
/// Most keys that it may look at, also deleted ones, of which a keyspace may have many until it is compacted: a tenth of
/// a second.
const LOOKS_MAX: usize = 1_000_000;
/// Keys that are looked at before other tasks go on: less than a hundred microseconds.
const SLICE: usize = 1_000;
/// Single keys that any command may read without being weighed. Those of Kubernetes read one.
const SINGLE_MAX: usize = 8;
/// Memory that a deleted key takes until the engine has its row, beside some copies of the key. 573 bytes were measured with keys
/// of 32 bytes, and 1,177 with keys of 232.
const DELETED_KEY_BYTES: u64 = 512;
const DELETED_KEY_COPIES: u64 = 3;
/// Copies of a previous value that the client has asked for: as it is read, and in the encoded answer.
const PREVIOUS_COPIES: u64 = 2;

/// Keys that a command reads.
#[derive(Debug)]
struct Read {
    keys: KeyRange,
    /// As of this revision.
    at: i64,
    /// So many of them; the others are only counted.
    rows: usize,
}

/// What a command reads, as far as it is known yet.
#[derive(Debug)]
pub struct Weighing {
    /// What has yet to be looked at. The last one has come to `cursor`.
    reads: Vec<Read>,
    cursor: IndexCursor,
    rows: u64,
    bytes: u64,
    looks: usize,
    /// Deletions of more than one key.
    deletions: Vec<Delete>,
}

/// What [`Mvcc::weigh`] has found.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Weighed {
    /// The command may be proposed.
    Light,
    /// It reads too much, or deletes too much.
    Heavy,
    /// There is more to look at: weigh again, after other tasks.
    Unknown,
}

/// Visits all keys that a transaction reads in any branch: the keys, the revision, and how many rows it wants of them.
/// Collects its deletions of ranges.
fn each_read(
    txn: &Txn,
    deletes: &mut bool,
    deletions: &mut Vec<Delete>,
    visit: &mut impl FnMut(&KeyRange, i64, usize),
) {
    for compare in &txn.compares {
        visit(&compare.keys, i64::MAX, usize::MAX);
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Range(range) => {
                let named = range.revision.filter(|Revision(asked)| *asked > 0);
                visit(
                    &range.keys,
                    named.map_or(i64::MAX, |Revision(asked)| asked),
                    rows_wanted(range),
                );
            }
            // One deletion may take as long as it likes, as it may outside of a transaction. Others may look at the same
            // keys again.
            Op::Delete(delete) => {
                deletions.extend(of_range(delete).cloned());
                if std::mem::replace(deletes, true) {
                    visit(&delete.keys, i64::MAX, 0);
                }
            }
            Op::Put(_) | Op::Lease(_) => {}
            Op::Txn(inner) => each_read(inner, deletes, deletions, visit),
        }
    }
}

/// The deletion, unless it is of a single key.
fn of_range(delete: &Delete) -> Option<&Delete> {
    (!matches!(delete.keys, KeyRange::Single(_))).then_some(delete)
}

/// About the memory that a deletion takes. Its keys and values are taken to be as long as the others.
fn deletion_bytes(index: &Index, delete: &Delete) -> u64 {
    let sums = &index.sums;
    let previous = if delete.prev_kv {
        sums.bytes / sums.rows.max(1)
    } else {
        0
    };
    let each = DELETED_KEY_BYTES + DELETED_KEY_COPIES * sums.mean_key_bytes() + PREVIOUS_COPIES * previous;
    index.count(&delete.keys, i64::MAX) as u64 * each
}

impl Weighing {
    /// For a command; `None` if it certainly reads and deletes little.
    #[must_use]
    pub fn of(command: &Command) -> Option<Self> {
        match command {
            Command::Txn(txn) | Command::Shard(ShardCommand::Prepare { part: txn, .. }) => Self::of_txn(txn),
            Command::Delete(delete) => of_range(delete).map(|delete| Self::new(Vec::new(), vec![delete.clone()])),
            Command::Put(_) | Command::Compact(_) | Command::Shard(_) => None,
        }
    }

    /// As `of`, for a transaction.
    #[must_use]
    pub fn of_txn(txn: &Txn) -> Option<Self> {
        let (mut single, mut ranges, mut deletions) = (0, 0, Vec::new());
        each_read(txn, &mut false, &mut deletions, &mut |keys, _, _| match keys {
            KeyRange::Single(_) => single += 1,
            KeyRange::Between(..) | KeyRange::From(_) | KeyRange::Part { .. } => ranges += 1,
        });
        if ranges == 0 && single <= SINGLE_MAX && deletions.is_empty() {
            return None;
        }
        let mut reads = Vec::with_capacity(single + ranges);
        each_read(txn, &mut false, &mut Vec::new(), &mut |keys, at, rows| {
            let keys = keys.clone();
            reads.push(Read { keys, at, rows });
        });
        Some(Self::new(reads, deletions))
    }

    fn new(reads: Vec<Read>, deletions: Vec<Delete>) -> Self {
        Self {
            reads,
            cursor: IndexCursor::default(),
            rows: 0,
            bytes: 0,
            looks: 0,
            deletions,
        }
    }

    fn is_heavy(&self) -> bool {
        self.rows > ROWS_MAX || self.bytes > BYTES_MAX || self.looks > LOOKS_MAX
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Looks at some more of what a command reads. Its deletions may take `deletion_bytes_max` of memory.
    #[must_use]
    pub fn weigh(&self, weighing: &mut Weighing, deletion_bytes_max: u64) -> Weighed {
        let state = self.read();
        let mut left = SLICE;
        while let Some(read) = weighing.reads.last_mut() {
            if left == 0 {
                return Weighed::Unknown;
            }
            let cursor = std::mem::take(&mut weighing.cursor);
            let (mut looked, mut rows, mut bytes) = (1, 0, 0);
            let next = state.index.look_through(&read.keys, cursor, left, |history| {
                looked += 1;
                let change = history.at(read.at).filter(|change| !change.removal());
                if let Some(change) = change.filter(|_| read.rows > 0) {
                    read.rows -= 1;
                    rows += 1;
                    bytes += change.bytes();
                }
            });
            // Empty slots count, too.
            let looked = if next.is_some() { left } else { left.min(looked) };
            left -= looked;
            match next {
                Some(cursor) => weighing.cursor = cursor,
                None => {
                    weighing.reads.pop();
                }
            }
            weighing.looks += looked;
            weighing.rows += rows;
            weighing.bytes += bytes;
            if weighing.is_heavy() {
                return Weighed::Heavy;
            }
        }
        let deletions = weighing.deletions.iter();
        let bytes: u64 = deletions.map(|delete| deletion_bytes(&state.index, delete)).sum();
        if bytes > deletion_bytes_max {
            Weighed::Heavy
        } else {
            Weighed::Light
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mem::MemStore;
    use crate::mvcc::ApplyItem;
    use crate::ops::{Compare, CompareOp, CompareTarget, Put, Range};
    use althing_raft::ids::GroupId;
    use bytes::Bytes;

    fn all() -> KeyRange {
        KeyRange::From(Bytes::new())
    }

    /// A keyspace with so many keys of so many bytes.
    fn store(keys: u32, bytes: usize) -> Mvcc<MemStore> {
        let mvcc = Mvcc::open(MemStore::default(), GroupId::FIRST_SHARD).unwrap();
        let value = Bytes::from(vec![7; bytes]);
        let put = |key: u32| {
            ApplyItem::unstamped(Command::Put(Put {
                key: Bytes::copy_from_slice(&key.to_be_bytes()),
                value: Some(value.clone()),
                lease: Some(0),
                prev_kv: false,
            }))
        };
        apply(&mvcc, &(0..keys).map(put).collect::<Vec<_>>());
        mvcc
    }

    fn apply(mvcc: &Mvcc<MemStore>, items: &[ApplyItem]) {
        let mut applied = mvcc.applied();
        applied.position.index.0 += items.len() as u64;
        mvcc.apply(items, applied).unwrap();
    }

    /// The weight, and in how many slices it was found.
    fn weigh(mvcc: &Mvcc<MemStore>, success: Vec<Op>) -> (Weighed, usize) {
        let txn = Txn {
            success,
            ..Txn::default()
        };
        let Some(mut weighing) = Weighing::of(&Command::Txn(txn)) else {
            return (Weighed::Light, 0);
        };
        for slices in 1.. {
            let weight = mvcc.weigh(&mut weighing, u64::MAX);
            if weight != Weighed::Unknown {
                return (weight, slices);
            }
        }
        unreachable!("it ends")
    }

    #[test]
    fn a_command_that_reads_a_keyspace_many_times_over_is_heavy() {
        let mvcc = store(3_000, 10);
        let range = || Op::Range(Range::of(all()));
        assert_eq!(weigh(&mvcc, vec![range()]), (Weighed::Light, 4));
        assert_eq!(weigh(&mvcc, vec![range(), range(), range()]).0, Weighed::Light);
        assert_eq!(weigh(&mvcc, (0..4).map(|_| range()).collect()).0, Weighed::Heavy);
        // What is only counted, and what a limit leaves out, is not read.
        let limited = Range {
            limit: Some(10),
            ..Range::of(all())
        };
        let counted = Range {
            count_only: true,
            ..Range::of(all())
        };
        for range in [limited, counted] {
            assert_eq!(weigh(&mvcc, vec![Op::Range(range); 100]).0, Weighed::Light);
        }
        let compares = Txn {
            compares: vec![
                Compare {
                    keys: all(),
                    op: CompareOp::Greater,
                    target: CompareTarget::Version(0),
                };
                4
            ],
            ..Txn::default()
        };
        assert_eq!(weigh(&mvcc, vec![Op::Txn(compares)]).0, Weighed::Heavy);
    }

    #[test]
    fn a_deletion_is_heavy_if_its_keys_and_the_values_that_it_returns_need_more_memory_than_there_is() {
        let mvcc = store(600, 1_000);
        let first = |keys: u32| KeyRange::Between(Bytes::new(), Bytes::copy_from_slice(&keys.to_be_bytes()));
        for (keys, prev_kv, expected) in [
            (all(), false, Weighed::Heavy),
            (first(300), false, Weighed::Light),
            (first(300), true, Weighed::Heavy),
            (first(50), true, Weighed::Light),
        ] {
            let delete = Delete { keys, prev_kv };
            let in_txn = Txn {
                failure: vec![Op::Delete(delete.clone())],
                ..Txn::default()
            };
            for command in [Command::Delete(delete), Command::Txn(in_txn)] {
                let mut weighing = Weighing::of(&command).unwrap();
                assert_eq!(mvcc.weigh(&mut weighing, 256 << 10), expected, "{command:?}");
            }
        }
    }

    #[test]
    fn few_large_values_are_heavy_too_also_those_of_deleted_keys() {
        let mvcc = store(10, 1 << 20);
        let key = KeyRange::Single(Bytes::copy_from_slice(&3_u32.to_be_bytes()));
        let single = |count: usize| vec![Op::Range(Range::of(key.clone())); count];
        assert_eq!(weigh(&mvcc, single(SINGLE_MAX)), (Weighed::Light, 0), "not looked at");
        assert_eq!(weigh(&mvcc, single(60)).0, Weighed::Light);
        assert_eq!(weigh(&mvcc, single(70)).0, Weighed::Heavy);

        let before = mvcc.current_revision();
        let delete = Delete {
            keys: all(),
            prev_kv: false,
        };
        apply(&mvcc, &[ApplyItem::unstamped(Command::Delete(delete.clone()))]);
        assert_eq!(weigh(&mvcc, vec![Op::Range(Range::of(all())); 100]).0, Weighed::Light);
        let earlier = Range {
            revision: Some(before),
            ..Range::of(all())
        };
        assert_eq!(weigh(&mvcc, vec![Op::Range(earlier); 7]).0, Weighed::Heavy);
        // A deletion of everything is allowed, and a second one finds nothing.
        assert_eq!(weigh(&mvcc, vec![Op::Delete(delete); 2]).0, Weighed::Light);
    }
}
