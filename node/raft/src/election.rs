//! Terms, votes, timeouts and leadership transfer (Raft paper, section 5.2; Raft thesis, sections 3.10 and 9.6).

use crate::entry::Payload;
use crate::ids::{Index, LogPosition, MemberId, Term};
use crate::io::{DropReason, RequestId, Role};
use crate::lost_state::FOLLOWER_SNAPSHOT_TERM;
use crate::mark::Mark;
use crate::message::{Body, Message};
use crate::mutant::Mutant;
use crate::progress::Progress;
use crate::raft::{Raft, Transfer};
use crate::stall::Stall;
use std::time::Duration;

/// A vote is slow if its write takes one part in so many of the election timeout.
const SLOW_VOTE_PARTS: u32 = 4;

impl Raft {
    /// Makes this member a learner or a follower, as the configuration says. The term stays.
    pub(crate) fn settle_role(&mut self) {
        if matches!(self.role, Role::Learner | Role::Follower) {
            self.role = if self.is_voter() { Role::Follower } else { Role::Learner };
        }
    }

    pub(crate) fn reset_election_deadline(&mut self) {
        let known = (!self.members.voters.is_empty() || self.leader.is_some()) && self.lost.is_none();
        self.election_deadline = known.then(|| {
            let jitter = self.rng.within(self.config.election_timeout);
            self.now.after(self.config.election_timeout).after(jitter)
        });
    }

    pub(crate) fn become_follower(&mut self, term: Term, leader: Option<MemberId>) {
        assert!(term >= self.term, "terms never go backwards");
        if term > self.term {
            self.term = term;
            self.vote = None;
            self.acknowledged = Index::ZERO;
        }
        self.leader_roster = None;
        self.survivors = None;
        self.loss_reported = false;
        self.stall = Stall::default();
        let led = self.role == Role::Leader;
        self.role = Role::Follower;
        self.settle_role();
        self.leader = leader;
        self.hibernation.forget();
        self.stand_until = None;
        self.ballots.clear();
        self.progress.clear();
        self.transfer = None;
        self.heir_until = None;
        if led {
            self.reads_lose_leadership();
        }
        if leader.is_none() {
            self.last_contact = None;
        }
        self.reset_election_deadline();
    }

    pub(crate) fn heard_leader(&mut self, leader: MemberId) {
        if self.leader != Some(leader) || !matches!(self.role, Role::Follower | Role::Learner) {
            assert!(
                self.role != Role::Leader,
                "two leaders in term {}: {} and {leader} (Raft's election safety is broken)",
                self.term,
                self.config.id
            );
            self.become_follower(self.term, Some(leader));
        }
        self.hibernation.asleep = false;
        self.last_contact = Some(self.now);
        self.reset_election_deadline();
    }

    /// Whether a leader was heard so recently that a vote for another member would only disturb it (Raft thesis,
    /// section 4.2.3).
    fn in_lease(&self) -> bool {
        match self.role {
            Role::Leader => true,
            // While the group hibernates, signs of life of the leader's node count as heartbeats.
            Role::Learner | Role::Follower if self.hibernation.asleep => true,
            Role::Learner | Role::Follower | Role::PreCandidate | Role::Candidate => {
                self.leader.is_some()
                    && self
                        .last_contact
                        .is_some_and(|heard| self.now.since(heard) < self.config.election_timeout)
            }
        }
    }

    pub(crate) fn tick(&mut self) {
        if self.hibernation.asleep {
            // While the group hibernates, only reads that wait for an answer can be due.
        } else if self.role == Role::Leader {
            self.tick_leader();
        } else if self.election_deadline.is_some_and(|deadline| deadline <= self.now) {
            self.leader = None;
            self.last_contact = None;
            if self.may_campaign() {
                self.campaign(Campaign::PreVote);
            } else {
                self.reset_election_deadline();
            }
        }
        self.reads_expire();
    }

    fn tick_leader(&mut self) {
        if self.quorum_deadline <= self.now {
            let active = self.is_quorum(|voter| {
                voter == self.config.id
                    || self
                        .progress
                        .get(&voter)
                        .is_some_and(|progress| progress.heard_within(self.config.election_timeout, self.now))
            });
            if !active {
                Mark::QuorumLost.hit();
                self.become_follower(self.term, None);
                return;
            }
            self.quorum_deadline = self.now.after(self.config.election_timeout);
        }
        if self.transfer.is_some_and(|transfer| transfer.deadline <= self.now) {
            Mark::TransferTimedOut.hit();
            self.transfer = None;
        }
        if self.heartbeat_deadline <= self.now {
            self.beat();
            self.repeat_roster();
            self.probe_stalled();
            self.note_progress();
            self.watch_disk();
            self.review_due = true;
        } else if self.demotion_deadline().is_none() {
            // A responder has been silent for too long, or there is no responder.
            self.review_due = true;
        }
    }

    /// A candidate waits while a committed configuration change is not handed out yet (pitfall P8), and
    /// while a snapshot replaces its log.
    fn may_campaign(&self) -> bool {
        let waits = self.log.first_config(self.emitted.next(), self.commit).is_some();
        if waits {
            Mark::CampaignWaitsForChange.hit();
        }
        self.may_lead() && self.installing.is_none() && self.lost.is_none() && !waits && !self.cannot_promise()
    }

    pub(crate) fn campaign_early(&mut self) {
        let waits = match self.role {
            Role::Follower | Role::PreCandidate => self.leader.is_none(),
            Role::Learner => self.survivors.is_some(),
            Role::Candidate | Role::Leader => false,
        };
        if waits && self.may_campaign() {
            self.campaign(Campaign::PreVote);
        }
    }

    fn campaign(&mut self, kind: Campaign) {
        self.leader = None;
        self.hibernation.asleep = false;
        self.stand_until = None;
        self.last_contact = None;
        self.ballots.clear();
        let (term, body) = match kind {
            Campaign::PreVote => {
                self.role = Role::PreCandidate;
                (self.term.next(), Body::PreVote { last: self.log.last() })
            }
            Campaign::Vote { transfer } => {
                self.role = Role::Candidate;
                self.term = self.term.next();
                self.vote = Some(self.config.id);
                self.acknowledged = Index::ZERO;
                (
                    self.term,
                    Body::Vote {
                        last: self.log.last(),
                        transfer,
                    },
                )
            }
        };
        self.reset_election_deadline();
        match kind {
            Campaign::PreVote => {
                self.ballots.insert(self.config.id, true);
            }
            // The candidate's own vote counts once it is durable (`own_vote_durable`). A single voter that led on a
            // vote which a crash forgets would lead the same term twice, with different logs, and its learners would
            // accept both.
            Campaign::Vote { .. } if Mutant::LeadBeforePersist.active() => {
                self.ballots.insert(self.config.id, true);
            }
            Campaign::Vote { .. } => {}
        }
        for peer in self.electorate() {
            if peer != self.config.id {
                match kind {
                    Campaign::PreVote => self.send_at(peer, term, body.clone()),
                    // The candidate's own vote must be durable before it asks for others.
                    Campaign::Vote { .. } if Mutant::AskBeforePersist.active() => self.send(peer, body.clone()),
                    Campaign::Vote { .. } => self.send_durable(peer, body.clone()),
                }
            }
        }
        self.count_ballots();
    }

    /// An election takes two writes in a row: the candidate's vote, and then those of the others. With slow disks it would time
    /// out again and again. So the time that this member's vote `took` does not count, and a candidate allows the others as much.
    pub(crate) fn allow_for_slow_votes(&mut self, took: Duration) {
        if self.leader.is_some() || self.vote.is_none() || took < self.config.election_timeout / SLOW_VOTE_PARTS {
            return;
        }
        let writes = if self.role == Role::Candidate { 2 } else { 1 };
        let longer = took.min(self.config.election_timeout) * writes;
        self.election_deadline = self.election_deadline.map(|deadline| deadline.after(longer));
    }

    /// The vote of this candidate for itself is durable and counts from now on.
    pub(crate) fn own_vote_durable(&mut self) {
        if self.role == Role::Candidate && !self.ballots.contains_key(&self.config.id) {
            self.ballots.insert(self.config.id, true);
            self.count_ballots();
        }
    }

    fn count_ballots(&mut self) {
        let granted = |voter| self.ballots.get(&voter) == Some(&true);
        let open = |voter| self.ballots.get(&voter) != Some(&false);
        if self.is_quorum(granted) {
            match self.role {
                Role::PreCandidate => self.campaign(Campaign::Vote { transfer: false }),
                Role::Candidate => self.become_leader(),
                Role::Learner | Role::Follower | Role::Leader => {}
            }
        } else if !self.is_quorum(open) {
            let term = self.term;
            self.become_follower(term, None);
        }
    }

    fn become_leader(&mut self) {
        assert!(self.may_lead(), "invariant: a candidate has a vote (pitfall P8)");
        self.role = Role::Leader;
        self.leader = Some(self.config.id);
        self.transfer = None;
        self.stall = Stall::default();
        self.ballots.clear();
        let next = self.log.last_index().next();
        self.progress = self
            .peers()
            .into_iter()
            .map(|peer| (peer, Progress::new(next, self.now)))
            .collect();
        self.quorum_deadline = self.now.after(self.config.election_timeout);
        self.heartbeat_deadline = self.next_beat();
        self.hibernation.forget();
        self.wake();
        self.term_start = self.log.push(self.term, Payload::Noop);
        self.open_term();
        self.reads_gain_leadership();
    }

    pub(crate) fn receive(&mut self, message: Message) {
        assert!(
            message.group == self.config.group,
            "a message for group {} reached another",
            message.group
        );
        if message.to != self.config.id || message.from == self.config.id {
            return;
        }
        if let Some(acknowledged) = self.lost {
            self.answer_retired(&message, acknowledged);
            return;
        }
        if self.hibernation.asleep {
            self.wake_by(&message.body);
        }
        if let Body::Committed { position } = message.body {
            self.on_committed(position);
            return;
        }
        if let (Body::Snapshot { meta }, FOLLOWER_SNAPSHOT_TERM) = (&message.body, message.term) {
            self.restore_state(meta);
            return;
        }
        if message.term > self.term && !self.accept_higher_term(&message) {
            return;
        }
        if message.term < self.term {
            self.answer_lower_term(&message);
            return;
        }
        if let Some(progress) = self.progress.get_mut(&message.from)
            && !matches!(message.body, Body::LostEntries { retired: true, .. })
        {
            progress.last_heard = self.now;
            self.on_returned(message.from);
        }
        let from = message.from;
        match message.body {
            Body::PreVote { last } => self.on_pre_vote(from, message.term, last),
            // A grant in the present term belongs to an earlier campaign and must not count for this one (pitfall P4).
            Body::PreVoteReply { granted: true } => Mark::StalePreVoteGrant.hit(),
            Body::PreVoteReply { granted: false } => {
                self.on_ballot(Role::PreCandidate, from, false);
                self.tell_committed(from);
            }
            Body::Committed { position } => self.on_committed(position),
            Body::Vote { last, .. } => self.on_vote(from, last),
            Body::VoteReply { granted } => self.on_ballot(Role::Candidate, from, granted),
            Body::Append { prev, entries, commit } => self.on_append(from, prev, entries, commit),
            Body::AppendAccepted { last, stamp } => {
                self.on_append_accepted(from, last);
                self.on_stamp(from, stamp);
            }
            Body::AppendRejected { rejected, hint } => self.on_append_rejected(from, rejected, hint),
            Body::Heartbeat { commit, round } => self.on_heartbeat(from, commit, round),
            Body::Hibernate { commit, idle_epoch } => self.on_hibernate(from, commit, idle_epoch),
            Body::Hibernating { idle_epoch } => self.on_hibernating(from, idle_epoch),
            Body::LostEntries {
                acknowledged,
                last,
                retired,
            } => self.on_lost_entries(from, acknowledged, last, retired),
            Body::Alive { .. } => {}
            Body::HeartbeatReply { round, stamp } => {
                self.on_heartbeat_reply(from, round);
                self.on_stamp(from, stamp);
            }
            Body::Snapshot { meta } => self.on_snapshot(from, meta),
            Body::TimeoutNow => self.on_timeout_now(from),
            Body::ReadIndex { request } => self.on_read_index(from, request),
            Body::ReadIndexReply { request, index } => self.on_read_index_reply(from, request, index),
            Body::Forward { commands } => self.on_forward(commands),
            Body::Roster { roster } => self.on_roster(from, roster),
            Body::LeaseRequest {
                ballot,
                sent,
                incarnation,
            } => self.on_lease_request(from, ballot, sent, incarnation),
            Body::LeaseGrant {
                ballot,
                sent,
                asker,
                incarnation,
            } => self.on_lease_grant(from, ballot, sent, asker, incarnation),
            Body::Revoke { below, incarnation } => self.on_revoke(from, below, incarnation),
            Body::Revoked { below, incarnation } => self.on_revoked(from, below, incarnation),
        }
    }

    /// Whether to go on with a message from a higher term. Pre-votes and their answers have rules of their own.
    fn accept_higher_term(&mut self, message: &Message) -> bool {
        match &message.body {
            // The term of a granted pre-vote is that of the planned election, which does not exist yet.
            Body::PreVoteReply { granted: true } => {
                self.on_granted_pre_vote(message.from, message.term);
                false
            }
            Body::PreVote { last } => {
                self.hear_candidate(message.from);
                if !self.in_lease() {
                    self.on_pre_vote(message.from, message.term, *last);
                }
                false
            }
            Body::Vote { transfer, .. } => {
                self.hear_candidate(message.from);
                if self.in_lease() && !transfer {
                    Mark::VoteRefusedInLease.hit();
                    return false;
                }
                self.become_follower(message.term, None);
                true
            }
            Body::Append { .. }
            | Body::Heartbeat { .. }
            | Body::Hibernate { .. }
            | Body::Snapshot { .. }
            | Body::Roster { .. } => {
                self.become_follower(message.term, Some(message.from));
                true
            }
            Body::PreVoteReply { granted: false }
            | Body::Committed { .. }
            | Body::VoteReply { .. }
            | Body::AppendAccepted { .. }
            | Body::AppendRejected { .. }
            | Body::HeartbeatReply { .. }
            | Body::Hibernating { .. }
            | Body::LostEntries { .. }
            | Body::TimeoutNow
            | Body::ReadIndex { .. }
            | Body::ReadIndexReply { .. }
            | Body::Forward { .. }
            | Body::LeaseRequest { .. }
            | Body::LeaseGrant { .. }
            | Body::Revoke { .. }
            | Body::Revoked { .. } => {
                self.become_follower(message.term, None);
                true
            }
            Body::Alive { .. } => false,
        }
    }

    /// Answers a message from a lower term. Without an answer the sender would stay in that term (pitfalls P4 and P5).
    fn answer_lower_term(&mut self, message: &Message) {
        match &message.body {
            Body::PreVote { .. } => {
                Mark::PreVoteOfLowerTerm.hit();
                self.send(message.from, Body::PreVoteReply { granted: false });
            }
            Body::Vote { .. } => self.send(message.from, Body::VoteReply { granted: false }),
            Body::Append { .. }
            | Body::Heartbeat { .. }
            | Body::Hibernate { .. }
            | Body::Snapshot { .. }
            | Body::Roster { .. } => {
                Mark::LowerTermLeaderAnswered.hit();
                self.send(message.from, Body::HeartbeatReply { round: 0, stamp: None });
            }
            // Giving up a promise is safe in every term, and the answer tells the sender the present one.
            Body::Revoke { below, incarnation } => self.on_revoke(message.from, *below, *incarnation),
            Body::PreVoteReply { .. }
            | Body::Committed { .. }
            | Body::VoteReply { .. }
            | Body::AppendAccepted { .. }
            | Body::AppendRejected { .. }
            | Body::HeartbeatReply { .. }
            | Body::Hibernating { .. }
            | Body::LostEntries { .. }
            | Body::TimeoutNow
            | Body::ReadIndex { .. }
            | Body::ReadIndexReply { .. }
            | Body::Forward { .. }
            | Body::LeaseRequest { .. }
            | Body::LeaseGrant { .. }
            | Body::Revoked { .. }
            | Body::Alive { .. } => {}
        }
    }

    /// Tells another member the commit index.
    ///
    /// A configuration is in force once it is known to be committed. So in a group without a leader, two members may
    /// use different configurations and need each other's votes. A member that was promoted and does not know it has
    /// the longer log, but may not campaign; another one may campaign, but is refused for its shorter log. Or members
    /// that left at the end of a joint configuration have longer logs than a new member that does not know of that end.
    /// Both situations last for ever unless the members tell each other their commit index (pitfalls P9 and P10).
    /// TiKV's raft-rs carries it in its vote messages.
    fn tell_committed(&mut self, to: MemberId) {
        let index = self.commit_to_tell();
        if let Some(term) = self.log.term_at(index)
            && !Mutant::CommitIsKeptSecret.active()
        {
            let position = LogPosition { term, index };
            self.send(to, Body::Committed { position });
        }
    }

    /// A leader ignores it, and so does a member whose log is being replaced by a snapshot.
    fn on_committed(&mut self, position: LogPosition) {
        let news = position.index > self.commit && self.log.contains(position);
        if news && self.role != Role::Leader && self.installing.is_none() {
            if self.leader.is_none() {
                Mark::CommitHeardWhileStanding.hit();
            }
            let stands = matches!(self.role, Role::PreCandidate | Role::Candidate);
            let changes = self.log.first_config(self.commit.next(), position.index).is_some();
            self.commit_to(position.index);
            if stands && changes && !Mutant::StandThroughChange.active() {
                // The votes so far may come from members that no longer decide, and this member may have lost its own
                // vote (pitfall P8). It campaigns again when the change has been handed out.
                Mark::StoodDownForChange.hit();
                self.become_follower(self.term, None);
            }
        }
    }

    fn on_pre_vote(&mut self, from: MemberId, term: Term, last: LogPosition) {
        // A grant changes nothing here, not even the election timeout (pitfall P4). A learner answers too: it may have
        // been promoted without knowing it (pitfall P9).
        let granted = term > self.term
            && !self.in_lease()
            && !self.may_have_forgotten()
            && !self.cannot_promise()
            && last.up_to_date_with(self.log.last());
        let reply_term = if granted { term } else { self.term };
        self.send_at(from, reply_term, Body::PreVoteReply { granted });
        if !granted {
            self.tell_committed(from);
        }
    }

    fn on_granted_pre_vote(&mut self, from: MemberId, term: Term) {
        if self.role == Role::PreCandidate && term == self.term.next() {
            self.ballots.insert(from, true);
            self.count_ballots();
        }
    }

    /// A replica with neither log nor configuration may belong to a member that was a voter, left the group and was added
    /// again. A candidate that knows nothing of that would take its vote for that of the old replica, which had acknowledged
    /// entries that this one lacks.
    fn may_have_forgotten(&self) -> bool {
        self.log.last() == LogPosition::default() && self.members.voting().is_empty() && !self.is_unused
    }

    fn on_vote(&mut self, from: MemberId, last: LogPosition) {
        let free = self.vote.is_none_or(|vote| vote == from) && self.leader.is_none() || Mutant::VoteTwice.active();
        let granted = free && !self.may_have_forgotten() && last.up_to_date_with(self.log.last());
        if granted {
            self.vote = Some(from);
            self.reset_election_deadline();
        }
        if granted && !Mutant::VoteBeforePersist.active() {
            self.send_durable(from, Body::VoteReply { granted });
        } else {
            self.send(from, Body::VoteReply { granted });
        }
    }

    fn on_ballot(&mut self, role: Role, from: MemberId, granted: bool) {
        if self.role == role {
            self.ballots.entry(from).or_insert(granted);
            self.count_ballots();
        }
    }

    pub(crate) fn transfer_leader(&mut self, to: Option<MemberId>) {
        if self.role != Role::Leader {
            return;
        }
        self.wake();
        let target = to.or_else(|| {
            // A voter that recently did not take leadership is the last choice: it may be unable to lead.
            let heirs = self.heirs();
            heirs
                .max_by_key(|(_, progress)| (!self.offered_lately(progress), progress.matched))
                .map(|(member, _)| member)
        });
        let Some(target) = target.filter(|to| *to != self.config.id && self.members.voters.contains(to)) else {
            return;
        };
        if let Some(progress) = self.progress.get_mut(&target) {
            progress.offered_at = Some(self.now);
        }
        self.stall.declined = false;
        self.transfer = Some(Transfer {
            to: target,
            deadline: self.now.after(self.config.election_timeout),
            told: false,
            to_any: to.is_none(),
        });
        self.hurry_transfer();
    }

    /// Whether this member is handing its leadership over, and so takes no commands.
    #[must_use]
    pub fn is_transferring(&self) -> bool {
        self.transfer.is_some()
    }

    /// Tells the successor to campaign as soon as it has the whole log.
    pub(crate) fn hurry_transfer(&mut self) {
        let Some(transfer) = self.transfer else {
            return;
        };
        let ready = self
            .progress
            .get(&transfer.to)
            .is_some_and(|progress| progress.matched == self.log.last_index());
        if ready && !transfer.told {
            self.transfer = Some(Transfer { told: true, ..transfer });
            // It campaigns for an election timeout from now on, however late in the transfer it was told.
            self.heir_until = Some(self.now.after(self.config.election_timeout));
            Mark::TransferTold.hit();
            self.send(transfer.to, Body::TimeoutNow);
        }
    }

    fn on_timeout_now(&mut self, from: MemberId) {
        if self.role == Role::Leader {
            self.on_leadership_declined(from);
        } else if self.leader == Some(from) && self.gives_back(from) {
            self.send(from, Body::TimeoutNow);
        } else if self.leader == Some(from) {
            self.stand_until = Some(self.now.after(self.config.election_timeout));
        }
    }

    /// Campaigns because the leader said so. The request stays valid for a while: a leader that resigns because of a
    /// change which has just committed is faster than this member's own write of the commit index, and without that
    /// write this member may not campaign (pitfall P8). The request expires when the leader gives up the transfer.
    pub(crate) fn stand(&mut self) {
        if self.stand_until.is_some_and(|until| until <= self.now) {
            self.stand_until = None;
        }
        if self.stand_until.is_some() && self.may_campaign() {
            self.campaign(Campaign::Vote { transfer: true });
        }
    }

    pub(crate) fn refuse_all(&mut self, requests: impl IntoIterator<Item = RequestId>, reason: DropReason) {
        for request in requests {
            self.drop_request(request, reason);
        }
    }

    pub(crate) fn committed_in_term(&self) -> bool {
        self.term_start > Index::ZERO && self.commit >= self.term_start
    }
}

#[derive(Clone, Copy)]
enum Campaign {
    PreVote,
    Vote { transfer: bool },
}
