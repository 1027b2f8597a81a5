//! When a member looks for damage, beyond what every start checks.

use std::time::Duration;

/// When a member looks for damage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CorruptChecks {
    /// Time between scrubs, and between comparisons of a shard's replicas; `None`: there are none.
    pub interval: Option<Duration>,
    /// Whether it compares its replicas with its peers' before it serves.
    pub at_start: bool,
    /// Shortest time between the comparisons that follow compactions; `None`: there are none.
    pub after_compaction: Option<Duration>,
}

impl CorruptChecks {
    /// Only regular checks; none if the interval is zero.
    #[must_use]
    pub fn every(interval: Duration) -> Self {
        Self {
            interval: Some(interval).filter(|interval| !interval.is_zero()),
            at_start: false,
            after_compaction: None,
        }
    }
}
