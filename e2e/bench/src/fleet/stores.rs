//! The tenants' stores, and what they use: keyspaces of one cluster, or a cluster of etcd for each.

use std::path::Path;
use std::time::Duration;

use althing_harness::command::wait_until;
use althing_harness::error::Result;
use serde_json::json;

use super::elections::{Terms, transfers};
use crate::cluster::{Cluster, MEMBERS, Programs, free_port};
use crate::report::{System, mib};
use crate::usage;

/// Time for the scheduler to create a thousand keyspaces and spread their leaders.
const SETTLE_LIMIT: Duration = Duration::from_secs(600);

pub(super) struct Stores {
    system: System,
    clusters: Vec<Cluster>,
    /// By tenant and member.
    pub(super) endpoints: Vec<Vec<String>>,
    /// CPU seconds of members that were stopped.
    stopped_cpu: f64,
}

impl Stores {
    pub(super) fn start(system: System, tenants: usize, programs: &Programs, folder: &Path) -> Result<Self> {
        let (mut clusters, mut endpoints) = (Vec::new(), Vec::new());
        match system {
            System::Althing => {
                let cluster = Cluster::start(system, programs, folder)?;
                cluster.mapped()?;
                for tenant in 0..tenants {
                    let (path, port) = (format!("/v1/keyspaces/tenant-{tenant}"), free_port()?);
                    cluster.put(&path, &json!({"shards": 1, "port": port}))?;
                    endpoints.push(cluster.endpoints_at(port));
                }
                cluster.wait_until_settled(SETTLE_LIMIT)?;
                clusters.push(cluster);
            }
            System::Etcd => {
                for tenant in 0..tenants {
                    let cluster = Cluster::start(system, programs, &folder.join(tenant.to_string()))?;
                    endpoints.push(cluster.endpoints());
                    clusters.push(cluster);
                }
            }
        }
        Ok(Self {
            system,
            clusters,
            endpoints,
            stopped_cpu: 0.0,
        })
    }

    /// The cluster of all tenants; `None` for etcd.
    pub(super) fn shared(&self) -> Option<&Cluster> {
        self.clusters.first().filter(|_| self.system == System::Althing)
    }

    pub(super) fn stop(&mut self, member: usize) -> Result<()> {
        for cluster in &mut self.clusters {
            self.stopped_cpu += cluster.usage()?[member].cpu;
            cluster.stop(member)?;
        }
        Ok(())
    }

    pub(super) fn start_again(&mut self, member: usize, programs: &Programs) -> Result<()> {
        self.clusters.iter_mut().try_for_each(|cluster| {
            cluster.start_again(member)?;
            cluster.wait_until_served(programs, &cluster.endpoints())
        })
    }

    /// All members of Althing are down meanwhile.
    pub(super) fn while_killed<T>(&mut self, programs: &Programs, act: impl FnOnce() -> Result<T>) -> Result<T> {
        self.stopped_cpu = self.cpu()?;
        let cluster = &mut self.clusters[0];
        (0..MEMBERS).try_for_each(|member| cluster.kill(member))?;
        let outcome = act()?;
        (0..MEMBERS).try_for_each(|member| cluster.start_again(member))?;
        cluster.wait_until_served(programs, &cluster.endpoints())?;
        cluster.wait_until_settled(SETTLE_LIMIT)?;
        Ok(outcome)
    }

    pub(super) fn cpu(&self) -> Result<f64> {
        Ok(self.stopped_cpu + self.clusters.iter().map(Cluster::cpu).sum::<Result<f64>>()?)
    }

    pub(super) fn anonymous_mib(&self) -> Result<f64> {
        let pids = self.clusters.iter().flat_map(Cluster::pids);
        pids.map(usage::anonymous).sum::<Result<u64>>().map(mib)
    }

    pub(super) fn disk_mib(&self) -> f64 {
        mib(self.clusters.iter().flat_map(Cluster::disk).sum())
    }

    pub(super) fn terms(&self) -> Result<Option<Terms>> {
        let Some(cluster) = self.shared() else { return Ok(None) };
        let count_transfers = || {
            cluster
                .logs()
                .map(|logs| logs.iter().map(|log| transfers(log)).sum::<u64>())
        };
        let read = || -> Result<_> { Ok((count_transfers()?, cluster.sum_of_terms()?, count_transfers()?)) };
        // A transfer that only one of the two counts has would look like an election.
        wait_until("no leadership transfer is under way", SETTLE_LIMIT, || {
            let (earlier, all, by_transfer) = read().map_err(|error| error.to_string())?;
            (earlier == by_transfer)
                .then_some(Some(Terms { all, by_transfer }))
                .ok_or_else(|| format!("{by_transfer} transfers"))
        })
    }

    pub(super) fn connection_percent(&self, member: usize) -> Result<f64> {
        let scrapes = self.clusters[0].scrape()?;
        let connections: Vec<f64> = scrapes
            .iter()
            .map(|scrape| scrape.get("althing_client_connections"))
            .collect();
        Ok(100.0 * connections[member] / connections.iter().sum::<f64>())
    }
}
