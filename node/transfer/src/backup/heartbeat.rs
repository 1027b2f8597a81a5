//! Tells the location until when its backups were current, and the user that another cluster writes there too.

use std::collections::BTreeMap;
use std::time::Duration;

use althing_backup::BackupError;
use althing_backup::heartbeats::{HeartbeatPace, HeartbeatWriter, SavedKeyspace};
use tracing::warn;

use super::follower_status::FollowerStatus;
use super::stop::StopSignal;
use super::{BackupRun, now};

/// Seconds between two times at which a continuous backup deletes its old heartbeats.
const EXPIRY_INTERVAL_SECONDS: u64 = 86_400;
/// Between two heartbeats that a standby follows. It adds to the lag, as the time between two segments does.
const STANDBY_INTERVAL: Duration = Duration::from_secs(5);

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

    /// Writes heartbeats, and a last one when `stop` comes. A cluster whose backups are refused writes none.
    pub(super) async fn beat_regularly(
        &self,
        status: &FollowerStatus,
        name: Option<&str>,
        every: Duration,
        stop: &StopSignal,
    ) {
        let mut heartbeats = HeartbeatWriter::new(self.storage, &self.request.writer, name);
        let (mut pace, mut expired, mut is_last) = (HeartbeatPace::default(), 0, false);
        while !is_last {
            pace.has_standby = status.state().has_standby;
            let pause = if pace.has_standby {
                every.min(STANDBY_INTERVAL)
            } else {
                every
            };
            is_last = stop.unless(tokio::time::sleep(pause)).await.is_none();
            let (cluster, saved, ended, now) = {
                let state = status.state();
                (state.cluster.clone(), state.saved.clone(), state.ended.clone(), now())
            };
            let paced = if saved.is_empty() { &ended } else { &saved };
            let next = match is_last {
                true => (!paced.is_empty()).then_some(now),
                false => pace.due(paced, now, every.as_secs()),
            };
            let keyspaces = BTreeMap::from_iter(saved.clone().into_iter().chain(ended.clone()));
            if next.is_some()
                && let Some(conflict) = told(heartbeats.write(&cluster, keyspaces.clone(), now, next).await)
            {
                pace.note(paced, now);
                // The next follower's segments do not say until when nothing had changed before them.
                if !ended.is_empty() {
                    heartbeats.keep_last();
                }
                let oldest = {
                    let mut state = status.state();
                    state.conflict = conflict;
                    state.ended.retain(|id, last| ended.get(id) != Some(last));
                    for id in saved.keys() {
                        state.extend(*id, keyspaces[id].saved.time);
                    }
                    state.from.values().min().copied().filter(|_| !is_last)
                };
                if let Some(oldest) = oldest.filter(|_| now.abs_diff(expired) >= EXPIRY_INTERVAL_SECONDS) {
                    expire(&heartbeats, &cluster, oldest).await;
                    expired = now;
                }
            }
        }
    }
}
