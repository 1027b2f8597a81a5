//! The long versions of some tests: power cuts, starts with much data, and the growth of history.

use althing_harness::command::{self, run_inherited};
use althing_harness::{Result, paths};

/// Replays power cuts. The test prints its progress and what was lost.
pub(crate) fn power_cut(images: u32) -> Result<()> {
    let mut cargo = command::cargo();
    cargo
        .args(["test", "--locked", "--package=althing-node", "--test=all", "--"])
        .args(["--ignored", "--nocapture", "--test-threads=1", "many_power_cuts"])
        .env("ALTHING_POWER_CUT_IMAGES", images.to_string())
        .current_dir(paths::checkout());
    run_inherited(&mut cargo)
}

/// Measures recovery with optimised programs.
pub(crate) fn recovery(args: &[String]) -> Result<()> {
    example("recovery", args)
}

/// Overwrites keys for some time and shows the size of the state store.
pub(crate) fn history(args: &[String]) -> Result<()> {
    example("history", args)
}

/// Builds a node and an example of its crate, and runs the example.
fn example(name: &str, args: &[String]) -> Result<()> {
    let package = ["--release", "--locked", "--package=althing-node"];
    let example = format!("--example={name}");
    let mut build = command::cargo();
    build
        .arg("build")
        .args(package)
        .args(["--bin=althing-node", &example])
        .current_dir(paths::checkout());
    run_inherited(&mut build)?;
    let mut run = command::cargo();
    run.arg("run")
        .args(package)
        .args(["--quiet", &example, "--"])
        .args(args)
        .current_dir(paths::checkout());
    run_inherited(&mut run)
}
