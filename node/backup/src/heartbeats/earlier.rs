//! The records that stand for heartbeats beside backups of format 1: one of each kind for a cluster and a scope.

use crate::BackupError;
use crate::manifest::Mark;
use crate::storage::Storage;
use serde::Deserialize;
use std::collections::BTreeMap;

const CHECKPOINTS: &str = "_cluster/checkpoints";
const WRITERS: &str = "_cluster/writers";
const FORMAT: u32 = 1;

#[derive(Deserialize)]
struct Checkpoints {
    keyspaces: BTreeMap<u32, Mark>,
}

#[derive(Deserialize)]
struct WriterRecord {
    last: u64,
}

/// Until when the newest backup of a keyspace was current.
pub(super) async fn checkpoint(
    storage: &Storage,
    cluster: &str,
    scope: &str,
    id: u32,
) -> Result<Option<Mark>, BackupError> {
    let path = format!("{CHECKPOINTS}/{cluster}-{scope}.json");
    let found = storage.find_record::<Checkpoints>(&path, FORMAT).await?;
    Ok(found.and_then(|found| found.keyspaces.get(&id).copied()))
}

async fn paths(storage: &Storage, directory: &str, cluster: &str) -> Result<Vec<String>, BackupError> {
    let mut names = storage.names(directory).await?;
    names.retain(|name| name.split_once('-').is_some_and(|(writer, _)| writer == cluster));
    Ok(names.iter().map(|name| format!("{directory}/{name}")).collect())
}

/// When a cluster has announced itself last; 0 if never.
pub(super) async fn last_written(storage: &Storage, cluster: &str) -> Result<u64, BackupError> {
    let mut last = 0;
    for path in paths(storage, WRITERS, cluster).await? {
        let record = storage.find_record::<WriterRecord>(&path, FORMAT).await?;
        last = last.max(record.map_or(0, |record| record.last));
    }
    Ok(last)
}

pub(super) async fn delete_of(storage: &Storage, cluster: &str) -> Result<(), BackupError> {
    for directory in [CHECKPOINTS, WRITERS] {
        for path in paths(storage, directory, cluster).await? {
            storage.remove(&path).await?;
        }
    }
    Ok(())
}
