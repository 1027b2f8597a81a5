//! Says whether the files of a check have changed since it last passed on this machine.
//!
//! SQL and the pages for browsers take long to build, and few changes touch them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use althing_e2e::command::run;
use althing_e2e::{Error, Result, paths};

/// What every check depends on.
const COMMON: [&str; 2] = ["rust-toolchain.toml", ".cargo"];

/// The files that a check depends on.
pub(crate) struct Scope {
    /// Of its record in the cache.
    name: &'static str,
    /// Files and folders of the checkout, as git's pathspecs.
    paths: &'static [&'static str],
}

/// `althing-sql`, the crates that it is built from, and its tests.
pub(crate) const SQL: Scope = Scope {
    name: "sql",
    paths: &[
        "sql",
        "docs/sql.md",
        "deny.toml",
        "e2e/*sql*",
        "operator/cli/src/sql.rs",
        "node/admin",
        "node/api",
        "node/backup",
        "node/bolt",
        "node/fsync",
        "node/raft",
        "node/slots",
        "node/store",
    ],
};

/// The page, the crates of the simulator, and its tests.
pub(crate) const PLAYGROUND: Scope = Scope {
    name: "playground",
    paths: &[
        "playground",
        "docs/simulator.md",
        "Cargo.toml",
        "Cargo.lock",
        "e2e/*browser*",
        "e2e/xtask/src/playground.rs",
        "node/auth",
        "node/fsync",
        "node/raft",
        "node/routing",
        "node/shard",
        "node/sim",
        "node/slots",
        "node/store",
        "node/wal",
    ],
};

/// The page, what serves it, and its tests.
pub(crate) const ADMIN_PAGE: Scope = Scope {
    name: "admin-page",
    paths: &[
        "node/src",
        "node/admin",
        "node/insight",
        "playground/edge",
        "e2e/*browser*",
    ],
};

impl Scope {
    /// Reads its files, except those that git ignores.
    ///
    /// # Errors
    /// The checkout is not a git repository, or the cache cannot be created.
    pub(crate) fn inputs(&self) -> Result<Inputs> {
        let record = paths::cache()?.join("passed").join(self.name);
        Inputs::within(paths::checkout(), record, &[&COMMON, self.paths].concat())
    }
}

/// The files of a check as they are now.
pub(crate) struct Inputs {
    /// Has `listing` as it was when the check last passed.
    record: PathBuf,
    /// A line for each file: the hash of its content, and its path.
    listing: String,
}

impl Inputs {
    fn within(checkout: &Path, record: PathBuf, folders: &[&str]) -> Result<Self> {
        let git = |arguments: &[&str], paths: &[&str]| {
            run(Command::new("git")
                .args(arguments)
                .arg("--")
                .args(paths)
                .current_dir(checkout))
        };
        let listed = git(
            &["ls-files", "-z", "--cached", "--others", "--exclude-standard"],
            folders,
        )?;
        let mut files: Vec<&str> = listed
            .split('\0')
            .filter(|file| checkout.join(file).is_file())
            .collect();
        files.sort_unstable();
        let hashes = git(&["hash-object"], &files)?;
        let lines = hashes.lines().zip(files).map(|(hash, file)| format!("{hash} {file}\n"));
        Ok(Self {
            record,
            listing: lines.collect(),
        })
    }

    /// Whether the check has passed with exactly these files.
    pub(crate) fn have_passed(&self) -> bool {
        fs::read_to_string(&self.record).is_ok_and(|recorded| recorded == self.listing)
    }

    /// Notes that the check has passed with these files.
    ///
    /// # Errors
    /// The cache cannot be written.
    pub(crate) fn note_passed(&self) -> Result<()> {
        if let Some(folder) = self.record.parent() {
            fs::create_dir_all(folder).map_err(Error::io("create", folder))?;
        }
        fs::write(&self.record, &self.listing).map_err(Error::io("write", &self.record))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_check_runs_again_after_a_file_of_its_folders_has_changed_come_or_gone() {
        let (checkout, cache) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let write = |file: &str, text: &str| fs::write(checkout.path().join(file), text).unwrap();
        let inputs = || Inputs::within(checkout.path(), cache.path().join("passed/sql"), &["sql"]).unwrap();
        let runs = || {
            let runs = !inputs().have_passed();
            inputs().note_passed().unwrap();
            runs
        };
        run(Command::new("git")
            .args(["init", "--quiet"])
            .current_dir(checkout.path()))
        .unwrap();
        fs::create_dir(checkout.path().join("sql")).unwrap();
        write(".gitignore", "*.log");
        write("sql/one", "1");
        assert!(runs());

        write("elsewhere", "1");
        write("sql/ignored.log", "1");
        assert!(!runs());

        write("sql/one", "2");
        assert!(runs());
        write("sql/two", "2");
        assert!(runs());
        fs::remove_file(checkout.path().join("sql/one")).unwrap();
        assert!(runs());
        assert!(!runs());
    }
}
