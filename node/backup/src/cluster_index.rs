//! Which keyspaces a cluster had, with their layouts. A restore of all keyspaces reads this instead of listing directories,
//! so it does not bring back tenants that were dropped.
//!
//! An index is written whenever it differs from the one before or that is a day old, and after the backups that it names.
//! It goes only with its history.

use crate::departed::Purge;
use crate::storage::Storage;
use crate::{BackupError, RENEWAL_SECONDS};
use althing_admin::KeyspaceRequest;
use althing_admin::tenants::{Order, TenantList, state_id};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// No keyspace has an underscore in its name.
const DIRECTORY: &str = "_cluster";
/// The format that this version writes, and the newest that it reads.
const INDEX_FORMAT: u32 = 1;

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
    /// The tenants that the cluster has purged, by their UIDs, for as long as they have backups.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub purged: BTreeMap<String, Purge>,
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

fn path(time: u64) -> String {
    format!("{DIRECTORY}/{time:020}.json")
}

/// When indexes were written.
async fn times(storage: &Storage) -> Result<BTreeSet<u64>, BackupError> {
    let names = storage.names(DIRECTORY).await?;
    Ok(names
        .iter()
        .filter_map(|name| name.strip_suffix(".json")?.parse().ok())
        .collect())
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
            purged: BTreeMap::new(),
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
            purged: BTreeMap::new(),
        }
    }

    pub(crate) fn uid(&self, name: &str) -> Option<String> {
        let recorded = self.tenants.get(name).cloned();
        recorded.or_else(|| Some(state_id(&self.cluster, self.keyspaces.get(name)?.id)))
    }

    /// The earliest time to which all its keyspaces can be restored, given the time of each one's oldest backup. A keyspace that
    /// came later limits that only once its first backup has expired. Pure.
    #[must_use]
    pub fn restorable_from(&self, oldest: impl Fn(u32) -> Option<u64>) -> Option<u64> {
        let first = self.keyspaces.values().map(|keyspace| keyspace.since).min();
        let limit = |keyspace: &IndexedKeyspace| oldest(keyspace.id).filter(|oldest| *oldest > keyspace.since);
        self.keyspaces.values().filter_map(limit).chain(first).max()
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
        for time in times(storage).await?.into_iter().rev().filter(|time| *time <= until) {
            let index = Self::read_at(storage, time).await?;
            if cluster.is_none_or(|cluster| cluster == index.cluster) {
                return Ok(Some((time, index)));
            }
        }
        Ok(None)
    }

    /// Whether the newest index, which has this time, is to be written again although nothing has changed.
    ///
    /// # Errors
    /// If the storage cannot be listed.
    pub async fn is_old(storage: &Storage, written: u64, now: u64) -> Result<bool, BackupError> {
        // An expiry rule goes by the storage's clock.
        let stored = storage.newest(DIRECTORY).await?.unwrap_or(written);
        Ok(written.min(stored).saturating_add(RENEWAL_SECONDS) <= now)
    }

    async fn read_at(storage: &Storage, time: u64) -> Result<Self, BackupError> {
        let object = path(time);
        crate::manifest::decode_json(&object, &storage.read(&object).await?, INDEX_FORMAT)
    }

    /// Deletes those that a cluster has written.
    pub(crate) async fn delete_of(storage: &Storage, cluster: &str) -> Result<(), BackupError> {
        for time in times(storage).await? {
            if Self::read_at(storage, time).await?.cluster == cluster {
                storage.remove(&path(time)).await?;
            }
        }
        Ok(())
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
        storage.write(&path(time), json.into()).await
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

    #[tokio::test]
    async fn format_1_opens_and_a_newer_or_damaged_index_is_not_passed_over() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::open(directory.path().to_str().unwrap()).unwrap();
        let first = r#"{"format":1,"cluster":"c1","keyspaces":{"blue":{"id":2,"layout":{"shards":3},"since":10}}}"#;
        for (time, json) in [(10, first), (20, r#"{"format":2}"#), (30, "{")] {
            storage.write(&path(time), json.into()).await.unwrap();
        }
        let at = |time| ClusterIndex::read(&storage, time);
        assert_eq!(at(9).await, Ok(None));
        assert_eq!(at(19).await.unwrap().unwrap().1.keyspaces["blue"].layout.shards, 3);
        assert!(matches!(at(20).await, Err(BackupError::Format { .. })));
        assert!(matches!(at(30).await, Err(BackupError::Damaged { .. })));
    }
}
