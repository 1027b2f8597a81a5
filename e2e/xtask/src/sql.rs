//! `cargo xtask sql`: builds and tests `althing-sql`, which is a workspace of its own, and asks it with real clients.

mod kinds;

use std::path::PathBuf;
use std::process::Command;

use althing_harness::command::{self, run_inherited};
use althing_harness::{Result, host, paths};
use clap::Args;

use crate::nextest::{self, TestSummaries};
use crate::test_build::{self, Packages};
use crate::tool;

/// nextest's filterset for the tests of the main workspace that run `althing-sql`.
pub(crate) const CLIENT_TESTS: &str = "(binary_id(althing-e2e::clients) & test(/^sql::/))";

/// What `cargo xtask sql` takes.
#[derive(Args)]
pub(crate) struct Options {
    /// Has no effect: `cargo xtask setup` installs Java and its driver for Postgres
    #[arg(long)]
    jdbc: bool,
    /// Only build the program and its tests
    #[arg(long)]
    build: bool,
    /// Instead write which fields Kubernetes' objects have, for the version that the tests run
    #[arg(long)]
    kinds: bool,
}

/// The folder of the workspace.
fn folder() -> PathBuf {
    paths::checkout().join("sql")
}

/// Where it is built: below the project's own builds, so that a cache of them has it too.
fn target() -> PathBuf {
    tool::target_folder().join("sql")
}

/// A command in the workspace. It lints what it builds: `cargo clippy` would go through all of DataFusion once more.
fn cargo(arguments: &[&str]) -> Command {
    let mut cargo = command::linting_cargo();
    cargo
        .args(arguments)
        .current_dir(folder())
        .env("CARGO_TARGET_DIR", target())
        .env("CLIPPY_ARGS", "-Dwarnings");
    cargo
}

/// Checks and tests the program, or writes its table of fields.
///
/// # Errors
/// A check fails, or the API of Kubernetes cannot be read.
pub(crate) fn run(options: &Options) -> Result<()> {
    if options.kinds {
        return kinds::write(&folder().join("src/decode/kinds.txt"));
    }
    if options.build {
        return build();
    }
    check(&mut TestSummaries::default())
}

fn build() -> Result<()> {
    run_inherited(&mut cargo(&["build", "--locked", "--all-targets"]))
}

/// All checks of the program.
///
/// # Errors
/// A check fails.
pub(crate) fn check(summaries: &mut TestSummaries) -> Result<()> {
    host::require_sql_clients()?;
    run_inherited(&mut cargo(&["fmt", "--check"]))?;
    run_inherited(&mut tool::deny(&folder(), &tool::OFFLINE_CHECKS)?)?;
    build()?;
    let mut test = cargo(&["test", "--locked", "--quiet", "--", "--include-ignored"]);
    // Objects to read, and what they are in JSON.
    test.env("KUBERNETES_API", kinds::api()?.folder);
    summaries.run(test)?;
    test_build::build(Packages::Workspace)?;
    let mut clients = nextest::command("run", Packages::Workspace)?;
    clients
        .args(["--run-ignored=only", "-E", CLIENT_TESTS])
        .env("ALTHING_SQL_BINARY", target().join("debug/althing-sql"));
    summaries.run(clients)
}
