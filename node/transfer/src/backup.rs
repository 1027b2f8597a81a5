//! Saves a keyspace or a whole cluster, once or continuously.

mod check;
mod cluster;
mod fence;
mod follower;
mod follower_status;
mod handover;
mod heartbeat;
mod queue;
mod stop;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use althing_admin::transfer::TransferReport;
use althing_backup::format::Key;
use althing_backup::heartbeats::SavedKeyspace;
use althing_backup::manifest::{Manifest, Mark, Tenant, Writer};
use althing_backup::source::Head;
use althing_backup::source::etcd::EtcdSource;
use althing_backup::storage::Storage;
use althing_backup::work::Report;
use althing_backup::work::backup::{Backups, FullBackupTurns};
use althing_backup::{Source, departed, history, owners};
use tracing::{info, warn};

pub use self::check::{CheckScope, check};
pub(crate) use self::cluster::needs_backup;
pub(crate) use self::handover::save_and_close;
use crate::endpoints::Endpoints;
use crate::error::TransferError;
use crate::frontend::Frontend;
use crate::location::BackupLocation;

/// What a person has to know of a backup that lacks the users.
const WITHOUT_USERS: &str =
    "its users are not saved: that takes a user with the role root (--user), and a cluster of Althing";

/// What to save, and where.
pub struct BackupRequest {
    /// Where.
    pub location: BackupLocation,
    /// Which keyspaces.
    pub scope: BackupScope,
    /// How much.
    pub mode: BackupMode,
    /// Between two full backups, if changes are saved.
    pub full_every: Duration,
    /// Whose backups they are, and what stays of its earlier ones.
    pub writer: Writer,
}

/// Which keyspaces are saved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BackupScope {
    /// That of the endpoints.
    Keyspace,
    /// All with their layouts, also later ones.
    Cluster,
    /// The same. If there is only one, the report is about that.
    Unnamed,
}

/// How much is saved.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BackupMode {
    /// All keys.
    Full,
    /// What has changed since the last backup.
    Changes,
    /// All changes, until an interruption, at which the last ones are saved.
    Continuous(BackupSchedule),
}

/// The intervals of a continuous backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BackupSchedule {
    /// Between two incremental backups.
    pub every: Duration,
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

/// Deletes all backups of a tenant in a location.
pub async fn delete_tenant(url: &str, uid: &str) -> Result<TransferReport, TransferError> {
    let deleted = departed::delete(&Storage::connect(url).await?, uid).await?;
    Ok(TransferReport {
        summary: format!("{deleted} backups of tenant {uid} are deleted from {url}"),
        tenant: Some(uid.to_owned()),
        deleted: Some(deleted),
        ..TransferReport::default()
    })
}

/// Carries the request out. A continuous backup ends only if it cannot begin, its key changes, or it is interrupted.
pub async fn run(
    request: &BackupRequest,
    mut endpoints: Endpoints,
    frontend: &dyn Frontend,
) -> Result<TransferReport, TransferError> {
    let is_of_all = request.scope != BackupScope::Keyspace;
    if is_of_all && endpoints.has_clients() != endpoints.has_admins() {
        return Err(TransferError::refusal(
            "all keyspaces are listed at the admin ports, and read at the client ports\n  \
             name both: --admin and --endpoint. Or save one with --keyspace, which is `default` for an etcd",
        ));
    }
    let (storage, keys) = (Storage::connect(&request.location.url).await?, request.location.keys()?);
    let name = request.location.name.as_ref().unwrap_or(&endpoints.keyspace).clone();
    // A tenant's port must not fill the backups of `default`.
    endpoints.is_named |= name == endpoints.keyspace;
    let run = BackupRun {
        turns: FullBackupTurns::default(),
        request,
        storage: &storage,
        key: keys.first(),
        frontend,
    };
    if let BackupMode::Continuous(schedule) = request.mode {
        let name = (!is_of_all).then_some(name.as_str());
        return run.continuously(&endpoints, name, schedule).await;
    }
    if is_of_all {
        return cluster::save(&run, &endpoints).await;
    }
    let Saved { mut report, head } = run.save(endpoints.source().await?, &endpoints, &name).await?;
    let saved = Mark {
        time: now(),
        revision: head.revision.0,
    };
    let id = head.keyspace_id.unwrap_or_default();
    let keyspaces = [(
        id,
        SavedKeyspace {
            name: report.folder.clone().unwrap_or_default(),
            saved,
        },
    )]
    .into();
    let oldest = report.from;
    if let Some(conflict) = run.end_run(&head.cluster, Some(&name), keyspaces, oldest).await {
        (report.until, report.conflict) = (Some(saved.time), conflict);
    }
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
    tenant: Option<Tenant>,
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
    fn backups<'a>(&'a self, connected: &'a Connected, report: Report<'a>) -> Backups<'a> {
        Backups {
            source: &connected.source,
            storage: self.storage,
            keyspace: &connected.folder,
            tenant: connected.tenant.as_ref(),
            writer: &self.request.writer,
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
        let joins = self.request.scope != BackupScope::Keyspace;
        let folder = match &uid {
            Some(uid) => owners::claim(self.storage, name, uid, &head, joins).await?,
            None => name.to_owned(),
        };
        let tenant = match uid {
            Some(uid) => Some(Tenant {
                // With --name and without --keyspace, only the address says which keyspace it is.
                name: if endpoints.is_named { &endpoints.keyspace } else { name }.to_owned(),
                uid,
                moves: source.moved_in().await?.iter().map(|revision| revision.0).collect(),
            }),
            None => None,
        };
        Ok(Connected {
            source,
            head,
            tenant,
            folder,
        })
    }

    /// Saves one keyspace once.
    async fn save(&self, source: EtcdSource, endpoints: &Endpoints, name: &str) -> Result<Saved, TransferError> {
        let (url, writer) = (&self.request.location.url, &self.request.writer);
        let connected = self.identify(source, endpoints, name).await?;
        let (source, mut head) = (&connected.source, connected.head.clone());
        let meter = self.frontend.meter("backing up");
        let lacks_users = lacks_users(source).await?;
        let backups = self.backups(&connected, &*meter);
        let mut stored = backups.stored().await?;
        stored.unreadable().iter().for_each(|backup| warn!("{backup}"));
        let is_of_changes = self.request.mode == BackupMode::Changes;
        // Changes that name no writer and no retention go with the full backup that they follow.
        let joined = stored.unnamed_writer();
        let joined = joined.filter(|_| is_of_changes && *writer == Writer::new(None, None));
        let backups = Backups {
            writer: joined.as_ref().unwrap_or(writer),
            ..backups
        };
        let mut report = TransferReport::default();
        if is_of_changes {
            head.revision = backups.changes(&mut stored).await?;
        }
        if !is_of_changes || backups.is_full_due(&stored, self.request.full_every.as_secs()).await? {
            let written = backups.full(&mut stored).await?;
            (head.revision, head.keyspace_id) = (written.content.through(), written.keyspace_id);
            (report.changes, report.bytes) = Some(size(&written)).unzip();
            report.keyspace_ids.extend(written.keyspace_id);
        }
        warn_of_lost_keys(source);
        if let Some([oldest, newest]) = stored.window(backups.writer, now()) {
            (report.from, report.until) = (Some(oldest.time), Some(newest.time));
        }
        let deleted = match writer.retention {
            Some(_) => backups.expire(stored).await.unwrap_or_else(|error| {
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
            folder: Some(connected.folder.clone()),
            tenant: connected.tenant.as_ref().map(|tenant| tenant.uid.clone()),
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

/// Keys and changes of a backup, and its bytes.
#[must_use]
pub fn size(manifest: &Manifest) -> (u64, u64) {
    let changes = manifest.objects.iter().map(|object| object.changes).sum();
    let bytes = manifest.objects.iter().map(|object| object.bytes).sum();
    (changes, bytes)
}
