//! Selects long checks by the files that differ from the commit in `.ci/baseline`. No earlier run of this machine counts.

mod graph;
pub(crate) mod scopes;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::Path;
use std::process::Command;

use althing_harness::command::run;
use althing_harness::{Error, Result};

use graph::PackageGraph;
use scopes::{KNOWN_PATHS, SELECT_ALL, Scope};

const BASELINE: &str = ".ci/baseline";

/// What differs from the baseline.
pub(crate) struct ChangeSet {
    graph: PackageGraph,
    /// `None`: the history lacks the baseline, as in a shallow clone.
    files: Option<Vec<String>>,
}

impl ChangeSet {
    /// Compares the work tree with the baseline.
    ///
    /// # Errors
    /// `.ci/baseline` or a manifest cannot be read.
    pub(crate) fn read(checkout: &Path) -> Result<Self> {
        Ok(Self {
            graph: PackageGraph::read(checkout)?,
            files: changed_files(checkout)?,
        })
    }

    /// Why a check of this scope must run, if it must.
    pub(crate) fn reason_for(&self, scope: &Scope) -> Option<String> {
        let Some(files) = &self.files else {
            return Some(format!("git does not have the commit in {BASELINE}"));
        };
        let compiled = self.graph.closure(scope.built, scope.tested);
        let selects = |file: &&String| {
            if is_below(file, scope.paths) || is_below(file, SELECT_ALL) {
                return true;
            }
            if is_below(file, KNOWN_PATHS) || file.ends_with(".md") {
                return false;
            }
            match self.graph.owner(file) {
                // `e2e` is a package, and also the parent of directories that any check may read.
                None | Some(("althing-e2e", _)) => true,
                Some((package, _)) if scope.tested.contains(&package) => true,
                Some((_, inner)) if inner.starts_with("tests") || inner.starts_with("examples") => false,
                Some((package, _)) => compiled.contains(package) && !scope.except.contains(&package),
            }
        };
        files.iter().find(selects).map(|file| format!("{file} has changed"))
    }
}

fn is_below(file: &str, paths: &[&str]) -> bool {
    paths.iter().any(|path| Path::new(file).starts_with(path))
}

fn changed_files(checkout: &Path) -> Result<Option<Vec<String>>> {
    let path = checkout.join(BASELINE);
    let text = fs::read_to_string(&path).map_err(Error::io("read", &path))?;
    let commit = text.trim();
    // A name such as `HEAD` moves with each commit, and would select nothing.
    if commit.len() != 40 || !commit.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(Error::refused(
            format!("{BASELINE} is not the full hash of a commit"),
            format!("`git rev-parse COMMIT > {BASELINE}` writes one"),
        ));
    }
    let git = |arguments: &[&str]| run(Command::new("git").args(arguments).current_dir(checkout));
    if git(&["cat-file", "-e", commit]).is_err() {
        return Ok(None);
    }
    let listed = git(&["diff", "--name-only", "--no-renames", "-z", commit, "--"])?
        + &git(&["ls-files", "--others", "--exclude-standard", "-z"])?;
    Ok(Some(listed.split_terminator('\0').map(str::to_owned).collect()))
}
