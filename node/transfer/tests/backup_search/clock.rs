//! The time of day in a sequence's process, which stands still between two calls of [`advance`]. Timers and members keep the real time.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

pub(crate) const HOUR: u64 = 3_600;
pub(crate) const DAY: u64 = 24 * HOUR;
/// When each sequence begins.
pub(crate) const START: u64 = 1_800_000_000;
const FILE_VARIABLE: &str = "ALTHING_CLOCK_FILE";

/// The compiled `clock.c`.
pub(crate) struct ClockLibrary(PathBuf);

impl ClockLibrary {
    pub(crate) fn compile(folder: &Path) -> Self {
        let (library, source) = (folder.join("clock.so"), "tests/backup_search/clock.c");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-O2", "-Wall", "-Werror", "-o"]);
        let compiled = compiler.arg(&library).args([source, "-ldl"]).status().unwrap();
        assert!(compiled.success(), "{source} does not compile");
        Self(library)
    }

    /// Gives a command a clock of its own, which is kept in this file.
    pub(crate) fn apply(&self, command: &mut Command, file: &Path) {
        set(file, START);
        command.env("LD_PRELOAD", &self.0).env(FILE_VARIABLE, file);
    }
}

fn set(file: &Path, seconds: u64) {
    let file = File::options().create(true).append(true).open(file).unwrap();
    file.set_modified(UNIX_EPOCH + Duration::from_secs(seconds)).unwrap();
}

/// Seconds since 1970, as the product reads them.
pub(crate) fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

pub(crate) fn advance(seconds: u64) {
    let wanted = now() + seconds;
    set(std::env::var_os(FILE_VARIABLE).unwrap().as_ref(), wanted);
    assert_eq!(now(), wanted, "the clock's library is not loaded");
}
