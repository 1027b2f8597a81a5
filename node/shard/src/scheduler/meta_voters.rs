//! Chooses the members of a large cluster that vote in the meta group.
//!
//! Every member joins by promotion to a voter. The others become non-voters afterwards: learners for Raft, and full
//! members for everything else. A cluster that shrinks keeps its non-voters until they are promoted again, because only
//! the operator can tell a smaller cluster from one whose lost members are being replaced.

use crate::map::MemberState;
use crate::meta::{LARGE_CLUSTER_MIN, MetaState};
use crate::placement::{Placement, Site};
use crate::scheduler::view::View;
use crate::scheduler::{Limits, Observed};
use althing_raft::entry::JointTarget;
use althing_raft::ids::{GroupId, Index, MemberId, Now};
use std::collections::BTreeSet;

/// Voters of a large cluster. They survive the loss of two members, or of one zone of three.
pub const META_VOTERS: usize = 5;
/// A voter is replaced after this many times [`Limits::reach`] of silence. Its successor has the log, so nothing is copied.
const SILENT_REACHES: u32 = 3;

/// A better configuration of the meta group, with the index of the one that it replaces. The leader keeps its vote.
#[must_use]
pub fn meta_voters(state: &MetaState, seen: &Observed, now: Now, limits: &Limits) -> Option<(JointTarget, Index)> {
    let is_active = |member: &MemberId| {
        let record = state.members.get(member);
        record.is_some_and(|record| record.state == MemberState::Active)
    };
    let promoted = || seen.members.iter().filter(|(_, member)| !member.is_learner);
    let is_large = promoted().filter(|(id, _)| is_active(id)).count() >= LARGE_CLUSTER_MIN;
    let are_heard = promoted().all(|(_, member)| member.heard.is_some());
    if !(seen.has_non_voters() || is_large && are_heard) {
        return None;
    }
    let view = View::new(seen, now, limits);
    let leader = view.leader(GroupId::META)?;
    let config = &leader.seen.config;
    if config.is_joint() {
        return None;
    }
    let wanted = if is_large {
        META_VOTERS
    } else {
        META_VOTERS.max(config.voters.len())
    };
    let mut candidates = config.voters.clone();
    candidates.extend(
        promoted()
            .map(|(id, _)| *id)
            .filter(|id| is_active(id) && view.caught_up(leader, *id)),
    );
    let placement = Placement::new(
        state
            .members
            .iter()
            .map(|(id, record)| (*id, Site::of(record)))
            .collect(),
    );
    let is_silent = |member: &MemberId| view.is_silent_for(*member, limits.reach * SILENT_REACHES);
    // The worst first. Every change lowers it, so votes never move back and forth.
    let cost = |voters: &BTreeSet<MemberId>| {
        (
            voters.len().abs_diff(wanted),
            voters.iter().filter(|voter| is_silent(voter)).count(),
            voters.iter().filter(|voter| !is_active(voter)).count(),
            placement.clashes(voters),
        )
    };
    let mut voters = BTreeSet::from([leader.member]);
    while voters.len() < wanted {
        let best = candidates.difference(&voters).copied().min_by_key(|member| {
            let with = voters.iter().copied().chain([*member]).collect();
            (
                cost(&with),
                !config.voters.contains(member),
                !view.caught_up(leader, *member),
            )
        });
        let Some(best) = best else { break };
        voters.insert(best);
    }
    (cost(&voters) < cost(&config.voters) && view.would_have_quorum(leader, &voters)).then(|| {
        let learners = config.members().difference(&voters).copied().collect();
        (JointTarget { voters, learners }, config.index)
    })
}
