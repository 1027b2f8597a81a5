//! Continuous backups, and what their status promises.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use althing_admin::transfer::TransferReport;
use althing_backup::cluster_index::ClusterIndex;
use althing_launcher::Addresses;
use althing_transfer::TransferError;
use althing_transfer::backup::{self, BackupMode, BackupSchedule};
use tokio::task::JoinHandle;

use crate::frontend::SilentFrontend;
use crate::promises::{Ground, Promise, Saver};
use crate::sequence::Sequence;
use crate::{LIMIT, POLL, clock};

/// Between two segments, in real time.
const SEGMENT: Duration = Duration::from_millis(500);
/// A follower that has asked the storage nothing for so long has no work, or waits for its next try.
const SILENCE: Duration = Duration::from_millis(1_100);
/// One that has done so for this long is not in the middle of a full backup.
const REST: Duration = Duration::from_millis(300);
/// The longest pause between two heartbeats.
const HEARTBEAT_SECONDS: u64 = 20 * 60;

/// It is killed on drop.
pub(crate) struct Follower {
    saver: Saver,
    status: SocketAddr,
    frontend: SilentFrontend,
    task: JoinHandle<Result<TransferReport, TransferError>>,
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Sequence {
    pub(crate) fn follow(&mut self, saver: Saver) {
        let status = Addresses::reserve(Ipv4Addr::LOCALHOST).unwrap().admin;
        let mode = BackupMode::Continuous(BackupSchedule {
            every: SEGMENT,
            status_port: Some(status.port()),
        });
        let (request, frontend) = (self.backup_request(saver, mode), SilentFrontend::new(&self.folder));
        let (endpoints, own) = (self.sites[saver.site].endpoints(saver.only), frontend.clone());
        let task = tokio::task::spawn_local(async move { backup::run(&request, endpoints, &own).await });
        self.followers.retain(|follower| follower.saver.site != saver.site);
        self.followers.push(Follower {
            saver,
            status,
            frontend,
            task,
        });
    }

    pub(crate) async fn interrupt_followers(&mut self) {
        for mut follower in std::mem::take(&mut self.followers) {
            follower.frontend.interrupt();
            let (saver, ended) = (follower.saver, (&mut follower.task).await.unwrap());
            println!(
                "  {saver:?} has ended: {:?}",
                ended.as_ref().map(TransferReport::to_json)
            );
            for id in ended.into_iter().flat_map(|report| report.keyspace_ids) {
                let tenant = self.keyspaces[&(saver.site, id)];
                if saver.saves(&self.tenants[tenant]) {
                    self.promises.add(Promise {
                        saver,
                        tenant,
                        time: clock::now(),
                        ground: Ground::Interruption,
                        is_of_cluster: false,
                    });
                }
            }
        }
    }

    /// Notes what all followers promise. Returns whether they have saved each change, and confirmed this time.
    pub(crate) async fn poll_followers(&mut self, time: u64) -> bool {
        let mut are_current = true;
        for position in 0..self.followers.len() {
            let Follower {
                saver,
                status,
                ref mut task,
                ..
            } = self.followers[position];
            assert!(!task.is_finished(), "{saver:?} has ended: {:?}", task.await);
            let Ok(response) = self.http.get(format!("http://{status}/")).send().await else {
                return false;
            };
            let report: TransferReport = response.json().await.unwrap();
            self.note_status(saver, &report);
            self.assert_indexed(saver, &report).await;
            for tenant in self.tenants.iter().filter(|tenant| saver.saves(tenant)) {
                let until = report.keyspaces.get(&tenant.home.keyspace_id).and_then(|own| own.until);
                are_current &= until >= tenant.unchanged_since(u64::MAX).max(Some(time));
            }
        }
        are_current
    }

    /// The follower may die now, and a restore of all keyspaces then has only those of the index.
    async fn assert_indexed(&self, saver: Saver, report: &TransferReport) {
        let (mirror, cluster) = (self.gateway.mirror(&self.prefix), &self.sites[saver.site].id);
        let newest = ClusterIndex::read_of(&mirror, Some(cluster), u64::MAX).await.unwrap();
        let Some((_, index)) = newest.filter(|_| saver.only.is_none()) else {
            return;
        };
        for tenant in self.tenants.iter().filter(|tenant| saver.saves(tenant)) {
            let is_reported = report.keyspace_ids.contains(&tenant.home.keyspace_id);
            let is_indexed = index.keyspaces.contains_key(tenant.name);
            assert!(is_indexed || !is_reported, "{} is not in {index:?}", tenant.name);
        }
    }

    fn note_status(&mut self, saver: Saver, report: &TransferReport) {
        // Its `from` follows its own deletions only by a timer.
        self.promises.note_pruning(saver, u64::MAX, clock::now());
        for (id, progress) in &report.keyspaces {
            let promise = |time, ground| Promise {
                saver,
                tenant: self.keyspaces[&(saver.site, *id)],
                time,
                ground,
                is_of_cluster: false,
            };
            for (time, ground) in [(progress.from, Ground::WindowStart), (progress.until, Ground::Follower)] {
                time.into_iter()
                    .for_each(|time| self.promises.add(promise(time, ground)));
            }
            let is_healthy = report.keyspace_ids.contains(id) && progress.failure.is_none();
            // The clock may have jumped over a time between two looks of this keyspace's follower, and up to its next change.
            let tenant = &self.tenants[self.keyspaces[&(saver.site, *id)]];
            let last_change = progress.until.and_then(|own| tenant.unchanged_since(own));
            let is_promised = is_healthy && saver.only.is_none() && last_change <= report.until;
            if let Some(until) = report.until.filter(|_| is_promised) {
                self.promises.add_if_saved(promise(until, Ground::FollowerOfAll));
            }
        }
    }

    /// Waits until [`Self::poll_followers`] holds, and they rest. For a time that only a heartbeat confirms, the clock goes on to the next one.
    pub(crate) async fn await_followers(&mut self, time: u64) {
        let (began, mut nudged) = (Instant::now(), Instant::now());
        while !self.followers.is_empty() {
            let (are_current, is_silent) = (self.poll_followers(time).await, self.gateway.silence() > SILENCE);
            if are_current && self.gateway.silence() > REST {
                return;
            }
            if time > 0 && is_silent && nudged.elapsed() > SILENCE {
                clock::advance(HEARTBEAT_SECONDS);
                nudged = Instant::now();
            }
            assert!(began.elapsed() < LIMIT, "the followers do not catch up");
            tokio::time::sleep(POLL).await;
        }
    }
}
