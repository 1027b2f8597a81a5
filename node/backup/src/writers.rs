//! Which clusters write to a location. An idle keyspace gets no new backups, so those alone do not show that a cluster is alive.
//!
//! A cluster has one record for all its keyspaces, or one for each that it saves alone. Only that cluster writes it.

use crate::BackupError;
use crate::catalog::date;
use crate::storage::Storage;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const DIRECTORY: &str = "_cluster/writers";
/// The format that this version writes, and the newest that it reads.
const WRITER_FORMAT: u32 = 1;
/// In the name of the record for all keyspaces. No keyspace has an underscore in its name.
const ALL: &str = "_all";
/// Seconds between two announcements of a continuous backup.
pub const ANNOUNCE_SECONDS: u64 = 60;
/// Seconds for which a cluster counts as alive after one of those.
pub(crate) const CONTINUOUS_ALIVE_SECONDS: u64 = 3 * ANNOUNCE_SECONDS;
/// The same after a single backup: until the next one of a daily schedule.
const SINGLE_ALIVE_SECONDS: u64 = 25 * 60 * 60;

/// A cluster that has written. Times are seconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct WriterRecord {
    format: u32,
    pub(crate) cluster: String,
    keyspaces: BTreeSet<String>,
    pub(crate) first: u64,
    pub(crate) last: u64,
    alive_until: u64,
}

/// A program that has saved keyspaces of a cluster.
#[derive(Clone, Debug)]
pub struct BackupWriter {
    cluster: String,
    /// The name of its one keyspace, or [`ALL`].
    scope: String,
    keyspaces: BTreeSet<String>,
    alive_seconds: u64,
}

impl BackupWriter {
    /// One that saves a keyspace under this name.
    #[must_use]
    pub fn of_keyspace(cluster: String, name: &str) -> Self {
        Self {
            scope: scope_of(name),
            ..Self::of_all(cluster, [name.to_owned()])
        }
    }

    /// One that saves all keyspaces, which are these now.
    #[must_use]
    pub fn of_all(cluster: String, keyspaces: impl IntoIterator<Item = String>) -> Self {
        Self {
            cluster,
            scope: ALL.to_owned(),
            keyspaces: keyspaces.into_iter().collect(),
            alive_seconds: SINGLE_ALIVE_SECONDS,
        }
    }

    /// The same, if it announces itself every [`ANNOUNCE_SECONDS`].
    #[must_use]
    pub fn continuous(self) -> Self {
        Self {
            alive_seconds: CONTINUOUS_ALIVE_SECONDS,
            ..self
        }
    }

    /// Records that the cluster is alive. Returns the conflict, if another one that may be alive has written the same names
    /// since this one began.
    ///
    /// # Errors
    /// If the storage cannot be read or written.
    pub async fn announce(&self, storage: &Storage, now: u64) -> Result<Option<String>, BackupError> {
        // A thousand tenants may each have a schedule of their own.
        let is_relevant = |cluster: &str, scope: &str| {
            scope == self.scope || cluster != self.cluster && [scope, &self.scope].contains(&ALL)
        };
        let records = read(storage, is_relevant).await?;
        let path = record_path(&self.cluster, &self.scope);
        let before = records
            .iter()
            .find(|(other, _)| *other == path)
            .map(|(_, record)| record);
        let own = WriterRecord {
            format: WRITER_FORMAT,
            cluster: self.cluster.clone(),
            keyspaces: self.keyspaces.clone(),
            first: before.map_or(now, |before| before.first),
            last: now,
            alive_until: before
                .map_or(0, |before| before.alive_until)
                .max(now + self.alive_seconds),
        };
        let json = serde_json::to_vec(&own).expect("invariant: a record has text keys");
        storage.write(&path, json.into()).await?;
        let conflicts = |other: &&WriterRecord| {
            let is_alive = other.last > own.first && other.alive_until > now;
            is_alive && other.cluster != own.cluster && !other.keyspaces.is_disjoint(&own.keyspaces)
        };
        Ok(records.iter().map(|(_, record)| record).find(conflicts).map(|other| {
            format!(
                "cluster {} writes to this location too, last at {}; this is cluster {}. Both keep their backups, and a restore \
                 has to name one. Give one of them another location. Delete its history here only if it is a copy, and no tenant \
                 has moved to it",
                other.cluster,
                date(other.last),
                own.cluster
            )
        }))
    }
}

fn scope_of(name: &str) -> String {
    name.replace('/', "_")
}

fn record_path(cluster: &str, scope: &str) -> String {
    format!("{DIRECTORY}/{cluster}-{scope}.json")
}

/// Has a cluster begin anew as the writer of a keyspace that returns to it. Whoever has written in between was no rival.
pub(crate) async fn forget(storage: &Storage, cluster: &str, name: &str) -> Result<(), BackupError> {
    let path = record_path(cluster, &scope_of(name));
    match storage.find(&path).await? {
        Some(_) => storage.remove(&path).await,
        None => Ok(()),
    }
}

/// The records that are wanted by their cluster and scope, with their paths. One that is damaged is left out: it is written again
/// if its cluster is alive.
pub(crate) async fn read(
    storage: &Storage,
    is_wanted: impl Fn(&str, &str) -> bool,
) -> Result<Vec<(String, WriterRecord)>, BackupError> {
    let mut records = Vec::new();
    for name in storage.names(DIRECTORY).await? {
        let parts = name.strip_suffix(".json").and_then(|name| name.split_once('-'));
        if !parts.is_some_and(|(cluster, scope)| is_wanted(cluster, scope)) {
            continue;
        }
        let path = format!("{DIRECTORY}/{name}");
        if let Some(record) = storage.find_record(&path, WRITER_FORMAT).await? {
            records.push((path, record));
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn format_1_opens_and_only_writers_that_are_alive_at_the_same_time_conflict() {
        let directory = tempfile::tempdir().unwrap();
        let storage = Storage::open(directory.path().to_str().unwrap()).unwrap();
        let first = r#"{"format":1,"cluster":"a","keyspaces":["blue"],"first":10,"last":100,"aliveUntil":280}"#;
        storage
            .write("_cluster/writers/a-_all.json", first.into())
            .await
            .unwrap();
        let conflicts = async |cluster: &str, name: &str, now| {
            let writer = BackupWriter::of_all(cluster.to_owned(), [name.to_owned()]).continuous();
            writer.announce(&storage, now).await.unwrap().is_some()
        };
        assert!(!conflicts("b", "blue", 110).await, "the successor of a lost cluster");
        assert!(conflicts("a", "blue", 120).await);
        assert!(conflicts("b", "blue", 130).await);
        assert!(!conflicts("c", "red", 135).await && !conflicts("c", "red", 140).await);
        assert!(!conflicts("a", "blue", 130 + CONTINUOUS_ALIVE_SECONDS).await);
    }
}
