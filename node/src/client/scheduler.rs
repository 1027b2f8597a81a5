//! Shares a thread: consensus goes first, then the clients' tasks by keyspace, then the pieces of large responses.
//!
//! tokio runs tasks in the order of their wake-ups, so a heartbeat would wait behind thousands of connections. Here the clients' tasks get
//! a slice of each round. Beyond it they leave tokio's queue for a fair one, and between two rounds the thread polls its sockets and timers.

mod rounds;

use althing_api::{ConnectionKeyspace, ConnectionScheduler};
use althing_routing::tenants::Tenants;
use althing_shard::map::KeyspaceId;
use rounds::{COST_MIN, ClientRounds, TaskClaim};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

/// The account of connections that have not named their keyspace.
const ANONYMOUS: KeyspaceId = KeyspaceId(u32::MAX);

struct DeferredTask {
    waker: Waker,
    is_released: Arc<AtomicBool>,
}

type Rounds = ClientRounds<DeferredTask, oneshot::Sender<()>>;

struct SchedulerState {
    rounds: Rounds,
    /// Of the task that begins the rounds, while none is due.
    dispatcher: Option<Waker>,
}

/// The scheduler of one thread.
#[derive(Clone)]
pub(super) struct ClientScheduler(Arc<Mutex<SchedulerState>>);

impl ClientScheduler {
    /// Runs for as long as the current runtime.
    pub(super) fn start(tenants: Arc<Tenants>) -> Self {
        let scheduler = Self(Arc::new(Mutex::new(SchedulerState {
            rounds: Rounds::new(tenants.shares()),
            dispatcher: None,
        })));
        tokio::spawn(scheduler.clone().dispatch(tenants));
        scheduler
    }

    pub(super) fn connection(&self, keyspace: ConnectionKeyspace) -> ScheduledConnection {
        ScheduledConnection {
            scheduler: self.clone(),
            keyspace,
        }
    }

    fn state(&self) -> MutexGuard<'_, SchedulerState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut Rounds)) {
        let mut state = self.state();
        change(&mut state.rounds);
        if state.rounds.is_due()
            && let Some(dispatcher) = state.dispatcher.take()
        {
            drop(state);
            dispatcher.wake();
        }
    }

    async fn dispatch(self, tenants: Arc<Tenants>) {
        loop {
            let round = poll_fn(|context| {
                let mut state = self.state();
                if state.rounds.is_due() {
                    return Poll::Ready(state.rounds.begin(tenants.shares()));
                }
                state.dispatcher = Some(context.waker().clone());
                Poll::Pending
            });
            let (tasks, pieces) = round.await;
            for task in tasks {
                task.is_released.store(true, Ordering::Relaxed);
                task.waker.wake();
            }
            for piece in pieces {
                // Its client may have gone.
                let _ = piece.send(());
            }
            // Returns after the runtime has polled its sockets and timers, behind all tasks that are ready then.
            tokio::task::yield_now().await;
        }
    }
}

pub(super) struct ScheduledConnection {
    scheduler: ClientScheduler,
    keyspace: ConnectionKeyspace,
}

impl ScheduledConnection {
    fn keyspace(&self) -> KeyspaceId {
        self.keyspace.id().map_or(ANONYMOUS, KeyspaceId)
    }
}

impl ConnectionScheduler for ScheduledConnection {
    fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        let turn = TaskTurn {
            connection: Arc::clone(self),
            expected: COST_MIN,
            is_released: None,
        };
        tokio::spawn(ScheduledTask { task, turn }).abort_handle()
    }

    fn bulk_turn(&self) -> Option<oneshot::Receiver<()>> {
        let (piece, turn) = oneshot::channel();
        self.scheduler
            .change(|rounds| rounds.defer_piece(self.keyspace(), piece));
        Some(turn)
    }
}

struct TaskTurn {
    connection: Arc<ScheduledConnection>,
    /// What its last poll took.
    expected: Duration,
    /// Only while it is deferred.
    is_released: Option<Arc<AtomicBool>>,
}

impl TaskTurn {
    /// Whether the task runs now. If not, it is woken in a later round.
    fn begin(&mut self, waker: &Waker) -> bool {
        let claim = match self.is_released.take_if(|flag| flag.load(Ordering::Relaxed)) {
            Some(_) => TaskClaim::Released,
            None if self.is_released.is_some() => return false,
            None => TaskClaim::Woken,
        };
        let connection = &self.connection;
        if connection.scheduler.state().rounds.admits(claim) {
            return true;
        }
        let task = DeferredTask {
            waker: waker.clone(),
            is_released: Arc::clone(self.is_released.insert(Arc::default())),
        };
        connection
            .scheduler
            .change(|rounds| rounds.defer(connection.keyspace(), claim, task, self.expected));
        false
    }

    fn end(&mut self, took: Duration) {
        let (connection, expected) = (
            &self.connection,
            std::mem::replace(&mut self.expected, took.max(COST_MIN)),
        );
        connection
            .scheduler
            .change(|rounds| rounds.charge(connection.keyspace(), expected, took));
    }
}

pin_project_lite::pin_project! {
    struct ScheduledTask<F> {
        #[pin]
        task: F,
        turn: TaskTurn,
    }
}

impl<F: Future<Output = ()>> Future for ScheduledTask<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        if !this.turn.begin(context.waker()) {
            return Poll::Pending;
        }
        let began = Instant::now();
        let polled = this.task.poll(context);
        this.turn.end(began.elapsed());
        polled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn another_task_waits_for_one_slice_of_the_clients_and_all_of_these_run_later() {
        let connection = Arc::new(ClientScheduler::start(Arc::default()).connection(ConnectionKeyspace::default()));
        let (done, mut count) = tokio::sync::watch::channel(0);
        for done in vec![done; 100] {
            let turn = connection.bulk_turn().unwrap();
            connection.spawn(async move {
                std::thread::sleep(Duration::from_millis(8));
                done.send_modify(|count| *count += 1);
                turn.await.unwrap();
                done.send_modify(|count| *count += 1);
            });
        }
        let seen = count.clone();
        let ahead = tokio::spawn(async move { *seen.borrow() }).await.unwrap();
        assert!((1..=8).contains(&ahead), "{ahead}");
        count.wait_for(|count| *count == 200).await.unwrap();
    }
}
