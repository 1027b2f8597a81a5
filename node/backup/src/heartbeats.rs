//! Until when the newest backups were current. An idle keyspace gets few new backups, and without a heartbeat nothing would tell that from
//! backups that have stopped, or show that its cluster is alive.
//!
//! A heartbeat lists the saved revisions of all keyspaces of a cluster, or of one that is saved alone. Each is a new object.

mod confirmed;
mod earlier;
mod pace;
#[cfg(test)]
mod tests;

pub use confirmed::ConfirmedTimes;
pub use pace::HeartbeatPace;

use crate::BackupError;
use crate::catalog::{Point, date, plan_restore, saved_by};
use crate::format::sha256;
use crate::homes::{HomeRecords, HomeTable};
use crate::manifest::{BACKUP_FORMAT, Manifest, Mark, Writer};
use crate::owners::name_of;
use crate::storage::Storage;
use crate::work::backup::new_id;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// No keyspace has an underscore in its name.
const DIRECTORY: &str = "_heartbeats";
/// The scope of a heartbeat for all keyspaces.
const ALL: &str = "_all";
/// Seconds after a cluster's last backup until it may count as stopped.
pub(crate) const QUIET_SECONDS_MIN: u64 = 180;
/// Seconds for which a cluster counts as alive after a single backup: until the next one of a daily schedule.
const SINGLE_ALIVE_SECONDS: u64 = 25 * 60 * 60;
/// Heartbeats in a row that are tried for one answer: they may be damaged, just deleted, or of another writer.
const TRIES_MAX: usize = 4;
/// Hex digits that stand for a writer in the names of its heartbeats.
const WRITER_DIGITS: usize = 16;

/// Times are seconds since 1970.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Heartbeat {
    format: u32,
    cluster: String,
    writer: String,
    time: u64,
    /// Since when the cluster has been saving these keyspaces.
    first: u64,
    /// The same for those that came later, by their ids.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    later: BTreeMap<u32, u64>,
    /// Until when the cluster counts as alive.
    alive_until: u64,
    /// By when a continuous backup has written the next one, at the latest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next: Option<u64>,
    /// By the ids of keyspaces.
    keyspaces: BTreeMap<u32, SavedKeyspace>,
}

impl Heartbeat {
    /// Since when the cluster has been saving one of its keyspaces.
    fn since(&self, id: u32) -> u64 {
        self.later.get(&id).copied().unwrap_or(self.first)
    }
}

/// How far a keyspace is saved.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SavedKeyspace {
    /// The folder of its backups.
    pub name: String,
    /// Its newest saved revision, and until when that was the newest one.
    pub saved: Mark,
}

/// The heartbeats of one cluster for one scope.
struct Series {
    folder: String,
    /// With their times, oldest first.
    paths: Vec<(u64, String)>,
}

fn scope(name: Option<&str>) -> String {
    name.map_or(ALL, name_of).replace('/', "_")
}

/// What the names of a writer's heartbeats have between their time and their id.
fn tag(writer: &Writer) -> String {
    format!("-{}-", &sha256(writer.name.as_bytes())[..WRITER_DIGITS])
}

impl Series {
    async fn list(storage: &Storage, cluster: &str, scope: &str) -> Result<Self, BackupError> {
        let folder = format!("{DIRECTORY}/{cluster}-{scope}");
        let dated = |name: String| Some((name.split_once('-')?.0.parse().ok()?, format!("{folder}/{name}")));
        let mut paths = Vec::from_iter(storage.names(&folder).await?.into_iter().filter_map(dated));
        // By the ids, within a second.
        paths.sort_by_cached_key(|(time, path)| (*time, path.rsplit('-').nth(1).map(str::to_owned)));
        Ok(Self { folder, paths })
    }

    /// Those that are wanted by their cluster and scope.
    async fn list_all(storage: &Storage, is_wanted: impl Fn(&str, &str) -> bool) -> Result<Vec<Self>, BackupError> {
        let mut all = Vec::new();
        for folder in storage.siblings(&format!("{DIRECTORY}/")).await? {
            let parts = folder.rsplit('/').next().and_then(|name| name.split_once('-'));
            if let Some((cluster, scope)) = parts.filter(|(cluster, scope)| is_wanted(cluster, scope)) {
                all.push(Self::list(storage, cluster, scope).await?);
            }
        }
        Ok(all)
    }

    /// The last ones before a time, and those from then on.
    fn around(&self, time: u64) -> [Vec<&str>; 2] {
        let (before, since) = self.paths.split_at(self.paths.partition_point(|(at, _)| *at < time));
        let before = before.iter().rev().take(TRIES_MAX).map(|(_, path)| path.as_str());
        let since = since.iter().take(TRIES_MAX).map(|(_, path)| path.as_str());
        [before.collect(), since.collect()]
    }

    async fn newest(&self, storage: &Storage) -> Result<Option<Heartbeat>, BackupError> {
        let [last, _] = self.around(u64::MAX);
        find(storage, &last, |_| true).await
    }
}

/// The first of these that can be read, and fits.
async fn find(
    storage: &Storage,
    paths: &[&str],
    fits: impl Fn(&Heartbeat) -> bool,
) -> Result<Option<Heartbeat>, BackupError> {
    for path in paths {
        if let Some(found) = storage.find_record(path, BACKUP_FORMAT).await?.filter(&fits) {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

/// Writes the heartbeats of one program.
pub struct HeartbeatWriter<'a> {
    storage: &'a Storage,
    writer: &'a Writer,
    scope: String,
    /// The path, the time and the keyspace ids of the last one.
    last: Option<(String, u64, BTreeSet<u32>)>,
    /// The folders of the last one's backups.
    folders: BTreeSet<String>,
}

impl<'a> HeartbeatWriter<'a> {
    /// `name` is that of the backups, unless the program saves all keyspaces.
    #[must_use]
    pub fn new(storage: &'a Storage, writer: &'a Writer, name: Option<&str>) -> Self {
        Self {
            storage,
            writer,
            scope: scope(name),
            last: None,
            folders: BTreeSet::new(),
        }
    }

    /// Keeps the last one, although the next one has the same keyspaces.
    pub fn keep_last(&mut self) {
        self.last = None;
    }

    /// Writes one. `next` is from the [`HeartbeatPace`] of a continuous backup. Returns the conflict, if another cluster that may be alive
    /// has saved into one of the folders at the same time as this one.
    ///
    /// # Errors
    /// If the storage cannot be read or written.
    pub async fn write(
        &mut self,
        cluster: &str,
        keyspaces: BTreeMap<u32, SavedKeyspace>,
        now: u64,
        next: Option<u64>,
    ) -> Result<Option<String>, BackupError> {
        let (storage, ids) = (self.storage, BTreeSet::from_iter(keyspaces.keys().copied()));
        let series = Series::list(storage, cluster, &self.scope).await?;
        // A tenant that returns has another keyspace id, and whoever has saved it in between was no rival.
        let before = series.newest(storage).await?;
        let before = before.filter(|before| before.keyspaces.keys().any(|id| ids.contains(id)));
        let alive_until = next.unwrap_or(now + SINGLE_ALIVE_SECONDS);
        let first = before.as_ref().map_or(now, |before| before.first);
        let since = |id: u32| {
            let known = before.as_ref().filter(|before| before.keyspaces.contains_key(&id));
            known.map_or(now, |before| before.since(id))
        };
        let later = BTreeMap::from_iter(
            ids.iter()
                .map(|id| (*id, since(*id)))
                .filter(|(_, since)| *since != first),
        );
        let own = Heartbeat {
            format: BACKUP_FORMAT,
            cluster: cluster.to_owned(),
            writer: self.writer.name.clone(),
            time: now,
            first,
            later,
            alive_until: before.map_or(0, |before| before.alive_until).max(alive_until),
            next,
            keyspaces,
        };
        let path = format!("{}/{now:020}{}{}.json", series.folder, tag(self.writer), new_id()?);
        let json = serde_json::to_vec(&own).expect("invariant: numbers are valid keys");
        storage.write(&path, json.into()).await?;
        self.folders = own.keyspaces.values().map(|keyspace| keyspace.name.clone()).collect();
        if let Some((path, time, former)) = self.last.replace((path, now, ids.clone()))
            && time / pace::INTERVAL_SECONDS_MAX == now / pace::INTERVAL_SECONDS_MAX
            && former.is_subset(&ids)
        {
            // An immutable bucket keeps it, which does no harm.
            drop(storage.remove(&path).await);
        }
        self.conflict(&own).await
    }

    async fn conflict(&self, own: &Heartbeat) -> Result<Option<String>, BackupError> {
        // A thousand tenants may each have a schedule of their own.
        let is_relevant = |cluster: &str, scope: &str| {
            cluster != own.cluster && (scope == self.scope || [scope, &self.scope].contains(&ALL))
        };
        let periods = own.keyspaces.iter();
        let periods = periods.map(|(id, keyspace)| (&keyspace.name, (own.since(*id), keyspace.saved.time)));
        let periods = BTreeMap::from_iter(periods);
        // One cluster after the other has saved a tenant that has moved.
        let overlaps = |other: &Heartbeat, homes: &HomeTable| {
            other.keyspaces.iter().any(|(id, keyspace)| {
                let has_lost = |cluster: &str| homes.has_lost(cluster, name_of(&keyspace.name));
                let period = periods.get(&keyspace.name);
                let period = period.filter(|_| !has_lost(&other.cluster) && !has_lost(&own.cluster));
                period.is_some_and(|(since, until)| keyspace.saved.time > *since && *until > other.since(*id))
            })
        };
        for series in Series::list_all(self.storage, is_relevant).await? {
            if let Some(other) = series.newest(self.storage).await?
                && other.alive_until > own.time
                && overlaps(&other, &HomeTable::default())
                && overlaps(&other, HomeRecords::new(self.storage).read().await?)
            {
                return Ok(Some(format!(
                    "cluster {} writes to this location too, last at {}; this is cluster {}. Both keep their backups, and a restore \
                     has to name one. Give one of them another location. Delete its history here only if it is a copy, and no tenant \
                     has moved to it",
                    other.cluster,
                    date(other.time),
                    own.cluster
                )));
            }
        }
        Ok(None)
    }

    /// The writer of one name leaves the backups of a tenant that had it before, and so what tells their times.
    async fn is_of_earlier_tenant(&self, path: &str) -> Result<bool, BackupError> {
        let is_others = |heartbeat: &Heartbeat| {
            let mut saved = heartbeat.keyspaces.values();
            saved.any(|keyspace| !self.folders.contains(&keyspace.name))
        };
        let is_known = self.scope != ALL && !self.folders.is_empty();
        Ok(is_known && find(self.storage, &[path], is_others).await?.is_some())
    }

    /// Deletes the writer's heartbeats from before its oldest backup, unless it keeps everything.
    ///
    /// # Errors
    /// If the storage refuses.
    pub async fn expire(&self, cluster: &str, oldest: u64) -> Result<(), BackupError> {
        if self.writer.retention.is_some() {
            let tag = tag(self.writer);
            for (time, path) in Series::list(self.storage, cluster, &self.scope).await?.paths {
                if time < oldest && path.contains(&tag) && !self.is_of_earlier_tenant(&path).await? {
                    self.storage.remove(&path).await?;
                }
            }
        }
        Ok(())
    }
}

/// Moves a time back to the last backup before it, if that was still current then. `backups` are of one cluster.
///
/// # Errors
/// If the storage refuses.
pub async fn resolve(storage: &Storage, backups: &[Manifest], point: Point) -> Result<Point, BackupError> {
    let Point::Time(time) = point else { return Ok(point) };
    let earlier = saved_by(backups, time);
    let (Err(_), Ok(plan)) = (plan_restore(backups, point), plan_restore(backups, earlier)) else {
        return Ok(point);
    };
    let (cluster, id) = (&plan.full.cluster, plan.full.keyspace_id.unwrap_or_default());
    let is_current = |mark: Mark| mark.time >= time && mark.revision <= plan.through.0;
    let shows_it = |heartbeat: &Heartbeat| {
        let keyspace = heartbeat.keyspaces.get(&id);
        keyspace.is_some_and(|keyspace| is_current(keyspace.saved))
    };
    for scope in [scope(None), scope(Some(&plan.full.keyspace))] {
        let series = Series::list(storage, cluster, &scope).await?;
        let [_, since] = series.around(time);
        let checkpoint = earlier::checkpoint(storage, cluster, &scope, id).await?;
        if checkpoint.is_some_and(is_current) || find(storage, &since, shows_it).await?.is_some() {
            return Ok(earlier);
        }
    }
    Ok(point)
}

/// How far a cluster's keyspaces are saved by its last heartbeat, by their ids.
///
/// # Errors
/// If the storage refuses.
pub async fn newest(storage: &Storage, cluster: &str) -> Result<BTreeMap<u32, SavedKeyspace>, BackupError> {
    let newest = Series::list(storage, cluster, ALL).await?.newest(storage).await?;
    Ok(newest.map(|heartbeat| heartbeat.keyspaces).unwrap_or_default())
}

/// From when a cluster's backups count as stopped, unless it writes again.
pub(crate) async fn quiet_from(storage: &Storage, cluster: &str) -> Result<u64, BackupError> {
    let mut quiet = earlier::last_written(storage, cluster).await? + QUIET_SECONDS_MIN;
    for series in Series::list_all(storage, |writer, _| writer == cluster).await? {
        let [last, _] = series.around(u64::MAX);
        let continuous = find(storage, &last, |heartbeat| heartbeat.next.is_some()).await?;
        let written = series.paths.last().map_or(0, |(time, _)| time + QUIET_SECONDS_MIN);
        quiet = quiet
            .max(written)
            .max(continuous.and_then(|last| last.next).unwrap_or(0));
    }
    Ok(quiet)
}

pub(crate) async fn delete_of(storage: &Storage, cluster: &str) -> Result<(), BackupError> {
    for series in Series::list_all(storage, |writer, _| writer == cluster).await? {
        storage.delete(&series.folder).await?;
    }
    earlier::delete_of(storage, cluster).await
}
