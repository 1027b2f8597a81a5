//! Places new groups on few, disjoint sets of members (Cidon and others, 2013). Two lost members stop a shard of three replicas only
//! if they share a set, and a tenant's Service leads to one set.

use crate::placement::{Placement, score};
use althing_raft::ids::{GroupId, MemberId};
use std::cmp::Reverse;
use std::collections::BTreeSet;

impl Placement {
    /// The members for a new group, given those of the groups that exist. Zones and even loads come first.
    pub(crate) fn copyset<'a>(
        &self,
        group: GroupId,
        want: Option<u32>,
        existing: impl Iterator<Item = &'a [MemberId]>,
    ) -> BTreeSet<MemberId> {
        let best = self.desired(group, &BTreeSet::new(), want);
        let count = best.len();
        if count < 2 || self.fit < 2 * count {
            return best;
        }
        let cost = |set: &BTreeSet<MemberId>| {
            let loads = set.iter().map(|member| self.sites[member].load);
            (self.clashes(set), loads.max())
        };
        let (clashes, load) = cost(&best);
        let is_as_good = |set: &BTreeSet<MemberId>| {
            let is_fit = |member: &MemberId| self.sites.get(member).is_some_and(|site| site.active && site.reachable);
            let lasts = set.is_disjoint(&self.evacuating);
            set.len() == count && set.iter().all(is_fit) && lasts && cost(set).0 <= clashes && cost(set).1 <= load
        };
        let sets: BTreeSet<&[MemberId]> = existing.filter(|set| set.len() == count).collect();
        let reused = sets
            .iter()
            .map(|set| set.iter().copied().collect::<BTreeSet<_>>())
            .filter(is_as_good)
            .min_by_key(|set| (cost(set), set.first().map(|first| Reverse(score(group, *first)))));
        let unused = || {
            let (mut excluded, mut set) = (
                BTreeSet::from_iter(sets.iter().copied().flatten().copied()),
                BTreeSet::new(),
            );
            while set.len() < count {
                let next = self.best(group, &set, &excluded)?;
                set.insert(next);
                excluded.insert(next);
            }
            Some(set).filter(is_as_good)
        };
        reused.or_else(unused).unwrap_or(best)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placement::Site;

    /// Places tenants of three replicas beside a keyspace on the first members. Returns the pairs of members that share one.
    fn shared_pairs(members: u64, zones: u64, first: u64, tenants: u64) -> usize {
        let site = |id: u64| Site {
            zone: (zones > 0).then(|| (id % zones).to_string()),
            active: true,
            reachable: true,
            load: usize::from(id <= first),
            ..Site::default()
        };
        let mut placement = Placement::new((1..=members).map(|id| (MemberId(id), site(id))).collect());
        let mut sets: Vec<Vec<MemberId>> = vec![(1..=first).map(MemberId).collect()];
        for id in 0..tenants {
            let set = placement.copyset(GroupId(id + 2), Some(3), sets.iter().map(Vec::as_slice));
            assert_eq!((set.len(), placement.clashes(&set)), (3, (0, 0)));
            placement.shift(&BTreeSet::new(), &set);
            sets.push(set.into_iter().collect());
        }
        assert!(placement.is_even(), "balancing would mix the sets");
        let pairs = sets[1..]
            .iter()
            .flat_map(|set| [(set[0], set[1]), (set[0], set[2]), (set[1], set[2])]);
        pairs.collect::<BTreeSet<_>>().len()
    }

    #[test]
    fn tenants_share_disjoint_triples() {
        for zones in [0, 3, 5] {
            assert_eq!(shared_pairs(30, zones, 3, 300), 30, "of 435, in {zones} zones");
        }
        assert_eq!(shared_pairs(9, 0, 7, 200), 9);
    }
}
