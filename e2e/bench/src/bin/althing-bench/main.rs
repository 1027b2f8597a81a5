//! The binary behind `cargo xtask bench` and `cargo xtask alerts`: builds what a benchmark needs, and runs it.
#![allow(clippy::disallowed_methods, reason = "benchmarks read clocks")]

mod alerts;
mod bench;
mod generator;

use std::process::ExitCode;

use althing_harness::Result;
use althing_harness::command::{cargo_run, run_inherited};
use clap::Parser;

const PACKAGE: &str = env!("CARGO_PKG_NAME");

#[derive(Parser)]
#[command(bin_name = "cargo xtask", about)]
enum Task {
    /// Run benchmarks.
    #[command(subcommand)]
    Bench(bench::Task),
    /// Cause the fault of each alert, or work for an hour without one, while a real Prometheus evaluates the rules.
    Alerts(alerts::Options),
    #[command(flatten)]
    Generator(generator::Generator),
}

fn main() -> ExitCode {
    let outcome = match Task::parse() {
        // The load must not be slower than what it measures.
        Task::Bench(task) if cfg!(debug_assertions) && task.measures_here() => run_optimised(),
        Task::Bench(task) => bench::run(task),
        Task::Alerts(options) => alerts::run(options),
        Task::Generator(generator) => generator::run(generator),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("althing-bench: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Runs this binary again with the same arguments, built with the release profile.
fn run_optimised() -> Result<()> {
    eprintln!("builds the benchmark with optimisation; the first time takes minutes");
    run_inherited(cargo_run(PACKAGE, env!("CARGO_BIN_NAME"), "release").args(std::env::args_os().skip(1)))
}
