//! The end of a staged load: the keyspace that serves is frozen, closed and replaced.

use super::{UNUSED_REVISION, end_keys, has_had_keys, renewed, reported_revision, status};
use crate::admin::Context;
use crate::admin::error::{ApiError, conducted, refuse};
use crate::admin::load::{protection, refused};
use crate::admin::tenants::CLOSE_TIMEOUT;
use crate::clock::{wall_seconds, wall_time};
use althing_admin::staging::{FREEZE_PATH, FreezeRequest, LoadPhase, SWAP_PATH, StagedLoad, SwapRequest};
use althing_admin::{Problem, ProblemReason};
use althing_routing::keyspace::KeyspaceRouter;
use althing_shard::map::KeyspaceId;
use althing_shard::meta::tenants::{ClosedShards, LoadFailure, TenantMap};
use althing_store::load::revision_after;
use althing_store::ops::Revision;
use axum::Json;
use axum::extract::{Path, State};
use std::time::Duration;

/// How long a load that exceeds its quota is watched: it may still be sweeping its history. Members report every second.
const QUOTA_WAIT: Duration = Duration::from_secs(5);
const REPORT_POLL: Duration = Duration::from_millis(100);

/// Cancels a load whose keyspace would refuse its first put.
pub(in crate::admin) async fn check_quota(
    context: &Context,
    map: TenantMap<'_>,
    id: KeyspaceId,
) -> Result<(), ApiError> {
    let Some(quota) = map.load_quota(id) else { return Ok(()) };
    let (ended, began) = (Revision(map.tenant(id).loaded_revision), context.clock.now());
    let reported = || -> Option<u64> {
        let (seen, present) = (context.scheduler.seen(), context.shard_maps.current());
        let leaders = seen.leaders(|member| seen.members[&member].heard > Some(began));
        let reports = present
            .table(id)?
            .shards()
            .iter()
            .map(|route| leaders.get(&route.group));
        reports
            .map(|report| report.and_then(|(_, report)| (report.revision >= ended).then_some(report.bytes)))
            .sum()
    };
    let (mut first, mut last) = (None, None);
    while context.clock.now().since(began) < QUOTA_WAIT {
        last = reported();
        if last.is_some_and(|bytes| bytes < quota) {
            return Ok(());
        }
        first = first.or(last);
        tokio::time::sleep(REPORT_POLL).await;
    }
    if last.is_none() || last != first {
        return Err(refuse(
            ProblemReason::Unavailable,
            "the size of the load is not known yet; ask again",
        ));
    }
    let failure = LoadFailure::Quota(quota);
    context
        .update(&|map| Ok(map.cancel_load(id, Some(failure.clone()), wall_seconds())))
        .await?;
    Err(refuse(ProblemReason::Invalid, failure.to_string()))
}

/// Gives the shards of a keyspace a seal. Returns their newest revision; `None` if that was left undone, because the keyspace is itself
/// being loaded or the load `is_forced`.
async fn seal(
    context: &Context,
    (id, operation): (KeyspaceId, u64),
    is_forced: bool,
) -> Result<Option<Revision>, ApiError> {
    let map = context.shard_maps.latest().map_err(|error| conducted(&error))?;
    let Some(table) = map.table(id).filter(|table| !table.loading) else {
        return Ok(None);
    };
    let router = KeyspaceRouter::new(id, &context.layer);
    if is_forced {
        router.seal_reachable(table, operation, CLOSE_TIMEOUT).await;
        return Ok(None);
    }
    let why = if table.is_settled(&map.state) {
        match router.seal(table, operation).await {
            Ok(newest) => return Ok(Some(newest)),
            Err(error) => error.to_string(),
        }
    } else {
        "they are being split or merged".to_owned()
    };
    let why =
        format!("the shards of the keyspace do not stop their writes: {why}. If they are lost, force the rollback");
    Err(refuse(ProblemReason::Unavailable, why))
}

/// Checks that a load fits its quota, and has the keyspace that it replaces refuse writes for some seconds
#[utoipa::path(post, path = FREEZE_PATH, request_body = FreezeRequest,
    params(("id" = u32, Path, description = "id of the load")), responses(
    (status = 200, description = "the load", body = StagedLoad),
    (status = 400, description = "it does not fit, and is cancelled", body = Problem),
    (status = 404, description = "it was cancelled, or has expired", body = Problem),
    (status = 409, description = "it has not ended, or the keyspace is not the expected one", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "shards are changing, or do not respond", body = Problem),
))]
pub(in crate::admin) async fn freeze_load(
    State(context): State<Context>,
    Path(id): Path<KeyspaceId>,
    Json(request): Json<FreezeRequest>,
) -> Result<Json<StagedLoad>, ApiError> {
    let (load, present) = renewed(&context, id).await?;
    if load.phase == LoadPhase::Swapped {
        return Ok(Json(load));
    }
    if load.phase == LoadPhase::Ended && !context.tenants(&present).is_prepared(id) {
        check_quota(&context, context.tenants(&present), id).await?;
    }
    let updated = context.update(&|map| map.freeze(id, request.force)).await?;
    let map = updated.tenants();
    if let Some(frozen @ (replaced, _)) = map.seal_of(map.load(id)?) {
        seal(&context, frozen, request.force).await?;
        if request.keep_users {
            let [to, from] = [id, replaced].map(|id| KeyspaceRouter::new(id, &context.layer));
            to.copy_users(&from).await.map_err(|error| refused(&error))?;
        }
    } else if map.load(id)?.replaces.is_none() {
        // A move must hear of a refusal before its source hands the tenant over.
        protection::settle(&context, map, id).await?;
    }
    Ok(Json(status(map, id)))
}

/// Closes the frozen keyspace, and puts the load in its place; repeating it changes nothing
#[utoipa::path(post, path = SWAP_PATH, request_body = SwapRequest,
    params(("id" = u32, Path, description = "id of the load")), responses(
    (status = 200, description = "the load: swapped, or to be frozen again", body = StagedLoad),
    (status = 400, description = "keys that needed a login would be open; or there is no order, and the keyspace has had keys, which cancels the load", body = Problem),
    (status = 404, description = "it was cancelled, or has expired", body = Problem),
    (status = 409, description = "the keyspace is not the expected one", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "shards do not respond", body = Problem),
))]
pub(in crate::admin) async fn swap_load(
    State(context): State<Context>,
    Path(id): Path<KeyspaceId>,
    Json(request): Json<SwapRequest>,
) -> Result<Json<StagedLoad>, ApiError> {
    let (before, _) = renewed(&context, id).await?;
    if before.phase == LoadPhase::Swapped {
        return Ok(Json(before));
    }
    let closing = context.update(&|map| map.close(id)).await?;
    let map = closing.tenants();
    let (load, mut closed) = (map.load(id)?, ClosedShards::Unknown);
    if load.replaces.is_none() || map.seal_of(load).is_some() {
        protection::settle(&context, map, id).await?;
    }
    if let Some(replaced) = load.replaces {
        let Some(wanted @ (_, operation)) = map.seal_of(load) else {
            return Ok(Json(status(map, id)));
        };
        let newest = seal(&context, wanted, load.is_forced).await?;
        if load.order.is_none() && newest > Some(UNUSED_REVISION) {
            context
                .update(&|map| Ok(map.cancel_load(id, None, wall_seconds())))
                .await?;
            return Err(has_had_keys().into());
        }
        if newest > Some(UNUSED_REVISION.max(Revision(request.saved_revision))) {
            tracing::info!(load = id.0, "a swap waits for a write that is not saved");
            let thawed = context.update(&|map| Ok(map.thaw(id, operation))).await?;
            return Ok(Json(status(thawed.tenants(), id)));
        }
        closed = newest.map_or(closed, |_| ClosedShards::All(operation));
        // Headers of several shards show the sequencer's revision, which may be beyond all of theirs.
        let shown = newest.unwrap_or_else(|| reported_revision(&context, map.state(), replaced));
        let shown = shown.max(Revision(request.saved_revision));
        if load.order.is_some() && shown.0 >= before.revision {
            let revision = revision_after(shown, wall_time());
            end_keys(&context, id, revision, revision).await?;
        }
    }
    let swapped = context.update(&|map| map.swap(id, closed)).await?;
    tracing::info!(load = id.0, uid = before.uid, "a load is swapped in");
    Ok(Json(status(swapped.tenants(), id)))
}
