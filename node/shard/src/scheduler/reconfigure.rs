//! Moves one group's replicas to the members that should hold them, one safe step at a time.

use crate::scheduler::capacity::CopySize;
use crate::scheduler::plan_builder::PlanBuilder;
use crate::scheduler::view::Leader;
use crate::scheduler::{Action, Subject};
use althing_raft::entry::{ConfigStep, JointTarget};
use althing_raft::ids::{GroupId, MemberId};
use bytes::Bytes;
use std::collections::BTreeSet;

/// Whether a group's replicas are where they should be.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub(super) enum Aligned {
    /// They are, and nowhere else.
    Yes,
    /// Not yet. The plan has the next step, if one is possible.
    NotYet,
}

impl PlanBuilder<'_> {
    /// Plans the next step that makes `to` the voters of a group. After every step, the voters that are caught up are a
    /// quorum of the configuration. Each step depends on what is observed and not on earlier steps, so any scheduler
    /// can continue.
    ///
    /// New members get an empty replica first, then the log as learners. When they have caught up, the leadership moves
    /// to a member that stays. Then one configuration change adds all new voters and removes all leaving ones.
    pub(super) fn align(&mut self, group: GroupId, to: &BTreeSet<MemberId>, subject: Subject) -> Aligned {
        let Some(leader) = self.view.leader(group) else {
            self.wait(subject, format!("shard {group} has no leader that answers"));
            return Aligned::NotYet;
        };
        let config = &leader.seen.config;
        if config.is_joint() {
            self.wait(
                subject,
                format!("shard {group} is about to leave a joint configuration"),
            );
            return Aligned::NotYet;
        }
        if config.voters == *to && config.learners.is_empty() {
            return Aligned::Yes;
        }
        if let Some(stray) = config.learners.difference(to).next() {
            let reason = format!("member {stray} gets no replica of shard {group} after all");
            self.configure(group, leader, ConfigStep::Remove(*stray), reason);
            return Aligned::NotYet;
        }
        let present = config.members();
        let newcomers: Vec<MemberId> = to.difference(&present).copied().collect();
        if !newcomers.is_empty() {
            self.invite(group, leader, &newcomers, subject);
            return Aligned::NotYet;
        }
        let behind: Vec<MemberId> = config
            .learners
            .iter()
            .copied()
            .filter(|member| !self.view.caught_up(leader, *member))
            .collect();
        if let Some(member) = behind.first() {
            self.wait(
                subject,
                format!(
                    "shard {group}: {} replicas catch up, member {member} first",
                    behind.len()
                ),
            );
            return Aligned::NotYet;
        }
        self.change_voters(group, leader, to, subject);
        Aligned::NotYet
    }

    /// Opens replicas on new members, and makes the first member that has one a learner.
    fn invite(&mut self, group: GroupId, leader: Leader<'_>, newcomers: &[MemberId], subject: Subject) {
        let mut ready = None;
        for member in newcomers {
            if !self.view.reachable(*member) {
                self.wait(
                    subject,
                    format!("member {member} should get a replica of shard {group} and does not answer"),
                );
            } else if let Some(shortage) = self.shortage(group, *member, CopySize::default()) {
                self.wait(subject, shortage);
            } else if self.view.replica(*member, group).is_none() {
                if !self.may_open(*member, group) {
                    self.wait(
                        subject,
                        format!("member {member} has yet to come to the split that shard {group} is from"),
                    );
                    continue;
                }
                let action = Action::Open { member: *member, group };
                self.act(action, format!("member {member} gets a replica of shard {group}"));
            } else {
                ready = ready.or(Some(*member));
            }
        }
        if let Some(member) = ready {
            let reason = format!("member {member} gets the log of shard {group}");
            self.configure(group, leader, ConfigStep::AddLearner(member), reason);
        }
    }

    /// Changes the voters. All of `to` are members by now, and the learners among them are caught up.
    fn change_voters(&mut self, group: GroupId, leader: Leader<'_>, to: &BTreeSet<MemberId>, subject: Subject) {
        let config = &leader.seen.config;
        if !self.view.would_have_quorum(leader, to) {
            self.wait(
                subject,
                format!("shard {group}: too few of the members that should hold it are caught up"),
            );
            return;
        }
        if !to.contains(&leader.member) {
            let heirs = to.intersection(&config.voters);
            let heir = heirs.copied().find(|member| self.view.caught_up(leader, *member));
            match heir {
                Some(heir) => {
                    let action = Action::Transfer {
                        leader: leader.member,
                        group,
                        to: heir,
                    };
                    let reason = format!("member {} leads shard {group} and is to leave it", leader.member);
                    self.act(action, reason);
                }
                // No member that stays has a vote: first they get votes, and the leader keeps its own until then.
                None if config.voters.is_superset(to) => self.wait(
                    subject,
                    format!("shard {group}: no member that stays is caught up, so none could lead it"),
                ),
                None => {
                    let mut both = to.clone();
                    both.insert(leader.member);
                    let reason = format!("shard {group} gets voters that its leader can hand over to");
                    self.reconfigure(group, leader, &both, reason);
                }
            }
            return;
        }
        let reason = format!("the replicas of shard {group} are complete at {}", names(to));
        self.reconfigure(group, leader, to, reason);
    }

    /// Changes the voters to these in one step: by a simple change for one member, by joint consensus for several.
    fn reconfigure(&mut self, group: GroupId, leader: Leader<'_>, voters: &BTreeSet<MemberId>, reason: String) {
        let present = &leader.seen.config.voters;
        let joining: Vec<MemberId> = voters.difference(present).copied().collect();
        let leaving: Vec<MemberId> = present.difference(voters).copied().collect();
        let step = match (joining.as_slice(), leaving.as_slice()) {
            ([one], []) => ConfigStep::Promote(*one),
            ([], [one]) => ConfigStep::Remove(*one),
            _ => ConfigStep::EnterJoint(JointTarget {
                voters: voters.clone(),
                learners: leader.seen.config.learners.difference(voters).copied().collect(),
            }),
        };
        self.configure(group, leader, step, reason);
    }

    fn configure(&mut self, group: GroupId, leader: Leader<'_>, step: ConfigStep, reason: String) {
        let context = match &step {
            ConfigStep::AddLearner(member) => {
                let view = self.view.members().get(member);
                view.map_or_else(Bytes::new, |view| view.context.clone())
            }
            ConfigStep::Promote(_) | ConfigStep::Remove(_) | ConfigStep::EnterJoint(_) | ConfigStep::LeaveJoint => {
                Bytes::new()
            }
        };
        let action = Action::Configure {
            leader: leader.member,
            group,
            expected: leader.seen.config.index,
            step,
            context,
        };
        self.act(action, reason);
    }
}

/// Member ids, for a sentence.
pub(super) fn names(members: &BTreeSet<MemberId>) -> String {
    let names: Vec<String> = members.iter().map(ToString::to_string).collect();
    names.join(", ")
}
