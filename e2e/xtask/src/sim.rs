//! `cargo xtask sim`: runs the simulator in release mode. It is a separate program, so that xtask builds quickly.

use std::process::{Command, ExitCode};

use althing_harness::{Error, Result, command, paths};
use clap::Args;

/// Some of the simulator's options. `cargo run --release -p althing-sim -- --help` shows all of them.
#[derive(Args)]
pub(crate) struct Arguments {
    /// Number of seeds to run in each profile.
    #[arg(long, default_value_t = 200)]
    seeds: u64,
    /// Profile of faults, or `all`.
    #[arg(long, default_value = "all")]
    profile: String,
    /// Run exactly this seed (0x for hexadecimal).
    #[arg(long)]
    seed: Option<String>,
    /// Number from which the seeds are derived; by default the time of day. It is printed.
    #[arg(long)]
    base: Option<String>,
    /// Simulated seconds with faults in each run; by default drawn from the seed.
    #[arg(long)]
    seconds: Option<u32>,
    /// Break this rule on purpose, to see that the simulator notices.
    #[arg(long)]
    mutant: Option<String>,
    /// Break each rule in turn instead, and print the number of seeds until it is noticed.
    #[arg(long)]
    mutants: bool,
    /// Continue after a failing seed.
    #[arg(long)]
    keep_going: bool,
    /// Replace the stale seeds and cases in node/sim/regressions instead, trying up to --seeds seeds for each.
    #[arg(long, conflicts_with_all = ["profile", "seed", "base", "seconds", "mutant", "mutants", "keep_going"])]
    record: bool,
}

/// Records in the build profile of the tests, because a debug assertion may be what kills a mutant.
fn record_command(seeds: u64) -> Command {
    let mut command = command::cargo();
    command
        .args(["test", "--locked", "--package", "althing-sim", "--test", "all", "--"])
        .args(["--ignored", "--nocapture", "--exact", "regressions::helper_record"])
        .env("ALTHING_RECORD_SEEDS", seeds.to_string())
        .current_dir(paths::checkout());
    command
}

fn search_command(arguments: &Arguments) -> Command {
    let mut command = command::cargo();
    command
        .args([
            "run",
            "--release",
            "--locked",
            "--quiet",
            "--package",
            "althing-sim",
            "--",
        ])
        .args(["--profile", &arguments.profile, "--seeds", &arguments.seeds.to_string()])
        .current_dir(paths::checkout());
    for (name, value) in [
        ("--seed", &arguments.seed),
        ("--base", &arguments.base),
        ("--mutant", &arguments.mutant),
    ] {
        if let Some(value) = value {
            command.args([name, value]);
        }
    }
    if let Some(seconds) = arguments.seconds {
        command.args(["--seconds", &seconds.to_string()]);
    }
    for (name, given) in [("--mutants", arguments.mutants), ("--keep-going", arguments.keep_going)] {
        if given {
            command.arg(name);
        }
    }
    command
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode> {
    let mut command = if arguments.record {
        record_command(arguments.seeds)
    } else {
        search_command(arguments)
    };
    let status = command.status().map_err(Error::io("start", "cargo"))?;
    Ok(if status.success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
