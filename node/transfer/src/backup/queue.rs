//! The order in which a cluster's tenants are saved: one at a time, and first all that respond at once. The others share one wait.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use tokio::time::{Instant, timeout};

use crate::error::TransferError;

/// Tenants that are being connected, or wait for their turn.
const CONNECTIONS_MAX: usize = 64;

pub(super) struct Timeouts {
    /// What each attempt to connect gets.
    attempt: Duration,
    /// Late tenants fail when none of them has responded for so long.
    silence: Duration,
}

impl Timeouts {
    /// `silence` outlasts the retries of a call, whose own error says more.
    pub(super) const DEFAULT: Self = Self {
        attempt: Duration::from_secs(2),
        silence: Duration::from_secs(90),
    };
}

pub(super) struct SaveQueue<Connect, Save> {
    /// Ends when a tenant serves.
    pub(super) connect: Connect,
    pub(super) save: Save,
    pub(super) timeouts: Timeouts,
}

impl<Connect, Save> SaveQueue<Connect, Save> {
    /// The outcome of each tenant. The first is `default`, without which no index is written.
    pub(super) async fn run<T, C, S>(&self, tenants: &[T]) -> Vec<Result<S, TransferError>>
    where
        Connect: AsyncFn(&T) -> Result<C, TransferError>,
        Save: AsyncFn(&T, C) -> Result<S, TransferError>,
    {
        // The outcomes of those that respond.
        let pass = async |positions: Vec<usize>, silence: Duration| {
            // Its lock is the turn to save.
            let last_save = &tokio::sync::Mutex::new(Instant::now());
            let attempts = positions.into_iter().map(|at| async move {
                let silent_for = last_save.try_lock().map_or(Duration::ZERO, |last| last.elapsed());
                let wait = silence.saturating_sub(silent_for).max(self.timeouts.attempt);
                let connection = timeout(wait, (self.connect)(&tenants[at])).await.ok()?;
                let save = async {
                    let (connection, mut last) = (connection?, last_save.lock().await);
                    let outcome = (self.save)(&tenants[at], connection).await;
                    *last = Instant::now();
                    outcome
                };
                Some((at, save.await))
            });
            let outcomes = futures::stream::iter(attempts).buffer_unordered(CONNECTIONS_MAX);
            outcomes
                .filter_map(std::future::ready)
                .collect::<BTreeMap<_, _>>()
                .await
        };
        let all = || 0..tenants.len();
        let mut outcomes = pass(all().take(1).collect(), Duration::ZERO).await;
        outcomes.extend(pass(all().skip(1).collect(), Duration::ZERO).await);
        let late = pass(
            all().filter(|at| !outcomes.contains_key(at)).collect(),
            self.timeouts.silence,
        )
        .await;
        outcomes.extend(late);
        let silent = || {
            TransferError::new("it does not respond; check that a majority of the keyspace's members are up, and no shard is suspended".to_owned())
        };
        all()
            .map(|at| outcomes.remove(&at).unwrap_or_else(|| Err(silent())))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::{Cell, RefCell};

    #[tokio::test]
    async fn neither_default_nor_a_thousand_tenants_without_a_leader_hold_up_another() {
        const HEALTHY: usize = 1_001;
        // All get a leader only when the last is saved.
        let (saved, (elect, elected)) = (RefCell::new(Vec::new()), tokio::sync::watch::channel(false));
        let queue = SaveQueue {
            connect: async |tenant: &usize| {
                elected
                    .clone()
                    .wait_for(|elected| *elected || *tenant == HEALTHY)
                    .await
                    .unwrap();
                Ok(())
            },
            save: async |tenant: &usize, ()| {
                saved.borrow_mut().push(*tenant);
                elect.send_replace(true);
                Ok(*tenant)
            },
            timeouts: Timeouts {
                attempt: Duration::from_millis(20),
                ..Timeouts::DEFAULT
            },
        };
        let tenants = Vec::from_iter(0..=HEALTHY);
        let outcomes = timeout(Timeouts::DEFAULT.silence, queue.run(&tenants)).await.unwrap();
        assert!(outcomes.into_iter().map(Result::unwrap).eq(tenants));
        assert_eq!((saved.borrow()[0], saved.borrow().len()), (HEALTHY, HEALTHY + 1));
    }

    #[tokio::test]
    async fn tenants_that_never_respond_share_one_wait_and_all_fail() {
        let (silence, long_waits) = (Duration::from_secs(2), Cell::new(0));
        let queue = SaveQueue {
            connect: async |_: &()| {
                // In steps, so that a pause of the test does not count as a wait.
                for _ in 0..4 {
                    tokio::time::sleep(silence / 8).await;
                }
                long_waits.set(long_waits.get() + 1);
                std::future::pending().await
            },
            save: async |_: &(), (): ()| Ok(()),
            timeouts: Timeouts {
                attempt: Duration::ZERO,
                silence,
            },
        };
        let outcomes = queue.run(&[(); 3 * CONNECTIONS_MAX]).await;
        assert_eq!(
            outcomes.iter().filter(|outcome| outcome.is_err()).count(),
            3 * CONNECTIONS_MAX
        );
        assert!(long_waits.get() <= CONNECTIONS_MAX);
    }
}
