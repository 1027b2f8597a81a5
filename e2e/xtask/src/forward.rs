//! Tasks that the binary of another crate carries out.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;

use althing_harness::{Error, command};
use clap::Args;

// All that follows the task's name. The other binary parses it, `--help` included.
#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Arguments {
    /// Arguments of the task; `--help` lists them
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Replaces this process by the binary that is named as `package`, so that signals and the exit code are the task's.
/// Returns only if Cargo does not start.
pub(crate) fn exec(package: &str, task: &str, arguments: &Arguments) -> Error {
    let mut cargo = command::cargo_run(package, package, "dev");
    // For the result files of benchmarks.
    let typed = command::describe(Command::new("cargo").args(["xtask", task]).args(&arguments.arguments));
    cargo.env("ALTHING_XTASK_COMMAND", typed);
    let source = cargo.arg(task).args(&arguments.arguments).exec();
    command::start_error(&cargo, source)
}
