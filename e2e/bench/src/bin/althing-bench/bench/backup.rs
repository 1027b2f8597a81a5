//! `cargo xtask bench backup`.

use std::path::PathBuf;

use althing_bench::backup;
use althing_harness::Result;
use clap::Args;

use super::flags::{count, finish, parse_seconds};
use super::{build_cli, build_node};

#[derive(Args)]
pub(crate) struct Backup {
    /// Size of all values in MiB. Six members and the backup take up to twenty times as much on the disk.
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u64).range(1..=1_048_576))]
    megabytes: u64,
    /// Length of the measurement without a backup in seconds.
    #[arg(long, default_value_t = 10.0, value_parser = parse_seconds)]
    seconds: f64,
    /// Back up to this S3 server too, such as http://127.0.0.1:7070; docs/reference/benchmarks.md says how to start one.
    #[arg(long, value_name = "URL")]
    s3: Option<String>,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Path of a built althing, instead of building one.
    #[arg(long)]
    cli: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(super) fn backup(args: Backup) -> Result<()> {
    let report = backup::backup(&backup::Options {
        megabytes: count(args.megabytes),
        seconds: args.seconds,
        s3: args.s3,
        node: args.node.map_or_else(build_node, Ok)?,
        cli: args.cli.map_or_else(build_cli, Ok)?,
    })?;
    println!(
        "\nA keyspace of {} MiB in {} members, backed up while clients write, and restored into as many new members:\n{}\n",
        report.setting.megabytes,
        report.setting.place.members,
        report.table()
    );
    finish("backup", &report, &[], args.out)
}
