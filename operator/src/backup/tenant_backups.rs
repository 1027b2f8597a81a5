//! The restorable window and the backup health of each tenant. Schedules find them out, and layouts show them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use althing_admin::KeyspaceStatus;
use althing_admin::transfer::KeyspaceProgress;
use althing_crds::{RaftBackup, RestorableWindow, TenantBackup};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use parking_lot::{Mutex, MutexGuard};

use super::coverage::covers;
use super::observe::last_trouble;

/// After the operator's start, all schedules have had their turn by then.
const WARM_UP: Duration = Duration::from_secs(120);

/// What continuous backups report of each keyspace id, by the names of those that do.
pub(super) type Followers = BTreeMap<String, BTreeMap<u32, KeyspaceProgress>>;

/// Judges one keyspace by all backups of its cluster. Pure.
pub(super) fn judge(keyspace: &KeyspaceStatus, backups: &[RaftBackup], followers: &Followers) -> TenantBackup {
    let time = |seconds: Option<u64>| Timestamp::from_second(seconds?.cast_signed()).ok().map(Time);
    let (mut starts, mut ends, mut failures, mut pruned) = (Vec::new(), Vec::new(), Vec::new(), None);
    for backup in backups
        .iter()
        .filter(|one| one.spec.only_keyspace().is_none_or(|only| only == keyspace.name))
    {
        let (name, Some(status)) = (backup.name_any(), &backup.status) else {
            continue;
        };
        if let Some(followed) = followers.get(&name) {
            if let Some(own) = followed.get(&keyspace.id) {
                starts.extend(time(own.from));
                ends.extend(time(own.until));
                failures.extend(own.failure.clone().map(|failure| (None, failure)));
            }
        } else if let Some(window) = status.restorable.as_ref().filter(|_| covers(backup, keyspace)) {
            // The window of a whole cluster may begin before this tenant did.
            let is_own = backup.spec.only_keyspace().is_some();
            starts.push(
                window
                    .from
                    .clone()
                    .filter(|_| is_own)
                    .unwrap_or_else(|| window.until.clone()),
            );
            ends.push(window.until.clone());
            pruned = pruned.max(window.from.clone().map(|from| (status.ended_at.clone(), from)));
        } else if last_trouble(backup).is_some() && !covers(backup, keyspace) {
            // Its message may be about other tenants.
            failures.push((
                status.ended_at.clone(),
                format!("RaftBackup {name} has not saved it: see its conditions"),
            ));
        }
    }
    let until = ends.into_iter().max();
    let from = starts.into_iter().min().max(pruned.map(|(_, from)| from));
    TenantBackup {
        failure: failures
            .into_iter()
            .find_map(|(ended, why)| (ended.is_none() || ended > until).then_some(why)),
        restorable: until.map(|until| RestorableWindow { from, until }),
    }
}

/// By the UIDs of tenants.
type Judged = BTreeMap<String, TenantBackup>;
/// By `namespace/cluster`, with the schedule that has judged last.
type Clusters = BTreeMap<String, (String, Judged)>;

/// Has at most one entry for each schedule.
pub(crate) struct TenantBackups {
    clusters: Mutex<Clusters>,
    started: Instant,
}

impl TenantBackups {
    pub(crate) fn new() -> Self {
        Self {
            clusters: Mutex::default(),
            started: Instant::now(),
        }
    }

    fn clusters(&self) -> MutexGuard<'_, Clusters> {
        self.clusters.lock()
    }

    pub(super) fn set(&self, namespace: &str, cluster: &str, schedule: &str, judged: Judged) {
        let (mut clusters, schedule) = (self.clusters(), format!("{namespace}/{schedule}"));
        clusters.retain(|_, (by, _)| *by != schedule);
        clusters.insert(format!("{namespace}/{cluster}"), (schedule, judged));
    }

    pub(crate) fn forget(&self, namespace: &str, schedule: &str) {
        let schedule = format!("{namespace}/{schedule}");
        self.clusters().retain(|_, (by, _)| *by != schedule);
    }

    /// What a layout's status shall say in place of `told`. The window's end may lag by a second for each tenant, so that a cluster's
    /// layouts together cost the API server about one write a second.
    pub(crate) fn status(
        &self,
        namespace: &str,
        cluster: &str,
        uid: &str,
        told: Option<&TenantBackup>,
    ) -> Option<TenantBackup> {
        let clusters = self.clusters();
        let Some((_, all)) = clusters.get(&format!("{namespace}/{cluster}")) else {
            return told.filter(|_| self.started.elapsed() < WARM_UP).cloned();
        };
        let mut new = all.get(uid)?.clone();
        if let (Some(new), Some(told)) = (&mut new.restorable, told.and_then(|told| told.restorable.as_ref())) {
            let lag = usize::try_from(new.until.0.as_second() - told.until.0.as_second());
            if new.from == told.from && lag.is_ok_and(|lag| lag < all.len()) {
                new.clone_from(told);
            }
        }
        Some(new)
    }
}
