//! Tells the location until when its backups were current, and the user that another cluster writes there too.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use althing_backup::BackupError;
use althing_backup::heartbeats::{HeartbeatPace, HeartbeatWriter, SavedKeyspace};
use tracing::warn;

use super::follower_status::FollowerStatus;
use super::{BackupRun, now};

/// Seconds between two times at which a continuous backup deletes its old heartbeats.
const EXPIRY_INTERVAL_SECONDS: u64 = 86_400;

/// `None` if the heartbeat is not written; the backups are there even so. Else the conflict with another cluster, if there is one.
fn told(written: Result<Option<String>, BackupError>) -> Option<Option<String>> {
    let written = written.map_err(|error| warn!("times after the last change cannot be restored: {error}"));
    Some(written.ok()?.inspect(|conflict| warn!("{conflict}")))
}

async fn expire(heartbeats: &HeartbeatWriter<'_>, cluster: &str, oldest: u64) {
    if let Err(error) = heartbeats.expire(cluster, oldest).await {
        warn!("older heartbeats are not deleted: {error}");
    }
}

impl BackupRun<'_> {
    /// Writes the heartbeat of a single run, and deletes those from before its `oldest` backup. Returns what [`told`] does.
    pub(super) async fn end_run(
        &self,
        cluster: &str,
        name: Option<&str>,
        keyspaces: BTreeMap<u32, SavedKeyspace>,
        oldest: Option<u64>,
    ) -> Option<Option<String>> {
        let time = keyspaces.values().map(|keyspace| keyspace.saved.time).max()?;
        let mut heartbeats = HeartbeatWriter::new(self.storage, &self.request.writer, name);
        let conflict = told(heartbeats.write(cluster, keyspaces, time, None).await)?;
        if let Some(oldest) = oldest {
            expire(&heartbeats, cluster, oldest).await;
        }
        Some(conflict)
    }

    /// A cluster whose backups are refused writes none.
    pub(super) async fn beat_regularly(
        &self,
        status: &FollowerStatus,
        name: Option<&str>,
        every: Duration,
    ) -> Infallible {
        let mut heartbeats = HeartbeatWriter::new(self.storage, &self.request.writer, name);
        let (mut pace, mut expired) = (HeartbeatPace::default(), 0);
        loop {
            tokio::time::sleep(every).await;
            let cluster = status.state().cluster.clone();
            let (saved, now) = (status.state().saved.clone(), now());
            if let Some(next) = pace.due(&saved, now, every.as_secs())
                && let Some(conflict) = told(heartbeats.write(&cluster, saved.clone(), now, Some(next)).await)
            {
                pace.note(&saved, now);
                status.state().conflict = conflict;
                for (id, keyspace) in &saved {
                    status.state().extend(*id, keyspace.saved.time);
                }
                let oldest = status.state().from.values().min().copied();
                if let Some(oldest) = oldest.filter(|_| now.abs_diff(expired) >= EXPIRY_INTERVAL_SECONDS) {
                    expire(&heartbeats, &cluster, oldest).await;
                    expired = now;
                }
            }
        }
    }
}
