//! Measures puts against the number of shards of a keyspace, on the disk as it is and on one with slower syncs.
//!
//! Every run has new members without data, so that runs do not affect each other, and the cases take turns. The
//! members' own metrics tell what each shard did.
//!
//! [`report`] and [`chart`] are pure; this module uses the machine.

pub mod chart;
pub mod report;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use althing_harness::binaries::Binaries;
use althing_harness::command::{run, wait_until};
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;

use super::cluster::{Cluster, Programs, with_members};
use super::disk::SlowDisk;
use super::plan::{Case, KEY_BYTES, Kind, VALUE_BYTES, turns};
use super::report::System;
use super::scrape::Scrape;
use super::usage::{self, Thread};
use super::{BENCHMARK, ETCD, Folder, filesystem, place, tool};
use report::{Disk, Point, Report, Role, Sample, Setting, ShardSample};

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Numbers of shards to compare.
    pub shards: Vec<u32>,
    /// Disks to compare.
    pub disks: Vec<Disk>,
    /// Delay that the slow disk adds to each sync.
    pub delay: Duration,
    /// Runs of each combination.
    pub rounds: usize,
    /// Approximate length of a run in seconds.
    pub seconds: f64,
    /// Number of concurrent requests.
    pub clients: usize,
    /// Path of our program.
    pub node: PathBuf,
}

/// Time limit until the numbers of shards that the members lead differ by at most one.
const EVEN_LIMIT: Duration = Duration::from_secs(30);

/// Runs all combinations.
///
/// # Errors
/// A program cannot be built, a member does not start, or requests fail.
pub fn shards(options: &Options) -> Result<Report> {
    let (etcd, benchmark) = (Binaries::build_family(ETCD)?, Binaries::build_family(BENCHMARK)?);
    let folder = Folder::create()?;
    let filesystem = filesystem(&folder.0)?;
    let slow = SlowDisk::compile(&folder.0, options.delay)?;
    let bench = Bench {
        programs: |disk| {
            let disk = match disk {
                Disk::AsIs => None,
                Disk::Slow => Some(slow.clone()),
            };
            Programs::new(&etcd, &options.node, disk)
        },
        tool: benchmark.path("benchmark"),
        folder: &folder.0,
        options,
    };
    let points = report::points(&options.disks, &options.shards);
    let mut samples = Vec::new();
    for round in 1..=options.rounds {
        for point in turns(&points, round) {
            samples.push(bench.measure(point, round)?);
        }
    }
    let setting = Setting {
        place: place(filesystem),
        clients: options.clients,
        rounds: options.rounds,
        seconds: options.seconds,
        delay_ms: options.delay.as_secs_f64() * 1e3,
        key_bytes: KEY_BYTES,
        value_bytes: VALUE_BYTES,
    };
    Ok(Report::new(setting, &points, &samples))
}

struct Bench<'a, F> {
    programs: F,
    tool: PathBuf,
    folder: &'a Path,
    options: &'a Options,
}

impl<F: Fn(Disk) -> Programs> Bench<'_, F> {
    /// One run against new members.
    fn measure(&self, point: Point, round: usize) -> Result<Sample> {
        let step = Step::begin(format!(
            "round {round}: {} shard(s), {}",
            point.shards,
            point.disk.name()
        ));
        step.note("starting members");
        let programs = (self.programs)(point.disk);
        let sample = with_members(System::Althing, &programs, self.folder, |cluster| {
            self.measure_members(point, cluster, &step)
        })?;
        step.done();
        Ok(sample)
    }

    fn measure_members(&self, point: Point, cluster: &Cluster, step: &Step) -> Result<Sample> {
        step.note("splitting the keyspace");
        cluster.cut(point.shards)?;
        even(cluster)?;
        let case = Case {
            kind: Kind::Put,
            clients: self.options.clients,
            value_bytes: VALUE_BYTES,
        };
        step.note("measuring the rate");
        let first = self.run(case, cluster, case.first_total())?;
        let requests = case.total(first.rate, self.options.seconds);
        step.note("measuring");
        let before = Counted::of(cluster)?;
        let run = self.run(case, cluster, requests)?;
        let after = Counted::of(cluster)?;
        Ok(Sample {
            point,
            run,
            requests,
            cpu: after.cpu - before.cpu,
            fsyncs: sum(&before, &after, |page| {
                page.get("althing_wal_fsync_duration_seconds_count")
            }),
            fsync_seconds: sum(&before, &after, |page| {
                page.get("althing_wal_fsync_duration_seconds_sum")
            }),
            threads: usage::spent(&before.threads, &after.threads),
            shards: shard_samples(&cluster.data_shards()?, &before, &after),
        })
    }

    fn run(&self, case: Case, cluster: &Cluster, requests: u64) -> Result<tool::Run> {
        let mut command = Command::new(&self.tool);
        command.args(case.arguments(&cluster.endpoints(), requests));
        tool::parse(&run(&mut command)?).map_err(|what| Error::refused(what, "run it again"))
    }
}

/// The members' metrics and usage so far.
struct Counted {
    pages: Vec<Scrape>,
    threads: Vec<BTreeMap<u32, Thread>>,
    cpu: f64,
}

impl Counted {
    fn of(cluster: &Cluster) -> Result<Self> {
        Ok(Self {
            pages: cluster.scrape()?,
            threads: cluster.pids().into_iter().map(usage::threads).collect::<Result<_>>()?,
            cpu: cluster.cpu()?,
        })
    }
}

/// The growth of a metric, added up over all members.
fn sum(before: &Counted, after: &Counted, of: impl Fn(&Scrape) -> f64) -> f64 {
    let all = |counted: &Counted| counted.pages.iter().map(&of).sum::<f64>();
    all(after) - all(before)
}

/// A metric that every replica of a group has.
const APPLIED: &str = "althing_raft_applied_index";
/// A metric that is 1 for replicas that lead their group.
const LEADER: &str = "althing_raft_leader";
/// Id of the meta group.
const META: &str = "0";

fn shard_samples(data: &[String], before: &Counted, after: &Counted) -> Vec<ShardSample> {
    let Some(page) = after.pages.first() else {
        return Vec::new();
    };
    let mut groups: Vec<&str> = page.shards(APPLIED).collect();
    groups.sort_by_key(|group| group.parse::<u64>().ok());
    let one = |group: &str| {
        let sum = |name: &str| sum(before, after, |page| page.of_shard(name, group));
        ShardSample {
            shard: group.to_owned(),
            role: if data.iter().any(|shard| shard == group) {
                Role::Data
            } else if group == META {
                Role::Map
            } else {
                Role::Sequencer
            },
            leader: after.pages.iter().position(|page| page.of_shard(LEADER, group) > 0.0),
            entries: sum(APPLIED),
            batches: sum("althing_apply_duration_seconds_count"),
            apply_seconds: sum("althing_apply_duration_seconds_sum"),
        }
    };
    groups.into_iter().map(one).collect()
}

/// Waits until the scheduler has spread the leaders evenly over the members.
fn even(cluster: &Cluster) -> Result<()> {
    wait_until("leaders are spread over the members", EVEN_LIMIT, || {
        let pages = cluster.scrape().map_err(|error| error.to_string())?;
        let led = |page: &Scrape| {
            let groups = page.shards(LEADER).filter(|group| *group != META);
            groups.map(|group| page.of_shard(LEADER, group)).sum::<f64>() as u64
        };
        let led: Vec<u64> = pages.iter().map(led).collect();
        match (led.iter().min(), led.iter().max()) {
            (Some(least), Some(most)) if most - least < 2 => Ok(()),
            _ => Err(format!("groups led by each member: {led:?}")),
        }
    })
}
