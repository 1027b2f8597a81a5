//! One group inside multi-Raft.

use super::Participation;
use super::revision_allocation::RevisionAllocation;
use crate::effect::{Done, WriteToken};
use crate::envelope::Envelope;
use crate::log_budget::ApplyBacklog;
use crate::log_truncation::{LogFacts, TruncationPolicy, compact_to, needed_after};
use althing_raft::Raft;
use althing_raft::entry::{ConfigState, ConfigStep, Entry, Payload, SnapshotMeta};
use althing_raft::ids::{Index, LogPosition, Now, Term};
use althing_raft::io::{RequestId, Role, SoftState};
use althing_raft::message::Message;
use althing_raft::mutant::Mutant;
use althing_raft::roster::Footprint;
use althing_store::codec::ends_batch;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The log writes that new commands wait for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gate {
    /// This write and all earlier ones.
    pub(super) last: WriteToken,
    /// The latest end of the wait.
    pub(super) until: Now,
}

/// One group: its Raft core, and the requests that wait for it.
pub(super) struct Group {
    pub(super) raft: Raft,
    pub(super) soft: SoftState,
    pub(super) participation: Participation,
    /// The last entry that the state machine has applied.
    pub(super) applied: LogPosition,
    /// The configuration as of the last entry handed to the state machine.
    pub(super) config: ConfigState,
    /// Proposals in their envelopes that wait for a leader or for the end of the turn.
    pub(super) held: Vec<(RequestId, Bytes)>,
    pub(super) held_bytes: usize,
    /// Commands that followers forwarded and that wait for a log write or a transfer under way.
    pub(super) forwarded: Vec<Message>,
    pub(super) forwarded_bytes: usize,
    /// Set while new commands wait for log writes under way.
    pub(super) gate: Option<Gate>,
    /// Proposals that the core refused are not retried before this time.
    pub(super) hold_until: Now,
    /// The same for reads.
    pub(super) read_hold_until: Now,
    /// Reads that wait for a leader or for the end of the turn. Reads that the core has taken wait there.
    pub(super) reads: Vec<(RequestId, Footprint)>,
    pub(super) transfers: Vec<RequestId>,
    /// Commands that wait for revisions, in a sequenced group.
    pub(super) revision_allocation: RevisionAllocation,
    /// The newest entry that a new member must not apply: a split, seal or merge, because the other group is gone by
    /// now, or the removal of a member ([`TruncationPolicy::behind_removals`]). The log is compacted past it before a
    /// member is added.
    pub(super) reshaped: Index,
    /// Answers that wait until the state machine has applied an index.
    after_apply: BTreeMap<Index, Vec<(RequestId, Done)>>,
    /// Batches that the state machine is applying: last position, requests that it answers, bytes.
    applying: VecDeque<(LogPosition, Vec<RequestId>, usize)>,
    pub(super) backlog: ApplyBacklog,
    /// The core's next deadline.
    pub(super) deadline: Option<Now>,
    /// The group's deadline in multi-Raft's schedule.
    pub(super) scheduled: Option<Now>,
}

impl Group {
    pub(super) fn new(raft: Raft, applied: SnapshotMeta, backlog: ApplyBacklog) -> Self {
        Self {
            soft: raft.view().soft,
            participation: Participation::Full,
            raft,
            applied: applied.position,
            config: applied.config,
            held: Vec::new(),
            held_bytes: 0,
            forwarded: Vec::new(),
            forwarded_bytes: 0,
            gate: None,
            hold_until: Now::default(),
            read_hold_until: Now::default(),
            reads: Vec::new(),
            transfers: Vec::new(),
            revision_allocation: RevisionAllocation::default(),
            reshaped: Index::ZERO,
            after_apply: BTreeMap::new(),
            applying: VecDeque::new(),
            backlog,
            deadline: None,
            scheduled: None,
        }
    }

    pub(super) fn hold(&mut self, request: RequestId, envelope: Bytes) {
        self.held_bytes += envelope.len();
        self.held.push((request, envelope));
    }

    /// Drops a request that was answered.
    pub(super) fn forget(&mut self, request: RequestId) {
        self.held.retain(|(held, _)| *held != request);
        self.held_bytes = self.held.iter().map(|(_, envelope)| envelope.len()).sum();
        self.reads.retain(|(read, _)| *read != request);
        self.transfers.retain(|transfer| *transfer != request);
        self.revision_allocation.forget(request);
    }

    /// Requests that the state machine answers when it applies the batches that it was given.
    pub(super) fn answered_by_apply(&self) -> BTreeSet<RequestId> {
        let answers = self.applying.iter().flat_map(|(_, requests, _)| requests);
        answers.copied().collect()
    }

    /// The last entry that was handed to the state machine.
    pub(super) fn handed_out(&self) -> Index {
        let last = self.applying.back().map(|(last, ..)| last.index);
        last.unwrap_or_default().max(self.applied.index)
    }

    /// The term of that entry.
    pub(super) fn handed_term(&self) -> Term {
        self.applying.back().map_or(self.applied.term, |(last, ..)| last.term)
    }

    /// Records a batch that goes to the state machine.
    pub(super) fn handed(&mut self, last: LogPosition, answers: Vec<RequestId>, bytes: usize) {
        self.applying.push_back((last, answers, bytes));
        self.backlog.add(bytes);
    }

    /// Returns `done` if the state machine has applied `index`; otherwise keeps it until then.
    pub(super) fn after(&mut self, index: Index, request: RequestId, done: Done) -> Option<Done> {
        if index <= self.applied.index || (Mutant::ReadBeforeApply.active() && matches!(done, Done::Read { .. })) {
            return Some(done);
        }
        self.after_apply.entry(index).or_default().push((request, done));
        None
    }

    /// Returns the requests that the state machine has answered, and those that multi-Raft can answer now.
    pub(super) fn applied(&mut self, position: LogPosition) -> (Vec<RequestId>, Vec<(RequestId, Done)>) {
        assert!(
            position.index >= self.applied.index,
            "invariant: the state machine never goes back"
        );
        self.applied = position;
        let mut answered = Vec::new();
        while self
            .applying
            .front()
            .is_some_and(|(last, ..)| last.index <= position.index)
        {
            let (_, requests, bytes) = self.applying.pop_front().expect("invariant: just looked at");
            self.backlog.remove(bytes);
            answered.extend(requests);
        }
        let later = self.after_apply.split_off(&position.index.next());
        let ready = std::mem::replace(&mut self.after_apply, later)
            .into_values()
            .flatten()
            .collect();
        (answered, ready)
    }

    /// A snapshot was installed: its configuration replaces the one that was followed along the log.
    pub(super) fn installed(&mut self, meta: &SnapshotMeta) {
        self.config = meta.config.clone();
    }

    /// The last index that should leave memory, and the last one that should leave the disk, when the state machine
    /// holds `durable`. `None` if there is nothing to remove.
    pub(super) fn cut(&self, now: Now, policy: TruncationPolicy, durable: LogPosition) -> Option<(Index, Index)> {
        let view = self.raft.view();
        let slowest_active = view
            .progress
            .iter()
            .filter(|peer| peer.recent_active && !view.absent.contains(&peer.member))
            .map(|peer| peer.matched)
            .min();
        let facts = LogFacts {
            first: view.first,
            bytes: view.log_bytes,
            durable: if Mutant::CompactUndurable.active() {
                self.applied.index
            } else {
                durable.index
            },
            slowest_active,
        };
        let usual = compact_to(policy, facts);
        // Followers that answer must apply that entry from the log first: a snapshot instead would not create their
        // replica of the shard that was split off.
        let all_there = slowest_active.is_none_or(|slowest| slowest >= self.reshaped);
        let due = self.reshaped >= facts.first && self.reshaped <= facts.durable && all_there;
        let needed_after = needed_after(policy, now, &view.progress);
        match usual.max(due.then_some(self.reshaped)) {
            // A new member must not apply that entry, so the disk need not keep it either.
            Some(target) if self.reshaped <= target => Some((target, needed_after.max(self.reshaped))),
            Some(target) => Some((target, needed_after)),
            None => {
                let idle = view.oldest < view.first && needed_after >= view.oldest;
                idle.then(|| (view.first.prev(), needed_after))
            }
        }
    }

    /// Whether the log still holds an entry that a new member must not apply.
    pub(super) fn holds_reshaping(&self) -> bool {
        self.reshaped > self.raft.log_start().index
    }

    /// Finds the newest such entry in the log at start.
    pub(super) fn look_for_reshaping(&mut self, entries: &[Entry], behind_removals: bool) {
        let reshaping = |entry: &&Entry| match &entry.payload {
            Payload::Command(envelope) => {
                Envelope::decode(envelope.clone()).is_ok_and(|envelope| ends_batch(&envelope.command))
            }
            Payload::Config(change) => behind_removals && removes(&change.step),
            Payload::Noop | Payload::Reads(_) => false,
        };
        let newest = entries.iter().rev().find(reshaping);
        self.reshaped = newest.map_or(Index::ZERO, |entry| entry.index);
    }

    /// When the group needs a turn even without an event.
    pub(super) fn wake_at(&self) -> Option<Now> {
        let led = self.soft.leader.is_some();
        let held = !self.held.is_empty() || !self.forwarded.is_empty() && !self.raft.is_transferring();
        let open = self
            .gate
            .map_or(self.hold_until, |gate| gate.until.max(self.hold_until));
        let hold = (led && held).then_some(open);
        let read = (led && !self.reads.is_empty()).then_some(self.read_hold_until);
        let ask = (self.soft.role == Role::Leader).then(|| self.revision_allocation.ask_deadline());
        let ask = ask.flatten();
        self.deadline.into_iter().chain(hold).chain(read).chain(ask).min()
    }
}

/// Whether a change may remove a member.
pub(super) fn removes(step: &ConfigStep) -> bool {
    match step {
        ConfigStep::AddLearner(_) | ConfigStep::Promote(_) => false,
        ConfigStep::Remove(_) | ConfigStep::EnterJoint(_) | ConfigStep::LeaveJoint => true,
    }
}
