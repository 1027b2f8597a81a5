//! Back-pressure for cross-shard transactions that want the same keys. Once one has met a lock, those of this member that begin with
//! the same key go one at a time. The others wait here, where they hold no locks and cost no log entries.

use crate::platform::Env;
use crate::queue::{FairLock, within};
use althing_raft::ids::Now;
use althing_shard::txn::{LOCK_QUEUE_MAX, Order};
use althing_store::KeyspaceError;
use althing_store::ops::{Op, Txn};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A transaction is refused when no more than this is left of its time. If it began later, it might end with an unknown outcome.
const COMMIT_TIME: Duration = Duration::from_secs(3);

/// By key: the queue, and the number of transactions in it.
type Queues = BTreeMap<Bytes, (Arc<FairLock>, usize)>;

#[derive(Default)]
pub(super) struct ContendedKeys(Mutex<Queues>);

/// Counts a transaction until it is dropped.
pub(super) struct QueueEntry<'a> {
    keys: &'a ContendedKeys,
    key: Bytes,
    queue: Arc<FairLock>,
}

/// The smallest key at which any branch writes.
fn first_written(txn: &Txn) -> Option<&Bytes> {
    let written = txn.success.iter().chain(&txn.failure).filter_map(|op| match op {
        Op::Put(put) => Some(&put.key),
        Op::Delete(delete) => Some(delete.keys.start()),
        Op::Txn(inner) => first_written(inner),
        Op::Range(_) | Op::Lease(_) => None,
    });
    written.min()
}

impl ContendedKeys {
    fn queues(&self) -> MutexGuard<'_, Queues> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// `None` if no contention is known.
    pub(super) fn join(&self, txn: &Txn, order: Order) -> Result<Option<QueueEntry<'_>>, KeyspaceError> {
        let mut queues = self.queues();
        let Some(key) = first_written(txn).filter(|key| order == Order::InTurn || queues.contains_key(*key)) else {
            return Ok(None);
        };
        let (queue, count) = queues.entry(key.clone()).or_default();
        if *count >= LOCK_QUEUE_MAX {
            return Err(KeyspaceError::TooManyRequests);
        }
        *count += 1;
        Ok(Some(QueueEntry {
            keys: self,
            key: key.clone(),
            queue: Arc::clone(queue),
        }))
    }
}

impl QueueEntry<'_> {
    /// Runs a transaction whose deadline is `end`, after those before it.
    pub(super) async fn run<T>(
        self,
        env: &impl Env,
        end: Now,
        transaction: impl Future<Output = Result<T, KeyspaceError>>,
    ) -> Result<T, KeyspaceError> {
        let patience = end.since(env.now()).saturating_sub(COMMIT_TIME);
        let turn = within(self.queue.lock(), env.sleep(patience)).await;
        let _turn = turn.ok_or(KeyspaceError::TooManyRequests)?;
        transaction.await
    }
}

impl Drop for QueueEntry<'_> {
    fn drop(&mut self) {
        let mut queues = self.keys.queues();
        match queues.get_mut(&self.key) {
            Some((_, count @ 2..)) => *count -= 1,
            Some(_) | None => drop(queues.remove(&self.key)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_store::ops::{Delete, KeyRange};

    fn writing(key: &'static str) -> Txn {
        let keys = KeyRange::Single(key.into());
        Txn {
            failure: vec![Op::Delete(Delete { keys, prev_kv: false })],
            ..Txn::default()
        }
    }

    #[test]
    fn a_key_has_a_bounded_queue_from_its_first_conflict_until_nothing_waits() {
        let keys = ContendedKeys::default();
        let join = |key, order| keys.join(&writing(key), order);
        assert!(join("a", Order::Together).unwrap().is_none());
        let mut waiting = vec![join("a", Order::InTurn).unwrap().unwrap()];
        waiting.resize_with(LOCK_QUEUE_MAX, || join("a", Order::Together).unwrap().unwrap());
        assert_eq!(join("a", Order::Together).err(), Some(KeyspaceError::TooManyRequests));
        assert!(join("b", Order::Together).unwrap().is_none());
        drop(waiting);
        assert!(keys.queues().is_empty());
    }
}
