//! What a location knows of a saved tenant beside its keys: whether it has left its cluster, and who has had its name since.

use crate::BackupError;
use crate::cluster_index::ClusterIndex;
use crate::owners::{Folder, name_of};
use crate::storage::Storage;
use std::collections::BTreeMap;

/// What has become of a tenant.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct SavedTenant {
    /// Of its keyspace.
    pub name: String,
    /// Whether an index shows that it is deleted or purged, or has moved to a cluster that does not write here.
    pub has_left: bool,
    /// The UID of a later tenant of its name in its cluster.
    pub successor: Option<String>,
    /// Who has been given its credentials, if an index has that.
    pub recipients: Option<Vec<String>>,
}

/// Reads each record of a location once, for any number of tenants.
pub struct Lineage<'a> {
    storage: &'a Storage,
    folders: Option<Vec<String>>,
    /// The newest one of each cluster, with its time.
    indexes: BTreeMap<String, Option<(u64, ClusterIndex)>>,
}

impl<'a> Lineage<'a> {
    /// It has read nothing yet.
    #[must_use]
    pub fn new(storage: &'a Storage) -> Self {
        Self {
            storage,
            folders: None,
            indexes: BTreeMap::new(),
        }
    }

    /// The tenant `uid`, whose backups `cluster` has written into a folder.
    ///
    /// # Errors
    /// If the storage refuses, or an index cannot be read.
    pub async fn tenant(&mut self, folder: &Folder, cluster: &str, uid: &str) -> Result<SavedTenant, BackupError> {
        let clusters = [cluster, folder.home(uid).unwrap_or(cluster)];
        for cluster in clusters {
            if !self.indexes.contains_key(cluster) {
                let newest = ClusterIndex::read_of(self.storage, Some(cluster), u64::MAX).await?;
                self.indexes.insert(cluster.to_owned(), newest);
            }
        }
        let indexes = clusters.map(|cluster| self.indexes[cluster].as_ref());
        let purge = indexes
            .iter()
            .flatten()
            .find_map(|(_, index)| index.departed.purged.get(uid));
        let recorded = folder.tenant_name(cluster).or(purge.map(|purge| purge.name.as_str()));
        let name = recorded.unwrap_or(name_of(folder.name()));
        let lacks_it = |(written, index): &(u64, ClusterIndex)| {
            // In 0.1.0, a rollback has changed the UID.
            let named = index.keyspaces.get(name);
            let is_named = named.is_some_and(|named| folder.has_keyspace(index.cluster(), named.id));
            !is_named && index.keyspace_of(uid).is_none() && Some(*written) > folder.since(index.cluster())
        };
        let index = indexes[0].map(|(_, index)| index);
        let is_later = |id: u32| folder.last_keyspace(cluster).is_some_and(|own| own < id);
        let indexed = index.filter(|index| index.keyspaces.get(name).is_some_and(|named| is_later(named.id)));
        let mut tenant = SavedTenant {
            name: name.to_owned(),
            has_left: purge.is_some() || indexes.iter().all(|index| index.is_some_and(lacks_it)),
            successor: indexed.and_then(|index| index.uid(name)).filter(|other| other != uid),
            recipients: index.and_then(|index| index.recipients(uid)),
        };
        if self.folders.is_none() {
            self.folders = Some(self.storage.keyspaces().await?);
        }
        for other in self.folders.iter().flatten() {
            if name_of(other) == tenant.name && other != folder.name() {
                let other = Folder::read(self.storage, other).await?;
                tenant.successor = tenant.successor.or(other.successor_of(folder, cluster));
            }
        }
        Ok(tenant)
    }
}
