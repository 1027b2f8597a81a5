//! The shards in the model cluster. The scheduler moves one shard per observation, as slowly as a real one may.

use std::collections::{BTreeMap, BTreeSet};

use althing_crds::names::PLACE_EVACUATE;
use althing_plan::model::{Group, MemberId, Place};

/// The shards and their voters.
#[derive(Clone, Debug)]
pub(crate) struct Shards {
    pub(crate) voters: BTreeMap<u64, BTreeSet<MemberId>>,
    pub(crate) draining: BTreeSet<MemberId>,
    pub(crate) replicas: usize,
    /// Shards with one replica, whatever the others have.
    pub(crate) unreplicated: BTreeSet<u64>,
    /// Members with the label for that.
    pub(crate) evacuating: BTreeSet<MemberId>,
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
            unreplicated: BTreeSet::new(),
            evacuating: BTreeSet::new(),
        }
    }

    /// Moves one shard to its place by a joint configuration. This succeeds at once, if the old and the new voters both
    /// have a majority that answers. Evacuating members get a replica only if there is no other place, and keep no last copy.
    pub(crate) fn conduct(&mut self, members: &BTreeSet<MemberId>, alive: &BTreeSet<MemberId>) {
        for (id, voters) in &mut self.voters {
            let replicas = if self.unreplicated.contains(id) {
                1
            } else {
                self.replicas
            };
            let may_hold = |member: &&MemberId| !self.draining.contains(*member);
            // A member keeps its replica, also while it is down for a moment.
            let holders = voters.iter().filter(|voter| members.contains(*voter)).filter(may_hold);
            let fit = members.intersection(alive).filter(may_hold);
            let (evacuating, others): (Vec<&MemberId>, Vec<&MemberId>) =
                fit.partition(|member| self.evacuating.contains(*member));
            let from = usize::try_from(*id).expect("few") % others.len().max(1);
            let others = others.iter().copied().cycle().skip(from).take(others.len());
            let is_last = holders.clone().all(|holder| self.evacuating.contains(holder));
            let lasting = others.clone().take(usize::from(is_last));
            let mut home = BTreeSet::new();
            for member in lasting.chain(holders).chain(others).chain(evacuating) {
                if home.len() < replicas {
                    home.insert(member.clone());
                }
            }
            let there = |group: &BTreeSet<MemberId>| group.intersection(alive).count() > group.len() / 2;
            if home != *voters && there(&home) && (voters.is_empty() || there(voters)) {
                *voters = home;
                return;
            }
        }
    }

    /// Moves a shard with one replica to this member, as balancing may at any time.
    pub(crate) fn balance_onto(&mut self, member: &MemberId, alive: &BTreeSet<MemberId>) {
        if self.draining.contains(member) || self.evacuating.contains(member) || !alive.contains(member) {
            return;
        }
        let mut single = self.voters.iter_mut().filter(|(id, _)| self.unreplicated.contains(id));
        if let Some((_, voters)) = single.find(|(_, voters)| voters.is_subset(alive) && !voters.contains(member)) {
            *voters = BTreeSet::from([member.clone()]);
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
        let label = || (PLACE_EVACUATE.to_owned(), "true".to_owned());
        members
            .map(|member| {
                let place = Place {
                    replicas: u32::try_from(self.replicas(member)).expect("few"),
                    draining: self.draining.contains(member),
                    labels: BTreeMap::from_iter(self.evacuating.contains(member).then(label)),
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
        has_default_keys: name == "shard 1",
        name,
        leader: active.first().filter(|_| leads).cloned(),
        voters: voters.clone(),
        caught_up: if leads { active.clone() } else { BTreeSet::new() },
        active,
    }
}
