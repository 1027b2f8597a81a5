//! A way out of a lost quorum that keeps all survivors: together, they stand in for the majority.
//!
//! One of them, which may be a learner, needs the votes of all. So its log has every committed entry that any of them has. It
//! commits only what all have stored, and removes the other members by joint consensus. Then majorities count again.
//!
//! The caller must ensure that survivors never hear from the other members again. Any majority that can still form then
//! consists of survivors, and so intersects this quorum. Nothing extra is stored: after a crash or a lost election, ask again.

use crate::entry::{ConfigStep, JointTarget};
use crate::ids::MemberId;
use crate::io::Role;
use crate::raft::Raft;
use std::collections::BTreeSet;

impl Raft {
    /// Lets this member campaign and lead with all `survivors` as its quorum, until it steps down or only they are members.
    /// The others must be cut off from them for good. Does nothing while it knows a leader, or if it is no survivor.
    pub fn rely_on_survivors(&mut self, survivors: BTreeSet<MemberId>) {
        if self.leader.is_none() && survivors.contains(&self.config.id) {
            self.survivors = Some(survivors);
        }
    }

    pub(crate) fn may_lead(&self) -> bool {
        self.is_voter() || self.survivors.is_some() && self.members.contains(self.config.id)
    }

    /// The members that a candidate asks.
    pub(crate) fn electorate(&self) -> BTreeSet<MemberId> {
        self.survivors.clone().unwrap_or_else(|| self.members.voting())
    }

    pub(crate) fn is_quorum(&self, counts: impl Fn(MemberId) -> bool) -> bool {
        self.reached_by_quorum(counts)
    }

    /// For elections and commits. Reads always need a majority.
    pub(crate) fn reached_by_quorum<T: Ord + Copy + Default>(&self, reached: impl Fn(MemberId) -> T) -> T {
        let Some(survivors) = &self.survivors else {
            return self.members.reached_by_majority(reached);
        };
        // A candidate's configuration may be old, and lack survivors that have more.
        let counts = |member: &MemberId| self.role != Role::Leader || self.members.contains(*member);
        let quorum = survivors.iter().copied().filter(counts);
        quorum.map(reached).min().unwrap_or_default()
    }

    /// At a leader: removes the members that are no survivors, and takes a vote.
    pub(crate) fn remove_lost(&mut self) {
        let Some(survivors) = &self.survivors else { return };
        if self.members.is_joint() || !self.may_change_config() {
            return;
        }
        let left = &self.members.members() & survivors;
        let votes = |member: &MemberId| *member == self.config.id || self.members.is_voter(*member);
        let (voters, learners) = left.into_iter().partition(votes);
        let target = JointTarget { voters, learners };
        if target.fits(&self.members) {
            self.push_own_config(ConfigStep::EnterJoint(target));
        } else {
            self.survivors = None;
        }
    }
}
