//! Keyspaces, drains, labels and operations: wishes about the shard map, and how it is.

pub(super) mod access;
pub(super) mod history_policy;

use super::Context;
use super::access::Viewer;
use super::error::{ApiError, not_leader, parse_member, refuse};
use super::layout_view::{ObservedGroups, View};
use super::load;
use super::reads::read_spec;
use super::splits::suggested;
use super::tenants::{check_uid, close_deleted};
use crate::clock::wall_seconds;
use crate::net::tls::check_authorities;
use althing_admin::tenants::KeyspaceQuery;
use althing_admin::text::read_key;
use althing_admin::{
    KeyspaceLimits, KeyspaceList, KeyspaceRequest, KeyspaceStatus, LabelsRequest, LayoutMember, LayoutStatus,
    MAX_SHARDS, OperationStatus, Partitioning, Problem, ProblemReason, paths,
};
use althing_raft::ids::GroupId;
use althing_raft::io::Role;
use althing_shard::map::{FeatureLevel, KeyspaceId, MemberState, OperationId};
use althing_shard::meta::tenants::{TenantChange, TenantMap, TenantRows};
use althing_shard::meta::{KeyspaceSpec, MetaChange, MetaError, MetaState};
use althing_shard::tenancy;
use althing_store::partition;
use axum::extract::{Path, Query, State};
use axum::{Extension, Json};
use serde::Deserialize;
use std::collections::BTreeSet;

/// The groups, as this node sees them. Without the scheduler's reports it asks its event loop.
pub(super) async fn observe(context: &Context) -> ObservedGroups {
    observe_some(context, &|_| true).await
}

async fn observe_some(context: &Context, is_wanted: &(dyn Fn(GroupId) -> bool + Sync)) -> ObservedGroups {
    let seen = context.scheduler.seen();
    if seen.members.is_empty() {
        let member = &context.member;
        let mut views = member.replicas.views().await;
        views.retain(|(group, _)| is_wanted(*group));
        tokio::task::block_in_place(|| ObservedGroups::of_node(member.node.me, &member.stores, views))
    } else {
        ObservedGroups::of_scheduler(&seen, is_wanted)
    }
}

/// What this node knows of the layout, with hidden keyspaces.
async fn view<'a>(context: &Context, state: &'a MetaState) -> View<'a> {
    view_of(context, state, &TenantRows::default(), observe(context).await)
}

/// The same with these groups, and without the keyspaces that these rows hide.
pub(super) fn view_of<'a>(
    context: &Context,
    state: &'a MetaState,
    tenants: &TenantRows,
    observed: ObservedGroups,
) -> View<'a> {
    let (mut hidden, mut names) = (BTreeSet::new(), BTreeSet::new());
    for (id, record) in &state.keyspaces {
        if tenants.hides(*id, record) {
            hidden.insert(*id);
        } else if context.member.health.has_endpoint(*id) {
            names.insert(record.name.clone());
        }
    }
    View {
        state,
        hidden,
        observed,
        pending: context.scheduler.pending(),
        wall_seconds: wall_seconds(),
        names,
        forecasts: context.member.recorder.forecasts(),
    }
}

/// Refuses unless this member leads the meta group, and so changes the map.
pub(super) fn check_leads(context: &Context) -> Result<(), ApiError> {
    let soft = context.member.status.soft(GroupId::META);
    if soft.is_some_and(|soft| soft.role == Role::Leader) {
        Ok(())
    } else {
        Err(not_leader(context, None))
    }
}

/// Makes a change of the map that is thought out from its newest version. Says what the map is then.
async fn update_map(
    context: &Context,
    think: impl Fn(&MetaState) -> Result<MetaChange, MetaError> + Sync,
) -> Result<MetaState, ApiError> {
    Ok(context.update(&|map| Ok(think(map.state())?.into())).await?.state)
}

pub(super) fn no_map_yet() -> ApiError {
    refuse(
        ProblemReason::Unavailable,
        "the first shard map is still being made; ask again in a moment",
    )
}

pub(super) fn refused(error: &MetaError) -> ApiError {
    let reason = match error {
        MetaError::NoKeyspace { .. } | MetaError::NoMember { .. } | MetaError::NoOperation { .. } => {
            ProblemReason::NotFound
        }
        MetaError::Invalid {
            field: "partitioning", ..
        }
        | MetaError::Exists { .. }
        | MetaError::TooLate { .. }
        | MetaError::Taken { .. }
        | MetaError::Dropping { .. } => ProblemReason::Conflict,
        MetaError::Invalid { .. } => ProblemReason::Invalid,
        MetaError::NotFreezable { .. }
        | MetaError::Row { .. }
        | MetaError::Format { .. }
        | MetaError::Contradiction { .. } => ProblemReason::Unavailable,
    };
    refuse(reason, error.to_string())
}

/// Members, keyspaces, shards and what is being done to them, as this node knows them; the leader of the cluster knows most
#[utoipa::path(get, path = paths::LAYOUT, responses((status = 200, description = "the layout", body = LayoutStatus)))]
pub(super) async fn layout(State(context): State<Context>, Extension(viewer): Extension<Viewer>) -> Json<LayoutStatus> {
    let shard_map = context.shard_maps.current();
    let mut layout = view_of(&context, &shard_map.state, &shard_map.tenants, observe(&context).await).layout();
    if viewer.sees_keys {
        layout.suggested_splits = suggested(&context, &layout);
    }
    Json(layout)
}

#[derive(Deserialize)]
pub(super) struct KeyspaceFilter {
    name: Option<String>,
}

/// The keyspaces, as this node knows them
#[utoipa::path(get, path = paths::KEYSPACES,
    params(("name" = Option<String>, Query, description = "lists only this one")),
    responses((status = 200, description = "the keyspaces", body = KeyspaceList)))]
pub(super) async fn keyspaces(
    State(context): State<Context>,
    Query(filter): Query<KeyspaceFilter>,
) -> Json<KeyspaceList> {
    let shard_map = context.shard_maps.current();
    let named = filter
        .name
        .as_ref()
        .and_then(|name| Some(shard_map.state.keyspace(name)?.0));
    let is_wanted = |group| {
        filter.name.is_none()
            || shard_map
                .state
                .shards
                .get(&group)
                .is_none_or(|shard| Some(shard.keyspace) == named)
    };
    let view = view_of(
        &context,
        &shard_map.state,
        &shard_map.tenants,
        observe_some(&context, &is_wanted).await,
    );
    let keyspaces = match filter.name {
        Some(name) => {
            let found = view.state.keyspace(&name).filter(|(id, _)| !view.hidden.contains(id));
            Vec::from_iter(found.map(|(id, record)| view.keyspace(id, record)))
        }
        None => view.keyspaces(),
    };
    Json(KeyspaceList { keyspaces })
}

pub(super) async fn keyspace_status(
    context: &Context,
    state: &MetaState,
    name: &str,
) -> Result<Json<KeyspaceStatus>, ApiError> {
    let (id, record) = state
        .keyspace(name)
        .ok_or_else(|| refuse(ProblemReason::NotFound, format!("there is no keyspace {name:?}")))?;
    Ok(Json(view(context, state).await.keyspace(id, record)))
}

pub(super) fn spec(request: KeyspaceRequest) -> Result<KeyspaceSpec, ApiError> {
    if request.shards > MAX_SHARDS {
        return Err(refuse(
            ProblemReason::Invalid,
            format!("shards: {} must be from 1 to {MAX_SHARDS}", request.shards),
        ));
    }
    if let Some(max) = request.max_shards
        && !(request.shards..=MAX_SHARDS).contains(&max)
    {
        return Err(refuse(
            ProblemReason::Invalid,
            format!(
                "maxShards: {max} must be from {} (shards) to {MAX_SHARDS}",
                request.shards
            ),
        ));
    }
    let (partitioning, split_keys) = match request.partitioning {
        None => (None, Vec::new()),
        Some(Partitioning::Range { split_keys }) => {
            let keys = split_keys.iter().map(|text| read_key(text).map(Into::into));
            let keys = keys
                .collect::<Result<_, _>>()
                .map_err(|error| refuse(ProblemReason::Invalid, format!("splitKeys: {error}")))?;
            (Some(partition::Partitioning::Range), keys)
        }
        Some(Partitioning::Hash { slots, prefix_segments }) => (
            Some(partition::Partitioning::Hash { slots, prefix_segments }),
            Vec::new(),
        ),
    };
    if let Some(authorities) = &request.client_authorities {
        check_authorities(authorities).map_err(|reason| refuse(ProblemReason::Invalid, reason))?;
    }
    Ok(KeyspaceSpec {
        shards: request.shards,
        max_shards: request.max_shards,
        replicas: request.replicas,
        partitioning,
        split_keys,
        port: request.port,
        quota_bytes: request.quota_bytes,
        reads: request.reads.map(read_spec).transpose()?,
        limits: limits(request.limits),
        loading: request.loading,
        client_authorities: request.client_authorities,
        access: request.access.map(access::recorded),
        retention_seconds: request.retention_seconds,
        history: history_policy::recorded(request.history)?,
        inherited_history: request.inherited_history.map(history_policy::recorded).transpose()?,
    })
}

/// The limits of a keyspace, as the shard map has them.
fn limits(asked: KeyspaceLimits) -> tenancy::KeyspaceLimits {
    tenancy::KeyspaceLimits {
        requests_per_second: asked.requests_per_second,
        bytes_per_second: asked.bytes_per_second,
        watches: asked.watches,
        leases: asked.leases,
        connections: asked.connections,
        weight: asked.weight,
    }
}

/// Makes a keyspace, or changes what is wanted of it; repeating it changes nothing
#[utoipa::path(put, path = paths::KEYSPACE, request_body = KeyspaceRequest,
    params(("name" = String, Path, description = "name of the keyspace: small letters, digits and inner dashes"),
    ("temporary" = Option<bool>, Query, description = "a new keyspace exists only for a restore test"),
    ("uid" = Option<String>, Query, description = "with loading: the UID of the tenant that is restored"),
    ("staged" = Option<bool>, Query, description = "with loading: a staged load follows, which default needs")), responses(
    (status = 200, description = "wanted; the keyspace as it is now", body = KeyspaceStatus),
    (status = 400, description = "a value that makes no sense", body = Problem),
    (status = 409, description = "the partitioning cannot change, the name, port or UID is taken, the keyspace is being dropped, or it is to be loaded and has had keys", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn put_keyspace(
    State(context): State<Context>,
    Path(name): Path<String>,
    Query(query): Query<KeyspaceQuery>,
    Json(request): Json<KeyspaceRequest>,
) -> Result<Json<KeyspaceStatus>, ApiError> {
    let (awaits_home, wanted) = (request.awaits_home, spec(request)?);
    check_uid(query.uid.as_deref())?;
    super::host_names::check_new_keyspace(&context, &name, !query.temporary).await?;
    let closed = if wanted.loading {
        check_leads(&context)?;
        // A refusal after the shards have closed would leave them so.
        let present = context.present_map().await?;
        if name == KeyspaceId::DEFAULT_NAME && !query.staged && present.tenants.level() >= FeatureLevel::CLOSED {
            return Err(load::needs_stage(&name));
        }
        context
            .tenants(&present)
            .put_keyspace(&name, &wanted, query.temporary, query.uid.as_deref())?;
        load::close(&context, &name).await?
    } else {
        None
    };
    let put = |map: TenantMap<'_>| {
        let state = map.state();
        if wanted.loading && !load::may_begin(state, &name, closed.as_deref()) {
            return Ok(TenantChange::default());
        }
        let mut wanted = wanted.clone();
        // Of reads alone, absence means that they are left as they are.
        if let Some((_, present)) = state.keyspace(&name) {
            wanted.reads = wanted.reads.or_else(|| present.reads.clone());
        }
        // No location records a temporary one.
        if awaits_home && !wanted.loading && !query.temporary {
            return map.put_awaiting_home(&name, &wanted);
        }
        map.put_keyspace(&name, &wanted, query.temporary, query.uid.as_deref())
    };
    let state = context.update(&put).await?.state;
    let loading = state.keyspace(&name).is_some_and(|(_, record)| record.loading);
    if wanted.loading && !loading {
        return Err(refuse(
            ProblemReason::Unavailable,
            format!("the shards of keyspace {name:?} are being split or merged; ask again in a moment"),
        ));
    }
    tracing::info!(keyspace = name, shards = wanted.shards, "a keyspace is wanted so");
    keyspace_status(&context, &state, &name).await
}

/// Drops a keyspace with everything in it, also if its shards cannot be closed; repeating it changes nothing
#[utoipa::path(delete, path = paths::KEYSPACE, params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "it goes; the keyspace as it is now", body = KeyspaceStatus),
    (status = 400, description = "the default keyspace stays", body = Problem),
    (status = 404, description = "no such keyspace", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn drop_keyspace(
    State(context): State<Context>,
    Path(name): Path<String>,
) -> Result<Json<KeyspaceStatus>, ApiError> {
    let deleted = context.update(&|map| map.delete_named(&name, wall_seconds())).await?;
    let Json(mut status) = keyspace_status(&context, &deleted.state, &name).await?;
    let id = KeyspaceId(status.id);
    close_deleted(&context, id).await;
    context
        .update(&|map| Ok(map.advance_deletion(id, None, u64::MAX)))
        .await?;
    tracing::info!(keyspace = name, "a keyspace is dropped");
    status.state = althing_admin::KeyspaceState::Dropping;
    Ok(Json(status))
}

async fn changed_member(
    context: &Context,
    text: &str,
    think: impl Fn(&MetaState, althing_raft::ids::MemberId) -> Result<MetaChange, MetaError> + Sync,
) -> Result<Json<LayoutMember>, ApiError> {
    let id = parse_member(text)?;
    let state = update_map(context, |state| think(state, id)).await?;
    let record = state
        .members
        .get(&id)
        .ok_or_else(|| refuse(ProblemReason::NotFound, format!("there is no member {id}")))?;
    Ok(Json(view(context, &state).await.member(id, record)))
}

/// Empties a member of replicas: they move to others
#[utoipa::path(post, path = paths::DRAIN, params(("id" = String, Path, description = "member id")), responses(
    (status = 200, description = "it is being emptied; the member now", body = LayoutMember),
    (status = 404, description = "no such member", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn drain(
    State(context): State<Context>,
    Path(id): Path<String>,
) -> Result<Json<LayoutMember>, ApiError> {
    changed_member(&context, &id, |state, id| {
        state.set_member_state(id, MemberState::Draining)
    })
    .await
}

/// Lets a member have replicas again
#[utoipa::path(delete, path = paths::DRAIN, params(("id" = String, Path, description = "member id")), responses(
    (status = 200, description = "it takes replicas; the member now", body = LayoutMember),
    (status = 404, description = "no such member", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn undrain(
    State(context): State<Context>,
    Path(id): Path<String>,
) -> Result<Json<LayoutMember>, ApiError> {
    changed_member(&context, &id, |state, id| {
        state.set_member_state(id, MemberState::Active)
    })
    .await
}

/// Says where a member runs: replicas of one shard are spread over `zone` and `node`. With `evacuate: "true"`, every shard keeps a replica elsewhere
#[utoipa::path(put, path = paths::LABELS, request_body = LabelsRequest,
    params(("id" = String, Path, description = "member id")), responses(
    (status = 200, description = "the member now", body = LayoutMember),
    (status = 400, description = "too many or too long", body = Problem),
    (status = 404, description = "no such member", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn labels(
    State(context): State<Context>,
    Path(id): Path<String>,
    Json(request): Json<LabelsRequest>,
) -> Result<Json<LayoutMember>, ApiError> {
    changed_member(&context, &id, |state, id| state.set_labels(id, request.labels.clone())).await
}

/// Gives an operation up, if nothing of it is beyond return
#[utoipa::path(delete, path = paths::OPERATION, params(("id" = u64, Path, description = "number of the operation")), responses(
    (status = 200, description = "it is given up; the operation as it was", body = OperationStatus),
    (status = 404, description = "no such operation; it may have ended", body = Problem),
    (status = 409, description = "it is beyond return", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn cancel(
    State(context): State<Context>,
    Path(text): Path<String>,
) -> Result<Json<OperationStatus>, ApiError> {
    let unknown = || {
        refuse(
            ProblemReason::NotFound,
            format!("there is no operation {text}; it may have ended"),
        )
    };
    let id = text.parse().map(OperationId).map_err(|_| unknown())?;
    let before = parking_lot::Mutex::new(None);
    let state = update_map(&context, |state| {
        let operation = state.operations.get(&id).cloned();
        *before.lock() = operation;
        state.cancel(id)
    })
    .await?;
    tracing::info!(operation = %id, "an operation is given up");
    // What is left of it, or what it was.
    let operation = state.operations.get(&id).cloned();
    let before = before.into_inner();
    let operation = operation.or(before).ok_or_else(unknown)?;
    Ok(Json(view(&context, &state).await.operation(id, &operation)))
}
