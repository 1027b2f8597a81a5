//! The memory that clients make a member hold before and beside their commands. Each keyspace has a share of it ([`share_of`]).

use super::Tenant;
use althing_shard::tenancy::share_of;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The pools are apart, so that a keyspace's large requests and watches leave room for its small requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientPool {
    /// Calls under way, with their messages if those are small.
    Calls,
    /// Large messages.
    Messages,
    /// The keys of watches.
    WatchKeys,
}

/// What a keyspace gets also from a pool that several floods have filled: some small calls.
const FLOOR_BYTES: u64 = 64 << 10;
/// For that, a pool may be exceeded by one part in so many.
const OVERDRAFT_PARTS: u64 = 4;

/// By [`ClientPool`].
pub(super) type HeldBytes = [AtomicU64; 3];

/// Bytes of a pool, until this is dropped.
#[derive(Debug)]
pub struct TenantHold {
    tenant: Arc<Tenant>,
    pool: ClientPool,
    bytes: u64,
}

impl Drop for TenantHold {
    fn drop(&mut self) {
        for held in self.tenant.held(self.pool) {
            held.fetch_sub(self.bytes, Ordering::Relaxed);
        }
    }
}

impl Tenant {
    /// By this keyspace, and by all.
    fn held(&self, pool: ClientPool) -> [&AtomicU64; 2] {
        [&self.counts.held[pool as usize], &self.held_by_all[pool as usize]]
    }

    /// Takes bytes of a pool with this capacity. `None`: they exceed the keyspace's share.
    #[must_use]
    pub fn hold(self: &Arc<Self>, pool: ClientPool, capacity: u64, bytes: u64) -> Option<TenantHold> {
        let [own, all] = self.held(pool);
        let is_shared = self.member.is_shared.load(Ordering::Relaxed);
        // Checked before they count: a neighbour must not be refused for bytes that nobody gets. Threads that race may
        // exceed a share by one request each.
        let [own_after, all_after] = [own, all].map(|held| held.load(Ordering::Relaxed) + bytes);
        let is_in_share = capacity
            .checked_sub(all_after)
            .is_some_and(|free| !is_shared || own_after <= share_of(free));
        let is_in_floor = own_after <= FLOOR_BYTES && all_after <= capacity.saturating_add(capacity / OVERDRAFT_PARTS);
        if !is_in_share && !is_in_floor {
            self.refuse();
            return None;
        }
        own.fetch_add(bytes, Ordering::Relaxed);
        all.fetch_add(bytes, Ordering::Relaxed);
        let tenant = Arc::clone(self);
        Some(TenantHold { tenant, pool, bytes })
    }
}
