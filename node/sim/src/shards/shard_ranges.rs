//! Checks that no key has two owners.

use super::World;
use althing_raft::ids::{GroupId, MemberId, Term};
use althing_raft::io::Role;
use althing_store::ops::ShardRange;
use std::collections::BTreeMap;

impl World {
    /// Checks that no two groups own the same key, as far as their leaders know all committed entries. Called when a
    /// group's shard range may have changed.
    pub(crate) fn look_at_shard_ranges(&mut self) {
        let owned = |machine: usize, group: GroupId| {
            let process = self.machines[machine].process.as_ref()?;
            let view = process.multi_raft.view(group)?;
            let soft = &view.raft.soft;
            let knows = view.raft.commit == view.applied.index && view.applied.term == soft.term;
            let store = process.groups.get(&group)?;
            let shard_range = (knows && store.sealed().is_none()).then(|| store.shard_range());
            // A paused leader does not learn that it has a successor. The successor may have stepped down again by now.
            let invariants = self.group_invariants.get(&group);
            let former = invariants.is_some_and(|invariants| invariants.has_gone_on_after(soft.term));
            (soft.role == Role::Leader && !former).then_some((soft.term, shard_range))
        };
        // If several members believe to lead a group, only the one with the highest term can be right.
        let mut spans: BTreeMap<GroupId, (Term, MemberId, Option<ShardRange>)> = BTreeMap::new();
        for machine in 0..self.machines.len() {
            let Some(process) = &self.machines[machine].process else {
                continue;
            };
            for group in process.groups.keys().copied() {
                if group == GroupId::META || self.others.contains(&group) {
                    continue;
                }
                if let Some((term, shard_range)) = owned(machine, group) {
                    let member = self.machines[machine].member;
                    let newer = spans.get(&group).is_none_or(|(other, _, _)| *other < term);
                    if newer {
                        spans.insert(group, (term, member, shard_range));
                    }
                }
            }
        }
        let known = |(group, (_, member, shard_range)): (GroupId, (Term, MemberId, Option<ShardRange>))| {
            shard_range.map(|shard_range| (group, member, shard_range))
        };
        let all: Vec<_> = spans.into_iter().filter_map(known).collect();
        for (at, (one, member, shard_range)) in all.iter().enumerate() {
            for (other, their, others) in &all[at + 1..] {
                let both = shard_range.span.and(&others.span);
                if both.is_some_and(|both| !both.is_empty()) {
                    self.violation(format!(
                        "groups {one} at {member} and {other} at {their} both own {:?} and {:?}",
                        shard_range.span, others.span
                    ));
                }
            }
        }
    }
}
