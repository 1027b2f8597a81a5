//! Hibernation: a group that has nothing to do stops its heartbeats and timers at every member.
//!
//! A leader that has been idle for a while, and whose followers have its whole log, offers to hibernate in place of a
//! heartbeat. A follower that agrees stops its timer and answers. The leader stops its own timer when all followers
//! have agreed; until then it repeats the offer, so a lost message does no harm.
//!
//! A hibernating follower trusts that its leader is alive as long as the leader's *node* shows signs of life. The
//! caller watches these once for each pair of nodes, however many groups they share
//! ([`Input::Silent`](crate::io::Input::Silent)). Such a sign replaces a heartbeat and nothing else: the rules for
//! terms, votes and quorums stay the same. In particular, a hibernating leader has confirmed nothing, so it answers no
//! read before a read round. Nor does it renew leases, so the leases of its followers expire as if it had died, and
//! local reads start again after it has woken up.
//!
//! Members whose nodes are silent do not keep the others awake: a majority that has the whole log hibernates without
//! them. They get what they missed when they return, because their return, or their own campaign, wakes the leader.
//!
//! Any request of a client wakes a member. A leader also wakes when a peer needs something, a follower also when its
//! leader sends anything, and both when a node falls silent (pitfall P26: silence is checked repeatedly, not only when
//! it begins). A follower drops its leader at once if the leader's node is silent or has restarted, or if the leader
//! campaigns: then it no longer leads.
//!
//! A group that *quiesces* ([`Raft::quiesce`]) does not wait until it has been idle for a while: the first heartbeat after
//! its work is the offer, and waking sends nothing but the work. So its messages grow with its requests, not with time.

use crate::ids::{Index, MemberId, Now};
use crate::io::Role;
use crate::mark::Mark;
use crate::message::Body;
use crate::mutant::Mutant;
use crate::progress::Flow;
use crate::raft::Raft;
use crate::roster::ReadMode;
use std::collections::BTreeSet;

#[derive(Debug)]
pub(crate) struct Hibernation {
    /// Set while this member hibernates: it has no timer.
    pub(crate) asleep: bool,
    /// When it last fell asleep.
    asleep_since: Now,
    /// See [`Raft::quiesce`].
    quiesces: bool,
    /// When this member last had something to do.
    active_at: Now,
    /// At a leader: numbers its idle periods. A follower that agreed to an offer of an earlier period may have woken up
    /// since.
    idle_epoch: u64,
    /// Followers that agreed to hibernate in this idle period.
    agreed: BTreeSet<MemberId>,
    /// At a leader: members whose nodes are silent, and that sent nothing since.
    absent: BTreeSet<MemberId>,
}

impl Hibernation {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            asleep: false,
            asleep_since: now,
            quiesces: false,
            active_at: now,
            idle_epoch: 0,
            agreed: BTreeSet::new(),
            absent: BTreeSet::new(),
        }
    }

    /// Drops absent peers that have left the group.
    pub(crate) fn retain(&mut self, peers: &BTreeSet<MemberId>) {
        self.absent.retain(|member| peers.contains(member));
    }

    /// Called when leadership begins or ends. The caller reports silent nodes again.
    pub(crate) fn forget(&mut self) {
        self.asleep = false;
        self.absent.clear();
    }
}

impl Raft {
    /// Members without which this leader hibernates.
    pub(crate) fn absent(&self) -> BTreeSet<MemberId> {
        self.hibernation.absent.clone()
    }

    /// Whether this member hibernates: it has no timer and sends nothing until something happens.
    #[must_use]
    pub fn hibernates(&self) -> bool {
        self.hibernation.asleep
    }

    /// Whether it has had nothing to do for [`Config::hibernate_after`](crate::io::Config::hibernate_after) and hibernates.
    /// Unlike [`Raft::hibernates`], this does not change between the requests of a group that quiesces.
    #[must_use]
    pub fn is_idle(&self, now: Now) -> bool {
        let slept = now.since(self.hibernation.asleep_since);
        self.hibernates() && (!self.quiesces() || self.config.hibernate_after.is_some_and(|after| slept >= after))
    }

    /// From now on it hibernates as soon as it has nothing to do, if it may hibernate at all. Members that do not are compatible.
    pub fn quiesce(&mut self) {
        self.hibernation.quiesces = true;
    }

    /// Read leases would lapse between two reads. A leader whose state machine stalls must go on looking for a successor.
    fn quiesces(&self) -> bool {
        self.hibernation.quiesces && self.reads_state.spec.mode == ReadMode::ReadIndex && !self.store_stands
    }

    /// Whether signs of life of the member's node stand for its responses.
    pub(crate) fn sleeps_with(&self, member: MemberId) -> bool {
        self.hibernation.asleep && !self.hibernation.absent.contains(&member)
    }

    /// Called when this member has something to do: starts a new idle period and ends hibernation.
    pub(crate) fn wake(&mut self) {
        self.hibernation.active_at = self.now;
        self.hibernation.idle_epoch += 1;
        self.hibernation.agreed.clear();
        if self.hibernation.asleep {
            if self.role == Role::Leader {
                self.wake_leader();
            } else {
                // It forwards the request. If the message is lost or the leader is gone, the election timeout fires as
                // usual.
                self.hibernation.asleep = false;
                self.last_contact = Some(self.now);
                self.reset_election_deadline();
            }
        }
    }

    /// Starts like a new leadership: all members count as heard just now, and get a heartbeat at once. A group that quiesces
    /// wakes with each request, which must neither cost a heartbeat nor make an absent member look present.
    fn wake_leader(&mut self) {
        Mark::LeaderWoke.hit();
        self.hibernation.asleep = false;
        let (now, quiesces) = (self.now, self.quiesces());
        for (member, progress) in &mut self.progress {
            if !(quiesces && self.hibernation.absent.contains(member)) {
                progress.last_heard = now;
                progress.advanced_at = now;
            }
        }
        self.quorum_deadline = now.after(self.config.election_timeout);
        if quiesces {
            self.heartbeat_deadline = self.next_beat();
        } else {
            self.broadcast_heartbeat();
        }
    }

    fn idle_long_enough(&self) -> bool {
        let idle = self.now.since(self.hibernation.active_at);
        let after = self.config.hibernate_after;
        after.is_some_and(|after| idle >= after || self.quiesces())
    }

    /// Whether nothing is in progress here, except timers.
    fn quiet(&self) -> bool {
        let last = self.log.last_index();
        self.idle_long_enough()
            && self.commit == last
            && self.emitted == last
            && self.applied == last
            && self.installing.is_none()
            && self.stand_until.is_none()
            && self.reads.count == 0
            && !self.writes_under_way()
            && !self.lease_moves()
    }

    /// Whether a leader may hibernate: a majority is present, and every present member has the whole log.
    fn may_hibernate(&self) -> bool {
        let last = self.log.last_index();
        let timeout = self.config.election_timeout;
        let complete = |peer: &MemberId| {
            self.progress.get(peer).is_some_and(|progress| {
                let streams = matches!(progress.flow, Flow::Replicate(_));
                let has_all = progress.matched == last && streams || Mutant::HibernateWithLaggard.active();
                has_all && progress.heard_within(timeout, self.now)
            })
        };
        self.role == Role::Leader
            && self.committed_in_term()
            && self.transfer.is_none()
            && !self.members.is_joint()
            && self.quiet()
            && self.roster_settled()
            && !self.reads.asks_wait()
            && self
                .members
                .is_majority(|voter| !self.hibernation.absent.contains(&voter))
            && self.peers().difference(&self.hibernation.absent).all(complete)
    }

    /// Called when a heartbeat is due. Sends an offer to hibernate in its place, if possible.
    pub(crate) fn beat(&mut self) {
        if !self.may_hibernate() {
            self.hibernation.agreed.clear();
            return self.broadcast_heartbeat();
        }
        self.heartbeat_deadline = self.next_beat();
        let (commit, idle_epoch, round) = (self.commit, self.hibernation.idle_epoch, self.reads.newest_round());
        for peer in self.peers() {
            if let Some(progress) = self.progress.get_mut(&peer) {
                // Never beyond what the follower is known to have (pitfall P29). An absent member may lack entries and
                // must not hibernate, so it gets a heartbeat.
                let commit = commit.min(progress.matched);
                progress.commit_told = progress.commit_told.max(commit);
                let offer = Body::Hibernate { commit, idle_epoch };
                let beat = Body::Heartbeat { commit, round };
                let absent = self.hibernation.absent.contains(&peer);
                self.send(peer, if absent { beat } else { offer });
            }
        }
        self.fall_asleep();
    }

    /// A leader hibernates once all present members do.
    fn fall_asleep(&mut self) {
        let present: BTreeSet<_> = self.peers().difference(&self.hibernation.absent).copied().collect();
        let agreed = present.is_subset(&self.hibernation.agreed) || Mutant::HibernateUnasked.active();
        if agreed && self.may_hibernate() {
            Mark::Hibernated.hit();
            (self.hibernation.asleep, self.hibernation.asleep_since) = (true, self.now);
        }
    }

    /// Handles the leader's offer to hibernate, which counts as a heartbeat. A member that does not agree answers it
    /// like one.
    pub(crate) fn on_hibernate(&mut self, from: MemberId, commit: Index, idle_epoch: u64) {
        self.heard_leader(from);
        self.hear_commit(from, commit);
        if self.quiet() && (self.commit == commit || Mutant::HibernateWithLaggard.active()) {
            (self.hibernation.asleep, self.hibernation.asleep_since) = (true, self.now);
            self.election_deadline = None;
            self.send(from, Body::Hibernating { idle_epoch });
        } else {
            let stamp = self.stamp();
            self.send(from, Body::HeartbeatReply { round: 0, stamp });
        }
    }

    pub(crate) fn on_hibernating(&mut self, from: MemberId, idle_epoch: u64) {
        if self.role == Role::Leader && !self.hibernation.asleep && idle_epoch == self.hibernation.idle_epoch {
            self.hibernation.agreed.insert(from);
            self.fall_asleep();
        }
    }

    /// Wakes a hibernating leader for messages that need it; called before the message is handled.
    pub(crate) fn wake_by(&mut self, body: &Body) {
        let wanted = match body {
            // The sender misses its leader, or needs something from it.
            Body::PreVote { .. }
            | Body::Vote { .. }
            | Body::Forward { .. }
            | Body::ReadIndex { .. }
            | Body::AppendRejected { .. } => true,
            // Answers may be late, and belong to finished work. Messages that only a leader sends wake a follower when
            // they are handled.
            Body::PreVoteReply { .. }
            | Body::VoteReply { .. }
            | Body::Committed { .. }
            | Body::Append { .. }
            | Body::AppendAccepted { .. }
            | Body::Heartbeat { .. }
            | Body::HeartbeatReply { .. }
            | Body::Hibernate { .. }
            | Body::Hibernating { .. }
            | Body::LostEntries { .. }
            | Body::Snapshot { .. }
            | Body::TimeoutNow
            | Body::ReadIndexReply { .. }
            | Body::Roster { .. }
            // Leases are requested and revoked on timers, not because a client reads.
            | Body::LeaseRequest { .. }
            | Body::LeaseGrant { .. }
            | Body::Revoke { .. }
            | Body::Revoked { .. }
            // Concerns nodes, not groups.
            | Body::Alive { .. } => false,
        };
        if wanted && self.role == Role::Leader {
            self.wake();
        }
    }

    /// The node of `peer` shows no sign of life, or has restarted.
    pub(crate) fn on_silent(&mut self, peer: MemberId) {
        if Mutant::SleepThroughSilence.active() {
            return;
        }
        if self.role == Role::Leader && peer != self.config.id && self.members.contains(peer) {
            self.hibernation.absent.insert(peer);
            if self.hibernation.asleep {
                // The next heartbeats show whether it still leads.
                self.wake();
            }
        } else if self.hibernation.asleep && self.leader == Some(peer) {
            self.let_leader_go();
        }
    }

    /// `peer` sent something, or its node shows signs of life again.
    pub(crate) fn on_returned(&mut self, peer: MemberId) {
        if self.hibernation.absent.remove(&peer) && self.hibernation.asleep && !Mutant::SleepThroughReturn.active() {
            self.wake();
        }
    }

    /// `candidate` campaigns in a later term. If it was the leader of this member while the group hibernated, it no
    /// longer leads.
    pub(crate) fn hear_candidate(&mut self, candidate: MemberId) {
        if let Some(progress) = self.progress.get_mut(&candidate) {
            progress.stood_at = Some(self.now);
        }
        if self.hibernation.asleep && self.leader == Some(candidate) {
            self.let_leader_go();
        }
    }

    /// A hibernating member learns that its leader no longer leads. It campaigns after a random delay, so that not all
    /// members and groups do so at once.
    pub(crate) fn let_leader_go(&mut self) {
        Mark::FollowerWokeWithoutLeader.hit();
        self.hibernation.asleep = false;
        self.leader = None;
        self.last_contact = None;
        let jitter = self.rng.within(self.config.election_timeout);
        self.election_deadline = Some(self.now.after(jitter));
    }
}
