//! How much of one resource, load or bytes, each member uses, and what a change of placement would do to that.

use althing_raft::ids::{GroupId, MemberId};
use std::collections::{BTreeMap, BTreeSet};

/// A member is overloaded above this percentage of the mean.
const OVERLOADED_PERCENT: u64 = 125;
/// Changes made for another resource may fill a member up to this percentage. The gap keeps them from being undone.
const FILLED_PERCENT: u64 = 115;
/// A member that relieves another one stays below that one's former usage by this percentage of the mean. Otherwise the
/// error of sampling would pass a shard back and forth.
const MARGIN_PERCENT: u64 = 10;
/// A change that takes less than one part in so many of the mean off a member is not worth its cost.
const RELIEF_PARTS: u64 = 200;

/// The members of a group's replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ReplicaSet {
    pub(crate) members: BTreeSet<MemberId>,
    pub(crate) leader: Option<MemberId>,
}

impl ReplicaSet {
    pub(crate) fn led_by(&self, leader: MemberId) -> Self {
        Self {
            members: self.members.clone(),
            leader: Some(leader),
        }
    }

    /// After a move to these members. A leader that leaves hands over to the first member that stays.
    pub(crate) fn moved_to(&self, members: BTreeSet<MemberId>) -> Self {
        let heir = members.intersection(&self.members).next().or(members.first()).copied();
        let leader = self.leader.filter(|leader| members.contains(leader)).or(heir);
        Self { members, leader }
    }

    /// After the move of one replica.
    pub(crate) fn replaced(&self, from: MemberId, to: MemberId) -> Self {
        let staying = self.members.iter().copied().filter(|member| *member != from);
        self.moved_to(staying.chain([to]).collect())
    }
}

/// What one replica of a group uses.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReplicaCost {
    pub(crate) leader: u64,
    pub(crate) follower: u64,
}

impl ReplicaCost {
    fn at(self, member: MemberId, replicas: &ReplicaSet) -> u64 {
        match (replicas.members.contains(&member), replicas.leader == Some(member)) {
            (true, true) => self.leader,
            (true, false) => self.follower,
            (false, _) => 0,
        }
    }
}

/// A move or a transfer of leadership that takes something off the member `from`.
#[derive(Clone, Debug)]
pub(crate) struct PlacementChange {
    pub(crate) group: GroupId,
    pub(crate) from: MemberId,
    pub(crate) before: ReplicaSet,
    pub(crate) after: ReplicaSet,
}

/// The usage of one resource at the members that could get a replica.
#[derive(Debug)]
pub(crate) struct ResourceUsage {
    costs: BTreeMap<GroupId, ReplicaCost>,
    members: BTreeMap<MemberId, u64>,
    mean: u64,
    /// Usage above the mean that is too small to matter.
    slack: u64,
}

impl ResourceUsage {
    pub(crate) fn new(
        members: &BTreeSet<MemberId>,
        groups: &BTreeMap<GroupId, ReplicaSet>,
        slack: u64,
        cost: impl Fn(GroupId, &ReplicaSet) -> ReplicaCost,
    ) -> Self {
        let mut members: BTreeMap<MemberId, u64> = members.iter().map(|member| (*member, 0)).collect();
        let mut costs = BTreeMap::new();
        for (group, replicas) in groups {
            let cost = cost(*group, replicas);
            costs.insert(*group, cost);
            for member in &replicas.members {
                members
                    .entry(*member)
                    .and_modify(|used| *used += cost.at(*member, replicas));
            }
        }
        let mean = members.values().sum::<u64>() / members.len().max(1) as u64;
        Self {
            costs,
            members,
            mean,
            slack,
        }
    }

    fn of(&self, member: MemberId) -> u64 {
        self.members.get(&member).copied().unwrap_or_default()
    }

    pub(crate) fn percent_of_mean(&self, member: MemberId) -> u64 {
        self.of(member).saturating_mul(100) / self.mean.max(1)
    }

    pub(crate) fn is_overloaded(&self, member: MemberId) -> bool {
        self.of(member) > (self.mean / 100 * OVERLOADED_PERCENT).max(self.mean + self.slack)
    }

    /// The members, the least used one first.
    pub(crate) fn ascending(&self) -> Vec<MemberId> {
        let mut members: Vec<MemberId> = self.members.keys().copied().collect();
        members.sort_by_cached_key(|member| self.of(*member));
        members
    }

    fn after(&self, change: &PlacementChange, member: MemberId) -> u64 {
        let cost = self.costs[&change.group];
        (self.of(member) + cost.at(member, &change.after)).saturating_sub(cost.at(member, &change.before))
    }

    /// The highest usage that a change raises a member to.
    fn raised(&self, change: &PlacementChange) -> u64 {
        let raised = |member: &MemberId| Some(self.after(change, *member)).filter(|after| *after > self.of(*member));
        change.after.members.iter().filter_map(raised).max().unwrap_or_default()
    }

    /// The highest usage after a change, among the members that it concerns.
    pub(crate) fn peak(&self, change: &PlacementChange) -> u64 {
        self.raised(change).max(self.after(change, change.from))
    }

    fn keeps_margin(&self, change: &PlacementChange) -> bool {
        self.raised(change) + self.mean / 100 * MARGIN_PERCENT < self.of(change.from)
    }

    /// Whether a change lowers the peak clearly. A sequence of such changes ends.
    pub(crate) fn gains_by(&self, change: &PlacementChange) -> bool {
        self.after(change, change.from) + self.mean / RELIEF_PARTS < self.of(change.from) && self.keeps_margin(change)
    }

    /// Whether a change that is made for another resource leaves nothing to undo for this one.
    pub(crate) fn tolerates(&self, change: &PlacementChange) -> bool {
        let filled = (self.mean / 100 * FILLED_PERCENT).max(self.mean + self.slack / 2);
        self.raised(change) <= filled || self.keeps_margin(change)
    }

    pub(crate) fn apply(&mut self, change: &PlacementChange) {
        for member in change.before.members.union(&change.after.members) {
            let after = self.after(change, *member);
            self.members.entry(*member).and_modify(|used| *used = after);
        }
    }
}
