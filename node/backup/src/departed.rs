//! The end of a departed tenant's backups. A tenant has departed when an index records its purge, or its move to a cluster that saves it
//! here too; or when the table of homes records its next home. One that is merely silent keeps them.

use crate::BackupError;
use crate::catalog::{UNMARKED_SECONDS, made, superseded, writers};
use crate::cluster_index::ClusterIndex;
use crate::homes::HomeRecords;
use crate::manifest::{Manifest, Writer};
use crate::owners::{Folder, Owner};
use crate::storage::Storage;
use althing_admin::tenants::TenantList;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A tenant that has left its cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct DepartedTenant {
    /// Of its keyspace.
    pub(crate) name: String,
    /// When an index first had it, in seconds since 1970.
    time: u64,
}

/// Those of one cluster, by their UIDs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DepartedTenants {
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) purged: BTreeMap<String, DepartedTenant>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) moved: BTreeMap<String, DepartedTenant>,
}

impl DepartedTenants {
    /// Adds the new ones of the cluster's list, and forgets those that have come back. Pure.
    fn update(&mut self, list: &TenantList, time: u64) {
        let departed = |name: &String| DepartedTenant {
            name: name.clone(),
            time,
        };
        for tenant in &list.purged {
            self.purged.entry(tenant.uid.clone()).or_insert(departed(&tenant.name));
        }
        for departure in &list.departures {
            // A restore brings a tenant back with its UID, and it may move away afterwards.
            self.purged.remove(&departure.uid);
            self.moved
                .entry(departure.uid.clone())
                .or_insert(departed(&departure.keyspace));
        }
        for tenant in &list.tenants {
            self.purged.remove(&tenant.uid);
            self.moved.remove(&tenant.uid);
        }
        self.moved.retain(|uid, _| !self.purged.contains_key(uid));
    }
}

/// Whether a writer keeps no time up to the departure any more. `fulls` are the cluster's full backups of `default`, which never departs.
fn has_passed(writer: &Writer, fulls: &[Manifest], tenant: &DepartedTenant, now: u64) -> bool {
    let own = fulls.iter().filter(|full| writer.has_written(full));
    writer.retention.is_some_and(|retention| {
        let is_old = tenant.time.saturating_add(retention.seconds.unwrap_or(0)) <= now;
        is_old && own.map(made).min().is_some_and(|oldest| oldest > tenant.time)
    })
}

/// The departed tenants for the cluster's next index: those that are `recorded`, and the new ones in its list. It deletes the writer's
/// backups of those whose departures have left its retention. `warn` is told of backups that cannot be deleted.
///
/// # Errors
/// If the storage cannot be listed.
pub async fn sweep(
    storage: &Storage,
    writer: &Writer,
    (recorded, list): (DepartedTenants, &TenantList),
    now: u64,
    warn: &(dyn Fn(&BackupError) + Sync),
) -> Result<DepartedTenants, BackupError> {
    let mut departed = recorded;
    departed.update(list, now);
    if departed == DepartedTenants::default() {
        return Ok(departed);
    }
    let default = Folder::of_default(storage, &list.cluster).await?;
    let mut fulls = storage.list_kinds(default.name(), &["full"]).await?.0.manifests;
    fulls.retain(|full| full.cluster == list.cluster);
    let mut ended = Vec::new();
    for (uid, tenant) in departed.purged.iter().chain(&departed.moved) {
        if !has_passed(writer, &fulls, tenant, now) {
            continue;
        }
        let takes_unmarked = tenant.time.saturating_add(UNMARKED_SECONDS) <= now
            && writers(&fulls).all(|other| has_passed(other, &fulls, tenant, now));
        let has_expired = |backup: &Manifest| writer.has_written(backup) || takes_unmarked && backup.writer().is_none();
        let left = async {
            let mut folder = Folder::find(storage, &tenant.name, Owner::new(uid)).await?;
            // These may be the only backups of a tenant that lives.
            folder.take_if(|folder| departed.moved.contains_key(uid) && folder.home(uid) == Some(&list.cluster));
            let Some(folder) = folder else { return Ok(0) };
            if !folder.clusters().contains(list.cluster.as_str()) {
                return Ok(0);
            }
            let listed = storage.list_readable(folder.name()).await?.0.manifests;
            let (own, others): (Vec<_>, Vec<_>) = listed.into_iter().partition(|one| one.cluster == list.cluster);
            if folder.home(uid) == Some(&list.cluster) {
                let replaced = superseded(&others, writer, uid, tenant.time);
                delete_inherited(storage, &list.cluster, (&tenant.name, uid), replaced).await?;
            }
            let (expired, left): (Vec<_>, Vec<_>) = own.into_iter().partition(has_expired);
            delete_all(storage, expired).await.map(|()| left.len())
        };
        match left.await {
            // The next index would record it anew while the members list it.
            Ok(0) if list.purged.iter().all(|tenant| tenant.uid != *uid) => ended.push(uid.clone()),
            Ok(_) => {}
            Err(error) => warn(&error),
        }
    }
    for uid in &ended {
        departed.purged.remove(uid);
        departed.moved.remove(uid);
    }
    Ok(departed)
}

/// Deletes those of a tenant's `replaced` backups whose clusters it has left for `cluster`, and returns their folders. Without that
/// record, either cluster may have a copy, and the other the tenant that serves.
pub(crate) async fn delete_inherited(
    storage: &Storage,
    cluster: &str,
    (keyspace, uid): (&str, &str),
    mut replaced: Vec<Manifest>,
) -> Result<Vec<String>, BackupError> {
    if replaced.is_empty() {
        return Ok(Vec::new());
    }
    let mut records = HomeRecords::new(storage);
    let (home, left) = records.read().await?.succession(keyspace, uid).unwrap_or_default();
    replaced.retain(|backup| home == cluster && left.contains(backup.cluster.as_str()));
    let folders = replaced.iter().map(Manifest::folder).collect();
    delete_all(storage, replaced).await.map(|()| folders)
}

/// Full backups go last: they say whose folder it is, so a later call finds what an interruption has left.
pub(crate) async fn delete_all(storage: &Storage, mut backups: Vec<Manifest>) -> Result<(), BackupError> {
    backups.sort_by_key(|backup| (!backup.is_full(), backup.content.through()));
    for backup in backups.iter().rev() {
        storage.delete(&backup.folder()).await?;
    }
    Ok(())
}

/// Deletes all backups of a tenant: of each cluster and writer, and under each name. Returns their number.
///
/// # Errors
/// `NoBackup` if it has none, or a cluster's newest index has it. Also if the storage refuses, or one that may be the tenant's is left.
pub async fn delete(storage: &Storage, uid: &str) -> Result<usize, BackupError> {
    let refuse = |what: String| Err(BackupError::NoBackup { what });
    let indexes = ClusterIndex::read_current(storage).await?;
    let has_it = |index: &ClusterIndex| {
        let mut names = index.keyspaces.keys();
        names.find(|name| index.uid(name).as_deref() == Some(uid)).cloned()
    };
    // A lost cluster's index still has the tenants that its successor has purged.
    if let Some(name) = indexes.iter().find_map(has_it)
        && indexes.iter().all(|index| !index.departed.purged.contains_key(uid))
    {
        return refuse(format!(
            "tenant {uid} is the keyspace {name} in the newest backup of all keyspaces; nothing was deleted. Delete the tenant \
             first, and back up all keyspaces again"
        ));
    }
    let (mut deleted, mut doubt) = (None, None);
    for name in storage.keyspaces().await? {
        let folder = Folder::read(storage, &name).await?;
        let is_of = |cluster: &str| folder.uid(cluster).as_deref() == Some(uid);
        // An expiry rule may have left segments without their full backup.
        if folder.has_backups() && !folder.clusters().iter().any(|cluster| is_of(cluster)) {
            continue;
        }
        let (listing, mut unreadable) = storage.list_readable(&name).await?;
        let (own, others): (Vec<_>, Vec<_>) = listing.manifests.into_iter().partition(|backup| {
            let named = backup.tenant().map(|tenant| tenant.uid == uid);
            named.unwrap_or_else(|| is_of(&backup.cluster))
        });
        if own.is_empty() && !folder.clusters().iter().any(|cluster| is_of(cluster)) {
            continue;
        }
        *deleted.get_or_insert(0) += own.len();
        if others.is_empty() {
            for unfinished in &listing.unfinished {
                storage.delete(unfinished).await?;
            }
        }
        delete_all(storage, own).await?;
        if let Some(backup) = unreadable.pop() {
            doubt = Some(backup.error);
            continue;
        }
        for cluster in folder.clusters().iter().filter(|cluster| is_of(cluster)) {
            for record in [crate::moves::record_path, crate::owners::record_path] {
                storage.remove(&record(&name, cluster)).await?;
            }
        }
    }
    match (deleted, doubt) {
        (_, Some(error)) => Err(error),
        (Some(deleted), None) => Ok(deleted),
        (None, None) => refuse(format!(
            "there is no backup of tenant {uid} here; `backup --list` shows the UIDs"
        )),
    }
}
