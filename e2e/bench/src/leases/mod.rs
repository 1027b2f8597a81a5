//! Measures many leases: renewals while the leader is killed, and leases that all expire in the same second.
//!
//! Each of the two has new members without data, and both systems take turns.
//!
//! [`plan`] and [`report`] are pure; `renewals`, `expiry` and this module use the machine.

mod expiry;
pub mod plan;
mod renewals;
pub mod report;

use std::path::PathBuf;
use std::time::Duration;

use althing_harness::binaries::Binaries;
use althing_harness::error::Result;
use althing_harness::progress::Step;
use althing_proto::etcdserverpb::lease_client::LeaseClient;
use althing_proto::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use tonic::Status;
use tonic::transport::Channel;

use super::cluster::{Cluster, Programs, with_members};
use super::load::{self, Clock, Connections, failed};
use super::report::System;
use super::{ETCD, Folder, filesystem, place};
use plan::Schedule;
use report::{Expiry, Line, Renewals, Report, Setting};

/// Grants under way at once: enough for the members to write them together.
const GRANTS_MAX: usize = 256;

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The leases that are renewed.
    pub schedule: Schedule,
    /// Number of leases that expire at once.
    pub expiring: usize,
    /// Puts per second meanwhile.
    pub rate: u32,
    /// Runs of each system.
    pub rounds: usize,
    /// The systems, in the order in which they take turns.
    pub systems: Vec<System>,
    /// Path of our program.
    pub node: PathBuf,
}

/// Runs all measurements. If one fails, the report says why, and the others follow: it compares the systems whatever one of
/// them does.
///
/// # Errors
/// A program cannot be built, or a member does not start.
pub fn leases(options: &Options) -> Result<Report> {
    let etcd = Binaries::build_family(ETCD)?;
    let folder = Folder::create()?;
    let filesystem = filesystem(&folder.0)?;
    let programs = Programs::new(&etcd, &options.node, None);
    let mut lines = Vec::new();
    for round in 1..=options.rounds {
        for &system in &options.systems {
            let name = system.name();
            let mut failures = Vec::new();
            let step = Step::begin(format!("round {round}: {name}, {} leases expire", options.expiring));
            let expiry = with_members(system, &programs, &folder.0, |cluster| Ok(expire(options, cluster)))?;
            let expiry = keep(expiry, step, &mut failures);
            let step = Step::begin(format!(
                "round {round}: {name}, renewals of {} leases",
                options.schedule.leases
            ));
            let renewals = with_members(system, &programs, &folder.0, |cluster| {
                Ok(renew(options, cluster, &step))
            })?;
            let renewals = keep(renewals, step, &mut failures);
            lines.push(Line {
                system: name,
                round,
                renewals,
                expiry,
                failures,
            });
        }
    }
    let setting = Setting {
        place: place(filesystem),
        leases: options.schedule.leases,
        ttl_seconds: options.schedule.ttl.as_secs(),
        connections: options.schedule.connections,
        expiring: options.expiring,
        rate: options.rate,
        rounds: options.rounds,
        etcd: Binaries::version(ETCD),
    };
    Ok(Report::new(setting, lines))
}

/// Ends the step of a measurement, and returns its figures. If it has failed, the reason goes to `failures`.
fn keep<T>(measured: Result<T>, step: Step, failures: &mut Vec<String>) -> Option<T> {
    match measured {
        Ok(figures) => {
            step.done();
            Some(figures)
        }
        // The step is dropped, and shown as failed.
        Err(error) => {
            failures.push(error.to_string());
            None
        }
    }
}

fn expire(options: &Options, cluster: &Cluster) -> Result<Expiry> {
    let addresses = cluster.endpoints();
    let expired = load::runtime()?.block_on(expiry::expire(
        &addresses,
        options.expiring,
        options.rate,
        Clock::start(),
    ))?;
    Ok(Expiry::new(&expired))
}

fn renew(options: &Options, cluster: &mut Cluster, step: &Step) -> Result<Renewals> {
    let (schedule, clock, addresses) = (options.schedule, Clock::start(), cluster.endpoints());
    load::runtime()?.block_on(async {
        step.note("granting");
        let connections = Connections::open(&addresses).await.map_err(failed("connecting"))?;
        let granted = renewals::grant(&connections, schedule, clock).await?;
        let rss: Vec<u64> = cluster.usage()?.iter().map(|usage| usage.rss).collect();
        step.note("renewing, and killing the leader");
        let observed = renewals::renew(cluster, &addresses, schedule, clock).await?;
        Ok(Renewals::new(schedule, granted, &rss, &observed))
    })
}

/// Grants all leases of a schedule, each over the connection that `channel` gives for its number.
pub(super) async fn grant_all(
    schedule: Schedule,
    channel: impl Fn(usize) -> Channel,
) -> std::result::Result<(), Status> {
    let ttl = i64::try_from(schedule.ttl.as_secs()).unwrap_or(i64::MAX);
    let one = |lease: usize| {
        let request = LeaseGrantRequest {
            ttl,
            id: plan::id(lease),
        };
        let mut client = LeaseClient::new(channel(lease));
        async move { client.lease_grant(request).await.map(drop) }
    };
    let granted = stream::iter(0..schedule.leases).map(one).buffer_unordered(GRANTS_MAX);
    granted.try_collect().await
}

/// The renewals of a connection from the number `first` on. Each comes when it is due, counted from `begun`.
pub(super) fn keep_alives(
    schedule: Schedule,
    connection: usize,
    first: usize,
    begun: Duration,
    clock: Clock,
) -> impl Stream<Item = LeaseKeepAliveRequest> {
    stream::iter(first..).then(move |number| async move {
        let renewal = schedule.renewal(connection, number);
        clock.reach(begun + renewal.due).await;
        LeaseKeepAliveRequest {
            id: plan::id(renewal.lease),
        }
    })
}
