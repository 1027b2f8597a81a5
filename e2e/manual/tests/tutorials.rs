//! Runs the `console` blocks of the local tutorials. Each command must print the lines below it; `...` is any text.

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use althing_manual::checkout;
use regex::Regex;
use tempfile::TempDir;

/// For one command, with unoptimised members on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A reader's terminals, in a directory of their own that has the samples.
struct Terminals {
    directory: TempDir,
    supervisors: Vec<Child>,
}

impl Terminals {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path();
        symlink(checkout::root().join("manifests"), path.join("manifests")).unwrap();
        fs::create_dir(path.join("bin")).unwrap();
        for name in ["althing", "althing-node"] {
            symlink(checkout::binary(name).unwrap(), path.join("bin").join(name)).unwrap();
        }
        let supervisors = Vec::new();
        Self { directory, supervisors }
    }

    fn command(&self, line: &str) -> Command {
        let (path, mut shell) = (self.directory.path(), Command::new("/bin/sh"));
        // No kubeconfig and no endpoint of the developer may be used.
        shell.args(["-c", line]).current_dir(path).env_clear();
        shell.env("HOME", path);
        shell.env("PATH", format!("{}/bin:/usr/bin:/bin", path.display()));
        shell.env("ALTHING_DIR", path.join("state"));
        shell.env("ALTHING_NODE_BINARY", path.join("bin/althing-node"));
        shell
    }

    fn run(&mut self, line: &str, expected: &str) {
        if line.starts_with("althing up ") {
            let path = self.directory.path().join(format!("up-{}.log", self.supervisors.len()));
            let log = File::create(&path).unwrap();
            let mut command = self.command(&format!("exec {line}"));
            let supervisor = command.stdout(log.try_clone().unwrap()).stderr(log).spawn();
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
        drop(self.command("althing down; althing down --dir drill").output());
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
            "`{line}` should print\n{expected}\nand printed\n{printed}"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn follow(page: &str) {
    let text = checkout::read(page).unwrap();
    // The blocks of numbered steps are indented.
    let text = text.lines().map(str::trim_start).collect::<Vec<_>>().join("\n");
    let mut terminals = Terminals::new();
    for block in text.split("```console").skip(1) {
        for step in block.split_once("\n```").unwrap().0.split("\n$ ").skip(1) {
            let (line, expected) = step.split_once('\n').unwrap_or((step, ""));
            terminals.run(line, expected);
        }
    }
    assert!(!terminals.supervisors.is_empty(), "{page} starts no cluster");
}

#[test]
fn the_local_quickstart_prints_what_the_page_shows() {
    follow("docs/start/local.md");
}

#[test]
fn the_recovery_drill_prints_what_the_page_shows() {
    follow("docs/start/recovery-drill.md");
}
