//! A fixture: a directory that a release wrote, and what that release served from it.

use std::fs;
use std::path::Path;
use std::process::Command;

use althing_harness::command::run;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tempfile::TempDir;

/// Every archive stays in the history of the repository.
const ARCHIVE_BYTES_MAX: u64 = 256 << 10;
const SERVED: &str = "served.json";

/// Packs `directory`, which is in `parent`.
pub(crate) fn pack(archive: &Path, parent: &Path, directory: &str, served: &impl Serialize) {
    fs::write(parent.join(SERVED), serde_json::to_vec_pretty(served).unwrap()).unwrap();
    let flags = ["--owner=0", "--group=0", "--numeric-owner", "--sparse", "-czf"];
    run(Command::new("tar")
        .current_dir(parent)
        .args(flags)
        .arg(archive)
        .args([SERVED, directory]))
    .unwrap();
    let bytes = fs::metadata(archive).unwrap().len();
    assert!(bytes <= ARCHIVE_BYTES_MAX, "{} has {bytes} bytes", archive.display());
}

pub(crate) fn unpack<T: DeserializeOwned>(archive: &Path) -> (TempDir, T) {
    println!("{}", archive.display());
    let parent = tempfile::tempdir().unwrap();
    run(Command::new("tar")
        .current_dir(&parent)
        .args(["--no-same-owner", "-xzf"])
        .arg(archive))
    .unwrap();
    let served = serde_json::from_slice(&fs::read(parent.path().join(SERVED)).unwrap()).unwrap();
    (parent, served)
}
