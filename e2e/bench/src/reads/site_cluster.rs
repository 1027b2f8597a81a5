//! Five members at their sites, and requests to their admin APIs.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use althing_harness::chaos::cluster::Cluster;
use althing_harness::chaos::fault::MemberIndex;
use althing_harness::chaos::plan::Abilities;
use althing_harness::chaos::proxy;
use althing_harness::command::wait_until;
use althing_harness::error::{Error, Result};
use althing_harness::http::call;
use serde_json::Value;

use super::measure::{Counters, Observed, View};
use super::plan::Mode;
use super::sites::{self, SITES};

/// Time limit for a change of the read mode: some leases and elections.
const SETTLE_LIMIT: Duration = Duration::from_secs(30);
/// Interval between two status requests to a member while rosters change: a fraction of the shortest round trip.
const LOOK: Duration = Duration::from_millis(4);

/// The members. The first one must lead.
pub(super) struct SiteCluster {
    cluster: Cluster,
    /// The member ids, by site.
    ids: Vec<String>,
}

impl SiteCluster {
    /// Starts the members without delays, and adds the delays after they have formed a cluster.
    pub(super) fn start(program: &Path, folder: &Path) -> Result<Self> {
        let cluster = Cluster::start(program, &[], SITES, folder, Abilities::default())?;
        for from in 0..SITES {
            for to in (0..SITES).filter(|to| *to != from) {
                let late = proxy::Path::Slow(sites::delay(from, to));
                cluster.network.set(MemberIndex(from), MemberIndex(to), late);
            }
        }
        let mut site_cluster = Self {
            cluster,
            ids: Vec::new(),
        };
        for site in 0..SITES {
            let status = site_cluster
                .call(site, "GET", "/v1/status", "")
                .map_err(|what| refused(&what))?;
            let status: Value = serde_json::from_str(&status).map_err(|source| Error::Json {
                what: "a member's status".to_owned(),
                source,
            })?;
            site_cluster
                .ids
                .push(status["memberId"].as_str().unwrap_or_default().to_owned());
        }
        Ok(site_cluster)
    }

    /// The client URL of each site's member.
    pub(super) fn endpoints(&self) -> Vec<String> {
        self.cluster.members.iter().map(|member| member.client_url()).collect()
    }

    /// The member ids of these sites.
    pub(super) fn ids(&self, sites: &[usize]) -> Vec<String> {
        sites.iter().map(|site| self.ids[*site].clone()).collect()
    }

    fn call(&self, site: usize, method: &str, path: &str, body: &str) -> std::result::Result<String, String> {
        call(method, self.cluster.members[site].admin_addr(), path, body)
    }

    /// The state of a member's reads.
    pub(super) fn view(&self, site: usize) -> std::result::Result<View, String> {
        View::parse(&self.call(site, "GET", "/v1/shards", "")?)
    }

    /// The sum of all members' counters.
    pub(super) fn counters(&self) -> Result<Counters> {
        let texts = (0..SITES).map(|site| self.call(site, "GET", "/metrics", ""));
        let texts = texts.collect::<std::result::Result<Vec<_>, _>>();
        let texts = texts.map_err(|what| refused(&what))?;
        let sum = |sum: Counters, text: &String| sum.plus(Counters::parse(text));
        Ok(texts.iter().fold(Counters::default(), sum))
    }

    /// Asks the leader for other reads. Its answer is ignored: callers check the members' state afterwards.
    pub(super) fn ask(&self, request: &Value) {
        drop(self.call(0, "PUT", "/v1/shards/1/reads", &request.to_string()));
    }

    /// Waits until the first member leads, all members use the mode requested after `spec`, and its lease holders have
    /// leases.
    pub(super) fn settled(&self, mode: Mode, spec: u64) -> Result<()> {
        let holders = mode.holders();
        wait_until(&format!("members read by {}", mode.name()), SETTLE_LIMIT, || {
            for site in 0..SITES {
                let view = self.view(site)?;
                let name = sites::NAMES[site];
                if view.leads != (site == 0) {
                    return Err(format!("{name} leads, or {} does not", sites::NAMES[0]));
                }
                if view.mode != mode.wire() || view.spec <= spec {
                    return Err(format!(
                        "{name} reads by {}, as was asked for at {}",
                        view.mode, view.spec
                    ));
                }
                if holders.contains(&site) && !view.local {
                    return Err(format!("{name} has no lease"));
                }
            }
            Ok(())
        })
    }

    /// Requests a mode and waits until all members use it.
    pub(super) fn switch(&self, mode: Mode) -> Result<()> {
        let before = self.view(0).map_err(|what| refused(&what))?;
        self.ask(&mode.request());
        self.settled(mode, before.spec)
    }

    /// Fails if another member leads now, because the distances to the leader would be different.
    pub(super) fn still_led(&self) -> Result<()> {
        match self.view(0) {
            Ok(view) if view.leads => Ok(()),
            Ok(_) | Err(_) => Err(Error::refused(
                format!("{} does not lead any more", sites::NAMES[0]),
                "run it again while the machine does nothing else",
            )),
        }
    }

    /// Kills a member with SIGKILL.
    pub(super) fn kill(&mut self, site: usize) -> Result<()> {
        self.cluster.members[site].kill()
    }

    /// Starts a killed member again.
    pub(super) fn restart(&mut self, site: usize) -> Result<()> {
        self.cluster.start_member(MemberIndex(site))
    }

    /// Calls `act`, and records the changes of all members' state until `until` succeeds.
    pub(super) fn watch(
        &self,
        act: impl FnOnce(),
        until: impl Fn() -> std::result::Result<(), String>,
    ) -> Result<Vec<Observed>> {
        let (begun, over) = (Instant::now(), AtomicBool::new(false));
        std::thread::scope(|scope| {
            let watch = |site| {
                let (site_cluster, over) = (self, &over);
                move || {
                    let mut seen = Observed::new();
                    while !over.load(Ordering::Relaxed) {
                        if let Ok(view) = site_cluster.view(site)
                            && seen.last().is_none_or(|(_, last)| *last != view)
                        {
                            seen.push((begun.elapsed(), view));
                        }
                        std::thread::sleep(LOOK);
                    }
                    seen
                }
            };
            let watchers: Vec<_> = (0..SITES).map(|site| scope.spawn(watch(site))).collect();
            act();
            let settled = wait_until("rosters have changed", SETTLE_LIMIT, &until);
            over.store(true, Ordering::Relaxed);
            let seen = watchers.into_iter().map(|watcher| {
                let joined = watcher.join();
                joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            });
            let seen: Vec<Observed> = seen.collect();
            settled.map(|()| seen)
        })
    }
}

fn refused(what: &str) -> Error {
    Error::refused(what, "see the members' logs")
}
