//! `cargo xtask bench calls`.

use std::path::PathBuf;

use althing_bench::calls::{Options, calls};
use althing_harness::Result;

use super::build_node;
use super::flags::{count, finish};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Runs of each case against each system.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=20))]
    rounds: u64,
    /// Decides the keys, their order and the sizes.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Run only the cases whose names contain one of these.
    #[arg(long, value_delimiter = ',')]
    cases: Vec<String>,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(super) fn run(args: Args) -> Result<()> {
    let report = calls(&Options {
        rounds: count(args.rounds),
        seed: args.seed,
        cases: args.cases,
        node: args.node.map_or_else(build_node, Ok)?,
    })?;
    println!("\n{}\n", report.table());
    finish("calls", &report, &[], args.out)
}
