//! Whether a member may stop, or lose its volume. Only the leader of the meta group sees all shards, so other members ask it.

use super::Context;
use super::error::{ApiError, refuse};
use super::overview::members;
use crate::diagnostics::descriptions::Question;
use althing_admin::disruption::{DisruptionReport, PATH, ReplicaState, ShardImpact, Voter};
use althing_admin::{Problem, ProblemReason};
use althing_raft::ids::{GroupId, MemberId};
use althing_shard::scheduler::{Limits, VoterHealth, voter_health};
use axum::Json;
use axum::extract::{Path, State};

fn voter(health: &VoterHealth, member: MemberId) -> Voter {
    Voter::new(if health.caught_up.contains(&member) {
        ReplicaState::CaughtUp
    } else if health.reachable.contains(&member) {
        ReplicaState::Behind
    } else {
        ReplicaState::Silent
    })
}

/// The impacts on a member's groups; `None` unless this member's scheduler has looked at them.
pub(super) fn impacts(context: &Context, member: MemberId) -> Option<Vec<ShardImpact>> {
    let (shard_map, seen) = (context.shard_maps.current(), context.scheduler.seen());
    seen.members.get(&member)?;
    let state = &shard_map.state;
    let mut impacts: Vec<ShardImpact> = Vec::new();
    for health in voter_health(state, &seen, context.clock.now(), &Limits::PRODUCTION, member) {
        let others = health.voters.iter().filter(|other| **other != member);
        let others: Vec<Voter> = others.map(|other| voter(&health, *other)).collect();
        let shard = state.shards.get(&health.group);
        let keyspace = shard.and_then(|shard| Some(state.keyspaces.get(&shard.keyspace)?.name.clone()));
        let impact = ShardImpact::new(health.group.0, keyspace, voter(&health, member), &others);
        // A group that moves has several sets of voters.
        match impacts.last_mut().filter(|last| last.id == impact.id) {
            Some(last) => {
                last.stop = last.stop.max(impact.stop);
                last.volume_loss = last.volume_loss.max(impact.volume_loss);
            }
            None => impacts.push(impact),
        }
    }
    Some(impacts)
}

/// Whether a member may stop now, or lose its volume, and which shards would be down or lost
#[utoipa::path(get, path = PATH, params(("id" = String, Path, description = "member id or name")), responses(
    (status = 200, description = "the impact on the member's shards", body = DisruptionReport),
    (status = 404, description = "no such member", body = Problem),
    (status = 503, description = "no leader has seen all shards: disrupt nothing", body = Problem),
))]
pub(super) async fn disruption(
    State(context): State<Context>,
    Path(id): Path<String>,
) -> Result<Json<DisruptionReport>, ApiError> {
    let mut members = members(&context).into_iter();
    let found = members.find(|(_, member)| member.id == id || member.name == id);
    let (id, member) = found.ok_or_else(|| {
        let message = format!("the cluster has no member {id}; /v1/members lists them");
        refuse(ProblemReason::NotFound, message)
    })?;
    let unknown = |why: &str| {
        let message = format!("the state of the shards is unknown: {why}; stop no member, and ask again");
        refuse(ProblemReason::Unavailable, message)
    };
    let leader = context.member.status.soft(GroupId::META).and_then(|soft| soft.leader);
    let leader = leader.ok_or_else(|| unknown("the cluster has no leader"))?;
    let asked = Question::Disruption(id.0).ask(&context.layer.platform, leader).await;
    let impacts: Option<Vec<ShardImpact>> =
        asked.map_err(|why| unknown(&format!("asking the leader failed: {why}")))?;
    let impacts = impacts.ok_or_else(|| unknown("the leader is new"))?;
    Ok(Json(DisruptionReport::new(member.name, impacts)))
}
