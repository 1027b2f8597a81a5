//! The binaries and sources of the checkout, or of a released commit.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use althing_harness::command::{cargo, run, run_inherited};
use althing_harness::paths::{cache, checkout, target};
use tempfile::TempDir;

pub(crate) const NODE: &str = "althing-node";
pub(crate) const CLI: &str = "althing";
pub(crate) const OPERATOR: &str = "althing-operator";

pub(crate) enum Build {
    Current,
    Release(String),
}

impl Build {
    /// Builds the binary if no variable says where it is.
    pub(crate) fn binary(&self, name: &str) -> PathBuf {
        let path = match self {
            Self::Current => current_binary(name),
            Self::Release(commit) => match env::var_os("ALTHING_RELEASE_BINARIES") {
                Some(directory) => PathBuf::from(directory).join(commit).join(name),
                None => cached_binary(commit, name),
            },
        };
        assert!(
            path.is_file(),
            "{} is missing: see e2e/compat/README.md",
            path.display()
        );
        path
    }

    /// Runs `cargo test --doc` for the workspace, with this program as rustdoc.
    pub(crate) fn run_as_rustdoc(&self, program: &Path) {
        let doctests = ["test", "--doc", "--workspace", "--locked", "--quiet"];
        match self {
            Self::Current => run(cargo().args(doctests).current_dir(checkout()).env("RUSTDOC", program)).map(drop),
            Self::Release(commit) => {
                let build = ReleaseBuild::new(commit);
                run_inherited(build.cargo(&doctests).env("RUSTDOC", program))
            }
        }
        .unwrap();
    }

    pub(crate) fn source(&self, path: &str) -> String {
        match self {
            Self::Current => fs::read_to_string(checkout().join(path)).expect(path),
            Self::Release(commit) => run(git().args(["show", &format!("{commit}:{path}")])).unwrap(),
        }
    }

    /// All files below a directory, as paths for [`Self::source`].
    pub(crate) fn source_files(&self, directory: &str) -> Vec<String> {
        let listed = match self {
            Self::Current => run(Command::new("find")
                .current_dir(checkout())
                .args([directory, "-type", "f"])),
            Self::Release(commit) => run(git().args(["ls-tree", "-r", "--name-only", commit, directory])),
        };
        listed.unwrap().lines().map(str::to_owned).collect()
    }
}

fn git() -> Command {
    let mut git = Command::new("git");
    git.current_dir(checkout());
    git
}

fn current_binary(name: &str) -> PathBuf {
    static BUILT: OnceLock<()> = OnceLock::new();
    if let Some(node) = env::var_os("ALTHING_NODE_BINARY") {
        return PathBuf::from(node).with_file_name(name);
    }
    BUILT.get_or_init(|| {
        let binaries = ["--bin", NODE, "--bin", CLI, "--bin", OPERATOR];
        run_inherited(
            cargo()
                .current_dir(checkout())
                .args(["build", "--locked"])
                .args(binaries),
        )
        .unwrap();
    });
    target().join("debug").join(name)
}

fn releases() -> PathBuf {
    cache().unwrap().join("releases")
}

/// The sources of a commit, and the lock of the target directory that all releases share.
struct ReleaseBuild {
    sources: TempDir,
    _lock: File,
}

impl ReleaseBuild {
    fn new(commit: &str) -> Self {
        fs::create_dir_all(releases().join(commit)).unwrap();
        let lock = File::create(releases().join("lock")).unwrap();
        lock.lock().unwrap();
        let sources = tempfile::tempdir_in(releases()).unwrap();
        let archive = sources.path().join("sources.tar");
        run(git().args(["archive", commit, "--output"]).arg(&archive))
            .expect("a release is built from the history; a shallow clone needs `git fetch --unshallow`");
        // In the shared target directory, Cargo would take sources with their commit's time for built.
        run(Command::new("tar")
            .current_dir(&sources)
            .args(["--touch", "-xf"])
            .arg(&archive))
        .unwrap();
        Self { sources, _lock: lock }
    }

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
            .env("CARGO_TARGET_DIR", releases().join("target"));
        build
    }
}

fn cached_binary(commit: &str, name: &str) -> PathBuf {
    let binary = releases().join(commit).join(name);
    if !binary.exists() {
        let build = ReleaseBuild::new(commit);
        // Another test may have built it while this one waited for the lock.
        if !binary.exists() {
            run_inherited(&mut build.cargo(&["build", "--locked", "--bin", name])).unwrap();
            fs::rename(releases().join("target/debug").join(name), &binary).unwrap();
        }
    }
    binary
}
