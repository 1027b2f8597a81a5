//! sled's file under scattered removals, as compactions of a control plane make them.

use crate::common::scan_prefix;
use althing_store::{Batch, Opened, SledOptions, SledStore, StateStore};
use bytes::Bytes;
use std::path::Path;

const OPTIONS: SledOptions = SledOptions { cache_bytes: 8 << 20 };
const OBJECTS: u64 = 10_000;
const UPDATES_PER_BATCH: u64 = 20;

/// Objects with one row each. An update appends a row, and removes the object's last one.
struct Objects {
    store: SledStore,
    rows: Vec<u64>,
    next_row: u64,
}

fn key(row: u64) -> Bytes {
    Bytes::copy_from_slice(&row.to_be_bytes())
}

impl Objects {
    fn create(dir: &Path) -> Self {
        let (store, _) = SledStore::open(dir, OPTIONS).unwrap();
        let rows = Vec::from_iter(0..OBJECTS);
        for rows in rows.chunks(200) {
            let mut batch = Batch::default();
            rows.iter().for_each(|row| batch.put(key(*row), vec![7; 40]));
            store.apply(batch).unwrap();
        }
        let next_row = OBJECTS;
        Self { store, rows, next_row }
    }

    fn update(&mut self, batches: u64) {
        for _ in 0..batches {
            let mut batch = Batch::default();
            for row in self.next_row..self.next_row + UPDATES_PER_BATCH {
                let object = (row.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40) % OBJECTS;
                batch.delete(key(std::mem::replace(&mut self.rows[object as usize], row)));
                batch.put(key(row), vec![7; 40]);
            }
            // The records that every batch changes.
            batch.put(key(u64::MAX), vec![self.next_row as u8; 3_000]);
            self.next_row += UPDATES_PER_BATCH;
            self.store.apply(batch).unwrap();
        }
    }
}

#[test]
fn kept_cleaning_keeps_the_file_small_under_scattered_removals() {
    let peak = |cleans: bool| {
        let dir = tempfile::tempdir().unwrap();
        let mut objects = Objects::create(dir.path());
        let mut peak = 0;
        for _ in 0..16 {
            objects.update(100);
            if cleans {
                objects.store.clean_segments(|| true).unwrap();
            }
            peak = peak.max(objects.store.size_on_disk().unwrap());
        }
        peak
    };
    let (cleaned, left_alone) = (peak(true), peak(false));
    assert!(3 * cleaned < 2 * left_alone, "{cleaned} against {left_alone} bytes");
}

#[test]
fn a_store_that_is_killed_during_a_cleaning_opens_with_all_rows() {
    let dir = tempfile::tempdir().unwrap();
    let mut objects = Objects::create(dir.path());
    objects.store.checkpoint().unwrap();
    for _ in 0..2 {
        objects
            .store
            .clean_segments(|| panic!("the file has not grown"))
            .unwrap();
    }
    // One cleaning in twenty finds few pages to move, by the timing of sled's writes, and leaves them to the next.
    let has_long_cleaning = (0..8).any(|_| {
        objects.update(500);
        kill_during_cleaning(&objects.store, dir.path()) >= 64
    });
    assert!(has_long_cleaning);
}

/// Opens copies of the files as they are after some slices. Returns the number of slices.
fn kill_during_cleaning(store: &SledStore, dir: &Path) -> u32 {
    store.checkpoint().unwrap();
    let (copies, rows, mut slices) = (tempfile::tempdir().unwrap(), scan_prefix(store, b""), 0_u32);
    let kill = || {
        slices += 1;
        if slices.is_power_of_two() {
            // No write may be under way while the files are copied.
            store.checkpoint().unwrap();
            let copy = copies.path().join(slices.to_string());
            copy_directory(dir, &copy);
            let (killed, opened) = SledStore::open(&copy, OPTIONS).unwrap();
            assert_eq!(opened, Opened::Existing);
            assert_eq!(scan_prefix(&killed, b""), rows);
        }
        true
    };
    store.clean_segments(kill).unwrap();
    println!("{slices} slices");
    slices
}

fn copy_directory(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for item in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        if item.path().is_dir() {
            copy_directory(&item.path(), &to.join(item.file_name()));
        } else {
            std::fs::copy(item.path(), to.join(item.file_name())).unwrap();
        }
    }
}
