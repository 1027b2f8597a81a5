//! The newest revision of a sequenced keyspace, for all reads of this member that wait for it.
//!
//! A read may use the answer to any question that was asked after the read came, so those that come while a question is
//! under way share the next one.
//!
//! There are two kinds. The sequencer's leader answers the first one at once: with that revision the read goes on to
//! its shard. The second one makes sure that this leader had not been replaced, while the shard works. It is not needed
//! if the first one proves that already, as with three replicas and another member's question.

use crate::platform::Platform;
use crate::rpc::batches::Batches;
use crate::rpc::message::{Newest, ShardRequest, ShardResponse};
use crate::rpc::shard_client::ShardClient;
use crate::task::{Task, Work};
use althing_raft::ids::{GroupId, MemberId};
use althing_raft::mutant::Mutant;
use althing_shard::map::Sequencer;
use althing_store::KeyspaceError;
use althing_store::ops::Revision;
use futures::channel::oneshot;
use futures::future::try_join;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Reads that wait for one sequencer: as many requests as a member lets in.
const WAITING_MAX: usize = althing_shard::multi_raft::REQUESTS_MAX;
/// Longest time that a sequencer may take. The read then asks again until its own deadline.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

type Answer = Result<Newest, KeyspaceError>;

/// Asks sequencers for their newest revisions.
pub(crate) struct NewestRevisions<P> {
    platform: P,
    shard_client: Arc<ShardClient<P>>,
    /// Two for each keyspace that was ever read here: a handful.
    queues: Mutex<BTreeMap<Question, Queue>>,
}

/// Which sequencer, and whether it must be confirmed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Question {
    group: GroupId,
    confirmed: bool,
}

/// The reads that wait for the answer to one question.
#[derive(Default)]
struct Queue {
    waiting: Batches<oneshot::Sender<Answer>>,
    /// The last answer.
    known: Revision,
}

impl<P: Platform> NewestRevisions<P> {
    pub(crate) fn new(platform: P, shard_client: Arc<ShardClient<P>>) -> Self {
        Self {
            platform,
            shard_client,
            queues: Mutex::default(),
        }
    }

    fn queues(&self) -> MutexGuard<'_, BTreeMap<Question, Queue>> {
        self.queues.lock()
    }

    /// A revision at or above every one that a client had been told of when this was called.
    ///
    /// # Errors
    /// `NoLeader` if the sequencer does not answer now, `TooManyRequests` if too many reads wait for it.
    pub(crate) async fn confirmed(self: &Arc<Self>, sequencer: Option<&Sequencer>) -> Result<Revision, KeyspaceError> {
        Ok(self.ask(sequencer, true).await?.revision)
    }

    /// The same, unless the sequencer's leader had been replaced: then other members may have been told of newer ones.
    ///
    /// # Errors
    /// As of `confirmed`.
    pub(crate) async fn unconfirmed(
        self: &Arc<Self>,
        sequencer: Option<&Sequencer>,
    ) -> Result<Revision, KeyspaceError> {
        Ok(self.ask(sequencer, false).await?.revision)
    }

    /// The newest revision from before some work begins, and the result of that work. No client had been told of a newer
    /// one when this was called: that is confirmed at once, or while the work goes on.
    ///
    /// The work asks a shard's leader. That must confirm, after the revision is known, that it still leads: a leader that
    /// was replaced by then does not know what its successor has written up to there. So the work may begin only when it is
    /// awaited.
    ///
    /// # Errors
    /// As of `confirmed`, or of the work.
    pub(crate) async fn before<T>(
        self: &Arc<Self>,
        sequencer: Option<&Sequencer>,
        work: impl Future<Output = Result<T, KeyspaceError>>,
    ) -> Result<(Revision, T), KeyspaceError> {
        let first = self.ask(sequencer, false).await?;
        if first.confirmed && !Mutant::HeaderAfterRead.active() {
            return Ok((first.revision, work.await?));
        }
        let (done, second) = try_join(work, self.ask(sequencer, true)).await?;
        if first.term != second.term {
            // The sequencer's next leader may have given out more revisions by then.
            return Err(KeyspaceError::NoLeader);
        }
        let newest = if Mutant::HeaderAfterRead.active() {
            second
        } else {
            first
        };
        Ok((newest.revision, done))
    }

    /// The newest revision that this member has heard of, without a message.
    pub(crate) fn known(&self, sequencer: Option<&Sequencer>) -> Revision {
        let Some(Sequencer { group, .. }) = sequencer else {
            return Revision(0);
        };
        let queues = self.queues();
        let known = [false, true].map(|confirmed| {
            let question = Question {
                group: *group,
                confirmed,
            };
            queues.get(&question).map(|queue| queue.known).unwrap_or_default()
        });
        known[0].max(known[1])
    }

    async fn ask(self: &Arc<Self>, sequencer: Option<&Sequencer>, confirmed: bool) -> Answer {
        let Sequencer { group, replicas } = sequencer.ok_or(KeyspaceError::NoLeader)?;
        let question = Question {
            group: *group,
            confirmed,
        };
        let (told, answer) = oneshot::channel();
        let begins = {
            let mut queues = self.queues();
            let queue = queues.entry(question).or_default();
            queue.waiting.set_busy(self.platform.is_busy());
            queue.waiting.add(told, replicas, WAITING_MAX)?
        };
        if begins {
            // Others may wait for the answer when this read's client has gone.
            self.platform.spawn(Task(Work::Question {
                newest: Arc::clone(self),
                question,
            }));
        }
        answer.await.unwrap_or(Err(KeyspaceError::Stopped))
    }

    /// The reads that wait for the answer to a question, and the replicas to ask.
    fn next(&self, question: Question) -> Option<(Vec<oneshot::Sender<Answer>>, Vec<MemberId>)> {
        self.queues().entry(question).or_default().waiting.take(WAITING_MAX)
    }

    /// Asks until no read waits any more.
    pub(crate) async fn ask_until_answered(&self, question: Question) {
        let Question { group, confirmed } = question;
        while let Some((waiting, replicas)) = self.next(question) {
            let ask = ShardRequest::Newest {
                group,
                confirmed,
                // Looked up now, when all of these reads have come.
                witness: self.platform.witness(group),
            };
            let answer = match self.shard_client.ask(group, &replicas, &ask, ANSWER_TIMEOUT).await {
                Ok(ShardResponse::Newest(newest)) => {
                    let mut queues = self.queues();
                    let known = &mut queues.entry(question).or_default().known;
                    *known = newest.revision.max(*known);
                    Ok(newest)
                }
                Err(KeyspaceError::TooManyRequests) => Err(KeyspaceError::TooManyRequests),
                // Asking changes nothing, so whatever went wrong, the read may ask again.
                Ok(
                    ShardResponse::Answer(_)
                    | ShardResponse::Failure(_)
                    | ShardResponse::Stamp(_)
                    | ShardResponse::Control(_)
                    | ShardResponse::Lease(_)
                    | ShardResponse::Watch(_)
                    | ShardResponse::Batch(_)
                    | ShardResponse::Hash(_),
                )
                | Err(_) => Err(KeyspaceError::NoLeader),
            };
            for told in waiting {
                // The client may be gone.
                let _ = told.send(answer.clone());
            }
        }
    }
}
