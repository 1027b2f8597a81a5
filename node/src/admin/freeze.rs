//! Freezes a keyspace, so that a backup has its last write, and thaws it.

use super::Context;
use super::error::{ApiError, refuse};
use super::layout::keyspace_status;
use althing_admin::{KeyspaceStatus, Problem, ProblemReason, paths};
use althing_routing::keyspace::KeyspaceRouter;
use althing_shard::meta::tenants::TenantMap;
use axum::Json;
use axum::extract::{Path, State};

/// Has a keyspace refuse writes and changes of users while it can still be read; repeating it changes nothing
#[utoipa::path(post, path = paths::FREEZE, params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "no further write takes effect", body = KeyspaceStatus),
    (status = 404, description = "no such keyspace", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time, its shards are changing, or an upgrade is under way; some shards may refuse writes already", body = Problem),
))]
pub(super) async fn freeze(
    State(context): State<Context>,
    Path(name): Path<String>,
) -> Result<Json<KeyspaceStatus>, ApiError> {
    let state = context.update(&|map| map.freeze_keyspace(&name)).await?.state;
    if let Some((id, record)) = state.keyspace(&name)
        && let Some(operation) = record.frozen
    {
        let frozen = KeyspaceRouter::new(id, &context.layer).freeze(operation).await;
        frozen.map_err(|error| refuse(ProblemReason::Unavailable, format!("{error}; ask again")))?;
        tracing::info!(keyspace = name, "a keyspace is frozen");
    }
    keyspace_status(&context, &state, &name).await
}

/// Lets a frozen keyspace take writes again, within a few seconds; repeating it changes nothing
#[utoipa::path(delete, path = paths::FREEZE, params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "the keyspace as it is now", body = KeyspaceStatus),
    (status = 404, description = "no such keyspace", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn thaw(
    State(context): State<Context>,
    Path(name): Path<String>,
) -> Result<Json<KeyspaceStatus>, ApiError> {
    let thaw = |map: TenantMap<'_>| {
        map.check_visible(&name)?;
        Ok(map.state().thaw_keyspace(&name)?.into())
    };
    let state = context.update(&thaw).await?.state;
    keyspace_status(&context, &state, &name).await
}
