//! `cargo xtask bench sql`.

use std::path::PathBuf;

use althing_bench::sql::{Options, scan};
use althing_harness::Result;
use clap::Args;

use super::flags::{count, finish};
use super::{build_node, build_sql};

#[derive(Args)]
pub(crate) struct Sql {
    /// Number of keys. With ten million, each of three members takes some GiB of memory and of the disk.
    #[arg(long, default_value_t = 10_000_000, value_parser = clap::value_parser!(u64).range(10_000..100_000_000))]
    keys: u64,
    /// Number of shards.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=64))]
    shards: u64,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Path of a built althing-sql, instead of building one.
    #[arg(long)]
    sql: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(super) fn sql(args: Sql) -> Result<()> {
    let report = scan(&Options {
        keys: count(args.keys),
        shards: count(args.shards),
        node: args.node.map_or_else(build_node, Ok)?,
        sql: args.sql.map_or_else(build_sql, Ok)?,
    })?;
    println!("\n{report}");
    finish("sql", &report, &report.goals(), args.out)
}
