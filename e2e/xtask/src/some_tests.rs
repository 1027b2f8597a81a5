//! `cargo xtask test -p CRATE NAME`: runs some tests, from the build that the checks use.

use althing_harness::command::{self, run_inherited};
use althing_harness::{Error, Result};
use clap::Args;

use crate::nextest;
use crate::test_build::{self, Packages};

/// Cargo's own `--package` would choose other features. So Cargo is given all packages, and this runner skips the others' tests.
const RUNNER: &str =
    r#"target."cfg(unix)".runner = ["bash", "-c", '[[ $CARGO_PKG_NAME != $ALTHING_TEST_PACKAGE ]] || exec "$@"', "-"]"#;

#[derive(Args)]
#[group(multiple = true, conflicts_with_all = ["seed", "all", "only", "list"])]
pub(crate) struct Selection {
    /// Run only the tests of this crate, and no other check
    #[arg(long, short, value_name = "CRATE")]
    package: Option<String>,
    /// Run only the tests whose path contains this, and no other check
    name: Option<String>,
    /// For the test runner, such as `--ignored`
    #[arg(last = true)]
    flags: Vec<String>,
}

impl Selection {
    pub(crate) fn is_given(&self) -> bool {
        self.package.is_some() || self.name.is_some() || !self.flags.is_empty()
    }
}

/// The smaller build that has this package.
fn packages_with(package: &str) -> Result<Packages> {
    let mut names = Vec::new();
    for packages in [Packages::Product, Packages::Workspace] {
        names = packages.names()?;
        if names.iter().any(|name| name == package) {
            return Ok(packages);
        }
    }
    Err(Error::refused(
        format!("there is no crate `{package}`"),
        format!("choose from {}", names.join(", ")),
    ))
}

/// # Errors
/// The crate is unknown, something does not compile, or a test fails.
pub(crate) fn run(selection: &Selection) -> Result<()> {
    let package = selection.package.as_deref();
    let packages = package.map_or(Ok(Packages::Product), packages_with)?;
    test_build::build(packages)?;
    let mut cargo = nextest::with_test_build(command::cargo(), &["test", "--no-fail-fast", "--quiet"], packages);
    if let Some(package) = package {
        cargo.args(["--config", RUNNER]).env("ALTHING_TEST_PACKAGE", package);
    }
    run_inherited(cargo.arg("--").args(&selection.name).args(&selection.flags))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crate_of_the_product_needs_no_larger_build_and_an_unknown_one_is_refused() {
        assert!(packages_with("althing-raft").unwrap() == Packages::Product);
        assert!(packages_with("althing-sim").unwrap() == Packages::Workspace);
        let refusal = packages_with("althing-*").err().unwrap().to_string();
        assert!(refusal.contains("althing-store"), "{refusal}");
    }
}
