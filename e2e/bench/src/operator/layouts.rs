//! Measures how the operator's work grows with the layouts of one cluster, each with a Service.

use std::time::Duration;

use althing_harness::apiserver::client::{Answer, Client};
use althing_harness::error::Result;
use althing_harness::progress::Step;
use comfy_table::Table;
use futures::{StreamExt, TryStreamExt, stream};
use hyper::Method;
use serde::Serialize;
use serde_json::json;
use tokio::time::sleep;

use super::super::load::Clock;
use super::super::report::{mib, table};
use super::install::RESOURCES;
use super::members::cluster_name;
use super::{CLIENTS, Cluster, Clusters, Measured, Options, beside_nodes, declare, with_operator};

/// Longer than the time between two regular checks of a layout, so that a phase has all that follows from it.
const SETTLE: Duration = Duration::from_secs(12);
/// Time limit until all layouts are Ready.
const READY_LIMIT: Duration = Duration::from_secs(900);
/// Time between two lists of all layouts, and between two reads of one.
const LIST_POLL: Duration = Duration::from_secs(3);
const GET_POLL: Duration = Duration::from_millis(200);

/// What the operator has sent to kube-apiserver in a phase, and received.
#[derive(Clone, Copy, Debug, Serialize)]
struct Traffic {
    requests: u64,
    bytes: u64,
}

/// The figures for one number of layouts.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct LayoutFigures {
    layouts: u32,
    /// From the first declaration until all are Ready.
    ready_seconds: f64,
    /// For a layout of another cluster, which is declared right after them.
    other_ready_seconds: f64,
    creation: Traffic,
    /// Of one layout's quota, and of an annotation of the cluster.
    edit: Traffic,
}

/// The whole report.
#[derive(Clone, Debug, Serialize)]
pub struct LayoutReport {
    cores: usize,
    runs: Vec<LayoutFigures>,
}

impl LayoutReport {
    /// A row for each number of layouts.
    pub fn table(&self) -> Table {
        let header = [
            "layouts",
            "all Ready s",
            "other cluster's s",
            "requests to create",
            "MiB",
            "requests to edit",
            "MiB",
        ];
        let mut table = table(header, 0..7);
        for run in &self.runs {
            table.add_row([
                run.layouts.to_string(),
                format!("{:.0}", run.ready_seconds),
                format!("{:.1}", run.other_ready_seconds),
                run.creation.requests.to_string(),
                format!("{:.1}", mib(run.creation.bytes)),
                run.edit.requests.to_string(),
                format!("{:.2}", mib(run.edit.bytes)),
            ]);
        }
        table
    }
}

/// Gives each number of layouts a cluster, and measures their creation and one edit.
///
/// # Errors
/// A program cannot be built or does not start, or the layouts are not Ready in time.
pub fn layouts(options: &Options, counts: &[u32]) -> Result<LayoutReport> {
    let other = u32::try_from(counts.len()).unwrap_or(u32::MAX);
    let options = Options {
        clusters: other.saturating_add(1),
        ..options.clone()
    };
    with_operator(&options.program, |measured, client, runtime| {
        let step = Step::begin("layouts");
        let all = async {
            declare(client, &options, &step).await?;
            let mut runs = Vec::new();
            for (cluster, count) in (0..).zip(counts) {
                runs.push(measure(measured, client, (cluster, other), *count, &step).await?);
            }
            Ok(runs)
        };
        let runs = beside_nodes(measured, client, runtime, all)?;
        step.done();
        Ok(LayoutReport {
            cores: std::thread::available_parallelism().map_or(0, usize::from),
            runs,
        })
    })
}

fn path(cluster: u32, resource: &str) -> String {
    format!(
        "{RESOURCES}/namespaces/team-{}/{resource}",
        cluster / super::PER_NAMESPACE
    )
}

async fn create(client: &Client, cluster: u32, name: String) -> Answer<()> {
    let spec = json!({"clusterRef": {"name": cluster_name(cluster)}, "keyspace": name, "service": {}, "deletionPolicy": "Delete", "deletionGraceSeconds": 0});
    let body =
        json!({"apiVersion": "althing.dev/v1alpha1", "kind": "ShardLayout", "metadata": {"name": name}, "spec": spec});
    client
        .call(Method::POST, &path(cluster, "shardlayouts"), body.to_string().into())
        .await
        .map(drop)
}

/// Waits until an object is Ready at this generation.
pub(super) async fn wait_ready(client: &Client, object: &str, generation: u64) -> Answer<()> {
    let clock = Clock::start();
    loop {
        let found: Cluster = client.get(object).await?;
        if found.is_ready() && found.ready().is_some_and(|ready| ready.generation == Some(generation)) {
            return Ok(());
        }
        if clock.now() > READY_LIMIT {
            let why = found.ready().map_or("it has no status", |ready| &ready.message);
            return Err(format!("{object} is not Ready: {why}"));
        }
        sleep(GET_POLL).await;
    }
}

async fn measure(
    measured: &Measured,
    client: &Client,
    (cluster, other): (u32, u32),
    count: u32,
    step: &Step,
) -> Answer<LayoutFigures> {
    let settled = async || {
        sleep(SETTLE).await;
        let requests = measured.requests().map_err(|error| error.to_string())?;
        Ok::<_, String>((requests.values().sum::<u64>(), measured.proxy.bytes()))
    };
    let between = |before: (u64, u64), after: (u64, u64)| Traffic {
        requests: after.0 - before.0,
        bytes: after.1 - before.1,
    };
    let (before, clock) = (settled().await?, Clock::start());
    let declared = stream::iter(0..count).map(|number| create(client, cluster, format!("c{cluster}-t{number}")));
    declared.buffer_unordered(CLIENTS).try_collect::<Vec<()>>().await?;
    let (other_clock, name) = (Clock::start(), format!("beside-{cluster}"));
    create(client, other, name.clone()).await?;
    wait_ready(client, &path(other, &format!("shardlayouts/{name}")), 1).await?;
    let other_ready_seconds = other_clock.now().as_secs_f64();
    let own = format!(
        "shardlayouts?resourceVersion=0&fieldSelector=spec.clusterRef.name%3D{}",
        cluster_name(cluster)
    );
    loop {
        let list: Clusters = client.get(&path(cluster, &own)).await?;
        let ready = list.items.iter().filter(|layout| layout.is_ready()).count();
        step.note(format!("{ready} of {count} are Ready"));
        if ready == count as usize {
            break;
        }
        if clock.now() > READY_LIMIT {
            return Err(format!("only {ready} of {count} layouts are Ready"));
        }
        sleep(LIST_POLL).await;
    }
    let ready_seconds = clock.now().as_secs_f64();
    let created = settled().await?;

    let layout = path(cluster, &format!("shardlayouts/c{cluster}-t0"));
    for (object, patch) in [
        (&layout, json!({"spec": {"quota": "1Gi"}})),
        (
            &path(cluster, &format!("raftclusters/{}", cluster_name(cluster))),
            json!({"metadata": {"annotations": {"note": "x"}}}),
        ),
    ] {
        client
            .call_with(
                Method::PATCH,
                object,
                "application/merge-patch+json",
                patch.to_string().into(),
            )
            .await?;
    }
    wait_ready(client, &layout, 2).await?;
    Ok(LayoutFigures {
        layouts: count,
        ready_seconds,
        other_ready_seconds,
        creation: between(before, created),
        edit: between(created, settled().await?),
    })
}
