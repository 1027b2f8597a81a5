//! Which tenant a folder of backups belongs to.
//!
//! The first tenant of a name has the folder `NAME`, and each other one `NAME@UID`, in whichever cluster it lives. What one cluster writes into a folder is of one
//! tenant, which the manifests name. In format 1, a record beside them does. Without a record, it is the tenant of the keyspace that was saved last.

use crate::catalog::date;
use crate::history::DEFAULT_KEYSPACE;
use crate::manifest::Manifest;
use crate::source::Head;
use crate::storage::Storage;
use crate::work::backup::is_successor;
use crate::{BackupError, Revision, homes};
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
    /// Of the tenant's keyspace, if a manifest has it.
    name: Option<String>,
    /// The revision of the newest full backup.
    newest: Revision,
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

/// The folder into which a tenant's backups of this name go. A cluster `joins` a location by a backup of all its keyspaces. One that is
/// foreign to the location gets `name`, and its backup is refused there, unless its revisions go on from those in that folder.
///
/// # Errors
/// If the storage refuses.
pub async fn claim(storage: &Storage, name: &str, uid: &str, head: &Head, joins: bool) -> Result<String, BackupError> {
    let (cluster, later) = (head.cluster.as_str(), later_folder(name, uid));
    let owner = Owner::new(uid).at(cluster, head.keyspace_id.unwrap_or_default());
    let first = Folder::read(storage, name).await?;
    let is_later = if !Folder::read(storage, &later).await?.histories.is_empty() {
        true
    } else if first.histories.contains_key(cluster) {
        !first.is_of(cluster, owner)
    } else if first.home(uid).is_some() || first.unreadable.is_some() && !first.has_backups() {
        false
    } else {
        match storage.list_readable(name).await?.0.manifests.pop() {
            // Each cluster has one, and several may begin at once.
            None if name == DEFAULT_KEYSPACE => {
                homes::founder(storage).await?.is_some_and(|founder| founder != cluster)
            }
            None => false,
            Some(newest) if is_successor(head, &newest) => !may_be_same_tenant(storage, name, &newest).await?,
            Some(_) => joins || writes_here(storage, name, cluster).await?,
        }
    };
    Ok(if is_later { later } else { name.to_owned() })
}

/// Whether a keyspace may have been restored from the `newest` backup of its name without getting that tenant's UID.
async fn may_be_same_tenant(storage: &Storage, name: &str, newest: &Manifest) -> Result<bool, BackupError> {
    // `default` never keeps its UID. Nothing says from which cluster of a fleet it was restored.
    Ok(match name {
        DEFAULT_KEYSPACE => Folder::of_later_tenants(storage, name).await?.is_empty(),
        _ => newest.tenant().is_none(),
    })
}

async fn writes_here(storage: &Storage, name: &str, cluster: &str) -> Result<bool, BackupError> {
    let has_cluster = |folder: &Folder| folder.since(cluster).is_some();
    Ok(has_cluster(&Folder::of_default(storage, cluster).await?)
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
                (history.recorded, history.name) = (Some(tenant.uid.clone()), Some(tenant.name.clone()));
            }
            history.newest = full.content.through();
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

    /// The folder of a cluster's `default`, or else the first one of that name.
    pub(crate) async fn of_default(storage: &Storage, cluster: &str) -> Result<Self, BackupError> {
        let first = Self::read(storage, DEFAULT_KEYSPACE).await?;
        if first.histories.contains_key(cluster) {
            return Ok(first);
        }
        let mut later = Self::of_later_tenants(storage, DEFAULT_KEYSPACE).await?.into_iter();
        Ok(later
            .find(|folder| folder.histories.contains_key(cluster))
            .unwrap_or(first))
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

    /// The only folder of a name, among those of a cluster if `history` names one. That of `empty`, a tenant that never had a key, counts
    /// only if there is no other.
    ///
    /// # Errors
    /// `NoBackup` lists the tenants if there are several.
    pub async fn only(
        storage: &Storage,
        name: &str,
        empty: Option<Owner<'_>>,
        history: Option<&str>,
    ) -> Result<Self, BackupError> {
        Self::choose(Self::all(storage, name).await?, empty, history)
    }

    /// As [`Self::only`], without the tenants that have had a successor in their last cluster.
    ///
    /// # Errors
    /// As [`Self::only`].
    pub async fn newest(
        storage: &Storage,
        name: &str,
        empty: Owner<'_>,
        history: Option<&str>,
    ) -> Result<Self, BackupError> {
        let all = Self::all(storage, name).await?;
        let has_successor = |folder: &Self| {
            let home = folder.histories.iter().max_by_key(|(_, history)| history.newest);
            let successors = home
                .into_iter()
                .flat_map(|(home, _)| all.iter().map(move |other| (home, other)));
            let mut successors = successors.filter_map(|(home, other)| other.successor_of(folder, home));
            successors.any(|uid| uid != empty.uid)
        };
        let newest = Vec::from_iter(all.iter().filter(|folder| !has_successor(folder)).cloned());
        Self::choose(if newest.is_empty() { all } else { newest }, Some(empty), history)
    }

    /// There is at least one of `folders`.
    fn choose(mut folders: Vec<Self>, empty: Option<Owner<'_>>, history: Option<&str>) -> Result<Self, BackupError> {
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
        let has_history = |folder: &Self| {
            let mut clusters = folder.histories.keys();
            history.is_some_and(|named| clusters.any(|cluster| cluster.eq_ignore_ascii_case(named)))
        };
        if folders.iter().any(has_history) {
            folders.retain(has_history);
        }
        if folders.len() > 1 {
            let name = name_of(&fallback.name);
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

    /// The name of the tenant whose backups a cluster has written, unless they have format 1.
    #[must_use]
    pub fn tenant_name(&self, cluster: &str) -> Option<&str> {
        self.histories.get(cluster)?.name.as_deref()
    }

    /// The cluster that has saved a tenant last.
    pub(crate) fn home(&self, uid: &str) -> Option<&str> {
        let own = self.histories.iter();
        let own = own.filter(|(cluster, _)| self.uid(cluster).as_deref() == Some(uid));
        Some(own.max_by_key(|(_, history)| history.newest)?.0.as_str())
    }

    /// The revision of a cluster's newest full backup.
    pub(crate) fn last_full(&self, cluster: &str) -> Option<Revision> {
        let history = self.histories.get(cluster);
        Some(history.filter(|history| !history.keyspace_ids.is_empty())?.newest)
    }

    pub(crate) fn last_keyspace(&self, cluster: &str) -> Option<u32> {
        self.histories
            .get(cluster)?
            .keyspace_ids
            .iter()
            .flatten()
            .max()
            .copied()
    }

    /// Its tenant in a cluster, if that came after the one of another folder. A cluster's keyspace ids only rise.
    pub(crate) fn successor_of(&self, other: &Self, cluster: &str) -> Option<String> {
        let is_later = other.last_keyspace(cluster)? < self.last_keyspace(cluster)?;
        self.uid(cluster)
            .filter(|uid| is_later && Some(uid) != other.uid(cluster).as_ref())
    }

    pub(crate) fn has_backups(&self) -> bool {
        self.histories.values().any(|history| !history.keyspace_ids.is_empty())
    }

    /// Whether a cluster's backups here are this tenant's.
    #[must_use]
    pub fn is_of(&self, cluster: &str, owner: Owner<'_>) -> bool {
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
