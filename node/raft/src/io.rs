//! The core's interface: `Input` in, `Output` out.

use crate::entry::{
    BIRTH_TERM, ConfigChange, ConfigState, ConfigStep, Entry, HardState, Payload, ReadLeaseState, ReadsChange,
    SnapshotMeta,
};
use crate::ids::{GroupId, Index, LogPosition, MemberId, Now, Term};
use crate::message::Message;
use crate::mutant::Mutant;
use crate::roster::{Ballot, Footprint, ReadsState, Roster};
use bytes::Bytes;
use std::collections::BTreeSet;
use std::time::Duration;

/// Settings that correctness and liveness depend on. They have no defaults on purpose.
#[derive(Clone, Debug)]
pub struct Config {
    /// The group.
    pub group: GroupId,
    /// This member.
    pub id: MemberId,
    /// Shortest silence of a leader after which a follower campaigns; the longest is twice this.
    pub election_timeout: Duration,
    /// Interval of a leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// Seed for the jitter of elections and for read tokens; the core has no other randomness.
    pub seed: u64,
    /// Limit on the bytes of entries in one `Append`.
    pub append_bytes_max: usize,
    /// Appends in flight to one follower before the leader waits (flow control).
    pub inflight_appends_max: usize,
    /// Bytes of entries in flight to one follower before the leader waits. A single larger append may be in flight
    /// alone.
    pub inflight_bytes_max: usize,
    /// Uncommitted bytes above which proposals are dropped (pitfall P27).
    pub uncommitted_bytes_max: usize,
    /// Bytes of committed entries that may wait for the state machine. Above it this member takes no more entries.
    pub apply_backlog_bytes_max: usize,
    /// Bound on the rate error of any member's clock, in parts per million. By this much a lease is shorter for its
    /// holder and longer for the member that grants it. From [`crate::roster::DRIFT_PPM_MIN`] to
    /// [`crate::roster::DRIFT_PPM_MAX`].
    pub drift_ppm: u32,
    /// Silence after which commits stop waiting for a responder; several heartbeats.
    pub demote_after: Duration,
    /// Idle time after which a group hibernates; several heartbeats. `None`: this member never agrees to hibernate.
    pub hibernate_after: Option<Duration>,
    /// The keys that a command writes. Pure, and the same at every member and in every version. It may name too many
    /// keys, never too few.
    pub footprint: fn(&Bytes) -> Footprint,
}

/// State that a group starts from: the applied state, and the durable log after it.
#[derive(Clone, Debug, Default)]
pub struct Start {
    /// Term, vote and commit from the WAL.
    pub hard_state: HardState,
    /// What the state machine has durably applied. The log may begin before it or right after it.
    pub applied: SnapshotMeta,
    /// Position just before `entries[0]` (zero for a log from the beginning).
    pub log_start: LogPosition,
    /// The durable log, contiguous.
    pub entries: Vec<Entry>,
}

impl Start {
    /// The `log_start` of a member that has never held an entry or a snapshot of its group. Unlike other blank replicas it
    /// votes, since it cannot have forgotten an acknowledgement. The first entry or snapshot resets the log, which ends that.
    pub const UNUSED_LOG: LogPosition = LogPosition {
        term: BIRTH_TERM,
        index: Index::ZERO,
    };

    /// Appends a committed entry.
    pub fn then(&mut self, payload: Payload) {
        let last = self.entries.last().map_or(self.log_start, Entry::position);
        let index = last.index.next();
        self.entries.push(Entry {
            term: last.term.max(BIRTH_TERM),
            index,
            payload,
        });
        self.hard_state.commit = index;
    }

    /// A group that starts from a state instead of entries: a new shard, or one that was split off. All its first
    /// voters start from the same state.
    #[must_use]
    pub fn after(applied: SnapshotMeta) -> Self {
        let position = applied.position;
        Self {
            hard_state: HardState {
                term: position.term,
                vote: None,
                commit: position.index,
                lease: ReadLeaseState::default(),
            },
            applied,
            log_start: position,
            entries: Vec::new(),
        }
    }

    /// Whether it has neither entries nor state: at most a term and a vote.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.entries.is_empty()
            && self.log_start.index == Index::ZERO
            && self.applied.position == LogPosition::default()
    }

    /// The start of a new group whose first and only voter is `member`. The caller makes it durable before it starts the
    /// group.
    #[must_use]
    pub fn birth(member: MemberId, context: Bytes) -> Self {
        Self::founded([(member, context)])
    }

    /// The start of a new group with these first voters, each with its context. The configuration is written as log
    /// entries, so that a member that joins later with an empty log learns all of it.
    ///
    /// Every founder makes the same start durable before it starts the group: the entries count as committed, and no
    /// founder votes without the entry that made it a voter. So the order of the founders and their contexts must be the
    /// same at all of them.
    #[must_use]
    pub fn founded(founders: impl IntoIterator<Item = (MemberId, Bytes)>) -> Self {
        let mut start = Self {
            hard_state: HardState {
                term: BIRTH_TERM,
                ..HardState::default()
            },
            ..Self::default()
        };
        for (member, context) in founders {
            for step in [ConfigStep::AddLearner(member), ConfigStep::Promote(member)] {
                start.then(Payload::Config(ConfigChange {
                    request: 0,
                    step,
                    context: context.clone(),
                }));
            }
        }
        start
    }
}

/// A token of the caller, copied into the output that answers it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestId(pub u64);

/// Events that a group reacts to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Input {
    /// `Output::next_deadline` may have been reached.
    Tick,
    /// A message from a peer.
    Message(Message),
    /// Replicate these commands. A follower forwards them to the leader, once.
    Propose(Vec<(RequestId, Bytes)>),
    /// Replicate these commands, which followers forwarded earlier. Only a leader takes them.
    Forwarded(Vec<Bytes>),
    /// Change the membership. Only a leader takes it.
    ProposeConfig(RequestId, ConfigChange),
    /// Change how reads are answered. Only a leader takes it.
    ProposeReads(RequestId, ReadsChange),
    /// Linearizable reads, each with the keys that it looks at. They arrived before the `now` of this step.
    Read(Vec<(RequestId, Footprint)>),
    /// Transfer leadership to this voter; `None`: to the most advanced one.
    TransferLeader(Option<MemberId>),
    /// Campaign now instead of after the election timeout, if no leader is known. Used where the caller knows that
    /// there cannot be a leader, as after a split. A pre-vote comes first, so a needless campaign disturbs no leader.
    Campaign,
    /// The `Persist` of this number is durable, and so are all earlier ones.
    Persisted(PersistSeq),
    /// The state machine has applied the log up to here.
    Applied(Index),
    /// The state machine has installed the snapshot of `Output::install`.
    Installed(SnapshotMeta),
    /// The caller has sent a snapshot to a peer, or failed to.
    SnapshotSent {
        /// The receiver.
        to: MemberId,
        /// Last index that it covers; `None` if sending failed.
        covered: Option<Index>,
    },
    /// A peer has agreed to take a snapshot, and the caller begins to send it.
    SnapshotBegun {
        /// The receiver.
        to: MemberId,
        /// Last index that it covers.
        covers: Index,
    },
    /// Drop the entries up to here: they are applied and durable in the state machine.
    Compact(Index),
    /// Like `Compact`, but the entries after `keep_after` stay in the log on disk, for followers that lack them.
    Archive {
        /// The last entry to leave memory.
        up_to: Index,
        /// The last entry to be forgotten.
        keep_after: Index,
    },
    /// The log on disk no longer has the entries up to here.
    Forgotten(Index),
    /// The peer's node was not heard for an election timeout, or it restarted. Pass it in when a node falls silent, and
    /// again for every silent node when this member begins to lead.
    Silent(MemberId),
    /// The peer's node is heard again.
    Returned(MemberId),
    /// A connection to the peer broke: probe before streaming again.
    Unreachable(MemberId),
    /// This member's volume has lost entries that it had acknowledged, in any of its groups.
    VolumeLostEntries,
    /// The state machine stalls (`true`) or goes on (`false`): the volume is full, or its disk does not answer. Not for
    /// a large command, which delays every member alike.
    StoreStands(bool),
}

/// Numbers the `Persist`s of a group, from 1 without gaps.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub struct PersistSeq(pub u64);

/// What the caller must write to the WAL, in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Persist {
    /// Returned in `Input::Persisted`.
    pub seq: PersistSeq,
    /// New hard state, if it changed.
    pub hard_state: Option<HardState>,
    /// Entries to append. `entries[0].index` may lie inside the stored log: then they replace its tail.
    pub entries: Vec<Entry>,
    /// Set when a snapshot was installed: discard the whole log, which now begins after this position.
    pub reset_to: Option<LogPosition>,
}

/// An append whose entries are only in the log on disk.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredAppend {
    /// The append, still without entries.
    pub message: Message,
    /// Index of its last entry. The first one follows the append's `prev`.
    pub last: Index,
}

/// What the caller must do. Each field can be handled at once and in any order: the core holds back messages that must
/// wait for a write until `Input::Persisted` (pitfall P7).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[must_use]
pub struct Output {
    /// A write to the WAL.
    pub persist: Option<Persist>,
    /// Messages to send.
    pub messages: Vec<Message>,
    /// Appends to complete from the log on disk, then to send. They may be lost, as messages may.
    pub stored: Vec<StoredAppend>,
    /// Entries to apply, in order. They are committed, and their configuration changes already count in the core.
    pub apply: Vec<Entry>,
    /// Reads, each of which may be served once the state machine has applied up to its index.
    pub reads: Vec<(RequestId, Index)>,
    /// Requests that get no other answer.
    pub dropped: Vec<(RequestId, DropReason)>,
    /// Peers that need a snapshot: build one from the state machine and stream it.
    pub send_snapshot: Vec<MemberId>,
    /// Install the snapshot that the leader announced; its bytes arrive outside the core.
    pub install: Option<SnapshotMeta>,
    /// This member, or at a leader another one, has lost entries. Reported once.
    pub lost: Option<LostEntries>,
    /// Set when the role, the leader or the configuration changed.
    pub changed: Option<SoftState>,
    /// When to pass in `Tick` next; `None` if nothing is due.
    pub next_deadline: Option<Now>,
}

/// The volatile part of a group's state; etcd's soft state.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SoftState {
    /// Role of this member.
    pub role: Role,
    /// The leader that it follows, if it knows one.
    pub leader: Option<MemberId>,
    /// Current term.
    pub term: Term,
    /// Current configuration.
    pub config: ConfigState,
}

/// A member's word that it knew no later term of a group when it asked the group's leader for something.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Witness {
    /// The member.
    pub member: MemberId,
    /// The latest term that it knew; 0 if it has no replica of the group, or knew no leader.
    pub term: Term,
}

impl SoftState {
    /// Whether a request proves that this member, `me`, still led when the request was sent. Then no read round is
    /// needed for it.
    ///
    /// If so, the two members are a majority, and neither had voted in a later term. So there was no later leader. The
    /// same holds for a state that was reported a moment ago: it is reported before a vote in a later term leaves its
    /// member.
    #[must_use]
    pub fn led_when_asked(&self, me: MemberId, witness: Witness) -> bool {
        let in_term = self.term == witness.term || Mutant::WitnessOfAnyTerm.active();
        let either = |voter: MemberId| voter == me || voter == witness.member;
        self.role == Role::Leader && in_term && self.config.is_majority(either)
    }
}

/// Roles of a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Receives the log and has no vote, or is not in the configuration.
    Learner,
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks for pre-votes: whether it would win an election.
    PreCandidate,
    /// Asks for votes.
    Candidate,
    /// Leads.
    Leader,
}

/// Why a request was dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DropReason {
    /// No leader is known.
    NoLeader,
    /// This member does not lead, and the request is for leaders only.
    NotLeader,
    /// Leadership was lost or is being transferred. The request may or may not take effect.
    LeaderChanged,
    /// Too many uncommitted bytes or waiting requests.
    Overloaded,
    /// Another membership change is not yet applied.
    ConfigInFlight,
    /// The change does not fit the present configuration: unknown member, last voter, ...
    ConfigInvalid,
    /// The learner is too far behind to be promoted.
    LearnerBehind,
}

/// A member has fewer entries than it acknowledged: its volume was set back to an earlier copy, or lost what it had
/// reported as durable. The member takes no further part and must be replaced.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LostEntries {
    /// The member.
    pub member: MemberId,
    /// The last entry that it acknowledged, as far as the leader knows.
    pub acknowledged: Index,
    /// The last entry that it still has.
    pub last: Index,
}

/// A follower or learner, as its leader sees it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProgressView {
    /// The follower.
    pub member: MemberId,
    /// Last index known to match.
    pub matched: Index,
    /// Whether it answered within an election timeout.
    pub recent_active: bool,
    /// Whether it is being sent a snapshot.
    pub snapshot: bool,
    /// Whether it needs a snapshot and several in a row failed; its volume may be full.
    pub refuses_snapshots: bool,
    /// Whether it has lost entries that it had acknowledged, and must be replaced.
    pub lost: bool,
    /// Last index that it has, or that the last snapshot sent to it covers.
    pub covered: Index,
    /// When it last answered.
    pub last_heard: Now,
}

/// State of a group, for status pages and tests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct View {
    /// Role, leader, term, configuration.
    pub soft: SoftState,
    /// Commit index.
    pub commit: Index,
    /// Last entry of the log.
    pub last: LogPosition,
    /// First index in memory.
    pub first: Index,
    /// First index that can be sent to a follower, from memory or from disk.
    pub oldest: Index,
    /// Bytes of log entries in memory.
    pub log_bytes: usize,
    /// Whether it hibernates: it sends nothing and has no timer until something happens.
    pub hibernates: bool,
    /// At a leader: members whose nodes are silent, and without which the others hibernate.
    pub absent: BTreeSet<MemberId>,
    /// Age of the oldest write to the log that is not durable yet.
    pub oldest_write_age: Duration,
    /// Bytes of committed entries that the state machine has not applied.
    pub apply_backlog_bytes: usize,
    /// Followers and learners, at the leader; empty elsewhere.
    pub progress: Vec<ProgressView>,
    /// State of read leases.
    pub lease: ReadLeaseView,
}

/// A promise that this member gave, or one that it holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Promise {
    /// The other member: the holder, or the one that promised.
    pub peer: MemberId,
    /// The roster that it is for.
    pub ballot: Ballot,
    /// When it ends, by this member's clock.
    pub until: Now,
}

/// Counts of linearizable reads since the start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReadCounts {
    /// Answered from this member's state without a message.
    pub local: u64,
    /// Those of `local` that first waited for a write of their keys to commit.
    pub held: u64,
    /// Those that waited for a write and then went to the leader after all.
    pub bounced: u64,
    /// Those that took a read index from the leader.
    pub by_index: u64,
}

/// State of read leases, for status pages and tests.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadLeaseView {
    /// How reads are to be answered, as applied.
    pub reads: ReadsState,
    /// The roster that this member has adopted; `None` if it has none, or does not know its content since a restart.
    pub roster: Option<Roster>,
    /// Its ballot. It may not be durable yet.
    pub adopted: Ballot,
    /// A newer roster, to be adopted once all promises for older ones are dead.
    pub pending: Option<Ballot>,
    /// At a leader: the roster under which commits are counted.
    pub leader_roster: Option<Ballot>,
    /// Whether this member would now answer reads from its own state.
    pub open: bool,
    /// Promises that this member gave. Those from before a restart are not among them: `quarantine` covers them.
    pub promises: Vec<Promise>,
    /// Set after a restart or a jump of the clock: until then any member may hold a promise that this one has
    /// forgotten.
    pub quarantine: Option<Now>,
    /// Promises that this member holds.
    pub grants: Vec<Promise>,
    /// Number of reads that wait for a write to commit.
    pub holding: usize,
    /// Counts of reads since the start.
    pub counts: ReadCounts,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn founders_begin_with_the_same_committed_configuration() {
        let context = |member: u64| Bytes::from(format!("{member}:2380"));
        let start = Start::founded([1, 2, 3].map(|member| (MemberId(member), context(member))));
        let configured = start
            .entries
            .iter()
            .fold(ConfigState::default(), |config, entry| match &entry.payload {
                Payload::Config(change) => config.after(&change.step, entry.index),
                Payload::Noop | Payload::Command(_) | Payload::Reads(_) => panic!("{entry:?}"),
            });
        assert_eq!(configured.voters, BTreeSet::from([1, 2, 3].map(MemberId)));
        assert_eq!((start.hard_state.term, start.hard_state.commit), (Term(1), Index(6)));
        assert!(start.entries.iter().all(Entry::names_founder));
    }
}
