//! Closes a tenant whose home passes to another site: `althing_admin::closure` has the contract.

use super::Context;
use super::error::ApiError;
use super::migration::unsealed;
use super::tenants::{CLOSE_TIMEOUT, UpdatedMap, info};
use crate::clock::wall_seconds;
use althing_admin::Problem;
use althing_admin::closure::{CLOSURE_PATH, ClosureRequest, ClosureStep};
use althing_admin::tenants::TenantInfo;
use althing_routing::keyspace::KeyspaceRouter;
use althing_shard::map::{KeyspaceId, RouteTable};
use althing_shard::meta::tenants::{TenantChange, TenantError, TenantMap};
use althing_store::ops::Revision;
use althing_store::{FREEZE_BIT, KeyspaceError};
use axum::Json;
use axum::extract::{Path, State};
use std::sync::Arc;

struct ClosingKeyspace<'a> {
    context: &'a Context,
    name: &'a str,
    id: KeyspaceId,
}

impl ClosingKeyspace<'_> {
    async fn update(
        &self,
        step: impl Fn(TenantMap<'_>) -> Result<TenantChange, TenantError> + Sync,
    ) -> Result<UpdatedMap, ApiError> {
        let checked = |map: TenantMap<'_>| map.check_closable(self.name, self.id).and_then(|()| step(map));
        self.context.update(&checked).await
    }

    /// With every shard that it has by now.
    async fn routes(&self) -> Result<Arc<RouteTable>, ApiError> {
        let table = self.context.present_map().await?.table(self.id).cloned();
        table.ok_or_else(|| unsealed(self.name, &KeyspaceError::Stopped))
    }

    /// A freeze that is repeated has its whole time again.
    async fn take(&self, generation: u64, step: ClosureStep) -> Result<UpdatedMap, ApiError> {
        let (id, router) = (self.id, KeyspaceRouter::new(self.id, &self.context.layer));
        let stalled = |error: KeyspaceError| unsealed(self.name, &error);
        let frozen = |updated: &UpdatedMap| updated.tenants().closure(id).filter(|one| one.closed_at.is_none());
        match step {
            ClosureStep::Freeze | ClosureStep::Fence => {
                let is_fenced = step == ClosureStep::Fence;
                let updated = self.update(|map| map.begin_closure(id, generation, is_fenced)).await?;
                if let Some(closure) = frozen(&updated) {
                    self.context.renewals.renew(id, self.context.clock.now());
                    let (routes, seal) = (self.routes().await?, closure.operation | FREEZE_BIT);
                    router.seal(&routes, seal).await.map_err(stalled)?;
                }
                Ok(updated)
            }
            ClosureStep::Close {
                operation,
                saved_revision,
            } => {
                let sealing = self.update(|map| Ok(map.seal_closure(id, operation))).await?;
                if frozen(&sealing).is_none_or(|closure| closure.operation != operation) {
                    return Ok(sealing);
                }
                let routes = self.routes().await?;
                if router.close_frozen(&routes, operation).await.map_err(stalled)? > Revision(saved_revision) {
                    return self
                        .update(|map| map.abandon_closure(id, operation, wall_seconds()))
                        .await;
                }
                self.update(|map| map.end_closure(id, operation, saved_revision, wall_seconds()))
                    .await
            }
            ClosureStep::Force => {
                let updated = self
                    .update(|map| map.force_closure(id, generation, wall_seconds()))
                    .await?;
                if let Some((closure, routes)) = updated.tenants().closure(id).zip(self.routes().await.ok()) {
                    router.seal_reachable(&routes, closure.operation, CLOSE_TIMEOUT).await;
                }
                Ok(updated)
            }
            ClosureStep::Reopen => self.update(|map| map.reopen(id, generation)).await,
            ClosureStep::Discard => self.update(|map| map.discard_closed(id, generation)).await,
            ClosureStep::Open => self.update(|map| Ok(map.open(id))).await,
        }
    }
}

/// Freezes or closes a tenant whose home passes to another site, opens it again, or drops the keys that it has kept; or opens a new one
#[utoipa::path(post, path = CLOSURE_PATH, request_body = ClosureRequest,
    params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "the tenant as it is now", body = TenantInfo),
    (status = 400, description = "the name has another keyspace, or an upgrade is under way", body = Problem),
    (status = 409, description = "the tenant is deleted, or has moved", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time, or something else has to end first", body = Problem),
))]
pub(super) async fn close_tenant(
    State(context): State<Context>,
    Path(name): Path<String>,
    Json(request): Json<ClosureRequest>,
) -> Result<Json<TenantInfo>, ApiError> {
    let keyspace = ClosingKeyspace {
        context: &context,
        name: &name,
        id: KeyspaceId(request.keyspace_id),
    };
    let updated = keyspace.take(request.generation, request.step).await?;
    let (id, _) = updated
        .state
        .keyspace(&name)
        .expect("invariant: no step frees the name");
    tracing::info!(keyspace = name, step = ?request.step, "a step of a tenant's closure");
    Ok(Json(info(updated.tenants(), id)))
}
