//! When a continuous backup writes its next heartbeat: soon after its start, each minute while keys change, and rarely when none does. Pure.

use super::SavedKeyspace;
use std::collections::BTreeMap;

/// Seconds between two heartbeats while any keyspace changes.
const BUSY_INTERVAL_SECONDS: u64 = 60;
/// The same when none has changed for long: 72 objects a day.
pub(super) const INTERVAL_SECONDS_MAX: u64 = 20 * 60;

/// The pauses double while nothing changes. Times are seconds since 1970.
#[derive(Debug, Default)]
pub struct HeartbeatPace {
    /// When the last heartbeat was written, and the pause after it.
    last: Option<(u64, u64)>,
    /// The revisions in it, by the ids of keyspaces.
    revisions: BTreeMap<u32, i64>,
    /// A standby learns of changes and of its lag by heartbeats, so then each look writes one.
    pub has_standby: bool,
}

fn revisions(keyspaces: &BTreeMap<u32, SavedKeyspace>) -> BTreeMap<u32, i64> {
    let revisions = keyspaces.iter().map(|(id, keyspace)| (*id, keyspace.saved.revision));
    revisions.collect()
}

impl HeartbeatPace {
    /// If a heartbeat with these keyspaces is due: by when the one after it is written at the latest. `look_seconds` is how often the
    /// caller asks.
    #[must_use]
    pub fn due(&self, keyspaces: &BTreeMap<u32, SavedKeyspace>, now: u64, look_seconds: u64) -> Option<u64> {
        let is_due = self.last.is_none_or(|(last, pause)| {
            let is_new = keyspaces.keys().any(|id| !self.revisions.contains_key(id));
            is_new || self.has_standby || last.abs_diff(now) >= pause.min(self.pause_max(keyspaces))
        });
        let slack = look_seconds.saturating_add(super::QUIET_SECONDS_MIN);
        let next = (now + self.next_pause(keyspaces)).saturating_add(slack);
        (is_due && !keyspaces.is_empty()).then_some(next)
    }

    /// Notes a heartbeat that is written.
    pub fn note(&mut self, keyspaces: &BTreeMap<u32, SavedKeyspace>, now: u64) {
        self.last = Some((now, self.next_pause(keyspaces)));
        self.revisions = revisions(keyspaces);
    }

    fn pause_max(&self, keyspaces: &BTreeMap<u32, SavedKeyspace>) -> u64 {
        if revisions(keyspaces) == self.revisions {
            INTERVAL_SECONDS_MAX
        } else {
            BUSY_INTERVAL_SECONDS
        }
    }

    fn next_pause(&self, keyspaces: &BTreeMap<u32, SavedKeyspace>) -> u64 {
        self.last
            .map_or(1, |(_, pause)| pause * 2)
            .min(self.pause_max(keyspaces))
    }
}
