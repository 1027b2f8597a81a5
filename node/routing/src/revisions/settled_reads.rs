//! Linearizable reads of one shard among several, from this member's own replica.
//!
//! A replica does not know by itself which revisions it lacks. Its shard's leader may hold a command back whose revision
//! is smaller than one that a client has seen from another shard. So the sequencer names its newest revision, and then
//! the shard's leader names the entry after which the shard has everything up to there. Once this member has applied
//! that entry, all reads that waited are answered here.
//!
//! A read may use the answers to questions that were asked after the read came. So reads of a shard that come while
//! questions are under way share the next ones. Each shard is asked by itself, also where one member leads several:
//! otherwise a shard that cannot commit would hold up the reads of the others.
//!
//! A busy member first waits for a confirmed revision, and leaves the shard's leader out if its replica has come that far.

use crate::platform::{Platform, PlatformEvent};
use crate::revisions::newest_revision::NewestRevisions;
use crate::rpc::batches::Batches;
use crate::shard_map::ShardMapCache;
use crate::task::{Task, Work};
use crate::watch::{Resolved, Watches};
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::mutant::Mutant;
use althing_shard::map::Sequencer;
use althing_store::KeyspaceError;
use althing_store::ops::Revision;
use futures::channel::oneshot;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Reads that wait for one shard: as many requests as a member lets in.
const WAITING_MAX: usize = althing_shard::multi_raft::REQUESTS_MAX;
/// Shards whose last answer is remembered: more than a member has replicas.
const RESOLVED_MAX: usize = 16_384;
/// Longest wait until this member's replica has what its leader has. That takes some milliseconds, and under full load
/// some tens. If the replica stalls, the shard's leader can answer the reads instead.
const BEHIND_MAX: Duration = Duration::from_millis(500);

/// Everything up to this revision is in the replica, and no client had been told of a newer one. `None`: the replica is
/// too far behind.
type Answer = Result<Option<Revision>, KeyspaceError>;

/// The reads that wait, by shard.
type Queues = BTreeMap<GroupId, Batches<oneshot::Sender<Answer>>>;

/// The reads that wait for replicas of this member.
pub(crate) struct SettledReads<P> {
    platform: P,
    shard_maps: Arc<ShardMapCache<P>>,
    newest: Arc<NewestRevisions<P>>,
    watches: Arc<Watches<P>>,
    queues: Mutex<Queues>,
    /// The last answer of each shard's leader. It is about the log, so it stays true.
    resolved: Mutex<BTreeMap<GroupId, Resolved>>,
}

impl<P: Platform> SettledReads<P> {
    pub(crate) fn new(
        platform: P,
        shard_maps: Arc<ShardMapCache<P>>,
        newest: Arc<NewestRevisions<P>>,
        watches: Arc<Watches<P>>,
    ) -> Self {
        Self {
            platform,
            shard_maps,
            newest,
            watches,
            queues: Mutex::default(),
            resolved: Mutex::default(),
        }
    }

    fn queues(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock()
    }

    /// Waits until this member's replica of a shard has everything that was acknowledged before this was called, and
    /// says up to which revision. `None`: the replica is behind or gone, and the shard's leader must be asked.
    ///
    /// # Errors
    /// `NoLeader` if the shard or the sequencer does not answer now, `TooManyRequests` if too many reads wait.
    pub(crate) async fn upto(self: &Arc<Self>, group: GroupId, replicas: &[MemberId]) -> Answer {
        self.platform.note(PlatformEvent::SettledRead);
        let (told, answer) = oneshot::channel();
        let begins = {
            let mut queues = self.queues();
            let queue = queues.entry(group).or_default();
            queue.set_busy(self.platform.is_busy());
            queue.add(told, replicas, WAITING_MAX)?
        };
        if begins {
            // Others may wait for the answer when this read's client has gone.
            self.platform.spawn(Task(Work::Settle {
                reads: Arc::clone(self),
                group,
            }));
        }
        let upto = answer.await.unwrap_or(Err(KeyspaceError::Stopped))?;
        // The replica may have left this member since. One that came after it is empty.
        Ok(upto.filter(|_| self.watches.replica(group).is_some()))
    }

    /// The reads that wait for the answers to the next questions, and the replicas to ask.
    fn next(&self, group: GroupId) -> Option<(Vec<oneshot::Sender<Answer>>, Vec<MemberId>)> {
        Batches::take_of(&mut self.queues(), group, WAITING_MAX)
    }

    /// Asks until no read waits any more.
    pub(crate) async fn settle_until_answered(&self, group: GroupId) {
        while let Some((waiting, replicas)) = self.next(group) {
            let answer = self.settle(group, &replicas).await;
            for told in waiting {
                // The client may be gone.
                let _ = told.send(answer.clone());
            }
        }
    }

    fn resolved(&self) -> MutexGuard<'_, BTreeMap<GroupId, Resolved>> {
        self.resolved.lock()
    }

    async fn resolve_if_behind(
        &self,
        group: GroupId,
        replicas: &[MemberId],
        sequencer: Option<&Sequencer>,
    ) -> Result<Resolved, KeyspaceError> {
        let revision = self.newest.confirmed(sequencer).await?;
        if let Some(known) = self.resolved().get(&group).filter(|known| known.revision == revision) {
            return Ok(*known);
        }
        // A shard refuses commands at revisions that it has passed, and transactions lock their keys before they get one.
        let index = match self
            .watches
            .replica(group)
            .filter(|store| store.current_revision() >= revision)
        {
            Some(store) => store.applied().position.index,
            None => Box::pin(self.watches.resolve(group, replicas)).await?.0,
        };
        let mut all = self.resolved();
        if all.len() >= RESOLVED_MAX {
            all.clear();
        }
        all.insert(group, Resolved { revision, index });
        Ok(Resolved { revision, index })
    }

    async fn settle(&self, group: GroupId, replicas: &[MemberId]) -> Answer {
        let shard_map = self.shard_maps.current();
        let shard = shard_map.state.shards.get(&group);
        let table = shard.and_then(|shard| shard_map.table(shard.keyspace));
        let sequencer = table.and_then(|table| table.sequencer.as_ref());
        let resolved = if self.platform.is_busy() {
            self.resolve_if_behind(group, replicas, sequencer).await
        } else {
            // It looks up the term that may prove the leadership when `before` awaits it, and not here.
            let resolved = Box::pin(self.newest.before(sequencer, self.watches.resolve(group, replicas))).await;
            resolved.map(|(revision, (index, _))| Resolved { revision, index })
        };
        match resolved {
            Ok(Resolved {
                revision: newest,
                index,
            }) => {
                let has_all =
                    Mutant::SettledUnapplied.active() || self.watches.has_applied(group, index, BEHIND_MAX).await;
                Ok(has_all.then_some(newest))
            }
            Err(KeyspaceError::TooManyRequests) => Err(KeyspaceError::TooManyRequests),
            // Asking changes nothing, so whatever went wrong, the reads may ask again.
            Err(_) => Err(KeyspaceError::NoLeader),
        }
    }
}
