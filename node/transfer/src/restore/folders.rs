//! Whose backups a restore takes, and which tenant it brings back.

use althing_admin::DEFAULT_KEYSPACE;
use althing_admin::tenants::{TenantInfo, TenantList, state_id};
use althing_backup::BackupError;
use althing_backup::owners::{Folder, Owner, name_of};
use althing_backup::storage::Storage;

use super::{RestoreRequest, RestoreScope};

pub(super) fn owner<'a>(list: &'a TenantList, tenant: &'a TenantInfo) -> Owner<'a> {
    Owner::new(&tenant.uid).at(&list.cluster, tenant.keyspace_id)
}

/// The backups that the flags name. A name means its living tenant, else its only one. For the empty keyspace to fill, it means its newest one.
pub(super) async fn named(
    request: &RestoreRequest,
    storage: &Storage,
    list: &TenantList,
    keyspace: &str,
) -> Result<Folder, BackupError> {
    let name = request.location.name.as_deref().unwrap_or(keyspace);
    if let Some(uid) = &request.tenant {
        return Folder::of(storage, name, Owner::new(uid)).await;
    }
    let history = request.history.as_deref();
    let living = list.named(name).map(|tenant| owner(list, tenant));
    // A cluster's restore leaves a tenant closed, with its UID, if its backup is damaged.
    let is_new = list
        .named(name)
        .is_none_or(|tenant| tenant.uid == state_id(&list.cluster, tenant.keyspace_id));
    if name == keyspace && !matches!(request.scope, RestoreScope::Rollback(_)) && is_new {
        return match living {
            Some(empty) => Folder::newest(storage, name, empty, history).await,
            None => Folder::only(storage, name, None, history).await,
        };
    }
    // A later tenant may have the name under which a rollback has saved this one.
    if let Some(target) = list.named(keyspace).filter(|_| name != keyspace)
        && Folder::find(storage, name, owner(list, target)).await?.is_some()
    {
        return Folder::only(storage, name, None, history).await;
    }
    if let Some(living) = living
        && let Some(own) = Folder::find(storage, name, living).await?
    {
        // With the histories of clusters that it was restored from under another UID.
        let own = Folder::read(storage, own.name()).await?;
        if history.is_none_or(|named| own.clusters().contains(&named.to_ascii_lowercase())) {
            return Ok(own);
        }
    }
    Folder::only(storage, name, None, history).await
}

/// The UID that a keyspace gets from a cluster's backups in a folder. A copy gets none: one under another name, or beside the tenant.
pub(super) fn restored_uid(folder: &Folder, cluster: &str, list: &TenantList, keyspace: &str) -> Option<String> {
    let is_test = list.named(keyspace).is_some_and(|tenant| tenant.temporary);
    let is_itself = name_of(folder.name()) == keyspace && keyspace != DEFAULT_KEYSPACE && !is_test;
    folder
        .uid(cluster)
        .filter(|uid| is_itself && list.tenants.iter().all(|tenant| tenant.uid != *uid))
}
