//! The flags that several benchmarks have, and how each one ends.

use std::path::PathBuf;

use althing_bench::report::{Goal, System};
use althing_harness::Result;
use clap::Args;
use serde::Serialize;

use super::{build_node, out_folder};

#[derive(Args)]
pub(super) struct Common {
    /// Measure Althing only, for a quick look.
    #[arg(long)]
    pub(super) without_etcd: bool,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    pub(super) node: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    pub(super) out: Option<PathBuf>,
}

impl Common {
    pub(super) fn node(&self) -> Result<PathBuf> {
        self.node.clone().map_or_else(build_node, Ok)
    }

    pub(super) fn systems(&self) -> Vec<System> {
        if self.without_etcd {
            vec![System::Althing]
        } else {
            System::BOTH.to_vec()
        }
    }
}

pub(super) fn parse_seconds(text: &str) -> std::result::Result<f64, String> {
    let seconds = text
        .parse::<f64>()
        .ok()
        .filter(|seconds| (0.1..=600.0).contains(seconds));
    seconds.ok_or_else(|| "choose from 0.1 to 600".to_owned())
}

pub(crate) fn count(number: u64) -> usize {
    usize::try_from(number).expect("invariant: the range of the flag")
}

/// Prints the goals, and writes the report.
pub(super) fn finish(name: &str, report: &impl Serialize, goals: &[Goal], out: Option<PathBuf>) -> Result<()> {
    for goal in goals {
        println!("{goal}");
    }
    althing_bench::save_figures(name, report, &out_folder(out)?)
}
