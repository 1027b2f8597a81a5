//! Which tenant a folder of backups belongs to.
//!
//! The first tenant of a name has the folder `NAME`, and each later one `NAME@UID`. What one cluster writes into a folder is of one
//! tenant, which the manifests name. In format 1, a record beside them does. Without a record, it is the tenant of the keyspace that was saved last.

use crate::BackupError;
use crate::catalog::date;
use crate::history::DEFAULT_KEYSPACE;
use crate::source::Head;
use crate::storage::Storage;
use crate::work::backup::is_successor;
use althing_admin::tenants::{parse_state_id, state_id};
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

const FORMAT: u32 = 1;

#[derive(Deserialize)]
struct OwnerRecord {
    uid: String,
}

/// A tenant whose backups are looked for.
#[derive(Clone, Copy, Debug)]
pub struct Owner<'a> {
    uid: &'a str,
    /// The cluster and the id of its keyspace.
    keyspace: Option<(&'a str, u32)>,
}

impl<'a> Owner<'a> {
    /// The tenant of this UID.
    #[must_use]
    pub fn new(uid: &'a str) -> Self {
        Self { uid, keyspace: None }
    }

    /// It also owns backups without a record that end with this keyspace.
    #[must_use]
    pub fn at(self, cluster: &'a str, keyspace_id: u32) -> Self {
        Self {
            keyspace: Some((cluster, keyspace_id)),
            ..self
        }
    }
}

/// What one cluster has written into a folder.
#[derive(Clone, Debug, Default)]
struct History {
    recorded: Option<String>,
    /// The keyspace id of each full backup, oldest first.
    keyspace_ids: Vec<Option<u32>>,
    /// When the oldest of them was made.
    since: Option<u64>,
}

/// A folder of backups, with their owners.
#[derive(Clone, Debug)]
pub struct Folder {
    name: String,
    histories: BTreeMap<String, History>,
    /// Why a full backup cannot be read.
    unreadable: Option<BackupError>,
}

/// The name of the backups in a folder.
#[must_use]
pub fn name_of(folder: &str) -> &str {
    let later = folder.rsplit_once('@').filter(|(_, uid)| parse_state_id(uid).is_some());
    later.map_or(folder, |(name, _)| name)
}

fn later_folder(name: &str, uid: &str) -> String {
    format!("{name}@{uid}")
}

pub(crate) fn record_path(folder: &str, cluster: &str) -> String {
    format!("{folder}/tenants/{cluster}.json")
}

async fn recorded(storage: &Storage, folder: &str, cluster: &str) -> Result<Option<String>, BackupError> {
    let path = record_path(folder, cluster);
    let record = storage.find_record::<OwnerRecord>(&path, FORMAT).await?;
    Ok(record.map(|record| record.uid))
}

/// The folder into which a tenant's backups of this name go. A cluster that is foreign to the location gets `name`,
/// and its backup is refused there.
///
/// # Errors
/// If the storage refuses.
pub async fn claim(storage: &Storage, name: &str, uid: &str, head: &Head) -> Result<String, BackupError> {
    let (cluster, later) = (head.cluster.as_str(), later_folder(name, uid));
    let owner = Owner::new(uid).at(cluster, head.keyspace_id.unwrap_or_default());
    let first = Folder::read(storage, name).await?;
    let folder = if !Folder::read(storage, &later).await?.histories.is_empty() {
        &later
    } else if first.histories.contains_key(cluster) {
        if first.is_of(cluster, owner) { name } else { &later }
    } else if first.unreadable.is_some() && !first.has_backups() {
        return Ok(name.to_owned());
    } else if storage
        .list_readable(name)
        .await?
        .0
        .manifests
        .last()
        .is_none_or(|newest| is_successor(head, newest))
    {
        name
    } else if writes_here(storage, name, cluster).await? {
        &later
    } else {
        return Ok(name.to_owned());
    };
    Ok(folder.to_owned())
}

async fn writes_here(storage: &Storage, name: &str, cluster: &str) -> Result<bool, BackupError> {
    let has_cluster = |folder: &Folder| folder.since(cluster).is_some();
    Ok(has_cluster(&Folder::read(storage, DEFAULT_KEYSPACE).await?)
        || Folder::all(storage, name).await?.iter().any(has_cluster))
}

impl Folder {
    /// Reads the owners in a folder, which need not exist.
    ///
    /// # Errors
    /// If the storage refuses.
    pub async fn read(storage: &Storage, name: &str) -> Result<Self, BackupError> {
        let (fulls, mut unreadable) = storage.list_kinds(name, &["full"]).await?;
        let mut histories = BTreeMap::<String, History>::new();
        for full in fulls.manifests {
            let history = histories.entry(full.cluster.clone()).or_default();
            if let Some(tenant) = full.tenant() {
                history.recorded = Some(tenant.uid.clone());
            }
            history.keyspace_ids.push(full.keyspace_id);
            let times = full.marks.iter().map(|mark| mark.time);
            history.since = times.chain(history.since).min();
        }
        for file in storage.names(&format!("{name}/tenants")).await? {
            if let Some(cluster) = file.strip_suffix(".json")
                && let Some(uid) = recorded(storage, name, cluster).await?
            {
                let history = histories.entry(cluster.to_owned()).or_default();
                history.recorded.get_or_insert(uid);
            }
        }
        Ok(Self {
            name: name.to_owned(),
            histories,
            unreadable: unreadable.pop().map(|backup| backup.error),
        })
    }

    /// The folders of all tenants that have had a name, beginning with the first one's.
    ///
    /// # Errors
    /// If the storage refuses.
    pub async fn all(storage: &Storage, name: &str) -> Result<Vec<Self>, BackupError> {
        let mut folders = vec![Self::read(storage, name).await?];
        folders.extend(Self::of_later_tenants(storage, name).await?);
        Ok(folders)
    }

    async fn of_later_tenants(storage: &Storage, name: &str) -> Result<Vec<Self>, BackupError> {
        let mut folders = Vec::new();
        for other in storage.siblings(name).await? {
            if other != name && name_of(&other) == name {
                folders.push(Self::read(storage, &other).await?);
            }
        }
        Ok(folders)
    }

    /// The folder of a name that has a full backup of this keyspace.
    pub(crate) async fn of_keyspace(
        storage: &Storage,
        name: &str,
        cluster: &str,
        id: u32,
    ) -> Result<Option<Self>, BackupError> {
        let first = Self::read(storage, name).await?;
        // Later tenants' folders take a listing of the whole location. Without a first one, the caller finds them by their UIDs.
        if first.histories.is_empty() || first.has_keyspace(cluster, id) {
            return Ok(Some(first).filter(|first| first.has_keyspace(cluster, id)));
        }
        let mut later = Self::of_later_tenants(storage, name).await?.into_iter();
        Ok(later.find(|folder| folder.has_keyspace(cluster, id)))
    }

    /// A tenant's folder, with only its own histories; `None` if it has none of this name.
    ///
    /// # Errors
    /// If the storage refuses, or a backup that may be the tenant's cannot be read.
    pub async fn find(storage: &Storage, name: &str, owner: Owner<'_>) -> Result<Option<Self>, BackupError> {
        for name in [&later_folder(name, owner.uid), name] {
            let all = Self::read(storage, name).await?;
            let mut own = all.clone();
            own.histories.retain(|cluster, _| all.is_of(cluster, owner));
            if !own.histories.is_empty() {
                return Ok(Some(own));
            }
            if let Some(error) = all.unreadable.filter(|_| all.histories.is_empty()) {
                return Err(error);
            }
        }
        Ok(None)
    }

    /// As [`Self::find`].
    ///
    /// # Errors
    /// Also `NoBackup`, which lists the other tenants of the name.
    pub async fn of(storage: &Storage, name: &str, owner: Owner<'_>) -> Result<Self, BackupError> {
        match Self::find(storage, name, owner).await? {
            Some(folder) => Ok(folder),
            None => {
                let why = format!(
                    "there is no full backup of tenant {} under the name {name} here",
                    owner.uid
                );
                Err(refusal(&why, &Self::all(storage, name).await?))
            }
        }
    }

    /// The only folder of a name. That of `empty`, a tenant that never had a key, counts only if there is no other.
    ///
    /// # Errors
    /// `NoBackup` lists the tenants if there are several.
    pub async fn only(storage: &Storage, name: &str, empty: Option<Owner<'_>>) -> Result<Self, BackupError> {
        let mut folders = Self::all(storage, name).await?;
        let mut fallback = folders[0].clone();
        folders.retain(|folder| folder.has_backups() || folder.unreadable.is_some());
        let is_empty = |folder: &Self| {
            let is_own = |cluster: &String| {
                empty.is_some_and(|owner| {
                    folder.is_of(cluster, owner) && owner.keyspace.is_some_and(|(own, _)| own == cluster)
                })
            };
            folder.has_backups() && folder.histories.keys().all(is_own)
        };
        if let Some(position) = folders.iter().position(is_empty) {
            fallback = folders.remove(position);
        }
        if folders.len() > 1 {
            return Err(refusal(&format!("several tenants have had the name {name}"), &folders));
        }
        Ok(folders.pop().unwrap_or(fallback))
    }

    /// Its name in the location.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The clusters whose backups count.
    #[must_use]
    pub fn clusters(&self) -> BTreeSet<String> {
        self.histories.keys().cloned().collect()
    }

    /// The tenant whose backups a cluster has written; `None` for an etcd.
    #[must_use]
    pub fn uid(&self, cluster: &str) -> Option<String> {
        let history = self.histories.get(cluster)?;
        history
            .recorded
            .clone()
            .or_else(|| Some(state_id(cluster, (*history.keyspace_ids.last()?)?)))
    }

    /// When a cluster's oldest full backup was made, in seconds since 1970.
    #[must_use]
    pub fn since(&self, cluster: &str) -> Option<u64> {
        self.histories.get(cluster)?.since
    }

    /// Whether it has a full backup of this keyspace.
    #[must_use]
    pub fn has_keyspace(&self, cluster: &str, id: u32) -> bool {
        self.histories
            .get(cluster)
            .is_some_and(|history| history.keyspace_ids.contains(&Some(id)))
    }

    pub(crate) fn has_backups(&self) -> bool {
        self.histories.values().any(|history| !history.keyspace_ids.is_empty())
    }

    fn is_of(&self, cluster: &str, owner: Owner<'_>) -> bool {
        let unrecorded = self.histories.get(cluster).filter(|history| history.recorded.is_none());
        let last = unrecorded.and_then(|history| history.keyspace_ids.last());
        let is_saved_last = last
            .zip(owner.keyspace)
            .is_some_and(|(last, (own, id))| own == cluster && last.is_none_or(|last| last == id));
        is_saved_last || self.uid(cluster).as_deref() == Some(owner.uid)
    }
}

fn refusal(why: &str, folders: &[Folder]) -> BackupError {
    let mut tenants = BTreeSet::new();
    for folder in folders {
        tenants.extend(
            folder
                .histories
                .keys()
                .filter_map(|cluster| folder.since(cluster).zip(folder.uid(cluster))),
        );
    }
    let mut seen = BTreeSet::new();
    let tenants = tenants.iter().filter(|(_, uid)| seen.insert(uid));
    let listed = Vec::from_iter(tenants.map(|(since, uid)| format!("{uid} (since {})", date(*since)))).join(", ");
    let what = if listed.is_empty() {
        format!("{why}; make one first, or look in another place")
    } else {
        format!(
            "{why}. These have backups, which may hold another customer's keys: {listed}. To take one, name it with --tenant UID"
        )
    };
    BackupError::NoBackup { what }
}
