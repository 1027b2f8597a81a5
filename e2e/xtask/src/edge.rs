//! `cargo xtask edge`: builds the cache for the edge as a WASI component, and tries the cache wherever it runs.

use std::fs;
use std::path::{Path, PathBuf};

use althing_harness::binaries::{OWN_PROFILE, build_node};
use althing_harness::{Error, Result, edge, host};
use clap::Args;

/// What `cargo xtask edge` takes.
#[derive(Args)]
pub(crate) struct Options {
    /// Write the component to this file, and do not try it
    #[arg(long)]
    out: Option<PathBuf>,
}

/// Builds the component, and writes or tries it.
///
/// # Errors
/// A build fails, the file cannot be written, or the cache says something that was not true.
pub(crate) fn run(options: &Options) -> Result<()> {
    match &options.out {
        Some(file) => fs::copy(edge::component()?, file)
            .map(drop)
            .map_err(Error::io("write", file)),
        None => check(&build_node(OWN_PROFILE)?),
    }
}

/// Builds the component, and tries it with members of this binary.
///
/// # Errors
/// As [`run`].
pub(crate) fn check(node: &Path) -> Result<()> {
    host::require_browser()?;
    edge::try_out(node, &edge::component()?)
}
