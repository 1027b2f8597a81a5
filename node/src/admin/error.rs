//! How the admin API refuses, and the ids in its paths.

use super::Context;
use althing_admin::{Problem, ProblemReason};
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::platform::ReplicaError;
use althing_routing::replicas::member_info::MemberInfo;
use althing_routing::shard_map::ShardMapError;
use althing_shard::Refusal;
use althing_shard::meta::tenants::TenantError;
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use std::fmt;

/// A refusal as HTTP.
pub(super) struct ApiError(Problem);

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl From<TenantError> for ApiError {
    fn from(error: TenantError) -> Self {
        let reason = match &error {
            TenantError::Map(error) => return super::layout::refused(error),
            TenantError::NotFound(_) => ProblemReason::NotFound,
            TenantError::Conflict(_) => ProblemReason::Conflict,
            TenantError::Invalid(_) => ProblemReason::Invalid,
            TenantError::NotNow(_) => ProblemReason::Unavailable,
        };
        refuse(reason, error.to_string())
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = match self.0.reason {
            ProblemReason::Invalid => StatusCode::BAD_REQUEST,
            ProblemReason::NotFound => StatusCode::NOT_FOUND,
            ProblemReason::NotLeader => StatusCode::MISDIRECTED_REQUEST,
            ProblemReason::Conflict | ProblemReason::LearnerBehind | ProblemReason::OtherCluster => {
                StatusCode::CONFLICT
            }
            ProblemReason::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            ProblemReason::Forbidden => StatusCode::FORBIDDEN,
        };
        (status, Json(self.0)).into_response()
    }
}

pub(super) fn refuse(reason: ProblemReason, message: impl Into<String>) -> ApiError {
    ApiError(Problem {
        reason,
        message: message.into(),
        leader: None,
    })
}

pub(super) fn failed(context: &Context, error: ReplicaError) -> ApiError {
    let refusal = match error {
        ReplicaError::Stopped => return refuse(ProblemReason::Unavailable, "the node is going down; ask another one"),
        ReplicaError::Refused(refusal) => refusal,
    };
    match refusal {
        Refusal::NotLeader { leader } => not_leader(context, leader),
        Refusal::NoLeader | Refusal::NoStamp | Refusal::Timeout | Refusal::LeaderChanged | Refusal::TooManyRequests => {
            refuse(
                ProblemReason::Unavailable,
                format!("{refusal}; look at /v1/status and ask again"),
            )
        }
        Refusal::Conflict { current } => refuse(
            ProblemReason::Conflict,
            format!(
                "the configuration is the one of index {current} now; look at it and ask again with that as expectedConfigIndex"
            ),
        ),
        Refusal::ChangeInFlight => refuse(
            ProblemReason::Conflict,
            "another membership change is under way, or the leader is new and has committed nothing yet; ask again in a moment",
        ),
        Refusal::ChangeInvalid => refuse(
            ProblemReason::Invalid,
            "the change does not fit the configuration: a voter cannot be added or promoted again, and neither the leader nor the last voter \
             can be removed (hand leadership over first)",
        ),
        Refusal::LearnerBehind => refuse(
            ProblemReason::LearnerBehind,
            "the learner has not caught up, or does not answer; ask again later",
        ),
        Refusal::BadTransferee | Refusal::SpecInvalid(_) => refuse(ProblemReason::Invalid, refusal.to_string()),
        Refusal::Learner => not_leader(context, None),
        Refusal::NotMember | Refusal::NoGroup => refuse(
            ProblemReason::Unavailable,
            format!("{refusal}: {}", context.member.health.readiness().reason),
        ),
    }
}

pub(super) fn not_leader(context: &Context, leader: Option<MemberId>) -> ApiError {
    let leader = leader
        .or_else(|| context.member.status.soft(GroupId::META).and_then(|soft| soft.leader))
        .map(|leader| {
            let name = context.member.stores.get(GroupId::META).and_then(|store| {
                store
                    .members()
                    .get(&leader)
                    .map(|context| MemberInfo::decode(context).name)
            });
            (leader.to_string(), name.unwrap_or_default())
        });
    let message = match &leader {
        Some((id, name)) => format!("this member does not lead; ask {name} (member {id})"),
        None => "this member does not lead and knows no leader".to_owned(),
    };
    ApiError(Problem {
        reason: ProblemReason::NotLeader,
        message,
        leader: leader.map(|(id, _)| id),
    })
}

/// Why the shard map did not change.
pub(super) fn conducted(error: &ShardMapError) -> ApiError {
    let reason = match error {
        ShardMapError::Raced { .. } => ProblemReason::Conflict,
        ShardMapError::Meta(_) | ShardMapError::Map(_) => ProblemReason::Unavailable,
    };
    refuse(reason, error.to_string())
}

pub(super) fn parse_member(text: &str) -> Result<MemberId, ApiError> {
    let parsed = text.parse().ok().filter(|member: &MemberId| member.0 != 0);
    parsed.ok_or_else(|| {
        refuse(
            ProblemReason::Invalid,
            format!("{text:?} is no member id: sixteen hex digits, as /v1/status prints them"),
        )
    })
}

pub(super) fn parse_group(context: &Context, text: &str) -> Result<GroupId, ApiError> {
    let parsed = text.parse().ok().map(GroupId);
    let here = parsed.filter(|group| context.member.stores.get(*group).is_some());
    here.ok_or_else(|| {
        refuse(
            ProblemReason::NotFound,
            format!("no shard {text} here; /v1/shards lists them"),
        )
    })
}
