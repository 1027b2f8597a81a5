//! Throughput against members and shards. Each member gets the same small CPU quota, as if it had a machine of its own.

pub mod chart;
mod plan;
mod quota;
mod report;

pub use plan::{ClusterShape, Workload};
pub use quota::CORES_MIN;
pub use report::ScaleReport;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use althing_harness::binaries::Binaries;
use althing_harness::command::run;
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;
use serde_json::{Value, json};

use crate::cluster::{Cluster, Programs, free_port};
use crate::report::System;
use crate::{BENCHMARK, ETCD, Folder, filesystem, kubernetes, place, tool, usage};
use plan::REPLICAS;
use quota::CpuQuota;
use report::{MemberCosts, ScaleLine, ScaleSample, ScaleSetting};

/// Time limit until a keyspace has its shards, and until they have stopped moving.
const LAYOUT_LIMIT: Duration = Duration::from_secs(180);
/// Requests of each client in the run that finds the rate, and the fewest in any other.
const REQUESTS_PER_CLIENT_MIN: u64 = 4;

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The others are compared with the first.
    pub shapes: Vec<ClusterShape>,
    /// They run in this order on each cluster.
    pub workloads: Vec<Workload>,
    /// `None`: no quota.
    pub cores_per_member: Option<f64>,
    /// Puts or reads under way at each member.
    pub clients_per_member: usize,
    /// Requests per second of the workloads `kubernetes` and `put`; `None`: as many as are answered.
    pub rate: Option<u32>,
    /// Whether tenants connect to the members with their shard, as their Services have it, and not to all.
    pub at_holders: bool,
    /// Runs of each workload on each cluster.
    pub rounds: usize,
    /// Approximate length of a run.
    pub seconds: f64,
    /// Path of `althing-node`.
    pub node: PathBuf,
    /// Path of `althing-bench`, which generates what etcd's `benchmark` cannot.
    pub generator: PathBuf,
}

/// Runs each workload on all clusters. They take turns in every round, so that a drift of the machine's speed affects all alike.
///
/// # Errors
/// A quota cannot be set, a member does not start, or a request fails.
pub fn scale(options: &Options) -> Result<ScaleReport> {
    let programs = Programs::new(&Binaries::build_family(ETCD)?, &options.node, None);
    let folder = Folder::create()?;
    let setting = ScaleSetting {
        place: place(filesystem(&folder.0)?),
        cores_per_member: options.cores_per_member,
        clients_per_member: options.clients_per_member,
        rate: options.rate,
        at_holders: options.at_holders,
        rounds: options.rounds,
        seconds: options.seconds,
        etcd: Binaries::version(ETCD),
    };
    let mut clusters = Vec::new();
    for &shape in &options.shapes {
        let step = Step::begin(shape.label());
        let directory = folder.0.join(clusters.len().to_string());
        let cluster = Cluster::start_members(shape.system, shape.members, &programs, &directory)?;
        clusters.push(MeasuredCluster {
            cluster,
            shape,
            options,
        });
        step.done();
    }
    let mut lines = Vec::new();
    for &workload in &options.workloads {
        let step = Step::begin(workload.name());
        let loads: Vec<_> = clusters
            .iter()
            .map(|cluster| cluster.prepare(workload))
            .collect::<Result<_>>()?;
        let mut samples: Vec<Vec<ScaleSample>> = loads.iter().map(|_| Vec::new()).collect();
        for _ in 0..options.rounds {
            for (load, samples) in loads.iter().zip(&mut samples) {
                samples.push(load()?);
            }
        }
        lines.extend(
            clusters
                .iter()
                .zip(&samples)
                .map(|(cluster, samples)| ScaleLine::new(workload, cluster.shape, samples)),
        );
        step.done();
    }
    Ok(ScaleReport::new(setting, lines))
}

struct MeasuredCluster<'a> {
    cluster: Cluster,
    shape: ClusterShape,
    options: &'a Options,
}

impl MeasuredCluster<'_> {
    /// Returns what runs one round.
    fn prepare(&self, workload: Workload) -> Result<impl Fn() -> Result<ScaleSample>> {
        let options = self.options;
        let clients = workload.clients(self.shape.members, options.clients_per_member);
        let generator = match workload {
            Workload::Put => Binaries::build_family(BENCHMARK)?.path(BENCHMARK),
            Workload::Kubernetes | Workload::Get | Workload::Mixed | Workload::Contended | Workload::Tenants => {
                options.generator.clone()
            }
        };
        let endpoints = match self.shape.system {
            System::Etcd => self.cluster.endpoints(),
            System::Althing => self.lay_out(workload, clients)?,
        };
        let sample = move |requests: u64| {
            let mut arguments = workload.arguments(&endpoints, clients, requests);
            arguments.extend(options.rate.map(|rate| format!("--rate={rate}")));
            self.sample(&generator, &arguments, requests)
        };
        let fewest = clients as u64 * REQUESTS_PER_CLIENT_MIN;
        // The first trial is too short for a steady rate.
        let trial = fewest.max((sample(fewest)?.run.rate * options.seconds / 2.0) as u64);
        let requests = fewest.max((sample(trial)?.run.rate * options.seconds) as u64);
        Ok(move || sample(requests))
    }

    /// Declares the keyspaces of a workload, and returns their endpoints.
    fn lay_out(&self, workload: Workload, clients: usize) -> Result<Vec<String>> {
        let (cluster, shards) = (&self.cluster, self.shape.shards);
        let declare = |name: &str, split_keys: Vec<String>, port: Option<u16>| -> Result<Vec<String>> {
            let wanted: Value = json!({
                "shards": split_keys.len() + 1, "replicas": REPLICAS, "port": port,
                "partitioning": {"range": {"splitKeys": split_keys}},
            });
            cluster.declare(name, &wanted, LAYOUT_LIMIT)?;
            Ok(port.map_or_else(|| cluster.endpoints(), |port| cluster.endpoints_at(port)))
        };
        let endpoints = match workload {
            Workload::Put | Workload::Get | Workload::Mixed | Workload::Contended => {
                declare("default", crate::plan::split_keys(shards), None)?
            }
            Workload::Kubernetes => {
                let split_keys = kubernetes::plan::split_keys(shards as usize, clients);
                declare("kubernetes", split_keys, Some(free_port()?))?
            }
            Workload::Tenants => {
                let names: Vec<String> = (0..shards).map(|tenant| format!("tenant-{tenant}")).collect();
                let tenants = names.iter().map(|name| declare(name, Vec::new(), Some(free_port()?)));
                let mut tenants = tenants.collect::<Result<Vec<_>>>()?;
                if self.options.at_holders {
                    cluster.wait_until_settled(LAYOUT_LIMIT)?;
                    for (name, endpoints) in names.iter().zip(&mut tenants) {
                        let mut holds = cluster.holders(name)?.into_iter();
                        endpoints.retain(|_| holds.next() == Some(true));
                    }
                }
                tenants.concat()
            }
        };
        cluster.wait_until_settled(LAYOUT_LIMIT)?;
        Ok(endpoints)
    }

    fn sample(&self, generator: &Path, arguments: &[String], requests: u64) -> Result<ScaleSample> {
        let quotas = self
            .cluster
            .pids()
            .into_iter()
            .filter_map(|pid| Some(CpuQuota::set(pid, self.options.cores_per_member?)));
        let _quotas: Vec<CpuQuota> = quotas.collect::<Result<_>>()?;
        let threads = || {
            self.cluster
                .pids()
                .into_iter()
                .map(usage::threads)
                .collect::<Result<Vec<_>>>()
        };
        let (before, threads_before) = (self.costs()?, threads()?);
        let output = run(Command::new(generator).args(arguments))?;
        // Under a quota, a member of etcd can fall so far behind that it refuses puts.
        let overload = tool::without_overload(&output).filter(|_| self.shape.system == System::Etcd);
        let (output, refused) = overload.unwrap_or((&output, 0));
        Ok(ScaleSample {
            run: tool::parse(output).map_err(|what| {
                Error::refused(
                    format!("{}: {what}", self.shape.label()),
                    "lower --clients, or raise --cores",
                )
            })?,
            requests: requests - refused,
            wakeups: usage::spent(&threads_before, &threads()?)
                .values()
                .map(|thread| thread.sleeps)
                .sum(),
            before,
            after: self.costs()?,
        })
    }

    fn costs(&self) -> Result<MemberCosts> {
        let mut costs = MemberCosts {
            cpu_seconds: self.cluster.cpu()?,
            ..MemberCosts::default()
        };
        if self.shape.system == System::Althing {
            for page in self.cluster.scrape()? {
                costs.messages +=
                    page.sum("althing_peer_sent_messages_total") + 2.0 * page.get("althing_calls_answered_total");
                costs.syncs += page.get("althing_wal_fsync_duration_seconds_count");
            }
        }
        Ok(costs)
    }
}
