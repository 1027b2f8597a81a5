//! History is deleted as fast as it is written: what the deletion costs the engine, counted and not timed.

use crate::common::*;
use althing_store::ops::Command;
use althing_store::{
    ApplyItem, BATCH_BYTES, IndexSaving, Mvcc, SledOptions, SledStore, StateStore, StepLength, Sweep, Work,
};

const KEYS: u64 = 1_000;
const ROUNDS: u64 = 20;
const VALUE_BYTES: usize = 256;
/// sled's default `segment_size`.
const SEGMENT_BYTES: u64 = 512 << 10;

fn value(round: u64) -> String {
    format!("{round:0width$}", width = VALUE_BYTES)
}

/// Writes every key, each time in another order.
fn overwrite(keys: &Keys<SledStore>, round: u64) {
    let items = (0..KEYS).map(|at| {
        let number = (at * 7 + round) * 37 % KEYS;
        ApplyItem::unstamped(Command::Put(put(&format!("{number:05}"), &value(round))))
    });
    for batch in items.collect::<Vec<_>>().chunks(200) {
        keys.apply(batch);
    }
}

fn since(before: Work, now: Work) -> Work {
    Work {
        batches: now.batches - before.batches,
        syncs: now.syncs - before.syncs,
        packs_rewritten: now.packs_rewritten - before.packs_rewritten,
        packs_removed: now.packs_removed - before.packs_removed,
    }
}

#[test]
fn old_rows_go_by_whole_packs_and_in_few_batches() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = SledStore::open(dir.path(), SledOptions { cache_bytes: 8 << 20 }).unwrap();
    let keys = Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    (0..ROUNDS).for_each(|round| overwrite(&keys, round));
    let rows = KEYS * ROUNDS;
    // About twenty to a pack.
    let packs = rows / 20;
    keys.compact(keys.revision()).unwrap();
    let before = store.work();
    keys.sweep();
    let work = since(before, store.work());
    assert_eq!(keys.mvcc.size().unwrap().revisions, KEYS);
    assert!(work.packs_removed > packs * 8 / 10, "{work:?} of {packs} packs");
    assert!(work.packs_rewritten < 20, "{work:?}");
    // Deleting takes few more batches than writing did, and one flush for many of them.
    let written = rows * (VALUE_BYTES as u64 + 70);
    assert!(work.batches <= 3 * written / BATCH_BYTES as u64, "{work:?}");
    assert!(work.syncs <= 1 + work.batches / 8, "{work:?}");
}

#[test]
fn short_steps_delete_the_same_rows_in_more_batches() {
    let [short, long] = [StepLength::Short, StepLength::Long].map(|length| {
        let dir = tempfile::tempdir().unwrap();
        let (store, _) = SledStore::open(dir.path(), SledOptions { cache_bytes: 8 << 20 }).unwrap();
        let keys = Keys {
            mvcc: Mvcc::open(store.clone(), G).unwrap(),
        };
        (0..3).for_each(|round| overwrite(&keys, round));
        keys.compact(keys.revision()).unwrap();
        let before = store.work();
        while keys.mvcc.compact_step_with(IndexSaving::Never, length).unwrap() == Sweep::More {}
        assert_eq!(keys.mvcc.size().unwrap().revisions, KEYS);
        since(before, store.work())
    });
    assert_eq!(short.packs_removed, long.packs_removed);
    assert!(short.batches >= 2 * long.batches, "{short:?} and {long:?}");
}

#[test]
fn a_pack_that_keeps_some_of_its_rows_is_written_once_for_all_that_go() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = SledStore::open(dir.path(), SledOptions { cache_bytes: 8 << 20 }).unwrap();
    let keys = Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    overwrite(&keys, 0);
    // Every other row of each pack is old afterwards.
    let half = (0..KEYS).filter(|number| number % 2 == 0);
    let items = half.map(|number| ApplyItem::unstamped(Command::Put(put(&format!("{number:05}"), "new"))));
    keys.apply(&items.collect::<Vec<_>>());
    keys.compact(keys.revision()).unwrap();
    let before = store.work();
    keys.sweep();
    let work = since(before, store.work());
    assert_eq!(keys.mvcc.size().unwrap().revisions, KEYS);
    assert!(work.packs_rewritten <= KEYS / 15, "{work:?}");
    drop(keys);
    let reopened = Keys {
        mvcc: Mvcc::open(store, G).unwrap(),
    };
    assert_eq!(reopened.mvcc.size().unwrap().revisions, KEYS);
    assert_eq!(reopened.get("00001").unwrap().value, value(0));
    assert_eq!(reopened.get("00002").unwrap().value, "new");
}

#[test]
fn a_key_that_is_deleted_and_compacted_takes_no_memory_any_more() {
    let (keys, other) = (keys(), keys());
    keys.put("gone", "1");
    keys.put("here", "2");
    let before = keys.mvcc.rows_size().index;
    keys.delete(single("gone"));
    keys.put("here", "3");
    keys.compact(keys.revision()).unwrap();
    keys.sweep();
    other.put("here", "3");
    let after = keys.mvcc.rows_size().index;
    assert_eq!(after, other.mvcc.rows_size().index);
    assert!(after < before, "{after} {before}");
}

#[test]
fn a_file_stays_in_proportion_while_keys_are_overwritten_and_compacted() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = SledStore::open(dir.path(), SledOptions { cache_bytes: 8 << 20 }).unwrap();
    let keys = Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    let mut sizes = Vec::new();
    for round in 0..100 {
        overwrite(&keys, round);
        if round % 5 == 4 {
            keys.compact(keys.revision()).unwrap();
            keys.sweep();
        }
        // As a member does. The engine uses a segment of its file again only when later segments are on disk, so the size
        // would depend on the disk's speed otherwise.
        store.checkpoint().unwrap();
        if round % 5 == 4 {
            sizes.push(store.size_on_disk().unwrap());
        }
    }
    let held = 6 * KEYS * (VALUE_BYTES as u64 + 60);
    // sled takes up to 40 rounds to reach its level.
    let (middle, last) = (sizes[sizes.len() / 2], sizes[sizes.len() - 1]);
    assert!(last <= middle + 2 * SEGMENT_BYTES, "it still grows: {sizes:?}");
    let waiting = 8 * SEGMENT_BYTES;
    assert!(last < 5 * held + waiting, "{held} bytes were held at most: {sizes:?}");
}
