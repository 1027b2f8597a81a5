//! When multi-Raft hears that its state machine has stalled, and how slow the disk is.

use althing_raft::ids::Now;
use althing_routing::health::SyncTimes;
use althing_routing::replicas::apply::stands_still;
use althing_shard::Event;
use std::time::Duration;

/// Measures how long the state machine's thread has been busy with its present job, as the node does.
#[derive(Debug, Default)]
pub(crate) struct StallWatch {
    /// Since when the thread has applied the same entries; times in nanoseconds.
    since: Option<u64>,
    /// What multi-Raft was told last.
    stalled: bool,
    /// Since when the log's thread has waited for its sync.
    syncing_since: Option<u64>,
    syncs: SyncTimes,
}

impl StallWatch {
    /// The thread begins a job. Jobs that apply entries are small here, so only a fault makes them long; installations
    /// of snapshots may be long, and do not count.
    pub(crate) fn begin(&mut self, now: u64, applies: bool) {
        self.since = applies.then_some(now);
    }

    /// The job is done.
    pub(crate) fn end(&mut self) {
        self.since = None;
    }

    pub(crate) fn begin_sync(&mut self, now: u64) {
        self.syncing_since = Some(now);
    }

    pub(crate) fn end_sync(&mut self, now: u64) {
        if let Some(since) = self.syncing_since.take() {
            self.syncs.add(Now(now), Duration::from_nanos(now - since));
        }
    }

    /// See [`SyncTimes::wait`].
    pub(crate) fn disk_wait_millis(&self, now: u64, election_timeout: Duration) -> u64 {
        let oldest = self
            .since
            .filter(|_| self.stalled)
            .into_iter()
            .chain(self.syncing_since)
            .min();
        self.syncs.wait(
            Now(now),
            Duration::from_nanos(now - oldest.unwrap_or(now)),
            election_timeout,
        )
    }

    /// An event for multi-Raft if the state machine has stalled, or continues, since the last call.
    pub(crate) fn news(&mut self, now: u64, election_timeout: Duration) -> Option<Event> {
        let waited = self.since.map_or(0, |since| now - since);
        let stalled = stands_still(Duration::from_nanos(waited), false, election_timeout);
        let news = std::mem::replace(&mut self.stalled, stalled) != stalled;
        news.then_some(Event::StoreStands(stalled))
    }
}
