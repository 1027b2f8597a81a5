//! Whether this member is short of CPU, judged by the thread that serves its peers.

use crate::clock::Clock;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// No multiple of a usual period of CPU quotas: the thread would always wake when it has a fresh quota.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(110);
/// A timer that is so late has waited for a CPU.
const LATE_MIN: Duration = Duration::from_millis(4);
/// A loaded sample adds this to the score, and any other takes one away.
const LOADED_POINTS: u8 = 2;
const BUSY_SCORE: u8 = 4;
const SCORE_MAX: u8 = 10;

fn next_score(score: u8, elapsed: Duration, worked: Duration) -> u8 {
    if worked >= elapsed / 2 || elapsed >= SAMPLE_INTERVAL + LATE_MIN {
        (score + LOADED_POINTS).min(SCORE_MAX)
    } else {
        score.saturating_sub(1)
    }
}

#[derive(Default)]
pub(crate) struct ThreadLoad(AtomicBool);

impl ThreadLoad {
    pub(crate) fn is_busy(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    /// Measures the single-threaded runtime that runs this, until it ends.
    pub(super) async fn measure(self: Arc<Self>, clock: Clock) {
        let (metrics, mut score) = (tokio::runtime::Handle::current().metrics(), 0);
        loop {
            let (began, before) = (clock.now(), metrics.worker_total_busy_duration(0));
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let worked = metrics.worker_total_busy_duration(0).saturating_sub(before);
            score = next_score(score, clock.now().since(began), worked);
            self.0.store(score >= BUSY_SCORE, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lasting_work_or_throttling_makes_a_member_busy_until_it_has_rested() {
        let (idle, working, throttled) = ((111, 5), (111, 80), (120, 5));
        let is_busy = |samples: &[(u64, u64)]| {
            let next = |score, &(elapsed, worked): &_| {
                next_score(score, Duration::from_millis(elapsed), Duration::from_millis(worked))
            };
            samples.iter().fold(0, next) >= BUSY_SCORE
        };
        assert!(!is_busy(&[idle, working]) && is_busy(&[working; 2]) && is_busy(&[throttled; 2]));
        assert_eq!(
            [6, 7].map(|rest| is_busy(&[vec![working; 200], vec![idle; rest]].concat())),
            [true, false]
        );
    }
}
