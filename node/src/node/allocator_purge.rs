//! The allocator keeps freed memory for a second. Under a flood that is as much again as the budgets count, so near the limit it is
//! purged sooner. `althing_allocator::configure` covers single blocks that could use up the rest between two looks.

use crate::telemetry::process::ProcessUsage;
use std::time::Duration;
use tokio::time::Instant;

/// About how fast a process can take memory from the kernel.
const BYTES_PER_MILLISECOND: u64 = 1 << 20;
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// mimalloc purges only in passing, so a quiet member would keep what its last burst has freed.
const PURGE_INTERVAL: Duration = Duration::from_secs(5);

/// Purges now and then, and all the time while the process has more than half of its limit, until the task is aborted.
pub(super) async fn run(limit: u64) {
    let mut purged = Instant::now();
    loop {
        let used = ProcessUsage::read_memory().anonymous.unwrap_or_default().unsigned_abs();
        if used > limit / 2 || purged.elapsed() >= PURGE_INTERVAL {
            purged = Instant::now();
            althing_allocator::purge();
        }
        let half_of_the_rest = Duration::from_millis(limit.saturating_sub(used) / 2 / BYTES_PER_MILLISECOND);
        tokio::time::sleep(half_of_the_rest.clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}
