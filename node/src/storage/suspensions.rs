//! Replicas that cannot apply their next entry. They keep their state, log and vote, and skip nothing; all others go on.

use althing_raft::ids::{GroupId, Index};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// A shorter wait for a repair is no suspension: requests just wait with the entry.
const REPAIR_GRACE: Duration = Duration::from_secs(3);

/// Why an entry is not applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ApplyFailure {
    /// It reads a damaged value, and is tried again until that is repaired.
    DamagedValue(String),
    /// The state machine has refused it.
    Error(String),
    /// The log has the message, which may quote keys.
    Panic,
    /// It has ended the process repeatedly.
    Crash,
}

#[derive(Clone, Debug)]
pub(crate) struct Suspension {
    pub(crate) index: Index,
    pub(crate) failure: ApplyFailure,
    /// Since when it has failed in just this way. Each repaired value is progress.
    pub(crate) since: Instant,
    is_retry_ordered: bool,
}

impl Suspension {
    fn awaits_repair(&self) -> bool {
        matches!(self.failure, ApplyFailure::DamagedValue(_))
    }

    fn is_in_force(&self) -> bool {
        !self.awaits_repair() || self.since.elapsed() >= REPAIR_GRACE
    }

    pub(crate) fn describe(&self, group: GroupId) -> String {
        let why = match &self.failure {
            ApplyFailure::DamagedValue(error) => format!("waits for a repair: {error}"),
            ApplyFailure::Error(error) => format!("fails: {error}"),
            ApplyFailure::Panic => "panics; the member's log has the message".to_owned(),
            ApplyFailure::Crash => "has ended the process repeatedly, perhaps for lack of memory".to_owned(),
        };
        format!("shard {group} is suspended: entry {} {why}", self.index)
    }
}

#[derive(Default)]
pub(crate) struct Suspensions {
    all: Mutex<BTreeMap<GroupId, Suspension>>,
    /// Every request reads it.
    has_any: AtomicBool,
}

impl Suspensions {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<GroupId, Suspension>> {
        self.all.lock()
    }

    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Acquire)
    }

    pub(crate) fn add(&self, group: GroupId, index: Index, failure: ApplyFailure) {
        let mut all = self.lock();
        let same = all
            .get(&group)
            .filter(|known| known.index == index && known.failure == failure);
        let since = same.map_or_else(Instant::now, |known| known.since);
        let suspension = Suspension {
            index,
            failure,
            since,
            is_retry_ordered: false,
        };
        if !suspension.awaits_repair() {
            tracing::error!("{}", suspension.describe(group));
        }
        all.insert(group, suspension);
        self.has_any.store(true, Ordering::Release);
    }

    /// The replica has got past its entry, or is gone.
    pub(crate) fn remove(&self, group: GroupId) {
        if self.has_any() {
            let mut all = self.lock();
            if all.remove(&group).is_some_and(|ended| ended.is_in_force()) {
                tracing::warn!(%group, "the shard is no longer suspended");
            }
            self.has_any.store(!all.is_empty(), Ordering::Release);
        }
    }

    pub(crate) fn contains(&self, group: GroupId) -> bool {
        self.has_any() && self.lock().get(&group).is_some_and(Suspension::is_in_force)
    }

    pub(crate) fn list(&self) -> BTreeMap<GroupId, Suspension> {
        let mut all = self.lock().clone();
        all.retain(|_, suspension| suspension.is_in_force());
        all
    }

    pub(crate) fn order_retry(&self, group: GroupId) {
        if let Some(suspension) = self.lock().get_mut(&group) {
            suspension.is_retry_ordered = true;
        }
    }

    /// Whether a retry was ordered, and has not ended.
    pub(crate) fn is_retried(&self, group: GroupId) -> bool {
        self.lock()
            .get(&group)
            .is_some_and(|suspension| suspension.is_retry_ordered)
    }

    /// The groups whose entries are to be tried again.
    pub(crate) fn due_retries(&self) -> Vec<GroupId> {
        let all = self.lock();
        let due = all
            .iter()
            .filter(|(_, suspension)| suspension.is_retry_ordered || suspension.awaits_repair());
        due.map(|(group, _)| *group).collect()
    }
}
