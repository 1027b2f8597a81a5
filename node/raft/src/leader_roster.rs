//! What a leader does about rosters: it creates them, and counts commits under the newest one.
//!
//! A roster follows from the specification, the configuration and the health of the members. Creating one needs no
//! commit: a dead responder is dropped by a message (pitfall P25), not by an entry that would have to wait for it.
//! While a configuration change is in progress, from its proposal to the end of a joint configuration, the roster has
//! no responders. So no member counts promises under a configuration that others have already left.

use crate::entry::{Entry, Payload, ReadsChange};
use crate::ids::{Epoch, Index, MemberId, Now};
use crate::io::{DropReason, RequestId, Role};
use crate::message::Body;
use crate::mutant::Mutant;
use crate::progress::{Flow, Progress};
use crate::raft::Raft;
use crate::roster::{Ballot, Footprint, ReadMode, ReadSpec, ResponderRange, Responders, Roster, Span, SpecError};
use std::collections::BTreeSet;
use std::time::Duration;

/// A member may become a responder when it lacks at most this many entries: what a leader under load writes in one or
/// two round trips.
const RESPONDER_LAG_MAX: u64 = 256;
/// If not all responders are ready, the leader waits this many heartbeats before it adds those that are, so that one
/// new roster serves several of them.
const GATHER_HEARTBEATS: u32 = 4;
/// After a responder was dropped, none is added for this many lease lengths: a flapping one must not stop writes again
/// and again.
const DWELL_LEASES: u32 = 2;

/// The roster that this leader created last.
#[derive(Debug)]
pub(crate) struct LeaderRoster {
    pub(crate) roster: Roster,
    at: Now,
    /// Index of the specification that it follows.
    spec: Index,
}

impl Raft {
    /// Checks a specification against the timeouts of this group.
    ///
    /// # Errors
    /// Says what is wrong, and which value would do.
    pub fn validate_reads(&self, spec: &ReadSpec) -> Result<(), SpecError> {
        spec.validate(self.config.heartbeat_interval, self.config.election_timeout)
    }

    pub(crate) fn propose_reads(&mut self, request: RequestId, change: ReadsChange) {
        self.wake();
        let valid = self.validate_reads(&change.spec);
        if self.role != Role::Leader {
            self.drop_request(request, DropReason::NotLeader);
        } else if self.transfer.is_some() {
            self.drop_request(request, DropReason::LeaderChanged);
        } else if valid.is_err() {
            self.drop_request(request, DropReason::ConfigInvalid);
        } else {
            self.log.push(self.term, Payload::Reads(change));
        }
    }

    /// Whether any member may hold a promise. Before an entry first asks for leases there are none, and commits count
    /// as in plain Raft. A member makes promises only after that entry has committed, so every later leader has it in
    /// its log.
    fn rosters_matter(&self) -> bool {
        let asked = |entry: &Entry| matches!(entry.payload, Payload::Reads(_));
        self.reads_state.index > Index::ZERO
            || !self.lease.state.promise_max.is_zero()
            || self.log.range(self.emitted.next(), self.log.last_index()).any(asked)
    }

    /// Called when a term begins: the leader creates a roster of its own, so that its first commit ends all earlier
    /// ones.
    pub(crate) fn open_term(&mut self) {
        self.demoted_at = None;
        if self.rosters_matter() {
            self.create_roster(Vec::new());
        }
    }

    /// Creates another roster if the present one is not what it should be.
    pub(crate) fn review_roster(&mut self) {
        if !std::mem::take(&mut self.review_due) || self.role != Role::Leader || self.reads_state.index == Index::ZERO {
            return;
        }
        let wanted = self.wanted_ranges();
        let Some(leader_roster) = &self.leader_roster else {
            return self.create_roster(Vec::new());
        };
        let other_terms =
            leader_roster.spec != self.reads_state.index || leader_roster.roster.config != self.members.index;
        let (now_in, wanted_in) = (leader_roster.roster.responders(), responders_of(&wanted));
        let lost = now_in.difference(&wanted_in).next().is_some();
        let gained = wanted_in.difference(&now_in).next().is_some();
        if lost && !other_terms {
            self.demoted_at = Some(self.now);
        }
        let lease = leader_roster.roster.lease;
        let dwelt = self
            .demoted_at
            .is_none_or(|at| self.now.since(at) >= lease * DWELL_LEASES);
        let gathered = self.everybody_well()
            || self.now.since(leader_roster.at) >= self.config.heartbeat_interval * GATHER_HEARTBEATS;
        if other_terms || (gained && dwelt && gathered) {
            self.create_roster(wanted);
        } else if lost {
            // Healthy new responders are added by a later roster.
            let mut kept = wanted;
            for range in &mut kept {
                range.members.retain(|member| now_in.contains(member));
            }
            self.create_roster(kept);
        }
    }

    /// The responders that the specification asks for, as far as they are healthy.
    fn wanted_ranges(&self) -> Vec<ResponderRange> {
        let proposed = self.log.first_config(self.emitted.next(), self.log.last_index());
        if proposed.is_some() || self.members.is_joint() || !self.committed_in_term() {
            return Vec::new();
        }
        let mut ranges = self.specified_ranges();
        for range in &mut ranges {
            range.members.retain(|member| self.is_well(*member));
        }
        ranges.retain(|range| !range.members.is_empty());
        ranges
    }

    /// The responders that the specification asks for, as far as they are members. Without the leader, which answers
    /// reads of all keys anyway.
    fn specified_ranges(&self) -> Vec<ResponderRange> {
        let spec = &self.reads_state.spec;
        let mut ranges = match (spec.mode, &spec.responders) {
            (ReadMode::ReadIndex | ReadMode::LeaderLease, _) | (ReadMode::RosterLease, Responders::None) => Vec::new(),
            (ReadMode::RosterLease, Responders::All) => vec![ResponderRange {
                span: Span::all(),
                members: self.members.voters.clone(),
            }],
            (ReadMode::RosterLease, Responders::Ranges(ranges)) => ranges.clone(),
        };
        for range in &mut ranges {
            range
                .members
                .retain(|member| *member != self.config.id && self.members.contains(*member));
        }
        ranges
    }

    fn everybody_well(&self) -> bool {
        responders_of(&self.specified_ranges())
            .into_iter()
            .all(|member| self.is_well(member))
    }

    /// Whether a member answers reads under the roster that commits are counted under.
    pub(crate) fn is_responder(&self, member: MemberId) -> bool {
        self.leader_roster
            .as_ref()
            .is_some_and(|leader_roster| leader_roster.roster.reads(member))
    }

    /// Whether commits may wait for this member.
    fn is_well(&self, member: MemberId) -> bool {
        let Some(progress) = self.progress.get(&member) else {
            return false;
        };
        let responds = self.is_responder(member);
        let patience = self.config.demote_after;
        let heard = progress.heard_within(patience, self.now);
        let streams = match &progress.flow {
            Flow::Replicate { .. } => true,
            // After a lost connection a follower is probed for a moment. That does not end its role, but a new
            // responder must already be streaming.
            Flow::Probe { .. } => responds,
            Flow::Snapshot => false,
        };
        let lags = if responds {
            // It answers, but its log does not grow: a slow disk stops the writes of its ranges as surely as a crash.
            progress.matched < self.log.last_index() && self.now.since(progress.advanced_at) >= patience
        } else {
            progress.matched.0 + RESPONDER_LAG_MAX < self.log.last_index().0
        };
        heard && streams && !lags && progress.lost.is_none()
    }

    fn create_roster(&mut self, ranges: Vec<ResponderRange>) {
        let epoch = match &self.leader_roster {
            Some(leader_roster) => leader_roster.roster.ballot.epoch.next(),
            None => Epoch::ZERO,
        };
        let safe = if Mutant::SkipSafeIndex.active() {
            Index::ZERO
        } else {
            // From here on nothing is committed under an older roster.
            self.term_start.max(self.commit)
        };
        let roster = Roster {
            ballot: Ballot { term: self.term, epoch },
            leader: self.config.id,
            config: self.members.index,
            lease: self.reads_state.spec.lease_length(),
            ranges,
            revisions: self.reads_state.spec.revisions,
            safe,
        };
        self.leader_roster = Some(LeaderRoster {
            roster: roster.clone(),
            at: self.now,
            spec: self.reads_state.index,
        });
        for peer in self.peers() {
            self.send(peer, Body::Roster { roster: roster.clone() });
        }
        self.see_roster(roster);
    }

    /// Whether all members have adopted the roster, and it is the one that there should be.
    pub(crate) fn roster_settled(&self) -> bool {
        let Some(leader_roster) = &self.leader_roster else {
            return self.reads_state.index == Index::ZERO;
        };
        let epoch = Some(leader_roster.roster.ballot.epoch);
        let as_wished = leader_roster.spec == self.reads_state.index
            && leader_roster.roster.config == self.members.index
            && leader_roster.roster.responders() == responders_of(&self.wanted_ranges());
        let absent = self.absent();
        let knows = |(member, progress): (&MemberId, &Progress)| progress.said == epoch || absent.contains(member);
        as_wished && self.stamp() == epoch && self.progress.iter().all(knows)
    }

    /// Sends the roster again to members that have not named it.
    pub(crate) fn repeat_roster(&mut self) {
        let Some(leader_roster) = &self.leader_roster else {
            return;
        };
        let roster = leader_roster.roster.clone();
        for peer in self.peers() {
            let knows = self
                .progress
                .get(&peer)
                .is_some_and(|progress| progress.said == Some(roster.ballot.epoch));
            if !knows {
                self.send(peer, Body::Roster { roster: roster.clone() });
            }
        }
    }

    /// Handles the roster that a follower names. Once it has declared its promises for older rosters dead, that stays
    /// true. But it may forget the content of the roster in a restart, and then needs it again.
    pub(crate) fn on_stamp(&mut self, from: MemberId, stamp: Option<Epoch>) {
        let present = self
            .leader_roster
            .as_ref()
            .map(|leader_roster| leader_roster.roster.ballot.epoch);
        let Some(progress) = self.progress.get_mut(&from) else {
            return;
        };
        progress.said = stamp;
        if stamp.is_some() && stamp == present && progress.stamp != stamp {
            progress.stamp = stamp;
            self.review_due = true;
            self.advance_commit();
        }
    }

    /// Last index at which a member's copies count for a commit. They count once it has adopted the present roster,
    /// because then all its promises for older ones are dead.
    fn covered(&self, member: MemberId) -> Index {
        let ballot = self
            .leader_roster
            .as_ref()
            .map(|leader_roster| leader_roster.roster.ballot);
        if member == self.config.id {
            let stamped = ballot.is_none_or(|ballot| self.lease.durable.adopted == ballot);
            return if stamped { self.log.stable().index } else { Index::ZERO };
        }
        let Some(progress) = self.progress.get(&member) else {
            return Index::ZERO;
        };
        let stamped = ballot.is_none_or(|ballot| progress.stamp == Some(ballot.epoch));
        if stamped || Mutant::CountUnstamped.active() {
            progress.copied()
        } else {
            Index::ZERO
        }
    }

    /// Advances the commit index to the largest index that a majority holds durably under the present roster, that
    /// every responder of the written keys holds too, and whose entry is of the leader's own term (Raft paper, section
    /// 5.4.2). It is decided only here, and everything that clients can see follows this index.
    pub(crate) fn advance_commit(&mut self) {
        let early = Mutant::ShowUncovered.active() && !self.committed_in_term();
        let majority = self.reached_by_quorum(|voter| match self.progress.get(&voter) {
            Some(progress) if early => progress.copied(),
            Some(_) | None if early => self.log.stable().index,
            Some(_) | None => self.covered(voter),
        });
        let candidate = if early {
            majority
        } else {
            self.held_by_responders(majority)
        };
        let own_term = self.log.term_at(candidate) == Some(self.term) || Mutant::CommitEarlierTerm.active();
        if candidate > self.commit && own_term {
            self.commit = candidate;
        }
    }

    /// The last index up to `candidate` before an entry that a responder of its keys lacks. Commits go in order, so
    /// later entries of other keys wait too.
    fn held_by_responders(&self, candidate: Index) -> Index {
        let Some(roster) = self.leader_roster.as_ref().map(|leader_roster| &leader_roster.roster) else {
            return candidate;
        };
        if roster.ranges.is_empty() || candidate <= self.commit || Mutant::SkipResponders.active() {
            return candidate;
        }
        let everywhere = roster.responders().into_iter().map(|member| self.covered(member)).min();
        let from = everywhere.unwrap_or(candidate).max(self.commit).next();
        let lacking = self.log.range(from, candidate).find(|entry| {
            let footprint = match &entry.payload {
                Payload::Noop | Payload::Config(_) | Payload::Reads(_) => Footprint::Spans(Vec::new()),
                Payload::Command(command) => (self.config.footprint)(command),
            };
            !roster.responders_all(&footprint, |member| self.covered(member) >= entry.index)
        });
        lacking.map_or(candidate, |entry| entry.index.prev())
    }

    /// Called at every heartbeat: notes which followers lack nothing.
    pub(crate) fn note_progress(&mut self) {
        let (last, now) = (self.log.last_index(), self.now);
        for progress in self.progress.values_mut() {
            if progress.matched >= last {
                progress.advanced_at = now;
            }
        }
    }

    /// When the next responder will have been silent for too long.
    pub(crate) fn demotion_deadline(&self) -> Option<Now> {
        let leader_roster = self
            .leader_roster
            .as_ref()
            .filter(|leader_roster| !leader_roster.roster.ranges.is_empty())?;
        let patience: Duration = self.config.demote_after;
        let responders = leader_roster.roster.responders();
        let silent = responders
            .iter()
            .filter_map(|member| Some(self.progress.get(member)?.last_heard.after(patience)));
        silent.min().filter(|at| *at > self.now)
    }
}

fn responders_of(ranges: &[ResponderRange]) -> BTreeSet<MemberId> {
    ranges.iter().flat_map(|range| range.members.iter().copied()).collect()
}
