//! `cargo xtask test` and `cargo xtask ci`: run a list of checks, and print a table of the results.

mod ci;
mod product;

use std::error::Error;
use std::process::Command;
use std::time::{Duration, Instant};

use althing_harness::command::{self, run_inherited};
use althing_harness::{paths, random_seed};
use clap::Args;
use comfy_table::{Table, presets::UTF8_NO_BORDERS};

use crate::changes::ChangeSet;
use crate::changes::scopes::Scope;
use crate::nextest::TestSummaries;

#[derive(Args)]
pub(crate) struct Options {
    /// Where all random tests start: a number, or `new` for a seed that is drawn and printed
    #[arg(long, default_value = "1", value_parser = parse_seed)]
    seed: u64,
    /// Run all checks of CI whatever has changed, with the long tests, and the scenarios on the release build. Needs
    /// `cargo xtask setup`
    #[arg(long)]
    all: bool,
    /// Run only these checks, whatever has changed
    #[arg(long, value_name = "CHECK", value_delimiter = ',')]
    only: Vec<String>,
    /// Print which checks would run, and why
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

/// A check that cannot run has failed.
type CheckResult = Result<(), Box<dyn Error>>;

struct Check {
    name: &'static str,
    /// `None`: it always runs.
    scope: Option<&'static Scope>,
    run: fn(&mut CheckRun) -> CheckResult,
}

impl Check {
    const fn always(name: &'static str, run: fn(&mut CheckRun) -> CheckResult) -> Self {
        Self { name, scope: None, run }
    }

    const fn long(name: &'static str, scope: &'static Scope, run: fn(&mut CheckRun) -> CheckResult) -> Self {
        Self {
            name,
            scope: Some(scope),
            run,
        }
    }
}

/// What checks are given, and what they leave.
struct CheckRun {
    options: Options,
    /// `None`: changes do not count.
    changes: Option<ChangeSet>,
    summaries: TestSummaries,
}

impl CheckRun {
    /// Why a check runs, if it does.
    fn reason_for(&self, name: &str, scope: Option<&Scope>) -> Option<String> {
        if !self.options.only.is_empty() {
            return self.options.only.iter().any(|only| only == name).then(String::new);
        }
        match (&self.changes, scope) {
            (Some(changes), Some(scope)) => changes.reason_for(scope),
            (None, _) | (_, None) => Some(String::new()),
        }
    }

    fn run_tests(&mut self, mut runner: Command) -> CheckResult {
        let seed = self.options.seed.to_string();
        println!("random tests start from seed {seed}; `--seed {seed}` repeats them");
        runner.env("PROPTEST_RNG_SEED", &seed).env("ALTHING_SIM_BASE", &seed);
        if self.options.all {
            runner.env("ALTHING_SEARCH", "full");
        }
        Ok(self.summaries.run(runner)?)
    }
}

/// `cargo xtask test`. Returns whether all checks passed.
///
/// # Errors
/// The options name an unknown check.
pub(crate) fn test(options: Options) -> Result<bool, Box<dyn Error>> {
    let more = if options.all { ci::CHECKS } else { &[] };
    run(product::CHECKS.iter().chain(more).collect(), options, None)
}

/// `cargo xtask ci`. Returns whether all checks passed.
///
/// # Errors
/// The options name an unknown check, or the changes cannot be read.
pub(crate) fn ci(options: Options) -> Result<bool, Box<dyn Error>> {
    let changes = (!options.all).then(|| ChangeSet::read(paths::checkout())).transpose()?;
    run(ci::CHECKS.iter().collect(), options, changes)
}

/// Runs all checks that are selected, also after one has failed.
fn run(checks: Vec<&Check>, options: Options, changes: Option<ChangeSet>) -> Result<bool, Box<dyn Error>> {
    let names: Vec<&str> = checks.iter().map(|check| check.name).collect();
    if let Some(unknown) = options.only.iter().find(|only| !names.contains(&only.as_str())) {
        return Err(format!("there is no check `{unknown}`; choose from {}", names.join(", ")).into());
    }
    let mut table = Table::new();
    table
        .load_style(UTF8_NO_BORDERS)
        .set_header(["check", "result", "time", "why"]);
    let mut run = CheckRun {
        options,
        changes,
        summaries: TestSummaries::default(),
    };
    let (mut passed, begun) = (true, Instant::now());
    for check in checks {
        let Some(reason) = run.reason_for(check.name, check.scope) else {
            table.add_row([check.name, "not selected"]);
            continue;
        };
        if run.options.list {
            table.add_row([check.name, "selected", "", &reason]);
            continue;
        }
        println!("\n=== {}", check.name);
        let begun = Instant::now();
        let outcome = (check.run)(&mut run).inspect_err(|error| eprintln!("{error}"));
        passed &= outcome.is_ok();
        table.add_row([check.name, verdict(outcome.is_ok()), &time(begun.elapsed()), &reason]);
    }
    if !run.options.list {
        table.add_row(["all", verdict(passed), &time(begun.elapsed())]);
    }
    println!("\n{table}\n");
    // Last, as the test runners wrote them: what reads this output looks for them at the end.
    run.summaries.print();
    Ok(passed)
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
    use super::*;

    #[test]
    fn one_failed_check_fails_the_run_and_an_unknown_one_is_refused() {
        let checks = [
            Check::always("bad", |_| Err("no".into())),
            Check::always("good", |_| Ok(())),
        ];
        let passes = |only: &[&str]| {
            let only = only.iter().map(ToString::to_string).collect();
            run(
                checks.iter().collect(),
                Options {
                    seed: 1,
                    all: false,
                    only,
                    list: false,
                },
                None,
            )
        };
        assert!(!passes(&[]).unwrap());
        assert!(passes(&["good"]).unwrap());
        assert!(passes(&["god"]).unwrap_err().to_string().contains("bad, good"));
    }
}
