//! When multi-Raft hears that its state machine has stalled.

use althing_routing::apply::stands_still;
use althing_shard::Event;
use std::time::Duration;

/// Measures how long the state machine's thread has been busy with its present job, as the node does.
#[derive(Debug, Default)]
pub(crate) struct StallWatch {
    /// Since when the thread has applied the same entries; times in nanoseconds.
    since: Option<u64>,
    /// What multi-Raft was told last.
    stalled: bool,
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

    /// An event for multi-Raft if the state machine has stalled, or continues, since the last call.
    pub(crate) fn news(&mut self, now: u64, election_timeout: Duration) -> Option<Event> {
        let waited = self.since.map_or(0, |since| now - since);
        let stalled = stands_still(Duration::from_nanos(waited), false, election_timeout);
        let news = std::mem::replace(&mut self.stalled, stalled) != stalled;
        news.then_some(Event::StoreStands(stalled))
    }
}
