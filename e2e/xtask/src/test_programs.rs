//! The test programs of the workspace: builds all of them once, and runs them as Cargo does, in lanes.
//!
//! Tests with real processes take turns: they measure real time, and two cores do not serve two programs of them. The simulator
//! only computes: its lane gets the processor time that all other tests leave, those on Kubernetes too.

use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use althing_harness::binaries::find_program;
use althing_harness::command::{self, describe, run as run_program};
use althing_harness::{Error, Result, paths};
use serde_json::Value;

/// The packages whose tests compute for long. None of their tests depends on real time, so any delay is harmless.
const SIMULATED: [&str; 2] = ["node/shard", "node/sim"];
/// Time after which a program counts as hanging, in the words of `timeout`. The longest one takes five minutes on two slow cores.
const TIME_LIMIT: &str = "20m";
/// Takes the nice value of a whole session.
const AUTOGROUP: &str = "/proc/self/autogroup";
/// Lines of a failed test's panic that are repeated at the end of the run: the place, and the beginning of the message.
const PANIC_LINES: usize = 4;

/// Test programs that run one after another.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lane {
    /// Those of [`SIMULATED`].
    Simulated,
    /// All others that need no Kubernetes.
    Others,
}

/// A program with the tests of one target.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TestProgram {
    /// The folder of its package, in which it runs.
    package: PathBuf,
    pub(crate) target: String,
    pub(crate) path: PathBuf,
}

/// What [`build`] has built.
pub(crate) struct Build {
    /// In the order of their packages' folders.
    pub(crate) programs: Vec<TestProgram>,
    /// Has the programs under test, such as `althing-node`.
    pub(crate) folder: PathBuf,
}

/// The results of test programs.
#[derive(Default)]
pub(crate) struct Report {
    /// The lines to repeat at the end of the run, with each program's own summary line, and why its tests have failed.
    pub(crate) summaries: Vec<String>,
    /// The programs that failed.
    pub(crate) failed: Vec<String>,
}

/// Picks the lines of a test program that say why a test failed.
#[derive(Default)]
struct Panics {
    lines_left: usize,
}

impl Panics {
    /// Takes the program's next line, and says whether it is one of the first of a panic.
    fn has(&mut self, line: &str) -> bool {
        self.lines_left = if line.contains("panicked at") {
            PANIC_LINES
        } else {
            self.lines_left.saturating_sub(1)
        };
        self.lines_left > 0
    }
}

impl Report {
    pub(crate) fn add(&mut self, other: Self) {
        self.summaries.extend(other.summaries);
        self.failed.extend(other.failed);
    }
}

/// Builds all tests of the workspace. With fewer packages, Cargo would give the libraries fewer features, and build them again.
///
/// # Errors
/// Something does not compile.
pub(crate) fn build() -> Result<Build> {
    let mut cargo = command::cargo();
    cargo
        // All but doc tests: there are none, and rustdoc would compile every library to find that out.
        .args(["test", "--workspace", "--all-targets", "--locked", "--no-run"])
        .arg("--message-format=json-render-diagnostics")
        .current_dir(paths::checkout())
        .stderr(Stdio::inherit());
    let messages = run_program(&mut cargo)?;
    let operator = find_program(&messages, "althing-operator", "bin");
    let folder = operator.as_deref().and_then(Path::parent).ok_or_else(|| {
        Error::refused(
            format!("`{}` built no operator", describe(&cargo)),
            "it is built for operator/tests",
        )
    })?;
    Ok(Build {
        programs: programs(&messages),
        folder: folder.to_owned(),
    })
}

/// The test programs among Cargo's messages, which are one JSON document per line.
fn programs(messages: &str) -> Vec<TestProgram> {
    let messages = messages.lines().filter_map(|line| serde_json::from_str(line).ok());
    let tests = messages.filter(|message: &Value| message["profile"]["test"] == true);
    let program = |message: Value| {
        Some(TestProgram {
            package: Path::new(message["manifest_path"].as_str()?).parent()?.to_owned(),
            target: message["target"]["name"].as_str()?.to_owned(),
            path: message["executable"].as_str()?.into(),
        })
    };
    let mut programs: Vec<TestProgram> = tests.filter_map(program).collect();
    programs.sort();
    programs
}

impl Build {
    /// Runs the programs of a lane one after another with these environment variables, also after one has failed. `show` gets
    /// what they print.
    ///
    /// # Errors
    /// A program cannot be started. Failed tests are in the report instead.
    pub(crate) fn run(&self, lane: Lane, variables: &[(&str, String)], mut show: impl FnMut(String)) -> Result<Report> {
        let mut report = Report::default();
        for program in self.programs.iter().filter(|program| program.lane() == lane) {
            show(format!("--- {}", program.name()));
            let mut command = program.command();
            let mut child = command
                .envs(variables.iter().cloned())
                .env("CARGO_MANIFEST_DIR", &program.package)
                .current_dir(&program.package)
                .stdout(Stdio::piped())
                .spawn()
                .map_err(Error::io("start", &program.path))?;
            let stdout = child.stdout.take().expect("invariant: stdout was piped above");
            let (mut panics, mut slow) = (Panics::default(), Vec::new());
            for line in BufReader::new(stdout).lines().map_while(std::io::Result::ok) {
                if panics.has(&line) || line.starts_with("test result:") {
                    report.summaries.push(line.clone());
                } else if line.contains("has been running for over") {
                    slow.push(line.clone());
                }
                show(line);
            }
            if !child.wait().map_err(Error::io("wait for", &program.path))?.success() {
                report.failed.push(program.name());
                // A test that hangs is among them.
                report.summaries.append(&mut slow);
            }
        }
        Ok(report)
    }
}

impl TestProgram {
    fn lane(&self) -> Lane {
        let is_in = |folder: &&str| self.package == paths::checkout().join(folder);
        if SIMULATED.iter().any(is_in) {
            Lane::Simulated
        } else {
            Lane::Others
        }
    }

    /// Where Linux shares the processors among sessions and cgroups first, a low priority counts only within the session, and the
    /// simulator would get as much as a whole test bed (sched(7), "The autogroup feature"). So it gets a session of its own, with
    /// the lowest priority. Ctrl-C does not reach it there: it ends at its next line of output.
    fn command(&self) -> Command {
        if self.lane() == Lane::Others {
            let mut command = Command::new("timeout");
            command.args(["--foreground", "--verbose", TIME_LIMIT]).arg(&self.path);
            return command;
        }
        if !Path::new(AUTOGROUP).exists() {
            return Command::new(&self.path);
        }
        let mut command = Command::new("setsid");
        let script = format!("echo 19 > {AUTOGROUP}; exec \"$0\"");
        command.args(["--wait", "sh", "-c", &script]).arg(&self.path);
        command
    }

    fn name(&self) -> String {
        let package = self.package.strip_prefix(paths::checkout()).unwrap_or(&self.package);
        format!("{} of {}", self.target, package.display())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn program(folder: &str, path: &str) -> TestProgram {
        TestProgram {
            package: paths::checkout().join(folder),
            target: "all".to_owned(),
            path: path.into(),
        }
    }

    #[test]
    fn only_programs_with_tests_are_run() {
        let message = |test: bool, executable: Option<&str>| {
            let manifest = paths::checkout().join("node/Cargo.toml");
            let target = json!({"name": "all"});
            json!({"manifest_path": manifest, "target": target, "profile": {"test": test}, "executable": executable})
        };
        let messages = [
            message(false, None),
            message(false, Some("/althing-node")),
            message(true, Some("/all-1")),
            json!({"reason": "build-finished"}),
        ];
        let lines = messages.map(|message| message.to_string()).join("\n");
        assert_eq!(programs(&lines), [program("node", "/all-1")]);
    }

    #[test]
    fn the_place_of_a_panic_and_the_first_lines_of_its_message_are_picked() {
        let lines = ["ok", "thread 'a' panicked at a.rs:1", "1", "2", "3", "4"];
        let mut panics = Panics::default();
        assert_eq!(
            lines.map(|line| panics.has(line)),
            [false, true, true, true, true, false]
        );
    }

    #[test]
    fn a_program_that_fails_is_named_in_each_lane_and_the_others_still_run() {
        let programs = [
            ("crds", "false"),
            ("e2e", "false"),
            ("e2e/xtask", "true"),
            ("node", "true"),
            ("node/shard", "false"),
            ("node/sim", "false"),
        ];
        let build = Build {
            programs: programs.map(|(folder, path)| program(folder, path)).into(),
            folder: PathBuf::new(),
        };
        let failed = |lane| build.run(lane, &[], drop).unwrap().failed;
        assert_eq!(failed(Lane::Others), ["all of crds", "all of e2e"]);
        assert_eq!(failed(Lane::Simulated), ["all of node/shard", "all of node/sim"]);
    }
}
