//! What follows for a member's replicas from its vitals and those of its peers. Pure.

use super::{MemberVitals, Sickness};
use althing_raft::ids::{GroupId, MemberId};
use althing_shard::map::KeyspaceId;
use althing_shard::multi_raft::Participation;
use std::collections::{BTreeMap, BTreeSet};

/// By how much a shard may still grow at an exhausted member, which may have a thousand.
const GROWTH_BYTES_MAX: u64 = 16 << 10;

/// The recent vitals of a member and its peers.
#[derive(Debug, Default)]
pub(super) struct HealthAssessment {
    pub(super) own: MemberVitals,
    pub(super) peers: BTreeMap<MemberId, MemberVitals>,
    /// See [`Self::yields_to`].
    pub(super) is_blamed_for_cut: bool,
}

impl HealthAssessment {
    /// Of the two ends of a cut link, the one with more cut links steps back.
    pub(super) fn yields_to(&self, me: MemberId, peer: MemberId) -> bool {
        let rank = self.peers.get(&peer).map(|vitals| (vitals.cut.len(), peer));
        rank.is_some_and(|rank| (self.own.cut.len(), me) > rank)
    }

    fn others<'a>(&'a self, voters: &'a BTreeSet<MemberId>) -> impl Iterator<Item = &'a MemberVitals> {
        voters.iter().filter_map(|voter| self.peers.get(voter))
    }

    fn others_are_majority(&self, voters: &BTreeSet<MemberId>, counts: &dyn Fn(&MemberVitals) -> bool) -> bool {
        self.others(voters).filter(|peer| counts(peer)).count() > voters.len() / 2
    }

    pub(super) fn is_served_elsewhere(&self, group: GroupId, voters: &BTreeSet<MemberId>) -> bool {
        self.others(voters).any(|peer| peer.serves(group))
    }

    /// Why the group is better off without this member: healthier voters are a majority by themselves.
    pub(super) fn sickness(&self, group: GroupId, voters: &BTreeSet<MemberId>) -> Option<Sickness> {
        let of_machine = [Sickness::VolumeFull, Sickness::MemoryFull, Sickness::SlowDisk];
        let found = of_machine.into_iter().find(|sickness| {
            let is_fit = |peer: &MemberVitals| peer.serves(group) && peer.is_healthier(*sickness, &self.own);
            self.own.shows(*sickness) && self.others_are_majority(voters, &is_fit)
        });
        // The peers may lack a leader just because this member leads.
        found.or((self.is_blamed_for_cut && self.others_are_majority(voters, &|_| true)).then_some(Sickness::LinksCut))
    }

    /// `exhausted_at` is the size that the replica had when this member became exhausted. It follows its shard while that is no
    /// larger, and so also gets the deletions that make room.
    pub(super) fn participation(
        &self,
        group: GroupId,
        voters: &BTreeSet<MemberId>,
        exhausted_at: Option<u64>,
    ) -> Participation {
        let size = self.others(voters).filter_map(|peer| peer.sizes.get(&group.0)).max();
        let has_grown = exhausted_at
            .zip(size)
            .is_some_and(|(was, is)| *is > was + GROWTH_BYTES_MAX);
        let commits = |peer: &MemberVitals| peer.serves(group) && !peer.is_exhausted && !peer.shows(Sickness::SlowDisk);
        if has_grown && group != GroupId::META && self.others_are_majority(voters, &commits) {
            Participation::Paused
        } else if self.sickness(group, voters).is_some()
            || (!self.own.serves(group) && self.is_served_elsewhere(group, voters))
        {
            Participation::Following
        } else {
            Participation::Full
        }
    }

    /// Bytes that the roomiest majority of a group's live voters takes. `own` is this member's room right now, or why it has none.
    pub(super) fn room(
        &self,
        (me, own): (MemberId, Result<u64, Sickness>),
        (group, voters): (GroupId, &BTreeSet<MemberId>),
        keyspace: Option<KeyspaceId>,
    ) -> u64 {
        let is_missed = |voter: &MemberId| self.others(voters).any(|peer| peer.unreachable.contains(&voter.0));
        let of_peer = |voter: &MemberId| match (self.peers.get(voter), own) {
            (Some(peer), _) if !peer.serves(group) => None,
            (Some(peer), Err(shortage)) if !peer.is_healthier(shortage, &self.own) => Some(0),
            (Some(peer), _) => Some(peer.room(keyspace)),
            // A member without room would have said so.
            (None, Ok(_)) => (!is_missed(voter)).then_some(u64::MAX),
            (None, Err(_)) => None,
        };
        let peers = voters.iter().filter(|voter| **voter != me).filter_map(of_peer);
        let mut rooms: Vec<u64> = peers.chain([own.unwrap_or_default()]).collect();
        rooms.sort_unstable();
        rooms[rooms.len().saturating_sub(voters.len() / 2 + 1)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARD: GroupId = GroupId(7);
    const ME: MemberId = MemberId(1);

    fn voters() -> BTreeSet<MemberId> {
        [1, 2, 3].map(MemberId).into()
    }

    fn with(change: impl Fn(&mut MemberVitals)) -> MemberVitals {
        let mut vitals = MemberVitals::healthy();
        change(&mut vitals);
        vitals
    }

    fn among(own: &MemberVitals, peers: &[&MemberVitals]) -> HealthAssessment {
        HealthAssessment {
            own: own.clone(),
            peers: (2..).map(MemberId).zip(peers.iter().copied().cloned()).collect(),
            is_blamed_for_cut: false,
        }
    }

    #[test]
    fn a_member_steps_back_only_if_healthier_ones_are_a_majority() {
        let well = MemberVitals::healthy();
        for (sick, sickness) in [
            (with(|own| own.disk_wait_millis = 400), Sickness::SlowDisk),
            (with(|own| own.disk_room = 0), Sickness::VolumeFull),
            (with(|own| own.index_room = 0), Sickness::MemoryFull),
            (
                with(|own| (own.index_room, own.over_share) = (1, [2, 3].into())),
                Sickness::MemoryFull,
            ),
        ] {
            assert_eq!(among(&sick, &[&well, &well]).sickness(SHARD, &voters()), Some(sickness));
            for peers in [&[&well][..], &[&well, &sick], &[&sick, &sick]] {
                assert_eq!(
                    among(&sick, peers).participation(SHARD, &voters(), None),
                    Participation::Full
                );
            }
        }
    }

    #[test]
    fn an_exhausted_member_pauses_a_shard_while_it_is_larger_and_can_do_without_it() {
        let own = with(|own| (own.disk_room, own.is_exhausted) = (0, true));
        let [small, large] = [1 << 20, 2 << 20].map(|size| with(|peer| peer.sizes = [(SHARD.0, size)].into()));
        let part = |peers: &[&MemberVitals]| among(&own, peers).participation(SHARD, &voters(), Some(1 << 20));
        assert_eq!(part(&[&large, &large]), Participation::Paused);
        assert_eq!(part(&[&small, &small]), Participation::Following);
        assert_eq!(part(&[&large]), Participation::Full);
        assert_eq!(part(&[&large, &own]), Participation::Full);
    }

    #[test]
    fn writes_need_room_at_a_majority_that_lives() {
        let (well, full) = (MemberVitals::healthy(), with(|peer| peer.disk_room = 0));
        let nearly_full = with(|peer| peer.disk_room = 1 << 20);
        let full_and_needed = with(|peer| (peer.disk_room, peer.unreachable) = (0, [3].into()));
        let (roomy, short) = (Ok(u64::MAX), Err(Sickness::VolumeFull));
        for (own, peers, has_room) in [
            (roomy, &[&full][..], true),
            (roomy, &[&full, &full], false),
            (roomy, &[&full_and_needed], false),
            (short, &[&well, &well], true),
            (short, &[&well], false),
            (short, &[&nearly_full, &well], false),
        ] {
            let room = among(&well, peers).room((ME, own), (SHARD, &voters()), None);
            assert_eq!(room > 0, has_room, "{own:?} beside {peers:?}");
        }
    }
}
