//! Creates a cluster exactly once.
//!
//! `RecordClusterId` records the intent, `Bootstrap` names the recorded id, and `RecordBootstrapped` records the
//! result. Other members join only after that, so a crash at any point leaves at most one member with data. Members
//! with volumes from before this declaration must answer first: they may have a cluster already.

use std::collections::{BTreeMap, BTreeSet};

use crate::Reason;
use crate::cluster::advice::{Action, Advice, Correction, Precondition};
use crate::cluster::guard::quorum;
use crate::cluster::planner::Draft;
use crate::cluster::view::META;
use crate::model::{Ordinal, Report, Step, Volume, Workload};

/// The first member of a new cluster.
const FIRST: Ordinal = Ordinal(0);

/// Adds the steps until `bootstrapped` is true.
pub(crate) fn create(draft: &mut Draft<'_>) {
    clear_never_joined(draft);
    let observed = draft.observed;
    let cluster = draft.desired.name.clone();
    let found: BTreeMap<&String, Vec<Ordinal>> = observed
        .slots
        .iter()
        .filter_map(|(ordinal, slot)| {
            slot.report
                .as_ref()
                .and_then(|report| report.cluster_id.as_ref())
                .map(|id| (id, *ordinal))
        })
        .fold(BTreeMap::new(), |mut found, (id, ordinal)| {
            found.entry(id).or_insert_with(Vec::new).push(ordinal);
            found
        });
    match (&observed.cluster_id, found.iter().next(), found.len()) {
        (_, Some(_), 2..) => {
            let seen: Vec<String> = found
                .iter()
                .map(|(id, of)| format!("{id} in {}", names(draft, of).join(" and ")))
                .collect();
            let finding = format!("the volumes hold different clusters ({})", seen.join(", "));
            let message = draft.advise(&finding, give_up(draft, found.values().filter_map(|of| of.first())));
            draft.block(&cluster, Reason::OtherCluster, message);
        }
        (None, Some((id, of)), _) => {
            draft.step(
                Step::AdoptCluster {
                    cluster_id: (*id).clone(),
                },
                format!(
                    "{} kept the cluster {id} in retained volumes",
                    names(draft, of).join(" and ")
                ),
            );
        }
        (Some(recorded), Some((id, of)), _) if recorded == *id => {
            draft.step(
                Step::RecordBootstrapped,
                format!("{} is a member of {id}", names(draft, of).join(" and ")),
            );
        }
        (Some(recorded), Some((id, of)), _) => {
            let holders = names(draft, of).join(" and ");
            let finding = format!("the volume of {holders} holds the cluster {id}, not {recorded}");
            let message = draft.advise(&finding, give_up(draft, of.first().into_iter()));
            draft.block(&cluster, Reason::OtherCluster, message);
        }
        (recorded, None, _) => found_nothing(draft, recorded.as_ref()),
    }
}

/// Advice to delete these members' data.
fn give_up<'a>(draft: &Draft<'_>, members: impl Iterator<Item = &'a Ordinal>) -> Vec<Advice> {
    let delete = |ordinal: &Ordinal| draft.command(Action::DeletePodAndClaim, *ordinal, Precondition::DataUnwanted);
    members.map(delete).collect()
}

fn found_nothing(draft: &mut Draft<'_>, recorded: Option<&String>) {
    let observed = draft.observed;
    let silent: Vec<Ordinal> = observed
        .retained
        .iter()
        .copied()
        .filter(|ordinal| {
            observed.slots.get(ordinal).is_some_and(|slot| {
                slot.report.is_none()
                    && !observed.has_empty_claim(*ordinal)
                    && match &slot.volume {
                        Volume::Present | Volume::Unusable { .. } => true,
                        Volume::Absent | Volume::Terminating | Volume::Lost { .. } => false,
                    }
            })
        })
        .collect();
    if let Some(outside) = silent.iter().find(|ordinal| !draft.is_desired(**ordinal)) {
        let name = draft.name(*outside);
        let finding = format!(
            "the volume of {name} is older than this cluster and may hold data, but spec.members is too small to start {name}"
        );
        let delete = draft.command(Action::DeleteClaim, *outside, Precondition::DataUnwanted);
        let message = draft.advise(&finding, [Advice::Correct(Correction::Members), delete]);
        draft.block(&name, Reason::RetainedVolume, message);
        return;
    }
    if !silent.is_empty() {
        for ordinal in silent {
            let name = draft.name(ordinal);
            draft.wait(&name, Reason::RetainedVolume, format!("the volume of {name} is older than this cluster; {name} must say whether it holds data before anything is bootstrapped"));
        }
        return;
    }
    let Some(cluster_id) = recorded else {
        draft.step(
            Step::RecordClusterId,
            "a new cluster needs an id before anything acts on it".into(),
        );
        return;
    };
    // Its `default` may have keys elsewhere.
    if draft.is_held(Reason::LocationPending) || draft.is_held(Reason::HomeElsewhere) {
        return;
    }
    let first = draft.name(FIRST);
    match observed.slots.get(&FIRST).and_then(|slot| slot.report.as_ref()) {
        Some(_) => draft.step(
            Step::Bootstrap {
                ordinal: FIRST,
                cluster_id: cluster_id.clone(),
            },
            format!("{first} is empty and is the first member of the new cluster {cluster_id}"),
        ),
        None => draft.wait(
            &first,
            Reason::FirstMember,
            format!("{first} must run before the cluster can be bootstrapped"),
        ),
    }
}

/// Removes members beyond the declared number that never joined: they hold no data.
fn clear_never_joined(draft: &mut Draft<'_>) {
    let observed = draft.observed;
    for (ordinal, slot) in &observed.slots {
        let joined = slot.report.as_ref().is_some_and(|report| report.cluster_id.is_some());
        if !draft.is_desired(*ordinal) && !joined && !observed.retained.contains(ordinal) {
            crate::cluster::membership::clear(draft, *ordinal, slot, "it is beyond spec.members and never joined");
        }
    }
}

/// The cluster exists and has no leader. Starts all members that may have a vote, and says what is known.
pub(crate) fn explain_missing_leader(draft: &mut Draft<'_>) {
    let observed = draft.observed;
    start_possible_voters(draft);
    let cluster = draft.desired.name.clone();
    let reports: Vec<&Report> = observed
        .slots
        .values()
        .filter_map(|slot| slot.report.as_ref())
        .collect();
    let slots = observed
        .slots
        .keys()
        .copied()
        .chain(draft.desired_ordinals())
        .collect::<BTreeSet<_>>()
        .len();
    let joined = reports
        .iter()
        .filter(|report| report.cluster_id == observed.cluster_id)
        .count();
    if joined == 0 && reports.len() == slots {
        draft.block(
            &cluster,
            Reason::DataLost,
            "every member answers and none of them holds the cluster's data; it is never bootstrapped a second time: restore a backup into a new cluster".into(),
        );
    } else if let Some(lost) = missing_voters(draft) {
        draft.wait(&cluster, Reason::QuorumLost, lost);
    } else if joined < quorum(slots) {
        draft.wait(
            &cluster,
            Reason::QuorumLost,
            format!(
                "{joined} of {slots} members answer, {} are needed; bring the others back with their volumes",
                quorum(slots)
            ),
        );
    } else {
        draft.wait(
            &cluster,
            Reason::NoLeader,
            format!("{joined} of {slots} members answer and none leads yet; an election takes a second or two"),
        );
    }
}

/// Why no leader can be elected, if a member has reported the voters. A learner's copy of the data does not help in an
/// election.
fn missing_voters(draft: &Draft<'_>) -> Option<String> {
    let observed = draft.observed;
    let group = observed.groups.get(&META)?;
    let (active, voters) = (group.active.len(), group.voters.len());
    if active >= quorum(voters) {
        return None;
    }
    let copies: Vec<String> = observed
        .slots
        .iter()
        .filter(|(_, slot)| {
            slot.report
                .as_ref()
                .is_some_and(|report| report.cluster_id.is_some() && !group.voters.contains(&report.member_id))
        })
        .map(|(ordinal, _)| draft.name(*ordinal))
        .collect();
    let copies = if copies.is_empty() {
        String::new()
    } else {
        format!(
            "; {} hold copies without a vote: keep their volumes",
            copies.join(" and ")
        )
    };
    Some(format!(
        "{active} of {voters} voters answer, {} are needed; bring the others back with their volumes{copies}",
        quorum(voters)
    ))
}

/// Starts members beyond the declared number. They may still have a vote, which only a leader can remove, so their pods
/// are needed until there is one. The voters are not known here, because only the leader's configuration counts.
fn start_possible_voters(draft: &mut Draft<'_>) {
    let observed = draft.observed;
    for (ordinal, slot) in &observed.slots {
        if !draft.is_desired(*ordinal) && slot.volume == Volume::Present && slot.workload == Workload::Absent {
            let name = draft.name(*ordinal);
            let why = format!("there is no leader, and {name} may have a vote although it is beyond spec.members");
            draft.start(*ordinal, why);
        }
    }
}

fn names(draft: &Draft<'_>, ordinals: &[Ordinal]) -> Vec<String> {
    ordinals.iter().map(|ordinal| draft.name(*ordinal)).collect()
}
