//! What members report of themselves and their groups, gathered by the scheduler.

use crate::load::LoadHistory;
use crate::map::{FeatureLevel, KeyspaceId};
use crate::scheduler::{FailedMerges, Limits};
use althing_raft::entry::ConfigState;
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId, Now, Term};
use althing_raft::io::Role;
use althing_raft::roster::ReadSpec;
use althing_store::ops::Revision;
use althing_store::partition::{RevisionSource, ShardRange};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::time::Duration;

/// All reports. Old ones do no harm, because every action is checked again where it happens, but a plan made from them
/// achieves little.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Observed {
    /// When this scheduler began to poll. A member that has never answered it counts as silent since then.
    pub since: Now,
    /// Seconds since 1970 by the wall clock of this member. Recorded with operations for people. Otherwise used only to
    /// give up operations that hang.
    pub wall_seconds: u64,
    /// The voters and learners of the meta group: the members of the cluster.
    pub members: BTreeMap<MemberId, MemberView>,
    /// Merges that failed under this scheduler.
    pub failed_merges: FailedMerges,
    /// The load that members have reported to this scheduler.
    pub load: LoadHistory,
}

impl Observed {
    /// Whether this is a large cluster. Its size does not tell: it stays one while lost members are replaced.
    #[must_use]
    pub fn has_non_voters(&self) -> bool {
        self.members.values().any(|view| view.is_non_voter)
    }

    /// Whether a member has responded a moment ago.
    #[must_use]
    pub fn is_reachable(&self, member: MemberId, now: Now, limits: &Limits) -> bool {
        let heard = self.members.get(&member).and_then(|view| view.heard);
        heard.is_some_and(|heard| now.since(heard) <= limits.reach)
    }

    /// Keyspaces that have used up their share of a member's key index or volume, each with such a member.
    #[must_use]
    pub fn over_share(&self, now: Now, limits: &Limits) -> BTreeMap<KeyspaceId, MemberId> {
        let mut found = BTreeMap::new();
        let members = self.members.keys().copied();
        for member in members.filter(|member| self.is_reachable(*member, now, limits)) {
            let capacity = self.load.capacity(member);
            let keyspaces = capacity
                .into_iter()
                .flat_map(|capacity| capacity.over_share.union(&capacity.over_volume_share));
            found.extend(keyspaces.map(|keyspace| (*keyspace, member)));
        }
        found
    }

    /// The groups whose leaders cannot apply their next entries. Any replica that could would have taken over.
    #[must_use]
    pub fn suspended(&self, now: Now, limits: &Limits) -> Vec<GroupId> {
        let leaders = self
            .leaders(|member| self.is_reachable(member, now, limits))
            .into_iter();
        let is_suspended = |group: GroupId, leader| {
            self.load
                .capacity(leader)
                .is_some_and(|has| has.suspended.contains(&group.0))
        };
        leaders
            .filter_map(|(group, (leader, _))| is_suspended(group, leader).then_some(group))
            .collect()
    }

    /// What the leader of each group reports, of the members that `counts` accepts.
    #[must_use]
    pub fn leaders(&self, counts: impl Fn(MemberId) -> bool) -> BTreeMap<GroupId, (MemberId, &GroupReport)> {
        let mut leaders = BTreeMap::<GroupId, (MemberId, &GroupReport)>::new();
        for (member, view) in self.members.iter().filter(|(member, _)| counts(**member)) {
            for (group, report) in view.groups.iter().filter(|(_, report)| report.role == Role::Leader) {
                // If two members report that they lead, the one with the older term has been replaced.
                if leaders.get(group).is_none_or(|(_, other)| other.term < report.term) {
                    leaders.insert(*group, (*member, report));
                }
            }
        }
        leaders
    }
}

/// What one member reports.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct MemberView {
    /// Its name.
    pub name: String,
    /// Labels that it was started with.
    pub labels: BTreeMap<String, String>,
    /// Its name and addresses from the groups' member tables, in the form that a configuration change needs.
    pub context: Bytes,
    /// Whether it is a learner of the meta group, by the scheduler's own replica of that group. A learner gets no
    /// replicas, so that no quorum depends on it before its promotion.
    pub is_learner: bool,
    /// Whether it was promoted, and has given up its vote in the meta group. It is no learner then.
    pub is_non_voter: bool,
    /// What its release understands; `None` until it has answered.
    pub features: Option<FeatureLevel>,
    /// Whether its volume or its memory has no room for what it can do without, such as retained history.
    pub is_crowded: bool,
    /// When it last answered, by the scheduler's clock.
    pub heard: Option<Now>,
    /// Its groups at that time, with group 0.
    pub groups: BTreeMap<GroupId, GroupReport>,
}

/// One replica, as its own member reports it. All fields are of one moment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupReport {
    /// Names this start of the replica: changes with every restart of the process, and whenever the replica is opened
    /// anew.
    pub incarnation: u64,
    /// Its role.
    pub role: Role,
    /// The leader that it follows, if it knows one.
    pub leader: Option<MemberId>,
    /// Its term.
    pub term: Term,
    /// The configuration as of `applied`.
    pub config: ConfigState,
    /// The last entry that its state machine has applied.
    pub applied: LogPosition,
    /// The end of its log.
    pub last: LogPosition,
    /// The last entry that its state machine holds durably.
    pub durable: LogPosition,
    /// The other replicas, at the leader; empty elsewhere.
    pub peers: BTreeMap<MemberId, PeerReport>,
    /// Whether it hibernates. Every replica then has everything, and `peers` is as it was when the group fell asleep.
    pub hibernating: bool,
    /// How reads are answered.
    pub reads: ReadSpec,
    /// The keys that it owns.
    pub shard_range: ShardRange,
    /// Where its revisions come from.
    pub source: RevisionSource,
    /// Its current revision.
    pub revision: Revision,
    /// The operation that sealed it, if it is sealed.
    pub sealed: Option<u64>,
    /// Number of transactions over several shards that it has prepared and not finished, and of decisions that it must
    /// remember.
    pub transactions: usize,
    /// The operation that drains it, if one does: it prepares no transactions over several shards meanwhile.
    pub drained: Option<u64>,
    /// The age of the oldest transaction that it has prepared and not finished.
    pub prepared_for: Option<Duration>,
    /// The age of the oldest decision that it has to remember.
    pub decided_for: Option<Duration>,
    /// The highest revision that a sequencer may give out; `None`: no sequencer, or not started.
    pub ceiling: Option<Revision>,
    /// Size of its rows, without retained history.
    pub bytes: u64,
    /// Size of the history that it retains after clients have compacted it.
    pub retained_bytes: u64,
    /// Where the history begins that it was told to retain; `None`: it retains none.
    pub retained: Option<Revision>,
    /// Number of its keys.
    pub keys: u64,
    /// Writes per second, measured over the last second or so.
    pub writes_per_second: u64,
    /// The partition key that halves its bytes. `None`: it has too few keys, or does not lead (the search walks over
    /// the rows, so only leaders do it).
    pub middle: Option<Bytes>,
}

/// Another replica, as the leader sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PeerReport {
    /// Last index known to match.
    pub matched: Index,
    /// Whether it answered within an election timeout.
    pub active: bool,
    /// Whether it is being sent a snapshot.
    pub snapshot: bool,
    /// Whether it needs a snapshot and several in a row have failed: its volume may be full.
    pub refuses: bool,
}
