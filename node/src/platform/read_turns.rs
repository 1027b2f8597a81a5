//! Whose reads are next on the threads beside those that serve sockets: keyspaces take turns, so one that reads much waits for itself.

use crate::runtime::{LARGE_READS_MAX, SMALL_READS_MAX, THREADS_MAX, WorkerId};
use althing_api::keyspace::KeyspaceError;
use althing_routing::tenants::Share;
use althing_shard::map::KeyspaceId;
use althing_shard::multi_raft::REQUESTS_MAX;
use althing_shard::tenancy::FairQueue;
use althing_store::ops::{KeyRange, Op, Range, Txn};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::sync::oneshot;

/// What a read costs from its beginning on, in microseconds. The rest of its time is known at its end.
const BEGIN_COST: u64 = 100;
const SMALL_TXN_KEYS_MAX: usize = 4;

/// The two have their own turns, so that a key never waits behind lists.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum ReadSize {
    Small,
    Large,
}

impl ReadSize {
    pub(crate) fn of_range(range: &Range) -> Self {
        if matches!(range.keys, KeyRange::Single(_)) {
            Self::Small
        } else {
            Self::Large
        }
    }

    pub(crate) fn of_txn(txn: &Txn) -> Self {
        let is_key = |op: &Op| matches!(op, Op::Range(range) if Self::of_range(range) == Self::Small);
        let is_small = txn.compares.len() + txn.success.len() + txn.failure.len() <= SMALL_TXN_KEYS_MAX
            && txn
                .compares
                .iter()
                .all(|compare| matches!(compare.keys, KeyRange::Single(_)))
            && txn.success.iter().chain(&txn.failure).all(is_key);
        if is_small { Self::Small } else { Self::Large }
    }
}

/// The turns of all threads.
pub(crate) struct ReadTurns {
    /// Of each thread that serves sockets, because each has its own threads for reads. The first ones are for all others.
    of_threads: Vec<[Arc<Turns>; 2]>,
}

impl Default for ReadTurns {
    fn default() -> Self {
        Self {
            of_threads: (0..=THREADS_MAX)
                .map(|_| [SMALL_READS_MAX, LARGE_READS_MAX].map(Turns::new))
                .collect(),
        }
    }
}

impl ReadTurns {
    /// Waits until a read may begin that this thread has asked for.
    ///
    /// # Errors
    /// `TooManyRequests` if too many reads of the keyspace wait.
    pub(crate) async fn begin(&self, share: Share, size: ReadSize) -> Result<Turn, KeyspaceError> {
        let thread = WorkerId::here().map_or(0, |WorkerId(worker)| worker + 1);
        Turns::begin(&self.of_threads[thread][size as usize], share).await
    }
}

/// The reads of one thread.
struct Turns(Mutex<Reads>);

#[derive(Default)]
struct Reads {
    running_max: usize,
    running: BTreeMap<KeyspaceId, usize>,
    waiting: FairQueue<(Share, oneshot::Sender<Turn>)>,
}

/// Whether another read of a keyspace may begin beside those that run. One keyspace leaves a quarter of the turns.
fn may_begin(running: &BTreeMap<KeyspaceId, usize>, max: usize, keyspace: KeyspaceId) -> bool {
    let of_one = running.get(&keyspace).copied().unwrap_or_default();
    of_one < max - max / 4 && running.values().sum::<usize>() < max
}

impl Reads {
    fn begin(&mut self, share: Share) {
        *self.running.entry(share.keyspace).or_default() += 1;
        self.waiting.charge(share.keyspace, share.weight, BEGIN_COST);
    }

    fn end(&mut self, share: Share, began: Instant) {
        if let Some(running) = self.running.get_mut(&share.keyspace) {
            *running -= 1;
        }
        self.running.retain(|_, running| *running > 0);
        let micros = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.waiting
            .charge(share.keyspace, share.weight, micros.saturating_sub(BEGIN_COST));
    }

    /// The next read that can begin now.
    fn next(&mut self) -> Option<(Share, oneshot::Sender<Turn>)> {
        loop {
            let running = &self.running;
            let (_, (share, tell)) = self
                .waiting
                .pop(|keyspace| may_begin(running, self.running_max, keyspace))?;
            // Its client may have gone.
            if !tell.is_closed() {
                self.begin(share);
                return Some((share, tell));
            }
        }
    }
}

impl Turns {
    fn new(running_max: usize) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Reads {
            running_max,
            ..Reads::default()
        })))
    }

    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn begin(turns: &Arc<Self>, share: Share) -> Result<Turn, KeyspaceError> {
        let turn = {
            let mut reads = turns.reads();
            if may_begin(&reads.running, reads.running_max, share.keyspace) {
                reads.begin(share);
                return Ok(Turn::new(turns, share));
            }
            if reads.waiting.len_of(share.keyspace) >= REQUESTS_MAX {
                return Err(KeyspaceError::TooManyRequests);
            }
            let (tell, turn) = oneshot::channel();
            reads.waiting.push(share.keyspace, (share, tell));
            turn
        };
        // The other end is dropped with the node only.
        turn.await.map_err(|_| KeyspaceError::Stopped)
    }
}

/// A read that may run; it counts until this is dropped.
pub(crate) struct Turn {
    turns: Arc<Turns>,
    share: Share,
    began: Instant,
}

impl Turn {
    fn new(turns: &Arc<Turns>, share: Share) -> Self {
        Self {
            turns: Arc::clone(turns),
            share,
            began: Instant::now(),
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.turns.reads().end(self.share, self.began);
        loop {
            // Not with the lock held: if the client goes just now, its turn is dropped here.
            let next = self.turns.reads().next();
            let Some((share, tell)) = next else { return };
            let _ = tell.send(Self::new(&self.turns, share));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::Pin;
    use std::task::{Context, Poll, Waker};

    const LONG_READS_MAX: usize = 20;
    const LONG_READS_OF_ONE_MAX: usize = 15;

    type Begin<'a> = Pin<Box<dyn Future<Output = Result<Turn, KeyspaceError>> + 'a>>;

    fn share(keyspace: u32) -> Share {
        Share {
            keyspace: KeyspaceId(keyspace),
            weight: 100,
        }
    }

    fn poll(begin: &mut Begin<'_>) -> Option<Turn> {
        match begin.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(turn) => Some(turn.unwrap()),
            Poll::Pending => None,
        }
    }

    #[test]
    fn a_keyspace_that_reads_much_leaves_room_for_others() {
        let turns = Turns::new(LONG_READS_MAX);
        let begin = |keyspace| -> Begin<'_> { Box::pin(Turns::begin(&turns, share(keyspace))) };
        let mut busy: Vec<Turn> = (0..LONG_READS_OF_ONE_MAX).filter_map(|_| poll(&mut begin(1))).collect();
        assert_eq!(busy.len(), LONG_READS_OF_ONE_MAX);
        let mut waits: Vec<Begin<'_>> = (0..3).map(|_| begin(1)).collect();
        assert!(waits.iter_mut().all(|wait| poll(wait).is_none()));
        let others: Vec<Turn> = (0..9).filter_map(|_| poll(&mut begin(2))).collect();
        assert_eq!(others.len(), LONG_READS_MAX - LONG_READS_OF_ONE_MAX);

        // A read that is not waited for any more takes no turn.
        drop(waits.remove(0));
        busy.pop();
        assert!(poll(&mut waits[0]).is_some_and(|turn| turn.share == share(1)));
        drop(waits);
        drop((busy, others));
        let left = turns.reads();
        assert!(left.running.is_empty() && left.waiting.is_empty());
    }

    #[test]
    fn of_those_that_wait_the_keyspace_that_has_read_least_is_next() {
        let turns = Turns::new(LONG_READS_MAX);
        let begin = |keyspace| -> Begin<'_> { Box::pin(Turns::begin(&turns, share(keyspace))) };
        let mut running: Vec<Turn> = (1..=LONG_READS_MAX as u32)
            .filter_map(|keyspace| poll(&mut begin(keyspace % 2)))
            .collect();
        assert_eq!(running.len(), LONG_READS_MAX);
        let mut busy: Vec<Begin<'_>> = (0..5).map(|_| begin(1)).collect();
        assert!(busy.iter_mut().all(|wait| poll(wait).is_none()));
        let mut quiet = begin(7);
        assert!(poll(&mut quiet).is_none());
        // Neither has read anything while others waited. So one turn goes to each.
        running.truncate(LONG_READS_MAX - 2);
        assert!(poll(&mut quiet).is_some());
    }
}
