//! Decides when the leases of a keyspace expire.
//!
//! Contract: only the leader of the leases' home has a [`Lessor`], from the moment when its state machine has applied
//! `LeaseOp::TakeOver`. A lease lives at least its time to live after the grant, after each renewal, and after a lessor
//! took over or its keyspace opened again. [`Lessor::due`] names it a [`margin`] later, or when fewer revocations are under way, and again if the
//! revocation fails. An expired lease cannot be renewed any more, because it may be gone at any moment.
//!
//! A new lessor does not look at all leases. Those that no client has renewed since expire in the order of their times
//! to live, and the state machine has them in this order. The others are in a queue. A renewal does not touch the
//! queue: when the lease's old turn comes, it gets a new one.
//!
//! What it is not: it revokes nothing and reads no clock. All times are those of a [`LeaseClock`].

mod clock;
mod revocations;
#[cfg(test)]
mod tests;

pub use clock::{LeaseClock, STEP_MAX};
pub use revocations::{Extent, KEYS_MAX};

use althing_raft::ids::Now;
use althing_raft::mutant::Mutant;
use althing_raft::roster::DRIFT_PPM_MIN;
use althing_store::ops::LeaseId;
use althing_store::{Mvcc, StateStore};
use revocations::Revocations;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Shortest time to live, in seconds, with the default election timeout ([`shortest_ttl`]).
pub const TTL_MIN: i64 = 2;
/// Longest time to live, in seconds; etcd's.
pub const TTL_MAX: i64 = 9_000_000_000;
/// How long after a failed revocation the next one begins.
const RETRY: Duration = Duration::from_secs(1);
/// How often this pause is doubled while revocations of the same lease fail, up to 8 s. An attempt leaves commands at all
/// shards of the lease, also after its time is up. Slow shards would have to work off those of earlier attempts for ever,
/// and never be ready in time; and once a shard is back, its leases should not stay much longer.
const DOUBLINGS_MAX: u8 = 3;
/// Most leases that one call looks at, so that it takes about a millisecond.
const LOOKS_MAX: usize = 4_096;
/// Leases that are read from the state machine at once.
const PAGE: usize = 512;
/// How often leases are looked for that this lessor should know and does not.
const RECOUNT: Duration = Duration::from_secs(60);

/// The leases of a keyspace, as the state machine of their home has them.
pub trait Leases {
    /// Seconds that a lease lives without a renewal; `None` if there is no such lease.
    fn ttl(&self, lease: LeaseId) -> Option<i64>;

    /// What its revocation changes; `None` if there is no such lease.
    fn extent(&self, lease: LeaseId) -> Option<Extent>;

    /// The first leases after a position, the shortest time to live first and then by id.
    fn by_ttl(&self, after: Option<(i64, LeaseId)>, max: usize) -> Vec<(i64, LeaseId)>;
}

impl<S: StateStore> Leases for Mvcc<S> {
    fn ttl(&self, lease: LeaseId) -> Option<i64> {
        self.lease_ttl(lease)
    }

    fn extent(&self, lease: LeaseId) -> Option<Extent> {
        let elsewhere = self.lease(lease)?.spans;
        let keys = self.lease_key_count(lease, KEYS_MAX);
        Some(Extent { keys, elsewhere })
    }

    fn by_ttl(&self, after: Option<(i64, LeaseId)>, max: usize) -> Vec<(i64, LeaseId)> {
        self.leases_by_ttl(after, max)
    }
}

fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(ttl.clamp(0, TTL_MAX).unsigned_abs())
}

/// Shortest time to live, in seconds: after an election clients must have time to renew. That of etcd.
#[must_use]
pub fn shortest_ttl(election_timeout: Duration) -> i64 {
    let seconds = (election_timeout * 3 / 2).as_millis().div_ceil(1_000);
    i64::try_from(seconds).unwrap_or(TTL_MAX).clamp(TTL_MIN, TTL_MAX)
}

/// How much longer than its time to live a lease lives: one step of the clock, which may have been a jump, and the error
/// of the clock's rate.
#[must_use]
pub fn margin(ttl: i64) -> Duration {
    STEP_MAX + seconds(ttl) * DRIFT_PPM_MIN / 1_000_000
}

fn life(ttl: i64) -> Duration {
    seconds(ttl) + margin(ttl)
}

/// A lease that this lessor has granted or renewed, or that has expired. About 70 bytes with its place in the queue.
#[derive(Clone, Copy, Debug)]
struct Known {
    /// When it expires.
    end: Now,
    /// When its turn is or was: its place in `turns`, or in the queue of expired leases.
    turn: Now,
    /// Whether it has expired: it is being revoked.
    expired: bool,
    /// How often the pause before the next revocation has been doubled.
    doublings: u8,
}

/// The lessor of one keyspace.
#[derive(Clone, Debug)]
pub struct Lessor {
    /// When it took over, or renewed all. Every lease that it does not know has its whole time from then.
    since: Now,
    /// The last lease that has come in the order of times to live. Up to here this lessor knows all leases.
    passed: Option<(i64, LeaseId)>,
    /// When the next one comes; `None`: there was none.
    next: Option<Now>,
    /// How far the recount is, and when it goes on.
    recounted: Option<(i64, LeaseId)>,
    recount_at: Now,
    known: BTreeMap<LeaseId, Known>,
    /// When to look at which lease.
    turns: BTreeSet<(Now, LeaseId)>,
    /// Expired leases.
    revocations: Revocations,
    /// Ids for which a grant is under way.
    granting: BTreeSet<LeaseId>,
}

impl Lessor {
    /// A lessor that takes over now.
    #[must_use]
    pub fn new(time: Now) -> Self {
        let all_along = Mutant::InheritWithoutTime.active();
        Self {
            since: if all_along { Now(0) } else { time },
            passed: None,
            next: Some(time),
            recounted: None,
            recount_at: time.after(RECOUNT),
            known: BTreeMap::new(),
            turns: BTreeSet::new(),
            revocations: Revocations::default(),
            granting: BTreeSet::new(),
        }
    }

    /// Gives each lease that has not expired its whole time from now, as a new lessor would: its clients could not renew it.
    pub fn renew_all(&mut self, time: Now) {
        (self.since, self.passed, self.next) = (time, None, Some(time));
        self.known.retain(|_, known| known.expired);
        self.turns.retain(|(_, lease)| self.known.contains_key(lease));
    }

    /// Begins to grant a lease. To be called before the grant is proposed: the state machine may have the lease before
    /// this lessor hears of it. `false` if the id is not free yet: another grant is under way, or a lease with this id
    /// has expired. Clients that try to get the id again and again must not keep that lease alive.
    #[must_use]
    pub fn begin_grant(&mut self, time: Now, lease: LeaseId) -> bool {
        let expired = |known: &Known| known.expired || known.end <= time;
        !self.known.get(&lease).is_some_and(expired) && self.granting.insert(lease)
    }

    /// A grant has ended, and its outcome is certain. `ttl`: of the new lease, if there is one.
    pub fn end_grant(&mut self, time: Now, lease: LeaseId, ttl: Option<i64>) {
        self.granting.remove(&lease);
        if let Some(ttl) = ttl {
            self.renew(time, lease, ttl);
        }
    }

    /// A client renews a lease that exists. Does nothing if it has expired.
    pub fn renew(&mut self, time: Now, lease: LeaseId, ttl: i64) {
        let end = time.after(life(ttl));
        match self.known.get_mut(&lease) {
            Some(known) if known.expired => {}
            Some(known) if known.turn <= end => known.end = end,
            // The id had another lease, which had more time.
            Some(_) | None => self.learn(lease, end),
        }
    }

    /// Whether a lease has expired, and is being revoked.
    #[must_use]
    pub fn is_expired(&self, lease: LeaseId) -> bool {
        self.known.get(&lease).is_some_and(|known| known.expired)
    }

    /// Seconds that a lease with this time to live has left.
    #[must_use]
    pub fn left(&self, time: Now, lease: LeaseId, ttl: i64) -> i64 {
        let left = self.end(lease, ttl).since(time).saturating_sub(margin(ttl));
        i64::try_from(left.as_secs()).unwrap_or(i64::MAX)
    }

    /// Puts leases, which come with their times to live and ordered by id, in the order in which they will expire, as etcd
    /// lists them.
    #[must_use]
    pub fn by_end(&self, leases: Vec<(LeaseId, i64)>) -> Vec<LeaseId> {
        // There may be a million, and a look-up for each would take much longer than this.
        let mut known = self.known.iter().peekable();
        let end = |(lease, ttl): (LeaseId, i64)| {
            while known.next_if(|(other, _)| **other < lease).is_some() {}
            let end = match known.peek() {
                Some((other, known)) if **other == lease => known.end,
                Some(_) | None => self.since.after(life(ttl)),
            };
            (end, lease)
        };
        let mut ends: Vec<(Now, LeaseId)> = leases.into_iter().map(end).collect();
        ends.sort_unstable();
        ends.into_iter().map(|(_, lease)| lease).collect()
    }

    fn end(&self, lease: LeaseId, ttl: i64) -> Now {
        let inherited = || self.since.after(life(ttl));
        self.known.get(&lease).map_or_else(inherited, |known| known.end)
    }

    fn learn(&mut self, lease: LeaseId, end: Now) {
        let known = Known {
            end,
            turn: end,
            expired: false,
            doublings: 0,
        };
        self.forget(lease);
        self.known.insert(lease, known);
        self.turns.insert((end, lease));
    }

    fn forget(&mut self, lease: LeaseId) {
        if let Some(known) = self.known.remove(&lease) {
            self.turns.remove(&(known.turn, lease));
        }
    }

    /// Expired leases to revoke now. [`Lessor::end_revocation`] must follow for each.
    pub fn due(&mut self, time: Now, leases: &impl Leases) -> Vec<LeaseId> {
        let mut looks = LOOKS_MAX;
        self.pass(time, leases, &mut looks);
        self.recount(time, leases, &mut looks);
        while looks > 0
            && let Some((turn, lease)) = self.turns.first().copied()
            && turn <= time
        {
            looks -= 1;
            self.turns.pop_first();
            if let Some(extent) = self.look(time, turn, lease, leases) {
                self.revocations.wait(turn, lease, &extent);
            }
        }
        let mut due = Vec::new();
        for _ in 0..LOOKS_MAX {
            let Some((turn, lease)) = self.revocations.next() else {
                break;
            };
            // It may have been renewed while it waited.
            let Some(extent) = self.look(time, turn, lease, leases) else {
                continue;
            };
            if let Some(known) = self.known.get_mut(&lease) {
                known.expired = true;
            }
            self.revocations.begin(lease, extent);
            due.push(lease);
        }
        due
    }

    /// Looks at a lease whose turn has come. Says what its revocation changes if it has expired.
    fn look(&mut self, time: Now, turn: Now, lease: LeaseId, leases: &impl Leases) -> Option<Extent> {
        let known = self.known.get_mut(&lease).filter(|known| known.turn == turn)?;
        let later = if self.granting.contains(&lease) {
            // It may be a new lease by now.
            time.after(RETRY)
        } else {
            known.end
        };
        if later > time {
            known.turn = later;
            self.turns.insert((later, lease));
            return None;
        }
        let extent = leases.extent(lease);
        if extent.is_none() {
            // A client has revoked it.
            self.forget(lease);
        }
        extent
    }

    /// When to call `due` next, if nothing else happens before.
    #[must_use]
    pub fn next_due(&self, time: Now) -> Now {
        if self.revocations.is_ready() {
            return time;
        }
        let turn = self.turns.first().map(|(turn, _)| *turn);
        turn.into_iter().chain(self.next).fold(self.recount_at, Now::min)
    }

    /// A client has revoked a lease. If a revocation that `due` has asked for is still under way, the id is not free
    /// until that ends: its next attempt would revoke a new lease with this id.
    pub fn revoked_by_client(&mut self, lease: LeaseId) {
        if !self.revocations.is_under_way(lease) {
            self.forget(lease);
        }
    }

    /// A revocation that `due` has asked for has ended. `revoked`: there is no such lease any more.
    pub fn end_revocation(&mut self, time: Now, lease: LeaseId, revoked: bool) {
        self.revocations.end(lease);
        if revoked {
            self.forget(lease);
        } else if let Some(known) = self.known.get_mut(&lease).filter(|known| known.expired) {
            known.turn = time.after(RETRY * (1_u32 << known.doublings));
            known.doublings = (known.doublings + 1).min(DOUBLINGS_MAX);
            self.turns.insert((known.turn, lease));
        }
    }

    /// Takes in the leases of earlier lessors whose time has come.
    fn pass(&mut self, time: Now, leases: &impl Leases, looks: &mut usize) {
        while *looks > 0 && self.next.is_some_and(|next| next <= time) {
            self.next = None;
            for (ttl, lease) in leases.by_ttl(self.passed, PAGE) {
                let end = self.since.after(life(ttl));
                self.next = Some(end);
                if end > time {
                    return;
                }
                *looks = looks.saturating_sub(1);
                self.passed = Some((ttl, lease));
                if !self.known.contains_key(&lease) {
                    self.learn(lease, end);
                }
            }
        }
    }

    /// Takes in leases that this lessor should know and does not. Such a lease comes from a grant that a member forwarded
    /// to this leader when it had just lost the leadership, and that it could not report any more. It gets its whole
    /// time from now.
    fn recount(&mut self, time: Now, leases: &impl Leases, looks: &mut usize) {
        while *looks > 0 && self.recount_at <= time {
            let before = self.recounted;
            for (ttl, lease) in leases.by_ttl(self.recounted, PAGE) {
                // `pass` has brought the leases of earlier lessors whose time has come, and not such a lease.
                if self.since.after(life(ttl)) > time {
                    break;
                }
                *looks = looks.saturating_sub(1);
                self.recounted = Some((ttl, lease));
                if !self.known.contains_key(&lease) {
                    self.learn(lease, time.after(life(ttl)));
                }
            }
            if self.recounted == before {
                self.recounted = None;
                self.recount_at = time.after(RECOUNT);
            }
        }
    }
}
