//! `cargo xtask bench why` and `forecast`: how right members are about themselves.

use std::path::PathBuf;
use std::time::Duration;

use althing_bench::forecast;
use althing_bench::why::{self, Times, plan::Kind};
use althing_harness::Result;
use althing_harness::chaos::{self, plan::Abilities};
use clap::Args;

use super::{count, finish};

#[derive(Args)]
pub(crate) struct Why {
    /// Number of runs.
    #[arg(long, value_parser = clap::value_parser!(u64).range(0..=200))]
    runs: u64,
    /// Seed of the runs.
    #[arg(long)]
    seed: u64,
    /// Kinds of trouble [default: all].
    #[arg(long, value_delimiter = ',')]
    faults: Vec<Kind>,
    /// Minutes without trouble in which findings are counted.
    #[arg(long, value_parser = clap::value_parser!(u64).range(0..=1_440))]
    quiet_minutes: u64,
    /// Folder for what the members said to each question.
    #[arg(long)]
    recordings: Option<PathBuf>,
    /// Program of our members.
    #[arg(long)]
    node: PathBuf,
    /// Folder for the figures.
    #[arg(long)]
    out: PathBuf,
}

#[derive(Args)]
pub(crate) struct Forecast {
    /// Seed of what clients write.
    #[arg(long)]
    seed: u64,
    /// Program of our members.
    #[arg(long)]
    node: PathBuf,
    /// Folder for the figures.
    #[arg(long)]
    out: PathBuf,
}

pub(crate) fn why(args: Why) -> Result<()> {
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
        node: args.node,
        recordings: args.recordings,
    })?;
    println!("\n{}\n", report.table());
    for line in report.summary() {
        println!("{line}");
    }
    finish("why", &report, &report.goals, &args.out)
}

pub(crate) fn forecast(args: Forecast) -> Result<()> {
    let report = forecast::forecast(&forecast::Options {
        seed: args.seed,
        abilities: chaos::abilities(),
        node: args.node,
    })?;
    println!(
        "\nTimes are hours of the members' clocks, which ran {} times too fast:\n{}\n",
        report.setting.clock_times,
        report.table()
    );
    finish("forecast", &report, &report.goals, &args.out)
}
