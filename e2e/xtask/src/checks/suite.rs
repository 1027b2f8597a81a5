//! Selections of the workspace's tests, and the proof that every test belongs to one.

use std::process::Command;

use althing_harness::command::run as run_quietly;

use super::{CheckResult, CheckRun, CheckSet, checks_of};
use crate::nextest;
use crate::test_build::{self, Packages};
use crate::tool;

/// Ignored tests that are no checks: the subprocesses of other tests, and recorders of fixtures and pictures.
const HELPERS: &str = "test(/(^|::)helper_/) | (binary_id(althing-e2e::kubernetes) & test(/^n_pictures::/))";

/// Stands in a filterset for the workspace's `default-members`.
const PRODUCT: &str = "PRODUCT";
/// Stands in a filterset for the tests that take minutes.
const LONG: (&str, &str) = ("LONG", "test(/(^|::)long_/)");

/// Tests, by a filterset of nextest in which [`PRODUCT`] and [`LONG`] may stand. It never has [`HELPERS`].
#[derive(Clone, Copy)]
pub(super) enum Suite {
    /// Those without `#[ignore]`.
    Plain(&'static str),
    Ignored(&'static str),
    All(&'static str),
}

impl Suite {
    pub(super) fn filterset(self) -> althing_harness::Result<String> {
        let (Self::Plain(text) | Self::Ignored(text) | Self::All(text)) = self;
        let text = text.replace(LONG.0, LONG.1);
        let text = if text.contains(PRODUCT) {
            text.replace(PRODUCT, &product()?)
        } else {
            text
        };
        Ok(match self {
            Self::Plain(_) => format!("({text})"),
            Self::Ignored(_) | Self::All(_) => format!("(({text}) - ({HELPERS}))"),
        })
    }

    /// The value of nextest's `--run-ignored`.
    fn run_ignored(self) -> &'static str {
        match self {
            Self::Plain(_) => "default",
            Self::Ignored(_) => "only",
            Self::All(_) => "all",
        }
    }

    /// The command that runs it. It fails if the suite is empty.
    pub(super) fn runner(self) -> althing_harness::Result<Command> {
        test_build::build(Packages::Workspace)?;
        let mut nextest = nextest::command("run", Packages::Workspace)?;
        nextest.args(["--run-ignored", self.run_ignored(), "-E", &self.filterset()?]);
        nextest.arg(nextest::test_threads());
        nextest.env("MDBOOK", tool::path("mdbook")?);
        Ok(nextest)
    }
}

pub(super) fn run(run: &mut CheckRun, suite: Suite) -> CheckResult {
    run.run_tests(suite.runner()?)
}

fn product() -> althing_harness::Result<String> {
    let names = Packages::Product.names()?.into_iter();
    let packages: Vec<String> = names.map(|name| format!("package({name})")).collect();
    Ok(format!("({})", packages.join(" | ")))
}

/// The tests that none of these suites has, other than [`HELPERS`], one per line.
fn unassigned(suites: &[Suite]) -> althing_harness::Result<String> {
    let mut left = String::new();
    for (kind, exempt) in [("default", "none()"), ("only", HELPERS)] {
        let mut assigned = vec![exempt.to_owned()];
        for suite in suites {
            if [kind, "all"].contains(&suite.run_ignored()) {
                assigned.push(suite.filterset()?);
            }
        }
        let mut list = nextest::command("list", Packages::Workspace)?;
        list.args(["--message-format=oneline", "--run-ignored", kind]);
        left += &run_quietly(list.args(["-E", &format!("not ({})", assigned.join(" | "))]))?;
    }
    Ok(left)
}

/// Fails if a test belongs neither to the landing set nor to a part of `cargo xtask long`.
pub(super) fn every_test_has_a_check(_: &mut CheckRun) -> CheckResult {
    test_build::build(Packages::Workspace)?;
    let suites: Vec<Suite> = checks_of(CheckSet::all())
        .filter_map(|(_, check)| check.suite())
        .collect();
    match unassigned(&suites)?.trim() {
        "" => Ok(()),
        tests => Err(format!("no check runs these tests; add them to one in e2e/xtask/src/checks:\n{tests}").into()),
    }
}
