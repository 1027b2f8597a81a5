//! No command shows other users its files, or a log a password.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};

/// With a umask that closes nothing.
fn run(folder: &Path, line: &str) -> Output {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", r#"umask 0 && exec "$0" "$@""#, env!("CARGO_BIN_EXE_althing")]);
    shell.args(line.split(' ')).current_dir(folder).output().unwrap()
}

#[test]
fn what_a_command_creates_is_closed_to_others_and_open_to_the_group() {
    let folder = tempfile::tempdir().unwrap();
    let output = run(folder.path(), "backup new --list");
    let created = folder.path().join("new").metadata();
    assert_eq!(created.unwrap().permissions().mode() & 0o777, 0o770, "{output:?}");
}

#[test]
fn an_error_shows_no_password_of_a_url() {
    let folder = tempfile::tempdir().unwrap();
    let output = run(folder.path(), "backup ftp://user:secret@localhost/backups --list");
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(
        error.contains("ftp://***@localhost") && !error.contains("secret"),
        "{error}"
    );
}
