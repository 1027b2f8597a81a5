//! Thaws a keyspace. Loads and moves end their own freezes, but a volume may have one that nothing ends.

use super::Context;
use super::error::ApiError;
use super::layout::keyspace_status;
use althing_admin::{KeyspaceStatus, Problem, paths};
use althing_shard::meta::tenants::TenantMap;
use axum::Json;
use axum::extract::{Path, State};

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
