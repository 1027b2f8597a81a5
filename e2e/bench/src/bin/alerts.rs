//! `cargo xtask alerts`: tries the chart's alerts on real clusters. xtask builds and starts this program.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use althing_bench::alerts::plan::ALL_RUNS;
use althing_bench::alerts::{self, Programs};
use althing_bench::save_figures;
use althing_harness::{Result, host};
use clap::Parser;
use clap::builder::PossibleValuesParser;

#[derive(Parser)]
#[command(name = "cargo xtask alerts", about = "The chart's alerts in a real Prometheus")]
struct Cli {
    /// Work for so many minutes without a fault, instead of causing the faults.
    #[arg(long, conflicts_with = "only", value_parser = clap::value_parser!(u64).range(1..=360))]
    quiet_minutes: Option<u64>,
    /// Cause the faults of these alerts only, and keep no figures.
    #[arg(long, value_parser = PossibleValuesParser::new(ALL_RUNS.iter().map(|run| run.alert)))]
    only: Vec<String>,
    /// Program of the members.
    #[arg(long)]
    node: PathBuf,
    /// Program of the operator.
    #[arg(long)]
    operator: PathBuf,
    /// The command line, for backups.
    #[arg(long)]
    cli: PathBuf,
    /// Folder for the figures.
    #[arg(long)]
    out: PathBuf,
}

fn main() -> ExitCode {
    let failures = run(Cli::parse()).unwrap_or_else(|error| vec![error.to_string()]);
    failures.iter().for_each(|failure| eprintln!("alerts: {failure}"));
    ExitCode::from(u8::from(!failures.is_empty()))
}

/// Returns what is wrong with the alerts.
fn run(cli: Cli) -> Result<Vec<String>> {
    host::require_packages()?;
    let programs = Programs {
        node: cli.node,
        operator: cli.operator,
        cli: cli.cli,
    };
    if let Some(minutes) = cli.quiet_minutes {
        let report = alerts::quiet(&programs, Duration::from_secs(minutes * 60))?;
        println!("{}\n{}", report.table(), report.summary());
        save_figures("alerts-quiet", &report, &cli.out)?;
        return Ok(report.failures());
    }
    let mut runs = ALL_RUNS.to_vec();
    runs.retain(|run| cli.only.is_empty() || cli.only.iter().any(|alert| alert == run.alert));
    let report = alerts::faults(&programs, &runs)?;
    println!("{}", report.table());
    if cli.only.is_empty() {
        save_figures("alerts", &report, &cli.out)?;
    }
    Ok(report.failures())
}
