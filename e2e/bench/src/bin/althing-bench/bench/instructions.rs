//! `cargo xtask bench instructions`, also a check of `cargo xtask long tools`.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use althing_bench::instructions;
use althing_bench::instructions::report::{self, Recorded, Work};
use althing_harness::binaries::find_program;
use althing_harness::command::{self, run as run_program};
use althing_harness::{Error, Result, host, paths};

use super::{FOLDER, read_json, write_json};

/// The file with the figures of earlier runs.
pub(super) const FILE: &str = "instructions.json";
/// The example that does the work.
const PROGRAM: &str = "fixed_work";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Write the figures to docs/bench/instructions.json, so that later runs are compared with them.
    #[arg(long)]
    record: bool,
    /// Fail also if the recorded figures are missing, or are of another compiler or architecture.
    #[arg(long, conflicts_with = "record")]
    check: bool,
    /// Path of the built example `fixed_work`, instead of building it.
    #[arg(long)]
    program: Option<PathBuf>,
}

pub(super) fn run(args: Args) -> Result<()> {
    host::require_valgrind()?;
    let program = args.program.map_or_else(build_program, Ok)?;
    let (file, conditions) = (file(), instructions::conditions()?);
    let recorded: Option<Recorded> = read_json(&file)?;
    let works = count(&program, recorded.as_ref())?;
    if args.record {
        write_json(&file, &Recorded::new(conditions, works, recorded.as_ref()))?;
        println!("{FILE} is in {FOLDER}");
        return Ok(());
    }
    match report::comparable(recorded, &conditions) {
        Ok(recorded) => refuse_growth(&recorded, &works),
        Err(why) if args.check => Err(Error::refused("the counts cannot be compared", why)),
        Err(why) => {
            println!("Not compared: {why}");
            Ok(())
        }
    }
}

fn file() -> PathBuf {
    paths::checkout().join(FOLDER).join(FILE)
}

fn count(program: &Path, recorded: Option<&Recorded>) -> Result<Vec<Work>> {
    let works = instructions::count(program)?;
    println!("\n{}\n", report::compare(&works, recorded));
    Ok(works)
}

fn refuse_growth(recorded: &Recorded, works: &[Work]) -> Result<()> {
    let grown = recorded.grown(works);
    if grown.is_empty() {
        return Ok(());
    }
    for work in &grown {
        println!("{}: these functions grew most", work.work);
        for (function, (before, now)) in &work.functions {
            println!("  {before:>8} -> {now:>8}  {function}");
        }
    }
    let texts: Vec<String> = grown.iter().map(ToString::to_string).collect();
    Err(Error::refused(
        format!("{} (limit: {} % more)", texts.join("; "), recorded.growth_percent_max),
        "make these functions cheaper, or say in the commit why they are worth it, and write the new figures by \
         `cargo xtask bench instructions --record`",
    ))
}

/// Builds the example in a directory of its own. What the tests' build inlines depends on the environment, by up to 15 % of the count.
fn build_program() -> Result<PathBuf> {
    let mut cargo = command::cargo();
    cargo
        .args(["build", "--package=althing-routing", "--locked", "--example", PROGRAM])
        .arg("--message-format=json-render-diagnostics")
        .env("CARGO_TARGET_DIR", paths::target().join("instructions"))
        .env("CARGO_INCREMENTAL", "0")
        // ThinLTO within each crate.
        .env("CARGO_PROFILE_DEV_LTO", "false")
        .current_dir(paths::checkout())
        .stderr(Stdio::inherit());
    find_program(&run_program(&mut cargo)?, PROGRAM, "example").ok_or_else(|| {
        Error::refused(
            format!("cargo did not say where {PROGRAM} is"),
            "see what it printed above",
        )
    })
}
