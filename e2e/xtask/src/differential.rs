//! `cargo xtask differential`: builds the comparing program and runs it.

use std::path::PathBuf;

use althing_harness::Result;
use althing_harness::command::run_inherited;
use clap::Args;

use crate::client_program;

/// The options, which are passed on to the comparing program. It also checks them.
#[derive(Args)]
pub(crate) struct Options {
    /// Operations to execute
    #[arg(long, default_value_t = 20_000)]
    operations: u64,
    /// Shards of Althing's keyspace, from 1 to 8
    #[arg(long, default_value_t = 1)]
    shards: u32,
    /// Seed of the programs; random if not given
    #[arg(long)]
    seed: Option<u64>,
    /// Differences after which the search ends
    #[arg(long, default_value_t = 1)]
    differences: usize,
    /// Cargo profile for both programs
    #[arg(long, default_value = "dev")]
    profile: String,
    /// Programs to run instead of random ones, such as e2e/differential/*.txt
    files: Vec<PathBuf>,
}

/// Runs the comparing program.
///
/// # Errors
/// Answers differ, or a program does not build.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut command = client_program("differential", &options.profile);
    command
        .args(["--profile", &options.profile])
        .args(["--operations", &options.operations.to_string()])
        .args(["--shards", &options.shards.to_string()])
        .args(options.seed.iter().map(|seed| format!("--seed={seed}")))
        .args(["--differences", &options.differences.to_string()])
        // Relative to the folder that this program was started in, which is therefore kept.
        .args(&options.files);
    run_inherited(&mut command)
}
