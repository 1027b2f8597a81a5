//! How far a continuous backup is. The operator writes it into the status.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use althing_admin::transfer::{KeyspaceProgress, TransferReport};
use althing_backup::catalog::MARK_GAP_SECONDS_MAX;
use althing_backup::heartbeats::SavedKeyspace;
use althing_backup::owners::name_of;
use parking_lot::{Mutex, MutexGuard};

use super::fence::promoted_away;
use crate::error::TransferError;

/// By the ids of keyspaces.
#[derive(Default)]
pub(super) struct FollowerState {
    /// The newest saved point of each that is being followed.
    pub(super) saved: BTreeMap<u32, SavedKeyspace>,
    /// The same for those whose followers have ended, until a heartbeat has it.
    pub(super) ended: BTreeMap<u32, SavedKeyspace>,
    /// Up to when each can be restored. An idle one gets further only by a heartbeat.
    pub(super) until: BTreeMap<u32, u64>,
    /// Of those keyspaces.
    names: BTreeMap<u32, String>,
    /// When the last of any keyspace's pauses has ended, in which it has changed and its follower has not told the times.
    resumed_at: Option<u64>,
    /// The newest reported time that all keyspaces have.
    common_until: Option<u64>,
    /// When its oldest backup was made.
    pub(super) from: BTreeMap<u32, u64>,
    /// When the cluster has last listed each as its tenant's, for as long as its follower runs.
    pub(super) last_listed: BTreeMap<u32, u64>,
    /// Id of the cluster, once a keyspace has told it.
    pub(super) cluster: String,
    /// Why one keeps failing.
    pub(super) failures: BTreeMap<u32, String>,
    /// A failure that is not one keyspace's among several, with its time.
    pub(super) fault: Option<(u64, String)>,
    /// Whether any keyspace has been saved.
    pub(super) has_begun: bool,
    /// Those whose last changes are saved, after an interruption.
    pub(super) finished: BTreeSet<u32>,
    /// Another cluster writes to the location too.
    pub(super) conflict: Option<String>,
    /// What may be reported; `None`: all that is saved.
    pub(super) confirmed: Option<SavedTimes>,
    /// Those that no restore of all keyspaces would leave out. Only they are reported as saved. `None`: it saves one keyspace.
    indexed: Option<BTreeSet<u32>>,
    /// The keyspaces that a promotion has taken from the cluster, each with the time at which its name was found to be back.
    lost: BTreeMap<u32, Option<u64>>,
    /// Whether another site follows the location.
    pub(super) has_standby: bool,
}

/// Up to when keyspaces can be restored.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct SavedTimes {
    each: BTreeMap<u32, u64>,
    common: Option<u64>,
}

impl FollowerState {
    /// Notes a saved point, and returns whether it is the keyspace's first. A follower that works notes one about `every` so often.
    pub(super) fn save(&mut self, id: u32, keyspace: SavedKeyspace, every: Duration) -> bool {
        self.has_begun = true;
        let mark = keyspace.saved;
        self.names
            .entry(id)
            .or_insert_with(|| name_of(&keyspace.name).to_owned());
        let before = self.saved.insert(id, keyspace).map(|before| before.saved);
        if before.is_none_or(|before| before.revision != mark.revision) {
            let last = before.map(|before| before.time).max(self.until.get(&id).copied());
            if last.is_some_and(|last| mark.time > last + every.as_secs() + MARK_GAP_SECONDS_MAX) {
                self.resumed_at = self.resumed_at.max(Some(mark.time));
            }
            self.extend(id, mark.time);
        }
        before.is_none()
    }

    pub(super) fn extend(&mut self, id: u32, time: u64) {
        let until = self.until.entry(id).or_default();
        *until = time.max(*until);
    }

    /// Up to when all that work can be restored. It waits while the end of one may lie in another's pause.
    fn common_until(&mut self) -> Option<u64> {
        let healthy = self.saved.keys().filter(|id| !self.failures.contains_key(id));
        let until = *healthy.filter_map(|id| self.until.get(id)).min()?;
        if Some(until) >= self.resumed_at {
            self.common_until = Some(until);
        }
        self.common_until.filter(|common| *common <= until)
    }

    /// Notes the keyspaces of the newest index. One that has left it is reported for as long as it is followed.
    pub(super) fn note_index(&mut self, mut ids: BTreeSet<u32>) {
        ids.extend(self.until.keys().filter(|id| self.is_indexed(**id)));
        self.indexed = Some(ids);
    }

    fn is_indexed(&self, id: u32) -> bool {
        self.indexed.as_ref().is_none_or(|indexed| indexed.contains(&id))
    }

    pub(super) fn saved_times(&mut self) -> SavedTimes {
        let mut each = self.until.clone();
        each.retain(|id, _| self.is_indexed(*id));
        SavedTimes {
            common: self.common_until().filter(|_| !each.is_empty()),
            each,
        }
    }

    /// Takes times from before a reading of the location. Those of a keyspace that `is_lost` by it stay as they were.
    pub(super) fn confirm(&mut self, mut times: SavedTimes, now: u64, is_lost: impl Fn(&str) -> bool) {
        let (before, lost) = (
            self.confirmed.take().unwrap_or_default(),
            std::mem::take(&mut self.lost),
        );
        // One that has closed meanwhile may be lost too.
        times.each.retain(|id, _| self.names.contains_key(id));
        for (id, name) in &self.names {
            let is_away = is_lost(name);
            let back_at = lost.get(id).map(|at| at.unwrap_or(now)).filter(|_| !is_away);
            // The name may be back for another keyspace, with the other site's keys.
            if is_away || back_at.is_some() && self.last_listed.get(id).copied() <= back_at {
                self.lost.insert(*id, back_at);
                times.each.remove(id);
                times.each.extend(before.each.get_key_value(id));
                times.common = before.common;
            }
        }
        self.confirmed = Some(times);
    }

    /// Those that are being saved, or should be.
    pub(super) fn followed(&self) -> BTreeSet<u32> {
        self.saved.keys().chain(self.failures.keys()).copied().collect()
    }

    /// Notes that these keyspaces are not being followed.
    pub(super) fn end(&mut self, has_ended: impl Fn(u32) -> bool) {
        for (id, last) in self.saved.extract_if(.., |id, _| has_ended(*id)) {
            // A follower that has begun again knows less than the one before.
            if self
                .ended
                .get(&id)
                .is_none_or(|known| known.saved.time <= last.saved.time)
            {
                self.ended.insert(id, last);
            }
        }
    }

    pub(super) fn retain(&mut self, stays: impl Fn(u32) -> bool) {
        self.end(|id| !stays(id));
        self.until.retain(|id, _| stays(*id));
        self.names.retain(|id, _| stays(*id));
        self.from.retain(|id, _| stays(*id));
        self.failures.retain(|id, _| stays(*id));
    }
}

/// Clones share it.
#[derive(Clone, Default)]
pub(super) struct FollowerStatus(Arc<Mutex<FollowerState>>);

impl FollowerStatus {
    pub(super) fn state(&self) -> MutexGuard<'_, FollowerState> {
        self.0.lock()
    }

    fn report(&self, all_keyspaces: bool) -> TransferReport {
        let mut state = self.state();
        let saved = state.saved_times();
        let times = state.confirmed.as_ref().unwrap_or(&saved);
        let until = times.common.min(saved.common);
        let marks = state.saved.values().map(|keyspace| keyspace.saved);
        let newest = marks.max_by_key(|mark| mark.time);
        let fault = state.fault.as_ref().map(|(_, fault)| fault);
        let keyspace = |id: &u32| {
            let progress = KeyspaceProgress {
                from: state.from.get(id).copied(),
                until: times.each.get(id).copied(),
                failure: (state.names.get(id))
                    .filter(|_| state.lost.contains_key(id))
                    .map(|name| promoted_away(name))
                    .or_else(|| state.failures.get(id).cloned()),
            };
            (*id, progress)
        };
        TransferReport {
            keyspace_ids: state.saved.keys().copied().filter(|id| state.is_indexed(*id)).collect(),
            failure: fault.or(state.failures.values().next()).cloned(),
            conflict: state.conflict.clone(),
            until,
            revision: newest.filter(|_| !all_keyspaces).map(|mark| mark.revision),
            keyspaces: state.until.keys().chain(state.failures.keys()).map(keyspace).collect(),
            ..TransferReport::default()
        }
    }

    /// Serves it until the process ends, if there is a port.
    pub(super) async fn start(port: Option<u16>, all_keyspaces: bool) -> Result<Self, TransferError> {
        let status = Self::default();
        status.state().confirmed = all_keyspaces.then(SavedTimes::default);
        status.state().indexed = all_keyspaces.then(BTreeSet::new);
        let Some(port) = port else { return Ok(status) };
        let served = status.clone();
        crate::status_port::serve(port, move || served.report(all_keyspaces).to_json()).await?;
        Ok(status)
    }
}

#[cfg(test)]
mod tests {
    use althing_backup::manifest::Mark;
    use serde_json::json;

    use super::*;

    const EVERY: Duration = Duration::from_secs(10);

    #[test]
    fn a_failure_marks_one_keyspace_and_an_idle_one_advances_by_its_heartbeat() {
        let status = FollowerStatus::default();
        status.state().failures.insert(2, "broken".to_owned());
        for time in [100, 110] {
            let (name, saved) = ("blue".to_owned(), Mark { time, revision: 5 });
            status.state().save(1, SavedKeyspace { name, saved }, EVERY);
            assert_eq!(status.report(true).to_json()["until"], 100);
        }
        status.state().extend(1, 110);
        let keyspaces = &status.report(true).to_json()["keyspaces"];
        assert_eq!(keyspaces["1"], json!({"from": null, "until": 110, "failure": null}));
        assert_eq!(keyspaces["2"]["failure"], "broken");
        let (name, saved) = ("busy".to_owned(), Mark { time: 150, revision: 9 });
        status.state().save(3, SavedKeyspace { name, saved }, EVERY);
        assert_eq!(status.report(true).to_json()["until"], 110, "of all keyspaces");
    }

    #[test]
    fn a_save_is_reported_only_if_the_location_has_no_other_home_for_its_tenant_afterwards() {
        let status = FollowerStatus::default();
        status.state().confirmed = Some(SavedTimes::default());
        let told = || [1, 2].map(|id| status.report(true).keyspaces[&id].until);
        for (time, lost, before, after) in [
            (100, "", [None; 2], [100, 100]),
            (110, "blue", [Some(100); 2], [100, 110]),
        ] {
            for (id, name) in [(1, "blue@00000000000000a1-2"), (2, "green")] {
                let (name, saved) = (
                    name.to_owned(),
                    Mark {
                        time,
                        revision: time.cast_signed(),
                    },
                );
                status.state().save(id, SavedKeyspace { name, saved }, EVERY);
            }
            assert_eq!(told(), before);
            let times = status.state().saved_times();
            status.state().confirm(times, time, |name| name == lost);
            assert_eq!((told(), status.report(true).until), (after.map(Some), Some(100)));
        }
        for (listed_at, until) in [(111, 100), (112, 110)] {
            status.state().last_listed.insert(1, listed_at);
            let times = status.state().saved_times();
            status.state().confirm(times, listed_at, |_| false);
            assert_eq!(
                told()[0],
                Some(until),
                "when its name is back, and it is listed at {listed_at}"
            );
        }
        status.state().retain(|id| id != 1);
        status.state().extend(1, 120);
        let times = status.state().saved_times();
        status.state().confirm(times, 120, |name| name == "blue");
        assert_eq!(told(), [None, Some(110)], "after a heartbeat that was under way");
    }

    #[tokio::test]
    async fn a_keyspace_is_reported_as_saved_only_once_an_index_has_it() {
        let status = FollowerStatus::start(None, true).await.unwrap();
        for id in [1, 2] {
            let (name, saved) = (String::new(), Mark { time: 100, revision: 5 });
            status.state().save(id, SavedKeyspace { name, saved }, EVERY);
        }
        for (indexed, untils) in [
            (vec![], [None; 2]),
            (vec![1], [Some(100), None]),
            (vec![1, 2], [Some(100); 2]),
        ] {
            status.state().note_index(indexed.iter().copied().collect());
            let times = status.state().saved_times();
            status.state().confirm(times, 100, |_| false);
            let report = status.report(true);
            assert_eq!([1, 2].map(|id| report.keyspaces[&id].until), untils);
            assert_eq!((report.keyspace_ids, report.until), (indexed, untils[0]));
        }
    }

    #[test]
    fn the_end_of_all_keyspaces_never_lies_in_the_pause_of_one() {
        let status = FollowerStatus::default();
        let save = |id, time, revision| {
            let (name, saved) = (String::new(), Mark { time, revision });
            status.state().save(id, SavedKeyspace { name, saved }, EVERY);
            status.report(true).until
        };
        save(1, 100, 5);
        assert_eq!(save(2, 120, 7), Some(100));
        assert_eq!(save(1, 140, 6), Some(100));
        assert_eq!(save(2, 130, 8), Some(100));
        assert_eq!(save(2, 141, 9), Some(140));
    }
}
