//! Permits for connections, of which the quietest gives way: so connections that say nothing keep no others out.

use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// So many permits for connections.
#[derive(Debug)]
pub(crate) struct ConnectionPermits {
    free: Arc<Semaphore>,
    visits: Visits,
}

impl ConnectionPermits {
    /// All free.
    pub(crate) fn new(count: usize) -> Self {
        Self {
            free: Arc::new(Semaphore::new(count)),
            visits: Visits::default(),
        }
    }

    /// A place for a new connection. If all are taken, the visit that has been quiet for the longest ends, and this waits for its place.
    pub(crate) async fn take(&self) -> (OwnedSemaphorePermit, Visit) {
        let place = match Arc::clone(&self.free).try_acquire_owned() {
            Ok(place) => place,
            Err(_) => {
                self.visits.end_quietest();
                let place = Arc::clone(&self.free).acquire_owned().await;
                place.expect("invariant: the semaphore is never closed")
            }
        };
        (place, self.visits.begin())
    }
}

/// The connections, by when each of them last said or heard something. There is no clock in it: only the order matters.
#[derive(Debug, Default)]
struct Table {
    last: u64,
    /// Dropped to end a visit.
    present: BTreeMap<u64, oneshot::Sender<()>>,
}

/// Connections that can be ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Visits(Arc<Mutex<Table>>);

/// One connection's part of it. Its drop means that the connection has ended, or gives way to none any more.
#[derive(Debug)]
pub(crate) struct Visit {
    visits: Visits,
    moved: u64,
    kept: oneshot::Receiver<()>,
}

impl Visits {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock()
    }

    /// A connection comes.
    pub(crate) fn begin(&self) -> Visit {
        let (keep, kept) = oneshot::channel();
        let mut table = self.table();
        table.last += 1;
        let moved = table.last;
        table.present.insert(moved, keep);
        Visit {
            visits: self.clone(),
            moved,
            kept,
        }
    }

    /// Ends the one that has been quiet for the longest; says whether there was one.
    pub(crate) fn end_quietest(&self) -> bool {
        self.table().present.pop_first().is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.table().present.len()
    }

    /// Whether there is none.
    pub(crate) fn is_empty(&self) -> bool {
        self.table().present.is_empty()
    }
}

impl Visit {
    /// It said or heard something.
    pub(crate) fn moves(&mut self) {
        let mut table = self.visits.table();
        if let Some(keep) = table.present.remove(&self.moved) {
            table.last += 1;
            self.moved = table.last;
            table.present.insert(self.moved, keep);
        }
    }

    /// Ready once it was ended; if not, the task hears of it when it is. Not to be asked again after that.
    pub(crate) fn poll_over(&mut self, context: &mut Context<'_>) -> Poll<()> {
        // The other end is dropped, never used.
        Pin::new(&mut self.kept).poll(context).map(drop)
    }

    /// Waits until it is ended. Not to be called again after that.
    pub(crate) async fn over(&mut self) {
        poll_fn(|context| self.poll_over(context)).await;
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        self.visits.table().present.remove(&self.moved);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::task::Waker;

    fn is_over(visit: &mut Visit) -> bool {
        visit.poll_over(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn the_connection_that_was_quiet_for_the_longest_ends_first() {
        let visits = Visits::default();
        let mut all: Vec<Visit> = (0..4).map(|_| visits.begin()).collect();
        all[0].moves();
        // It goes by itself, and frees its own place only.
        drop(all.remove(1));
        assert!(visits.end_quietest());
        assert_eq!(all.iter_mut().map(is_over).collect::<Vec<_>>(), [false, true, false]);
        // What was ended does not come back by moving.
        all[1].moves();
        assert_eq!(visits.table().present.len(), 2);
        drop(all);
        assert!(!visits.end_quietest(), "there is none any more");
    }

    #[test]
    fn a_place_is_taken_from_a_connection_that_gives_way_and_from_no_other() {
        fn poll<T>(taking: Pin<&mut impl Future<Output = T>>) -> Poll<T> {
            taking.poll(&mut Context::from_waker(Waker::noop()))
        }
        let places = ConnectionPermits::new(2);
        let (Poll::Ready((_settled, visit)), Poll::Ready((silent, mut quiet))) =
            (poll(pin!(places.take())), poll(pin!(places.take())))
        else {
            panic!("there are two places");
        };
        drop(visit);
        let mut third = pin!(places.take());
        assert!(poll(third.as_mut()).is_pending());
        assert!(is_over(&mut quiet));
        drop((silent, quiet));
        assert!(poll(third.as_mut()).is_ready(), "the silent one has left its place");
    }
}
