//! Repairs a suspended replica by a restart if its own state is the cause, and ends the search for a fatal entry.

use super::{IntegrityService, WATCH_INTERVAL};
use crate::storage::suspensions::ApplyFailure;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// By then the other replicas have failed at the same entry, if the entry is the cause.
const PEERS_PATIENCE: Duration = Duration::from_secs(10);
/// For how long all groups must have had a leader before a death no longer counts as early: their entries are applied by then.
const SETTLED_AFTER: Duration = Duration::from_secs(30);
/// The same with a group that finds none. Longer than Kubernetes delays the restart of its other members.
const SETTLED_AFTER_MAX: Duration = Duration::from_secs(600);

impl IntegrityService {
    /// Replicas that all fail at one entry restart nothing.
    pub(super) fn repair_suspended(&self) {
        for (group, suspension) in self.stores().suspensions.list() {
            let is_alone = self
                .member
                .status
                .soft(group)
                .is_some_and(|soft| soft.config.voters.len() == 1);
            let is_served = self.member.peer_health.is_withdrawn(group) && suspension.since.elapsed() >= PEERS_PATIENCE;
            match suspension.failure {
                // Its peers may have compacted the value, so that only a snapshot helps.
                ApplyFailure::DamagedValue(reason) if is_served => self.stores().suspend([group], reason, true),
                ApplyFailure::Error(reason) if is_served || is_alone => drop(self.stores().damage.suspect(reason)),
                ApplyFailure::DamagedValue(_) | ApplyFailure::Error(_) | ApplyFailure::Panic | ApplyFailure::Crash => {}
            }
        }
    }

    pub(super) async fn settle(&self) {
        let (began, mut led_since) = (Instant::now(), Instant::now());
        while led_since.elapsed() < SETTLED_AFTER && began.elapsed() < SETTLED_AFTER_MAX {
            sleep(WATCH_INTERVAL).await;
            if self.member.status.count().leaderless > 0 {
                led_since = Instant::now();
            }
        }
        tokio::task::block_in_place(|| self.stores().crashes.settle());
    }
}
