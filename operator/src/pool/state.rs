//! What pools and claims know of each other without asking the API server.

use std::collections::BTreeMap;
use std::sync::Arc;

use althing_crds::{KeyspaceClaim, PoolClusterStatus, ShardLayout};
use althing_plan::Reason;
use althing_plan::pool::claim::WAITING_FOR_ROOM;
use althing_plan::pool::view::{ClusterHealth, PoolCluster, PoolMove, PoolTenant};
use kube::core::DeserializeGuard;
use parking_lot::Mutex;

use crate::runtime::due_objects::DueObjects;
use crate::runtime::watch_store::{Summary, WatchStore};

/// The layouts and claims of a namespace are stored as one group.
pub(super) const ALL: &str = "";

/// A pool's clusters and moves, as its last reconciliation has left them.
pub(super) struct PoolSnapshot {
    /// The pool's UID and generation.
    pub(super) version: (Option<String>, Option<i64>),
    pub(super) clusters: BTreeMap<String, PoolCluster>,
    pub(super) moves: Vec<PoolMove>,
    pub(super) loads: Vec<PoolClusterStatus>,
}

impl PoolSnapshot {
    /// Whether a claim that waits for room may get another answer now. A new tenant alone wakes none.
    pub(super) fn may_offer_more_than(&self, old: &Self) -> bool {
        let is_silent = |pool: &Self| pool.clusters.values().any(|one| one.health == ClusterHealth::Silent);
        let room = |load: &PoolClusterStatus| load.quota_bytes_max - load.quota_bytes;
        let differs = |(new, old): (&PoolClusterStatus, &PoolClusterStatus)| {
            (&new.name, &new.closed) != (&old.name, &old.closed) || room(new) > room(old) || new.tenants < old.tenants
        };
        is_silent(self) != is_silent(old)
            || self.loads.len() != old.loads.len()
            || self.loads.iter().zip(&old.loads).any(differs)
    }
}

/// Whoever holds it may place a tenant, or take room away. `None` before the pool's first reconciliation.
pub(super) type PoolLock = Arc<tokio::sync::Mutex<Option<PoolSnapshot>>>;

#[derive(Clone, PartialEq, Debug)]
pub(crate) struct ClaimSummary {
    /// Its namespace and name.
    pub(super) pool: (String, String),
    pub(super) waits_for_room: bool,
    pub(super) is_deleting: bool,
}

#[derive(Default)]
pub(crate) struct PoolState {
    pub(super) tenants: WatchStore<PoolTenant>,
    pub(super) claims: WatchStore<ClaimSummary>,
    pub(super) due_claims: DueObjects,
    pub(super) due_pools: DueObjects,
    /// Of the pools that exist, by namespace and name.
    locks: Mutex<BTreeMap<(String, String), PoolLock>>,
}

impl PoolState {
    pub(super) fn lock_of(&self, namespace: &str, pool: &str) -> PoolLock {
        Arc::clone(
            self.locks
                .lock()
                .entry((namespace.to_owned(), pool.to_owned()))
                .or_default(),
        )
    }

    pub(super) fn forget(&self, namespace: &str, pool: &str) {
        self.locks.lock().remove(&(namespace.to_owned(), pool.to_owned()));
        self.wake_claims(namespace, pool, |_| true);
    }

    pub(super) fn wake_pools(&self, namespace: Option<&str>) {
        let locks = self.locks.lock();
        for (own, pool) in locks
            .keys()
            .filter(|(own, _)| namespace.is_none_or(|namespace| namespace == own))
        {
            self.due_pools.wake(own, pool);
        }
    }

    pub(super) fn wake_claims(&self, namespace: &str, pool: &str, is_meant: impl Fn(&ClaimSummary) -> bool) {
        for (own, claims) in self.claims.all() {
            for (name, claim) in claims.iter() {
                if (&*claim.pool.0, &*claim.pool.1) == (namespace, pool) && is_meant(claim) {
                    self.due_claims.wake(&own, name);
                }
            }
        }
    }
}

impl Summary for PoolTenant {
    type Object = DeserializeGuard<ShardLayout>;

    fn of(layout: &Self::Object) -> Option<(String, Self)> {
        Some((ALL.to_owned(), Self::new(layout.0.as_ref().ok()?)))
    }
}

impl Summary for ClaimSummary {
    type Object = DeserializeGuard<KeyspaceClaim>;

    fn of(claim: &Self::Object) -> Option<(String, Self)> {
        let claim = claim.0.as_ref().ok()?;
        let mut conditions = claim.status.iter().flat_map(|status| &status.conditions);
        let summary = Self {
            pool: (claim.pool_namespace(), claim.spec.pool_ref.name.clone()),
            waits_for_room: conditions.any(|one| Reason::includes(&WAITING_FOR_ROOM, &one.reason)),
            is_deleting: claim.metadata.deletion_timestamp.is_some(),
        };
        Some((ALL.to_owned(), summary))
    }
}
