//! Follows the first application's tutorial in each of its languages. Packages come from the caches that `cargo xtask setup` has filled.

use std::os::unix::fs::symlink;
use std::process::Command;

use althing_harness::binaries::{OWN_PROFILE, build_cli, build_node};
use althing_harness::clients::CLIENTS;
use althing_harness::paths::checkout;
use althing_harness::tutorial::Tutorial;

const PAGE: &str = "docs/start/first-application.md";
const OFFLINE: &str = r#"
export PATH="$PWD/bin:$PATH" ALTHING_DIR="$PWD/state"
trap 'althing down || true' EXIT
export GOPROXY="file://$(go env GOMODCACHE)/cache/download" GOSUMDB=off PIP_NO_INDEX=1 CARGO_NET_OFFLINE=true
export CARGO_PROFILE_DEV_DEBUG=false
unset CARGO_TARGET_DIR RUSTC_WRAPPER RUSTC_WORKSPACE_WRAPPER
"#;

fn follow(language: &str, next: &str) {
    let sections = [("Start a cluster", "The program"), (language, next)];
    let [mut tutorial, program] = sections.map(|(first, end)| Tutorial::read(PAGE, first, Some(end)).unwrap());
    tutorial.blocks.extend(program.blocks);
    let rest = Tutorial::read(PAGE, "Check the result", None).unwrap();
    tutorial.blocks.extend(rest.blocks);
    tutorial.expected = Tutorial::read(PAGE, "The program", Some("Go")).unwrap().expected;
    tutorial.expected.extend(rest.expected);

    let directory = tempfile::tempdir().unwrap();
    let (path, node) = (directory.path(), build_node(OWN_PROFILE).unwrap());
    std::fs::create_dir(path.join("bin")).unwrap();
    symlink(build_cli().unwrap(), path.join("bin/althing")).unwrap();
    for shared in ["manifests", "rust-toolchain.toml"] {
        symlink(checkout().join(shared), path.join(shared)).unwrap();
    }
    let python = CLIENTS.iter().find(|client| client.name == "python").unwrap();
    let python = python.required_command("").unwrap();
    let mut timeout = Command::new("timeout");
    timeout.arg("900").env("ALTHING_NODE_BINARY", node);
    timeout.envs(python.get_envs().filter_map(|(name, value)| Some((name, value?))));
    if let Err(error) = tutorial.follow(&mut timeout, path, OFFLINE) {
        panic!("{error}");
    }
}

#[test]
#[ignore = "needs Go and its client: cargo xtask setup"]
fn the_first_application_runs_in_go() {
    follow("Go", "Python");
}

#[test]
#[ignore = "needs Python and its client: cargo xtask setup"]
fn the_first_application_runs_in_python() {
    follow("Python", "Rust");
}

#[test]
#[ignore = "needs protoc and the Rust client: cargo xtask setup"]
fn the_first_application_runs_in_rust() {
    follow("Rust", "Check the result");
}
