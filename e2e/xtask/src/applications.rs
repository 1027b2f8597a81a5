//! `cargo xtask applications`: runs programs that keep their state in etcd.

use std::path::Path;

use althing_harness::binaries::{Binaries, build_node};
use althing_harness::{Error, Result, applications};
use clap::Args;

/// What `cargo xtask applications` takes.
#[derive(Args)]
pub(crate) struct Options {
    /// Part of an application's name, such as patroni; all of them if not given
    #[arg(default_value = "")]
    filter: String,
    /// Run them with etcd itself
    #[arg(long)]
    etcd: bool,
    /// Cargo profile of the member's program
    #[arg(long, default_value = "dev")]
    profile: String,
}

/// Runs the applications one after another, also after one has failed.
///
/// # Errors
/// One fails, or something does not build.
pub(crate) fn run(options: &Options) -> Result<()> {
    let program = if options.etcd {
        Binaries::build_family("etcd")?.path("etcd")
    } else {
        build_node(&options.profile)?
    };
    run_with(&program, &options.filter)
}

/// As [`run`], with this binary as `etcd`.
///
/// # Errors
/// As [`run`].
pub(crate) fn run_with(program: &Path, filter: &str) -> Result<()> {
    let mut failed = Vec::new();
    for application in applications::build(filter)? {
        println!("\n=== {}", application.name);
        if let Err(error) = application.run(program) {
            eprintln!("{error}");
            failed.push(application.name);
        }
    }
    if failed.is_empty() {
        return Ok(());
    }
    Err(Error::refused(
        format!("failed: {}", failed.join(", ")),
        "see above; `--etcd` shows whether they work with etcd here",
    ))
}
