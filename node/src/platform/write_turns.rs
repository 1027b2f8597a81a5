//! Large writes enter the logs a few at a time, and keyspaces take turns. An entry cannot be cut, and all shards share the WAL and the
//! connections to peers. So this bounds what a small write finds ahead of it there.

use super::fair_turns::Turns;
use althing_routing::tenants::Share;
use futures::FutureExt;
use std::pin::pin;
use std::sync::Arc;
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

pub(super) struct WriteTurns(Arc<Turns>);

impl Default for WriteTurns {
    fn default() -> Self {
        Self(Turns::new(UNITS_MAX))
    }
}

impl WriteTurns {
    /// `None`: its turn has not come in time, and it was not begun.
    pub(super) async fn run<T>(&self, share: Share, bytes: usize, write: impl Future<Output = T>) -> Option<T> {
        let turn = Turns::begin(&self.0, share, bytes / UNIT_BYTES);
        let (turn, mut write) = (tokio::time::timeout(WAIT_MAX, turn).await.ok()?.ok()?, pin!(write));
        let began = Instant::now();
        let in_turn = tokio::time::timeout(TURN_MAX, write.as_mut()).await;
        // A flood would keep CPUs and disk saturated. So while its next write waits, the turn lasts as long again.
        if in_turn.is_ok() && turn.is_followed() {
            let rest = tokio::time::sleep_until(began + TURN_MAX.min(2 * began.elapsed()));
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
            _ = join_all((0..20).map(|_| turns.run(share(2), 1 << 20, stuck()))) => unreachable!(),
            ahead = turns.run(share(3), 1 << 20, async { begun.get() }) => assert_eq!(ahead, Some(1)),
        }
    }
}
