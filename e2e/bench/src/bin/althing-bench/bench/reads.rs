//! `cargo xtask bench reads`.

use std::path::PathBuf;

use althing_bench::reads::report::{Latency, ModeLine, Report};
use althing_bench::reads::{self, Options, chart};
use althing_bench::report::{list, table};
use althing_harness::{Error, Result};
use clap::Args;
use comfy_table::Table;

use super::flags::count;
use super::{build_node, out_folder, write, write_json};

#[derive(Args)]
pub(crate) struct Reads {
    /// Number of turns of every mode.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u64).range(1..=20))]
    rounds: u64,
    /// Length of a turn in seconds.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Puts per thousand requests; the others are gets.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..=1000))]
    writes_per_mille: u16,
    /// Number of times that a responder is killed, and that the roster changes and changes back.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=20))]
    trials: u64,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Folder for reads.json and reads.svg [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(super) fn run(cli: Reads) -> Result<()> {
    let report = reads::reads(&Options {
        rounds: count(cli.rounds),
        seconds: cli.seconds,
        writes_per_mille: cli.writes_per_mille,
        trials: count(cli.trials),
        node: cli.node.map_or_else(build_node, Ok)?,
    })?;
    let out = out_folder(cli.out)?;
    write_json(&out.join("reads.json"), &report)?;
    write(&out.join("reads.svg"), &chart::svg(&report))?;
    println!("\n{}\n\n{}\n", latencies(&report), costs(&report));
    print_trials(&report);
    println!("reads.json and reads.svg are in {}", out.display());
    let worthless = || Error::refused("the history is not linearizable", "report this as a bug");
    report.judged.linearizable.then_some(()).ok_or_else(worthless)
}

/// Latencies by site and mode.
fn latencies(report: &Report) -> Table {
    let header = [
        "site", "reads by", "reads", "mean ms", "p50 ms", "p99 ms", "writes", "mean ms", "p50 ms", "p99 ms",
    ];
    let mut table = table(header, 2..10);
    let figures = |latency: &Latency| {
        [
            latency.count.to_string(),
            format!("{:.2}", latency.mean_ms),
            format!("{:.2}", latency.p50_ms),
            format!("{:.2}", latency.p99_ms),
        ]
    };
    for (site, name) in report.setting.distances.sites.iter().enumerate() {
        for (at, mode) in report.modes.iter().enumerate() {
            let line = &mode.sites[site];
            let names = [if at == 0 { name } else { "" }, mode.mode].map(str::to_owned);
            table.add_row(
                names
                    .into_iter()
                    .chain(figures(&line.reads))
                    .chain(figures(&line.writes)),
            );
        }
    }
    table
}

/// Means over all sites, and the cost of reads.
fn costs(report: &Report) -> Table {
    let header = [
        "all sites, reads by",
        "mean read ms",
        "by round",
        "mean write ms",
        "failed",
        "messages/read",
        "bytes/read",
        "answered locally",
    ];
    let mut table = table(header, 1..8);
    for ModeLine {
        mode,
        mean_read_ms,
        mean_write_ms,
        rounds,
        failed,
        messages_per_read,
        bytes_per_read,
        local_share,
        ..
    } in &report.modes
    {
        table.add_row([
            (*mode).to_owned(),
            format!("{mean_read_ms:.2}"),
            list(rounds, 2),
            format!("{mean_write_ms:.2}"),
            failed.to_string(),
            format!("{messages_per_read:.3}"),
            format!("{bytes_per_read:.1}"),
            format!("{:.2} %", local_share * 100.0),
        ]);
    }
    table
}

fn print_trials(report: &Report) {
    let list = |values: &[f64], digits: usize| {
        let texts: Vec<String> = values.iter().map(|value| format!("{value:.digits$}")).collect();
        texts.join(", ")
    };
    println!(
        "{} killed: no write was acknowledged for {} ms",
        report.killed.site,
        list(&report.killed.write_gaps_ms, 0)
    );
    println!(
        "planned change of the roster: {} ms = {} of the longest round trips",
        list(&report.changes.took_ms, 0),
        list(&report.changes.took_rtts, 2)
    );
    println!(
        "  no write was acknowledged for {} ms meanwhile; without changes, for {:.0} ms at most",
        list(&report.changes.write_gaps_ms, 0),
        report.changes.calm_gap_ms
    );
    println!(
        "leader leases' mean read latency is {:.1}x that of roster leases, {:.1}x that of those that wait for their own keys",
        report.faster, report.faster_own_keys
    );
    println!("{} requests judged", report.judged.requests);
    for goal in &report.goals {
        println!("{goal}");
    }
}
