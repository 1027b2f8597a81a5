//! Counts the instructions of fixed work, which vary far less than time, and finds the functions that need more of them than
//! before.
//!
//! valgrind's cachegrind runs the example `fixed_work` of `althing-routing`. It needs no counters of the processor, which
//! virtual machines often lack. [`counts`] and [`report`] are pure; this module uses the machine.

pub mod counts;
pub mod report;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use althing_harness::command::run;
use althing_harness::error::{Error, Result};
use althing_harness::paths;
use althing_harness::progress::Step;

use super::Folder;
use report::Work;

/// What `fixed_work` can do.
const WORKS: [&str; 4] = ["put", "range", "watch-event", "lease-renewal"];
/// How often it does that in a run. It has so many events for watches.
const TIMES: u64 = 256;
/// Lets glibc copy some KiB as it copies less: by vectors. The string instruction of newer processors counts once for each
/// byte, so that these copies would outweigh all other work.
pub(crate) const PLAIN_COPIES: (&str, &str) = ("GLIBC_TUNABLES", "glibc.cpu.hwcaps=-ERMS");

/// What must be equal for two counts to be compared: the compiler and the architecture. The C library and AVX2 change the
/// cost of copies too, but are left out, so that the check runs on every machine of an architecture.
///
/// # Errors
/// `rustc` is missing.
pub fn conditions() -> Result<String> {
    let compiler = run(Command::new("rustc").arg("--version").current_dir(paths::checkout()))?;
    Ok(format!("{}, {}", compiler.trim(), std::env::consts::ARCH))
}

/// Counts the instructions of each kind of work.
///
/// # Errors
/// valgrind is missing, or the program fails.
pub fn count(program: &Path) -> Result<Vec<Work>> {
    let folder = Folder::create()?;
    let file = folder.0.join("instructions");
    let step = Step::begin("counting instructions");
    // Every run begins in the same way. What it takes without work is that.
    let idle = measure(program, WORKS[0], 0, &file)?;
    let mut works = Vec::new();
    for work in WORKS {
        step.note(work);
        let busy = measure(program, work, TIMES, &file)?;
        works.push(Work::new(work, &idle, &busy, TIMES));
    }
    step.done();
    Ok(works)
}

fn measure(program: &Path, work: &str, times: u64, file: &Path) -> Result<BTreeMap<String, u64>> {
    let mut valgrind = Command::new("valgrind");
    valgrind
        // valgrind itself reads only some of Rust's names.
        .args(["--tool=cachegrind", "--cache-sim=no", "--demangle=no"])
        .arg(format!("--cachegrind-out-file={}", file.display()))
        .arg(program)
        .args([format!("--work={work}"), format!("--times={times}")])
        .env(PLAIN_COPIES.0, PLAIN_COPIES.1);
    run(&mut valgrind)?;
    let counted = fs::read_to_string(file).map_err(Error::io("read", file))?;
    counts::parse(&counted)
        .map_err(|what| Error::refused(format!("cachegrind: {what}"), "try another version of valgrind"))
}
