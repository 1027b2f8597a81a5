//! Client requests that wait for an answer, and when each reached which stage.
//!
//! A client's task lives on one of the threads that serve sockets. Answers found elsewhere go there in batches, so that a
//! thousand of them cost one wake-up.

use crate::config::RAFT_THREADS_MAX;
use crate::mailbox::Mailbox;
use crate::replica::event_loops::loop_of_token;
use crate::runtime::WorkerId;
use crate::telemetry::timeline::Timeline;
use althing_raft::io::RequestId;
use althing_routing::limits::tenants::memory::{UNCOUNTED_BYTES, result_bytes};
use althing_shard::{Done, Refusal, WriteToken};
use althing_store::CommandResult;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// Syncs of the log whose times are remembered for traces: some seconds' worth.
const SYNCS_MAX: usize = 4_096;

const UNREAD_BYTES_MAX: u64 = 8 << 20;

/// The beginning and end of the syncs of one event loop.
type SyncTimes = VecDeque<(WriteToken, Instant, Instant)>;

/// What a waiter hears.
#[derive(Debug)]
pub(crate) enum Answer {
    /// The state machine's result of a command.
    Applied(CommandResult, Timeline, Option<UnreadResult>),
    /// The event loop's own answer.
    Host(Result<Done, Refusal>),
}

/// The bytes of a result that its task has not taken yet. Only that task counts it against the memory budget, or drops it.
#[derive(Debug)]
pub(crate) struct UnreadResult {
    all: Arc<AtomicU64>,
    bytes: u64,
}

impl Drop for UnreadResult {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

struct Waiter {
    worker: WorkerId,
    answer: oneshot::Sender<Answer>,
    timeline: Timeline,
}

/// A reader that shares a request with others.
#[derive(Debug)]
pub(crate) struct Reader {
    worker: WorkerId,
    answer: oneshot::Sender<Result<Done, Refusal>>,
}

impl Reader {
    /// One of the thread that asks, and where it hears.
    #[must_use]
    pub(crate) fn new() -> (Self, oneshot::Receiver<Result<Done, Refusal>>) {
        let (answer, receiver) = oneshot::channel();
        let worker = WorkerId::here().unwrap_or_default();
        (Self { worker, answer }, receiver)
    }
}

/// An answer on its way to its task.
enum Delivery {
    Request(oneshot::Sender<Answer>, Answer),
    Read(oneshot::Sender<Result<Done, Refusal>>, Result<Done, Refusal>),
}

impl Delivery {
    fn deliver(self) {
        // The client may have gone.
        match self {
            Self::Request(to, answer) => drop(to.send(answer)),
            Self::Read(to, answer) => drop(to.send(answer)),
        }
    }
}

/// Answers of one batch by where they go.
#[derive(Default)]
struct Deliveries(BTreeMap<WorkerId, Vec<Delivery>>);

impl Deliveries {
    fn add(&mut self, worker: WorkerId, delivery: Delivery) {
        self.0.entry(worker).or_default().push(delivery);
    }
}

/// All waiters of a node.
#[derive(Default)]
pub(crate) struct PendingRequests {
    next: AtomicU64,
    /// Of all [`UnreadResult`]s.
    unread_bytes: Arc<AtomicU64>,
    /// One per thread that serves sockets; without any, answers are delivered where they are found.
    workers: Vec<Mailbox<Vec<Delivery>>>,
    readers: Mutex<BTreeMap<RequestId, Vec<Reader>>>,
    all: Mutex<BTreeMap<RequestId, Waiter>>,
    syncs: [Mutex<SyncTimes>; RAFT_THREADS_MAX],
}

impl PendingRequests {
    /// For a node with so many threads that serve sockets; each must run `deliver`.
    #[must_use]
    pub(crate) fn new(workers: usize) -> Self {
        Self {
            workers: (0..workers).map(|_| Mailbox::default()).collect(),
            ..Self::default()
        }
    }

    /// Hands answers to the tasks of a thread, on that thread. Runs until `close`.
    pub(crate) async fn deliver(&self, worker: WorkerId) {
        while let Some(batches) = self.workers[worker.0].next().await {
            batches.into_iter().flatten().for_each(Delivery::deliver);
            // The tasks that were answered go first.
            tokio::task::yield_now().await;
        }
    }

    /// Ends `deliver`.
    pub(crate) fn close(&self) {
        self.workers.iter().for_each(Mailbox::close);
    }

    fn dispatch(&self, deliveries: Deliveries) {
        for (worker, batch) in deliveries.0 {
            match self.workers.get(worker.0).filter(|_| WorkerId::here() != Some(worker)) {
                Some(mailbox) => mailbox.push(batch),
                None => batch.into_iter().for_each(Delivery::deliver),
            }
        }
    }

    /// Adds readers that share one answer of the event loop.
    pub(crate) fn add_readers(&self, readers: Vec<Reader>) -> RequestId {
        let request = self.next_request();
        self.readers().insert(request, readers);
        request
    }

    fn next_request(&self) -> RequestId {
        RequestId(self.next.fetch_add(1, Ordering::Relaxed) + 1)
    }

    #[expect(clippy::disallowed_methods, reason = "measured, not decided on")]
    pub(crate) fn add(&self) -> (RequestId, oneshot::Receiver<Answer>) {
        let request = self.next_request();
        let (answer, receiver) = oneshot::channel();
        let timeline = Timeline {
            submitted: Instant::now(),
            proposed: None,
            write: None,
            committed: None,
            applied: None,
        };
        let worker = WorkerId::here().unwrap_or_default();
        self.lock().insert(
            request,
            Waiter {
                worker,
                answer,
                timeline,
            },
        );
        (request, receiver)
    }

    /// Whether no command waits for its result.
    pub(crate) fn is_empty(&self) -> bool {
        self.lock().is_empty()
    }

    /// Removes one whose request never got to the event loop.
    pub(crate) fn forget(&self, request: RequestId) {
        self.lock().remove(&request);
    }

    /// Tells clients that have waited for longer that the outcome is unknown. The event loop ends what it can; of what is committed only
    /// the state machine knows, which may stand still. One look at the oldest now and then is cheaper than a timer for each request.
    pub(crate) fn give_up(&self, now: Instant, patience: Duration) {
        let mut deliveries = Deliveries::default();
        let mut all = self.lock();
        // They are numbered as they came.
        while let Some(oldest) = all.first_entry()
            && now.saturating_duration_since(oldest.get().timeline.submitted) > patience
        {
            let Waiter { worker, answer, .. } = oldest.remove();
            deliveries.add(worker, Delivery::Request(answer, Answer::Host(Err(Refusal::Timeout))));
        }
        drop(all);
        self.dispatch(deliveries);
    }

    /// Notes that these were proposed now, in the turn that made this write.
    pub(crate) fn proposed(&self, requests: &[RequestId], now: Instant, write: Option<WriteToken>) {
        let mut all = self.lock();
        for request in requests {
            if let Some(waiter) = all.get_mut(request) {
                waiter.timeline.proposed = Some(now);
                waiter.timeline.write = write;
            }
        }
    }

    /// Answers from the event loop.
    pub(crate) fn complete(&self, answers: impl IntoIterator<Item = (RequestId, Result<Done, Refusal>)>) {
        let mut deliveries = Deliveries::default();
        for (request, result) in answers {
            if let Some(readers) = self.readers().remove(&request) {
                for Reader { worker, answer } in readers {
                    deliveries.add(worker, Delivery::Read(answer, result));
                }
            } else if let Some(Waiter { worker, answer, .. }) = self.lock().remove(&request) {
                deliveries.add(worker, Delivery::Request(answer, Answer::Host(result)));
            }
        }
        self.dispatch(deliveries);
    }

    /// Answers from the state machine. Says how long each took from propose to commit.
    pub(crate) fn applied(
        &self,
        results: impl IntoIterator<Item = (RequestId, CommandResult)>,
        committed: Instant,
        applied: Instant,
        mut observe: impl FnMut(Duration),
    ) {
        let mut deliveries = Deliveries::default();
        let mut all = self.lock();
        for (request, result) in results {
            if let Some(Waiter {
                worker,
                answer,
                timeline,
            }) = all.remove(&request)
            {
                if let Some(proposed) = timeline.proposed {
                    observe(committed.saturating_duration_since(proposed));
                }
                let timeline = Timeline {
                    committed: Some(committed),
                    applied: Some(applied),
                    ..timeline
                };
                let unread = self.count_unread(&result);
                deliveries.add(
                    worker,
                    Delivery::Request(answer, Answer::Applied(result, timeline, unread)),
                );
            }
        }
        drop(all);
        self.dispatch(deliveries);
    }

    fn count_unread(&self, result: &CommandResult) -> Option<UnreadResult> {
        let bytes = result.result.as_ref().map_or(0, result_bytes);
        (bytes > UNCOUNTED_BYTES).then(|| {
            self.unread_bytes.fetch_add(bytes, Ordering::Relaxed);
            let all = Arc::clone(&self.unread_bytes);
            UnreadResult { all, bytes }
        })
    }

    /// Whether the tasks of clients are so far behind that no further results should be made.
    pub(crate) fn is_backlogged(&self) -> bool {
        self.unread_bytes.load(Ordering::Relaxed) > UNREAD_BYTES_MAX
    }

    /// Remembers when a write was synced.
    pub(crate) fn synced(&self, token: WriteToken, started: Instant, ended: Instant) {
        let mut syncs = self.syncs[loop_of_token(token)].lock();
        if syncs.len() >= SYNCS_MAX {
            syncs.pop_front();
        }
        syncs.push_back((token, started, ended));
    }

    /// When the sync that covered this write began and ended, if it is remembered.
    pub(crate) fn sync_of(&self, write: WriteToken) -> Option<(Instant, Instant)> {
        let syncs = self.syncs[loop_of_token(write)].lock();
        let at = syncs.partition_point(|(token, ..)| *token < write);
        syncs.get(at).map(|(_, started, ended)| (*started, *ended))
    }

    fn readers(&self) -> MutexGuard<'_, BTreeMap<RequestId, Vec<Reader>>> {
        self.readers.lock()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<RequestId, Waiter>> {
        self.all.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_whose_command_is_not_applied_in_time_hears_that_the_outcome_is_unknown() {
        let pending_requests = PendingRequests::default();
        let (old, mut answer) = pending_requests.add();
        let patience = Duration::from_secs(7);
        let late = pending_requests.lock()[&old].timeline.submitted + patience;
        pending_requests.give_up(late, patience);
        assert!(answer.try_recv().is_err(), "not yet");
        pending_requests.give_up(late + Duration::from_nanos(1), patience);
        let told = answer.try_recv().unwrap();
        assert!(matches!(told, Answer::Host(Err(Refusal::Timeout))), "{told:?}");
        // The command may still be applied later.
        pending_requests.complete([(old, Err(Refusal::LeaderChanged))]);
        assert!(pending_requests.lock().is_empty());
    }

    #[test]
    fn results_are_a_backlog_until_their_tasks_take_them_or_go() {
        use althing_store::ops::{KeyValue, OpResult, Revision};
        let pending_requests = PendingRequests::default();
        let prev = KeyValue {
            value: vec![0; 1 << 20].into(),
            ..KeyValue::default()
        };
        let result = CommandResult {
            revision: Revision(2),
            result: Ok(OpResult::Put { prev: Some(prev) }),
        };
        let (requests, mut answers): (Vec<_>, Vec<_>) = (0..9).map(|_| pending_requests.add()).unzip();
        let submitted = pending_requests.lock()[&requests[0]].timeline.submitted;
        pending_requests.applied(
            requests.into_iter().map(|request| (request, result.clone())),
            submitted,
            submitted,
            drop,
        );
        answers.pop();
        assert!(pending_requests.is_backlogged());
        answers[0].try_recv().unwrap();
        assert!(!pending_requests.is_backlogged());
    }
}
