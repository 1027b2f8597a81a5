//! The lag of a second site, the time of a forced promotion, and that of a recovery without a standby.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use althing_admin::homes::{HomeReport, PromotionOrder};
use althing_admin::tenants::TenantPhase;
use althing_harness::command::wait_until;
use althing_harness::error::{Error, Result};
use serde_json::json;

use super::report::Figures;
use crate::cluster::{Cluster, Programs};
use crate::location::{Agent, LOAD_LIMIT, Location};

pub(super) const CLUSTER_NAME: &str = "fleet";
const SECOND_SITE: &str = "00000000000000b2";
const THIRD_SITE: &str = "00000000000000b3";
const LOOK: Duration = Duration::from_secs(1);

/// A cluster with a closed keyspace for each tenant.
pub(super) struct StandbySite<'a> {
    location: &'a Location,
    cluster: Cluster,
    tenants: usize,
    agent: Option<Agent>,
}

fn lags(report: &HomeReport) -> Vec<f64> {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
    let times = report.standbys.values().filter_map(|standby| standby.current_at);
    times.map(|at| now - at as f64).collect()
}

impl<'a> StandbySite<'a> {
    fn new(id: &'static str, location: &'a Location, tenants: usize, programs: &Programs, at: &Path) -> Result<Self> {
        let cluster = Cluster::start_closed(id, programs, &at.join(id))?;
        cluster.mapped()?;
        for tenant in 0..tenants {
            let path = format!("/v1/keyspaces/tenant-{tenant}");
            cluster.put(&path, &json!({"shards": 1, "loading": true}))?;
        }
        Ok(Self {
            location,
            cluster,
            tenants,
            agent: None,
        })
    }

    /// Loads the standbys, and then samples each one's lag for so long.
    pub(super) fn follow(
        location: &'a Location,
        tenants: usize,
        programs: &Programs,
        folder: &Path,
        length: Duration,
    ) -> Result<(Self, Figures)> {
        let mut site = Self::new(SECOND_SITE, location, tenants, programs, folder)?;
        let agent = site.agent.insert(location.agent(&site.cluster, CLUSTER_NAME, None)?);
        // `default` is one too.
        let has_all = |report: &HomeReport| lags(report).len() > tenants;
        agent.wait_for(has_all)?;
        // The first ones have waited while the others were loaded.
        let loaded_at = SystemTime::UNIX_EPOCH.elapsed().ok().map(|now| now.as_secs());
        agent.wait_for(|report| report.standbys.values().all(|standby| standby.current_at >= loaded_at))?;
        let (begun, mut samples) = (Instant::now(), Vec::new());
        while begun.elapsed() < length {
            samples.extend(lags(&agent.wait_for(has_all)?));
            sleep(LOOK);
        }
        samples.sort_by(f64::total_cmp);
        let at = |percent: usize| samples[(samples.len() - 1) * percent / 100];
        Ok((site, vec![("lag p50, s", at(50)), ("lag p99, s", at(99))]))
    }

    /// The seconds from the order until all serve. As in Kubernetes, an order restarts the agent.
    fn force(&mut self, from: &str) -> Result<f64> {
        let (ordered, cluster) = (Instant::now(), &self.cluster);
        let order = PromotionOrder {
            from: [from.to_owned()].into(),
            to: cluster.id.to_owned(),
            force: true,
            ..PromotionOrder::default()
        };
        self.agent = None;
        self.agent = Some(self.location.agent(cluster, CLUSTER_NAME, Some(&order))?);
        wait_until("all tenants serve", LOAD_LIMIT, || {
            let list = cluster.tenants().map_err(|error| error.to_string())?;
            let live = list.tenants.iter().filter(|one| one.phase == TenantPhase::Live).count();
            (live > self.tenants).then_some(()).ok_or(format!("{live} do"))
        })?;
        Ok(ordered.elapsed().as_secs_f64())
    }

    /// Takes the tenants of a home that has stopped. Then this site is lost too, and a new one takes them.
    pub(super) fn promote(mut self, home: &str, programs: &Programs, folder: &Path) -> Result<Figures> {
        let (forced, location, tenants) = (self.force(home)?, self.location, self.tenants);
        drop(self);
        let data = folder.join(SECOND_SITE);
        fs::remove_dir_all(&data).map_err(Error::io("remove", &data))?;
        let cold = Self::new(THIRD_SITE, location, tenants, programs, folder)?.force(SECOND_SITE)?;
        Ok(vec![("forced promotion, s", forced), ("cold recovery, s", cold)])
    }
}
