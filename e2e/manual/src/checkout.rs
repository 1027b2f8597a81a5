//! Files and binaries of the checkout. Paths are relative to its root.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use walkdir::{DirEntry, WalkDir};

/// Directories with build output or with the files of others.
const SKIPPED: [&str; 2] = ["target", "node_modules"];

/// The root of the workspace.
pub fn root() -> &'static Path {
    let mut ancestors = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    ancestors.nth(2).expect("invariant: this crate is e2e/manual")
}

/// Reads a text file; the error names it.
pub fn read(path: impl AsRef<Path>) -> Result<String> {
    let path = path.as_ref();
    fs::read_to_string(root().join(path)).with_context(|| format!("cannot read {}", path.display()))
}

pub(crate) fn read_yaml(path: impl AsRef<Path>) -> Result<Value> {
    let path = path.as_ref();
    serde_saphyr::from_str(&read(path)?).with_context(|| format!("{} is not YAML", path.display()))
}

/// A Rust source up to its module of unit tests.
pub(crate) fn read_without_tests(path: impl AsRef<Path>) -> Result<String> {
    let mut source = read(path)?;
    if let Some(tests) = regex::Regex::new(r"#\[cfg\(test\)\]\n(pub\S* )?mod \w+ \{")?.find(&source) {
        source.truncate(tests.start());
    }
    Ok(source)
}

/// All files below a directory, sorted, without hidden ones.
pub fn files(directory: &str) -> Result<Vec<PathBuf>> {
    let is_ours = |entry: &DirEntry| {
        let name = entry.file_name().to_string_lossy();
        entry.depth() == 0 || !(name.starts_with('.') || SKIPPED.contains(&&*name))
    };
    let mut files = Vec::new();
    for entry in WalkDir::new(root().join(directory))
        .sort_by_file_name()
        .into_iter()
        .filter_entry(is_ours)
    {
        let entry = entry?;
        if entry.file_type().is_file() {
            files.push(entry.path().strip_prefix(root())?.to_owned());
        }
    }
    Ok(files)
}

pub(crate) fn is_page(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "md")
}

/// All Markdown files, also those outside `docs`.
pub fn pages() -> Result<Vec<PathBuf>> {
    Ok(files("")?.into_iter().filter(|file| is_page(file)).collect())
}

/// A binary of the product: the one beside `ALTHING_NODE_BINARY`, or without that variable a fresh build.
pub fn binary(name: &str) -> Result<PathBuf> {
    if let Some(node) = env::var_os("ALTHING_NODE_BINARY") {
        let path = std::path::absolute(node)?.with_file_name(name);
        ensure!(
            path.is_file(),
            "{} is missing beside ALTHING_NODE_BINARY: build it",
            path.display()
        );
        return Ok(path);
    }
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args([
        "build",
        "--locked",
        "--message-format=json-render-diagnostics",
        "--bin",
        name,
    ]);
    // Some build scripts run again if they see the variables that cargo has set for this package.
    for (variable, _) in env::vars_os() {
        let text = variable.to_string_lossy();
        if text.starts_with("CARGO_MANIFEST_") || text.starts_with("CARGO_PKG_") {
            cargo.env_remove(&variable);
        }
    }
    stdout(cargo.current_dir(root()))?
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
        .find_map(|message| message["executable"].as_str().map(PathBuf::from))
        .with_context(|| format!("cargo built no {name}"))
}

/// Runs a command that must succeed.
pub fn stdout(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{command:?} ended with {}:\n{stderr}",
        output.status
    );
    Ok(String::from_utf8(output.stdout)?)
}
