//! `cargo xtask bench why` and `forecast`: how right members are about themselves.

use std::path::PathBuf;
use std::time::Duration;

use althing_bench::forecast;
use althing_bench::why::{self, Times, plan::Kind};
use althing_harness::Result;
use althing_harness::chaos::{self, plan::Abilities};
use clap::Args;

use super::build_node;
use super::flags::{count, finish};

#[derive(Args)]
pub(crate) struct Why {
    /// Number of runs. Each takes 70 seconds; three clusters have them side by side.
    #[arg(long, default_value_t = 33, value_parser = clap::value_parser!(u64).range(0..=200))]
    runs: u64,
    /// Seed of their order and details.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Kinds of trouble, such as slow-disk,hot-key [default: all that this machine can do; a wrong name lists them].
    #[arg(long, value_delimiter = ',')]
    faults: Vec<Kind>,
    /// Minutes without trouble in which findings are counted, of all clusters together.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(0..=1_440))]
    quiet_minutes: u64,
    /// Folder for what the members said to each question, to be kept in node/insight/tests/recordings.
    #[arg(long)]
    recordings: Option<PathBuf>,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

#[derive(Args)]
pub(crate) struct Forecast {
    /// Seed of what clients write.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(super) fn why(args: Why) -> Result<()> {
    let report = why::why(&why::Options {
        runs: count(args.runs),
        kinds: if args.faults.is_empty() {
            Kind::ALL.to_vec()
        } else {
            args.faults
        },
        seed: args.seed,
        times: Times {
            checked: Duration::from_secs(60 * args.quiet_minutes),
            ..Times::SHORT
        },
        abilities: Abilities {
            // The load needs many connections.
            few_files: false,
            ..chaos::abilities()
        },
        node: args.node.map_or_else(build_node, Ok)?,
        recordings: args.recordings,
    })?;
    println!("\n{}\n", report.table());
    for line in report.summary() {
        println!("{line}");
    }
    finish("why", &report, &report.goals, args.out)
}

pub(super) fn forecast(args: Forecast) -> Result<()> {
    let report = forecast::forecast(&forecast::Options {
        seed: args.seed,
        abilities: chaos::abilities(),
        node: args.node.map_or_else(build_node, Ok)?,
    })?;
    println!(
        "\nTimes are hours of the members' clocks, which ran {} times too fast:\n{}\n",
        report.setting.clock_times,
        report.table()
    );
    finish("forecast", &report, &report.goals, args.out)
}
