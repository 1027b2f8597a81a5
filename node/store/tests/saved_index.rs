//! A start loads the saved key index, and finds what a scan of all rows would find.

use crate::common::saved::{assert_that_a_scan_finds_the_same, copy, rows};
use crate::common::world::Journal;
use crate::common::*;
use althing_raft::ids::GroupId;
use althing_store::ops::{Command, Partitioning, Put, RevisionSource, ShardCommand, ShardRange};
use althing_store::{ApplyItem, IndexSaving, MemStore, Mvcc, SledOptions, SledStore, StateStore, StepLength, Sweep};
use proptest::prelude::*;

fn open<S: StateStore>(store: &S) -> Keys<S> {
    let mvcc = Mvcc::open(store.clone(), G).unwrap();
    Keys { mvcc }
}

fn save<S: StateStore>(mvcc: &Mvcc<S>) {
    while mvcc.compact_step_with(IndexSaving::Often, StepLength::Short).unwrap() == Sweep::More {}
}

fn saved_rows(store: &impl StateStore) -> usize {
    rows(store).iter().filter(|(key, _)| kind(key) == Some(b'I')).count()
}

fn with_twenty_keys<S: StateStore>(store: &S) -> Keys<S> {
    let keys = open(store);
    for number in 0..20 {
        keys.put(&format!("key-{number:02}"), "value");
    }
    keys
}

fn assign(keys: &Keys<MemStore>, partitioning: Partitioning) {
    let shard_range = ShardRange {
        partitioning,
        epoch: 1,
        ..ShardRange::default()
    };
    let source = RevisionSource::Sequenced;
    let (_, result) = keys.run(Command::Shard(ShardCommand::Assign { shard_range, source }));
    result.unwrap();
}

#[test]
fn a_start_does_not_read_the_rows_that_the_saved_index_has() {
    let store = MemStore::default();
    let keys = with_twenty_keys(&store);
    save(&keys.mvcc);
    let without_rows = copy(&store, |key| kind(key) != Some(b'R'));
    assert_eq!(open(&without_rows).mvcc.rows_size(), keys.mvcc.rows_size());
}

#[test]
fn a_key_stays_deleted_although_its_deletion_is_swept_and_the_saved_index_has_it() {
    let dir = tempfile::tempdir().unwrap();
    let store = SledStore::open(dir.path(), SledOptions { cache_bytes: 1 << 20 })
        .unwrap()
        .0;
    let keys = with_twenty_keys(&store);
    save(&keys.mvcc);
    keys.delete(single("key-07"));
    keys.compact(keys.put("key-08", "new")).unwrap();
    keys.sweep();

    let keys = open(&store);
    assert_eq!(keys.get("key-07"), None);
    assert_eq!(keys.mvcc.rows_size().revisions, 19);
    keys.put("key-08", "newer");
    assert_eq!(show(&[keys.get("key-08").unwrap()]), ["key-08=newer@10/24/3"]);
}

#[test]
fn the_index_before_and_one_that_was_not_finished_are_deleted() {
    let store = MemStore::default();
    let mut keys = with_twenty_keys(&store);
    save(&keys.mvcc);
    let one = saved_rows(&store);
    for restarts in [false, true] {
        for _ in 0..20 {
            keys.put("key-19", "again");
        }
        while saved_rows(&store) < one + 2 {
            assert_eq!(
                keys.mvcc
                    .compact_step_with(IndexSaving::Often, StepLength::Short)
                    .unwrap(),
                Sweep::More
            );
        }
        if restarts {
            keys = open(&store);
        }
        while keys
            .mvcc
            .compact_step_with(IndexSaving::Never, StepLength::Short)
            .unwrap()
            == Sweep::More
        {}
        assert_eq!(saved_rows(&store), one);
    }
    keys.compact(keys.revision()).unwrap();
    save(&keys.mvcc);
    assert_eq!(saved_rows(&store), one);
}

#[test]
fn a_split_leaves_no_saved_index_in_the_slot_that_both_shards_share() {
    let store = MemStore::default();
    let keys = with_twenty_keys(&store);
    assign(&keys, Partitioning::Range);
    save(&keys.mvcc);
    let (epoch, at, child) = (1, bytes("key-10"), GroupId(G.0 + 1));
    keys.run(Command::Shard(ShardCommand::Split { epoch, at, child }))
        .1
        .unwrap();
    keys.sweep();
    assert_eq!(saved_rows(&store), 0);

    let child = keys.mvcc.take_born().unwrap();
    save(&child);
    let without_rows = copy(&store, |key| kind(key) != Some(b'R'));
    assert_eq!(Mvcc::open(without_rows, child.group()).unwrap().rows_size().keys, 10);
}

#[test]
fn an_index_that_was_saved_in_another_order_is_not_used() {
    let store = MemStore::default();
    let keys = with_twenty_keys(&store);
    save(&keys.mvcc);
    let (slots, prefix_segments) = (16, None);
    assign(&keys, Partitioning::Hash { slots, prefix_segments });
    assert_that_a_scan_finds_the_same(&store);
    save(&keys.mvcc);
    assert!(saved_rows(&store) > 0);
    assert_that_a_scan_finds_the_same(&store);
}

#[test]
fn a_saved_index_that_lacks_a_chunk_is_damage() {
    let store = MemStore::default();
    save(&with_twenty_keys(&store).mvcc);
    let saved = rows(&store).into_iter().filter(|(key, _)| kind(key) == Some(b'I'));
    // The first row is its header.
    for (lost, _) in saved.skip(1) {
        let error = Mvcc::open(copy(&store, |key| key != lost), G).err().unwrap();
        assert!(error.is_damage(), "{error}");
    }
}

#[test]
fn a_removed_replica_leaves_the_saved_index_of_the_next_one_alone() {
    let store = MemStore::default();
    let removed = with_twenty_keys(&store);
    removed.mvcc.retire().unwrap();
    save(&with_twenty_keys(&store).mvcc);
    let saved = saved_rows(&store);
    save(&removed.mvcc);
    assert_eq!(saved_rows(&store), saved);
}

#[test]
fn long_keys_do_not_make_long_chunks() {
    let store = MemStore::default();
    let keys = open(&store);
    for number in 0..140 {
        keys.put(&format!("{number:03}{}", "k".repeat(1 << 19)), &"v".repeat(1 << 20));
    }
    keys.sweep();
    let saved = rows(&store).into_iter().filter(|(key, _)| kind(key) == Some(b'I'));
    assert!((1..1 << 20).contains(&saved.map(|(_, chunk)| chunk.len()).max().unwrap()));
}

#[test]
fn after_a_command_has_missed_a_row_the_next_start_scans_all_rows() {
    let store = MemStore::default();
    save(&with_twenty_keys(&store).mvcc);
    let (lost, _) = rows(&store)
        .into_iter()
        .find(|(key, _)| kind(key) == Some(b'R'))
        .unwrap();
    let store = copy(&store, |key| key != lost);
    let put = Put {
        prev_kv: true,
        ..put("key-00", "new")
    };
    let items = [ApplyItem::unstamped(Command::Put(put))];
    assert!(open(&store).mvcc.apply(&items, meta(21)).unwrap_err().is_damage());
    open(&store).mvcc.apply(&items, meta(21)).unwrap();
}

#[derive(Clone, Debug)]
enum Step {
    /// The engine does not get it yet.
    Apply(Command),
    /// Up to so many revisions before the current one.
    Compact(i64),
    Tidy(u8),
    Restart,
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(althing_search::cases(400)))]

    #[test]
    fn a_crash_after_any_batch_leaves_a_saved_index_that_is_right(
        steps in proptest::collection::vec(prop_oneof![
            6 => arb::command().prop_map(Step::Apply),
            2 => arb::puts().prop_map(|txn| Step::Apply(Command::Txn(txn))),
            2 => arb::lease_command().prop_map(Step::Apply),
            2 => (0..4_i64).prop_map(Step::Compact),
            6 => (1..6_u8).prop_map(Step::Tidy),
            1 => Just(Step::Restart),
        ], 20..80),
    ) {
        let store = Journal::default();
        let mut keys = open(&store);
        for step in steps {
            match step {
                Step::Apply(command) => {
                    let next = meta(keys.mvcc.applied().position.index.0 + 1);
                    keys.mvcc.apply_behind(&[ApplyItem::unstamped(command)], next).unwrap();
                }
                Step::Compact(back) => drop(keys.compact(keys.revision() - back)),
                Step::Tidy(steps) => for _ in 0..steps {
                    let _ = keys.mvcc.compact_step_with(IndexSaving::Often, StepLength::Short).unwrap();
                },
                Step::Restart => keys = open(&store),
            }
        }
        store.after_each_batch(assert_that_a_scan_finds_the_same);
    }
}
