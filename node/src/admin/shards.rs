//! The Raft groups of this node; leadership transfers.

use super::Context;
use super::error::{ApiError, failed, parse_group, parse_member};
use super::layout_view::kind;
use super::reads::reads_status;
use althing_admin::{PeerProgress, Problem, ShardList, ShardStatus, TransferLeaderRequest, paths};
use althing_raft::ids::MemberId;
use axum::Json;
use axum::extract::{Path, State};

/// How the groups are, from the event loop.
pub(super) async fn shard_statuses(context: &Context) -> Vec<ShardStatus> {
    let shard_map = context.shard_maps.current();
    let views = context.member.replicas.views().await;
    views
        .into_iter()
        .map(|(group, view)| {
            let raft = view.raft;
            let store = context.member.stores.get(group);
            let size = store.as_ref().map(|store| store.rows_size());
            let (kind, keyspace) = kind(&shard_map.state, group);
            let texts =
                |members: &std::collections::BTreeSet<MemberId>| members.iter().map(ToString::to_string).collect();
            ShardStatus {
                id: group.0,
                role: format!("{:?}", raft.soft.role),
                leader: raft.soft.leader.map(|leader| leader.to_string()),
                term: raft.soft.term.0,
                commit_index: raft.commit.0,
                applied_index: view.applied.index.0,
                first_index: Some(raft.first.0),
                last_index: raft.last.index.0,
                last_term: Some(raft.last.term.0),
                revision: store.map(|store| store.current_revision().0).unwrap_or_default(),
                config_index: raft.soft.config.index.0,
                voters: texts(&raft.soft.config.voters),
                learners: texts(&raft.soft.config.learners),
                progress: raft
                    .progress
                    .iter()
                    .map(|peer| PeerProgress {
                        member_id: peer.member.to_string(),
                        match_index: peer.matched.0,
                        lag: raft.last.index.0.saturating_sub(peer.matched.0),
                        recent_active: peer.recent_active,
                        lost_entries: peer.lost.then_some(true),
                    })
                    .collect(),
                reads: Some(reads_status(&raft.lease)),
                kind,
                keyspace,
                bytes: size.map(|size| size.in_use),
                keys: size.map(|size| size.keys),
                hibernating: Some(raft.hibernates),
            }
        })
        .collect()
}

/// The Raft groups of this node
#[utoipa::path(get, path = paths::SHARDS, responses((status = 200, description = "the shards", body = ShardList)))]
pub(super) async fn shards(State(context): State<Context>) -> Json<ShardList> {
    Json(ShardList {
        shards: shard_statuses(&context).await,
    })
}

/// Moves a shard's leadership
#[utoipa::path(post, path = paths::TRANSFER_LEADER, request_body = TransferLeaderRequest,
    params(("id" = String, Path, description = "shard id")), responses(
    (status = 200, description = "another member leads now; the shard as this node sees it", body = ShardList),
    (status = 400, description = "not a voter, or no other voter", body = Problem),
    (status = 404, description = "no such shard", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no member took over in time", body = Problem),
))]
pub(super) async fn transfer_leader(
    State(context): State<Context>,
    Path(id): Path<String>,
    Json(request): Json<TransferLeaderRequest>,
) -> Result<Json<ShardList>, ApiError> {
    let group = parse_group(&context, &id)?;
    let to = request.to.as_deref().map(parse_member).transpose()?;
    let replicas = &context.member.replicas;
    let transferred = replicas.transfer(group, to, replicas.deadline());
    transferred.await.map_err(|error| failed(&context, error))?;
    Ok(shards(State(context.clone())).await)
}
