//! A continuous backup. Once it has begun, it outlasts every fault of the members and the storage.

use std::path::Path;
use std::time::Duration;

use althing_backup::Source;
use althing_backup::format::Key;
use althing_backup::heartbeats::SavedKeyspace;
use althing_backup::manifest::Mark;
use althing_backup::work::backup::Rhythm;
use tracing::{info, warn};

use super::follower_status::FollowerStatus;
use super::{BackupRun, BackupSchedule, Connected, cluster, lacks_users, now, warn_of_lost_keys};
use crate::endpoints::Endpoints;
use crate::error::{FailureKind, TransferError};
use crate::location::read_key;

/// Time between two looks of a follower at its key file: less than between two segments, so that few get the old key.
const KEY_POLL: Duration = Duration::from_secs(2);
/// Time between two looks of a follower at a keyspace's oldest backup, which other programs may delete.
const OLDEST_POLL: Duration = Duration::from_secs(600);
/// For how long a follower that has failed looks whether its keyspace was replaced.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(5);
/// Between a failure and the next try. Each request has been repeated before it fails.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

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
    /// Returns why it has ended. `name` is that of the backups, unless it saves all keyspaces.
    pub(super) async fn continuously(
        &self,
        endpoints: &Endpoints,
        name: Option<&str>,
        schedule: BackupSchedule,
    ) -> TransferError {
        let status = match FollowerStatus::start(schedule.status_port, name.is_none()).await {
            Ok(status) => status,
            Err(error) => return error,
        };
        let follow = async || match name {
            Some(name) => self.follow(endpoints, name, None, schedule, &status).await,
            None => cluster::follow(self, endpoints, schedule, &status).await,
        };
        let persist = async {
            loop {
                let ended = tokio::select! {
                    () = endpoints.renewal() => {
                        info!("connects again, with the renewed certificates");
                        continue;
                    }
                    ended = follow() => ended,
                };
                let Err(error) = ended else { continue };
                if name.is_some() && !status.state().has_begun && cannot_begin(&error) {
                    return error;
                }
                note_fault(&status, &error);
                status.state().saved.clear();
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        };
        let key_file = self.request.location.key_files.first().map(|file| file.as_path());
        tokio::select! {
            error = persist => error,
            never = self.beat_regularly(&status, name, schedule.every) => match never {},
            changed = key_change(key_file, self.key, KEY_POLL) => changed,
        }
    }

    /// Saves the changes of one keyspace until that fails, or a rollback or the next tenant of its name replaces it.
    /// With `listed`, it saves only the keyspace of that id.
    pub(super) async fn follow(
        &self,
        endpoints: &Endpoints,
        name: &str,
        listed: Option<u32>,
        schedule: BackupSchedule,
        status: &FollowerStatus,
    ) -> Result<(), TransferError> {
        let connected = self.identify(endpoints.source().await?, endpoints, name).await?;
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
        let meter = self.frontend.meter("backing up");
        lacks_users(source).await?;
        info!(
            "writes what changes in {} to {}, until Ctrl-C",
            endpoints.keyspace, self.request.location.url
        );
        let rhythm = Rhythm {
            segment: schedule.every,
            full_seconds: self.request.full_every.as_secs(),
        };
        status.state().cluster.clone_from(&head.cluster);
        let has_backup = tokio::sync::Notify::new();
        let warn = |warning: &str| warn!("{warning}");
        let saved = |saved: Mark| {
            has_backup.notify_one();
            let name = name.to_owned();
            if status.state().save(id, SavedKeyspace { name, saved }) {
                warn_of_lost_keys(source);
            }
            if listed.is_none() {
                status.state().fault.take_if(|(time, _)| *time < saved.time);
            }
        };
        let backups = self.backups(&connected, &*meter);
        let watch_oldest = async {
            loop {
                has_backup.notified().await;
                if let Ok(Some(since)) = backups.oldest_full(&head.cluster).await {
                    status.state().from.insert(id, since);
                    tokio::time::sleep(OLDEST_POLL).await;
                }
            }
        };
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
            assert!(tokio::time::timeout(poll * 20, change).await.is_err(), "{same}");
        }
        std::fs::write(&path, new).unwrap();
        let said = key_change(Some(path.as_path()), Some(&used), poll).await.to_string();
        assert!(said.contains("has changed"), "{said}");
    }
}
