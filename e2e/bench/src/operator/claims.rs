//! Measures what one more claim costs the operator, among few and among many claims of a pool of ten clusters.

use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::time::Duration;

use althing_harness::apiserver::client::{Answer, Client};
use althing_harness::error::Result;
use althing_harness::progress::Step;
use comfy_table::Table;
use futures::{StreamExt, TryStreamExt, stream};
use hyper::Method;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::super::load::Clock;
use super::super::report::{median, mib, table};
use super::install::RESOURCES;
use super::layouts::wait_ready;
use super::report::request;
use super::{CLIENTS, Clusters, Measured, Options, PER_NAMESPACE, beside_nodes, with_operator};

const CLUSTERS: u32 = 10;
/// The pool's name and namespace. Its clusters get the names that the simulated members expect.
const POOL: &str = "bench";
/// How the namespaces of the first claims begin, and those of the further ones.
const TEAM: &str = "team-";
const FURTHER: &str = "further-";
/// Single claims that are added to each number, one in each [`WINDOW`].
const PROBES: u32 = 5;
/// Longer than the time between two regular checks of a layout, so that it has all that follows from a claim.
const WINDOW: Duration = Duration::from_secs(15);
const READY_LIMIT: Duration = Duration::from_secs(1_200);
const LIST_POLL: Duration = Duration::from_secs(3);

/// The figures for one number of claims. Those of a further claim are medians.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct ClaimFigures {
    claims: u32,
    /// For those that were added to the number before.
    all_ready_seconds: f64,
    further_ready_seconds: f64,
    /// Requests that name a further claim, its namespace or its layout.
    own_requests: f64,
    /// Requests that name no claim, such as those for its cluster: in the window of a further claim, and in the next one.
    shared_requests: [f64; 2],
    /// The same for those that name other claims. Each is checked every five minutes.
    neighbour_requests: [f64; 2],
    rss: u64,
}

/// The whole report.
#[derive(Clone, Debug, Serialize)]
pub struct ClaimReport {
    cores: usize,
    runs: Vec<ClaimFigures>,
}

impl ClaimReport {
    /// A row for each number of claims.
    pub fn table(&self) -> Table {
        let header = [
            "claims",
            "all Ready s",
            "one more s",
            "its requests",
            "for clusters (idle)",
            "for other claims (idle)",
            "operator MiB",
        ];
        let mut table = table(header, 0..7);
        for run in &self.runs {
            table.add_row([
                run.claims.to_string(),
                format!("{:.0}", run.all_ready_seconds),
                format!("{:.1}", run.further_ready_seconds),
                format!("{:.0}", run.own_requests),
                format!("{:.0} ({:.0})", run.shared_requests[0], run.shared_requests[1]),
                format!("{:.0} ({:.0})", run.neighbour_requests[0], run.neighbour_requests[1]),
                format!("{:.0}", mib(run.rss)),
            ]);
        }
        table
    }
}

/// Fills one pool to each of these rising numbers of claims, and measures single further ones.
///
/// # Errors
/// A program cannot be built or does not start, or the pool or its claims are not Ready in time.
pub fn claims(options: &Options, counts: &[u32]) -> Result<ClaimReport> {
    with_operator(&options.program, |measured, client, runtime| {
        let step = Step::begin("claims");
        let all = async {
            create_pool(client, options.members).await?;
            let mut runs = Vec::new();
            for (before, count) in [0].iter().chain(counts).zip(counts) {
                runs.push(measure(measured, client, *before..*count, &step).await?);
            }
            Ok(runs)
        };
        let runs = beside_nodes(measured, client, runtime, all)?;
        step.done();
        Ok(ClaimReport {
            cores: std::thread::available_parallelism().map_or(0, usize::from),
            runs,
        })
    })
}

async fn create(client: &Client, namespace: &str, kind: &str, name: &str, spec: Value) -> Answer<String> {
    let path = format!("{RESOURCES}/namespaces/{namespace}/{}s", kind.to_lowercase());
    let body = json!({"apiVersion": "althing.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec});
    client.call(Method::POST, &path, body.to_string().into()).await?;
    Ok(format!("{path}/{name}"))
}

async fn create_pool(client: &Client, members: u32) -> Answer<()> {
    client.create_namespace(POOL).await?;
    let template = json!({
        "members": members, "version": env!("CARGO_PKG_VERSION"), "storage": {"size": "1Ti"},
        "backup": {"storage": {"s3": {"bucket": "unused", "folder": "unused"}}},
    });
    let spec = json!({
        "template": template, "allowedNamespaces": {"selector": {}}, "tenants": {"perCluster": 150},
        "minClusters": CLUSTERS, "maxClusters": CLUSTERS,
    });
    wait_ready(client, &create(client, POOL, "RaftClusterPool", POOL, spec).await?, 1).await
}

/// Returns its path.
async fn claim(client: &Client, namespace: &str, name: &str) -> Answer<String> {
    let spec = json!({"poolRef": {"namespace": POOL, "name": POOL}});
    create(client, namespace, "KeyspaceClaim", name, spec).await
}

async fn fill(client: &Client, numbers: std::ops::Range<u32>, step: &Step) -> Answer<()> {
    let (clock, namespace) = (Clock::start(), |number: u32| {
        format!("{TEAM}{}", number / PER_NAMESPACE)
    });
    for number in numbers.clone().filter(|number| number.is_multiple_of(PER_NAMESPACE)) {
        client.create_namespace(&namespace(number)).await?;
    }
    let claims =
        stream::iter(numbers).map(async |number| claim(client, &namespace(number), &format!("t{number}")).await);
    claims.buffer_unordered(CLIENTS).try_collect::<Vec<_>>().await?;
    loop {
        sleep(LIST_POLL).await;
        let list: Clusters = client
            .get(&format!("{RESOURCES}/keyspaceclaims?resourceVersion=0"))
            .await?;
        let waiting = Vec::from_iter(list.items.iter().filter(|claim| !claim.is_ready()));
        let Some(first) = waiting.first() else { return Ok(()) };
        let why = first.ready().map_or("it has no status", |ready| &ready.message);
        step.note(format!("{} are not Ready: {why}", waiting.len()));
        if clock.now() > READY_LIMIT {
            return Err(format!("{} claims are not Ready: {why}", waiting.len()));
        }
    }
}

async fn measure(
    measured: &Measured,
    client: &Client,
    numbers: std::ops::Range<u32>,
    step: &Step,
) -> Answer<ClaimFigures> {
    let (clock, claims) = (Clock::start(), numbers.end);
    fill(client, numbers, step).await?;
    let all_ready_seconds = clock.now().as_secs_f64();
    sleep(WINDOW * 2).await;
    let mut audit = File::open(&measured.audit).map_err(|error| error.to_string())?;
    audit.seek(SeekFrom::End(0)).map_err(|error| error.to_string())?;
    let mut probes = Vec::new();
    for probe in 0..PROBES {
        let namespace = format!("{FURTHER}{claims}-{probe}");
        client.create_namespace(&namespace).await?;
        let clock = Clock::start();
        wait_ready(client, &claim(client, &namespace, "etcd").await?, 1).await?;
        let ready = clock.now().as_secs_f64();
        sleep(WINDOW.saturating_sub(clock.now())).await;
        let [own, shared, neighbours] = new_requests(&mut audit, &namespace)?;
        sleep(WINDOW).await;
        let [late, idle_shared, idle_neighbours] = new_requests(&mut audit, &namespace)?;
        probes.push([ready, own + late, shared, idle_shared, neighbours, idle_neighbours]);
    }
    let [
        further_ready_seconds,
        own_requests,
        shared,
        idle_shared,
        neighbours,
        idle_neighbours,
    ] = std::array::from_fn(|at| {
        median(probes.iter().map(|probe| probe[at]).collect()).expect("invariant: there are probes")
    });
    Ok(ClaimFigures {
        claims,
        all_ready_seconds,
        further_ready_seconds,
        own_requests,
        shared_requests: [shared, idle_shared],
        neighbour_requests: [neighbours, idle_neighbours],
        rss: measured.sample().map_err(|error| error.to_string())?.rss,
    })
}

/// Counts the requests since the last call: those that name this namespace, no claim, and other claims.
fn new_requests(audit: &mut File, namespace: &str) -> Answer<[f64; 3]> {
    let (lines, mut counts) = (io::read_to_string(audit).map_err(|error| error.to_string())?, [0.0; 3]);
    for line in lines.lines().filter(|line| request(line).is_some()) {
        let kind = match (line.contains(namespace), line.contains(TEAM) || line.contains(FURTHER)) {
            (true, _) => 0,
            (false, false) => 1,
            (false, true) => 2,
        };
        counts[kind] += 1.0;
    }
    Ok(counts)
}
