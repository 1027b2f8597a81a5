//! The one answer to "may this pod or volume go?", for the budget, rollouts, repairs, scaling down and all advice.
//! `althing_admin::disruption::impact` gives it for each shard.

use std::collections::{BTreeMap, BTreeSet};

use althing_admin::disruption::{Disruption, Impact, ReplicaState, Voter, impact};
use althing_crds::names::{PLACE_EVACUATE, ordinal_of};

use crate::cluster::guard::quorum;
use crate::cluster::view::META;
use crate::model::{Desired, Group, MemberId, Observed, Ordinal, Place, Slot, Volume, Workload};

/// The worst impact of a disruption, and the first group that suffers it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Verdict<'a> {
    pub(crate) impact: Impact,
    group: Option<&'a Group>,
    /// How many more groups do.
    more: usize,
}

impl Verdict<'_> {
    const HARMLESS: Self = Self {
        impact: Impact::None,
        group: None,
        more: 0,
    };

    /// What would be lost, as the rest of a sentence about the member; `None` if nothing would.
    pub(crate) fn loss(&self) -> Option<String> {
        let group = self.group.filter(|_| self.impact == Impact::Loss)?;
        let more = match self.more {
            0 => String::new(),
            more => format!(", and of {more} more"),
        };
        Some(if group.voters.len() == 1 {
            format!("has the only copy of {}{more}", group.name)
        } else {
            format!("is needed for the quorum of {}{more}", group.name)
        })
    }
}

fn worst<'a>(impacts: impl Iterator<Item = (Impact, &'a Group)>) -> Verdict<'a> {
    impacts.fold(Verdict::HARMLESS, |verdict, (impact, group)| {
        if impact > verdict.impact {
            let group = Some(group);
            Verdict { impact, group, more: 0 }
        } else {
            let more = verdict.more + usize::from(impact == verdict.impact);
            Verdict { more, ..verdict }
        }
    })
}

/// Whether the slot's pod keeps a volume whose claim is being deleted. A crash of its process changes nothing.
pub(crate) fn holds_deleted_volume(slot: &Slot) -> bool {
    slot.volume == Volume::Terminating
        && matches!(slot.workload, Workload::Running | Workload::Failed { .. })
        && slot.lost_node.is_none()
}

/// The members' volumes, as far as they are gone or going.
#[derive(Default)]
struct Volumes<'a> {
    lost: BTreeSet<&'a MemberId>,
    deleted: BTreeSet<&'a MemberId>,
}

impl Volumes<'_> {
    fn impact(&self, group: &Group, member: &MemberId, disruption: Disruption) -> Impact {
        let voter = |id: &MemberId| {
            let mut voter = Voter::new(if self.lost.contains(id) {
                ReplicaState::Lost
            } else if group.caught_up.contains(id) {
                ReplicaState::CaughtUp
            } else if group.active.contains(id) {
                ReplicaState::Behind
            } else {
                ReplicaState::Silent
            });
            voter.is_volume_deleted = self.deleted.contains(id);
            voter
        };
        let others: Vec<Voter> = group.voters.iter().filter(|id| *id != member).map(voter).collect();
        impact(disruption, voter(member), &others)
    }
}

/// Why a member whose volume stays must not stop now; `None` if every group keeps a quorum of up-to-date voters without it.
/// Groups with one voter are down during each restart, as declared.
pub(crate) fn needed_by(groups: &BTreeMap<u64, Group>, member: &MemberId) -> Option<String> {
    let volumes = Volumes::default();
    let mut own = groups.values().filter(|group| group.voters.contains(member));
    let group = own.find(|group| volumes.impact(group, member, Disruption::Stop) >= Impact::Downtime)?;
    let name = &group.name;
    if group.leader.is_none() {
        return Some(format!("{name} has no leader that answers"));
    }
    let left = group.caught_up.iter().filter(|voter| *voter != member).count();
    let needed = quorum(group.voters.len());
    Some(format!(
        "without it {left} voters of {name} would be caught up, and {needed} are needed"
    ))
}

/// Judges disruptions of the members of one cluster.
pub(crate) struct DisruptionJudge<'a> {
    state: &'a Observed,
    members: BTreeMap<Ordinal, &'a MemberId>,
    volumes: Volumes<'a>,
}

impl<'a> DisruptionJudge<'a> {
    pub(crate) fn new(desired: &Desired, state: &'a Observed) -> Self {
        let names = state.consensus.iter().flat_map(|consensus| &consensus.names);
        let members = names.filter_map(|(id, name)| Some((Ordinal(ordinal_of(&desired.name, name)?), id)));
        let members: BTreeMap<Ordinal, &MemberId> = members.collect();
        let mut volumes = Volumes::default();
        for (ordinal, id) in &members {
            let slot = state.slots.get(ordinal);
            let slot = slot.filter(|slot| slot.report.as_ref().is_none_or(|report| report.member_id == **id));
            let has_data = |slot: &Slot| match slot.volume {
                Volume::Present => slot.report.is_some() || !state.has_empty_claim(*ordinal),
                // A list by label may miss the claim.
                Volume::Absent => slot.report.is_some(),
                Volume::Terminating | Volume::Lost { .. } | Volume::Unusable { .. } => false,
            };
            if slot.is_some_and(holds_deleted_volume) {
                volumes.deleted.insert(*id);
            } else if !slot.is_some_and(has_data) {
                volumes.lost.insert(*id);
            }
        }
        Self {
            state,
            members,
            volumes,
        }
    }

    fn groups(&self) -> impl Iterator<Item = (&'a u64, &'a Group)> {
        self.state.groups.iter().chain(&self.state.silent_groups)
    }

    /// Whether the configuration has a member of this ordinal.
    pub(crate) fn is_member(&self, ordinal: Ordinal) -> bool {
        self.members.contains_key(&ordinal)
    }

    /// Whether the member's claim is being deleted, or asks for an evacuation.
    fn is_leaving(&self, ordinal: Ordinal) -> bool {
        self.state.evacuating.contains(&ordinal) || self.has_deleted_volume(ordinal)
    }

    fn has_deleted_volume(&self, ordinal: Ordinal) -> bool {
        let member = self.members.get(&ordinal);
        member.is_some_and(|id| self.volumes.deleted.contains(id))
    }

    fn place(&self, ordinal: Ordinal) -> Option<&'a Place> {
        self.state.places.as_ref()?.get(*self.members.get(&ordinal)?)
    }

    /// Whether some member can take last copies, and serve their clients.
    pub(crate) fn has_home(&self) -> bool {
        self.members.keys().any(|ordinal| {
            let stays = self.place(*ordinal).is_some_and(|place| !place.draining);
            stays && !self.is_leaving(*ordinal) && self.state.serves(*ordinal)
        })
    }

    /// Whether last copies on deleted volumes can be saved only at members that would otherwise get none.
    fn needs_any_member(&self) -> bool {
        !self.volumes.deleted.is_empty() && !self.has_home()
    }

    /// The members that are to keep no last copy. Those that clients do not reach get none of the others'.
    pub(crate) fn to_evacuate(&self) -> BTreeSet<MemberId> {
        if self.needs_any_member() {
            return self.volumes.deleted.iter().copied().cloned().collect();
        }
        let is_moving = self.members.keys().any(|ordinal| self.is_leaving(*ordinal));
        let chosen = self.members.iter().filter(|(ordinal, _)| {
            self.is_leaving(**ordinal) || (is_moving && self.state.unreachable.contains_key(ordinal))
        });
        chosen.map(|(_, id)| (*id).clone()).collect()
    }

    /// The name of a group whose only voter the member is.
    pub(crate) fn only_copy(&self, ordinal: Ordinal) -> Option<&'a str> {
        let member = self.members.get(&ordinal)?;
        let mut groups = self.groups().map(|(_, group)| group);
        let group = groups.find(|group| group.voters.len() == 1 && group.voters.contains(*member))?;
        Some(&group.name)
    }

    /// Whether the scheduler may move a last copy to this member at any moment.
    pub(crate) fn may_get_last_copy(&self, ordinal: Ordinal) -> bool {
        // The labels of other members may go at once.
        let keeps_label = || self.has_deleted_volume(ordinal) || (self.is_leaving(ordinal) && !self.needs_any_member());
        let is_closed = |place: &Place| place.labels.contains_key(PLACE_EVACUATE) && keeps_label();
        let is_open = self
            .place(ordinal)
            .is_some_and(|place| !place.draining && !is_closed(place));
        is_open && self.groups().any(|(id, group)| *id != META && group.voters.len() == 1)
    }

    /// The impact of a disruption now; `None` if that is not known.
    pub(crate) fn verdict(&self, ordinal: Ordinal, disruption: Disruption) -> Option<Verdict<'a>> {
        let state = self.state;
        // Only a leader's shard map tells of shards whose voters are all silent.
        if state.consensus.is_none() || (state.places.is_none() && state.groups.len() > 1) {
            return None;
        }
        let Some(member) = self.members.get(&ordinal) else {
            return Some(Verdict::HARMLESS);
        };
        let own = || self.groups().filter(|(_, group)| group.voters.contains(*member));
        let verdict = worst(own().map(|(_, group)| (self.volumes.impact(group, member, disruption), group)));
        // A replica that is on its way to or from the member may be needed to finish the move.
        let place = self.place(ordinal);
        let votes = own().filter(|(id, _)| **id != META).count();
        let responds = state.slots.get(&ordinal).is_some_and(|slot| slot.report.is_some());
        let is_moving = responds && place.is_some_and(|place| place.replicas as usize > votes);
        (verdict.impact == Impact::Loss || !is_moving).then_some(verdict)
    }

    /// Whether the member's volume may go at once, and no client would notice.
    pub(crate) fn can_spare_volume(&self, ordinal: Ordinal) -> bool {
        let verdict = self.verdict(ordinal, Disruption::VolumeLoss);
        verdict.is_some_and(|verdict| verdict.impact == Impact::None)
    }

    /// What the loss of the member's volume would cost; `None` if no loss is known.
    pub(crate) fn loss(&self, ordinal: Ordinal) -> Option<String> {
        self.verdict(ordinal, Disruption::VolumeLoss)?.loss()
    }

    /// Whether the eviction of some pod might lose data.
    pub(crate) fn holds_drains(&self) -> bool {
        let mut deleted = self.state.slots.iter().filter(|(_, slot)| holds_deleted_volume(slot));
        deleted.any(|(ordinal, _)| {
            let verdict = self.verdict(*ordinal, Disruption::Stop);
            verdict.is_none_or(|verdict| verdict.impact == Impact::Loss) || self.may_get_last_copy(*ordinal)
        })
    }
}
