//! Shares a thread: consensus goes first, then the clients' tasks by keyspace, then the pieces of large responses.
//!
//! tokio runs tasks in the order of their wake-ups, so a heartbeat would wait behind thousands of connections. Here the clients' tasks get
//! a slice of each round. Beyond it they leave tokio's queue for a fair one, and between two rounds the thread polls its sockets and timers.

mod rounds;

use crate::clock::{boottime, coarse_millis};
use althing_api::{ConnectionKeyspace, ConnectionScheduler};
use althing_routing::limits::tenants::Tenants;
use althing_shard::map::KeyspaceId;
use parking_lot::Mutex;
use rounds::{COST_MIN, ClientRounds, EXCESS_MIN, TaskClaim};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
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
pub(super) struct ClientScheduler {
    state: Mutex<SchedulerState>,
    /// [`ClientRounds::allowance`] at the last change, and what tasks have taken since, in nanoseconds. They spare most polls the lock.
    allowance: AtomicU64,
    unreported: AtomicU64,
    /// Whether there are several keyspaces, which pay for their tasks.
    is_shared: AtomicBool,
}

const fn nanos(time: Duration) -> u64 {
    time.as_secs() * 1_000_000_000 + time.subsec_nanos() as u64
}

impl ClientScheduler {
    /// Runs for as long as the current runtime.
    pub(super) fn start(tenants: Arc<Tenants>) -> Arc<Self> {
        let scheduler = Arc::new(Self {
            state: Mutex::new(SchedulerState {
                rounds: Rounds::new(tenants.shares()),
                dispatcher: None,
            }),
            allowance: AtomicU64::new(0),
            unreported: AtomicU64::new(0),
            is_shared: AtomicBool::new(true),
        });
        tokio::spawn(Arc::clone(&scheduler).dispatch(tenants));
        scheduler
    }

    pub(super) fn connection(self: &Arc<Self>, keyspace: ConnectionKeyspace) -> ScheduledConnection {
        ScheduledConnection {
            scheduler: Arc::clone(self),
            keyspace,
        }
    }

    fn with_state<T>(&self, act: impl FnOnce(&mut SchedulerState) -> T) -> T {
        let mut state = self.state.lock();
        state
            .rounds
            .spend(Duration::from_nanos(self.unreported.swap(0, Ordering::Relaxed)));
        let outcome = act(&mut state);
        self.allowance.store(nanos(state.rounds.allowance()), Ordering::Relaxed);
        outcome
    }

    #[inline(never)]
    fn change(&self, change: impl FnOnce(&mut Rounds)) {
        let dispatcher = self.with_state(|state| {
            change(&mut state.rounds);
            state.dispatcher.take_if(|_| state.rounds.is_due())
        });
        if let Some(dispatcher) = dispatcher {
            dispatcher.wake();
        }
    }

    async fn dispatch(self: Arc<Self>, tenants: Arc<Tenants>) {
        loop {
            let round = poll_fn(|context| {
                self.with_state(|state| {
                    if !state.rounds.is_due() {
                        state.dispatcher = Some(context.waker().clone());
                        return Poll::Pending;
                    }
                    let shares = tenants.shares();
                    self.is_shared.store(!shares.are_one(), Ordering::Relaxed);
                    Poll::Ready(state.rounds.begin(shares))
                })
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
    scheduler: Arc<ClientScheduler>,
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
            expected_nanos: nanos(COST_MIN),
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
    expected_nanos: u64,
    /// Only while it is deferred.
    is_released: Option<Arc<AtomicBool>>,
}

impl TaskTurn {
    /// Whether the task runs now. If not, it is woken in a later round.
    #[inline]
    fn begin(&mut self, waker: &Waker) -> bool {
        let is_free = self.is_released.is_none() && self.connection.scheduler.allowance.load(Ordering::Relaxed) > 0;
        is_free || self.claim(waker)
    }

    #[inline(never)]
    fn claim(&mut self, waker: &Waker) -> bool {
        let claim = match self.is_released.take_if(|flag| flag.load(Ordering::Relaxed)) {
            Some(_) => TaskClaim::Released,
            None if self.is_released.is_some() => return false,
            None => TaskClaim::Woken,
        };
        let connection = &self.connection;
        if connection.scheduler.with_state(|state| state.rounds.admits(claim)) {
            return true;
        }
        let task = DeferredTask {
            waker: waker.clone(),
            is_released: Arc::clone(self.is_released.insert(Arc::default())),
        };
        connection.scheduler.change(|rounds| {
            rounds.defer(
                connection.keyspace(),
                claim,
                task,
                Duration::from_nanos(self.expected_nanos),
            )
        });
        false
    }

    #[inline]
    fn end(&mut self, took: Duration) {
        let (scheduler, expected) = (&self.connection.scheduler, self.expected_nanos);
        self.expected_nanos = nanos(took).max(nanos(COST_MIN));
        let unreported = scheduler.unreported.load(Ordering::Relaxed) + nanos(took);
        let has_excess = scheduler.is_shared.load(Ordering::Relaxed) && nanos(took) >= expected + nanos(EXCESS_MIN);
        if unreported < scheduler.allowance.load(Ordering::Relaxed) && !has_excess {
            scheduler.unreported.store(unreported, Ordering::Relaxed);
        } else {
            scheduler.change(|rounds| rounds.charge(self.connection.keyspace(), Duration::from_nanos(expected), took));
        }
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
        // The slice of a single keyspace is long enough for the cheaper clock.
        let is_shared = this.turn.connection.scheduler.is_shared.load(Ordering::Relaxed);
        let now = if is_shared {
            boottime
        } else {
            || Duration::from_millis(coarse_millis())
        };
        let began = now();
        let polled = this.task.poll(context);
        this.turn.end(now().saturating_sub(began));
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
