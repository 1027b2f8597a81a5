//! The cluster's members: bootstrap, and changes of the meta group's configuration.

use super::Context;
use super::error::{ApiError, conducted, failed, not_leader, parse_member, refuse};
use super::layout_view::still_holds;
use crate::join::JoinError;
use althing_admin::address::{check_host_port, check_url};
use althing_admin::load::BOOTSTRAP_LOADING_PATH;
use althing_admin::{
    AddLearnerRequest, BootstrapRequest, ConfigGuard, Member, MemberList, Problem, ProblemReason, UpdateMemberRequest,
    paths,
};
use althing_raft::entry::ConfigStep;
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_raft::io::Role;
use althing_routing::platform::ReplicaError;
use althing_routing::replicas::member_info::{Addresses, MemberInfo};
use althing_shard::Refusal;
use althing_shard::map::MemberState;
use axum::Json;
use axum::extract::{Path, Query, State};
use bytes::Bytes;
use serde::Deserialize;

/// The group whose configuration is the cluster's membership.
const GROUP: GroupId = GroupId::META;
/// Longest text that a member may carry through the log.
const TEXT_BYTES_MAX: usize = 1_024;
/// URLs per member.
const URLS_MAX: usize = 16;

/// Makes an empty node the first member of a new cluster; repeating it is harmless
#[utoipa::path(post, path = paths::BOOTSTRAP, request_body = BootstrapRequest, responses(
    (status = 200, description = "the node belongs to the cluster"),
    (status = 400, description = "no such id", body = Problem),
    (status = 409, description = "the node belongs to another cluster", body = Problem),
))]
pub(super) async fn bootstrap(
    State(context): State<Context>,
    Json(request): Json<BootstrapRequest>,
) -> Result<Json<()>, ApiError> {
    found(&context, &request, false).await
}

/// As the bootstrap, but the default keyspace refuses clients until it is loaded
#[utoipa::path(post, path = BOOTSTRAP_LOADING_PATH, request_body = BootstrapRequest, responses(
    (status = 200, description = "the node belongs to the cluster"),
    (status = 400, description = "no such id", body = Problem),
    (status = 409, description = "the node belongs to another cluster", body = Problem),
))]
pub(super) async fn bootstrap_loading(
    State(context): State<Context>,
    Json(request): Json<BootstrapRequest>,
) -> Result<Json<()>, ApiError> {
    found(&context, &request, true).await
}

async fn found(context: &Context, request: &BootstrapRequest, loading: bool) -> Result<Json<()>, ApiError> {
    let text = &request.cluster_id;
    let parsed = u64::from_str_radix(text, 16).ok().filter(|cluster| *cluster != 0);
    let invalid = || {
        refuse(
            ProblemReason::Invalid,
            format!("{text:?} is no cluster id: up to sixteen hex digits, not all zero"),
        )
    };
    let cluster = parsed.ok_or_else(invalid)?;
    context
        .joiner
        .bootstrap(cluster, loading)
        .await
        .map(Json)
        .map_err(|error| match error {
            JoinError::OtherCluster(_) => refuse(ProblemReason::OtherCluster, error.to_string()),
            JoinError::Identity(_) | JoinError::Replica(_) | JoinError::HalfBorn => {
                refuse(ProblemReason::Unavailable, error.to_string())
            }
        })
}

/// The members, as this node has applied them
#[utoipa::path(get, path = paths::MEMBERS, responses((status = 200, description = "the members", body = MemberList)))]
pub(super) async fn members(State(context): State<Context>) -> Json<MemberList> {
    let Some(store) = context.member.stores.get(GROUP) else {
        return Json(MemberList {
            config_index: 0,
            members: Vec::new(),
        });
    };
    let config = store.applied().config;
    let member = |(id, context): (&MemberId, &Bytes)| {
        let info = MemberInfo::decode(context);
        Member {
            id: id.to_string(),
            learner: info.is_learner(*id, &config),
            name: info.name,
            peer_address: info.peer_address,
            client_urls: info.client_urls,
        }
    };
    Json(MemberList {
        config_index: config.index.0,
        members: store.members().iter().map(member).collect(),
    })
}

pub(super) async fn configure(
    context: &Context,
    step: ConfigStep,
    info: Bytes,
    expected: Option<u64>,
) -> Result<Json<MemberList>, ApiError> {
    let configured = context
        .member
        .replicas
        .configure(GROUP, step.clone(), info, expected.map(Index));
    let index = configured.await.map_err(|error| failed(context, error))?;
    tracing::info!(?step, %index, "the configuration changed");
    Ok(members(State(context.clone())).await)
}

/// Adds a member without a vote, or updates a learner's addresses
#[utoipa::path(post, path = paths::MEMBERS, request_body = AddLearnerRequest, responses(
    (status = 200, description = "added; the members now", body = MemberList),
    (status = 400, description = "malformed, or already a voter", body = Problem),
    (status = 409, description = "the configuration is another one, or a change is under way", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn add_learner(
    State(context): State<Context>,
    Json(request): Json<AddLearnerRequest>,
) -> Result<Json<MemberList>, ApiError> {
    let member = parse_member(&request.id)?;
    let soft = context.member.status.soft(GROUP);
    let was_promoted = context.member.stores.any_was_promoted([&member]);
    if soft.is_some_and(|soft| soft.role == Role::Leader && (soft.config.is_voter(member) || was_promoted)) {
        return Err(refuse(
            ProblemReason::Invalid,
            "it is a voter already, or has been one; PUT says where a member is reached",
        ));
    }
    check_addresses(Some(&request.peer_address), &request.client_urls)?;
    if request.name.is_empty() || request.name.len() > TEXT_BYTES_MAX {
        return Err(refuse(
            ProblemReason::Invalid,
            format!("a member needs a name of at most {TEXT_BYTES_MAX} bytes"),
        ));
    }
    let info = MemberInfo {
        name: request.name,
        peer_address: request.peer_address,
        client_urls: request.client_urls,
        ..MemberInfo::default()
    };
    configure(
        &context,
        ConfigStep::AddLearner(member),
        info.encode(),
        request.expected_config_index,
    )
    .await
}

fn check_addresses(peer_address: Option<&String>, client_urls: &[String]) -> Result<(), ApiError> {
    let too_long = peer_address
        .into_iter()
        .chain(client_urls)
        .any(|text| text.len() > TEXT_BYTES_MAX);
    if client_urls.len() > URLS_MAX || too_long {
        return Err(refuse(
            ProblemReason::Invalid,
            format!("at most {URLS_MAX} URLs, and none over {TEXT_BYTES_MAX} bytes"),
        ));
    }
    if let Some(address) = peer_address
        && let Err(error) = check_host_port(address)
    {
        return Err(refuse(
            ProblemReason::Invalid,
            format!("peerAddress {address:?} must be HOST:PORT: {error}"),
        ));
    }
    for url in client_urls {
        if let Err(error) = check_url(url) {
            return Err(refuse(
                ProblemReason::Invalid,
                format!("clientUrls: {url:?} must be a URL such as http://HOST:PORT: {error}"),
            ));
        }
    }
    Ok(())
}

/// Says where a member is reached, until it says something else itself
#[utoipa::path(put, path = paths::MEMBER, request_body = UpdateMemberRequest, params(("id" = String, Path, description = "member id")), responses(
    (status = 200, description = "written down; the members now", body = MemberList),
    (status = 400, description = "malformed", body = Problem),
    (status = 404, description = "no such member", body = Problem),
    (status = 409, description = "the configuration is another one, or a change is under way", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn update_member(
    State(context): State<Context>,
    Path(id): Path<String>,
    Json(request): Json<UpdateMemberRequest>,
) -> Result<Json<MemberList>, ApiError> {
    let member = parse_member(&id)?;
    check_addresses(
        request.peer_address.as_ref(),
        request.client_urls.as_deref().unwrap_or_default(),
    )?;
    let store = context.member.stores.get(GROUP);
    let known = store.and_then(|store| store.members().get(&member).map(|context| MemberInfo::decode(context)));
    let known = known.ok_or_else(|| refuse(ProblemReason::NotFound, format!("no member {member}")))?;
    let info = known.moved(Addresses {
        peer_address: request.peer_address.unwrap_or_else(|| known.peer_address.clone()),
        client_urls: request.client_urls.unwrap_or_else(|| known.client_urls.clone()),
    });
    configure(
        &context,
        ConfigStep::AddLearner(member),
        info.encode(),
        request.expected_config_index,
    )
    .await
}

/// Gives a learner its vote
#[utoipa::path(post, path = paths::PROMOTE, request_body = ConfigGuard, params(("id" = String, Path, description = "member id")), responses(
    (status = 200, description = "promoted; the members now", body = MemberList),
    (status = 400, description = "not a learner", body = Problem),
    (status = 409, description = "not caught up, or the configuration is another one", body = Problem),
    (status = 421, description = "ask the leader", body = Problem),
    (status = 503, description = "no quorum in time", body = Problem),
))]
pub(super) async fn promote(
    State(context): State<Context>,
    Path(id): Path<String>,
    Json(guard): Json<ConfigGuard>,
) -> Result<Json<MemberList>, ApiError> {
    let member = parse_member(&id)?;
    configure(
        &context,
        ConfigStep::Promote(member),
        Bytes::new(),
        guard.expected_config_index,
    )
    .await
}

/// A member goes when it holds nothing any more: until then its replicas are moved elsewhere, which this begins.
async fn leave(context: &Context, member: MemberId, expected: Option<u64>) -> Result<(), ApiError> {
    let soft = context.member.status.soft(GROUP);
    let Some(soft) = soft.filter(|soft| soft.role == Role::Leader) else {
        return Err(not_leader(context, None));
    };
    let current = soft.config.index;
    if expected.is_some_and(|expected| Index(expected) != current) {
        return Err(failed(context, ReplicaError::Refused(Refusal::Conflict { current })));
    }
    if soft.leader == Some(member) {
        return Err(failed(context, ReplicaError::Refused(Refusal::ChangeInvalid)));
    }
    let state = context.scheduler.state().await.map_err(|error| conducted(&error))?;
    if state.version == 0 {
        // It may vote in the first shard, which no map says yet.
        return Err(super::layout::no_map_yet());
    }
    if state.may_leave(member) {
        return Ok(());
    }
    let change = state
        .set_member_state(member, MemberState::Draining)
        .map_err(|error| refuse(ProblemReason::Invalid, error.to_string()))?;
    if !change.is_empty() {
        let changed = context.scheduler.change(change, state.version).await;
        changed.map_err(|error| conducted(&error))?;
    }
    Err(refuse(
        ProblemReason::Conflict,
        still_holds(&state, &context.scheduler.pending(), member),
    ))
}

/// The guard of a removal.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct RemoveQuery {
    expected_config_index: Option<u64>,
}

/// Removes a voter or a learner
#[utoipa::path(delete, path = paths::MEMBER,
    params(
        ("id" = String, Path, description = "member id"),
        ("expectedConfigIndex" = Option<u64>, Query, description = "refuse if the configuration is another one"),
    ),
    responses(
        (status = 200, description = "removed; the members now", body = MemberList),
        (status = 400, description = "not a member, the last voter, or the leader itself", body = Problem),
        (status = 409, description = "the configuration is another one, or a change is under way", body = Problem),
        (status = 421, description = "ask the leader", body = Problem),
        (status = 503, description = "no quorum in time", body = Problem),
    )
)]
pub(super) async fn remove(
    State(context): State<Context>,
    Path(id): Path<String>,
    Query(query): Query<RemoveQuery>,
) -> Result<Json<MemberList>, ApiError> {
    let member = parse_member(&id)?;
    leave(&context, member, query.expected_config_index).await?;
    configure(
        &context,
        ConfigStep::Remove(member),
        Bytes::new(),
        query.expected_config_index,
    )
    .await
}
