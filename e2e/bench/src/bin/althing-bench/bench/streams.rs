//! `cargo xtask bench watchers`, `leases`, `large`, `apiserver`, `operator`, `backup`, `why` and `forecast`. The
//! program `bench-streams` runs them. It also checks the options.

use std::path::PathBuf;

use althing_harness::Result;
use clap::Args;

use super::{build_cli, build_node, build_operator, measure};

#[derive(Args)]
pub(crate) struct Watchers {
    /// Number of watchers.
    #[arg(long, default_value_t = 10_000)]
    watchers: u64,
    /// Number of connections that they share.
    #[arg(long, default_value_t = 100)]
    connections: u64,
    /// How many of a hundred watchers do not read.
    #[arg(long, default_value_t = 10)]
    stuck: u64,
    /// Puts under way at full speed.
    #[arg(long, default_value_t = 256)]
    clients: u64,
    /// Puts per second while delays are measured.
    #[arg(long, default_value_t = 1_000)]
    rate: u32,
    /// Length of each measurement in seconds. Each run has two.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Runs of each system with and without watchers that do not read.
    #[arg(long, default_value_t = 3)]
    rounds: u64,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
pub(crate) struct Leases {
    /// Number of leases that are renewed.
    #[arg(long, default_value_t = 200_000)]
    leases: u64,
    /// Their time to live in seconds. Each is renewed three times in it, and a run lasts a little longer.
    #[arg(long, default_value_t = 120)]
    ttl: u64,
    /// Number of clients that renew them, each with a connection.
    #[arg(long, default_value_t = 100)]
    connections: u64,
    /// Number of leases that expire at once.
    #[arg(long, default_value_t = 50_000)]
    expiring: u64,
    /// Puts per second meanwhile.
    #[arg(long, default_value_t = 500)]
    rate: u32,
    /// Runs of each system.
    #[arg(long, default_value_t = 1)]
    rounds: u64,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
pub(crate) struct Large {
    /// Number of keys. Each is written twice.
    #[arg(long, default_value_t = 1_000_000)]
    keys: u64,
    /// Bytes of all values. Three members have them twice on the disk, and need more for a while [default: 512 MiB].
    #[arg(long, default_value_t = 512 << 20, hide_default_value = true)]
    bytes: u64,
    /// Puts per second before and during the compaction.
    #[arg(long, default_value_t = 500)]
    rate: u32,
    /// Length of the measurement before the compaction in seconds.
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
pub(crate) struct Apiserver {
    /// Number of objects.
    #[arg(long, default_value_t = 5_000)]
    objects: u64,
    /// Size of the value that each object holds.
    #[arg(long, default_value_t = 4_096)]
    bytes: u64,
    /// Number of clients that create and delete at the same time, each with a connection.
    #[arg(long, default_value_t = 32)]
    clients: u64,
    /// Runs with each system.
    #[arg(long, default_value_t = 3)]
    rounds: u64,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
pub(crate) struct Operator {
    /// Number of clusters.
    #[arg(long, default_value_t = 500)]
    clusters: u32,
    /// Number of members of each cluster.
    #[arg(long, default_value_t = 3)]
    members: u32,
    /// Length of the part without changes in seconds. The operator reads the objects of each cluster anew every five minutes.
    #[arg(long, default_value_t = 300)]
    idle_seconds: u64,
    /// Measure clusters with so many layouts instead, such as 100,1000.
    #[arg(long, value_delimiter = ',')]
    layouts: Vec<u32>,
    /// Path of a built althing-operator, instead of building one.
    #[arg(long)]
    operator: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

#[derive(Args)]
pub(crate) struct Backup {
    /// Size of all values in MiB. Six members and the backup take up to twenty times as much on the disk.
    #[arg(long, default_value_t = 1024)]
    megabytes: u64,
    /// Length of the measurement without a backup in seconds.
    #[arg(long, default_value_t = 10.0)]
    seconds: f64,
    /// Back up to this S3 server too, such as http://127.0.0.1:7070; docs/reference/benchmarks.md says how to start one.
    #[arg(long, value_name = "URL")]
    s3: Option<String>,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Path of a built althing, instead of building one.
    #[arg(long)]
    cli: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

#[derive(Args)]
pub(crate) struct Why {
    /// Number of runs. Each takes 70 seconds; three clusters have them side by side.
    #[arg(long, default_value_t = 33)]
    runs: u64,
    /// Seed of their order and details.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Kinds of trouble, such as slow-disk,hot-key [default: all that this machine can do; a wrong name lists them].
    #[arg(long, value_delimiter = ',')]
    faults: Vec<String>,
    /// Minutes without trouble in which findings are counted, of all clusters together.
    #[arg(long, default_value_t = 60)]
    quiet_minutes: u64,
    /// Folder for what the members said to each question, to be kept in node/insight/tests/recordings.
    #[arg(long)]
    recordings: Option<PathBuf>,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

#[derive(Args)]
pub(crate) struct Forecast {
    /// Seed of what clients write.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

#[derive(Args)]
pub(super) struct Common {
    /// Measure Althing only, for a quick look.
    #[arg(long)]
    pub(super) without_etcd: bool,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    pub(super) node: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    pub(super) out: Option<PathBuf>,
}

pub(super) fn watchers(args: Watchers) -> Result<()> {
    let options = [
        format!("--watchers={}", args.watchers),
        format!("--connections={}", args.connections),
        format!("--stuck={}", args.stuck),
        format!("--clients={}", args.clients),
        format!("--rate={}", args.rate),
        format!("--seconds={}", args.seconds),
        format!("--rounds={}", args.rounds),
    ];
    run("watchers", &options, args.common)
}

pub(super) fn leases(args: Leases) -> Result<()> {
    let options = [
        format!("--leases={}", args.leases),
        format!("--ttl={}", args.ttl),
        format!("--connections={}", args.connections),
        format!("--expiring={}", args.expiring),
        format!("--rate={}", args.rate),
        format!("--rounds={}", args.rounds),
    ];
    run("leases", &options, args.common)
}

pub(super) fn large(args: Large) -> Result<()> {
    let options = [
        format!("--keys={}", args.keys),
        format!("--bytes={}", args.bytes),
        format!("--rate={}", args.rate),
        format!("--seconds={}", args.seconds),
    ];
    run("large", &options, args.common)
}

pub(super) fn apiserver(args: Apiserver) -> Result<()> {
    let options = [
        format!("--objects={}", args.objects),
        format!("--bytes={}", args.bytes),
        format!("--clients={}", args.clients),
        format!("--rounds={}", args.rounds),
    ];
    run("apiserver", &options, args.common)
}

pub(super) fn operator(args: Operator) -> Result<()> {
    let operator = args.operator.map_or_else(build_operator, Ok)?;
    let mut options = vec![
        format!("--clusters={}", args.clusters),
        format!("--members={}", args.members),
        format!("--idle-seconds={}", args.idle_seconds),
        format!("--operator={}", operator.display()),
    ];
    options.extend(args.layouts.iter().map(|count| format!("--layouts={count}")));
    start("operator", &options, args.out)
}

pub(super) fn backup(args: Backup) -> Result<()> {
    let node = args.node.map_or_else(build_node, Ok)?;
    let cli = args.cli.map_or_else(build_cli, Ok)?;
    let mut options = vec![
        format!("--megabytes={}", args.megabytes),
        format!("--seconds={}", args.seconds),
        format!("--node={}", node.display()),
        format!("--cli={}", cli.display()),
    ];
    options.extend(args.s3.map(|url| format!("--s3={url}")));
    start("backup", &options, args.out)
}

/// What `cargo xtask bench sql` takes.
#[derive(Args)]
pub(crate) struct Sql {
    /// Number of keys. With ten million, each of three members takes some GiB of memory and of the disk.
    #[arg(long, default_value_t = 10_000_000)]
    keys: u64,
    /// Number of shards.
    #[arg(long, default_value_t = 1)]
    shards: u64,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Path of a built althing-sql, instead of building one.
    #[arg(long)]
    sql: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(super) fn sql(args: Sql) -> Result<()> {
    let node = args.node.map_or_else(build_node, Ok)?;
    let sql = args.sql.map_or_else(super::build_sql, Ok)?;
    let options = [
        format!("--keys={}", args.keys),
        format!("--shards={}", args.shards),
        format!("--node={}", node.display()),
        format!("--sql={}", sql.display()),
    ];
    start("sql", &options, args.out)
}

pub(super) fn why(args: Why) -> Result<()> {
    let node = args.node.map_or_else(build_node, Ok)?;
    let mut options = vec![
        format!("--runs={}", args.runs),
        format!("--seed={}", args.seed),
        format!("--quiet-minutes={}", args.quiet_minutes),
        format!("--node={}", node.display()),
    ];
    options.extend(args.faults.iter().map(|fault| format!("--faults={fault}")));
    options.extend(
        args.recordings
            .map(|folder| format!("--recordings={}", folder.display())),
    );
    start("why", &options, args.out)
}

pub(super) fn forecast(args: Forecast) -> Result<()> {
    let node = args.node.map_or_else(build_node, Ok)?;
    let options = [format!("--seed={}", args.seed), format!("--node={}", node.display())];
    start("forecast", &options, args.out)
}

pub(super) fn run(name: &str, options: &[String], common: Common) -> Result<()> {
    let node = common.node.map_or_else(build_node, Ok)?;
    let mut options = options.to_vec();
    options.push(format!("--node={}", node.display()));
    options.extend(common.without_etcd.then(|| "--without-etcd".to_owned()));
    start(name, &options, common.out)
}

/// Runs this benchmark with these options.
fn start(name: &str, options: &[String], out: Option<PathBuf>) -> Result<()> {
    let mut arguments = vec![name.to_owned()];
    arguments.extend_from_slice(options);
    measure("bench-streams", &arguments, out)
}
