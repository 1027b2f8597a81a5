//! `cargo xtask test`, `ci` and `long`: run a fixed list of checks, and print a table of the results.

mod landing;
mod long;
mod product;
mod suite;

use std::error::Error;
use std::process::Command;
use std::time::{Duration, Instant};

use althing_harness::command::{self, run_inherited};
use althing_harness::{paths, random_seed};
use clap::Args;
use comfy_table::{Table, presets::UTF8_NO_BORDERS};

use crate::nextest::TestSummaries;
pub(crate) use long::Part;
use suite::Suite;

#[derive(Args)]
pub(crate) struct Options {
    /// Where all random tests start: a number, or `new` for a seed that is drawn and printed
    #[arg(long, default_value = "1", value_parser = parse_seed)]
    seed: u64,
    /// Go on with all later checks: `test` with `ci`, and `ci` with every part of `long`. Needs `cargo xtask setup`
    #[arg(long)]
    all: bool,
    /// Run only these checks, to whichever set they belong
    #[arg(long, value_name = "CHECK", value_delimiter = ',')]
    only: Vec<String>,
    /// Print which checks would run
    #[arg(long)]
    list: bool,
}

fn parse_seed(text: &str) -> Result<u64, String> {
    match text {
        "new" => Ok(random_seed()),
        number => number
            .parse()
            .map_err(|error| format!("neither a number nor `new`: {error}")),
    }
}

/// The checks that run together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CheckSet {
    /// `cargo xtask test`.
    Product,
    /// `cargo xtask ci`.
    Landing,
    /// `cargo xtask long PART`.
    Long(Part),
}

impl CheckSet {
    /// In the order of `--all`.
    fn all() -> impl Iterator<Item = Self> {
        [Self::Product, Self::Landing]
            .into_iter()
            .chain(Part::all().map(Self::Long))
    }

    fn checks(self) -> &'static [Check] {
        match self {
            Self::Product => product::CHECKS,
            Self::Landing => landing::CHECKS,
            Self::Long(part) => part.checks(),
        }
    }

    /// Its arguments of `cargo xtask`.
    fn task(self) -> String {
        match self {
            Self::Product => "test".to_owned(),
            Self::Landing => "ci".to_owned(),
            Self::Long(part) => format!("long {}", part.name()),
        }
    }
}

/// A check that cannot run has failed.
type CheckResult = Result<(), Box<dyn Error>>;

struct Check {
    name: &'static str,
    work: CheckWork,
}

enum CheckWork {
    /// Runs none of the workspace's tests.
    Task(fn(&mut CheckRun) -> CheckResult),
    /// Runs exactly the tests of the suite.
    Tests(Suite, fn(&mut CheckRun, Suite) -> CheckResult),
}

impl Check {
    const fn task(name: &'static str, run: fn(&mut CheckRun) -> CheckResult) -> Self {
        Self {
            name,
            work: CheckWork::Task(run),
        }
    }

    const fn tests(name: &'static str, suite: Suite) -> Self {
        Self::tests_with(name, suite, suite::run)
    }

    const fn tests_with(name: &'static str, suite: Suite, run: fn(&mut CheckRun, Suite) -> CheckResult) -> Self {
        Self {
            name,
            work: CheckWork::Tests(suite, run),
        }
    }

    fn suite(&self) -> Option<Suite> {
        match self.work {
            CheckWork::Task(_) => None,
            CheckWork::Tests(suite, _) => Some(suite),
        }
    }

    fn run(&self, run: &mut CheckRun) -> CheckResult {
        match self.work {
            CheckWork::Task(task) => task(run),
            CheckWork::Tests(suite, tests) => tests(run, suite),
        }
    }
}

/// What checks are given, and what they leave.
struct CheckRun {
    seed: u64,
    /// That of the running check.
    set: CheckSet,
    summaries: TestSummaries,
}

impl CheckRun {
    fn run_tests(&mut self, mut runner: Command) -> CheckResult {
        let seed = self.seed.to_string();
        println!("random tests start from seed {seed}; `--seed {seed}` repeats them");
        runner.env("PROPTEST_RNG_SEED", &seed).env("ALTHING_SIM_BASE", &seed);
        if matches!(self.set, CheckSet::Long(_)) {
            runner.env("ALTHING_SEARCH", "full");
        }
        Ok(self.summaries.run(runner)?)
    }
}

/// Runs these sets, or what the options ask for instead. Returns whether all checks passed.
///
/// # Errors
/// The options name an unknown check, or nothing is asked for.
pub(crate) fn run(sets: &[CheckSet], options: &Options) -> Result<bool, Box<dyn Error>> {
    Ok(run_checks(&select(sets, options)?, options))
}

fn checks_of(sets: impl Iterator<Item = CheckSet>) -> impl Iterator<Item = (CheckSet, &'static Check)> {
    sets.flat_map(|set| set.checks().iter().map(move |check| (set, check)))
}

fn select(sets: &[CheckSet], options: &Options) -> Result<Vec<(CheckSet, &'static Check)>, String> {
    let mut checks: Vec<_> = checks_of(CheckSet::all()).collect();
    let names: Vec<&str> = checks.iter().map(|(_, check)| check.name).collect();
    if let Some(unknown) = options.only.iter().find(|only| !names.contains(&only.as_str())) {
        return Err(format!(
            "there is no check `{unknown}`; choose from {}",
            names.join(", ")
        ));
    }
    checks.retain(|(set, check)| match (options.only.as_slice(), set) {
        ([], CheckSet::Long(_)) if options.all || options.list && sets.is_empty() => true,
        ([], CheckSet::Landing) if options.all && sets.contains(&CheckSet::Product) => true,
        ([], _) => sets.contains(set),
        (only, _) => only.iter().any(|name| name == check.name),
    });
    if checks.is_empty() {
        let parts: Vec<String> = Part::all().map(Part::name).collect();
        return Err(format!("name a part ({}), or pass --all", parts.join(", ")));
    }
    Ok(checks)
}

/// Runs all checks, also after one has failed.
fn run_checks(checks: &[(CheckSet, &Check)], options: &Options) -> bool {
    let mut table = Table::new();
    table.load_style(UTF8_NO_BORDERS);
    if options.list {
        table.set_header(["check", "cargo xtask"]);
        table.add_rows(checks.iter().map(|(set, check)| [check.name.to_owned(), set.task()]));
        println!("{table}");
        return true;
    }
    table.set_header(["check", "result", "time"]);
    let mut run = CheckRun {
        seed: options.seed,
        set: CheckSet::Product,
        summaries: TestSummaries::default(),
    };
    let (mut passed, begun) = (true, Instant::now());
    for (set, check) in checks {
        println!("\n=== {}", check.name);
        run.set = *set;
        let begun = Instant::now();
        let outcome = check.run(&mut run).inspect_err(|error| eprintln!("{error}"));
        passed &= outcome.is_ok();
        table.add_row([check.name, verdict(outcome.is_ok()), &time(begun.elapsed())]);
    }
    table.add_row(["all", verdict(passed), &time(begun.elapsed())]);
    println!("\n{table}\n");
    // Last, as the test runners wrote them: what reads this output looks for them at the end.
    run.summaries.print();
    passed
}

fn verdict(passed: bool) -> &'static str {
    if passed { "passed" } else { "FAILED" }
}

fn time(duration: Duration) -> String {
    let seconds = duration.as_secs();
    format!("{}:{:02}", seconds / 60, seconds % 60)
}

fn cargo(arguments: &[&str]) -> CheckResult {
    Ok(run_inherited(
        command::cargo().args(arguments).current_dir(paths::checkout()),
    )?)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn options(all: bool, only: &[&str]) -> Options {
        Options {
            seed: 1,
            all,
            only: only.iter().map(ToString::to_string).collect(),
            list: false,
        }
    }

    fn selected(sets: &[CheckSet], options: &Options) -> Vec<&'static str> {
        let checks = select(sets, options).unwrap();
        checks.iter().map(|(_, check)| check.name).collect()
    }

    #[test]
    fn one_failed_check_fails_the_run() {
        let (bad, good) = (
            Check::task("bad", |_| Err("no".into())),
            Check::task("good", |_| Ok(())),
        );
        let [bad, good] = [&bad, &good].map(|check| (CheckSet::Landing, check));
        assert!(!run_checks(&[bad, good], &options(false, &[])));
        assert!(run_checks(&[good], &options(false, &[])));
    }

    #[test]
    fn all_is_the_sum_of_the_sets_and_no_name_is_used_twice() {
        let sum: Vec<_> = CheckSet::all()
            .flat_map(|set| selected(&[set], &options(false, &[])))
            .collect();
        assert_eq!(selected(&[CheckSet::Product], &options(true, &[])), sum);
        let after_product = &sum[product::CHECKS.len()..];
        assert_eq!(selected(&[CheckSet::Landing], &options(true, &[])), after_product);
        assert_eq!(
            selected(&[], &options(true, &[])),
            &after_product[landing::CHECKS.len()..]
        );
        assert_eq!(BTreeSet::from_iter(&sum).len(), sum.len(), "{sum:?}");
    }

    #[test]
    fn only_finds_a_check_in_any_set_and_refuses_an_unknown_one() {
        let landing = [CheckSet::Landing];
        assert_eq!(selected(&landing, &options(false, &["sql", "shell"])), ["shell", "sql"]);
        let error = select(&landing, &options(false, &["sgl"])).err().unwrap();
        assert!(error.contains("`sgl`; choose from format, build"), "{error}");
        let error = select(&[], &options(false, &[])).err().unwrap();
        assert!(error.contains("name a part (kubernetes"), "{error}");
    }

    #[test]
    fn the_scheduled_workflow_runs_every_part() {
        let workflow = std::fs::read_to_string(paths::checkout().join(".github/workflows/scheduled.yml")).unwrap();
        let parts: Vec<String> = Part::all().map(Part::name).collect();
        assert!(workflow.contains(&format!("part: [{}]", parts.join(", "))), "{parts:?}");
    }
}
