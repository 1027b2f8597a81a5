//! Measures tenants of one cluster, each with a keyspace: what the others notice when one of them asks for far more than
//! its limits, and what many of them cost beside a cluster of etcd for each. Some of the many are the store of a real
//! kube-apiserver.
//!
//! [`report`] is pure; `noise`, `hosting`, `control_planes` and this module use the machine.

mod control_planes;
mod hosting;
mod noise;
pub mod report;

use std::path::PathBuf;

use althing_harness::binaries::Binaries;
use althing_harness::error::Result;
use althing_harness::progress::Step;
use bytes::Bytes;
use serde_json::{Value, json};

use super::apiserver::KUBERNETES;
use super::cluster::{Cluster, MEMBERS, Programs, READY_LIMIT, free_port};
use super::plan::VALUE_BYTES;
use super::report::System;
use super::{ETCD, Folder, filesystem, place};
use noise::{QUIET, Tenants};
use report::{PHASES, Report, Setting};

/// Number of keys that each tenant has.
const KEYS: usize = 1_000;

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Requests per second that each tenant may make at each member.
    pub limit: u32,
    /// Puts per second of each tenant that keeps within its limits.
    pub rate: u32,
    /// Number of times that the noisy tenant goes through all phases.
    pub rounds: usize,
    /// Length of a phase, and of the measurement of many tenants, in seconds.
    pub seconds: f64,
    /// Number of tenants that share a cluster, or have a cluster of etcd each; 0 to leave that out.
    pub tenants: usize,
    /// Number of these tenants that are the store of a kube-apiserver; at most all of them.
    pub apiservers: usize,
    /// The systems that host them, one after the other.
    pub systems: Vec<System>,
    /// Path of our program.
    pub node: PathBuf,
}

/// Runs all measurements.
///
/// # Errors
/// A program cannot be built, a member or a kube-apiserver does not start, or a request fails that no limit forbids.
pub fn tenants(options: &Options) -> Result<Report> {
    let etcd = Binaries::build_family(ETCD)?;
    let folder = Folder::create()?;
    let filesystem = filesystem(&folder.0)?;
    let programs = Programs::new(&etcd, &options.node, None);
    let apiservers = control_planes::files(options.apiservers.min(options.tenants), &folder.0)?;
    let step = Step::begin(format!("starting {MEMBERS} members with {} tenants", QUIET + 1));
    let cluster = Cluster::start(System::Althing, &programs, &folder.0)?;
    let tenants = Tenants::create(&cluster, &programs, options.limit)?;
    step.done();
    let mut samples = Vec::new();
    for round in 1..=options.rounds {
        let step = Step::begin(format!("round {round}: one tenant is noisy"));
        for times in PHASES {
            step.note(format!("it asks for {}", report::asked(times)));
            samples.push(tenants.measure(options, times)?);
        }
        step.done();
    }
    drop(cluster);

    let mut hosted = Vec::new();
    for &system in options.systems.iter().filter(|_| options.tenants > 0) {
        let step = Step::begin(format!("{} tenants with {}", options.tenants, system.name()));
        hosted.push(hosting::host(
            system,
            options,
            &programs,
            &apiservers,
            &folder.0,
            &step,
        )?);
        step.done();
    }
    let setting = Setting {
        place: place(filesystem),
        quiet: QUIET,
        rate: options.rate,
        limit: options.limit,
        rounds: options.rounds,
        seconds: options.seconds,
        tenants: options.tenants,
        apiservers: apiservers.len(),
        keys: KEYS,
        value_bytes: VALUE_BYTES,
        etcd: Binaries::version(ETCD),
        kubernetes: Binaries::version(KUBERNETES),
    };
    Ok(Report::new(setting, &samples, hosted))
}

/// The key of a tenant's put. Puts write all keys in turn.
fn key(put: usize) -> Bytes {
    format!("althing/bench/tenant/{:011}", put % KEYS).into()
}

/// Makes a keyspace with a port of its own, and returns its addresses when it serves clients.
fn keyspace(cluster: &Cluster, programs: &Programs, name: &str, limits: &Value) -> Result<Vec<String>> {
    let port = free_port()?;
    let wanted = json!({"shards": 1, "port": port, "limits": limits});
    cluster.declare(name, &wanted, READY_LIMIT)?;
    let addresses = cluster.endpoints_at(port);
    cluster.wait_until_served(programs, &addresses)?;
    Ok(addresses)
}
