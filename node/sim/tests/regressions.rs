//! The files in `regressions/`, and the recorder that `cargo xtask sim --record` runs.

use crate::search::number;
use crate::{coverage, kept_cases, mutants};
use std::fs;
use std::path::{Path, PathBuf};

pub(crate) const RECORD_HINT: &str = "run `cargo xtask sim --record` and commit node/sim/regressions";

pub(crate) fn directory() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("regressions")
}

pub(crate) fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

pub(crate) fn write(path: &Path, text: &str) {
    fs::write(path, text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}

/// The files with this extension in and below a directory, sorted.
pub(crate) fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).expect("the directory is checked in") {
        let path = entry.expect("the directory can be listed").path();
        if path.is_dir() {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|other| other == extension) {
            found.push(path);
        }
    }
    found.sort_unstable();
    found
}

/// Parses each row of a table from its words. `parse` returns `None` for a malformed row.
pub(crate) fn read_table<T>(name: &str, parse: impl Fn(&[&str]) -> Option<T>) -> Vec<T> {
    let text = read(&directory().join(name));
    let rows = text
        .lines()
        .filter(|line| !line.starts_with('#') && !line.trim().is_empty());
    rows.map(|row| {
        let words: Vec<&str> = row.split_whitespace().collect();
        parse(&words).unwrap_or_else(|| panic!("{name}: correct or delete the malformed row {row:?}"))
    })
    .collect()
}

/// Replaces the rows of a table, and keeps the comment above them.
pub(crate) fn write_table(name: &str, rows: impl Iterator<Item = String>) {
    let path = directory().join(name);
    let old = read(&path);
    let comment = old.lines().take_while(|line| line.starts_with('#')).map(str::to_owned);
    write(&path, &comment.chain(rows).map(|line| line + "\n").collect::<String>());
}

#[test]
#[ignore = "rewrites regressions/: cargo xtask sim --record"]
fn helper_record() {
    let seeds_max = number(&std::env::var("ALTHING_RECORD_SEEDS").expect(RECORD_HINT));
    let missing = [
        mutants::record(seeds_max),
        kept_cases::record(seeds_max),
        coverage::record(seeds_max),
    ]
    .concat();
    assert!(
        missing.is_empty(),
        "{seeds_max} seeds found nothing for {missing:?}: raise --seeds, or write a directed test"
    );
}
