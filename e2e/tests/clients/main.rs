//! Clients of etcd run unchanged with a member of Althing, which answers as etcd does.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]

mod control_plane;
mod differential;
mod etcdctl;
mod rollback;
mod shared_etcd;
mod snapshot;
mod sql;
mod tutorial;

use std::process::Command;

use althing_harness::clients::CLIENTS;
use althing_harness::command::run;
use althing_harness::paths::checkout;
use althing_harness::single::Member;

#[test]
#[ignore = "needs etcd's clients: cargo xtask setup"]
fn programs_that_use_clients_of_etcd_run_with_althing() {
    let mut failures = Vec::new();
    for client in &CLIENTS {
        // A new one for each, because one client compacts the history that another reads from its beginning.
        let member = Member::start_own().unwrap();
        let mut command = client.required_command(&member.endpoint()).unwrap();
        // Each prints what it has used.
        match run(&mut command) {
            Ok(used) => println!("{}: {}", client.name, used.trim_end().replace('\n', ", ")),
            Err(error) => failures.push(format!("{}: {error}", client.name)),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
#[ignore = "needs Node.js: cargo xtask setup"]
fn the_cache_for_browsers_and_functions_passes_its_own_tests() {
    let mut tests = Command::new("node");
    tests.arg("--test").current_dir(checkout().join("playground/edge"));
    if let Err(error) = run(&mut tests) {
        panic!("{error}");
    }
}
