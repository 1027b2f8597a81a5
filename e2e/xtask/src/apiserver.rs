//! `cargo xtask apiserver-tests`: builds the program that runs the tests, and runs it.

use std::process::Command;

use althing_harness::command::run_inherited;
use althing_harness::{Result, paths};
use clap::Args;

use crate::{client_program, test_build};

/// The options, which are passed on to the program. It also checks them.
#[derive(Args)]
pub(crate) struct Options {
    /// Part of a test's name, such as TestWatch or TestList/rangeStream=true; all tests if not given
    filter: Option<String>,
    /// Shards of each member, from 1 to 8
    #[arg(long, default_value_t = 1)]
    shards: u32,
    /// Run the tests with the etcd that they bring along, too, and compare
    #[arg(long)]
    etcd: bool,
    /// Cargo profile for both programs
    #[arg(long, default_value = "dev")]
    profile: String,
}

/// Runs the tests.
///
/// # Errors
/// A test fails that passes with etcd, or something does not build.
pub(crate) fn run(options: &Options) -> Result<()> {
    let mut command = client_program("apiserver-tests", &options.profile);
    command
        .arg("run")
        .args(["--profile", &options.profile])
        .args(["--shards", &options.shards.to_string()])
        .args(options.etcd.then_some("--etcd"))
        .args(&options.filter)
        .current_dir(paths::checkout());
    run_inherited(&mut command)
}

/// Runs all tests with one shard, on the build of the workspace's tests.
///
/// # Errors
/// As [`run`].
pub(crate) fn check() -> Result<()> {
    let mut command = Command::new(test_build::binary("apiserver-tests")?);
    command
        .args(["run", "--profile=dev", "--shards=1"])
        .env("ALTHING_NODE_BINARY", test_build::directory().join("althing-node"))
        .current_dir(paths::checkout());
    run_inherited(&mut command)
}
