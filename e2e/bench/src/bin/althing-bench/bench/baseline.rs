//! `cargo xtask bench baseline`.

use std::path::PathBuf;

use althing_bench::baseline::{Part, compare};
use althing_harness::Result;

use super::build_node;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// What to measure.
    part: Part,
    /// Path of the earlier althing-node.
    #[arg(long)]
    before: PathBuf,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
}

pub(super) fn run(args: Args) -> Result<()> {
    let node = args.node.map_or_else(build_node, Ok)?;
    println!("{}", compare(args.part, [&args.before, &node])?);
    Ok(())
}
