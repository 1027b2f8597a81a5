//! Events and effects: the input and the output of multi-Raft.

use crate::multi_raft::InvalidMessage;
use crate::peer_addresses::Address;
use althing_raft::entry::{ConfigChange, ConfigState, ConfigStep, HardState, SnapshotMeta};
use althing_raft::ids::{GroupId, Index, LogPosition, MemberId, Now, Term};
use althing_raft::io::{LostEntries, RequestId, SoftState, StoredAppend, Witness};
use althing_raft::message::Message;
use althing_raft::roster::{Footprint, ReadSpec, ReadsState, SpecError};
use althing_store::ops::Revision;
use althing_wal::GroupWrite;
use bytes::Bytes;
use std::collections::BTreeMap;

/// Numbers the writes of multi-Raft, from 1, without gaps. [`Event::Written`] returns the number; it covers all earlier
/// writes too.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct WriteToken(pub u64);

/// Numbers multi-Raft's requests to sequencers, from 1. A number is never used twice within a boot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct AllocationId(pub u64);

/// What can happen to a node. The I/O layer chooses request ids, unique within a boot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Event {
    /// A client wants a command replicated and applied.
    Propose {
        /// Id for the answer.
        request: RequestId,
        /// The group.
        group: GroupId,
        /// The state machine's command, opaque to multi-Raft.
        command: Bytes,
        /// When the client stops waiting.
        deadline: Now,
    },
    /// A client wants a linearizable read.
    Read {
        /// Id for the answer.
        request: RequestId,
        /// The group.
        group: GroupId,
        /// The keys that the read looks at.
        footprint: Footprint,
        /// When the client stops waiting.
        deadline: Now,
    },
    /// Answer once a read round has confirmed that this member led the group after the request came. Unlike a read, it
    /// does not wait for the state machine. Only the leader answers.
    Confirm {
        /// Id for the answer, which is [`Done::Read`].
        request: RequestId,
        /// The group.
        group: GroupId,
        /// When the client stops waiting.
        deadline: Now,
    },
    /// The admin API or the scheduler changes how reads are answered.
    SetReads {
        /// Id for the answer.
        request: RequestId,
        /// The group.
        group: GroupId,
        /// The new read specification.
        spec: ReadSpec,
        /// When the client stops waiting.
        deadline: Now,
    },
    /// The admin API or the scheduler changes the configuration.
    Configure {
        /// Id for the answer.
        request: RequestId,
        /// The group.
        group: GroupId,
        /// The change.
        step: ConfigStep,
        /// Data for the state machine, such as the member's name and addresses.
        context: Bytes,
        /// Index of the configuration that the change is based on. If another one holds by now, the change is refused.
        /// `None`: any.
        expected: Option<Index>,
        /// When the client stops waiting.
        deadline: Now,
    },
    /// The admin API or the scheduler transfers leadership.
    Transfer {
        /// Id for the answer.
        request: RequestId,
        /// The group.
        group: GroupId,
        /// The new leader; `None`: the most advanced voter.
        to: Option<MemberId>,
        /// When the client stops waiting.
        deadline: Now,
    },
    /// Answer once every revision that this group requested from its sequencer before is applied or will never be used.
    /// Only the leader answers.
    Resolve {
        /// Id for the answer, which is [`Done::Read`].
        request: RequestId,
        /// The group.
        group: GroupId,
        /// The member that asks.
        witness: Witness,
        /// When the client stops waiting.
        deadline: Now,
    },
    /// Whether the group gets its revisions from a sequencer. The I/O layer reports it from the state machine, at boot
    /// and whenever an applied command changes it.
    Sequenced {
        /// The group.
        group: GroupId,
        /// `false`: the state machine numbers the revisions itself.
        on: bool,
    },
    /// The answer to [`Effect::Stamp`]; exactly one for each.
    Stamped {
        /// The group.
        group: GroupId,
        /// The allocation of the request.
        allocation: AllocationId,
        /// The first of the requested revisions. They are contiguous, and above all that the sequencer had given out
        /// before the request. `None`: the sequencer was not reached or did not answer. Revisions that it may have
        /// given out are never used.
        first: Option<Revision>,
    },
    /// Campaign at once instead of after the election timeout. For a shard that was just split off and cannot have a
    /// leader yet.
    Campaign {
        /// The group.
        group: GroupId,
    },
    /// The group leaves this node: its requests are refused, and [`Effect::Retired`] returns the hard state that must
    /// outlive it. The I/O layer may start a group of this id again only after it has handled all effects of the old
    /// one.
    Retire {
        /// The group.
        group: GroupId,
        /// Retire the group only if its log ends here; otherwise it stays, and [`Effect::Kept`] follows. `None`: in any
        /// case.
        ends_at: Option<LogPosition>,
    },
    /// A peer sent messages.
    Messages(Vec<Message>),
    /// A peer connected and gave its address.
    PeerSeen {
        /// The peer.
        member: MemberId,
        /// Its address.
        address: Address,
    },
    /// The connection to a peer broke, or its queue overflowed.
    Unreachable(MemberId),
    /// The apply thread stands still (`true`) or continues (`false`). It waits for space on the volume, or for a disk
    /// that does not answer. Not to be reported for a command that merely takes long: that delays every member alike.
    StoreStands(bool),
    /// A write and all earlier ones are durable.
    Written(WriteToken),
    /// The state machine has applied entries up to here.
    Applied {
        /// The group.
        group: GroupId,
        /// The last entry applied.
        position: LogPosition,
    },
    /// The state machine's member table changed, or was read at boot.
    Members {
        /// The group.
        group: GroupId,
        /// Addresses of all members of the group.
        table: BTreeMap<MemberId, Address>,
    },
    /// The state machine holds all entries up to here durably.
    Checkpointed {
        /// The group.
        group: GroupId,
        /// The last entry covered.
        position: LogPosition,
    },
    /// As `Checkpointed`, and the log keeps no tail for members that may fall behind.
    DropTail {
        /// The group.
        group: GroupId,
        /// The last entry covered.
        position: LogPosition,
    },
    /// The receiver has agreed to take a snapshot, which begins to be sent.
    SnapshotBegun {
        /// The group.
        group: GroupId,
        /// The receiver.
        to: MemberId,
        /// Last index that it covers.
        covers: Index,
    },
    /// The log no longer has entries that [`Effect::SendStored`] named.
    Forgotten {
        /// The group.
        group: GroupId,
        /// The last of them.
        up_to: Index,
    },
    /// A snapshot was sent, or could not be.
    SnapshotSent {
        /// The group.
        group: GroupId,
        /// The receiver.
        to: MemberId,
        /// Last index that it covers; `None` if sending failed.
        covered: Option<Index>,
    },
    /// A complete snapshot was received. It is stored, but not installed.
    SnapshotReceived {
        /// The group.
        group: GroupId,
        /// The sender.
        from: MemberId,
        /// The sender's term.
        term: Term,
        /// What it covers.
        meta: SnapshotMeta,
    },
    /// The state machine has installed the snapshot durably.
    Installed {
        /// The group.
        group: GroupId,
        /// What it covers.
        meta: SnapshotMeta,
    },
}

/// What the I/O layer must do. Effects of one kind are done in order. Different kinds may overtake each other, except
/// that `Apply` and `Install` must reach a state machine in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Effect {
    /// Close all connections of a peer: it sent a message that no correct member sends. The message and all after it in
    /// the same [`Event::Messages`] were dropped.
    Distrust {
        /// The sender.
        peer: MemberId,
        /// The group of the message.
        group: GroupId,
        /// What is wrong with the message.
        fault: InvalidMessage,
    },
    /// Append all of this to the log, sync, then report [`Event::Written`]. At most one per turn.
    Write {
        /// Number of the write.
        token: WriteToken,
        /// The records of all groups.
        writes: Vec<GroupWrite>,
    },
    /// Entries up to here may leave the log's memory.
    Compact {
        /// The group.
        group: GroupId,
        /// The last entry that may leave.
        up_to: LogPosition,
        /// Entries after this one stay readable on disk for [`Effect::SendStored`] while there is space.
        keep_after: Index,
    },
    /// Read the append's entries from the log and send it. If they are gone, report [`Event::Forgotten`].
    SendStored(StoredAppend),
    /// Send these messages, in one frame if they fit. At most one per peer and turn.
    Send {
        /// The peer.
        to: MemberId,
        /// Messages of all groups.
        messages: Vec<Message>,
    },
    /// Apply these entries in order, answer their waiters, then report [`Event::Applied`].
    Apply {
        /// The group.
        group: GroupId,
        /// Committed entries, contiguous.
        items: Vec<Item>,
    },
    /// Answer a request. No other answer follows.
    Complete {
        /// The request.
        request: RequestId,
        /// Its answer.
        result: Result<Done, Refusal>,
    },
    /// Build a snapshot and stream it.
    ///
    /// An earlier transfer of the group to this receiver, as from a former term, must not report [`Event::SnapshotSent`] any more.
    /// The receiver drops it for the new one; its failure would count for the new one and start a third, and so on.
    SendSnapshot {
        /// The group.
        group: GroupId,
        /// The receiver.
        to: MemberId,
        /// This member's term, sent with the snapshot.
        term: Term,
    },
    /// Install the received snapshot, then report [`Event::Installed`].
    Install {
        /// The group.
        group: GroupId,
        /// The snapshot.
        meta: SnapshotMeta,
    },
    /// Delete a received snapshot: it is stale, or not from the leader.
    Discard {
        /// The group.
        group: GroupId,
        /// The snapshot.
        meta: SnapshotMeta,
    },
    /// Request revisions from the group's sequencer, then report [`Event::Stamped`]. Several requests may be under way.
    Stamp {
        /// The group.
        group: GroupId,
        /// To be returned in [`Event::Stamped`].
        allocation: AllocationId,
        /// Number of revisions.
        count: u32,
    },
    /// The group is gone from this member. After all earlier writes, the I/O layer resets its log to the beginning with
    /// this hard state (`GroupWrite { hard_state, reset_to: Some(LogPosition::default()), .. }`). This must be durable
    /// before a group of this id starts again with that state: a member that returns must neither vote twice in a term
    /// nor forget its lease promises.
    Retired {
        /// The group.
        group: GroupId,
        /// Term, vote and lease promises, without a commit index.
        hard_state: HardState,
    },
    /// A member has lost entries that it had acknowledged. If it is this member, no group of this node takes part any
    /// more, and the I/O layer must never start multi-Raft from this volume again.
    LostEntries {
        /// The group that noticed it.
        group: GroupId,
        /// The member, and what it lost.
        lost: LostEntries,
    },
    /// The group stays: its log went on after the position in [`Event::Retire`].
    Kept {
        /// The group.
        group: GroupId,
    },
    /// Addresses of all other members: connect to these and to no others.
    Peers(BTreeMap<MemberId, Address>),
    /// Role, leader, term or configuration changed.
    Changed {
        /// The group.
        group: GroupId,
        /// The new state.
        soft: SoftState,
    },
}

/// A committed entry on its way into the state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Item {
    /// Term and index of the entry.
    pub position: LogPosition,
    /// What the state machine must do.
    pub work: EntryWork,
}

impl Item {
    /// Bytes that count towards the limit on committed entries that are not yet applied.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match &self.work {
            EntryWork::Noop => 0,
            EntryWork::Command { command, .. } => command.len(),
            EntryWork::Configure { change, .. } => change.context.len(),
            EntryWork::Reads { state } => state.spec.size_bytes(),
        }
    }
}

/// What a committed entry asks of the state machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum EntryWork {
    /// Only advance the applied index.
    Noop,
    /// Run a command.
    Command {
        /// The command without its envelope.
        command: Bytes,
        /// The revision that the command takes. `None`: the state machine numbers it, or it needs none.
        stamp: Option<Revision>,
        /// The request at this member that waits for the result.
        waiter: Option<RequestId>,
    },
    /// Record a configuration and its members.
    Configure {
        /// The change, with the member's name and addresses.
        change: ConfigChange,
        /// The configuration after the change.
        state: ConfigState,
    },
    /// Record how reads are answered from now on.
    Reads {
        /// The read specification and the index of its entry.
        state: ReadsState,
    },
}

/// Successful answers of multi-Raft itself. The results of commands come from the state machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Done {
    /// The state machine has applied all that was committed when the read came: read it now.
    Read {
        /// The read index.
        index: Index,
    },
    /// The configuration change is applied.
    Configured {
        /// Index of the new configuration, for the next change's `expected`.
        index: Index,
    },
    /// Reads are answered by the new specification.
    ReadsSet {
        /// Index of its entry.
        index: Index,
    },
    /// The leadership was transferred.
    Transferred {
        /// The present leader.
        leader: MemberId,
    },
}

/// Why a request was refused or ended without a result.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refusal {
    /// No leader appeared in time, or it was replaced before it committed the request; that has no effect.
    #[error("no leader is known; a quorum of voters may be down")]
    NoLeader,
    /// Only the leader accepts this request.
    #[error("this member does not lead")]
    NotLeader {
        /// The leader, if this member knows it.
        leader: Option<MemberId>,
    },
    /// Leadership changed while the request was under way; it may have taken effect.
    #[error("the leader changed; the request may or may not have taken effect")]
    LeaderChanged,
    /// No answer in time; it may have taken effect.
    #[error("no answer in time; the request may or may not have taken effect")]
    Timeout,
    /// The sequencer gave no revision in time; nothing was proposed.
    #[error("the sequencer of this keyspace did not answer in time")]
    NoStamp,
    /// Too many requests, or too many bytes of them, are under way.
    #[error("too many requests are under way")]
    TooManyRequests,
    /// The configuration is not the one that the change was based on.
    #[error("the configuration is now the one of index {current}")]
    Conflict {
        /// Index of the present configuration.
        current: Index,
    },
    /// Another configuration change is under way.
    #[error("another membership change is under way")]
    ChangeInFlight,
    /// The change does not fit the configuration (unknown member, last voter, already a member).
    #[error("the change does not fit the present configuration")]
    ChangeInvalid,
    /// The read specification is not valid.
    #[error(transparent)]
    SpecInvalid(SpecError),
    /// The learner has not caught up.
    #[error("the learner has not caught up")]
    LearnerBehind,
    /// The target is no voter, or is the only one.
    #[error("leadership cannot go there: not a voter of this shard, or no other voter")]
    BadTransferee,
    /// This member is a learner.
    #[error("this member is a learner")]
    Learner,
    /// This member is not in the group's configuration, or was removed from it.
    #[error("this member is not in the configuration of the shard")]
    NotMember,
    /// This node has no replica of the group.
    #[error("this node has no such shard")]
    NoGroup,
}
