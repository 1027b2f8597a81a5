//! Multi-Raft: the events of a turn in, its effects out.

mod coalesce;
mod flush;
mod group;
mod leader_change;
mod participation;
mod peer_liveness;
mod removal;
mod requests;
mod revision_allocation;
mod turn;
mod validate;

use crate::MultiRaftError;
use crate::effect::{AllocationId, Effect, Event, Refusal, WriteToken};
use crate::envelope::BootNonce;
use crate::log_budget::LogBudget;
use crate::log_truncation::TruncationPolicy;
use crate::peer_addresses::PeerAddresses;
use crate::pending::{Requests, Stage};
use althing_raft::Raft;
use althing_raft::entry::ConfigState;
use althing_raft::ids::{GroupId, LogPosition, MemberId, Now};
use althing_raft::io::{Config, Input, PersistSeq, Start, View};
use althing_raft::mark::Mark;
use althing_raft::message::{Body, Message};
use bytes::Bytes;
use coalesce::coalesce;
use flush::forwarded_bytes;
use group::Group;
pub use participation::Participation;
use peer_liveness::PeerLiveness;
pub use peer_liveness::WAKES_PER_TURN_MAX;
pub use revision_allocation::{ALLOCATIONS_MAX, REVISIONS_PER_ALLOCATION_MAX, WAITING_COMMANDS_MAX};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use turn::Turn;
pub use validate::InvalidMessage;

/// Most requests under way at one node; more are refused with [`Refusal::TooManyRequests`]. Twice the clients of the
/// largest load test.
pub const REQUESTS_MAX: usize = 16_384;
/// Most bytes of commands in these requests, unless the member has little memory
/// ([`MultiRaftConfig::request_bytes_max`]). Bounds the memory that clients can take, beside the logs.
pub const REQUEST_BYTES_MAX: usize = 256 << 20;
/// Requests that each group may always have under way, whatever load other groups have: enough to serve a quiet group
/// beside a busy one.
pub const GROUP_REQUESTS_RESERVED: usize = 64;
/// The same as [`GROUP_REQUESTS_RESERVED`], for the bytes of their commands.
pub const GROUP_BYTES_RESERVED: usize = 1 << 20;
/// Most bytes that all groups together take beyond the member's bound for requests, by [`GROUP_BYTES_RESERVED`].
const RESERVED_BYTES_MAX: usize = 16 << 20;
/// What each group may have under way even then.
const GROUP_BYTES_MIN: usize = 16 << 10;
/// Most bytes of one group's commands that enter its log, or are forwarded, in one turn. The rest waits for the next
/// turn, so that the write stays short for all groups: a disk writes this much in some milliseconds.
pub const GROUP_TURN_BYTES_MAX: usize = 4 << 20;
/// Most groups whose timers one turn serves, earliest deadline first: some milliseconds of work, then new events are
/// handled.
pub const TICKS_PER_TURN_MAX: usize = 1_024;
/// Most bytes of one group's commands that wait for a leader. An election takes about a second; this is a second of
/// heavy load.
pub const HELD_BYTES_MAX: usize = 64 << 20;
/// Most bytes of committed commands that the state machine has not applied yet, unless the member has little memory
/// ([`MultiRaftConfig::apply_backlog_bytes_max`]). Above it, new commands are refused. All groups together get a third more.
pub const APPLY_BACKLOG_BYTES_MAX: usize = 64 << 20;
/// Waits between attempts to campaign for a shard that was just split off. The other members apply the split within
/// milliseconds, or tens of them on a slow disk. After the last attempt the election timeout decides.
pub const STAND_WAITS: [Duration; 7] = [
    Duration::from_millis(5),
    Duration::from_millis(10),
    Duration::from_millis(20),
    Duration::from_millis(40),
    Duration::from_millis(80),
    Duration::from_millis(160),
    Duration::from_millis(320),
];
/// Most bytes of commands in one proposal, so that a follower's forward of it fits into one frame.
pub const PROPOSE_BYTES_MAX: usize = 1 << 20;
/// Most bytes of forwarded commands that wait for a log write under way (see `MultiRaft::gated`). Commands above it are
/// proposed at once, within the core's own limit.
pub const FORWARDED_BYTES_MAX: usize = 16 << 20;

/// Heartbeat intervals after which a log write counts as stalled: a few election timeouts. A slow disk takes one now and
/// then, and every transfer of leadership is a short pause for clients.
const LOG_STALL_HEARTBEATS: u32 = 40;
/// Longest time that new commands wait for a log write to end. Ordinary writes end long before. A write that a disk
/// never ends must not keep commands from the other members, whose disks may work.
pub const GATE_TIME_MAX: Duration = Duration::from_millis(50);

/// Configuration of multi-Raft.
#[derive(Clone, Debug)]
pub struct MultiRaftConfig {
    /// This member.
    pub me: MemberId,
    /// Random number of this boot.
    pub nonce: BootNonce,
    /// Interval of signs of life between nodes, and the wait before a request is retried that the leader did not take.
    pub heartbeat_interval: Duration,
    /// Silence after which hibernating groups take a node for dead: the election timeout. Nodes then exchange a sign of
    /// life once per heartbeat interval. `None`: they exchange none, and no group may hibernate
    /// ([`Config::hibernate_after`]).
    pub silence: Option<Duration>,
    /// When a group's log is compacted.
    pub cut: TruncationPolicy,
    /// See [`REQUEST_BYTES_MAX`].
    pub request_bytes_max: usize,
    /// See [`APPLY_BACKLOG_BYTES_MAX`]. In production the core has the same bound ([`Config::apply_backlog_bytes_max`]).
    /// Above that, a leader drops what followers forward, so it must not go on to take the commands of its own clients.
    pub apply_backlog_bytes_max: usize,
    /// Whether a command takes a revision from its group's sequencer, if there is one. Pure, and the same at every
    /// member.
    pub needs_stamp: fn(&Bytes) -> bool,
    /// Whether this build can decode a command, and so apply it. Pure. Multi-Raft accepts no other commands from peers.
    pub readable: fn(&Bytes) -> bool,
}

/// What a group starts from.
#[derive(Clone, Debug)]
pub struct GroupStart {
    /// Configuration of the Raft core.
    pub config: Config,
    /// Durable log and applied state.
    pub start: Start,
}

/// State of a group, for status pages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupView {
    /// State of the Raft core.
    pub raft: View,
    /// The last entry that the state machine has applied.
    pub applied: LogPosition,
    /// Requests of the group under way at this member.
    pub pending: usize,
    /// Bytes of their commands.
    pub pending_bytes: usize,
}

/// A write of the node's log that is not durable yet.
struct LogWrite {
    since: Now,
    /// The Raft writes that it makes durable.
    persists: Vec<(GroupId, PersistSeq)>,
}

/// All groups of one node.
pub struct MultiRaft {
    config: MultiRaftConfig,
    groups: BTreeMap<GroupId, Group>,
    requests: Requests,
    addresses: PeerAddresses,
    /// The next deadline of each group.
    due: BTreeSet<(Now, GroupId)>,
    /// The log writes under way.
    writes: BTreeMap<WriteToken, LogWrite>,
    token: WriteToken,
    peer_liveness: PeerLiveness,
    /// The last request to a sequencer.
    allocation: AllocationId,
    /// Groups whose commands wait for a log write under way.
    waiting: BTreeSet<GroupId>,
    /// The volume has lost entries that this member had acknowledged: its groups take no further part.
    lost_entries: bool,
    /// See [`Event::StoreStands`].
    store_stands: bool,
    /// The oldest log write takes longer than [`LOG_STALL_HEARTBEATS`].
    log_stands: bool,
    /// See [`MultiRaft::leave`].
    is_leaving: bool,
    /// See [`MultiRaft::serving_without_vote`].
    serves_without_vote: bool,
    /// See [`MultiRaft::with_quiescence`].
    quiesces: bool,
    /// See [`MultiRaft::set_busy`].
    is_busy: bool,
    log_budget: LogBudget,
    turn: Turn,
}

impl MultiRaft {
    /// Multi-Raft without groups.
    #[must_use]
    pub fn new(config: MultiRaftConfig) -> Self {
        Self {
            addresses: PeerAddresses::new(config.me),
            turn: Turn::default(),
            config,
            groups: BTreeMap::new(),
            requests: Requests::default(),
            due: BTreeSet::new(),
            writes: BTreeMap::new(),
            token: WriteToken::default(),
            peer_liveness: PeerLiveness::new(),
            allocation: AllocationId::default(),
            waiting: BTreeSet::new(),
            lost_entries: false,
            store_stands: false,
            log_stands: false,
            is_leaving: false,
            serves_without_vote: false,
            quiesces: false,
            is_busy: false,
            log_budget: LogBudget::new(usize::MAX),
        }
    }

    /// Admits requests to the meta group also while this member is its learner, as the non-voters of a large cluster are.
    #[must_use]
    pub fn serving_without_vote(mut self) -> Self {
        self.serves_without_vote = true;
        self
    }

    /// Lets signs of life stand for the heartbeats of shards between their requests too ([`Raft::quiesce`]), and sends fewer of
    /// them. The meta group keeps its heartbeats: readiness reads it all the time, and it may have a thousand members.
    #[must_use]
    pub fn with_quiescence(mut self) -> Self {
        self.quiesces = true;
        self
    }

    /// Bounds the logs of all groups together, with those of the member's other event loops. Without it, only
    /// [`TruncationPolicy::log_bytes_max`] bounds each.
    #[must_use]
    pub fn with_log_budget(mut self, budget: LogBudget) -> Self {
        self.log_budget = budget;
        self
    }

    /// Says whether this member is short of CPU. Its groups then make fewer and larger batches, and send fewer heartbeats.
    pub fn set_busy(&mut self, is_busy: bool) {
        self.is_busy = is_busy;
    }

    /// Starts a group; the next `poll` returns its first effects.
    ///
    /// # Panics
    /// If the group is started twice, if the start contradicts itself, or if the group may hibernate and
    /// [`MultiRaftConfig::silence`] is `None`.
    pub fn add_group(&mut self, now: Now, start: GroupStart) {
        assert!(
            start.config.hibernate_after.is_none() || self.config.silence.is_some(),
            "a group that hibernates needs signs of life"
        );
        let id = start.config.group;
        let (applied, entries) = (start.start.applied.clone(), start.start.entries.clone());
        let (mut raft, output) = Raft::new(start.config, start.start, now);
        if self.quiesces && id != GroupId::META {
            raft.quiesce();
        }
        let mut group = Group::new(raft, applied, self.log_budget.backlog());
        group.look_for_reshaping(&entries, self.config.cut.behind_removals && id != GroupId::META);
        self.peers_change(now, id, &ConfigState::default(), &group.soft.config);
        let before = self.groups.insert(id, group);
        assert!(before.is_none(), "invariant: group {id} is started once");
        self.absorb(now, id, output);
        if self.lost_entries {
            self.step(now, id, Input::VolumeLostEntries);
        }
        if self.yields_all() {
            self.step(now, id, Input::StoreStands(true));
        }
    }

    /// Runs one turn: takes the events since the last one and returns what to do.
    ///
    /// # Errors
    /// Only fatal ones: the I/O layer must end the process.
    pub fn poll(&mut self, now: Now, events: impl IntoIterator<Item = Event>) -> Result<Vec<Effect>, MultiRaftError> {
        for event in events {
            self.take(now, event);
        }
        self.watch_log(now);
        self.look_around(now);
        for _ in 0..TICKS_PER_TURN_MAX {
            let Some((due, id)) = self.due.first().copied().filter(|(due, _)| *due <= now) else {
                break;
            };
            self.due.remove(&(due, id));
            self.turn.touched.insert(id);
            self.step(now, id, Input::Tick);
        }
        while let Some(id) = self.turn.touched.pop_first() {
            self.end_requests_if_removed(id);
            self.flush(now, id);
            self.schedule(id);
        }
        while let Some((request, pending)) = self.requests.pop_expired(now) {
            let led = self
                .groups
                .get(&pending.group)
                .is_some_and(|group| group.soft.leader.is_some());
            let refusal = match pending.stage {
                Stage::Held => Refusal::NoLeader,
                Stage::Read if !led => Refusal::NoLeader,
                Stage::Stamping => Refusal::NoStamp,
                Stage::Proposed(_)
                | Stage::Sent(_)
                | Stage::Read
                | Stage::Confirm
                | Stage::Transfer
                | Stage::Resolve => Refusal::Timeout,
                Stage::Committed => unreachable!("invariant: what is committed has no deadline"),
            };
            if let Some(group) = self.groups.get_mut(&pending.group) {
                group.forget(request);
            }
            self.turn.complete(request, Err(refusal));
        }
        self.finish(now)
    }

    /// The latest time for the next `poll`, even without events. `None`: no timer runs.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Now> {
        let due = self.due.first().map(|(due, _)| *due);
        let look = self.config.silence.and_then(|_| self.peer_liveness.deadline());
        due.into_iter().chain(look).chain(self.requests.next_deadline()).min()
    }

    /// State of a group. `None` if this node has no replica of it.
    #[must_use]
    pub fn view(&self, id: GroupId) -> Option<GroupView> {
        let group = self.groups.get(&id)?;
        let (pending, pending_bytes) = self.requests.size_of(id);
        Some(GroupView {
            raft: group.raft.view(),
            applied: group.applied,
            pending,
            pending_bytes,
        })
    }

    /// States of all groups, for reports and status pages. There a group hibernates only if it is idle ([`Raft::is_idle`]), or
    /// each of its requests would change them.
    #[must_use]
    pub fn views(&self, now: Now) -> Vec<(GroupId, GroupView)> {
        let view = |(id, group): (&GroupId, &Group)| {
            let mut view = self.view(*id)?;
            view.raft.hibernates = group.raft.is_idle(now);
            Some((*id, view))
        };
        self.groups.iter().filter_map(view).collect()
    }

    /// Ids of the groups that have a replica here.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.groups.keys().copied()
    }

    fn take(&mut self, now: Now, event: Event) {
        match event {
            Event::Propose {
                request,
                group,
                command,
                deadline,
            } => self.propose(request, group, command, deadline),
            Event::Read {
                request,
                group,
                footprint,
                deadline,
            } => {
                if let Some(found) = self.admit(request, group, Stage::Read, deadline) {
                    found.reads.push((request, footprint));
                }
            }
            Event::Confirm {
                request,
                group,
                deadline,
            } => self.confirm(now, request, group, deadline),
            Event::SetReads {
                request,
                group,
                spec,
                deadline,
            } => self.set_reads(now, request, group, spec, deadline),
            Event::Configure {
                request,
                group,
                step,
                context,
                expected,
                deadline,
            } => {
                self.configure(now, request, group, step, context, expected, deadline);
            }
            Event::Transfer {
                request,
                group,
                to,
                deadline,
            } => self.transfer(now, request, group, to, deadline),
            Event::Resolve {
                request,
                group,
                witness,
                deadline,
            } => self.resolve(now, request, group, witness, deadline),
            Event::Sequenced { group, on } => self.sequenced(group, on),
            Event::Stamped {
                group,
                allocation,
                first,
            } => self.stamped(now, group, allocation, first),
            Event::Campaign { group } => self.step(now, group, Input::Campaign),
            Event::Retire { group, ends_at } => self.retire(now, group, ends_at),
            Event::Messages(messages) => {
                for message in messages {
                    if let Err(fault) = self.vet(&message) {
                        return self.distrust(&message, fault);
                    }
                    self.receive(now, message);
                }
            }
            Event::PeerSeen { member, address } => {
                self.turn.peers |= self.addresses.seen(member, address);
            }
            Event::Unreachable(member) => {
                let of_it = |(_, group): &(&GroupId, &Group)| group.soft.config.contains(member);
                let groups: Vec<_> = self.groups.iter().filter(of_it).map(|(id, _)| *id).collect();
                for id in groups {
                    self.step(now, id, Input::Unreachable(member));
                }
            }
            Event::StoreStands(stands) => {
                self.store_stands = stands;
                self.tell_stalls(now);
            }
            Event::Written(token) => {
                // A token covers all earlier ones.
                let later = self.writes.split_off(&WriteToken(token.0 + 1));
                let durable = std::mem::replace(&mut self.writes, later).into_values();
                for (id, seq) in durable.flat_map(|write| write.persists) {
                    self.step(now, id, Input::Persisted(seq));
                }
                self.turn.touched.append(&mut self.waiting);
            }
            Event::Applied { group, position } => self.applied(now, group, position),
            Event::Members { group, table } => {
                self.addresses.applied(group, table);
                self.turn.peers = true;
            }
            Event::Checkpointed { group, position } => self.checkpointed(now, group, position, self.config.cut),
            Event::DropTail { group, position } => {
                let policy = TruncationPolicy {
                    tail_entries: 0,
                    step_entries: 1,
                    ..self.config.cut
                };
                self.checkpointed(now, group, position, policy);
            }
            Event::SnapshotBegun { group, to, covers } => self.step(now, group, Input::SnapshotBegun { to, covers }),
            Event::Forgotten { group, up_to } => self.step(now, group, Input::Forgotten(up_to)),
            Event::SnapshotSent { group, to, covered } => self.step(now, group, Input::SnapshotSent { to, covered }),
            Event::SnapshotReceived {
                group,
                from,
                term,
                meta,
            } => {
                let message = Message {
                    group,
                    from,
                    to: self.config.me,
                    term,
                    body: Body::Snapshot { meta: meta.clone() },
                };
                if let Err(fault) = self.vet(&message) {
                    self.turn.effects.push(Effect::Discard { group, meta });
                    return self.distrust(&message, fault);
                }
                let before = self.turn.effects.len();
                self.step(now, group, Input::Message(message));
                let taken = self.turn.effects[before..]
                    .iter()
                    .any(|effect| matches!(effect, Effect::Install { .. }));
                if !taken {
                    Mark::SnapshotDiscarded.hit();
                    self.turn.effects.push(Effect::Discard { group, meta });
                }
            }
            Event::Installed { group, meta } => {
                if let Some(found) = self.groups.get_mut(&group) {
                    found.installed(&meta);
                    self.snapshot_hides_proposals(group);
                    self.step(now, group, Input::Installed(meta.clone()));
                    self.applied(now, group, meta.position);
                }
            }
        }
    }

    fn receive(&mut self, now: Now, message: Message) {
        if message.to == self.config.me && message.from != self.config.me {
            self.hear_node(now, &message);
        }
        // A snapshot counts only when it is complete, as `SnapshotReceived`. Signs of life are for multi-Raft, not for
        // a core.
        let for_core = !matches!(message.body, Body::Snapshot { .. } | Body::Alive { .. });
        if !for_core || message.to != self.config.me || message.from == self.config.me {
            return;
        }
        if self.groups.get(&message.group).is_some_and(Group::is_paused) {
            return;
        }
        let message = match self.keep_for_stamps(message) {
            Some(message) => message,
            None => return,
        };
        if matches!(message.body, Body::Forward { .. })
            && (self.is_transferring(message.group) || self.gated(now, message.group))
            && let Some(group) = self.groups.get_mut(&message.group)
        {
            let bytes = forwarded_bytes(&message);
            if group.forwarded_bytes + bytes <= FORWARDED_BYTES_MAX {
                group.forwarded_bytes += bytes;
                group.forwarded.push(message);
                return;
            }
        }
        self.step(now, message.group, Input::Message(message));
    }

    fn distrust(&mut self, message: &Message, fault: InvalidMessage) {
        self.turn.effects.push(Effect::Distrust {
            peer: message.from,
            group: message.group,
            fault,
        });
    }

    fn applied(&mut self, now: Now, id: GroupId, position: LogPosition) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let (answered, ready) = group.applied(position);
        for request in answered {
            self.requests.remove(request);
        }
        for (request, done) in ready {
            if self.requests.remove(request).is_some() {
                self.turn.complete(request, Ok(done));
            }
        }
        self.step(now, id, Input::Applied(position.index));
    }

    fn checkpointed(&mut self, now: Now, id: GroupId, position: LogPosition, policy: TruncationPolicy) {
        let Some(group) = self.groups.get(&id) else { return };
        let allowance = self.log_budget.allowance(id, group.raft.view().log_bytes);
        let policy = TruncationPolicy {
            log_bytes_max: policy.log_bytes_max.min(allowance),
            ..policy
        };
        let cut = group.cut(now, policy, position);
        if let Some((up_to, keep_after)) = cut {
            Mark::LogCut.hit();
            self.step(now, id, Input::Archive { up_to, keep_after });
        }
        let Some(group) = self.groups.get(&id) else { return };
        self.log_budget.record(id, group.raft.view().log_bytes);
        if let Some((_, keep_after)) = cut {
            self.turn.effects.push(Effect::Compact {
                group: id,
                up_to: group.raft.log_start(),
                keep_after,
            });
        }
    }

    /// Tells all groups when the node's log stalls. Entries are applied only once they are durable here, so no state
    /// machine of this node continues then. A group that has many writes finds out by itself. But the leader of a new
    /// shard may wait for the shard map to name its sequencer, and its group has no writes until then.
    fn watch_log(&mut self, now: Now) {
        let patience = self.config.heartbeat_interval * LOG_STALL_HEARTBEATS;
        let oldest = self.writes.first_key_value();
        let stands = oldest.is_some_and(|(_, write)| now.since(write.since) >= patience);
        if std::mem::replace(&mut self.log_stands, stands) != stands && !self.store_stands {
            self.tell_stalls(now);
        }
    }

    fn schedule(&mut self, id: GroupId) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let at = group.wake_at();
        if group.scheduled != at {
            if let Some(before) = group.scheduled {
                self.due.remove(&(before, id));
            }
            if let Some(at) = at {
                self.due.insert((at, id));
            }
            group.scheduled = at;
        }
    }

    /// Collects the effects of the turn.
    fn finish(&mut self, now: Now) -> Result<Vec<Effect>, MultiRaftError> {
        if let Some(error) = self.turn.fatal.take() {
            return Err(error);
        }
        let mut effects = std::mem::take(&mut self.turn.effects);
        for (to, messages) in std::mem::take(&mut self.turn.sends) {
            let messages = coalesce(messages);
            effects.push(Effect::Send { to, messages });
        }
        let writes = std::mem::take(&mut self.turn.writes);
        if !writes.is_empty() {
            self.token.0 += 1;
            let write = LogWrite {
                since: now,
                persists: std::mem::take(&mut self.turn.persists),
            };
            self.writes.insert(self.token, write);
            effects.push(Effect::Write {
                token: self.token,
                writes,
            });
        }
        if std::mem::take(&mut self.turn.peers) {
            effects.push(Effect::Peers(self.addresses.peers()));
        }
        Ok(effects)
    }
}
