//! `cargo xtask bench watchers`, `leases`, `large` and `apiserver`: Althing and etcd side by side.

use std::time::Duration;

use althing_bench::apiserver;
use althing_bench::large::{
    self,
    plan::{Data, KEYS_MAX},
};
use althing_bench::leases::{self, plan::Schedule};
use althing_bench::plan::VALUE_BYTES_MAX;
use althing_bench::report::{list, table};
use althing_bench::watchers::{self, plan::Shape, report::Figures};
use althing_harness::{Error, Result};
use clap::Args;

use super::flags::{Common, count, finish, parse_seconds};
use super::{out_folder, write};

#[derive(Args)]
pub(crate) struct Watchers {
    /// Number of watchers.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(2..=1_000_000))]
    watchers: u64,
    /// Number of connections that they share.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    connections: u64,
    /// How many of a hundred watchers do not read.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=50))]
    stuck: u64,
    /// Puts under way at full speed.
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    clients: u64,
    /// Puts per second while delays are measured.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    /// Length of each measurement in seconds. Each run has two.
    #[arg(long, default_value_t = 5.0, value_parser = parse_seconds)]
    seconds: f64,
    /// Runs of each system with and without watchers that do not read.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=20))]
    rounds: u64,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
pub(crate) struct Leases {
    /// Number of leases that are renewed.
    #[arg(long, default_value_t = 200_000, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    leases: u64,
    /// Their time to live in seconds. Each is renewed three times in it, and a run lasts a little longer.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(3..=86_400))]
    ttl: u64,
    /// Number of clients that renew them, each with a connection.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..=10_000))]
    connections: u64,
    /// Number of leases that expire at once.
    #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    expiring: u64,
    /// Puts per second meanwhile.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    /// Runs of each system.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=20))]
    rounds: u64,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
pub(crate) struct Large {
    /// Number of keys. Each is written twice.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u64).range(1..=KEYS_MAX))]
    keys: u64,
    /// Bytes of all values. Three members have them twice on the disk, and need more for a while [default: 512 MiB].
    #[arg(long, default_value_t = 512 << 20, hide_default_value = true)]
    bytes: u64,
    /// Puts per second before and during the compaction.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: u32,
    /// Length of the measurement before the compaction in seconds.
    #[arg(long, default_value_t = 10.0, value_parser = parse_seconds)]
    seconds: f64,
    #[command(flatten)]
    common: Common,
}

#[derive(Args)]
pub(crate) struct Apiserver {
    /// Number of objects.
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    objects: u64,
    /// Size of the value that each object holds.
    #[arg(long, default_value_t = 4_096, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    bytes: u64,
    /// Number of clients that create and delete at the same time, each with a connection.
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u64).range(1..=256))]
    clients: u64,
    /// Runs with each system.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=20))]
    rounds: u64,
    #[command(flatten)]
    common: Common,
}

pub(super) fn watchers(args: Watchers) -> Result<()> {
    let systems = args.common.systems();
    let report = watchers::watchers(&watchers::Options {
        shape: Shape {
            watchers: count(args.watchers),
            connections: count(args.connections.min(args.watchers)),
            stuck_percent: count(args.stuck),
        },
        puts_under_way: count(args.clients),
        rate: args.rate,
        rounds: count(args.rounds),
        seconds: args.seconds,
        systems,
        node: args.common.node()?,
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
    finish("watchers", &report, &report.goals, args.common.out)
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

pub(super) fn leases(args: Leases) -> Result<()> {
    let systems = args.common.systems();
    let report = leases::leases(&leases::Options {
        schedule: Schedule {
            leases: count(args.leases),
            connections: count(args.connections.min(args.leases)),
            ttl: Duration::from_secs(args.ttl),
        },
        expiring: count(args.expiring),
        rate: args.rate,
        rounds: count(args.rounds),
        systems,
        node: args.common.node()?,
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
    finish("leases", &report, &report.goals, args.common.out)
}

pub(super) fn large(args: Large) -> Result<()> {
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
        node: args.common.node()?,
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
    let out = out_folder(args.common.out)?;
    write(&out.join("large.svg"), &large::chart::svg(&report))?;
    finish("large", &report, &report.goals, Some(out))
}

pub(super) fn apiserver(args: Apiserver) -> Result<()> {
    let systems = args.common.systems();
    let report = apiserver::apiserver(&apiserver::Options {
        objects: count(args.objects),
        bytes: count(args.bytes),
        clients: count(args.clients),
        rounds: count(args.rounds),
        systems,
        node: args.common.node()?,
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
    finish("apiserver", &report, &report.goals, args.common.out)
}
