//! Builds released commits from the history, and keeps their binaries in the cache.

use std::env;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use crate::command::{cargo, run, run_inherited};
use crate::error::{Error, Result};
use crate::paths::{cache, checkout};

/// A binary of a commit: from `$ALTHING_RELEASE_BINARIES/COMMIT`, from the cache, or built now.
pub fn binary(commit: &str, name: &str) -> Result<PathBuf> {
    if let Some(directory) = env::var_os("ALTHING_RELEASE_BINARIES") {
        return Ok(PathBuf::from(directory).join(commit).join(name));
    }
    let binary = cache()?.join("releases").join(commit).join(name);
    if !binary.exists() {
        let build = ReleaseBuild::new(commit)?;
        // Another test may have built it while this one waited for the lock.
        if !binary.exists() {
            run_inherited(&mut build.cargo(&["build", "--locked", "--bin", name]))?;
            fs::rename(build.target.join("debug").join(name), &binary).map_err(Error::io("create", &binary))?;
        }
    }
    Ok(binary)
}

/// The sources of a commit, and the lock of the target directory that all releases share.
struct ReleaseBuild {
    sources: PathBuf,
    target: PathBuf,
    _lock: File,
}

impl ReleaseBuild {
    fn new(commit: &str) -> Result<Self> {
        let releases = cache()?.join("releases");
        let sources = releases.join(commit).join("sources");
        fs::create_dir_all(&sources).map_err(Error::io("create", &sources))?;
        let lock = File::create(releases.join("lock")).and_then(|file| file.lock().map(|()| file));
        let lock = lock.map_err(Error::io("lock", &releases))?;
        let archive = sources.join("sources.tar");
        let mut git = Command::new("git");
        git.current_dir(checkout()).args(["archive", commit, "--output"]);
        run(git.arg(&archive))
            .map_err(|error| Error::refused(error.to_string(), "a shallow clone needs `git fetch --unshallow`"))?;
        // In the shared target directory, Cargo would take sources with their commit's time for built.
        run(Command::new("tar")
            .current_dir(&sources)
            .args(["--touch", "-xf"])
            .arg(&archive))?;
        Ok(Self {
            sources,
            target: releases.join("target"),
            _lock: lock,
        })
    }

    /// Cargo in these sources, without optimisation.
    fn cargo(&self, arguments: &[&str]) -> Command {
        let mut build = cargo();
        build.current_dir(&self.sources).args(arguments);
        for setting in [
            "opt-level=0",
            "package.\"*\".opt-level=0",
            "debug=false",
            "incremental=false",
        ] {
            build.args(["--config", &format!("profile.dev.{setting}")]);
        }
        build
            .env_remove("RUSTC_WORKSPACE_WRAPPER")
            .env("CARGO_TARGET_DIR", &self.target);
        build
    }
}
