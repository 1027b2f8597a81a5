//! What is remembered of layouts between their reconciliations, so that one without changes costs the API server nothing. Losing any
//! of it only causes requests.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::{Duration, Instant};

use althing_crds::ValidatedLayout;
use parking_lot::{Mutex, MutexGuard};

use super::snapshot::SnapshotSlot;
use crate::certificates::KeyspaceCredentials;
use crate::migration::MigrationQueue;

/// What was found out at some time, from inputs that this text stands for.
pub(crate) struct Checked<T> {
    inputs: String,
    at: Instant,
    value: T,
}

impl<T> Checked<T> {
    pub(crate) fn new(inputs: String, value: T) -> Self {
        Self {
            inputs,
            at: Instant::now(),
            value,
        }
    }

    /// The value, unless it is older, or the inputs have changed.
    pub(crate) fn get(&self, inputs: &str, max_age: Duration) -> Option<&T> {
        (self.inputs == inputs && self.at.elapsed() < max_age).then_some(&self.value)
    }
}

/// Of one layout.
#[derive(Default)]
pub(crate) struct LayoutRecord {
    /// The resource version that was read last, if the operator has not changed the object since.
    pub(crate) version: Option<String>,
    /// The layout after all rules, by its uid.
    pub(crate) valid: Option<(Option<String>, ValidatedLayout)>,
    /// When the layout of this uid was first read.
    first_read: Option<(Option<String>, Instant)>,
    /// When its last request to the meta group ended.
    pub(crate) stepped_at: Option<Instant>,
    /// The cluster and the map version of the last revocation that the tenant's shard has committed.
    pub(crate) committed_revocation: Option<(String, u64)>,
    pub(crate) credentials: Option<Checked<KeyspaceCredentials>>,
    pub(crate) delivered: Option<Checked<()>>,
    /// With `status.passwordsVersion`.
    pub(crate) users: Option<Checked<String>>,
}

impl LayoutRecord {
    /// A time by which the layout of this uid existed.
    pub(crate) fn first_read(&mut self, uid: Option<String>) -> Instant {
        self.first_read.take_if(|(known, _)| *known != uid);
        self.first_read.get_or_insert_with(|| (uid, Instant::now())).1
    }
}

/// Of the layouts of one cluster.
#[derive(Default)]
pub(crate) struct SharedRecord {
    pub(crate) snapshot: SnapshotSlot,
    /// Assigned ports, by the layout's name. The shard map may not show them yet.
    pub(crate) ports: Mutex<BTreeMap<String, u16>>,
}

/// Has at most one entry for each layout, and for each cluster that one names.
pub(crate) struct LayoutCache {
    /// By `namespace/layout`, with the record of its cluster.
    layouts: Mutex<BTreeMap<String, (LayoutRecord, Arc<SharedRecord>)>>,
    clusters: Mutex<BTreeMap<String, std::sync::Weak<SharedRecord>>>,
    /// By `namespace/layout`: the cluster that its tenant has left, and the one that a migration has seen it arrive at.
    arrivals: Mutex<BTreeMap<String, [String; 2]>>,
    migrations: Mutex<MigrationQueue>,
    started: Instant,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

impl LayoutCache {
    pub(crate) fn new() -> Self {
        Self {
            layouts: Mutex::default(),
            clusters: Mutex::default(),
            arrivals: Mutex::default(),
            migrations: Mutex::default(),
            started: Instant::now(),
        }
    }

    pub(crate) fn shared(&self, cluster: &str) -> Arc<SharedRecord> {
        let mut clusters = lock(&self.clusters);
        let shared = clusters
            .get(cluster)
            .and_then(std::sync::Weak::upgrade)
            .unwrap_or_default();
        clusters.insert(cluster.to_owned(), Arc::downgrade(&shared));
        shared
    }

    pub(crate) fn arrivals(&self) -> MutexGuard<'_, BTreeMap<String, [String; 2]>> {
        lock(&self.arrivals)
    }

    pub(crate) fn migrations(&self) -> MutexGuard<'_, MigrationQueue> {
        lock(&self.migrations)
    }

    /// Takes a layout's record out until [`Self::put`].
    pub(crate) fn take(&self, layout: &str, cluster: &str) -> (LayoutRecord, Arc<SharedRecord>) {
        let shared = self.shared(cluster);
        let record = lock(&self.layouts).remove(layout).map(|(record, _)| record);
        (record.unwrap_or_default(), shared)
    }

    pub(crate) fn put(&self, layout: String, record: LayoutRecord, shared: Arc<SharedRecord>) {
        lock(&self.layouts).insert(layout, (record, shared));
    }

    /// Forgets a layout that is gone.
    pub(crate) fn forget(&self, namespace: &str, name: &str) {
        let removed = lock(&self.layouts).remove(&format!("{namespace}/{name}"));
        self.arrivals().remove(&format!("{namespace}/{name}"));
        if let Some((_, shared)) = removed {
            lock(&shared.ports).remove(name);
        }
        lock(&self.clusters).retain(|_, shared| shared.strong_count() > 0);
    }

    /// The time until the next of a cluster's regular checks. They are at the same times for all its layouts, which so share a
    /// snapshot, and at others for the next cluster.
    pub(crate) fn until_tick(&self, cluster: &str, period: Duration) -> Duration {
        let mut phase = DefaultHasher::new();
        cluster.hash(&mut phase);
        let passed = (self.started.elapsed().as_millis() + u128::from(phase.finish())) % period.as_millis();
        period.saturating_sub(Duration::from_millis(u64::try_from(passed).unwrap_or_default()))
    }

    /// As if a second had passed.
    #[cfg(test)]
    pub(crate) fn expire_snapshots(&self) {
        for shared in lock(&self.clusters).values().filter_map(std::sync::Weak::upgrade) {
            shared.snapshot.expire();
        }
    }
}
