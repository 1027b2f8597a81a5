//! The state that the supervisor's workers share with its control socket: declarations and observations.

use std::collections::BTreeMap;
use std::sync::Arc;

use althing_crds::{DeletionPolicy, RaftCluster, RaftClusterStatus, ShardLayout, ShardLayoutStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};

use super::declared::{self, All, Change, Declared};
use super::files;
use super::layout::{ClusterKey, Layout};
use crate::error::Error;
use crate::manifest::Object;

/// The most clusters of one supervisor. Each has several processes, so a machine cannot run more.
pub(crate) const MAX_CLUSTERS: usize = 16;

/// The last observation of a worker.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) status: RaftClusterStatus,
    /// The status of each layout, by name.
    pub(crate) layouts: BTreeMap<String, ShardLayoutStatus>,
    /// One sentence for each block, step and wait.
    pub(crate) why: Vec<String>,
}

#[derive(Debug, Default)]
struct State {
    all: All,
    seen: BTreeMap<ClusterKey, Snapshot>,
    wakers: BTreeMap<ClusterKey, Arc<Notify>>,
}

/// Shared by all tasks of a supervisor.
#[derive(Debug)]
pub(crate) struct Hub {
    layout: Layout,
    state: Mutex<State>,
    /// Notifies of a declared cluster that may have no worker yet.
    pub(crate) declared: Notify,
    /// Whether and how the supervisor ends.
    pub(crate) ending: watch::Sender<Ending>,
}

/// Whether and how a supervisor ends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Ending {
    /// It does not end.
    No,
    /// It asks the members to stop, and waits for them.
    Gently,
    /// It kills the members.
    Now,
}

impl Hub {
    /// Starts with the clusters that the folder declares.
    pub(crate) fn new(layout: Layout, all: All) -> Hub {
        let (ending, _) = watch::channel(Ending::No);
        let state = Mutex::new(State {
            all,
            ..State::default()
        });
        Hub {
            layout,
            state,
            declared: Notify::new(),
            ending,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Each change below leaves a complete state at every step, so a panic elsewhere does not damage it.
        self.state.lock()
    }

    pub(crate) fn layout(&self) -> &Layout {
        &self.layout
    }

    /// The keys of the declared clusters.
    pub(crate) fn keys(&self) -> Vec<ClusterKey> {
        self.state().all.keys().cloned().collect()
    }

    /// A cluster's declaration; `None` after its deletion.
    pub(crate) fn get(&self, key: &ClusterKey) -> Option<Declared> {
        self.state().all.get(key).cloned()
    }

    /// Wakes the cluster's worker early.
    pub(crate) fn waker(&self, key: &ClusterKey) -> Arc<Notify> {
        self.state().wakers.entry(key.clone()).or_default().clone()
    }

    /// Stores a worker's observation.
    pub(crate) fn publish(&self, key: &ClusterKey, snapshot: Snapshot) {
        self.state().seen.insert(key.clone(), snapshot);
    }

    /// The last observation of a cluster.
    pub(crate) fn seen(&self, key: &ClusterKey) -> Option<Snapshot> {
        self.state().seen.get(key).cloned()
    }

    /// All objects with their status.
    pub(crate) fn objects(&self) -> (Vec<RaftCluster>, Vec<ShardLayout>) {
        let state = self.state();
        let mut clusters = Vec::new();
        let mut layouts = Vec::new();
        for (key, declared) in &state.all {
            let seen = state.seen.get(key);
            clusters.push(RaftCluster {
                status: seen.map(|seen| seen.status.clone()),
                ..declared.cluster.clone()
            });
            layouts.extend(declared.layouts.iter().map(|(name, layout)| ShardLayout {
                status: seen.and_then(|seen| seen.layouts.get(name).cloned()),
                ..layout.clone()
            }));
        }
        (clusters, layouts)
    }

    /// Applies all objects or none. Writes the declaration to disk before any worker acts on it.
    pub(crate) fn apply(&self, objects: Vec<Object>, now: &Time) -> Result<Vec<Change>, Error> {
        let mut state = self.state();
        let (all, changes) =
            declared::apply(state.all.clone(), objects, now).map_err(|complaints| Error::Manifest { complaints })?;
        if all.len() > MAX_CLUSTERS {
            return Err(Error::TooManyClusters { max: MAX_CLUSTERS });
        }
        for (key, declared) in &all {
            if state.all.get(key) != Some(declared) {
                self.save(key, declared)?;
                state.all.insert(key.clone(), declared.clone());
            }
        }
        self.stir(&mut state, changes.iter().map(|change| &change.cluster));
        Ok(changes)
    }

    /// Starts to delete a cluster. Returns false if there is none.
    pub(crate) fn delete_cluster(&self, key: &ClusterKey, now: &Time) -> Result<bool, Error> {
        let mut state = self.state();
        let Some(mut declared) = state.all.get(key).cloned() else {
            return Ok(false);
        };
        declared
            .cluster
            .metadata
            .deletion_timestamp
            .get_or_insert_with(|| now.clone());
        self.save(key, &declared)?;
        state.all.insert(key.clone(), declared);
        self.stir(&mut state, [key]);
        Ok(true)
    }

    /// Deletes a layout: at once, or after its keyspace if that is deleted too. Returns `None` if there is none.
    pub(crate) fn delete_layout(
        &self,
        namespace: &str,
        name: &str,
        now: &Time,
    ) -> Result<Option<DeletionPolicy>, Error> {
        let mut state = self.state();
        let found = state
            .all
            .iter()
            .find(|(key, declared)| key.namespace == namespace && declared.layouts.contains_key(name))
            .map(|(key, declared)| (key.clone(), declared.clone()));
        let Some((key, mut declared)) = found else {
            return Ok(None);
        };
        let policy = declared.layouts.get(name).map(|layout| layout.spec.deletion_policy);
        match (policy, declared.layouts.get_mut(name)) {
            (Some(DeletionPolicy::Delete), Some(layout)) => {
                layout.metadata.deletion_timestamp.get_or_insert_with(|| now.clone());
            }
            (Some(DeletionPolicy::Delete | DeletionPolicy::Retain) | None, _) => {
                declared.layouts.remove(name);
            }
        }
        self.save(&key, &declared)?;
        state.all.insert(key.clone(), declared);
        self.stir(&mut state, [&key]);
        Ok(policy)
    }

    /// Removes a layout whose keyspace was deleted.
    pub(crate) fn forget_layout(&self, key: &ClusterKey, name: &str) -> Result<(), Error> {
        let mut state = self.state();
        let Some(mut declared) = state.all.get(key).cloned() else {
            return Ok(());
        };
        declared.layouts.remove(name);
        self.save(key, &declared)?;
        state.all.insert(key.clone(), declared);
        Ok(())
    }

    /// Removes a deleted cluster whose processes have ended.
    pub(crate) fn forget(&self, key: &ClusterKey) -> Result<(), Error> {
        let mut state = self.state();
        files::remove(&self.layout.desired(key))?;
        state.all.remove(key);
        state.seen.remove(key);
        state.wakers.remove(key);
        Ok(())
    }

    fn save(&self, key: &ClusterKey, declared: &Declared) -> Result<(), Error> {
        let path = self.layout.desired(key);
        let text = declared::to_yaml(declared).map_err(|message| Error::File {
            what: "write",
            path: path.clone(),
            source: std::io::Error::other(message),
        })?;
        files::write(&path, text.as_bytes())
    }

    fn stir<'a>(&self, state: &mut State, keys: impl IntoIterator<Item = &'a ClusterKey>) {
        for key in keys {
            state.wakers.entry(key.clone()).or_default().notify_one();
        }
        self.declared.notify_one();
    }
}

/// The clusters that a folder declares.
pub(crate) fn load(layout: &Layout, now: &Time) -> Result<All, Error> {
    let mut all = All::new();
    for namespace in files::folders(layout.dir())? {
        for name in files::folders(&layout.dir().join(&namespace))? {
            let path = layout.desired(&ClusterKey::new(&namespace, &name));
            let Some(text) = files::read(&path)? else {
                continue;
            };
            let read = declared::from_yaml(&path.display().to_string(), &text, &namespace, now)
                .map_err(|complaints| Error::Manifest { complaints })?;
            all.extend(
                read.into_iter()
                    .filter(|(_, declared)| declared.cluster.name_any() == name),
            );
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest;

    #[test]
    fn a_layout_is_gone_at_once_unless_its_keyspace_goes_with_it() {
        let dir = tempfile::tempdir().unwrap();
        let hub = Hub::new(Layout::new(dir.path()), All::new());
        let now = Time(Default::default());
        let of = |name: &str, policy: &str| {
            format!(
                "---\napiVersion: althing.dev/v1alpha1\nkind: ShardLayout\nmetadata: {{name: {name}}}\nspec: {{clusterRef: {{name: orders}}, keyspace: {name}, deletionPolicy: {policy}}}\n"
            )
        };
        let cluster = "apiVersion: althing.dev/v1alpha1\nkind: RaftCluster\nmetadata: {name: orders}\nspec: {members: 1, version: 0.1.0, storage: {size: 1Gi}}\n";
        let text = [cluster, &of("kept", "Retain"), &of("dropped", "Delete")].concat();
        hub.apply(manifest::parse("f", &text, "default").unwrap(), &now)
            .unwrap();
        let key = ClusterKey::new("default", "orders");
        let names = |hub: &Hub| {
            hub.get(&key)
                .map(|declared| declared.layouts.into_keys().collect::<Vec<_>>())
        };
        let delete = |name| hub.delete_layout("default", name, &now).unwrap();
        assert_eq!(delete("nobody"), None);
        assert_eq!(delete("kept"), Some(DeletionPolicy::Retain));
        assert_eq!(delete("dropped"), Some(DeletionPolicy::Delete));
        assert_eq!(
            names(&hub),
            Some(vec!["dropped".to_owned()]),
            "its keyspace has to go first"
        );
        // The next supervisor reads it from the folder.
        let read = load(&Layout::new(dir.path()), &now).unwrap();
        assert!(read[&key].layouts["dropped"].metadata.deletion_timestamp.is_some());
        let again = manifest::parse("f", &of("dropped", "Delete"), "default").unwrap();
        let refused = hub.apply(again, &now).unwrap_err().to_string();
        assert!(refused.contains("is being deleted"), "{refused}");
        hub.forget_layout(&key, "dropped").unwrap();
        assert_eq!(names(&hub), Some(vec![]));
    }
}
