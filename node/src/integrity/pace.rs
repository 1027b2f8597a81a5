//! Keeps background reads to a part of one thread's time.

use std::time::Duration;

/// Work between two rests.
pub(super) const WORK_SLICE: Duration = Duration::from_millis(5);
/// A disk that has stalled must not stop the checks for many times as long.
const REST_MAX: Duration = Duration::from_secs(1);

/// The rest after work, so that it takes a tenth of the time.
pub(super) fn scrub_rest(worked: Duration) -> Duration {
    (worked * 9).min(REST_MAX)
}

/// The same for a quarter: compacted history is not deleted while it is hashed.
pub(super) fn hash_rest(worked: Duration) -> Duration {
    (worked * 3).min(REST_MAX)
}
