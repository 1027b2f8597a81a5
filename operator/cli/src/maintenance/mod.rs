//! What people do with a running cluster: have another member lead, see what holds a drain and what members use, find out
//! what is unusual, split busy shards, gather what helps to find a problem, and recover from a lost quorum.
//!
//! Contract: each module has a pure part that decides or renders, and one that asks the API server and the members.

pub(crate) mod args;
mod bundle;
mod credentials;
mod drain;
mod drain_notes;
mod host_names;
mod members;
mod promote;
mod recover;
mod retry;
mod split;
mod tenants;
mod top;
mod transfer;
mod volume_affinity;
pub(crate) mod wait;
mod why;

use std::time::Duration;

use althing_crds::{RaftCluster, ShardLayout};
use k8s_openapi::jiff::Timestamp;

use self::args::{Maintenance, Unusual};
use self::members::Where;
use crate::error::Error;
use crate::kubernetes::Kubernetes;
use crate::view::paint::age;

/// Runs a command for a cluster in Kubernetes.
pub(crate) async fn run(command: Maintenance, kubernetes: &Kubernetes) -> Result<(), Error> {
    match command {
        Maintenance::TransferLeader(args) => {
            let (cluster, _) = kubernetes.cluster(&args.cluster).await?;
            transfer::run(&args, Where::Kubernetes(kubernetes), &cluster).await
        }
        Maintenance::Top(args) => {
            let read = async || Ok(kubernetes.cluster(&args.cluster).await?.0);
            top::run(&args, Where::Kubernetes(kubernetes), read).await
        }
        Maintenance::Tenants(args) => {
            let (cluster, _) = kubernetes.cluster(&args.cluster).await?;
            tenants::list(&args, Where::Kubernetes(kubernetes), &cluster).await
        }
        Maintenance::HostNames(args) => {
            let (cluster, _) = kubernetes.cluster(&args.cluster).await?;
            host_names::list(&args, Where::Kubernetes(kubernetes), &cluster).await
        }
        Maintenance::Purge(args) => {
            let declared = kubernetes.cluster(&args.cluster).await?;
            tenants::purge(&args, Where::Kubernetes(kubernetes), &declared).await
        }
        Maintenance::RetryShard(args) => {
            let (cluster, _) = kubernetes.cluster(&args.cluster).await?;
            retry::run(&args, Where::Kubernetes(kubernetes), &cluster).await
        }
        Maintenance::DrainCheck(args) => drain::run(&args, kubernetes).await,
        Maintenance::Split(args) => split::run(&args, kubernetes).await,
        Maintenance::SupportBundle(args) => bundle::run(&args, kubernetes).await,
        Maintenance::Recover(args) => recover::run(&args, kubernetes).await,
        Maintenance::Promote(args) => promote::run(&args, kubernetes).await,
    }
}

/// Runs a command that only asks members, for a cluster on this machine. `declared` returns the cluster and its layouts as they are now.
pub(crate) async fn run_here(
    command: Maintenance,
    declared: impl AsyncFn() -> Result<(RaftCluster, Vec<ShardLayout>), Error>,
) -> Result<(), Error> {
    let read = async || Ok::<_, Error>(declared().await?.0);
    match command {
        Maintenance::TransferLeader(args) => transfer::run(&args, Where::ThisMachine, &read().await?).await,
        Maintenance::RetryShard(args) => retry::run(&args, Where::ThisMachine, &read().await?).await,
        Maintenance::Top(args) => top::run(&args, Where::ThisMachine, read).await,
        Maintenance::Tenants(args) => tenants::list(&args, Where::ThisMachine, &read().await?).await,
        Maintenance::HostNames(args) => host_names::list(&args, Where::ThisMachine, &read().await?).await,
        Maintenance::Purge(args) => tenants::purge(&args, Where::ThisMachine, &declared().await?).await,
        Maintenance::DrainCheck(_)
        | Maintenance::Split(_)
        | Maintenance::SupportBundle(_)
        | Maintenance::Promote(_)
        | Maintenance::Recover(_) => Err(only_in_kubernetes()),
    }
}

/// Shows what is unusual at the members of a cluster in Kubernetes since then. `told` is what the operator says.
pub(crate) async fn explain(
    since: Duration,
    args: &Unusual,
    kubernetes: &Kubernetes,
    cluster: &RaftCluster,
    told: Vec<String>,
) -> Result<(), Error> {
    why::run(since, args, Where::Kubernetes(kubernetes), cluster, told).await
}

/// The same for a cluster on this machine. `told` is what its supervisor says.
pub(crate) async fn explain_here(
    since: Duration,
    args: &Unusual,
    cluster: &RaftCluster,
    told: Vec<String>,
) -> Result<(), Error> {
    why::run(since, args, Where::ThisMachine, cluster, told).await
}

/// The command needs Kubernetes, and this machine's clusters are meant.
pub(crate) fn only_in_kubernetes() -> Error {
    Error::Maintenance(
        "this is for clusters in Kubernetes\n  add --kube, or --context NAME; here, `althing status NAME` shows a cluster, and docs/operate/disaster-recovery.md says how to recover one".to_owned(),
    )
}

/// A time that members tell, as ages are shown.
fn duration(seconds: u64) -> String {
    age(i64::try_from(seconds).unwrap_or(i64::MAX))
}

/// The name of a new object about a cluster. Kubernetes names Jobs after some of them, so it is short.
pub(crate) fn object_name(cluster: &str) -> String {
    format!("{cluster}-{}", Timestamp::now().strftime("%y%m%d-%H%M%S"))
}
