//! One series for each layout whose tenant is to have backups.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::KeyspaceLabels;

#[derive(Clone, Debug)]
pub(crate) struct BackupDueMetrics {
    due: Family<KeyspaceLabels, Gauge>,
    /// By `namespace/layout`.
    known: Arc<Mutex<BTreeMap<String, KeyspaceLabels>>>,
}

impl BackupDueMetrics {
    pub(super) fn new(due: Family<KeyspaceLabels, Gauge>) -> Self {
        Self {
            due,
            known: Arc::default(),
        }
    }

    /// Replaces a layout's series. `due` has its cluster, its keyspace, and the time in seconds since 1970.
    pub(crate) fn set(&self, namespace: &str, layout: &str, due: Option<(&str, &str, i64)>) {
        let (mut known, key) = (self.known.lock(), format!("{namespace}/{layout}"));
        let before = known.remove(&key);
        if let Some((cluster, keyspace, due)) = due {
            let labels = KeyspaceLabels {
                namespace: namespace.to_owned(),
                name: cluster.to_owned(),
                keyspace: keyspace.to_owned(),
            };
            self.due.get_or_create(&labels).set(due);
            known.insert(key.clone(), labels);
        }
        if let Some(before) = before.filter(|before| known.get(&key) != Some(before)) {
            self.due.remove(&before);
        }
    }

    #[cfg(test)]
    pub(crate) fn get(&self, namespace: &str, layout: &str) -> Option<i64> {
        let labels = self.known.lock().get(&format!("{namespace}/{layout}"))?.clone();
        Some(self.due.get(&labels)?.get())
    }
}
