//! Computes the conditions and the member table, from the same inputs as the plan.

use std::collections::BTreeSet;

use crate::Reason;
use althing_crds::names::ordinal_of;

use crate::cluster::advice::Advice;
use crate::cluster::disruption::DisruptionJudge;
use crate::cluster::guard::{count_voters, margin, quorum, weakest, without_quorum};
use crate::cluster::remedies::to_replace_now;
use crate::cluster::space::enough_space;
use crate::cluster::spread::spread;
use crate::model::{Consensus, Desired, MemberId, Observed, Ordinal, Plan, Slot, Volume, Wait, Workload};

/// The conditions of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ConditionKind {
    /// The cluster is as declared. kstatus reads this condition.
    Ready,
    /// Clients are served.
    Available,
    /// The operator takes steps, or waits for something.
    Progressing,
    /// A member is missing, or something cannot be done.
    Degraded,
    /// A majority of voters answers its leader, in the members' group and in every shard.
    QuorumHealthy,
    /// No Kubernetes node has so many voters that its loss would end the quorum.
    Spread,
    /// No member's volume will be full within a day.
    EnoughSpace,
    /// The members' certificates are valid, and not about to end. The operator judges it, and only for members with TLS.
    CertificatesValid,
}

impl ConditionKind {
    /// All conditions, in the order of the status.
    pub const ALL: [Self; 8] = [
        Self::Ready,
        Self::Available,
        Self::Progressing,
        Self::Degraded,
        Self::QuorumHealthy,
        Self::Spread,
        Self::EnoughSpace,
        Self::CertificatesValid,
    ];

    /// The condition's `type`.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Ready => "Ready",
            Self::Available => "Available",
            Self::Progressing => "Progressing",
            Self::Degraded => "Degraded",
            Self::QuorumHealthy => "QuorumHealthy",
            Self::Spread => "Spread",
            Self::EnoughSpace => "EnoughSpace",
            Self::CertificatesValid => "CertificatesValid",
        }
    }
}

/// A condition's `status`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConditionStatus {
    /// The condition holds.
    True,
    /// The condition does not hold.
    False,
    /// The state is not known now.
    Unknown,
}

impl ConditionStatus {
    /// All three.
    pub const ALL: [Self; 3] = [Self::True, Self::False, Self::Unknown];

    /// The word in Kubernetes' API.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::True => "True",
            Self::False => "False",
            Self::Unknown => "Unknown",
        }
    }
}

/// A condition, without the time of its last transition: this crate reads no clock.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConditionState {
    /// The condition.
    pub kind: ConditionKind,
    /// The condition's `status`.
    pub status: ConditionStatus,
    /// For programs.
    pub reason: Reason,
    /// A sentence for people.
    pub message: String,
}

/// A member's role in the configuration.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// The leader.
    Leader,
    /// A follower with a vote.
    Voter,
    /// A follower that waits for its promotion.
    Learner,
    /// In no configuration, or there is no leader to say.
    None,
    /// A full member of a large cluster, in which others vote.
    NonVoter,
}

impl Role {
    fn is_promoted(self) -> bool {
        matches!(self, Self::Leader | Self::Voter | Self::NonVoter)
    }

    /// The word in the status and in tables.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Leader => "Leader",
            Self::Voter => "Voter",
            Self::NonVoter => "NonVoter",
            Self::Learner => "Learner",
            Self::None => "None",
        }
    }
}

/// A row of the member table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MemberRow {
    /// The member's ordinal.
    pub ordinal: Ordinal,
    /// `<cluster>-<ordinal>`.
    pub name: String,
    /// The member id on its volume; `None` before the first answer.
    pub member_id: Option<MemberId>,
    /// The member's role.
    pub role: Role,
    /// Whether it serves linearizable requests, and clients reach it.
    pub ready: bool,
    /// Why it is not ready, or refuses writes; else empty.
    pub reason: String,
    /// Log entries that it lacks; `None` if the leader does not say.
    pub lag: Option<u64>,
    /// Replicas of shards that it holds; `None` without a shard map.
    pub replicas: Option<u32>,
    /// Whether its replicas are moved to other members.
    pub draining: bool,
    /// The Kubernetes node or machine on which it runs.
    pub host: Option<String>,
    /// Version of the running program; `None` if the member is silent.
    pub version: Option<String>,
}

/// The state of a cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assessment {
    /// The conditions of every cluster, in a fixed order.
    pub conditions: Vec<ConditionState>,
    /// The members by ordinal: the declared ones, and others that still run or are in the configuration.
    pub members: Vec<MemberRow>,
    /// The leader's name; `None` without a leader.
    pub leader: Option<String>,
    /// The number of members that serve.
    pub ready_members: u32,
    /// The number of members that have a pod or process.
    pub current_members: u32,
    /// The plan's advice, and that of the conditions.
    pub advice: Vec<Advice>,
}

/// Judges the observed state.
#[must_use]
pub fn assess(desired: &Desired, state: &Observed, plan: &Plan) -> Assessment {
    let observed = &state.with_silent_groups();
    let members = table(desired, observed);
    let ready_members = count(members.iter().filter(|row| row.ready));
    let current_members = count(observed.slots.values().filter(|slot| match slot.workload {
        Workload::Absent => false,
        Workload::Pending { .. }
        | Workload::Running
        | Workload::Failed { .. }
        | Workload::Ended { .. }
        | Workload::Terminating => true,
    }));
    let leader = observed
        .consensus
        .as_ref()
        .and_then(|consensus| consensus.names.get(leader(observed, consensus)))
        .cloned();
    let mut advice = plan.advice.clone();
    // While something else is under way, the members' nodes are not final.
    let to_move = |row: &MemberRow| {
        let judge = DisruptionJudge::new(desired, state);
        let replace = to_replace_now(&judge, state, row.ordinal, &row.name).filter(|_| plan.done);
        advice.extend(replace.clone());
        replace
    };
    let conditions = vec![
        ready(desired, observed, plan, &members),
        available(desired, observed, ready_members),
        progressing(desired, observed, plan),
        degraded(desired, observed, plan, &members),
        quorum_healthy(desired, observed, plan),
        spread(&without_non_voters(observed, &members), to_move),
        enough_space(desired, observed),
    ];
    Assessment {
        conditions,
        members,
        leader,
        ready_members,
        current_members,
        advice,
    }
}

/// The role does not tell: the leader that clients see may be a non-voter.
fn without_non_voters(observed: &Observed, members: &[MemberRow]) -> Vec<MemberRow> {
    let non_voters: BTreeSet<&MemberId> = observed.consensus.iter().flat_map(Consensus::non_voters).collect();
    let stays = |row: &&MemberRow| row.member_id.as_ref().is_none_or(|id| !non_voters.contains(id));
    members.iter().filter(stays).cloned().collect()
}

fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).expect("invariant: a cluster has fewer than 2^32 members")
}

fn table(desired: &Desired, observed: &Observed) -> Vec<MemberRow> {
    let in_configuration = observed
        .consensus
        .iter()
        .flat_map(|consensus| consensus.names.values())
        .filter_map(|name| ordinal_of(&desired.name, name))
        .map(Ordinal);
    let ordinals: BTreeSet<Ordinal> = (0..desired.members)
        .map(Ordinal)
        .chain(
            observed
                .slots
                .iter()
                .filter(|(_, slot)| slot.workload != Workload::Absent)
                .map(|(ordinal, _)| *ordinal),
        )
        .chain(in_configuration)
        .collect();
    ordinals
        .into_iter()
        .map(|ordinal| row(desired, observed, ordinal))
        .collect()
}

fn row(desired: &Desired, observed: &Observed, ordinal: Ordinal) -> MemberRow {
    let name = ordinal.member(&desired.name);
    let slot = observed.slots.get(&ordinal);
    let report = slot.and_then(|slot| slot.report.as_ref());
    let consensus = observed.consensus.as_ref();
    let member_id = report.map(|report| report.member_id.clone()).or_else(|| {
        consensus.and_then(|c| {
            c.names
                .iter()
                .find(|(_, known)| **known == name)
                .map(|(id, _)| id.clone())
        })
    });
    let role = match (consensus, &member_id) {
        (Some(consensus), Some(id)) => role(observed, consensus, id),
        (Some(_) | None, Some(_) | None) => Role::None,
    };
    let lag = match (consensus, &member_id) {
        (Some(consensus), Some(id)) => consensus.lag.get(id).copied(),
        (Some(_) | None, Some(_) | None) => None,
    };
    let place = match (&observed.places, &member_id) {
        (Some(places), Some(id)) => places.get(id),
        (Some(_) | None, Some(_) | None) => None,
    };
    let ready = observed.serves(ordinal);
    let cause = observed.unreachable.get(&ordinal);
    let cause = cause.filter(|_| report.is_some_and(|report| report.ready));
    MemberRow {
        replicas: place.map(|place| place.replicas),
        draining: place.is_some_and(|place| place.draining),
        reason: match report.and_then(|report| report.writes_refused.as_ref()) {
            _ if !ready => cause.map_or_else(|| why_not_ready(slot), |cause| format!("Unreachable: {cause}")),
            Some(why) => format!("{}: {why}", Reason::WritesRefused),
            None => String::new(),
        },
        host: slot.and_then(|slot| slot.host.clone()),
        version: report.map(|report| report.version.clone()),
        ordinal,
        name,
        member_id,
        role,
        ready,
        lag,
    }
}

/// The leader that etcd's clients see and can move: that of the default keyspace's first shard. The members' own group
/// may have another leader.
fn leader<'a>(observed: &'a Observed, consensus: &'a Consensus) -> &'a MemberId {
    let first = observed.groups.values().find(|group| group.has_default_keys);
    first
        .and_then(|group| group.leader.as_ref())
        .filter(|leader| consensus.names.contains_key(*leader))
        .unwrap_or(&consensus.leader)
}

fn role(observed: &Observed, consensus: &Consensus, id: &MemberId) -> Role {
    if leader(observed, consensus) == id {
        Role::Leader
    } else if consensus.voters.contains(id) {
        Role::Voter
    } else if consensus.learners.contains(id) {
        Role::Learner
    } else if consensus.is_promoted(id) {
        Role::NonVoter
    } else {
        Role::None
    }
}

fn why_not_ready(slot: Option<&Slot>) -> String {
    let Some(slot) = slot else {
        return "NotStarted: it has no volume and does not run".to_owned();
    };
    if let (Some(node), None) = (&slot.lost_node, &slot.report) {
        return format!("NodeLost: node {} does not answer", node.name);
    }
    match (&slot.workload, &slot.volume, &slot.report) {
        (Workload::Absent, Volume::Lost { reason }, _) => format!("VolumeLost: {reason}"),
        (Workload::Absent, Volume::Unusable { reason }, _) => format!("VolumeUnusable: {reason}"),
        (Workload::Absent, Volume::Absent | Volume::Present | Volume::Terminating, _) => {
            "NotStarted: it does not run".to_owned()
        }
        (
            Workload::Pending { reason, message }
            | Workload::Failed { reason, message }
            | Workload::Ended { reason, message },
            _,
            _,
        ) => format!("{reason}: {message}"),
        (Workload::Terminating, _, _) => "Terminating: it is being stopped".to_owned(),
        (Workload::Running, _, None) => "Silent: it does not answer on its admin API".to_owned(),
        (Workload::Running, _, Some(report)) => format!("NotReady: {}", report.not_ready_reason),
    }
}

pub(crate) fn state(kind: ConditionKind, status: ConditionStatus, reason: Reason, message: String) -> ConditionState {
    ConditionState {
        kind,
        status,
        reason,
        message,
    }
}

/// Which group has lost its quorum, which members have a copy, and what to do; `None` if every group has its quorum.
fn quorum_lost(observed: &Observed) -> Option<String> {
    let group = without_quorum(&observed.groups)?;
    let names = observed.consensus.as_ref().map(|consensus| &consensus.names);
    let name = |id: &MemberId| names.and_then(|names| names.get(id)).unwrap_or(&id.0).clone();
    let copies: Vec<String> = group.active.iter().map(name).collect();
    let copies = match copies.as_slice() {
        [] => "no member that answers has a copy".to_owned(),
        [one] => format!("{one} has a copy: keep its pod and its volume"),
        _ => format!("{} have copies: keep their pods and volumes", copies.join(" and ")),
    };
    Some(format!(
        "{}; bring the others back with their volumes. {copies}. If the others are lost for good, the runbook AlthingShardsWithoutLeader \
         says how to save the data",
        count_voters(group)
    ))
}

fn ready(desired: &Desired, observed: &Observed, plan: &Plan, members: &[MemberRow]) -> ConditionState {
    use ConditionStatus::{False, True};
    let kind = ConditionKind::Ready;
    // No step brings lost replicas back, so this comes before steps and waits. Without a leader of the members' group,
    // the plan says more.
    let lost = quorum_lost(observed);
    if let (Some(lost), Some(_)) = (&lost, &observed.consensus) {
        return state(kind, False, Reason::QuorumLost, lost.clone());
    }
    if let Some(wait) = plan.blocked.first() {
        return state(kind, False, wait.reason, wait.message.clone());
    }
    if let Some(planned) = plan.steps.first() {
        let what = planned.step.describe(desired, observed);
        return state(
            kind,
            False,
            Reason::Step(planned.step.word()),
            format!("{what}: {}", planned.reason),
        );
    }
    if let Some(wait) = plan.waits.iter().find(|wait| wait.reason != Reason::Paused) {
        return state(kind, False, wait.reason, wait.message.clone());
    }
    if let Some(lost) = lost {
        return state(kind, False, Reason::QuorumLost, lost);
    }
    if desired.members == 0 && members.is_empty() {
        return hibernating(kind, True);
    }
    let declared = usize::try_from(desired.members).expect("invariant: at most 1,000 members");
    let voting = members.iter().filter(|row| row.ready && row.role.is_promoted()).count();
    let serve = if desired.is_large() { "serve" } else { "vote and serve" };
    let is_complete = voting == declared && members.len() == declared;
    if let Some(message) = desired.standby.clone().filter(|_| is_complete) {
        state(kind, False, Reason::HomeElsewhere, message)
    } else if is_complete {
        state(
            kind,
            True,
            Reason::AsDeclared,
            format!("all {declared} members {serve}"),
        )
    } else {
        state(
            kind,
            False,
            Reason::NotAsDeclared,
            format!("{voting} of {declared} members {serve}"),
        )
    }
}

/// The condition of a cluster that is to have no members, and has none.
pub(crate) fn hibernating(kind: ConditionKind, status: ConditionStatus) -> ConditionState {
    let message = "spec.members is 0: no member runs, and their volumes are kept".to_owned();
    state(kind, status, Reason::Hibernating, message)
}

fn available(desired: &Desired, observed: &Observed, ready_members: u32) -> ConditionState {
    use ConditionStatus::{False, True};
    let kind = ConditionKind::Available;
    let ready = || {
        let serving = observed.slots.iter().filter(|(ordinal, _)| observed.serves(**ordinal));
        serving.filter_map(|(_, slot)| slot.report.as_ref())
    };
    let refusing = ready().filter(|report| report.writes_refused.is_some()).count();
    let all_refuse = ready_members > 0 && (refusing == ready().count() || observed.writes_refused.is_some());
    let mut restore_reasons = [Reason::Restoring, Reason::RestoreFailed].into_iter();
    if let Some(reason) = restore_reasons.find(|reason| desired.held.iter().any(|held| held.reason == *reason)) {
        state(
            kind,
            False,
            reason,
            "clients are refused until the keyspace default is loaded".to_owned(),
        )
    } else if observed.consensus.is_some() && desired.standby.is_some() {
        let message = "the keyspace default is a standby, and refuses clients".to_owned();
        state(kind, False, Reason::HomeElsewhere, message)
    } else if observed.consensus.is_some() && all_refuse {
        state(
            kind,
            False,
            Reason::WritesRefused,
            format!("{ready_members} members serve reads and refuse writes: see Ready"),
        )
    } else if observed.consensus.is_some() && ready_members > 0 {
        state(kind, True, Reason::Serving, format!("{ready_members} members serve"))
    } else if observed.consensus.is_some() {
        state(
            kind,
            False,
            Reason::NoMemberReady,
            "there is a leader, and no member is ready on the Service".to_owned(),
        )
    } else if desired.members == 0 {
        hibernating(kind, False)
    } else if observed.bootstrapped {
        state(
            kind,
            False,
            Reason::NoLeader,
            "no member leads the cluster, so layouts and users cannot change; keyspaces with a quorum of their own may still serve"
                .to_owned(),
        )
    } else {
        state(
            kind,
            False,
            Reason::NotBootstrapped,
            "the cluster does not exist yet".to_owned(),
        )
    }
}

fn progressing(desired: &Desired, observed: &Observed, plan: &Plan) -> ConditionState {
    use ConditionStatus::{False, True};
    let kind = ConditionKind::Progressing;
    if let Some(planned) = plan.steps.first() {
        let what = planned.step.describe(desired, observed);
        state(
            kind,
            True,
            Reason::Step(planned.step.word()),
            format!("{what}: {}", planned.reason),
        )
    } else if let Some(wait) = plan.waits.first() {
        let status = if wait.reason == Reason::Paused { False } else { True };
        state(kind, status, wait.reason, wait.message.clone())
    } else if let Some(wait) = plan.blocked.first() {
        state(kind, False, wait.reason, wait.message.clone())
    } else {
        state(kind, False, Reason::AsDeclared, "nothing is left to do".to_owned())
    }
}

fn degraded(desired: &Desired, observed: &Observed, plan: &Plan, members: &[MemberRow]) -> ConditionState {
    use ConditionStatus::{False, True};
    let kind = ConditionKind::Degraded;
    // Before a lost quorum, whose cause it may be.
    if let Some(wait) = plan
        .blocked
        .iter()
        .find(|wait| [Reason::DataCorrupt, Reason::ShardSuspended].contains(&wait.reason))
    {
        return state(kind, True, wait.reason, wait.message.clone());
    }
    let lost = quorum_lost(observed);
    if let (Some(lost), Some(_)) = (&lost, &observed.consensus) {
        return state(kind, True, Reason::QuorumLost, lost.clone());
    }
    if let Some(wait) = plan.blocked.first() {
        return state(kind, True, wait.reason, wait.message.clone());
    }
    let stuck = plan.waits.iter().find(|wait| {
        [
            Reason::NodeLost,
            Reason::MemberPending,
            Reason::MemberFailing,
            Reason::MemberUnreachable,
            Reason::QuorumLost,
            Reason::VolumesDeleted,
        ]
        .contains(&wait.reason)
    });
    if let Some(Wait {
        reason,
        message,
        subject: _,
    }) = stuck
    {
        return state(kind, True, *reason, message.clone());
    }
    if let Some(lost) = lost {
        return state(kind, True, Reason::QuorumLost, lost);
    }
    // A member of the configuration that does not serve. A member that is joining or leaving is no damage.
    let missing = members
        .iter()
        .find(|row| row.ordinal.0 < desired.members && !row.ready && row.role.is_promoted());
    match missing {
        Some(row) if observed.bootstrapped => state(
            kind,
            True,
            Reason::MemberNotReady,
            format!("{} does not serve ({})", row.name, row.reason),
        ),
        // Only a leader knows who votes.
        None if observed.bootstrapped && observed.consensus.is_none() && desired.members > 0 => {
            state(kind, True, Reason::NoLeader, "no member leads".to_owned())
        }
        Some(_) | None => match without_vote(desired, observed, members) {
            Some(message) => state(kind, True, Reason::MembersMissing, message),
            None => state(kind, False, Reason::NoDamage, "no voter is missing".to_owned()),
        },
    }
}

/// Declared members without a vote. A cluster with two voters of three declared members survives no loss.
fn without_vote(desired: &Desired, observed: &Observed, members: &[MemberRow]) -> Option<String> {
    let names: Vec<&str> = members
        .iter()
        .filter(|row| row.ordinal.0 < desired.members && !row.role.is_promoted())
        .map(|row| row.name.as_str())
        .collect();
    let declared = usize::try_from(desired.members).expect("invariant: at most 1,000 members");
    (observed.bootstrapped && observed.consensus.is_some() && !names.is_empty()).then(|| {
        if desired.is_large() {
            return format!(
                "{} of {declared} declared members have yet to join, first {}",
                names.len(),
                names[0]
            );
        }
        format!(
            "{} of {declared} declared members vote; {} do not yet",
            declared.saturating_sub(names.len()),
            names.join(" and ")
        )
    })
}

fn quorum_healthy(desired: &Desired, observed: &Observed, plan: &Plan) -> ConditionState {
    use ConditionStatus::{False, True, Unknown};
    let kind = ConditionKind::QuorumHealthy;
    if desired.members == 0 && observed.consensus.is_none() {
        return hibernating(kind, Unknown);
    }
    match &observed.consensus {
        Some(consensus) => {
            let voters = consensus.voters.len();
            let active = consensus
                .voters
                .iter()
                .filter(|voter| consensus.active.contains(*voter))
                .count();
            let needed = quorum(voters);
            let everywhere = match observed.groups.len() {
                0 | 1 => String::new(),
                groups => format!("; each of the {groups} groups has its quorum"),
            };
            if let Some(lost) = quorum_lost(observed) {
                state(kind, False, Reason::QuorumLost, lost)
            } else if active < needed {
                state(
                    kind,
                    False,
                    Reason::QuorumLost,
                    format!("{active} of {voters} voters answer, {needed} are needed"),
                )
            } else if active == needed && voters > 2 {
                state(
                    kind,
                    True,
                    Reason::NoSpareVoter,
                    format!("{active} of {voters} voters answer, and all of them are needed{everywhere}"),
                )
            } else if let Some(group) =
                weakest(&observed.groups).filter(|group| group.voters.len() > 2 && margin(group) == 0)
            {
                state(kind, True, Reason::NoSpareVoter, count_voters(group))
            } else {
                state(
                    kind,
                    True,
                    Reason::QuorumHolds,
                    format!("{active} of {voters} voters answer, {needed} are needed{everywhere}"),
                )
            }
        }
        None if !observed.bootstrapped => state(
            kind,
            Unknown,
            Reason::NotBootstrapped,
            "the cluster does not exist yet".to_owned(),
        ),
        None => {
            let cause = plan
                .blocked
                .iter()
                .chain(&plan.waits)
                .find(|wait| [Reason::DataLost, Reason::QuorumLost, Reason::NoLeader].contains(&wait.reason));
            match cause {
                Some(wait) => state(kind, False, wait.reason, wait.message.clone()),
                None => state(kind, False, Reason::NoLeader, "no member leads".to_owned()),
            }
        }
    }
}
