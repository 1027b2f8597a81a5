//! Whose reads are next on the threads beside those that serve sockets: keyspaces take turns, so one that reads much waits for itself.

use super::fair_turns::{Turn, Turns};
use crate::runtime::{LARGE_READS_MAX, SMALL_READS_MAX, THREADS_MAX, WorkerId};
use althing_api::keyspace::KeyspaceError;
use althing_routing::limits::tenants::Share;
use althing_store::ops::{KeyRange, Op, Range, Txn};
use std::sync::Arc;

const SMALL_TXN_KEYS_MAX: usize = 4;

/// The two have their own turns, so that a key never waits behind lists.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum ReadSize {
    Small,
    Large,
}

impl ReadSize {
    pub(crate) fn of_range(range: &Range) -> Self {
        if matches!(range.keys, KeyRange::Single(_)) {
            Self::Small
        } else {
            Self::Large
        }
    }

    pub(crate) fn of_txn(txn: &Txn) -> Self {
        let is_key = |op: &Op| matches!(op, Op::Range(range) if Self::of_range(range) == Self::Small);
        let is_small = txn.compares.len() + txn.success.len() + txn.failure.len() <= SMALL_TXN_KEYS_MAX
            && txn
                .compares
                .iter()
                .all(|compare| matches!(compare.keys, KeyRange::Single(_)))
            && txn.success.iter().chain(&txn.failure).all(is_key);
        if is_small { Self::Small } else { Self::Large }
    }
}

/// The turns of all threads.
pub(crate) struct ReadTurns {
    /// Of each thread that serves sockets, because each has its own threads for reads. The first ones are for all others.
    of_threads: Vec<[Arc<Turns>; 2]>,
}

impl Default for ReadTurns {
    fn default() -> Self {
        Self {
            of_threads: (0..=THREADS_MAX)
                .map(|_| [SMALL_READS_MAX, LARGE_READS_MAX].map(Turns::new))
                .collect(),
        }
    }
}

impl ReadTurns {
    /// Waits until a read may begin that this thread has asked for.
    ///
    /// # Errors
    /// `TooManyRequests` if too many reads of the keyspace wait.
    pub(crate) async fn begin(&self, share: Share, size: ReadSize) -> Result<Turn, KeyspaceError> {
        let thread = WorkerId::here().map_or(0, |WorkerId(worker)| worker + 1);
        Turns::begin(&self.of_threads[thread][size as usize], share, 1).await
    }
}
