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

#[derive(Default)]
pub(crate) struct TakeoverGate {
    pending: AtomicBool,
    offer: OnceLock<TakeoverOffer>,
}

impl TakeoverGate {
    pub(crate) fn is_pending(&self) -> bool {
        self.pending.load(Ordering::Acquire)
    }

    pub(crate) fn set_pending(&self, pending: bool) {
        self.pending.store(pending, Ordering::Release);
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
