//! Tenants, their deletion, and orders: `althing_admin::tenants` has the contract.

use super::Context;
use super::audit::PurgeAudit;
use super::error::{ApiError, conducted, refuse};
use super::layout::{check_leads, no_map_yet};
use crate::clock::wall_seconds;
use althing_admin::closure::Closure;
use althing_admin::staging::StandbyLoad;
use althing_admin::tenants::{
    DELETION_PATH, DeletionRequest, GRACE_SECONDS_MAX, LIST_PATH, ORDERS_PATH, Order, OrderState, PLATFORM_TOKEN_PATH,
    PlatformToken, PurgedTenant, REVOCATION_PATH, RevocationRequest, TenantInfo, TenantList, TenantPhase,
    parse_state_id,
};
use althing_admin::{Problem, ProblemReason};
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::keyspace::KeyspaceRouter;
use althing_routing::shard_map::ShardMap;
use althing_shard::map::{KeyspaceId, KeyspaceState};
use althing_shard::meta::MetaState;
use althing_shard::meta::tenants::{
    DepartureState, ErasureRecord, OrderOutcome, OrderRecord, TenantChange, TenantError, TenantMap, TenantRows,
    TenantState,
};
use althing_shard::scheduler::Limits;
use axum::Json;
use axum::extract::{Path, Query, State};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// How long one attempt waits for shards that may be lost: about an election.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

/// How long a revocation waits for its shard: less than its caller waits.
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(1);

/// Members that an error names.
const NAMED_MEMBERS_MAX: usize = 5;

/// The map as a change has left it.
pub(super) struct UpdatedMap {
    pub(super) state: MetaState,
    pub(super) rows: TenantRows,
    cluster: u64,
}

impl UpdatedMap {
    pub(super) fn tenants(&self) -> TenantMap<'_> {
        TenantMap::new(&self.state, &self.rows, self.cluster)
    }
}

impl Context {
    pub(super) fn cluster(&self) -> u64 {
        self.member.node.cluster().unwrap_or_default()
    }

    pub(super) fn tenants<'a>(&self, map: &'a ShardMap) -> TenantMap<'a> {
        TenantMap::new(&map.state, &map.tenants, self.cluster())
    }

    /// The members that this leader has not heard lately: all, if it is new. Those that a recovery has removed are given up.
    pub(super) fn silent_members(&self, map: TenantMap<'_>) -> BTreeSet<MemberId> {
        let (seen, now, meta) = (
            self.scheduler.seen(),
            self.clock.now(),
            self.member.status.soft(GroupId::META),
        );
        let is_silent = |member: &MemberId| {
            meta.as_ref().is_none_or(|meta| meta.config.contains(*member))
                && !seen.is_reachable(*member, now, &Limits::PRODUCTION)
        };
        map.state().members.keys().copied().filter(is_silent).collect()
    }

    /// The map with every acknowledged change.
    pub(super) async fn present_map(&self) -> Result<Arc<ShardMap>, ApiError> {
        let map = self.scheduler.present_map().await.map_err(|error| conducted(&error))?;
        if map.state.version == 0 {
            Err(no_map_yet())
        } else {
            Ok(map)
        }
    }

    /// Makes a change that is computed from the newest map, at the leader.
    pub(super) async fn update(
        &self,
        compute: &(dyn Fn(TenantMap<'_>) -> Result<TenantChange, TenantError> + Sync),
    ) -> Result<UpdatedMap, ApiError> {
        check_leads(self)?;
        let (cluster, purges) = (self.cluster(), PurgeAudit::default());
        let updated = self.scheduler.update_tenants(|state, rows| {
            if state.version == 0 {
                // The first map names what was there before it. An earlier change would give the first shard's number out again.
                return Err(no_map_yet());
            }
            let map = TenantMap::new(state, rows, cluster);
            purges.before(map);
            Ok(compute(map)?)
        });
        let (state, rows) = updated.await.map_err(|error| conducted(&error))??;
        purges.after(TenantMap::new(&state, &rows, cluster));
        Ok(UpdatedMap { state, rows, cluster })
    }
}

pub(super) fn check_uid(uid: Option<&str>) -> Result<(), ApiError> {
    match uid.filter(|uid| parse_state_id(uid).is_none()) {
        None => Ok(()),
        Some(uid) => Err(refuse(
            ProblemReason::Invalid,
            format!("uid: {uid:?} is no UID of a tenant, such as 4f1c9a0b7e3d2c15-7"),
        )),
    }
}

pub(super) fn info(map: TenantMap<'_>, id: KeyspaceId) -> TenantInfo {
    let (record, tenant, mut info) = (&map.state().keyspaces[&id], map.tenant(id), TenantInfo::default());
    if let TenantState::Deleted { purge_at, .. } = tenant.state {
        info.purge_at = Some(purge_at);
    }
    info.phase = match record.state {
        KeyspaceState::Dropping => TenantPhase::Dropping,
        KeyspaceState::Creating | KeyspaceState::Active if info.purge_at.is_some() => TenantPhase::Deleted,
        KeyspaceState::Creating | KeyspaceState::Active if record.loading => TenantPhase::Loading,
        KeyspaceState::Creating => TenantPhase::Creating,
        KeyspaceState::Active => TenantPhase::Live,
    };
    if info.purge_at.is_some() && matches!(map.departure(&record.name), Ok(Some(_))) {
        (info.phase, info.purge_at) = (TenantPhase::Dropping, None);
    }
    (info.name, info.keyspace_id, info.port) = (record.name.clone(), id.0, record.port);
    (info.uid, info.temporary) = (tenant.uid, tenant.temporary);
    info.awaits_home = tenant.awaits_home && info.phase == TenantPhase::Loading;
    info.closing = map.awaited_close(id).is_some();
    info.closure = map.closure(id).map(|closure| Closure {
        generation: closure.generation,
        operation: closure.operation,
        closed_at: closure.closed_at,
        saved_revision: closure.saved_revision,
        unsaved_until: closure.unsaved_until(),
    });
    info
}

fn purged(map: TenantMap<'_>, record: &ErasureRecord) -> PurgedTenant {
    let named = map.unerased(record).take(NAMED_MEMBERS_MAX);
    PurgedTenant {
        name: record.name.clone().unwrap_or_default(),
        uid: record.uid.clone(),
        erased_at: record.erased_at,
        unerased: map.unerased(record).count(),
        waits_for: named.map(|member| map.state().members[&member].name.clone()).collect(),
    }
}

pub(super) fn order(record: &OrderRecord) -> Order {
    Order {
        keyspace: record.keyspace.clone(),
        id: record.id.clone(),
        holder: record.holder.clone(),
        state: match record.outcome {
            None => OrderState::Open,
            Some(OrderOutcome::Done) => OrderState::Done,
            Some(_) => OrderState::Failed,
        },
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct OrderFilter {
    orders_of: Option<String>,
}

/// The tenants with their UIDs, also deleted ones, and the orders to roll them back
#[utoipa::path(get, path = LIST_PATH,
    params(("ordersOf" = Option<String>, Query, description = "lists only the orders of this keyspace; none if it is empty")), responses(
    (status = 200, description = "as of now", body = TenantList),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn tenants(
    State(context): State<Context>,
    Query(filter): Query<OrderFilter>,
) -> Result<Json<TenantList>, ApiError> {
    let present = context.present_map().await?;
    let (map, mut list) = (context.tenants(&present), TenantList::default());
    list.cluster = format!("{:016x}", context.cluster());
    list.version = present.state.version;
    list.level = map.level().number();
    list.tenants = map.tenants().map(|(id, ..)| info(map, id)).collect();
    list.tenants.sort_by(|a, b| a.name.cmp(&b.name));
    let is_wanted = |order: &&OrderRecord| filter.orders_of.as_ref().is_none_or(|name| *name == order.keyspace);
    list.orders = present.tenants.orders().filter(is_wanted).map(order).collect();
    list.departures = map
        .departures()
        .filter(|departure| departure.state != DepartureState::Frozen || departure.is_in_doubt(wall_seconds()))
        .map(super::migration::departure)
        .collect();
    list.purged = map.purged().map(|record| purged(map, record)).collect();
    for (id, load) in map.loads().filter(|(id, _)| map.tenant(*id).loaded_revision == 0) {
        let standby = load.standby_of.clone().map(|source| StandbyLoad { id: id.0, source });
        list.standbys
            .extend(standby.map(|standby| (load.keyspace().to_owned(), standby)));
    }
    Ok(Json(list))
}

/// Tries once to close the shards of a deleted tenant. Returns their seal if all have it.
pub(super) async fn close_deleted(context: &Context, id: KeyspaceId) -> Option<u64> {
    let map = context.shard_maps.latest().ok()?;
    let operation = context.tenants(&map).awaited_close(id)?;
    let Some(table) = map.table(id) else {
        // No client has reached it.
        return Some(operation);
    };
    // A seal would keep a split or merge from ending.
    if !table.is_settled(&map.state) {
        return None;
    }
    let router = KeyspaceRouter::new(id, &context.layer);
    let sealed = tokio::time::timeout(CLOSE_TIMEOUT, router.seal(table, operation)).await;
    matches!(sealed, Ok(Ok(_))).then_some(operation)
}

/// Closes a tenant, and drops it after a grace period; repeating it can only shorten that
#[utoipa::path(put, path = DELETION_PATH, request_body = DeletionRequest,
    params(("uid" = String, Path, description = "UID of the tenant")), responses(
    (status = 200, description = "its shards refuse all clients", body = TenantInfo),
    (status = 400, description = "the default keyspace stays, or the grace period is too long", body = Problem),
    (status = 404, description = "no such tenant", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time, an upgrade is under way, or it is deleted and not closed yet", body = Problem),
))]
pub(super) async fn delete_tenant(
    State(context): State<Context>,
    Path(uid): Path<String>,
    Json(DeletionRequest { grace_seconds, .. }): Json<DeletionRequest>,
) -> Result<Json<TenantInfo>, ApiError> {
    if grace_seconds > GRACE_SECONDS_MAX {
        let why = format!("graceSeconds: {grace_seconds} must be from 0 to {GRACE_SECONDS_MAX}");
        return Err(refuse(ProblemReason::Invalid, why));
    }
    let deleted = context
        .update(&|map| map.delete(&uid, wall_seconds(), grace_seconds))
        .await?;
    let id = deleted.tenants().find(&uid)?;
    tracing::info!(uid, grace_seconds, "a tenant is deleted");
    let closed = close_deleted(&context, id).await;
    let updated = context
        .update(&|map| Ok(map.advance_deletion_without(&context.silent_members(map), id, closed, wall_seconds())))
        .await?;
    let map = updated.tenants();
    if map.awaited_close(id).is_some() {
        let mut why =
            format!("tenant {uid} is deleted, but not all of its shards have closed yet; the cluster keeps trying");
        let silent = map.silent_majority(id, &context.silent_members(map));
        let names = Vec::from_iter(
            silent
                .iter()
                .take(NAMED_MEMBERS_MAX)
                .map(|member| map.state().members[member].name.as_str()),
        );
        if !names.is_empty() {
            why += &format!(
                ". It is not purged while silent members may still serve it: bring back {}, or recover from their loss",
                names.join(", ")
            );
        }
        return Err(refuse(ProblemReason::Unavailable, why));
    }
    Ok(Json(info(map, map.find(&uid)?)))
}

/// Brings a deleted tenant back, with its keys, users and port; repeating it changes nothing
#[utoipa::path(delete, path = DELETION_PATH, params(("uid" = String, Path, description = "UID of the tenant")), responses(
    (status = 200, description = "it serves again within a few seconds", body = TenantInfo),
    (status = 404, description = "no such tenant; it may have been purged", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn undelete_tenant(
    State(context): State<Context>,
    Path(uid): Path<String>,
) -> Result<Json<TenantInfo>, ApiError> {
    let updated = context.update(&|map| map.undelete(&uid)).await?;
    let map = updated.tenants();
    Ok(Json(info(map, map.find(&uid)?)))
}

/// Records an order to roll a keyspace back, or lets its holder end it
#[utoipa::path(put, path = ORDERS_PATH, request_body = Order, responses(
    (status = 200, description = "the order that stands, which may be another holder's", body = Order),
    (status = 400, description = "a text is empty or too long", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn put_order(
    State(context): State<Context>,
    Json(wanted): Json<Order>,
) -> Result<Json<Order>, ApiError> {
    let outcome = (wanted.state != OrderState::Open).then_some(if wanted.state == OrderState::Done {
        OrderOutcome::Done
    } else {
        OrderOutcome::Failed
    });
    let updated = context
        .update(&|map| map.put_order(&wanted.keyspace, &wanted.id, &wanted.holder, outcome))
        .await?;
    let stands = updated.rows.order(&wanted.keyspace, &wanted.id);
    Ok(Json(order(
        stands.expect("invariant: it was there, or is recorded now"),
    )))
}

/// Keeps members whose shard map is older than a version from serving a keyspace. Such a member closes its port, without a quorum
#[utoipa::path(post, path = REVOCATION_PATH, request_body = RevocationRequest,
    params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "within six seconds, no revoked client is served here"),
    (status = 503, description = "the member cannot read its shard map yet, or has that version and the keyspace has no quorum", body = Problem),
))]
pub(super) async fn revocation(
    State(context): State<Context>,
    Path(name): Path<String>,
    Json(request): Json<RevocationRequest>,
) -> Result<Json<Value>, ApiError> {
    let map = context.shard_maps.latest().map_err(|error| conducted(&error))?;
    let (is_behind, id) = (
        map.state.version < request.version,
        map.state.keyspace(&name).map(|(id, _)| id),
    );
    drop(map);
    if is_behind && !context.member.health.await_version(name, request.version) {
        return Err(refuse(
            ProblemReason::Unavailable,
            "too many revocations wait for the shard map",
        ));
    }
    if let Some(id) = id {
        // For members that are down or cut off, and for this one after a restart.
        let router = KeyspaceRouter::new(id, &context.layer);
        let committed = tokio::time::timeout(REVOCATION_TIMEOUT, router.require_map_version(request.version)).await;
        if !is_behind && committed != Ok(Ok(())) {
            return Err(refuse(
                ProblemReason::Unavailable,
                "the keyspace's first shard has not recorded the revocation",
            ));
        }
    }
    Ok(Json(json!({})))
}

/// The token that exempts a backup's calls from the limits of its keyspace
#[utoipa::path(post, path = PLATFORM_TOKEN_PATH, responses(
    (status = 200, description = "valid at all members", body = PlatformToken),
    (status = 404, description = "the leader has made none yet", body = Problem),
))]
pub(super) async fn platform_token(State(context): State<Context>) -> Result<Json<PlatformToken>, ApiError> {
    let (map, mut response) = (context.shard_maps.current(), PlatformToken::default());
    let token = map.tenants.platform_token().map(str::to_owned);
    response.token = token.ok_or_else(|| refuse(ProblemReason::NotFound, "the leader has made no token yet"))?;
    Ok(Json(response))
}
