//! The times around another at which heartbeats show a cluster's backups as current.

use super::{ALL, Heartbeat, Series, tag};
use crate::BackupError;
use crate::manifest::{BACKUP_FORMAT, Writer};
use crate::owners::name_of;
use crate::storage::Storage;
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// Heartbeats that are read in each direction: those of three weeks of a continuous backup.
const READS_MAX: usize = 1_500;

/// Those before a time, or those after it; the nearest first.
pub struct ConfirmedTimes {
    paths: std::vec::IntoIter<String>,
    time: u64,
    side: Ordering,
}

impl ConfirmedTimes {
    /// The earlier ones and the later ones.
    ///
    /// # Errors
    /// If the storage cannot be listed.
    pub async fn around(storage: &Storage, cluster: &str, time: u64) -> Result<[Self; 2], BackupError> {
        let paths = Series::list(storage, cluster, ALL).await?.paths;
        let next = paths.partition_point(|(at, _)| *at < time);
        let path = |(_, path): &(u64, String)| path.clone();
        // The next one may confirm an earlier time.
        let before = Vec::from_iter(paths.iter().take(next + 1).rev().take(READS_MAX).map(path));
        let after = Vec::from_iter(paths.iter().skip(next).take(READS_MAX).map(path));
        let sides = [(before, Ordering::Less), (after, Ordering::Greater)];
        Ok(sides.map(|(paths, side)| Self {
            paths: paths.into_iter(),
            time,
            side,
        }))
    }

    /// Those of one writer, from a time on.
    ///
    /// # Errors
    /// If the storage cannot be listed.
    pub async fn since(storage: &Storage, cluster: &str, writer: &Writer, time: u64) -> Result<Self, BackupError> {
        let (paths, tag) = (Series::list(storage, cluster, ALL).await?.paths, tag(writer));
        let own = paths
            .into_iter()
            .filter(|(at, path)| *at >= time && path.contains(&tag));
        Ok(Self {
            paths: Vec::from_iter(own.take(READS_MAX).map(|(_, path)| path)).into_iter(),
            time: time.saturating_sub(1),
            side: Ordering::Greater,
        })
    }

    /// The next one, with the names of the keyspaces that were current then.
    ///
    /// # Errors
    /// If the storage refuses.
    pub async fn next(&mut self, storage: &Storage) -> Result<Option<(u64, BTreeSet<String>)>, BackupError> {
        for path in self.paths.by_ref() {
            let heartbeat = storage.find_record::<Heartbeat>(&path, BACKUP_FORMAT).await?;
            let keyspaces = || heartbeat.iter().flat_map(|heartbeat| heartbeat.keyspaces.values());
            if let Some(time) = keyspaces().map(|keyspace| keyspace.saved.time).min()
                && time.cmp(&self.time) == self.side
            {
                let names = keyspaces().map(|keyspace| name_of(&keyspace.name).to_owned());
                return Ok(Some((time, names.collect())));
            }
        }
        Ok(None)
    }

    /// The next one that `fits`, as [`Self::next`] gives them.
    ///
    /// # Errors
    /// If the storage refuses.
    pub async fn find(
        &mut self,
        storage: &Storage,
        fits: impl Fn(u64, &BTreeSet<String>) -> bool,
    ) -> Result<Option<u64>, BackupError> {
        while let Some((time, names)) = self.next(storage).await? {
            if fits(time, &names) {
                return Ok(Some(time));
            }
        }
        Ok(None)
    }
}
