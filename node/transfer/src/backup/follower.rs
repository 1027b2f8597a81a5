//! A continuous backup. Once it has begun, it outlasts every fault of the members and the storage.

use std::path::Path;
use std::time::Duration;

use althing_admin::migration::DeparturePhase;
use althing_admin::tenants::TenantList;
use althing_admin::transfer::TransferReport;
use althing_backup::format::Key;
use althing_backup::heartbeats::SavedKeyspace;
use althing_backup::manifest::Mark;
use althing_backup::work::backup::Rhythm;
use althing_backup::{LoginNeed, Source};
use tokio::sync::Notify;
use tokio::time::timeout;
use tracing::{info, warn};

use super::follower_status::FollowerStatus;
use super::stop::StopSignal;
use super::{BackupRun, BackupSchedule, Connected, cluster, fence, lacks_users, now, warn_of_lost_keys};
use crate::endpoints::Endpoints;
use crate::error::{FailureKind, TransferError};
use crate::frontend::Interruption;
use crate::location::read_key;

/// Time between two looks of a follower at its key file: less than between two segments, so that few get the old key.
const KEY_POLL: Duration = Duration::from_secs(2);
/// Time between two looks of a follower at a keyspace's oldest backup, which other programs may delete.
const OLDEST_POLL: Duration = Duration::from_secs(600);
/// For how long a follower that has failed looks whether its keyspace was replaced or has moved.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(5);
/// Between a failure and the next try. Each request has been repeated before it fails.
pub(super) const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// For the last changes after an interruption. With the heartbeat, that is within the ten seconds that a pod gets.
const LAST_CHANGES_WAIT: Duration = Duration::from_secs(6);
const LAST_HEARTBEAT_WAIT: Duration = Duration::from_secs(2);

/// What the followers of one request have in common.
#[derive(Clone, Copy)]
pub(super) struct FollowerRun<'a> {
    pub(super) run: &'a BackupRun<'a>,
    pub(super) schedule: BackupSchedule,
    pub(super) status: &'a FollowerStatus,
    /// Comes at an interruption.
    pub(super) stop: &'a StopSignal,
}

/// Whether a follower of one keyspace that has saved nothing yet gives up: its flags may be wrong.
fn cannot_begin(error: &TransferError) -> bool {
    !matches!(error.kind, FailureKind::Unreachable(_) | FailureKind::Storage)
}

/// Warns of a fault, and shows it in the status.
pub(super) fn note_fault(status: &FollowerStatus, error: &TransferError) {
    warn!("{error}\n  the backup goes on when that has passed");
    status.state().fault = Some((now(), error.to_string()));
}

impl BackupRun<'_> {
    /// Succeeds if a person interrupts it, and the last changes are saved. `name` is that of the backups, unless it saves all keyspaces.
    pub(super) async fn continuously(
        &self,
        endpoints: &Endpoints,
        name: Option<&str>,
        schedule: BackupSchedule,
    ) -> Result<TransferReport, TransferError> {
        let interruption = crate::frontend::listen(self.frontend)?;
        let status = &FollowerStatus::start(schedule.status_port, name.is_none()).await?;
        let ((stop_followers, stop), (stop_heartbeats, last_beat)) = (StopSignal::new(), StopSignal::new());
        let follower = FollowerRun {
            run: self,
            schedule,
            status,
            stop: &stop,
        };
        let mut follow = Box::pin(follower.persist(endpoints, name));
        let mut beat = Box::pin(self.beat_regularly(status, name, schedule.every, &last_beat));
        let key_file = self.request.location.key_files.first().map(|file| file.as_path());
        let interruption = tokio::select! {
            never = fence::confirm_regularly(self.storage, status, schedule.every), if name.is_none() => match never {},
            ended = &mut follow => return Err(ended.expect_err("invariant: it succeeds only when it is stopped")),
            () = &mut beat => unreachable!("it ends only when it is stopped"),
            changed = key_change(key_file, self.key, KEY_POLL) => return Err(changed),
            interruption = interruption => interruption,
        };
        let followed = status.state().followed();
        drop(stop_followers);
        let ended = timeout(LAST_CHANGES_WAIT, follow).await;
        status.state().end(|_| true);
        drop(stop_heartbeats);
        if timeout(LAST_HEARTBEAT_WAIT, beat).await.is_err() {
            warn!("times after the last change cannot be restored: the storage does not respond");
        }
        let (url, finished) = (&self.request.location.url, status.state().finished.clone());
        let unfinished = followed.difference(&finished).count();
        if unfinished > 0 || finished.is_empty() || !matches!(ended, Ok(Ok(()))) {
            let mut failure = TransferError::from(interruption);
            failure.add_line("not all last changes are saved; the next backup reads them");
            if let Ok(Err(cause)) = ended {
                failure.add_line(&cause.to_string());
            }
            return Err(failure);
        }
        let summary = format!("the last changes are saved to {url}");
        // A Job whose pod succeeds gets no next one.
        if interruption != Interruption::Interrupt {
            info!("{summary}");
            return Err(interruption.into());
        }
        Ok(TransferReport {
            summary,
            place: Some(url.clone()),
            keyspace_ids: finished.into_iter().collect(),
            ..TransferReport::default()
        })
    }
}

impl FollowerRun<'_> {
    /// Begins again after each fault, until it is stopped.
    async fn persist(&self, endpoints: &Endpoints, name: Option<&str>) -> Result<(), TransferError> {
        let Self { status, stop, .. } = *self;
        let follow = async || match name {
            Some(name) => self.follow(endpoints, name, None, stop).await,
            None => cluster::follow(self, endpoints).await,
        };
        while !stop.has_come() {
            let ended = tokio::select! {
                () = endpoints.renewal() => {
                    info!("connects again, with the renewed certificates");
                    Ok(())
                }
                ended = follow() => ended,
            };
            status.state().end(|_| true);
            let Err(error) = ended else { continue };
            if stop.has_come() || name.is_some() && !status.state().has_begun && cannot_begin(&error) {
                return Err(error);
            }
            note_fault(status, &error);
            stop.unless(tokio::time::sleep(RETRY_PAUSE)).await;
        }
        Ok(())
    }

    /// Saves the changes of one keyspace until that fails, a rollback or the next tenant of its name replaces it, or `until` comes.
    /// With `listed`, it saves only the keyspace of that id.
    pub(super) async fn follow(
        &self,
        endpoints: &Endpoints,
        name: &str,
        listed: Option<u32>,
        until: &StopSignal,
    ) -> Result<(), TransferError> {
        let Self {
            run,
            schedule,
            status,
            stop,
        } = *self;
        let connect = async {
            let connected = run.identify(endpoints.source().await?, endpoints, name).await?;
            lacks_users(&connected.source).await?;
            Ok::<_, TransferError>(connected)
        };
        let Some(connected) = until.unless(connect).await.transpose()? else {
            return Ok(());
        };
        let Connected { source, head, .. } = &connected;
        let id = head.keyspace_id.or(listed).unwrap_or_default();
        if listed.is_some_and(|listed| listed != id) {
            return Err(TransferError::new(
                "a member serves another keyspace of this name than the cluster lists, as just after a restore"
                    .to_owned(),
            ));
        }
        if listed.is_none() {
            status.state().retain(|other| other == id);
        }
        let meter = run.frontend.meter("backing up");
        info!(
            "writes what changes in {} to {}, until Ctrl-C",
            endpoints.keyspace, run.request.location.url
        );
        let rhythm = Rhythm {
            segment: schedule.every,
            full_seconds: run.request.full_every.as_secs(),
        };
        status.state().cluster.clone_from(&head.cluster);
        let (has_backup, pruned) = (Notify::new(), Notify::new());
        let warn = |warning: &str| warn!("{warning}");
        let saved = |saved: Mark| {
            has_backup.notify_one();
            let name = connected.folder.clone();
            if status.state().save(id, SavedKeyspace { name, saved }, schedule.every) {
                warn_of_lost_keys(source);
            }
            if listed.is_none() {
                status.state().fault.take_if(|(time, _)| *time < saved.time);
            }
        };
        let backups = run.backups(&connected, &*meter);
        let watch_oldest = async {
            loop {
                has_backup.notified().await;
                if let Ok(Some(since)) = backups.oldest_full(&head.cluster).await {
                    status.state().from.insert(id, since);
                    let _ = timeout(OLDEST_POLL, pruned.notified()).await;
                }
            }
        };
        let mut position = None;
        let ended = tokio::select! {
            ended = until.unless(backups.follow(&mut position, &run.turns, rhythm, &warn, &saved, &pruned)) => ended,
            never = watch_oldest => never,
        };
        if stop.has_come() {
            if let Some(position) = position {
                saved(backups.save_rest(position).await?);
                status.state().finished.insert(id);
            }
            return Ok(());
        }
        let Ok(Some(fate)) = timeout(SUCCESSOR_WAIT, fate(endpoints, &connected)).await else {
            return Ok(ended.unwrap_or(Ok(()))?);
        };
        let last_listed = status.state().last_listed.get(&id).copied();
        if let (Fate::Swapped(need), Some(position)) = (fate, position)
            && let Some(last) = backups.save_read(position, need, last_listed).await?
        {
            saved(last);
        }
        status.state().retain(|other| other != id);
        Ok(())
    }
}

/// What has become of a keyspace that is gone.
#[derive(Clone, Copy)]
enum Fate {
    /// Its tenant was rolled back or has moved, and its keys need this now.
    Swapped(LoginNeed),
    /// The next tenant has its name.
    Succeeded,
}

/// Whether a keyspace has handed its tenant over.
pub(super) fn has_moved(list: &TenantList, id: u32) -> bool {
    let mut departures = list.departures.iter();
    departures.any(|left| left.keyspace_id == id && left.phase != DeparturePhase::Frozen)
}

/// `None` if the keyspace is still there, or nothing tells.
async fn fate(endpoints: &Endpoints, Connected { head, tenant, .. }: &Connected) -> Option<Fate> {
    let replaced = async {
        let mut source = endpoints.source().await.ok()?;
        let (present, uid) = source.pin_tenant().await.ok()?;
        if present.cluster != head.cluster || present.keyspace_id == head.keyspace_id {
            return None;
        }
        if uid.as_ref() != tenant.as_ref().map(|tenant| &tenant.uid) {
            return Some(Fate::Succeeded);
        }
        Some(Fate::Swapped(
            source.login_need().await.unwrap_or(LoginNeed::WithoutUsers),
        ))
    };
    let moved = async {
        let list = endpoints.target().ok()?.tenants().await.ok()?;
        // Its users cannot be read here any more.
        (has_moved(&list, head.keyspace_id?) && list.cluster == head.cluster)
            .then_some(Fate::Swapped(LoginNeed::WithoutUsers))
    };
    tokio::select! {
        Some(fate) = replaced => Some(fate),
        Some(fate) = moved, if endpoints.has_admins() => Some(fate),
        else => None,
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
            assert!(timeout(poll * 20, change).await.is_err(), "{same}");
        }
        std::fs::write(&path, new).unwrap();
        let said = key_change(Some(path.as_path()), Some(&used), poll).await.to_string();
        assert!(said.contains("has changed"), "{said}");
    }
}
