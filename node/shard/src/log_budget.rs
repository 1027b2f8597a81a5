//! The memory that all logs of a member share.

use althing_raft::ids::GroupId;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// However much the others have, a group may have one part in so many of the largest backlog.
const BACKLOG_RESERVED_PARTS: usize = 256;

/// With more groups, the logs of the quiet ones would fill the budget with entries that are many minutes old.
const FEW_GROUPS_MAX: usize = 8;
/// Each then keeps what it writes in so many checkpoints, and these bytes in any case.
const RECENT_CHECKPOINTS: usize = 8;
const RECENT_BYTES_MIN: usize = 1 << 20;

/// Bytes that the logs of all groups keep in memory beyond a checkpoint. A group may keep what the others leave, and an equal
/// share in any case; groups above their share give way at their next checkpoint. Clones share the budget.
#[derive(Clone, Debug)]
pub struct LogBudget {
    bytes_max: usize,
    usage: Arc<Mutex<LogUsage>>,
    /// The sum of all [`ApplyBacklog`]s.
    backlog: Arc<AtomicUsize>,
}

/// Bytes of a group's committed commands that its state machine has not applied yet.
#[derive(Debug)]
pub(crate) struct ApplyBacklog {
    bytes: usize,
    sum: Arc<AtomicUsize>,
}

impl ApplyBacklog {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.sum.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(crate) fn remove(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.sum.fetch_sub(bytes, Ordering::Relaxed);
    }

    /// The bound of this group, if a group alone has `bytes_max`. It is [`crate::tenancy::share_of`] a budget that is a third
    /// larger, so the group with the largest backlog stops first.
    pub(crate) fn allowance(&self, bytes_max: usize) -> usize {
        let others = self.sum.load(Ordering::Relaxed).saturating_sub(self.bytes);
        let left = bytes_max.saturating_sub(others - others / 4);
        left.max(bytes_max / BACKLOG_RESERVED_PARTS)
    }
}

impl Drop for ApplyBacklog {
    fn drop(&mut self) {
        self.remove(self.bytes);
    }
}

#[derive(Debug, Default)]
struct LogUsage {
    /// As of each group's last checkpoint.
    by_group: BTreeMap<GroupId, usize>,
    sum: usize,
}

impl LogBudget {
    /// A budget of so many bytes.
    #[must_use]
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            usage: Arc::default(),
            backlog: Arc::default(),
        }
    }

    /// The backlog of a new group.
    pub(crate) fn backlog(&self) -> ApplyBacklog {
        let sum = Arc::clone(&self.backlog);
        ApplyBacklog { bytes: 0, sum }
    }

    fn usage(&self) -> MutexGuard<'_, LogUsage> {
        self.usage.lock()
    }

    /// Most bytes that a group may keep at a checkpoint, when it has `bytes`.
    pub(crate) fn allowance(&self, group: GroupId, bytes: usize) -> usize {
        let mut usage = self.usage();
        let own = *usage.by_group.entry(group).or_default();
        let left = self.bytes_max.saturating_sub(usage.sum - own);
        let share = left.max(self.bytes_max / usage.by_group.len());
        if usage.by_group.len() <= FEW_GROUPS_MAX {
            return share;
        }
        share.min(
            bytes
                .saturating_sub(own)
                .saturating_mul(RECENT_CHECKPOINTS)
                .max(RECENT_BYTES_MIN),
        )
    }

    pub(crate) fn record(&self, group: GroupId, bytes: usize) {
        let mut usage = self.usage();
        let before = usage.by_group.insert(group, bytes).unwrap_or_default();
        usage.sum = usage.sum - before + bytes;
    }

    pub(crate) fn forget(&self, group: GroupId) {
        let mut usage = self.usage();
        usage.sum -= usage.by_group.remove(&group).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BUDGET: usize = 1_000_000;

    /// One checkpoint of all groups. A log above its allowance is dropped.
    fn checkpoint(budget: &LogBudget, logs: &mut [usize]) -> usize {
        for (group, bytes) in (0..).map(GroupId).zip(logs.iter_mut()) {
            if *bytes > budget.allowance(group, *bytes) {
                *bytes = 0;
            }
            budget.record(group, *bytes);
        }
        logs.iter().sum()
    }

    #[test]
    fn among_many_groups_only_a_busy_one_keeps_a_long_log() {
        let (budget, group) = (LogBudget::new(64 << 20), GroupId(1));
        budget.record(group, 5 << 20);
        assert_eq!(budget.allowance(group, 5 << 20), 64 << 20);
        (2..=12).for_each(|other| budget.record(GroupId(other), 0));
        assert_eq!(budget.allowance(group, 5 << 20), RECENT_BYTES_MIN);
        assert_eq!(budget.allowance(group, 21 << 20), 64 << 20);
    }

    #[test]
    fn one_busy_group_among_a_thousand_idle_ones_has_nearly_all() {
        let mut logs = vec![10; 1_000];
        logs[7] = BUDGET - 10_000;
        let before = logs.clone();
        checkpoint(&LogBudget::new(BUDGET), &mut logs);
        assert_eq!(logs, before);
    }

    #[test]
    fn a_thousand_groups_that_each_want_all_keep_one_budget_together() {
        let budget = LogBudget::new(BUDGET);
        checkpoint(&budget, &mut [0; 1_000]);
        for wanted in [BUDGET, BUDGET / 10, BUDGET / 900] {
            let kept = checkpoint(&budget, &mut [wanted; 1_000]);
            assert!(kept <= BUDGET, "{kept} bytes of {wanted} each");
        }
    }

    #[test]
    fn a_group_keeps_its_share_and_the_largest_gives_way() {
        let budget = LogBudget::new(BUDGET);
        let mut logs = [BUDGET, 0];
        checkpoint(&budget, &mut logs);
        logs[1] = BUDGET / 2;
        checkpoint(&budget, &mut logs);
        checkpoint(&budget, &mut logs);
        assert_eq!(logs, [0, BUDGET / 2]);
    }

    #[test]
    fn the_backlogs_of_many_groups_have_one_bound_and_a_quiet_group_has_room_beside_a_flood() {
        let budget = LogBudget::new(BUDGET);
        let fill = |backlogs: &mut [ApplyBacklog]| {
            for _ in 0..BUDGET / 100 {
                for backlog in backlogs.iter_mut() {
                    backlog.add(100 * usize::from(backlog.bytes() < backlog.allowance(BUDGET)));
                }
            }
            backlogs.iter().map(ApplyBacklog::bytes).sum::<usize>()
        };
        let mut flood = [budget.backlog()];
        assert_eq!(fill(&mut flood), BUDGET);
        assert_eq!(budget.backlog().allowance(BUDGET), BUDGET / 4);
        drop(flood);
        let mut many: Vec<_> = (0..200).map(|_| budget.backlog()).collect();
        assert!((BUDGET..BUDGET * 3 / 2).contains(&fill(&mut many)));
    }

    #[test]
    fn a_group_that_has_left_frees_its_part() {
        let budget = LogBudget::new(BUDGET);
        budget.record(GroupId(1), BUDGET);
        assert_eq!(budget.allowance(GroupId(2), 0), BUDGET / 2);
        budget.forget(GroupId(1));
        assert_eq!(budget.allowance(GroupId(2), 0), BUDGET);
    }
}
