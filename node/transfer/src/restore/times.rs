//! Whether the backups of all keyspaces have a point, and which times near it they have.

use std::collections::{BTreeMap, BTreeSet};

use althing_backup::catalog::{Point, date, plan_with_keys};
use althing_backup::heartbeats::ConfirmedTimes;
use althing_backup::history::ClusterHistory;
use althing_backup::owners::Folder;
use althing_backup::{BackupError, Revision};

use super::RestoreRun;
use crate::error::TransferError;
use crate::location::some_of;

/// Times on each side that are tried for a refusal's advice. Each reads the manifests of all keyspaces.
const TRIES_MAX: usize = 3;

/// A point that a keyspace's backups have.
pub(super) struct SavedPoint {
    pub(super) folder: Folder,
    pub(super) point: Point,
    pub(super) through: Revision,
}

impl RestoreRun<'_> {
    /// Goes by the manifests, as the load of that keyspace will.
    pub(super) async fn saved_point(
        &self,
        history: &ClusterHistory,
        name: &str,
        point: Point,
    ) -> Result<SavedPoint, BackupError> {
        let (folder, manifests, point) = history.backups(self.storage, name, point).await?;
        let through = plan_with_keys(&manifests, point, self.keys)?.through;
        Ok(SavedPoint { folder, point, through })
    }

    /// The keyspaces of a time that cannot be restored to it, each with the time since which the index has it. `None`: it has no index.
    async fn unsaved(&self, cluster: &str, time: u64) -> Result<Option<BTreeMap<String, u64>>, BackupError> {
        let Some(history) = ClusterHistory::find(self.storage, Some(cluster), None, time).await? else {
            return Ok(None);
        };
        let mut unsaved = BTreeMap::new();
        for (name, keyspace) in &history.index.keyspaces {
            match self.saved_point(&history, name, Point::Time(time)).await {
                Ok(_) => {}
                Err(error @ BackupError::Storage { .. }) => return Err(error),
                Err(_) => drop(unsaved.insert(name.clone(), keyspace.since)),
            }
        }
        Ok(Some(unsaved))
    }

    /// The lines of advice. Each time in them has been tried.
    async fn advice(&self, cluster: &str, time: u64) -> Result<Vec<String>, BackupError> {
        let (mut whole, mut lines) = (Vec::new(), Vec::new());
        for mut side in ConfirmedTimes::around(self.storage, cluster, time).await? {
            let mut lacking = BTreeMap::<String, u64>::new();
            for _ in 0..TRIES_MAX {
                let has_them = |time: u64, saved: &BTreeSet<String>| {
                    let mut lacking = lacking.iter();
                    lacking.all(|(name, since)| time < *since || saved.contains(name))
                };
                let Some(near) = side.find(self.storage, has_them).await? else {
                    break;
                };
                let Some(unsaved) = self.unsaved(cluster, near).await? else {
                    continue;
                };
                if unsaved.is_empty() {
                    whole.push(date(near));
                    break;
                }
                if lacking.is_empty() {
                    let names = some_of(&Vec::from_iter(unsaved.keys().cloned()));
                    lines.push(format!(
                        "--time {} --skip-unsaved, or the field skipUnsaved, leaves only {names} closed",
                        date(near)
                    ));
                }
                lacking.extend(unsaved);
            }
        }
        if !whole.is_empty() {
            let nearest = whole.join(" and ");
            lines.insert(
                0,
                format!("the nearest times at which all keyspaces were saved are {nearest}"),
            );
        }
        Ok(lines)
    }

    /// Refuses a time that the backups of these keyspaces lack.
    pub(super) async fn time_refusal(&self, cluster: &str, time: u64, names: &[String]) -> TransferError {
        let mut refusal = TransferError::refusal(format!(
            "no backup has {} of {}; nothing was changed",
            date(time),
            some_of(names)
        ));
        match self.advice(cluster, time).await {
            Ok(lines) if lines.is_empty() => refusal.add_line("`backup --list` shows what there is"),
            Ok(lines) => lines.iter().for_each(|line| refusal.add_line(line)),
            Err(error) => refusal.add_line(&format!("the nearest times are not known: {error}")),
        }
        refusal
    }
}
