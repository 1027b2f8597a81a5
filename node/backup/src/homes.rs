//! Each tenant has one home: the cluster that may serve it. One table for the whole location records them.
//!
//! A change is the next version of the table, `_homes/VERSION.json`, which is written only if it does not exist. So of two changes
//! to one version, one fails. Nobody trusts its own write: it reads the newest version again, and changes that if it still lacks something.
//! That also settles a lost response, and a write into the place of a version that was deleted.

mod promotion;
mod standing;
mod table;

pub use standing::HomeDuty;
pub use table::{ClusterView, HomeTable, LocationContents, OwnCluster, StandbyState};

use self::table::{FORMAT, HomeState};
use crate::cluster_index::ClusterIndex;
use crate::heartbeats::ConfirmedTimes;
use crate::history::DEFAULT_KEYSPACE;
use crate::manifest::decode_json;
use crate::owners::{Folder, Owner, name_of};
use crate::storage::Storage;
use crate::{BackupError, RENEWAL_SECONDS, moves};
use althing_admin::tenants::TenantList;
use std::collections::BTreeMap;

/// No keyspace has an underscore in its name.
const DIRECTORY: &str = "_homes";
/// A reader may have listed a version that is no longer the newest.
const VERSIONS_KEPT: usize = 8;
/// Each lost write means that another cluster's has succeeded.
const WRITES_MAX: usize = 16;

fn path(version: u64) -> String {
    format!("{DIRECTORY}/{version:020}.json")
}

/// Oldest first.
async fn versions(storage: &Storage) -> Result<Vec<u64>, BackupError> {
    let names = storage.names(DIRECTORY).await?;
    let mut versions = Vec::from_iter(names.iter().filter_map(|name| name.strip_suffix(".json")?.parse().ok()));
    versions.sort_unstable();
    Ok(versions)
}

/// The backups from which a tenant is loaded.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewestBackups {
    /// The cluster that has written them.
    pub cluster: String,
    /// The tenant's UID there. `default` has another in each cluster.
    pub uid: String,
    /// Where they are.
    pub folder: String,
}

/// One cluster's access to the table.
pub struct HomeRecords<'a> {
    storage: &'a Storage,
    /// Those that were listed last, oldest first.
    versions: Vec<u64>,
    table: HomeTable,
    is_probed: bool,
}

impl<'a> HomeRecords<'a> {
    /// It has read nothing yet.
    #[must_use]
    pub fn new(storage: &'a Storage) -> Self {
        Self {
            storage,
            versions: Vec::new(),
            table: HomeTable::default(),
            is_probed: false,
        }
    }

    /// As it was read last.
    #[must_use]
    pub fn table(&self) -> &HomeTable {
        &self.table
    }

    /// Reads the newest version, and writes nothing.
    ///
    /// # Errors
    /// If the storage refuses, or has a table that cannot be read.
    pub async fn read(&mut self) -> Result<&HomeTable, BackupError> {
        let versions = versions(self.storage).await?;
        match versions.last() {
            None => self.table = HomeTable::default(),
            Some(newest) if Some(newest) == self.versions.last() => {}
            Some(newest) => {
                let path = path(*newest);
                self.table = decode_json::<HomeTable>(&path, &self.storage.read(&path).await?, FORMAT)?.migrated();
            }
        }
        self.versions = versions;
        Ok(&self.table)
    }

    /// Tries once to create the version that was read.
    async fn probe(&mut self) -> Result<(), BackupError> {
        let Some(path) = self
            .versions
            .last()
            .filter(|_| !self.is_probed)
            .map(|newest| path(*newest))
        else {
            return Ok(());
        };
        if self.storage.create(&path, self.storage.read(&path).await?).await? {
            return Err(BackupError::Storage {
                object: path,
                why: "the storage ignores conditional writes, so it cannot keep two clusters from serving one tenant; use it for a \
                      RaftBackupSchedule, and another for spec.backup"
                    .to_owned(),
            });
        }
        self.is_probed = true;
        Ok(())
    }

    /// What the table needs to know of the backups.
    async fn contents(&self, own: &OwnCluster, list: Option<&TenantList>) -> Result<LocationContents, BackupError> {
        let (storage, table) = (self.storage, &self.table);
        let mut indexes = Vec::new();
        if !table.has_name_creator() {
            indexes = ClusterIndex::read_current(storage).await?;
        }
        let sources = own.order.iter().flat_map(|order| &order.from);
        for cluster in sources.filter(|cluster| !table.knows(cluster)) {
            let newest = ClusterIndex::read_of(storage, Some(cluster), u64::MAX).await?;
            indexes.extend(newest.map(|(_, index)| index));
        }
        let tenants = |index: &ClusterIndex| {
            let uids = index.keyspaces.keys();
            BTreeMap::from_iter(uids.filter_map(|name| Some((name.clone(), index.uid(name)?))))
        };
        let folders = storage.keyspaces().await?;
        let mut is_default_saved = table.has_default(own);
        let default = list.and_then(|list| list.named(DEFAULT_KEYSPACE));
        if default.is_some_and(table::is_live) && !is_default_saved {
            let default = Folder::of_default(storage, &own.id).await?;
            is_default_saved = default.since(&own.id).is_some();
        }
        Ok(LocationContents {
            names: folders.iter().map(|folder| name_of(folder).to_owned()).collect(),
            indexes: BTreeMap::from_iter(indexes.iter().map(|index| (index.cluster().to_owned(), tenants(index)))),
            is_default_saved,
        })
    }

    /// Brings the table up to date with a cluster's order and its tenants, unless the members have not listed them.
    ///
    /// # Errors
    /// If the storage refuses, ignores conditional writes, or has a table that cannot be read.
    pub async fn update(&mut self, view: &ClusterView<'_>) -> Result<LocationContents, BackupError> {
        let ClusterView { own, list, now, .. } = *view;
        for _ in 0..WRITES_MAX {
            self.read().await?;
            self.probe().await?;
            let contents = self.contents(own, list).await?;
            let mut next = self.table.updated(view, &contents);
            // So that a bucket's expiry rule leaves one.
            let is_old = next.written_at.abs_diff(now) >= RENEWAL_SECONDS;
            if next == self.table && !is_old {
                return Ok(contents);
            }
            (next.written_at, next.created_at) = (now, next.created_at.or(Some(now)));
            if next.site_creates_names(own) {
                next.founder.get_or_insert_with(|| own.id.clone());
            }
            let json = serde_json::to_vec(&next).expect("invariant: a table has text keys");
            let version = self.versions.last().map_or(1, |newest| newest + 1);
            if self.storage.create(&path(version), json.into()).await?
                && let Some(outdated) = self.versions.iter().rev().nth(VERSIONS_KEPT)
            {
                // An immutable bucket keeps it, which does no harm.
                drop(self.storage.remove(&path(*outdated)).await);
            }
        }
        Err(BackupError::Storage {
            object: DIRECTORY.to_owned(),
            why: format!("it has changed {WRITES_MAX} times in a row; two clusters may have the same id"),
        })
    }
}

/// The cluster that has begun the records of a location, if it has any.
pub(crate) async fn founder(storage: &Storage) -> Result<Option<String>, BackupError> {
    let Some(newest) = versions(storage).await?.pop() else {
        return Ok(None);
    };
    let table = storage.find_record::<HomeTable>(&path(newest), FORMAT).await?;
    Ok(table.and_then(|table| table.founder))
}

/// Finds the newest saved state of a keyspace that a cluster is to load.
///
/// # Errors
/// `NoBackup` if the location lacks it. Also if the storage refuses.
pub async fn newest_backups(
    storage: &Storage,
    table: &HomeTable,
    own: &OwnCluster,
    keyspace: &str,
) -> Result<NewestBackups, BackupError> {
    let none = |what: String| BackupError::NoBackup { what };
    let home = table.home(own, keyspace);
    let home = home.ok_or_else(|| none("the location has no record of it".to_owned()))?;
    let mut saved = Vec::new();
    for holder in &home.holders {
        let folder = Folder::find(storage, keyspace, Owner::new(&holder.uid)).await?;
        saved.extend(folder.and_then(|folder| Some((folder.last_full(&holder.cluster)?, holder, folder))));
    }
    // Each load raises the revisions beyond all earlier ones.
    let newest = saved.iter().max_by_key(|(revision, ..)| *revision);
    let (revision, holder, folder) = newest.ok_or_else(|| none("the location has no full backup of it".to_owned()))?;
    // Its home may have been lost before the table had a move.
    let arrived = moves::last_arrival(storage, folder.name()).await?;
    let cluster = match (arrived.filter(|(arrival, _)| arrival > revision), &home.state) {
        (Some((_, cluster)), _) => cluster,
        (None, HomeState::Moved(to)) => {
            return Err(none(format!(
                "it has moved to cluster {to}, whose backups of it are not in this location; declare it where they are"
            )));
        }
        (None, _) => holder.cluster.clone(),
    };
    Ok(NewestBackups {
        cluster,
        uid: holder.uid.clone(),
        folder: folder.name().to_owned(),
    })
}

/// Until when a cluster's last heartbeat shows all its keyspaces as saved.
///
/// # Errors
/// If the storage refuses.
pub async fn saved_until(storage: &Storage, cluster: &str) -> Result<Option<u64>, BackupError> {
    let [mut earlier, _] = ConfirmedTimes::around(storage, cluster, u64::MAX).await?;
    Ok(earlier.next(storage).await?.map(|(time, _)| time))
}
