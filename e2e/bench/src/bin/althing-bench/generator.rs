//! The load generators, which benchmarks start as processes of their own.

mod clients;
mod requests;

use althing_harness::{Error, Result};
use clap::Subcommand;

use requests::{Flags, RequestKind};

#[derive(Subcommand)]
pub(crate) enum Generator {
    /// Keep watches and leases until this process is killed.
    #[command(hide = true)]
    Beside(clients::Beside),
    /// Ask a cluster as kube-apiserver does.
    #[command(hide = true)]
    Kubernetes(clients::Kubernetes),
    /// Generate the load of tenants of real size.
    #[command(hide = true)]
    Fleet,
    #[command(hide = true)]
    Put(Flags),
    #[command(hide = true)]
    Get(Flags),
    #[command(hide = true)]
    Mixed(Flags),
    #[command(hide = true)]
    Contended(Flags),
}

pub(crate) fn run(generator: Generator) -> Result<()> {
    let (kind, flags) = match generator {
        Generator::Beside(args) => return clients::beside(args),
        Generator::Kubernetes(args) => return clients::kubernetes(args),
        Generator::Fleet => return althing_bench::fleet::generate(),
        Generator::Put(flags) => (RequestKind::Put, flags),
        Generator::Get(flags) => (RequestKind::Get, flags),
        Generator::Mixed(flags) => (RequestKind::Mixed, flags),
        Generator::Contended(flags) => (RequestKind::Contended, flags),
    };
    requests::run(kind, flags).map_err(|error| Error::refused(error.to_string(), "see the members' logs"))
}
