//! Whether a member may stop.

use crate::meta::MetaState;
use crate::scheduler::view::View;
use crate::scheduler::voter_health::groups_of;
use crate::scheduler::{Limits, Observed};
use althing_raft::ids::{GroupId, MemberId, Now};

/// Why a member should not stop now.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unstoppable {
    /// One of its shards has no leader that answers, so the state of the other replicas is unknown.
    #[error("shard {group} has no leader that answers; wait until it has one")]
    NoLeader {
        /// The shard.
        group: GroupId,
    },
    /// A shard would lose its quorum.
    #[error("without member {member}, shard {group} has no quorum that is caught up; wait until its other voters are")]
    NoQuorum {
        /// The shard.
        group: GroupId,
        /// The member that should stay.
        member: MemberId,
    },
}

/// Whether every shard, and the meta group, keeps a caught-up quorum if this member stops.
///
/// # Errors
/// The first shard that would not.
pub fn stoppable(
    state: &MetaState,
    seen: &Observed,
    now: Now,
    limits: &Limits,
    member: MemberId,
) -> Result<(), Unstoppable> {
    let view = View::new(seen, now, limits);
    for group in groups_of(state, seen, member) {
        let Some(leader) = view.leader(group) else {
            return Err(Unstoppable::NoLeader { group });
        };
        let votes = leader.seen.config.is_voter(member);
        let counts = |other| other != member && view.is_dependable(leader, group, other);
        if votes && !leader.seen.config.is_majority(counts) {
            return Err(Unstoppable::NoQuorum { group, member });
        }
    }
    Ok(())
}
