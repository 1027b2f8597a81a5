//! What the backups of a cluster cover: which keyspaces, and which times. Pure.

use althing_admin::{KeyspaceState, KeyspaceStatus};
use althing_crds::{BackupRunStatus, RaftBackup, RaftCluster, RestorableWindow};
use althing_plan::backup::run::{COMPLETE, FAILED};
use althing_plan::layout::ObservedMap;
use althing_plan::{ConditionStatus, Reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

/// The types of the conditions.
const KEYSPACES_COVERED: &str = "KeyspacesCovered";
const HOMES_RECORDED: &str = "HomesRecorded";

/// A condition that only schedules have.
pub(super) struct CoverageCondition {
    kind: &'static str,
    status: ConditionStatus,
    reason: Reason,
    message: String,
}

impl CoverageCondition {
    pub(super) fn after(self, old: &[Condition], generation: Option<i64>, now: &Time) -> Condition {
        let same = old
            .iter()
            .find(|old| old.type_ == self.kind && old.status == self.status.word());
        Condition {
            type_: self.kind.to_owned(),
            status: self.status.word().to_owned(),
            reason: self.reason.to_string(),
            message: self.message,
            observed_generation: generation,
            last_transition_time: same.map_or(now, |old| &old.last_transition_time).clone(),
        }
    }
}

/// Whether the backup has saved the keyspace, and not an earlier one of its name.
pub(super) fn covers(backup: &RaftBackup, keyspace: &KeyspaceStatus) -> bool {
    backup.status.as_ref().is_some_and(|status| {
        // Earlier releases report no ids.
        let by_name = status.keyspace_ids.is_empty() && status.phase.as_deref() == Some(COMPLETE);
        status.keyspace_ids.contains(&keyspace.id.into())
            || (by_name && backup.spec.only_keyspace() == Some(keyspace.name.as_str()))
    })
}

/// The condition that names the keyspaces which none of these backups of the cluster has saved.
pub(super) fn keyspaces(layout: &ObservedMap, backups: &[RaftBackup]) -> CoverageCondition {
    let (status, reason, message) = match layout {
        ObservedMap::NoLeader => (
            ConditionStatus::Unknown,
            Reason::NotObserved,
            "the cluster does not list its keyspaces now".to_owned(),
        ),
        ObservedMap::Layout(map) => {
            let unsaved = map.keyspaces.iter().filter(|keyspace| {
                let stays = keyspace.state != KeyspaceState::Dropping;
                stays && !backups.iter().any(|backup| covers(backup, keyspace))
            });
            let names: Vec<&str> = unsaved.map(|keyspace| keyspace.name.as_str()).collect();
            if names.is_empty() {
                (
                    ConditionStatus::True,
                    Reason::BackedUp,
                    "every keyspace has a backup".to_owned(),
                )
            } else {
                let message = format!(
                    "keyspaces without a backup: {}; the next backup that names no spec.keyspace saves them",
                    names.join(", ")
                );
                (ConditionStatus::False, Reason::NoBackup, message)
            }
        }
    };
    CoverageCondition {
        kind: KEYSPACES_COVERED,
        status,
        reason,
        message,
    }
}

/// The condition that says whether the cluster's files would find its tenants after a loss.
pub(super) fn homes(cluster: Option<&RaftCluster>) -> CoverageCondition {
    let cluster = cluster.filter(|cluster| althing_plan::backup::homes::location(cluster).is_some());
    let location = cluster.and_then(|cluster| cluster.status.as_ref()?.location.as_ref());
    let (status, reason, message) = match location.map(|location| &location.created_at) {
        Some(Some(_)) => (
            ConditionStatus::True,
            Reason::BackedUp,
            "the location of the cluster's spec.backup has them",
        ),
        Some(None) => (
            ConditionStatus::False,
            Reason::LocationPending,
            "the location of the cluster's spec.backup has no records yet; see the log of the cluster's agent",
        ),
        None => (
            ConditionStatus::False,
            Reason::NoLocation,
            "the cluster has no bucket in spec.backup, so after a loss its files would give empty tenants, unless they get restoreFrom",
        ),
    };
    CoverageCondition {
        kind: HOMES_RECORDED,
        status,
        reason,
        message: message.to_owned(),
    }
}

/// Whether a full backup has saved some keyspaces, and failed for others.
pub(super) fn is_partial(status: &BackupRunStatus) -> bool {
    status.phase.as_deref() == Some(FAILED) && !status.keyspace_ids.is_empty()
}

/// The window of a schedule's backups. The newest full one knows what retention has left, and a follower extends it.
/// `told` is the last window of the same storage: a follower that was replaced has taken its status along.
pub(super) fn window<'a>(
    backups: impl Iterator<Item = &'a RaftBackup>,
    told: Option<&RestorableWindow>,
) -> Option<RestorableWindow> {
    let statuses = backups.filter_map(|backup| backup.status.as_ref());
    let windows: Vec<_> = statuses
        .filter_map(|status| Some((&status.ended_at, status.restorable.as_ref()?)))
        .collect();
    let (_, full) = windows.iter().max_by_key(|(ended, _)| *ended)?;
    Some(RestorableWindow {
        from: full.from.clone(),
        until: windows
            .iter()
            .map(|(_, window)| *window)
            .chain(told)
            .map(|window| window.until.clone())
            .max()?,
    })
}
