//! The contract of every engine, and the rules for sled.

use crate::common::*;
use althing_store::{
    Batch, INLINE_BYTES_MAX, KeySpan, MemStore, Mvcc, Opened, Order, PageLimit, QUARANTINES_MAX, SledOptions,
    SledStore, StateStore, StoreError,
};
use bytes::Bytes;
use std::path::Path;

const OPTIONS: SledOptions = SledOptions { cache_bytes: 8 << 20 };

fn sled(dir: &Path) -> (SledStore, Opened) {
    SledStore::open(dir, OPTIONS).unwrap()
}

fn keys_of<S: StateStore>(store: &S, span: &KeySpan, order: Order, limit: PageLimit) -> Vec<String> {
    let page = store.scan(span, order, limit).unwrap();
    page.iter()
        .map(|(key, _)| String::from_utf8_lossy(key).into_owned())
        .collect()
}

fn batch(puts: &[(&str, &[u8])], deletes: &[&str]) -> Batch {
    let mut batch = Batch::default();
    for (key, value) in puts {
        batch.put(bytes(key), Bytes::copy_from_slice(value));
    }
    for key in deletes {
        batch.delete(bytes(key));
    }
    batch
}

fn an_engine_keeps_its_contract<S: StateStore>(store: &S) {
    store
        .apply(batch(&[("a", b"1"), ("ab", b"2"), ("b", b"3"), ("c", b"")], &[]))
        .unwrap();
    assert_eq!(store.get(b"a").unwrap(), Some(bytes("1")));
    assert_eq!(store.get(b"c").unwrap(), Some(Bytes::new()));
    assert_eq!(store.get(b"nope").unwrap(), None);
    store.apply(batch(&[("a", b"4"), ("d", b"5")], &["b", "nope"])).unwrap();
    assert_eq!(store.get(b"a").unwrap(), Some(bytes("4")));
    assert_eq!(store.get(b"b").unwrap(), None);

    let everything = KeySpan {
        start: Bytes::new(),
        end: None,
    };
    assert_eq!(
        keys_of(store, &everything, Order::Forward, PageLimit::WALK),
        ["a", "ab", "c", "d"]
    );
    assert_eq!(
        keys_of(store, &everything, Order::Backward, PageLimit::WALK),
        ["d", "c", "ab", "a"]
    );
    assert_eq!(
        keys_of(store, &KeySpan::prefix(b"a"), Order::Forward, PageLimit::WALK),
        ["a", "ab"]
    );
    let middle = KeySpan {
        start: bytes("ab"),
        end: Some(bytes("d")),
    };
    assert_eq!(keys_of(store, &middle, Order::Backward, PageLimit::WALK), ["c", "ab"]);
    let backwards = KeySpan {
        start: bytes("d"),
        end: Some(bytes("a")),
    };
    assert_eq!(keys_of(store, &backwards, Order::Forward, PageLimit::WALK), [""; 0]);
    let two = PageLimit {
        rows: 2,
        ..PageLimit::WALK
    };
    assert_eq!(keys_of(store, &everything, Order::Forward, two), ["a", "ab"]);
    let tiny = PageLimit {
        bytes: 1,
        ..PageLimit::WALK
    };
    assert_eq!(
        keys_of(store, &everything, Order::Forward, tiny),
        ["a"],
        "the first row always fits"
    );

    // Values of every size around the largest that sled keeps itself, written over each other and deleted.
    for len in [
        INLINE_BYTES_MAX - 1,
        INLINE_BYTES_MAX,
        INLINE_BYTES_MAX + 1,
        3 * INLINE_BYTES_MAX,
        3 * INLINE_BYTES_MAX + 7,
        10,
    ] {
        let value: Vec<u8> = (0..len).map(|at| (at % 251) as u8).collect();
        store.apply(batch(&[("large", &value)], &[])).unwrap();
        assert_eq!(store.get(b"large").unwrap().unwrap(), value, "{len}");
        let page = store
            .scan(&KeySpan::prefix(b"large"), Order::Forward, PageLimit::WALK)
            .unwrap();
        assert_eq!(page, [(bytes("large"), Bytes::from(value))]);
    }
    let value = vec![7; 5 * INLINE_BYTES_MAX];
    store.apply(batch(&[("large", &value)], &[])).unwrap();
    store.apply(batch(&[], &["large"])).unwrap();
    assert_eq!(store.get(b"large").unwrap(), None);
    assert_eq!(
        keys_of(store, &everything, Order::Forward, PageLimit::WALK),
        ["a", "ab", "c", "d"],
        "the counts of pages are not visible"
    );

    store.clear(&KeySpan::prefix(b"a")).unwrap();
    assert_eq!(keys_of(store, &everything, Order::Forward, PageLimit::WALK), ["c", "d"]);
    store.checkpoint().unwrap();
    assert!(store.size_on_disk().unwrap() > 0);
}

#[test]
fn the_engine_in_memory_keeps_the_contract() {
    an_engine_keeps_its_contract(&MemStore::default());
}

#[test]
fn sled_keeps_the_contract_with_less_cache_than_data() {
    let dir = tempfile::tempdir().unwrap();
    // sled's least.
    let options = SledOptions { cache_bytes: 256 };
    let (store, _) = SledStore::open(dir.path(), options).unwrap();
    an_engine_keeps_its_contract(&store);
}

#[test]
fn sled_keeps_the_contract() {
    let dir = tempfile::tempdir().unwrap();
    let (store, opened) = sled(dir.path());
    assert_eq!(opened, Opened::Created);
    an_engine_keeps_its_contract(&store);
    drop(store);
    let (store, opened) = sled(dir.path());
    assert_eq!(opened, Opened::Existing);
    assert_eq!(store.get(b"d").unwrap(), Some(bytes("5")));
}

#[test]
fn the_span_of_a_prefix_ends_where_the_prefix_does() {
    assert_eq!(KeySpan::prefix(b"a").end, Some(bytes("b")));
    assert_eq!(KeySpan::prefix(b"a\xff\xff").end, Some(bytes("b")));
    assert_eq!(KeySpan::prefix(b"\xff").end, None);
    assert_eq!(KeySpan::prefix(b"").end, None);
}

#[test]
fn large_values_never_become_blob_files() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = sled(dir.path());
    let keys = Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    let large = "x".repeat(1 << 20);
    for at in 0..24 {
        keys.put(&format!("large{at}"), &large);
        keys.put(&format!("middle{at}"), &large[..INLINE_BYTES_MAX - 100]);
        keys.put(&format!("small{at}"), &large[..20_000]);
    }
    keys.delete(between("large3", "large7"));
    keys.compact(keys.revision()).unwrap();
    keys.sweep();
    keys.mvcc.checkpoint().unwrap();
    assert_eq!(store.blob_files().unwrap(), 0);
    assert_eq!(keys.get("large8").unwrap().value.len(), 1 << 20);
}

#[test]
fn a_store_whose_creation_was_cut_short_is_made_anew() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("sled")).unwrap();
    std::fs::write(dir.path().join("sled/conf"), b"half").unwrap();
    std::fs::write(dir.path().join("FORMAT.new"), b"").unwrap();
    let (store, opened) = sled(dir.path());
    assert_eq!(opened, Opened::Created);
    store.apply(batch(&[("a", b"1")], &[])).unwrap();
    drop(store);
    assert_eq!(sled(dir.path()).1, Opened::Existing);
}

#[test]
fn a_small_store_that_has_lost_its_marker_keeps_its_rows_in_quarantine() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = sled(dir.path());
    store.apply(batch(&[("a", b"1")], &[])).unwrap();
    store.checkpoint().unwrap();
    drop(store);
    std::fs::remove_file(dir.path().join("FORMAT")).unwrap();
    let (store, opened) = sled(dir.path());
    assert!(matches!(opened, Opened::Quarantined { .. }), "{opened:?}");
    let old = store.open_quarantined(OPTIONS).unwrap().unwrap();
    assert_eq!(old.get(b"a").unwrap(), Some(bytes("1")));
}

#[test]
fn a_store_that_is_still_closing_is_waited_for_and_never_taken_for_damaged() {
    let dir = tempfile::tempdir().unwrap();
    drop(sled(dir.path()));
    let held = std::fs::File::open(dir.path().join("sled/db")).unwrap();
    // Blocks until the store above has closed, on any thread.
    held.lock().unwrap();
    let error = SledStore::open(dir.path(), OPTIONS).err().unwrap();
    assert!(!error.is_damage(), "{error}");
    held.unlock().unwrap();
    assert_eq!(sled(dir.path()).1, Opened::Existing);
}

#[test]
fn a_damaged_store_goes_into_quarantine_and_an_empty_one_takes_its_place() {
    let dir = tempfile::tempdir().unwrap();
    for round in 1..=QUARANTINES_MAX + 2 {
        let (store, _) = sled(dir.path());
        store.apply(batch(&[("a", b"1")], &[])).unwrap();
        drop(store);
        std::fs::write(dir.path().join("sled/conf"), b"this is not a sled configuration").unwrap();
        let (store, opened) = sled(dir.path());
        let Opened::Quarantined { path, reason } = opened else {
            panic!("{opened:?}")
        };
        assert!(path.ends_with(format!("quarantine-{round}")), "{path:?}");
        assert!(
            reason.contains("cannot open") || reason.contains("panicked"),
            "{reason}"
        );
        assert_eq!(store.get(b"a").unwrap(), None);
    }
    let kept = std::fs::read_dir(dir.path())
        .unwrap()
        .map(|item| item.unwrap().file_name().into_string().unwrap());
    assert_eq!(
        kept.filter(|name| name.starts_with("quarantine-")).count(),
        QUARANTINES_MAX
    );
}

#[test]
fn half_a_snapshot_of_an_interrupted_start_is_no_damage() {
    for half in [&[][..], &[0; 100], b"the first bytes of a snapshot"] {
        let dir = tempfile::tempdir().unwrap();
        // The first start has no snapshot before this one, and the second one has.
        for key in ["a", "b"] {
            let (store, _) = sled(dir.path());
            store.apply(batch(&[(key, b"1")], &[])).unwrap();
            store.checkpoint().unwrap();
            drop(store);
            std::fs::write(dir.path().join("sled/snap.00000000FFFFFFFF.generating"), half).unwrap();
            let (store, opened) = sled(dir.path());
            assert_eq!(opened, Opened::Existing);
            assert_eq!(store.get(key.as_bytes()).unwrap().unwrap(), &b"1"[..]);
        }
    }
}

/// A closed store with one value in its value log, and the path of that file.
fn with_a_large_value() -> (tempfile::TempDir, std::path::PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = sled(dir.path());
    store.apply(batch(&[("a", &[7; 7_000])], &[])).unwrap();
    store.checkpoint().unwrap();
    let values = dir.path().join("sled/values");
    (dir, values)
}

#[test]
fn a_store_whose_value_log_is_cut_off_or_gone_goes_into_quarantine() {
    let cut: fn(&Path) = |values| std::fs::write(values, [7; 4_096]).unwrap();
    for damage in [cut, |values| std::fs::remove_file(values).unwrap()] {
        let (dir, values) = with_a_large_value();
        damage(&values);
        let (_store, opened) = sled(dir.path());
        assert!(matches!(opened, Opened::Quarantined { .. }), "{opened:?}");
    }
}

#[test]
fn a_changed_byte_of_the_value_log_is_never_read_as_a_value() {
    let (dir, values) = with_a_large_value();
    let mut changed = std::fs::read(&values).unwrap();
    changed[6_999] = 8;
    std::fs::write(&values, changed).unwrap();
    let (store, _) = sled(dir.path());
    let scanned = store.scan(&KeySpan::prefix(b""), Order::Forward, PageLimit::WALK);
    for error in [store.get(b"a").unwrap_err(), scanned.unwrap_err()] {
        assert!(error.is_damage() && error.to_string().contains("checksum"), "{error}");
    }
}

#[test]
fn after_a_read_has_found_damage_the_next_start_reads_all_rows() {
    for stays in [true, false] {
        let (dir, values) = with_a_large_value();
        let sound = std::fs::read(&values).unwrap();
        std::fs::write(&values, vec![0; sound.len()]).unwrap();
        let (store, _) = sled(dir.path());
        assert!(store.verify().unwrap_err().is_damage());
        drop(store);
        if !stays {
            std::fs::write(&values, sound).unwrap();
        }
        let (_store, opened) = sled(dir.path());
        assert_eq!(matches!(opened, Opened::Quarantined { .. }), stays, "{opened:?}");
        assert!(!dir.path().join("sled/SUSPECT").exists());
    }
}

#[test]
fn a_read_that_must_not_wait_gets_the_value_or_is_told_so_and_never_finds_nothing() {
    let (dir, values) = with_a_large_value();
    let (store, _) = sled(dir.path());
    let value = Some(Bytes::from(vec![7; 7_000]));
    althing_fsync::forget(&std::fs::File::open(values).unwrap());
    // A file system in memory forgets nothing, and some cannot tell whether a read would wait.
    match store.without_waiting().get(b"a") {
        Err(error) => assert!(matches!(error, StoreError::WouldWait), "{error}"),
        Ok(found) => assert_eq!(found, value),
    }
    assert_eq!(store.get(b"a").unwrap(), value);
    assert_eq!(store.without_waiting().get(b"a").unwrap(), value);
}

#[test]
fn after_a_restart_new_values_take_the_pages_of_removed_ones_and_of_no_others() {
    let (dir, values) = with_a_large_value();
    for change in [batch(&[("b", &[8; 7_000])], &["a"]), batch(&[("c", &[9; 7_000])], &[])] {
        let (store, _) = sled(dir.path());
        store.apply(change).unwrap();
        store.checkpoint().unwrap();
        assert_eq!(std::fs::metadata(&values).unwrap().len(), 4 * 4_096);
    }
    let expected = [("b", 8), ("c", 9)].map(|(key, byte)| (bytes(key), Bytes::from(vec![byte; 7_000])));
    assert_eq!(rows(&sled(dir.path()).0), expected);
}

#[test]
fn a_store_of_another_version_is_left_alone() {
    let dir = tempfile::tempdir().unwrap();
    drop(sled(dir.path()));
    std::fs::write(dir.path().join("FORMAT"), "althing-store 99\n").unwrap();
    let error = SledStore::open(dir.path(), OPTIONS).err().unwrap();
    assert!(
        matches!(&error, StoreError::Version { found, .. } if found == "althing-store 99"),
        "{error}"
    );
}

#[test]
fn two_processes_never_share_a_store() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = sled(dir.path());
    assert!(matches!(
        SledStore::open(dir.path(), OPTIONS).err(),
        Some(StoreError::Locked { .. })
    ));
    drop(store);
    assert_eq!(sled(dir.path()).1, Opened::Existing);
}

#[test]
fn a_damaged_row_is_found_at_open() {
    let store = MemStore::default();
    let keys = Keys {
        mvcc: Mvcc::open(store.clone(), G).unwrap(),
    };
    keys.put("a", "1");
    let everything = KeySpan {
        start: Bytes::new(),
        end: None,
    };
    let rows = store.scan(&everything, Order::Forward, PageLimit::WALK).unwrap();
    // Some rows only say something by being there.
    for (key, value) in rows.into_iter().filter(|(_, value)| !value.is_empty()) {
        let damaged = store.fork();
        damaged
            .apply(Batch(vec![althing_store::BatchOp::Put(
                key,
                value.slice(..value.len() - 25),
            )]))
            .unwrap();
        let error = Mvcc::open(damaged, G).err().expect("cut rows must not open");
        assert!(matches!(error, StoreError::Unreadable { .. }), "{error}");
    }
}

fn numbered(number: u32) -> Bytes {
    Bytes::from(format!("r{number:05}"))
}

/// The rows that exist, by a scan in both directions and by single reads of every number up to `to`.
fn present<S: StateStore>(store: &S, from: u32, to: u32) -> Vec<(Bytes, Bytes)> {
    let span = KeySpan {
        start: numbered(from),
        end: Some(numbered(to)),
    };
    let forward = store.scan(&span, Order::Forward, PageLimit::WALK).unwrap();
    let mut backward = store.scan(&span, Order::Backward, PageLimit::WALK).unwrap();
    backward.reverse();
    assert_eq!(forward, backward);
    let single: Vec<_> = (from..to)
        .filter_map(|number| Some((numbered(number), store.get(&numbered(number)).unwrap()?)))
        .collect();
    assert_eq!(forward, single);
    forward
}

#[test]
fn runs_of_rows_are_read_and_removed_one_by_one_and_take_few_rows_of_the_engine() {
    let dir = tempfile::tempdir().unwrap();
    let (packed, _) = sled(dir.path());
    let plain = MemStore::default();
    let row = |number: u32| {
        // Some are too large for a pack, some take several pages, most are small.
        let bytes = match number % 50 {
            7 => 3_000,
            8 => 4 * INLINE_BYTES_MAX,
            small => small as usize * 9,
        };
        (numbered(number), Bytes::from(vec![b'v'; bytes]))
    };
    let apply = |batch: Batch| {
        packed.apply(batch.clone()).unwrap();
        plain.apply(batch).unwrap();
    };
    let mut at = 10;
    for length in [1, 2, 40, 300, 1] {
        let mut batch = Batch::default();
        batch.put(bytes("a"), numbered(at));
        batch.run((at..at + length).map(row));
        apply(batch);
        at += length;
    }
    assert_eq!(present(&packed, 0, at + 5), present(&plain, 0, at + 5));
    for (from, to) in [(11, 13), (30, 31), (60, 200), (349, 354), (0, 5)] {
        assert_eq!(present(&packed, from, to), present(&plain, from, to), "{from} to {to}");
    }
    // Removes from the middle of packs, their first and last rows, whole packs, and rows that do not exist.
    for gone in [
        vec![10, 11, 12],
        vec![100, 102, 104],
        (150..260).collect(),
        vec![353, 9_999],
        (0..at).collect(),
    ] {
        let mut batch = Batch::default();
        gone.iter().for_each(|number| batch.delete(numbered(*number)));
        apply(batch);
        assert_eq!(
            present(&packed, 0, at + 5),
            present(&plain, 0, at + 5),
            "without {gone:?}"
        );
    }
    assert_eq!(packed.get(b"a").unwrap(), plain.get(b"a").unwrap());
    packed.checkpoint().unwrap();
    assert_eq!(packed.blob_files().unwrap(), 0);
}

#[test]
fn a_store_of_the_version_before_is_read_and_then_marked_as_this_one() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = sled(dir.path());
    store.apply(batch(&[("a", b"1")], &[])).unwrap();
    store.checkpoint().unwrap();
    drop(store);
    let marker = dir.path().join("FORMAT");
    std::fs::write(&marker, "althing-store 1\n").unwrap();
    let (store, opened) = sled(dir.path());
    assert_eq!(opened, Opened::Existing);
    assert_eq!(store.get(b"a").unwrap(), Some(bytes("1")));
    assert_eq!(std::fs::read_to_string(&marker).unwrap(), "althing-store 7\n");
}

fn rows(store: &SledStore) -> Vec<(Bytes, Bytes)> {
    let everything = KeySpan {
        start: Bytes::new(),
        end: None,
    };
    let mut all = Vec::new();
    let mut span = everything;
    loop {
        let page = store.scan(&span, Order::Forward, PageLimit::WALK).unwrap();
        let Some((last, _)) = page.last() else { return all };
        span.start = [&last[..], &[0]].concat().into();
        all.extend(page);
    }
}

fn databases(dir: &Path) -> Vec<String> {
    let names = std::fs::read_dir(dir)
        .unwrap()
        .map(|item| item.unwrap().file_name().into_string().unwrap());
    names.filter(|name| name.starts_with("sled")).collect()
}

#[test]
fn free_pages_go_back_to_the_volume_and_the_values_beside_them_stay() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = sled(dir.path());
    let key = |number: u8| format!("key{number:03}");
    let put = |number: u8| {
        store
            .apply(batch(&[(&key(number), &vec![number; 50_000])], &[]))
            .unwrap()
    };
    (0..120).for_each(put);
    for number in (0..120).filter(|number| number % 3 != 0) {
        store.apply(batch(&[], &[&key(number)])).unwrap();
    }
    store.checkpoint().unwrap();
    let (before, size) = (rows(&store), store.size_on_disk().unwrap());
    store.release_free_pages(|| true).unwrap();
    assert!(store.size_on_disk().unwrap() <= size - 80 * 50_000);
    assert_eq!(rows(&store), before);

    (120..200).for_each(put);
    store.checkpoint().unwrap();
    drop(store);
    let (store, _) = sled(dir.path());
    store.verify().unwrap();
    assert_eq!(rows(&store).len(), 120);
}

#[test]
fn defragmenting_gives_space_back_and_keeps_every_row() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = sled(dir.path());
    let value = vec![7; 3_000];
    for at in 0..4_000u32 {
        store.apply(batch(&[(&format!("key{at:05}"), &value)], &[])).unwrap();
    }
    store.apply(batch(&[("large", &vec![9; 100_000])], &[])).unwrap();
    for at in 0..3_900u32 {
        store.apply(batch(&[], &[&format!("key{at:05}")])).unwrap();
    }
    store.checkpoint().unwrap();
    let before = rows(&store);
    let done = store.defragment(OPTIONS, || true).unwrap();
    assert!(done.after * 4 < done.before, "{done:?}");
    assert_eq!(rows(&store), before);
    assert_eq!(databases(dir.path()), ["sled-1"]);
    store.apply(batch(&[("later", b"1")], &[])).unwrap();
    store.checkpoint().unwrap();
    drop(store);
    let (store, opened) = sled(dir.path());
    assert_eq!(opened, Opened::Existing);
    assert_eq!(store.get(b"later").unwrap(), Some(bytes("1")));
    assert_eq!(rows(&store).len(), before.len() + 1);
    store.defragment(OPTIONS, || true).unwrap();
    assert_eq!(databases(dir.path()), ["sled-2"]);
}

#[test]
fn a_copy_of_many_small_rows_takes_less_than_twice_their_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = sled(dir.path());
    for first in (0..120_000_u32).step_by(500) {
        let mut rows = Batch::default();
        (first..first + 500).for_each(|at| rows.put(format!("key{at:08}"), vec![7; 120]));
        store.apply(rows).unwrap();
    }
    let done = store.defragment(OPTIONS, || true).unwrap();
    let rows = store.space_use().unwrap().sled_rows;
    assert!(done.after < 2 * rows, "{done:?} for {rows} bytes");
    drop(store);
    assert_eq!(sled(dir.path()).1, Opened::Existing);
}

#[test]
fn writing_and_reading_go_on_while_a_store_is_defragmented() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = sled(dir.path());
    for at in 0..20_000u32 {
        store.apply(batch(&[(&format!("key{at:05}"), b"old")], &[])).unwrap();
    }
    let writer = store.clone();
    let mut written = 0u32;
    // Between every two pages: a change before the cursor, one after it, a new key, a removal, and a read of each.
    let done = store
        .defragment(OPTIONS, || {
            let (low, high) = (format!("key{written:05}"), format!("key{:05}", 19_999 - written));
            writer
                .apply(batch(
                    &[(&low, b"new"), (&high, b"new"), (&format!("more{written}"), b"new")],
                    &[],
                ))
                .unwrap();
            let gone = format!("key{:05}", 10_000 + written);
            writer.apply(batch(&[], &[&gone])).unwrap();
            assert_eq!(writer.get(low.as_bytes()).unwrap(), Some(bytes("new")));
            assert_eq!(writer.get(gone.as_bytes()).unwrap(), None);
            written += 1;
            true
        })
        .unwrap();
    assert!(written > 20 && done.rows > 19_000, "{written} pages, {done:?}");
    drop(writer);
    let after = rows(&store);
    drop(store);
    let (store, _) = sled(dir.path());
    assert_eq!(rows(&store), after);
    assert_eq!(after.len(), 20_000);
    let changed = after.iter().filter(|(_, value)| value == "new").count();
    assert_eq!(changed, 3 * written as usize);
}

#[test]
fn a_defragmentation_that_is_broken_off_leaves_the_store_as_it_was() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = sled(dir.path());
    for at in 0..5_000u32 {
        store.apply(batch(&[(&format!("key{at:05}"), b"1")], &[])).unwrap();
    }
    let before = rows(&store);
    let mut pages = 0;
    let error = store
        .defragment(OPTIONS, || {
            pages += 1;
            pages < 4
        })
        .unwrap_err();
    assert!(matches!(error, StoreError::Defragment { .. }), "{error}");
    assert_eq!(databases(dir.path()), ["sled"]);
    store.apply(batch(&[("later", b"1")], &[])).unwrap();
    assert_eq!(rows(&store).len(), before.len() + 1);
}

#[test]
fn a_store_whose_defragmentation_cannot_write_the_marker_says_so() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = sled(dir.path());
    store.apply(batch(&[("a", b"1")], &[])).unwrap();
    let failed = store.defragment(OPTIONS, || {
        // The old marker is gone, and a new one cannot be written in the place of a directory.
        drop(std::fs::remove_file(dir.path().join("FORMAT")));
        std::fs::create_dir_all(dir.path().join("FORMAT.new")).unwrap();
        true
    });
    assert!(matches!(failed, Err(StoreError::Io { .. })), "{failed:?}");
    let later = store.get(b"a").unwrap_err();
    assert!(later.to_string().contains("a defragmentation could not"), "{later}");
    assert!(!later.is_damage(), "both databases are sound");
}

#[test]
fn a_crash_at_any_step_of_a_defragmentation_leaves_one_good_store() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = sled(dir.path());
    store.apply(batch(&[("a", b"1")], &[])).unwrap();
    drop(store);
    // Before the marker is replaced: a copy beside the store, complete or not.
    for leftover in ["sled-1/blobs", "sled-7"] {
        std::fs::create_dir_all(dir.path().join(leftover)).unwrap();
    }
    std::fs::write(dir.path().join("sled-1/conf"), b"half").unwrap();
    let (store, opened) = sled(dir.path());
    assert_eq!(opened, Opened::Existing);
    assert_eq!(databases(dir.path()), ["sled"]);
    store.defragment(OPTIONS, || true).unwrap();
    drop(store);
    // After it: the old store beside the new one.
    std::fs::create_dir_all(dir.path().join("sled/blobs")).unwrap();
    let (store, opened) = sled(dir.path());
    assert_eq!(opened, Opened::Existing);
    assert_eq!(store.get(b"a").unwrap(), Some(bytes("1")));
    assert_eq!(databases(dir.path()), ["sled-1"]);
    drop(store);
    // Damage to a defragmented store is quarantined like any other.
    std::fs::write(dir.path().join("sled-1/conf"), b"this is not a sled configuration").unwrap();
    let (_store, opened) = sled(dir.path());
    assert!(matches!(opened, Opened::Quarantined { .. }), "{opened:?}");
    assert_eq!(databases(dir.path()), ["sled"]);
}
