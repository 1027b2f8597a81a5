//! kube-apiserver's own tests of its storage, with Althing in place of the etcd that they run.
//!
//! The tests and all that they use come from the Go module `k8s.io/apiserver`. For Althing, one file is replaced: the
//! one that starts a server for a test (`e2e/apiserver/test_server.go`).

pub mod client;
pub mod results;
pub mod server;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use crate::binaries::{fill, lock_cache};
use crate::command::{self, run};
use crate::error::{Error, Result};
use crate::paths;
use crate::progress::Step;
use crate::system::System;
use results::{End, Ends};

/// The version of the module. 0.37 belongs to Kubernetes 1.37.
const VERSION: &str = "v0.37.1";
/// The package with the tests.
const PACKAGE: &str = "./pkg/storage/etcd3";
/// The file that starts a server for a test.
const SERVER: &str = "pkg/storage/etcd3/testserver/test_server.go";
/// Time limit of a test. The test of watches starts some thirty members, and seconds pass until each has its shards.
const LIMIT: &str = "-test.timeout=20m";

/// The variable with the program that starts a member for a test.
const STARTER: &str = "ALTHING_APISERVER_TESTS";
/// The variable with the number of shards of each member.
pub const SHARDS: &str = "ALTHING_APISERVER_SHARDS";

/// Most shards of a member: more would have no keys.
pub const SHARDS_MAX: u32 = 8;
/// Where keyspaces are split, between the keys of the tests. Few shards take the first ones.
const SPLIT_KEYS: [&str; 7] = [
    "/pods/second/",
    "/pods/test-ns/c",
    "/pods/ns",
    "/registry/",
    "a",
    "/pods/second/c",
    "/pods/ns2",
];

/// The keys at which a keyspace is split into this many shards.
pub fn split_keys(shards: u32) -> Vec<&'static str> {
    let splits = usize::try_from(shards.clamp(1, SHARDS_MAX) - 1).unwrap_or(0);
    let mut keys = SPLIT_KEYS[..splits].to_vec();
    keys.sort_unstable();
    keys
}

/// Which tests to run, and with what.
#[derive(Debug)]
pub struct Options<'a> {
    /// Regular expressions for the name of a test and those of its parts, with slashes between them. Empty: all.
    pub filter: &'a str,
    /// The members' program.
    pub node: &'a Path,
    /// Shards of each member.
    pub shards: u32,
}

/// The tests, built for one of the two systems.
struct Suite {
    program: PathBuf,
    /// The sources of the package, where its tests look for files.
    folder: PathBuf,
}

/// Runs the tests with one of the two systems, one after another. Returns how they ended, and the folder with what the
/// failed ones printed.
///
/// # Errors
/// The module cannot be fetched, the tests cannot be built, or none has this name.
pub fn run_tests(system: System, options: &Options<'_>) -> Result<(Ends, PathBuf)> {
    let suite = Suite::build(system)?;
    let logs = paths::state()?.join("apiserver-tests").join(system.name());
    // What an earlier run left would pass for the logs of this one.
    drop(fs::remove_dir_all(&logs));
    fs::create_dir_all(&logs).map_err(Error::io("create", &logs))?;
    let (name, parts) = match options.filter.split_once('/') {
        Some((name, parts)) => (name, format!("/{parts}")),
        None => (options.filter, String::new()),
    };
    let mut ends = Ends::new();
    for test in suite.tests(name)? {
        let step = Step::begin(format!("{}: {test}", system.name()));
        let (of_test, printed) = suite.run(&test, &parts, options)?;
        if of_test.values().any(|end| *end == End::Failed) {
            let log = logs.join(format!("{test}.log"));
            fs::write(&log, printed).map_err(Error::io("write", &log))?;
        } else {
            step.done();
        }
        ends.extend(of_test);
    }
    if ends.is_empty() {
        return Err(Error::refused(
            format!("no test matches `{}`", options.filter),
            "leave it out to run all",
        ));
    }
    Ok((ends, logs))
}

impl Suite {
    fn build(system: System) -> Result<Self> {
        let (cache, _lock) = lock_cache()?;
        let module = module(&cache)?;
        let program = cache.join(format!("apiserver-{VERSION}-{}.test", system.name()));
        let step = Step::begin(format!("building kube-apiserver's tests for {}", system.name()));
        let mut build = command::go();
        build.args(["test", "-c", "-o"]).arg(&program);
        match system {
            System::Etcd => {}
            System::Althing => {
                build.arg("-overlay").arg(overlay(&cache, &module)?);
            }
        }
        build.arg(PACKAGE).current_dir(&module);
        run(&mut build)?;
        step.done();
        Ok(Self {
            program,
            folder: module.join(PACKAGE),
        })
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.current_dir(&self.folder);
        command
    }

    /// The names of tests that match a regular expression.
    fn tests(&self, name: &str) -> Result<Vec<String>> {
        // Without an expression it would run them.
        let name = if name.is_empty() { "." } else { name };
        let listed = run(self.command().arg(format!("-test.list={name}")))?;
        let tests = listed.lines().filter(|name| name.starts_with("Test"));
        Ok(tests.map(str::to_owned).collect())
    }

    /// Runs a test in a process of its own, so that one that hangs or panics takes no other with it. Returns how it
    /// ended and what it printed.
    fn run(&self, test: &str, parts: &str, options: &Options<'_>) -> Result<(Ends, String)> {
        let own = std::env::current_exe().map_err(Error::io("find", "this program"))?;
        let output = self
            .command()
            .args(["-test.v=test2json", LIMIT])
            .arg(format!("-test.run=^{test}${parts}"))
            .env(STARTER, own)
            .env(SHARDS, options.shards.to_string())
            // For the program that starts members, which is this one.
            .env("ALTHING_NODE_BINARY", options.node)
            .output()
            .map_err(Error::io("start", &self.program))?;
        let printed = String::from_utf8_lossy(&output.stdout);
        let ends = results::read(test, &printed, output.status.success());
        Ok((ends, format!("{printed}{}", String::from_utf8_lossy(&output.stderr))))
    }
}

/// Fetches the module, and copies it: Go replaces no files below its own cache.
fn module(cache: &Path) -> Result<PathBuf> {
    let folder = cache.join(format!("apiserver-{VERSION}"));
    if !folder.exists() {
        let name = format!("k8s.io/apiserver@{VERSION}");
        let step = Step::begin(format!("fetching {name}"));
        let mut download = command::go();
        download.args(["mod", "download", "-json", &name]);
        let answer = run(&mut download)?;
        let fetched: serde_json::Value = serde_json::from_str(&answer).map_err(|source| Error::Json {
            what: "the answer of `go mod download`".to_owned(),
            source,
        })?;
        let fetched = Path::new(fetched["Dir"].as_str().unwrap_or_default());
        fill(&folder, |into| {
            let mut copy = Command::new("cp");
            // Go's cache is read-only, and the copy must be easy to delete.
            copy.args(["--recursive", "--no-preserve=mode"]);
            run(copy.arg(fetched.join(".")).arg(into)).map(drop)
        })?;
        step.done();
    }
    // As Go sees it: an overlay is about whole paths.
    fs::canonicalize(&folder).map_err(Error::io("find", &folder))
}

/// Writes the file that makes Go build our server into the tests.
fn overlay(cache: &Path, module: &Path) -> Result<PathBuf> {
    let path = cache.join(format!("apiserver-{VERSION}-overlay.json"));
    let theirs = module.join(SERVER).display().to_string();
    let ours = paths::checkout().join("e2e/apiserver/test_server.go");
    let replaced = json!({ "Replace": { theirs: ours } });
    fs::write(&path, replaced.to_string()).map_err(Error::io("write", &path))?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyspace_is_split_at_keys_in_order() {
        assert_eq!(split_keys(1), [""; 0]);
        assert_eq!(split_keys(3), ["/pods/second/", "/pods/test-ns/c"]);
        assert_eq!(split_keys(7).len(), 6);
        assert!(split_keys(SHARDS_MAX).is_sorted());
        assert_eq!(split_keys(1000).len(), SPLIT_KEYS.len());
    }
}
