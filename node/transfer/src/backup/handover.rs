//! Saves a tenant up to its last write and closes it, by the protocol of `althing_admin::closure`.

use std::cell::Cell;
use std::time::Duration;

use althing_admin::closure::{ClosureRequest, ClosureStep};
use althing_admin::staging::FREEZE_SECONDS_MAX;
use althing_admin::tenants::TenantInfo;
use althing_backup::BackupError;
use althing_backup::manifest::Writer;
use althing_backup::source::Head;
use althing_backup::storage::Storage;
use althing_backup::work::backup::{Backups, FullBackupTurns};

use super::{BackupMode, BackupRequest, BackupRun, BackupScope};
use crate::endpoints::Endpoints;
use crate::error::TransferError;
use crate::frontend::Frontend;
use crate::location::BackupLocation;

/// The writer of a tenant that has no backup yet. It deletes nothing.
const WRITER: &str = "promotion";

/// After a failure the tenant serves on, at the latest when its freeze has expired. One that `is_forced` away takes no write again.
pub(crate) async fn save_and_close(
    (location, storage): (&BackupLocation, &Storage),
    endpoints: &Endpoints,
    frontend: &dyn Frontend,
    tenant: &TenantInfo,
    generation: u64,
    is_forced: bool,
) -> Result<(), TransferError> {
    let (keys, target) = (location.keys()?, endpoints.target()?);
    let request = BackupRequest {
        location: location.clone(),
        scope: BackupScope::Cluster,
        mode: BackupMode::Changes,
        full_every: Duration::MAX,
        writer: Writer::new(Some(WRITER.to_owned()), None),
    };
    let run = BackupRun {
        turns: FullBackupTurns::default(),
        request: &request,
        storage,
        key: keys.first(),
        frontend,
    };
    let connected = run.identify(endpoints.source().await?, endpoints, &tenant.name).await?;
    if connected.head.keyspace_id != Some(tenant.keyspace_id) {
        return Err(TransferError::new("another keyspace of this name answers"));
    }
    let backups = run.backups(&connected, &|_| {});
    let mut stored = backups.stored().await?;
    // Its segments follow the full backups of the cluster's schedule, whose retention ends them.
    let writer = stored.last_writer();
    let backups = Backups {
        writer: writer.as_ref().unwrap_or(&request.writer),
        ..backups
    };
    let take = |step: ClosureStep| {
        target.closure(ClosureRequest {
            keyspace_id: tenant.keyspace_id,
            generation,
            step,
        })
    };
    let frozen = Cell::new(None);
    let freeze = async {
        frozen.set(
            take(if is_forced {
                ClosureStep::Fence
            } else {
                ClosureStep::Freeze
            })
            .await?,
        );
        Ok::<_, BackupError>(())
    };
    let saved = async {
        let revision = backups.last_changes(&mut stored, freeze).await?;
        let last = Head {
            revision,
            ..connected.head.clone()
        };
        backups.mark_end(&stored, &last).await?;
        Ok::<_, BackupError>(revision)
    };
    let saved = saved.await;
    let Some(frozen) = frozen.get().filter(|_| saved.is_ok() || !is_forced) else {
        return Ok(saved.map(drop)?);
    };
    let close = ClosureStep::Close {
        operation: frozen.operation,
        // Below each revision, so that it is thawed.
        saved_revision: saved.as_ref().map_or(-1, |revision| revision.0),
    };
    let closure = take(close).await;
    saved?;
    match closure?.and_then(|closure| closure.closed_at) {
        Some(_) => Ok(()),
        None => Err(TransferError::new(format!(
            "its last changes were not saved within the {FREEZE_SECONDS_MAX} s of a freeze"
        ))),
    }
}
