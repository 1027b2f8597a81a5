//! Measures what the operator needs for many clusters. The operator and kube-apiserver are real, and so are the definitions
//! of the chart. `nodes` takes the place of Kubernetes' scheduler and kubelets, and `members` that of the clusters' members.
//! The members speak plain text, but for those of a pool, and there are no volumes.
//!
//! [`report`] is pure.

pub mod claims;
pub(super) mod install;
pub mod layouts;
mod members;
mod nodes;
pub mod report;
mod traffic;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;

use althing_harness::apiserver::client::{Answer, Client};
use althing_harness::apiserver::server::{Files, Server};
use althing_harness::binaries::Binaries;
use althing_harness::certificates;
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;
use althing_harness::single::Member;
use futures::{StreamExt, TryStreamExt, stream};
use hyper::Method;
use serde::Deserialize;
use serde_json::json;
use tokio::runtime::{Builder, Runtime};
use tokio::time::sleep;

use super::apiserver::KUBERNETES;
use super::load::Clock;
use super::report::System;
use super::{ETCD, Folder, usage};
use install::{Operator, RESOURCES, USER};
use members::cluster_name;
use nodes::Nodes;
use report::{Figures, Report, Sample, Setting};
use traffic::CountingProxy;

/// Settings of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Number of clusters.
    pub clusters: u32,
    /// Number of members of each cluster.
    pub members: u32,
    /// How long the operator is measured while nothing changes.
    pub idle: Duration,
    /// Path of the operator.
    pub program: PathBuf,
}

/// Clusters in each namespace: a few, as where each team has its own.
const PER_NAMESPACE: u32 = 10;
/// Clusters that are declared at the same time.
const CLIENTS: usize = 16;

/// Time limit until all clusters are Ready: a part for the first one, and one for each. The second part is several times
/// as long as two cores need.
const READY_LIMIT: Duration = Duration::from_secs(120);
const READY_LIMIT_EACH: Duration = Duration::from_secs(2);
/// Time between two lists of the clusters.
const POLL: Duration = Duration::from_secs(2);
/// Time between the last cluster's readiness and the idle phase: the last Events are written, and memory is given back.
const CALM: Duration = Duration::from_secs(20);
/// The least for the ports and connections of the members, which run in this process.
const FILES: u64 = 4_096;
/// The histogram of the operator that is read, and its label.
const TOOK: &str = "althing_operator_reconcile_duration_seconds";
const OF_CLUSTERS: &str = "kind=\"RaftCluster\"";

/// Starts a kube-apiserver and the operator, and runs a measurement with them.
fn with_operator<T>(program: &Path, measure: impl FnOnce(&Measured, &Client, &Runtime) -> Result<T>) -> Result<T> {
    let (etcd, kubernetes) = (Binaries::build_family(ETCD)?, Binaries::build_family(KUBERNETES)?);
    crate::raise_file_limit(FILES)?;
    let folder = Folder::create()?;
    let step = Step::begin("starting kube-apiserver and the operator");
    let store = Member::start(System::Etcd, &etcd.path("etcd"))?;
    let runtime = runtime()?;
    let (policy, audit) = (folder.0.join("audit.json"), folder.0.join("audit"));
    certificates::write(&policy, &audit_policy())?;
    let flags = vec![
        format!("--audit-policy-file={}", policy.display()),
        format!("--audit-log-path={}", audit.display()),
        // One file, from which the new lines can be read.
        "--audit-log-maxsize=0".to_owned(),
    ];
    let files = Files::create_with(&folder.0, kubernetes.path("kube-apiserver"), &install::user(), flags)?;
    let server = Server::start(&files, &[store.endpoint()], &runtime)?;
    install::define(&server, &runtime)?;
    let proxy = runtime.block_on(CountingProxy::start(server.client.url()));
    let proxy = proxy.map_err(Error::io("start", "a proxy"))?;
    let kubeconfig = install::kubeconfig(&files, &proxy.url)?;
    let measured = Measured {
        operator: Operator::start(program, &kubeconfig, &folder.0)?,
        audit,
        proxy,
        clock: Clock::start(),
    };
    step.done();
    measure(&measured, &server.client, &runtime)
}

/// Does some work while simulated nodes run the operator's pods.
fn beside_nodes<T>(
    measured: &Measured,
    client: &Client,
    runtime: &Runtime,
    work: impl Future<Output = Answer<T>>,
) -> Result<T> {
    let done = runtime.block_on(async {
        tokio::select! {
            why = Nodes::new(client).run() => Err(why),
            done = work => done,
        }
    });
    done.map_err(|why| measured.operator.blame(&why))
}

/// Declares all clusters at once, and measures the operator until they are Ready, and then while nothing changes.
///
/// # Errors
/// A program cannot be built or does not start, or the clusters are not Ready in time.
pub fn operator(options: &Options) -> Result<Report> {
    with_operator(&options.program, |measured, client, runtime| {
        clusters(options, measured, client, runtime)
    })
}

fn clusters(options: &Options, measured: &Measured, client: &Client, runtime: &Runtime) -> Result<Report> {
    let step = Step::begin(format!("{} clusters", options.clusters));
    let begin = measured.sample()?;
    let ready = beside_nodes(measured, client, runtime, declare(client, options, &step))?;
    let end = measured.sample()?;
    step.done();

    let step = Step::begin(format!("{} s without changes", options.idle.as_secs()));
    std::thread::sleep(CALM);
    let calm = measured.sample()?;
    std::thread::sleep(options.idle);
    let idle = measured.sample()?;
    step.done();
    Ok(Report {
        setting: Setting {
            cores: std::thread::available_parallelism().map_or(0, usize::from),
            clusters: options.clusters,
            members: options.members,
            kubernetes: Binaries::version(KUBERNETES),
            althing: env!("CARGO_PKG_VERSION"),
        },
        ready_seconds: ready.as_secs_f64(),
        phases: vec![
            Figures::new("clusters are made", &begin, &end),
            Figures::new("nothing changes", &calm, &idle),
        ],
    })
}

/// Has the apiserver write a line about each request of the operator, when it has answered.
fn audit_policy() -> String {
    let policy = json!({
        "apiVersion": "audit.k8s.io/v1",
        "kind": "Policy",
        "omitStages": ["RequestReceived", "ResponseStarted"],
        "rules": [{"level": "Metadata", "users": [USER]}, {"level": "None"}],
    });
    policy.to_string()
}

/// The members answer on a thread of their own, also while this one reads files.
pub(super) fn runtime() -> Result<Runtime> {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
    runtime.map_err(Error::io("start", "a runtime"))
}

/// Declares all clusters, and waits until they are Ready. Returns how long that took.
async fn declare(client: &Client, options: &Options, step: &Step) -> Answer<Duration> {
    let clock = Clock::start();
    let namespace = |cluster: u32| format!("team-{}", cluster / PER_NAMESPACE);
    for cluster in (0..options.clusters).step_by(PER_NAMESPACE as usize) {
        client.create_namespace(&namespace(cluster)).await?;
    }
    stream::iter(0..options.clusters)
        .map(|cluster| async move {
            let path = format!("{RESOURCES}/namespaces/{}/raftclusters", namespace(cluster));
            let body = json!({
                "apiVersion": "althing.dev/v1alpha1",
                "kind": "RaftCluster",
                "metadata": {"name": cluster_name(cluster)},
                "spec": {
                    "members": options.members,
                    "version": env!("CARGO_PKG_VERSION"),
                    "storage": {"size": "1Gi"},
                    "tls": {"mode": "Disabled"},
                },
            });
            let body = body.to_string().into();
            client.call(Method::POST, &path, body).await.map(drop)
        })
        .buffer_unordered(CLIENTS)
        .try_collect::<Vec<()>>()
        .await?;
    let limit = READY_LIMIT + READY_LIMIT_EACH * options.clusters;
    loop {
        // From the apiserver's cache.
        let list: Clusters = client
            .get(&format!("{RESOURCES}/raftclusters?resourceVersion=0"))
            .await?;
        let took = clock.now();
        let ready = list.items.iter().filter(|cluster| cluster.is_ready()).count();
        step.note(format!("{ready} are Ready"));
        if ready == options.clusters as usize {
            return Ok(took);
        }
        if took > limit {
            let mut others = list.items.iter().filter(|cluster| !cluster.is_ready());
            let why = others.find_map(|other| Some(other.ready()?.message.as_str()));
            return Err(format!(
                "after {} s, {ready} of {} clusters are Ready; another one says: {}",
                took.as_secs(),
                options.clusters,
                why.unwrap_or("nothing")
            ));
        }
        sleep(POLL).await;
    }
}

/// What is read of the list of clusters.
#[derive(Deserialize)]
struct Clusters {
    items: Vec<Cluster>,
}

#[derive(Deserialize)]
struct Cluster {
    #[serde(default)]
    status: Status,
}

#[derive(Default, Deserialize)]
struct Status {
    #[serde(default)]
    conditions: Vec<Condition>,
}

#[derive(Deserialize)]
struct Condition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
    message: String,
    #[serde(rename = "observedGeneration")]
    generation: Option<u64>,
}

impl Cluster {
    fn ready(&self) -> Option<&Condition> {
        let mut conditions = self.status.conditions.iter();
        conditions.find(|condition| condition.kind == "Ready")
    }

    fn is_ready(&self) -> bool {
        self.ready().is_some_and(|condition| condition.status == "True")
    }
}

/// The operator, and what counts its work.
struct Measured {
    operator: Operator,
    /// The apiserver's log of its requests.
    audit: PathBuf,
    proxy: CountingProxy,
    clock: Clock,
}

impl Measured {
    /// What it has used and done so far.
    fn sample(&self) -> Result<Sample> {
        let usage = usage::of(self.operator.process.id()).map_err(|error| self.operator.blame(&error.to_string()))?;
        let at = self.clock.now().as_secs_f64();
        let metrics = self.operator.metrics().map_err(|why| self.operator.blame(&why))?;
        Ok(Sample {
            at,
            cpu: usage.cpu,
            rss: usage.rss,
            reconciliations: metrics.buckets(TOOK, OF_CLUSTERS),
            requests: self.requests()?,
        })
    }

    /// Its requests to the apiserver so far.
    fn requests(&self) -> Result<BTreeMap<String, u64>> {
        let file = File::open(&self.audit).map_err(Error::io("open", &self.audit))?;
        let mut requests = BTreeMap::new();
        for line in BufReader::new(file).lines() {
            let line = line.map_err(Error::io("read", &self.audit))?;
            if let Some(request) = report::request(&line) {
                *requests.entry(request).or_default() += 1;
            }
        }
        Ok(requests)
    }
}
