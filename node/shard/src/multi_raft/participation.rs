//! Replicas that take less than a full part in their groups, because their member is sick.

use super::MultiRaft;
use super::group::Group;
use althing_raft::ids::{GroupId, Now};
use althing_raft::io::{Input, Role};

/// How far a replica takes part in its group. None of these can cost safety: Raft tolerates lost messages.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Participation {
    /// As any other.
    #[default]
    Full,
    /// It votes and replicates, hands leadership over, and declines it.
    Following,
    /// Once it does not lead, it neither sends nor receives, as if its member were down.
    Paused,
}

impl Group {
    pub(super) fn is_paused(&self) -> bool {
        self.participation == Participation::Paused && self.soft.role != Role::Leader
    }
}

impl MultiRaft {
    /// Changes how far a replica takes part; the next `poll` returns the effects.
    pub fn set_participation(&mut self, now: Now, id: GroupId, participation: Participation) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        group.participation = participation;
        // One that is awake looks for a successor at its next heartbeat.
        let sleeps = group.raft.hibernates();
        self.tell_stall(now, id);
        if sleeps && participation != Participation::Full {
            self.step(now, id, Input::TransferLeader(None));
        }
    }

    /// Has all replicas decline leadership from now on, because the member stops.
    pub fn leave(&mut self, now: Now) {
        self.is_leaving = true;
        self.tell_stalls(now);
    }

    pub(super) fn yields_all(&self) -> bool {
        self.store_stands || self.log_stands || self.is_leaving
    }

    /// Tells a group whether it should leave leadership to others.
    fn tell_stall(&mut self, now: Now, id: GroupId) {
        let yields = self
            .groups
            .get(&id)
            .is_some_and(|group| group.participation != Participation::Full);
        self.step(now, id, Input::StoreStands(yields || self.yields_all()));
    }

    pub(super) fn tell_stalls(&mut self, now: Now) {
        for id in self.groups().collect::<Vec<_>>() {
            self.tell_stall(now, id);
        }
    }
}
