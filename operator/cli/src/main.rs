//! `althing`: clusters on this machine with `up`, and the same commands for Kubernetes, also as `kubectl althing`.
//!
//! Contract: it holds no state of its own, and shows what the supervisor or the API server reports. Local mode
//! (`local`) runs the planner of `althing-plan` with processes and folders. An error goes to standard error, says what
//! failed, where, and the next step, and ends the program with status 1 (2 if the command line cannot be parsed).
//!
//! Not here: decisions about a cluster (`althing-plan`), validation (`althing-crds`), serving keys (`althing-node`).

// This crate owns the clock, the terminal and the processes. Pure modules say so in their first line.
#![allow(clippy::disallowed_methods)]
#![cfg_attr(
    not(feature = "kubernetes"),
    allow(dead_code, reason = "some errors and views are only for what an API server answers")
)]

/// Shadows the standard macro, which panics once the terminal is gone: a command must still undo its work then. In a Job, these lines
/// are a log, so they show no password of a URL.
macro_rules! eprintln {
    ($($line:tt)+) => {{
        let line = format!("{}\n", format_args!($($line)+));
        let line = althing_admin::address::without_passwords(&line);
        let _ = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
    }};
}

mod args;
mod connect;
mod connection;
mod error;
#[cfg(feature = "kubernetes")]
mod kubernetes;
mod kv;
mod local;
#[cfg(feature = "kubernetes")]
mod maintenance;
mod manifest;
mod run;
mod schema;
mod show;
mod sql;
mod target;
#[cfg(feature = "backup")]
mod transfer;
mod ui;
mod view;

use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};
use std::process::ExitCode;

/// Raises the soft limit of file descriptors to the hard one: the supervisor has pipes and connections to every member,
/// and the members inherit the limit. If the system refuses, the old limit stays.
fn raise_descriptor_limit() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let raised = Rlimit {
        current: maximum,
        maximum,
    };
    let _ = setrlimit(Resource::Nofile, raised);
}

fn main() -> ExitCode {
    raise_descriptor_limit();
    // Other users get no rights to any file. The group keeps its own: the next Job may be another user with the same `fsGroup`.
    umask(umask(Mode::RWXO) | Mode::RWXO);
    match run::run() {
        Ok(()) => ExitCode::SUCCESS,
        // The reader of the pipe has closed it, as in `althing get | head -1`.
        Err(error::Error::Print(error)) if error.kind() == std::io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}
