//! `cargo xtask bench operator`.

use std::path::PathBuf;
use std::time::Duration;

use althing_bench::operator;
use althing_harness::Result;
use clap::Args;

use super::build_operator;
use super::flags::finish;

#[derive(Args)]
pub(crate) struct Operator {
    /// Number of clusters.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..=5_000))]
    clusters: u32,
    /// Number of members of each cluster.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=9))]
    members: u32,
    /// Length of the part without changes in seconds. The operator reads the objects of each cluster anew every five minutes.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    idle_seconds: u64,
    /// Measure clusters with so many layouts instead, such as 100,1000.
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u32).range(1..=1_000))]
    layouts: Vec<u32>,
    /// Measure a pool of ten clusters with so many claims instead, such as 100,1000.
    #[arg(long, value_delimiter = ',', conflicts_with = "layouts", value_parser = clap::value_parser!(u32).range(1..=1_400))]
    claims: Vec<u32>,
    /// Path of a built althing-operator, instead of building one.
    #[arg(long)]
    operator: Option<PathBuf>,
    /// Folder for the figures [default: docs/bench of the checkout].
    #[arg(long)]
    out: Option<PathBuf>,
}

pub(super) fn operator(args: Operator) -> Result<()> {
    let options = operator::Options {
        clusters: args.clusters,
        members: args.members,
        idle: Duration::from_secs(args.idle_seconds),
        program: args.operator.map_or_else(build_operator, Ok)?,
    };
    if !args.layouts.is_empty() {
        let report = operator::layouts::layouts(&options, &args.layouts)?;
        println!(
            "\nLayouts with a Service, and the operator's traffic with kube-apiserver:\n{}\n",
            report.table()
        );
        return finish("operator-layouts", &report, &[], args.out);
    }
    if !args.claims.is_empty() {
        let report = operator::claims::claims(&options, &args.claims)?;
        println!(
            "\nClaims, and the operator's requests to kube-apiserver:\n{}\n",
            report.table()
        );
        return finish("operator-claims", &report, &[], args.out);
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
    finish("operator", &report, &[], args.out)
}
