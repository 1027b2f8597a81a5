//! Read leases: which promises the members have made to each other, and how a member moves from one roster to the next.
//!
//! A granting member S promises a holder P for ballot `b`: "until this promise is dead, I take part in no roster after
//! `b`". P counts its lease from the moment it *sent the request*, shortened by the drift bound. S counts its promise
//! from the moment it answered, lengthened by the bound. The request comes before the answer, so the promise outlives
//! the lease whatever the network does. Each side reads only its own clock.
//!
//! A member moves to a newer roster in this order. It sees a newer roster of the present leader. It makes no more
//! promises for the old roster, and revokes those that other members hold. When all of them are dead (given up, or
//! expired by this member's clock), it adopts the new ballot, durably. Only then does it name the new ballot in its
//! acknowledgements (its stamp), and make promises for it. Voting and replication never wait for any of this.
//!
//! Why a local read cannot miss a write: a commit under `b'` needs acknowledgements stamped `b'` from a majority, and a
//! member that reads locally under `b < b'` needs promises for `b` from a majority. At least one voter is in both, and
//! its stamp says that its promise was dead before.
//!
//! After a restart a member no longer knows to which members it had promised. So it treats every member as a holder for
//! the longest time that it ever promised (pitfall P24). The ballot itself is durable, so it may at once make new
//! promises for the same ballot.

use crate::entry::{ConfigState, ReadLeaseState};
use crate::ids::{Index, MemberId, Now};
use crate::io::{Promise, ReadLeaseView, Role};
use crate::message::Body;
use crate::mutant::Mutant;
use crate::raft::Raft;
use crate::roster::{Ballot, Roster};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// If a clock advances by more than this between two steps of a running member, it was set, or it stood still (a
/// suspended virtual machine), and nothing that was timed before is trusted. Far above any pause of a healthy node.
const CLOCK_JUMP: Duration = Duration::from_secs(60);
const MILLION: u32 = 1_000_000;

/// A promise that this member holds.
#[derive(Clone, Copy, Debug)]
struct Grant {
    ballot: Ballot,
    /// When this member sent the request for it.
    sent: Now,
}

/// Promises made before the last restart or clock jump. It is not certain which members hold them.
#[derive(Clone, Debug)]
struct Quarantine {
    until: Now,
    /// Members that may hold one; `None` if members of an earlier configuration may, too.
    holders: Option<BTreeSet<MemberId>>,
    /// Holders that have given theirs up since.
    released: BTreeSet<MemberId>,
}

#[derive(Debug, Default)]
pub(crate) struct ReadLease {
    /// Must be durable before any other member may learn of it.
    pub(crate) state: ReadLeaseState,
    /// The part of `state` that is durable.
    pub(crate) durable: ReadLeaseState,
    /// The adopted roster; `None` after a restart until the leader sends it again.
    pub(crate) roster: Option<Roster>,
    /// A newer roster, which waits until all promises for older ones are dead.
    pub(crate) pending: Option<Roster>,
    /// Promises for `adopted`, by holder, with the time of their end.
    promises: BTreeMap<MemberId, Now>,
    quarantine: Option<Quarantine>,
    grants: BTreeMap<MemberId, Grant>,
    /// By granting member: grants from before this incarnation and ballot no longer count.
    fences: BTreeMap<MemberId, (u64, Ballot)>,
    /// When to request promises again.
    renew_at: Option<Now>,
    /// When to ask the holders again to give up their promises.
    revoke_at: Option<Now>,
    /// The clock shows less than it did before, so durations cannot be measured.
    clock_back: bool,
    /// Grants that were requested up to this moment do not count.
    void: Option<Now>,
}

impl ReadLease {
    /// The state after a restart. `members` is `None` if the configuration is lost.
    pub(crate) fn booted(stored: ReadLeaseState, members: Option<&ConfigState>, me: MemberId, now: Now) -> Self {
        let mut state = stored;
        let quarantine = (!stored.promise_max.is_zero() && !Mutant::SkipQuarantine.active()).then(|| Quarantine {
            until: now.after(stored.promise_max),
            holders: members.filter(|members| stored.config == members.index).map(|members| {
                let mut holders = members.members();
                holders.remove(&me);
                holders
            }),
            released: BTreeSet::new(),
        });
        if stored.incarnation > 0 {
            state.incarnation += 1;
        }
        if Mutant::ForgetBallot.active() {
            state.adopted = Ballot::default();
        }
        Self {
            state,
            durable: stored,
            quarantine,
            ..Self::default()
        }
    }

    pub(crate) fn adopted(&self) -> Ballot {
        self.state.adopted
    }
}

impl Raft {
    /// The length that the holder may count on.
    fn lease_held(&self, length: Duration) -> Duration {
        if Mutant::NoDriftMargin.active() {
            return length;
        }
        length * (MILLION - self.config.drift_ppm) / MILLION
    }

    /// The length for which the promise binds the granting member.
    fn lease_promised(&self, length: Duration) -> Duration {
        if Mutant::NoDriftMargin.active() {
            return length;
        }
        length * (MILLION + self.config.drift_ppm) / MILLION
    }

    /// If the clock goes back or jumps ahead, the promises that this member holds are void. After a jump ahead, those
    /// that it made are as uncertain as after a restart.
    pub(crate) fn watch_clock(&mut self, now: Now) {
        let back = now < self.now;
        self.lease.clock_back = back;
        if !back && now.since(self.now) <= CLOCK_JUMP {
            return;
        }
        self.lease.grants.clear();
        self.lease.void = Some(self.now);
        if !back && !self.lease.state.promise_max.is_zero() {
            self.lease.quarantine = Some(Quarantine {
                until: now.after(self.lease.state.promise_max),
                holders: match &self.lease.quarantine {
                    Some(quarantine) => quarantine.holders.clone(),
                    None => Some(self.lease.promises.keys().copied().collect()),
                },
                released: BTreeSet::new(),
            });
        }
    }

    /// The epoch that this member's acknowledgements name; `None` if it has not durably adopted a roster of this term.
    pub(crate) fn stamp(&self) -> Option<crate::ids::Epoch> {
        if Mutant::StampEarly.active()
            && let Some(pending) = &self.lease.pending
        {
            return Some(pending.ballot.epoch);
        }
        let adopted = self.lease.adopted();
        let known = self.lease.roster.is_some() && self.lease.durable == self.lease.state;
        (known && adopted.term == self.term).then_some(adopted.epoch)
    }

    /// Handles the roster of the present leader.
    pub(crate) fn on_roster(&mut self, from: MemberId, roster: Roster) {
        self.heard_leader(from);
        if roster.ballot.term == self.term && roster.leader == from {
            self.see_roster(roster);
        }
    }

    pub(crate) fn see_roster(&mut self, roster: Roster) {
        let adopted = self.lease.adopted();
        if roster.ballot == adopted {
            // The ballot is known from before a restart; now its content is known again.
            if self.lease.roster.is_none() && self.lease.pending.is_none() {
                self.lease.roster = Some(roster);
                self.lease.renew_at = Some(self.now);
            }
            return;
        }
        let newest = self.lease.pending.as_ref().map_or(adopted, |pending| pending.ballot);
        if roster.ballot <= newest {
            return;
        }
        self.lease.pending = Some(roster);
        self.lease.revoke_at = Some(self.now);
        if Mutant::ForgetPromises.active() {
            self.lease.promises.clear();
        }
        self.settle_roster();
    }

    /// Adopts the pending roster if all promises for older ones are dead. Otherwise it asks the holders at intervals to
    /// give them up.
    pub(crate) fn settle_roster(&mut self) {
        let now = self.now;
        self.lease.promises.retain(|_, until| *until > now);
        if self.lease.pending.is_none() && self.lease.quarantine.is_none() {
            return;
        }
        let all_let_go = |quarantine: &Quarantine| {
            let holders = quarantine.holders.as_ref();
            holders.is_some_and(|holders| holders.is_subset(&quarantine.released))
        };
        let over = |quarantine: &Quarantine| quarantine.until <= now || all_let_go(quarantine);
        if self.lease.quarantine.as_ref().is_some_and(over) {
            self.lease.quarantine = None;
        }
        let Some(pending) = &self.lease.pending else {
            return;
        };
        if self.lease.promises.is_empty() && self.lease.quarantine.is_none() {
            self.adopt();
        } else if self.lease.revoke_at.is_some_and(|at| at <= now) {
            let body = Body::Revoke {
                below: pending.ballot,
                incarnation: self.lease.state.incarnation,
            };
            let mut bound: BTreeSet<MemberId> = self.lease.promises.keys().copied().collect();
            if let Some(quarantine) = &self.lease.quarantine {
                bound.extend(
                    quarantine
                        .holders
                        .iter()
                        .flatten()
                        .filter(|holder| !quarantine.released.contains(holder)),
                );
            }
            self.lease.revoke_at = Some(now.after(self.config.heartbeat_interval));
            for peer in bound {
                // The incarnation must be durable before another member sees it: after a crash the next start would use
                // the same number.
                if self.lease.durable.incarnation == self.lease.state.incarnation {
                    self.send(peer, body.clone());
                } else {
                    self.send_durable(peer, body.clone());
                }
            }
        }
    }

    fn adopt(&mut self) {
        let Some(roster) = self.lease.pending.take() else {
            return;
        };
        assert!(
            self.lease.promises.is_empty(),
            "roster {} is adopted with live promises for an older one",
            roster.ballot
        );
        let promise = self.lease_promised(roster.lease);
        let state = &mut self.lease.state;
        assert!(roster.ballot > state.adopted, "rosters never go back");
        state.adopted = roster.ballot;
        state.incarnation = state.incarnation.max(1);
        state.promise_max = state.promise_max.max(promise);
        state.config = roster.config;
        self.lease.grants.clear();
        self.lease.revoke_at = None;
        self.lease.renew_at = Some(self.now);
        self.lease.roster = Some(roster);
    }

    /// A write made this state durable.
    pub(crate) fn lease_durable(&mut self, durable: ReadLeaseState) {
        let news = durable != self.lease.durable;
        self.lease.durable = durable;
        if !news || self.stamp().is_none() {
            return;
        }
        if let (Role::Follower | Role::Learner, Some(leader)) = (self.role, self.leader) {
            // The leader waits for this stamp: only stamped copies count for its commits.
            self.send_accepted(leader, self.acknowledged.max(self.commit));
        }
    }

    /// Whether this member is moving to another roster, or waits for its lease state to become durable.
    pub(crate) fn lease_moves(&self) -> bool {
        self.lease.pending.is_some() || self.lease.durable != self.lease.state
    }

    /// The roster under which this member should hold leases now, if there is one. None while a successor that was sent
    /// `TimeoutNow` may be elected (pitfalls P3 and P23).
    fn wants_lease(&self) -> Option<&Roster> {
        let roster = self.lease.roster.as_ref()?;
        let ballot = self.lease.adopted();
        let follows = match self.role {
            Role::Leader => self.heir_until.is_none_or(|until| until <= self.now),
            Role::Follower | Role::Learner => self.leader == Some(roster.leader),
            Role::PreCandidate | Role::Candidate => false,
        };
        let wanted = !roster.lease.is_zero()
            && roster.ballot == ballot
            && ballot.term == self.term
            && self.lease.pending.is_none()
            && roster.reads(self.config.id)
            && self.members.contains(self.config.id)
            && self.lease.durable == self.lease.state
            && !self.lease.clock_back
            && !self.hibernation.asleep
            && self.installing.is_none();
        (wanted && follows).then_some(roster)
    }

    /// Requests a promise from every peer, once per heartbeat interval.
    pub(crate) fn renew(&mut self) {
        let due = self.lease.renew_at.is_some_and(|at| at <= self.now);
        if !due || self.wants_lease().is_none() {
            return;
        }
        self.lease.renew_at = Some(self.next_beat());
        for peer in self.peers() {
            self.send(
                peer,
                Body::LeaseRequest {
                    ballot: self.lease.adopted(),
                    sent: self.now,
                    incarnation: self.lease.state.incarnation,
                },
            );
        }
    }

    pub(crate) fn on_lease_request(&mut self, from: MemberId, ballot: Ballot, sent: Now, asker: u64) {
        let Some(roster) = self.lease.roster.as_ref() else {
            return;
        };
        let grants = self.lease.pending.is_none()
            && ballot == self.lease.adopted()
            && ballot.term == self.term
            && self.lease.durable == self.lease.state
            && !roster.lease.is_zero()
            && roster.reads(from)
            && self.members.contains(from)
            && (self.is_voter() || Mutant::CountLearners.active());
        if !grants {
            return;
        }
        let until = self.now.after(self.lease_promised(roster.lease));
        // The promise begins before the grant is sent, and never becomes shorter.
        let promise = self.lease.promises.entry(from).or_insert(until);
        *promise = until.max(*promise);
        self.send(
            from,
            Body::LeaseGrant {
                ballot,
                sent,
                asker,
                incarnation: self.lease.state.incarnation,
            },
        );
    }

    pub(crate) fn on_lease_grant(&mut self, from: MemberId, ballot: Ballot, sent: Now, asker: u64, incarnation: u64) {
        if asker != self.lease.state.incarnation && !Mutant::SkipIncarnation.active() {
            // The request was timed by the clock of an earlier process.
            return;
        }
        let fenced = self
            .lease
            .fences
            .get(&from)
            .is_some_and(|(boot, below)| incarnation < *boot || (incarnation == *boot && ballot < *below));
        let void = self.lease.void.is_some_and(|void| sent <= void) || self.lease.clock_back;
        let other = ballot != self.lease.adopted() || self.lease.pending.is_some();
        if (fenced && !Mutant::AcceptLateGrant.active()) || void || other {
            return;
        }
        let sent = if Mutant::AnchorAtReceipt.active() {
            self.now
        } else {
            sent
        };
        let grant = self.lease.grants.entry(from).or_insert(Grant { ballot, sent });
        if (grant.ballot, grant.sent) < (ballot, sent) {
            *grant = Grant { ballot, sent };
        }
    }

    /// Accepted from a sender in an earlier term too: giving up a promise is always safe.
    pub(crate) fn on_revoke(&mut self, from: MemberId, below: Ballot, incarnation: u64) {
        let fence = self.lease.fences.entry(from).or_insert((incarnation, below));
        *fence = (*fence).max((incarnation, below));
        if self.lease.grants.get(&from).is_some_and(|grant| grant.ballot < below) {
            self.lease.grants.remove(&from);
        }
        self.send(from, Body::Revoked { below, incarnation });
    }

    pub(crate) fn on_revoked(&mut self, from: MemberId, below: Ballot, incarnation: u64) {
        let mine = incarnation == self.lease.state.incarnation && self.lease.pending.is_some();
        if mine && below > self.lease.adopted() {
            self.lease.promises.remove(&from);
            if let Some(quarantine) = &mut self.lease.quarantine {
                quarantine.released.insert(from);
            }
        }
    }

    /// Whether a majority of the voters has promised for the adopted roster, and all these promises still hold at the
    /// `now` of this step. The expiry is checked on every read: a timer may fire late.
    pub(crate) fn holds_lease(&self) -> bool {
        let Some(roster) = self.wants_lease() else {
            return false;
        };
        // Majorities of neighbouring configurations overlap; those of other configurations may not.
        if roster.config != self.members.index {
            return false;
        }
        let length = self.lease_held(roster.lease);
        let granted = |voter| {
            if voter == self.config.id {
                return true;
            }
            self.lease.grants.get(&voter).is_some_and(|grant| {
                grant.ballot == roster.ballot && (self.now < grant.sent.after(length) || Mutant::IgnoreExpiry.active())
            })
        };
        if Mutant::CountLearners.active() {
            let counted = self.peers().into_iter().filter(|peer| granted(*peer)).count() + 1;
            return counted > self.members.voters.len() / 2;
        }
        self.members.is_majority(granted)
    }

    /// When leases need the next tick.
    pub(crate) fn lease_deadline(&self) -> Option<Now> {
        let renew = self.wants_lease().and(self.lease.renew_at);
        let leave = self.lease.pending.as_ref().and_then(|_| {
            let promises = self.lease.promises.values().copied().min();
            let quarantine = self.lease.quarantine.as_ref().map(|quarantine| quarantine.until);
            promises.into_iter().chain(quarantine).chain(self.lease.revoke_at).min()
        });
        renew.into_iter().chain(leave).min()
    }

    pub(crate) fn lease_view(&self) -> ReadLeaseView {
        let adopted = self.lease.adopted();
        let held = self
            .lease
            .roster
            .as_ref()
            .map_or(Duration::ZERO, |roster| self.lease_held(roster.lease));
        let promises = self.lease.promises.iter().map(|(&peer, &until)| Promise {
            peer,
            ballot: adopted,
            until,
        });
        let grants = self.lease.grants.iter().map(|(&peer, grant)| Promise {
            peer,
            ballot: grant.ballot,
            until: grant.sent.after(held),
        });
        ReadLeaseView {
            reads: self.reads_state.clone(),
            roster: self.lease.roster.clone(),
            adopted,
            pending: self.lease.pending.as_ref().map(|pending| pending.ballot),
            leader_roster: self
                .leader_roster
                .as_ref()
                .map(|leader_roster| leader_roster.roster.ballot),
            open: self.gate_open(),
            promises: promises.collect(),
            quarantine: self.lease.quarantine.as_ref().map(|quarantine| quarantine.until),
            grants: grants.collect(),
            holding: self.gate.holding(),
            counts: self.gate.counts,
        }
    }

    /// The safe index of the adopted roster; see `Roster::safe`.
    pub(crate) fn safe_index(&self) -> Option<Index> {
        self.lease.roster.as_ref().map(|roster| roster.safe)
    }
}
