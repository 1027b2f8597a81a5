//! What a watch has reported of one kind of objects, by cluster. It keeps only the fields that are needed, so a change of others,
//! such as a status, starts no work.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kube::ResourceExt;
use kube::runtime::watcher::Event;
use parking_lot::{Mutex, MutexGuard};

use crate::cluster::apply::namespace_of;

/// The needed fields of an object.
pub(crate) trait Summary: Clone + PartialEq {
    type Object: ResourceExt;

    /// The name of the object's cluster, and its summary; `None` if it has no cluster.
    fn of(object: &Self::Object) -> Option<(String, Self)>;
}

/// Namespace and name of a cluster.
type ClusterName = (String, String);
/// By the names of the objects.
pub(crate) type Summaries<T> = Arc<BTreeMap<String, T>>;

/// Has one entry for each watched object.
#[derive(Debug)]
pub(crate) struct WatchStore<T>(Mutex<State<T>>);

#[derive(Debug)]
struct State<T> {
    clusters: BTreeMap<ClusterName, Summaries<T>>,
    /// The lists that are arriving, by their namespace; `None` is all of them.
    lists: BTreeMap<Option<String>, BTreeMap<ClusterName, Summaries<T>>>,
    /// The namespaces whose first list has arrived.
    synced: BTreeSet<Option<String>>,
}

impl<T> Default for WatchStore<T> {
    fn default() -> Self {
        Self(Mutex::new(State {
            clusters: BTreeMap::new(),
            lists: BTreeMap::new(),
            synced: BTreeSet::new(),
        }))
    }
}

/// Returns the object's cluster if that has changed.
fn put<T: Summary>(clusters: &mut BTreeMap<ClusterName, Summaries<T>>, object: &T::Object) -> Option<ClusterName> {
    let (cluster, summary) = T::of(object)?;
    let (cluster, name) = ((namespace_of(object), cluster), object.name_any());
    let summaries = clusters.entry(cluster.clone()).or_default();
    (summaries.get(&name) != Some(&summary)).then(|| {
        Arc::make_mut(summaries).insert(name, summary);
        cluster
    })
}

/// Removes an object from all clusters of its namespace but one, and returns those that had it.
fn remove<T: Summary>(
    clusters: &mut BTreeMap<ClusterName, Summaries<T>>,
    object: &T::Object,
    except: Option<&ClusterName>,
) -> Vec<ClusterName> {
    let (namespace, name, mut changed) = (namespace_of(object), object.name_any(), Vec::new());
    clusters.retain(|cluster, summaries| {
        if cluster.0 == namespace && Some(cluster) != except && summaries.contains_key(&name) {
            Arc::make_mut(summaries).remove(&name);
            changed.push(cluster.clone());
        }
        !summaries.is_empty()
    });
    changed
}

impl<T: Summary> WatchStore<T> {
    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.0.lock()
    }

    /// Those of a cluster; `None` before the first list.
    pub(crate) fn of(&self, namespace: &str, cluster: &str) -> Option<Summaries<T>> {
        let state = self.state();
        let is_synced = state.synced.contains(&None) || state.synced.contains(&Some(namespace.to_owned()));
        let found = state.clusters.get(&(namespace.to_owned(), cluster.to_owned()));
        is_synced.then(|| found.cloned().unwrap_or_default())
    }

    /// Those of each cluster, with its namespace.
    pub(crate) fn all(&self) -> Vec<(String, Summaries<T>)> {
        let state = self.state();
        let all = state.clusters.iter();
        all.map(|((namespace, _), summaries)| (namespace.clone(), Arc::clone(summaries)))
            .collect()
    }

    /// An object's cluster and summary.
    pub(crate) fn find(&self, namespace: &str, name: &str) -> Option<(String, T)> {
        let state = self.state();
        let mut clusters = state.clusters.iter().filter(|(cluster, _)| cluster.0 == namespace);
        clusters.find_map(|(cluster, summaries)| Some((cluster.1.clone(), summaries.get(name)?.clone())))
    }

    /// Takes an event of the watch of a namespace, or of all. Returns the clusters whose summaries have changed.
    pub(crate) fn apply(&self, scope: Option<&str>, event: &Event<T::Object>) -> Vec<ClusterName> {
        let (mut state, scope) = (self.state(), scope.map(str::to_owned));
        match event {
            Event::Apply(object) => {
                let Some(cluster) = put(&mut state.clusters, object) else {
                    return Vec::new();
                };
                // It may have moved here with its tenant.
                let mut changed = remove(&mut state.clusters, object, Some(&cluster));
                changed.push(cluster);
                changed
            }
            Event::Delete(object) => {
                let Some((cluster, _)) = T::of(object) else {
                    return Vec::new();
                };
                let cluster = (namespace_of(object), cluster);
                remove(&mut state.clusters, object, None);
                vec![cluster]
            }
            Event::Init => {
                state.lists.remove(&scope);
                Vec::new()
            }
            Event::InitApply(object) => {
                put(state.lists.entry(scope).or_default(), object);
                Vec::new()
            }
            Event::InitDone => {
                let listed = state.lists.remove(&scope).unwrap_or_default();
                let is_watched = |cluster: &ClusterName| scope.as_ref().is_none_or(|namespace| *namespace == cluster.0);
                let before: BTreeMap<_, _> = state
                    .clusters
                    .extract_if(.., |cluster, _| is_watched(cluster))
                    .collect();
                let all: BTreeSet<&ClusterName> = before.keys().chain(listed.keys()).collect();
                let changed = all
                    .into_iter()
                    .filter(|cluster| before.get(*cluster) != listed.get(*cluster));
                let changed = changed.cloned().collect();
                state.clusters.extend(listed);
                state.synced.insert(scope);
                changed
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::DeclaredLayout;
    use kube::api::DynamicObject;
    use serde_json::json;

    fn layout(namespace: &str, name: &str, port: u16, bytes: u32) -> DynamicObject {
        let spec = json!({"clusterRef": {"name": "orders"}, "keyspace": name, "port": port});
        let raw = json!({"metadata": {"namespace": namespace, "name": name}, "spec": spec, "status": {"bytes": bytes}});
        serde_json::from_value(raw).unwrap()
    }

    #[test]
    fn only_a_change_of_the_summary_is_reported_and_a_new_list_drops_what_was_deleted_unseen() {
        let store = WatchStore::<DeclaredLayout>::default();
        let apply = |scope, event| store.apply(Some(scope), &event).len();
        let count = |namespace| store.of(namespace, "orders").map(|layouts| layouts.len());
        for namespace in ["shop", "bank"] {
            apply(namespace, Event::InitApply(layout(namespace, "a", 2479, 0)));
            assert_eq!(count(namespace), None);
            assert_eq!(apply(namespace, Event::InitDone), 1);
        }
        assert_eq!(apply("shop", Event::Apply(layout("shop", "a", 2479, 7))), 0);
        assert_eq!(apply("shop", Event::Apply(layout("shop", "a", 2480, 7))), 1);
        assert_eq!(apply("shop", Event::Init) + apply("shop", Event::InitDone), 1);
        assert_eq!((count("shop"), count("bank")), (Some(0), Some(1)));
        apply("bank", Event::Delete(layout("bank", "a", 2479, 0)));
        assert_eq!(count("bank"), Some(0));
    }
}
