//! `cargo xtask bench history`.

use std::process::Command;

use althing_bench::history::{Comparison, History, Release, chart};
use althing_harness::command::run as run_program;
use althing_harness::{Error, Result, paths};

use super::{FOLDER, instructions, read_json, write, write_json};

/// The file with the figures beside etcd, as `cargo xtask bench etcd` writes it.
const ETCD: &str = "etcd.json";
/// The version of this checkout.
const VERSION: &str = env!("CARGO_PKG_VERSION");

pub(super) fn run() -> Result<()> {
    let folder = paths::checkout().join(FOLDER);
    let comparison: Option<Comparison> = read_json(&folder.join(ETCD))?;
    let comparison = comparison.filter(|comparison| comparison.setting.althing == VERSION);
    let comparison = comparison.ok_or_else(|| {
        Error::refused(
            format!("{ETCD} in {FOLDER} has no figures of {VERSION}"),
            "measure them by `cargo xtask bench etcd`",
        )
    })?;
    let recorded = read_json(&folder.join(instructions::FILE))?;
    let today = run_program(Command::new("date").args(["-u", "+%F"]))?;
    let file = folder.join("history.json");
    let mut history: History = read_json(&file)?.unwrap_or_default();
    history.add(Release::new(today.trim().to_owned(), comparison, recorded));
    write_json(&file, &history)?;
    write(&folder.join("history.svg"), &chart::svg(&history.releases))?;
    println!("history.json and history.svg in {FOLDER} have the figures of {VERSION}");
    Ok(())
}
