//! Lets a cluster work as usual, with the rules unchanged, and then asks Prometheus which alerts were pending or fired.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use althing_harness::error::Result;
use althing_harness::observability::check_alerts;
use althing_harness::progress::Step;
use althing_harness::prometheus::Period;
use althing_harness::workload::{Plan, Workload};
use althing_proto::etcdserverpb::kv_client::KvClient;
use althing_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use althing_proto::etcdserverpb::{CompactionRequest, DefragmentRequest, RangeRequest};
use serde_json::json;
use tonic::Status;

use super::super::load::{self, failed};
use super::Programs;
use super::api::text;
use super::cluster::{CLUSTER, Cluster, LAYOUT, NAME, SCHEDULE};
use super::kubelet::Storage;
use super::plan::{self, Chore, INTERVAL};
use super::report::{Done, Quiet, Raised};
use super::site::{Waits, with_site};

/// Members at the beginning and at the end. Clients use these only.
const MEMBERS: u8 = 3;
/// Five clients send twenty requests a second.
const CLIENTS: u32 = 5;
const PERIOD: Duration = Duration::from_millis(250);
const VALUE_BYTES: usize = 1 << 10;
/// Time limit until Prometheus has all series that alerts read. It has had them for the whole run.
const SERIES_LIMIT: Duration = Duration::from_secs(60);

/// Works for so long. If that is no hour, the chores are as much closer together or further apart.
///
/// # Errors
/// The site does not start, a chore fails, or an alert reads a series that does not exist.
pub fn quiet(programs: &Programs, length: Duration) -> Result<Quiet> {
    with_site(programs, Storage::Disk, Waits::Unchanged, |site| {
        let step = Step::begin("declaring a cluster with limits and backups");
        let from = now();
        // Only a cluster with TLS has the condition that the alert for certificates reads.
        let encrypted = Cluster::new(site, "encrypted".to_owned())?;
        encrypted.declare(json!({"members": 1, "tls": {"mode": "Auto"}}), &[])?;
        let cluster = Cluster::new(site, "shop".to_owned())?;
        cluster.declare(json!({"members": MEMBERS}), &[])?;
        cluster.lay_out(json!({"quota": "512Mi", "limits": {"requestsPerSecond": 500}}))?;
        let urls = (0..MEMBERS).map(|ordinal| format!("http://{}", cluster.client_addr(ordinal)));
        let workload = Workload::start(Plan {
            clients: CLIENTS,
            period: PERIOD,
            value_bytes: VALUE_BYTES,
            ..Plan::spread(urls)
        })?;
        cluster.schedule(json!({"everySeconds": 600, "continuous": true, "test": {"everySeconds": 3600}}))?;
        step.done();

        let step = Step::begin(format!("{} minutes of normal work", length.as_secs() / 60));
        let mut chores = Vec::new();
        for (minute, chore) in plan::hour() {
            std::thread::sleep((length * minute / 60).saturating_sub(workload.elapsed()));
            step.progress(chore.what());
            let at = workload.elapsed();
            carry_out(&cluster, chore)?;
            chores.push(Done {
                what: chore.what(),
                at_seconds: at.as_secs(),
                took_seconds: (workload.elapsed() - at).as_secs(),
            });
        }
        std::thread::sleep(length.saturating_sub(workload.elapsed()));
        let seconds = workload.elapsed().as_secs();
        let counts = workload.stop_without_last_look()?.counts();
        cluster.wait_ready(SCHEDULE)?;
        // Silence says nothing of an alert that has no data.
        check_alerts(&site.prometheus, &site.alerts, SERIES_LIMIT)?;
        let (to, step_seconds) = (now(), INTERVAL.as_secs());
        let period = Period {
            from,
            to,
            step: step_seconds,
        };
        let raised = Raised::all(&site.prometheus.range("ALERTS", period)?, step_seconds, &site.alerts);
        step.done();
        Ok(Quiet {
            seconds,
            writes: counts.writes,
            reads: counts.reads,
            chores,
            raised,
        })
    })
}

/// Does a chore, and waits until it is done.
fn carry_out(cluster: &Cluster<'_>, chore: Chore) -> Result<()> {
    let change = |kind, spec| cluster.change(kind, &spec).and_then(|()| cluster.wait_ready(kind));
    let address = cluster.client_addr(0).to_string();
    match chore {
        Chore::Compact => load::runtime()?
            .block_on(compact(&address))
            .map_err(failed("compacting")),
        Chore::Defragment => load::runtime()?
            .block_on(defragment(&address))
            .map_err(failed("defragmenting")),
        Chore::Shards(shards) => change(LAYOUT, json!({"shards": shards})),
        Chore::Members(members) => change(CLUSTER, json!({"members": members})),
        Chore::RollingRestart => change(
            CLUSTER,
            json!({"podTemplate": {"annotations": {"at": now().to_string()}}}),
        ),
        Chore::DeletePod => {
            let (api, pod) = (&cluster.site.api, cluster.core(&format!("pods/{NAME}-1")));
            let old = api.get(&pod)?;
            api.delete(&pod)?;
            cluster.wait("another pod serves", || {
                let new = api.get(&pod).map_err(|error| error.to_string())?;
                let serves = text(&new["metadata"]["uid"]) != old["metadata"]["uid"] && cluster.status(1)?.ready;
                serves.then_some(()).ok_or_else(|| "none does".to_owned())
            })
        }
        Chore::RestartOperator => cluster.site.restart_operator(),
    }
}

async fn compact(address: &str) -> std::result::Result<(), Status> {
    let mut kv = KvClient::new(load::connect(address).await?);
    let any = RangeRequest {
        key: "a".into(),
        ..RangeRequest::default()
    };
    let newest = kv.range(any).await?.into_inner().header.unwrap_or_default().revision;
    let request = CompactionRequest {
        revision: newest,
        physical: true,
    };
    kv.compact(request).await.map(drop)
}

async fn defragment(address: &str) -> std::result::Result<(), Status> {
    let mut member = MaintenanceClient::new(load::connect(address).await?);
    member.defragment(DefragmentRequest {}).await.map(drop)
}

/// Seconds since 1970.
fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default()
        .as_secs()
}
