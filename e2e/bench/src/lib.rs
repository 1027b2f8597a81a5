//! Compares Althing with etcd, using etcd's own `benchmark`, and a load generator of our own for the calls of kube-apiserver
//! (`kubernetes`).
//!
//! Both systems run on the same machine and filesystem with their default settings. They take turns in every case and
//! round, so that disturbances of the machine affect both, and one is idle while the other is loaded. Absolute figures
//! mean little on two cores that the load generator shares; the ratios are more reliable.
//!
//! `reads`, [`shards`], [`idle`] and `backup` measure only Althing. [`profile`] shows where both systems spend their
//! time. `watchers`, `leases`, `large` and `tenants` compare both systems by a load generator of our own, `load`.
//! `apiserver` compares them below a kube-apiserver. `operator` measures the operator, and `why` whether `althing why` names
//! the right cause. `forecast` judges when members say that they are full, and `alerts` causes the fault of each alert.
//! [`calls`] compares each call of the API. [`instructions`] counts what the processor does for fixed work.
//! [`baseline`] compares two builds of the member. [`fleet`] measures tenants of real size, and [`capacity`] how much one member holds.
//!
//! [`plan`], [`tool`], [`scrape`], [`report`], [`chart`] and `picture` are pure. [`usage`], [`beside`],
//! `disk`, `tls`, `cluster` and this module use the machine.
#![allow(
    clippy::disallowed_methods,
    reason = "benchmarks read clocks and wait for real processes"
)]

pub mod alerts;
pub mod apiserver;
pub mod backup;
mod bars;
pub mod baseline;
pub mod beside;
pub mod calls;
pub mod capacity;
pub mod chart;
mod cluster;
mod disk;
pub mod fleet;
pub mod forecast;
pub mod idle;
pub mod instructions;
pub mod kubernetes;
pub mod large;
pub mod leases;
pub mod load;
mod location;
pub mod operator;
mod picture;
pub mod plan;
pub mod profile;
pub mod reads;
pub mod report;
pub mod result_file;
pub mod scale;
pub mod shards;
pub mod sql;
pub mod tenants;
mod tls;
pub mod tool;
pub mod watchers;
pub mod why;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use althing_harness::binaries::Binaries;
use althing_harness::command::{run, run_with_input};
use althing_harness::error::{Error, Result};
use althing_harness::paths;
use althing_harness::process::ProcessId;
use althing_harness::progress::Step;
use rustix::fs::statfs;
use rustix::process::{Resource, getrlimit, setrlimit};

use beside::{Beside, Clients};
use cluster::{Cluster, MEMBERS, Programs};
use plan::{Case, KEY_BYTES, Kind, RANGE_KEY};
use report::{Place, Report, Sample, Setting, System};

pub use althing_harness::{scrape, usage};

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Runs of every case against each system.
    pub rounds: usize,
    /// Approximate length of a run in seconds.
    pub seconds: f64,
    /// Numbers of concurrent clients.
    pub clients: Vec<usize>,
    /// Kinds of requests.
    pub kinds: Vec<Kind>,
    /// Path of our program.
    pub node: PathBuf,
    /// Number of shards of our keyspace.
    pub shards: u32,
    /// Size of the values that are written and read.
    pub value_bytes: usize,
    /// Whether both systems speak TLS, to clients and between members. Clients and members have certificates then.
    pub tls: bool,
    /// What other clients keep at both systems all the time.
    pub beside: Option<Beside>,
    /// Path of `althing-bench`, for the kinds that etcd's `benchmark` lacks ([`Kind::is_ours`]).
    pub own_load: Option<PathBuf>,
}

/// Names of the program families from [`Binaries`].
const ETCD: &str = "etcd";
const BENCHMARK: &str = "benchmark";

/// The value that has this name on the command line. The error lists all names.
fn named<T: Copy>(all: &[T], name: fn(T) -> &'static str, what: &str, text: &str) -> std::result::Result<T, String> {
    let found = all.iter().copied().find(|one| name(*one) == text);
    found.ok_or_else(|| {
        let names: Vec<&str> = all.iter().copied().map(name).collect();
        format!("there is no {what} `{text}`; there are {}", names.join(", "))
    })
}

/// Runs all cases against both systems.
///
/// # Errors
/// A program cannot be built, a member does not start, or requests fail.
pub fn etcd(options: &Options) -> Result<Report> {
    compare(options, false)
}

/// The same with `--listen-client-http-urls`, which keeps etcd's gRPC over TLS out of Go's HTTP server.
///
/// # Errors
/// As [`etcd`].
pub fn etcd_with_http_port(options: &Options) -> Result<Report> {
    compare(options, true)
}

fn compare(options: &Options, etcd_has_http_port: bool) -> Result<Report> {
    let (etcd, benchmark) = (Binaries::build_family(ETCD)?, Binaries::build_family(BENCHMARK)?);
    let folder = Folder::create()?;
    let mut programs = Programs::new(&etcd, &options.node, None);
    programs.etcd_has_http_port = etcd_has_http_port;
    if options.tls {
        programs = programs.with_tls(&folder.0)?;
    }
    let filesystem = filesystem(&folder.0)?;
    let step = Step::begin(format!("starting {MEMBERS} members of each system on {filesystem}"));
    let clusters =
        System::BOTH.map(|system| Cluster::start(system, &programs, &folder.0).map(|cluster| (system, cluster)));
    let clusters: Vec<(System, Cluster)> = clusters.into_iter().collect::<Result<_>>()?;
    for (system, cluster) in &clusters {
        match system {
            System::Etcd => {}
            System::Althing => cluster.cut(options.shards)?,
        }
        let endpoints = format!("--endpoints={}", cluster.endpoints().join(","));
        let value = "v".repeat(options.value_bytes);
        run_with_input(
            Command::new(&programs.etcdctl)
                .args([&endpoints, "put", RANGE_KEY])
                .args(cluster.client_tls()),
            &value,
        )?;
    }
    let mut beside = Vec::new();
    if let Some(kept) = &options.beside {
        step.note("creating watches and leases");
        for (system, cluster) in &clusters {
            beside.push(Clients::start(kept, *system, cluster, &folder.0)?);
        }
    }
    step.done();

    let cases = plan::cases(&options.kinds, &options.clients, options.value_bytes);
    let tool = benchmark.path("benchmark");
    let mut samples = Vec::new();
    for case in plan::running_order(&cases) {
        let tool = options
            .own_load
            .as_ref()
            .filter(|_| case.kind.is_ours())
            .unwrap_or(&tool);
        let step = Step::begin(format!("{} with {} client(s)", case.kind.name(), case.clients));
        let mut totals = Vec::new();
        for (system, cluster) in &clusters {
            step.note(format!("measuring the rate of {}", system.name()));
            totals.push(prepare(tool, case, *system, cluster, options.seconds)?);
        }
        for round in 1..=options.rounds {
            for ((system, cluster), total) in clusters.iter().zip(&totals) {
                step.note(format!("round {round}, {}", system.name()));
                samples.push(measure(tool, case, *system, cluster, *total)?);
            }
        }
        beside.iter_mut().try_for_each(Clients::check)?;
        step.done();
    }
    let setting = Setting {
        place: place(filesystem),
        shards: options.shards,
        tls: options.tls,
        rounds: options.rounds,
        seconds: options.seconds,
        key_bytes: KEY_BYTES,
        value_bytes: options.value_bytes,
        beside: options.beside.as_ref().map(|beside| beside.kept),
        etcd: Binaries::version(ETCD),
    };
    Ok(Report::new(setting, &cases, &samples))
}

/// Sets our read mode for the case, and measures the rate to find the number of requests for a run of `seconds`.
fn prepare(tool: &Path, case: Case, system: System, cluster: &Cluster, seconds: f64) -> Result<u64> {
    match system {
        System::Etcd => {}
        System::Althing => cluster.read_by(case.kind.read_mode())?,
    }
    let first = measure(tool, case, system, cluster, case.first_total())?;
    Ok(case.total(first.run.rate, seconds))
}

fn measure(tool: &Path, case: Case, system: System, cluster: &Cluster, requests: u64) -> Result<Sample> {
    measure_at(tool, case, system, cluster, &cluster.endpoints(), requests)
}

fn measure_at(
    tool: &Path,
    case: Case,
    system: System,
    cluster: &Cluster,
    endpoints: &[String],
    requests: u64,
) -> Result<Sample> {
    let cpu = |usage: &[usage::Usage]| usage.iter().map(|usage| usage.cpu).sum::<f64>();
    let before = cluster.usage()?;
    let mut command = Command::new(tool);
    command
        .args(case.arguments(endpoints, requests))
        .args(cluster.client_tls());
    let output = run(&mut command)?;
    let after = cluster.usage()?;
    let run = tool::parse_kind(case.kind, &output).map_err(|what| {
        Error::refused(
            format!("{} against {}: {what}", case.kind.name(), system.name()),
            "run it again",
        )
    })?;
    Ok(Sample {
        case,
        system,
        run,
        requests,
        cpu: cpu(&after) - cpu(&before),
        rss: after.iter().map(|usage| usage.rss).collect(),
    })
}

/// Folder of the members' data, deleted on drop.
struct Folder(PathBuf);

impl Drop for Folder {
    fn drop(&mut self) {
        // Best effort: the next run deletes what is left.
        drop(fs::remove_dir_all(&self.0));
    }
}

impl Folder {
    const PREFIX: &'static str = "bench-";

    /// Creates the folder, and deletes those of runs that were killed.
    fn create() -> Result<Self> {
        let state = paths::state()?;
        fs::create_dir_all(&state).map_err(Error::io("create", &state))?;
        for entry in fs::read_dir(&state).map_err(Error::io("list", &state))? {
            let path = entry.map_err(Error::io("list", &state))?.path();
            let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
            let owner = name.and_then(|name| name.strip_prefix(Self::PREFIX)?.parse::<u32>().ok());
            if owner.is_some_and(|owner| ProcessId::of(owner).is_none()) {
                match fs::remove_dir_all(&path) {
                    // A run that began at the same time has removed it.
                    Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                    removed => removed.map_err(Error::io("remove", &path))?,
                }
            }
        }
        let own = state.join(format!("{}{}", Self::PREFIX, std::process::id()));
        fs::create_dir_all(&own).map_err(Error::io("create", &own))?;
        Ok(Self(own))
    }

    /// Leaves the folder for a person to read, until the next run deletes it.
    fn keep(self) -> PathBuf {
        std::mem::ManuallyDrop::new(self).0.clone()
    }
}

/// Writes a report to `NAME.json` in the folder `out`, and says so.
///
/// # Errors
/// The file cannot be written.
pub fn save_figures(name: &str, report: &impl serde::Serialize, out: &Path) -> Result<()> {
    fs::create_dir_all(out).map_err(Error::io("create", out))?;
    let path = out.join(format!("{name}.json"));
    fs::write(&path, result_file::render(report)).map_err(Error::io("write", &path))?;
    println!("{name}.json is in {}", out.display());
    Ok(())
}

/// This machine as the place of a run, with the members' data on this type of filesystem.
fn place(filesystem: String) -> Place {
    Place {
        cores: std::thread::available_parallelism().map_or(0, usize::from),
        filesystem,
        members: MEMBERS,
        althing: env!("CARGO_PKG_VERSION"),
    }
}

/// The type of the filesystem of a path.
///
/// # Errors
/// The filesystem is in memory: fsync would cost nothing and distort the comparison.
fn filesystem(path: &Path) -> Result<String> {
    const TMPFS: i64 = 0x0102_1994;
    const EXT: i64 = 0xef53;
    const XFS: i64 = 0x5846_5342;
    const BTRFS: i64 = 0x9123_683e;
    const OVERLAY: i64 = 0x794c_7630;
    let stat = statfs(path).map_err(|errno| Error::io("look at the filesystem of", path)(errno.into()))?;
    match stat.f_type {
        TMPFS => Err(Error::refused(
            format!("{} lies in memory, where fsync costs nothing", path.display()),
            "set ALTHING_STATE to a folder on a disk",
        )),
        EXT => Ok("ext4".to_owned()),
        XFS => Ok("xfs".to_owned()),
        BTRFS => Ok("btrfs".to_owned()),
        OVERLAY => Ok("overlayfs".to_owned()),
        other => Ok(format!("filesystem {other:#x}")),
    }
}

/// The members and the generators inherit the limit.
fn raise_file_limit(needed: u64) -> Result<()> {
    let mut limit = getrlimit(Resource::Nofile);
    if limit.maximum.is_some_and(|maximum| maximum < needed) {
        return Err(Error::refused(
            format!("the run needs {needed} open files in one process"),
            "raise `ulimit -Hn`, or choose a smaller run",
        ));
    }
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).map_err(|errno| Error::io("raise", "the limit of open files")(errno.into()))
}
