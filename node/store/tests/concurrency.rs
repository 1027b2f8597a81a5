//! Readers beside the writer see whole revisions, whatever is deleted or installed meanwhile.

use crate::common::saved::{assert_that_a_scan_finds_the_same, copy};
use crate::common::*;
use althing_store::ops::{Command, KeyValue, Op, OpResult, Range, Revision, Txn};
use althing_store::{
    ApplyItem, Batch, IndexSaving, KeySpan, MemStore, Mvcc, Order, Page, PageLimit, SledOptions, SledStore, StateStore,
    StepLength, StoreError, Sweep,
};
use bytes::Bytes;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Barrier};

/// Ends the other threads when one ends, even by a panic.
struct SetOnDrop<'a>(&'a AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Release);
    }
}

/// Writes `left` and `right` equal in every revision, compacts, sweeps and installs snapshots, while readers compare
/// them.
fn readers_see_whole_revisions<S: StateStore>(store: S, rounds: u64) {
    let keys = Keys {
        mvcc: Mvcc::open(store, G).unwrap(),
    };
    let other = self::keys();
    let done = AtomicBool::new(false);
    let reads = AtomicU64::new(0);
    let both = |value: &str| {
        Command::Txn(Txn {
            success: vec![put_op("left", value), put_op("right", value)],
            ..Txn::default()
        })
    };
    keys.apply(&[ApplyItem::unstamped(both("start"))]);
    std::thread::scope(|scope| {
        for txn_reads in [false, true] {
            let (keys, done, reads) = (&keys, &done, &reads);
            scope.spawn(move || {
                let _end = SetOnDrop(done);
                let mut newest = Revision(0);
                while !done.load(Ordering::Acquire) {
                    let range = Range::of(between("l", "s"));
                    let (revision, kvs) = if txn_reads {
                        let txn = Txn {
                            success: vec![Op::Range(range)],
                            ..Txn::default()
                        };
                        let (revision, result) = keys.mvcc.read_txn(&txn).unwrap().unwrap();
                        let OpResult::Txn { mut results, .. } = result else {
                            panic!("{result:?}")
                        };
                        let Some((_, OpResult::Range(result))) = results.pop() else {
                            panic!("no range")
                        };
                        (revision, result.kvs)
                    } else {
                        let (revision, result) = keys.mvcc.range(&range).unwrap().unwrap();
                        (revision, result.kvs)
                    };
                    assert_eq!(kvs.len(), 2);
                    assert_eq!(
                        (&kvs[0].value, kvs[0].mod_revision),
                        (&kvs[1].value, kvs[1].mod_revision)
                    );
                    assert!(revision >= newest, "revisions never go back");
                    assert!(kvs[0].mod_revision <= revision);
                    newest = revision;
                    reads.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        // The writer runs on this thread, for a number of rounds and not for a time.
        let _end = SetOnDrop(&done);
        for round in 0..rounds {
            let items: Vec<_> = (0..20)
                .map(|at| ApplyItem::unstamped(both(&format!("{round}.{at}"))))
                .collect();
            keys.apply(&items);
            keys.compact(keys.revision()).unwrap();
            while keys.mvcc.compact_step().unwrap() == Sweep::More {}
            if round % 4 == 3 {
                // The other member gets ahead by a snapshot and more writes, and sends a snapshot back.
                let mut import = other.mvcc.import();
                keys.mvcc
                    .export()
                    .unwrap()
                    .for_each(|chunk| import.chunk(&chunk.unwrap()).unwrap());
                other.mvcc.install(import).unwrap();
                other.apply(&[ApplyItem::unstamped(both(&format!("{round} from the other")))]);
                let mut import = keys.mvcc.import();
                other
                    .mvcc
                    .export()
                    .unwrap()
                    .for_each(|chunk| import.chunk(&chunk.unwrap()).unwrap());
                keys.mvcc.install(import).unwrap();
                keys.sweep();
            }
        }
        // On a machine with one free core the readers may not have run yet.
        while reads.load(Ordering::Relaxed) < 50 && !done.load(Ordering::Acquire) {
            std::thread::yield_now();
        }
    });
}

#[test]
fn readers_see_whole_revisions_in_memory() {
    readers_see_whole_revisions(MemStore::default(), 400);
}

#[test]
fn readers_see_whole_revisions_over_sled() {
    let dir = tempfile::tempdir().unwrap();
    readers_see_whole_revisions(
        SledStore::open(dir.path(), SledOptions { cache_bytes: 1 << 20 })
            .unwrap()
            .0,
        60,
    );
}

/// An engine whose next read or batch waits until the test has met it twice.
#[derive(Clone, Default)]
struct Stopping {
    rows: MemStore,
    next: Arc<AtomicBool>,
    next_batch: Arc<AtomicBool>,
    meeting: Arc<Meeting>,
}

struct Meeting(Barrier);

impl Default for Meeting {
    fn default() -> Self {
        Self(Barrier::new(2))
    }
}

impl Stopping {
    fn stop_if(&self, is_next: &AtomicBool) {
        if is_next.swap(false, Ordering::AcqRel) {
            self.meeting.0.wait();
            self.meeting.0.wait();
        }
    }

    /// Runs `meanwhile` while the first batch of `work` waits.
    fn during_batch<T>(&self, work: impl FnOnce() + Send, meanwhile: impl FnOnce() -> T) -> T {
        self.next_batch.store(true, Ordering::Release);
        std::thread::scope(|scope| {
            scope.spawn(work);
            self.meeting.0.wait();
            let result = meanwhile();
            self.meeting.0.wait();
            result
        })
    }
}

/// Applies a put as the event loop does. `false` if it would have to wait.
fn try_put(keys: &Keys<Stopping>, key: &str, value: &str) -> bool {
    let mut next = keys.mvcc.applied();
    next.position.index = next.position.index.next();
    let command = ApplyItem::unstamped(Command::Put(put(key, value)));
    keys.mvcc
        .try_apply_awaited(&[command], next, &|_| true)
        .unwrap()
        .is_some()
}

impl StateStore for Stopping {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        self.stop_if(&self.next);
        self.rows.get(key)
    }

    fn scan(&self, span: &KeySpan, order: Order, limit: PageLimit) -> Result<Page, StoreError> {
        self.rows.scan(span, order, limit)
    }

    fn apply(&self, batch: Batch) -> Result<(), StoreError> {
        self.stop_if(&self.next_batch);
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
fn writers_go_on_while_a_range_or_a_transaction_fetches_its_rows() {
    let store = Stopping::default();
    let keys = Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    for key in ["a", "b"] {
        keys.put(key, "before");
    }
    let range = Range::of(all());
    let txn = Txn {
        success: vec![Op::Range(range.clone())],
        ..Txn::default()
    };
    let read_range = || keys.mvcc.range(&range).unwrap().unwrap().1.kvs;
    let read_txn = || {
        let answer = keys.mvcc.read_txn(&txn).unwrap().unwrap().1;
        let OpResult::Txn { mut results, .. } = answer else {
            panic!("{answer:?}")
        };
        let Some((_, OpResult::Range(found))) = results.pop() else {
            panic!("no range")
        };
        found.kvs
    };
    let reads: [&(dyn Fn() -> Vec<KeyValue> + Sync); 2] = [&read_range, &read_txn];
    for read in reads {
        std::thread::scope(|scope| {
            store.next.store(true, Ordering::Release);
            let found = scope.spawn(read);
            store.meeting.0.wait();
            let is_applied = try_put(&keys, "c", "meanwhile");
            store.meeting.0.wait();
            assert!(is_applied, "the reader holds the state's lock while it fetches");
            let found = found.join().unwrap();
            assert_eq!(found[0].value, "before");
        });
        keys.delete(single("c"));
    }
}

#[test]
fn a_put_is_applied_while_the_sweep_waits_for_the_state_store_but_not_while_rows_are_written() {
    let store = Stopping::default();
    let keys = Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    keys.put("a", "1");
    keys.compact(keys.put("a", "2")).unwrap();
    let deletes = || {
        while store.next_batch.load(Ordering::Acquire) {
            assert_eq!(keys.mvcc.compact_step().unwrap(), Sweep::More);
        }
    };
    keys.mvcc.let_log_go().unwrap();
    assert!(store.during_batch(deletes, || try_put(&keys, "a", "3")));
    assert!(!keys.mvcc.needs_log(), "a closing replica stays so");
    let writes_rows = || keys.mvcc.write_out().unwrap();
    assert!(!store.during_batch(writes_rows, || try_put(&keys, "a", "4")));

    keys.sweep();
    let reopened = Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    for keys in [&keys, &reopened] {
        assert_eq!(show(&keys.range(&Range::of(all())).unwrap().kvs), ["a=3@2/4/3"]);
        assert_eq!(keys.mvcc.size().unwrap().revisions, 2);
    }
}

#[test]
fn a_start_finds_the_puts_that_were_applied_while_chunks_of_the_index_were_written() {
    let store = Stopping::default();
    let open = || Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    let keys = open();
    for number in 0..40 {
        keys.put(&format!("key-{number:02}"), "before");
    }
    let step = || {
        keys.mvcc
            .compact_step_with(IndexSaving::Often, StepLength::Short)
            .unwrap()
    };
    let writes_a_chunk = || {
        while store.next_batch.load(Ordering::Acquire) {
            assert_eq!(step(), Sweep::More);
        }
    };
    // The chunks have passed the first two of these keys, and have not come to the others.
    let changed = ["key-00", "a new first key", "key-39", "the new last key"];
    for key in changed {
        assert!(
            store.during_batch(writes_a_chunk, || try_put(&keys, key, "meanwhile")),
            "{key}"
        );
    }
    while step() == Sweep::More {}

    let reopened = open();
    for key in changed {
        assert_eq!(reopened.get(key).unwrap().value, "meanwhile", "{key}");
    }
    assert_eq!(reopened.mvcc.rows_size().revisions, 44);
    assert_that_a_scan_finds_the_same(&store);
    let without_rows = Mvcc::open(copy(&store, |key| kind(key) != Some(b'R')), G).unwrap();
    assert!(without_rows.rows_size().keys >= 40, "a start loads the saved index");
}
