//! Measures what a scan by `althing-sql` costs the puts of other clients, and what the same scan reads with a filter.
//!
//! The scan is stopped and continued in turns, and the puts of both kinds of windows are compared. So whatever else the machine
//! does hits both.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use althing_harness::background::{Background, bound};
use althing_harness::binaries::Binaries;
use althing_harness::error::{Error, Result};
use althing_harness::process::ProcessId;
use althing_harness::progress::Step;
use althing_harness::sql::{BULK_VALUE_BYTES, SENT_BYTES, bulk_key, fill};
use rustix::process::Signal;
use serde::Serialize;
use serde_json::json;

use super::cluster::{Cluster, Programs, READY_LIMIT};
use super::load::latency::Latency;
use super::load::{self, Clock, Connections, PUTS_UNDER_WAY, Put, Puts, failed};
use super::report::{Goal, Place, System, mib};
use super::{ETCD, Folder, filesystem, place, usage};

/// How long the scan runs, and how long it is stopped.
const WINDOW: Duration = Duration::from_secs(2);
/// Puts at the beginning of a window do not count: after a stop, members still read the chunks that they have begun.
const SETTLING: Duration = Duration::from_millis(300);
/// Time between two looks at the scan.
const POLL: Duration = Duration::from_millis(50);
/// Puts in a second, to all members in turn.
const RATE: f64 = 200.0;
/// A prime: puts go from key to key in such steps, so that all shards get some.
const STRIDE: usize = 7_368_787;
/// The beginning of all keys, and that of a thousand.
const ALL: &str = "/bulk/";
const PART: (&str, usize) = ("/bulk/00001", 1000);

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Number of keys.
    pub keys: usize,
    /// Number of shards.
    pub shards: usize,
    /// Path of our members' program.
    pub node: PathBuf,
    /// Path of `althing-sql`.
    pub sql: PathBuf,
}

/// What a scan has taken.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
struct Scan {
    /// Rows that the members have sent.
    rows: usize,
    partitions: usize,
    /// What the members have sent to all clients meanwhile, as they count it.
    sent_mib: f64,
    /// Without the windows in which it was stopped.
    seconds: f64,
    /// Of `althing-sql`.
    cpu_seconds: f64,
    peak_mib: f64,
}

/// The figures of a run.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    place: Place,
    keys: usize,
    shards: usize,
    puts_per_second: f64,
    scan: Scan,
    filtered: Scan,
    puts_without_scan: Latency,
    puts_with_scan: Latency,
}

impl Report {
    fn change(&self) -> f64 {
        self.puts_with_scan.p99_ms / self.puts_without_scan.p99_ms - 1.0
    }

    /// The goals of the design.
    #[must_use]
    pub fn goals(&self) -> [Goal; 2] {
        [
            Goal {
                what: "a scan moves the p99 of puts by less than 10 %",
                reached: self.scan.rows == self.keys && self.change() < 0.1,
            },
            Goal {
                what: "a filter on the key reads only the keys that pass it",
                reached: self.filtered.rows == PART.1,
            },
        ]
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, scan) in [("all keys", &self.scan), ("with a filter", &self.filtered)] {
            writeln!(
                f,
                "{name}: {} rows in {} partitions, {:.2} MiB, {:.1} s; althing-sql took {:.1} s of a core and {:.0} MiB",
                scan.rows, scan.partitions, scan.sent_mib, scan.seconds, scan.cpu_seconds, scan.peak_mib
            )?;
        }
        for (name, puts) in [("without", &self.puts_without_scan), ("with", &self.puts_with_scan)] {
            let Latency {
                count, p50_ms, p99_ms, ..
            } = puts;
            writeln!(
                f,
                "{count} puts {name} the scan: median {p50_ms:.2} ms, p99 {p99_ms:.2} ms"
            )?;
        }
        writeln!(f, "the scan moves the p99 by {:+.1} %", self.change() * 100.0)
    }
}

/// Runs the measurement.
///
/// # Errors
/// A member does not start, or a request or the scan fails.
pub fn scan(options: &Options) -> Result<Report> {
    let folder = Folder::create()?;
    let place = place(filesystem(&folder.0)?);
    let programs = Programs::new(&Binaries::build_family(ETCD)?, &options.node, None);
    let cluster = Cluster::start(System::Althing, &programs, &folder.0)?;
    let starts = (1..options.shards).map(|shard| bulk_key(shard * options.keys / options.shards));
    let starts: Vec<String> = starts.map(|key| String::from_utf8_lossy(&key).into_owned()).collect();
    let layout = json!({"shards": options.shards, "partitioning": {"range": {"splitKeys": starts}}});
    cluster.declare("default", &layout, READY_LIMIT)?;
    let runtime = load::runtime()?;
    let connections = runtime.block_on(Connections::open(&cluster.endpoints()));
    let connections = connections.map_err(failed("connect"))?;
    let step = Step::begin(format!("writing {} keys", options.keys));
    let filled = runtime.block_on(fill(connections.of(0), options.keys));
    filled.map_err(failed("write the keys"))?;
    step.done();

    let step = Step::begin("scanning them while clients write");
    let clock = Clock::start();
    let run = Run {
        program: &options.sql,
        cluster: &cluster,
        folder: &folder.0,
        clock,
    };
    let filtered = runtime.block_on(run.scan(PART.0, None))?;
    let puts = Puts {
        key: &|number| bulk_key(number * STRIDE % options.keys),
        value_bytes: BULK_VALUE_BYTES,
        most: usize::MAX,
        under_way: PUTS_UNDER_WAY,
        rate: Some(RATE),
    };
    let (mut windows, mut scanned) = (Vec::new(), Ok(Scan::default()));
    let scanning = async { scanned = run.scan(ALL, Some(&mut windows)).await };
    let puts = runtime.block_on(load::put(&connections, clock, &puts, scanning));
    let puts = puts.map_err(failed("put"))?;
    step.done();
    // The scan runs in the first window, and in every second one after it.
    let latency = |first: usize| {
        let windows: Vec<_> = windows.windows(2).skip(first).step_by(2).collect();
        let counts = |put: &&Put| {
            windows
                .iter()
                .any(|ends| (ends[0] + SETTLING..ends[1]).contains(&put.at))
        };
        Latency::of_puts(puts.iter().filter(counts))
    };
    Ok(Report {
        place,
        keys: options.keys,
        shards: options.shards,
        puts_per_second: RATE,
        scan: scanned?,
        filtered,
        puts_with_scan: latency(0),
        puts_without_scan: latency(1),
    })
}

/// What scans need.
struct Run<'a> {
    program: &'a Path,
    cluster: &'a Cluster,
    folder: &'a Path,
    clock: Clock,
}

impl Run<'_> {
    fn sent(&self) -> Result<f64> {
        Ok(self.cluster.scrape()?.iter().map(|member| member.get(SENT_BYTES)).sum())
    }

    /// Reads the values of all keys with a prefix. With `windows`, it pauses in turns, and notes there when each window begins.
    async fn scan(&self, prefix: &str, mut windows: Option<&mut Vec<Duration>>) -> Result<Scan> {
        let mut command = bound();
        // The members share their processors with it here, and elsewhere they do not.
        command
            .args(["nice", "-n", "19"])
            .arg(self.program)
            .arg(format!("--endpoint={}", self.cluster.endpoints().join(",")))
            .arg(format!("--admin={}", self.cluster.admin_urls().join(",")))
            .args(["--stats", "--time-limit=86400"])
            .arg(format!(
                "SELECT max(length(value)) FROM keys WHERE key LIKE '{prefix}%'"
            ));
        let (sent, mut scan) = (self.sent()?, Scan::default());
        let mut process = Background::start(&mut command, &self.folder.join(format!("sql-{}.log", prefix.len())))?;
        let id = ProcessId::of(process.id());
        let signal = |signal| id.map_or(Ok(()), |id| id.signal(signal));
        loop {
            let begun = self.clock.now();
            while process.ended()?.is_none() && self.clock.now() < begun + WINDOW {
                // It may have ended since.
                scan.peak_mib = usage::peak(process.id()).map_or(scan.peak_mib, mib);
                scan.cpu_seconds = usage::of(process.id()).map_or(scan.cpu_seconds, |usage| usage.cpu);
                tokio::time::sleep(POLL).await;
            }
            let end = self.clock.now();
            scan.seconds += (end - begun).as_secs_f64();
            if let Some(windows) = &mut windows {
                windows.extend([begun, end]);
            }
            if process.ended()?.is_some() {
                break;
            }
            if windows.is_some() {
                signal(Signal::STOP)?;
                self.clock.reach(end + WINDOW).await;
                signal(Signal::CONT)?;
            }
        }
        scan.sent_mib = mib((self.sent()? - sent) as u64);
        let log = process.log();
        let stats = log.lines().find(|line| line.starts_with("read ")).unwrap_or_default();
        let mut numbers = stats.split(' ').filter_map(|word| word.parse().ok());
        let counts = numbers.next().zip(numbers.next());
        (scan.rows, scan.partitions) = counts.ok_or_else(|| Error::refused(&log, "read althing-sql's error above"))?;
        Ok(scan)
    }
}
