//! `cargo xtask bench capacity`.

use std::path::PathBuf;

use althing_bench::capacity::{Options, capacity};
use althing_bench::report::table;
use althing_bench::save_figures;
use althing_harness::Result;

use super::{build_node, must_be_above_zero, out_folder};

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    options: Options,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Folder for capacity-MIB.json [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(super) fn run(Args { options, node, out }: Args) -> Result<()> {
    let are_positive = options.gib >= 0.001 && options.tenants > 0 && options.updates_at_once > 0;
    must_be_above_zero("the size, tenants and updates at once", are_positive)?;
    let report = capacity(&options, &node.map_or_else(build_node, Ok)?)?;
    let mut cold = table(["cold", "seconds", "disk reads", "MiB"], 1..4);
    for (what, reads) in [("start", Some(report.start)), ("read of all values", report.full_read)] {
        cold.add_rows(reads.map(|reads| {
            let [seconds, mib] = [reads.seconds, reads.read_mib].map(|figure| format!("{figure:.1}"));
            [what.to_owned(), seconds, reads.reads.to_string(), mib]
        }));
    }
    let mut files = table(["live, MiB", "store's files over that", "all files, MiB"], 0..3);
    for sizes in std::iter::once(&report.written).chain(&report.updates) {
        files.add_row([sizes.live_mib, sizes.ratio, sizes.volume_mib].map(|figure| format!("{figure:.2}")));
    }
    println!("\n{cold}\n\n{files}\n");
    save_figures(
        &format!("capacity-{:.0}", options.gib * 1024.0),
        &report,
        &out_folder(out)?,
    )
}
