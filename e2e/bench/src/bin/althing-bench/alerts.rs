//! `cargo xtask alerts`: tries the chart's alerts on real clusters.

use std::path::PathBuf;
use std::time::Duration;

use althing_bench::alerts::plan::ALL_RUNS;
use althing_bench::alerts::{self, Programs};
use althing_bench::save_figures;
use althing_harness::{Error, Result, host};
use clap::Args;
use clap::builder::PossibleValuesParser;

use crate::bench::{build_cli, build_node, build_operator, out_folder};

#[derive(Args)]
pub(crate) struct Options {
    /// Work for so many minutes without a fault, instead of causing the faults, which takes 40 minutes and needs root.
    #[arg(long, value_name = "MINUTES", conflicts_with = "only", value_parser = clap::value_parser!(u64).range(1..=360))]
    quiet_minutes: Option<u64>,
    /// Cause the faults of these alerts only, such as AlthingNoLeader, and keep no figures.
    #[arg(long, value_name = "ALERT", value_delimiter = ',', value_parser = PossibleValuesParser::new(ALL_RUNS.iter().map(|run| run.alert)))]
    only: Vec<String>,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Path of a built althing-operator, instead of building one.
    #[arg(long)]
    operator: Option<PathBuf>,
    /// Path of a built althing, instead of building one.
    #[arg(long)]
    cli: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

/// # Errors
/// A program does not build, an alert stays silent at its fault, or one fires without a fault.
pub(crate) fn run(options: Options) -> Result<()> {
    let failures = check(options)?;
    if failures.is_empty() {
        return Ok(());
    }
    Err(Error::refused(failures.join("\n"), "correct these rules"))
}

/// Returns what is wrong with the alerts.
fn check(cli: Options) -> Result<Vec<String>> {
    host::require_packages()?;
    let programs = Programs {
        node: cli.node.map_or_else(build_node, Ok)?,
        operator: cli.operator.map_or_else(build_operator, Ok)?,
        cli: cli.cli.map_or_else(build_cli, Ok)?,
    };
    if let Some(minutes) = cli.quiet_minutes {
        let report = alerts::quiet(&programs, Duration::from_secs(minutes * 60))?;
        println!("{}\n{}", report.table(), report.summary());
        save_figures("alerts-quiet", &report, &out_folder(cli.out)?)?;
        return Ok(report.failures());
    }
    let mut runs = ALL_RUNS.to_vec();
    runs.retain(|run| cli.only.is_empty() || cli.only.iter().any(|alert| alert == run.alert));
    let report = alerts::faults(&programs, &runs)?;
    println!("{}", report.table());
    if cli.only.is_empty() {
        save_figures("alerts", &report, &out_folder(cli.out)?)?;
    }
    Ok(report.failures())
}
