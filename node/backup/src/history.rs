//! Which cluster's backups a restore takes.
//!
//! The backups of one cluster are its history. A location has several after a restore or a recovery, and after a rehearsal that
//! has kept its source's schedule. Nothing here tells a successor from a copy, so a person chooses.

use crate::catalog::{Point, date, plan_restore};
use crate::cluster_index::ClusterIndex;
use crate::homes::HomeRecords;
use crate::manifest::Manifest;
use crate::owners::{Folder, Owner};
use crate::storage::Storage;
use crate::{BackupError, Revision, heartbeats};
use althing_admin::tenants::Order;
use futures::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};

/// The keyspace that every backup of a whole cluster has.
pub(crate) const DEFAULT_KEYSPACE: &str = "default";
/// Of tenants' folders.
const CONCURRENT_READS_MAX: usize = 8;

/// When a cluster has written, in seconds since 1970.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct WritingPeriod {
    first: u64,
    /// Orders histories that began in the same second.
    newest: Revision,
    last: u64,
}

/// The histories in a location, by their clusters.
#[derive(Clone, Debug, Default)]
pub(crate) struct Histories(BTreeMap<String, WritingPeriod>);

impl Histories {
    pub(crate) fn of(backups: &[Manifest]) -> Self {
        let mut histories = Self::default();
        backups.iter().for_each(|backup| histories.add_backup(backup));
        histories
    }

    fn add_backup(&mut self, backup: &Manifest) {
        let revision = backup.content.through();
        for mark in &backup.marks {
            self.add(&backup.cluster, mark.time, revision);
        }
    }

    fn add(&mut self, cluster: &str, time: u64, revision: Revision) {
        let new = WritingPeriod {
            newest: revision,
            first: time,
            last: time,
        };
        let period = self.0.entry(cluster.to_owned()).or_insert(new);
        *period = WritingPeriod {
            newest: period.newest.max(revision),
            first: period.first.min(time),
            last: period.last.max(time),
        };
    }

    /// Leaves out those that do not fit, unless none does: the restore then has a better error.
    pub(crate) fn narrow(&mut self, fits: impl Fn(&str, u64) -> bool) {
        if self.0.iter().any(|(cluster, period)| fits(cluster, period.first)) {
            self.0.retain(|cluster, period| fits(cluster, period.first));
        }
    }

    /// `own` is the cluster that is restored into. It is alive, so its history comes first. `None` if there is no history.
    pub(crate) fn choose(&self, own: Option<&str>) -> Result<Option<String>, BackupError> {
        if let Some(own) = own.filter(|own| self.0.contains_key(*own)) {
            return Ok(Some(own.to_owned()));
        }
        if self.0.len() > 1 {
            return Err(self.refusal("several clusters have written here, and one may be a rehearsal"));
        }
        Ok(self.0.keys().next().cloned())
    }

    /// Checks that a history that a person has named is here. `of` says what was looked for.
    pub(crate) fn named(&self, cluster: &str, of: &str) -> Result<String, BackupError> {
        let found = self.0.keys().find(|known| known.eq_ignore_ascii_case(cluster));
        found
            .cloned()
            .ok_or_else(|| self.refusal(&format!("cluster {cluster} has no backup of {of} here")))
    }

    fn refusal(&self, why: &str) -> BackupError {
        let mut histories: Vec<_> = self.0.iter().collect();
        histories.sort_by_key(|(_, period)| **period);
        let line = |(cluster, period): (&String, &WritingPeriod)| {
            format!("{cluster} ({} to {})", date(period.first), date(period.last))
        };
        let listed = histories.into_iter().map(line).collect::<Vec<_>>().join(", ");
        let what = if listed.is_empty() {
            format!("{why}, nor has any other")
        } else {
            format!("{why}; name one of these with --history, or in the field `history`. The oldest is first: {listed}")
        };
        BackupError::NoBackup { what }
    }
}

/// What a restore of all keyspaces takes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClusterHistory {
    /// Id of the cluster whose backups count.
    pub cluster: String,
    /// Its keyspaces.
    pub index: ClusterIndex,
    /// The names whose tenants have left the cluster since. Those that have no backups any more are left out of the index.
    pub departed: BTreeSet<String>,
}

impl ClusterHistory {
    /// The folder of the tenant that has this name in the index.
    ///
    /// # Errors
    /// `NoBackup` if none has, or it has no backups.
    pub async fn folder(&self, storage: &Storage, name: &str) -> Result<Folder, BackupError> {
        if name == DEFAULT_KEYSPACE {
            return Folder::of_default(storage, &self.cluster).await;
        }
        let (Some(indexed), Some(uid)) = (self.index.keyspaces.get(name), self.index.uid(name)) else {
            return Err(BackupError::NoBackup {
                what: format!(
                    "there is no full backup of this keyspace in the cluster's backup. Any backups of its name may be an earlier \
                     tenant's: `backup --list --name {name}` shows them, and a restore of this keyspace alone takes them"
                ),
            });
        };
        if self.index.cluster() == self.cluster
            && let Some(folder) = Folder::of_keyspace(storage, name, &self.cluster, indexed.id).await?
        {
            return Ok(folder);
        }
        Folder::of(storage, name, Owner::new(&uid).at(self.index.cluster(), indexed.id)).await
    }

    /// That folder, the cluster's backups in it, and the point in those that stands for `point`.
    ///
    /// # Errors
    /// As [`Self::folder`], or if the storage refuses.
    pub async fn backups(
        &self,
        storage: &Storage,
        name: &str,
        point: Point,
    ) -> Result<(Folder, Vec<Manifest>, Point), BackupError> {
        let folder = self.folder(storage, name).await?;
        let mut backups = storage.list_readable(folder.name()).await?.0.manifests;
        backups.retain(|backup| backup.cluster == self.cluster);
        let point = heartbeats::resolve(storage, &backups, point).await?;
        Ok((folder, backups, point))
    }

    /// The time of the cluster's last backup of all keyspaces, and those that it has missed; `None` if it has missed none.
    ///
    /// # Errors
    /// If the storage refuses.
    pub async fn missed_last(&self, storage: &Storage) -> Result<Option<(u64, Vec<String>)>, BackupError> {
        let [mut earlier, _] = heartbeats::ConfirmedTimes::around(storage, &self.cluster, u64::MAX).await?;
        let missed = earlier.next(storage).await?.map(|(time, saved)| {
            let keyspaces = self.index.keyspaces.iter();
            let missed = keyspaces.filter(|(name, keyspace)| keyspace.since <= time && !saved.contains(*name));
            (time, Vec::from_iter(missed.map(|(name, _)| name.clone())))
        });
        Ok(missed.filter(|(_, names)| !names.is_empty()))
    }

    /// All orders that the cluster has recorded, also after the time of the index.
    ///
    /// # Errors
    /// If its newest index cannot be read.
    pub async fn orders(&self, storage: &Storage) -> Result<Vec<Order>, BackupError> {
        let newest = ClusterIndex::read_of(storage, Some(self.index.cluster()), u64::MAX).await?;
        Ok(newest.map(|(_, index)| index.orders).unwrap_or_default())
    }

    /// Finds it as of a time. `named` is a person's choice, and `target` the cluster that is restored: it is no source, although it
    /// may have begun to write while some of its keyspaces are still missing. `None` if there is no backup of all keyspaces.
    ///
    /// # Errors
    /// `NoBackup` lists the histories if a person has to choose, or has named one that is not here.
    pub async fn find(
        storage: &Storage,
        named: Option<&str>,
        target: Option<&str>,
        until: u64,
    ) -> Result<Option<Self>, BackupError> {
        let Some((written, newest)) = ClusterIndex::read(storage, until).await? else {
            return Ok(None);
        };
        let mut histories = Histories::default();
        for folder in Folder::all(storage, DEFAULT_KEYSPACE).await? {
            let backups = storage.list_readable(folder.name()).await?.0.manifests;
            backups.iter().for_each(|backup| histories.add_backup(backup));
        }
        histories.add(newest.cluster(), written, Revision(0));
        histories.narrow(|cluster, _| Some(cluster) != target);
        let cluster = if let Some(named) = named {
            histories.named(named, "all keyspaces")?
        } else {
            histories.narrow(|_, first| first <= until);
            histories.choose(None)?.unwrap_or_default()
        };
        let index = match ClusterIndex::read_of(storage, Some(&cluster), until).await? {
            Some((_, own)) => own,
            // A cluster that was lost during its first backup has only its predecessor's, whose folder it shares.
            None if Folder::of_default(storage, &cluster)
                .await?
                .clusters()
                .contains(newest.cluster()) =>
            {
                newest
            }
            None => return Ok(None),
        };
        let mut history = Self {
            cluster,
            index,
            departed: BTreeSet::new(),
        };
        if until < u64::MAX {
            history.add_unindexed(storage, until).await?;
        }
        history.leave_out_departed(storage).await?;
        Ok(Some(history))
    }

    /// An index lags behind a new tenant's first backup, so the next one may have tenants that were saved at a `time` already.
    async fn add_unindexed(&mut self, storage: &Storage, time: u64) -> Result<(), BackupError> {
        let Some(index) = ClusterIndex::read_after(storage, self.index.cluster(), time).await? else {
            return Ok(());
        };
        let mut next = Self { index, ..self.clone() };
        let mut new = Vec::from_iter(next.index.keyspaces.keys().cloned());
        new.retain(|name| !self.index.keyspaces.contains_key(name));
        for name in new {
            match next.backups(storage, &name, Point::Time(time)).await {
                Ok((_, backups, point)) if plan_restore(&backups, point).is_err() => {}
                Err(BackupError::NoBackup { .. }) => {}
                Err(error @ BackupError::Storage { .. }) => return Err(error),
                // Damaged backups fail their own restore, which names the cause.
                Ok(_) | Err(_) => self.index.take_from(&mut next.index, &name),
            }
        }
        Ok(())
    }

    async fn leave_out_departed(&mut self, storage: &Storage) -> Result<(), BackupError> {
        let Some((_, newest)) = ClusterIndex::read_of(storage, Some(self.index.cluster()), u64::MAX).await? else {
            return Ok(());
        };
        let names = self.index.keyspaces.keys().filter(|name| *name != DEFAULT_KEYSPACE);
        let departed = names.filter(|name| newest.uid(name) != self.index.uid(name));
        self.departed = departed.cloned().collect();
        for name in &self.departed {
            if matches!(self.folder(storage, name).await, Err(BackupError::NoBackup { .. })) {
                self.index.keyspaces.remove(name);
            }
        }
        self.leave_out_inherited(storage).await
    }

    /// A cluster that is gone has recorded no departure, and its tenants' next homes end their backups.
    async fn leave_out_inherited(&mut self, storage: &Storage) -> Result<(), BackupError> {
        let (mut records, cluster) = (HomeRecords::new(storage), self.index.cluster().to_owned());
        // A restore does not depend on that table.
        let Ok(table) = records.read().await else { return Ok(()) };
        let has_left = |name: &&String| {
            let succession = self.index.uid(name).and_then(|uid| table.succession(name, &uid));
            succession.is_some_and(|(_, left)| left.contains(cluster.as_str()))
        };
        let left = Vec::from_iter(self.index.keyspaces.keys().filter(has_left).cloned());
        let folders = Vec::from_iter(left.iter().map(|name| self.folder(storage, name)));
        let folders: Vec<_> = stream::iter(folders).buffered(CONCURRENT_READS_MAX).collect().await;
        for (name, folder) in left.into_iter().zip(folders) {
            if folder.is_ok_and(|folder| !folder.clusters().contains(&cluster)) {
                self.index.keyspaces.remove(&name);
                self.departed.insert(name);
            }
        }
        Ok(())
    }
}

/// Deletes all backups of a cluster in a location. Returns their number.
///
/// # Errors
/// If it has none, has written a moment ago, or no other cluster has any; or if the storage refuses.
pub async fn delete(storage: &Storage, cluster: &str, now: u64) -> Result<usize, BackupError> {
    let (mut histories, mut folders) = (Histories::default(), Vec::new());
    for keyspace in storage.keyspaces().await? {
        // The newest first: whatever an interruption leaves can be restored.
        for backup in storage.list_readable(&keyspace).await?.0.manifests.iter().rev() {
            histories.add_backup(backup);
            folders.extend(backup.cluster.eq_ignore_ascii_case(cluster).then(|| backup.folder()));
        }
    }
    let cluster = histories.named(cluster, "any keyspace")?;
    let refuse = |why: &str| {
        Err(BackupError::NoBackup {
            what: format!("cluster {cluster} {why}; nothing was deleted"),
        })
    };
    if histories.0.len() == 1 {
        return refuse("is the only one with backups here");
    }
    let after_backup = histories.0[&cluster].last + heartbeats::QUIET_SECONDS_MIN;
    let quiet_from = heartbeats::quiet_from(storage, &cluster).await?.max(after_backup);
    if quiet_from > now {
        let why = format!(
            "may still write: stop its backups first, and wait until {}",
            date(quiet_from)
        );
        return refuse(&why);
    }
    ClusterIndex::delete_of(storage, &cluster).await?;
    for folder in &folders {
        storage.delete(folder).await?;
    }
    for keyspace in storage.keyspaces().await? {
        storage.remove(&crate::owners::record_path(&keyspace, &cluster)).await?;
    }
    heartbeats::delete_of(storage, &cluster).await?;
    Ok(folders.len())
}
