//! What `cargo xtask bench etcd` starts: clients for a cluster that is already there.

use std::num::NonZeroU32;
use std::path::PathBuf;

use althing_bench::beside::Kept;
use althing_bench::beside::clients::{self, Files, PLACES};
use althing_bench::kubernetes;
use althing_harness::Result;
use clap::Args;

use crate::bench::flags::count;

#[derive(Args)]
pub(crate) struct Beside {
    /// Addresses of the members.
    #[arg(long, value_delimiter = ',', required = true)]
    endpoints: Vec<String>,
    /// Number of watches.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=PLACES as u64))]
    watches: u64,
    /// Number of leases.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=10_000_000))]
    leases: u64,
    #[command(flatten)]
    certificate: Certificate,
}

/// The flags have the names of those of etcd's `benchmark`.
#[derive(Args)]
pub(crate) struct Kubernetes {
    /// Addresses of the members.
    #[arg(long, value_delimiter = ',', required = true)]
    endpoints: Vec<String>,
    /// Number of concurrent requests.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    clients: u64,
    /// Number of connections.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    conns: u64,
    /// Number of requests.
    #[arg(long)]
    total: u64,
    /// Requests per second [default: as many as are answered].
    #[arg(long)]
    rate: Option<NonZeroU32>,
    /// Least size of an object.
    #[arg(long)]
    val_size: u64,
    /// Send all requests to the leader.
    #[arg(long)]
    target_leader: bool,
    #[command(flatten)]
    certificate: Certificate,
}

#[derive(Args)]
struct Certificate {
    /// Certificate of the clients, if members speak TLS.
    #[arg(long, requires_all = ["key", "cacert"])]
    cert: Option<PathBuf>,
    /// Its private key.
    #[arg(long, requires = "cert")]
    key: Option<PathBuf>,
    /// Authority of the members' certificates.
    #[arg(long, requires = "cert")]
    cacert: Option<PathBuf>,
}

impl Certificate {
    fn files(self) -> Option<Files> {
        let files = self.cert.zip(self.key).zip(self.cacert);
        files.map(|((certificate, key), authority)| Files {
            certificate,
            key,
            authority,
        })
    }
}

pub(crate) fn beside(args: Beside) -> Result<()> {
    clients::keep(&clients::Options {
        endpoints: args.endpoints,
        kept: Kept {
            watches: count(args.watches),
            leases: count(args.leases),
        },
        tls: args.certificate.files(),
    })
}

pub(crate) fn kubernetes(args: Kubernetes) -> Result<()> {
    let measured = kubernetes::run(&kubernetes::Options {
        endpoints: args.endpoints,
        clients: count(args.clients),
        connections: count(args.conns),
        target_leader: args.target_leader,
        total: count(args.total),
        rate: args.rate.map(|rate| rate.get().into()),
        value_bytes: count(args.val_size),
        tls: args.certificate.files(),
    })?;
    print!("{measured}");
    Ok(())
}
