//! For how long, and how often, a call of a source is repeated.

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use std::time::Duration;
use tokio::time::Instant;

/// From the first failure: longer than an election or a restart.
pub(super) const RETRY_TIME: Duration = Duration::from_secs(60);
/// The same at a member that has not heard of the keyspace: it does within a second, unless there is none.
pub(super) const NEWS_TIME: Duration = Duration::from_secs(4);
/// Short at first, because a frozen tenant may be waiting, and shorter than an election takes.
const PAUSES: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(20))
    .with_max_delay(Duration::from_secs(1))
    .without_max_times();

/// Failures in a row.
pub(super) struct RetryState {
    first_failure: Option<Instant>,
    pauses: ExponentialBackoff,
}

impl Default for RetryState {
    fn default() -> Self {
        Self {
            first_failure: None,
            pauses: PAUSES.build(),
        }
    }
}

impl RetryState {
    /// Counts a failure. Returns the pause before the next try; `None` if the failures have lasted for `time`.
    pub(super) fn pause_within(&mut self, time: Duration) -> Option<Duration> {
        let first = self.first_failure.get_or_insert_with(Instant::now);
        self.pauses.next().filter(|_| first.elapsed() < time)
    }
}
