//! sled on a disk that fails a write, or is slow. Each case is a process, with `failing_disk.c` preloaded.
#![cfg(all(target_os = "linux", target_env = "gnu"))]

use althing_store::{Batch, Opened, SledOptions, SledStore, StateStore, StoreError};
use std::process::{Command, Stdio};

const OPTIONS: SledOptions = SledOptions { cache_bytes: 64 << 20 };

/// Runs the helper once for each number of a write that fails; 0 for none.
fn run(helper: &str, failing: impl Iterator<Item = u32>, delay_ms: &str) {
    let dir = tempfile::tempdir().unwrap();
    let library = dir.path().join("failing_disk.so");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/damage/failing_disk.c");
    let built = Command::new("cc")
        .args(["-shared", "-fPIC", source, "-ldl", "-o"])
        .arg(&library)
        .status();
    assert!(built.unwrap().success());
    let start = |number: u32| {
        let child = Command::new("timeout")
            .arg("120")
            .arg(std::env::current_exe().unwrap())
            .args(["--ignored", helper])
            .env("LD_PRELOAD", &library)
            .env("FAILING", number.to_string())
            .env("DELAY_MS", delay_ms)
            .stdout(Stdio::piped())
            .spawn();
        (number, child.unwrap())
    };
    for (number, child) in failing.map(start).collect::<Vec<_>>() {
        let output = child.wait_with_output().unwrap();
        let said = String::from_utf8_lossy(&output.stdout);
        assert!(said.contains("1 passed"), "write {number}: {}\n{said}", output.status);
    }
}

fn rows(numbers: std::ops::Range<u32>) -> Batch {
    let mut batch = Batch::default();
    numbers.for_each(|number| batch.put(number.to_be_bytes().to_vec(), vec![7; 250]));
    batch
}

#[test]
fn whichever_write_of_sled_fails_a_call_returns_the_error() {
    run("helper_writes_until_an_error", 1..=16, "0");
}

#[test]
#[ignore = "another test runs it"]
fn helper_writes_until_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let write = || -> Result<(), StoreError> {
        let (store, _) = SledStore::open(dir.path(), OPTIONS)?;
        for count in [1, 2, 3, 4_000, 5, 6, 7, 8] {
            store.apply(rows(0..count))?;
            store.checkpoint()?;
        }
        Ok(())
    };
    let error = write().unwrap_err();
    assert!(
        !error.is_damage() && error.to_string().contains("Input/output error"),
        "{error}"
    );
}

#[test]
fn a_batch_of_several_mib_leaves_threads_of_sled_free_on_a_slow_disk() {
    run("helper_writes_a_large_batch", 0..=0, "200");
}

#[test]
#[ignore = "another test runs it"]
fn helper_writes_a_large_batch() {
    let dir = tempfile::tempdir().unwrap();
    let (store, _) = SledStore::open(dir.path(), OPTIONS).unwrap();
    store.apply(rows(0..8_000)).unwrap();
    store.checkpoint().unwrap();
    assert!(store.size_on_disk().unwrap() > 4 << 20);
    drop(store);
    let (store, opened) = SledStore::open(dir.path(), OPTIONS).unwrap();
    assert_eq!(opened, Opened::Existing);
    assert!((0..8_000_u32).all(|number| store.get(&number.to_be_bytes()).unwrap().is_some()));
}
