//! Balances the members: by load first, then by bytes, and last by the number of replicas and leaders. No change
//! unbalances what comes before its own reason, so balancing ends.

use crate::map::Work;
use crate::placement::{PlacementChange, ResourceUsage};
use crate::scheduler::Action;
use crate::scheduler::cluster_usage::ClusterUsage;
use crate::scheduler::plan_builder::PlanBuilder;
use althing_raft::ids::{GroupId, MemberId};

/// Most overloaded members that one plan tries to relieve, for each resource.
const SOURCES_MAX: usize = 32;
/// Most members that are considered for one replica, the least used ones first.
const TARGETS_MAX: usize = 8;

#[derive(Clone, Copy)]
enum Resource {
    Load,
    Bytes,
}

impl Resource {
    fn of(self, usage: &ClusterUsage) -> &ResourceUsage {
        match self {
            Self::Load => &usage.load,
            Self::Bytes => &usage.bytes,
        }
    }

    fn overloads(self, usage: &ClusterUsage, member: MemberId) -> bool {
        match self {
            Self::Load => usage.load.is_overloaded(member) && usage.earlier_load.is_overloaded(member),
            Self::Bytes => usage.bytes.is_overloaded(member),
        }
    }

    fn gains_by(self, usage: &ClusterUsage, change: &PlacementChange) -> bool {
        match self {
            Self::Load => usage.load.gains_by(change) && usage.earlier_load.gains_by(change),
            Self::Bytes => usage.bytes.gains_by(change) && usage.load_tolerates(change),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Load => "load",
            Self::Bytes => "bytes",
        }
    }
}

impl PlanBuilder<'_> {
    /// `healthy`: no repair is due. `settled`: no keyspace is being split or merged.
    pub(super) fn balance(&mut self, healthy: bool, settled: bool) {
        let Some(mut usage) = ClusterUsage::of(self) else {
            return;
        };
        let mut unrelieved = Vec::new();
        if healthy {
            if self.view.load().is_sustained() {
                unrelieved = self.relieve(&mut usage, Resource::Load);
            }
            self.relieve(&mut usage, Resource::Bytes);
            if settled {
                self.even_replicas(&mut usage);
            }
        }
        self.even_leaders(&mut usage);
        if self.is_at_rest(&usage) {
            self.split_for(unrelieved);
        }
    }

    /// Whether the usage is what members have now, and no forecast.
    pub(super) fn is_at_rest(&self, usage: &ClusterUsage) -> bool {
        let mut groups = usage.groups.iter();
        usage.changed.is_empty() && groups.all(|(group, replicas)| replicas.leader.is_some() && !self.is_busy(*group))
    }

    /// Takes one leadership or replica off each overloaded member. Returns those for which no change is a gain.
    fn relieve(&mut self, usage: &mut ClusterUsage, resource: Resource) -> Vec<MemberId> {
        let mut unrelieved = Vec::new();
        for from in resource.of(usage).ascending().into_iter().rev().take(SOURCES_MAX) {
            if !resource.overloads(usage, from) {
                continue;
            }
            let Some(change) = self.best_relief(usage, resource, from) else {
                unrelieved.push(from);
                continue;
            };
            let percent = resource.of(usage).percent_of_mean(from);
            self.rebalance(
                usage,
                change,
                &format!("member {from} has {percent} % of the mean {}", resource.name()),
            );
        }
        unrelieved
    }

    fn best_relief(&self, usage: &ClusterUsage, resource: Resource, from: MemberId) -> Option<PlacementChange> {
        let held = usage
            .groups
            .iter()
            .filter(|(group, replicas)| replicas.members.contains(&from) && self.is_movable(usage, **group));
        let held: Vec<GroupId> = held.map(|(group, _)| *group).collect();
        let best = |changes: &mut dyn Iterator<Item = PlacementChange>| {
            let gains = changes.filter(|change| resource.gains_by(usage, change));
            gains.min_by_key(|change| resource.of(usage).peak(change))
        };
        let mut transfers = held.iter().flat_map(|group| self.transfers(usage, *group, from));
        // A transfer copies no data.
        best(&mut transfers).or_else(|| {
            let mut targets = resource.of(usage).ascending();
            targets.retain(|member| self.has_space(*member) && self.copies_left(*member) > 0);
            best(&mut held.iter().flat_map(|group| {
                let members = &usage.groups[group].members;
                let fitting = targets
                    .iter()
                    .filter(|to| self.placement.not_worse(members, from, **to));
                fitting
                    .take(TARGETS_MAX)
                    .map(|to| usage.replica_move(*group, from, *to))
            }))
        })
    }

    fn has_space(&self, member: MemberId) -> bool {
        self.view.members().get(&member).is_some_and(|view| !view.is_crowded) && !self.view.has_stepped_back(member)
    }

    pub(super) fn is_movable(&self, usage: &ClusterUsage, group: GroupId) -> bool {
        !usage.changed.contains(&group) && self.fit(group, &self.state.shards[&group]).is_some()
    }

    /// The possible transfers of a group's leadership away from a member.
    pub(super) fn transfers(&self, usage: &ClusterUsage, group: GroupId, from: MemberId) -> Vec<PlacementChange> {
        let leader = self.view.leader(group);
        let Some(leader) = leader.filter(|leader| leader.member == from && self.is_movable(usage, group)) else {
            return Vec::new();
        };
        let heirs = leader.seen.config.voters.intersection(&usage.members);
        heirs
            .filter(|to| **to != from && self.view.caught_up(leader, **to) && self.view.would_lead(**to, group))
            .map(|to| usage.transfer(group, from, *to))
            .collect()
    }

    /// Plans a change, if the limits allow it now.
    pub(super) fn rebalance(&mut self, usage: &mut ClusterUsage, change: PlacementChange, why: &str) {
        let (group, reason) = (change.group, format!("shard {}: {why}", change.group));
        if change.before.members == change.after.members {
            let Some(to) = change.after.leader.filter(|_| usage.transfers_left > 0) else {
                return;
            };
            usage.transfers_left -= 1;
            let leader = change.from;
            self.act(Action::Transfer { leader, group, to }, reason);
        } else {
            if !self.may_begin() || !self.may_copy(group, &change.before.members, &change.after.members) {
                return;
            }
            let to = change.after.members.iter().copied().collect();
            self.begin(self.state.shards[&group].keyspace, Work::Move { group, to }, reason);
        }
        usage.apply(change);
    }
}
