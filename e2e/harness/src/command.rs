//! Runs programs to their end, and waits for conditions.

use std::io::Write;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use crate::error::{Error, Result};

/// Interval between two checks of a condition: exact to a tenth of a second, and cheap on two cores.
const POLL: Duration = Duration::from_millis(100);

/// Bytes of a failed program's output that an error quotes; the log has the rest.
const OUTPUT_LIMIT: usize = 4000;

/// A `cargo` command that shares its builds with those that a person starts.
///
/// `cargo run` sets `CARGO_MANIFEST_DIR`, `CARGO_PKG_NAME` and others for the program that it starts. Build scripts such
/// as ring's run again when these change. So a build from within `cargo xtask` would rebuild every crate above ring, and
/// the next build from a shell once more.
#[must_use]
pub fn cargo() -> Command {
    let mut cargo = Command::new("cargo");
    for (name, _) in std::env::vars_os() {
        let set_by_run = |prefix| name.to_string_lossy().starts_with(prefix);
        if set_by_run("CARGO_MANIFEST_") || set_by_run("CARGO_PKG_") {
            cargo.env_remove(&name);
        }
    }
    cargo
}

/// As [`cargo`], with Clippy as the compiler of the workspace's crates, so that one pass builds and lints. All builds
/// for tests use it: Cargo does not share those crates between builds with and without it.
#[must_use]
pub fn linting_cargo() -> Command {
    let mut cargo = cargo();
    cargo.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
    cargo
}

/// A command that builds a binary of the workspace in a Cargo profile, and runs it. The caller adds the arguments.
#[must_use]
pub fn cargo_run(package: &str, binary: &str, profile: &str) -> Command {
    let mut cargo = cargo();
    cargo
        .args(["run", "--quiet", "--locked", "--profile", profile, "--manifest-path"])
        .arg(crate::paths::checkout().join("Cargo.toml"))
        .args(["--package", package, "--bin", binary, "--"]);
    cargo
}

/// A `go` command for programs without C code.
#[must_use]
pub fn go() -> Command {
    let mut go = Command::new("go");
    // Static, so that the same file runs on the host and in an image that contains nothing else.
    go.env("CGO_ENABLED", "0").env("GOWORK", "off");
    // The compiler collects garbage a quarter as often. That saves an eighth of its time, for some hundred MiB more memory.
    go.env("GOGC", "400");
    go
}

/// Runs a program to its end and returns its standard output.
///
/// # Errors
/// The program cannot be started, or it fails.
pub fn run(command: &mut Command) -> Result<String> {
    let output = command
        .stdin(Stdio::null())
        .output()
        .map_err(|source| start_error(command, source))?;
    finish(command, output)
}

/// Like [`run`], with `input` on the program's standard input.
///
/// # Errors
/// As [`run`].
pub fn run_with_input(command: &mut Command, input: &str) -> Result<String> {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|source| start_error(command, source))?;
    let mut stdin = child.stdin.take().expect("invariant: stdin was piped one line above");
    let input = input.to_owned();
    // Written by another thread: a program that prints much before it has read all of its input would otherwise wait
    // for us, and we for it.
    let writer = std::thread::spawn(move || stdin.write_all(input.as_bytes()));
    let output = child
        .wait_with_output()
        .map_err(|source| start_error(command, source))?;
    // A broken pipe means that the program stopped reading. Its exit status says whether it failed.
    drop(writer.join());
    finish(command, output)
}

/// Runs a program that uses this process's terminal.
///
/// # Errors
/// As [`run`], without the output.
pub fn run_inherited(command: &mut Command) -> Result<()> {
    let status = command.status().map_err(|source| start_error(command, source))?;
    if status.success() {
        return Ok(());
    }
    Err(Error::Command {
        command: describe(command),
        status: status.to_string(),
        output: "(printed above)".to_owned(),
    })
}

/// Calls `probe` until it returns `Ok(value)`. Its `Err` says what is still missing.
///
/// # Errors
/// [`Error::Timeout`] with the last `Err` of `probe`.
pub fn wait_until<T>(
    what: &str,
    limit: Duration,
    mut probe: impl FnMut() -> std::result::Result<T, String>,
) -> Result<T> {
    let deadline = Instant::now() + limit;
    loop {
        match probe() {
            Ok(value) => return Ok(value),
            Err(last) if Instant::now() >= deadline => {
                return Err(Error::Timeout {
                    what: what.to_owned(),
                    limit,
                    last,
                });
            }
            Err(_) => std::thread::sleep(POLL),
        }
    }
}

/// The command line, as a person would type it.
pub fn describe(command: &Command) -> String {
    std::iter::once(command.get_program())
        .chain(command.get_args())
        .map(|word| word.to_string_lossy().into_owned())
        .collect::<Vec<_>>()
        .join(" ")
}

/// The last `limit` bytes of `text` at most, starting at a character boundary.
pub(crate) fn tail(text: &str, limit: usize) -> &str {
    let mut start = text.len().saturating_sub(limit);
    while !text.is_char_boundary(start) {
        start += 1;
    }
    &text[start..]
}

/// The standard output of a program that has ended.
///
/// # Errors
/// It has failed.
pub fn finish(command: &Command, output: Output) -> Result<String> {
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        return Ok(stdout);
    }
    let printed = format!("{stdout}{}", String::from_utf8_lossy(&output.stderr));
    Err(Error::Command {
        command: describe(command),
        status: output.status.to_string(),
        output: tail(&printed, OUTPUT_LIMIT).to_owned(),
    })
}

/// Why a program cannot be started, and how to install it.
pub fn start_error(command: &Command, source: std::io::Error) -> Error {
    let program = command.get_program().to_string_lossy().into_owned();
    let hint = match program.as_str() {
        "go" => "install Go 1.27 or newer",
        "rustup" => "install rustup from https://rustup.rs",
        "nsenter" | "setpriv" | "unshare" => "install util-linux",
        "ip" | "bridge" => "install iproute2",
        "curl" => "install curl",
        "node" | "npm" => "install Node.js 26 or newer",
        "perf" => "install perf (Debian: linux-perf)",
        "valgrind" => "install valgrind",
        _ => "run `cargo xtask setup`",
    };
    Error::Start { program, source, hint }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_program_is_reported_with_its_words() {
        let error = run(Command::new("sh").args(["-c", "echo out; echo err >&2; exit 3"])).unwrap_err();
        let text = error.to_string();
        assert!(
            text.contains("exit status: 3") && text.contains("out") && text.contains("err"),
            "{text}"
        );
    }

    #[test]
    fn input_larger_than_a_pipe_does_not_deadlock() {
        let input = "x".repeat(1 << 20);
        assert_eq!(run_with_input(&mut Command::new("cat"), &input).unwrap(), input);
    }

    #[test]
    fn a_condition_that_never_holds_says_what_was_seen_last() {
        let error = wait_until("water boils", Duration::ZERO, || Err::<(), _>("20 C".to_owned())).unwrap_err();
        assert_eq!(error.to_string(), "water boils: not so after 0 s; last seen: 20 C");
    }

    #[test]
    fn a_tail_never_splits_a_character() {
        assert_eq!(tail("añb", 2), "b");
    }
}
