//! `cargo xtask chaos`: runs real processes under faults. xtask builds and starts this program.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use althing_harness::binaries::build_node;
use althing_harness::chaos::plan::Abilities;
use althing_harness::chaos::{self, Options};
use althing_harness::random_seed;
use clap::Parser;

#[derive(Parser)]
#[command(
    name = "cargo xtask chaos",
    about = "Real processes on loopback under faults, judged by what clients saw"
)]
struct Cli {
    /// Program of the members; built if not given.
    #[arg(long)]
    program: Option<PathBuf>,
    /// Cargo profile of that build.
    #[arg(long, default_value = "release")]
    profile: String,
    /// Members, from 3 to 9.
    #[arg(long, default_value_t = 3, value_parser = parse_members)]
    nodes: usize,
    /// How long the clients work, in seconds.
    #[arg(long, default_value_t = 60)]
    seconds: u64,
    /// Seed of the faults, decimal or 0x...; random if not given.
    #[arg(long, value_parser = parse_seed)]
    seed: Option<u64>,
    /// Ask for this many shards first, and for other numbers up to it later.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=64))]
    shards: Option<u32>,
    /// Clients with a keyspace of their own, beside those of the default keyspace.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u16).range(..=64))]
    tenants: u16,
    /// Flag for every member, such as --read-mode=roster-lease; can be repeated.
    #[arg(long = "member-flag", value_name = "FLAG", allow_hyphen_values = true)]
    member_flags: Vec<String>,
    /// No faults: measures what splits, merges and moves of shards cost alone.
    #[arg(long)]
    without_faults: bool,
    /// Milliseconds between two requests of a client.
    #[arg(long)]
    period_ms: Option<u64>,
    /// No separate file system for each member, and so no full disks. Implied without root rights.
    #[arg(long)]
    without_volumes: bool,
    /// No clocks of another rate. Implied without a C compiler.
    #[arg(long)]
    without_clocks: bool,
}

fn parse_members(text: &str) -> Result<usize, String> {
    let members = text.parse().ok().filter(|members| chaos::MEMBERS.contains(members));
    members.ok_or_else(|| format!("choose from {} to {}", chaos::MEMBERS.start(), chaos::MEMBERS.end()))
}

fn parse_seed(text: &str) -> Result<u64, std::num::ParseIntError> {
    match text.strip_prefix("0x") {
        Some(digits) => u64::from_str_radix(digits, 16),
        None => text.parse(),
    }
}

fn main() -> ExitCode {
    match run(Cli::parse()) {
        Ok(code) => code,
        Err(error) => {
            eprintln!("chaos: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run(cli: Cli) -> althing_harness::Result<ExitCode> {
    let machine = chaos::abilities();
    let abilities = Abilities {
        volumes: machine.volumes && !cli.without_volumes,
        clocks: machine.clocks && !cli.without_clocks,
        ..machine
    };
    if !machine.volumes {
        eprintln!("no full disks: a file system for each member needs root");
    }
    if !machine.clocks {
        eprintln!("no clocks of another rate: that needs a C compiler");
    }
    let program = match cli.program {
        Some(program) => program,
        None => build_node(&cli.profile)?,
    };
    let seed = cli.seed.unwrap_or_else(random_seed);
    let mut options = Options::drawn(program, cli.nodes, Duration::from_secs(cli.seconds), seed, abilities);
    options.flags = cli.member_flags;
    options.period = cli.period_ms.map(Duration::from_millis);
    if cli.without_faults {
        options = options.without_faults();
    }
    if let Some(shards) = cli.shards {
        options = options.with_shards(shards);
    }
    eprintln!(
        "seed {seed:#x}: {} faults in {} s",
        options.plan.faults.len(),
        cli.seconds
    );
    let report = chaos::run_with_tenants(&options, cli.tenants, &|line| eprintln!("{line}"))?;
    println!("{report}");
    Ok(if report.failures().is_empty() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
