//! `cargo xtask chaos`: builds the members' program and the chaos program, both optimised, and runs the latter.

use althing_harness::command::run_inherited;
use althing_harness::{Result, paths};
use clap::Args;

use crate::client_program;

/// The options, which are passed on to the chaos program. It also checks them.
#[derive(Args)]
pub(crate) struct Options {
    /// Number of members, from 3 to 9
    #[arg(long, default_value_t = 3)]
    nodes: u32,
    /// How long the clients work, in seconds
    #[arg(long, default_value_t = 60)]
    seconds: u32,
    /// Seed of the faults, decimal or 0x...; random if not given
    #[arg(long)]
    seed: Option<String>,
    /// Ask for this many shards first, and for other numbers up to it later
    #[arg(long)]
    shards: Option<u32>,
    /// Clients with a keyspace of their own, beside those of the default keyspace
    #[arg(long)]
    tenants: Option<u16>,
    /// Flag for every member, such as --read-mode=roster-lease; can be repeated
    #[arg(long = "member-flag", value_name = "FLAG", allow_hyphen_values = true)]
    member_flags: Vec<String>,
    /// No faults: measures what splits, merges and moves of shards cost alone
    #[arg(long)]
    without_faults: bool,
    /// Milliseconds between two requests of a client
    #[arg(long)]
    period_ms: Option<u64>,
    /// No separate file system for each member, and so no full disks (implied without root rights)
    #[arg(long)]
    without_volumes: bool,
    /// No clocks of another rate (implied without a C compiler)
    #[arg(long)]
    without_clocks: bool,
    /// Cargo profile for both programs
    #[arg(long, default_value = "release")]
    profile: String,
}

/// Runs the chaos program.
///
/// # Errors
/// The run fails, or a program does not build.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut command = client_program("chaos", &options.profile);
    command
        .args(["--profile", &options.profile])
        .args(["--nodes", &options.nodes.to_string()])
        .args(["--seconds", &options.seconds.to_string()])
        .args(options.seed.iter().flat_map(|seed| ["--seed", seed]))
        .args(options.shards.iter().map(|shards| format!("--shards={shards}")))
        .args(options.tenants.iter().map(|tenants| format!("--tenants={tenants}")))
        .args(options.member_flags.iter().map(|flag| format!("--member-flag={flag}")))
        .args(options.without_faults.then_some("--without-faults"))
        .args(options.period_ms.iter().map(|period| format!("--period-ms={period}")))
        .args(options.without_volumes.then_some("--without-volumes"))
        .args(options.without_clocks.then_some("--without-clocks"))
        .current_dir(paths::checkout());
    run_inherited(&mut command)
}
