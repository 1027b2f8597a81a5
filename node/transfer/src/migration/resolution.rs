//! What a person decides about a switch whose other end is lost. Each decision asks one cluster alone, and may be repeated.

use althing_admin::migration::{DepartureAction, DeparturePhase, MigrationState, PreparationAction};
use althing_admin::staging::LoadPhase;
use althing_admin::tenants::TenantPhase;
use althing_admin::transfer::TransferReport;
use althing_backup::Revision;
use althing_backup::target::admin::AdminTarget;
use althing_backup::target::stage::Stage;
use jiff::Timestamp;

use super::{SwitchNote, moved_keyspace, report};
use crate::endpoints::Endpoints;
use crate::error::TransferError;
use crate::frontend::say_if_slow;

const ASK_BOTH: &str = "if source and target both answer, run the migration with --cancel, which loses nothing. To drop the keys all the same, add --accept-loss";

/// A person's decision about an interrupted switch between two clusters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SwitchResolution {
    /// At the target: the copy serves, if it has all writes up to the start of the switch.
    ServeCopy,
    /// The same, although it may lack the last writes, and its leases may expire at once.
    ServeUnfinishedCopy,
    /// At the target: the copy never serves.
    DropCopy,
    /// At the source: the tenant serves again, unless it is handed over.
    ReopenSource,
    /// At the source: the tenant never serves there again, and its keys are dropped.
    DropSource,
}

/// Carries a decision out at the cluster that it is for. Keys that may be the tenant's last are dropped only if a person `accepts_loss`.
pub async fn resolve(
    endpoints: &Endpoints,
    resolution: SwitchResolution,
    accepts_loss: bool,
) -> Result<TransferReport, TransferError> {
    let cluster = moved_keyspace(endpoints)?;
    let state = say_if_slow(
        cluster.migration(),
        "waits for the leader of the cluster; check --admin",
    )
    .await?;
    match resolution {
        SwitchResolution::ServeCopy => serve_copy(cluster, &state, false).await,
        SwitchResolution::ServeUnfinishedCopy => serve_copy(cluster, &state, true).await,
        SwitchResolution::DropCopy => drop_copy(&cluster, &state, accepts_loss).await,
        SwitchResolution::ReopenSource => reopen_source(&cluster, &state).await,
        SwitchResolution::DropSource => drop_source(&cluster, &state, accepts_loss).await,
    }
}

pub(super) fn serves(state: &MigrationState) -> bool {
    state.departure.is_none() && state.tenant.iter().any(|tenant| tenant.phase == TenantPhase::Live)
}

fn unchanged(why: &str, advice: &str) -> TransferError {
    TransferError::refusal(format!("{why}; nothing was changed\n  {advice}"))
}

/// The id of the load that is to get the name, and whether it is prepared. Only its mover knows how to lift an etcd's fence.
fn copy_of_cluster(state: &MigrationState, keyspace: &str) -> Result<Option<(u32, bool)>, TransferError> {
    let Some(load) = &state.load else { return Ok(None) };
    if let Some(Ok(SwitchNote::Etcd { .. })) = load.note.as_deref().map(serde_json::from_str) {
        let why = format!("{keyspace} comes from an etcd, which may be fenced");
        return Err(unchanged(&why, "run the migration again, or with --cancel"));
    }
    Ok(Some((load.id, load.note.is_some())))
}

async fn serve_copy(
    target: AdminTarget,
    state: &MigrationState,
    may_lack_writes: bool,
) -> Result<TransferReport, TransferError> {
    let keyspace = target.keyspace.clone();
    let id = match copy_of_cluster(state, &keyspace)? {
        Some((id, true)) => id,
        None if serves(state) => {
            return Ok(report(
                &keyspace,
                true,
                format!("{keyspace} serves in this cluster already"),
            ));
        }
        Some((_, false)) | None => {
            let why =
                format!("no switch of {keyspace} into this cluster has begun, so its source may never have stopped");
            return Err(unchanged(
                &why,
                "check that this is the target; then cancel the migration, and restore a backup",
            ));
        }
    };
    let stage = Stage::new(target);
    if stage.adopt(id).await?.phase == LoadPhase::Filling {
        if !may_lack_writes {
            let why = format!(
                "the copy of {keyspace} may lack the last second of writes, and its leases may expire at once, with their keys"
            );
            return Err(unchanged(&why, "to accept that, use --resolve serve-unfinished-copy"));
        }
        stage
            .end_unfinished(Timestamp::now().as_duration().unsigned_abs())
            .await?;
    }
    let revision = stage.swap(Revision(0)).await?;
    let revision = revision.ok_or_else(|| TransferError::new("the members have not swapped the copy in; try again"))?;
    Ok(TransferReport {
        revision: Some(revision.0),
        ..report(
            &keyspace,
            true,
            format!("the copy of {keyspace} serves, and goes on from revision {revision}"),
        )
    })
}

/// A load that is not prepared stays: it may be a restore's, and no switch lets it serve.
async fn drop_copy(
    target: &AdminTarget,
    state: &MigrationState,
    accepts_loss: bool,
) -> Result<TransferReport, TransferError> {
    let keyspace = &target.keyspace;
    let dropped = if let Some((id, true)) = copy_of_cluster(state, keyspace)? {
        if !accepts_loss {
            let why = format!("if its source has handed {keyspace} over, only this copy can ever serve it");
            return Err(unchanged(&why, ASK_BOTH));
        }
        target.prepare(PreparationAction::Abort(id)).await?;
        target.prepare(PreparationAction::Release(id)).await?;
        format!("the copy of {keyspace} is dropped")
    } else if let Some(left) = &state.departure {
        let why = format!("this cluster is the source of {keyspace}");
        return Err(unchanged(&why, &format!("name the target, {}", left.to_name)));
    } else {
        format!("this cluster has no copy of {keyspace} that could serve; nothing was changed")
    };
    if serves(&target.migration().await?) {
        let why = format!("{keyspace} serves in this cluster");
        return Err(unchanged(
            &why,
            "check that this is the target; if so, it has the tenant",
        ));
    }
    Ok(report(keyspace, false, dropped))
}

async fn reopen_source(source: &AdminTarget, state: &MigrationState) -> Result<TransferReport, TransferError> {
    let keyspace = &source.keyspace;
    let after = match &state.departure {
        Some(left) => source.depart(DepartureAction::Thaw(left.operation)).await?,
        None => state.clone(),
    };
    match &after.departure {
        None if serves(&after) => Ok(report(keyspace, false, format!("{keyspace} serves in this cluster"))),
        None => Err(no_departure(keyspace)),
        Some(left) => {
            let why = format!(
                "{keyspace} is handed over to {}, and never serves here again",
                left.to_name
            );
            Err(unchanged(&why, "if that cluster is lost, restore the tenant's backup"))
        }
    }
}

fn no_departure(keyspace: &str) -> TransferError {
    unchanged(
        &format!("this cluster does not keep {keyspace} closed for a switch"),
        "check that it is the source",
    )
}

async fn drop_source(
    source: &AdminTarget,
    state: &MigrationState,
    accepts_loss: bool,
) -> Result<TransferReport, TransferError> {
    let keyspace = &source.keyspace;
    // Any other freeze is that of a switch that may still be under way, and ends by itself.
    let left = state
        .departure
        .as_ref()
        .filter(|left| left.is_in_doubt || left.phase != DeparturePhase::Frozen);
    let left = left.ok_or_else(|| no_departure(keyspace))?;
    if !accepts_loss && left.phase != DeparturePhase::Moved {
        let why = format!(
            "unless {} or a third cluster serves {keyspace}, these are its last keys",
            left.to_name
        );
        return Err(unchanged(&why, ASK_BOTH));
    }
    source.depart(DepartureAction::HandOver(left.operation)).await?;
    match source.depart(DepartureAction::Confirm(left.operation)).await?.departure {
        Some(gone) if gone.phase == DeparturePhase::Moved => Ok(report(
            keyspace,
            true,
            format!("this cluster drops the keys of {keyspace}, and keeps only its name"),
        )),
        Some(_) | None => Err(no_departure(keyspace)),
    }
}
