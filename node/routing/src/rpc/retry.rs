//! Whether and when a request is tried again, until its deadline: the waiting around `althing_shard::txn::RetryPolicy`,
//! which decides.

use crate::platform::{Platform, PlatformEvent};
use crate::shard_map::ShardMapCache;
use althing_raft::ids::Now;
use althing_shard::route::ReadConsistency;
use althing_shard::txn::{AttemptFailure, Next, Order, RetryPolicy};
use althing_store::KeyspaceError;
use std::time::Duration;

/// The deadline and the failures so far of one request.
pub(crate) struct RetryState {
    rules: RetryPolicy,
}

impl RetryState {
    /// Until a deadline.
    pub(crate) fn until(end: Now) -> Self {
        Self {
            rules: RetryPolicy::until(end),
        }
    }

    /// When it ends.
    pub(crate) fn end(&self) -> Now {
        self.rules.end()
    }

    /// How a transaction over several shards goes about them.
    pub(crate) fn order(&self) -> Order {
        self.rules.order()
    }

    /// How long the next try may wait for locks; `None` until the request has met one.
    pub(crate) fn lock_wait(&self, now: impl FnOnce() -> Now) -> Option<Duration> {
        match self.order() {
            // Nearly all requests, which need not look at the clock for this.
            Order::Together => None,
            Order::InTurn => self.rules.lock_wait(now()),
        }
    }

    /// How the next try of a read is made.
    pub(crate) fn consistency(&self, consistency: ReadConsistency) -> ReadConsistency {
        self.rules.consistency(consistency)
    }

    /// What is left.
    pub(crate) fn left(&self, now: Now) -> Duration {
        self.end().since(now)
    }

    /// After a failure that certainly had no effect: waits until the next try.
    ///
    /// # Errors
    /// What to tell the client, if there is to be no other try.
    pub(crate) async fn after<P: Platform>(
        &mut self,
        failure: KeyspaceError,
        shard_maps: &ShardMapCache<P>,
    ) -> Result<(), KeyspaceError> {
        let attempt_failure = match &failure {
            KeyspaceError::Op(error) => AttemptFailure::Refused(*error),
            KeyspaceError::NoLeader | KeyspaceError::NotLeader => AttemptFailure::NotTaken,
            KeyspaceError::Access(_)
            | KeyspaceError::LeaderChanged
            | KeyspaceError::Timeout
            | KeyspaceError::TooManyRequests
            | KeyspaceError::TooLarge
            | KeyspaceError::TooManyShards { .. }
            | KeyspaceError::MemoryLimit { .. }
            | KeyspaceError::BeyondGrant { .. }
            | KeyspaceError::Stopped
            | KeyspaceError::Learner
            | KeyspaceError::BadTransferee => return Err(failure),
        };
        let platform = shard_maps.platform();
        if let AttemptFailure::Refused(error) = attempt_failure {
            platform.note(PlatformEvent::Refused(error));
        }
        match self.rules.after(platform.now(), attempt_failure) {
            Next::Again { .. } if platform.has_left() => Err(KeyspaceError::Stopped),
            Next::Again { pause, look } => {
                platform.sleep(pause).await;
                if look {
                    let _ = shard_maps.fresh().await;
                }
                Ok(())
            }
            Next::Refuse => Err(failure),
            Next::TimeOut => match attempt_failure {
                AttemptFailure::Refused(_) => Err(KeyspaceError::Timeout),
                // "Not leader" is what the last replica said, and etcd's clients would not retry it.
                AttemptFailure::NotTaken => Err(KeyspaceError::NoLeader),
            },
        }
    }
}
