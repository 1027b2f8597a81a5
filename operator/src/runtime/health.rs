//! Detects a controller that hangs, so that `/healthz` fails and Kubernetes restarts this replica.
//!
//! Every reconciliation of an object schedules another one, and ends in time, if need be with an error. So a controller
//! that has objects and ends no reconciliation for long hangs. A slow API server is no reason for a restart. Replicas
//! that wait for the lease run no controller, and count as healthy.

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::error::RECONCILE_TIMEOUT;

/// The longest time between two reconciliations of an object, used when there is nothing to do before the object
/// changes. The watches report changes earlier, unless one is missed.
pub(crate) const RARELY: Duration = Duration::from_secs(300);

/// A controller hangs if it ends no reconciliation for this time. Twice the longest time between two ends in a
/// controller with one object, so that a busy machine causes no restart.
const LONGEST_SILENCE: Duration = Duration::from_secs(2 * (RARELY.as_secs() + RECONCILE_TIMEOUT.as_secs()));

/// When each controller last ended a reconciliation; only those that must end another. Cheap to clone; all clones share
/// their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Health(Arc<Mutex<BTreeMap<String, Instant>>>);

impl Health {
    /// Records the end of a reconciliation. With `has_objects`, the controller must end another one.
    pub(crate) fn turn_ended(&self, controller: &str, has_objects: bool, now: Instant) {
        if has_objects {
            self.turns().insert(controller.to_owned(), now);
        } else {
            self.turns().remove(controller);
        }
    }

    /// The name of a controller that hangs, if there is one.
    pub(crate) fn hanging(&self, now: Instant) -> Option<String> {
        let turns = self.turns();
        let mut hanging = turns
            .iter()
            .filter(|(_, last)| now.saturating_duration_since(**last) > LONGEST_SILENCE);
        hanging.next().map(|(controller, _)| controller.clone())
    }

    fn turns(&self) -> MutexGuard<'_, BTreeMap<String, Instant>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_controller_hangs_if_it_has_objects_and_ends_no_turn_for_long() {
        let (health, start) = (Health::default(), Instant::now());
        let later = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(
            health.hanging(later(86_400)),
            None,
            "a replica without the lease takes no turns"
        );
        health.turn_ended("RaftCluster", true, start);
        health.turn_ended("ShardLayout", false, start);
        let slowest = RARELY + RECONCILE_TIMEOUT;
        assert_eq!(
            health.hanging(start + slowest),
            None,
            "the next turn may still be under way"
        );
        assert_eq!(health.hanging(later(1000)).as_deref(), Some("RaftCluster"));
        health.turn_ended("RaftCluster", true, later(1000));
        assert_eq!(health.hanging(later(1001)), None, "it goes on");
        health.turn_ended("RaftCluster", false, later(1001));
        assert_eq!(health.hanging(later(86_400)), None, "its last object is gone");
    }
}
