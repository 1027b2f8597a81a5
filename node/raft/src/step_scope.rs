//! Which followers a leader looks at after a step.
//!
//! The meta group has a learner on every member, and each answers every heartbeat. If each answer made the leader look at
//! all followers, its work would grow with the square of the cluster.

use crate::ids::{Index, MemberId, Term};
use crate::io::{Input, Role};
use crate::raft::Raft;
use std::ops::RangeInclusive;

/// Up to so many followers, looking at all of them costs no more than finding one.
const FEW_FOLLOWERS: usize = 9;

pub(crate) type Followers = RangeInclusive<MemberId>;

pub(crate) const ALL_FOLLOWERS: Followers = MemberId(0)..=MemberId(u64::MAX);

/// The sender of a step's message, and everything that concerns the other followers too.
#[derive(PartialEq, Eq)]
pub(crate) struct StepScope {
    learner: MemberId,
    term: Term,
    last: Index,
    commit: Index,
    config: Index,
}

impl Raft {
    /// `None` unless this member leads a large group, and the input comes from a learner.
    pub(crate) fn scope_of(&self, input: &Input) -> Option<StepScope> {
        let Input::Message(message) = input else { return None };
        self.scope_now(message.from)
    }

    fn scope_now(&self, learner: MemberId) -> Option<StepScope> {
        let is_narrow = self.progress.len() > FEW_FOLLOWERS
            && self.role == Role::Leader
            && !self.members.is_voter(learner)
            && self.news_at.is_none_or(|at| at > self.now);
        is_narrow.then(|| StepScope {
            learner,
            term: self.term,
            last: self.log.last_index(),
            commit: self.commit_to_tell(),
            config: self.members.index,
        })
    }

    /// The followers that may need a message because of a step which began with this scope.
    pub(crate) fn concerned(&self, before: Option<&StepScope>) -> Followers {
        let same = before.filter(|before| self.scope_now(before.learner).as_ref() == Some(before));
        same.map_or(ALL_FOLLOWERS, |scope| scope.learner..=scope.learner)
    }
}
