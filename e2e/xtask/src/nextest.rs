//! Calls cargo-nextest, whose settings are in `.config/nextest.toml`, and keeps the summary lines of test runners.

use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use althing_harness::command::describe;
use althing_harness::{Error, Result, paths};

use crate::test_build::{self, Packages};
use crate::tool;

/// Tests that run at once for each CPU. Those with real members wait for much of their time; with three, requests time out.
const TESTS_PER_CPU: usize = 2;

/// The flag for that, of nextest and of libtest.
pub(crate) fn test_threads() -> String {
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    format!("--test-threads={}", cpus * TESTS_PER_CPU)
}

/// The path of nextest.
///
/// # Errors
/// `cargo xtask setup` has not installed it.
pub(crate) fn path() -> Result<PathBuf> {
    tool::path("cargo-nextest")
}

/// Adds what a runner needs to find the build of [`test_build`], and the tests to find the node.
pub(crate) fn with_test_build(mut runner: Command, action: &[&str], packages: Packages) -> Command {
    for (name, value) in test_build::cargo().get_envs() {
        match value {
            Some(value) => runner.env(name, value),
            None => runner.env_remove(name),
        };
    }
    runner
        .args(action)
        .arg("--tests")
        .args(packages.arguments())
        .env("ALTHING_NODE_BINARY", test_build::directory().join("althing-node"))
        .current_dir(paths::checkout());
    runner
}

/// `cargo nextest ACTION` for these packages.
///
/// # Errors
/// As [`path`].
pub(crate) fn command(action: &str, packages: Packages) -> Result<Command> {
    Ok(with_test_build(Command::new(path()?), &["nextest", action], packages))
}

/// The lines of test runners that are repeated at the end of a run: totals, and the tests that failed.
#[derive(Default)]
pub(crate) struct TestSummaries(Vec<String>);

impl TestSummaries {
    /// Runs nextest or `cargo test`, and shows its output.
    ///
    /// # Errors
    /// The runner does not start, or a test fails.
    pub(crate) fn run(&mut self, mut runner: Command) -> Result<()> {
        let command = describe(&runner);
        let failed = |doing| Error::io(doing, Path::new(&command));
        let (output, writer) = io::pipe().map_err(failed("make a pipe for"))?;
        runner.stderr(writer.try_clone().map_err(failed("make a pipe for"))?);
        let mut child = runner
            .stdin(Stdio::null())
            .stdout(writer)
            .spawn()
            .map_err(failed("start"))?;
        // It holds the writing end, so the output would never end.
        drop(runner);
        for line in BufReader::new(output).split(b'\n').map_while(io::Result::ok) {
            let line = String::from_utf8_lossy(&line);
            println!("{line}");
            self.keep(&line);
        }
        if child.wait().map_err(failed("wait for"))?.success() {
            return Ok(());
        }
        Err(Error::refused(
            "tests failed",
            format!("see the output of `{command}` above"),
        ))
    }

    fn keep(&mut self, line: &str) {
        // nextest indents the libtest output of each test.
        let is_total = line.starts_with("test result:") && !line.starts_with("test result: ok. 0 passed");
        let of_libtest = is_total || (line.starts_with("test ") && line.ends_with("FAILED"));
        let status = line.trim_start().split_once(" [").map_or("", |(status, _)| status);
        let of_nextest = ["Summary", "FAIL", "TIMEOUT"].contains(&status) || status.starts_with("SIG");
        if of_libtest || (of_nextest && !self.0.iter().any(|kept| kept == line)) {
            self.0.push(line.to_owned());
        }
    }

    pub(crate) fn append(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub(crate) fn print(&self) {
        self.0.iter().for_each(|line| println!("{line}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runner_that_fails_is_an_error_and_leaves_its_totals_and_failed_tests() {
        let script = "echo '  PASS [1s] a'; echo '  FAIL [1s] b'; echo '    test result: FAILED. 0 passed'; \
                      echo ' Summary [2s] 2 tests run' >&2; echo '  FAIL [1s] b'; echo 'test result: ok.'; exit 1";
        let (mut shell, mut summaries) = (Command::new("sh"), TestSummaries::default());
        shell.args(["-c", script]);
        assert!(summaries.run(shell).is_err());
        assert_eq!(
            summaries.0,
            ["  FAIL [1s] b", " Summary [2s] 2 tests run", "test result: ok."]
        );
        assert!(summaries.run(Command::new("true")).is_ok());
    }
}
