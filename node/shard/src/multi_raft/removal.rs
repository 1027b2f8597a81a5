//! Removal of groups from this node.

use super::MultiRaft;
use crate::effect::{Effect, Refusal};
use crate::pending::Stage;
use althing_raft::entry::{ConfigState, HardState};
use althing_raft::ids::{GroupId, Index, LogPosition, Now};
use althing_raft::io::Role;

/// Only a request that certainly had no effect gets `retriable`, which lets a client repeat it elsewhere.
fn refusal_at(stage: Stage, retriable: Refusal) -> Refusal {
    match stage {
        Stage::Committed | Stage::Proposed(_) | Stage::Sent(_) => Refusal::LeaderChanged,
        Stage::Held | Stage::Stamping | Stage::Read | Stage::Confirm | Stage::Transfer | Stage::Resolve => retriable,
    }
}

impl MultiRaft {
    /// A replica that has left its group hears no more from the leader, so its requests would wait until it is deleted. A member
    /// that leaves the meta group stops instead, and only its reads end here.
    pub(super) fn end_requests_if_removed(&mut self, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        if group.soft.role != Role::Learner || group.soft.config.contains(self.config.me) {
            return;
        }
        let requests: Vec<_> = self.requests.of_group(id).collect();
        for (request, stage) in requests {
            if stage == Stage::Committed || id == GroupId::META && stage != Stage::Read {
                continue;
            }
            self.requests.remove(request);
            group.forget(request);
            self.turn.complete(request, Err(refusal_at(stage, Refusal::NotMember)));
        }
    }

    /// Removes a group; its hard state goes into an effect.
    pub(super) fn retire(&mut self, now: Now, id: GroupId, ends_at: Option<LogPosition>) {
        let Some(group) = self.groups.get(&id) else { return };
        if ends_at.is_some_and(|end| end != group.raft.view().last) {
            return self.turn.effects.push(Effect::Kept { group: id });
        }
        let Some(group) = self.groups.remove(&id) else { return };
        self.log_budget.forget(id);
        self.peers_change(now, id, &group.soft.config, &ConfigState::default());
        if let Some(at) = group.scheduled {
            self.due.remove(&(at, id));
        }
        self.waiting.remove(&id);
        self.turn.touched.remove(&id);
        // Writes of this turn must not follow the reset of the log. Writes under way must not be reported to a group of
        // this id that starts later.
        self.turn.writes.retain(|write| write.group != id);
        self.turn.persists.retain(|(of, _)| *of != id);
        for write in self.writes.values_mut() {
            write.persists.retain(|(of, _)| *of != id);
        }
        self.turn.effects.retain(|effect| match effect {
            Effect::SendSnapshot { group, .. } | Effect::Install { group, .. } | Effect::Stamp { group, .. } => {
                *group != id
            }
            Effect::SendStored(append) => append.message.group != id,
            Effect::Write { .. }
            | Effect::Compact { .. }
            | Effect::Send { .. }
            | Effect::Apply { .. }
            | Effect::Complete { .. }
            | Effect::Discard { .. }
            | Effect::Retired { .. }
            | Effect::Kept { .. }
            | Effect::LostEntries { .. }
            | Effect::Distrust { .. }
            | Effect::Peers(_)
            | Effect::Changed { .. } => true,
        });
        let answered_by_apply = group.answered_by_apply();
        let requests: Vec<_> = self.requests.of_group(id).collect();
        for (request, stage) in requests {
            self.requests.remove(request);
            if stage != Stage::Committed || !answered_by_apply.contains(&request) {
                self.turn.complete(request, Err(refusal_at(stage, Refusal::NoGroup)));
            }
        }
        self.addresses.retired(id);
        self.turn.peers = true;
        let hard_state = HardState {
            commit: Index::ZERO,
            ..group.raft.hard_state()
        };
        self.turn.effects.push(Effect::Retired { group: id, hard_state });
    }
}
