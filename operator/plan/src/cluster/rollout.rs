//! Restarts members whose pod or process has changed: version, settings, resources.
//!
//! A member that does not run can be replaced at once, so the next revision always replaces a bad one. Until a member
//! has served with the new revision, only one tries it. Serving voters restart one at a time, followers first. The
//! leader restarts last, after it has transferred its leadership. All other members must serve, and must have a quorum
//! without the member that restarts. The only member of a cluster restarts too: there is no successor, and a person asked
//! for the change.
//!
//! A member that clients do not reach restarts first, whenever its shards can spare it: the new revision may be the correction.
//!
//! While the declared version is refused, no member that runs restarts into another image. While the API server
//! refuses the new pod, none restarts at all.

use std::collections::{BTreeMap, BTreeSet};

use crate::Reason;
use crate::cluster::disruption::needed_by;
use crate::cluster::guard::{QuorumShortage, may_stop};
use crate::cluster::planner::{Draft, finds_no_node};
use crate::cluster::trial::is_stuck;
use crate::model::{Consensus, FIELD_IMAGE, Group, MemberId, Ordinal, Slot, Step, Volume, Workload};

/// One of so many members may restart at a time: the others take its clients.
const MEMBERS_PER_RESTART: u32 = 10;

/// Adds the restarts.
pub(crate) fn restart(draft: &mut Draft<'_>) {
    let observed = draft.observed;
    // Without a leader, members beyond the declared number may have a vote that is needed.
    let leaderless = observed.bootstrapped && observed.consensus.is_none();
    let outdated: Vec<(Ordinal, &Slot)> = observed
        .slots
        .iter()
        .filter(|(ordinal, slot)| {
            // A member that is stuck may keep others from leaving, or have what they need.
            let is_in_the_way = || is_stuck(slot) && draft.judge.is_member(**ordinal);
            // A pod without a hash may be of any version.
            (draft.is_desired(**ordinal) || leaderless || is_in_the_way())
                && slot.workload_hash.as_ref() != Some(&draft.desired.workload_hash)
        })
        .map(|(ordinal, slot)| (*ordinal, slot))
        .collect();
    let (mut down, mut serving) = (Vec::new(), Vec::new());
    for (ordinal, slot) in outdated {
        // The data of a volume that is being deleted would be lost with the pod, and a lost node confirms no stop.
        if draft.touched(ordinal) || slot.volume == Volume::Terminating || slot.lost_node.is_some() {
            continue;
        }
        match &slot.workload {
            Workload::Pending { .. } | Workload::Failed { .. } => down.push((ordinal, slot)),
            Workload::Running if draft.is_held(Reason::PodRefused) || keeps_its_image(draft, slot) => {}
            Workload::Running => serving.push((ordinal, slot)),
            Workload::Absent | Workload::Ended { .. } | Workload::Terminating => {}
        }
    }
    // First a member that does not run as members served last either: it has nothing to lose.
    let served = draft.desired.served_hash.as_ref();
    down.sort_by_key(|(_, slot)| slot.workload_hash.as_ref() == served);
    for (ordinal, slot) in down {
        let name = draft.name(ordinal);
        let why = format!(
            "{name} does not run and its declaration has changed ({})",
            what(draft, slot)
        );
        if draft.may_try(ordinal, slot) {
            draft.renew(ordinal, why);
        } else if slot.workload_hash.as_ref() != served {
            draft.step(Step::StopMember(ordinal), why);
        }
    }
    if let (Some(consensus), false) = (&draft.observed.consensus, serving.is_empty()) {
        restart_one(draft, consensus, &serving);
    } else if !draft.observed.bootstrapped {
        // No member has joined, so none holds data.
        for (ordinal, slot) in serving {
            if slot.report.as_ref().is_none_or(|report| report.cluster_id.is_none())
                && draft.observed.cluster_id.is_none()
            {
                let name = draft.name(ordinal);
                draft.step(
                    Step::StopMember(ordinal),
                    format!("{name} has not joined and its declaration has changed"),
                );
            }
        }
    }
}

/// Whether a restart might change the member's image while the declared version is refused. Members start with the
/// image that served last then, so the restarts would finish the very upgrade that a person tries to take back.
fn keeps_its_image(draft: &Draft<'_>, slot: &Slot) -> bool {
    let is_refused = draft.is_held(Reason::VersionRefused);
    is_refused && (slot.changed.is_empty() || slot.changed.iter().any(|field| field == FIELD_IMAGE))
}

/// What has changed, as far as it is known, and the version that the member starts with.
fn what(draft: &Draft<'_>, slot: &Slot) -> String {
    let version = format!("version {}", draft.desired.version);
    match slot.changed.as_slice() {
        [] => version,
        fields => format!("{}; {version}", fields.join(", ")),
    }
}

fn restart_one(draft: &mut Draft<'_>, consensus: &Consensus, serving: &[(Ordinal, &Slot)]) {
    // First members without a vote or without an answer, then those that clients do not reach. Of equals, followers from the
    // highest ordinal, then the leader.
    let rank = |ordinal: Ordinal, slot: &Slot| {
        let id = id_of(slot);
        let votes = id.is_some_and(|id| consensus.is_promoted(id) && consensus.active.contains(id));
        (votes, draft.observed.serves(ordinal), id == Some(&consensus.leader))
    };
    let Some((ordinal, slot)) = serving
        .iter()
        .min_by_key(|(ordinal, slot)| (rank(*ordinal, slot), std::cmp::Reverse(*ordinal)))
        .copied()
    else {
        return;
    };
    let name = draft.name(ordinal);
    let why = format!("the declaration of {name} has changed ({})", what(draft, slot));
    if draft.changes_configuration() {
        // The change relies on all members that answer now, and a learner may be a voter after it.
        let message = format!("{name} restarts with its new declaration when the configuration has settled");
        draft.wait(&name, Reason::RestartPending, message);
        return;
    }
    if let Some(other) = draft.tried_elsewhere(ordinal) {
        let other = draft.name(other);
        let message = format!("{name} restarts with its new declaration when {other} serves");
        draft.wait(&name, Reason::RestartPending, message);
        return;
    }
    // The id of a silent member comes from the configuration, by its name: the leader may still count on it.
    let id = id_of(slot).or_else(|| id_by_name(consensus, &name));
    let Some(id) = id.filter(|id| consensus.is_promoted(id)) else {
        draft.renew(ordinal, why);
        return;
    };
    if consensus.voters.len() == 1 && draft.desired.members == 1 {
        let why = format!("{why}; it is the only voter, so the cluster is down while it restarts");
        draft.renew(ordinal, why);
        return;
    }
    if (consensus.active.contains(id) || (draft.is_untried() && !draft.others_have_pods(ordinal)))
        && let Some(settled) = unsettled(draft, ordinal)
    {
        let message = format!("{name} restarts with its new declaration when {settled}");
        draft.wait(&name, Reason::RestartPending, message);
        return;
    }
    if let Err(QuorumShortage { active, needed }) = may_stop(consensus, id) {
        draft.block(
            &name,
            Reason::WouldLoseQuorum,
            format!("{why}, but while it restarts only {active} voters would answer and {needed} are needed"),
        );
        return;
    }
    if let Some(needed) = needed_by(&draft.observed.groups, id) {
        let message = format!("{name} restarts with its new declaration when every shard can spare it: {needed}");
        draft.wait(&name, Reason::ShardAtRisk, message);
        return;
    }
    if *id == consensus.leader {
        hand_over(draft, consensus, ordinal, id, &why);
    } else {
        draft.renew(ordinal, why);
        if consensus.active.contains(id) && draft.observed.serves(ordinal) && !draft.is_untried() {
            restart_beside(draft, consensus, id, serving);
        }
    }
}

/// Restarts further members of a large cluster together with `first`. No two of them vote in the same group.
fn restart_beside(draft: &mut Draft<'_>, consensus: &Consensus, first: &MemberId, serving: &[(Ordinal, &Slot)]) {
    let groups = &draft.observed.groups;
    let mut batch = vec![first];
    let mut partners = partners_of(groups, first);
    for (ordinal, slot) in serving.iter().rev() {
        if batch.len() >= (draft.desired.members / MEMBERS_PER_RESTART) as usize {
            return;
        }
        let is_free =
            |id: &&MemberId| !consensus.voters.contains(*id) && !batch.contains(id) && !partners.contains(*id);
        if let Some(id) = id_of(slot).filter(is_free).filter(|id| needed_by(groups, id).is_none()) {
            batch.push(id);
            partners.extend(partners_of(groups, id));
            let why = format!(
                "the declaration of {} has changed ({})",
                draft.name(*ordinal),
                what(draft, slot)
            );
            draft.renew(*ordinal, why);
        }
    }
}

/// The voters of all groups in which the member votes.
fn partners_of<'a>(groups: &'a BTreeMap<u64, Group>, member: &MemberId) -> BTreeSet<&'a MemberId> {
    let shared = groups.values().filter(|group| group.voters.contains(member));
    shared.flat_map(|group| &group.voters).collect()
}

fn hand_over(draft: &mut Draft<'_>, consensus: &Consensus, ordinal: Ordinal, id: &MemberId, why: &str) {
    let heir = draft
        .observed
        .slots
        .iter()
        .filter(|(other, slot)| {
            // A leader that clients do not reach may be the first to restart.
            **other != ordinal
                && draft.is_desired(**other)
                && (draft.is_present(slot) || !draft.observed.serves(ordinal))
        })
        .filter_map(|(_, slot)| id_of(slot))
        .find(|heir| consensus.voters.contains(*heir) && consensus.caught_up.contains(*heir));
    let name = draft.name(ordinal);
    match heir {
        Some(heir) => {
            draft.step(
                Step::TransferLeader {
                    from: id.clone(),
                    to: heir.clone(),
                },
                format!("{why}, and it leads"),
            );
        }
        None => draft.wait(
            &name,
            Reason::NoSuccessor,
            format!("{name} leads and no restarted voter has caught up to take over"),
        ),
    }
}

/// What must become of another declared member first, as a clause: it does not serve yet, or is to be replaced.
fn unsettled(draft: &Draft<'_>, ordinal: Ordinal) -> Option<String> {
    let consensus = draft.observed.consensus.as_ref()?;
    let is_settled = |other: Ordinal, slot: &Slot| {
        slot.volume == Volume::Present
            && draft.observed.serves(other)
            && id_of(slot).is_some_and(|id| consensus.is_promoted(id) && consensus.caught_up.contains(id))
    };
    // Clients lose nothing with a member that they do not reach, so it waits only for a restart that is under way.
    let is_cut_off = !draft.observed.serves(ordinal) && draft.observed.slots[&ordinal].report.is_some();
    let is_restarting = |slot: &Slot| {
        let has_pod = !matches!(
            slot.workload,
            Workload::Absent | Workload::Ended { .. } | Workload::Terminating
        );
        slot.lost_node.is_none() && (!has_pod || (draft.is_present(slot) && !finds_no_node(slot)))
    };
    draft
        .desired_ordinals()
        .filter(|other| *other != ordinal)
        .find(|other| {
            let slot = draft.observed.slots.get(other);
            slot.is_none_or(|slot| {
                !is_settled(*other, slot) && (!is_cut_off || draft.touched(*other) || is_restarting(slot))
            })
        })
        .map(|other| {
            let name = draft.name(other);
            let slot = draft.observed.slots.get(&other);
            if slot.is_some_and(|slot| slot.volume == Volume::Terminating) {
                format!("{name} has been replaced")
            } else {
                format!("{name} serves")
            }
        })
}

fn id_of(slot: &Slot) -> Option<&MemberId> {
    slot.report.as_ref().map(|report| &report.member_id)
}

fn id_by_name<'a>(consensus: &'a Consensus, name: &str) -> Option<&'a MemberId> {
    consensus
        .names
        .iter()
        .find(|(id, known)| *known == name && consensus.is_promoted(id))
        .map(|(id, _)| id)
}
