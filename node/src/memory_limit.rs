//! Keeps the data within the member's memory. All keys are in the key indexes, so these have a budget as caches and queues have.
//!
//! A member that the kernel ends for its memory needs as much again at each start, and so do the other replicas. A member that
//! refuses puts still serves reads, deletions and compactions, which make room.

use crate::config::memory::{Budgets, WATCH_BYTES};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Memory of a client connection whose buffers have been full, with its streams.
const BUSY_CONNECTION_BYTES: u64 = 96 << 10;

/// Share of their budget that the indexes must free before refused writes are taken again, as a divisor. Without it, a full
/// member would take and refuse writes in turns.
const AGAIN_SHARE: u64 = 16;
/// Retained history is shortened when less than this share of the budget is free, as a divisor: before writes are refused.
const CROWDED_SHARE: u64 = 8;
/// Share of their budget by which the indexes may exceed it, as a divisor. A third of it is spare memory.
const EXHAUSTED_SHARE: u64 = 8;

/// What the key indexes take of their budget.
pub(crate) struct MemoryLimit {
    budgets: Budgets,
    /// Bytes of all key indexes.
    indexes: AtomicU64,
    /// Bytes of keyspaces and replicas without their keys, and of the connections and watches of clients.
    kept_open: AtomicU64,
    is_reached: AtomicBool,
}

impl MemoryLimit {
    /// Of a member without keys.
    #[must_use]
    pub(crate) fn new(budgets: Budgets) -> Self {
        Self {
            budgets,
            kept_open: AtomicU64::new(0),
            indexes: AtomicU64::new(0),
            is_reached: AtomicBool::new(false),
        }
    }

    /// Notes the bytes that all key indexes take now. Only one thread calls it.
    pub(crate) fn set_indexes(&self, bytes: u64) {
        self.indexes.store(bytes, Ordering::Relaxed);
        let (budget, was_reached) = (self.budgets.key_indexes(), self.is_reached());
        let is_reached = bytes >= budget - if was_reached { budget / AGAIN_SHARE } else { 0 };
        if is_reached != was_reached {
            self.is_reached.store(is_reached, Ordering::Relaxed);
            match self.writes_refused() {
                Some(why) => tracing::warn!("this member refuses writes: {why}"),
                None => tracing::info!("the key index has room again, and this member takes writes"),
            }
        }
    }

    /// Whether commands that add keys or revisions are refused.
    #[must_use]
    pub(crate) fn is_reached(&self) -> bool {
        self.is_reached.load(Ordering::Relaxed)
    }

    /// Bytes by which the indexes may still grow.
    pub(crate) fn index_room(&self) -> u64 {
        let free = self.index_budget().saturating_sub(self.indexes.load(Ordering::Relaxed));
        if self.is_reached() { 0 } else { free }
    }

    /// Whether members with more memory have taken the indexes so far beyond their budget that replicas must stop growing.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.indexes.load(Ordering::Relaxed) >= self.index_budget() + self.index_budget() / EXHAUSTED_SHARE
    }

    /// Whether the indexes have no room for what the member can do without.
    #[must_use]
    pub(crate) fn is_crowded(&self) -> bool {
        let budget = self.budgets.key_indexes();
        self.indexes.load(Ordering::Relaxed) >= budget - budget / CROWDED_SHARE
    }

    /// Why writes are refused, with the way out; none if they are taken. The operator writes it into the cluster's status, so it has
    /// no figure that changes.
    #[must_use]
    pub(crate) fn writes_refused(&self) -> Option<String> {
        self.is_reached().then(|| {
            format!(
                "its key index has used up its budget ({} MiB of a memory limit of {} MiB); compact, or delete keys and compact, \
                 or raise the limit",
                self.budgets.key_indexes() >> 20,
                self.budgets.total >> 20
            )
        })
    }

    /// Bytes that the key indexes leave for responses.
    #[must_use]
    pub(crate) fn response_bytes_max(&self) -> u64 {
        self.budgets
            .responses(self.indexes.load(Ordering::Relaxed) + self.kept_open.load(Ordering::Relaxed))
    }

    /// Notes what the member and its clients keep open. Returns whether it has changed.
    pub(crate) fn set_open(&self, shard_bytes: u64, connections: usize, watches: usize) -> bool {
        let bytes = shard_bytes + connections as u64 * BUSY_CONNECTION_BYTES + watches as u64 * WATCH_BYTES;
        self.kept_open.swap(bytes, Ordering::Relaxed) != bytes
    }

    /// Bytes of all key indexes from which on puts are refused.
    #[must_use]
    pub(crate) fn index_budget(&self) -> u64 {
        self.budgets.key_indexes()
    }

    /// What the member may take in all.
    #[must_use]
    pub(crate) fn total(&self) -> u64 {
        self.budgets.total
    }

    /// The share of their budget that the key indexes take.
    #[must_use]
    pub(crate) fn index_ratio(&self) -> f64 {
        self.indexes.load(Ordering::Relaxed) as f64 / self.budgets.key_indexes() as f64
    }

    /// Bytes that are free beside the key indexes: for a deletion while it is applied, or for the index of a snapshot.
    #[must_use]
    pub(crate) fn deletion_bytes_max(&self) -> u64 {
        self.budgets.deletion(self.indexes.load(Ordering::Relaxed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refused_writes_are_taken_again_when_the_indexes_have_freed_a_sixteenth_of_their_budget() {
        let limit = MemoryLimit::new(Budgets::of(512 << 20));
        let refused = [167, 168, 158, 157, 167, 168].map(|mib| {
            limit.set_indexes(mib << 20);
            limit.is_reached()
        });
        assert_eq!(refused, [false, true, true, false, false, true]);
        let why = limit.writes_refused().unwrap();
        assert!(why.contains("168 MiB of a memory limit of 512 MiB"), "{why}");
    }

    #[test]
    fn a_thousand_idle_tenants_leave_less_for_responses() {
        let limit = MemoryLimit::new(Budgets::of(512 << 20));
        assert_eq!(limit.response_bytes_max() >> 20, 288);
        limit.set_open(crate::config::memory::shard_bytes(1_000, 1_000), 0, 0);
        assert_eq!(limit.response_bytes_max() >> 20, 147);
    }

    #[test]
    fn retained_history_gives_way_before_writes_are_refused() {
        let limit = MemoryLimit::new(Budgets::of(512 << 20));
        let states = [146, 147].map(|mib| {
            limit.set_indexes(mib << 20);
            (limit.is_crowded(), limit.is_reached())
        });
        assert_eq!(states, [(false, false), (true, false)]);
    }
}
