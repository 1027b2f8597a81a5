//! Two series for each keyspace of a cluster, whatever the number of its members.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;

use super::KeyspaceLabels;
use crate::layout::DeclaredLayout;

pub(super) fn labels(namespace: &str, cluster: &str, keyspace: &str) -> KeyspaceLabels {
    KeyspaceLabels {
        namespace: namespace.to_owned(),
        name: cluster.to_owned(),
        keyspace: keyspace.to_owned(),
    }
}

/// Which keyspaces of a cluster serve.
#[derive(Clone, Debug, Default)]
pub(crate) enum KeyspaceAvailability {
    #[default]
    Unknown,
    /// No member leads the meta group.
    NoQuorum {
        /// They stand in for the last list, which a new operator lacks.
        declared: BTreeSet<String>,
        serving: BTreeSet<String>,
    },
    /// Of all that have clients, by name.
    Each(BTreeMap<String, bool>),
}

impl KeyspaceAvailability {
    /// Each declared tenant is down.
    pub(crate) fn without_cluster<'a>(layouts: impl Iterator<Item = &'a DeclaredLayout>) -> Self {
        Self::Each(layouts.map(|layout| (layout.claim.keyspace.clone(), false)).collect())
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct KeyspaceMetrics {
    available: Family<KeyspaceLabels, Gauge>,
    backed_up: Family<KeyspaceLabels, Gauge>,
    /// The keyspaces that were seen last, by `namespace/cluster`.
    known: Arc<Mutex<BTreeMap<String, BTreeSet<String>>>>,
}

impl KeyspaceMetrics {
    pub(super) fn new(available: Family<KeyspaceLabels, Gauge>, backed_up: Family<KeyspaceLabels, Gauge>) -> Self {
        Self {
            available,
            backed_up,
            known: Arc::default(),
        }
    }

    pub(crate) fn set_available(&self, namespace: &str, cluster: &str, availability: &KeyspaceAvailability) {
        let mut known = self.known.lock();
        let key = format!("{namespace}/{cluster}");
        let mut names = known.remove(&key).unwrap_or_default();
        let labels = |keyspace: &String| labels(namespace, cluster, keyspace);
        match availability {
            KeyspaceAvailability::Unknown => {
                for name in &names {
                    self.available.remove(&labels(name));
                }
            }
            KeyspaceAvailability::NoQuorum { declared, serving } => {
                if names.is_empty() {
                    names.clone_from(declared);
                }
                for name in &names {
                    self.available
                        .get_or_create(&labels(name))
                        .set(i64::from(serving.contains(name)));
                }
            }
            KeyspaceAvailability::Each(each) => {
                for gone in names.iter().filter(|name| !each.contains_key(*name)) {
                    self.available.remove(&labels(gone));
                    self.backed_up.remove(&labels(gone));
                }
                for (name, serves) in each {
                    self.available.get_or_create(&labels(name)).set(i64::from(*serves));
                    drop(self.backed_up.get_or_create(&labels(name)));
                }
                names = each.keys().cloned().collect();
            }
        }
        if !names.is_empty() {
            known.insert(key, names);
        }
    }

    #[cfg(test)]
    pub(crate) fn available(&self, namespace: &str, cluster: &str, keyspace: &str) -> Option<i64> {
        Some(self.available.get(&labels(namespace, cluster, keyspace))?.get())
    }

    /// Notes that a keyspace can be restored up to this time, in seconds since 1970. Of several schedules, the latest counts.
    pub(crate) fn set_backed_up(&self, namespace: &str, cluster: &str, keyspace: &str, until: i64) {
        if let Some(gauge) = self.backed_up.get(&labels(namespace, cluster, keyspace)) {
            gauge.set(gauge.get().max(until));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keyspaces_keep_their_names_without_a_quorum_and_have_no_value_while_nothing_is_known() {
        let metrics = KeyspaceMetrics::default();
        let after = |availability| {
            metrics.set_available("shop", "orders", &availability);
            metrics.available("shop", "orders", "blue")
        };
        assert_eq!(
            after(KeyspaceAvailability::Each([("blue".to_owned(), true)].into())),
            Some(1)
        );
        assert_eq!(after(KeyspaceAvailability::Unknown), None);
        let no_quorum = |declared| KeyspaceAvailability::NoQuorum {
            declared,
            serving: BTreeSet::new(),
        };
        assert_eq!(after(no_quorum(BTreeSet::new())), Some(0));
        assert_eq!(after(KeyspaceAvailability::Each(BTreeMap::new())), None);
        assert!(metrics.backed_up.get(&labels("shop", "orders", "blue")).is_none());
        assert_eq!(after(no_quorum(["blue".to_owned()].into())), Some(0));
    }
}
