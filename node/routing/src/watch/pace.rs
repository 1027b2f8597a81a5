//! The feeds of a busy member read in rounds. The more shards it watches, the longer a round, so that its calls per second do not
//! grow with them. All feeds begin a round at the same moment, and share writes to sockets.

use crate::platform::Platform;
use crate::watch::Watches;
use althing_raft::ids::GroupId;
use althing_shard::watch::event_bytes;
use althing_store::Changes;
use std::time::Duration;

const ROUND_MILLIS_MAX: u64 = 256;
/// A read that brings so much is worth its call, and its feed may be behind.
const FULL_READ_BYTES: usize = 64 << 10;

/// A power of two, so that rounds of different lengths still begin together.
fn round_length(cpu_wait: Duration, shards: usize) -> Option<Duration> {
    let millis = cpu_wait.as_micros() * shards.saturating_sub(1) as u128 / 1_000;
    let millis = u64::try_from(millis).unwrap_or(u64::MAX).min(ROUND_MILLIS_MAX);
    (millis > 0).then(|| Duration::from_millis(millis.next_power_of_two()))
}

pub(super) fn is_full_read(changes: &Changes) -> bool {
    changes.events.iter().map(event_bytes).sum::<usize>() >= FULL_READ_BYTES
}

impl<P: Platform> Watches<P> {
    /// `None`: the feed of this shard does not wait for rounds.
    pub(super) fn round_length(&self, group: GroupId) -> Option<Duration> {
        if !self.platform.is_busy() {
            return None;
        }
        let shard_map = self.shard_maps.current();
        let table = shard_map.table(shard_map.state.shards.get(&group)?.keyspace)?;
        let shards = table.shards().len().min(self.feeds().len());
        round_length(self.platform.cpu_wait(), shards)
    }

    pub(super) async fn next_round(&self, length: Duration) {
        let now = self.platform.now();
        self.platform.sleep(now.next_tick(length).since(now)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_grow_with_the_shards_and_the_wait_for_a_cpu() {
        let millis =
            |micros, shards| round_length(Duration::from_micros(micros), shards).map(|round| round.as_millis());
        assert_eq!([millis(9_000, 1), millis(0, 1_000), millis(100, 9)], [None; 3]);
        assert_eq!(
            [2, 9, 27, 1_000].map(|shards| millis(2_000, shards)),
            [2, 16, 64, 256].map(Some)
        );
    }
}
