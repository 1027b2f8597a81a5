//! `cargo xtask bench sql`.

use std::path::PathBuf;

use althing_bench::sql::{Options, scan};
use althing_harness::Result;
use clap::Args;

use super::{count, finish};

#[derive(Args)]
pub(super) struct Sql {
    /// Number of keys.
    #[arg(long, value_parser = clap::value_parser!(u64).range(10_000..100_000_000))]
    keys: u64,
    /// Number of shards.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=64))]
    shards: u64,
    /// Program of our members.
    #[arg(long)]
    node: PathBuf,
    /// The program that scans.
    #[arg(long)]
    sql: PathBuf,
    /// Folder for the figures.
    #[arg(long)]
    out: PathBuf,
}

pub(super) fn sql(args: Sql) -> Result<()> {
    let report = scan(&Options {
        keys: count(args.keys),
        shards: count(args.shards),
        node: args.node,
        sql: args.sql,
    })?;
    println!("\n{report}");
    finish("sql", &report, &report.goals(), &args.out)
}
