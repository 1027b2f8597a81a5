//! Places for the responses that no keyspace counts: refusals, and responses to probes. Each holds up to 3 KiB until it is written.

use crate::limits::response_permit::ResponsePermit;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::task::AbortHandle;

/// What the memory of a connection has room for.
const OWN_PLACES_MAX: usize = 16;
/// Further ones, of all connections together.
static SHARED_PLACES: SharedPermits = SharedPermits::new(8_192);

/// Closes a connection whose client does not read.
#[derive(Default)]
pub(crate) struct ConnectionCloser {
    pub(crate) task: OnceLock<AbortHandle>,
    is_closed: AtomicBool,
}

impl ConnectionCloser {
    pub(crate) fn close(&self) {
        if let Some(task) = self.task.get()
            && !self.is_closed.swap(true, Ordering::Relaxed)
        {
            tracing::info!("closing a client connection: it does not read, and other requests wait for memory");
            task.abort();
        }
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }
}

struct SharedPermits {
    capacity: usize,
    loans: Mutex<PlaceLoans>,
}

struct PlaceLoans {
    total: usize,
    /// By the address of the closer.
    by_connection: BTreeMap<usize, (usize, Arc<ConnectionCloser>)>,
}

struct BorrowedPermit(&'static SharedPermits, Arc<ConnectionCloser>);

impl Drop for BorrowedPermit {
    fn drop(&mut self) {
        let (mut loans, key) = (self.0.loans(), Arc::as_ptr(&self.1).addr());
        let Some((count, _)) = loans.by_connection.get_mut(&key) else {
            return;
        };
        *count -= 1;
        if *count == 0 {
            loans.by_connection.remove(&key);
        }
        loans.total -= 1;
    }
}

impl SharedPermits {
    const fn new(capacity: usize) -> Self {
        let loans = Mutex::new(PlaceLoans {
            total: 0,
            by_connection: BTreeMap::new(),
        });
        Self { capacity, loans }
    }

    fn loans(&self) -> MutexGuard<'_, PlaceLoans> {
        self.loans.lock()
    }

    /// If none is left, the connection that has most is closed. `None`: this one is closed.
    fn borrow(&'static self, connection: &Arc<ConnectionCloser>) -> Option<BorrowedPermit> {
        let mut loans = self.loans();
        if loans.total >= self.capacity {
            let (&largest, _) = loans.by_connection.iter().max_by_key(|(_, (count, _))| count)?;
            let (count, closer) = loans.by_connection.remove(&largest)?;
            loans.total -= count;
            closer.close();
        }
        if connection.is_closed() {
            return None;
        }
        let loan = loans.by_connection.entry(Arc::as_ptr(connection).addr());
        loan.or_insert_with(|| (0, Arc::clone(connection))).0 += 1;
        loans.total += 1;
        Some(BorrowedPermit(self, Arc::clone(connection)))
    }
}

/// Those of one connection.
#[derive(Default)]
pub(crate) struct SparePermits(Arc<()>);

impl SparePermits {
    /// `None`: the connection is closed.
    pub(crate) fn take(&self, connection: &Arc<ConnectionCloser>) -> Option<ResponsePermit> {
        let borrowed = if Arc::strong_count(&self.0) > OWN_PLACES_MAX {
            Some(SHARED_PLACES.borrow(connection)?)
        } else {
            None
        };
        Some(ResponsePermit::new(Box::new((Arc::clone(&self.0), borrowed))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_connection_with_most_places_is_closed_and_not_the_one_that_asks() {
        static PLACES: SharedPermits = SharedPermits::new(8);
        let [flood, neighbour] = [(); 2].map(|()| {
            let closer = Arc::new(ConnectionCloser::default());
            let task = tokio::spawn(std::future::pending::<()>());
            closer.task.set(task.abort_handle()).unwrap();
            closer
        });
        let borrow = |connection, count| Vec::from_iter((0..count).map_while(|_| PLACES.borrow(connection)));
        let (unread, refusals) = (borrow(&flood, 8), borrow(&neighbour, 3));
        assert_eq!((unread.len(), refusals.len()), (8, 3));
        assert!(flood.is_closed() && !neighbour.is_closed());
        assert!(PLACES.borrow(&flood).is_none());
        drop(unread);
        assert_eq!(borrow(&neighbour, 9).len(), 5);
        assert!(neighbour.is_closed());
        drop(refusals);
        assert!(PLACES.loans().total == 0 && PLACES.loans().by_connection.is_empty());
    }
}
