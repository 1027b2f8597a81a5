//! Replaces members that have lost their data, or will lose it.
//!
//! A member's own answer comes first: if it answers with its id, it has its data, whatever the lists of objects say.

use crate::Reason;
use crate::cluster::disruption::holds_deleted_volume;
use crate::cluster::guard::{count_voters, may_remove, without_quorum};
use crate::cluster::membership::{Placed, is_draining, remove, reported};
use crate::cluster::planner::{Draft, finds_no_node};
use crate::model::{Consensus, Ordinal, Slot, Step, Volume, Workload};

/// The configuration in which members count as inactive if they have lost their data, or will lose it. A volume that is
/// being deleted is lost with its pod, at any time.
pub(crate) fn sound(draft: &Draft<'_>, consensus: &Consensus, placed: &[Placed<'_>]) -> Consensus {
    without(consensus, placed, |member| gone(draft, member).is_some())
}

fn without(consensus: &Consensus, placed: &[Placed<'_>], lost: impl Fn(&Placed<'_>) -> bool) -> Consensus {
    let mut rest = consensus.clone();
    for member in placed.iter().filter(|member| lost(member)) {
        rest.active.remove(member.id);
    }
    rest
}

/// Whether the voter has its data only until its pod stops: its volume is being deleted. Until then it is a copy like
/// any other. A crash of its process changes nothing, because the pod keeps the volume.
pub(crate) fn is_doomed(member: &Placed<'_>) -> bool {
    member.promoted
        && member.slot.is_some_and(|slot| {
            holds_deleted_volume(slot) && reported(slot).is_none_or(|report| report.member_id == *member.id)
        })
}

/// Why a member of the configuration will not come back with its data; `None` if it has its data.
pub(crate) fn gone(draft: &Draft<'_>, member: &Placed<'_>) -> Option<String> {
    let name = draft.name(member.ordinal);
    let Some(slot) = member.slot else {
        return Some(format!("{name} has lost its volume"));
    };
    match (&slot.volume, &slot.report) {
        (_, Some(report)) if report.member_id != *member.id => Some(format!(
            "{name} came back empty, as another member, {}",
            report.member_id
        )),
        (Volume::Absent, None) => Some(format!("{name} has lost its volume")),
        (Volume::Present, None) if draft.observed.has_empty_claim(member.ordinal) => {
            Some(format!("{name} has lost its volume"))
        }
        (Volume::Lost { reason }, _) => Some(format!("the data of {name} is gone: {reason}")),
        (Volume::Unusable { reason }, _) => Some(format!("{name} cannot be started from its volume: {reason}")),
        (Volume::Terminating, _) => Some(format!("the volume of {name} is being deleted")),
        (Volume::Present | Volume::Absent, Some(_)) => None,
        (Volume::Present, None) => given_up(draft, slot).map(|node| {
            format!("node {node} of {name} has not answered for longer than spec.replaceLostMembersAfterSeconds")
        }),
    }
}

/// The slot's node, if it has been away so long that its member is replaced.
fn given_up<'a>(draft: &Draft<'_>, slot: &'a Slot) -> Option<&'a str> {
    let node = slot.lost_node.as_ref().filter(|_| slot.report.is_none())?;
    let limit = draft.desired.replace_lost_after?;
    (node.away >= limit).then_some(node.name.as_str())
}

/// The doomed member to replace now: one at a time, and only if the others are as many as declared without it. Until then
/// it keeps its vote and its replicas.
pub(crate) fn replaced_now<'p, 'a>(
    draft: &Draft<'_>,
    now: &Consensus,
    placed: &'p [Placed<'a>],
) -> Option<&'p Placed<'a>> {
    if without_quorum(&draft.observed.groups).is_some() {
        return None;
    }
    let declared = usize::try_from(draft.desired.members).expect("invariant: at most 1,000 members");
    let mut doomed: Vec<&'p Placed<'a>> = placed
        .iter()
        .filter(|member| draft.is_desired(member.ordinal) && is_doomed(member))
        .collect();
    // First the member that has begun to leave, then silent ones, because their removal costs least.
    doomed.sort_by_key(|member| {
        (
            !is_draining(draft, member.id),
            now.active.contains(member.id),
            member.ordinal,
        )
    });
    doomed.into_iter().find(|next| {
        let others = placed
            .iter()
            .filter(|other| other.promoted && other.id != next.id && now.active.contains(other.id))
            .filter(|other| is_doomed(other) || gone(draft, other).is_none())
            .filter(|other| !is_draining(draft, other.id));
        others.count() >= declared && may_remove(now, next.id).is_ok()
    })
}

/// Removes the members that have lost their data, then prepares new ones in their place.
pub(crate) fn repair(draft: &mut Draft<'_>, now: &Consensus, placed: &[Placed<'_>]) {
    tell_deleted_volumes(draft, placed);
    let replaced = replaced_now(draft, now, placed).map(|member| member.id);
    let mut lost: Vec<(&Placed<'_>, String)> = placed
        .iter()
        .filter(|member| !is_doomed(member) || replaced == Some(member.id))
        .filter_map(|member| gone(draft, member).map(|why| (member, why)))
        .collect();
    // Learners and silent members first, because their removal costs nothing.
    lost.sort_by_key(|(member, _)| (member.promoted, now.active.contains(member.id), member.ordinal));
    let copies = without(now, placed, |member| {
        !is_doomed(member) && gone(draft, member).is_some()
    });
    for (member, why) in &lost {
        if draft.changes_configuration() {
            return;
        }
        let allowed = if now.active.contains(member.id) {
            may_remove(&copies, member.id)
        } else {
            may_remove(now, member.id)
        };
        if now.voters.len() == 1 && now.voters.contains(member.id) {
            let name = draft.name(member.ordinal);
            draft.block(
                &name,
                Reason::LastVoter,
                format!(
                    "{why}; it is the only voter, so no other member has the data and nothing is removed: bring its volume back, or restore a \
                     backup into a new cluster"
                ),
            );
        } else {
            remove(draft, now, placed, member, why, allowed);
        }
    }
    // Members that have left the configuration, and still run without their volume.
    for (ordinal, slot) in &draft.observed.slots {
        let in_configuration = placed
            .iter()
            .any(|member| member.ordinal == *ordinal && still_there(member));
        if draft.is_desired(*ordinal) && !in_configuration {
            replace_volume(draft, *ordinal, slot);
        }
    }
}

/// Volumes are being deleted under running members. The cluster works until their pods stop, so the message says what
/// to leave alone.
fn tell_deleted_volumes(draft: &mut Draft<'_>, placed: &[Placed<'_>]) {
    let mut doomed: Vec<Ordinal> = placed
        .iter()
        .filter(|member| draft.is_desired(member.ordinal) && is_doomed(member))
        .map(|member| member.ordinal)
        .collect();
    doomed.sort_unstable();
    let names: Vec<String> = doomed.iter().map(|ordinal| draft.name(*ordinal)).collect();
    let mut message = match names.as_slice() {
        [] => return,
        [one] => format!(
            "the volume of {one} is being deleted, and its data goes when its pod stops. Do not restart {one} or drain its node: it is \
             replaced when the other members have everything"
        ),
        _ => format!(
            "the volumes of {} are being deleted, and their data goes when the pods stop. Do not restart these pods or drain their nodes: \
             they are replaced one after the other, each when the other members have everything",
            names.join(" and ")
        ),
    };
    let mut losses = doomed
        .iter()
        .filter_map(|one| Some((draft.name(*one), draft.judge.loss(*one)?)));
    if let Some((name, loss)) = losses.next() {
        message += &format!(". {name} {loss}");
    }
    if let Some(more) = draft.surge() {
        let name = draft.name(more);
        message = if draft.observed.slots.get(&more).is_some_and(finds_no_node) {
            let finding = format!("{message}. {name}, which is to stand in meanwhile, finds no node");
            draft.advise_room(&finding, more, doomed[0])
        } else {
            format!("{message}; until then {name} is one member more")
        };
    }
    let cluster = draft.desired.name.clone();
    draft.wait(&cluster, Reason::VolumesDeleted, message);
}

/// Whether the slot's volume belongs to this member, as far as is known.
pub(crate) fn still_there(member: &Placed<'_>) -> bool {
    member
        .slot
        .and_then(reported)
        .is_none_or(|report| report.member_id == *member.id)
}

/// Prepares the place of a member that is in no configuration any more.
fn replace_volume(draft: &mut Draft<'_>, ordinal: Ordinal, slot: &Slot) {
    let name = draft.name(ordinal);
    let away = given_up(draft, slot);
    let (lost, has_data) = match &slot.volume {
        Volume::Present if away.is_none() => return,
        Volume::Present | Volume::Terminating => (false, true),
        Volume::Absent => (false, false),
        Volume::Lost { .. } => (true, false),
        Volume::Unusable { .. } => (true, true),
    };
    let broken = without_quorum(&draft.observed.groups).filter(|_| has_data);
    if let Some(told) = broken.map(count_voters) {
        // These data may be the last copy.
        let message = format!("{name} is to start anew with an empty volume, but {told}");
        draft.wait(&name, Reason::ShardAtRisk, message);
        return;
    }
    if let (Volume::Present, Some(node)) = (&slot.volume, away) {
        let why = format!("it is bound to node {node}, which does not answer, and the other members have the data");
        draft.step(Step::DeleteVolume(ordinal), why);
    }
    if abandon(
        draft,
        ordinal,
        slot,
        "it has left the configuration and starts anew elsewhere",
    ) {
        return;
    }
    match &slot.workload {
        Workload::Running | Workload::Failed { .. } if !draft.touched(ordinal) => {
            draft.step(
                Step::StopMember(ordinal),
                format!("{name} has no volume any more and starts anew with an empty one"),
            );
        }
        // A waiting pod keeps its claim from being deleted.
        Workload::Pending { .. } if slot.volume != Volume::Absent && !draft.touched(ordinal) => {
            draft.step(
                Step::StopMember(ordinal),
                format!("{name} waits for a volume that is gone"),
            );
        }
        Workload::Absent
        | Workload::Pending { .. }
        | Workload::Running
        | Workload::Failed { .. }
        | Workload::Ended { .. }
        | Workload::Terminating => {}
    }
    if lost {
        draft.step(
            Step::DeleteVolume(ordinal),
            format!("{name} needs a new volume, and the other members have the data"),
        );
    }
}

/// Deletes the pod of a member that is in no configuration, if its node cannot confirm that it has stopped.
pub(crate) fn abandon(draft: &mut Draft<'_>, ordinal: Ordinal, slot: &Slot, why: &str) -> bool {
    let Some(node) = slot.lost_node.as_ref().filter(|_| slot.report.is_none()) else {
        return false;
    };
    if slot.workload == Workload::Absent || draft.touched(ordinal) {
        return false;
    }
    let name = draft.name(ordinal);
    draft.step(
        Step::AbandonMember(ordinal),
        format!("node {} cannot confirm that {name} has stopped: {why}", node.name),
    );
    true
}
