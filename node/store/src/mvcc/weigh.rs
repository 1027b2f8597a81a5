//! How much a command reads beside what it writes. The thread that applies commands does these reads, and all other
//! commands wait for them. So a member weighs a command before it proposes it.
//!
//! It also weighs the memory of deletions. A member of an earlier release applies each in one piece, and if it runs out of
//! memory then, it does so at each start.

use crate::mvcc::Mvcc;
use crate::mvcc::index::IndexCursor;
use crate::mvcc::response_size::returned_bytes;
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

/// Memory that a deleted key takes until the engine has its row.
pub(super) fn deleted_key_bytes(key: &[u8]) -> u64 {
    DELETED_KEY_BYTES + DELETED_KEY_COPIES * key.len() as u64
}

/// Keys that a command reads.
#[derive(Debug)]
struct Read {
    keys: KeyRange,
    /// As of this revision.
    at: i64,
    purpose: Purpose,
}

/// What a command does with the keys that it reads.
#[derive(Clone, Copy, Debug)]
enum Purpose {
    /// It fetches so many of them; the others are only counted.
    Fetch(usize),
    /// One deletion may take as long as it likes. Later ones of the same transaction may look at the same keys again.
    Delete { prev_kv: bool, is_first: bool },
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
    /// Memory that its deletions take.
    deletion_bytes: u64,
    response_bytes: u64,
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

/// Visits all keys that a transaction reads in any branch: the keys, the revision, and what it does with them.
fn each_read(txn: &Txn, has_deleted: &mut bool, visit: &mut impl FnMut(&KeyRange, i64, Purpose)) {
    for compare in &txn.compares {
        visit(&compare.keys, i64::MAX, Purpose::Fetch(usize::MAX));
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Range(range) => {
                let named = range.revision.filter(|Revision(asked)| *asked > 0);
                visit(
                    &range.keys,
                    named.map_or(i64::MAX, |Revision(asked)| asked),
                    Purpose::Fetch(rows_wanted(range)),
                );
            }
            Op::Delete(delete) => {
                if let Some(purpose) = purpose_of(delete, !std::mem::replace(has_deleted, true)) {
                    visit(&delete.keys, i64::MAX, purpose);
                }
            }
            Op::Put(_) | Op::Lease(_) => {}
            Op::Txn(inner) => each_read(inner, has_deleted, visit),
        }
    }
}

/// `None` for a command's first deletion if it is of a single key: that needs no weighing.
fn purpose_of(Delete { keys, prev_kv }: &Delete, is_first: bool) -> Option<Purpose> {
    let (prev_kv, is_single) = (*prev_kv, matches!(keys, KeyRange::Single(_)));
    (!(is_first && is_single)).then_some(Purpose::Delete { prev_kv, is_first })
}

impl Weighing {
    /// For a command; `None` if it certainly reads and deletes little.
    #[must_use]
    pub fn of(command: &Command) -> Option<Self> {
        match command {
            Command::Txn(txn) | Command::Shard(ShardCommand::Prepare { part: txn, .. }) => Self::of_txn(txn),
            Command::Delete(delete) => purpose_of(delete, true).map(|purpose| {
                let (keys, at) = (delete.keys.clone(), i64::MAX);
                Self::new(vec![Read { keys, at, purpose }])
            }),
            Command::Put(_) | Command::Compact(_) | Command::Shard(_) => None,
        }
    }

    /// As `of`, for a transaction.
    #[must_use]
    pub fn of_txn(txn: &Txn) -> Option<Self> {
        let (mut single, mut ranges) = (0, 0);
        each_read(txn, &mut false, &mut |keys, _, _| match keys {
            KeyRange::Single(_) => single += 1,
            KeyRange::Between(..) | KeyRange::From(_) | KeyRange::Part { .. } => ranges += 1,
        });
        if ranges == 0 && single <= SINGLE_MAX {
            return None;
        }
        let mut reads = Vec::with_capacity(single + ranges);
        each_read(txn, &mut false, &mut |keys, at, purpose| {
            let keys = keys.clone();
            reads.push(Read { keys, at, purpose });
        });
        Some(Self::new(reads))
    }

    fn new(reads: Vec<Read>) -> Self {
        Self {
            reads,
            cursor: IndexCursor::default(),
            rows: 0,
            bytes: 0,
            looks: 0,
            deletion_bytes: 0,
            response_bytes: 0,
        }
    }

    /// Memory of the keys that the response may have, as far as they were looked at.
    #[must_use]
    pub fn response_bytes(&self) -> u64 {
        self.response_bytes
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
            let mut looked = 1;
            let next = state.index.look_through(&read.keys, cursor, left, |key, history| {
                looked += 1;
                let Some(change) = history.at(read.at).filter(|change| !change.removal()) else {
                    return;
                };
                match &mut read.purpose {
                    Purpose::Fetch(0) => {}
                    Purpose::Fetch(rows) => {
                        *rows -= 1;
                        weighing.rows += 1;
                        weighing.bytes += change.bytes();
                        weighing.response_bytes += returned_bytes(change.bytes());
                    }
                    Purpose::Delete { prev_kv, .. } => {
                        let previous = if *prev_kv { PREVIOUS_COPIES * change.bytes() } else { 0 };
                        weighing.deletion_bytes += deleted_key_bytes(key) + previous;
                        if *prev_kv {
                            weighing.response_bytes += returned_bytes(change.bytes());
                        }
                    }
                }
            });
            // Empty slots count, too.
            let looked = if next.is_some() { left } else { left.min(looked) };
            left -= looked;
            if !matches!(read.purpose, Purpose::Delete { is_first: true, .. }) {
                weighing.looks += looked;
            }
            match next {
                Some(cursor) => weighing.cursor = cursor,
                None => {
                    weighing.reads.pop();
                }
            }
            if weighing.is_heavy() || weighing.deletion_bytes > deletion_bytes_max {
                return Weighed::Heavy;
            }
        }
        Weighed::Light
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
        // One key is far larger than the mean.
        let mvcc = store(600, 1_000);
        let large = Put {
            key: Bytes::from_static(b"large"),
            value: Some(vec![7; 200 << 10].into()),
            lease: Some(0),
            prev_kv: false,
        };
        apply(&mvcc, &[ApplyItem::unstamped(Command::Put(large))]);
        let last = || KeyRange::From(Bytes::from_static(b"l"));
        let first = |keys: u32| KeyRange::Between(Bytes::new(), Bytes::copy_from_slice(&keys.to_be_bytes()));
        for (keys, prev_kv, expected) in [
            (all(), false, Weighed::Heavy),
            (first(300), false, Weighed::Light),
            (first(300), true, Weighed::Heavy),
            (first(50), true, Weighed::Light),
            (last(), false, Weighed::Light),
            (last(), true, Weighed::Heavy),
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
