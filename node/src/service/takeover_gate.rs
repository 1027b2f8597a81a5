//! Keeps clients out while etcd's data is taken over, and has what the members tell each other about it.

use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// What a member has found in etcd's files.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct TakeoverOffer {
    /// Term and index of the last Raft entry.
    pub(crate) position: (u64, u64),
    /// The revision after that entry.
    pub(crate) revision: i64,
    /// Of the keys at that revision.
    pub(crate) checksum: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum TakeoverStatus {
    /// etcd could still change its files.
    Preparing,
    Offers(TakeoverOffer),
    Done,
}

/// What loading one member's data asks of every member.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TakeoverNeeds {
    /// Distinct keys, deleted ones included.
    pub(crate) keys: u64,
    /// Revisions of keys, and leases.
    pub(crate) rows: u64,
    pub(crate) row_bytes: u64,
    pub(crate) index_bytes: u64,
    pub(crate) largest_row_bytes: u64,
    /// Its key and revision, for people.
    pub(crate) largest_row: String,
}

/// How far a member has compared the data of all members with its limits.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TakeoverCheck {
    /// Of its own data.
    pub(crate) needs: Option<TakeoverNeeds>,
    pub(crate) has_passed: bool,
}

#[derive(Default)]
pub(crate) struct TakeoverGate {
    pending: AtomicBool,
    needs: OnceLock<TakeoverNeeds>,
    has_passed: AtomicBool,
    offer: OnceLock<TakeoverOffer>,
}

impl TakeoverGate {
    pub(crate) fn is_pending(&self) -> bool {
        self.pending.load(Ordering::Acquire)
    }

    pub(crate) fn set_pending(&self, pending: bool) {
        self.pending.store(pending, Ordering::Release);
    }

    pub(crate) fn set_needs(&self, needs: &TakeoverNeeds) {
        self.needs.get_or_init(|| needs.clone());
    }

    pub(crate) fn pass(&self) {
        self.has_passed.store(true, Ordering::Release);
    }

    pub(crate) fn check(&self) -> TakeoverCheck {
        TakeoverCheck {
            needs: self.needs.get().cloned(),
            has_passed: !self.is_pending() || self.has_passed.load(Ordering::Acquire),
        }
    }

    pub(crate) fn offer(&self, offer: TakeoverOffer) {
        self.offer.get_or_init(|| offer);
    }

    pub(crate) fn status(&self) -> TakeoverStatus {
        if !self.is_pending() {
            return TakeoverStatus::Done;
        }
        self.offer
            .get()
            .copied()
            .map_or(TakeoverStatus::Preparing, TakeoverStatus::Offers)
    }

    /// Runs a task that changes the keyspace, after the takeover.
    pub(crate) async fn then(self: Arc<Self>, task: impl Future<Output = ()>) {
        while self.is_pending() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        task.await;
    }
}
