//! Programs that others wrote and that keep their state in etcd, with Althing in its place (`e2e/applications`).
//!
//! Each has a folder with two scripts. `build` fetches the program in a pinned version, and builds what it needs into the
//! folder that it is given. `run` is given this folder, finds a program `etcd`, and fails if the application does.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::background::bound;
use crate::binaries::{fill, fingerprint, lock_cache};
use crate::command::{run, run_inherited};
use crate::error::{Error, Result};
use crate::paths;
use crate::progress::Step;

/// Time limit of an application. The longest takes some minutes.
const LIMIT: &str = "20m";

/// Small log segments, because a member fills the first ones with zeros when it starts, and Vitess waits 10 s for it.
const SEGMENT_BYTES: &str = "8388608";

/// Gives the application a network and processes of its own: it can use the ports that it expects, and leaves nothing
/// running. No root rights are needed, and the application has none: PostgreSQL refuses them.
const ISOLATED: [&str; 14] = [
    "unshare",
    "--user",
    "--map-root-user",
    "--net",
    "--ipc",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
    "sh",
    "-c",
    // The shell stays, because it takes the exit codes of processes that lose their parent. Patroni waits for a server that it
    // has stopped, and one without that would seem to run for ever.
    "ip link set lo up && unshare --user --map-user=65534 --map-group=65534 timeout \"$@\"; exit $?",
    "sh",
    LIMIT,
];

/// An application that is built.
#[derive(Debug)]
pub struct Application {
    /// Its folder below `e2e/applications`.
    pub name: String,
    source: PathBuf,
    built: PathBuf,
}

/// Builds the applications whose names contain `filter`, if the cache lacks them.
///
/// # Errors
/// There is none, a registry cannot be reached, or a build fails.
pub fn build(filter: &str) -> Result<Vec<Application>> {
    let (cache, _lock) = lock_cache()?;
    let sources = paths::checkout().join("e2e/applications");
    let mut applications = Vec::new();
    for entry in fs::read_dir(&sources).map_err(Error::io("list", &sources))? {
        let source = entry.map_err(Error::io("list", &sources))?.path();
        let name = source.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if !name.contains(filter) {
            continue;
        }
        let built = cache.join(format!("application-{name}-{}", fingerprint(&source, "")?));
        if !built.exists() {
            let step = Step::begin(format!("building {name}"));
            fill(&built, |into| {
                run(Command::new(source.join("build")).arg(into)).map(drop)
            })?;
            step.done();
        }
        applications.push(Application { name, source, built });
    }
    if applications.is_empty() {
        return Err(Error::refused(
            format!("there is no application `{filter}`"),
            format!("choose one of {}", sources.display()),
        ));
    }
    applications.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(applications)
}

impl Application {
    /// The folder that its script `build` has filled.
    pub fn built(&self) -> &Path {
        &self.built
    }

    /// Runs it with this program as `etcd`. It prints what works.
    ///
    /// # Errors
    /// The application fails. Its files stay, with its logs among them; the error says where.
    pub fn run(&self, etcd: &Path) -> Result<()> {
        let folder = std::env::temp_dir().join(format!("althing-{}-{}", self.name, std::process::id()));
        let programs = folder.join("programs");
        fs::create_dir_all(&programs).map_err(Error::io("create", &programs))?;
        let etcd = fs::canonicalize(etcd).map_err(Error::io("find", etcd))?;
        let link = programs.join("etcd");
        symlink(&etcd, &link).map_err(Error::io("create", &link))?;

        let others = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(std::iter::once(programs).chain(std::env::split_paths(&others)));
        let path = path.map_err(|error| Error::refused(error.to_string(), "set TMPDIR to another folder"))?;
        let mut command = bound();
        command
            .args(ISOLATED)
            .arg(self.source.join("run"))
            .arg(&self.built)
            // Without the caller's `ETCD_*` variables, among others.
            .env_clear()
            .env("PATH", path)
            .env("HOME", &folder)
            .env("ALTHING_WAL_SEGMENT_BYTES", SEGMENT_BYTES)
            .current_dir(&folder);
        run_inherited(&mut command)
            .map_err(|error| Error::refused(error.to_string(), format!("its logs are in {}", folder.display())))?;
        fs::remove_dir_all(&folder).map_err(Error::io("remove", &folder))
    }
}
