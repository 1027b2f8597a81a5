//! Both ends of a migration: `althing_admin::migration` has the contract.

use super::Context;
use super::error::{ApiError, refuse};
use super::layout::{check_leads, history_policy, spec};
use super::staging::swap::check_quota;
use super::tenant_upkeep::IDLE_AFTER;
use super::tenants::{info, order};
use crate::clock::wall_seconds;
use althing_admin::migration::{
    DEPARTURE_PATH, Departure, DepartureAction, DeparturePhase, IncomingLoad, MemberSettings, MigrationProgress,
    MigrationState, PREPARATION_PATH, PROGRESS_PATH, PreparationAction, STATE_PATH, SWITCH_PATH, SWITCH_SECONDS,
    SwitchRequest,
};
use althing_admin::{Problem, ProblemReason};
use althing_raft::ids::Now;
use althing_routing::keyspace::KeyspaceRouter;
use althing_shard::map::KeyspaceId;
use althing_shard::meta::tenants::{DepartureRecord, DepartureState, TenantMap, TenantRows};
use althing_store::ops::OpError;
use althing_store::{FREEZE_BIT, KeyspaceError};
use axum::Json;
use axum::extract::{Path, State};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

type StateResponse = Result<Json<MigrationState>, ApiError>;

/// Each with the end of its validity.
#[derive(Clone, Copy, Default)]
struct LoadMessages {
    progress: Option<(Now, MigrationProgress)>,
    switch: Option<(Now, SwitchRequest)>,
}

/// What the movers of loads and their controllers tell each other. Both repeat it, so a new leader needs none of it.
#[derive(Default)]
pub(super) struct MoverMessages(Mutex<BTreeMap<KeyspaceId, LoadMessages>>);

impl MoverMessages {
    fn with<T>(&self, id: KeyspaceId, act: impl FnOnce(&mut LoadMessages) -> T) -> T {
        act(self.0.lock().entry(id).or_default())
    }

    pub(super) fn retain(&self, stays: impl Fn(KeyspaceId) -> bool) {
        self.0.lock().retain(|id, _| stays(*id));
    }
}

pub(super) fn departure(record: DepartureRecord) -> Departure {
    let mut departure = Departure {
        keyspace_id: record.id.0,
        is_in_doubt: record.is_in_doubt(wall_seconds()),
        keyspace: record.keyspace,
        uid: record.uid,
        operation: record.operation,
        to: record.to,
        to_name: record.to_name,
        ..Departure::default()
    };
    if record.state == DepartureState::Moved {
        departure.phase = DeparturePhase::Moved;
    } else if record.state != DepartureState::Frozen {
        departure.phase = DeparturePhase::HandedOver;
    }
    departure
}

fn respond(context: &Context, map: TenantMap<'_>, rows: &TenantRows, name: &str) -> StateResponse {
    let mut state = MigrationState {
        cluster: format!("{:016x}", context.cluster()),
        settings: Some(MemberSettings {
            max_request_bytes: context.member.limits.max_request_bytes as u64,
            max_txn_ops: context.member.limits.max_txn_ops as u64,
            history: history_policy::of_member(&context.member),
        }),
        ..MigrationState::default()
    };
    if let Some((id, _)) = map.state().keyspace(name) {
        (state.tenant, state.loaded_revision) = (Some(info(map, id)), map.tenant(id).loaded_revision);
    }
    state.departure = map.departure(name)?.map(departure);
    state.highest_forgotten = map.highest_forgotten()?.map_or(0, |id| id.0);
    state.orders = rows
        .orders()
        .filter(|order| order.keyspace == name)
        .map(order)
        .collect();
    if let Some((id, record)) = map.load_into(name) {
        let (messages, now) = (
            context.renewals.movers.with(id, |messages| *messages),
            context.clock.now(),
        );
        let load = state.load.insert(IncomingLoad::default());
        (load.id, load.order) = (id.0, record.order.clone());
        load.is_settled = context
            .shard_maps
            .current()
            .table(id)
            .is_some_and(|table| table.is_settled(map.state()));
        load.note = map.preparation(id)?.map(|prepared| prepared.note);
        load.progress = messages
            .progress
            .and_then(|(end, progress)| (now < end).then_some(progress));
        load.switch = messages.switch.and_then(|(end, switch)| (now < end).then_some(switch));
    }
    Ok(Json(state))
}

/// Responds after a change of the messages of the name's load, if it has one.
async fn with_message(
    context: &Context,
    name: &str,
    change: impl FnOnce(KeyspaceId, &mut LoadMessages),
) -> StateResponse {
    check_leads(context)?;
    let present = context.present_map().await?;
    let map = context.tenants(&present);
    if let Some((id, _)) = map.load_into(name) {
        context.renewals.movers.with(id, |messages| change(id, messages));
    }
    respond(context, map, &present.tenants, name)
}

fn is_frozen(departure: &DepartureRecord) -> bool {
    departure.state == DepartureState::Frozen
}

pub(super) fn unsealed(name: &str, error: &KeyspaceError) -> ApiError {
    refuse(
        ProblemReason::Unavailable,
        format!("the shards of keyspace {name:?} do not stop: {error}"),
    )
}

/// Has the shards that this operation keeps frozen refuse reads too.
pub(super) async fn close_departing(context: &Context, name: &str, operation: u64) -> Result<(), ApiError> {
    let closing = context.update(&|map| Ok(map.close_departure(name, operation))).await?;
    let departure = closing.tenants().departure(name)?;
    let Some(frozen) = departure.filter(|frozen| is_frozen(frozen) && frozen.operation == operation) else {
        return Ok(());
    };
    let present = context.present_map().await?;
    let table = present.table(frozen.id);
    let table = table.ok_or_else(|| unsealed(name, &KeyspaceError::Stopped))?;
    KeyspaceRouter::new(frozen.id, &context.layer)
        .close_frozen(table, operation)
        .await
        .map_err(|error| {
            if matches!(error, KeyspaceError::Op(OpError::Stale)) && frozen.is_in_doubt(wall_seconds()) {
                let why = "has a shard that never stopped for this switch, so no copy has all its writes; \
                           open it by `althing migrate --resolve reopen-source`, and then move or delete it";
                return refuse(ProblemReason::Invalid, format!("keyspace {name:?} {why}"));
            }
            unsealed(name, &error)
        })?;
    tracing::info!(
        keyspace = name,
        to = frozen.to_name,
        "a tenant is closed for its handover"
    );
    Ok(())
}

/// The tenant of a name, its departure, and the load that is to get the name
#[utoipa::path(get, path = STATE_PATH,
    params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "as of now", body = MigrationState),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time, or something else has to end first", body = Problem),
))]
pub(super) async fn migration_state(State(context): State<Context>, Path(name): Path<String>) -> StateResponse {
    with_message(&context, &name, |_, _| {}).await
}

/// Tells how far the mover of a load is
#[utoipa::path(put, path = PROGRESS_PATH, request_body = MigrationProgress,
    params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "as of now", body = MigrationState),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time, or something else has to end first", body = Problem),
))]
pub(super) async fn report_progress(
    State(context): State<Context>,
    Path(name): Path<String>,
    Json(progress): Json<MigrationProgress>,
) -> StateResponse {
    let end = context.clock.now().after(IDLE_AFTER);
    with_message(&context, &name, |id, messages| {
        if id.0 == progress.load {
            messages.progress = Some((end, progress));
        }
    })
    .await
}

/// Lets the mover of a load switch within the next seconds
#[utoipa::path(put, path = SWITCH_PATH, request_body = SwitchRequest,
    params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "as of now", body = MigrationState),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time, or something else has to end first", body = Problem),
))]
pub(super) async fn request_switch(
    State(context): State<Context>,
    Path(name): Path<String>,
    Json(switch): Json<SwitchRequest>,
) -> StateResponse {
    let end = context.clock.now().after(Duration::from_secs(SWITCH_SECONDS));
    with_message(&context, &name, |_, messages| messages.switch = Some((end, switch))).await
}

/// Freezes a tenant that moves to another cluster, thaws it, or hands it over
#[utoipa::path(post, path = DEPARTURE_PATH, request_body = DepartureAction,
    params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "as of now", body = MigrationState),
    (status = 400, description = "it will never succeed", body = Problem),
    (status = 409, description = "the name or the port is not as expected", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time, or something else has to end first", body = Problem),
))]
pub(super) async fn depart(
    State(context): State<Context>,
    Path(name): Path<String>,
    Json(action): Json<DepartureAction>,
) -> StateResponse {
    let updated = match action {
        DepartureAction::Freeze { from, to, to_name } => {
            let updated = context
                .update(&|map| map.begin_departure(&name, &from, &to, &to_name, wall_seconds()))
                .await?;
            if let Some(frozen) = updated.tenants().departure(&name)?.filter(is_frozen) {
                // With every shard that the keyspace has by now.
                let present = context.present_map().await?;
                let table = present.table(frozen.id);
                let table = table.ok_or_else(|| unsealed(&name, &KeyspaceError::Stopped))?;
                KeyspaceRouter::new(frozen.id, &context.layer)
                    .seal(table, frozen.operation | FREEZE_BIT)
                    .await
                    .map_err(|error| unsealed(&name, &error))?;
            }
            updated
        }
        DepartureAction::HandOver(operation) => {
            close_departing(&context, &name, operation).await?;
            context.update(&|map| Ok(map.hand_over(&name, operation))).await?
        }
        DepartureAction::Thaw(operation) => context.update(&|map| Ok(map.thaw_departure(&name, operation))).await?,
        DepartureAction::Confirm(operation) => {
            context
                .update(&|map| Ok(map.confirm_departure(&name, operation, wall_seconds())))
                .await?
        }
        DepartureAction::Forget(operation) => context.update(&|map| map.forget_departure(&name, operation)).await?,
    };
    respond(&context, updated.tenants(), &updated.rows, &name)
}

/// Keeps a load while its source stops, or lets it go again
#[utoipa::path(post, path = PREPARATION_PATH, request_body = PreparationAction,
    params(("name" = String, Path, description = "name of the keyspace")), responses(
    (status = 200, description = "as of now", body = MigrationState),
    (status = 400, description = "it will never succeed", body = Problem),
    (status = 409, description = "the name or the port is not as expected", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time, or something else has to end first", body = Problem),
))]
pub(super) async fn prepare_load(
    State(context): State<Context>,
    Path(name): Path<String>,
    Json(action): Json<PreparationAction>,
) -> StateResponse {
    let updated = match action {
        PreparationAction::CheckQuota(id) => {
            check_leads(&context)?;
            check_quota(
                &context,
                context.tenants(&*context.present_map().await?),
                KeyspaceId(id),
            )
            .await?;
            return with_message(&context, &name, |_, _| {}).await;
        }
        PreparationAction::Prepare { id, note, layout } => {
            check_leads(&context)?;
            let (id, layout) = (KeyspaceId(id), layout.map(|layout| spec(*layout)).transpose()?);
            // A tenant that brings its quota along has fitted it before, and is frozen now.
            if layout.is_none() {
                check_quota(&context, context.tenants(&*context.present_map().await?), id).await?;
            }
            context.update(&|map| map.prepare(id, &note, layout.as_ref())).await?
        }
        PreparationAction::Abort(id) => context.update(&|map| map.abort(KeyspaceId(id))).await?,
        PreparationAction::Release(id) => context.update(&|map| map.release(KeyspaceId(id))).await?,
    };
    respond(&context, updated.tenants(), &updated.rows, &name)
}
