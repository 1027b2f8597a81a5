//! What all keyspaces together hold of the member's watches, connections, key index and volume, and the share of each
//! ([`share_of`]). A keyspace that is alone may have everything.

use super::{Share, Tenant, TenantConnection, Tenants};
use althing_raft::ids::GroupId;
use althing_shard::map::KeyspaceId;
use althing_shard::tenancy::share_of;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// The buffers of a client's stream take as much memory as so many watches.
const STREAM_WATCHES: usize = 12;
/// A keyspace that has used up its share of the key index or the volume must free one part in so many. Otherwise its puts would be taken and
/// refused in turns.
const HYSTERESIS_PARTS: u64 = 16;
/// A keyspace is never beyond its share while it has less than one part in so many of a space, and less than an even part.
const SMALL_KEYSPACE_PARTS: u64 = 64;

/// The counts are not ordered with each other: threads that race may exceed a share by a few.
#[derive(Debug, Default)]
pub(super) struct MemberUsage {
    pub(super) is_shared: AtomicBool,
    /// With streams, each as [`STREAM_WATCHES`].
    pub(super) watches: AtomicUsize,
    /// 0: no limit.
    watches_max: AtomicUsize,
    /// Those whose keyspace is known.
    pub(super) connections: AtomicUsize,
    over_index_share: OverShare,
    over_volume_share: OverShare,
}

/// What keyspaces fill with their puts, and share.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SharedSpace {
    /// The memory for key indexes.
    Index,
    /// The volume. Keyspaces with a quota have that instead of a share.
    Volume,
}

/// The keyspaces that have used up their share of one space.
#[derive(Debug, Default)]
struct OverShare {
    keyspaces: RwLock<BTreeSet<KeyspaceId>>,
    /// Spares the writes of clients the lock.
    has_any: AtomicBool,
}

impl MemberUsage {
    fn over_share(&self, space: SharedSpace) -> &OverShare {
        match space {
            SharedSpace::Index => &self.over_index_share,
            SharedSpace::Volume => &self.over_volume_share,
        }
    }

    fn may_grow(&self, own: usize, free: usize) -> bool {
        free > 0 && (!self.is_shared.load(Ordering::Relaxed) || (own as u64) < share_of(free as u64))
    }
}

/// A client's stream; it counts until this is dropped.
#[derive(Debug)]
pub struct TenantStream(Arc<Tenant>);

impl Drop for TenantStream {
    fn drop(&mut self) {
        self.0.counts.streams.fetch_sub(1, Ordering::Relaxed);
        self.0.member.watches.fetch_sub(STREAM_WATCHES, Ordering::Relaxed);
    }
}

impl Tenant {
    pub(super) fn may_add_watch(&self) -> bool {
        let (counts, member) = (&self.counts, &self.member);
        let own = counts.watches.load(Ordering::Relaxed) + counts.streams.load(Ordering::Relaxed) * STREAM_WATCHES;
        match member.watches_max.load(Ordering::Relaxed) {
            0 => true,
            max => member.may_grow(own, max.saturating_sub(member.watches.load(Ordering::Relaxed))),
        }
    }

    /// A client opens a stream. `None`: the keyspace has used up its share of the memory for watches.
    #[must_use]
    pub fn open_stream(self: &Arc<Self>) -> Option<TenantStream> {
        if !self.may_add_watch() {
            self.refuse();
            return None;
        }
        self.counts.streams.fetch_add(1, Ordering::Relaxed);
        self.member.watches.fetch_add(STREAM_WATCHES, Ordering::Relaxed);
        Some(TenantStream(Arc::clone(self)))
    }

    fn connections(&self) -> usize {
        self.counts.connections.load(Ordering::Relaxed) + self.counts.named_connections.load(Ordering::Relaxed)
    }

    /// Whether the keyspace may have another connection while so many are `free`, with that one. If not, it counts as refused.
    #[must_use]
    pub fn admits_connection(&self, free: usize) -> bool {
        let admits = self.member.may_grow(self.connections(), free);
        if !admits {
            self.refuse();
        }
        admits
    }

    /// A connection to the shared port turns out to be for this keyspace.
    #[must_use]
    pub fn connect_by_name(self: &Arc<Self>) -> TenantConnection {
        self.counts.named_connections.fetch_add(1, Ordering::Relaxed);
        TenantConnection::new(self, true)
    }
}

impl Tenants {
    /// Bounds the watches of all keyspaces together. A stream counts as several.
    pub fn set_watches_max(&self, watches: usize) {
        self.usage.watches_max.store(watches, Ordering::Relaxed);
    }

    /// The watches of all keyspaces, counted as for [`Self::set_watches_max`].
    #[must_use]
    pub fn watches(&self) -> usize {
        self.usage.watches.load(Ordering::Relaxed)
    }

    /// Whether there may be another connection whose keyspace is not known. All of those have one share together. `open`
    /// counts all other connections, and `free` includes this one.
    #[must_use]
    pub fn admits_anonymous_connection(&self, open: usize, free: usize) -> bool {
        let anonymous = open.saturating_sub(self.usage.connections.load(Ordering::Relaxed));
        self.usage.may_grow(anonymous, free)
    }

    /// Notes the bytes that each replica takes of a space. The shares are of its `budget`, and its `size` also has the room that is kept for
    /// small keyspaces. Only one thread calls it for each.
    pub fn set_used(&self, space: SharedSpace, budget: u64, size: u64, replicas: &[(GroupId, u64)]) {
        let used: u64 = replicas.iter().map(|(_, bytes)| bytes).sum();
        let share = share_of(budget.saturating_sub(used));
        let lower_share = share - share / HYSTERESIS_PARTS;
        let over = self.usage.over_share(space);
        if used < lower_share && !over.has_any.load(Ordering::Relaxed) {
            return;
        }
        let (shares, mut held) = (self.shares(), BTreeMap::<KeyspaceId, u64>::new());
        for (group, bytes) in replicas {
            if let Some(share) = shares.0.groups.get(group) {
                *held.entry(share.keyspace).or_default() += bytes;
            }
        }
        let groups = shares.0.groups.len() as u64;
        drop(shares);
        held.retain(|keyspace, _| space == SharedSpace::Index || self.get(*keyspace).quota_bytes().is_none());
        let mut over_share = over.keyspaces.write();
        held.retain(|keyspace, bytes| {
            let is_over = *bytes
                > if over_share.contains(keyspace) {
                    lower_share
                } else {
                    share
                };
            // A full member refuses all puts itself. Other members may have room for its small keyspaces.
            is_over && *bytes >= size / groups.max(SMALL_KEYSPACE_PARTS)
        });
        *over_share = held.into_keys().collect();
        over.has_any.store(!over_share.is_empty(), Ordering::Relaxed);
    }

    /// The share of a shard's keyspace, if others have clients at this member.
    #[must_use]
    pub fn contended_share(&self, group: GroupId) -> Option<Share> {
        let share = *self.shares().0.groups.get(&group)?;
        let own = self.get(share.keyspace).connections() + self.platform().connections();
        (self.usage.connections.load(Ordering::Relaxed) > own).then_some(share)
    }

    /// The keyspace of a shard.
    #[must_use]
    pub fn keyspace_of(&self, group: GroupId) -> KeyspaceId {
        self.account(group, super::memory::MemoryUse::Response).0
    }

    /// The keyspaces that have used up their share of a space.
    #[must_use]
    pub fn over_share(&self, space: SharedSpace) -> BTreeSet<KeyspaceId> {
        self.usage.over_share(space).keyspaces.read().clone()
    }

    /// Whether a keyspace is one of them. `keyspace` is called only if there are any.
    pub(crate) fn is_over_share(&self, space: SharedSpace, keyspace: impl FnOnce() -> KeyspaceId) -> bool {
        let over = self.usage.over_share(space);
        over.has_any.load(Ordering::Relaxed) && {
            let keyspace = keyspace();
            over.keyspaces.read().contains(&keyspace)
        }
    }
}
