//! `cargo xtask differential`: compares answers with etcd's. xtask builds and starts this program.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use althing_harness::binaries::{Binaries, build_node};
use althing_harness::differential::explained::EXPLAINED;
use althing_harness::differential::text::Program;
use althing_harness::differential::{Found, Pair, SHARDS_MAX};
use althing_harness::single::Member;
use althing_harness::system::System;
use althing_harness::{Error, Result, random_seed};
use clap::Parser;

#[derive(Parser)]
#[command(
    name = "cargo xtask differential",
    about = "Random programs against etcd and Althing, whose answers must be the same"
)]
struct Cli {
    /// Operations to execute.
    #[arg(long)]
    operations: u64,
    /// Shards of Althing's keyspace.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX)))]
    shards: u32,
    /// Seed of the programs; random if not given.
    #[arg(long)]
    seed: Option<u64>,
    /// Differences after which the search ends.
    #[arg(long)]
    differences: usize,
    /// Cargo profile of the member's program.
    #[arg(long)]
    profile: String,
    /// Programs to run instead of random ones.
    files: Vec<PathBuf>,
}

fn main() -> ExitCode {
    match run(&Cli::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("differential: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns whether all answers were the same.
fn run(cli: &Cli) -> Result<bool> {
    let programs = cli.files.iter().map(|path| read(path)).collect::<Result<Vec<_>>>()?;
    let etcd = Member::start(System::Etcd, &Binaries::build_family("etcd")?.path("etcd"))?;
    let althing = Member::start(System::Althing, &build_node(&cli.profile)?)?;
    let mut pair = Pair::new(etcd, althing, cli.shards)?;
    if !programs.is_empty() {
        return replay(&mut pair, &cli.files, programs);
    }
    let seed = cli.seed.unwrap_or_else(random_seed);
    eprintln!("seed {seed}");
    let report = pair.search(seed, cli.operations, cli.differences, &|line| eprintln!("{line}"))?;
    println!("{report}");
    for explained in EXPLAINED
        .iter()
        .filter(|known| report.explained.contains_key(known.name))
    {
        println!("{}: {}", explained.name, explained.reason);
    }
    if !report.found.is_empty() {
        println!("the lines of a program, saved as e2e/differential/NAME.txt, become a test");
    }
    Ok(report.found.is_empty())
}

fn read(path: &Path) -> Result<Program> {
    let text = fs::read_to_string(path).map_err(Error::io("read", path))?;
    let program = text.parse::<Program>();
    program.map_err(|why| Error::refused(format!("{}: {why}", path.display()), "correct it"))
}

/// Runs programs from files.
fn replay(pair: &mut Pair, files: &[PathBuf], programs: Vec<Program>) -> Result<bool> {
    let mut same = true;
    for (path, program) in files.iter().zip(programs) {
        let outcome = pair.run(&program.0)?;
        println!("{}: {} operations", path.display(), outcome.steps);
        for explained in outcome.explained {
            println!("  explained by: {}", explained.name);
        }
        if let Some(difference) = outcome.difference {
            same = false;
            let found = Found {
                program,
                difference,
                repeats: true,
            };
            println!("{found}");
        }
    }
    Ok(same)
}
