//! Folders that are to be deleted at a time, such as the keys that a claim's rollback has replaced. Any cluster that saves to the
//! location deletes them, because the one that wrote them may be gone by then.

use crate::BackupError;
use crate::departed::delete_all;
use crate::manifest::{BACKUP_FORMAT, Manifest};
use crate::storage::Storage;
use serde::{Deserialize, Serialize};

const DIRECTORY: &str = "_expiries";

/// A later tenant may take the name of its folder, so it says whose backups are meant.
#[derive(Serialize, Deserialize)]
struct ExpiryRecord {
    format: u32,
    folder: String,
    writer: String,
    tenant: String,
}

/// Has a writer's backups of a tenant in a folder deleted at a time, in seconds since 1970.
///
/// # Errors
/// If the storage refuses.
pub async fn record(storage: &Storage, [folder, writer, tenant]: [&str; 3], time: u64) -> Result<(), BackupError> {
    let record = ExpiryRecord {
        format: BACKUP_FORMAT,
        folder: folder.to_owned(),
        writer: writer.to_owned(),
        tenant: tenant.to_owned(),
    };
    let json = serde_json::to_vec(&record).expect("invariant: it has only text and a number");
    storage
        .write(&format!("{DIRECTORY}/{time:020}-{folder}.json"), json.into())
        .await
}

/// Deletes what is due.
///
/// # Errors
/// If the storage refuses.
pub async fn sweep(storage: &Storage, now: u64) -> Result<(), BackupError> {
    let time = |name: &str| name.split_once('-')?.0.parse::<u64>().ok();
    for name in storage.names(DIRECTORY).await? {
        let path = format!("{DIRECTORY}/{name}");
        if time(&name).is_some_and(|time| time <= now)
            && let Some(record) = storage.find_record::<ExpiryRecord>(&path, BACKUP_FORMAT).await?
        {
            let is_meant = |backup: &Manifest| {
                backup.writer().is_some_and(|writer| writer.name == record.writer)
                    && backup.tenant().is_some_and(|tenant| tenant.uid == record.tenant)
            };
            let mut backups = storage.list_readable(&record.folder).await?.0.manifests;
            backups.retain(is_meant);
            delete_all(storage, backups).await?;
            storage.remove(&path).await?;
        }
    }
    Ok(())
}
