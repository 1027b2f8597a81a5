//! The log file of a process.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};

/// Bytes of a log that an error quotes.
const QUOTED_BYTES: usize = 2000;
/// Lines of a log that a failed test prints.
const PRINTED_LINES: usize = 40;

/// Gives a command no input, and appends all its output to this log.
///
/// # Errors
/// The log cannot be opened.
pub fn redirect(command: &mut Command, log: &Path) -> io::Result<()> {
    let file = File::options().create(true).append(true).open(log)?;
    command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file);
    Ok(())
}

/// All of a log; empty if there is none yet.
pub fn read(log: &Path) -> String {
    String::from_utf8_lossy(&fs::read(log).unwrap_or_default()).into_owned()
}

/// The end of a log, for an error.
pub fn end_of(log: &Path) -> String {
    let mut text = read(log);
    text.split_off(text.ceil_char_boundary(text.len().saturating_sub(QUOTED_BYTES)))
}

/// Prints the end of a log if this thread is panicking. For the `drop` of a test's member.
pub fn print_after_failure(name: &str, log: &Path) {
    if std::thread::panicking() {
        let text = read(log);
        let lines: Vec<&str> = text.lines().collect();
        let last = &lines[lines.len().saturating_sub(PRINTED_LINES)..];
        eprintln!("--- {name} ---\n{}", last.join("\n"));
    }
}
