//! `cargo xtask sim`: runs the simulator in release mode. It is a separate program, so that xtask builds quickly.

use std::process::ExitCode;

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
}

pub(crate) fn run(arguments: &Arguments) -> Result<ExitCode> {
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
    let status = command.status().map_err(Error::io("start", "cargo"))?;
    Ok(if status.success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}
