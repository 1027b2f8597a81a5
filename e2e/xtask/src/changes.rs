//! Says whether the files of a check have changed since it last passed on this machine.
//!
//! Some checks take long, and few changes touch what they check.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use althing_harness::command::run;
use althing_harness::{Error, Result, paths};

/// What every check depends on.
const COMMON: [&str; 2] = ["rust-toolchain.toml", ".cargo"];

/// The simulator, and the crates that it is built from.
const SIMULATOR_CRATES: &[&str] = &[
    "node/auth",
    "node/fsync",
    "node/raft",
    "node/routing",
    "node/shard",
    "node/sim",
    "node/slots",
    "node/store",
    "node/wal",
];

/// A file of the cache, which is there once a run has ended.
const HAS_RUN: &str = "tests-have-run";

/// The files that a check depends on.
pub(crate) struct Scope {
    /// Of its record in the cache.
    name: &'static str,
    /// Files and folders of the checkout, as git's pathspecs.
    paths: &'static [&'static str],
    /// More of them, which another scope has too.
    shared: &'static [&'static str],
    /// Whether the first run on a machine leaves the check to the second. The first one builds for an hour, and CI ends a run
    /// after 90 minutes.
    skips_first_run: bool,
}

/// The rules, and their tests.
pub(crate) const ALERT_RULES: Scope = Scope {
    name: "alert-rules",
    paths: &["charts/althing/rules"],
    shared: &[],
    skips_first_run: false,
};

/// The simulator and all that it runs. With the same files and the same seed, its tests do exactly the same again.
pub(crate) const SIMULATOR: Scope = Scope {
    name: "simulator",
    paths: &["Cargo.toml", "Cargo.lock", "e2e/xtask/src/tests.rs"],
    shared: SIMULATOR_CRATES,
    skips_first_run: false,
};

/// The operator, the API by which it steers members, what installs it, and its tests on Kubernetes.
pub(crate) const OPERATOR: Scope = Scope {
    name: "operator",
    paths: &[
        "Cargo.toml",
        "Cargo.lock",
        "operator",
        "crds",
        "charts",
        "manifests",
        "node/admin",
        "node/src/admin",
        "e2e/cluster",
        "e2e/src/chart.rs",
        "e2e/src/control_plane",
        "e2e/src/image",
        "e2e/src/testbed",
        "e2e/src/workload",
        "e2e/xtask/src/e2e.rs",
        "e2e/tests/bed*",
        "e2e/tests/kubernetes",
    ],
    shared: &[],
    skips_first_run: true,
};

/// `althing-sql`, the crates that it is built from, and its tests.
pub(crate) const SQL: Scope = Scope {
    name: "sql",
    paths: &[
        "sql",
        "docs/use/sql.md",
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
    shared: &[],
    skips_first_run: true,
};

/// The page, the crates of the simulator, and its tests.
pub(crate) const PLAYGROUND: Scope = Scope {
    name: "playground",
    paths: &[
        "playground",
        "docs/internals/simulator.md",
        "Cargo.toml",
        "Cargo.lock",
        "e2e/*browser*",
        "e2e/xtask/src/playground.rs",
    ],
    shared: SIMULATOR_CRATES,
    skips_first_run: true,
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
    shared: &[],
    skips_first_run: true,
};

/// Which of the long checks run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Breadth {
    /// As `Changed`, without those that wait for a second run.
    First,
    /// Those whose files have changed since they passed on this machine.
    Changed,
    All,
}

impl Breadth {
    /// Why a check does not run, if it does not.
    fn spares(self, scope: &Scope, has_passed: bool) -> Option<&'static str> {
        match self {
            Self::First | Self::Changed if has_passed => Some("its files have not changed since it passed here"),
            Self::First if scope.skips_first_run => Some("left to the next run, because a first run builds for long"),
            Self::First | Self::Changed | Self::All => None,
        }
    }

    /// The error says why the check does not run.
    pub(crate) fn due(self, scope: &Scope) -> std::result::Result<Due, String> {
        let inputs = scope.inputs().ok();
        match self.spares(scope, inputs.as_ref().is_some_and(Inputs::have_passed)) {
            Some(why) => Err(format!("{why}; --all runs it")),
            None => Ok(Due(inputs)),
        }
    }
}

/// A long check that has to run, with its files as they are before it. Without git, nothing is known of them.
#[derive(Default)]
pub(crate) struct Due(Option<Inputs>);

impl Due {
    /// # Errors
    /// The cache cannot be written.
    pub(crate) fn note_passed(&self) -> Result<()> {
        self.0.as_ref().map_or(Ok(()), Inputs::note_passed)
    }
}

/// Whether no run of `cargo xtask test` has come to its end with this cache.
///
/// # Errors
/// The cache cannot be created.
pub(crate) fn is_first_run() -> Result<bool> {
    Ok(!paths::cache()?.join(HAS_RUN).exists())
}

/// Notes that a run has come to its end, so that what all runs need is built.
///
/// # Errors
/// The cache cannot be written.
pub(crate) fn note_run() -> Result<()> {
    let file = paths::cache()?.join(HAS_RUN);
    fs::write(&file, "").map_err(Error::io("write", &file))
}

impl Scope {
    /// Reads its files, except those that git ignores.
    ///
    /// # Errors
    /// The checkout is not a git repository, or the cache cannot be created.
    fn inputs(&self) -> Result<Inputs> {
        let record = paths::cache()?.join("passed").join(self.name);
        Inputs::within(paths::checkout(), record, &[&COMMON, self.paths, self.shared].concat())
    }
}

/// The files of a check as they are now.
struct Inputs {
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
    fn have_passed(&self) -> bool {
        fs::read_to_string(&self.record).is_ok_and(|recorded| recorded == self.listing)
    }

    /// Notes that the check has passed with these files.
    ///
    /// # Errors
    /// The cache cannot be written.
    fn note_passed(&self) -> Result<()> {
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
    fn a_long_check_runs_if_its_files_have_changed_or_all_are_asked_for_and_some_wait_for_a_second_run() {
        for (breadth, has_passed, expected) in [
            (Breadth::First, false, [true, false]),
            (Breadth::Changed, false, [true, true]),
            (Breadth::Changed, true, [false, false]),
            (Breadth::All, true, [true, true]),
        ] {
            let runs = [&SIMULATOR, &OPERATOR].map(|scope| breadth.spares(scope, has_passed).is_none());
            assert_eq!(runs, expected, "{breadth:?}, passed: {has_passed}");
        }
    }

    #[test]
    fn every_path_of_a_scope_names_some_file() {
        for scope in [&ALERT_RULES, &SIMULATOR, &OPERATOR, &SQL, &PLAYGROUND, &ADMIN_PAGE] {
            for path in scope.paths.iter().chain(scope.shared) {
                let inputs = Inputs::within(paths::checkout(), PathBuf::new(), &[path]).unwrap();
                assert!(!inputs.listing.is_empty(), "{path} of {}", scope.name);
            }
        }
    }

    #[test]
    fn the_scope_of_the_simulator_has_every_crate_that_it_is_built_from() {
        for folder in SIMULATOR.shared {
            let manifest = fs::read_to_string(paths::checkout().join(folder).join("Cargo.toml")).unwrap();
            let used = manifest
                .lines()
                .filter_map(|line| line.strip_prefix("althing-")?.split(' ').next());
            for name in used {
                assert!(
                    SIMULATOR.shared.contains(&&*format!("node/{name}")),
                    "{name} of {folder}"
                );
            }
        }
    }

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
