//! Cross-shard transactions that want the same keys. Once one has met a lock, those of this member that begin with the same key
//! wait here, where they hold no locks and cost no log entries. They are committed in batches, one batch at a time.

use crate::cross_shard::{CrossShard, WriteAnswer};
use crate::platform::{Platform, PlatformEvent};
use crate::queue::within;
use crate::request_layer::RequestLayer;
use crate::shard_map::ShardMapCache;
use crate::task::{Task, Work};
use althing_raft::ids::Now;
use althing_shard::map::{FeatureLevel, RouteTable};
use althing_shard::route::{BATCH_WEIGHT_MAX, Parts};
use althing_shard::txn::{LOCK_QUEUE_MAX, Order};
use althing_store::KeyspaceError;
use althing_store::ops::{Op, OpError, OpResult, Txn};
use bytes::Bytes;
use futures::channel::oneshot;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A transaction is refused when no more than this is left of its time. If it began later, it might end with an unknown outcome.
const COMMIT_TIME: Duration = Duration::from_secs(3);
/// Pause after a batch, in which its clients send their next transactions.
const GATHER_TIME: Duration = Duration::from_millis(1);
/// Such pauses without a transaction, after which a key no longer counts as contended.
const EMPTY_PAUSES_MAX: u32 = 10;

struct WaitingTxn {
    table: Arc<RouteTable>,
    parts: Parts,
    end: Now,
    /// `None`: it runs alone.
    weight: Option<usize>,
    response: oneshot::Sender<WriteAnswer>,
}

/// One task serves each key.
#[derive(Default)]
struct TxnQueues(BTreeMap<Bytes, VecDeque<WaitingTxn>>);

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

impl TxnQueues {
    /// Returns whether the key needs a task.
    fn add(&mut self, key: &Bytes, txn: WaitingTxn) -> Result<bool, KeyspaceError> {
        let is_new = !self.0.contains_key(key);
        let queue = self.0.entry(key.clone()).or_default();
        if queue.len() >= LOCK_QUEUE_MAX {
            return Err(KeyspaceError::TooManyRequests);
        }
        queue.push_back(txn);
        Ok(is_new)
    }

    /// Removes a transaction; `false` if it has begun.
    fn withdraw(&mut self, key: &Bytes, response: &oneshot::Receiver<WriteAnswer>) -> bool {
        self.0.get_mut(key).is_some_and(|queue| {
            let position = queue.iter().position(|txn| txn.response.is_connected_to(response));
            position.and_then(|position| queue.remove(position)).is_some()
        })
    }

    /// The oldest transaction, and the next ones while they fit and need the same shards.
    fn take(&mut self, key: &Bytes, weight_max: usize) -> Vec<WaitingTxn> {
        let queue = self.0.entry(key.clone()).or_default();
        queue.retain(|txn| !txn.response.is_canceled());
        let mut room = Some(weight_max);
        let fits = |txn: &&WaitingTxn| {
            room = room.and_then(|room| room.checked_sub(txn.weight?));
            room.is_some()
                && Arc::ptr_eq(&txn.table, &queue[0].table)
                && txn.parts.each().keys().eq(queue[0].parts.each().keys())
        };
        let count = queue.iter().take_while(fits).count().max(1).min(queue.len());
        queue.drain(..count).collect()
    }
}

pub(crate) struct ContendedKeys<P> {
    platform: P,
    shard_maps: Arc<ShardMapCache<P>>,
    cross_shard: Arc<CrossShard<P>>,
    queues: Mutex<TxnQueues>,
}

impl<P: Platform> ContendedKeys<P> {
    pub(super) fn new(layer: &RequestLayer<P>) -> Self {
        Self {
            platform: layer.platform.clone(),
            shard_maps: Arc::clone(&layer.shard_maps),
            cross_shard: Arc::clone(&layer.cross_shard),
            queues: Mutex::default(),
        }
    }

    fn queues(&self) -> MutexGuard<'_, TxnQueues> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a transaction whose deadline is `end`: at once, unless contention is known.
    pub(super) async fn write(
        self: &Arc<Self>,
        table: Arc<RouteTable>,
        parts: Parts,
        order: Order,
        end: Now,
    ) -> WriteAnswer {
        let is_contended = |key: &&Bytes| order == Order::InTurn || self.queues().0.contains_key(*key);
        let Some(key) = first_written(parts.whole()).filter(is_contended).cloned() else {
            return self.cross_shard.write(table, parts, order, end).await;
        };
        let (response, mut responded) = oneshot::channel();
        let txn = WaitingTxn {
            weight: parts.batch_weight(),
            table,
            parts,
            end,
            response,
        };
        if self.queues().add(&key, txn)? {
            self.platform.spawn(Task(Work::Contended {
                keys: Arc::clone(self),
                key: key.clone(),
            }));
        }
        let left = end.since(self.platform.now());
        let patience = left.saturating_sub(COMMIT_TIME).max(left / 4);
        let response = match within(&mut responded, self.platform.sleep(patience)).await {
            Some(response) => response,
            None if self.queues().withdraw(&key, &responded) => return Err(KeyspaceError::TooManyRequests),
            None => responded.await,
        };
        response.unwrap_or(Err(KeyspaceError::Timeout))
    }

    /// Commits batches until the key is no longer contended.
    pub(crate) async fn serve(&self, key: Bytes) {
        let mut pauses: u32 = 0;
        loop {
            // Any member may get a replica of these shards, and must read their logs.
            let map = self.shard_maps.last_found();
            let weight_max = if map.supports(FeatureLevel::BATCHES, map.state.members.keys()) {
                BATCH_WEIGHT_MAX
            } else {
                0
            };
            drop(map);
            let batch = {
                let mut queues = self.queues();
                let batch = queues.take(&key, weight_max);
                if batch.is_empty() && pauses == 0 {
                    queues.0.remove(&key);
                    return;
                }
                batch
            };
            let count = batch.len();
            pauses = if count > 1 {
                EMPTY_PAUSES_MAX
            } else {
                pauses.saturating_sub(1)
            };
            self.commit(batch).await;
            if count != 1 {
                self.platform.sleep(GATHER_TIME).await;
            }
        }
    }

    async fn commit(&self, batch: Vec<WaitingTxn>) {
        let mut responses = self.commit_together(&batch).await.map(Vec::into_iter);
        for txn in batch {
            let response = match &mut responses {
                Some(responses) => responses.next().unwrap_or(Err(KeyspaceError::Timeout)),
                None => {
                    self.cross_shard
                        .write(txn.table, txn.parts, Order::InTurn, txn.end)
                        .await
                }
            };
            // The client may be gone.
            let _ = txn.response.send(response);
        }
    }

    /// `None`: nothing has happened, and each must run alone.
    async fn commit_together(&self, batch: &[WaitingTxn]) -> Option<Vec<WriteAnswer>> {
        let [first, _, ..] = batch else { return None };
        let parts = Parts::batch(&first.table, batch.iter().map(|txn| &txn.parts));
        let end = batch.iter().map(|txn| txn.end).min()?;
        match self
            .cross_shard
            .write(Arc::clone(&first.table), parts, Order::InTurn, end)
            .await
        {
            Ok((_, OpResult::Txn { results, .. })) => {
                self.platform.note(PlatformEvent::Batched(results.len()));
                Some(results.into_iter().map(Ok).collect())
            }
            Ok((_, other)) => unreachable!("invariant: a transaction is answered as one, not as {other:?}"),
            // These need not hold for each of them.
            Err(KeyspaceError::TooLarge | KeyspaceError::MemoryLimit { .. } | KeyspaceError::Op(OpError::NoSpace)) => {
                None
            }
            Err(failure) => Some(vec![Err(failure); batch.len()]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::ids::MemberId;
    use althing_shard::map::{KeyspaceId, MemberRecord};
    use althing_shard::meta::MetaState;

    static KEY: Bytes = Bytes::from_static(b"a");

    /// Also returns the responses of the transactions that found room.
    fn queued(weights: &[Option<usize>]) -> (TxnQueues, Vec<oneshot::Receiver<WriteAnswer>>) {
        let mut map = MetaState::default();
        map.apply(
            &map.initial_map(&[(MemberId(1), MemberRecord::default())].into())
                .unwrap(),
        );
        let table = Arc::new(RouteTable::all(&map).remove(&KeyspaceId::DEFAULT).unwrap());
        let mut queues = TxnQueues::default();
        let responses = weights.iter().filter_map(|&weight| {
            let (response, responded) = oneshot::channel();
            let txn = WaitingTxn {
                table: Arc::clone(&table),
                parts: Parts::batch(&table, []),
                end: Now(0),
                weight,
                response,
            };
            queues.add(&KEY, txn).ok().map(|_| responded)
        });
        let responses = responses.collect();
        (queues, responses)
    }

    #[test]
    fn a_batch_ends_at_its_weight_and_at_a_transaction_that_runs_alone() {
        let (mut queues, _responses) = queued(&[Some(4), Some(6), Some(1), None, Some(11), Some(1), Some(1)]);
        assert_eq!([10; 6].map(|max| queues.take(&KEY, max).len()), [2, 1, 1, 1, 2, 0]);
    }

    #[test]
    fn a_queue_is_bounded_and_only_what_has_not_begun_can_be_withdrawn() {
        let (mut queues, responses) = queued(&[Some(1); LOCK_QUEUE_MAX + 1]);
        assert_eq!(responses.len(), LOCK_QUEUE_MAX);
        let _begun = queues.take(&KEY, 0);
        assert!(!queues.withdraw(&KEY, &responses[0]) && queues.withdraw(&KEY, &responses[1]));
        assert_eq!(queues.take(&KEY, usize::MAX).len(), LOCK_QUEUE_MAX - 2);
    }
}
