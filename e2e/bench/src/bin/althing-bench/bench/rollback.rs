//! `cargo xtask bench rollback`.

use std::path::PathBuf;

use althing_bench::backup::rollback::rollback;
use althing_bench::report::{list, table};
use althing_bench::save_figures;
use althing_harness::Result;

use super::{build_cli, build_node, must_be_above_zero, out_folder};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Size of the small tenant in MiB.
    #[arg(long, default_value_t = 10)]
    small: usize,
    /// Size of the large tenant in MiB. Members and backups take up to twenty times as much on the disk.
    #[arg(long, default_value_t = 1024)]
    large: usize,
    /// Rollbacks of each size.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Path of a built althing, instead of building one.
    #[arg(long)]
    cli: Option<PathBuf>,
    /// Folder for rollback.json [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(super) fn run(args: Args) -> Result<()> {
    must_be_above_zero("rounds and sizes", args.rounds > 0 && args.small > 0 && args.large > 0)?;
    let node = args.node.map_or_else(build_node, Ok)?;
    let cli = args.cli.map_or_else(build_cli, Ok)?;
    let report = rollback([args.small, args.large], args.rounds, &node, &cli)?;
    let mut table = table(["MiB", "longest pause, median ms", "by round", "rollback s"], 0..4);
    for line in &report.lines {
        let median = format!("{:.0}", line.median_pause_ms);
        table.add_row([
            line.megabytes.to_string(),
            median,
            list(&line.pauses_ms, 0),
            list(&line.rollback_seconds, 1),
        ]);
    }
    println!(
        "\n{table}\nthe large tenant pauses {:.2} times as long; the goal is at most 2",
        report.ratio
    );
    save_figures("rollback", &report, &out_folder(args.out)?)
}
