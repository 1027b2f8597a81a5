//! A queue for one task, a lock for one after another, and work with a time limit.

use futures::future::{Either, select};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, Waker};

/// Items for the one task that waits for them.
pub(crate) struct Queue<T>(Mutex<State<T>>);

struct State<T> {
    items: VecDeque<T>,
    closed: bool,
    waker: Option<Waker>,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self(Mutex::new(State {
            items: VecDeque::new(),
            closed: false,
            waker: None,
        }))
    }
}

impl<T> Queue<T> {
    fn state(&self) -> MutexGuard<'_, State<T>> {
        self.0.lock()
    }

    fn wake(mut state: MutexGuard<'_, State<T>>) {
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    pub(crate) fn push(&self, item: T) {
        let mut state = self.state();
        state.items.push_back(item);
        Self::wake(state);
    }

    /// Adds an item; `false` if so many wait already, or the queue is closed.
    pub(crate) fn try_push(&self, item: T, max: usize) -> bool {
        let mut state = self.state();
        if state.closed || state.items.len() >= max {
            return false;
        }
        state.items.push_back(item);
        Self::wake(state);
        true
    }

    /// Nothing comes any more.
    pub(crate) fn close(&self) {
        let mut state = self.state();
        state.closed = true;
        Self::wake(state);
    }

    /// Whether nothing comes any more.
    pub(crate) fn is_closed(&self) -> bool {
        self.state().closed
    }

    /// The next item, if there is one.
    pub(crate) fn take(&self) -> Option<T> {
        self.state().items.pop_front()
    }

    /// All items that there are.
    pub(crate) fn drain(&self) -> VecDeque<T> {
        std::mem::take(&mut self.state().items)
    }

    /// Waits for the next item.
    pub(crate) async fn next(&self) -> T {
        poll_fn(|context| {
            let mut state = self.state();
            match state.items.pop_front() {
                Some(item) => Poll::Ready(item),
                None => {
                    state.waker = Some(context.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }

    /// Waits until there are items, and takes them all; `None` once the queue is closed and empty.
    pub(crate) async fn all(&self) -> Option<VecDeque<T>> {
        poll_fn(|context| {
            let mut state = self.state();
            if !state.items.is_empty() {
                return Poll::Ready(Some(std::mem::take(&mut state.items)));
            }
            if state.closed {
                return Poll::Ready(None);
            }
            state.waker = Some(context.waker().clone());
            Poll::Pending
        })
        .await
    }
}

/// The requests to a task. The task ends when this is dropped.
pub(crate) struct TaskQueue<T>(pub(crate) Arc<Queue<T>>);

impl<T> Drop for TaskQueue<T> {
    fn drop(&mut self) {
        self.0.close();
    }
}

/// Ends the requests to a task with the task, also if it panics: no other task would answer them.
pub(crate) struct Serving<'a, T>(pub(crate) &'a Queue<T>);

impl<T> Drop for Serving<'_, T> {
    fn drop(&mut self) {
        self.0.close();
        while self.0.take().is_some() {}
    }
}

/// A lock that tasks get in the order in which they ask for it. `futures::lock::Mutex` has no order, so newcomers could
/// keep a task waiting for ever.
#[derive(Default)]
pub(crate) struct FairLock(Mutex<Line>);

#[derive(Default)]
struct Line {
    last: u64,
    /// Tasks by their numbers: the first one has the lock, the others wait.
    tasks: BTreeMap<u64, Option<Waker>>,
}

/// A task's place in the line, which it leaves when this is dropped.
pub(crate) struct Place<'a> {
    lock: &'a FairLock,
    number: u64,
}

impl FairLock {
    fn line(&self) -> MutexGuard<'_, Line> {
        self.0.lock()
    }

    /// Waits for the lock, which is held until the result is dropped.
    pub(crate) async fn lock(&self) -> Place<'_> {
        let number = {
            let mut line = self.line();
            line.last += 1;
            let number = line.last;
            line.tasks.insert(number, None);
            number
        };
        let place = Place { lock: self, number };
        poll_fn(|context| {
            let mut line = self.line();
            if line.tasks.first_key_value().is_some_and(|(first, _)| *first == number) {
                return Poll::Ready(());
            }
            line.tasks.insert(number, Some(context.waker().clone()));
            Poll::Pending
        })
        .await;
        place
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut line = self.lock.line();
        line.tasks.remove(&self.number);
        let next = line.tasks.values_mut().next().and_then(Option::take);
        drop(line);
        if let Some(next) = next {
            next.wake();
        }
    }
}

/// Lets the other tasks of this thread go on.
pub(crate) async fn make_way() {
    let mut waited = false;
    poll_fn(|context| {
        if std::mem::replace(&mut waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// The result of the work; `None` if the limit ends first.
pub(crate) async fn within<T>(work: impl Future<Output = T>, limit: impl Future<Output = ()>) -> Option<T> {
    match select(pin!(work), pin!(limit)).await {
        Either::Left((value, _)) => Some(value),
        Either::Right(((), _)) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::executor::block_on;
    use futures::future::join;
    use std::future::{pending, ready};
    use std::task::Context;

    #[test]
    fn a_closed_queue_still_gives_what_it_has() {
        let queue = Queue::default();
        assert!(queue.try_push(1, 2) && queue.try_push(2, 2) && !queue.try_push(3, 2));
        queue.close();
        assert!(!queue.try_push(4, 9));
        assert_eq!(block_on(queue.all()), Some(VecDeque::from([1, 2])));
        assert_eq!(block_on(queue.all()), None);
    }

    #[test]
    fn an_item_wakes_the_task_that_waits_for_it() {
        let queue = Queue::default();
        let waits = join(queue.next(), async { queue.push("item") });
        assert_eq!(block_on(waits), ("item", ()));
    }

    #[test]
    fn a_lock_goes_from_task_to_task_in_their_order_and_past_those_that_have_gone() {
        let lock = FairLock::default();
        let mut context = Context::from_waker(Waker::noop());
        let first = block_on(lock.lock());
        let (mut second, mut third) = (Box::pin(lock.lock()), Box::pin(lock.lock()));
        assert!(second.as_mut().poll(&mut context).is_pending());
        assert!(third.as_mut().poll(&mut context).is_pending());
        drop(first);
        assert!(third.as_mut().poll(&mut context).is_pending(), "the second one is next");
        drop(second);
        assert!(third.as_mut().poll(&mut context).is_ready());
    }

    #[test]
    fn the_limit_ends_work_that_does_not_end() {
        assert_eq!(block_on(within(pending::<()>(), ready(()))), None);
        assert_eq!(block_on(within(ready(1), ready(()))), Some(1), "the work goes first");
    }
}
