//! Staged loads, up to the end of their keys: `althing_admin::staging` has the contract.

pub(super) mod swap;

use super::Context;
use super::error::{ApiError, refuse};
use super::layout::{check_leads, spec};
use super::load::{check_revisions, refused, refused_end};
use super::tenants::check_uid;
use crate::clock::wall_seconds;
use althing_admin::staging::{
    CHECKPOINT_PATH, COMPACT_PATH, CompactRequest, END_PATH, ENDED_LEASES_MAX, EndRequest, LOAD_PATH, LOADS_PATH,
    LoadCheckpoint, LoadPhase, PAGE_PATH, StageRequest, StagedLoad,
};
use althing_admin::{KeyspaceRequest, Problem, ProblemReason};
use althing_routing::keyspace::KeyspaceRouter;
use althing_routing::shard_map::ShardMap;
use althing_shard::map::{FeatureLevel, KeyspaceId};
use althing_shard::meta::MetaState;
use althing_shard::meta::tenants::{LoadSpec, TenantError, TenantMap, TenantState, load_name};
use althing_shard::route::ReadConsistency;
use althing_store::KeyspaceError;
use althing_store::load::{BATCH_BYTES, Change, LoadBatch};
use althing_store::ops::{KeyRange, LeaseId, OpError, Range, Revision};
use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use futures::future::join_all;
use std::sync::Arc;

/// Leases that are revoked at a time.
const REVOCATIONS_MAX: usize = 64;
/// That of a keyspace that never had a key.
const UNUSED_REVISION: Revision = Revision(1);

fn status(map: TenantMap<'_>, id: KeyspaceId) -> StagedLoad {
    let (tenant, mut status) = (map.tenant(id), StagedLoad::default());
    let has_ended = tenant.loaded_revision > 0;
    status.phase = match map.load(id) {
        Ok(_) if !has_ended => LoadPhase::Filling,
        Ok(load) if map.seal_of(load).is_some() => LoadPhase::Frozen,
        Ok(_) => LoadPhase::Ended,
        Err(_) if has_ended && matches!(tenant.state, TenantState::Live | TenantState::Deleted { .. }) => {
            LoadPhase::Swapped
        }
        Err(_) => LoadPhase::Cancelled,
    };
    (status.id, status.name, status.uid, status.revision) = (id.0, load_name(id), tenant.uid, tenant.loaded_revision);
    status
}

/// Renews a load that is under way or swapped, and returns it with the present map.
async fn renewed(context: &Context, id: KeyspaceId) -> Result<(StagedLoad, Arc<ShardMap>), ApiError> {
    check_leads(context)?;
    let present = context.present_map().await?;
    let map = context.tenants(&present);
    let status = status(map, id);
    if status.phase != LoadPhase::Swapped {
        map.load(id)?;
        context.renewals.renew(id, context.clock.now());
    }
    Ok((status, present))
}

/// The newest revision that any member has reported of a keyspace.
fn reported_revision(context: &Context, state: &MetaState, id: KeyspaceId) -> Revision {
    let (seen, shards) = (context.scheduler.seen(), state.shards_of(id));
    let members = seen.members.values();
    let reports = members.flat_map(|view| shards.iter().filter_map(|(group, _)| view.groups.get(group)));
    reports.map(|report| report.revision).max().unwrap_or_default()
}

fn has_had_keys() -> TenantError {
    let why =
        "it has had keys, and stays as it is; load a new one (--keyspace NAME), or roll it back (restore --replace)";
    TenantError::Invalid(why.to_owned())
}

/// Creates the hidden keyspace of a load, or finds the one of the same key
#[utoipa::path(post, path = LOADS_PATH, request_body = StageRequest, responses(
    (status = 200, description = "the load", body = StagedLoad),
    (status = 400, description = "the order is spent, or there is none and the keyspace has had keys", body = Problem),
    (status = 409, description = "the keyspace is not the expected one, or another tenant has the UID or the port", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time, or an upgrade or another load has to end first", body = Problem),
))]
pub(super) async fn stage_load(
    State(context): State<Context>,
    Json(request): Json<StageRequest>,
) -> Result<Json<StagedLoad>, ApiError> {
    check_uid(request.uid.as_deref())?;
    super::host_names::check_new_keyspace(&context, &request.keyspace, true).await?;
    let wanted = LoadSpec {
        layout: spec(request.layout.unwrap_or(KeyspaceRequest {
            shards: 1,
            ..KeyspaceRequest::default()
        }))?,
        keyspace: request.keyspace,
        key: request.key,
        uid: request.uid,
        replaces: request.replaces.map(KeyspaceId),
        is_move: request.is_move,
        standby_of: request.standby_of,
        needs_login: request.needs_login && context.shard_maps.current().tenants.level() >= FeatureLevel::CLOSED,
        order: request.order.map(|order| (order.id, order.holder)),
    };
    let stage = |map: TenantMap<'_>| {
        let change = map.stage(&wanted, |id| context.renewals.is_idle(id, context.clock.now()))?;
        // The swap would refuse it too, but only after the whole load.
        let is_used = |id: KeyspaceId| {
            !map.state().keyspaces[&id].loading && reported_revision(&context, map.state(), id) > UNUSED_REVISION
        };
        if wanted.order.is_none() && wanted.replaces.is_some_and(is_used) {
            return Err(has_had_keys());
        }
        Ok(change)
    };
    let updated = context.update(&stage).await?;
    let staged = updated.tenants().load_into(&wanted.keyspace);
    let (id, _) = staged.expect("invariant: it was there, or is staged now");
    context.renewals.renew(id, context.clock.now());
    tracing::info!(keyspace = wanted.keyspace, load = id.0, "a load is staged");
    Ok(Json(status(updated.tenants(), id)))
}

/// Keeps a load from expiring
#[utoipa::path(put, path = LOAD_PATH, params(("id" = u32, Path, description = "id of the load")), responses(
    (status = 200, description = "the load", body = StagedLoad),
    (status = 400, description = "it does not fit", body = Problem),
    (status = 404, description = "it was cancelled, or has expired", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
))]
pub(super) async fn renew_load(
    State(context): State<Context>,
    Path(id): Path<KeyspaceId>,
) -> Result<Json<StagedLoad>, ApiError> {
    Ok(Json(renewed(&context, id).await?.0))
}

/// Drops a load and ends its freeze, unless it is swapped; repeating it changes nothing
#[utoipa::path(delete, path = LOAD_PATH, params(("id" = u32, Path, description = "id of the load")), responses(
    (status = 200, description = "the load: cancelled, swapped, or as it was if a migration has prepared it", body = StagedLoad),
    (status = 421, description = "ask the leader", body = Problem),
))]
pub(super) async fn cancel_load(
    State(context): State<Context>,
    Path(id): Path<KeyspaceId>,
) -> Result<Json<StagedLoad>, ApiError> {
    let updated = context
        .update(&|map| Ok(map.cancel_load(id, None, wall_seconds())))
        .await?;
    Ok(Json(status(updated.tenants(), id)))
}

/// Drops the history of a load up to a revision
#[utoipa::path(post, path = COMPACT_PATH, request_body = CompactRequest,
    params(("id" = u32, Path, description = "id of the load")), responses(
    (status = 200, description = "the load", body = StagedLoad),
    (status = 404, description = "it was cancelled, or has expired", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
))]
pub(super) async fn compact_load(
    State(context): State<Context>,
    Path(id): Path<KeyspaceId>,
    Json(request): Json<CompactRequest>,
) -> Result<Json<StagedLoad>, ApiError> {
    check_revisions(request.revision, 0)?;
    let (status, _) = renewed(&context, id).await?;
    let router = KeyspaceRouter::for_loader(id, &context.layer);
    let compacted = router.compact_load(Revision(request.revision)).await;
    compacted.map(|()| Json(status)).map_err(|error| refused(&error))
}

/// Records how far a standby is, and drops its history up to there
#[utoipa::path(post, path = CHECKPOINT_PATH, request_body = LoadCheckpoint,
    params(("id" = u32, Path, description = "id of the load")), responses(
    (status = 200, description = "its newest checkpoint", body = LoadCheckpoint),
    (status = 400, description = "it is no standby", body = Problem),
    (status = 404, description = "it was cancelled, or has given way to another", body = Problem),
    (status = 409, description = "it has ended", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
))]
pub(super) async fn checkpoint_load(
    State(context): State<Context>,
    Path(id): Path<KeyspaceId>,
    Json(request): Json<LoadCheckpoint>,
) -> Result<Json<LoadCheckpoint>, ApiError> {
    check_revisions(request.revision.max(1), request.revision)?;
    let (_, present) = renewed(&context, id).await?;
    if context.tenants(&present).load(id)?.standby_of.is_none() {
        return Err(refuse(ProblemReason::Invalid, format!("load {id} is no standby")));
    }
    let router = KeyspaceRouter::for_loader(id, &context.layer);
    let common = router.checkpoint_load(Revision(request.revision)).await;
    let Revision(revision) = common.map_err(|error| refused(&error))?;
    Ok(Json(LoadCheckpoint { revision }))
}

/// Ends the keys of a load, and revokes leases that have ended at its source
#[utoipa::path(post, path = END_PATH, request_body = EndRequest,
    params(("id" = u32, Path, description = "id of the load")), responses(
    (status = 200, description = "the load", body = StagedLoad),
    (status = 400, description = "a key has a newer revision, or the load does not fit", body = Problem),
    (status = 404, description = "it was cancelled, or has expired", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
))]
pub(super) async fn end_load(
    State(context): State<Context>,
    Path(id): Path<KeyspaceId>,
    Json(request): Json<EndRequest>,
) -> Result<Json<StagedLoad>, ApiError> {
    check_revisions(request.revision, request.compacted)?;
    if request.ended_leases.len() > ENDED_LEASES_MAX {
        let why = format!("endedLeases: send at most {ENDED_LEASES_MAX} at a time");
        return Err(refuse(ProblemReason::Invalid, why));
    }
    let (mut load, _) = renewed(&context, id).await?;
    if load.phase == LoadPhase::Filling {
        load = end_keys(&context, id, Revision(request.revision), Revision(request.compacted)).await?;
    }
    if load.phase != LoadPhase::Swapped {
        let router = KeyspaceRouter::for_loader(id, &context.layer);
        for some in request.ended_leases.chunks(REVOCATIONS_MAX) {
            let revoked = join_all(Vec::from_iter(some.iter().map(|lease| router.revoke(LeaseId(*lease))))).await;
            let mut failures = revoked.into_iter().filter_map(Result::err);
            if let Some(failure) = failures.find(|failure| *failure != KeyspaceError::Op(OpError::LeaseNotFound)) {
                return Err(refused(&failure));
            }
        }
    }
    Ok(Json(load))
}

async fn end_keys(
    context: &Context,
    id: KeyspaceId,
    revision: Revision,
    compacted: Revision,
) -> Result<StagedLoad, ApiError> {
    let router = KeyspaceRouter::for_loader(id, &context.layer);
    let ended = router.end_staged(&context.scheduler, revision, compacted).await;
    ended.map_err(|error| refused_end(&error, revision.0))?;
    Ok(status(
        context.update(&|map| map.end_load(id, revision.0)).await?.tenants(),
        id,
    ))
}

/// The next keys of a load: at its revision if it has ended, else as they are
#[utoipa::path(post, path = PAGE_PATH,
    request_body(content = Vec<u8>, content_type = "application/octet-stream", description = "the last key of the page before, or nothing"),
    params(("id" = u32, Path, description = "id of the load")), responses(
    (status = 200, description = "a batch in the encoding of backups; an empty one is the end", body = Vec<u8>),
    (status = 404, description = "it was cancelled, or has expired", body = Problem),
    (status = 409, description = "it is swapped, or still takes keys during an upgrade", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
))]
pub(super) async fn load_page(
    State(context): State<Context>,
    Path(id): Path<KeyspaceId>,
    after: Bytes,
) -> Result<Bytes, ApiError> {
    let (load, _) = renewed(&context, id).await?;
    let (router, keys) = (
        KeyspaceRouter::for_loader(id, &context.layer),
        KeyRange::From([&after[..], b"\0"].concat().into()),
    );
    let found = if matches!(load.phase, LoadPhase::Ended | LoadPhase::Frozen) {
        let range = Range {
            revision: Some(Revision(load.revision)),
            bytes_max: Some(BATCH_BYTES as u64),
            ..Range::of(keys)
        };
        router
            .range(range, ReadConsistency::Linearizable)
            .await
            .map(|(_, found)| found)
    } else if load.phase == LoadPhase::Filling {
        router.loaded_page(keys, BATCH_BYTES as u64).await
    } else {
        return Err(refuse(ProblemReason::Conflict, "this load cannot be read now"));
    };
    let found = found.map_err(|error| refused(&error))?;
    let batch = LoadBatch {
        leases: Vec::new(),
        changes: found.kvs.into_iter().map(Change::Put).collect(),
    };
    Ok(batch.encode())
}
