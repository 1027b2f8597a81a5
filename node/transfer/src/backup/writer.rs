//! Tells the location that this cluster is alive, and the user that another one is.

use std::collections::BTreeMap;
use std::time::Duration;

use althing_backup::checkpoints;
use althing_backup::manifest::Mark;
use althing_backup::storage::Storage;
use althing_backup::writers::{ANNOUNCE_SECONDS, BackupWriter};
use tracing::warn;

use super::follower_status::FollowerStatus;
use super::now;
use crate::error::TransferError;

/// How soon a continuous backup announces itself after its first save, or after a failure.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Returns the conflict with another cluster, if there is one. The backup is there even if this fails.
pub(super) async fn announce(storage: &Storage, writer: &BackupWriter) -> Option<String> {
    let announced = writer.announce(storage, now()).await;
    let conflict = announced
        .map_err(|error| warn!("other writers are not looked for: {error}"))
        .ok()??;
    warn!("{conflict}");
    Some(conflict)
}

/// Never ends. A cluster whose backups are refused announces nothing.
pub(super) async fn announce_regularly(
    storage: &Storage,
    status: &FollowerStatus,
    writer: impl AsyncFn() -> Result<BackupWriter, TransferError>,
) -> Result<(), TransferError> {
    loop {
        let mut pause = RETRY_INTERVAL;
        let has_saved = !status.state().saved.is_empty();
        if has_saved && let Ok(writer) = writer().await {
            let conflict = announce(storage, &writer.continuous()).await;
            status.state().conflict = conflict;
            pause = Duration::from_secs(ANNOUNCE_SECONDS);
        }
        tokio::time::sleep(pause).await;
    }
}

/// Records until when these backups were current, and returns whether that has worked. They are there even if not.
pub(super) async fn checkpoint(
    storage: &Storage,
    cluster: &str,
    name: Option<&str>,
    saved: &BTreeMap<u32, Mark>,
) -> bool {
    let recorded = checkpoints::record(storage, cluster, name, saved).await;
    recorded
        .map_err(|error| warn!("times after the last change cannot be restored: {error}"))
        .is_ok()
}

/// Never ends.
pub(super) async fn checkpoint_regularly(
    storage: &Storage,
    status: &FollowerStatus,
    name: Option<&str>,
    every: Duration,
) -> Result<(), TransferError> {
    loop {
        tokio::time::sleep(every).await;
        let cluster = status.state().cluster.clone();
        let saved = status.state().saved.clone();
        if !saved.is_empty() && checkpoint(storage, &cluster, name, &saved).await {
            saved
                .iter()
                .for_each(|(id, mark)| status.state().extend(*id, mark.time));
        }
    }
}
