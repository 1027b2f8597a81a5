//! Gives members equally many replicas and leaders, as far as load and bytes allow. This prepares for even load.
//!
//! Shards are counted without sequencers, which do far less work. Sequencers then fill the gaps.

use crate::placement::PlacementChange;
use crate::scheduler::cluster_usage::ClusterUsage;
use crate::scheduler::plan_builder::PlanBuilder;
use althing_raft::ids::{GroupId, MemberId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

impl PlanBuilder<'_> {
    fn is_sequencer(&self, group: GroupId) -> bool {
        self.state.shards[&group].sequencer
    }

    pub(super) fn even_replicas(&mut self, usage: &mut ClusterUsage) {
        for sequencers in [false, true] {
            let mut placement = self.placement.clone();
            for (_, replicas) in usage
                .groups
                .iter()
                .filter(|(group, _)| !sequencers && self.is_sequencer(**group))
            {
                placement.shift(&replicas.members, &BTreeSet::new());
            }
            if placement.is_even() {
                continue;
            }
            let movable = usage
                .groups
                .iter()
                .filter(|(group, _)| self.is_sequencer(**group) == sequencers && self.is_movable(usage, **group))
                .map(|(group, replicas)| (*group, replicas.members.clone()));
            let found = placement.relief_where(
                &movable.collect(),
                self.operations_left(),
                |member, given| given < self.copies_left(member),
                |group, from, to| usage.tolerates(&usage.replica_move(group, from, to)),
            );
            for relief in found {
                let change = usage.replica_move(relief.group, relief.from, relief.to);
                // The moves before this one may have filled the member.
                if usage.tolerates(&change) {
                    let why = format!("member {} holds more replicas than member {}", relief.from, relief.to);
                    self.rebalance(usage, change, &why);
                }
            }
            if !self.targets.is_empty() {
                // The gaps are not known yet.
                return;
            }
        }
    }

    pub(super) fn even_leaders(&mut self, usage: &mut ClusterUsage) {
        for sequencers in [false, true] {
            while usage.transfers_left > 0
                && let Some(change) = self.next_transfer(usage, sequencers)
            {
                self.rebalance(usage, change, "some members lead more shards than others");
            }
        }
    }

    /// The last transfer of a shortest chain from a member to one that leads at least two groups fewer. The two may
    /// share no shard. The next plan finds the rest of the chain.
    fn next_transfer(&self, usage: &ClusterUsage, sequencers: bool) -> Option<PlacementChange> {
        let mut led: BTreeMap<MemberId, Vec<GroupId>> =
            usage.members.iter().map(|member| (*member, Vec::new())).collect();
        for (group, replicas) in usage
            .groups
            .iter()
            .filter(|(group, _)| sequencers || !self.is_sequencer(**group))
        {
            if let Some(groups) = replicas.leader.and_then(|leader| led.get_mut(&leader)) {
                groups.push(*group);
            }
        }
        let counts: BTreeSet<usize> = led.values().map(Vec::len).collect();
        let least = *counts.first()?;
        let follows_chains = self.is_at_rest(usage);
        let mut visited = BTreeSet::new();
        for count in counts.range(least + 2..).rev() {
            let sources = led
                .iter()
                .filter(|(member, groups)| groups.len() == *count && visited.insert(**member));
            let mut queue: VecDeque<MemberId> = sources.map(|(member, _)| *member).collect();
            while let Some(from) = queue.pop_front() {
                let groups = led[&from]
                    .iter()
                    .filter(|group| self.is_sequencer(**group) == sequencers);
                let mut transfers: Vec<(MemberId, PlacementChange)> = groups
                    .flat_map(|group| self.transfers(usage, *group, from))
                    .filter(|change| usage.tolerates(change))
                    .filter_map(|change| Some((change.after.leader?, change)))
                    .collect();
                transfers.sort_by_key(|(to, _)| led[to].len());
                for (to, change) in transfers {
                    if led[&to].len() + 2 <= *count {
                        return Some(change);
                    }
                    if follows_chains && visited.insert(to) {
                        queue.push_back(to);
                    }
                }
            }
        }
        None
    }
}
