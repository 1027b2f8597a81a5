//! Measures what watchers cost, and above all those that do not read: puts per second with and without them, the delay
//! of the others, and memory.
//!
//! Every run has new members without data and its own clients. A measurement at full speed is followed by one at a
//! constant rate, because delays at full speed are those of a queue of puts.
//!
//! [`plan`] and [`report`] are pure; `readers` and this module use the machine.

pub mod plan;
mod readers;
pub mod report;

use std::future::pending;
use std::path::{Path, PathBuf};
use std::time::Duration;

use althing_harness::binaries::Binaries;
use althing_harness::error::Result;
use althing_harness::progress::Step;
use tokio::runtime::Runtime;

use super::cluster::{Cluster, Programs, with_members};
use super::load::latency::Latency;
use super::load::{self, Clock, Connections, Puts, failed};
use super::plan::VALUE_BYTES;
use super::report::System;
use super::{ETCD, Folder, filesystem, place, usage};
use plan::{FILL_VALUE_BYTES, Shape, Turn};
use readers::Watching;
use report::{Report, Sample, Setting, Window};

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The watchers.
    pub shape: Shape,
    /// Puts under way at full speed.
    pub puts_under_way: usize,
    /// Puts per second while delays are measured.
    pub rate: u32,
    /// Runs of each system, with and without the watchers that do not read.
    pub rounds: usize,
    /// Length of each measurement in seconds.
    pub seconds: f64,
    /// The systems, in the order in which they take turns.
    pub systems: Vec<System>,
    /// Path of our program.
    pub node: PathBuf,
}

/// Runs all measurements.
///
/// # Errors
/// A program cannot be built, a member does not start, or a request fails.
pub fn watchers(options: &Options) -> Result<Report> {
    let etcd = Binaries::build_family(ETCD)?;
    let folder = Folder::create()?;
    let filesystem = filesystem(&folder.0)?;
    let programs = Programs::new(&etcd, &options.node, None);
    let mut samples = Vec::new();
    for round in 1..=options.rounds {
        for turn in plan::turns(&options.systems, round) {
            let watchers = if turn.stuck { ", some do not read" } else { "" };
            let step = Step::begin(format!("round {round}: {}{watchers}", turn.system.name()));
            samples.push(measure(options, &programs, &folder.0, turn, &step)?);
            step.done();
        }
    }
    let shape = options.shape;
    let setting = Setting {
        place: place(filesystem),
        watchers: shape.watchers,
        stuck: shape.stuck(),
        connections: shape.connections,
        puts_under_way: options.puts_under_way,
        rate: options.rate,
        rounds: options.rounds,
        seconds: options.seconds,
        value_bytes: VALUE_BYTES,
        etcd: Binaries::version(ETCD),
    };
    Ok(Report::new(setting, &samples))
}

fn measure(options: &Options, programs: &Programs, folder: &Path, turn: Turn, step: &Step) -> Result<Sample> {
    step.note("starting members");
    with_members(turn.system, programs, folder, |cluster| {
        let (clock, addresses) = (Clock::start(), cluster.endpoints());
        step.note("creating watches");
        let watching = Watching::start(&addresses, options.shape, turn.stuck, clock)?;
        let runtime = load::runtime()?;
        let connections = runtime.block_on(Connections::open(&addresses));
        let run = Run {
            options,
            clock,
            cluster,
            watching,
            connections: connections.map_err(failed("connecting"))?,
            runtime,
        };
        step.note("filling buffers");
        run.fill()?;
        step.note("measuring at full speed");
        let full = run.window(None)?;
        step.note("measuring at a constant rate");
        let paced = run.window(Some(f64::from(options.rate)))?;
        let rss = run.cluster.usage()?.iter().map(|usage| usage.rss).collect();
        Ok(Sample { turn, full, paced, rss })
    })
}

/// Members and their clients.
struct Run<'a> {
    options: &'a Options,
    clock: Clock,
    watching: Watching,
    connections: Connections,
    /// Runs the puts.
    runtime: Runtime,
    cluster: &'a Cluster,
}

impl Run<'_> {
    /// Writes what fills the buffers of watchers that do not read. Runs without them do the same, so that the members
    /// hold the same data.
    fn fill(&self) -> Result<()> {
        let shape = self.options.shape;
        let puts = Puts {
            key: &|put| plan::key(shape.fill_key(put)).into(),
            value_bytes: FILL_VALUE_BYTES,
            most: shape.fill(),
            under_way: self.options.puts_under_way,
            rate: None,
        };
        let filled = self
            .runtime
            .block_on(load::put(&self.connections, self.clock, &puts, pending()));
        filled.map(drop).map_err(failed("filling buffers"))
    }

    /// Puts all keys in turn, at this rate or at full speed.
    fn window(&self, rate: Option<f64>) -> Result<Window> {
        let keys = self.options.shape.readers();
        let puts = Puts {
            key: &|put| plan::key(put % keys).into(),
            value_bytes: VALUE_BYTES,
            most: usize::MAX,
            under_way: self.options.puts_under_way,
            rate,
        };
        let length = Duration::from_secs_f64(self.options.seconds);
        // A timer can only be made within a runtime.
        let stop = async { tokio::time::sleep(length).await };
        self.watching.begin();
        let (before, begun) = (self.cpu()?, self.clock.now());
        let answered = self
            .runtime
            .block_on(load::put(&self.connections, self.clock, &puts, stop));
        let answered = answered.map_err(failed("putting"))?;
        let seconds = (self.clock.now() - begun).as_secs_f64();
        let after = self.cpu()?;
        // Each key has one watcher that reads.
        let delays = self.watching.delays(answered.len())?;
        Ok(Window {
            seconds,
            puts: Latency::of_puts(&answered),
            delays: Latency::of(delays),
            cpu: after.members - before.members,
            own_cpu: after.own - before.own,
        })
    }

    fn cpu(&self) -> Result<Cpu> {
        Ok(Cpu {
            members: self.cluster.cpu()?,
            own: usage::of(std::process::id())?.cpu,
        })
    }
}

/// Processor time so far, in seconds.
struct Cpu {
    /// Of all members.
    members: f64,
    /// Of this process, the load generator.
    own: f64,
}
