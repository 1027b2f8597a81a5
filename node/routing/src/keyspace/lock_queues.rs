//! Requests that wait at this member until cross-shard transactions release their keys. `althing_shard::txn::LockQueue`
//! decides which goes next.

use crate::platform::Env;
use crate::queue::within;
use althing_raft::ids::{GroupId, Now};
use althing_shard::txn::{Holder, LockAges, LockQueue, QueuePosition};
use althing_store::ops::{Command, OpError, ShardCommand, TxnId};
use althing_store::{Mvcc, Need, StateStore};
use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The queues of all shards that have a replica here.
#[derive(Default)]
pub struct LockQueues(RwLock<BTreeMap<GroupId, Arc<Mutex<Waiting>>>>);

/// What waits at one shard, and how old its transactions are.
#[derive(Default)]
struct Waiting {
    queue: LockQueue,
    told: BTreeMap<QueuePosition, oneshot::Sender<()>>,
    prepared: LockAges,
    decided: LockAges,
}

/// How waiting ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum WaitOutcome {
    /// The keys are free: go.
    Go,
    /// It took too long, or the transaction was given up. The last lock that was met, if it is known.
    Over(Option<Holder>),
}

/// A request's place in a queue, which it leaves when this is dropped.
pub(crate) struct QueueGuard<S: StateStore> {
    waiting: Arc<Mutex<Waiting>>,
    store: Arc<Mvcc<S>>,
    place: QueuePosition,
    told: oneshot::Receiver<()>,
    met: Option<Holder>,
}

fn lock(waiting: &Mutex<Waiting>) -> MutexGuard<'_, Waiting> {
    waiting.lock()
}

impl Waiting {
    /// Tells those whose turn it is.
    fn go<S: StateStore>(&mut self, store: &Mvcc<S>) {
        if self.queue.is_empty() {
            return;
        }
        let refuses = store.drained().is_some() || store.sealed().is_some();
        for place in self.queue.go(refuses, |need| store.in_the_way(need)) {
            if let Some(tell) = self.told.remove(&place) {
                // A request that has just gone leaves the queue by itself.
                let _ = tell.send(());
            }
        }
    }
}

impl LockQueues {
    fn known(&self, group: GroupId) -> Option<Arc<Mutex<Waiting>>> {
        let all = self.0.read();
        all.get(&group).cloned()
    }

    fn of(&self, group: GroupId) -> Arc<Mutex<Waiting>> {
        self.known(group).unwrap_or_else(|| {
            let mut all = self.0.write();
            Arc::clone(all.entry(group).or_default())
        })
    }

    /// The group has left this member.
    pub fn forget(&self, group: GroupId) {
        self.0.write().remove(&group);
    }

    /// The shard's locks may have changed.
    pub fn changed<S: StateStore>(&self, group: GroupId, store: &Mvcc<S>) {
        if let Some(waiting) = self.known(group) {
            lock(&waiting).go(store);
        }
    }

    /// A command that does not wait has come to a shard, and may go into its log unless this refuses it.
    ///
    /// # Errors
    /// `Locked`, if it would overtake others that wait for the same keys.
    pub(crate) fn pass(&self, group: GroupId, command: &Command) -> Result<(), OpError> {
        let Some(waiting) = self.known(group) else {
            return Ok(());
        };
        let mut waiting = lock(&waiting);
        match command {
            Command::Shard(ShardCommand::Prepare { .. }) => match waiting.queue.refuses(command) {
                Some((txn, coordinator)) => Err(OpError::Locked { txn, coordinator }),
                None => Ok(()),
            },
            Command::Shard(ShardCommand::Finish { txn, .. }) => {
                if let Some(place) = waiting.queue.cancel(*txn) {
                    waiting.told.remove(&place);
                }
                Ok(())
            }
            Command::Put(_) | Command::Delete(_) | Command::Txn(_) | Command::Compact(_) | Command::Shard(_) => Ok(()),
        }
    }

    /// Whether a request waits at a shard.
    #[must_use]
    pub(crate) fn any_waits(&self, group: GroupId) -> bool {
        self.known(group)
            .is_some_and(|waiting| !lock(&waiting).queue.is_empty())
    }

    fn stand<S: StateStore>(
        &self,
        group: GroupId,
        store: &Arc<Mvcc<S>>,
        join: impl FnOnce(&mut LockQueue) -> Option<QueuePosition>,
    ) -> Option<QueueGuard<S>> {
        let waiting = self.of(group);
        let (tell, told) = oneshot::channel();
        let place = {
            let mut waiting = lock(&waiting);
            let place = join(&mut waiting.queue)?;
            waiting.told.insert(place, tell);
            waiting.go(store);
            place
        };
        Some(QueueGuard {
            waiting,
            store: Arc::clone(store),
            place,
            told,
            met: None,
        })
    }

    /// A command joins the queue of a shard; `None` if that is full.
    #[must_use]
    pub(crate) fn join<S: StateStore>(
        &self,
        group: GroupId,
        store: &Arc<Mvcc<S>>,
        command: &Command,
    ) -> Option<QueueGuard<S>> {
        self.stand(group, store, |queue| queue.join(command))
    }

    /// A read waits for the end of these transactions; `None` if too many wait.
    #[must_use]
    pub(crate) fn join_read<S: StateStore>(
        &self,
        group: GroupId,
        store: &Arc<Mvcc<S>>,
        ended: BTreeSet<TxnId>,
    ) -> Option<QueueGuard<S>> {
        let need = Need {
            ended,
            ..Need::default()
        };
        self.stand(group, store, |queue| queue.join_read(need))
    }

    /// The ages of the oldest transaction that is prepared in a shard, and of the oldest decision that it keeps.
    #[must_use]
    pub fn ages<S: StateStore>(
        &self,
        now: Now,
        group: GroupId,
        store: &Mvcc<S>,
    ) -> (Option<Duration>, Option<Duration>) {
        if store.transactions() == 0 && self.known(group).is_none() {
            return (None, None);
        }
        let waiting = self.of(group);
        let mut waiting = lock(&waiting);
        waiting.prepared.see(now, &store.prepared());
        let decided: Vec<Holder> = store.decided().into_iter().map(|(txn, _)| (txn, group)).collect();
        waiting.decided.see(now, &decided);
        (waiting.prepared.oldest(now), waiting.decided.oldest(now))
    }

    /// Transactions that have been prepared in a shard for so long.
    #[must_use]
    pub(crate) fn older_than<S: StateStore>(
        &self,
        now: Now,
        age: Duration,
        group: GroupId,
        store: &Mvcc<S>,
    ) -> Vec<Holder> {
        let _ = self.ages(now, group, store);
        self.known(group)
            .map_or_else(Vec::new, |waiting| lock(&waiting).prepared.older_than(now, age))
    }
}

impl<S: StateStore> QueueGuard<S> {
    /// Waits until it is this request's turn.
    pub(crate) async fn turn(&mut self, env: &impl Env, wait: Duration) -> WaitOutcome {
        match within(&mut self.told, env.sleep(wait)).await {
            Some(Ok(())) => WaitOutcome::Go,
            Some(Err(_)) | None => WaitOutcome::Over(lock(&self.waiting).queue.leave(self.place).or(self.met)),
        }
    }

    /// It went, and met another lock: it waits again, at its old place.
    pub(crate) fn refused(&mut self, by: Holder) {
        let (tell, told) = oneshot::channel();
        self.told = told;
        self.met = Some(by);
        let mut waiting = lock(&self.waiting);
        waiting.queue.refused(self.place, by);
        waiting.told.insert(self.place, tell);
        waiting.go(&self.store);
    }
}

impl<S: StateStore> Drop for QueueGuard<S> {
    fn drop(&mut self) {
        let mut waiting = lock(&self.waiting);
        waiting.queue.leave(self.place);
        waiting.told.remove(&self.place);
        waiting.go(&self.store);
    }
}
