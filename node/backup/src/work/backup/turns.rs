//! The followers of a cluster begin together, and each full backup has some objects in memory. So they take turns.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::Semaphore;

const RUNNING_MAX: usize = 4;
/// A backup that takes longer goes on beside the next ones: its keyspace may be broken.
const TURN_MAX: Duration = Duration::from_secs(30);

/// Bounds the full backups that several followers write at a time.
#[derive(Debug)]
pub struct FullBackupTurns {
    free: Semaphore,
    turn_max: Duration,
    ended: AtomicU64,
}

impl Default for FullBackupTurns {
    fn default() -> Self {
        Self {
            free: Semaphore::new(RUNNING_MAX),
            turn_max: TURN_MAX,
            ended: AtomicU64::new(0),
        }
    }
}

impl FullBackupTurns {
    /// How many backups have ended.
    pub fn ended(&self) -> u64 {
        self.ended.load(Ordering::Relaxed)
    }

    pub(super) fn has_room(&self) -> bool {
        self.free.available_permits() > 0
    }

    pub(in crate::work) async fn run<T>(&self, backup: impl Future<Output = T>) -> T {
        let (turn, mut backup) = (self.free.acquire().await, pin!(backup));
        let in_turn = tokio::time::timeout(self.turn_max, backup.as_mut()).await;
        drop(turn);
        let outcome = match in_turn {
            Ok(outcome) => outcome,
            Err(_) => backup.await,
        };
        self.ended.fetch_add(1, Ordering::Relaxed);
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::{join_all, pending};
    use tokio::time::Instant;

    #[tokio::test]
    async fn the_fifth_waits_until_those_that_hang_have_given_up_their_turns() {
        let turns = FullBackupTurns {
            turn_max: Duration::from_millis(50),
            ..FullBackupTurns::default()
        };
        let start = Instant::now();
        tokio::select! {
            biased;
            _ = join_all((0..RUNNING_MAX).map(|_| turns.run(pending::<()>()))) => unreachable!(),
            waited = turns.run(async { start.elapsed() }) => assert!(waited >= turns.turn_max),
        }
    }
}
