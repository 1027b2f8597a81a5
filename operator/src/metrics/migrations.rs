//! Two series for each migration.

use std::collections::BTreeMap;
use std::sync::Arc;

use althing_crds::KeyspaceMigrationStatus;
use parking_lot::Mutex;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::MigrationLabels;

#[derive(Clone, Debug)]
pub(crate) struct MigrationMetrics {
    bytes: Family<MigrationLabels, Gauge>,
    lag: Family<MigrationLabels, Gauge>,
    /// By `namespace/migration`.
    known: Arc<Mutex<BTreeMap<String, MigrationLabels>>>,
}

impl MigrationMetrics {
    pub(super) fn new(bytes: Family<MigrationLabels, Gauge>, lag: Family<MigrationLabels, Gauge>) -> Self {
        Self {
            bytes,
            lag,
            known: Arc::default(),
        }
    }

    /// `None`: it is gone.
    pub(crate) fn set(&self, namespace: &str, migration: &str, status: Option<&KeyspaceMigrationStatus>) {
        let (mut known, key) = (self.known.lock(), format!("{namespace}/{migration}"));
        if let Some(before) = known.remove(&key) {
            self.bytes.remove(&before);
            self.lag.remove(&before);
        }
        let Some((status, phase)) = status.and_then(|status| Some((status, status.phase?))) else {
            return;
        };
        let labels = MigrationLabels {
            namespace: namespace.to_owned(),
            name: status.target_cluster.clone().unwrap_or_default(),
            migration: migration.to_owned(),
            phase: format!("{phase:?}"),
        };
        self.bytes
            .get_or_create(&labels)
            .set(status.copied_bytes.unwrap_or_default());
        if let Some(lag) = status.lag_revisions {
            self.lag.get_or_create(&labels).set(lag);
        }
        known.insert(key, labels);
    }
}
