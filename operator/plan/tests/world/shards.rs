//! The shards in the model cluster. The scheduler moves one shard per observation, as slowly as a real one may.

use std::collections::{BTreeMap, BTreeSet};

use althing_plan::model::{Group, MemberId, Place};

/// The shards and their voters.
#[derive(Clone, Debug)]
pub(crate) struct Shards {
    pub(crate) voters: BTreeMap<u64, BTreeSet<MemberId>>,
    pub(crate) draining: BTreeSet<MemberId>,
    pub(crate) replicas: usize,
}

/// The Raft group of the first shard. The members' own group is 0.
const FIRST: u64 = 1;

impl Shards {
    pub(crate) fn new(shards: usize, replicas: usize) -> Self {
        let ids = FIRST..FIRST + u64::try_from(shards).expect("few");
        Self {
            voters: ids.map(|id| (id, BTreeSet::new())).collect(),
            draining: BTreeSet::new(),
            replicas,
        }
    }

    /// Moves one shard to its place by a joint configuration. This succeeds at once, if the old and the new voters both
    /// have a majority that answers. `doomed` members answer now, and will lose their data. The real scheduler does not
    /// know that; the model gives them a replica only if a shard has no other place.
    pub(crate) fn conduct(
        &mut self,
        members: &BTreeSet<MemberId>,
        alive: &BTreeSet<MemberId>,
        doomed: &BTreeSet<MemberId>,
    ) {
        for (id, voters) in &mut self.voters {
            let may_hold = |member: &&MemberId| !self.draining.contains(*member);
            // A member keeps its replica, also while it is down for a moment.
            let holders = voters.iter().filter(|voter| members.contains(*voter)).filter(may_hold);
            let others: Vec<&MemberId> = members
                .intersection(alive)
                .filter(may_hold)
                .filter(|member| !doomed.contains(*member))
                .collect();
            let from = usize::try_from(*id).expect("few") % others.len().max(1);
            let others = others.iter().copied().cycle().skip(from).take(others.len());
            let mut home = BTreeSet::new();
            for member in holders.chain(others) {
                if home.len() < self.replicas {
                    home.insert(member.clone());
                }
            }
            if home.is_empty() && !voters.is_empty() {
                home.extend(members.intersection(alive).find(may_hold).cloned());
            }
            let there = |group: &BTreeSet<MemberId>| group.intersection(alive).count() > group.len() / 2;
            if home != *voters && there(&home) && (voters.is_empty() || there(voters)) {
                *voters = home;
                return;
            }
        }
    }

    /// The number of shards with a quorum.
    pub(crate) fn healthy(&self, alive: &BTreeSet<MemberId>) -> usize {
        let healthy =
            |voters: &&BTreeSet<MemberId>| voters.len() < 2 || voters.intersection(alive).count() > voters.len() / 2;
        self.voters.values().filter(healthy).count()
    }

    pub(crate) fn replicas(&self, member: &MemberId) -> usize {
        self.voters.values().filter(|voters| voters.contains(member)).count()
    }

    pub(crate) fn groups(&self, alive: &BTreeSet<MemberId>) -> BTreeMap<u64, Group> {
        self.voters
            .iter()
            .filter(|(_, voters)| !voters.is_empty())
            .map(|(id, voters)| (*id, group(format!("shard {id}"), voters, alive)))
            .collect()
    }

    pub(crate) fn places<'a>(&self, members: impl Iterator<Item = &'a MemberId>) -> BTreeMap<MemberId, Place> {
        members
            .map(|member| {
                let place = Place {
                    replicas: u32::try_from(self.replicas(member)).expect("few"),
                    draining: self.draining.contains(member),
                    labels: BTreeMap::new(),
                };
                (member.clone(), place)
            })
            .collect()
    }
}

/// A Raft group, as its members report it.
pub(super) fn group(name: String, voters: &BTreeSet<MemberId>, alive: &BTreeSet<MemberId>) -> Group {
    let active: BTreeSet<MemberId> = voters.intersection(alive).cloned().collect();
    let leads = active.len() > voters.len() / 2;
    Group {
        name,
        leader: active.first().filter(|_| leads).cloned(),
        voters: voters.clone(),
        caught_up: if leads { active.clone() } else { BTreeSet::new() },
        active,
    }
}
