//! Copies the intact groups out of a store whose damage is not one that [`althing_store::repair`] mends, such as a table of leases.

use althing_raft::ids::{GroupId, Index};
use althing_store::{Mvcc, SledOptions, SledStore, StateStore, StoreError};
use std::path::Path;

/// The old store is read once, so a cache does not help.
const OPTIONS: SledOptions = SledOptions { cache_bytes: 8 << 20 };
/// Free bytes that the volume needs for each byte of a group: sled must never meet a full disk.
const ROOM_FACTOR: u64 = 3;
const ROOM_MIN: u64 = 16 << 20;

/// Repeating it is harmless. `volume` is a directory on the volume.
///
/// # Errors
/// If the disk fails.
pub(super) fn salvage(engine: &SledStore, volume: &Path) -> Result<(), StoreError> {
    if althing_store::has_spinning_thread() {
        return Ok(());
    }
    let Some(old) = unless_damaged(engine.open_quarantined(OPTIONS))?.flatten() else {
        return Ok(());
    };
    for group in unless_damaged(althing_store::groups(&old))?.unwrap_or_default() {
        unless_damaged(copy(&old, engine, group, volume))?;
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

fn copy(old: &SledStore, new: &SledStore, group: GroupId, volume: &Path) -> Result<(), StoreError> {
    let target = Mvcc::open(new.clone(), group)?;
    if target.applied().position.index > Index::ZERO {
        return Ok(());
    }
    let source = Mvcc::open(old.clone(), group)?;
    let free = rustix::fs::statvfs(volume).map_or(0, |stat| stat.f_bavail * stat.f_frsize);
    if free < ROOM_MIN + source.rows_size().in_use * ROOM_FACTOR {
        tracing::warn!(%group, free, "the volume has no room to copy a shard from the damaged store");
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
