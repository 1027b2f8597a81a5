//! What is saved of each tenant. Schedules find it out, and layouts show it.

use std::collections::BTreeMap;
use std::time::Duration;

use althing_admin::KeyspaceStatus;
use althing_admin::transfer::KeyspaceProgress;
use althing_crds::{RaftBackup, RaftBackupSchedule, RestorableWindow};
use althing_plan::backup::tenant::{DeclaredSchedule, SavedTenant};
use althing_plan::backup::time;
use kube::ResourceExt;
use kube::core::DeserializeGuard;
use parking_lot::Mutex;

use super::coverage::covers;
use super::observe::last_trouble;
use crate::runtime::watch_store::{Summaries, Summary};

impl Summary for DeclaredSchedule {
    type Object = DeserializeGuard<RaftBackupSchedule>;

    fn of(schedule: &Self::Object) -> Option<(String, Self)> {
        let schedule = schedule.0.as_ref().ok()?;
        let summary = Self {
            created: schedule.creation_timestamp(),
            spec: schedule.spec.clone(),
        };
        Some((schedule.spec.cluster_ref.name.clone(), summary))
    }
}

/// What continuous backups report of each keyspace id, by the names of those that do.
pub(super) type Followers = BTreeMap<String, BTreeMap<u32, KeyspaceProgress>>;

/// Judges one keyspace by all backups of its cluster. Pure.
pub(super) fn judge(keyspace: &KeyspaceStatus, backups: &[RaftBackup], followers: &Followers) -> SavedTenant {
    let (mut starts, mut ends, mut failures) = (Vec::new(), Vec::new(), Vec::new());
    let (mut pruned, mut followed_from, mut took) = (None, Vec::new(), Duration::ZERO);
    let is_meant = |backup: &&RaftBackup| backup.spec.only_keyspace().is_none_or(|only| only == keyspace.name);
    for backup in backups.iter().filter(is_meant) {
        let (name, Some(status)) = (backup.name_any(), &backup.status) else {
            continue;
        };
        let is_troubled = last_trouble(backup).is_some();
        // The status of a follower in trouble may have gone on without this tenant.
        let has_saved = covers(backup, keyspace) && !(backup.spec.continuous && is_troubled);
        if let Some(followed) = followers.get(&name) {
            if let Some(own) = followed.get(&keyspace.id) {
                followed_from.extend(time(own.from));
                ends.extend(time(own.until));
                failures.extend(own.failure.clone().map(|failure| (None, failure)));
            }
        } else if let Some(window) = status.restorable.as_ref().filter(|_| has_saved) {
            // The window of a whole cluster may begin before this tenant did.
            let own_from = window.from.clone().filter(|_| backup.spec.only_keyspace().is_some());
            starts.push(own_from.unwrap_or_else(|| window.until.clone()));
            ends.push(window.until.clone());
            pruned = pruned.max(window.from.clone().map(|from| (status.ended_at.clone(), from)));
            if let Some((began, ended)) = backup.creation_timestamp().zip(status.ended_at.as_ref()) {
                took = took.max(Duration::try_from(ended.0.duration_since(began.0)).unwrap_or_default());
            }
        } else if is_troubled && !has_saved {
            // Its message may be about other tenants.
            let failure = format!("RaftBackup {name} has not saved it: see its conditions");
            failures.push((status.ended_at.clone(), failure));
        }
    }
    let until = ends.into_iter().max();
    let from = starts.into_iter().chain(followed_from.iter().cloned()).min();
    SavedTenant {
        failure: failures
            .into_iter()
            .find_map(|(ended, why)| (ended.is_none() || ended > until).then_some(why)),
        // A follower reads the tenant's own folder.
        oldest: pruned
            .map(|(_, from)| from)
            .max(from.clone().filter(|_| !followed_from.is_empty())),
        restorable: until.map(|until| RestorableWindow { from, until }),
        took,
        is_followed: !followed_from.is_empty(),
    }
}

/// By `namespace/cluster` and the UIDs of tenants, with the schedule that has judged last. Has at most one entry for each schedule.
#[derive(Default)]
pub(crate) struct TenantBackups(Mutex<BTreeMap<String, (String, Summaries<SavedTenant>)>>);

impl TenantBackups {
    pub(super) fn set(&self, namespace: &str, cluster: &str, schedule: &str, judged: BTreeMap<String, SavedTenant>) {
        let (mut clusters, schedule) = (self.0.lock(), format!("{namespace}/{schedule}"));
        clusters.retain(|_, (by, _)| *by != schedule);
        clusters.insert(format!("{namespace}/{cluster}"), (schedule, judged.into()));
    }

    pub(crate) fn forget(&self, namespace: &str, schedule: &str) {
        let schedule = format!("{namespace}/{schedule}");
        self.0.lock().retain(|_, (by, _)| *by != schedule);
    }

    /// By the UIDs of its tenants; `None` before a schedule of the cluster has judged them.
    pub(crate) fn of(&self, namespace: &str, cluster: &str) -> Option<Summaries<SavedTenant>> {
        Some(self.0.lock().get(&format!("{namespace}/{cluster}"))?.1.clone())
    }
}
