//! Builds the tests and the binaries that they start. Clippy runs in the same compilation, so nothing is compiled twice.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use althing_harness::command::{self, run};
use althing_harness::{Error, Result, paths};
use serde_json::Value;

use crate::tool;

/// The packages of a build.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Packages {
    /// The workspace's `default-members`.
    Product,
    /// Also the simulator and the crates in `e2e`.
    Workspace,
}

impl Packages {
    /// Cargo's arguments that choose them. Any other choice gives the libraries other features, and builds them again.
    pub(crate) fn arguments(self) -> &'static [&'static str] {
        match self {
            Self::Product => &["--locked"],
            Self::Workspace => &["--locked", "--workspace"],
        }
    }

    pub(crate) fn names(self) -> Result<Vec<String>> {
        let mut tree = command::cargo();
        tree.args(["tree", "--depth=0", "--prefix=none"]).args(self.arguments());
        let listed = run(tree.current_dir(paths::checkout()))?;
        let names = listed.lines().filter_map(|line| line.split_whitespace().next());
        Ok(names.map(str::to_owned).collect())
    }
}

/// Cargo, as all builds and runs of tests must call it.
pub(crate) fn cargo() -> Command {
    let mut cargo = command::linting_cargo();
    // A developer's own, such as sccache, stays.
    if std::env::var_os("RUSTC_WRAPPER").is_none() {
        cargo.env("RUSTC_WRAPPER", paths::checkout().join(".cargo/unoptimised-tests"));
    }
    cargo
}

/// Builds the packages, and returns the number of warnings.
///
/// # Errors
/// Something does not compile.
pub(crate) fn build(packages: Packages) -> Result<usize> {
    let cargo = || {
        let mut cargo = cargo();
        cargo
            .args(["build", "--bins", "--tests"])
            // No test runs them; they are built for their lints.
            .args((packages == Packages::Workspace).then_some("--examples"))
            .args(packages.arguments())
            .current_dir(paths::checkout());
        cargo
    };
    run(cargo().stderr(Stdio::inherit()))?;
    // Nothing is left to build, and Cargo repeats the warnings. `-D warnings` would keep the tests from running.
    Ok(count_warnings(&run(cargo().arg("--message-format=json"))?))
}

/// As [`build`].
///
/// # Errors
/// Something does not compile, or has a warning.
pub(crate) fn lint(packages: Packages) -> Result<()> {
    match build(packages)? {
        0 => Ok(()),
        count => Err(Error::refused(format!("warnings: {count}"), "they are printed above")),
    }
}

/// The directory into which [`build`] puts binaries.
pub(crate) fn directory() -> PathBuf {
    tool::target_folder().join("debug")
}

/// Builds the workspace, and returns the path of one of its binaries.
///
/// # Errors
/// As [`build`].
pub(crate) fn binary(name: &str) -> Result<PathBuf> {
    build(Packages::Workspace).map(|_| directory().join(name))
}

fn count_warnings(messages: &str) -> usize {
    let warnings: BTreeSet<String> = messages
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
        .filter(|line| line["message"]["level"] == "warning")
        .map(|line| line["message"]["rendered"].to_string())
        .collect();
    warnings.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each package of a build, with its features.
    fn features(packages: Packages, edges: &str) -> BTreeSet<String> {
        let mut tree = command::cargo();
        tree.args(["tree", "--prefix=none", "--format={p} {f}", "--edges", edges]);
        let listed = run(tree.args(packages.arguments()).current_dir(paths::checkout())).unwrap();
        listed.lines().map(|line| line.replace(" (*)", "")).collect()
    }

    #[test]
    fn the_workspace_reuses_all_that_was_built_for_the_products_tests() {
        let [product, all] = [Packages::Product, Packages::Workspace].map(|of| features(of, "normal,build,dev"));
        let twice: Vec<_> = product.difference(&all).collect();
        assert!(
            twice.is_empty(),
            "add the missing features to the dev-dependencies in node/Cargo.toml: {twice:?}"
        );
    }

    #[test]
    fn no_dependency_of_the_products_macros_alone_is_one_of_another_crates_code() {
        let [product, all] =
            [Packages::Product, Packages::Workspace].map(|of| features(of, "normal,dev,no-proc-macro"));
        let built = features(Packages::Product, "normal,build,dev");
        let twice: Vec<_> = all.difference(&product).filter(|line| built.contains(*line)).collect();
        assert!(
            twice.is_empty(),
            "add these to the dev-dependencies in node/Cargo.toml: {twice:?}"
        );
    }

    #[test]
    fn only_tests_switch_on_mutants_and_failpoints() {
        for feature in ["mutants", "failpoints"] {
            let has = |edges| {
                features(Packages::Product, edges)
                    .iter()
                    .any(|line| line.contains(feature))
            };
            assert!(has("normal,dev") && !has("normal"), "{feature}");
        }
    }

    #[test]
    fn a_warning_of_a_library_and_of_its_tests_counts_once() {
        let messages = r#"
            {"reason":"compiler-artifact","target":{"name":"a"}}
            {"reason":"compiler-message","message":{"level":"warning","rendered":"unused a"}}
            {"reason":"compiler-message","message":{"level":"warning","rendered":"unused a"}}
            {"reason":"compiler-message","message":{"level":"warning","rendered":"unused b"}}
            {"reason":"compiler-message","message":{"level":"note","rendered":"c"}}
        "#;
        assert_eq!(count_warnings(messages), 2);
    }
}
