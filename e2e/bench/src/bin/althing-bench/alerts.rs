//! `cargo xtask alerts`: builds our three programs, and starts the program `alerts` with them, which checks the options.

use std::path::PathBuf;

use althing_harness::Result;
use clap::Args;

use crate::bench::{build_cli, build_node, build_operator, measure};

#[derive(Args)]
pub(crate) struct Options {
    /// Work for so many minutes without a fault, instead of causing the faults, which takes 40 minutes and needs root.
    #[arg(long, value_name = "MINUTES")]
    quiet_minutes: Option<u64>,
    /// Cause the faults of these alerts only, such as AlthingNoLeader, and keep no figures.
    #[arg(long, value_name = "ALERT", value_delimiter = ',')]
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
    let programs = [
        ("node", options.node.map_or_else(build_node, Ok)?),
        ("operator", options.operator.map_or_else(build_operator, Ok)?),
        ("cli", options.cli.map_or_else(build_cli, Ok)?),
    ];
    let mut arguments = Vec::from(programs.map(|(flag, path)| format!("--{flag}={}", path.display())));
    arguments.extend(
        options
            .quiet_minutes
            .map(|minutes| format!("--quiet-minutes={minutes}")),
    );
    arguments.extend(options.only.iter().map(|alert| format!("--only={alert}")));
    measure("alerts", &arguments, options.out)
}
