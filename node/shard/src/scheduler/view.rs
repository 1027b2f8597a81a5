//! The members' reports, by group.

use crate::load::LoadHistory;
use crate::map::KeyspaceId;
use crate::meta::MetaState;
use crate::scheduler::{GroupReport, Limits, MemberView, Observed};
use althing_raft::entry::ConfigState;
use althing_raft::ids::{GroupId, Index, MemberId, Now};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A replica that lacks no more than its leader writes in this many seconds catches up in less, once writes stop. The
/// reports of two members are also of different moments, which alone makes a difference of thousands of entries under
/// load.
const NEAR_SECONDS: u64 = 2;

/// The leader of a group, according to its own report.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leader<'a> {
    pub(super) member: MemberId,
    pub(super) seen: &'a GroupReport,
}

/// All reports, with the leader of each group.
pub(super) struct View<'a> {
    seen: &'a Observed,
    now: Now,
    limits: &'a Limits,
    leaders: BTreeMap<GroupId, Leader<'a>>,
}

impl<'a> View<'a> {
    pub(super) fn new(seen: &'a Observed, now: Now, limits: &'a Limits) -> Self {
        let mut view = Self {
            seen,
            now,
            limits,
            leaders: BTreeMap::new(),
        };
        let leaders = seen.leaders(|member| view.reachable(member)).into_iter();
        view.leaders = leaders
            .map(|(group, (member, seen))| (group, Leader { member, seen }))
            .collect();
        view
    }

    pub(super) fn members(&self) -> &'a BTreeMap<MemberId, MemberView> {
        &self.seen.members
    }

    pub(super) fn load(&self) -> &'a LoadHistory {
        &self.seen.load
    }

    pub(super) fn wall_seconds(&self) -> u64 {
        self.seen.wall_seconds
    }

    /// Whether a member answers.
    pub(super) fn reachable(&self, member: MemberId) -> bool {
        self.seen.is_reachable(member, self.now, self.limits)
    }

    /// Keyspaces with a shard that has no majority without a member at which they exceed their share, each with such a member.
    pub(super) fn over_share(&self, state: &MetaState) -> BTreeMap<KeyspaceId, MemberId> {
        let mut found = BTreeMap::new();
        let anywhere = self.seen.over_share(self.now, self.limits);
        for shard in state
            .shards
            .values()
            .filter(|shard| !shard.sequencer && anywhere.contains_key(&shard.keyspace))
        {
            let is_over = |member: &MemberId| {
                self.load().capacity(*member).is_some_and(|has| {
                    has.over_share.contains(&shard.keyspace) || has.over_volume_share.contains(&shard.keyspace)
                })
            };
            let live = shard.replicas.iter().copied().filter(|member| self.reachable(*member));
            let (over, roomy): (Vec<MemberId>, Vec<MemberId>) = live.partition(is_over);
            if roomy.len() <= shard.replicas.len() / 2 {
                found.extend(over.first().map(|member| (shard.keyspace, *member)));
            }
        }
        found
    }

    pub(super) fn has_stepped_back(&self, member: MemberId) -> bool {
        self.load().capacity(member).is_some_and(|has| has.has_stepped_back)
    }

    /// Whether a replica would take its group's leadership. An offer that it declines holds up writes.
    pub(super) fn would_lead(&self, member: MemberId, group: GroupId) -> bool {
        !self.has_stepped_back(member) && !self.is_suspended(member, group)
    }

    pub(super) fn is_suspended(&self, member: MemberId, group: GroupId) -> bool {
        self.load()
            .capacity(member)
            .is_some_and(|has| has.suspended.contains(&group.0))
    }

    /// Whether a member has been silent for so long that its replicas are replaced, or has left the cluster.
    pub(super) fn dead(&self, member: MemberId) -> bool {
        self.is_silent_for(member, self.limits.replace_after)
    }

    pub(super) fn is_silent_for(&self, member: MemberId, silence: Duration) -> bool {
        let Some(view) = self.seen.members.get(&member) else {
            return true;
        };
        let heard = view.heard.map_or(self.seen.since, |heard| heard.max(self.seen.since));
        self.now.since(heard) > silence
    }

    pub(super) fn leader(&self, group: GroupId) -> Option<Leader<'a>> {
        self.leaders.get(&group).copied()
    }

    /// A replica as last reported, however long ago.
    pub(super) fn replica(&self, member: MemberId, group: GroupId) -> Option<&'a GroupReport> {
        self.seen.members.get(&member)?.groups.get(&group)
    }

    /// The reported replicas of a group on these members.
    pub(super) fn replicas(&self, group: GroupId, among: &BTreeSet<MemberId>) -> impl Iterator<Item = &'a GroupReport> {
        among.iter().filter_map(move |member| self.replica(*member, group))
    }

    /// Whether a replica answers and has almost everything that its leader has.
    pub(super) fn caught_up(&self, leader: Leader<'_>, member: MemberId) -> bool {
        if !self.reachable(member) {
            return false;
        }
        if member == leader.member {
            return true;
        }
        leader.seen.peers.get(&member).is_some_and(|peer| {
            // A new leader does not know yet what the others hold: it may be nothing.
            let near = peer.matched > Index::ZERO && peer.matched.0 + self.limits.lag >= leader.seen.last.index.0;
            // A hibernating group sends no messages. It fell asleep because every replica had everything.
            near && !peer.snapshot && (peer.active || leader.seen.hibernating)
        })
    }

    /// Whether a replica is caught up, and would carry its group if another one stopped. A sick one looks caught up while its
    /// shard is quiet.
    pub(super) fn is_dependable(&self, leader: Leader<'_>, group: GroupId, member: MemberId) -> bool {
        self.caught_up(leader, member) && (self.would_lead(member, group) || !self.would_lead(leader.member, group))
    }

    /// Whether a replica has applied almost everything that its leader has applied. Acknowledged entries do not tell: a
    /// member with a full volume acknowledges entries and does not apply them.
    pub(super) fn near(&self, leader: Leader<'_>, group: GroupId, member: MemberId) -> bool {
        let written = leader.seen.writes_per_second.saturating_mul(NEAR_SECONDS);
        let behind_max = self.limits.lag.max(written);
        let least = leader.seen.applied.index.0.saturating_sub(behind_max);
        self.replica(member, group)
            .is_some_and(|seen| seen.applied.index.0 >= least)
    }

    /// How long a member still takes part in no merge.
    pub(super) fn pause(&self, member: MemberId) -> Option<Duration> {
        self.seen.failed_merges.pause(member, self.now, self.limits)
    }

    /// Whether the members that are caught up are a majority of the configuration.
    pub(super) fn has_quorum(&self, leader: Leader<'_>) -> bool {
        leader.seen.config.is_majority(|member| self.caught_up(leader, member))
    }

    /// Whether these voters alone would be a configuration with a caught-up majority.
    pub(super) fn would_have_quorum(&self, leader: Leader<'_>, voters: &BTreeSet<MemberId>) -> bool {
        let config = ConfigState {
            voters: voters.clone(),
            ..ConfigState::default()
        };
        config.is_majority(|member| self.caught_up(leader, member))
    }
}
