//! What a platform team does in each step, through Kubernetes alone.

mod backups;
mod cluster;
mod follower;
mod layouts;

use std::time::{Duration, Instant};

pub(crate) use self::backups::Backups;
use crate::sequence::Sequence;
use crate::step::{Action, Fault};
use crate::tenant::Life;

/// Outcomes that a full search must have seen, beside all actions and faults.
pub(crate) const OUTCOMES: [&str; 8] = [
    AT_REVISION,
    ROLLED_BACK,
    UNDONE,
    REFUSED,
    CANCELLED_EARLY,
    CANCELLED_LATE,
    OUTAGE,
    NOT_RESTORED,
];
const ROLLED_BACK: &str = "rolled back";
const AT_REVISION: &str = "rolled back to a revision";
const UNDONE: &str = "rolled back to a safety copy";
const REFUSED: &str = "rollback without a backup refused";
const CANCELLED_EARLY: &str = "cancelled before the swap";
const CANCELLED_LATE: &str = "cancelled after the swap";
const OUTAGE: &str = "cut off, with a reason and an alert";
const NOT_RESTORED: &str = "not restored, with a reason and an alert";

/// Outlasts every sequence.
const LONG_GRACE_SECONDS: u64 = 86_400;
const SHORT_GRACE_SECONDS: u64 = 2;
/// Long enough for members and their probes to notice a cut.
const OUTAGE_MIN: Duration = Duration::from_secs(6);

impl Sequence<'_> {
    pub(crate) fn act(&mut self) {
        let name = self.step.name;
        // That one's fault is for the new cluster.
        if self.step.action != Action::LoseCluster {
            self.arm_fault();
        }
        match self.step.action {
            Action::Create | Action::ReuseName => self.create(),
            Action::Write => self.write(),
            Action::Delete => self.delete(name, None, Life::Gone),
            Action::DeleteWithGrace => self.delete(name, Some(LONG_GRACE_SECONDS), Life::Deleted),
            Action::DeleteAndExpire => self.delete(name, Some(SHORT_GRACE_SECONDS), Life::Gone),
            Action::Undelete => self.undelete(),
            Action::ClaimReservedName => self.claim_reserved_name(),
            Action::Retain => self.retain(),
            Action::Adopt => self.declare(),
            Action::BackUp => self.back_up(),
            Action::MarkRevision => self.mark_revision(),
            Action::RollBack | Action::RollBackToRevision | Action::UndoRollback => self.roll_back(),
            Action::RepeatOrders => self.repeat_orders(),
            Action::RecreateObjects => self.recreate_objects(),
            Action::LoseCluster => self.lose_cluster(),
            Action::Upgrade => self.upgrade(),
        }
    }

    fn write(&mut self) {
        for member in 0..self.plan.members {
            drop(self.tenant().put(member));
            drop(self.tenant().delete_oldest(member));
        }
        if let Some((Fault::CutOff, _)) = self.step.fault {
            let (name, began) = (self.step.name, Instant::now());
            self.until(
                "a tenant that is cut off serves, or has a reason and an alert",
                |this| {
                    if began.elapsed() < OUTAGE_MIN {
                        return Err("the cut has just begun".to_owned());
                    }
                    this.serves(name)
                        .or_else(|_| this.has_reason_and_alert(name).map(|()| this.note(OUTAGE)))
                },
            );
        }
    }
}
