//! The changes that a watch reads.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is the failure of the test")]

// With its path, so that this file works as a program and as a module.
mod model;

use althing_raft::ids::GroupId;
use althing_store::ops::{
    Command, Delete, KeyRange, Op, OpError, OpResult, Partitioning, Put, Revision, RevisionSource, ShardCommand,
    ShardRange, ShardResult, Txn,
};
use althing_store::{
    ApplyItem, Batch, ChangeQuery, Changes, ChangesEnd, HistoryHold, KeySpan, MemStore, Mvcc, Order, Page, PageLimit,
    StateStore, StoreError, Sweep,
};
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const FIRST: GroupId = GroupId::FIRST_SHARD;

/// A key with its new value; `None` deletes it.
type Change = (Bytes, Option<Bytes>);

fn op((key, value): &Change) -> Op {
    match value {
        Some(value) => Op::Put(Put {
            key: key.clone(),
            value: Some(value.clone()),
            lease: Some(0),
            prev_kv: false,
        }),
        None => Op::Delete(Delete {
            keys: KeyRange::Single(key.clone()),
            prev_kv: false,
        }),
    }
}

fn txn(changes: &[Change]) -> Txn {
    Txn {
        success: changes.iter().map(op).collect(),
        ..Txn::default()
    }
}

fn put(key: &str, value: &str) -> Command {
    let change = (
        Bytes::copy_from_slice(key.as_bytes()),
        Some(Bytes::copy_from_slice(value.as_bytes())),
    );
    Command::Txn(txn(&[change]))
}

/// Applies a command. The engine gets it later.
fn apply<S: StateStore>(
    mvcc: &Mvcc<S>,
    command: Command,
    stamp: Option<i64>,
    neighbour: Option<&Mvcc<S>>,
) -> Result<OpResult, OpError> {
    let mut next = mvcc.applied();
    next.position.index = next.position.index.next();
    let stamp = stamp.map(Revision);
    let mut results = mvcc
        .apply_beside(&[ApplyItem::Command { command, stamp }], next, neighbour)
        .unwrap();
    results.remove(0).unwrap().result
}

fn shard<S: StateStore>(mvcc: &Mvcc<S>, command: ShardCommand) -> ShardResult {
    match apply(mvcc, Command::Shard(command), None, None) {
        Ok(OpResult::Shard(result)) => result,
        other => panic!("{other:?}"),
    }
}

fn make_sequenced<S: StateStore>(mvcc: &Mvcc<S>) {
    let shard_range = ShardRange {
        epoch: 1,
        ..ShardRange::default()
    };
    let source = RevisionSource::Sequenced;
    shard(mvcc, ShardCommand::Assign { shard_range, source });
}

/// Deletes old history; `false` if a hold keeps some of it.
fn sweep<S: StateStore>(mvcc: &Mvcc<S>) -> bool {
    loop {
        match mvcc.compact_step().unwrap() {
            Sweep::More => {}
            Sweep::Paused => return false,
            Sweep::Done => return true,
        }
    }
}

/// Everything after a position, as far as limits of thousands allow.
fn query(after: i64) -> ChangeQuery {
    ChangeQuery {
        keys: None,
        after: Revision(after),
        resolved: Revision(0),
        prev_kv: false,
        retained: false,
        events_max: 1000,
        bytes_max: 1 << 20,
    }
}

fn revisions(changes: &Changes) -> Vec<i64> {
    changes.events.iter().map(|event| event.kv.mod_revision.0).collect()
}

/// An engine that counts its reads, and the rows that they find.
#[derive(Clone, Default)]
struct Counting {
    rows: MemStore,
    reads: Arc<AtomicU64>,
}

impl Counting {
    fn reads(&self, call: impl FnOnce()) -> u64 {
        self.reads.store(0, Ordering::Relaxed);
        call();
        self.reads.load(Ordering::Relaxed)
    }
}

impl StateStore for Counting {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.rows.get(key)
    }

    fn scan(&self, span: &KeySpan, order: Order, limit: PageLimit) -> Result<Page, StoreError> {
        let page = self.rows.scan(span, order, limit)?;
        self.reads.fetch_add(1 + page.len() as u64, Ordering::Relaxed);
        Ok(page)
    }

    fn apply(&self, batch: Batch) -> Result<(), StoreError> {
        self.rows.apply(batch)
    }

    fn checkpoint(&self) -> Result<(), StoreError> {
        Ok(())
    }

    fn size_on_disk(&self) -> Result<u64, StoreError> {
        self.rows.size_on_disk()
    }
}

#[test]
fn the_newest_changes_and_those_of_one_key_cost_no_more_after_a_hundred_thousand_others() {
    const KEYS: i64 = 5_000;
    const ROWS: i64 = 100_000;
    let store = Counting::default();
    let mvcc = Mvcc::open(store.clone(), FIRST).unwrap();
    let name = |number: i64| format!("{number:05}");
    for batch in 0..ROWS / 1000 {
        let items = (0..1000).map(|at| ApplyItem::unstamped(put(&name((batch * 1000 + at) % KEYS), "v")));
        let items: Vec<_> = items.collect();
        let mut next = mvcc.applied();
        next.position.index.0 += 1000;
        mvcc.apply_behind(&items, next).unwrap();
    }
    mvcc.write_out().unwrap();
    let newest = ROWS + 1;
    assert_eq!(mvcc.current_revision(), Revision(newest));

    let read = |query: ChangeQuery, expected: &[i64]| {
        store.reads(|| {
            let changes = mvcc.changes(&query).unwrap().unwrap();
            assert_eq!(
                (&revisions(&changes)[..], changes.upto),
                (expected, mvcc.current_revision())
            );
        })
    };
    let last_three = [newest - 2, newest - 1, newest];
    assert!(read(query(newest - 3), &last_three) <= 10);
    let one = ChangeQuery {
        keys: Some(KeyRange::Single(name(7).into())),
        ..query(0)
    };
    let of_one: Vec<_> = (0..ROWS / KEYS).map(|round| round * KEYS + 9).collect();
    assert!(read(one, &of_one) <= 2 * of_one.len() as u64);

    // What the engine does not have yet is in memory.
    apply(&mvcc, put("new", "1"), None, None).unwrap();
    apply(&mvcc, put("new", "2"), None, None).unwrap();
    assert_eq!(read(query(newest), &[newest + 1, newest + 2]), 0);
    assert_eq!(read(query(newest + 2), &[]), 0);
    assert!(read(query(newest - 1), &[newest, newest + 1, newest + 2]) <= 10);
}

#[test]
fn many_keys_that_change_rarely_cost_no_scan_of_all_others() {
    const RARE: i64 = 3_000;
    const OTHERS: i64 = 40_000;
    let hash = Partitioning::Hash {
        slots: 16,
        prefix_segments: None,
    };
    for partitioning in [Partitioning::Range, hash] {
        let store = Counting::default();
        let mvcc = Mvcc::open(store.clone(), FIRST).unwrap();
        let shard_range = ShardRange {
            partitioning,
            epoch: 1,
            ..ShardRange::default()
        };
        let source = RevisionSource::Dense;
        shard(&mvcc, ShardCommand::Assign { shard_range, source });
        let first = mvcc.current_revision().0 + RARE;
        let mut expected = Vec::new();
        for batch in 0..(RARE + OTHERS) / 1000 {
            let items = (batch * 1000..(batch + 1) * 1000).map(|number| {
                let other = number - RARE;
                let changes_again = other > 0 && other % 15_000 == 0;
                if changes_again {
                    expected.push(first + other + 1);
                }
                let name = match number {
                    _ if changes_again => "rare/7".to_owned(),
                    0..RARE => format!("rare/{number}"),
                    _ => format!("{:04}", number % 5_000),
                };
                ApplyItem::unstamped(put(&name, "v"))
            });
            let items: Vec<_> = items.collect();
            let mut next = mvcc.applied();
            next.position.index.0 += 1000;
            mvcc.apply_behind(&items, next).unwrap();
        }
        mvcc.write_out().unwrap();
        let rare = ChangeQuery {
            keys: Some(KeyRange::Between("rare/".into(), "rare0".into())),
            ..query(first)
        };
        let reads = store.reads(|| {
            let changes = mvcc.changes(&rare).unwrap().unwrap();
            assert_eq!((revisions(&changes), changes.upto), (expected, mvcc.current_revision()));
        });
        assert!(reads <= 2_000, "{reads} reads");
    }
}

#[test]
fn history_begins_at_the_compacted_revision_unless_a_reader_held_it_before() {
    let mvcc = Mvcc::open(MemStore::default(), FIRST).unwrap();
    for value in ["1", "2", "3", "4", "5"] {
        apply(&mvcc, put("k", value), None, None).unwrap();
    }
    let read = |after| mvcc.changes(&query(after)).unwrap().map(|changes| revisions(&changes));
    let compact = |revision| apply(&mvcc, Command::Compact(Revision(revision)), None, None).unwrap();
    let hold = mvcc.hold_history(Revision(3));
    compact(5);
    for _ in 0..2 {
        assert_eq!(read(2), Err(ChangesEnd::Compacted(Revision(5))));
        assert_eq!(read(3), Ok(vec![4, 5, 6]));
        assert!(!sweep(&mvcc) && !mvcc.is_sweeping());
    }
    let with_previous = ChangeQuery {
        prev_kv: true,
        ..query(3)
    };
    let changes = mvcc.changes(&with_previous).unwrap().unwrap();
    assert_eq!(changes.events[0].prev_kv.as_ref().unwrap().value, "2");

    hold.advance(Revision(4));
    hold.advance(Revision(2));
    assert_eq!(hold.position(), Revision(4));
    assert_eq!(read(3), Err(ChangesEnd::Compacted(Revision(5))));
    drop(hold);
    assert!(sweep(&mvcc));
    assert_eq!(read(4), Ok(vec![5, 6]));
    assert_eq!(read(3), Err(ChangesEnd::Compacted(Revision(5))));
    let late = mvcc.hold_history(Revision(3));
    assert_eq!(read(3), Err(ChangesEnd::Compacted(Revision(5))), "it is deleted");
    drop(late);
}

#[test]
fn a_sealed_shard_does_not_speak_for_revisions_after_its_own() {
    let mvcc = Mvcc::open(MemStore::default(), FIRST).unwrap();
    make_sequenced(&mvcc);
    apply(&mvcc, put("k", "1"), Some(10), None).unwrap();
    let resolved = ChangeQuery {
        resolved: Revision(50),
        ..query(10)
    };
    let upto = || mvcc.changes(&resolved).unwrap().unwrap().upto;
    assert_eq!(upto(), Revision(50));
    shard(&mvcc, ShardCommand::Seal { operation: 1 });
    assert_eq!(upto(), Revision(10));
    mvcc.retire().unwrap();
    assert_eq!(mvcc.changes(&resolved).unwrap(), Err(ChangesEnd::WrongShard));
}

/// Ends the other threads when one ends, even by a panic.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

/// Reads all changes until the writer has ended. Returns the last revision.
fn follow(mvcc: &Mvcc<MemStore>, written: &AtomicBool, hold: Option<HistoryHold>) -> i64 {
    let mut position = 1;
    loop {
        let ended = written.load(Ordering::Acquire);
        match mvcc.changes(&query(position)).unwrap() {
            Ok(changes) => {
                let upto = changes.upto.0;
                assert_eq!(revisions(&changes), (position + 1..=upto).collect::<Vec<_>>());
                if upto == position {
                    if ended {
                        return position;
                    }
                    std::thread::yield_now();
                }
                position = upto;
                if let Some(hold) = &hold {
                    hold.advance(changes.upto);
                }
            }
            Err(ChangesEnd::Compacted(first)) => {
                assert!(hold.is_none() && first.0 > position + 1);
                position = first.0 - 1;
            }
            Err(ChangesEnd::WrongShard) => panic!("it owns all keys"),
            Err(ChangesEnd::TooLarge(_)) => panic!("it has no limit"),
        }
    }
}

#[test]
fn a_reader_beside_writes_and_sweeps_has_no_gap_and_with_a_hold_nothing_is_compacted_for_it() {
    let mvcc = Mvcc::open(MemStore::default(), FIRST).unwrap();
    let hold = mvcc.hold_history(Revision(1));
    let written = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let readers = [Some(hold), None].map(|hold| {
            let (mvcc, written) = (&mvcc, &written);
            scope.spawn(move || follow(mvcc, written, hold))
        });
        {
            let _end = SetOnDrop(&written);
            for round in 0..300 {
                for key in ["a", "b", "c", "a", "b"] {
                    apply(&mvcc, put(key, &round.to_string()), None, None).unwrap();
                }
                if round % 3 == 0 {
                    mvcc.write_out().unwrap();
                }
                apply(&mvcc, Command::Compact(mvcc.current_revision()), None, None).unwrap();
                sweep(&mvcc);
            }
        }
        for reader in readers {
            assert_eq!(reader.join().unwrap(), mvcc.current_revision().0);
        }
    });
}
