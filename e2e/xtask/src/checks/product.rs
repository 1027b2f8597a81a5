//! The checks of `cargo xtask test`. They need Rust and a C compiler, and install nothing.

use althing_harness::command;

use super::{Check, CheckResult, CheckRun, cargo};
use crate::nextest;
use crate::test_build::{self, Packages};

pub(super) const CHECKS: &[Check] = &[
    Check::always("format", |_| cargo(&["fmt", "--all", "--check"])),
    Check::always("build", |_| Ok(test_build::lint(Packages::Product)?)),
    Check::always("tests", tests),
];

/// Without nextest, Cargo runs the same tests: building nextest would take longer than it saves.
fn tests(run: &mut CheckRun) -> CheckResult {
    let with_cargo = |_| nextest::with_test_build(command::cargo(), &["test", "--no-fail-fast"], Packages::Product);
    run.run_tests(nextest::command("run", Packages::Product).unwrap_or_else(with_cargo))
}
