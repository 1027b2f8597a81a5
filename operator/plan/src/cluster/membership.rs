//! Changes the configuration by one member at a time: first repair, then growth, then shrinking.

use crate::Reason;
use althing_crds::MemberCount;
use althing_crds::names::ordinal_of;

use crate::cluster::advice::{Action, Precondition};
use crate::cluster::disruption::needed_by;
use crate::cluster::guard::{QuorumShortage, count_voters, may_remove, quorum, without_quorum};
use crate::cluster::planner::{Draft, finds_no_node};
use crate::cluster::repair::{abandon, gone, is_doomed, repair, replaced_now, sound, still_there};
use crate::model::{Consensus, MemberId, Ordinal, Place, Report, Slot, Step, Volume, Workload};

/// A member of the configuration, and its pod and volume.
#[derive(Clone, Copy)]
pub(crate) struct Placed<'a> {
    pub(crate) id: &'a MemberId,
    pub(crate) ordinal: Ordinal,
    pub(crate) slot: Option<&'a Slot>,
    /// Whether it is a voter or a non-voter, and so may hold replicas.
    pub(crate) promoted: bool,
}

/// Adds at most one request to the leader.
pub(crate) fn change<'a>(draft: &mut Draft<'a>, consensus: &'a Consensus) {
    let placed = placed(draft, consensus);
    // First, so that no replica leaves a member that is needed again, while others are drained.
    undrain(draft, consensus, &placed);
    repair(draft, consensus, &placed);
    if !draft.changes_configuration() {
        add(draft, consensus);
    }
    if !draft.changes_configuration() {
        // Promotion needs only the voters that answer now: another copy helps most when the others are about to lose
        // their data.
        promote(draft, consensus, &placed);
    }
    if !draft.changes_configuration() {
        shrink(draft, consensus, &placed);
    }
    if !draft.changes_configuration() {
        return_votes(draft, consensus, &placed);
    }
    if !draft.changes_configuration() {
        start_needed_voters(draft, &placed);
    }
}

/// The member's entry in the shard map; `None` without a shard map.
fn place<'a>(draft: &Draft<'a>, member: &MemberId) -> Option<&'a Place> {
    draft.observed.places.as_ref()?.get(member)
}

/// Whether the member's replicas are moved to other members.
pub(crate) fn is_draining(draft: &Draft<'_>, member: &MemberId) -> bool {
    place(draft, member).is_some_and(|place| place.draining)
}

/// Whether the member answers and has its data.
fn answers(draft: &Draft<'_>, member: &Placed<'_>) -> bool {
    let report = member.slot.and_then(reported);
    report.is_some_and(|report| report.member_id == *member.id) && gone(draft, member).is_none()
}

/// Whether a declared voter can take the replicas of others.
fn has_home(draft: &Draft<'_>, placed: &[Placed<'_>]) -> bool {
    placed
        .iter()
        .any(|member| member.promoted && draft.is_desired(member.ordinal) && answers(draft, member))
}

/// Stops the draining of members that are needed again: the declared number has grown, or other members have lost their
/// data.
fn undrain(draft: &mut Draft<'_>, now: &Consensus, placed: &[Placed<'_>]) {
    let home = has_home(draft, placed);
    let replaced = replaced_now(draft, now, placed).map(|member| member.id);
    let leaving: Vec<&MemberId> = leavers(draft, now, placed).iter().map(|member| member.id).collect();
    for member in placed {
        if !is_draining(draft, member.id) {
            continue;
        }
        let name = draft.name(member.ordinal);
        let has_data = answers(draft, member) || is_doomed(member);
        let why = match (draft.is_desired(member.ordinal), is_doomed(member)) {
            (true, true) if replaced != Some(member.id) => {
                format!("{name} still has its data, and the others cannot do without it now")
            }
            (true, false) if answers(draft, member) => format!("{} and stays", draft.why_desired(member.ordinal)),
            (false, _) if has_data && !home => {
                format!("no member that stays can take what {name} holds now")
            }
            (false, _) if has_data && !leaving.contains(&member.id) => {
                format!("{name} stays until every declared member has its vote")
            }
            _ => continue,
        };
        draft.step(
            Step::Undrain {
                member: member.id.clone(),
            },
            why,
        );
    }
}

/// Whether the member holds no replicas any more. Starts to drain it if that has not begun.
fn drained(draft: &mut Draft<'_>, placed: &[Placed<'_>], member: &Placed<'_>, why: &str) -> bool {
    let name = draft.name(member.ordinal);
    let Some(place) = place(draft, member.id) else {
        return true;
    };
    let has_data = is_doomed(member) || gone(draft, member).is_none();
    if !draft.is_desired(member.ordinal) && has_data && !has_home(draft, placed) {
        draft.wait(
            &name,
            Reason::NoHome,
            format!("{why}, and leaves when a member that stays can take what it holds"),
        );
        return false;
    }
    let (replicas, plural) = (place.replicas, if place.replicas == 1 { "" } else { "s" });
    if !place.draining {
        draft.step(
            Step::Drain {
                member: member.id.clone(),
            },
            why.to_owned(),
        );
        return false;
    }
    if replicas > 0 {
        let obstacle = if without_quorum(&draft.observed.groups).is_some() {
            ". A shard has lost its quorum, and cannot move: see the condition Ready"
        } else {
            ""
        };
        draft.wait(
            &name,
            Reason::Draining,
            format!(
                "{name} still holds {replicas} replica{plural}; it leaves when other members have taken over{obstacle}"
            ),
        );
    }
    replicas == 0
}

/// Starts a voter beyond the declared number whose pod is gone, as long as its vote cannot be removed. A non-voter has votes in shards.
fn start_needed_voters(draft: &mut Draft<'_>, placed: &[Placed<'_>]) {
    for member in placed {
        let stopped = member
            .slot
            .is_some_and(|slot| slot.volume == Volume::Present && slot.workload == Workload::Absent);
        if member.promoted && stopped && !draft.is_desired(member.ordinal) {
            let name = draft.name(member.ordinal);
            let why = format!("{name} still has a vote that cannot be taken from it now");
            draft.start(member.ordinal, why);
        }
    }
}

fn placed<'a>(draft: &mut Draft<'a>, consensus: &'a Consensus) -> Vec<Placed<'a>> {
    let observed = draft.observed;
    let mut placed = Vec::new();
    for id in consensus.promoted().chain(&consensus.learners) {
        let by_name = consensus
            .names
            .get(id)
            .and_then(|name| ordinal_of(&draft.desired.name, name))
            .map(Ordinal);
        let by_report = || {
            observed
                .slots
                .iter()
                .find(|(_, slot)| reported(slot).is_some_and(|report| report.member_id == *id))
                .map(|(o, _)| *o)
        };
        match by_name.or_else(by_report) {
            Some(ordinal) => placed.push(Placed {
                id,
                ordinal,
                slot: observed.slots.get(&ordinal),
                promoted: consensus.is_promoted(id),
            }),
            None => draft.block(
                &draft.desired.name.clone(),
                Reason::UnknownMember,
                format!("the configuration has a member {id} that is none of this cluster's pods; remove it through the admin API if it is not needed"),
            ),
        }
    }
    placed
}

fn add(draft: &mut Draft<'_>, consensus: &Consensus) {
    let observed = draft.observed;
    for ordinal in draft.desired_ordinals() {
        let Some(slot) = observed.slots.get(&ordinal) else {
            continue;
        };
        let Some(report) = reported(slot) else {
            continue;
        };
        if consensus.contains(&report.member_id) {
            continue;
        }
        let name = draft.name(ordinal);
        match (&report.cluster_id, &observed.cluster_id) {
            (None, _) => {
                if !draft.changes_configuration() {
                    draft.step(
                        Step::AddLearner {
                            ordinal,
                            member: report.member_id.clone(),
                            expected_config_index: consensus.config_index,
                        },
                        format!("{name} runs and is not in the configuration yet"),
                    );
                }
            }
            (Some(theirs), Some(ours)) if theirs == ours => former_member(draft, ordinal, slot, report),
            (Some(theirs), _) => {
                let delete = draft.command(Action::DeleteClaim, ordinal, Precondition::DataUnwanted);
                let message = draft.advise(&format!("the volume of {name} holds the cluster {theirs}"), [delete]);
                draft.block(&name, Reason::OtherCluster, message);
            }
        }
    }
}

/// The member of this volume has left the configuration. A removed member's id is never used again, because its log
/// proves nothing, so the ordinal needs an empty volume.
fn former_member(draft: &mut Draft<'_>, ordinal: Ordinal, slot: &Slot, report: &Report) {
    let name = draft.name(ordinal);
    if draft.desired.keep_volumes && !slot.stand_in {
        let finding = format!(
            "{name} cannot join with the volume that was retained from member {}, which has left the cluster",
            report.member_id
        );
        // These data may be the last copy.
        let precondition = if without_quorum(&draft.observed.groups).is_some() {
            Precondition::DataUnwanted
        } else {
            Precondition::ShardsCanSpareIt
        };
        let delete = draft.command(Action::DeleteClaim, ordinal, precondition);
        let message = draft.advise(&finding, (slot.volume == Volume::Present).then_some(delete));
        draft.block(&name, Reason::RetainedVolume, message);
    } else if let Some(told) = without_quorum(&draft.observed.groups).map(count_voters) {
        // These data may be the last copy.
        let message = format!("{name} is to start anew with an empty volume, but {told}");
        draft.wait(&name, Reason::ShardAtRisk, message);
    } else if !draft.touched(ordinal) {
        match slot.volume {
            Volume::Present => {
                let why = format!(
                    "{name} still has the volume of member {}, which has left the cluster",
                    report.member_id
                );
                draft.step(Step::StopMember(ordinal), why.clone());
                draft.step(Step::DeleteVolume(ordinal), why);
            }
            Volume::Absent | Volume::Terminating | Volume::Lost { .. } | Volume::Unusable { .. } => {}
        }
    }
}

fn promote(draft: &mut Draft<'_>, consensus: &Consensus, placed: &[Placed<'_>]) {
    let learners: Vec<&Placed<'_>> = placed
        .iter()
        .filter(|member| !member.promoted && draft.is_desired(member.ordinal) && still_there(member))
        .filter(|member| gone(draft, member).is_none())
        .collect();
    for learner in learners {
        let name = draft.name(learner.ordinal);
        if !consensus.active.contains(learner.id) {
            draft.wait(
                &name,
                Reason::LearnerSilent,
                format!("{name} is a learner and does not answer the leader"),
            );
        } else if !consensus.caught_up.contains(learner.id) {
            let lag = consensus
                .lag
                .get(learner.id)
                .map_or_else(|| "an unknown number of".to_owned(), |lag| format!("at least {lag}"));
            draft.wait(
                &name,
                Reason::LearnerBehind,
                format!("{name} is a learner and still lacks {lag} entries"),
            );
        } else if !draft.changes_configuration() {
            let voters = consensus.voters.len() + 1;
            let active = consensus
                .voters
                .iter()
                .filter(|voter| consensus.active.contains(*voter))
                .count()
                + 1;
            if active >= quorum(voters) {
                draft.step(
                    Step::Promote {
                        member: learner.id.clone(),
                        expected_config_index: consensus.config_index,
                    },
                    format!("{name} has caught up"),
                );
            } else {
                draft.block(
                    &name,
                    Reason::WouldLoseQuorum,
                    format!(
                        "with {name} as a voter, {active} of {voters} voters would answer and {} would be needed",
                        quorum(voters)
                    ),
                );
            }
        }
    }
}

/// Promotes the non-voters of a cluster that has become small. Earlier, the scheduler would take their votes again.
fn return_votes(draft: &mut Draft<'_>, consensus: &Consensus, placed: &[Placed<'_>]) {
    if draft.desired.is_large() || consensus.promoted().count() >= MemberCount::LARGE_MIN as usize {
        return;
    }
    for member in placed
        .iter()
        .filter(|member| member.promoted && !consensus.voters.contains(member.id))
    {
        if !draft.is_desired(member.ordinal) || gone(draft, member).is_some() {
            continue;
        }
        let name = draft.name(member.ordinal);
        if consensus.caught_up.contains(member.id) {
            let step = Step::Promote {
                member: member.id.clone(),
                expected_config_index: consensus.config_index,
            };
            return draft.step(step, "all members of a small cluster vote".to_owned());
        }
        draft.wait(
            &name,
            Reason::LearnerBehind,
            format!("{name} gets its vote back when it has caught up"),
        );
    }
}

/// The members beyond the declared number that may leave now: first learners and silent members, because their removal
/// costs least, then the highest ordinals.
///
/// As many voters with data as declared stay until every declared member has its vote, and all of them stay while a
/// declared member is being replaced: they have the data that the new members still lack. Silent ones count, because they
/// may come back.
fn leavers<'p, 'a>(draft: &Draft<'_>, now: &Consensus, placed: &'p [Placed<'a>]) -> Vec<&'p Placed<'a>> {
    let mut beyond: Vec<&'p Placed<'a>> = placed
        .iter()
        .filter(|member| !draft.is_desired(member.ordinal))
        .collect();
    beyond.sort_by_key(|member| {
        (
            member.promoted,
            now.active.contains(member.id),
            !is_doomed(member),
            now.voters.contains(member.id),
            std::cmp::Reverse(member.ordinal),
        )
    });
    let declared = usize::try_from(draft.desired.members).expect("invariant: at most 1,000 members");
    let is_copy = |member: &Placed<'_>| member.promoted && (is_doomed(member) || gone(draft, member).is_none());
    let replacing = placed
        .iter()
        .any(|member| draft.is_desired(member.ordinal) && is_doomed(member));
    let copies = placed.iter().filter(|member| is_copy(member)).count();
    let mut surplus = if replacing { 0 } else { copies.saturating_sub(declared) };
    beyond.retain(|member| {
        let leaves = !is_copy(member) || surplus > 0;
        if leaves && is_copy(member) {
            surplus -= 1;
        }
        leaves
    });
    beyond
}

/// Says what the members beyond the declared number wait for.
fn tell_growth(draft: &mut Draft<'_>, placed: &[Placed<'_>], beyond: Ordinal) {
    let name = draft.name(beyond);
    let mut message = format!("{name} leaves when every declared member has its vote and a volume that stays");
    let voters = || placed.iter().filter(|member| member.promoted);
    let observed = draft.observed;
    let cramped = draft.desired_ordinals().find(|ordinal| {
        let votes = voters().any(|member| member.ordinal == *ordinal);
        !votes && observed.slots.get(ordinal).is_some_and(finds_no_node)
    });
    if let Some(cramped) = cramped {
        let finding = format!(
            "{message}. {} finds no node, and could have the room of {name}",
            draft.name(cramped)
        );
        message = draft.advise_room(&finding, cramped, beyond);
    }
    draft.wait(&name, Reason::FinishingGrowth, message);
}

fn shrink(draft: &mut Draft<'_>, now: &Consensus, placed: &[Placed<'_>]) {
    let beyond = placed.iter().map(|member| member.ordinal);
    let Some(beyond) = beyond.filter(|ordinal| !draft.is_desired(*ordinal)).min() else {
        return;
    };
    let consensus = &sound(draft, now, placed);
    let growing = placed
        .iter()
        .find(|member| !member.promoted && draft.is_desired(member.ordinal) && consensus.active.contains(member.id));
    if let Some(growing) = growing {
        let name = draft.name(growing.ordinal);
        draft.wait(
            &name,
            Reason::FinishingGrowth,
            format!("{name} becomes a voter before others leave"),
        );
        return;
    }
    let leavers = leavers(draft, now, placed);
    // A voter that is about to lose its data may have the last ones, until a member that stays has its vote.
    let leaving = leavers.split_first();
    let Some((first, rest)) = leaving.filter(|(first, _)| !is_doomed(first) || has_home(draft, placed)) else {
        tell_growth(draft, placed, beyond);
        return;
    };
    let why = |draft: &Draft<'_>, victim: &Placed<'_>| {
        format!(
            "spec.members is {} and {} is beyond it",
            draft.desired.members,
            draft.name(victim.ordinal)
        )
    };
    let reason = why(draft, first);
    // The others cannot rely on a voter that is silent or loses its volume, so its removal only helps them.
    let relied_on = consensus.active.contains(first.id);
    let base = if relied_on { consensus } else { now };
    let allowed = may_remove(base, first.id);
    remove(draft, base, placed, first, &reason, allowed);
    if allowed.is_ok() {
        // Drains all of them at once, so that no replica moves to a member that will leave too.
        for victim in rest {
            let reason = why(draft, victim);
            drained(draft, placed, victim, &reason);
        }
    }
}

/// Removes one member if the rest keeps its quorum. A leader transfers its leadership before.
pub(crate) fn remove(
    draft: &mut Draft<'_>,
    consensus: &Consensus,
    placed: &[Placed<'_>],
    member: &Placed<'_>,
    why: &str,
    allowed: Result<(), QuorumShortage>,
) {
    let name = draft.name(member.ordinal);
    match allowed {
        Err(QuorumShortage { active, needed }) => {
            let down: Vec<String> = placed
                .iter()
                .filter(|other| {
                    consensus.voters.contains(other.id) && other.id != member.id && !consensus.active.contains(other.id)
                })
                .map(|other| draft.name(other.ordinal))
                .collect();
            let cure = if down.is_empty() {
                "add members first".to_owned()
            } else {
                format!("bring back {} first", down.join(" and "))
            };
            draft.block(
                &name,
                Reason::WouldLoseQuorum,
                format!("{why}, but without {name} only {active} voters would answer and {needed} are needed; {cure}"),
            );
        }
        Ok(()) if !drained(draft, placed, member, why) => {}
        Ok(()) if consensus.leader == *member.id => transfer(draft, consensus, placed, member, why),
        Ok(()) => draft.step(
            Step::RemoveMember {
                member: member.id.clone(),
                expected_config_index: consensus.config_index,
            },
            why.to_owned(),
        ),
    }
}

fn transfer(draft: &mut Draft<'_>, consensus: &Consensus, placed: &[Placed<'_>], member: &Placed<'_>, why: &str) {
    let name = draft.name(member.ordinal);
    let heir = placed
        .iter()
        .filter(|other| {
            other.id != member.id && consensus.voters.contains(other.id) && consensus.caught_up.contains(other.id)
        })
        .min_by_key(|other| {
            (
                !draft.is_desired(other.ordinal),
                gone(draft, other).is_some(),
                other.ordinal,
            )
        });
    match heir {
        Some(heir) => draft.step(
            Step::TransferLeader {
                from: member.id.clone(),
                to: heir.id.clone(),
            },
            format!("{why}, and it leads"),
        ),
        None => draft.wait(
            &name,
            Reason::NoSuccessor,
            format!("{name} leads and no other voter has caught up to take over"),
        ),
    }
}

/// Stops members that are neither declared nor in a configuration, then deletes their volumes, unless those are
/// retained.
pub(crate) fn clear_leftovers(draft: &mut Draft<'_>, consensus: &Consensus) {
    let observed = draft.observed;
    for (ordinal, slot) in &observed.slots {
        if draft.is_desired(*ordinal) {
            continue;
        }
        let own = draft.name(*ordinal);
        let named = consensus
            .promoted()
            .chain(&consensus.learners)
            .any(|id| consensus.names.get(id).is_none_or(|name| *name == own));
        let reports_in = reported(slot).is_some_and(|report| consensus.contains(&report.member_id));
        if !named && !reports_in {
            clear(draft, *ordinal, slot, "it has left the configuration");
        }
    }
}

/// Stops a member, and deletes its volume if the policy says so.
pub(crate) fn clear(draft: &mut Draft<'_>, ordinal: Ordinal, slot: &Slot, why: &str) {
    let name = draft.name(ordinal);
    let needed = reported(slot).and_then(|report| needed_by(&draft.observed.groups, &report.member_id));
    match &slot.workload {
        _ if abandon(draft, ordinal, slot, why) => {}
        Workload::Pending { .. } | Workload::Running | Workload::Failed { .. } | Workload::Ended { .. } => match needed
        {
            Some(needed) => {
                draft.wait(
                    &name,
                    Reason::ShardAtRisk,
                    format!("{name} is to be stopped ({why}), but {needed}"),
                );
            }
            None => draft.step(Step::StopMember(ordinal), format!("{name} is not needed: {why}")),
        },
        Workload::Terminating => draft.wait(&name, Reason::MemberTerminating, format!("{name} is being stopped")),
        Workload::Absent => match &slot.volume {
            Volume::Present | Volume::Lost { .. } | Volume::Unusable { .. }
                if slot.stand_in || !draft.desired.keep_volumes =>
            {
                match without_quorum(&draft.observed.groups).map(count_voters) {
                    Some(told) => draft.wait(
                        &name,
                        Reason::ShardAtRisk,
                        format!("the volume of {name} is to be deleted ({why}), but {told}"),
                    ),
                    None => draft.step(
                        Step::DeleteVolume(ordinal),
                        format!("the volume of {name} is not needed: {why}"),
                    ),
                }
            }
            Volume::Terminating => {
                draft.wait(
                    &name,
                    Reason::VolumeTerminating,
                    format!("the volume of {name} is being deleted"),
                );
            }
            Volume::Present | Volume::Lost { .. } | Volume::Unusable { .. } | Volume::Absent => {}
        },
    }
}

pub(crate) fn reported(slot: &Slot) -> Option<&Report> {
    slot.report.as_ref()
}
