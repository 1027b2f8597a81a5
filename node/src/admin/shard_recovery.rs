//! Recovers shards that have lost their majority while the meta group has its own: [`ShardRecoveryRequest`] has the contract.

use super::Context;
use super::error::{ApiError, parse_member, refuse};
use super::layout::check_leads;
use super::members::configure;
use super::recovery::{end_process, living};
use crate::storage::shard_recovery::ForcedShard;
use althing_admin::recovery::{FENCE_PATH, SHARDS_PATH, ShardRecoveryRequest};
use althing_admin::{Problem, ProblemReason};
use althing_raft::entry::{ConfigState, ConfigStep};
use althing_raft::ids::{GroupId, MemberId};
use althing_shard::meta::MetaState;
use axum::Json;
use axum::extract::State;
use bytes::Bytes;
use std::collections::BTreeSet;

/// A request that is about this cluster.
struct MemberLoss {
    cluster: u64,
    lost: BTreeSet<MemberId>,
    /// The meta group's members now.
    members: ConfigState,
}

fn conflict(message: String) -> ApiError {
    refuse(ProblemReason::Conflict, message)
}

fn parse(context: &Context, request: &ShardRecoveryRequest) -> Result<MemberLoss, ApiError> {
    let asked = u64::from_str_radix(&request.cluster_id, 16).ok();
    let cluster = context.member.node.cluster().filter(|own| Some(*own) == asked);
    let Some((cluster, meta)) = cluster.zip(context.member.status.soft(GroupId::META)) else {
        let message = format!("this node is no member of cluster {:?}", request.cluster_id);
        return Err(refuse(ProblemReason::OtherCluster, message));
    };
    let lost = request.lost.iter().map(|id| parse_member(id));
    Ok(MemberLoss {
        cluster,
        lost: lost.collect::<Result<_, _>>()?,
        members: meta.config,
    })
}

/// Removes lost members although they hold replicas, so that no member talks to them again; repeating it is harmless
#[utoipa::path(post, path = FENCE_PATH, request_body = ShardRecoveryRequest, responses(
    (status = 200, description = "they are removed"),
    (status = 409, description = "one of them answers, or the node belongs to another cluster", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn fence(
    State(context): State<Context>,
    Json(request): Json<ShardRecoveryRequest>,
) -> Result<Json<()>, ApiError> {
    let MemberLoss { cluster, lost, members } = parse(&context, &request)?;
    check_leads(&context)?;
    let mut answering = living(&context, cluster, &lost).await;
    // The new id of a recovered meta group keeps those out that have the old one.
    answering.retain(|_, its| *its == cluster);
    let mut answering = answering.into_keys().chain([context.member.node.me]);
    if let Some(alive) = answering.find(|member| lost.contains(member)) {
        return Err(conflict(format!("member {alive} is said to be lost, and answers")));
    }
    for member in lost.into_iter().filter(|member| members.contains(*member)) {
        let _members = configure(&context, ConfigStep::Remove(member), Bytes::new(), None).await?;
    }
    Ok(Json(()))
}

/// Whether the group assigns its keyspace's revisions, and so could assign lost ones again.
fn assigns_revisions(state: &MetaState, group: GroupId) -> bool {
    state.shards.get(&group).is_some_and(|record| {
        let mut siblings = state.shards.values().filter(|other| other.keyspace == record.keyspace);
        record.sequencer || !siblings.any(|other| other.sequencer)
    })
}

/// Makes this member the only voter of shards that have lost their majority
#[utoipa::path(post, path = SHARDS_PATH, request_body = ShardRecoveryRequest, responses(
    (status = 200, description = "written down; the process ends, and the next one carries it out"),
    (status = 400, description = "malformed", body = Problem),
    (status = 409, description = "the lost members are not fenced, or a shard is not here or may have a quorum", body = Problem),
    (status = 503, description = "the disk refuses", body = Problem),
))]
pub(super) async fn recover_shards(
    State(context): State<Context>,
    Json(request): Json<ShardRecoveryRequest>,
) -> Result<Json<()>, ApiError> {
    let MemberLoss { lost, members, .. } = parse(&context, &request)?;
    if request.shards.is_empty() {
        return Err(refuse(ProblemReason::Invalid, "shards: name at least one"));
    }
    if let Some(member) = lost.iter().find(|member| members.contains(**member)) {
        return Err(conflict(format!(
            "member {member} could come back: POST {FENCE_PATH} first"
        )));
    }
    let views = context.member.replicas.views().await;
    let shard_map = context.shard_maps.fresh().await;
    let mut forced = Vec::new();
    for group in request.shards.iter().copied().map(GroupId) {
        let replica = views.iter().find(|(id, _)| *id == group).map(|(_, view)| &view.raft);
        let Some(replica) = replica.filter(|replica| replica.soft.config.contains(context.member.node.me)) else {
            return Err(conflict(format!("this member has no replica of shard {group}")));
        };
        let is_led = replica.soft.leader.is_some_and(|leader| !lost.contains(&leader));
        if is_led || replica.soft.config.is_majority(|member| !lost.contains(&member)) {
            return Err(conflict(format!(
                "shard {group} has a leader, or a majority that is not lost"
            )));
        }
        forced.push(ForcedShard {
            group: group.0,
            last_index: replica.last.index.0,
            jumps: assigns_revisions(&shard_map.state, group),
        });
    }
    let written = context.joiner.force_shards(forced).await;
    written.map_err(|error| refuse(ProblemReason::Unavailable, error.to_string()))?;
    tracing::warn!(shards = ?request.shards, ?lost, "the process ends, and the next one is the only voter of these shards");
    end_process();
    Ok(Json(()))
}
