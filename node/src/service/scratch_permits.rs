//! How many answers may be prepared in temporary files at the same time. The keyspaces of a member share its volume, and a client may
//! read such an answer for hours: so none of them gets all places.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Places for temporary files: each may take much of the volume, and some tens of MiB of memory.
const PLACES_MAX: usize = 4;
/// Those that one keyspace may have: its backup, and one more that a person takes meanwhile.
const PLACES_OF_ONE_MAX: usize = 2;

/// The places of a member, as one keyspace may have them.
pub(crate) struct ScratchPermits {
    of_one: Arc<Semaphore>,
    of_all: Arc<Semaphore>,
}

/// A place, until this is dropped.
pub(crate) type ScratchPermit = [OwnedSemaphorePermit; 2];

impl Default for ScratchPermits {
    fn default() -> Self {
        Self {
            of_one: Arc::new(Semaphore::new(PLACES_OF_ONE_MAX)),
            of_all: Arc::new(Semaphore::new(PLACES_MAX)),
        }
    }
}

impl ScratchPermits {
    /// The same places for another keyspace.
    #[must_use]
    pub(crate) fn for_another(&self) -> Self {
        Self {
            of_all: Arc::clone(&self.of_all),
            ..Self::default()
        }
    }

    /// Waits for a place. First for one of the keyspace: so it has few in the line for those of all.
    pub(crate) async fn take(&self) -> ScratchPermit {
        [take(&self.of_one).await, take(&self.of_all).await]
    }
}

async fn take(places: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    let place = Arc::clone(places).acquire_owned().await;
    place.expect("invariant: the semaphore is never closed")
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    /// A place, if there is one now.
    fn place(keyspace: &ScratchPermits) -> Option<ScratchPermit> {
        match pin!(keyspace.take()).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(place) => Some(place),
            Poll::Pending => None,
        }
    }

    #[test]
    fn a_keyspace_whose_clients_read_slowly_leaves_places_for_the_others() {
        let member = ScratchPermits::default();
        let [slow, quick] = [(); 2].map(|()| member.for_another());
        let kept: Vec<ScratchPermit> = (0..PLACES_MAX).filter_map(|_| place(&slow)).collect();
        assert_eq!(kept.len(), PLACES_OF_ONE_MAX);
        assert!(place(&quick).is_some());
        drop(kept);
        let all: Vec<ScratchPermit> = (0..=PLACES_MAX).filter_map(|_| place(&member.for_another())).collect();
        assert_eq!(all.len(), PLACES_MAX, "of all keyspaces together");
    }
}
