//! Evictions, by the rules of the API server, and the loss that they must not cause.

use std::collections::BTreeSet;

use althing_plan::model::{MemberId, Ordinal};
use althing_plan::{min_available, plan};

use super::World;

impl World {
    /// The pods that a Service lists.
    pub(crate) fn endpoints(&self) -> BTreeSet<Ordinal> {
        let config = self.config.as_ref().filter(|config| config.leader.is_some());
        let is_ready = |ordinal: &Ordinal| {
            let member = &self.disks[ordinal].member;
            config.is_some_and(|config| config.voters.contains(member)) && !self.behind.contains_key(member)
        };
        let running = self.pods.keys().copied().filter(|ordinal| self.runs(*ordinal));
        running
            .filter(is_ready)
            .filter(|ordinal| !self.is_cut_off(*ordinal))
            .collect()
    }

    /// The scheduler moves an unreplicated shard to this member, if it may.
    pub(crate) fn balance_onto(&mut self, ordinal: Ordinal) {
        let alive = self.alive();
        if let (Some(shards), Some(config), Some(disk)) = (&mut self.shards, &self.config, self.disks.get(&ordinal))
            && config.leader.is_some()
            && config.voters.contains(&disk.member)
        {
            shards.balance_onto(&disk.member, &alive);
        }
    }

    /// Has the operator write its budget, and then tries to evict a pod. Returns whether it has gone.
    pub(crate) fn evict(&mut self, ordinal: Ordinal) -> bool {
        let state = self.state();
        let needed = min_available(&self.desired, &state, &plan(&self.desired, &state));
        self.balance_onto(ordinal);
        if self.disks.get(&ordinal).is_none_or(|disk| disk.away.is_some()) {
            return false;
        }
        let others = self.endpoints().into_iter().filter(|other| *other != ordinal).count();
        needed.is_none_or(|needed| others >= needed) && self.pods.remove(&ordinal).is_some()
    }

    /// A group whose voters with data are no majority any more.
    pub(crate) fn lost_group(&self) -> Option<BTreeSet<MemberId>> {
        let meta = self.config.iter().map(super::Config::voting);
        let shards = self.shards.iter().flat_map(|shards| shards.voters.values().cloned());
        let is_lost = |voters: &BTreeSet<MemberId>| {
            !voters.is_empty() && voters.iter().filter(|voter| self.has_data(voter)).count() <= voters.len() / 2
        };
        meta.chain(shards).find(is_lost)
    }
}
