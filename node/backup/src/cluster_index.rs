//! Which keyspaces a cluster had, with their layouts. A restore of all keyspaces reads this instead of listing directories,
//! so it does not bring back tenants that were dropped.
//!
//! An index is written after the backups that it names, whenever it differs from its cluster's last one, or that is a day old or older
//! than a full backup of `default`. It goes only with its history.

use crate::departed::DepartedTenants;
use crate::heartbeats::ConfirmedTimes;
use crate::manifest::Writer;
use crate::owners::Folder;
use crate::storage::Storage;
use crate::{BackupError, RENEWAL_SECONDS};
use althing_admin::KeyspaceRequest;
use althing_admin::tenants::{Order, TenantList, state_id};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// No keyspace has an underscore in its name.
const DIRECTORY: &str = "_cluster";
/// The format that this version writes, and the newest that it reads.
const INDEX_FORMAT: u32 = 1;
/// A cluster whose newest index is so many seconds behind another's has missed its daily one.
const SILENT_SECONDS: u64 = 2 * RENEWAL_SECONDS;

/// The keyspaces of a cluster that have a backup, or whose backup has failed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterIndex {
    format: u32,
    cluster: String,
    /// By name.
    pub keyspaces: BTreeMap<String, IndexedKeyspace>,
    /// The UIDs of their tenants, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    tenants: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) orders: Vec<Order>,
    /// The tenants that have left the cluster, for as long as they have its backups.
    #[serde(flatten)]
    pub departed: DepartedTenants,
}

/// A keyspace in an index.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IndexedKeyspace {
    /// Tells it from an earlier keyspace of its name.
    pub id: u32,
    /// Its shards, port, limits and other settings.
    pub layout: KeyspaceRequest,
    /// When it first was in an index, in seconds since 1970.
    pub since: u64,
}

/// An index in the storage.
struct IndexObject {
    time: u64,
    /// `None`: an earlier release has written it, whose names have only the time.
    cluster: Option<String>,
    path: String,
}

impl IndexObject {
    /// All that may be a cluster's, or any's; the newest first.
    async fn list(storage: &Storage, of: Option<&str>) -> Result<Vec<Self>, BackupError> {
        let parse = |name: &String| {
            let mut parts = name.strip_suffix(".json")?.splitn(2, '-');
            let (time, cluster) = (parts.next()?.parse().ok()?, parts.next());
            let is_wanted = cluster.zip(of).is_none_or(|(cluster, of)| cluster == of);
            is_wanted.then(|| Self {
                time,
                cluster: cluster.map(str::to_owned),
                path: format!("{DIRECTORY}/{name}"),
            })
        };
        let mut objects = Vec::from_iter(storage.names(DIRECTORY).await?.iter().filter_map(parse));
        objects.sort_by(|one, other| other.path.cmp(&one.path));
        Ok(objects)
    }

    async fn read(&self, storage: &Storage) -> Result<ClusterIndex, BackupError> {
        crate::manifest::decode_json(&self.path, &storage.read(&self.path).await?, INDEX_FORMAT)
    }
}

impl ClusterIndex {
    /// An index without UIDs, as buckets have them from 0.1.0.
    #[cfg(test)]
    pub(crate) fn next(
        before: Option<&Self>,
        cluster: &str,
        mut present: BTreeMap<String, IndexedKeyspace>,
        is_saved: impl Fn(u32) -> bool,
    ) -> Self {
        // A restore gives new ids.
        let is_successor = before.is_some_and(|before| before.cluster != cluster);
        present.retain(|name, keyspace| {
            let known = before.and_then(|before| before.keyspaces.get(name));
            let known = known.filter(|known| is_successor || known.id == keyspace.id);
            keyspace.since = known.map_or(keyspace.since, |known| known.since);
            known.is_some() || is_saved(keyspace.id)
        });
        Self {
            format: INDEX_FORMAT,
            cluster: cluster.to_owned(),
            keyspaces: present,
            tenants: BTreeMap::new(),
            orders: Vec::new(),
            departed: DepartedTenants::default(),
        }
    }

    /// The index after `before`. Of the `present` keyspaces it has those that are saved now, or were before. It goes by UIDs: a
    /// tenant stays through a rollback, and its name's next tenant inherits nothing. Pure.
    #[must_use]
    pub fn of_tenants(
        before: Option<&Self>,
        list: &TenantList,
        mut present: BTreeMap<String, IndexedKeyspace>,
        is_saved: impl Fn(&str) -> bool,
    ) -> Self {
        let mut tenants = BTreeMap::new();
        present.retain(|name, keyspace| {
            let Some(tenant) = list.named(name) else { return false };
            let known = before.and_then(|before| {
                // A restore into members without UIDs gives new ones.
                let is_same = before.cluster != list.cluster || before.uid(name)? == tenant.uid;
                before
                    .keyspaces
                    .get(name)
                    .filter(|known| is_same || known.id == keyspace.id)
            });
            keyspace.since = known.map_or(keyspace.since, |known| known.since);
            let stays = known.is_some() || is_saved(&tenant.uid);
            tenants.extend(stays.then(|| (name.clone(), tenant.uid.clone())));
            stays
        });
        Self {
            format: INDEX_FORMAT,
            cluster: list.cluster.clone(),
            keyspaces: present,
            tenants,
            orders: list.orders.clone(),
            departed: DepartedTenants::default(),
        }
    }

    pub(crate) fn uid(&self, name: &str) -> Option<String> {
        let recorded = self.tenants.get(name).cloned();
        recorded.or_else(|| Some(state_id(&self.cluster, self.keyspaces.get(name)?.id)))
    }

    /// Who has been given a tenant's credentials, if it has that.
    #[must_use]
    pub fn recipients(&self, uid: &str) -> Option<Vec<String>> {
        self.keyspace_of(uid)?.layout.access.clone()?.recipients
    }

    pub(crate) fn keyspace_of(&self, uid: &str) -> Option<&IndexedKeyspace> {
        let recorded = self.tenants.iter().find(|(_, own)| *own == uid);
        self.keyspaces.get(recorded?.0)
    }

    /// The earliest time to which all its keyspaces may be restorable, given the time of each one's oldest backup. A keyspace that
    /// came later limits that only once its first backup has expired. Pure.
    #[must_use]
    pub fn restorable_from(&self, oldest: impl Fn(u32) -> Option<u64>) -> Option<u64> {
        let first = self.keyspaces.values().map(|keyspace| keyspace.since).min();
        let limit = |keyspace: &IndexedKeyspace| oldest(keyspace.id).filter(|oldest| *oldest > keyspace.since);
        self.keyspaces.values().filter_map(limit).chain(first).max()
    }

    /// The first time since `earliest` at which a writer has saved all keyspaces that the cluster had then, but for those that are `failing` now.
    /// A run that has missed one keyspace may still have another's oldest backup.
    ///
    /// # Errors
    /// If the storage refuses.
    pub async fn first_whole_time(
        &self,
        storage: &Storage,
        writer: &Writer,
        earliest: u64,
        failing: impl Fn(&IndexedKeyspace) -> bool,
    ) -> Result<Option<u64>, BackupError> {
        let mut times = ConfirmedTimes::since(storage, &self.cluster, writer, earliest).await?;
        while let Some((time, saved)) = times.next(storage).await? {
            let is_covered = |name: &String| saved.contains(name) || self.keyspaces.get(name).is_some_and(&failing);
            let then = Self::read_of(storage, Some(&self.cluster), time).await?;
            if then.is_some_and(|(_, then)| then.keyspaces.keys().all(is_covered)) {
                return Ok(Some(time));
            }
        }
        Ok(None)
    }

    /// Reads the newest index up to a time, with the time at which it was written.
    ///
    /// # Errors
    /// If it cannot be read. An older one would lack keyspaces unnoticed.
    pub async fn read(storage: &Storage, until: u64) -> Result<Option<(u64, Self)>, BackupError> {
        Self::read_of(storage, None, until).await
    }

    /// As [`Self::read`], among those that a cluster has written; `None`: any.
    ///
    /// # Errors
    /// As [`Self::read`].
    pub async fn read_of(
        storage: &Storage,
        cluster: Option<&str>,
        until: u64,
    ) -> Result<Option<(u64, Self)>, BackupError> {
        for object in IndexObject::list(storage, cluster).await? {
            if object.time <= until {
                let index = object.read(storage).await?;
                if cluster.is_none_or(|cluster| cluster == index.cluster) {
                    return Ok(Some((object.time, index)));
                }
            }
        }
        Ok(None)
    }

    /// The first one that a cluster has written after a time.
    pub(crate) async fn read_after(storage: &Storage, cluster: &str, time: u64) -> Result<Option<Self>, BackupError> {
        let objects = IndexObject::list(storage, Some(cluster)).await?;
        let mut later = objects
            .iter()
            .filter(|object| object.cluster.is_some() && object.time > time);
        match later.next_back() {
            Some(object) => object.read(storage).await.map(Some),
            None => Ok(None),
        }
    }

    /// Takes a keyspace of another index of its cluster.
    pub(crate) fn take_from(&mut self, other: &mut Self, name: &str) {
        self.keyspaces.extend(other.keyspaces.remove_entry(name));
        self.tenants.extend(other.tenants.remove_entry(name));
    }

    /// The newest one of each cluster that has not fallen silent.
    pub(crate) async fn read_current(storage: &Storage) -> Result<Vec<Self>, BackupError> {
        let (objects, mut current) = (IndexObject::list(storage, None).await?, BTreeMap::new());
        for object in objects
            .iter()
            .take_while(|object| objects[0].time - object.time < SILENT_SECONDS)
        {
            if object
                .cluster
                .as_ref()
                .is_none_or(|cluster| !current.contains_key(cluster))
            {
                let index = object.read(storage).await?;
                current.entry(index.cluster.clone()).or_insert(index);
            }
        }
        Ok(current.into_values().collect())
    }

    /// Whether this newest index, which has the time `written`, is to be written again although nothing has changed. An expiry rule
    /// must not take it before the full backup of `default`, with which each restore of all keyspaces begins.
    ///
    /// # Errors
    /// If the storage cannot be listed.
    pub async fn is_old(&self, storage: &Storage, written: u64, now: u64) -> Result<bool, BackupError> {
        // An expiry rule goes by the storage's clock.
        let Some(stored) = storage.modified(&self.path(written)).await? else {
            return Ok(true);
        };
        let default = Folder::of_default(storage, &self.cluster).await?;
        let full = storage.newest(&format!("{}/full", default.name())).await?;
        Ok(Some(stored) < full || written.min(stored).saturating_add(RENEWAL_SECONDS) <= now)
    }

    /// Deletes those that a cluster has written.
    pub(crate) async fn delete_of(storage: &Storage, cluster: &str) -> Result<(), BackupError> {
        for object in IndexObject::list(storage, Some(cluster)).await?.iter().rev() {
            if object.read(storage).await?.cluster == cluster {
                storage.remove(&object.path).await?;
            }
        }
        Ok(())
    }

    /// The clusters of a fleet write in the same second.
    fn path(&self, time: u64) -> String {
        format!("{DIRECTORY}/{time:020}-{}.json", self.cluster)
    }

    /// Id of the cluster that has written it.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Writes it as the index from this time on.
    ///
    /// # Errors
    /// After all tries.
    pub async fn write(&self, storage: &Storage, time: u64) -> Result<(), BackupError> {
        let json = serde_json::to_vec_pretty(self).expect("invariant: an index has text keys");
        storage.write(&self.path(time), json.into()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn present(keyspaces: &[(&str, u32)], since: u64) -> BTreeMap<String, IndexedKeyspace> {
        let indexed = |(name, id): &(&str, u32)| {
            let layout = KeyspaceRequest::default();
            ((*name).to_owned(), IndexedKeyspace { id: *id, layout, since })
        };
        keyspaces.iter().map(indexed).collect()
    }

    #[test]
    fn an_index_keeps_a_failing_keyspace_and_loses_a_dropped_or_recreated_one() {
        let all = present(&[("failing", 1), ("dropped", 2), ("recreated", 3)], 100);
        let first = ClusterIndex::next(None, "c1", all, |_| true);
        let all = present(&[("failing", 1), ("recreated", 4), ("new", 5), ("unsaved", 6)], 200);
        let second = ClusterIndex::next(Some(&first), "c1", all, |id| id == 5);
        assert_eq!(second.keyspaces.keys().collect::<Vec<_>>(), ["failing", "new"]);
        assert_eq!(
            second.restorable_from(|id| Some(if id == 5 { 199 } else { 99 })),
            Some(100)
        );
        assert_eq!(
            second.restorable_from(|id| Some(if id == 5 { 300 } else { 150 })),
            Some(300)
        );
    }

    #[test]
    fn departed_tenants_keep_their_stored_form() {
        let stored = r#"{"format":1,"cluster":"c1","keyspaces":{},"purged":{"c1-2":{"name":"blue","time":10}},"moved":{"c1-3":{"name":"red","time":20}}}"#;
        let index: ClusterIndex = serde_json::from_str(stored).unwrap();
        assert_eq!(index.departed.moved["c1-3"].name, "red");
        assert_eq!(serde_json::to_string(&index).unwrap(), stored);
    }

    #[tokio::test]
    async fn format_1_opens_and_a_newer_or_damaged_index_is_not_passed_over() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::open(directory.path().to_str().unwrap()).unwrap();
        let first = r#"{"format":1,"cluster":"c1","keyspaces":{"blue":{"id":2,"layout":{"shards":3},"since":10}}}"#;
        for (time, json) in [(10, first), (20, r#"{"format":2}"#), (30, "{")] {
            let path = format!("_cluster/{time:020}.json");
            storage.write(&path, json.into()).await.unwrap();
        }
        let at = |time| ClusterIndex::read(&storage, time);
        assert_eq!(at(9).await, Ok(None));
        assert_eq!(at(19).await.unwrap().unwrap().1.keyspaces["blue"].layout.shards, 3);
        assert!(matches!(at(20).await, Err(BackupError::Format { .. })));
        assert!(matches!(at(30).await, Err(BackupError::Damaged { .. })));
    }
}
