//! Which thread serves a connection to or from a peer.

use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::runtime::Handle;

/// The worker threads, which take turns. The first one has the first event loop.
pub(crate) struct PeerThreads {
    workers: Vec<Handle>,
    event_loops: usize,
    turns: AtomicUsize,
}

impl PeerThreads {
    pub(crate) fn new(workers: Vec<Handle>, event_loops: usize) -> Self {
        Self {
            workers,
            event_loops,
            turns: AtomicUsize::new(0),
        }
    }

    pub(super) fn first(&self) -> &Handle {
        &self.workers[0]
    }

    /// From the last one down, because the first ones have the event loops.
    pub(super) fn for_calls(&self) -> &Handle {
        let turn = self.turns.fetch_add(1, Ordering::Relaxed) % self.workers.len();
        &self.workers[self.workers.len() - 1 - turn]
    }

    /// A single event loop reads its messages itself, which saves each a change of threads.
    pub(super) fn for_messages(&self) -> &Handle {
        if self.event_loops > 1 {
            self.for_calls()
        } else {
            self.first()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use tokio::runtime::Builder;

    #[test]
    fn connections_of_peers_use_all_threads_but_a_single_event_loop_keeps_its_messages() {
        let runtimes = [(); 4].map(|()| Builder::new_current_thread().build().unwrap());
        let used = |event_loops, pick: fn(&PeerThreads) -> &Handle| {
            let handles = runtimes.iter().map(|runtime| runtime.handle().clone());
            let threads = PeerThreads::new(handles.collect(), event_loops);
            (0..4)
                .map(|_| std::ptr::from_ref(pick(&threads)))
                .collect::<BTreeSet<_>>()
                .len()
        };
        assert_eq!(used(1, PeerThreads::for_calls), 4);
        assert_eq!(used(1, PeerThreads::for_messages), 1);
        assert_eq!(used(2, PeerThreads::for_messages), 4);
    }
}
