//! How the Raft groups with a replica here are: what the event loop last said of each, and up to where its state is
//! durable.

use althing_raft::ids::{GroupId, LogPosition, MemberId};
use althing_raft::io::{Role, SoftState};
use parking_lot::{RwLock, RwLockReadGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

/// How many groups a member has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct GroupCounts {
    /// All.
    pub all: usize,
    /// Those that it leads.
    pub led: usize,
    /// Those whose leader it does not know.
    pub leaderless: usize,
}

/// What the event loop last said of the groups.
#[derive(Default)]
struct Known {
    /// Role, leader, term, configuration of each group.
    soft: BTreeMap<GroupId, SoftState>,
    /// The groups whose leader this member does not know. There are mostly none, so that thousands of streams can ask for
    /// their leaders every second.
    leaderless: BTreeSet<GroupId>,
    /// Those that this member leads.
    led: BTreeSet<GroupId>,
    member_removals: u64,
    changes: u64,
}

impl Known {
    fn is_led(&self, group: GroupId) -> bool {
        let shown = if self.soft.contains_key(&group) {
            group
        } else {
            GroupId::META
        };
        !self.leaderless.contains(&shown)
    }
}

/// How the Raft groups with a replica here are. Reading it costs the event loop nothing, and what it says may have
/// changed since.
pub struct GroupStatus {
    me: MemberId,
    known: RwLock<Known>,
    has_left: AtomicBool,
    /// What the state of each group holds durably, as far as this process made it so.
    durable: RwLock<BTreeMap<GroupId, LogPosition>>,
}

impl GroupStatus {
    /// No groups yet.
    #[must_use]
    pub fn new(me: MemberId) -> Self {
        Self {
            me,
            known: RwLock::default(),
            has_left: AtomicBool::new(false),
            durable: RwLock::default(),
        }
    }

    fn known(&self) -> RwLockReadGuard<'_, Known> {
        self.known.read()
    }

    /// Whether a member belongs to any group that has a replica here.
    #[must_use]
    pub fn shares_groups_with(&self, member: MemberId) -> bool {
        self.known().soft.values().any(|soft| soft.config.contains(member))
    }

    /// What the event loop last said of a group.
    #[must_use]
    pub fn soft(&self, group: GroupId) -> Option<SoftState> {
        self.known().soft.get(&group).cloned()
    }

    /// Groups that have a replica here, with what the event loop last said of each.
    #[must_use]
    pub fn softs(&self) -> BTreeMap<GroupId, SoftState> {
        self.known().soft.clone()
    }

    /// The groups that this member leads.
    #[must_use]
    pub fn led_groups(&self) -> Vec<GroupId> {
        self.known().led.iter().copied().collect()
    }

    /// The groups whose leader this member does not know.
    pub fn leaderless_groups(&self) -> Vec<GroupId> {
        self.known().leaderless.iter().copied().collect()
    }

    /// Grows whenever [`Self::softs`] changes.
    #[must_use]
    pub fn changes(&self) -> u64 {
        self.known().changes
    }

    /// Whether this member knows the leaders of all these groups. Those without a replica here count as led while the meta
    /// group is, of which every member has a replica: otherwise this member is cut off.
    #[must_use]
    pub fn all_led(&self, groups: impl IntoIterator<Item = GroupId>) -> bool {
        let known = self.known();
        known.leaderless.is_empty() || groups.into_iter().all(|group| known.is_led(group))
    }

    /// Whether this member has a vote in a group, and so everything that it takes to answer for it.
    #[must_use]
    pub fn is_voter(&self, group: GroupId) -> bool {
        let known = self.known();
        let soft = known.soft.get(&group);
        soft.is_some_and(|soft| soft.config.voters.contains(&self.me))
    }

    /// The group's term, as the event loop last said it; 0 before it said anything.
    #[must_use]
    pub fn term(&self, group: GroupId) -> u64 {
        self.known().soft.get(&group).map_or(0, |soft| soft.term.0)
    }

    /// Sets it; says what it was.
    pub fn set_soft(&self, group: GroupId, soft: SoftState) -> Option<SoftState> {
        let mut known = self.known.write();
        if soft.leader.is_some() {
            known.leaderless.remove(&group);
        } else {
            known.leaderless.insert(group);
        }
        if soft.role == Role::Leader {
            known.led.insert(group);
        } else {
            known.led.remove(&group);
        }
        known.changes += 1;
        let has_shrunk = |before: &SoftState| !before.config.members().is_subset(&soft.config.members());
        if group == GroupId::META && known.soft.get(&group).is_some_and(has_shrunk) {
            known.member_removals += 1;
        }
        let is_member = |soft: &SoftState| soft.config.contains(self.me);
        if group == GroupId::META && (is_member(&soft) || known.soft.get(&group).is_some_and(is_member)) {
            self.has_left.store(!is_member(&soft), Ordering::Release);
        }
        known.soft.insert(group, soft)
    }

    /// Whether this process has seen its own member leave the cluster.
    #[must_use]
    pub fn has_left(&self) -> bool {
        self.has_left.load(Ordering::Acquire)
    }

    /// How often this process has seen members leave the cluster.
    #[must_use]
    pub fn member_removals(&self) -> u64 {
        self.known().member_removals
    }

    /// The event loop has let a group go: from now on requests for it go to other members.
    pub fn forget_soft(&self, group: GroupId) {
        let mut known = self.known.write();
        known.leaderless.remove(&group);
        known.led.remove(&group);
        known.soft.remove(&group);
        known.changes += 1;
    }

    /// The state of a group that left is gone.
    pub fn forget_durable(&self, group: GroupId) {
        self.durable.write().remove(&group);
    }

    /// Up to where a group's state is durable.
    #[must_use]
    pub fn durable(&self, group: GroupId) -> LogPosition {
        let durable = self.durable.read();
        durable.get(&group).copied().unwrap_or_default()
    }

    /// Records up to which position a group's state is durable.
    pub fn set_durable(&self, group: GroupId, position: LogPosition) {
        let mut durable = self.durable.write();
        let known = durable.entry(group).or_default();
        if position.index > known.index {
            *known = position;
        }
    }

    /// How many groups there are, and how they are.
    #[must_use]
    pub fn count(&self) -> GroupCounts {
        let known = self.known();
        GroupCounts {
            all: known.soft.len(),
            led: known.led.len(),
            leaderless: known.leaderless.len(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::entry::ConfigState;
    use althing_raft::ids::Term;

    #[test]
    fn a_group_without_a_replica_here_is_led_as_long_as_the_meta_group_is() {
        let status = GroupStatus::new(MemberId(1));
        let [one, two, elsewhere] = [1, 2, 3].map(GroupId);
        let set = |group, leader| {
            let soft = SoftState {
                role: Role::Follower,
                leader,
                term: Term(1),
                config: ConfigState::default(),
            };
            status.set_soft(group, soft);
        };
        let leader = Some(MemberId(2));
        for group in [GroupId::META, one, two] {
            set(group, leader);
        }
        assert!(status.all_led([one, two, elsewhere]));
        set(two, None);
        assert!(status.all_led([one, elsewhere]) && !status.all_led([one, two]));
        set(GroupId::META, None);
        assert!(status.all_led([one]));
        assert_eq!(status.count().leaderless, 2);
        set(GroupId::META, leader);
        status.forget_soft(two);
        assert!(status.all_led([one, two, elsewhere]));
    }
}
