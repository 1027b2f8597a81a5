//! The operator: it moves the configuration toward the wanted one, one step at a time, as the real operator does
//! through the admin API, or exchanges several members at once by joint consensus. It may be wrong about the leader,
//! and it may repeat a request.

use super::World;
use super::process::Waiter;
use super::todo::Todo;
use crate::shards::errand::Errand;
use crate::testbed::conditions::{Churn, MS};
use althing_raft::entry::{ConfigState, ConfigStep, JointTarget};
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::io::Role;
use althing_shard::Event;
use bytes::Bytes;
use std::collections::BTreeSet;

/// Time between two checks of the cluster.
const EVERY: u64 = 250 * MS;

/// Chance in a thousand that voters removed by a joint change first become learners.
const DEMOTE: u64 = 300;

/// The next request.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Step {
    Change(ConfigStep),
    /// The leader cannot remove itself: leadership moves first.
    MoveLeadership,
}

impl World {
    pub(super) fn operate(&mut self) {
        self.later(EVERY, Todo::Operate);
        self.stop_the_removed();
        if !self.scenario.has_shards() {
            self.begin_leases();
        }
        // It picks any member that believes to be the leader: the core must refuse what is wrong.
        let leaders: Vec<usize> = (0..self.machines.len())
            .filter(|&number| self.believes_to_lead(number))
            .collect();
        let Some(&leader) = self.operator.pick(&leaders) else {
            return;
        };
        let Some(config) = self.config_at(leader) else {
            return;
        };
        let me = self.machines[leader].member;
        let mut wanted = self.wanted_members();
        if self.scenario.has_shards() {
            let Some(draining) = self.drain_leaving(&config) else {
                return;
            };
            wanted.extend(draining);
        }
        let planned = if self.scenario.conditions.churn == Churn::Joint {
            let demote = self.operator.chance(DEMOTE);
            plan_jointly(&config, &wanted, me, demote)
        } else {
            plan(&config, &wanted, me)
        };
        let Some(step) = planned else {
            return;
        };
        self.trace
            .note(self.now, leader as u64, "operate", &[], || format!("{step:?}"));
        match step {
            Step::MoveLeadership => {
                self.ask_multi_raft(leader, Waiter::Nobody, |request, deadline| Event::Transfer {
                    request,
                    group: GroupId::META,
                    to: None,
                    deadline,
                });
            }
            Step::Change(step) => {
                let expected = Some(config.index);
                let context = Bytes::from_static(b"somewhere:2380");
                self.ask_multi_raft(leader, Waiter::Nobody, |request, deadline| Event::Configure {
                    request,
                    group: GroupId::META,
                    step,
                    context,
                    expected,
                    deadline,
                });
            }
        }
    }

    /// As the admin API does, it removes a member only when no shard is placed on it. Returns those that must stay until
    /// then; `None` if there is no shard map.
    fn drain_leaving(&mut self, config: &ConfigState) -> Option<Vec<MemberId>> {
        let (map, wanted) = (self.map().ok().filter(|map| map.version > 0)?, self.wanted_members());
        let mut leaving: Vec<MemberId> = config.members().difference(&wanted).copied().collect();
        leaving.retain(|member| !map.may_leave(*member));
        self.errands
            .extend(leaving.iter().map(|&member| Errand::Drain { member }));
        Some(leaving)
    }

    /// Switches removed members off for good, once a leader confirms that they have left. That leader must know the
    /// newest configuration: otherwise a removed member's vote could still be needed.
    fn stop_the_removed(&mut self) {
        let newest = self.group_invariants[&GroupId::META].config().index;
        let leaders = (0..self.machines.len()).filter(|&number| self.believes_to_lead(number));
        let told = leaders
            .filter_map(|number| self.config_at(number))
            .find(|config| config.index >= newest);
        let Some(config) = told else { return };
        for number in 0..self.machines.len() {
            let machine = &self.machines[number];
            if !machine.volume.wanted && !machine.volume.gone && !config.contains(machine.member) {
                self.crash(number);
                self.machines[number].volume.gone = true;
            }
        }
    }

    fn believes_to_lead(&self, number: usize) -> bool {
        let process = self.machines[number].process.as_ref();
        process
            .and_then(|process| process.multi_raft.view(GroupId::META))
            .is_some_and(|view| view.raft.soft.role == Role::Leader)
    }

    fn config_at(&self, number: usize) -> Option<ConfigState> {
        Some(
            self.machines[number]
                .process
                .as_ref()?
                .multi_raft
                .view(GroupId::META)?
                .raft
                .soft
                .config,
        )
    }
}

/// The next step from a configuration toward the wanted members; `None` if there is none. Members to be removed go
/// first: their votes only get in the way.
fn plan(config: &ConfigState, wanted: &BTreeSet<MemberId>, leader: MemberId) -> Option<Step> {
    let present: BTreeSet<MemberId> = config.voters.union(&config.learners).copied().collect();
    // Wanted voters must remain: if there is none yet, a new member joins first.
    let stays = config.voters.intersection(wanted).count() > 0;
    if let Some(gone) = present.difference(wanted).find(|member| stays && **member != leader) {
        return Some(Step::Change(ConfigStep::Remove(*gone)));
    }
    if let Some(learner) = config.learners.intersection(wanted).next() {
        return Some(Step::Change(ConfigStep::Promote(*learner)));
    }
    if let Some(new) = wanted.difference(&present).next() {
        return Some(Step::Change(ConfigStep::AddLearner(*new)));
    }
    (!wanted.contains(&leader)).then_some(Step::MoveLeadership)
}

/// As `plan`, but exchanges all voters at once: new members first become learners, one by one, then a single joint
/// change moves every vote, including the leader's own.
fn plan_jointly(config: &ConfigState, wanted: &BTreeSet<MemberId>, leader: MemberId, demote: bool) -> Option<Step> {
    if config.is_joint() {
        // The leader ends the joint configuration by itself.
        return None;
    }
    if let Some(new) = wanted.difference(&config.members()).next() {
        return Some(Step::Change(ConfigStep::AddLearner(*new)));
    }
    if config.voters == *wanted {
        return plan(config, wanted, leader);
    }
    let leaving = config.voters.difference(wanted).copied();
    let learners = if demote { leaving.collect() } else { BTreeSet::new() };
    Some(Step::Change(ConfigStep::EnterJoint(JointTarget {
        voters: wanted.clone(),
        learners,
    })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_operator_exchanges_all_voters_at_once_when_the_newcomers_are_there() {
        let set = |ids: &[u64]| ids.iter().map(|id| MemberId(*id)).collect::<BTreeSet<_>>();
        let config = |voters: &[u64], outgoing: &[u64], learners: &[u64]| ConfigState {
            voters: set(voters),
            outgoing: set(outgoing),
            learners: set(learners),
            ..ConfigState::default()
        };
        let joint = |voters: &[u64], learners: &[u64]| {
            Some(Step::Change(ConfigStep::EnterJoint(JointTarget {
                voters: set(voters),
                learners: set(learners),
            })))
        };
        let add = Some(Step::Change(ConfigStep::AddLearner(MemberId(5))));
        let remove = Some(Step::Change(ConfigStep::Remove(MemberId(1))));
        let table = [
            (config(&[1, 2, 3], &[], &[4]), false, add),
            (config(&[1, 2, 3], &[], &[4, 5]), false, joint(&[3, 4, 5], &[])),
            (config(&[1, 2, 3], &[], &[4, 5]), true, joint(&[3, 4, 5], &[1, 2])),
            (config(&[3, 4, 5], &[1, 2, 3], &[]), false, None),
            (config(&[3, 4, 5], &[], &[]), false, None),
            (config(&[3, 4, 5], &[], &[1]), false, remove),
        ];
        for (config, demote, step) in table {
            let wanted = set(&[3, 4, 5]);
            assert_eq!(plan_jointly(&config, &wanted, MemberId(3), demote), step, "{config:?}");
        }
    }

    #[test]
    fn the_operator_takes_one_step_at_a_time_and_never_removes_the_leader() {
        let set = |ids: &[u64]| ids.iter().map(|id| MemberId(*id)).collect::<BTreeSet<_>>();
        let config = |voters: &[u64], learners: &[u64]| ConfigState {
            voters: set(voters),
            learners: set(learners),
            ..ConfigState::default()
        };
        let change = |step| Some(Step::Change(step));
        let leader = MemberId(1);
        let table = [
            (config(&[1, 2, 3], &[]), set(&[1, 2, 3]), None),
            (
                config(&[1], &[]),
                set(&[1, 2, 3]),
                change(ConfigStep::AddLearner(MemberId(2))),
            ),
            (
                config(&[1], &[2]),
                set(&[1, 2, 3]),
                change(ConfigStep::Promote(MemberId(2))),
            ),
            (
                config(&[1, 2, 9], &[]),
                set(&[1, 2, 3]),
                change(ConfigStep::Remove(MemberId(9))),
            ),
            (config(&[1, 2, 3], &[]), set(&[2, 3]), Some(Step::MoveLeadership)),
            (
                config(&[1], &[]),
                set(&[2]),
                change(ConfigStep::AddLearner(MemberId(2))),
            ),
        ];
        for (config, wanted, step) in table {
            assert_eq!(plan(&config, &wanted, leader), step, "{config:?} toward {wanted:?}");
        }
    }
}
