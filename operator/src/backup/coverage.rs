//! What the backups of a cluster cover: which keyspaces, and which times. Pure.

use althing_admin::{KeyspaceState, KeyspaceStatus};
use althing_crds::{BackupRunStatus, RaftBackup, RestorableWindow};
use althing_plan::backup::run::{COMPLETE, FAILED};
use althing_plan::layout::ObservedMap;
use althing_plan::{ConditionStatus, Reason};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};

/// The type of the condition.
const KEYSPACES_COVERED: &str = "KeyspacesCovered";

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
pub(super) fn condition(
    layout: &ObservedMap,
    backups: &[RaftBackup],
    old: &[Condition],
    generation: Option<i64>,
    now: &Time,
) -> Condition {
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
    let same = old
        .iter()
        .find(|old| old.type_ == KEYSPACES_COVERED && old.status == status.word());
    Condition {
        type_: KEYSPACES_COVERED.to_owned(),
        status: status.word().to_owned(),
        reason: reason.to_string(),
        message,
        observed_generation: generation,
        last_transition_time: same.map_or(now, |old| &old.last_transition_time).clone(),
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
