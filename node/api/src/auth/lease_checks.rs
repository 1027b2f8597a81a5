//! Finds out whether users may change leases. It takes all keys of a lease, which come from the leader of the leases' home,
//! and there may be hundreds of thousands. So requests that come together share one look at them.

use crate::keyspace::KeyspaceError;
use althing_auth::Identity;
use althing_kv::ops::LeaseId;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::Mutex;

/// Lists of keys that are on their way to this member at once, for a keyspace. Leases share them by their ids.
const SLOTS: u64 = 256;

/// The looks at the leases of one keyspace.
pub(crate) struct LeaseChecks {
    slots: Vec<Mutex<Option<Look>>>,
    /// Numbers requests and looks in the order in which they begin.
    events: AtomicU64,
}

/// The last look in a slot.
struct Look {
    began: u64,
    lease: LeaseId,
    identity: Identity,
    /// [`althing_auth::AuthState::changes`] of the users that it was decided by.
    changes: u64,
    outcome: Result<(), KeyspaceError>,
}

impl Default for LeaseChecks {
    fn default() -> Self {
        Self {
            slots: (0..SLOTS).map(|_| Mutex::default()).collect(),
            events: AtomicU64::new(0),
        }
    }
}

impl LeaseChecks {
    fn next_event(&self) -> u64 {
        self.events.fetch_add(1, Ordering::SeqCst)
    }

    /// Returns what `look` does, or what the same look of another request did that began after this one had come. So at
    /// most two looks are needed for any number of requests, and none misses a key that was there before.
    pub(crate) async fn share(
        &self,
        lease: LeaseId,
        identity: &Identity,
        changes: u64,
        look: impl Future<Output = Result<(), KeyspaceError>>,
    ) -> Result<(), KeyspaceError> {
        let came = self.next_event();
        let slot = usize::try_from(lease.0.unsigned_abs() % SLOTS).expect("invariant: few slots");
        let mut last = self.slots[slot].lock().await;
        if let Some(last) = &*last
            && last.began > came
            && (last.lease, last.changes) == (lease, changes)
            && last.identity == *identity
        {
            return last.outcome.clone();
        }
        let began = self.next_event();
        let outcome = look.await;
        *last = Some(Look {
            began,
            lease,
            identity: identity.clone(),
            changes,
            outcome: outcome.clone(),
        });
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_auth::AccessError;
    use futures::future::join_all;
    use std::sync::atomic::AtomicUsize;

    fn identity(user: &str) -> Identity {
        Identity {
            user: user.to_owned(),
            since: Some(1),
        }
    }

    /// Makes requests at the same time. Returns how often a lease was looked at, and the outcomes.
    async fn together(requests: &[(i64, &str, u64)]) -> (usize, Vec<Result<(), KeyspaceError>>) {
        let (checks, looks) = (LeaseChecks::default(), AtomicUsize::new(0));
        let request = |(lease, user, changes): &(i64, &str, u64)| {
            let (lease, identity, changes) = (LeaseId(*lease), identity(user), *changes);
            let look = async {
                looks.fetch_add(1, Ordering::SeqCst);
                // The others come meanwhile.
                tokio::task::yield_now().await;
                Err(KeyspaceError::from(AccessError::Denied))
            };
            let checks = &checks;
            async move { checks.share(lease, &identity, changes, look).await }
        };
        let outcomes = join_all(requests.iter().map(request)).await;
        (looks.into_inner(), outcomes)
    }

    #[tokio::test]
    async fn requests_that_come_together_look_at_a_lease_twice_at_most() {
        let (looks, outcomes) = together(&[(7, "app", 1); 1000]).await;
        assert_eq!(looks, 2);
        assert!(
            outcomes
                .iter()
                .all(|outcome| *outcome == Err(AccessError::Denied.into()))
        );
    }

    #[tokio::test]
    async fn a_look_counts_for_its_lease_its_user_and_its_permissions_only() {
        let other_lease = 7 + i64::try_from(SLOTS).unwrap();
        let (looks, _) = together(&[(7, "app", 1), (other_lease, "app", 1), (7, "other", 1), (7, "app", 2)]).await;
        assert_eq!(looks, 4);
    }

    #[tokio::test]
    async fn a_request_that_comes_later_looks_again() {
        let checks = LeaseChecks::default();
        for outcome in [Ok(()), Err(KeyspaceError::Timeout)] {
            let look = std::future::ready(outcome.clone());
            assert_eq!(checks.share(LeaseId(7), &identity("app"), 1, look).await, outcome);
        }
    }
}
