//! A cluster whose founders are only a majority of the list. Pure.

use super::{Decision, Own, Plan, Seen};
use crate::config::InitialCluster;
use crate::transport::handshake::Place;
use althing_raft::ids::MemberId;
use std::collections::BTreeMap;

/// A longer list needs all members: a founder tries every subset of it to find the plan that another has pledged.
const LISTED_MAX: usize = 9;

/// What a founder shows in place of a cluster that it only proposes. To earlier releases it is one that they do not hold.
fn proposal_of(cluster: u64) -> u64 {
    !cluster
}

/// For a node that has listened, and sees no cluster. `None`: it goes on as one of all listed members.
pub(super) fn decide(initial: &InitialCluster, own: Own<'_>, seen: &Seen) -> Option<Decision> {
    let listed = initial.members.len();
    let peers = seen.iter().filter_map(|(name, standing)| match standing.place {
        Place::Founds(shown) => Some(((name.as_str(), standing.member), shown)),
        Place::Cluster(_) | Place::Waits | Place::Operated => None,
    });
    let peers: Vec<_> = peers.collect();
    // With the peers at the chosen positions.
    let plan_with = |is_chosen: &dyn Fn(usize) -> bool| {
        let chosen = (0..peers.len()).filter(|at| is_chosen(*at)).map(|at| peers[at].0);
        let founders: BTreeMap<&str, MemberId> = chosen.chain([(own.name, own.member)]).collect();
        (listed / 2 + 1..listed)
            .contains(&founders.len())
            .then(|| Plan::of(initial, &founders, own.listed_ids))
    };
    if own.is_pledged {
        let plan = plan_with(&|at| peers[at].1 == own.holds).filter(|plan| Some(plan.cluster) == own.holds);
        return Some(plan.map_or(Decision::KeepPledge, |plan| Decision::Found(plan.cluster)));
    }
    if listed > LISTED_MAX {
        return None;
    }
    let mut plans = (0..1_u32 << peers.len()).filter_map(|subset| plan_with(&|at| (subset >> at) & 1 == 1));
    if let Some(pledged) = plans.find(|plan| peers.iter().any(|(_, shown)| *shown == Some(plan.cluster))) {
        return Some(Decision::Hold(pledged));
    }
    // One that is absent may have begun the cluster whose first log this volume holds.
    let plan = plan_with(&|_| true).filter(|_| own.stops_waiting && own.holds.is_none())?;
    let proposal = proposal_of(plan.cluster);
    Some(if peers.iter().all(|(_, shown)| *shown == Some(proposal)) {
        Decision::Hold(plan)
    } else {
        Decision::Propose(proposal)
    })
}
