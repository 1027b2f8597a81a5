//! The checks that `cargo xtask ci` adds to `cargo xtask test`. They need root, and what `cargo xtask setup` installs.

use std::panic::resume_unwind;
use std::process::Command;
use std::thread;

use althing_harness::command::{run as run_quietly, run_inherited};
use althing_harness::{host, paths};

use super::{Check, CheckResult, CheckRun, cargo};
use crate::changes::scopes;
use crate::e2e::{self, Scenarios};
use crate::test_build::{self, Packages};
use crate::{browser, codegen, lint, nextest, playground, sql, tool};

/// The name of a check that is also a task with the flag `--build`.
const SQL: &str = "sql";
/// As [`SQL`].
const PLAYGROUND: &str = "playground";

// Filtersets of nextest.
const SIMULATOR: &str = "package(althing-sim)";
const BENCHMARKS: &str = "package(althing-bench)";
const LONG: &str = "test(/(^|::)long_/)";
const HELPERS: &str = "test(/(^|::)helper_/)";

pub(super) const CHECKS: &[Check] = &[
    Check::always("build-all", |_| Ok(test_build::lint(Packages::Workspace)?)),
    Check::always("dependencies", |_| {
        Ok(run_inherited(&mut tool::deny(
            paths::checkout(),
            &tool::OFFLINE_CHECKS,
        )?)?)
    }),
    Check::always("workflows", |_| Ok(lint::workflows()?)),
    Check::always("shell", |_| Ok(lint::shell()?)),
    Check::always("javascript", |_| Ok(lint::javascript()?)),
    Check::always("manifests", |_| manifests()),
    Check::long("alert-rules", &scopes::ALERT_RULES, |_| alert_rules()),
    Check::always("tooling-tests", |run| {
        let product = product()?;
        tests(run, "default", &format!("not ({product} | {SIMULATOR} | {BENCHMARKS})"))
    }),
    Check::always("tests-with-tools", |run| {
        let beds = e2e::TARGETS.map(e2e::filterset).join(" | ");
        tests(
            run,
            "only",
            &format!("not ({beds} | {SIMULATOR} | {BENCHMARKS} | {})", sql::CLIENT_TESTS),
        )
    }),
    Check::long("benchmarks", &scopes::BENCHMARKS, |run| tests(run, "all", BENCHMARKS)),
    Check::long("simulator", &scopes::SIMULATOR, |run| tests(run, "all", SIMULATOR)),
    Check::always("instructions", |_| instructions()),
    Check::long("scenarios", &scopes::CORE_SCENARIOS, scenarios),
    Check::long(SQL, &scopes::SQL, |run| Ok(sql::check(&mut run.summaries)?)),
    Check::long(PLAYGROUND, &scopes::PLAYGROUND, |_| Ok(playground::check()?)),
    Check::long("admin-page", &scopes::ADMIN_PAGE, |_| {
        Ok(browser::check(&test_build::binary("althing-node")?)?)
    }),
    // `cargo althing` builds the CLI without its client for Kubernetes, and no other check does.
    Check::long("local-cli", &scopes::CLI, |_| {
        cargo(&[
            "clippy",
            "--package=althing",
            "--no-default-features",
            "--locked",
            "--quiet",
            "--",
            "-Dwarnings",
        ])
    }),
    Check::long("generated-code", &scopes::GENERATED_CODE, |_| Ok(codegen::run(true)?)),
];

/// The filterset of the packages that `cargo xtask test` has tested.
fn product() -> althing_harness::Result<String> {
    let mut tree = althing_harness::command::cargo();
    let listed = run_quietly(
        tree.args(["tree", "--locked", "--depth=0", "--prefix=none"])
            .current_dir(paths::checkout()),
    )?;
    let names = listed.lines().filter_map(|line| line.split_whitespace().next());
    Ok(names
        .map(|name| format!("package({name})"))
        .collect::<Vec<_>>()
        .join(" | "))
}

/// `ignored` is the value of nextest's `--run-ignored`.
fn tests(run: &mut CheckRun, ignored: &str, filterset: &str) -> CheckResult {
    let long = if run.options.all { "none()" } else { LONG };
    // These names count only for ignored tests.
    let left_out = if ignored == "default" {
        "none()".to_owned()
    } else {
        format!("{HELPERS} | {long}")
    };
    test_build::build(Packages::Workspace)?;
    let mut nextest = nextest::command("run", Packages::Workspace)?;
    nextest.args(["--run-ignored", ignored, "-E", &format!("({filterset}) - ({left_out})")]);
    nextest.env("MDBOOK", tool::path("mdbook")?);
    run.run_tests(nextest)
}

fn manifests() -> CheckResult {
    let mut dist = Command::new(test_build::binary("althing-dist")?);
    Ok(run_inherited(dist.args(["manifests", "--check"]))?)
}

fn instructions() -> CheckResult {
    let mut bench = Command::new(test_build::binary("althing-bench")?);
    bench.args(["bench", "instructions", "--check", "--program"]);
    Ok(run_inherited(
        bench.arg(test_build::directory().join("examples/fixed_work")),
    )?)
}

fn alert_rules() -> CheckResult {
    let rules = paths::checkout().join("charts/althing/rules");
    for (action, file) in [("check", "althing.yaml"), ("test", "althing_test.yaml")] {
        run_inherited(
            Command::new(tool::path("promtool")?)
                .args([action, "rules", file])
                .current_dir(&rules),
        )?;
    }
    Ok(())
}

/// Scenarios mostly wait, so the later checks that have builds of their own are built meanwhile.
fn scenarios(run: &mut CheckRun) -> CheckResult {
    let which = match run.reason_for("scenarios", Some(&scopes::ALL_SCENARIOS)) {
        Some(_) => Scenarios::All,
        None => Scenarios::Core,
    };
    let mut later = vec![(SQL, &scopes::SQL), (PLAYGROUND, &scopes::PLAYGROUND)];
    later.retain(|(name, scope)| run.reason_for(name, Some(scope)).is_some());
    let builds = thread::spawn(move || {
        host::take_lowest_priority();
        for (task, _) in later {
            // The check builds again, and shows what fails. A build may have replaced the file of this binary.
            let _ = run_quietly(Command::new("/proc/self/exe").args([task, "--build"]));
        }
    });
    let outcome = e2e::run(&e2e::Options::of(which, run.options.all), &mut run.summaries);
    builds.join().unwrap_or_else(|panic| resume_unwind(panic));
    Ok(outcome?)
}
