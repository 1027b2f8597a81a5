//! Keeps replicas away from members that have no memory or disk for them. A member that reports no capacity takes any.

use crate::scheduler::plan_builder::PlanBuilder;
use althing_raft::ids::{GroupId, MemberId};
use std::collections::BTreeSet;

/// A keyspace that is alone may exceed the budget of the key indexes by one part in so many: it fills the whole budget and a
/// little more before its puts are refused, and must still get a new member.
const SINGLE_KEYSPACE_EXCESS_PARTS: u64 = 8;

/// Bytes that a copy adds to a member.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CopySize {
    index: u64,
    disk: u64,
}

impl CopySize {
    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            index: self.index.saturating_add(other.index),
            disk: self.disk.saturating_add(other.disk),
        }
    }
}

impl PlanBuilder<'_> {
    /// What a member still lacks of a shard.
    pub(super) fn copy_size(&self, group: GroupId, to: MemberId) -> CopySize {
        let at = |member: MemberId| CopySize {
            index: self.view.load().capacity(member).map_or(0, |has| has.index_of(group)),
            disk: self
                .view
                .replica(member, group)
                .map_or(0, |seen| seen.bytes + seen.retained_bytes),
        };
        let whole = self.view.leader(group).map(|leader| at(leader.member));
        let (whole, present) = (whole.unwrap_or_default(), at(to));
        CopySize {
            index: whole.index.saturating_sub(present.index),
            disk: whole.disk.saturating_sub(present.disk),
        }
    }

    /// Why a member cannot take a shard beside copies of the size `others`. The text has no figure that changes, because
    /// the operator writes it into a status.
    pub(super) fn shortage(&self, group: GroupId, member: MemberId, others: CopySize) -> Option<String> {
        let capacity = self.view.load().capacity(member)?;
        let own = self.copy_size(group, member);
        let all = own.plus(others);
        let budget = capacity.index_budget;
        let excess = match self.state.keyspaces.len() {
            1 => budget / SINGLE_KEYSPACE_EXCESS_PARTS,
            _ => 0,
        };
        if own.index > 0 && capacity.index_used.saturating_add(all.index) > budget.saturating_add(excess) {
            return Some(format!(
                "member {member} has no memory for the keys of shard {group} (its key index has a budget of {} MiB): raise the \
                 memory limit, add members, or delete keys and compact",
                budget >> 20
            ));
        }
        (own.disk > 0 && all.disk > capacity.disk_free)
            .then(|| format!("the volume of member {member} has no room for shard {group}: enlarge it, or add members"))
    }

    /// The first shortage among the members that would get a replica, beside the copies that are on their way to them.
    pub(super) fn newcomer_shortage(
        &self,
        group: GroupId,
        from: &BTreeSet<MemberId>,
        to: &BTreeSet<MemberId>,
    ) -> Option<String> {
        let mut newcomers = to.difference(from);
        newcomers.find_map(|member| self.shortage(group, *member, self.incoming(*member)))
    }

    /// The members that should hold a shard, of its present ones and those that have room for it.
    pub(super) fn desired_with_room(
        &self,
        group: GroupId,
        current: &BTreeSet<MemberId>,
        want: Option<u32>,
    ) -> BTreeSet<MemberId> {
        let mut sites = self.placement.sites().clone();
        for (member, site) in sites.iter_mut().filter(|(member, _)| !current.contains(member)) {
            site.reachable &= self.shortage(group, *member, self.incoming(*member)).is_none();
        }
        self.placement.with_sites(sites).desired(group, current, want)
    }
}
