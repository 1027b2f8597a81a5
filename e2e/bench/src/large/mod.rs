//! Measures members with much data: writing and listing it, deleting the old half of its history while clients put, and the
//! restart of a member. And what it takes of memory and disk.
//!
//! [`plan`], [`latencies`], [`report`] and [`chart`] are pure; `requests` and this module use the machine.

pub mod chart;
pub mod latencies;
pub mod plan;
pub mod report;
mod requests;

use std::path::PathBuf;
use std::pin::pin;
use std::time::Duration;

use althing_harness::binaries::Binaries;
use althing_harness::error::Result;
use althing_harness::progress::Step;

use super::cluster::{Cluster, MEMBERS, Programs, with_members};
use super::load::latency::Latency;
use super::load::{self, Clock, Connections, PUTS_UNDER_WAY, Puts, failed};
use super::report::{System, mib};
use super::{ETCD, Folder, filesystem, place, usage};
use latencies::{INTERVAL, Latencies, Reading};
use plan::Data;
use report::{Line, Report, Setting, Used};

/// Each key is written so often. So half of the history is old, and a compaction deletes it.
const PASSES: usize = 2;

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// What the members hold.
    pub data: Data,
    /// Puts per second before and during the compaction.
    pub rate: u32,
    /// Length of the measurement before the compaction in seconds. A compaction has ended when the members have not become
    /// smaller for so long.
    pub seconds: f64,
    /// The systems, one after another.
    pub systems: Vec<System>,
    /// Path of our program.
    pub node: PathBuf,
}

/// Runs all measurements.
///
/// # Errors
/// A program cannot be built, a member does not start, or a request fails.
pub fn large(options: &Options) -> Result<Report> {
    let etcd = Binaries::build_family(ETCD)?;
    let folder = Folder::create()?;
    let filesystem = filesystem(&folder.0)?;
    let programs = Programs::new(&etcd, &options.node, None);
    let mut lines = Vec::new();
    for &system in &options.systems {
        // Only one system at a time has its data on the disk.
        let line = with_members(system, &programs, &folder.0, |cluster| {
            measure(options, system, cluster)
        })?;
        lines.push(line);
    }
    let data = options.data;
    let setting = Setting {
        place: place(filesystem),
        keys: data.keys,
        bytes: data.bytes,
        value_bytes: data.value_bytes(),
        page_keys: data.page_keys(),
        rate: options.rate,
        seconds: options.seconds,
        etcd: Binaries::version(ETCD),
    };
    Ok(Report::new(setting, lines))
}

fn measure(options: &Options, system: System, cluster: &mut Cluster) -> Result<Line> {
    let (data, clock, addresses, name) = (options.data, Clock::start(), cluster.endpoints(), system.name());
    let runtime = load::runtime()?;
    let connections = runtime.block_on(Connections::open(&addresses));
    let connections = connections.map_err(failed("connecting"))?;

    let step = Step::begin(format!("{name}: writing {} keys, each {PASSES} times", data.keys));
    let begun = clock.now();
    for pass in 1..=PASSES {
        let written = runtime.block_on(requests::write(&connections, data, &step, pass));
        written.map_err(failed("writing keys"))?;
    }
    let write_seconds = (clock.now() - begun).as_secs_f64();
    let written = used(cluster)?;
    step.done();

    let step = Step::begin(format!("{name}: listing them"));
    let listed = runtime.block_on(requests::list(&addresses[0], clock, data, &step));
    let listed = listed.map_err(failed("listing keys"))?;
    step.done();

    let rate = f64::from(options.rate);
    let puts = Puts {
        key: &|put| data.key(put).into(),
        value_bytes: data.value_bytes(),
        most: usize::MAX,
        under_way: PUTS_UNDER_WAY,
        rate: Some(rate),
    };
    let step = Step::begin(format!("{name}: deleting half of the history, with puts"));
    let length = Duration::from_secs_f64(options.seconds);
    let mut compaction = None;
    let putting = load::put(&connections, clock, &puts, async {
        compaction = Some(requests::compact(&addresses, clock, data, listed.revision, rate, length, &step).await);
    });
    let (answered, readings) = runtime.block_on(reading_steal(clock, putting))?;
    let answered = answered.map_err(failed("putting"))?;
    let compaction = compaction.expect("invariant: clients put until the compaction has ended");
    let compaction = compaction.map_err(failed("compacting"))?;
    let compacted = used(cluster)?;
    step.done();

    let step = Step::begin(format!("{name}: restart of a killed member"));
    let leader = runtime.block_on(load::leader(&addresses));
    let member = (leader.map_err(failed("looking for the leader"))? + 1) % MEMBERS;
    cluster.kill(member)?;
    let started = clock.now();
    cluster.start_again(member)?;
    let served = runtime.block_on(requests::served(&addresses[member], clock));
    served.map_err(failed("waiting for the member"))?;
    let restart_seconds = (clock.now() - started).as_secs_f64();
    let restart_rss_mib = mib(usage::peak(cluster.pids()[member])?);
    step.done();

    Ok(Line {
        system: name,
        write_seconds,
        written,
        listed_keys: listed.keys,
        list_seconds: listed.took.as_secs_f64(),
        page: Latency::of(listed.pages),
        puts: Latencies::of(answered, &readings, compaction.begun, compaction.ended),
        compaction_seconds: (compaction.ended - compaction.begun).as_secs_f64(),
        is_halved: compaction.is_halved,
        compacted,
        restart_seconds,
        restart_rss_mib,
    })
}

/// Does the work, and reads the machine's processor time before it, in each interval, and after it.
async fn reading_steal<T>(clock: Clock, work: impl Future<Output = T>) -> Result<(T, Vec<Reading>)> {
    let read = || usage::ticks().map(|ticks| Reading { at: clock.now(), ticks });
    let mut readings = vec![read()?];
    let mut work = pin!(work);
    loop {
        let done = tokio::time::timeout(INTERVAL, &mut work).await;
        readings.push(read()?);
        if let Ok(done) = done {
            return Ok((done, readings));
        }
    }
}

/// What each member uses now.
fn used(cluster: &Cluster) -> Result<Used> {
    let pids = cluster.pids();
    let anonymous: Vec<u64> = pids.into_iter().map(usage::anonymous).collect::<Result<_>>()?;
    let in_mib = |bytes: Vec<u64>| bytes.into_iter().map(mib).collect();
    Ok(Used {
        rss_mib: in_mib(cluster.usage()?.iter().map(|usage| usage.rss).collect()),
        anonymous_mib: in_mib(anonymous),
        disk_mib: in_mib(cluster.disk()),
    })
}
