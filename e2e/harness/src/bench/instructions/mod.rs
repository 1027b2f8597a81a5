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

use super::Folder;
use crate::command::run;
use crate::error::{Error, Result};
use crate::paths;
use crate::progress::Step;
use report::Work;

/// What `fixed_work` can do.
const WORKS: [&str; 4] = ["put", "range", "watch-event", "lease-renewal"];
/// How often it does that in a run. It has so many events for watches.
const TIMES: u64 = 256;
/// Lets glibc copy some KiB as it copies less: by vectors. The string instruction of newer processors counts once for each
/// byte, so that these copies would outweigh all other work.
const PLAIN_COPIES: (&str, &str) = ("GLIBC_TUNABLES", "glibc.cpu.hwcaps=-ERMS");

/// What the counts depend on besides the sources: the compiler, the C library, and the processor. valgrind shows programs
/// the same processor everywhere, except that it has AVX2 only where the machine has.
///
/// # Errors
/// `rustc` is missing.
pub fn conditions() -> Result<String> {
    let compiler = run(Command::new("rustc").arg("--version").current_dir(paths::checkout()))?;
    // Fails with other C libraries.
    let library = run(Command::new("getconf").arg("GNU_LIBC_VERSION")).unwrap_or_else(|_| "another libc".to_owned());
    Ok(format!("{}, {}, {}", compiler.trim(), library.trim(), processor()))
}

fn processor() -> &'static str {
    #[cfg(target_arch = "x86_64")]
    if std::arch::is_x86_feature_detected!("avx2") {
        return "x86_64 with AVX2";
    }
    std::env::consts::ARCH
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
