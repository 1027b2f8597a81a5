//! The files in `releases/COMMIT/`.

use std::path::{Path, PathBuf};
use std::{env, fs};

use crate::build::Build;

/// The release from which `upgrades.rs` upgrades a running cluster.
pub(crate) const LATEST_RELEASE: &str = "90313641";

fn releases() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases")
}

/// This file of every release that has it.
pub(crate) fn all(name: &str) -> Vec<PathBuf> {
    let latest = releases().join(LATEST_RELEASE).join(name);
    assert!(latest.exists(), "{} is missing", latest.display());
    let files = fs::read_dir(releases())
        .unwrap()
        .map(|release| release.unwrap().path().join(name));
    let mut files: Vec<_> = files.filter(|file| file.exists()).collect();
    files.sort();
    files
}

/// The release that a recorder is asked for, and where its file goes.
pub(crate) fn create(name: &str) -> (Build, PathBuf) {
    let commit = env::var("ALTHING_RELEASE").expect("ALTHING_RELEASE names the commit to record");
    let is_hash = !commit.is_empty() && commit.bytes().all(|digit| digit.is_ascii_hexdigit());
    assert!(is_hash, "ALTHING_RELEASE must be a commit's hash, not {commit:?}");
    let file = releases().join(&commit).join(name);
    assert!(!file.exists(), "{} exists, and records never change", file.display());
    fs::create_dir_all(releases().join(&commit)).unwrap();
    (Build::Release(commit), file)
}
