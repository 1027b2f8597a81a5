//! The members that a source may be read from, and the one that it is read from now.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use tonic::transport::Channel;

/// A member's client port.
#[derive(Clone, Debug)]
pub(super) struct Server {
    /// For errors.
    pub(super) address: String,
    pub(super) channel: Channel,
}

/// At least one.
#[derive(Debug)]
pub(super) struct Servers {
    all: Vec<Server>,
    current: AtomicUsize,
    /// The id of the cluster that has answered first. No member of another one takes over.
    pub(super) cluster: OnceLock<u64>,
}

impl Servers {
    pub(super) fn new(first: Server, others: impl IntoIterator<Item = Server>) -> Self {
        Self {
            all: std::iter::once(first).chain(others).collect(),
            current: AtomicUsize::new(0),
            cluster: OnceLock::new(),
        }
    }

    /// The number of the current one.
    pub(super) fn number(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    pub(super) fn current(&self) -> &Server {
        &self.all[self.number()]
    }

    /// All but one, with their numbers.
    pub(super) fn others(&self, number: usize) -> impl Iterator<Item = (usize, &Server)> {
        self.all.iter().enumerate().filter(move |(other, _)| *other != number)
    }

    /// Calls that fail together choose one successor: the first.
    pub(super) fn replace(&self, failed: usize, next: usize) {
        let _ = self
            .current
            .compare_exchange(failed, next, Ordering::Relaxed, Ordering::Relaxed);
    }
}
