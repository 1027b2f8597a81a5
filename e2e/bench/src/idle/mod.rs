//! Measures what idle shards cost: three of our members with a thousand hibernating shards.
//!
//! The members are measured without and with the shards, so that the difference is the cost of the shards. They belong
//! to a keyspace that is split by hash, because slots can be split without data.
//!
//! [`report`] is pure; this module uses the machine.

pub mod report;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use althing_harness::binaries::Binaries;
use althing_harness::command::{run, wait_until};
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;
use serde_json::json;

use super::cluster::{Cluster, MEMBERS, Programs, free_port};
use super::plan::{KEY_BYTES, VALUE_BYTES};
use super::report::System;
use super::usage::{self, Thread};
use super::{BENCHMARK, ETCD, Folder, filesystem, place, tool};
use report::{Report, Setting, Stage, Window, Writes};

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Number of shards of the idle keyspace.
    pub shards: u32,
    /// Length of each measurement in seconds.
    pub seconds: u64,
    /// Number of measurements, without the shards and with them.
    pub rounds: usize,
    /// Path of our program.
    pub node: PathBuf,
}

/// Most shards. The scheduler creates about a hundred a second, and they must be ready within `CUT_LIMIT`.
pub const SHARDS_MAX: u32 = 4_096;
/// Name of the idle keyspace.
const KEYSPACE: &str = "idle";
/// The default number of slots.
const SLOTS: u32 = 16_384;
/// Time limit for all splits. A thousand take about ten seconds.
const CUT_LIMIT: Duration = Duration::from_secs(180);
/// Time limit until all groups hibernate: five seconds without requests, after the leaders are spread evenly.
const SLEEP_LIMIT: Duration = Duration::from_secs(240);
/// Most groups per member that do not hibernate: the scheduler keeps reading the meta group's map.
const AWAKE_MAX: f64 = 1.0;
/// Time without changes before a measurement, in which the last writes reach the disk.
const CALM: Duration = Duration::from_secs(3);
/// Number of writes to hibernating shards. With a thousand shards, about a tenth of them meet a shard that an earlier
/// write has woken.
const WRITES: u32 = 200;
/// Number of different keys for those writes.
const KEY_SPACE: u32 = 100_000_000;

/// Runs all measurements.
///
/// # Errors
/// A program cannot be built, a member does not start, or the shards are not created or do not hibernate in time.
pub fn idle(options: &Options) -> Result<Report> {
    let (etcd, benchmark) = (Binaries::build_family(ETCD)?, Binaries::build_family(BENCHMARK)?);
    let programs = Programs::new(&etcd, &options.node, None);
    let folder = Folder::create()?;
    let filesystem = filesystem(&folder.0)?;
    let step = Step::begin(format!("starting {MEMBERS} members on {filesystem}"));
    let cluster = Cluster::start(System::Althing, &programs, &folder.0)?;
    step.done();
    let alone = stage(&cluster, "the cluster alone", options)?;

    let step = Step::begin(format!("{} shards", options.shards));
    let port = free_port()?;
    let wanted = json!({"shards": options.shards, "port": port, "partitioning": {"hash": {"slots": SLOTS}}});
    cluster.declare(KEYSPACE, &wanted, CUT_LIMIT)?;
    let created = step.done();
    let with_shards = stage(&cluster, &format!("and {} shards", options.shards), options)?;

    let step = Step::begin("writes to sleeping shards");
    let tool = benchmark.path("benchmark");
    let endpoints = cluster.endpoints_at(port);
    let put = |total: u32, keys: u32| {
        let mut command = Command::new(&tool);
        command.args(["put", "--clients=1", "--conns=1", "--precise"]).args([
            format!("--endpoints={}", endpoints.join(",")),
            format!("--key-size={KEY_BYTES}"),
            format!("--val-size={VALUE_BYTES}"),
            format!("--key-space-size={keys}"),
            format!("--total={total}"),
        ]);
        run(&mut command)
    };
    let first = tool::slowest(&put(1, KEY_SPACE)?).map_err(unread)?;
    let asleep = put(WRITES, KEY_SPACE)?;
    let awake = put(WRITES, 1)?;
    step.done();
    let setting = Setting {
        place: place(filesystem),
        shards: options.shards,
        rounds: options.rounds,
        seconds: options.seconds,
    };
    let writes = Writes {
        first_ms: first * 1e3,
        asleep: latency(&asleep)?,
        awake: latency(&awake)?,
    };
    Ok(Report::new(setting, created, [alone, with_shards], writes))
}

fn latency(output: &str) -> Result<report::Latency> {
    let run = tool::parse(output).map_err(unread)?;
    Ok(report::Latency {
        count: WRITES,
        p50_ms: run.p50 * 1e3,
        p99_ms: run.p99 * 1e3,
        slowest_ms: tool::slowest(output).map_err(unread)? * 1e3,
    })
}

fn unread(what: String) -> Error {
    Error::refused(format!("writes to sleeping shards: {what}"), "run it again")
}

/// Waits until all groups hibernate, and measures the members.
fn stage(cluster: &Cluster, name: &str, options: &Options) -> Result<Stage> {
    let step = Step::begin(format!("{name}: waiting until groups hibernate"));
    wait_until("all groups but the meta group sleep", SLEEP_LIMIT, || {
        let awake = cluster.scrape().map_err(|error| error.to_string())?;
        let awake: Vec<f64> = awake
            .iter()
            .map(|page| page.get("althing_groups") - page.get("althing_groups_hibernating"))
            .collect();
        step.note(format!("awake: {awake:?}"));
        if awake.iter().all(|awake| *awake <= AWAKE_MAX) {
            Ok(())
        } else {
            Err(format!("groups awake at each member: {awake:?}"))
        }
    })?;
    sleep(CALM);
    step.done();
    let step = Step::begin(format!("{name}: {} x {} s", options.rounds, options.seconds));
    let mut windows = Vec::new();
    for round in 1..=options.rounds {
        step.note(format!("round {round}"));
        windows.push(look(cluster, Duration::from_secs(options.seconds))?);
    }
    let pages = cluster.scrape()?;
    let of = |series: &str| pages.iter().map(|page| page.get(series) as u64).collect();
    let stage = Stage {
        name: name.to_owned(),
        windows,
        rss: cluster.usage()?.iter().map(|usage| usage.rss).collect(),
        groups: of("althing_groups"),
        asleep: of("althing_groups_hibernating"),
    };
    step.done();
    Ok(stage)
}

/// Waits for `length`, and returns what the members did meanwhile.
fn look(cluster: &Cluster, length: Duration) -> Result<Window> {
    let threads = || -> Result<Vec<BTreeMap<u32, Thread>>> { cluster.pids().into_iter().map(usage::threads).collect() };
    let fsyncs = || -> Result<f64> {
        let pages = cluster.scrape()?;
        Ok(pages
            .iter()
            .map(|page| page.get("althing_wal_fsync_duration_seconds_count"))
            .sum())
    };
    // Read outside the measured time, because the members need processor time for their metrics.
    let fsyncs_before = fsyncs()?;
    let (begun, usage_before, threads_before) = (Instant::now(), cluster.usage()?, threads()?);
    sleep(length);
    let (usage_after, threads_after) = (cluster.usage()?, threads()?);
    let seconds = begun.elapsed().as_secs_f64();
    Ok(Window {
        seconds,
        cpu: usage_before
            .iter()
            .zip(&usage_after)
            .map(|(before, after)| after.cpu - before.cpu)
            .collect(),
        threads: usage::spent(&threads_before, &threads_after),
        fsyncs: fsyncs()? - fsyncs_before,
    })
}
