//! Recovers the meta group with all survivors: [`MetaRecoveryRequest`] has the contract.

use super::Context;
use super::error::{ApiError, parse_member, refuse};
use super::recovery::{end_process, living, not_stored};
use althing_admin::recovery::{META_PATH, MetaRecoveryRequest, RecoveryAnswer, cluster_id_without};
use althing_admin::{Problem, ProblemReason};
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::io::SoftState;
use althing_routing::replicas::member_info::MemberInfo;
use axum::Json;
use axum::extract::State;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a request waits for the election and the removals, which go on afterwards. The operator waits longer.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(3);

/// A well-formed request.
struct QuorumLoss {
    cluster: u64,
    next: u64,
    lost: BTreeSet<MemberId>,
    survivors: BTreeSet<MemberId>,
}

impl QuorumLoss {
    fn parse(request: &MetaRecoveryRequest) -> Result<Self, ApiError> {
        let ids = |ids: &[String]| {
            ids.iter()
                .map(|id| parse_member(id))
                .collect::<Result<BTreeSet<_>, _>>()
        };
        let (lost, survivors) = (ids(&request.lost)?, ids(&request.survivors)?);
        if let Some(both) = lost.intersection(&survivors).next() {
            return Err(refuse(
                ProblemReason::Invalid,
                format!("member {both} cannot survive and be lost"),
            ));
        }
        let cluster = u64::from_str_radix(&request.cluster_id, 16).ok();
        let Some((cluster, next)) = cluster.zip(cluster_id_without(&request.cluster_id, &request.lost)) else {
            let message = format!("clusterId: {:?} is no id: sixteen hex digits", request.cluster_id);
            return Err(refuse(ProblemReason::Invalid, message));
        };
        Ok(Self {
            cluster,
            next,
            lost,
            survivors,
        })
    }

    /// Objects if the request would drop a member without saying so. `promoted` are all members but learners.
    fn omission(&self, promoted: &BTreeSet<MemberId>) -> Option<String> {
        let omitted = promoted
            .difference(&self.lost)
            .find(|member| !self.survivors.contains(member))?;
        Some(format!("member {omitted} is neither in lost nor in survivors"))
    }

    /// Why this member must not be the first to leave its cluster.
    fn objection(&self, meta: &SoftState) -> Option<String> {
        let mut named = self.lost.union(&self.survivors);
        if let Some(unknown) = named.find(|member| !meta.config.contains(**member)) {
            return Some(format!("{unknown} is no member of this cluster"));
        }
        if meta.config.is_majority(|member| !self.lost.contains(&member)) {
            return Some("the voters that are not lost are a majority: start them, and nothing is lost".to_owned());
        }
        let leader = meta.leader?;
        Some(format!(
            "member {leader} leads: the cluster has a quorum, or had one a moment ago"
        ))
    }
}

fn promoted(context: &Context, meta: &SoftState) -> BTreeSet<MemberId> {
    let store = context.member.stores.get(GroupId::META);
    let table = store.map(|store| store.members()).unwrap_or_default();
    let mut members = meta.config.members();
    members.retain(|member| {
        let info = table.get(member).map(|info| MemberInfo::decode(info));
        !info.unwrap_or_default().is_learner(*member, &meta.config)
    });
    members
}

/// Recovers the meta group from a lost quorum, and keeps all survivors with their shards; repeating it is harmless
#[utoipa::path(post, path = META_PATH, request_body = MetaRecoveryRequest, responses(
    (status = 200, description = "GoesOn: the process ends, and the next one has the new cluster id. WentOn: the meta group has a quorum", body = RecoveryAnswer),
    (status = 400, description = "malformed", body = Problem),
    (status = 409, description = "the quorum may live, the members are others, or the node belongs to another cluster", body = Problem),
    (status = 503, description = "not all survivors have voted for this one, or its disk refuses", body = Problem),
))]
pub(super) async fn recover_meta(
    State(context): State<Context>,
    Json(request): Json<MetaRecoveryRequest>,
) -> Result<Json<RecoveryAnswer>, ApiError> {
    let loss = QuorumLoss::parse(&request)?;
    let node = &context.member.node;
    let cluster = node.cluster().filter(|own| [loss.cluster, loss.next].contains(own));
    let Some((cluster, meta)) = cluster.zip(context.member.status.soft(GroupId::META)) else {
        return Err(other_cluster(&loss));
    };
    if !loss.survivors.contains(&node.me) {
        return Err(refuse(
            ProblemReason::Conflict,
            format!("this member, {}, is not in survivors", node.me),
        ));
    }
    if cluster == loss.cluster {
        change_cluster(&context, &loss, &meta).await?;
        Ok(Json(RecoveryAnswer::GoesOn))
    } else {
        elect(&context, loss, &meta).await?;
        Ok(Json(RecoveryAnswer::WentOn))
    }
}

fn other_cluster(loss: &QuorumLoss) -> ApiError {
    let message = format!(
        "this node is no member of cluster {:016x}, or has left it with another list of lost members; /v1/status has its cluster",
        loss.cluster
    );
    refuse(ProblemReason::OtherCluster, message)
}

async fn change_cluster(context: &Context, loss: &QuorumLoss, meta: &SoftState) -> Result<(), ApiError> {
    let mut objection = loss.objection(meta).or_else(|| loss.omission(&promoted(context, meta)));
    if objection.is_none() {
        let answering = living(context, loss.cluster, &loss.lost).await.into_keys().next();
        objection = answering.map(|member| format!("member {member} is said to be lost, and answers"));
    }
    if let Some(objection) = objection {
        // Once one survivor has left, the others follow it, also if lost members have returned: it cannot go back.
        let others = living(context, loss.cluster, &loss.survivors).await;
        if !others.values().any(|cluster| *cluster == loss.next) {
            return Err(refuse(ProblemReason::Conflict, objection));
        }
    }
    let changed = context.joiner.change_cluster(loss.cluster, loss.next).await;
    if !changed.map_err(|error| not_stored(&error))? {
        return Err(other_cluster(loss));
    }
    tracing::warn!(
        next = format!("{:016x}", loss.next), lost = ?loss.lost,
        "the quorum is lost; the process ends, and the next one has a cluster id that keeps the lost members out"
    );
    end_process();
    Ok(())
}

async fn elect(context: &Context, loss: QuorumLoss, meta: &SoftState) -> Result<(), ApiError> {
    let member = &context.member;
    if meta.leader.is_none() {
        if let Some(omission) = loss.omission(&promoted(context, meta)) {
            return Err(refuse(ProblemReason::Conflict, omission));
        }
        member.replicas.campaign_among(GroupId::META, loss.survivors);
    }
    // Only a true majority confirms a read.
    let read = member.replicas.probe(GroupId::META, member.replicas.deadline());
    let read = tokio::time::timeout(QUORUM_TIMEOUT, read).await;
    read.ok().and_then(Result::ok).ok_or_else(|| {
        let message = format!(
            "no quorum yet. All survivors must run as cluster {:016x}; then ask the one with the highest lastTerm and \
             lastIndex of shard 0",
            loss.next
        );
        refuse(ProblemReason::Unavailable, message)
    })
}
