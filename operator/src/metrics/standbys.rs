//! One series for each keyspace that follows another site.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use althing_admin::homes::HomeReport;
use parking_lot::Mutex;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::KeyspaceLabels;
use super::keyspaces::labels;

#[derive(Clone, Debug)]
pub(crate) struct StandbyMetrics {
    current_at: Family<KeyspaceLabels, Gauge>,
    /// The keyspaces that have a series, by `namespace/cluster`.
    known: Arc<Mutex<BTreeMap<String, BTreeSet<String>>>>,
}

impl StandbyMetrics {
    pub(super) fn new(current_at: Family<KeyspaceLabels, Gauge>) -> Self {
        Self {
            current_at,
            known: Arc::default(),
        }
    }

    /// Replaces a cluster's series by those of its agent's last report. An agent that has restarted knows no time at first.
    pub(crate) fn set(&self, namespace: &str, cluster: &str, report: Option<&HomeReport>) {
        let (mut known, key) = (self.known.lock(), format!("{namespace}/{cluster}"));
        let mut names = BTreeSet::new();
        for (keyspace, standby) in report.iter().flat_map(|report| &report.standbys) {
            let gauge = self.current_at.get_or_create(&labels(namespace, cluster, keyspace));
            gauge.set(standby.current_at.map_or(gauge.get(), u64::cast_signed));
            names.insert(keyspace.clone());
        }
        for gone in known.remove(&key).unwrap_or_default().difference(&names) {
            self.current_at.remove(&labels(namespace, cluster, gone));
        }
        known.extend((!names.is_empty()).then_some((key, names)));
    }

    #[cfg(test)]
    pub(crate) fn get(&self, namespace: &str, cluster: &str, keyspace: &str) -> Option<i64> {
        Some(self.current_at.get(&labels(namespace, cluster, keyspace))?.get())
    }
}
