//! What takes the member's memory. Each part is counted where it grows, or estimated from such counts: a look costs little.

use crate::config::memory::{WATCH_BYTES, shard_bytes};
use crate::net::connection_limits::ConnectionSlots;
use crate::replica::Replicas;
use crate::storage::groups::Groups;
use crate::telemetry::process::ProcessUsage;
use althing_admin::memory::Memory;
use althing_raft::ids::GroupId;
use althing_routing::limits::tenants::Tenants;
use althing_routing::watch::Feeds;
use althing_shard::multi_raft::GroupView;
use std::sync::Arc;

/// About the bytes of a client's connection, without what the kernel has for it.
const CONNECTION_BYTES: u64 = 32 << 10;

/// Where the parts are counted.
pub(crate) struct MemoryParts {
    stores: Arc<Groups>,
    feeds: Arc<Feeds>,
    tenants: Arc<Tenants>,
    client_slots: Arc<ConnectionSlots>,
}

impl MemoryParts {
    /// Of the member that has these replicas.
    #[must_use]
    pub(crate) fn new(replicas: &Replicas, client_slots: Arc<ConnectionSlots>) -> Self {
        Self {
            stores: Arc::clone(&replicas.stores),
            feeds: Arc::clone(&replicas.feeds),
            tenants: Arc::clone(&replicas.tenants),
            client_slots,
        }
    }

    /// The memory now. `views`: how the Raft groups are.
    #[must_use]
    pub(crate) fn look(&self, views: &[(GroupId, GroupView)]) -> Memory {
        let stores = self.stores.all();
        // All groups share one engine.
        let cache = stores.first().map_or(0, |(_, store)| store.engine().cache_bytes());
        let (mut index, mut pending) = (0, 0);
        for (_, store) in stores {
            index += store.rows_size().index;
            pending += store.pending_bytes() as u64;
        }
        let (mut log, mut requests) = (0, 0);
        for (_, view) in views {
            log += view.raft.log_bytes as u64;
            requests += view.pending_bytes as u64;
        }
        let usage = ProcessUsage::read_memory();
        let bytes = |bytes: Option<i64>| bytes.and_then(|bytes| u64::try_from(bytes).ok()).unwrap_or_default();
        let outgoing = self.tenants.memory().usage();
        let known = [
            ("key_index", index),
            (
                "shards",
                shard_bytes(self.tenants.shares().keyspaces(), self.stores.count()),
            ),
            ("store_cache", cache),
            ("pending_rows", pending),
            ("raft_log", log),
            ("requests", requests),
            ("responses", outgoing.used + outgoing.background),
            ("watch_changes", self.feeds.recent_bytes() as u64),
            ("watches", self.tenants.watches() as u64 * WATCH_BYTES),
            ("connections", self.client_slots.taken() as u64 * CONNECTION_BYTES),
        ];
        Memory::divide(bytes(usage.memory), bytes(usage.anonymous), known)
    }
}
