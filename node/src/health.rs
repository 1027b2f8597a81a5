//! Whether this node serves clients. `client::readiness` finds it out; the client port and the admin API show it.

use althing_shard::map::KeyspaceId;
use althing_shard::meta::KEYSPACES_MAX;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// How far a member serves.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Standing {
    /// Its clients should go elsewhere.
    Unready,
    /// It stays in the Services, and a rollout stops: it is sick, or lacks the meta group.
    Degraded,
    Ready,
}

impl Standing {
    pub(crate) fn takes_clients(self) -> bool {
        self != Self::Unready
    }
}

/// Ready or why not.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Readiness {
    pub(crate) standing: Standing,
    /// Why it is not ready, for a person.
    pub(crate) reason: String,
}

impl Readiness {
    pub(crate) fn unready(reason: impl Into<String>) -> Self {
        Self {
            standing: Standing::Unready,
            reason: reason.into(),
        }
    }

    pub(crate) fn degraded(reason: impl Into<String>) -> Self {
        Self {
            standing: Standing::Degraded,
            reason: reason.into(),
        }
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.standing == Standing::Ready
    }
}

impl Default for Readiness {
    fn default() -> Self {
        Self::unready("the node is starting")
    }
}

/// Whether this node serves clients.
#[derive(Default)]
pub(crate) struct Health {
    readiness: RwLock<Readiness>,
    /// Keyspaces with a replica here that does not serve.
    impaired: RwLock<BTreeSet<KeyspaceId>>,
    /// Keyspaces that requests find here.
    endpoints: RwLock<BTreeSet<KeyspaceId>>,
    /// By keyspace: the version of the shard map with a revocation that this member has been told of, and lacks.
    awaited_versions: RwLock<BTreeMap<String, u64>>,
    changes: AtomicU64,
    has_been_ready: AtomicBool,
    draining: AtomicBool,
}

impl Health {
    /// Whether this member serves, as last found out.
    #[must_use]
    pub(crate) fn readiness(&self) -> Readiness {
        self.readiness.read().clone()
    }

    pub(crate) fn standing(&self) -> Standing {
        self.readiness.read().standing
    }

    pub(crate) fn takes_clients(&self) -> bool {
        self.standing() != Standing::Unready
    }

    /// Whether this member takes clients, and all its replicas of a keyspace serve.
    #[must_use]
    pub(crate) fn serves(&self, keyspace: KeyspaceId) -> bool {
        self.takes_clients() && !self.impaired.read().contains(&keyspace)
    }

    pub(crate) fn has_endpoint(&self, keyspace: KeyspaceId) -> bool {
        self.endpoints.read().contains(&keyspace)
    }

    pub(crate) fn set_endpoints(&self, keyspaces: BTreeSet<KeyspaceId>) {
        *self.endpoints.write() = keyspaces;
    }

    /// Closes a keyspace's port until the shard map has a version. `false` if there are too many such names.
    pub(crate) fn await_version(&self, keyspace: String, version: u64) -> bool {
        let mut all = self.awaited_versions.write();
        if all.len() >= KEYSPACES_MAX && !all.contains_key(&keyspace) {
            return false;
        }
        let awaited = all.entry(keyspace).or_default();
        *awaited = version.max(*awaited);
        self.changes.fetch_add(1, Ordering::Relaxed);
        true
    }

    /// The keyspaces whose ports stay closed with this version of the shard map.
    pub(crate) fn outdated_at(&self, version: u64) -> BTreeSet<String> {
        let mut all = self.awaited_versions.write();
        all.retain(|_, awaited| *awaited > version);
        all.keys().cloned().collect()
    }

    pub(crate) fn set_impaired(&self, keyspaces: BTreeSet<KeyspaceId>) {
        let mut impaired = self.impaired.write();
        self.changes
            .fetch_add(u64::from(*impaired != keyspaces), Ordering::Relaxed);
        *impaired = keyspaces;
    }

    /// Grows whenever [`Self::serves`] changes for some keyspace.
    #[must_use]
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Relaxed)
    }

    /// Whether this node has been ready since it started.
    #[must_use]
    pub(crate) fn has_been_ready(&self) -> bool {
        self.has_been_ready.load(Ordering::Acquire)
    }

    /// Sets it; says what it was.
    pub(crate) fn set_readiness(&self, readiness: Readiness) -> Readiness {
        self.has_been_ready.fetch_or(readiness.is_ready(), Ordering::AcqRel);
        let mut present = self.readiness.write();
        self.changes
            .fetch_add(u64::from(present.standing != readiness.standing), Ordering::Relaxed);
        std::mem::replace(&mut *present, readiness)
    }

    /// A graceful shutdown has begun: the node is not ready any more, but still serves.
    pub(crate) fn drain(&self) {
        self.draining.store(true, Ordering::Release);
    }

    #[must_use]
    pub(crate) fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }
}
