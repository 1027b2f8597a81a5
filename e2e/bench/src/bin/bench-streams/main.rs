//! `cargo xtask bench watchers`, `leases`, `large`, `tenants`, `apiserver`, `operator`, `backup`, `why` and `forecast`: write
//! the figures for docs/bench and print tables. xtask builds and starts this program.

mod clients;
mod insight;
mod sql;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use althing_bench::apiserver;
use althing_bench::backup;
use althing_bench::large::{
    self,
    plan::{Data, KEYS_MAX},
};
use althing_bench::leases::{self, plan::Schedule};
use althing_bench::operator;
use althing_bench::plan::VALUE_BYTES_MAX;
use althing_bench::report::{Goal, System, list, table};
use althing_bench::tenants;
use althing_bench::watchers::{self, plan::Shape, report::Figures};
use althing_harness::{Error, Result};
use clap::{Args, Parser};
use serde::Serialize;

#[derive(Parser)]
#[command(
    name = "cargo xtask bench",
    about = "Althing and etcd side by side: watchers, leases, much data, tenants, a kube-apiserver; Althing's operator, \
             backups, and what `althing why` finds"
)]
enum Cli {
    /// Measure what watchers that do not read cost the others.
    Watchers(Watchers),
    /// Measure many leases, through a change of the leader and when they expire.
    Leases(Leases),
    /// Measure members with much data.
    Large(Large),
    /// Measure what a noisy tenant costs the others, and what many tenants cost.
    Tenants(Tenants),
    /// Measure a kube-apiserver with its state in either system.
    Apiserver(Apiserver),
    /// Measure the operator with many clusters.
    Operator(Operator),
    /// Measure a backup under writes, and a restore from it.
    Backup(Backup),
    /// Measure what a scan by `althing-sql` costs puts.
    Sql(sql::Sql),
    /// Count how often `althing why` names the right cause.
    Why(insight::Why),
    /// Measure how far forecasts of a full volume or quota are from the truth.
    Forecast(insight::Forecast),
    /// Keep watches and leases until this process is killed; started by `cargo xtask bench etcd --beside`.
    #[command(hide = true)]
    Beside(clients::Beside),
    /// Ask a cluster as kube-apiserver does; started by `cargo xtask bench etcd`.
    #[command(hide = true)]
    Kubernetes(clients::Kubernetes),
    /// Generate the load of tenants of real size; started by `cargo xtask bench tenants`.
    #[command(hide = true)]
    Fleet,
}

#[derive(Args)]
struct Common {
    /// Runs of each system. With much data there is always one.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=20))]
    rounds: u64,
    /// Measure Althing only.
    #[arg(long)]
    without_etcd: bool,
    /// Program of our members.
    #[arg(long)]
    node: PathBuf,
    /// Folder for the figures.
    #[arg(long)]
    out: PathBuf,
}

impl Common {
    fn systems(&self) -> Vec<System> {
        if self.without_etcd {
            vec![System::Althing]
        } else {
            System::BOTH.to_vec()
        }
    }
}

#[derive(Args)]
struct Watchers {
    /// Number of watchers.
    #[arg(long, value_parser = clap::value_parser!(u64).range(2..=1_000_000))]
    watchers: u64,
    /// Number of connections that they share.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    connections: u64,
    /// How many of a hundred watchers do not read.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=50))]
    stuck: u64,
    /// Puts under way at full speed.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    clients: u64,
    /// Length of each measurement in seconds.
    #[arg(long, value_parser = parse_seconds)]
    seconds: f64,
    /// Puts per second at the constant rate.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
struct Leases {
    /// Number of leases that are renewed.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    leases: u64,
    /// Their time to live in seconds.
    #[arg(long, value_parser = clap::value_parser!(u64).range(3..=86_400))]
    ttl: u64,
    /// Number of clients that renew them.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    connections: u64,
    /// Number of leases that expire at once.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    expiring: u64,
    /// Puts per second meanwhile.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
struct Large {
    /// Number of keys.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=KEYS_MAX))]
    keys: u64,
    /// Bytes of all values.
    #[arg(long)]
    bytes: u64,
    /// Puts per second before and during the compaction.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    /// Length of the measurement before the compaction in seconds.
    #[arg(long, value_parser = parse_seconds)]
    seconds: f64,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
struct Tenants {
    /// Requests per second that each tenant may make at each member.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
    /// Puts per second of each tenant that keeps within its limits.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    /// Length of each phase in seconds.
    #[arg(long, value_parser = parse_seconds)]
    seconds: f64,
    /// Number of tenants that share a cluster, or have a cluster of etcd each. Each of these has three processes, which
    /// reserve 128 MiB of disk each.
    #[arg(long, value_parser = clap::value_parser!(u64).range(0..=40))]
    tenants: u64,
    /// Number of these tenants that are the store of a kube-apiserver. Each apiserver has some hundred MiB of memory.
    #[arg(long, value_parser = clap::value_parser!(u64).range(0..=10))]
    apiservers: u64,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
struct Apiserver {
    /// Number of objects.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    objects: u64,
    /// Size of the value that each object holds. Kubernetes takes a little over a million.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    bytes: u64,
    /// Number of clients that create and delete at the same time.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=256))]
    clients: u64,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
struct Operator {
    /// Number of clusters.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=5_000))]
    clusters: u32,
    /// Number of members of each cluster; the operator takes odd numbers.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=9))]
    members: u32,
    /// Length of the part without changes in seconds.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    idle_seconds: u64,
    /// Numbers of layouts to measure in place of clusters.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    layouts: Vec<u32>,
    /// Program of the operator.
    #[arg(long)]
    operator: PathBuf,
    /// Folder for the figures.
    #[arg(long)]
    out: PathBuf,
}

#[derive(Args)]
struct Backup {
    /// Size of all values in MiB.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=1_048_576))]
    megabytes: u64,
    /// Length of the measurement without a backup in seconds.
    #[arg(long, value_parser = parse_seconds)]
    seconds: f64,
    /// S3 server that gets a backup too.
    #[arg(long)]
    s3: Option<String>,
    /// Program of our members.
    #[arg(long)]
    node: PathBuf,
    /// Our command line.
    #[arg(long)]
    cli: PathBuf,
    /// Folder for the figures.
    #[arg(long)]
    out: PathBuf,
}

fn parse_seconds(text: &str) -> std::result::Result<f64, String> {
    let seconds = text
        .parse::<f64>()
        .ok()
        .filter(|seconds| (0.1..=600.0).contains(seconds));
    seconds.ok_or_else(|| "choose from 0.1 to 600".to_owned())
}

fn main() -> ExitCode {
    let outcome = match Cli::parse() {
        Cli::Watchers(args) => watchers(args),
        Cli::Leases(args) => leases(args),
        Cli::Large(args) => large(args),
        Cli::Tenants(args) => tenants(args),
        Cli::Apiserver(args) => apiserver(args),
        Cli::Operator(args) => operator(args),
        Cli::Backup(args) => backup(args),
        Cli::Why(args) => insight::why(args),
        Cli::Forecast(args) => insight::forecast(args),
        Cli::Sql(args) => sql::sql(args),
        Cli::Beside(args) => clients::beside(args),
        Cli::Kubernetes(args) => clients::kubernetes(args),
        Cli::Fleet => althing_bench::fleet::generate(),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("bench: {error}");
            ExitCode::FAILURE
        }
    }
}

fn count(number: u64) -> usize {
    usize::try_from(number).expect("invariant: the range of the flag")
}

fn watchers(args: Watchers) -> Result<()> {
    let systems = args.common.systems();
    let report = watchers::watchers(&watchers::Options {
        shape: Shape {
            watchers: count(args.watchers),
            connections: count(args.connections.min(args.watchers)),
            stuck_percent: count(args.stuck),
        },
        puts_under_way: count(args.clients),
        rate: args.rate,
        rounds: count(args.common.rounds),
        seconds: args.seconds,
        systems,
        node: args.common.node,
    })?;
    let header = [
        "system",
        "watchers",
        "puts/s",
        "by round",
        "p50 ms",
        "p99 ms",
        "event after p50 ms",
        "p99 ms",
        "at full speed p99 ms",
        "server CPU us/put",
        "RSS MiB per member",
        "events missing",
    ];
    let mut table = table(header, 2..12);
    let setting = &report.setting;
    for line in &report.lines {
        let readers = setting.watchers - setting.stuck;
        table.add_row(row([line.system, &format!("{readers} read")], &line.all_read));
        let stuck = format!("and {} do not", setting.stuck);
        table.add_row(row(["", &stuck], &line.some_stuck));
        table.add_row(["", "", &format!("{:.2}x", line.kept)]);
    }
    println!("\n{table}\n");
    println!(
        "Events are counted from the beginning of their put, at {} puts a second unless it says otherwise.",
        setting.rate
    );
    for line in &report.lines {
        println!(
            "The load generator used {:.2} of {} processors against {}.",
            line.all_read.generator_cores, setting.place.cores, line.system
        );
    }
    finish("watchers", &report, &report.goals, &args.common.out)
}

fn row(names: [&str; 2], figures: &Figures) -> Vec<String> {
    let mut cells = names.map(str::to_owned).to_vec();
    cells.extend([
        format!("{:.0}", figures.puts_per_second),
        list(&figures.rounds, 0),
        format!("{:.2}", figures.put_p50_ms),
        format!("{:.2}", figures.put_p99_ms),
        format!("{:.2}", figures.delay_p50_ms),
        format!("{:.2}", figures.delay_p99_ms),
        format!("{:.2}", figures.full_speed_delay_p99_ms),
        format!("{:.0}", figures.server_cpu_us_per_put),
        list(&figures.rss_mib, 0),
        figures.missing_events.to_string(),
    ]);
    cells
}

fn leases(args: Leases) -> Result<()> {
    let systems = args.common.systems();
    let report = leases::leases(&leases::Options {
        schedule: Schedule {
            leases: count(args.leases),
            connections: count(args.connections.min(args.leases)),
            ttl: Duration::from_secs(args.ttl),
        },
        expiring: count(args.expiring),
        rate: args.rate,
        rounds: count(args.common.rounds),
        systems,
        node: args.common.node,
    })?;
    let setting = &report.setting;
    println!(
        "\n{} leases of {} s, each renewed every {} s:\n{}\n",
        setting.leases,
        setting.ttl_seconds,
        setting.ttl_seconds / 3,
        report.renewals()
    );
    println!(
        "{} leases with a key each expire in the same second, with {} puts a second of other keys:\n{}\n",
        setting.expiring,
        setting.rate,
        report.expiry()
    );
    println!("Latencies are p50 / p99 / slowest.");
    for line in &report.lines {
        for failure in &line.failures {
            println!("Not measured: {} in round {}: {failure}", line.system, line.round);
        }
    }
    finish("leases", &report, &report.goals, &args.common.out)
}

fn large(args: Large) -> Result<()> {
    let data = Data {
        keys: count(args.keys),
        bytes: args.bytes,
    };
    if data.value_bytes() > VALUE_BYTES_MAX {
        return Err(Error::refused(
            format!(
                "each of {} keys would have a value of {} bytes",
                data.keys,
                data.value_bytes()
            ),
            format!("choose more keys or fewer bytes: members take at most {VALUE_BYTES_MAX} in a value"),
        ));
    }
    let systems = args.common.systems();
    let report = large::large(&large::Options {
        data,
        rate: args.rate,
        seconds: args.seconds,
        systems,
        node: args.common.node,
    })?;
    let setting = &report.setting;
    println!(
        "\n{} keys with values of {} bytes in {} members, and {} puts a second while their old versions are deleted:\n{}\n",
        setting.keys,
        setting.value_bytes,
        setting.place.members,
        setting.rate,
        report.table()
    );
    finish("large", &report, &report.goals, &args.common.out)?;
    let picture = args.common.out.join("large.svg");
    std::fs::write(&picture, large::chart::svg(&report)).map_err(Error::io("write", &picture))
}

fn tenants(args: Tenants) -> Result<()> {
    let systems = args.common.systems();
    let report = tenants::tenants(&tenants::Options {
        limit: args.limit,
        rate: args.rate,
        rounds: count(args.common.rounds),
        seconds: args.seconds,
        tenants: count(args.tenants),
        apiservers: count(args.apiservers),
        systems,
        node: args.common.node,
    })?;
    let setting = &report.setting;
    println!(
        "\n{} tenants with {} puts a second each, beside one that is noisy. Each may make {} requests a second at each of\n\
         {} members:\n{}\n",
        setting.quiet,
        setting.rate,
        setting.limit,
        setting.place.members,
        report.neighbours()
    );
    if !report.hosted.is_empty() {
        println!(
            "{} tenants with {} keys each. {} of them are also the store of a kube-apiserver {}, which wrote objects\n\
             before the measurement and listed them after it. Its own process does not count:\n{}\n",
            setting.tenants,
            setting.keys,
            setting.apiservers,
            setting.kubernetes,
            report.hosting()
        );
    }
    finish("tenants", &report, &report.goals, &args.common.out)
}

fn apiserver(args: Apiserver) -> Result<()> {
    let systems = args.common.systems();
    let report = apiserver::apiserver(&apiserver::Options {
        objects: count(args.objects),
        bytes: count(args.bytes),
        clients: count(args.clients),
        rounds: count(args.common.rounds),
        systems,
        node: args.common.node,
    })?;
    let setting = &report.setting;
    println!(
        "\nkube-apiserver {} with {} objects of {} bytes in {} members, and {} clients that create and delete:\n{}\n",
        setting.kubernetes,
        setting.objects,
        setting.bytes,
        setting.place.members,
        setting.clients,
        report.table()
    );
    finish("apiserver", &report, &report.goals, &args.common.out)
}

fn operator(args: Operator) -> Result<()> {
    let options = operator::Options {
        clusters: args.clusters,
        members: args.members,
        idle: Duration::from_secs(args.idle_seconds),
        program: args.operator,
    };
    if !args.layouts.is_empty() {
        let report = operator::layouts::layouts(&options, &args.layouts)?;
        println!(
            "\nLayouts with a Service, and the operator's traffic with kube-apiserver:\n{}\n",
            report.table()
        );
        return finish("operator-layouts", &report, &[], &args.out);
    }
    let report = operator::operator(&options)?;
    let setting = &report.setting;
    println!(
        "\n{} clusters of {} members without TLS were Ready {:.0} s after the first one was declared, on {} cores with\n\
         kube-apiserver {}:\n{}\n",
        setting.clusters,
        setting.members,
        report.ready_seconds,
        setting.cores,
        setting.kubernetes,
        report.table()
    );
    for phase in &report.phases {
        let requests = phase.frequent.iter().map(|(kind, rate)| format!("{kind} {rate:.0}"));
        let requests: Vec<String> = requests.collect();
        println!("API requests a minute while {}: {}", phase.phase, requests.join(", "));
    }
    finish("operator", &report, &[], &args.out)
}

fn backup(args: Backup) -> Result<()> {
    let report = backup::backup(&backup::Options {
        megabytes: count(args.megabytes),
        seconds: args.seconds,
        s3: args.s3,
        node: args.node,
        cli: args.cli,
    })?;
    println!(
        "\nA keyspace of {} MiB in {} members, backed up while clients write, and restored into as many new members:\n{}\n",
        report.setting.megabytes,
        report.setting.place.members,
        report.table()
    );
    finish("backup", &report, &[], &args.out)
}

/// Prints the goals, and writes the report.
fn finish(name: &str, report: &impl Serialize, goals: &[Goal], out: &Path) -> Result<()> {
    for goal in goals {
        println!("{goal}");
    }
    althing_bench::save_figures(name, report, out)
}
