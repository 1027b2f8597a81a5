//! `cargo xtask sql`: builds and tests `althing-sql`, which is a workspace of its own, and asks it with real clients.

mod kinds;

use std::path::PathBuf;
use std::process::Command;

use althing_harness::command::{self, run_inherited};
use althing_harness::{Result, host, paths};
use clap::Args;

use crate::{test_programs, tool};

/// What `cargo xtask sql` takes.
#[derive(Args)]
pub(crate) struct Options {
    /// Install Java and its driver for Postgres. Where they are installed, they are used without this flag too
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
    let mut cargo = command::cargo();
    cargo
        .args(arguments)
        .current_dir(folder())
        .env("CARGO_TARGET_DIR", target())
        .env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver")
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
    host::install_sql_clients(options.jdbc)?;
    check()
}

fn build() -> Result<()> {
    run_inherited(&mut cargo(&["build", "--locked", "--all-targets"]))
}

/// All checks of the program. [`crate::changes::SQL`] says what they depend on.
///
/// # Errors
/// A check fails.
pub(crate) fn check() -> Result<()> {
    host::install_sql_clients(false)?;
    run_inherited(&mut cargo(&["fmt", "--check"]))?;
    run_inherited(&mut tool::deny(&folder(), &tool::OFFLINE_CHECKS)?)?;
    build()?;
    let mut test = cargo(&["test", "--locked", "--quiet"]);
    // Objects to read, and what they are in JSON. Without Go, that test does nothing.
    if let Ok(api) = kinds::api() {
        test.env("KUBERNETES_API", api.folder);
    }
    run_inherited(&mut test)?;
    // With the features of `cargo xtask test`, so that nothing is built twice. The command line lies beside the node.
    let node = match std::env::var_os("ALTHING_NODE_BINARY") {
        Some(node) => node.into(),
        None => test_programs::build()?.folder.join("althing-node"),
    };
    let mut clients = command::cargo();
    clients
        .args(["test", "--workspace", "--locked", "--quiet", "--test", "clients"])
        .args(["--", "--ignored", "--nocapture", "sql::"])
        .env("ALTHING_NODE_BINARY", node)
        .env("ALTHING_SQL_BINARY", target().join("debug/althing-sql"));
    run_inherited(clients.current_dir(paths::checkout()))
}

/// Builds the program as `cargo install` does, and returns its path.
///
/// # Errors
/// It does not build.
pub(crate) fn build_optimised() -> Result<PathBuf> {
    run_inherited(&mut cargo(&["build", "--locked", "--release"]))?;
    Ok(target().join("release/althing-sql"))
}
