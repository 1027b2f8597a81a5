//! Which of the clients' tasks run in a round of their thread. Pure.

use althing_routing::limits::tenants::Shares;
use althing_shard::map::KeyspaceId;
use althing_shard::tenancy::FairQueue;
use std::sync::Arc;
use std::time::Duration;

/// What clients get of a round. A small request takes about six rounds.
const SLICE: Duration = Duration::from_millis(2);
/// The same with a single keyspace, where only heartbeats have to get through. The requests of a thousand clients fit, and make one batch.
const SLICE_OF_ONE: Duration = Duration::from_millis(32);
/// What a task is expected to take at least.
pub(super) const COST_MIN: Duration = Duration::from_micros(10);
/// By how much a task must exceed its expected cost to be charged for the rest.
pub(super) const EXCESS_MIN: Duration = Duration::from_micros(100);

/// While more tasks wait than a round takes, only one round in so many has pieces. Otherwise the tasks that send them would pile up, and
/// a keyspace's small requests would stand in its line behind them.
const ROUNDS_PER_PIECE_MAX: u32 = 8;

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

/// Why a task wants to run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum TaskClaim {
    Woken,
    /// By [`ClientRounds::begin`].
    Released,
}

/// Holds one entry at most for each task `T`, and for each response whose next piece `P` waits. The member's budgets bound those.
pub(super) struct ClientRounds<T, P> {
    shares: Arc<Shares>,
    /// By clients' tasks, in this round.
    spent: Duration,
    /// With their expected costs.
    tasks: FairQueue<(T, Duration)>,
    pieces: FairQueue<P>,
    /// Charged when the round ends: until then others may not wait yet, and the queue would forget it.
    excess: Vec<(KeyspaceId, Duration)>,
    rounds_without_piece: u32,
}

impl<T, P> ClientRounds<T, P> {
    pub(super) fn new(shares: Arc<Shares>) -> Self {
        Self {
            shares,
            spent: Duration::ZERO,
            tasks: FairQueue::default(),
            pieces: FairQueue::default(),
            excess: Vec::new(),
            rounds_without_piece: 0,
        }
    }

    fn slice(&self) -> Duration {
        if self.shares.are_one() { SLICE_OF_ONE } else { SLICE }
    }

    pub(super) fn admits(&self, claim: TaskClaim) -> bool {
        match claim {
            TaskClaim::Woken => self.spent < self.slice() && self.tasks.is_empty(),
            TaskClaim::Released => self.spent < 2 * self.slice(),
        }
    }

    pub(super) fn defer(&mut self, keyspace: KeyspaceId, claim: TaskClaim, task: T, expected: Duration) {
        match claim {
            TaskClaim::Woken => self.tasks.push(keyspace, (task, expected)),
            TaskClaim::Released => self.tasks.push_front(keyspace, (task, expected)),
        }
    }

    pub(super) fn defer_piece(&mut self, keyspace: KeyspaceId, piece: P) {
        self.pieces.push(keyspace, piece);
    }

    /// Counts tasks that took about what was expected.
    pub(super) fn spend(&mut self, took: Duration) {
        self.spent += took;
    }

    /// What tasks may take before anything is to be decided.
    pub(super) fn allowance(&self) -> Duration {
        if self.is_due() {
            Duration::ZERO
        } else {
            self.slice() / 2 - self.spent
        }
    }

    pub(super) fn charge(&mut self, keyspace: KeyspaceId, expected: Duration, took: Duration) {
        self.spent += took;
        if took >= expected + EXCESS_MIN {
            self.excess.push((keyspace, took - expected));
        }
    }

    /// Whether the next round is to begin. It does so early, so that under a light load no task waits.
    pub(super) fn is_due(&self) -> bool {
        2 * self.spent >= self.slice() || !self.tasks.is_empty() || !self.pieces.is_empty()
    }

    /// Begins a round, and returns what runs in it.
    pub(super) fn begin(&mut self, shares: Arc<Shares>) -> (Vec<T>, Vec<P>) {
        self.shares = shares;
        for (keyspace, excess) in self.excess.drain(..) {
            self.tasks
                .charge(keyspace, self.shares.weight_of(keyspace), micros(excess));
        }
        let (mut tasks, mut left) = (Vec::new(), self.slice());
        while !left.is_zero()
            && let Some((keyspace, (task, expected))) = self.tasks.pop(|_| true)
        {
            self.tasks
                .charge(keyspace, self.shares.weight_of(keyspace), micros(expected));
            left = left.saturating_sub(expected);
            tasks.push(task);
        }
        let length = std::mem::take(&mut self.spent).min(self.slice());
        self.rounds_without_piece += 1;
        if !self.tasks.is_empty() && self.rounds_without_piece < ROUNDS_PER_PIECE_MAX {
            return (tasks, Vec::new());
        }
        self.rounds_without_piece = 0;
        // Long rounds have more pieces, so that large responses keep their part of a busy thread.
        let pieces = (0..=micros(length) / micros(SLICE)).map_while(|_| {
            let (keyspace, piece) = self.pieces.pop(|_| true)?;
            self.pieces.charge(keyspace, self.shares.weight_of(keyspace), 1);
            Some(piece)
        });
        (tasks, pieces.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOISY: KeyspaceId = KeyspaceId(2);
    const QUIET: KeyspaceId = KeyspaceId(3);

    fn rounds() -> ClientRounds<KeyspaceId, KeyspaceId> {
        ClientRounds::new(Arc::default())
    }

    #[test]
    fn a_quiet_keyspace_runs_in_the_next_round_behind_any_flood() {
        let mut rounds = rounds();
        for keyspace in [NOISY; 10_000].into_iter().chain([QUIET]) {
            rounds.defer(keyspace, TaskClaim::Woken, keyspace, SLICE_OF_ONE / 4);
            rounds.defer_piece(keyspace, keyspace);
        }
        assert_eq!(rounds.begin(Arc::default()), (vec![NOISY, QUIET, NOISY, NOISY], vec![]));
        let pieces = (1..2 * ROUNDS_PER_PIECE_MAX).flat_map(|_| rounds.begin(Arc::default()).1);
        assert_eq!(Vec::from_iter(pieces), [NOISY, QUIET]);
        assert!(rounds.admits(TaskClaim::Released) && !rounds.admits(TaskClaim::Woken));
    }

    #[test]
    fn a_task_that_takes_far_longer_than_expected_ends_the_round_and_its_keyspace_pays() {
        let mut rounds = rounds();
        assert!(rounds.admits(TaskClaim::Woken) && !rounds.is_due());
        rounds.charge(NOISY, COST_MIN, 2 * SLICE_OF_ONE);
        assert!(!rounds.admits(TaskClaim::Released) && rounds.is_due());
        for keyspace in [NOISY, QUIET, QUIET] {
            rounds.defer(keyspace, TaskClaim::Released, keyspace, COST_MIN);
        }
        assert_eq!(rounds.begin(Arc::default()).0, [QUIET, QUIET, NOISY]);
    }
}
