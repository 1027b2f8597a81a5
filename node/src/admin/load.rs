//! Loads a keyspace from elsewhere: `althing_admin::load` has the contract.

pub(super) mod protection;

use super::Context;
use super::error::{ApiError, conducted, refuse};
use super::layout::{check_leads, keyspace_status};
use crate::platform::member::Member;
use althing_admin::load::{LoadAnswer, LoadedRequest, UsersAnswer};
use althing_admin::{KeyspaceStatus, Problem, ProblemReason, paths};
use althing_api::keyspace::{Identity, ROOT};
use althing_api::restored_users;
use althing_raft::ids::GroupId;
use althing_routing::keyspace::KeyspaceRouter;
use althing_routing::shard_map::ShardMap;
use althing_shard::map::{KeyspaceId, KeyspaceState, RouteTable};
use althing_shard::meta::MetaState;
use althing_shard::meta::tenants::{LoadFailure, TenantMap, TenantState, load_name};
use althing_store::KeyspaceError;
use althing_store::load::{LoadBatch, REVISION_MAX};
use althing_store::ops::{OpError, Revision};
use axum::Json;
use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{Path, State};
use std::sync::Arc;
use tonic::Status;

/// So much of a load may be acknowledged, and not yet take its room on the volume.
const UNWRITTEN_BYTES_MAX: u64 = 64 << 20;
/// One in the log, and one in the state store.
const COPIES: u64 = 2;

/// Routes the load of a keyspace.
fn router(context: &Context, keyspace: KeyspaceId) -> KeyspaceRouter<Member> {
    KeyspaceRouter::new(keyspace, &context.layer)
}

/// Why a load does not go on.
pub(super) fn refused(error: &KeyspaceError) -> ApiError {
    let invalid = [
        KeyspaceError::TooLarge,
        OpError::LeaseNotFound.into(),
        OpError::Stale.into(),
    ];
    if matches!(error, KeyspaceError::Op(OpError::NotLoading)) {
        refuse(ProblemReason::Conflict, error.to_string())
    } else if invalid.contains(error) {
        refuse(ProblemReason::Invalid, error.to_string())
    } else {
        refuse(
            ProblemReason::Unavailable,
            format!("{error}; the keyspace's shards may be changing, so ask again"),
        )
    }
}

/// Why a load does not end with a revision.
pub(super) fn refused_end(error: &KeyspaceError, revision: i64) -> ApiError {
    if matches!(error, KeyspaceError::Op(OpError::Stale)) {
        let older = format!("revision: {revision} is older than a key that was loaded");
        return refuse(ProblemReason::Invalid, older);
    }
    refused(error)
}

pub(super) fn check_revisions(revision: i64, compacted: i64) -> Result<(), ApiError> {
    if (0..=revision).contains(&compacted) && (1..=REVISION_MAX).contains(&revision) {
        return Ok(());
    }
    Err(refuse(
        ProblemReason::Invalid,
        format!("compacted: {compacted} must be from 0 to revision, and revision: {revision} from 1 to {REVISION_MAX}"),
    ))
}

/// The load that has this name.
fn load_id(name: &str) -> Option<KeyspaceId> {
    let id = KeyspaceId(name.rsplit('-').next()?.parse().ok()?);
    (load_name(id) == name).then_some(id)
}

/// A keyspace that is being loaded.
async fn find_loading(context: &Context, name: &str) -> Result<KeyspaceId, ApiError> {
    let mut shard_map = context.shard_maps.current();
    let is_loading = |shard_map: &ShardMap| {
        let found = shard_map.state.keyspace(name);
        found.is_some_and(|(_, record)| record.loading)
    };
    if !is_loading(&shard_map) {
        // The load may have begun a moment ago, at another member.
        shard_map = context.shard_maps.fresh().await;
    }
    let is_hidden = |id: &KeyspaceId| {
        shard_map
            .tenants
            .get(*id)
            .is_some_and(|tenant| tenant.state != TenantState::Live)
    };
    if let Some(id) = load_id(name).filter(is_hidden) {
        return Ok(context.tenants(&shard_map).load(id).map(|_| id)?);
    }
    find_loaded_in_place(context.tenants(&shard_map), name)
}

pub(super) fn needs_stage(name: &str) -> ApiError {
    let why = format!("keyspace {name:?} gets keys only by a staged load; use the CLI of this release");
    refuse(ProblemReason::Conflict, why)
}

fn find_loaded_in_place(map: TenantMap<'_>, name: &str) -> Result<KeyspaceId, ApiError> {
    map.check_visible(name)?;
    match map.state().keyspace(name) {
        None => Err(refuse(
            ProblemReason::NotFound,
            format!("there is no keyspace {name:?}"),
        )),
        Some((id, _)) if map.is_loaded_in_place(id) => Ok(id),
        Some(_) => Err(needs_stage(name)),
    }
}

/// Refuses a staged load before it keeps other tenants from writing here. The leader does so for all holders, but seconds later.
fn check_room(context: &Context, id: KeyspaceId, batch_bytes: u64) -> Result<(), ApiError> {
    let (map, member) = (context.shard_maps.current(), &context.member);
    let staged = map.table(id).filter(|_| context.tenants(&map).load(id).is_ok());
    let routes = staged.into_iter().flat_map(|table| table.shards());
    let here = routes.filter_map(|route| member.stores.get(route.group));
    let bytes: u64 = here
        .map(|store| store.rows_size().without_retained() + batch_bytes)
        .sum();
    if bytes == 0 || member.volume.has_room_for(bytes.min(UNWRITTEN_BYTES_MAX) * COPIES) {
        return Ok(());
    }
    Err(refuse(
        ProblemReason::Invalid,
        LoadFailure::Volume(member.node.me).to_string(),
    ))
}

/// Has the shards of a keyspace refuse clients before it is loaded, if it serves. Returns the routes that this was done for.
/// Refuses if the keyspace has had keys.
pub(super) async fn close(context: &Context, name: &str) -> Result<Option<Arc<RouteTable>>, ApiError> {
    let state = context.scheduler.state().await.map_err(|error| conducted(&error))?;
    let Some((id, record)) = state.keyspace(name) else {
        return Ok(None);
    };
    if record.loading || record.state != KeyspaceState::Active {
        return Ok(None);
    }
    // By far the most mistakes end here, before any client notices.
    let seen = context.scheduler.seen();
    let has_keys = |group: GroupId| {
        let mut reports = seen.members.values().filter_map(|view| view.groups.get(&group));
        reports.any(|report| report.keys > 0)
    };
    let mut shards = state.shards_of(id).into_iter().filter(|(_, shard)| !shard.sequencer);
    if shards.any(|(group, _)| has_keys(group)) {
        return Err(refused(&OpError::NotLoading.into()));
    }
    let closed = router(context, id).begin_load().await;
    closed.map(Some).map_err(|error| refused(&error))
}

/// Whether the map may record that the keyspace is being loaded: no shard serves clients. `closed`: see [`close`].
pub(super) fn may_begin(state: &MetaState, name: &str, closed: Option<&RouteTable>) -> bool {
    let serves = state
        .keyspace(name)
        .is_some_and(|(_, record)| !record.loading && record.state == KeyspaceState::Active);
    !serves || closed.is_some_and(|table| table.is_settled(state))
}

/// Loads a batch of keys with their revisions, versions and leases; repeating it changes nothing
#[utoipa::path(post, path = paths::ROWS,
    request_body(content = Vec<u8>, content_type = "application/octet-stream", description = "a batch in the encoding of backups"),
    params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "loaded", body = LoadAnswer),
    (status = 400, description = "no batch, or a part of one", body = Problem),
    (status = 404, description = "no such keyspace", body = Problem),
    (status = 409, description = "the keyspace is not being loaded", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn rows(
    State(context): State<Context>,
    Path(name): Path<String>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<LoadAnswer>, ApiError> {
    let body = body.map_err(|error| refuse(ProblemReason::Invalid, error.body_text()))?;
    let batch = LoadBatch::decode(body).map_err(|error| refuse(ProblemReason::Invalid, error.to_string()))?;
    if !batch.is_sound() {
        return Err(refuse(
            ProblemReason::Invalid,
            "a key without a name, revisions or a version, or a lease without an id or a time to live",
        ));
    }
    let id = find_loading(&context, &name).await?;
    check_room(&context, id, batch.bytes() as u64)?;
    if context.member.volume.short_of_space() {
        return Err(refuse(
            ProblemReason::Unavailable,
            "the volume is nearly full; enlarge it and go on",
        ));
    }
    if let Some(why) = context.member.memory_limit.writes_refused() {
        return Err(refuse(
            ProblemReason::Unavailable,
            format!("the member refuses writes: {why}"),
        ));
    }
    let loaded = router(&context, id).load(&batch).await;
    loaded.map_err(|error| refused(&error))?;
    Ok(Json(LoadAnswer {
        keys: batch.changes.len() as u64,
        leases: batch.leases.len() as u64,
    }))
}

/// Takes over users and roles, with the hashes of passwords; if clients log in already, the present users stay. An empty body only asks
#[utoipa::path(post, path = paths::USERS,
    request_body(content = Vec<u8>, content_type = "application/octet-stream", description = "a database file of etcd with users, or nothing"),
    params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "the keyspace's users as they are now", body = UsersAnswer),
    (status = 400, description = "no such file, or users that a keyspace cannot have", body = Problem),
    (status = 404, description = "no such keyspace", body = Problem),
    (status = 409, description = "the keyspace is not being loaded", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn users(
    State(context): State<Context>,
    Path(name): Path<String>,
    body: Result<Bytes, BytesRejection>,
) -> Result<Json<UsersAnswer>, ApiError> {
    let body = body.map_err(|error| refuse(ProblemReason::Invalid, error.body_text()))?;
    let id = if body.is_empty() && load_id(&name).is_none() {
        let map = context.shard_maps.fresh().await;
        context.tenants(&map).check_visible(&name)?;
        match map.state.keyspace(&name) {
            Some((id, _)) => id,
            None => return Ok(Json(UsersAnswer::default())),
        }
    } else {
        find_loading(&context, &name).await?
    };
    if !body.is_empty() {
        let invalid = |status: Status| refuse(ProblemReason::Invalid, status.message());
        let command = restored_users(&body).map_err(invalid)?;
        // The caller may do everything, so it counts as root.
        let by = Identity {
            user: ROOT.to_owned(),
            since: None,
        };
        let changed = router(&context, id).change_users(Some(&by), &command).await;
        let changed = changed.map_err(|error| refused(&error))?;
        changed.map_err(|refusal| refuse(ProblemReason::Invalid, refusal.to_string()))?;
    }
    let map = context.shard_maps.current();
    protection::of_keyspace(&context, context.tenants(&map), id)
        .await
        .map(Json)
}

/// During an upgrade, ends the load of `default` that a Job of 0.1.1 has begun; repeating it changes nothing
#[utoipa::path(post, path = paths::LOADED, request_body = LoadedRequest,
    params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "it serves; the keyspace as it is now", body = KeyspaceStatus),
    (status = 400, description = "a key has a newer revision, or the compacted one is newer", body = Problem),
    (status = 404, description = "no such keyspace", body = Problem),
    (status = 409, description = "the keyspace waits for a staged load", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn loaded(
    State(context): State<Context>,
    Path(name): Path<String>,
    Json(request): Json<LoadedRequest>,
) -> Result<Json<KeyspaceStatus>, ApiError> {
    let LoadedRequest { revision, compacted } = request;
    check_revisions(revision, compacted)?;
    check_leads(&context)?;
    let present = context.present_map().await?;
    context.tenants(&present).check_visible(&name)?;
    if present.state.keyspace(&name).is_some_and(|(_, record)| record.loading) {
        let id = find_loaded_in_place(context.tenants(&present), &name)?;
        let router = router(&context, id);
        let ended = router.end_load(&context.scheduler, Revision(revision), Revision(compacted));
        ended.await.map_err(|error| refused_end(&error, revision))?;
        tracing::info!(keyspace = name, revision, "a keyspace is loaded");
    }
    let state = context.scheduler.state().await.map_err(|error| conducted(&error))?;
    keyspace_status(&context, &state, &name).await
}
