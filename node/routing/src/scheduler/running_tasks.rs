//! Requests of the scheduler that go on over several rounds: one slow member must not delay the others' shards.

use crate::platform::Env;
use crate::queue::{Queue, within};
use althing_raft::ids::Now;
use futures::channel::oneshot;
use std::sync::Arc;
use std::time::Duration;

/// Tasks that live on over rounds, each with what it is about. They end with this.
pub(crate) struct RunningTasks<K, T> {
    last: u64,
    running: Vec<Running<K>>,
    results: Arc<Queue<(u64, Option<T>)>>,
}

struct Running<K> {
    number: u64,
    what: K,
    /// Its task ends when this is dropped.
    _wanted: oneshot::Sender<()>,
}

/// The task's side: it reports its result here, or that it ended without one.
pub(crate) struct ResultSender<T> {
    number: u64,
    wanted: oneshot::Receiver<()>,
    result: Option<T>,
    results: Arc<Queue<(u64, Option<T>)>>,
}

impl<K, T> Default for RunningTasks<K, T> {
    fn default() -> Self {
        Self {
            last: 0,
            running: Vec::new(),
            results: Arc::default(),
        }
    }
}

impl<K, T> RunningTasks<K, T> {
    /// A new task. It must run what it does by [`ResultSender::run`].
    pub(crate) fn begin(&mut self, what: K) -> ResultSender<T> {
        let (keep, wanted) = oneshot::channel();
        self.last += 1;
        self.running.push(Running {
            number: self.last,
            what,
            _wanted: keep,
        });
        ResultSender {
            number: self.last,
            wanted,
            result: None,
            results: Arc::clone(&self.results),
        }
    }

    /// What is under way, or was at the last look.
    pub(crate) fn all(&self) -> impl Iterator<Item = &K> {
        self.running.iter().map(|running| &running.what)
    }

    /// Waits until everything has ended, but not for longer than this. Returns what has, with what came of it.
    pub(crate) async fn ended(&mut self, env: &impl Env, patience: Duration) -> Vec<(K, T)> {
        let until = env.now().after(patience);
        let mut ended = Vec::new();
        while !self.running.is_empty() {
            let Some((number, result)) = self.next(env, until).await else {
                break;
            };
            let Some(at) = self.running.iter().position(|running| running.number == number) else {
                continue;
            };
            let what = self.running.remove(at).what;
            match result {
                Some(result) => ended.push((what, result)),
                None => tracing::error!("a task of the scheduler ended early"),
            }
        }
        ended
    }

    async fn next(&self, env: &impl Env, until: Now) -> Option<(u64, Option<T>)> {
        match self.results.take() {
            Some(result) => Some(result),
            None => {
                let left = until.since(env.now());
                if left.is_zero() {
                    return None;
                }
                within(self.results.next(), env.sleep(left)).await
            }
        }
    }
}

impl<T> ResultSender<T> {
    /// Does the work, unless it is not wanted any more.
    pub(crate) async fn run(mut self, work: impl Future<Output = T>) {
        let wanted = &mut self.wanted;
        let given_up = async move {
            // Nothing is ever sent: this ends when the other side is dropped.
            let _ = wanted.await;
        };
        let result = within(work, given_up).await;
        self.result = result;
    }
}

impl<T> Drop for ResultSender<T> {
    fn drop(&mut self) {
        self.results.push((self.number, self.result.take()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::executor::block_on;
    use std::future::{pending, ready};

    /// Time stands still, so that every wait is over at once.
    struct NoTime;

    impl Env for NoTime {
        fn now(&self) -> Now {
            Now(0)
        }

        async fn sleep(&self, _wait: Duration) {}

        fn wall_seconds(&self) -> u64 {
            0
        }
    }

    const PATIENCE: Duration = Duration::from_secs(1);

    #[test]
    fn what_never_ends_holds_up_nothing_else_and_stays_known() {
        let mut under_way = RunningTasks::default();
        let quick = under_way.begin("quick");
        let hangs = under_way.begin("hangs");
        block_on(quick.run(ready(1)));
        assert_eq!(block_on(under_way.ended(&NoTime, PATIENCE)), [("quick", 1)]);
        let quick = under_way.begin("quick");
        block_on(quick.run(ready(2)));
        assert_eq!(block_on(under_way.ended(&NoTime, Duration::ZERO)), [("quick", 2)]);
        assert_eq!(under_way.all().collect::<Vec<_>>(), [&"hangs"]);
        drop(hangs);
    }

    #[test]
    fn a_task_that_ended_without_a_result_is_not_under_way_any_more() {
        let mut under_way: RunningTasks<_, ()> = RunningTasks::default();
        drop(under_way.begin("panics"));
        assert!(block_on(under_way.ended(&NoTime, PATIENCE)).is_empty());
        assert_eq!(under_way.all().count(), 0);
    }

    #[test]
    fn tasks_end_with_the_scheduler_that_began_them() {
        let mut under_way = RunningTasks::default();
        let hangs = under_way.begin("hangs");
        drop(under_way);
        block_on(hangs.run(pending::<()>()));
    }
}
