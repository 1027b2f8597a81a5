//! `cargo xtask bench tenants`.

use std::path::PathBuf;

use althing_bench::fleet::{self, Executables, Options};
use althing_bench::{save_figures, tenants};
use althing_harness::{Error, Result};
use clap::builder::ArgPredicate::IsPresent;

use super::flags::{Common, count, finish};
use super::{build_cli, build_clients, build_node, out_folder};

/// Each has a cluster of etcd, whose three processes reserve 128 MiB of disk each.
const SMALL_TENANTS_MAX: usize = 40;

#[derive(clap::Args)]
#[command(mut_arg("tenants", |arg| arg.default_value_if("Small", IsPresent, "20")))]
#[command(mut_arg("seconds", |arg| arg.default_value_if("Small", IsPresent, "10")))]
pub(crate) struct Args {
    #[command(flatten)]
    options: Options,
    /// Path of another althing-node to compare with.
    #[arg(long)]
    before: Option<PathBuf>,
    /// Path of a built althing-bench for the load, instead of building one.
    #[arg(long)]
    generator: Option<PathBuf>,
    /// Path of a built althing for the soak and the standby, instead of building one.
    #[arg(long)]
    cli: Option<PathBuf>,
    #[command(flatten)]
    common: Common,
    #[command(flatten, next_help_heading = "Small tenants (each flag implies --small)")]
    small: Small,
}

#[derive(clap::Args, Default, PartialEq)]
#[group(conflicts_with_all = [
    "before", "generator", "cli", "phases", "connections", "size_percent", "requests", "memory_mib", "return_seconds",
    "soak_seconds",
])]
struct Small {
    /// Measure rate limits, and 20 idle tenants with 1,000 keys each, in phases of 10 s. --tenants 0 measures only the limits.
    #[arg(long)]
    small: bool,
    /// Requests per second that each tenant may make at each member [default: 100].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: Option<u32>,
    /// Puts per second of each tenant that keeps within its limits [default: 50].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    rate: Option<u32>,
    /// Number of tenants that are the store of a real kube-apiserver. The first run builds Kubernetes [default: 2].
    #[arg(long, value_parser = clap::value_parser!(u64).range(0..=10))]
    apiservers: Option<u64>,
}

impl Args {
    /// Otherwise the tenants have real size, and another process generates their load.
    pub(super) fn is_small(&self) -> bool {
        self.small != Small::default() || self.options.tenants == 0
    }
}

fn run_small(
    Args {
        options, small, common, ..
    }: Args,
) -> Result<()> {
    if options.tenants > SMALL_TENANTS_MAX {
        return Err(Error::refused(
            format!("--small takes up to {SMALL_TENANTS_MAX} tenants"),
            "see --help",
        ));
    }
    let report = tenants::tenants(&tenants::Options {
        limit: small.limit.unwrap_or(100),
        rate: small.rate.unwrap_or(50),
        rounds: count(options.rounds),
        seconds: options.seconds,
        tenants: options.tenants,
        apiservers: count(small.apiservers.unwrap_or(2)),
        systems: common.systems(),
        node: common.node()?,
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
    finish("tenants", &report, &report.goals, common.out)
}

pub(super) fn run(args: Args) -> Result<()> {
    if args.is_small() {
        return run_small(args);
    }
    let out = out_folder(args.common.out)?;
    let node = args.common.node.map_or_else(build_node, Ok)?;
    let mut executables = Executables::new(node, args.generator.map_or_else(build_clients, Ok)?);
    executables.before = args.before;
    executables.with_etcd = !args.common.without_etcd;
    if args.options.needs_cli() {
        executables.cli = Some(args.cli.map_or_else(build_cli, Ok)?);
    }
    let report = fleet::measure(&args.options, &executables)?;
    println!("\n{}\n", report.table());
    save_figures(&format!("tenants-{}", args.options.tenants), &report, &out)?;
    if report.has_lost_writes() {
        return Err(Error::refused("acknowledged writes were lost", "report this as a bug"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command, FromArgMatches};

    use super::*;

    #[test]
    fn a_flag_of_small_tenants_selects_them_with_their_defaults() {
        let parse = |line: &str| {
            let matches = Args::augment_args(Command::new("tenants")).try_get_matches_from(line.split(' '))?;
            Args::from_arg_matches(&matches)
        };
        let small = parse("tenants --apiservers=1").unwrap();
        assert_eq!(
            (small.is_small(), small.options.tenants, small.options.seconds),
            (true, 20, 10.0)
        );
        let plain = parse("tenants").unwrap();
        assert_eq!((plain.is_small(), plain.options.tenants), (false, 12));
        assert!(parse("tenants --rate=5 --phases=storm").is_err());
    }
}
