//! `cargo xtask test`: sets up, then every check there is, from formatting to a real Kubernetes.

use std::panic::resume_unwind;
use std::path::Path;
use std::process::Command;
use std::str::FromStr;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use althing_harness::binaries::Binaries;
use althing_harness::command::{self, run as run_program, run_inherited};
use althing_harness::{Error, clients, host, paths};
use clap::Args;
use comfy_table::{Cell, Table, presets::UTF8_NO_BORDERS};

use crate::bench::instructions;
use crate::changes::{self, Breadth, Due, Scope};
use crate::test_programs::{self, Build, Lane, Report};
use crate::{browser, codegen, e2e, manifests, playground, sql, tool};

/// Every run takes the same random cases, so that a change fails by what it changed. `--seed new` looks further.
const USUAL_SEED: u64 = 1;
/// The error of a check whose programs are built with the tests.
const NOT_BUILT: &str = "the tests did not build";

/// What `cargo xtask test` takes.
#[derive(Args)]
pub(crate) struct Options {
    /// Where all random tests start: a number, or `new` for a seed that is drawn and printed. Each run has the same one otherwise
    #[arg(long)]
    seed: Option<Seed>,
    /// Also run the long checks whose files have not changed since they passed here, and those that a first run leaves out
    #[arg(long)]
    all: bool,
}

#[derive(Clone, Copy)]
enum Seed {
    New,
    Given(u64),
}

impl FromStr for Seed {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "new" => Ok(Self::New),
            number => number
                .parse()
                .map(Self::Given)
                .map_err(|error| format!("neither a number nor `new`: {error}")),
        }
    }
}

impl Options {
    fn breadth(&self) -> Breadth {
        if self.all {
            Breadth::All
        } else if changes::is_first_run().unwrap_or(false) {
            Breadth::First
        } else {
            Breadth::Changed
        }
    }

    fn seed(&self) -> u64 {
        match self.seed {
            None => USUAL_SEED,
            Some(Seed::Given(seed)) => seed,
            Some(Seed::New) => SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .map_or(USUAL_SEED, |time| time.as_secs()),
        }
    }
}

/// How a check ended, if it did not fail.
enum Outcome {
    Passed,
    /// Not run, or only in part, and why.
    Skipped(String),
}

/// A check's end; any error will do, it is only shown.
type CheckResult = Result<Outcome, Box<dyn std::error::Error>>;

/// A check; to add one, add a line to [`CHECKS`].
struct Check {
    name: &'static str,
    run: fn(&mut Run) -> CheckResult,
}

/// What checks are given, and what they leave.
struct Run {
    /// Of random tests.
    seed: u64,
    breadth: Breadth,
    /// The closing lines of test runners.
    summaries: Vec<String>,
    /// Fetches and builds third-party programs while the first checks compile ours, because both often leave a core idle.
    third_party: Option<JoinHandle<Result<Outcome, Error>>>,
    /// Builds SQL and the playground, if they have changed. This and the next two run [`in_spare_time`].
    ahead: Option<JoinHandle<()>>,
    /// Runs the simulator's tests.
    simulated: Option<Result<(Due, JoinHandle<Printed>), String>>,
    /// Counts the instructions of fixed work.
    counted: Option<JoinHandle<Result<Option<String>, Error>>>,
}

/// Runs a long check, if it is due.
fn if_due(breadth: Breadth, scope: &Scope, check: impl FnOnce() -> CheckResult) -> CheckResult {
    match breadth.due(scope) {
        Ok(due) => ended(&due, check()?),
        Err(why) => Ok(Outcome::Skipped(why)),
    }
}

/// Notes the files of a long check, if it has passed.
fn ended(due: &Due, outcome: Outcome) -> CheckResult {
    if matches!(outcome, Outcome::Passed) {
        due.note_passed()?;
    }
    Ok(outcome)
}

/// The results of test programs, and the lines that they have printed.
type Printed = (Result<Report, Error>, Vec<String>);

/// Runs a lane and keeps what it prints, so that the lines of two programs do not mix.
fn run_quietly(built: &Build, lane: Lane, variables: &[(&str, String)]) -> Printed {
    let mut lines = Vec::new();
    let report = built.run(lane, variables, |line| lines.push(line));
    (report, lines)
}

fn show((report, lines): Printed) -> Result<Report, Error> {
    lines.iter().for_each(|line| println!("{line}"));
    report
}

/// Does work with the processor time that tests leave while they wait.
fn in_spare_time<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    thread::spawn(|| {
        host::take_lowest_priority();
        work()
    })
}

/// Waits for work that an earlier check has begun; `None` if it did not get so far.
fn finished<T>(work: &mut Option<JoinHandle<T>>) -> Option<T> {
    work.take().map(join)
}

fn join<T>(work: JoinHandle<T>) -> T {
    work.join().unwrap_or_else(|panic| resume_unwind(panic))
}

impl Run {
    /// Keeps the closing lines of test programs, and fails if one of them has.
    fn take(&mut self, report: Report) -> CheckResult {
        self.summaries.extend(report.summaries);
        if report.failed.is_empty() {
            return Ok(Outcome::Passed);
        }
        Err(format!("failed: {}", report.failed.join(", ")).into())
    }
}

const CHECKS: [Check; 16] = [
    Check {
        name: "set-up",
        run: set_up,
    },
    Check {
        name: "formatting",
        run: |_| cargo(&["fmt", "--all", "--check"]),
    },
    Check {
        name: "clippy",
        run: |_| {
            cargo(&[
                "clippy",
                "--workspace",
                "--all-targets",
                "--locked",
                "--quiet",
                "--",
                "-D",
                "warnings",
            ])
        },
    },
    Check {
        // `cargo althing` builds the CLI without its client for Kubernetes, and no other check does.
        name: "clippy, CLI without Kubernetes",
        run: |_| {
            cargo(&[
                "clippy",
                "--package=althing",
                "--no-default-features",
                "--no-deps",
                "--locked",
                "--quiet",
                "--",
                "-D",
                "warnings",
            ])
        },
    },
    Check {
        name: "dependencies",
        run: |_| dependencies(),
    },
    Check {
        name: "generated gRPC code",
        run: |_| Ok(codegen::run(true).map(|()| Outcome::Passed)?),
    },
    Check {
        name: "alert rules",
        run: |run| if_due(run.breadth, &changes::ALERT_RULES, alert_rules),
    },
    Check {
        name: "third-party programs",
        run: third_party_programs,
    },
    Check {
        name: "rendered manifests",
        run: |_| Ok(manifests::check().map(|()| Outcome::Passed)?),
    },
    Check {
        name: "tests",
        run: workspace_tests,
    },
    Check {
        name: "end-to-end tests",
        run: end_to_end,
    },
    Check {
        name: "simulated tests, begun before",
        run: simulated_tests,
    },
    Check {
        name: "instructions of fixed work, begun before",
        run: |run| {
            let why_not = finished(&mut run.counted).ok_or(NOT_BUILT)??;
            Ok(why_not.map_or(Outcome::Passed, Outcome::Skipped))
        },
    },
    Check {
        name: "SQL",
        run: |run| if_changed(run, &changes::SQL, sql::check),
    },
    Check {
        name: "playground in a browser",
        run: |run| if_changed(run, &changes::PLAYGROUND, playground::check),
    },
    Check {
        name: "admin page in a browser",
        run: |run| {
            if_changed(run, &changes::ADMIN_PAGE, || {
                browser::check(&test_programs::build()?.folder.join("althing-node"))
            })
        },
    },
];

/// Runs all checks, also after one has failed; returns whether all passed.
pub(crate) fn run(options: &Options) -> bool {
    let mut table = Table::new();
    table
        .load_style(UTF8_NO_BORDERS)
        .set_header(["check", "result", "time", ""]);
    let mut run = Run {
        seed: options.seed(),
        breadth: options.breadth(),
        summaries: Vec::new(),
        third_party: None,
        ahead: None,
        simulated: None,
        counted: None,
    };
    let mut passed = true;
    let begun = Instant::now();
    for check in &CHECKS {
        println!("\n=== {}", check.name);
        let begun = Instant::now();
        let (result, remark) = match (check.run)(&mut run) {
            Ok(Outcome::Passed) => ("passed", String::new()),
            Ok(Outcome::Skipped(why)) => {
                println!("{why}");
                ("skipped", why)
            }
            Err(error) => {
                passed = false;
                eprintln!("{error}");
                (
                    "FAILED",
                    error.to_string().lines().next().unwrap_or_default().to_owned(),
                )
            }
        };
        table.add_row([check.name, result, &time(begun.elapsed()), &remark].map(Cell::new));
    }
    table.add_row(
        [
            "all",
            if passed { "passed" } else { "FAILED" },
            &time(begun.elapsed()),
            "",
        ]
        .map(Cell::new),
    );
    if let Err(error) = changes::note_run() {
        eprintln!("{error}");
    }
    println!("\n{table}\n");
    // Last, as the test runners wrote them: what reads this output looks for them at the end.
    run.summaries.iter().for_each(|line| println!("{line}"));
    passed
}

fn time(duration: Duration) -> String {
    let seconds = duration.as_secs();
    format!("{}:{:02}", seconds / 60, seconds % 60)
}

fn set_up(run: &mut Run) -> CheckResult {
    if !host::is_root() {
        return Ok(Outcome::Skipped(
            "without root: no packages are installed, and Helm alone is built".to_owned(),
        ));
    }
    host::install_packages()?;
    run.third_party = Some(thread::spawn(|| {
        Binaries::build()?;
        let missing = clients::build()?;
        Ok(if missing.is_empty() {
            Outcome::Passed
        } else {
            Outcome::Skipped(format!("some clients: {}", missing.join(", ")))
        })
    }));
    Ok(Outcome::Passed)
}

/// Waits for what [`set_up`] has begun.
fn third_party_programs(run: &mut Run) -> CheckResult {
    match finished(&mut run.third_party) {
        Some(outcome) => Ok(outcome?),
        None => Ok(Outcome::Skipped("the set-up did not get to them".to_owned())),
    }
}

fn cargo(args: &[&str]) -> CheckResult {
    run_inherited(command::cargo().args(args).current_dir(paths::checkout()))?;
    Ok(Outcome::Passed)
}

/// Licences, sources and banned crates always; advisories where their database can be had.
fn dependencies() -> CheckResult {
    run_inherited(&mut tool::deny(paths::checkout(), &tool::OFFLINE_CHECKS)?)?;
    match run_program(&mut tool::deny(paths::checkout(), &["advisories"])?) {
        Ok(_) => Ok(Outcome::Passed),
        Err(Error::Command { output, .. }) if output.contains("failed to fetch advisory database") => Ok(
            Outcome::Skipped("advisories only: their database could not be fetched; the rest passed".to_owned()),
        ),
        Err(error) => Err(error.into()),
    }
}

fn alert_rules() -> CheckResult {
    let promtool = Path::new("/usr/bin/promtool");
    if !promtool.exists() {
        return Ok(Outcome::Skipped(
            "promtool (Debian package prometheus) is not installed".to_owned(),
        ));
    }
    let rules = paths::checkout().join("charts/althing/rules");
    run_inherited(
        Command::new(promtool)
            .args(["check", "rules", "althing.yaml"])
            .current_dir(&rules),
    )?;
    run_inherited(
        Command::new(promtool)
            .args(["test", "rules", "althing_test.yaml"])
            .current_dir(&rules),
    )?;
    Ok(Outcome::Passed)
}

fn workspace_tests(run: &mut Run) -> CheckResult {
    let breadth = run.breadth;
    // Before the build, so that a file which is edited meanwhile is not noted. The record is of the usual seed.
    let due = if run.seed == USUAL_SEED {
        breadth.due(&changes::SIMULATOR)
    } else {
        Ok(Due::default())
    };
    let built = Arc::new(test_programs::build()?);
    run.ahead = host::is_root().then(|| in_spare_time(move || build_ahead(breadth)));
    run.counted = Some(in_spare_time(instructions::check));
    println!(
        "random tests start from seed {0}; `cargo xtask test --seed {0}` repeats them",
        run.seed
    );
    // Built with the tests; alone it would have other features, and be built twice.
    let node = built.folder.join("althing-node");
    let variables = [
        ("ALTHING_NODE_BINARY", node.display().to_string()),
        ("PROPTEST_RNG_SEED", run.seed.to_string()),
        ("ALTHING_SIM_BASE", run.seed.to_string()),
    ];
    run.simulated = Some(due.map(|due| {
        let (built, variables) = (Arc::clone(&built), variables.clone());
        (
            due,
            in_spare_time(move || run_quietly(&built, Lane::Simulated, &variables)),
        )
    }));
    run.take(built.run(Lane::Others, &variables, |line| println!("{line}"))?)
}

fn simulated_tests(run: &mut Run) -> CheckResult {
    match run.simulated.take().ok_or(NOT_BUILT)? {
        Ok((due, running)) => ended(&due, run.take(show(join(running))?)?),
        Err(why) => Ok(Outcome::Skipped(why)),
    }
}

fn build_ahead(breadth: Breadth) {
    // Not the program's path, because building the tests may have replaced the file.
    let this = format!("/proc/{}/exe", std::process::id());
    for (scope, task) in [(&changes::SQL, "sql"), (&changes::PLAYGROUND, "playground")] {
        if breadth.due(scope).is_ok() {
            // The check builds again, and shows what fails.
            let _ = run_program(Command::new(&this).args([task, "--build"]));
        }
    }
}

/// Runs a check that needs clients or Chromium, if it is due.
fn if_changed(run: &mut Run, scope: &Scope, check: impl FnOnce() -> Result<(), Error>) -> CheckResult {
    if !host::is_root() {
        return Ok(Outcome::Skipped(
            "needs root, to install clients and Chromium".to_owned(),
        ));
    }
    finished(&mut run.ahead);
    if_due(run.breadth, scope, || Ok(check().map(|()| Outcome::Passed)?))
}

fn end_to_end(run: &mut Run) -> CheckResult {
    if !host::is_root() {
        return Ok(Outcome::Skipped("needs root: namespaces, mounts, cgroups".to_owned()));
    }
    match run.breadth.due(&changes::OPERATOR) {
        Ok(due) => ended(&due, run.take(e2e::run(&e2e::Options::default())?)?),
        Err(why) => {
            run.take(e2e::run(&e2e::Options::of_members())?)?;
            Ok(Outcome::Skipped(format!(
                "the members' scenarios passed. The operator's: {why}"
            )))
        }
    }
}
