//! Members as places for replicas.

use crate::map::{MemberRecord, NODE_LABEL, ZONE_LABEL};
use crate::meta::REPLICAS_MAX;
use crate::placement::rendezvous::score;
use althing_raft::ids::{GroupId, MemberId};
use std::cmp::{Ordering, Reverse};
use std::collections::{BTreeMap, BTreeSet};

/// A member as a place for replicas.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Site {
    /// Its zone, if it has one: replicas in one zone fail together.
    pub zone: Option<String>,
    /// Its machine, likewise.
    pub node: Option<String>,
    /// Whether it may hold replicas, because it is neither leaving nor a learner of the cluster.
    pub active: bool,
    /// Whether it answers now, and so could get a replica.
    pub reachable: bool,
    /// Whether it has been silent for so long that its replicas are created elsewhere.
    pub dead: bool,
    /// Number of replicas that it holds or is about to get.
    pub load: usize,
}

impl Site {
    /// A member that answers and holds no replicas.
    #[must_use]
    pub fn of(record: &MemberRecord) -> Self {
        let label = |name: &str| record.labels.get(name).filter(|value| !value.is_empty()).cloned();
        Self {
            zone: label(ZONE_LABEL),
            node: label(NODE_LABEL),
            active: true,
            reachable: true,
            dead: false,
            load: 0,
        }
    }
}

/// All members as places for replicas.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Placement {
    pub(super) sites: BTreeMap<MemberId, Site>,
    /// The same members in order, with labels as numbers: this is searched for every shard.
    places: Vec<Place>,
    /// Number of active members.
    active: usize,
    /// Number of active members that answer.
    pub(super) fit: usize,
    /// Number of their zones, and of their machines.
    zones: usize,
    nodes: usize,
    /// Replicas of a shard whose keyspace names no number; `None`: as many as possible.
    default_replicas: Option<u32>,
    /// Number of members that are about to become active: learners, and those that the map does not list yet.
    joining: usize,
    /// Members whose volumes are about to go. They get a replica only if no other member can.
    pub(super) evacuating: BTreeSet<MemberId>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Place {
    member: MemberId,
    zone: Option<usize>,
    node: Option<usize>,
    /// Whether it could get a replica.
    fit: bool,
    load: usize,
}

impl Place {
    fn clashes_with(&self, other: &Self) -> Clashes {
        let zone = self.zone.is_some() && self.zone == other.zone;
        let node = self.node.is_some() && self.node == other.node;
        (usize::from(zone), usize::from(node))
    }
}

/// What is wrong with the places of a shard's replicas, worst first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum PlacementFault {
    /// One has been silent for long, and another member could get it.
    Dead,
    /// There are too few, and another member could get one.
    Missing,
    /// One is on a member that leaves.
    Leaving,
    /// More of them fail together than necessary.
    Crowded,
    /// There are too many.
    Surplus,
}

/// Number of pairs of replicas that fail together: in one zone, on one machine. Fewer in one zone counts more.
pub(super) type Clashes = (usize, usize);

impl Placement {
    /// A placement on these members.
    #[must_use]
    pub fn new(sites: BTreeMap<MemberId, Site>) -> Self {
        let fit = || sites.values().filter(|site| site.active && site.reachable);
        let zones: BTreeSet<&String> = fit().filter_map(|site| site.zone.as_ref()).collect();
        let nodes: BTreeSet<&String> = fit().filter_map(|site| site.node.as_ref()).collect();
        let (zones, nodes, fit) = (zones.len(), nodes.len(), fit().count());
        let numbers = |label: fn(&Site) -> Option<&String>| -> BTreeMap<&String, usize> {
            let names: BTreeSet<&String> = sites.values().filter_map(label).collect();
            names.into_iter().zip(0..).collect()
        };
        let zone_numbers = numbers(|site| site.zone.as_ref());
        let node_numbers = numbers(|site| site.node.as_ref());
        let place = |(member, site): (&MemberId, &Site)| Place {
            member: *member,
            zone: site.zone.as_ref().map(|zone| zone_numbers[zone]),
            node: site.node.as_ref().map(|node| node_numbers[node]),
            fit: site.active && site.reachable,
            load: site.load,
        };
        Self {
            active: sites.values().filter(|site| site.active).count(),
            fit,
            zones,
            nodes,
            places: sites.iter().map(place).collect(),
            sites,
            default_replicas: None,
            joining: 0,
            evacuating: BTreeSet::new(),
        }
    }

    /// Sets the replicas of shards whose keyspace names no number.
    #[must_use]
    pub fn with_default_replicas(mut self, replicas: Option<u32>) -> Self {
        self.default_replicas = replicas;
        self
    }

    /// Sets the number of members that are about to become active. No replica is given up that one of them could take.
    pub(crate) fn with_joining(mut self, joining: usize) -> Self {
        self.joining = joining;
        self
    }

    pub(crate) fn with_evacuating(mut self, members: BTreeSet<MemberId>) -> Self {
        self.evacuating = members;
        self
    }

    /// Whether all of these replicas are about to go with their volumes, and another member could get one.
    fn needs_lasting_copy(&self, replicas: &BTreeSet<MemberId>) -> bool {
        let lasts = |place: &Place| place.fit && !self.evacuating.contains(&place.member);
        !replicas.is_empty() && replicas.is_subset(&self.evacuating) && self.places.iter().any(lasts)
    }

    /// The fewest voters that a shard with so many may be left with.
    pub(crate) fn voters_min(&self, voters: usize, want: Option<u32>) -> usize {
        wanted(want.or(self.default_replicas))
            .min(self.active + self.joining)
            .min(voters)
    }

    /// The same rules on other sites.
    pub(crate) fn with_sites(&self, sites: BTreeMap<MemberId, Site>) -> Self {
        Self::new(sites)
            .with_default_replicas(self.default_replicas)
            .with_joining(self.joining)
            .with_evacuating(self.evacuating.clone())
    }

    /// The members and their state.
    #[must_use]
    pub fn sites(&self) -> &BTreeMap<MemberId, Site> {
        &self.sites
    }

    /// Updates the loads when a shard's replicas change members.
    pub fn shift(&mut self, from: &BTreeSet<MemberId>, to: &BTreeSet<MemberId>) {
        for gone in from.difference(to) {
            self.set_load(*gone, |load| load.saturating_sub(1));
        }
        for new in to.difference(from) {
            self.set_load(*new, |load| load + 1);
        }
    }

    fn set_load(&mut self, member: MemberId, change: impl Fn(usize) -> usize) {
        if let Some(site) = self.sites.get_mut(&member) {
            site.load = change(site.load);
            let at = self.places.binary_search_by_key(&member, |place| place.member);
            self.places[at.expect("invariant: every site has a place")].load = site.load;
        }
    }

    fn place(&self, member: MemberId) -> Option<&Place> {
        let at = self.places.binary_search_by_key(&member, |place| place.member).ok()?;
        Some(&self.places[at])
    }

    /// Number of replicas that a shard should have: as many as wanted or as there are active members, and at most
    /// [`REPLICAS_MAX`].
    #[must_use]
    pub fn count(&self, want: Option<u32>) -> usize {
        wanted(want.or(self.default_replicas)).min(self.active)
    }

    /// What is wrong with the places of a shard's replicas. Cheap: it does not search for better places, so there may
    /// be none.
    #[must_use]
    pub fn fault(&self, current: &BTreeSet<MemberId>, want: Option<u32>) -> Option<PlacementFault> {
        if self.active == 0 {
            return None;
        }
        let count = self.count(want);
        let site = |member: &MemberId| self.sites.get(member);
        let active = |member: &MemberId| site(member).is_some_and(|site| site.active);
        let dead = |member: &MemberId| site(member).is_none_or(|site| site.dead);
        let well = current.iter().filter(|member| active(member) && !dead(member)).count();
        let fit = current
            .iter()
            .filter(|member| site(member).is_some_and(|site| site.active && site.reachable))
            .count();
        let spare = self.fit > fit;
        if spare && current.iter().any(|member| active(member) && dead(member)) {
            Some(PlacementFault::Dead)
        } else if spare && well < count {
            Some(PlacementFault::Missing)
        } else if (well >= count && current.iter().any(|member| !active(member))) || self.needs_lasting_copy(current) {
            Some(PlacementFault::Leaving)
        } else if self.clashes(current) > self.fewest_clashes(current.len()) {
            Some(PlacementFault::Crowded)
        } else if current.len() > count.max(1) {
            Some(PlacementFault::Surplus)
        } else {
            None
        }
    }

    /// The members that should hold a shard's replicas, which are now at `current`. Never fewer than now, unless
    /// members leave for good, and never none.
    #[must_use]
    pub fn desired(&self, group: GroupId, current: &BTreeSet<MemberId>, want: Option<u32>) -> BTreeSet<MemberId> {
        if self.active == 0 {
            // All members leave, so none is a better place.
            return current.clone();
        }
        let count = self.count(want);
        let site = |member: &MemberId| self.sites.get(member);
        let well = |member: &&MemberId| site(member).is_some_and(|site| site.active && !site.dead);
        let mut kept: BTreeSet<MemberId> = current.iter().filter(well).copied().collect();
        let vacancies = usize::from(self.needs_lasting_copy(&kept));
        while kept.len() > count.max(1) - vacancies {
            let worst = kept
                .iter()
                .copied()
                .max_by_key(|member| (self.evacuating.contains(member), self.rank(group, *member, &kept)));
            kept.remove(&worst.expect("invariant: one is kept at least"));
        }
        while kept.len() < count {
            match self.best(group, &kept, &kept) {
                Some(best) => kept.insert(best),
                None => break,
            };
        }
        // Replicas that cannot be replaced stay: those on leaving members, which still have their data, before those on
        // dead ones.
        let dead = |member: &MemberId| site(member).is_none_or(|site| site.dead);
        let active = |member: &MemberId| site(member).is_some_and(|site| site.active);
        let mut spare: Vec<MemberId> = current.difference(&kept).copied().collect();
        spare.sort_by_key(|member| (dead(member), !active(member)));
        // If one is missing, as many stay as there were: one on a dead member may come back with its copy.
        let missing = if kept.len() < count.max(1) {
            wanted(want.or(self.default_replicas))
                .min(current.len())
                .max(count)
                .max(1)
                - kept.len()
        } else {
            self.voters_min(current.len(), want).saturating_sub(kept.len())
        };
        kept.extend(spare.into_iter().filter(|member| !well(&member)).take(missing));
        self.spread(group, kept)
    }

    /// Replaces one replica that fails together with others, if there is a better place for it.
    fn spread(&self, group: GroupId, kept: BTreeSet<MemberId>) -> BTreeSet<MemberId> {
        let present = self.clashes(&kept);
        if present <= self.fewest_clashes(kept.len()) {
            return kept;
        }
        let mut best: Option<(Clashes, BTreeSet<MemberId>)> = None;
        for out in &kept {
            let mut rest = kept.clone();
            rest.remove(out);
            let new = self.best(group, &rest, &kept);
            let Some(new) = new.filter(|new| !self.evacuating.contains(new)) else {
                continue;
            };
            rest.insert(new);
            let clashes = self.clashes(&rest);
            if clashes < best.as_ref().map_or(present, |(fewest, _)| *fewest) {
                best = Some((clashes, rest));
            }
        }
        best.map_or(kept, |(_, better)| better)
    }

    /// The best place for one more replica beside `chosen`, outside of `not`.
    pub(super) fn best(
        &self,
        group: GroupId,
        chosen: &BTreeSet<MemberId>,
        not: &BTreeSet<MemberId>,
    ) -> Option<MemberId> {
        let chosen: Vec<&Place> = chosen.iter().filter_map(|member| self.place(*member)).collect();
        let mut best: Option<((bool, Clashes, usize), MemberId)> = None;
        for place in self.places.iter().filter(|place| place.fit) {
            let clashes = sum(chosen.iter().map(|other| place.clashes_with(other)));
            let rank = (self.evacuating.contains(&place.member), clashes, place.load);
            let better = best.is_none_or(|(best, other)| match rank.cmp(&best) {
                Ordering::Less => true,
                Ordering::Equal => score(group, place.member) > score(group, other),
                Ordering::Greater => false,
            });
            if better && !not.contains(&place.member) {
                best = Some((rank, place.member));
            }
        }
        best.map(|(.., member)| member)
    }

    /// Rank of a place beside the others; smaller is better.
    fn rank(&self, group: GroupId, member: MemberId, others: &BTreeSet<MemberId>) -> (Clashes, usize, Reverse<u64>) {
        let load = self.place(member).map_or(0, |place| place.load);
        (self.clashes_with(member, others), load, Reverse(score(group, member)))
    }

    fn clashes_with(&self, member: MemberId, others: &BTreeSet<MemberId>) -> Clashes {
        let Some(place) = self.place(member) else {
            return (0, 0);
        };
        let others = others.iter().filter(|other| **other != member);
        sum(others.filter_map(|other| Some(place.clashes_with(self.place(*other)?))))
    }

    /// Number of pairs that fail together.
    pub(crate) fn clashes(&self, members: &BTreeSet<MemberId>) -> Clashes {
        let (zone, node) = sum(members.iter().map(|member| self.clashes_with(*member, members)));
        // Every pair was counted from both ends.
        (zone / 2, node / 2)
    }

    /// A lower bound for any placement of so many replicas. Saves the search for a better one.
    fn fewest_clashes(&self, replicas: usize) -> Clashes {
        let fewest = |places: usize| {
            if places == 0 {
                return 0;
            }
            let (each, more) = (replicas / places, replicas % places);
            let pairs = |count: usize| count * count.saturating_sub(1) / 2;
            more * pairs(each + 1) + (places - more) * pairs(each)
        };
        (fewest(self.zones), fewest(self.nodes))
    }
}

/// Number of replicas that a shard has if there are enough members.
fn wanted(want: Option<u32>) -> usize {
    usize::try_from(want.unwrap_or(REPLICAS_MAX).min(REPLICAS_MAX)).unwrap_or(usize::MAX)
}

fn sum(clashes: impl Iterator<Item = Clashes>) -> Clashes {
    clashes.fold((0, 0), |(zone, node), (more_zone, more_node)| {
        (zone + more_zone, node + more_node)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(ids: &[u64]) -> BTreeSet<MemberId> {
        ids.iter().map(|id| MemberId(*id)).collect()
    }

    /// Members 1, 2, ... in these zones.
    fn zones(zones: &[&str]) -> BTreeMap<MemberId, Site> {
        let site = |zone: &str| Site {
            zone: (!zone.is_empty()).then(|| zone.to_owned()),
            active: true,
            reachable: true,
            ..Site::default()
        };
        (1u64..)
            .map(MemberId)
            .zip(zones.iter().map(|zone| site(zone)))
            .collect()
    }

    const G: GroupId = GroupId(7);

    #[test]
    fn replicas_go_to_different_zones_first() {
        let placement = Placement::new(zones(&["a", "a", "a", "b", "c"]));
        let placed = placement.desired(G, &BTreeSet::new(), Some(3));
        assert_eq!(placement.clashes(&placed), (0, 0), "{placed:?}");
        let placed = placement.desired(G, &members(&[1, 2, 3]), Some(3));
        assert_eq!(placement.clashes(&placed), (1, 0), "one exchange at a time: {placed:?}");
        let placed = placement.desired(G, &placed, Some(3));
        assert_eq!(placement.clashes(&placed), (0, 0), "{placed:?}");
        assert_eq!(placement.desired(G, &placed, Some(3)), placed, "what is good stays");
    }

    #[test]
    fn more_replicas_than_zones_are_spread_evenly_and_then_stay() {
        let placement = Placement::new(zones(&["a", "a", "a", "b", "b"]));
        let placed = placement.desired(G, &BTreeSet::new(), Some(4));
        assert_eq!(placement.clashes(&placed), (2, 0));
        assert_eq!(placement.desired(G, &placed, Some(4)), placed);
    }

    #[test]
    fn without_a_number_every_member_has_a_replica_up_to_the_most_that_vote() {
        let placement = Placement::new(zones(&[""; 5]));
        assert_eq!(placement.desired(G, &members(&[1]), None), members(&[1, 2, 3, 4, 5]));
        let placement = Placement::new(zones(&[""; 20]));
        assert_eq!(placement.desired(G, &members(&[1]), None).len(), 7);
    }

    #[test]
    fn a_leaving_member_is_replaced_or_given_up_if_no_other_is_left() {
        let mut sites = zones(&[""; 4]);
        sites.get_mut(&MemberId(1)).unwrap().active = false;
        let placement = Placement::new(sites.clone());
        assert_eq!(placement.desired(G, &members(&[1, 2, 3]), Some(3)), members(&[2, 3, 4]));
        sites.get_mut(&MemberId(4)).unwrap().reachable = false;
        let placement = Placement::new(sites.clone());
        assert_eq!(
            placement.desired(G, &members(&[1, 2, 3]), Some(3)),
            members(&[1, 2, 3]),
            "4 will do once it answers"
        );
        sites.remove(&MemberId(4));
        let placement = Placement::new(sites.clone());
        assert_eq!(placement.desired(G, &members(&[1, 2, 3]), Some(3)), members(&[2, 3]));
        for site in sites.values_mut() {
            site.active = false;
        }
        let last = Placement::new(sites).desired(G, &members(&[1, 2, 3]), Some(3));
        assert_eq!(last, members(&[1, 2, 3]), "no member is left to take over");
    }

    #[test]
    fn the_dead_are_replaced_and_never_just_dropped() {
        let mut sites = zones(&[""; 4]);
        let dead = sites.get_mut(&MemberId(1)).unwrap();
        (dead.dead, dead.reachable) = (true, false);
        let placement = Placement::new(sites.clone());
        assert_eq!(placement.desired(G, &members(&[1, 2, 3]), Some(3)), members(&[2, 3, 4]));
        sites.remove(&MemberId(4));
        let placement = Placement::new(sites);
        assert_eq!(placement.desired(G, &members(&[1, 2, 3]), Some(3)), members(&[1, 2, 3]));
        assert_eq!(placement.desired(G, &members(&[1, 2, 3]), None), members(&[1, 2, 3]));
    }

    #[test]
    fn a_leaving_member_keeps_its_replica_before_a_dead_one_until_another_member_takes_it() {
        let mut sites = zones(&[""; 4]);
        sites.get_mut(&MemberId(1)).unwrap().active = false;
        let dead = sites.get_mut(&MemberId(2)).unwrap();
        (dead.dead, dead.reachable) = (true, false);
        let placement = Placement::new(sites.clone());
        let kept = placement.desired(G, &members(&[1, 2, 3]), Some(3));
        assert_eq!(kept, members(&[1, 3, 4]), "three copies instead of two");
        assert_eq!(placement.fault(&kept, Some(3)), None, "and it stays so");
        sites.insert(MemberId(5), sites[&MemberId(4)].clone());
        let placed = Placement::new(sites).desired(G, &kept, Some(3));
        assert_eq!(placed, members(&[3, 4, 5]));
    }

    #[test]
    fn while_one_member_leaves_the_copy_of_a_dead_one_is_not_given_up() {
        let mut sites = zones(&[""; 3]);
        sites.get_mut(&MemberId(1)).unwrap().active = false;
        let dead = sites.get_mut(&MemberId(2)).unwrap();
        (dead.dead, dead.reachable) = (true, false);
        let kept = Placement::new(sites.clone()).desired(G, &members(&[1, 2, 3]), Some(3));
        assert_eq!(
            kept,
            members(&[1, 2, 3]),
            "one of two would be too few when member 1 stops"
        );
        let back = sites.get_mut(&MemberId(2)).unwrap();
        (back.dead, back.reachable) = (false, true);
        assert_eq!(Placement::new(sites).desired(G, &kept, Some(3)), members(&[2, 3]));
    }

    #[test]
    fn replicas_too_many_go_from_where_they_are_worst_placed() {
        let mut sites = zones(&["a", "a", "b", "c"]);
        sites.get_mut(&MemberId(2)).unwrap().load = 9;
        let placement = Placement::new(sites);
        assert_eq!(
            placement.desired(G, &members(&[1, 2, 3, 4]), Some(3)),
            members(&[1, 3, 4])
        );
    }
}
