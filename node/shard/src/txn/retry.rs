//! Retries of a client's request, after failures that certainly had no effect.

use crate::route::ReadConsistency;
use crate::txn::{Order, lock_wait};
use althing_raft::ids::Now;
use althing_store::ops::OpError;
use std::time::Duration;

/// First pause before a retry, doubled up to the largest. A seal or a drain lasts some tenths of a second, and every
/// attempt of a transaction locks and unlocks keys of other shards.
const PAUSE_MIN: Duration = Duration::from_millis(1);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Why an attempt failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AttemptFailure {
    /// A shard refused it.
    Refused(OpError),
    /// No shard accepted it, but another member may, or the same one a little later.
    NotTaken,
}

/// What to do after a failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Next {
    /// Try again.
    Again {
        /// Time to wait before.
        pause: Duration,
        /// Whether to read the map again first, because the routes were wrong or are about to change.
        look: bool,
    },
    /// Return the refusal to the client: a retry would be refused too.
    Refuse,
    /// Tell the client that the deadline has passed.
    TimeOut,
}

/// The retry state of one request.
#[derive(Clone, Debug)]
pub struct RetryPolicy {
    end: Now,
    pause: Duration,
    order: Order,
}

impl RetryPolicy {
    /// The state of a new request with this deadline.
    #[must_use]
    pub fn until(end: Now) -> Self {
        Self {
            end,
            pause: PAUSE_MIN,
            order: Order::Together,
        }
    }

    /// The deadline.
    #[must_use]
    pub fn end(&self) -> Now {
        self.end
    }

    /// How a transaction over several shards asks them.
    #[must_use]
    pub fn order(&self) -> Order {
        self.order
    }

    /// How long the next try may wait in a shard's queue for locks; `None` until the request has met a lock.
    #[must_use]
    pub fn lock_wait(&self, now: Now) -> Option<Duration> {
        let wait = lock_wait(self.end.since(now));
        (self.order == Order::InTurn && !wait.is_zero()).then_some(wait)
    }

    /// The consistency with which to make the next attempt of a read.
    #[must_use]
    pub fn consistency(&self, consistency: ReadConsistency) -> ReadConsistency {
        match (consistency, self.order) {
            (ReadConsistency::Linearizable, Order::InTurn) => ReadConsistency::Snapshot,
            (ReadConsistency::Linearizable | ReadConsistency::Snapshot | ReadConsistency::Serializable, _) => {
                consistency
            }
        }
    }

    /// Decides what to do after a failure that certainly had no effect.
    pub fn after(&mut self, now: Now, attempt_failure: AttemptFailure) -> Next {
        let (mut pause, mut look) = (self.pause, false);
        match attempt_failure {
            AttemptFailure::Refused(
                OpError::Compacted
                | OpError::FutureRevision
                | OpError::KeyNotFound
                | OpError::LeaseNotFound
                | OpError::LeaseExists
                | OpError::NoSpace
                | OpError::Stale
                | OpError::Loading
                | OpError::NotLoading
                | OpError::ValueLost { .. },
            ) => return Next::Refuse,
            AttemptFailure::Refused(OpError::WrongShard | OpError::Sealed) => look = true,
            AttemptFailure::Refused(OpError::Locked { .. }) => {
                // The request waits in the shard's queue instead.
                if self.order == Order::Together {
                    pause = Duration::ZERO;
                }
                self.order = Order::InTurn;
            }
            AttemptFailure::Refused(OpError::Unstamped) | AttemptFailure::NotTaken => {}
        }
        if self.end.since(now) <= self.pause {
            return Next::TimeOut;
        }
        if !pause.is_zero() {
            self.pause = (self.pause * 2).min(PAUSE_MAX);
        }
        Next::Again { pause, look }
    }
}
