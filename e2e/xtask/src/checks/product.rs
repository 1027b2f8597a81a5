//! The checks of `cargo xtask test`. They need Rust and a C compiler, and install nothing.

use althing_harness::command;

use super::{Check, CheckResult, CheckRun, Suite, cargo};
use crate::nextest;
use crate::test_build::{self, Packages};

/// What [`tests`] runs.
pub(super) const TESTS: Suite = Suite::Plain("PRODUCT");

pub(super) const CHECKS: &[Check] = &[
    Check::task("format", |_| cargo(&["fmt", "--all", "--check"])),
    Check::task("build", |_| Ok(test_build::lint(Packages::Product)?)),
    Check::tests_with("tests", TESTS, |run, _| tests(run)),
];

/// Parts of the names of tests that need the machine for themselves. `.config/nextest.toml` tells nextest the same.
const EXCLUSIVE: [&str; 10] = [
    "a_leader_whose_disk_does_not_answer",
    "shards::clients_that_want_the_same_keys",
    "shards::shards_under_transactions",
    "three_members_become_eleven",
    "lost_voters::",
    "batches::six_hundred_",
    "bad_input::clients_that_stop_in_the_middle",
    "no_flood_of_one_tenant",
    "whatever_ails_the_meta_leader",
    "writes_that_wait_for_admission",
];

/// Without nextest, Cargo runs the same tests: building nextest would take longer than it saves.
fn tests(run: &mut CheckRun) -> CheckResult {
    if let Ok(mut runner) = nextest::command("run", Packages::Product) {
        runner.arg(nextest::test_threads());
        return run.run_tests(runner);
    }
    let cargo = || nextest::with_test_build(command::cargo(), &["test", "--no-fail-fast"], Packages::Product);
    let (mut together, mut alone) = (cargo(), cargo());
    together.args(["--", &nextest::test_threads()]);
    together.args(EXCLUSIVE.map(|name| format!("--skip={name}")));
    alone.args(["--quiet", "--", "--test-threads=1"]).args(EXCLUSIVE);
    let outcome = run.run_tests(together);
    run.run_tests(alone).and(outcome)
}

#[cfg(test)]
mod tests {
    use althing_harness::paths::checkout;

    use super::*;

    #[test]
    fn both_runners_give_the_machine_to_the_same_tests() {
        let settings = std::fs::read_to_string(checkout().join(".config/nextest.toml")).unwrap();
        let filter = settings.split("\"\"\"").nth(1).unwrap();
        let names = filter.split("test(").skip(1);
        let names: Vec<&str> = names.map(|name| name.split_once(')').unwrap().0).collect();
        assert_eq!(names, EXCLUSIVE);
    }
}
