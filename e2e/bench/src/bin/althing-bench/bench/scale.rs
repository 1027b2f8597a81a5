//! `cargo xtask bench scale`.

use std::path::PathBuf;

use althing_bench::scale::{self, CORES_MIN, ClusterShape, Options, Workload, chart};
use althing_harness::{Error, Result};

use super::{build_clients, build_node, must_be_above_zero, out_folder, write, write_json};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Clusters as MEMBERS:SHARDS or MEMBERS:etcd. Ratios are to the first.
    #[arg(default_values = ["3:1", "3:6", "9:9", "9:27", "3:etcd", "9:etcd"])]
    clusters: Vec<ClusterShape>,
    /// Workloads to run on each.
    #[arg(long, value_delimiter = ',', default_value = "put,get,kubernetes,tenants")]
    workloads: Vec<Workload>,
    /// CPU quota of each member; 0: none. Quotas need root.
    #[arg(long, default_value_t = 0.1)]
    cores: f64,
    /// Concurrent requests at each member; a tenth of them for `kubernetes` and `contended`.
    #[arg(long, default_value_t = 300)]
    clients: usize,
    /// Requests per second, for the workloads `kubernetes` and `put` [default: as many as are answered].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
    /// Tenants connect to all members, and not only to those with their shard.
    #[arg(long)]
    all_members: bool,
    /// Runs of each combination.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Approximate length of a run in seconds.
    #[arg(long, default_value_t = 5.0)]
    seconds: f64,
    /// Path of a built althing-node, instead of building one.
    #[arg(long)]
    node: Option<PathBuf>,
    /// Path of a built althing-bench for the load, instead of building one.
    #[arg(long)]
    generator: Option<PathBuf>,
    /// Directory for scale.json and scale.svg [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(super) fn run(args: Args) -> Result<()> {
    must_be_above_zero(
        "rounds, clients and seconds",
        args.rounds > 0 && args.clients > 0 && args.seconds > 0.0,
    )?;
    let cores_per_member = Some(args.cores).filter(|cores| *cores != 0.0);
    if !cores_per_member.is_none_or(|cores| cores >= CORES_MIN) {
        return Err(Error::refused(
            format!("--cores must be 0, or at least {CORES_MIN}"),
            "see --help",
        ));
    }
    let has_rate = |workload: &Workload| matches!(workload, Workload::Kubernetes | Workload::Put);
    if args.rate.is_some() && !args.workloads.iter().all(has_rate) {
        return Err(Error::refused(
            "--rate is for the workloads kubernetes and put",
            "name them in --workloads",
        ));
    }
    let report = scale::scale(&Options {
        shapes: args.clusters,
        workloads: args.workloads,
        cores_per_member,
        clients_per_member: args.clients,
        rate: args.rate,
        at_holders: !args.all_members,
        rounds: args.rounds,
        seconds: args.seconds,
        node: args.node.map_or_else(build_node, Ok)?,
        generator: args.generator.map_or_else(build_clients, Ok)?,
    })?;
    let out = out_folder(args.out)?;
    write_json(&out.join("scale.json"), &report)?;
    write(&out.join("scale.svg"), &chart::svg(&report))?;
    println!(
        "\n{}\n\nCosts are those of all members for one request.",
        report.table()
    );
    println!("scale.json and scale.svg are in {}", out.display());
    Ok(())
}
