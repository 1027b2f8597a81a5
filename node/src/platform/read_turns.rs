//! Whose reads are next on the threads beside those that serve sockets: keyspaces take turns, so one that reads much waits for itself.

use crate::runtime::{LONG_READS_MAX, LONG_READS_OF_ONE_MAX, THREADS_MAX, WorkerId};
use althing_api::keyspace::KeyspaceError;
use althing_routing::tenants::Share;
use althing_shard::map::KeyspaceId;
use althing_shard::multi_raft::REQUESTS_MAX;
use althing_shard::tenancy::FairQueue;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;
use tokio::sync::oneshot;

/// What a read costs from its beginning on, in microseconds. The rest of its time is known at its end.
const BEGIN_COST: u64 = 100;

/// The turns of all threads.
pub(crate) struct ReadTurns {
    /// Of each thread that serves sockets, because each has its own threads for reads. The first ones are for all others.
    of_threads: Vec<Arc<Turns>>,
}

impl Default for ReadTurns {
    fn default() -> Self {
        Self {
            of_threads: (0..=THREADS_MAX).map(|_| Arc::default()).collect(),
        }
    }
}

impl ReadTurns {
    /// Waits until a read may begin that this thread has asked for.
    ///
    /// # Errors
    /// `TooManyRequests` if too many reads of the keyspace wait.
    pub(crate) async fn begin(&self, share: Share) -> Result<Turn, KeyspaceError> {
        let thread = WorkerId::here().map_or(0, |WorkerId(worker)| worker + 1);
        Turns::begin(&self.of_threads[thread], share).await
    }
}

/// The reads of one thread.
#[derive(Default)]
struct Turns(Mutex<Reads>);

#[derive(Default)]
struct Reads {
    running: BTreeMap<KeyspaceId, usize>,
    waiting: FairQueue<(Share, oneshot::Sender<Turn>)>,
}

/// Whether another read of a keyspace may begin beside those that run.
fn may_begin(running: &BTreeMap<KeyspaceId, usize>, keyspace: KeyspaceId) -> bool {
    let of_one = running.get(&keyspace).copied().unwrap_or_default();
    of_one < LONG_READS_OF_ONE_MAX && running.values().sum::<usize>() < LONG_READS_MAX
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
            let (_, (share, tell)) = self.waiting.pop(|keyspace| may_begin(running, keyspace))?;
            // Its client may have gone.
            if !tell.is_closed() {
                self.begin(share);
                return Some((share, tell));
            }
        }
    }
}

impl Turns {
    fn reads(&self) -> MutexGuard<'_, Reads> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn begin(turns: &Arc<Self>, share: Share) -> Result<Turn, KeyspaceError> {
        let turn = {
            let mut reads = turns.reads();
            if may_begin(&reads.running, share.keyspace) {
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
        let turns = Arc::<Turns>::default();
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
        let turns = Arc::<Turns>::default();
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
