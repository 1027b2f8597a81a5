//! Keeps reads of all statements together at a rate, so that members have time for their other clients.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// What may be read at once after a pause. Most questions read less, and never wait.
const BURST: Duration = Duration::from_millis(500);

/// A rate of keys.
#[derive(Debug)]
pub(crate) struct Pace {
    per_second: u32,
    /// When the keys that were read so far are paid for.
    paid: Mutex<Instant>,
}

impl Pace {
    pub(crate) fn new(per_second: u32) -> Self {
        Self {
            per_second,
            paid: Mutex::new(Instant::now()),
        }
    }

    /// Waits after so many keys were read.
    pub(super) async fn after(&self, keys: usize) {
        let pause = self.pause(keys, Instant::now());
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }

    fn pause(&self, keys: usize, now: Instant) -> Duration {
        let mut paid = self.paid.lock().unwrap_or_else(PoisonError::into_inner);
        *paid = now.max(*paid) + Duration::from_secs_f64(keys as f64 / f64::from(self.per_second));
        paid.saturating_duration_since(now + BURST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_read_does_not_wait_and_a_long_one_keeps_the_rate() {
        let pace = Pace::new(1000);
        let now = Instant::now();
        assert_eq!(pace.pause(500, now), Duration::ZERO);
        assert_eq!(pace.pause(2000, now), Duration::from_secs(2));
        // An idle hour gives no credit.
        let later = now + Duration::from_secs(3600);
        assert_eq!(pace.pause(1500, later), Duration::from_secs(1));
    }
}
