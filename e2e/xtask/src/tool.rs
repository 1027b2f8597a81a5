//! Where Cargo builds, and programs from crates.io that tasks use, in the cache.

use std::path::{Path, PathBuf};
use std::process::Command;

use althing_e2e::command::{self, run_inherited};
use althing_e2e::{Result, paths};

/// Cargo's target folder.
pub(crate) fn target_folder() -> PathBuf {
    let given = std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into());
    paths::checkout().join(given)
}

/// The checks of cargo-deny that need no database.
pub(crate) const OFFLINE_CHECKS: [&str; 3] = ["bans", "licenses", "sources"];

/// A command that checks the dependencies of a workspace, with the cargo-deny that `deny.toml` is written for.
pub(crate) fn deny(workspace: &Path, checks: &[&str]) -> Result<Command> {
    let mut command = Command::new(installed("cargo-deny", "cargo-deny", "0.20.2")?);
    command
        .args(["--locked", "check", "--hide-inclusion-graph"])
        .args(checks)
        .current_dir(workspace);
    Ok(command)
}

/// A program of a package, in this version. The first call installs it.
pub(crate) fn installed(package: &str, program: &str, version: &str) -> Result<PathBuf> {
    let root = paths::cache()?.join("tools").join(format!("{package}-{version}"));
    let path = root.join("bin").join(program);
    if !path.exists() {
        let install = |lock: &[&str]| {
            let mut install = command::cargo();
            // Unoptimised: it runs for seconds, and takes minutes more to build optimised.
            install.args([
                "install",
                package,
                "--bin",
                program,
                "--version",
                version,
                "--debug",
                "--quiet",
            ]);
            install.args(lock).arg("--root").arg(&root);
            // `--debug` is about optimisation. What only a debugger reads would be most of the program.
            install.env("CARGO_PROFILE_DEV_DEBUG", "0");
            run_inherited(install.current_dir(paths::checkout()))
        };
        // A mirror of crates.io may lack the newest versions, which the program's lock file may ask for.
        install(&["--locked"]).or_else(|_| install(&[]))?;
    }
    Ok(path)
}
