//! Allocates revisions from the sequencers that this member leads: the I/O around `althing_shard::sequencer`, which
//! decides.

use crate::platform::Platform;
use crate::queue::{Queue, Serving, TaskQueue};
use crate::replicas::encoding::encoded;
use crate::replicas::local::{LocalReplicas, failed};
use crate::rpc::message::Newest;
use crate::task::{Task, Work};
use althing_raft::ids::{GroupId, Term};
use althing_raft::io::{RequestId, Witness};
use althing_raft::mutant::Mutant;
use althing_raft::roster::Footprint;
use althing_shard::sequencer::{self, CEILING_KEY, CEILING_STEP, Input, Output, Sequencer, parse_ceiling};
use althing_store::ops::{Command, KeyRange, OpResult, Range, Revision, Txn};
use althing_store::{KeyspaceError, Mvcc, StateStore};
use bytes::Bytes;
use futures::channel::oneshot;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Asks that wait for one sequencer's turn: a few for each shard of a large keyspace.
const ASKS_MAX: usize = 8_192;

type Told = oneshot::Sender<Result<Revision, KeyspaceError>>;

pub(crate) enum SequencerRequest {
    /// So many revisions; of 0, the last one. And the member that asks.
    Stamps(u32, Witness, Told),
    /// Nothing up to here is to be given out.
    Above(Revision, Told),
}

/// All sequencers of a member.
pub(crate) struct Sequencers<P> {
    platform: P,
    local: LocalReplicas<P>,
    seats: Mutex<BTreeMap<GroupId, TaskQueue<SequencerRequest>>>,
    /// The newest revision that each sequencer here has given out, and the term. Written before a client hears of a
    /// revision.
    given_out: Mutex<BTreeMap<GroupId, (Term, Revision)>>,
}

/// One sequencer.
#[derive(Default)]
struct RunningSequencer {
    core: Sequencer,
    /// The term in which it counts.
    term: Option<Term>,
    waiting: BTreeMap<RequestId, Told>,
    last_request: u64,
}

/// Up to where a sequencer may have given out; `None` if it was not started, or is none.
pub(crate) fn ceiling<S: StateStore>(store: &Mvcc<S>) -> Option<Revision> {
    let key = Range::of(KeyRange::Single(Bytes::from_static(CEILING_KEY)));
    let (_, found) = store.range(&key).ok()?.ok()?;
    parse_ceiling(&found.kvs.first()?.value)
}

impl<P: Platform> Sequencers<P> {
    pub(crate) fn new(platform: P, local: LocalReplicas<P>) -> Self {
        Self {
            platform,
            local,
            seats: Mutex::default(),
            given_out: Mutex::default(),
        }
    }

    /// Gives out so many revisions and says the first; of 0, the last one given out so far.
    ///
    /// # Errors
    /// If this member does not lead the sequencer, or it was not started.
    pub(crate) async fn stamp(
        self: &Arc<Self>,
        group: GroupId,
        count: u32,
        witness: Witness,
    ) -> Result<Revision, KeyspaceError> {
        self.ask(group, |told| SequencerRequest::Stamps(count, witness, told))
            .await
    }

    /// The newest revision given out. With `confirmed`, a majority has said later than now that this member leads the
    /// sequencer. Without, the answer is good if it is confirmed all the same, because the request proves it, or if a
    /// later one that is confirmed names the same term.
    ///
    /// # Errors
    /// If this member does not lead the sequencer, or it was not started.
    pub(crate) async fn newest(
        self: &Arc<Self>,
        group: GroupId,
        confirmed: bool,
        witness: Witness,
    ) -> Result<Newest, KeyspaceError> {
        if self.given_out(group).is_err() {
            // It has not counted in this term yet.
            self.stamp(group, 0, witness).await?;
        }
        let proven = self.led_when_asked(group, witness);
        let led = match proven {
            Some(term) => Some(term),
            None if confirmed => self.confirmed(group).await,
            None => self.local.led_term(group).ok(),
        };
        let given_out = self.given_out(group).ok();
        let (term, revision) = given_out
            .filter(|(term, _)| led == Some(*term))
            .ok_or(KeyspaceError::NotLeader)?;
        Ok(Newest {
            revision,
            term,
            confirmed: confirmed || proven.is_some(),
        })
    }

    /// The term in which this member led a sequencer when it was asked, if the request proves that it did.
    fn led_when_asked(&self, group: GroupId, witness: Witness) -> Option<Term> {
        let soft = self.platform.soft(group)?;
        soft.led_when_asked(self.platform.me(), witness).then_some(soft.term)
    }

    fn given_out(&self, group: GroupId) -> Result<(Term, Revision), KeyspaceError> {
        let leads = self.local.led_term(group)?;
        let given_out = self.given_out.lock();
        let known = given_out.get(&group).filter(|(term, _)| *term == leads);
        known.copied().ok_or(KeyspaceError::NotLeader)
    }

    fn publish(&self, group: GroupId, core: &Sequencer) {
        match core.newest() {
            Some(newest) => {
                let mut given_out = self.given_out.lock();
                given_out.insert(group, newest);
            }
            None => self.forget(group),
        }
    }

    fn forget(&self, group: GroupId) {
        let mut given_out = self.given_out.lock();
        given_out.remove(&group);
    }

    /// Lets a sequencer begin, or go on, above a revision. Of several, the largest counts.
    ///
    /// # Errors
    /// If this member does not lead it, or there is no quorum.
    pub(crate) async fn start(self: &Arc<Self>, group: GroupId, above: Revision) -> Result<(), KeyspaceError> {
        self.ask(group, |told| SequencerRequest::Above(above, told))
            .await
            .map(|_| ())
    }

    async fn ask(
        self: &Arc<Self>,
        group: GroupId,
        make: impl FnOnce(Told) -> SequencerRequest,
    ) -> Result<Revision, KeyspaceError> {
        self.local.led_term(group)?;
        let (told, answer) = oneshot::channel();
        if !self.seat(group).try_push(make(told), ASKS_MAX) {
            return Err(KeyspaceError::TooManyRequests);
        }
        answer.await.unwrap_or(Err(KeyspaceError::Stopped))
    }

    fn seat(self: &Arc<Self>, group: GroupId) -> Arc<Queue<SequencerRequest>> {
        let mut seats = self.seats.lock();
        seats.retain(|group, _| self.local.has(*group));
        let seat = seats.entry(group).or_insert_with(|| {
            let asks = Arc::new(Queue::default());
            self.platform.spawn(Task(Work::Sequencer {
                sequencers: Arc::clone(self),
                group,
                asks: Arc::clone(&asks),
            }));
            TaskQueue(asks)
        });
        Arc::clone(&seat.0)
    }

    /// Answers everything that has come together, and then what came meanwhile.
    pub(crate) async fn serve(&self, group: GroupId, asks: &Queue<SequencerRequest>) {
        let _serving = Serving(asks);
        let mut seat = RunningSequencer::default();
        while let Some(batch) = asks.all().await {
            let mut inputs = Vec::new();
            for ask in batch {
                match ask {
                    SequencerRequest::Stamps(count, witness, told) => {
                        seat.last_request += 1;
                        let request = RequestId(seat.last_request);
                        seat.waiting.insert(request, told);
                        let led_in = self.led_when_asked(group, witness);
                        inputs.push(Input::Request { request, count, led_in });
                    }
                    SequencerRequest::Above(above, told) => {
                        let lifted = self.lift(group, above).await;
                        // What it knew of the ceiling may be too old.
                        seat.term = None;
                        self.forget(group);
                        // The scheduler reads the row in any case.
                        let _ = told.send(lifted.map(|()| above));
                    }
                }
            }
            self.turn(group, &mut seat, inputs).await;
            // A turn answers all requests. One that were left would get an error.
            seat.waiting.clear();
        }
    }

    /// One turn of the core, with all that follows from it.
    async fn turn(&self, group: GroupId, seat: &mut RunningSequencer, inputs: Vec<Input>) {
        let elected = match self.local.led_term(group) {
            Err(_) => Some(Input::Deposed),
            Ok(term) if seat.term == Some(term) && seat.core.is_counting() => None,
            Ok(term) => Some(self.elected(group, seat, term).await),
        };
        let mut out = Vec::new();
        seat.core.turn(elected.into_iter().chain(inputs), &mut out);
        self.publish(group, &seat.core);
        let mut todo = VecDeque::from(out);
        while let Some(output) = todo.pop_front() {
            let input = match output {
                Output::Answer { request, first } => {
                    if let Some(told) = seat.waiting.remove(&request) {
                        // The caller may be gone; its revisions stay unused.
                        let _ = told.send(first.ok_or(KeyspaceError::NotLeader));
                    }
                    continue;
                }
                Output::Confirm { round } => Input::Confirmed {
                    round,
                    term: self.confirmed(group).await,
                },
                Output::Raise { attempt, from, to } => Input::Raised {
                    attempt,
                    done: self.run(group, sequencer::raise(from, to)).await == Ok(true),
                },
                Output::Restart => match self.local.led_term(group) {
                    Ok(term) => self.elected(group, seat, term).await,
                    Err(_) => Input::Deposed,
                },
            };
            let mut out = Vec::new();
            seat.core.turn([input], &mut out);
            self.publish(group, &seat.core);
            todo.extend(out);
        }
    }

    /// What the row says, once everything of earlier terms is applied.
    async fn elected(&self, group: GroupId, seat: &mut RunningSequencer, term: Term) -> Input {
        seat.term = None;
        if self.confirmed(group).await != Some(term) {
            return Input::Deposed;
        }
        let Ok(store) = self.local.store(group) else {
            return Input::Deposed;
        };
        seat.term = Some(term);
        let mut ceiling = ceiling(&store);
        if Mutant::SequencerBelowCeiling.active() {
            ceiling = ceiling.map(|Revision(ceiling)| Revision((ceiling - CEILING_STEP).max(1)));
        }
        Input::Elected { term, ceiling }
    }

    /// The term in which this member leads, as a majority says later than now.
    async fn confirmed(&self, group: GroupId) -> Option<Term> {
        let before = self.local.led_term(group).ok()?;
        if !Mutant::SequencerUnconfirmed.active() {
            self.platform.catch_up(group, Footprint::All).await.ok()?;
        }
        self.local.led_term(group).ok().filter(|after| *after == before)
    }

    /// Has the ceiling be at least this.
    async fn lift(&self, group: GroupId, above: Revision) -> Result<(), KeyspaceError> {
        self.platform.catch_up(group, Footprint::All).await.map_err(failed)?;
        let lifted = match ceiling(&*self.local.store(group)?) {
            Some(found) if found >= above => true,
            Some(found) => self.run(group, sequencer::raise(found, above)).await?,
            None => self.run(group, sequencer::start(above)).await?,
        };
        if lifted {
            Ok(())
        } else {
            Err(KeyspaceError::LeaderChanged)
        }
    }

    /// Says whether its comparison held. It may take as long as any command: of a raise whose end was not awaited
    /// nothing can be given out, so on slow disks one would follow the other in vain.
    async fn run(&self, group: GroupId, txn: Txn) -> Result<bool, KeyspaceError> {
        let command = encoded(&Command::Txn(txn));
        let answer = self.local.execute(group, command).await?;
        match answer.result {
            Ok(OpResult::Txn { succeeded, .. }) => Ok(succeeded),
            Ok(_) => unreachable!("invariant: a transaction is answered as one"),
            Err(error) => Err(error.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::executor::block_on;

    #[test]
    fn requests_end_with_the_task_that_would_answer_them() {
        let asks = Queue::default();
        let (told, answer) = oneshot::channel();
        let witness = Witness::default();
        assert!(asks.try_push(SequencerRequest::Stamps(1, witness, told), ASKS_MAX));
        drop(Serving(&asks));
        assert!(block_on(answer).is_err());
        let (told, _) = oneshot::channel();
        assert!(!asks.try_push(SequencerRequest::Stamps(1, witness, told), ASKS_MAX));
    }
}
