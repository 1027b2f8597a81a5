//! Decides whether a copy is close enough behind its source to stop the source's writes, which then wait for longer than a catch-up.

use std::time::Duration;

use althing_admin::migration::FREEZE_SECONDS_MAX;

const FIRST_LIMIT: Duration = Duration::from_secs(1);
/// A switch makes about as many requests as four catch-ups, and must fit into the longest freeze.
const LAST_LIMIT: Duration = Duration::from_millis(FREEZE_SECONDS_MAX * 1_000 / 4);
/// The limit grows by the time of the failed attempts, divided by this.
const GROWTH_DIVISOR: u32 = 10;
const NOTICE_SECONDS: u64 = 30;

/// The limit grows while it is missed, so that a tenant also leaves or enters a slow cluster.
#[derive(Default)]
pub(super) struct CatchUpLimit {
    /// The sum of the attempts that took too long.
    missed: Duration,
}

#[derive(PartialEq, Eq, Debug)]
pub(super) enum CatchUpVerdict {
    InTime,
    /// With a notice for the user, now and then.
    Late(Option<String>),
}

impl CatchUpLimit {
    pub(super) fn judge(&mut self, took: Duration) -> CatchUpVerdict {
        if took <= LAST_LIMIT.min(FIRST_LIMIT + self.missed / GROWTH_DIVISOR) {
            return CatchUpVerdict::InTime;
        }
        let before = self.missed;
        self.missed += took;
        let is_due = before.is_zero() || before.as_secs() / NOTICE_SECONDS < self.missed.as_secs() / NOTICE_SECONDS;
        CatchUpVerdict::Late(is_due.then(|| {
            format!(
                "the switch waits: catching up took {took:.1?}, and writes would pause for longer. The limit rises from \
                 {FIRST_LIMIT:?} to {LAST_LIMIT:?}; if that is not enough, reduce the tenant's writes, or the load on source and target"
            )
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdicts before the first that is in time, of a hundred at most.
    fn late_verdicts(millis: u64) -> Vec<CatchUpVerdict> {
        let mut limit = CatchUpLimit::default();
        (0..100)
            .map(|_| limit.judge(Duration::from_millis(millis)))
            .take_while(|verdict| *verdict != CatchUpVerdict::InTime)
            .collect()
    }

    #[test]
    fn a_slow_copy_switches_later_and_one_that_would_outlast_the_freeze_never() {
        assert_eq!(
            [1_000, 1_500, 2_500, 2_501].map(|millis| late_verdicts(millis).len()),
            [0, 4, 6, 100]
        );
    }

    #[test]
    fn a_copy_that_stays_late_says_so_at_once_and_twice_a_minute() {
        let verdicts = late_verdicts(6_000);
        let notices = (0..11).filter(|at| verdicts[*at] != CatchUpVerdict::Late(None));
        assert_eq!(Vec::from_iter(notices), [0, 4, 9]);
    }
}
