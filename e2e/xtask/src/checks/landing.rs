//! The checks that `cargo xtask ci` adds to `cargo xtask test` for every landing, whatever has changed. They need root, and what
//! `cargo xtask setup --landing` installs.

use std::process::Command;

use althing_harness::command::run_inherited;
use althing_harness::paths;

use super::{Check, CheckResult, CheckRun, Suite, suite};
use crate::test_build::{self, Packages};
use crate::{e2e, lint, tool};

pub(super) const CHECKS: &[Check] = &[
    Check::task("build-all", |_| Ok(test_build::lint(Packages::Workspace)?)),
    Check::task("dependencies", |_| {
        Ok(run_inherited(&mut tool::deny(
            paths::checkout(),
            &tool::OFFLINE_CHECKS,
        )?)?)
    }),
    Check::task("workflows", |_| Ok(lint::workflows()?)),
    Check::task("shell", |_| Ok(lint::shell()?)),
    Check::task("javascript", |_| Ok(lint::javascript()?)),
    Check::task("manifests", |_| manifests()),
    Check::task("every-test-has-a-check", suite::every_test_has_a_check),
    // Among them the manual, and released data and interfaces.
    Check::tests(
        "tooling-tests",
        Suite::Plain("not (PRODUCT | package(althing-sim) | binary_id(althing-e2e::chaos))"),
    ),
    Check::tests(
        "tests-with-tools",
        Suite::Ignored(
            "(PRODUCT | package(xtask) | package(althing-manual) | package(althing-compat) \
             | binary_id(althing-e2e::observability) \
             | (binary_id(althing-e2e::clients) & test(/^(differential|shared_etcd(::examination|::migrate)?)::kept_/)) \
             | (binary_id(althing-e2e::drop_in) & test(/^(image::|takeover_search::kept_)/))) - LONG",
        ),
    ),
    // With the directed tests, which the library has.
    Check::tests(
        "recorded-seeds",
        Suite::Plain(
            "binary_id(althing-sim) | (binary_id(althing-sim::all) & test(/^(coverage|kept_cases|mutants|pitfalls)::/))",
        ),
    ),
    Check::tests(
        "one-chaos-run",
        Suite::Ignored("binary_id(althing-e2e::chaos) & test(/^shards_that_are_cut_and_joined/)"),
    ),
    Check::tests(
        "tenant-sequences",
        Suite::Ignored("binary_id(althing-e2e::tenants) - LONG"),
    ),
    Check::tests_with("story", Suite::Ignored(e2e::STORY), story),
];

fn manifests() -> CheckResult {
    let mut dist = Command::new(test_build::binary("althing-dist")?);
    Ok(run_inherited(dist.args(["manifests", "--check"]))?)
}

fn story(run: &mut CheckRun, suite: Suite) -> CheckResult {
    let options = e2e::Options::of(suite.filterset()?).on_one_bed();
    Ok(e2e::run(&options, &mut run.summaries)?)
}
