//! A seeded search: whatever a backup calls restorable restores to exactly the state of that time.
//!
//! The writers, restores, members and the S3 server are real. Each sequence is a process with its own clock, clusters and folder of the
//! bucket. CONTRIBUTING.md lists the variables.
#![allow(clippy::unwrap_used, reason = "a failing step is the test's failure")]
#![allow(clippy::disallowed_methods, reason = "waits for real processes")]

mod clock;
mod cluster;
mod followers;
mod frontend;
mod gateway;
mod judge;
mod model;
mod promises;
mod sequence;
mod server;
mod sites;
mod step;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use althing_launcher::{Addresses, bound, log};
use parking_lot::Mutex;

use crate::clock::ClockLibrary;
use crate::gateway::Gateway;
use crate::promises::Ground;
use crate::sequence::Sequence;
use crate::server::{KEY, S3Server};
use crate::step::{ACTIONS, OUTAGES, Plan};

/// For anything that must happen, on a busy machine.
const LIMIT: Duration = Duration::from_secs(120);
/// Below the time for which the clock orders backups.
const SEQUENCE_LIMIT: Duration = Duration::from_secs(900);
const POLL: Duration = Duration::from_millis(100);
const FULL_SEQUENCES: u64 = 200;
const FULL_STEPS: usize = 18;
/// A sequence waits for most of its time.
const SEQUENCES_PER_CPU: usize = 4;
/// Begins the lines by which a sequence tells what has happened.
const COUNTED: &str = "counted: ";

/// What a whole search must see, beside each action, outage and ground of a promise.
#[derive(Clone, Copy, Debug)]
enum Outcome {
    Restored,
    RestoredAfterPurge,
    RestoredAfterMove,
    RestoredFromSecondCluster,
    RestoredAfterExpiry,
    NearestTime,
    Listed,
    Checked,
    ClusterAtPromisedTime,
    ClusterAtNearestTime,
    ClusterChecked,
    RolledBack,
    Pruned,
    PartlySaved,
    NameReused,
    WriteInOutageOfFollower,
}

fn kinds() -> Vec<String> {
    use {Ground::*, Outcome::*};
    let grounds = [
        FullRun,
        ChangesRun,
        WindowStart,
        Follower,
        FollowerOfAll,
        Interruption,
        Unchanged,
    ];
    let outcomes = [
        Restored,
        RestoredAfterPurge,
        RestoredAfterMove,
        RestoredFromSecondCluster,
        RestoredAfterExpiry,
        NearestTime,
        Listed,
        Checked,
        ClusterAtPromisedTime,
        ClusterAtNearestTime,
        ClusterChecked,
        RolledBack,
        Pruned,
        PartlySaved,
        NameReused,
        WriteInOutageOfFollower,
    ];
    let mut kinds = Vec::from(ACTIONS.map(|(action, _)| format!("{action:?}")));
    kinds.extend(OUTAGES.map(|kind| format!("{kind:?}")));
    kinds.extend(grounds.map(|ground| format!("{ground:?}")));
    kinds.extend(outcomes.map(|outcome| format!("{outcome:?}")));
    kinds
}

fn count(kind: impl Debug) {
    println!("{COUNTED}{kind:?}");
}

async fn eventually<T>(what: &str, mut probe: impl AsyncFnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = probe().await {
            return found;
        }
        assert!(began.elapsed() < LIMIT, "not within {LIMIT:?}: {what}");
        tokio::time::sleep(POLL).await;
    }
}

fn setting<T: std::str::FromStr<Err: Debug>>(name: &str) -> Option<T> {
    env::var(name).ok().map(|text| text.parse().expect(name))
}

fn seeds(full: u64) -> Vec<u64> {
    let first: u64 = setting("ALTHING_SIM_BASE").unwrap_or(0);
    let count = setting("ALTHING_MODEL_SEQUENCES").unwrap_or(full);
    match env::var("ALTHING_MODEL_SEEDS") {
        Ok(seeds) => Vec::from_iter(seeds.split(',').map(|seed| seed.parse().expect("ALTHING_MODEL_SEEDS"))),
        Err(_) => (0..count).map(|index| first.wrapping_add(index)).collect(),
    }
}

fn steps() -> usize {
    setting("ALTHING_MODEL_STEPS").unwrap_or(FULL_STEPS)
}

/// Runs one sequence, and returns whether it has passed, with its output.
fn run_sequence(
    (helper, seed): (&str, u64),
    folder: &Path,
    clock: &ClockLibrary,
    [gateway, server]: [SocketAddr; 2],
) -> (bool, String) {
    fs::create_dir(folder).unwrap();
    let (mut command, output) = (bound(), folder.join("sequence.log"));
    command.arg(env::current_exe().unwrap());
    command.args(["--exact", helper, "--ignored", "--nocapture"]);
    for (name, _) in env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"AWS_") {
            command.env_remove(name);
        }
    }
    command.env("SEQUENCE_FOLDER", folder).envs([
        ("SEQUENCE_SEED", seed.to_string()),
        ("SEQUENCE_SERVER", server.to_string()),
        ("SEQUENCE_GATEWAY", gateway.to_string()),
        ("AWS_ENDPOINT_URL", format!("http://{gateway}")),
    ]);
    command.envs([
        ("AWS_ACCESS_KEY_ID", KEY),
        ("AWS_SECRET_ACCESS_KEY", KEY),
        ("AWS_SKIP_SIGNATURE", "true"),
        ("NO_PROXY", "*"),
        // Each command would parse the system's CAs.
        ("SSL_CERT_FILE", "/dev/null"),
    ]);
    clock.apply(&mut command, &folder.join("clock"));
    log::redirect(&mut command, &output).unwrap();
    (command.status().unwrap().success(), fs::read_to_string(output).unwrap())
}

fn block_on(sequence: impl Future<Output = ()>) {
    let logger = tracing_subscriber::fmt()
        .with_ansi(false)
        .without_time()
        .with_target(false);
    let level = setting("ALTHING_MODEL_LOG").unwrap_or(tracing::Level::WARN);
    logger.with_max_level(level).with_test_writer().init();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    tokio::task::LocalSet::new().block_on(&runtime.unwrap(), sequence);
}

#[test]
#[ignore = "run by the search"]
fn helper_sequence() {
    let (seed, folder) = (
        setting("SEQUENCE_SEED").unwrap(),
        setting::<PathBuf>("SEQUENCE_FOLDER").unwrap(),
    );
    let sequence = async {
        let [gateway, server] = ["SEQUENCE_GATEWAY", "SEQUENCE_SERVER"].map(|name| setting(name).unwrap());
        let (plan, gateway) = (Plan::draw(seed, steps()), Gateway::start(gateway, server).await);
        let sequence = Sequence::run(seed, &plan, folder, gateway);
        let ended = tokio::time::timeout(SEQUENCE_LIMIT, Box::pin(sequence)).await;
        ended.expect("the sequence ends");
    };
    block_on(sequence);
}

#[test]
#[ignore = "needs MinIO, curl and a C compiler: cargo xtask long backups"]
fn long_whatever_is_called_restorable_restores_exactly() {
    search("helper_sequence", FULL_SEQUENCES, &kinds());
}

/// Runs a test for each seed. From `full` sequences on, each of the `kinds` must have been counted.
fn search(helper: &str, full: u64, kinds: &[String]) {
    let folder = tempfile::Builder::new().prefix("althing-backups-").tempdir();
    let (folder, seeds) = (folder.unwrap().keep(), seeds(full));
    let (clock, server) = (ClockLibrary::compile(&folder), S3Server::start(&folder.join("s3")));
    let (queue, failed) = (Mutex::new(seeds.iter().copied()), Mutex::new(Vec::new()));
    let (next, counts) = (|| queue.lock().next(), Mutex::new(BTreeMap::<String, usize>::new()));
    let work = || {
        let addresses = [Addresses::reserve(Ipv4Addr::LOCALHOST).unwrap().client, server.address];
        while let Some(seed) = next() {
            let (began, own) = (Instant::now(), folder.join(format!("seed-{seed}")));
            let (has_passed, output) = run_sequence((helper, seed), &own, &clock, addresses);
            for kind in output.lines().filter_map(|line| line.strip_prefix(COUNTED)) {
                *counts.lock().entry(kind.to_owned()).or_default() += 1;
            }
            if has_passed {
                println!("seed {seed} has passed in {:.0?}", began.elapsed());
                fs::remove_dir_all(own).unwrap();
            } else {
                // The log has the requests too.
                let told = output
                    .lines()
                    .filter(|line| !line.starts_with(COUNTED) && !line.starts_with("    "));
                let told = Vec::from_iter(told).join("\n");
                println!("seed {seed} has failed; its logs are in {}{told}", own.display());
                failed.lock().push(seed);
            }
        }
    };
    let side_by_side = SEQUENCES_PER_CPU * thread::available_parallelism().unwrap().get();
    thread::scope(|scope| {
        for _ in 0..setting("ALTHING_MODEL_PARALLEL").unwrap_or(side_by_side) {
            scope.spawn(work);
        }
    });
    drop(server);
    let (counts, failed) = (counts.into_inner(), failed.into_inner());
    println!("{counts:?}");
    assert!(
        failed.is_empty(),
        "of {} seeds, these have failed: {failed:?}",
        seeds.len()
    );
    fs::remove_dir_all(folder).unwrap();
    if seeds.len() as u64 >= full && steps() >= FULL_STEPS {
        let missing = Vec::from_iter(kinds.iter().filter(|kind| !counts.contains_key(*kind)));
        assert!(missing.is_empty(), "these have never happened: {missing:?}");
    }
}
