//! The binaries and sources of the checkout, or of a released commit.

use std::env;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

use althing_harness::command::{cargo, run, run_inherited};
use althing_harness::paths::{checkout, target};
use althing_harness::releases;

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
            Self::Release(commit) => releases::binary(commit, name).unwrap(),
        };
        assert!(
            path.is_file(),
            "{} is missing: see e2e/compat/README.md",
            path.display()
        );
        path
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
