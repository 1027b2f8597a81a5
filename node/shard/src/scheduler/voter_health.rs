//! The voters of a member's groups, as the scheduler judges them.

use crate::meta::MetaState;
use crate::scheduler::view::View;
use crate::scheduler::{Limits, Observed};
use althing_raft::ids::{GroupId, MemberId, Now};
use std::collections::BTreeSet;

/// A set of voters of which a group needs a majority.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct VoterHealth {
    /// The group.
    pub group: GroupId,
    /// The voters.
    pub voters: BTreeSet<MemberId>,
    /// Those that answer.
    pub reachable: BTreeSet<MemberId>,
    /// Those that have almost everything, and are not sick. None without a leader.
    pub caught_up: BTreeSet<MemberId>,
}

/// The groups that a member holds, or that the map places on it.
pub(super) fn groups_of(state: &MetaState, seen: &Observed, member: MemberId) -> BTreeSet<GroupId> {
    let held = seen.members.get(&member).map(|view| &view.groups);
    // A shard may be missing in the map: the child of a split that is not recorded yet.
    let held = held.into_iter().flat_map(|held| held.keys().copied());
    let held = held.filter(|group| !state.is_forgotten(*group));
    let listed = state.shards.iter();
    let listed = listed.filter_map(|(group, shard)| shard.replicas.contains(&member).then_some(*group));
    held.chain(listed).chain([GroupId::META]).collect()
}

/// The sets of voters that this member is in, or that a move is about to put it in.
#[must_use]
pub fn voter_health(
    state: &MetaState,
    seen: &Observed,
    now: Now,
    limits: &Limits,
    member: MemberId,
) -> Vec<VoterHealth> {
    let view = View::new(seen, now, limits);
    let mut all = Vec::new();
    for group in groups_of(state, seen, member) {
        let leader = view.leader(group);
        let report = leader.map(|leader| leader.seen).or(view.replica(member, group));
        let configured = report.map(|report| [report.config.voters.clone(), report.config.outgoing.clone()]);
        let placed = state.shards.get(&group);
        let placed = placed.map(|shard| shard.replicas.iter().copied().collect());
        let sets: BTreeSet<BTreeSet<MemberId>> = configured.into_iter().flatten().chain(placed).collect();
        for voters in sets.into_iter().filter(|voters| voters.contains(&member)) {
            let those = |holds: &dyn Fn(MemberId) -> bool| voters.iter().copied().filter(|id| holds(*id)).collect();
            all.push(VoterHealth {
                group,
                reachable: those(&|id| view.reachable(id)),
                caught_up: those(&|id| leader.is_some_and(|leader| view.is_dependable(leader, group, id))),
                voters,
            });
        }
    }
    all
}
