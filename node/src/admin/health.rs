//! Whether the node runs and serves, and what it is.

use super::Context;
use super::error::refuse;
use super::shards::shard_statuses;
use crate::storage::formats::formats_in_use;
use althing_admin::conditions::MemberCondition;
use althing_admin::withdrawal::WithdrawalPhase;
use althing_admin::{ClientsStatus, NodeStatus, ProblemReason, ShardStatus, StorageStatus, paths};
use althing_raft::ids::GroupId;
use axum::Json;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

/// Refuses requests about members and layouts while their state is lost. An empty list would be taken for the truth.
pub(super) async fn require_meta_state(State(context): State<Context>, request: Request, next: Next) -> Response {
    let stores = &context.member.stores;
    match stores.damage.obstacle().filter(|_| stores.lacks_state(GroupId::META)) {
        Some(reason) => refuse(ProblemReason::Unavailable, reason).into_response(),
        None => next.run(request).await,
    }
}

/// The process is alive
#[utoipa::path(get, path = paths::HEALTHZ, responses((status = 200, description = "alive", body = String)))]
pub(super) async fn healthz() -> &'static str {
    "ok\n"
}

/// The member serves linearizable requests, if only by forwarding them, or for tenants that outlive the meta group
#[utoipa::path(get, path = paths::READYZ, responses(
    (status = 200, description = "ready", body = String),
    (status = 503, description = "not ready, with the reason", body = String),
))]
pub(super) async fn readyz(State(context): State<Context>) -> Response {
    let readiness = context.member.health.readiness();
    if super::withdrawal::phase(&context) != WithdrawalPhase::InService {
        let reason = "not ready: it has the order to leave the Services, before a restart or its removal\n";
        (StatusCode::SERVICE_UNAVAILABLE, reason).into_response()
    } else if readiness.standing.takes_clients() {
        "ok\n".into_response()
    } else {
        (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("not ready: {}\n", readiness.reason),
        )
            .into_response()
    }
}

/// What this node says of itself, with these of its Raft groups. It waits for no disk: people look at it most when one does not answer.
pub(super) fn node_status(context: &Context, shards: Vec<ShardStatus>) -> NodeStatus {
    let member = &context.member;
    let (node, volume, slots) = (&member.node, &member.volume, &member.client_slots);
    let readiness = member.health.readiness();
    let metrics = &member.scraper.metrics;
    let (no_space, no_memory) = (volume.writes_refused(), member.memory_limit.writes_refused());
    let ready = readiness.is_ready();
    let conditions = super::conditions::of_member(context, readiness.reason);
    NodeStatus {
        name: node.advertised.name.clone(),
        member_id: node.me.to_string(),
        cluster_id: node.cluster().map(|cluster| format!("{cluster:016x}")),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        formats: Some(formats_in_use(node.protocol())),
        peer_address: node.advertised.peer_address.clone(),
        client_urls: node.advertised.client_urls.clone(),
        admin_url: node.admin_url.clone(),
        ready,
        not_ready_reason: conditions.first().map(MemberCondition::sentence).unwrap_or_default(),
        uptime_seconds: context.clock.uptime().as_secs(),
        process_id: Some(std::process::id()),
        writes_refused: no_space.or(no_memory),
        storage: StorageStatus {
            wal_bytes: u64::try_from(metrics.wal_bytes.get()).unwrap_or_default(),
            // The defragmenter measures it every few seconds.
            state_bytes: u64::try_from(metrics.store_bytes.get()).unwrap_or_default(),
            free_bytes: volume.space().free,
            forecasts: member.recorder.forecasts(),
        },
        clients: Some(ClientsStatus {
            connections: slots.taken() as u64,
            connections_max: slots.count() as u64,
            requests_per_second_max: member.recorder.saturation(),
        }),
        keyspace_ports: Some(slots.keyspace_ports.borrow().clone()),
        withdrawal: Some(super::withdrawal::phase(context)),
        shards,
    }
}

/// What this node is and how it is; always answered
#[utoipa::path(get, path = paths::STATUS, responses((status = 200, description = "the node's status", body = NodeStatus)))]
pub(super) async fn status(State(context): State<Context>) -> Json<NodeStatus> {
    let shards = shard_statuses(&context).await;
    Json(node_status(&context, shards))
}
