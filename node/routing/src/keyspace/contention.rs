//! Cross-shard transactions that want the same keys. Once one has met a lock, those of this member that write the same key
//! wait here, where they hold no locks and cost no log entries. They are committed in batches, one batch at a time.

use crate::keyspace::cross_shard::{CrossShard, WriteAnswer};
use crate::platform::{Platform, PlatformEvent};
use crate::queue::within;
use crate::request_layer::RequestLayer;
use crate::task::{Task, Work};
use althing_raft::ids::Now;
use althing_shard::map::RouteTable;
use althing_shard::route::{BATCH_WEIGHT_MAX, Parts};
use althing_shard::txn::{LOCK_QUEUE_MAX, Order};
use althing_store::KeyspaceError;
use althing_store::ops::{Op, OpError, OpResult, Txn};
use bytes::Bytes;
use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// A transaction is refused when no more than this is left of its time. If it began later, it might end with an unknown outcome.
const COMMIT_TIME: Duration = Duration::from_secs(3);
/// Pause after a batch, in which its clients send their next transactions.
const GATHER_TIME: Duration = Duration::from_millis(1);
/// Such pauses without a transaction, after which a key no longer counts as contended.
const EMPTY_PAUSES_MAX: u32 = 10;
/// Keys with a queue of their own. Each queue has one transaction at the shards, whose work grows faster than the number that wait there.
const CONTENDED_KEYS_MAX: usize = 16;
/// The queue that all other contended transactions share. No client can write this key.
static OTHER_KEYS: Bytes = Bytes::new();

/// A larger transaction queues before it has met a lock. In a burst, the attempts that only find one would use up the time of all.
const OPTIMISTIC_BYTES_MAX: usize = 32 << 10;

/// How a transaction of so many bytes asks its shards.
pub(super) fn order_of(after_attempts: Order, bytes: usize) -> Order {
    if bytes > OPTIMISTIC_BYTES_MAX {
        Order::InTurn
    } else {
        after_attempts
    }
}

struct WaitingTxn {
    table: Arc<RouteTable>,
    parts: Parts,
    end: Now,
    /// `None`: it runs alone.
    weight: Option<usize>,
    response: oneshot::Sender<WriteAnswer>,
}

#[derive(Default)]
struct TxnQueues {
    /// One task serves each key.
    by_key: BTreeMap<Bytes, VecDeque<WaitingTxn>>,
    /// How many contended transactions write each key.
    writers: BTreeMap<Bytes, usize>,
}

/// The keys at which any branch writes.
fn written_keys(txn: &Txn) -> Vec<Bytes> {
    let mut keys = Vec::new();
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            Op::Put(put) => keys.push(put.key.clone()),
            Op::Delete(delete) => keys.push(delete.keys.start().clone()),
            Op::Txn(inner) => keys.extend(written_keys(inner)),
            Op::Range(_) | Op::Lease(_) => {}
        }
    }
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// Counts a transaction among the writers of its keys until it is dropped.
struct WriterGuard<'a> {
    queues: &'a Mutex<TxnQueues>,
    keys: Vec<Bytes>,
}

impl Drop for WriterGuard<'_> {
    fn drop(&mut self) {
        let mut queues = self.queues.lock();
        for key in self.keys.drain(..) {
            if let Entry::Occupied(mut writers) = queues.writers.entry(key) {
                *writers.get_mut() -= 1;
                if *writers.get() == 0 {
                    writers.remove();
                }
            }
        }
    }
}

impl TxnQueues {
    /// Counts a writer of these keys, and chooses its queue. A shard does not say which key was locked: the one with most writers
    /// is the likeliest.
    fn add_writer(&mut self, keys: &[Bytes]) -> Bytes {
        for key in keys {
            *self.writers.entry(key.clone()).or_default() += 1;
        }
        let has_queue = |key: &Bytes| self.by_key.contains_key(key);
        let hottest = keys.iter().rev().max_by_key(|key| (self.writers[*key], has_queue(key)));
        let own = hottest.filter(|key| has_queue(key) || self.by_key.len() < CONTENDED_KEYS_MAX);
        own.unwrap_or(&OTHER_KEYS).clone()
    }

    /// Returns whether the key needs a task.
    fn add(&mut self, key: &Bytes, txn: WaitingTxn) -> Result<bool, KeyspaceError> {
        let is_new = !self.by_key.contains_key(key);
        let queue = self.by_key.entry(key.clone()).or_default();
        if queue.len() >= LOCK_QUEUE_MAX {
            return Err(KeyspaceError::TooManyRequests);
        }
        queue.push_back(txn);
        Ok(is_new)
    }

    /// Removes a transaction; `false` if it has begun.
    fn withdraw(&mut self, key: &Bytes, response: &oneshot::Receiver<WriteAnswer>) -> bool {
        self.by_key.get_mut(key).is_some_and(|queue| {
            let position = queue.iter().position(|txn| txn.response.is_connected_to(response));
            position.and_then(|position| queue.remove(position)).is_some()
        })
    }

    /// The oldest transaction, and the next ones for the same shards while they fit.
    fn take(&mut self, key: &Bytes, weight_max: usize) -> Vec<WaitingTxn> {
        let queue = self.by_key.entry(key.clone()).or_default();
        queue.retain(|txn| !txn.response.is_canceled());
        let mut batch = Vec::from_iter(queue.pop_front());
        let mut room = batch.first().and_then(|first| weight_max.checked_sub(first.weight?));
        let mut position = 0;
        while let (Some(left), Some(txn)) = (room, queue.get(position)) {
            let first = &batch[0];
            if Arc::ptr_eq(&txn.table, &first.table) && txn.parts.each().keys().eq(first.parts.each().keys()) {
                room = txn.weight.and_then(|weight| left.checked_sub(weight));
                batch.extend(room.and_then(|_| queue.remove(position)));
            } else {
                position += 1;
            }
        }
        batch
    }
}

pub(crate) struct ContendedKeys<P> {
    platform: P,
    cross_shard: Arc<CrossShard<P>>,
    queues: Mutex<TxnQueues>,
}

impl<P: Platform> ContendedKeys<P> {
    pub(super) fn new(layer: &RequestLayer<P>) -> Self {
        Self {
            platform: layer.platform.clone(),
            cross_shard: Arc::clone(&layer.cross_shard),
            queues: Mutex::default(),
        }
    }

    fn queues(&self) -> MutexGuard<'_, TxnQueues> {
        self.queues.lock()
    }

    /// Runs a transaction whose deadline is `end`: at once, unless contention is known.
    pub(super) async fn write(
        self: &Arc<Self>,
        table: Arc<RouteTable>,
        parts: Parts,
        order: Order,
        end: Now,
    ) -> WriteAnswer {
        let keys = written_keys(parts.whole());
        let is_contended = |key: &Bytes| order == Order::InTurn || self.queues().by_key.contains_key(key);
        if !keys.iter().any(is_contended) {
            return self.cross_shard.write(table, parts, order, end).await;
        }
        let (response, mut responded) = oneshot::channel();
        let txn = WaitingTxn {
            weight: parts.batch_weight(),
            table,
            parts,
            end,
            response,
        };
        let (needs_task, key) = {
            let mut queues = self.queues();
            let key = queues.add_writer(&keys);
            (queues.add(&key, txn), key)
        };
        let _writer = WriterGuard {
            queues: &self.queues,
            keys,
        };
        if needs_task? {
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
            let batch = {
                let mut queues = self.queues();
                let batch = queues.take(&key, BATCH_WEIGHT_MAX);
                if batch.is_empty() && pauses == 0 {
                    queues.by_key.remove(&key);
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
        let table = Arc::new(RouteTable::all(&map).remove(&KeyspaceId::FIRST).unwrap());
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
    fn writers_meet_at_their_common_key_and_the_number_of_queues_is_bounded() {
        let queues = Mutex::new(TxnQueues::default());
        let mut guards = Vec::new();
        let mut queue_of = |keys: [String; 2]| {
            let (mut locked, keys) = (queues.lock(), keys.map(Bytes::from).to_vec());
            let key = locked.add_writer(&keys);
            locked.by_key.entry(key.clone()).or_default();
            guards.push(WriterGuard { queues: &queues, keys });
            key
        };
        assert_eq!(
            [0, 1, 2].map(|client| queue_of([format!("a{client}"), "x".into()])),
            ["a0", "x", "x"]
        );
        for client in 2..2 * CONTENDED_KEYS_MAX {
            let key = queue_of([format!("b{client}"), format!("y{client}")]);
            assert_eq!(key == OTHER_KEYS, client >= CONTENDED_KEYS_MAX);
        }
        drop(guards);
        assert!(queues.lock().writers.is_empty());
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
