//! Saves a keyspace or a whole cluster, once or continuously.

mod check;
mod cluster;
mod follower_status;
mod queue;
mod writer;

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use althing_admin::transfer::TransferReport;
use althing_backup::Source;
use althing_backup::catalog::Retention;
use althing_backup::format::Key;
use althing_backup::history;
use althing_backup::manifest::{Manifest, Mark};
use althing_backup::owners::{self, Folder};
use althing_backup::source::Head;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::storage::Storage;
use althing_backup::work::Report;
use althing_backup::work::backup::{Backups, FullBackupTurns, Rhythm};
use althing_backup::writers::BackupWriter;
use tracing::{info, warn};

pub use self::check::{CheckScope, check};
pub(crate) use self::cluster::needs_backup;
use self::follower_status::FollowerStatus;
use self::writer::{announce, announce_regularly, checkpoint, checkpoint_regularly};
use crate::endpoints::Endpoints;
use crate::error::TransferError;
use crate::frontend::Frontend;
use crate::location::{BackupLocation, read_key};

/// Time between two looks of a follower at its key file: less than between two segments, so that few get the old key.
const KEY_POLL: Duration = Duration::from_secs(2);
/// Time between two looks of a follower at a keyspace's oldest backup, which other programs may delete.
const OLDEST_POLL: Duration = Duration::from_secs(600);
/// For how long a follower that has failed looks whether its keyspace was replaced.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(5);
/// What a person has to know of a backup that lacks the users.
const WITHOUT_USERS: &str =
    "its users are not saved: that takes a user with the role root (--user), and a cluster of Althing";

/// The most keyspaces that the warning about those without a backup names.
const LEFT_OUT_NAMES_MAX: usize = 5;

/// What to save, and where.
pub struct BackupRequest {
    /// Where.
    pub location: BackupLocation,
    /// All keyspaces with their layouts, also later ones, and not only that of the endpoints.
    pub all_keyspaces: bool,
    /// How much.
    pub mode: BackupMode,
    /// What stays of earlier backups; `None`: everything.
    pub retention: Option<Retention>,
}

/// How much is saved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BackupMode {
    /// All keys.
    Full,
    /// What has changed since the last backup.
    Changes,
    /// All changes, until the transfer is dropped. What was not written by then is read again by the next one.
    Continuous(BackupSchedule),
}

/// The intervals of a continuous backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BackupSchedule {
    /// Between two incremental backups.
    pub every: Duration,
    /// Between two full ones.
    pub full_every: Duration,
    /// Serves its report meanwhile.
    pub status_port: Option<u16>,
}

/// Seconds since 1970.
pub(crate) fn now() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    now.map_or(0, |now| now.as_secs())
}

/// Deletes all backups that a cluster has written to a location.
pub async fn delete_history(url: &str, cluster: &str) -> Result<TransferReport, TransferError> {
    let deleted = history::delete(&Storage::connect(url).await?, cluster, now()).await?;
    Ok(TransferReport {
        summary: format!("{deleted} backups of cluster {cluster} are deleted from {url}"),
        history: Some(cluster.to_owned()),
        deleted: Some(deleted),
        ..TransferReport::default()
    })
}

/// Warns that a backup of the keyspace `saved` leaves the cluster's other `keyspaces` out.
pub fn warn_of_left_out(saved: &str, keyspaces: impl IntoIterator<Item = String>) {
    let is_left_out = |name: &String| name != saved;
    let others: std::collections::BTreeSet<String> = keyspaces.into_iter().filter(is_left_out).collect();
    let mut names = Vec::from_iter(others.iter().take(LEFT_OUT_NAMES_MAX).cloned()).join(", ");
    if others.len() > LEFT_OUT_NAMES_MAX {
        names += &format!(" and {} more", others.len() - LEFT_OUT_NAMES_MAX);
    }
    if !others.is_empty() {
        warn!(
            "this saves only the keyspace {saved}, and leaves out {names}\n  add --all-keyspaces, or choose one with --keyspace"
        );
    }
}

/// Carries the request out. A continuous backup ends only if it fails.
pub async fn run(
    request: &BackupRequest,
    mut endpoints: Endpoints,
    frontend: &dyn Frontend,
) -> Result<TransferReport, TransferError> {
    let (storage, key) = (Storage::connect(&request.location.url).await?, request.location.key()?);
    if request.all_keyspaces && endpoints.has_clients() != endpoints.has_admins() {
        return Err(TransferError::refusal(
            "--all-keyspaces lists them at the admin ports, and reads them at the client ports\n  name both: --admin and --endpoint",
        ));
    }
    if !request.all_keyspaces && !endpoints.is_named {
        warn_of_left_out(&endpoints.keyspace, endpoints.keyspaces().await);
    }
    let name = request.location.name.as_ref().unwrap_or(&endpoints.keyspace).clone();
    // A tenant's port must not fill the backups of `default`.
    endpoints.is_named |= name == endpoints.keyspace;
    let run = BackupRun {
        turns: FullBackupTurns::default(),
        request,
        storage: &storage,
        key: key.as_ref(),
        frontend,
    };
    if let BackupMode::Continuous(schedule) = request.mode {
        return Err(run.continuously(&endpoints, &name, schedule).await);
    }
    if request.all_keyspaces {
        return cluster::save(&run, &endpoints).await;
    }
    let Saved { mut report, head } = run.save(endpoints.source().await?, &endpoints, &name).await?;
    let mark = Mark {
        time: now(),
        revision: head.revision.0,
    };
    let marks = [(head.keyspace_id.unwrap_or_default(), mark)].into();
    if checkpoint(&storage, &head.cluster, Some(&name), &marks).await {
        report.until = Some(mark.time);
    }
    report.conflict = announce(&storage, &BackupWriter::of_keyspace(head.cluster, &name)).await;
    Ok(report)
}

/// Adds up the reports of several keyspaces.
pub(crate) fn total<'a>(reports: impl Iterator<Item = &'a TransferReport> + Clone) -> TransferReport {
    TransferReport {
        changes: Some(reports.clone().filter_map(|report| report.changes).sum()),
        bytes: Some(reports.clone().filter_map(|report| report.bytes).sum()),
        users_missing: reports.clone().any(|report| report.users_missing),
        ..TransferReport::default()
    }
}

/// A backup of one keyspace.
struct Saved {
    report: TransferReport,
    /// With the revision that is saved.
    head: Head,
}

/// A keyspace to save.
struct Connected {
    source: EtcdSource,
    head: Head,
    uid: Option<String>,
    folder: String,
}

/// What the keyspaces of one request have in common.
struct BackupRun<'a> {
    turns: FullBackupTurns,
    request: &'a BackupRequest,
    storage: &'a Storage,
    key: Option<&'a Key>,
    frontend: &'a dyn Frontend,
}

/// Whether the backup will lack the users, which it says.
async fn lacks_users(source: &dyn Source) -> Result<bool, TransferError> {
    let lacks = source.users().await?.is_none();
    if lacks {
        info!("{}", WITHOUT_USERS);
    }
    Ok(lacks)
}

pub(crate) fn warn_of_lost_keys(source: &dyn Source) {
    for key in source.lost_keys() {
        warn!("the backup lacks key \"{}\": its value is lost", key.escape_ascii());
    }
}

impl BackupRun<'_> {
    /// Returns why it has ended.
    async fn continuously(&self, endpoints: &Endpoints, name: &str, schedule: BackupSchedule) -> TransferError {
        let is_of_all = self.request.all_keyspaces;
        let status = match FollowerStatus::start(schedule.status_port, is_of_all).await {
            Ok(status) => status,
            Err(error) => return error,
        };
        let writer = async || {
            if is_of_all {
                return cluster::writer(endpoints).await;
            }
            let head = endpoints.source().await?.head().await?;
            Ok(BackupWriter::of_keyspace(head.cluster, name))
        };
        let (scope, key_file) = ((!is_of_all).then_some(name), self.request.location.key_file.as_deref());
        loop {
            let ended = tokio::select! {
                () = endpoints.renewal() => {
                    info!("connects again, with the renewed certificates");
                    continue;
                }
                ended = cluster::follow(self, endpoints, schedule, &status), if is_of_all => ended,
                ended = self.follow(endpoints, name, None, schedule, &status), if !is_of_all => ended,
                ended = announce_regularly(self.storage, &status, &writer) => ended,
                ended = checkpoint_regularly(self.storage, &status, scope, schedule.every) => ended,
                changed = key_change(key_file, self.key, KEY_POLL) => Err(changed),
            };
            if let Err(error) = ended {
                return error;
            }
        }
    }

    fn backups<'a>(&'a self, source: &'a dyn Source, keyspace: &'a str, report: Report<'a>) -> Backups<'a> {
        Backups {
            source,
            storage: self.storage,
            keyspace,
            key: self.key,
            now: &now,
            report,
        }
    }

    async fn identify(
        &self,
        source: EtcdSource,
        endpoints: &Endpoints,
        name: &str,
    ) -> Result<Connected, TransferError> {
        let mut source = source.without_lost_values();
        let (head, mut uid) = source.pin_tenant().await?;
        // Their progress is recorded under this head's id.
        if self.request.mode != BackupMode::Full {
            source.pin_keyspace(&head);
        }
        // After a downgrade of this member, the others still know which tenant a rollback has given the keyspace.
        if !source.tells_tenant().await {
            uid = endpoints.target()?.members.tenant_of(&head).await.or(uid);
        }
        let folder = match &uid {
            Some(uid) => owners::claim(self.storage, name, uid, &head).await?,
            None => name.to_owned(),
        };
        if uid.is_some()
            && let Some(revision) = source.moved_in().await?
        {
            althing_backup::moves::record(self.storage, name, &folder, &head.cluster, revision).await?;
        }
        Ok(Connected {
            source,
            head,
            uid,
            folder,
        })
    }

    /// Saves the changes of one keyspace until that fails, or a rollback or the next tenant of its name replaces it.
    /// With `listed`, it saves only the keyspace of that id.
    async fn follow(
        &self,
        endpoints: &Endpoints,
        name: &str,
        listed: Option<u32>,
        schedule: BackupSchedule,
        status: &FollowerStatus,
    ) -> Result<(), TransferError> {
        let Connected {
            source, head, folder, ..
        } = self.identify(endpoints.source().await?, endpoints, name).await?;
        let id = head.keyspace_id.or(listed).unwrap_or_default();
        if listed.is_some_and(|listed| listed != id) {
            return Err(TransferError::new(
                "a member serves another keyspace of this name than the cluster lists, as just after a restore"
                    .to_owned(),
            ));
        }
        let meter = self.frontend.meter("backing up");
        lacks_users(&source).await?;
        info!(
            "writes what changes in {} to {}, until Ctrl-C",
            endpoints.keyspace, self.request.location.url
        );
        let rhythm = Rhythm {
            segment: schedule.every,
            full_seconds: schedule.full_every.as_secs(),
            retention: self.request.retention,
        };
        status.state().cluster.clone_from(&head.cluster);
        let has_backup = tokio::sync::Notify::new();
        let warn = |warning: &str| warn!("{warning}");
        let saved = |mark| {
            has_backup.notify_one();
            if status.state().save(id, mark) {
                warn_of_lost_keys(&source);
            }
        };
        let watch_oldest = async {
            loop {
                has_backup.notified().await;
                if let Some(since) = Folder::read(self.storage, &folder)
                    .await
                    .ok()
                    .and_then(|folder| folder.since(&head.cluster))
                {
                    status.state().from.insert(id, since);
                    tokio::time::sleep(OLDEST_POLL).await;
                }
            }
        };
        let backups = self.backups(&source, &folder, &*meter);
        let ended = tokio::select! {
            ended = backups.follow(&self.turns, rhythm, &warn, &saved) => ended,
            never = watch_oldest => never,
        };
        let present = async { endpoints.source().await.ok()?.head().await.ok() };
        let present = tokio::time::timeout(SUCCESSOR_WAIT, present).await.ok().flatten();
        if present.is_some_and(|present| present.cluster == head.cluster && present.keyspace_id != head.keyspace_id) {
            status.state().retain(|other| other != id);
            return Ok(());
        }
        Ok(ended?)
    }

    /// Saves one keyspace once.
    async fn save(&self, source: EtcdSource, endpoints: &Endpoints, name: &str) -> Result<Saved, TransferError> {
        let (url, retention) = (&self.request.location.url, self.request.retention);
        let Connected {
            source,
            mut head,
            uid,
            folder,
        } = self.identify(source, endpoints, name).await?;
        let meter = self.frontend.meter("backing up");
        let lacks_users = lacks_users(&source).await?;
        let backups = self.backups(&source, &folder, &*meter);
        let mut stored = backups.stored().await?;
        stored.unreadable().iter().for_each(|backup| warn!("{backup}"));
        let mut report = TransferReport::default();
        if self.request.mode == BackupMode::Changes {
            head.revision = backups.changes(&mut stored).await?;
        } else {
            let written = backups.full(&mut stored).await?;
            (head.revision, head.keyspace_id) = (written.content.through(), written.keyspace_id);
            (report.changes, report.bytes) = Some(size(&written)).unzip();
            report.keyspace_ids.extend(written.keyspace_id);
        }
        warn_of_lost_keys(&source);
        if let Some([oldest, newest]) = stored.window(retention, now()) {
            (report.from, report.until) = (Some(oldest.time), Some(newest.time));
        }
        let deleted = match retention {
            Some(retention) => backups.expire(stored, retention).await.unwrap_or_else(|error| {
                warn!("the backup is saved, but older ones are not deleted: {error}");
                report.delete_failed = Some(true);
                Vec::new()
            }),
            None => Vec::new(),
        };
        let mut summary = format!("{name} is backed up to {url} at revision {}", head.revision);
        if !deleted.is_empty() {
            summary += &format!("; deleted {} older backups", deleted.len());
        }
        let report = TransferReport {
            summary,
            place: Some(url.clone()),
            name: Some(name.to_owned()),
            folder: Some(folder),
            tenant: uid,
            history: Some(head.cluster.clone()),
            revision: Some(head.revision.0),
            users_missing: lacks_users,
            lost_keys: Some(source.lost_keys().len()),
            deleted: Some(deleted.len()),
            ..report
        };
        Ok(Saved { report, head })
    }
}

/// Ends when the file has another key than the one in use. Other programs write full backups with the new key then, and
/// a restore of those cannot read segments with the old one.
async fn key_change(file: Option<&Path>, used: Option<&Key>, poll: Duration) -> TransferError {
    // A pipe cannot be read twice.
    let Some((file, used)) = file.filter(|file| file.is_file()).zip(used) else {
        return std::future::pending().await;
    };
    loop {
        tokio::time::sleep(poll).await;
        // A file without a key may be half written, and no other program can use it either.
        if let Ok(found) = read_key(file)
            && found.id != used.id
        {
            return TransferError::new(format!(
                "the key in {} has changed\n  run the command again: it goes on with the new key",
                file.display()
            ));
        }
    }
}

/// Keys and changes of a backup, and its bytes.
#[must_use]
pub fn size(manifest: &Manifest) -> (u64, u64) {
    let changes = manifest.objects.iter().map(|object| object.changes).sum();
    let bytes = manifest.objects.iter().map(|object| object.bytes).sum();
    (changes, bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_follower_ends_when_its_key_file_has_another_key() {
        let folder = tempfile::tempdir().unwrap();
        let (path, poll) = (folder.path().join("key"), Duration::from_millis(1));
        let (old, new) = ("11".repeat(32), "22".repeat(32));
        let used = Key::parse(&old).unwrap();
        for same in [old.as_str(), "half a key"] {
            std::fs::write(&path, same).unwrap();
            let change = key_change(Some(path.as_path()), Some(&used), poll);
            assert!(tokio::time::timeout(poll * 20, change).await.is_err(), "{same}");
        }
        std::fs::write(&path, new).unwrap();
        let said = key_change(Some(path.as_path()), Some(&used), poll).await.to_string();
        assert!(said.contains("has changed"), "{said}");
    }
}
