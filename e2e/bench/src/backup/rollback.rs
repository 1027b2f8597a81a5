//! Measures for how long `althing restore --replace` pauses the writes of a tenant.

use std::cell::Cell;
use std::future::pending;
use std::path::Path;
use std::time::{Duration, Instant};

use althing_harness::binaries::Binaries;
use althing_harness::error::Result;
use althing_harness::progress::Step;
use althing_proto::etcdserverpb::PutRequest;
use althing_proto::etcdserverpb::kv_client::KvClient;
use futures::future::try_join_all;
use serde::Serialize;
use serde_json::json;
use tokio::time::{sleep, timeout};
use tonic::Status;

use super::cli::Cli;
use super::{SAVED_VALUE_BYTES, UNDER_WAY, key, put};
use crate::cluster::{Cluster, Programs, READY_LIMIT, free_port, with_members};
use crate::load::{self, Puts, failed};
use crate::plan::VALUE_BYTES;
use crate::report::{Place, System, median};
use crate::{ETCD, Folder, filesystem, place};

/// Between two puts of a client. There is one at each member.
const PACE: Duration = Duration::from_millis(10);
/// A client tries again after this time, so that a lost put does not count as a pause of all writes.
const PUT_LIMIT: Duration = Duration::from_millis(500);
/// Clients go on for so long after the command, while members delete the replaced keys.
const AFTERWARDS: Duration = Duration::from_secs(5);

/// The figures of a run.
#[derive(Serialize)]
pub struct Report {
    /// Where it ran.
    pub place: Place,
    /// The small tenant, and the large one.
    pub lines: [Line; 2],
    /// The large tenant's median pause over the small one's.
    pub ratio: f64,
}

/// The figures of one size.
#[derive(Default, Serialize)]
pub struct Line {
    /// Size of all values in MiB.
    pub megabytes: usize,
    /// For each round, the longest time between two acknowledged puts of a client.
    pub pauses_ms: Vec<f64>,
    /// Their median.
    pub median_pause_ms: f64,
    /// For each round, how long the command took.
    pub rollback_seconds: Vec<f64>,
}

/// Rolls tenants of both sizes back in turns, each on new members.
///
/// # Errors
/// A member does not start, a command fails, or the tenant takes no writes afterwards.
pub fn rollback(megabytes: [usize; 2], rounds: usize, node: &Path, cli: &Path) -> Result<Report> {
    let programs = Programs::new(&Binaries::build_family(ETCD)?, node, None);
    let folder = Folder::create()?;
    let place = place(filesystem(&folder.0)?);
    let cli = Cli { program: cli, s3: None };
    let mut lines = megabytes.map(|megabytes| Line {
        megabytes,
        ..Line::default()
    });
    for round in 1..=rounds {
        for line in &mut lines {
            let step = Step::begin(format!("round {round}, {} MiB", line.megabytes));
            // Deleted with the members' data.
            let backups = folder.0.join("run/backups");
            with_members(System::Althing, &programs, &folder.0, |cluster| {
                measure(cluster, &programs, &cli, &backups, line)
            })?;
            step.done();
        }
    }
    let ratio = lines[1].median_pause_ms / lines[0].median_pause_ms;
    Ok(Report { place, lines, ratio })
}

fn measure(cluster: &Cluster, programs: &Programs, cli: &Cli<'_>, backups: &Path, line: &mut Line) -> Result<()> {
    let port = free_port()?;
    cluster.declare("blue", &json!({"shards": 1, "port": port}), READY_LIMIT)?;
    let addresses = cluster.endpoints_at(port);
    cluster.wait_until_served(programs, &addresses)?;
    let most = (line.megabytes << 20) / SAVED_VALUE_BYTES;
    let all = Puts {
        key: &key,
        value_bytes: SAVED_VALUE_BYTES,
        most,
        under_way: UNDER_WAY,
        rate: None,
    };
    put(&addresses, &all, pending())?;

    let common = [
        backups.display().to_string(),
        "--keyspace=blue".to_owned(),
        format!("--endpoint={}", cluster.endpoints().join(",")),
        format!("--admin={}", cluster.admin_urls().join(",")),
    ];
    let arguments = |own: &[&str]| {
        own.iter()
            .map(|word| (*word).to_owned())
            .chain(common.clone())
            .collect::<Vec<_>>()
    };
    let runtime = load::runtime()?;
    runtime.block_on(cli.run(&arguments(&["backup"])))?;
    let is_over = Cell::new(false);
    let command = async {
        let outcome = cli.run(&arguments(&["restore", "--replace=before"])).await;
        sleep(AFTERWARDS).await;
        is_over.set(true);
        outcome
    };
    let clients = try_join_all(addresses.iter().map(|address| longest_pause(address, &is_over)));
    let (pauses, outcome) = runtime.block_on(futures::future::join(clients, command));
    line.rollback_seconds.push(outcome?.0.seconds);
    let longest = pauses.map_err(failed("putting"))?.into_iter().max().unwrap_or_default();
    line.pauses_ms.push(longest.as_secs_f64() * 1e3);
    line.median_pause_ms = median(line.pauses_ms.clone()).unwrap_or_default();
    Ok(())
}

async fn longest_pause(address: &str, is_over: &Cell<bool>) -> std::result::Result<Duration, Status> {
    let mut client = KvClient::new(load::connect(address).await?);
    let request = PutRequest {
        key: address.to_owned().into(),
        value: vec![0; VALUE_BYTES].into(),
        ..PutRequest::default()
    };
    let (mut acknowledged, mut longest) = (Instant::now(), Duration::ZERO);
    loop {
        if let Ok(Ok(_)) = timeout(PUT_LIMIT, client.put(request.clone())).await {
            longest = longest.max(acknowledged.elapsed());
            acknowledged = Instant::now();
            if is_over.get() {
                return Ok(longest);
            }
        } else if is_over.get() && acknowledged.elapsed() > READY_LIMIT {
            return Err(Status::unavailable("the tenant takes no writes after its rollback"));
        }
        sleep(PACE).await;
    }
}
