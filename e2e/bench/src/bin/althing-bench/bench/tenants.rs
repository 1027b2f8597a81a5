//! `cargo xtask bench tenants`.

use std::path::PathBuf;

use althing_bench::fleet::{self, Executables, Options};
use althing_bench::save_figures;
use althing_harness::{Error, Result};
use clap::builder::ArgPredicate::IsPresent;

use super::streams::{self, Common};
use super::{build_cli, build_clients, build_node, out_folder};

#[derive(clap::Args)]
#[command(mut_arg("tenants", |arg| arg.default_value_if("Small", IsPresent, "20")))]
#[command(mut_arg("seconds", |arg| arg.default_value_if("Small", IsPresent, "10")))]
pub(crate) struct Args {
    #[command(flatten)]
    options: Options,
    /// Path of another althing-node to compare with.
    #[arg(long)]
    before: Option<PathBuf>,
    /// Path of a built bench-streams, instead of building one.
    #[arg(long)]
    generator: Option<PathBuf>,
    /// Path of a built althing for the soak, instead of building one.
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
    #[arg(long)]
    limit: Option<u32>,
    /// Puts per second of each tenant that keeps within its limits [default: 50].
    #[arg(long)]
    rate: Option<u32>,
    /// Number of tenants that are the store of a real kube-apiserver. The first run builds Kubernetes [default: 2].
    #[arg(long)]
    apiservers: Option<u64>,
}

impl Args {
    /// The flags for `bench-streams tenants`; `None` for tenants of real size.
    fn small_flags(&self) -> Option<[String; 6]> {
        let Self { small, options, .. } = self;
        (*small != Small::default() || options.tenants == 0).then(|| {
            [
                format!("--limit={}", small.limit.unwrap_or(100)),
                format!("--rate={}", small.rate.unwrap_or(50)),
                format!("--seconds={}", options.seconds),
                format!("--rounds={}", options.rounds),
                format!("--tenants={}", options.tenants),
                format!("--apiservers={}", small.apiservers.unwrap_or(2)),
            ]
        })
    }
}

pub(super) fn run(args: Args) -> Result<()> {
    if let Some(flags) = args.small_flags() {
        return streams::run("tenants", &flags, args.common);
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
        let flags = parse("tenants --apiservers=1")
            .unwrap()
            .small_flags()
            .unwrap()
            .join(" ");
        assert_eq!(
            flags,
            "--limit=100 --rate=50 --seconds=10 --rounds=3 --tenants=20 --apiservers=1"
        );
        let plain = parse("tenants").unwrap();
        assert_eq!((plain.small_flags(), plain.options.tenants), (None, 12));
        assert!(parse("tenants --rate=5 --phases=storm").is_err());
    }
}
