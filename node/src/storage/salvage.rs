//! Copies the intact groups out of a store whose damage is not one that [`althing_store::repair`] mends, such as a table of leases.

use althing_raft::ids::{GroupId, Index, LogPosition};
use althing_routing::replicas::rebuild::splits_or_merges;
use althing_routing::replicas::recover::has_applied;
use althing_store::{Mvcc, SledOptions, SledStore, StateStore, StoreError};
use althing_wal::RecoveredGroup;
use std::collections::BTreeMap;
use std::path::Path;

/// The old store is read once, so a cache does not help.
const OPTIONS: SledOptions = SledOptions { cache_bytes: 8 << 20 };
/// Free bytes that the volume needs for each byte of a group: sled must never meet a full disk.
pub(super) const ROOM_FACTOR: u64 = 3;
const ROOM_MIN: u64 = 16 << 20;

/// Which groups are copied.
pub(super) enum SalvageScope<'a> {
    /// All, at the start that has found the damage.
    All,
    /// At a later start: those that still wait for a peer's state, with their logs.
    Waiting(BTreeMap<GroupId, &'a RecoveredGroup>),
}

/// Whether a state that has lain in quarantine since an earlier start can go on with this log. Other groups have gone on meanwhile,
/// so it must not split or merge again.
fn continues(log: &RecoveredGroup, applied: LogPosition) -> bool {
    let mut later = log.entries.iter().filter(|entry| entry.index > applied.index);
    has_applied(log, applied) && !later.any(splits_or_merges)
}

/// Copies groups with what they have applied, and returns whether it has tried any. Repeating it is harmless. `volume` is a directory on the volume.
///
/// # Errors
/// If the disk fails.
pub(super) fn salvage(engine: &SledStore, volume: &Path, scope: &SalvageScope<'_>) -> Result<bool, StoreError> {
    if althing_store::has_spinning_thread() {
        return Ok(false);
    }
    let Some(old) = unless_damaged(engine.open_quarantined(OPTIONS))?.flatten() else {
        return Ok(false);
    };
    let mut has_tried = false;
    for group in unless_damaged(althing_store::groups(&old))?.unwrap_or_default() {
        let log = match scope {
            SalvageScope::All => None,
            SalvageScope::Waiting(logs) if !logs.contains_key(&group) || old.is_distrusted(group) => continue,
            SalvageScope::Waiting(logs) => Some(logs[&group]),
        };
        unless_damaged(copy(&old, engine, group, volume, log))?;
        has_tried = true;
    }
    engine.checkpoint()?;
    Ok(has_tried)
}

fn unless_damaged<T>(result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(error) if error.is_damage() || matches!(error, StoreError::Snapshot { .. }) => {
            tracing::info!(%error, "not copied from the damaged store");
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// `log` is given if it may have gone on since the quarantine.
fn copy(
    old: &SledStore,
    new: &SledStore,
    group: GroupId,
    volume: &Path,
    log: Option<&RecoveredGroup>,
) -> Result<(), StoreError> {
    let target = Mvcc::open(new.clone(), group)?;
    if target.applied().position.index > Index::ZERO {
        return Ok(());
    }
    let source = Mvcc::open(old.clone(), group)?;
    if log.is_some_and(|log| !continues(log, source.applied().position)) {
        return Ok(());
    }
    let free = rustix::fs::statvfs(volume).map_or(0, |stat| stat.f_bavail * stat.f_frsize);
    let needed = ROOM_MIN + source.rows_size().in_use * ROOM_FACTOR;
    if free < needed {
        tracing::warn!(
            %group, free, needed,
            "the volume has no room to copy a shard from the damaged store; unless another member sends it, enlarge the volume and restart"
        );
        return Ok(());
    }
    source.verify_index()?;
    let export = source.export()?;
    // Only one key index at a time.
    drop(source);
    let mut import = target.import();
    for chunk in export {
        import.chunk(&chunk?)?;
    }
    target.install(import).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::entry::SnapshotMeta;
    use althing_raft::ids::Term;
    use althing_store::ApplyItem;

    #[test]
    fn a_later_start_copies_only_states_that_wait_fit_their_logs_and_were_never_found_wrong() {
        let volume = tempfile::tempdir().unwrap();
        let open = || SledStore::open(volume.path(), OPTIONS).unwrap().0;
        let at = |index| LogPosition {
            term: Term(1),
            index: Index(index),
        };
        let groups = [1, 2, 3, 4].map(GroupId);
        let [waiting, wrong, behind, _other] = groups;
        let engine = open();
        for group in groups {
            let applied = SnapshotMeta {
                position: at(1),
                ..SnapshotMeta::default()
            };
            let state = Mvcc::open(engine.clone(), group).unwrap();
            state.apply(&[ApplyItem::Noop], applied).unwrap();
        }
        engine.checkpoint().unwrap();
        drop(engine);
        SledStore::quarantine(volume.path()).unwrap();
        let engine = open();
        engine.distrust_quarantined(wrong).unwrap();
        let [fitting, trimmed] = [1, 2].map(|index| RecoveredGroup {
            log_start: at(index),
            ..RecoveredGroup::default()
        });
        let logs = [(waiting, &fitting), (wrong, &fitting), (behind, &trimmed)];
        assert!(salvage(&engine, volume.path(), &SalvageScope::Waiting(logs.into())).unwrap());
        let applied = |group| Mvcc::open(engine.clone(), group).unwrap().applied().position.index.0;
        assert_eq!(groups.map(applied), [1, 0, 0, 0]);
    }
}
