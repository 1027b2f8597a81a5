//! Large writes enter the logs a few at a time, and keyspaces take turns. An entry cannot be cut, and all shards share the WAL and the
//! connections to peers. So this bounds what a small write finds ahead of it there.

use super::fair_turns::Turns;
use althing_raft::ids::GroupId;
use althing_routing::limits::tenants::Share;
use futures::FutureExt;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicU64};
use std::time::Duration;
use tokio::time::Instant;

/// Smaller writes take no turn.
pub(super) const UNIT_BYTES: usize = 32 << 10;
/// What may be under way when another one begins: a MiB.
const UNITS_MAX: usize = 32;
/// A write that takes longer waits for something else, such as a quorum, and must not hold up other keyspaces.
const TURN_MAX: Duration = Duration::from_millis(250);
/// Less than the five seconds of etcdctl.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// A flood would keep CPUs and disk saturated. So while its next write waits, a turn lasts so many times as long as its write.
const TURN_TIMES: u32 = 2;
/// The same for some turns after another shard's small write. Floods at three members then leave half of the time.
const YIELDING_TURN_TIMES: u32 = 6;
const YIELDING_TURNS: u32 = 8;

pub(super) struct WriteTurns {
    turns: Arc<Turns>,
    /// That of the last large write.
    group: AtomicU64,
    yielding_turns_left: AtomicU32,
}

impl Default for WriteTurns {
    fn default() -> Self {
        Self {
            turns: Turns::new(UNITS_MAX),
            group: AtomicU64::default(),
            yielding_turns_left: AtomicU32::default(),
        }
    }
}

impl WriteTurns {
    pub(super) fn note_small_write(&self, group: GroupId) {
        if self.yielding_turns_left.load(Relaxed) < YIELDING_TURNS && self.group.load(Relaxed) != group.0 {
            self.yielding_turns_left.store(YIELDING_TURNS, Relaxed);
        }
    }

    fn next_turn_times(&self) -> u32 {
        let yields = self
            .yielding_turns_left
            .try_update(Relaxed, Relaxed, |left| left.checked_sub(1));
        if yields.is_ok() {
            YIELDING_TURN_TIMES
        } else {
            TURN_TIMES
        }
    }

    /// `None`: its turn has not come in time, and it was not begun.
    pub(super) async fn run<T>(
        &self,
        group: GroupId,
        share: Share,
        bytes: usize,
        write: impl Future<Output = T>,
    ) -> Option<T> {
        self.group.store(group.0, Relaxed);
        let turn = Turns::begin(&self.turns, share, bytes / UNIT_BYTES);
        let (turn, mut write) = (tokio::time::timeout(WAIT_MAX, turn).await.ok()?.ok()?, pin!(write));
        let began = Instant::now();
        let in_turn = tokio::time::timeout(TURN_MAX, write.as_mut()).await;
        if in_turn.is_ok() && turn.is_followed() {
            let rest = tokio::time::sleep_until(began + TURN_MAX.min(self.next_turn_times() * began.elapsed()));
            tokio::spawn(rest.map(|()| drop(turn)));
        } else {
            drop(turn);
        }
        Some(match in_turn {
            Ok(outcome) => outcome,
            Err(_) => write.await,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_shard::map::KeyspaceId;
    use futures::future::{join_all, pending};
    use std::cell::Cell;

    #[test]
    fn a_flood_rests_longer_only_for_a_while_after_a_small_write_of_another_shard() {
        let turns = WriteTurns::default();
        turns.group.store(2, Relaxed);
        turns.note_small_write(GroupId(2));
        assert_eq!(turns.next_turn_times(), TURN_TIMES);
        turns.note_small_write(GroupId(3));
        assert!((0..YIELDING_TURNS).all(|_| turns.next_turn_times() == YIELDING_TURN_TIMES));
        assert_eq!(turns.next_turn_times(), TURN_TIMES);
    }

    #[tokio::test]
    async fn a_flood_of_writes_that_never_end_delays_a_neighbour_by_one_turn() {
        let (turns, begun) = (WriteTurns::default(), Cell::new(0));
        let share = |keyspace| Share {
            keyspace: KeyspaceId(keyspace),
            weight: 100,
        };
        let stuck = async || {
            begun.set(begun.get() + 1);
            pending::<()>().await;
        };
        tokio::select! {
            biased;
            _ = join_all((0..20).map(|_| turns.run(GroupId(2), share(2), 1 << 20, stuck()))) => unreachable!(),
            ahead = turns.run(GroupId(3), share(3), 1 << 20, async { begun.get() }) => assert_eq!(ahead, Some(1)),
        }
    }
}
