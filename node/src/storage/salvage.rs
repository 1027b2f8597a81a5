//! Copies the intact groups out of a store whose damage is not one that [`althing_store::repair`] mends, such as a table of leases.

use althing_raft::ids::{GroupId, Index, LogPosition};
use althing_routing::replicas::rebuild::splits_or_merges;
use althing_store::{Mvcc, SledOptions, SledStore, StateStore, StoreError};
use althing_wal::RecoveredGroup;
use std::path::Path;

/// The old store is read once, so a cache does not help.
const OPTIONS: SledOptions = SledOptions { cache_bytes: 8 << 20 };
/// Free bytes that the volume needs for each byte of a group: sled must never meet a full disk.
const ROOM_FACTOR: u64 = 3;
const ROOM_MIN: u64 = 16 << 20;

/// Whether a state that has lain in quarantine since an earlier start can go on with this log. Other groups have gone on meanwhile,
/// so it must not split or merge again.
pub(super) fn continues(log: &RecoveredGroup, applied: LogPosition) -> bool {
    let has_it = applied == log.log_start || log.entries.iter().any(|entry| entry.position() == applied);
    let mut later = log
        .entries
        .iter()
        .filter(|entry| entry.position().index > applied.index);
    has_it && !later.any(splits_or_merges)
}

/// Copies the groups that are `wanted` with what they have applied. Repeating it is harmless. `volume` is a directory on the volume.
///
/// # Errors
/// If the disk fails.
pub(super) fn salvage(
    engine: &SledStore,
    volume: &Path,
    wanted: &dyn Fn(GroupId, LogPosition) -> bool,
) -> Result<(), StoreError> {
    if althing_store::has_spinning_thread() {
        return Ok(());
    }
    let Some(old) = unless_damaged(engine.open_quarantined(OPTIONS))?.flatten() else {
        return Ok(());
    };
    for group in unless_damaged(althing_store::groups(&old))?.unwrap_or_default() {
        unless_damaged(copy(&old, engine, group, volume, wanted))?;
    }
    engine.checkpoint()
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

fn copy(
    old: &SledStore,
    new: &SledStore,
    group: GroupId,
    volume: &Path,
    wanted: &dyn Fn(GroupId, LogPosition) -> bool,
) -> Result<(), StoreError> {
    let target = Mvcc::open(new.clone(), group)?;
    if target.applied().position.index > Index::ZERO {
        return Ok(());
    }
    let source = Mvcc::open(old.clone(), group)?;
    if !wanted(group, source.applied().position) {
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
