//! Lets so much work run at a time. Of what waits, that of the keyspace whose work has taken least time is next.

use althing_api::keyspace::KeyspaceError;
use althing_routing::limits::tenants::Share;
use althing_shard::map::KeyspaceId;
use althing_shard::multi_raft::REQUESTS_MAX;
use althing_shard::tenancy::FairQueue;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::oneshot;

/// What a unit costs from its beginning on, in microseconds. The rest of its time is known at its end.
const BEGIN_COST: u64 = 100;

/// Work counts in units, and begins while any is free.
pub(super) struct Turns(Mutex<TurnQueue>);

#[derive(Default)]
struct TurnQueue {
    running_max: usize,
    running: BTreeMap<KeyspaceId, usize>,
    running_sum: usize,
    waiting: FairQueue<(Share, usize, oneshot::Sender<Turn>)>,
}

/// One keyspace leaves a quarter of the units.
fn is_below_share(running: &BTreeMap<KeyspaceId, usize>, max: usize, keyspace: KeyspaceId) -> bool {
    running.get(&keyspace).copied().unwrap_or_default() < max - max / 4
}

impl TurnQueue {
    fn begin(&mut self, share: Share, units: usize) {
        *self.running.entry(share.keyspace).or_default() += units;
        self.running_sum += units;
        self.waiting
            .charge(share.keyspace, share.weight, units as u64 * BEGIN_COST);
    }

    fn end(&mut self, share: Share, units: usize, began: Instant) {
        if let Some(running) = self.running.get_mut(&share.keyspace) {
            *running -= units;
        }
        self.running_sum -= units;
        self.running.retain(|_, running| *running > 0);
        let micros = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
        self.waiting.charge(
            share.keyspace,
            share.weight,
            micros.saturating_sub(BEGIN_COST).saturating_mul(units as u64),
        );
    }

    /// The next work that can begin now.
    fn next(&mut self) -> Option<(Share, usize, oneshot::Sender<Turn>)> {
        while self.running_sum < self.running_max {
            let running = &self.running;
            let (_, (share, units, tell)) = self
                .waiting
                .pop(|keyspace| is_below_share(running, self.running_max, keyspace))?;
            // Its client may have gone.
            if !tell.is_closed() {
                self.begin(share, units);
                return Some((share, units, tell));
            }
        }
        None
    }
}

impl Turns {
    pub(super) fn new(running_max: usize) -> Arc<Self> {
        Arc::new(Self(Mutex::new(TurnQueue {
            running_max,
            ..TurnQueue::default()
        })))
    }

    fn queue(&self) -> MutexGuard<'_, TurnQueue> {
        self.0.lock()
    }

    pub(super) async fn begin(turns: &Arc<Self>, share: Share, units: usize) -> Result<Turn, KeyspaceError> {
        let turn = {
            let mut queue = turns.queue();
            if queue.running_sum < queue.running_max
                && is_below_share(&queue.running, queue.running_max, share.keyspace)
            {
                queue.begin(share, units);
                return Ok(Turn::new(turns, share, units));
            }
            if queue.waiting.len_of(share.keyspace) >= REQUESTS_MAX {
                return Err(KeyspaceError::TooManyRequests);
            }
            let (tell, turn) = oneshot::channel();
            queue.waiting.push(share.keyspace, (share, units, tell));
            turn
        };
        // The other end is dropped with the node only.
        turn.await.map_err(|_| KeyspaceError::Stopped)
    }
}

/// Work that may run; it counts until this is dropped.
pub(crate) struct Turn {
    turns: Arc<Turns>,
    share: Share,
    units: usize,
    began: Instant,
}

impl Turn {
    /// Whether more work of its keyspace waits.
    pub(super) fn is_followed(&self) -> bool {
        self.turns.queue().waiting.len_of(self.share.keyspace) > 0
    }

    fn new(turns: &Arc<Turns>, share: Share, units: usize) -> Self {
        Self {
            turns: Arc::clone(turns),
            share,
            units,
            began: Instant::now(),
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.turns.queue().end(self.share, self.units, self.began);
        loop {
            // Not with the lock held: if the client goes just now, its turn is dropped here.
            let next = self.turns.queue().next();
            let Some((share, units, tell)) = next else { return };
            let _ = tell.send(Self::new(&self.turns, share, units));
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
        let begin = |keyspace| -> Begin<'_> { Box::pin(Turns::begin(&turns, share(keyspace), 1)) };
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
        let left = turns.queue();
        assert!(left.running.is_empty() && left.waiting.is_empty());
    }

    #[test]
    fn of_those_that_wait_the_keyspace_that_has_read_least_is_next() {
        let turns = Turns::new(LONG_READS_MAX);
        let begin = |keyspace| -> Begin<'_> { Box::pin(Turns::begin(&turns, share(keyspace), 1)) };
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
