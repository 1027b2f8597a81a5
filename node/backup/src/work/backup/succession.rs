//! Whether a keyspace's backups may follow those that are in its folder. Pure.

use super::Stored;
use crate::manifest::Manifest;
use crate::source::Head;
use crate::work::restore::REVISION_JUMP;
use crate::{BackupError, Revision};
use althing_kv::load::clock_time;

/// Revisions that a successor is ahead of all backups of earlier keyspaces, at least, unless their revisions come from the clock
/// already: no keyspace gets there by writes.
const SUCCESSOR_LEAD: i64 = REVISION_JUMP / 2;

/// Whether the newest backup of a cluster is of this keyspace, and not of an earlier one of its name.
pub(super) fn is_saved_last<'a>(backups: impl IntoIterator<Item = &'a Manifest>, head: &Head) -> bool {
    let of_cluster = backups.into_iter().filter(|backup| backup.cluster == head.cluster);
    let newest = of_cluster.max_by_key(|backup| backup.content.through());
    newest.is_some_and(|newest| head.is_of(&newest.cluster, newest.keyspace_id))
}

/// Whether a keyspace's revisions go on from those of another one's newest backup.
pub(crate) fn is_successor(head: &Head, newest: &Manifest) -> bool {
    let through = newest.content.through();
    // An import replaces a keyspace that never had a key, and keeps its source's revisions.
    let was_unused = newest.cluster == head.cluster && through <= Revision(1);
    let lead = if was_unused || clock_time(through).is_some() {
        1
    } else {
        SUCCESSOR_LEAD
    };
    head.revision.0 >= through.0.saturating_add(lead)
}

/// Refuses the first backup of a keyspace that was neither restored from the backups that are there nor recovered from
/// their cluster. A restore would take its keys for the newest ones.
pub(super) fn check_successor(stored: &Stored, head: &Head) -> Result<(), BackupError> {
    let all = || stored.own.iter().chain(&stored.others);
    if is_saved_last(all(), head) {
        return Ok(());
    }
    let newest = all().max_by_key(|backup| backup.content.through());
    match newest.filter(|newest| !is_successor(head, newest)) {
        None => Ok(()),
        Some(newest) if newest.cluster == head.cluster => Err(of_earlier_keyspace(newest)),
        Some(newest) => Err(BackupError::Occupied {
            object: newest.keyspace.clone(),
            why: format!(
                "backups of another cluster ({}) are here; restore them into this cluster first, or use another folder",
                newest.cluster
            ),
        }),
    }
}

/// Refuses a keyspace that is older than its backups: it was made anew, and its revisions began again. The newest revision
/// would be that of the former one, and be restored. `head` was read after the backups were listed, so no other program can have
/// saved a newer revision.
pub(super) fn check_order(own: &[Manifest], head: &Head) -> Result<(), BackupError> {
    match own.iter().find(|own| own.content.through() > head.revision) {
        None => Ok(()),
        Some(newer) => Err(of_earlier_keyspace(newer)),
    }
}

fn of_earlier_keyspace(backup: &Manifest) -> BackupError {
    BackupError::Occupied {
        object: backup.folder(),
        why: "it is of an earlier keyspace of this name; use another name or another place".to_owned(),
    }
}
