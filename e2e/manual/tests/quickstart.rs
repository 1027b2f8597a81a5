//! Runs the `console` blocks of the local quickstart. Each command must print the lines below it; `...` is any text.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use althing_manual::checkout;
use regex::Regex;
use tempfile::TempDir;

const PAGE: &str = "docs/start/local.md";
/// For one command, with unoptimised members on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A reader's terminals, with a state directory of their own.
struct Terminals {
    directory: TempDir,
    cli: PathBuf,
    node: PathBuf,
    supervisors: Vec<Child>,
}

impl Terminals {
    fn command(&self, line: &str) -> Command {
        let arguments = line.strip_prefix("althing ").unwrap();
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", &format!("exec \"$0\" {arguments}")]).arg(&self.cli);
        // No kubeconfig and no endpoint of the developer may be used.
        shell.current_dir(checkout::root()).env_clear();
        shell.env("HOME", self.directory.path());
        shell.env("ALTHING_DIR", self.directory.path().join("state"));
        shell.env("ALTHING_NODE_BINARY", &self.node);
        shell
    }

    fn run(&mut self, line: &str, expected: &str) {
        if line.starts_with("althing up ") {
            let path = self.directory.path().join(format!("up-{}.log", self.supervisors.len()));
            let log = File::create(&path).unwrap();
            let supervisor = self.command(line).stdout(log.try_clone().unwrap()).stderr(log).spawn();
            self.supervisors.push(supervisor.unwrap());
            await_output(line, expected, TIMEOUT, || fs::read_to_string(&path).unwrap());
        } else {
            // The page tells the reader to repeat `get` until a change is complete. All else runs once.
            let timeout = if line.starts_with("althing get ") {
                TIMEOUT
            } else {
                Duration::ZERO
            };
            await_output(line, expected, timeout, || {
                checkout::stdout(&mut self.command(line)).unwrap()
            });
        }
    }
}

impl Drop for Terminals {
    fn drop(&mut self) {
        for supervisor in &mut self.supervisors {
            drop(supervisor.kill());
            drop(supervisor.wait());
        }
        // Members outlive a supervisor that was killed.
        drop(self.command("althing down").output());
    }
}

fn await_output(line: &str, expected: &str, timeout: Duration, output: impl Fn() -> String) {
    let pattern = |line: &str| {
        let words: Vec<String> = line.split_whitespace().map(regex::escape).collect();
        Regex::new(&format!("(?m)^ *{} *$", words.join(" +").replace(r"\.\.\.", ".*"))).unwrap()
    };
    let patterns: Vec<Regex> = expected.lines().map(pattern).collect();
    let deadline = Instant::now() + timeout;
    loop {
        let printed = output();
        if patterns.iter().all(|pattern| pattern.is_match(&printed)) {
            return;
        }
        assert!(
            Instant::now() < deadline,
            "{PAGE}: `{line}` should print\n{expected}\nand printed\n{printed}"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[test]
fn the_local_quickstart_prints_what_the_page_shows() {
    let page = checkout::read(PAGE).unwrap();
    let mut terminals = Terminals {
        directory: tempfile::tempdir().unwrap(),
        cli: checkout::binary("althing").unwrap(),
        node: checkout::binary("althing-node").unwrap(),
        supervisors: Vec::new(),
    };
    for block in page.split("```console").skip(1) {
        for step in block.split_once("\n```").unwrap().0.split("\n$ ").skip(1) {
            let (line, expected) = step.split_once('\n').unwrap_or((step, ""));
            terminals.run(line, expected);
        }
    }
    assert!(!terminals.supervisors.is_empty(), "{PAGE} starts no cluster");
}
