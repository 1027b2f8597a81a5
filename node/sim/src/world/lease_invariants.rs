//! Checks the invariants of read leases by true time, which no member knows, since each has only its own clock.
//!
//! Violations begin with these numbers:
//!
//! * I2: a ballot has only one roster.
//! * I3: the giver of every promise that a reader counts is still bound by it.
//! * I4: a member is bound to each peer for one ballot at a time, and its ballot never decreases.
//! * I5: local reads use at most one roster at a time.
//! * I6: a leader commits only if no member reads locally under an older roster.
//! * I7: a member with a live promise for an older roster acknowledges nothing under a newer one.
//! * I12: a member reads locally only in the roster's term, without a pending ballot, and once it has committed the
//!   entries that the roster requires.
//! * I13: responders belong to the configuration.
//!
//! The checks remember what members forget: a promise given before a crash binds until it expires or is revoked.

use crate::testbed::clock::Clock;
use althing_raft::ids::{Index, MemberId, Now};
use althing_raft::io::{ReadLeaseView, Role, SoftState};
use althing_raft::message::{Body, Message};
use althing_raft::roster::{Ballot, Roster};
use std::collections::{BTreeMap, BTreeSet};

/// A member's state after its last turn.
#[derive(Clone, Debug)]
struct Seen {
    member: MemberId,
    lease: ReadLeaseView,
    soft: SoftState,
    commit: Index,
}

/// The checks' knowledge of all members.
#[derive(Debug, Default)]
pub(crate) struct LeaseInvariants {
    /// By machine; running ones only.
    seen: BTreeMap<usize, Seen>,
    /// Every promise that may still bind, by giver and holder: its ballot, and when it ends by the giver's clock.
    promised: BTreeMap<(MemberId, MemberId), (Ballot, Now)>,
    rosters: BTreeMap<Ballot, Roster>,
    /// The newest roster that each running member was seen to join, and the newest that each member ever named in a
    /// message.
    adopted: BTreeMap<MemberId, Ballot>,
    named: BTreeMap<MemberId, Ballot>,
}

impl LeaseInvariants {
    pub(crate) fn rosters(&self) -> u64 {
        self.rosters.len() as u64
    }

    pub(crate) fn stopped(&mut self, machine: usize) {
        // No other member has heard of what was not durable yet.
        if let Some(seen) = self.seen.remove(&machine) {
            self.adopted.remove(&seen.member);
        }
    }

    /// A member's clock starts again at another value: its promises move along.
    pub(crate) fn rebased(&mut self, member: MemberId, before: Now, after: Now) {
        for ((giver, _), (_, until)) in &mut self.promised {
            if *giver == member {
                *until = Now(after.0 + until.0.saturating_sub(before.0));
            }
        }
    }

    /// Checks a message, sent at `local` of its sender's clock, for I7.
    pub(crate) fn sent(&mut self, message: &Message, local: Now) -> Option<String> {
        match &message.body {
            Body::Revoked { below, .. } => {
                // The sender will never count that promise again, even after a restart.
                let dead = |(ballot, _): &(Ballot, Now)| ballot < below;
                if self.promised.get(&(message.to, message.from)).is_some_and(dead) {
                    self.promised.remove(&(message.to, message.from));
                }
                None
            }
            Body::AppendAccepted { stamp: Some(epoch), .. } | Body::HeartbeatReply { stamp: Some(epoch), .. } => {
                let stamped = Ballot {
                    term: message.term,
                    epoch: *epoch,
                };
                let named = self.named.entry(message.from).or_default();
                *named = stamped.max(*named);
                let bound = self.promised.iter().find(|((giver, _), (ballot, until))| {
                    *giver == message.from && *ballot < stamped && *until > local
                });
                bound.map(|((giver, holder), (ballot, until))| {
                    format!("I7: {giver} stamps {stamped} at {local:?} and is bound to {holder} for {ballot} until {until:?}")
                })
            }
            Body::AppendAccepted { stamp: None, .. }
            | Body::HeartbeatReply { stamp: None, .. }
            | Body::PreVote { .. }
            | Body::PreVoteReply { .. }
            | Body::Committed { .. }
            | Body::Vote { .. }
            | Body::VoteReply { .. }
            | Body::Append { .. }
            | Body::AppendRejected { .. }
            | Body::Heartbeat { .. }
            | Body::Hibernate { .. }
            | Body::Hibernating { .. }
            | Body::LostEntries { .. }
            | Body::Alive { .. }
            | Body::Snapshot { .. }
            | Body::TimeoutNow
            | Body::ReadIndex { .. }
            | Body::ReadIndexReply { .. }
            | Body::Forward { .. }
            | Body::Roster { .. }
            | Body::LeaseRequest { .. }
            | Body::LeaseGrant { .. }
            | Body::Revoke { .. } => None,
        }
    }

    /// Checks a member's state after a turn, and a leader's commits. Returns the violations.
    pub(crate) fn turn(
        &mut self,
        machine: usize,
        member: MemberId,
        (lease, soft, commit): (ReadLeaseView, SoftState, Index),
        local: &dyn Fn(usize) -> Now,
    ) -> Vec<String> {
        let mut broken = Vec::new();
        let ballot = lease.adopted;
        let named = self.named.get(&member).copied().unwrap_or_default();
        let before = self.adopted.insert(member, ballot).unwrap_or_default().max(named);
        if ballot < before {
            broken.push(format!("I4: {member} goes back from roster {before} to {ballot}"));
        }
        if let Some(roster) = &lease.roster {
            let first = self.rosters.entry(roster.ballot).or_insert_with(|| roster.clone());
            if first != roster {
                broken.push(format!(
                    "I2: two rosters have the ballot {ballot}: {first:?} and {roster:?}"
                ));
            }
            // An empty replica has no configuration yet, but the same index as the first one of a shard that was split off.
            let strangers = !soft.config.voters.is_empty()
                && roster.config == soft.config.index
                && roster
                    .responders()
                    .iter()
                    .any(|responder| !soft.config.contains(*responder));
            if strangers {
                broken.push(format!("I13: {roster:?} has responders outside of {:?}", soft.config));
            }
        }
        let known = self.seen.get(&machine).map(|seen| seen.lease.promises.clone());
        for promise in &lease.promises {
            if known.as_ref().is_some_and(|known| known.contains(promise)) {
                // The holder may have given it back meanwhile, and the giver not know that yet.
                continue;
            }
            let now = local(machine);
            let other = self
                .promised
                .insert((member, promise.peer), (promise.ballot, promise.until))
                .filter(|(ballot, until)| *ballot != promise.ballot && *until > now);
            if let Some((ballot, _)) = other {
                let (peer, new) = (promise.peer, promise.ballot);
                broken.push(format!(
                    "I4: {member} is bound to {peer} for {ballot} and promises {new}"
                ));
            }
        }
        if lease.open {
            let safe = lease.roster.as_ref().map(|roster| roster.safe);
            if ballot.term != soft.term || lease.pending.is_some() || safe.is_none_or(|safe| commit < safe) {
                broken.push(format!("I12: {member} reads locally under {ballot} with {lease:?}"));
            }
        }
        // A turn first commits and then makes a new roster: the commits count under the previous one.
        let before = self.seen.get(&machine);
        let committed = before.map_or(commit, |seen| seen.commit) < commit;
        let leader_roster = before
            .and_then(|seen| seen.lease.leader_roster)
            .min(lease.leader_roster);
        let leads = soft.role == Role::Leader;
        self.seen.insert(
            machine,
            Seen {
                member,
                lease,
                soft,
                commit,
            },
        );
        broken.extend(self.open_rosters(local));
        if let Some(leader_roster) = leader_roster.filter(|_| leads && committed) {
            let older = self.seen.iter().find(|(number, seen)| {
                **number != machine && seen.lease.adopted < leader_roster && self.open(**number, local)
            });
            if let Some((_, seen)) = older {
                broken.push(format!(
                    "I6: {member} commits {commit} under {leader_roster} while {} reads locally under {}",
                    seen.member, seen.lease.adopted
                ));
            }
        }
        broken
    }

    /// Whether a machine would answer a read from its own state at this true time.
    fn open(&self, machine: usize, local: &dyn Fn(usize) -> Now) -> bool {
        let Some(seen) = self.seen.get(&machine).filter(|seen| seen.lease.open) else {
            return false;
        };
        let now = local(machine);
        let granted = |voter| {
            voter == seen.member
                || seen
                    .lease
                    .grants
                    .iter()
                    .any(|grant| grant.peer == voter && grant.ballot == seen.lease.adopted && now < grant.until)
        };
        seen.soft.config.is_majority(granted)
    }

    /// Checks I3 and I5.
    fn open_rosters(&self, local: &dyn Fn(usize) -> Now) -> Vec<String> {
        let open: Vec<usize> = self
            .seen
            .keys()
            .copied()
            .filter(|&machine| self.open(machine, local))
            .collect();
        let ballots: BTreeSet<Ballot> = open.iter().map(|machine| self.seen[machine].lease.adopted).collect();
        let mut broken = Vec::new();
        if ballots.len() > 1 {
            broken.push(format!("I5: local reads under {ballots:?} at once"));
        }
        for machine in open {
            let holder = &self.seen[&machine];
            for grant in &holder.lease.grants {
                let Some((giver, seen)) = self.seen.iter().find(|(_, seen)| seen.member == grant.peer) else {
                    continue;
                };
                if grant.until <= local(machine) || grant.ballot != holder.lease.adopted {
                    continue;
                }
                let now = local(*giver);
                let promise = seen.lease.promises.iter().find(|promise| promise.peer == holder.member);
                let kept = promise.is_some_and(|promise| promise.ballot == grant.ballot && promise.until > now);
                let quarantined = seen.lease.quarantine.is_some_and(|until| until > now);
                let excused = quarantined && seen.lease.adopted <= grant.ballot;
                if !kept && !excused {
                    broken.push(format!(
                        "I3: {} counts a promise of {} for {}, which is not bound",
                        holder.member, grant.peer, grant.ballot
                    ));
                }
            }
        }
        broken
    }
}

/// The value of a machine's clock.
pub(crate) fn shown(clocks: &[Clock], machine: usize, now: u64) -> Now {
    clocks[machine].local(now)
}
