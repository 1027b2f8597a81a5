//! `cargo xtask bench`: writes figures to docs/bench and prints tables.

mod backup;
mod baseline;
mod calls;
mod capacity;
pub(crate) mod flags;
mod idle;
mod insight;
mod instructions;
mod matrix;
mod operator;
mod profile;
mod reads;
mod rollback;
mod scale;
mod shards;
mod sql;
mod streams;
mod tenants;

use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use althing_bench::beside::{Beside, Kept};
use althing_bench::plan::{Kind, SHARDS_MAX, VALUE_BYTES, VALUE_BYTES_MAX};
use althing_bench::report::{self, Figures, Line, Report, times};
use althing_bench::{Options, chart};
use althing_harness::command::{self, run_inherited};
use althing_harness::{Error, Result, paths};
use clap::{Args, Subcommand};
use comfy_table::{Cell, Table};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::PACKAGE;
use matrix::Setup;

/// Folder of the figures that the README shows.
const FOLDER: &str = "docs/bench";
/// What clients keep with `--beside`: the watches and leases of a middle-sized Kubernetes.
const KEPT: Kept = Kept {
    watches: 1_000,
    leases: 10_000,
};

#[derive(Subcommand)]
pub(crate) enum Task {
    /// Compare three members of Althing with three of etcd, using etcd's own `benchmark`.
    Etcd(Etcd),
    /// Compare each call and option of the API with etcd, on a small and a large input, and print the worst ratio first.
    Calls(calls::Args),
    /// Compare the modes of linearizable reads at five emulated sites.
    Reads(reads::Reads),
    /// Measure what a thousand idle shards cost.
    Idle(idle::Args),
    /// Count the instructions of fixed work, and fail if they are many more than recorded.
    Instructions(instructions::Args),
    /// Compare the member with an earlier build: throughput, instructions of untraced requests, and OTLP against scrapes.
    Baseline(baseline::Args),
    /// Show where members of Althing and etcd spend their time: system calls, context switches, memory, and flame
    /// graphs.
    Profile(profile::Args),
    /// Measure throughput against members and shards, with a CPU quota for each member, beside etcd.
    Scale(scale::Args),
    /// Measure puts against the number of shards, also with a slow disk.
    Shards(shards::Args),
    /// Measure what watchers that do not read cost the others, beside etcd.
    Watchers(streams::Watchers),
    /// Measure many leases, through a change of the leader and when they expire at once, beside etcd.
    Leases(streams::Leases),
    /// Measure members with much data: a list of all keys, a compaction under writes, a restart, memory and disk.
    Large(streams::Large),
    /// Measure tenants of real size beside a cluster of etcd for each: their cost, a storm of lists, floods and restarts.
    Tenants(tenants::Args),
    /// Fill one member with tenants, and measure its cold start, a cold read of all values, and its files under updates.
    Capacity(capacity::Args),
    /// Measure a kube-apiserver with its state in Althing, beside one with its state in etcd.
    Apiserver(streams::Apiserver),
    /// Measure what the operator needs for many clusters: processor time, memory, duration of reconciliations, requests.
    Operator(operator::Operator),
    /// Back up a keyspace while clients write to it, restore it into a new cluster, and compare all keys.
    Backup(backup::Backup),
    /// Roll a small and a large tenant back under writes, and compare their longest pauses.
    Rollback(rollback::Args),
    /// Scan millions of keys with `althing-sql` while clients write, and count what a filter reads.
    Sql(sql::Sql),
    /// Get members into trouble of eleven kinds, and count how often `althing why` names the right cause.
    Why(insight::Why),
    /// Fill quotas and volumes under compactions, and compare the forecasts of members with the truth.
    Forecast(insight::Forecast),
}

impl Task {
    /// Whether this process sends requests that it times. The others start another for that, which is built as it needs
    /// to be, or time only pauses that are far longer than a request.
    pub(crate) fn measures_here(&self) -> bool {
        match self {
            Self::Tenants(args) => args.is_small(),
            Self::Etcd(_)
            | Self::Instructions(_)
            | Self::Scale(_)
            | Self::Baseline(_)
            | Self::Rollback(_)
            | Self::Capacity(_) => false,
            Self::Calls(_)
            | Self::Reads(_)
            | Self::Idle(_)
            | Self::Profile(_)
            | Self::Shards(_)
            | Self::Watchers(_)
            | Self::Leases(_)
            | Self::Large(_)
            | Self::Apiserver(_)
            | Self::Operator(_)
            | Self::Backup(_)
            | Self::Sql(_)
            | Self::Why(_)
            | Self::Forecast(_) => true,
        }
    }
}

#[derive(Args)]
pub(crate) struct Etcd {
    /// Runs of every case against each system.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Approximate length of a run in seconds.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Numbers of concurrent requests.
    #[arg(long, value_delimiter = ',', default_values_t = [1, 1000])]
    clients: Vec<usize>,
    /// Cases to run [default: all, and with --matrix put and range-linearizable].
    #[arg(long, value_delimiter = ',')]
    cases: Vec<String>,
    /// Number of shards of our keyspace. If there are several, the names of the files contain it.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX)))]
    shards: u32,
    /// Size of the values that are written and read. The names of the files have it, unless it is 256.
    #[arg(long, default_value_t = VALUE_BYTES as u32, value_parser = clap::value_parser!(u32).range(1..=VALUE_BYTES_MAX as i64))]
    value_bytes: u32,
    /// Let members and clients of both systems speak TLS, with certificates. The names of the files say so.
    #[arg(long)]
    tls: bool,
    /// Start etcd with --listen-client-http-urls, which makes it faster with TLS. The names of the files say so.
    #[arg(long, requires = "tls")]
    etcd_http_port: bool,
    /// Let other clients keep 1,000 watches and 10,000 leases at both systems meanwhile. The names of the files say so.
    #[arg(long)]
    beside: bool,
    /// Measure with TLS on and off, 1 and 4 shards, values of 256 B and 16 KiB, in all combinations one after another.
    #[arg(long, conflicts_with_all = ["shards", "value_bytes", "tls"])]
    matrix: bool,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Folder for etcd.json and etcd.svg [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(crate) fn run(task: Task) -> Result<()> {
    match task {
        Task::Etcd(args) => etcd(args),
        Task::Calls(args) => calls::run(args),
        Task::Reads(args) => reads::run(args),
        Task::Idle(args) => idle::run(args),
        Task::Instructions(args) => instructions::run(args),
        Task::Profile(args) => profile::run(args),
        Task::Scale(args) => scale::run(args),
        Task::Shards(args) => shards::run(args),
        Task::Watchers(args) => streams::watchers(args),
        Task::Leases(args) => streams::leases(args),
        Task::Large(args) => streams::large(args),
        Task::Tenants(args) => tenants::run(args),
        Task::Capacity(args) => capacity::run(args),
        Task::Apiserver(args) => streams::apiserver(args),
        Task::Operator(args) => operator::operator(args),
        Task::Backup(args) => backup::backup(args),
        Task::Baseline(args) => baseline::run(args),
        Task::Rollback(args) => rollback::run(args),
        Task::Sql(args) => sql::sql(args),
        Task::Why(args) => insight::why(args),
        Task::Forecast(args) => insight::forecast(args),
    }
}

fn etcd(args: Etcd) -> Result<()> {
    let kinds = match (&args.cases[..], args.matrix) {
        ([], true) => matrix::KINDS.to_vec(),
        ([], false) => Kind::ALL.to_vec(),
        (names, _) => parse_names(names)?,
    };
    must_be_above_zero(
        "rounds, clients and seconds",
        args.rounds > 0 && !args.clients.contains(&0) && args.seconds > 0.0,
    )?;
    let setup = Setup {
        shards: args.shards,
        value_bytes: args.value_bytes as usize,
        tls: args.tls,
        etcd_http_port: args.etcd_http_port,
        beside: args.beside,
    };
    let options = Options {
        rounds: args.rounds,
        seconds: args.seconds,
        clients: args.clients,
        own_load: own_load(&kinds)?,
        kinds,
        node: args.node.map_or_else(build_node, Ok)?,
        shards: setup.shards,
        value_bytes: setup.value_bytes,
        tls: setup.tls,
        beside: if args.beside {
            let (kept, program) = (KEPT, build_clients()?);
            Some(Beside { kept, program })
        } else {
            None
        },
    };
    let out = out_folder(args.out)?;
    if !args.matrix {
        return compare(setup, &options, &out).map(drop);
    }
    let (mut reports, mut failures) = (Vec::new(), Vec::new());
    for setup in Setup::all(args.beside) {
        println!("\n=== {}", setup.name());
        let options = Options {
            shards: setup.shards,
            value_bytes: setup.value_bytes,
            tls: setup.tls,
            ..options.clone()
        };
        match compare(setup, &options, &out) {
            Ok(report) => reports.push(report),
            // The others follow: each takes many minutes.
            Err(error) => failures.push(format!("{}: {error}", setup.name())),
        }
    }
    println!("\nAlthing's figures divided by etcd's:\n{}\n", matrix::table(&reports));
    if failures.is_empty() {
        return Ok(());
    }
    Err(Error::refused(
        format!("not measured: {}", failures.join("\n")),
        "run these alone",
    ))
}

/// Compares the systems once, writes the figures and prints them.
fn compare(setup: Setup, options: &Options, out: &Path) -> Result<Report> {
    let report = if setup.etcd_http_port {
        althing_bench::etcd_with_http_port(options)?
    } else {
        althing_bench::etcd(options)?
    };
    let name = setup.name();
    write_json(&out.join(format!("{name}.json")), &report)?;
    write(&out.join(format!("{name}.svg")), &chart::svg(&report))?;
    println!("\n{}\n", table(&report));
    for kind in Kind::ALL {
        let has_run = report.lines.iter().any(|line| line.case == kind.name());
        if let Some(remark) = kind.remark().filter(|_| has_run) {
            println!("{}: {remark}", kind.name());
        }
    }
    if setup.shards > 1 {
        println!(
            "{} shards on {} cores: all of them, all members and the load generator share these, so that this shows what shards\n\
             cost (a revision from the sequencer, a log per shard) and not how they scale.",
            setup.shards, report.setting.place.cores
        );
    }
    println!("{name}.json and {name}.svg are in {}", out.display());
    Ok(report)
}

/// Parses the names of cases or disks. The error for an unknown name lists the valid ones.
fn parse_names<T: FromStr<Err = String>>(names: &[String]) -> Result<Vec<T>> {
    let parse = |name: &String| name.parse().map_err(|what: String| Error::refused(what, "see --help"));
    names.iter().map(parse).collect()
}

/// Fails unless `they_are` is true. `numbers` names the flags that must be above 0.
fn must_be_above_zero(numbers: &str, they_are: bool) -> Result<()> {
    if they_are {
        return Ok(());
    }
    Err(Error::refused(format!("{numbers} must be above 0"), "see --help"))
}

/// The folder for the figures, which is created if it is missing.
pub(crate) fn out_folder(given: Option<PathBuf>) -> Result<PathBuf> {
    let out = given.unwrap_or_else(|| paths::checkout().join(FOLDER));
    fs::create_dir_all(&out).map_err(Error::io("create", &out))?;
    Ok(out)
}

/// The content of a file; `None` if there is none.
fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    if !path.exists() {
        return Ok(None);
    }
    let text = fs::read_to_string(path).map_err(Error::io("read", path))?;
    let content = serde_json::from_str(&text).map_err(|source| Error::Json {
        what: path.display().to_string(),
        source,
    })?;
    Ok(Some(content))
}

fn write_json(path: &Path, report: &impl Serialize) -> Result<()> {
    write(path, &althing_bench::result_file::render(report))
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).map_err(Error::io("write", path))
}

/// Builds the program with the release profile.
pub(crate) fn build_node() -> Result<PathBuf> {
    build_node_in(&paths::target(), &[])
}

/// Builds the program in the folder `target`, with these environment variables for Cargo.
fn build_node_in(target: &Path, variables: &[(&str, &str)]) -> Result<PathBuf> {
    build("althing-node", "althing-node", target, variables)
}

/// Builds the operator with the release profile.
pub(crate) fn build_operator() -> Result<PathBuf> {
    build("althing-operator", "althing-operator", &paths::target(), &[])
}

/// Builds the command line with the release profile.
pub(crate) fn build_cli() -> Result<PathBuf> {
    build("althing", "althing", &paths::target(), &[])
}

/// Builds `althing-sql`, which is a workspace of its own, with the release profile.
fn build_sql() -> Result<PathBuf> {
    let target = paths::target().join("sql");
    run_inherited(
        command::cargo()
            .args(["build", "--release", "--locked"])
            .env("CARGO_TARGET_DIR", &target)
            .current_dir(paths::checkout().join("sql")),
    )?;
    Ok(target.join("release/althing-sql"))
}

/// The load generator of the kinds that etcd's `benchmark` lacks, if one of these is such a kind.
fn own_load(kinds: &[Kind]) -> Result<Option<PathBuf>> {
    let is_needed = kinds.iter().any(|kind| kind.is_ours());
    is_needed.then(build_clients).transpose()
}

/// Builds this program with the release profile, to generate load.
fn build_clients() -> Result<PathBuf> {
    build(PACKAGE, env!("CARGO_BIN_NAME"), &paths::target(), &[])
}

fn build(package: &str, program: &str, target: &Path, variables: &[(&str, &str)]) -> Result<PathBuf> {
    run_inherited(
        command::cargo()
            .args(["build", "--release", "--locked", "--package", package, "--bin", program])
            .env("CARGO_TARGET_DIR", target)
            .envs(variables.iter().copied())
            .current_dir(paths::checkout()),
    )?;
    Ok(target.join("release").join(program))
}

fn table(report: &Report) -> Table {
    let header = [
        "case",
        "clients",
        "",
        "requests/s",
        "p50 ms",
        "p99 ms",
        "server CPU us/request",
        "RSS MiB per member",
        "goals",
    ];
    let mut table = report::table(header, 3..7);
    for line in &report.lines {
        table.add_row(cells([line.case, &line.clients.to_string(), "etcd"], &line.etcd, ""));
        table.add_row(cells(["", "", "Althing"], &line.althing, ""));
        table.add_row(ratios(line));
    }
    table
}

fn cells(names: [&str; 3], figures: &Figures, goals: &str) -> Vec<Cell> {
    names
        .into_iter()
        .map(str::to_owned)
        .chain([
            format!("{:.0}", figures.requests_per_second),
            format!("{:.2}", figures.p50_ms),
            format!("{:.2}", figures.p99_ms),
            format!("{:.0}", figures.server_cpu_us_per_request),
            report::list(&figures.rss_mib, 0),
            goals.to_owned(),
        ])
        .map(Cell::new)
        .collect()
}

fn ratios(line: &Line) -> Vec<Cell> {
    let goals: Vec<String> = line.goals.iter().map(ToString::to_string).collect();
    [
        String::new(),
        String::new(),
        "ratio".to_owned(),
        times(line.throughput_ratio),
        times(line.p50_ratio),
        times(line.althing.p99_ms / line.etcd.p99_ms),
        times(line.cpu_ratio),
        String::new(),
        goals.join("\n"),
    ]
    .map(Cell::new)
    .into()
}
