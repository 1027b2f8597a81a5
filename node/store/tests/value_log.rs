//! What needs the value log, and how its space comes back.

use crate::common::*;
use althing_store::ops::{Command, KeyRange, KeyValue, Range};
use althing_store::{ApplyItem, CleaningScope, MemStore, Mvcc, Opened, SledOptions, SledStore, StateStore};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

const OPTIONS: SledOptions = SledOptions { cache_bytes: 8 << 20 };

fn keys_in<S: StateStore>(store: S) -> Keys<S> {
    Keys {
        mvcc: Mvcc::open(store, G).unwrap(),
    }
}

fn reopen(dir: &Path) -> Keys<SledStore> {
    let (store, opened) = SledStore::open(dir, OPTIONS).unwrap();
    assert_eq!(opened, Opened::Existing);
    store.enable_value_repair();
    keys_in(store)
}

fn close(keys: Keys<SledStore>) {
    keys.mvcc.checkpoint().unwrap();
}

fn values_file(dir: &Path) -> PathBuf {
    SledStore::current_dir(dir).unwrap().unwrap().join("values")
}

fn list<S: StateStore>(keys: &Keys<S>, keys_only: bool) -> Vec<KeyValue> {
    let range = Range {
        keys_only,
        ..Range::of(KeyRange::From(vec![0].into()))
    };
    keys.range(&range).unwrap().kvs
}

fn put_all<S: StateStore>(keys: &Keys<S>, rows: impl Iterator<Item = (String, usize)>) {
    let item = |(key, bytes): (String, usize)| {
        let value = format!("{key}@{}", keys.revision()).repeat(bytes);
        ApplyItem::unstamped(Command::Put(put(&key, &value[..bytes])))
    };
    keys.apply(&Vec::from_iter(rows.map(item)));
    keys.mvcc.write_out().unwrap();
}

/// Packs, values of their own, small batches that stay in sled, and a removal.
fn fill<S: StateStore>(keys: &Keys<S>) {
    for round in 0..3 {
        put_all(keys, (0..300).map(|number| (format!("small/{number}"), 100 + round)));
        put_all(
            keys,
            (0..20).map(|number| (format!("large/{number}"), 2_500 + 1_000 * number)),
        );
        (0..20).for_each(|number| put_all(keys, [(format!("quiet/{number}"), 3_000)].into_iter()));
    }
    keys.delete(single("large/3"));
}

fn model() -> Keys<MemStore> {
    let keys = keys_in(MemStore::default());
    fill(&keys);
    keys
}

/// Any read of the value log fails from now on.
fn assert_that_a_start_and_a_list_of_keys_need_no_values(dir: &Path) {
    let path = values_file(dir);
    fs::write(&path, vec![0; fs::metadata(&path).unwrap().len() as usize]).unwrap();
    let (keys, model) = (reopen(dir), model());
    assert_eq!(keys.mvcc.rows_size(), model.mvcc.rows_size());
    assert_eq!(list(&keys, true), list(&model, true));
    assert!(keys.mvcc.engine().damaged_values().is_empty());
    assert!(
        keys.mvcc
            .range(&Range::of(single("large/0")))
            .unwrap_err()
            .awaits_repair()
    );
}

#[test]
fn a_start_and_a_list_of_keys_read_nothing_from_the_value_log() {
    let dir = tempfile::tempdir().unwrap();
    let keys = keys_in(SledStore::open(dir.path(), OPTIONS).unwrap().0);
    fill(&keys);
    let engine = keys.mvcc.engine().clone();
    assert_eq!(engine.clean_values(CleaningScope::InlineValues, || false).unwrap(), 0);
    assert_eq!(engine.clean_values(CleaningScope::InlineValues, || true).unwrap(), 60);
    assert_eq!(engine.space_use().unwrap().inline_values, 0);
    assert_eq!(list(&keys, false), list(&model(), false));
    drop(engine);
    close(keys);
    assert_that_a_start_and_a_list_of_keys_need_no_values(dir.path());
}

#[test]
fn a_store_keeps_the_format_before_until_it_is_raised_and_then_gets_heads_without_room_for_values() {
    let dir = tempfile::tempdir().unwrap();
    let marker = || fs::read_to_string(dir.path().join("FORMAT")).unwrap();
    let keys = keys_in(SledStore::open_in_upgrade(dir.path(), OPTIONS).unwrap().0);
    fill(&keys);
    let engine = keys.mvcc.engine().clone();
    engine.clean_values(CleaningScope::Everything, || true).unwrap();
    engine.defragment(OPTIONS, || true).unwrap();
    assert_eq!(marker(), "althing-store 6 sled-1\n");
    assert_eq!(list(&keys, true), list(&model(), true));

    engine.raise_format().unwrap();
    assert_eq!(marker(), "althing-store 7 sled-1\n");
    let (values, lacking) = (
        fs::read(values_file(dir.path())).unwrap(),
        engine.space_use().unwrap().rows_without_heads,
    );
    assert!(lacking > 120, "{lacking}");
    assert_eq!(
        engine.clean_values(CleaningScope::Everything, || true).unwrap(),
        lacking
    );
    assert_eq!(engine.space_use().unwrap().rows_without_heads, 0);
    assert!(fs::read(values_file(dir.path())).unwrap() == values);
    drop(engine);
    close(keys);
    drop(SledStore::open_in_upgrade(dir.path(), OPTIONS).unwrap());
    assert_eq!(marker(), "althing-store 7 sled-1\n");
    assert_that_a_start_and_a_list_of_keys_need_no_values(dir.path());
}

#[test]
fn a_key_that_is_too_long_for_sled_is_read_from_the_value_log() {
    let dir = tempfile::tempdir().unwrap();
    let keys = keys_in(SledStore::open(dir.path(), OPTIONS).unwrap().0);
    put_all(&keys, [("k".repeat(200_000), 10)].into_iter());
    close(keys);
    let keys = reopen(dir.path());
    assert_eq!(list(&keys, true)[0].key.len(), 200_000);
    let engine = keys.mvcc.engine();
    assert_eq!(
        (
            engine.blob_files().unwrap(),
            engine.space_use().unwrap().rows_without_heads
        ),
        (0, 0)
    );
}

/// Each batch replaces large objects, and leaves small ones between them that last.
fn fragment<S: StateStore>(keys: &Keys<S>, rounds: std::ops::Range<usize>) {
    for round in rounds {
        let pair = |number| {
            [
                (format!("hot/{number}"), 4_500),
                (format!("lasting/{round}/{number}"), 500),
            ]
        };
        put_all(keys, (0..10).flat_map(pair));
    }
    keys.compact(keys.revision()).unwrap();
    keys.sweep();
    keys.mvcc.checkpoint().unwrap();
}

#[test]
fn small_lasting_values_give_their_pages_back_beside_writes_and_a_copy_of_sleds_rows() {
    let dir = tempfile::tempdir().unwrap();
    let (keys, model) = (
        keys_in(SledStore::open(dir.path(), OPTIONS).unwrap().0),
        keys_in(MemStore::default()),
    );
    fragment(&keys, 0..300);
    fragment(&model, 0..300);
    let engine = keys.mvcc.engine().clone();
    let released = || {
        engine.checkpoint().unwrap();
        engine.release_free_pages(|| true).unwrap();
        engine.space_use().unwrap()
    };
    let before = released();
    assert!(before.value_file > 4 * before.logged_values, "{before:?}");
    let mut next = 300;
    let mut write = || {
        let rows = || [(format!("lasting/{}/0", next - 290), 700), ("hot/0".to_owned(), 20_000)].into_iter();
        put_all(&keys, rows());
        put_all(&model, rows());
        next += 1;
        true
    };
    engine.clean_values(CleaningScope::Everything, &mut write).unwrap();
    engine.defragment(OPTIONS, &mut write).unwrap();
    (0..20).for_each(|_| assert!(write()));
    let after = released();
    assert!(10 * after.value_file < 13 * after.logged_values, "{after:?}");
    assert!(list(&keys, false) == list(&model, false));
    drop(engine);
    close(keys);
    let keys = reopen(dir.path());
    keys.mvcc.engine().verify().unwrap();
    assert!(list(&keys, false) == list(&model, false));
    let counted = keys.mvcc.engine().space_use().unwrap();
    let sums =
        |space: althing_store::SpaceUse| (space.sled_rows, space.logged_values, space.inline_values, space.sparse);
    assert_eq!(sums(counted), sums(after));
}

#[test]
fn a_damaged_value_is_not_moved_and_is_listed_for_its_repair() {
    let dir = tempfile::tempdir().unwrap();
    let keys = keys_in(SledStore::open(dir.path(), OPTIONS).unwrap().0);
    fragment(&keys, 0..30);
    close(keys);
    let bytes = fs::read(values_file(dir.path())).unwrap();
    let text = b"lasting/7/3@";
    let at = bytes.windows(text.len()).position(|found| found == text).unwrap();
    let file = File::options().write(true).open(values_file(dir.path())).unwrap();
    file.write_all_at(b"X", at as u64).unwrap();
    let keys = reopen(dir.path());
    let engine = keys.mvcc.engine();
    assert!(engine.clean_values(CleaningScope::Everything, || true).unwrap() >= 299);
    assert_eq!((engine.damaged_values().len(), engine.damage()), (1, None));
    assert!(
        keys.mvcc
            .range(&Range::of(single("lasting/7/3")))
            .unwrap_err()
            .awaits_repair()
    );
    assert!(keys.get("lasting/7/4").is_some());
}

#[test]
fn an_erasure_beside_writes_leaves_no_byte_of_removed_values_and_all_others() {
    let dir = tempfile::tempdir().unwrap();
    let engine = SledStore::open(dir.path(), OPTIONS).unwrap().0;
    let mut expected = std::collections::BTreeMap::new();
    let mut write = |keys: &mut dyn Iterator<Item = (String, Option<usize>)>| {
        let mut batch = althing_store::Batch::default();
        for (key, bytes) in keys {
            if let Some(bytes) = bytes {
                let value = key.repeat(bytes)[..bytes].to_owned();
                batch.put(key.clone(), value.clone());
                expected.insert(key, value);
            } else {
                batch.delete(key.clone());
                expected.remove(&key);
            }
        }
        engine.apply(batch).unwrap();
    };
    let key = |number: usize| format!("{number}-{}", ["SECRET", "stays"][number % 2]);
    let sized = |number: usize| (key(number), Some(100 + number * 977 % 9_000));
    for batch in 0..20 {
        write(&mut (40 * batch..40 * (batch + 1)).map(sized));
    }
    write(&mut (0..800).step_by(2).map(|number| (key(number), None)));
    let has_secret = |path: &Path| fs::read(path).unwrap().windows(6).any(|bytes| bytes == b"SECRET");
    engine.checkpoint().unwrap();
    engine.release_free_pages(|| true).unwrap();
    assert!(has_secret(&values_file(dir.path())), "shared pages keep it");
    assert!(!engine.erase_removed_values(|| false).unwrap());

    let mut step = 0;
    let beside = || {
        step += 1;
        write(&mut (0..20).map(|at| sized((step * 20 + at) * 14 % 800 + 1)));
        true
    };
    assert!(engine.erase_removed_values(beside).unwrap());
    engine.defragment(OPTIONS, || true).unwrap();
    assert!(!engine.has_replaced_files().unwrap());
    let files = fs::read_dir(SledStore::current_dir(dir.path()).unwrap().unwrap()).unwrap();
    for path in files.map(|file| file.unwrap().path()).filter(|path| path.is_file()) {
        assert!(!has_secret(&path), "{}", path.display());
    }
    for (key, value) in expected {
        assert_eq!(engine.get(key.as_bytes()).unwrap().unwrap(), value);
    }
}

/// A value log whose cache keeps what was read or prefetched, and that counts the reads from its disk.
struct CountingFile {
    file: File,
    cached: std::sync::Mutex<Vec<std::ops::Range<u64>>>,
}

impl CountingFile {
    fn is_cached(&self, offset: u64, len: usize) -> bool {
        let covers = |piece: &std::ops::Range<u64>| piece.start <= offset && offset + len as u64 <= piece.end;
        self.cached.lock().unwrap().iter().any(covers)
    }

    /// Returns the reads from the disk, and their bytes.
    fn cold(&self, read: impl FnOnce()) -> (usize, u64) {
        self.cached.lock().unwrap().clear();
        read();
        let pieces = self.cached.lock().unwrap();
        (pieces.len(), pieces.iter().map(|piece| piece.end - piece.start).sum())
    }
}

impl althing_store::ValueFile for CountingFile {
    fn size(&self) -> std::io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> std::io::Result<()> {
        if !self.is_cached(offset, buffer.len()) {
            self.prefetch(&(offset..offset + buffer.len() as u64));
        }
        self.file.read_exact_at(buffer, offset)
    }

    fn read_cached(&self, buffer: &mut [u8], offset: u64) -> Option<bool> {
        Some(self.is_cached(offset, buffer.len()) && self.file.read_exact_at(buffer, offset).is_ok())
    }

    fn prefetch(&self, bytes: &std::ops::Range<u64>) {
        self.cached.lock().unwrap().push(bytes.clone());
    }

    fn write_all_at(&self, bytes: &[u8], offset: u64) -> std::io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn sync_data(&self) -> std::io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_list_reads_ordered_values_in_large_pieces_and_no_other_read_takes_more_than_its_own() {
    const KEYS: usize = 400;
    const BYTES: usize = 7_000;
    let dir = tempfile::tempdir().unwrap();
    let file = std::sync::Arc::new(CountingFile {
        file: tempfile::tempfile().unwrap(),
        cached: std::sync::Mutex::default(),
    });
    let engine = SledStore::open_with_values(dir.path(), OPTIONS, Some(&(file.clone() as _)))
        .unwrap()
        .0;
    engine.raise_format().unwrap();
    let neighbour = Keys {
        mvcc: Mvcc::open(engine.clone(), althing_raft::ids::GroupId(G.0 + 1)).unwrap(),
    };
    let (keys, model) = (keys_in(engine.clone()), keys_in(MemStore::default()));
    for turn in 0..KEYS {
        let row = |bytes| [(format!("pod/{}", turn * 37 % KEYS), bytes)].into_iter();
        put_all(&keys, row(BYTES));
        put_all(&model, row(BYTES));
        put_all(&neighbour, row(40_000));
    }
    let cold_list = || file.cold(|| assert!(list(&keys, false) == list(&model, false)));
    let (reads, bytes) = cold_list();
    assert!(
        reads >= KEYS && bytes < (KEYS * BYTES * 11 / 10) as u64,
        "{reads}, {bytes}"
    );

    let mut steps = 0..3;
    let first = engine
        .clean_values(CleaningScope::Order, || steps.next().is_some())
        .unwrap();
    assert!(first > 0 && engine.space_use().unwrap().is_partly_ordered);
    assert!(first + engine.clean_values(CleaningScope::Order, || true).unwrap() >= KEYS as u64);
    let space = engine.space_use().unwrap();
    assert_eq!((space.unordered_values, space.is_partly_ordered), (0, false));
    assert_eq!(engine.clean_values(CleaningScope::Order, || true).unwrap(), 0);

    let (reads, _) = cold_list();
    assert!(reads <= KEYS / 20, "{reads}");
    let (reads, bytes) = file.cold(|| assert!(keys.get("pod/7").is_some()));
    assert!(reads == 1 && bytes < 2 * BYTES as u64, "{reads}, {bytes}");
}
