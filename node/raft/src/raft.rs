//! State machine of one group: dispatches inputs, and computes the output at the end of each step.

use crate::entry::{ConfigState, Entry, HardState, Payload, ReadLeaseState, SnapshotMeta};
use crate::hibernate::Hibernation;
use crate::ids::{Index, LogPosition, MemberId, Now, Term};
use crate::io::{
    Config, DropReason, Input, Output, Persist, PersistSeq, ProgressView, RequestId, Role, SoftState, Start, View,
};
use crate::leader_roster::LeaderRoster;
use crate::log::Log;
use crate::mark::Mark;
use crate::message::{Body, Message};
use crate::mutant::Mutant;
use crate::progress::{Flow, Progress};
use crate::read::Reads;
use crate::read_gate::ReadGate;
use crate::read_lease::ReadLease;
use crate::rng::Rng;
use crate::roster::{DRIFT_PPM_MAX, DRIFT_PPM_MIN, ReadsState};
use crate::stall::Stall;
use crate::step_scope::{ALL_FOLLOWERS, StepScope};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A leadership transfer in progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    pub(crate) to: MemberId,
    pub(crate) deadline: Now,
    /// `TimeoutNow` was sent.
    pub(crate) told: bool,
    /// The caller named no successor, so any other voter will do.
    pub(crate) to_any: bool,
}

/// A write in progress, and what it makes durable.
#[derive(Clone, Copy, Debug)]
struct Write {
    seq: PersistSeq,
    asked: Now,
    /// End of the log.
    last: LogPosition,
    commit: Index,
    /// Term at the time of the write; the vote of that term is written with it.
    term: Term,
    lease: ReadLeaseState,
}

/// Consensus of one group at one member. The crate's documentation lists the duties of the caller.
#[derive(Debug)]
pub struct Raft {
    pub(crate) config: Config,
    pub(crate) rng: Rng,
    pub(crate) now: Now,

    pub(crate) term: Term,
    pub(crate) vote: Option<MemberId>,
    pub(crate) role: Role,
    pub(crate) leader: Option<MemberId>,
    pub(crate) members: ConfigState,
    /// See [`Self::rely_on_survivors`].
    pub(crate) survivors: Option<BTreeSet<MemberId>>,
    /// How reads are to be answered, as of the last entry handed out for apply.
    pub(crate) reads_state: ReadsState,

    pub(crate) log: Log,
    pub(crate) commit: Index,
    /// Last entry handed out for apply. Configuration changes up to here are in force.
    pub(crate) emitted: Index,
    pub(crate) applied: Index,
    pub(crate) installing: Option<SnapshotMeta>,

    pub(crate) election_deadline: Option<Now>,
    pub(crate) last_contact: Option<Now>,
    pub(crate) heartbeat_deadline: Now,
    pub(crate) is_busy: bool,
    /// See [`Raft::set_apply_backlog_share`].
    pub(crate) apply_backlog_share: usize,
    pub(crate) quorum_deadline: Now,
    /// At a leader: when to tell followers the commit index, unless an append does so before.
    pub(crate) news_at: Option<Now>,
    pub(crate) ballots: BTreeMap<MemberId, bool>,
    pub(crate) progress: BTreeMap<MemberId, Progress>,
    /// First entry of this leader. No read is answered before it commits (pitfall P1).
    pub(crate) term_start: Index,
    pub(crate) transfer: Option<Transfer>,
    /// At a leader: until this moment a successor that was told to campaign may be elected, even if the transfer was
    /// replaced or declined since (pitfall P23).
    pub(crate) heir_until: Option<Now>,
    /// The leader told this member to campaign. It keeps trying until this moment.
    pub(crate) stand_until: Option<Now>,
    pub(crate) reads: Reads,
    pub(crate) gate: ReadGate,
    pub(crate) lease: ReadLease,
    /// At a leader: the roster under which commits are counted.
    pub(crate) leader_roster: Option<LeaderRoster>,
    /// Whether to check if the roster must change.
    pub(crate) review_due: bool,
    /// When this leader last dropped a responder from the roster.
    pub(crate) demoted_at: Option<Now>,
    /// Last index that this member acknowledged to the leader of the present term.
    pub(crate) acknowledged: Index,
    pub(crate) hibernation: Hibernation,

    hard_state_written: HardState,
    persist_next: PersistSeq,
    persisted: PersistSeq,
    writes: VecDeque<Write>,
    pub(crate) stall: Stall,
    /// When the state machine last applied something, or last had nothing to apply.
    pub(crate) apply_moved_at: Now,
    /// The caller reports that the state machine stalls.
    pub(crate) store_stands: bool,
    /// Commit index that would survive a restart.
    commit_durable: Index,
    /// That of the last write that has ended.
    written_term: Term,
    /// A committed configuration change that waits until the commit index is durable.
    config_waits: Option<Index>,
    /// This member leads, and the next change to be handed out ends its vote.
    pub(crate) resigns: bool,
    reset_to: Option<LogPosition>,
    /// Set when this member has lost entries that it had acknowledged; it then takes no further part. Holds the last
    /// index that it had acknowledged, as far as it knows.
    pub(crate) lost: Option<Index>,
    /// This member has reported to its present leader that it lacks acknowledged entries.
    pub(crate) loss_reported: bool,
    /// See [`Start::UNUSED_LOG`].
    pub(crate) is_unused: bool,
    /// Messages that wait for a write (pitfall P7).
    pub(crate) held: VecDeque<(PersistSeq, Message)>,
    /// Messages that wait for the write that this step is about to request.
    pub(crate) held_now: Vec<Message>,
    reported_soft_state: Option<SoftState>,
    pub(crate) out: Output,
}

impl Raft {
    /// Starts a group from its WAL and its state machine. Handle the output like any other: it may have entries to
    /// apply, which are committed but not known to be applied.
    ///
    /// If nothing is applied and the log begins later, the member [lacks its state](Self::lacks_state).
    ///
    /// # Panics
    /// If the parts contradict each other: the log has a hole, or another applied index lies before it. If the drift
    /// bound is out of range.
    pub fn new(config: Config, start: Start, now: Now) -> (Self, Output) {
        assert!(
            (DRIFT_PPM_MIN..=DRIFT_PPM_MAX).contains(&config.drift_ppm),
            "a drift bound of {} ppm is out of range",
            config.drift_ppm
        );
        let is_unused = start.log_start == Start::UNUSED_LOG;
        let log_start = if is_unused {
            LogPosition::default()
        } else {
            start.log_start
        };
        let mut log = Log::recovered(log_start, start.entries);
        let at = start.applied.position;
        let applied = at.index;
        let lacks_state = applied < log.start().index;
        assert!(
            !lacks_state || start.applied == SnapshotMeta::default(),
            "applied index {applied} lies before the log, which begins at {}: the state machine must be rebuilt first",
            log.first_index(),
        );
        // A crash between installing a snapshot and resetting the log leaves a log that ends before the snapshot or
        // contradicts it. What is applied is committed, so the log is reset (pitfall P15).
        let behind_snapshot = !lacks_state && !log.contains(at);
        if behind_snapshot {
            Mark::BootBehindSnapshot.hit();
            log.reset(at);
        }
        // What is applied was committed, even if the last hard state has a lower commit index (pitfall P16).
        let known = start.hard_state.commit;
        let commit = if Mutant::CommitBelowApplied.active() {
            known
        } else {
            known.max(applied)
        };
        let floor = if lacks_state { log.start().index } else { Index::ZERO };
        let commit = commit.clamp(floor, log.last_index());
        if known < applied {
            Mark::BootCommitRaised.hit();
        }
        let members = (!lacks_state).then_some(&start.applied.config);
        let lease = ReadLease::booted(start.hard_state.lease, members, config.id, now);
        let mut raft = Self {
            rng: Rng::new(config.seed),
            now,
            term: start.hard_state.term.max(log.last().term),
            vote: start.hard_state.vote,
            role: Role::Learner,
            leader: None,
            members: start.applied.config,
            survivors: None,
            reads_state: start.applied.reads,
            log,
            commit,
            emitted: if Mutant::ApplyAgain.active() {
                applied.prev()
            } else {
                applied
            },
            applied,
            installing: None,
            election_deadline: None,
            last_contact: None,
            heartbeat_deadline: now,
            is_busy: false,
            apply_backlog_share: usize::MAX,
            quorum_deadline: now,
            news_at: None,
            ballots: BTreeMap::new(),
            progress: BTreeMap::new(),
            term_start: Index::ZERO,
            transfer: None,
            heir_until: None,
            stand_until: None,
            reads: Reads::new(config.seed),
            gate: ReadGate::default(),
            lease,
            leader_roster: None,
            review_due: false,
            demoted_at: None,
            acknowledged: Index::ZERO,
            hibernation: Hibernation::new(now),
            hard_state_written: start.hard_state,
            persist_next: PersistSeq(1),
            persisted: PersistSeq(0),
            writes: VecDeque::new(),
            stall: Stall::default(),
            apply_moved_at: now,
            store_stands: false,
            commit_durable: commit,
            written_term: start.hard_state.term,
            config_waits: None,
            resigns: false,
            reset_to: behind_snapshot.then_some(at),
            lost: None,
            loss_reported: false,
            is_unused,
            held: VecDeque::new(),
            held_now: Vec::new(),
            reported_soft_state: None,
            out: Output::default(),
            config,
        };
        if raft.term > start.hard_state.term {
            raft.vote = None;
        }
        raft.settle_role();
        raft.emit();
        raft.reset_election_deadline();
        let me = raft.config.id;
        if raft.members.is_majority(|voter| voter == me) {
            // No other member can lead, so a single voter need not wait for the election timeout.
            raft.election_deadline = Some(now);
        }
        let out = raft.finish(None);
        (raft, out)
    }

    /// Handles one input. The caller reads the clock (`now`) after the input has arrived. `now` should never go
    /// backwards; if it does, the latest time seen counts and all leases are void.
    pub fn step(&mut self, now: Now, input: Input) -> Output {
        self.watch_clock(now);
        self.now = self.now.max(now);
        let scope = self.scope_of(&input);
        match input {
            Input::Tick => self.tick(),
            Input::Message(message) => self.receive(message),
            Input::Propose(commands) => self.propose(commands),
            Input::Forwarded(commands) => self.on_forward(commands),
            Input::ProposeConfig(request, change) => self.propose_config(request, change),
            Input::ProposeReads(request, change) => self.propose_reads(request, change),
            Input::Read(reads) => self.read(reads),
            Input::TransferLeader(to) => self.transfer_leader(to),
            Input::Campaign => self.campaign_early(),
            Input::Persisted(seq) => self.on_persisted(seq),
            Input::Applied(index) => self.on_applied(index),
            Input::Installed(meta) => self.on_installed(meta),
            Input::SnapshotSent { to, covered } => self.on_snapshot_sent(to, covered),
            Input::SnapshotBegun { to, covers } => self.on_snapshot_begun(to, covers),
            Input::Compact(index) => self.log.compact(index.min(self.applied)),
            Input::Archive { up_to, keep_after } => {
                let up_to = up_to.min(self.applied);
                self.log.archive(up_to, keep_after, self.config.append_bytes_max);
            }
            Input::Forgotten(index) => self.log.forgotten(index),
            Input::Silent(peer) => self.on_silent(peer),
            Input::Returned(peer) => self.on_returned(peer),
            Input::Unreachable(peer) => self.on_unreachable(peer),
            Input::VolumeLostEntries => self.retire_for_loss(self.log.last_index()),
            Input::StoreStands(stands) => self.store_stands = stands,
        }
        self.finish(scope.as_ref())
    }

    /// When `Input::Tick` is due next.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Now> {
        let role = if self.hibernation.asleep {
            None
        } else if self.role == Role::Leader {
            let transfer = self.transfer.map_or(self.quorum_deadline, |transfer| transfer.deadline);
            let demotion = self.demotion_deadline().unwrap_or(self.quorum_deadline);
            let beat = self.heartbeat_deadline.min(self.quorum_deadline);
            let news = self.news_at.unwrap_or(self.quorum_deadline);
            Some(beat.min(transfer).min(demotion).min(news))
        } else {
            self.election_deadline
        };
        let reads = self.reads.deadline().into_iter().chain(self.held_deadline());
        let reads = reads.chain(self.gather_deadline());
        role.into_iter().chain(reads).chain(self.lease_deadline()).min()
    }

    /// State of the group, for status pages and tests.
    #[must_use]
    pub fn view(&self) -> View {
        let progress = if self.role == Role::Leader {
            self.progress
                .iter()
                .map(|(&member, progress)| ProgressView {
                    member,
                    matched: progress.matched,
                    recent_active: progress.heard_within(self.config.election_timeout, self.now)
                        || self.sleeps_with(member),
                    snapshot: progress.flow == Flow::Snapshot,
                    refuses_snapshots: progress.refuses_snapshots(),
                    lost: progress.lost.is_some(),
                    covered: progress.matched.max(progress.covered),
                    last_heard: progress.last_heard,
                })
                .collect()
        } else {
            Vec::new()
        };
        View {
            soft: self.soft(),
            commit: self.commit,
            last: self.log.last(),
            first: self.log.first_index(),
            oldest: self.log.oldest().index.next(),
            log_bytes: self.log.bytes(),
            hibernates: self.hibernates(),
            absent: self.absent(),
            oldest_write_age: self.oldest_write_age(),
            apply_backlog_bytes: self.apply_backlog_bytes(),
            progress,
            lease: self.lease_view(),
        }
    }

    /// The entry at `index`; `None` if it is not in memory.
    #[must_use]
    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.log.get(index)
    }

    /// Position of the last entry.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        self.log.last()
    }

    /// Term, vote, commit index and promises, whether or not they are written yet.
    #[must_use]
    pub fn hard_state(&self) -> HardState {
        HardState {
            term: self.term,
            vote: self.vote,
            commit: self.commit,
            lease: self.lease.state,
        }
    }

    /// Position of the last entry that was removed from memory.
    #[must_use]
    pub fn log_start(&self) -> LogPosition {
        self.log.start()
    }

    pub(crate) fn soft(&self) -> SoftState {
        SoftState {
            role: self.role,
            leader: self.leader,
            term: self.term,
            config: self.members.clone(),
        }
    }

    /// Time of the next heartbeat. All groups of a node beat at the same moments, so that their messages to one peer
    /// leave together.
    pub(crate) fn next_beat(&self) -> Now {
        self.now.next_tick(self.heartbeat_interval())
    }

    pub(crate) fn writes_under_way(&self) -> bool {
        !self.writes.is_empty() || self.log.has_unwritten()
    }

    /// When the oldest write in progress was requested.
    pub(crate) fn oldest_write(&self) -> Option<Now> {
        self.writes.front().map(|write| write.asked)
    }

    pub(crate) fn is_voter(&self) -> bool {
        self.members.is_voter(self.config.id)
    }

    /// All members but this one.
    pub(crate) fn peers(&self) -> BTreeSet<MemberId> {
        let mut peers = self.members.members();
        peers.remove(&self.config.id);
        peers
    }

    pub(crate) fn drop_request(&mut self, request: RequestId, reason: DropReason) {
        self.out.dropped.push((request, reason));
    }

    pub(crate) fn message(&self, to: MemberId, term: Term, body: Body) -> Message {
        Message {
            group: self.config.group,
            from: self.config.id,
            to,
            term,
            body,
        }
    }

    /// Sends a message that promises nothing.
    pub(crate) fn send(&mut self, to: MemberId, body: Body) {
        self.send_at(to, self.term, body);
    }

    /// Sends a message with another term than the current one; pre-votes need that.
    pub(crate) fn send_at(&mut self, to: MemberId, term: Term, body: Body) {
        let message = self.message(to, term, body);
        self.out.messages.push(message);
    }

    /// Sends a message that promises something: it leaves once all writes requested so far are durable.
    pub(crate) fn send_durable(&mut self, to: MemberId, body: Body) {
        let message = self.message(to, self.term, body);
        self.held_now.push(message);
    }

    fn on_persisted(&mut self, seq: PersistSeq) {
        assert!(seq < self.persist_next, "write {seq:?} was never asked for");
        self.persisted = self.persisted.max(seq);
        let mut term_durable = None;
        let mut lease_durable = None;
        let mut term_asked = None;
        while let Some(write) = self.writes.front() {
            if write.seq > self.persisted {
                break;
            }
            self.log.persisted(write.last);
            self.commit_durable = self.commit_durable.max(write.commit);
            term_durable = Some(write.term);
            if std::mem::replace(&mut self.written_term, write.term) != write.term {
                term_asked = Some(write.asked);
            }
            lease_durable = Some(write.lease);
            self.writes.pop_front();
        }
        if term_durable == Some(self.term) {
            if let Some(asked) = term_asked {
                self.allow_for_slow_votes(self.now.since(asked));
            }
            self.own_vote_durable();
        }
        while let Some((number, _)) = self.held.front() {
            if *number > self.persisted {
                break;
            }
            let (_, message) = self.held.pop_front().expect("invariant: the front was just seen");
            // A promise made in an earlier term is of no use any more.
            if message.term == self.term {
                self.out.messages.push(message);
            } else {
                Mark::HeldPromiseDropped.hit();
            }
        }
        if let Some(durable) = lease_durable {
            self.lease_durable(durable);
        }
        if self.role == Role::Leader {
            self.advance_commit();
        }
    }

    fn on_applied(&mut self, index: Index) {
        assert!(
            index <= self.emitted,
            "index {index} was applied before it was handed out"
        );
        if index > self.applied {
            self.applied = index;
            self.apply_moved_at = self.now;
        }
    }

    /// The commit index that other members may learn. A leader first makes the commit of a configuration change
    /// durable: if only a member that the change removes knew of the commit, that member would no longer campaign, and
    /// its longer log would make it refuse every other candidate.
    pub(crate) fn commit_to_tell(&self) -> Index {
        self.config_waits.map_or(self.commit, Index::prev)
    }

    /// Hands out committed entries that are durable here, and puts their configuration changes in force. A change takes
    /// effect only when its commit is durable: a member that forgot a removal in a crash would need the vote of the
    /// removed member, perhaps for ever. A leader puts no change in force that ends its own vote: it transfers
    /// leadership first (pitfalls P10 and P12).
    fn emit(&mut self) {
        self.resigns = false;
        loop {
            let safe = if Mutant::ForgetfulChange.active() {
                self.commit
            } else {
                self.commit_durable
            };
            self.config_waits = self.log.first_config(self.emitted.max(safe).next(), self.commit);
            if self.config_waits.is_some() {
                Mark::ChangeWaitsForDisk.hit();
            }
            let ready = self.commit.min(self.log.stable().index);
            let mut to = self.config_waits.map_or(ready, |index| ready.min(index.prev()));
            // One change at a time: the entries after it are handed out under the new configuration.
            if let Some(change) = self.log.first_config(self.emitted.next(), to) {
                to = change;
                self.resigns = self.role == Role::Leader && self.survivors.is_none() && self.resigns_at(change);
                if self.resigns {
                    to = change.prev();
                }
            }
            // While a snapshot is being installed, nothing is handed out: the snapshot contains these entries, and they
            // would reach the state machine after it.
            if to <= self.emitted || self.installing.is_some() || self.lacks_state() {
                return;
            }
            let entries: Vec<Entry> = self.log.range(self.emitted.next(), to).cloned().collect();
            assert!(
                entries.first().map(|entry| entry.index) == Some(self.emitted.next()),
                "entry {} is to be applied, but the log begins at {}",
                self.emitted.next(),
                self.log.first_index(),
            );
            if self.applied == self.emitted {
                self.apply_moved_at = self.now;
            }
            self.emitted = to;
            for entry in &entries {
                match &entry.payload {
                    Payload::Noop => self.review_due = true,
                    Payload::Command(_) => {}
                    Payload::Config(change) => {
                        self.apply_config(&change.step, entry.index);
                        self.review_due = true;
                    }
                    Payload::Reads(change) => {
                        self.reads_state = ReadsState {
                            spec: change.spec.clone(),
                            index: entry.index,
                        };
                        self.review_due = true;
                    }
                }
            }
            self.out.apply.extend(entries);
            if self.role == Role::Leader {
                // The new configuration may need fewer copies for a commit, and fewer members to confirm a read round.
                self.advance_commit();
                self.confirm_rounds();
            }
        }
    }

    fn resigns_at(&self, index: Index) -> bool {
        match self.log.get(index).map(|entry| &entry.payload) {
            Some(Payload::Config(change)) => self.resigns_by(&change.step, index),
            Some(Payload::Noop | Payload::Command(_) | Payload::Reads(_)) | None => false,
        }
    }

    fn finish(&mut self, scope: Option<&StepScope>) -> Output {
        self.emit();
        self.stand();
        self.review_roster();
        self.settle_roster();
        self.settle_held();
        self.reads_ready();
        if self.role == Role::Leader {
            if self.resigns && self.transfer.is_none() {
                self.transfer_leader(None);
            }
            self.leave_joint();
            self.remove_lost();
            let followers = self.concerned(scope);
            self.replicate(followers.clone());
            self.tell_commit(followers);
        }
        self.renew();
        self.persist();
        let same = self.reported_soft_state.as_ref().is_some_and(|said| {
            (said.role, said.leader, said.term, said.config.index)
                == (self.role, self.leader, self.term, self.members.index)
                && (self.concerned(scope) != ALL_FOLLOWERS || said.config == self.members)
        });
        if !same {
            self.reported_soft_state = Some(self.soft());
            self.out.changed.clone_from(&self.reported_soft_state);
        }
        assert!(
            self.emitted <= self.commit && self.commit <= self.log.last_index(),
            "commit index beyond the log"
        );
        let mut out = std::mem::take(&mut self.out);
        out.next_deadline = self.next_deadline();
        out
    }

    fn persist(&mut self) {
        if self.is_unused && self.log.last_index() > Index::ZERO {
            self.is_unused = false;
            self.reset_to.get_or_insert_default();
        }
        let hard_state = self.hard_state();
        let leased = hard_state.lease != self.hard_state_written.lease;
        let voted = (hard_state.term, hard_state.vote) != (self.hard_state_written.term, self.hard_state_written.vote);
        let config_waits = self
            .config_waits
            .is_some_and(|index| index > self.hard_state_written.commit);
        if voted || leased || config_waits || self.log.has_unwritten() || self.reset_to.is_some() {
            let seq = self.persist_next;
            self.persist_next = PersistSeq(seq.0 + 1);
            // The commit index is written along with other changes. It is a hint, and needs a write of its own only for
            // a configuration change.
            let hard_state = (hard_state != self.hard_state_written).then_some(hard_state);
            if let Some(state) = hard_state {
                assert!(state.term >= self.hard_state_written.term, "terms never go backwards");
                self.hard_state_written = state;
            }
            let entries = self.log.take_unwritten();
            let (last, commit, term, lease) = (self.log.last(), self.commit, self.term, self.lease.state);
            self.writes.push_back(Write {
                seq,
                asked: self.now,
                last,
                commit,
                term,
                lease,
            });
            self.out.persist = Some(Persist {
                seq,
                hard_state,
                entries,
                reset_to: self.reset_to.take(),
            });
        }
        let latest = PersistSeq(self.persist_next.0 - 1);
        for message in self.held_now.drain(..) {
            if self.persisted >= latest {
                self.out.messages.push(message);
            } else {
                self.held.push_back((latest, message));
            }
        }
    }

    fn on_installed(&mut self, meta: SnapshotMeta) {
        let Some(expected) = self.installing.take() else {
            return;
        };
        assert!(
            expected.position == meta.position,
            "another snapshot was installed than was offered"
        );
        if self.lacks_state() && self.log.contains(meta.position) {
            self.commit_durable = self.commit_durable.max(meta.position.index);
            return self.on_state_restored(meta);
        }
        assert!(
            meta.position.index > self.commit,
            "appends are refused while a snapshot is installed"
        );
        // Log, membership and commit index change in one step (pitfall P13).
        self.log.reset(meta.position);
        self.reset_to = Some(meta.position);
        self.commit = meta.position.index;
        self.commit_durable = meta.position.index;
        self.emitted = meta.position.index;
        self.applied = meta.position.index;
        if !Mutant::SnapshotWithoutMembers.active() {
            self.members = meta.config;
        }
        self.reads_state = meta.reads;
        self.settle_role();
        if let Some(leader) = self.leader {
            self.send_accepted(leader, meta.position.index);
        }
    }
}
