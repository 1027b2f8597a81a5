//! Packages of JavaScript, in the versions of a lock file.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::binaries::{cached, fingerprint};
use crate::command::run;
use crate::error::{Error, Result};
use crate::paths;

/// Installs the packages that the lock file of a folder lists into another folder. No package runs a script of its own.
pub(crate) fn install(source: &Path, into: &Path) -> Result<()> {
    for file in ["package.json", "package-lock.json"] {
        let from = source.join(file);
        std::fs::copy(&from, into.join(file)).map_err(Error::io("copy", &from))?;
    }
    let install = ["ci", "--no-audit", "--no-fund", "--ignore-scripts"];
    run(Command::new("npm").args(install).current_dir(into)).map(drop)
}

/// The folder with the packages for `e2e/NAME/library`. They are fetched if the cache lacks them.
///
/// # Errors
/// npm is missing or fails.
pub fn library(name: &str) -> Result<PathBuf> {
    let source = paths::checkout().join("e2e").join(name).join("library");
    let folder = format!("{name}-{}", fingerprint(&source, "")?);
    let doing = format!("fetching the packages for {name}");
    cached(&folder, &doing, |into| install(&source, into))
}
