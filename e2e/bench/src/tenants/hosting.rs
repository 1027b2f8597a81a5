//! Many tenants with little data: keyspaces of one cluster, or a cluster of etcd for each.

use std::fs;
use std::future::pending;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use althing_harness::apiserver::server::Files;
use althing_harness::command::run;
use althing_harness::error::{Error, Result};
use althing_harness::progress::Step;
use serde_json::json;

use super::super::cluster::{Cluster, Programs};
use super::super::load::{self, Clock, Connections, Puts, failed};
use super::super::plan::VALUE_BYTES;
use super::super::report::{System, mib};
use super::super::usage;
use super::control_planes::ControlPlanes;
use super::report::Hosted;
use super::{KEYS, Options, key, keyspace};

/// Puts under way at once: enough for the members to write them together.
const UNDER_WAY: usize = 64;
/// Time before the measurement in which only apiservers send requests. The last writes reach the disk, and our other shards
/// hibernate after five seconds.
const CALM: Duration = Duration::from_secs(8);

/// Starts the members for all tenants, and gives each tenant its keys. Then it starts an apiserver for each of
/// `apiservers`, with the first tenants as their stores, and measures the members while only these apiservers send
/// requests. The processes of apiservers do not count.
pub(super) fn host(
    system: System,
    options: &Options,
    programs: &Programs,
    apiservers: &[Files],
    folder: &Path,
    step: &Step,
) -> Result<Hosted> {
    let folder = folder.join("hosting");
    let mut clusters = Vec::new();
    // The addresses of each tenant.
    let mut stores = Vec::new();
    match system {
        System::Althing => {
            let cluster = Cluster::start(system, programs, &folder)?;
            for tenant in 1..=options.tenants {
                step.note(format!("tenant {tenant}"));
                let addresses = keyspace(&cluster, programs, &format!("tenant-{tenant}"), &json!({}))?;
                fill(&addresses)?;
                stores.push(addresses);
            }
            clusters.push(cluster);
        }
        // One after the other: if all members started at once, elections would fail for want of processors.
        System::Etcd => {
            for tenant in 1..=options.tenants {
                step.note(format!("cluster {tenant}"));
                let cluster = Cluster::start(system, programs, &folder.join(tenant.to_string()))?;
                fill(&cluster.endpoints())?;
                stores.push(cluster.endpoints());
                clusters.push(cluster);
            }
        }
    }
    let control_planes = ControlPlanes::start(apiservers, &stores, step)?;
    step.note("measuring members");
    sleep(CALM);
    let pids: Vec<u32> = clusters.iter().flat_map(Cluster::pids).collect();
    let cpu = || clusters.iter().map(Cluster::cpu).sum::<Result<f64>>();
    let before = cpu()?;
    sleep(Duration::from_secs_f64(options.seconds));
    let cpu_percent = (cpu()? - before) * 100.0 / options.seconds;
    let memory = pids.iter().map(|&pid| usage::memory(pid)).sum::<Result<u64>>()?;
    // Until here the apiservers were running.
    let apiservers = control_planes.end()?;
    let count = clusters.len();
    // Without members no file vanishes while they are counted.
    drop(clusters);
    let disk_mib = on_disk(&folder)?;
    fs::remove_dir_all(&folder).map_err(Error::io("remove", &folder))?;
    Ok(Hosted {
        system: system.name(),
        clusters: count,
        processes: pids.len(),
        memory_mib: mib(memory),
        cpu_percent,
        // Each member has one.
        data_folders: pids.len(),
        disk_mib,
        apiservers,
    })
}

/// Writes a tenant's keys.
fn fill(addresses: &[String]) -> Result<()> {
    let puts = Puts {
        key: &key,
        value_bytes: VALUE_BYTES,
        most: KEYS,
        under_way: UNDER_WAY,
        rate: None,
    };
    let written = load::runtime()?.block_on(async {
        let connections = Connections::open(addresses).await?;
        load::put(&connections, Clock::start(), &puts, pending()).await
    });
    written.map(drop).map_err(failed("writing a tenant's keys"))
}

/// MiB that the files below a folder take on the disk, with what members have reserved for their logs.
fn on_disk(folder: &Path) -> Result<f64> {
    let printed = run(Command::new("du").args(["--summarize", "--block-size=1M"]).arg(folder))?;
    let mib = printed.split_whitespace().next().and_then(|mib| mib.parse().ok());
    mib.ok_or_else(|| Error::refused(format!("du printed {printed:?}"), "install coreutils"))
}
