//! The outcome of requests whose leader was replaced.
//!
//! A proposal enters a log only in the term in which it was made, and terms rise along the log. So one that is not among the
//! committed entries before a later term's first entry will never commit, and the request layer can repeat it.

use super::MultiRaft;
use crate::effect::Refusal;
use crate::pending::Stage;
use althing_raft::ids::{GroupId, MemberId, Term};
use althing_raft::mark::Mark;
use althing_raft::mutant::Mutant;

impl MultiRaft {
    fn end_lost_requests(&mut self, id: GroupId, refusal: Refusal, is_lost: impl Fn(Stage) -> bool) {
        let lost: Vec<_> = self
            .requests
            .of_group(id)
            .filter(|(_, stage)| is_lost(*stage))
            .collect();
        for (request, _) in lost {
            Mark::RequestLostWithLeader.hit();
            self.requests.remove(request);
            self.turn.complete(request, Err(refusal));
        }
    }

    pub(super) fn end_requests_to_other_leaders(&mut self, id: GroupId, leader: MemberId, term: Term) {
        self.end_lost_requests(
            id,
            Refusal::LeaderChanged,
            |stage| matches!(stage, Stage::Sent(to) if to != leader),
        );
        if Mutant::LostMeansRefused.active() {
            self.refuse_proposals_before(id, term);
        }
    }

    /// An entry of this term was handed to the state machine.
    pub(super) fn refuse_proposals_before(&mut self, id: GroupId, term: Term) {
        self.end_lost_requests(
            id,
            Refusal::NoLeader,
            |stage| matches!(stage, Stage::Proposed(made) if made < term),
        );
    }

    /// A snapshot does not say which commands it covers, so their absence from the log proves nothing any more.
    pub(super) fn snapshot_hides_proposals(&mut self, id: GroupId) {
        if let Some(group) = self.groups.get(&id)
            && let Some(leader) = group.soft.leader
        {
            let is_current = |(_, stage): &(_, Stage)| *stage == Stage::Proposed(group.soft.term);
            let current: Vec<_> = self.requests.of_group(id).filter(is_current).collect();
            for (request, _) in current {
                self.requests.stage(request, Stage::Sent(leader));
            }
        }
        self.end_lost_requests(id, Refusal::LeaderChanged, |stage| matches!(stage, Stage::Proposed(_)));
    }
}
