//! One survivor of a lost quorum goes on alone: `althing_admin::recovery` has the contract.

use super::Context;
use super::error::{ApiError, refuse};
use crate::storage::recovery::{Decision, RecoveryError, in_use};
use crate::transport::frame_io::WireError;
use crate::transport::handshake::{Place, Standing};
use althing_admin::recovery::{META_PATH, RecoveryAnswer, RecoveryRequest};
use althing_admin::{Problem, ProblemReason, paths};
use althing_raft::entry::ConfigState;
use althing_raft::ids::{GroupId, MemberId};
use althing_routing::replicas::member_info::MemberInfo;
use axum::Json;
use axum::extract::State;
use rustix::process::{Signal, getpid, kill_process};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// How long another member has to say that it lives. All are asked at once, and the caller waits for ten seconds at most.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Shards that a refusal names.
const SHARDS_NAMED: usize = 5;

/// What this member knows of its cluster.
struct Survey {
    me: MemberId,
    /// The members, as this one has applied them.
    config: ConfigState,
    /// Groups with other members whose leader this one knows.
    led: Vec<(GroupId, MemberId)>,
    /// Other members that answer as members of this cluster.
    answering: BTreeSet<MemberId>,
    /// Other members that have left this cluster behind after a lost quorum, each with the cluster that it has begun.
    went_on: BTreeMap<MemberId, u64>,
    /// Shards that the survivor has no part in.
    missing: Vec<GroupId>,
}

impl Survey {
    /// Why the decision is not to be carried out; `None` if the quorum is lost as far as this member can tell. Pure.
    fn objection(&self, decision: &Decision) -> Option<String> {
        let Self { me, config, .. } = self;
        let Decision { survivor, lost, .. } = decision;
        if !config.contains(*survivor) {
            return Some(format!("{survivor} is no member of this cluster"));
        }
        let mut went_on = self.went_on.iter();
        if let Some((other, next)) = went_on.find(|(other, next)| (**other, **next) != (*survivor, decision.next)) {
            return Some(format!(
                "member {other} has gone on already, as cluster {next:016x}: start this one with an empty volume, or end the other one \
                 for good before"
            ));
        }
        if lost.contains(me) {
            return Some("this member is said to be lost, and answers".to_owned());
        }
        if config.is_majority(|member| !lost.contains(&member)) {
            return Some(
                "the members that are not lost are a majority: start them, and they go on without losing anything"
                    .to_owned(),
            );
        }
        if let Some((_, leader)) = self.led.iter().find(|(group, _)| *group == GroupId::META) {
            return Some(format!(
                "member {leader} leads: the cluster has a quorum, or had one a moment ago"
            ));
        }
        if let Some(alive) = self.answering.intersection(lost).next() {
            return Some(format!("member {alive} is said to be lost, and answers"));
        }
        // Also before others give way: they would do it for nothing.
        if !self.missing.is_empty() {
            let named: Vec<String> = self
                .missing
                .iter()
                .take(SHARDS_NAMED)
                .map(ToString::to_string)
                .collect();
            return Some(format!(
                "member {survivor} lacks {} shards, among them {}; choose one that has all, or keep all survivors with {META_PATH}",
                self.missing.len(),
                named.join(", ")
            ));
        }
        if survivor != me {
            return None;
        }
        if let Some(other) = self.answering.first() {
            return Some(format!(
                "member {other} answers: it must give way before this one goes on"
            ));
        }
        self.led.first().map(|(group, leader)| {
            format!("member {leader} leads shard {group}: the shard has a quorum, or had one a moment ago")
        })
    }
}

/// Looks at this member's groups, and asks the other members whether they live.
async fn survey(context: &Context, decision: &Decision) -> Result<Survey, ApiError> {
    let member = &context.member;
    let me = member.node.me;
    let softs = member.status.softs();
    let Some(meta) = softs.get(&GroupId::META) else {
        return Err(refuse(
            ProblemReason::Unavailable,
            "this member does not know its cluster yet; ask again in a moment",
        ));
    };
    let mut led = Vec::new();
    for (group, soft) in &softs {
        let alone = soft.config.members().iter().all(|other| *other == me);
        if let Some(leader) = soft.leader.filter(|_| !alone) {
            led.push((*group, leader));
        }
    }
    let mut missing = Vec::new();
    let shard_map = context.shard_maps.current();
    for (group, record) in in_use(&shard_map.state) {
        let is_here = softs.get(&group).is_some_and(|soft| soft.config.contains(me));
        let survives = if decision.survivor == me {
            is_here
        } else {
            record.replicas.contains(&decision.survivor)
        };
        if !survives {
            missing.push(group);
        }
    }
    let living = living(context, decision.cluster, &meta.config.members())
        .await
        .into_iter();
    let (answering, went_on): (BTreeMap<_, _>, _) = living.partition(|(_, cluster)| *cluster == decision.cluster);
    Ok(Survey {
        me,
        config: meta.config.clone(),
        led,
        answering: answering.into_keys().collect(),
        went_on,
        missing,
    })
}

/// Which member lives at the address of this one, and its cluster: the machine of a lost member may have left its address to
/// another one, or to the member that asks.
fn found_at(member: MemberId, cluster: u64, answer: Result<Standing, WireError>) -> Option<(MemberId, u64)> {
    match answer {
        Ok(standing) => match standing.place {
            Place::Cluster(its) => Some((standing.member, its)),
            Place::Founds(_) | Place::Waits | Place::Operated => None,
        },
        // Something lives there that this build does not understand.
        Err(WireError::Refused(_)) => Some((member, cluster)),
        Err(WireError::Io(_) | WireError::Frame(_) | WireError::Unexpected(_) | WireError::Timeout) => None,
    }
}

/// The others `among` these members that live, as far as this one can reach them, each with its cluster.
pub(super) async fn living(context: &Context, cluster: u64, among: &BTreeSet<MemberId>) -> BTreeMap<MemberId, u64> {
    let me = context.member.node.me;
    let store = context.member.stores.get(GroupId::META);
    let known = store.map(|store| store.members()).unwrap_or_default();
    let mut asked = JoinSet::new();
    for (member, info) in known {
        if member == me || !among.contains(&member) {
            continue;
        }
        let transport = Arc::clone(&context.transport);
        asked.spawn(async move {
            let address = MemberInfo::decode(&info).peer_address;
            let answer = tokio::time::timeout(ANSWER_TIMEOUT, transport.standing_at(&address)).await;
            found_at(member, cluster, answer.unwrap_or(Err(WireError::Timeout)))
        });
    }
    let mut living = BTreeMap::new();
    while let Some(answer) = asked.join_next().await {
        living.extend(answer.ok().flatten());
    }
    living.retain(|member, _| *member != me && among.contains(member));
    living
}

/// Has one survivor of a lost quorum go on alone; repeating it is harmless
#[utoipa::path(post, path = paths::RECOVERY, request_body = RecoveryRequest, responses(
    (status = 200, description = "written down; the process ends, and the next one carries it out", body = RecoveryAnswer),
    (status = 400, description = "malformed", body = Problem),
    (status = 409, description = "the quorum may live, the node belongs to another cluster, or it has agreed to another survivor", body = Problem),
    (status = 503, description = "the node does not know its cluster yet, or its disk refuses", body = Problem),
))]
pub(super) async fn recover(
    State(context): State<Context>,
    Json(request): Json<RecoveryRequest>,
) -> Result<Json<RecoveryAnswer>, ApiError> {
    let decision = Decision::parse(&request).and_then(Decision::check_next);
    let decision = decision.map_err(|error| refuse(ProblemReason::Invalid, error))?;
    let node = &context.member.node;
    let goes_on = decision.survivor == node.me;
    match node.cluster() {
        Some(cluster) if cluster == decision.cluster => {}
        Some(cluster) if cluster == decision.next && goes_on => return Ok(Json(RecoveryAnswer::WentOn)),
        Some(cluster) => {
            return Err(refuse(
                ProblemReason::OtherCluster,
                format!("this node belongs to cluster {cluster:016x}"),
            ));
        }
        None => return Err(refuse(ProblemReason::OtherCluster, "this node belongs to no cluster")),
    }
    if let Some(objection) = survey(&context, &decision).await?.objection(&decision) {
        return Err(refuse(ProblemReason::Conflict, objection));
    }
    context
        .joiner
        .decide(&decision)
        .await
        .map_err(|error| not_stored(&error))?;
    tracing::warn!(
        ?decision,
        "the quorum is lost, and the survivor is chosen; the process ends, and the next one carries out the decision"
    );
    end_process();
    Ok(Json(if goes_on {
        RecoveryAnswer::GoesOn
    } else {
        RecoveryAnswer::GivesWay
    }))
}

pub(super) fn not_stored(error: &RecoveryError) -> ApiError {
    match error {
        RecoveryError::Decided { .. } => refuse(ProblemReason::Conflict, error.to_string()),
        RecoveryError::Io { .. }
        | RecoveryError::Unreadable { .. }
        | RecoveryError::GaveWay { .. }
        | RecoveryError::NoMember { .. }
        | RecoveryError::Wal(_)
        | RecoveryError::Identity(_) => refuse(ProblemReason::Unavailable, error.to_string()),
    }
}

/// Ends the process as a supervisor does: in order, after the response.
pub(super) fn end_process() {
    if let Err(error) = kill_process(getpid(), Signal::TERM) {
        tracing::error!(%error, "the process cannot end itself; restart it");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_shard::map::{KeyspaceId, KeyspaceState, MemberRecord, ShardRecord};
    use althing_shard::meta::MetaState;

    fn ids(members: &[u64]) -> BTreeSet<MemberId> {
        members.iter().copied().map(MemberId).collect()
    }

    /// What member 1 of five knows after the others fell silent.
    fn lost() -> Survey {
        Survey {
            me: MemberId(1),
            config: ConfigState {
                voters: ids(&[1, 2, 3, 4, 5]),
                ..ConfigState::default()
            },
            led: Vec::new(),
            answering: BTreeSet::new(),
            went_on: BTreeMap::new(),
            missing: Vec::new(),
        }
    }

    fn decision(survivor: u64, lost: &[u64]) -> Decision {
        Decision {
            cluster: 1,
            next: 2,
            survivor: MemberId(survivor),
            lost: ids(lost),
        }
    }

    #[test]
    fn a_member_goes_on_or_gives_way_only_after_the_quorum_is_lost() {
        let agreed = |survey: &Survey, decision: &Decision| survey.objection(decision).is_none();
        let (goes_on, gives_way) = (decision(1, &[3, 4, 5]), decision(2, &[3, 4, 5]));
        assert!(agreed(&lost(), &goes_on) && agreed(&lost(), &gives_way));

        for doubted in [
            decision(1, &[4, 5]),
            decision(1, &[]),
            decision(2, &[1, 3, 4]),
            decision(9, &[3, 4, 5]),
        ] {
            assert!(!agreed(&lost(), &doubted), "{doubted:?}");
        }
        let led = Survey {
            led: vec![(GroupId::META, MemberId(2))],
            ..lost()
        };
        let lives = Survey {
            answering: ids(&[4]),
            ..lost()
        };
        for healthy in [led, lives] {
            assert!(!agreed(&healthy, &goes_on) && !agreed(&healthy, &gives_way));
        }
    }

    #[test]
    fn a_shard_or_sequencer_that_is_still_being_made_keeps_no_survivor_from_going_on() {
        let mut state = MetaState::default();
        let members = BTreeMap::from([(MemberId(1), MemberRecord::default())]);
        state.apply(&state.initial_map(&members).unwrap());
        let sequencer = ShardRecord {
            sequencer: true,
            ..state.shards[&GroupId::FIRST_SHARD].clone()
        };
        state.shards.insert(GroupId(7), sequencer);
        let needed = |state: &MetaState| in_use(state).map(|(group, _)| group).collect::<Vec<_>>();
        assert_eq!(needed(&state), [GroupId::FIRST_SHARD]);

        let mut keyspace = state.keyspaces[&KeyspaceId::FIRST].clone();
        keyspace.sequencer = Some(GroupId(7));
        state.keyspaces.insert(KeyspaceId::FIRST, keyspace.clone());
        assert_eq!(needed(&state), [GroupId::FIRST_SHARD, GroupId(7)]);

        keyspace.state = KeyspaceState::Creating;
        state.keyspaces.insert(KeyspaceId::FIRST, keyspace);
        assert!(needed(&state).is_empty());
    }

    #[test]
    fn a_member_goes_on_only_if_it_sees_no_other_one_that_has() {
        let late = |survivor: u64, next: u64| Survey {
            went_on: BTreeMap::from([(MemberId(survivor), next)]),
            ..lost()
        };
        let refused = late(2, 2).objection(&decision(1, &[3, 4, 5])).unwrap();
        assert!(refused.contains("gone on already"), "{refused}");
        // To give way is right, but not to a second cluster of the same survivor.
        assert_eq!(late(2, 2).objection(&decision(2, &[3, 4, 5])), None);
        assert!(late(2, 7).objection(&decision(2, &[3, 4, 5])).is_some());
    }

    #[test]
    fn a_member_that_has_the_address_of_a_lost_one_is_not_taken_for_it() {
        let found = |member: u64, place: Place| {
            let member = MemberId(member);
            found_at(MemberId(3), 1, Ok(Standing { member, place }))
        };
        assert_eq!(found(3, Place::Cluster(1)), Some((MemberId(3), 1)));
        assert_eq!(found(2, Place::Cluster(1)), Some((MemberId(2), 1)));
        assert_eq!(found(3, Place::Cluster(2)), Some((MemberId(3), 2)));
        assert_eq!(found(2, Place::Waits), None);
        assert_eq!(found_at(MemberId(3), 1, Err(WireError::Timeout)), None);
        let refused = Err(WireError::Refused(String::new()));
        assert_eq!(found_at(MemberId(3), 1, refused), Some((MemberId(3), 1)));
    }

    #[test]
    fn the_survivor_waits_until_the_others_have_given_way_and_must_have_all_shards() {
        let other = Survey {
            answering: ids(&[2]),
            ..lost()
        };
        let shard = Survey {
            led: vec![(GroupId(7), MemberId(2))],
            ..lost()
        };
        let missing = Survey {
            missing: vec![GroupId(7)],
            ..lost()
        };
        for (survey, gives_way) in [(other, true), (shard, true), (missing, false)] {
            assert!(survey.objection(&decision(1, &[3, 4, 5])).is_some());
            assert_eq!(survey.objection(&decision(2, &[3, 4, 5])).is_none(), gives_way);
        }
    }
}
