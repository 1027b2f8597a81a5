//! Timers of a member that is short of CPU. A frame costs it more than a request, so it sends fewer.

use crate::raft::Raft;
use crate::roster::ReadMode;
use std::time::Duration;

/// A follower still campaigns only after it has missed so many heartbeats.
const BUSY_HEARTBEATS_PER_TIMEOUT: u32 = 4;

/// The time between two heartbeats, or signs of life, of a busy member.
#[must_use]
pub fn busy_heartbeat_interval(heartbeat_interval: Duration, election_timeout: Duration) -> Duration {
    heartbeat_interval.max(election_timeout / BUSY_HEARTBEATS_PER_TIMEOUT)
}

impl Raft {
    /// Says whether this member is short of CPU. It takes effect with the next step.
    pub fn set_busy(&mut self, is_busy: bool) {
        self.is_busy = is_busy;
    }

    /// Read leases are timed by the configured interval.
    pub(crate) fn heartbeat_interval(&self) -> Duration {
        if self.is_busy && self.reads_state.spec.mode == ReadMode::ReadIndex {
            busy_heartbeat_interval(self.config.heartbeat_interval, self.config.election_timeout)
        } else {
            self.config.heartbeat_interval
        }
    }
}
