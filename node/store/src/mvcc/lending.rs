//! Lets the event loop apply entries while a step of [`Mvcc::compact_step`] waits for the state store.
//!
//! A step that deletes rows or saves the index holds the writer's lock for some milliseconds, most of them in one call of the state
//! store. A put would wait for that. So the step lends its lock to [`Mvcc::try_apply_awaited`] during the call. Splits, snapshots and
//! [`Mvcc::write_out`] still wait.

use crate::mvcc::apply::free;
use crate::mvcc::{Mvcc, Writer};
use crate::state::StateStore;
use std::sync::{Mutex, PoisonError};

/// [`Writer::closing`] while the writer's lock is lent, and `None` otherwise.
#[derive(Default)]
pub(super) struct Lent(Mutex<Option<bool>>);

impl Lent {
    /// Waits for a borrower.
    fn set(&self, closing: Option<bool>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = closing;
    }
}

impl<S: StateStore> Mvcc<S> {
    /// Entries may be applied during `call`. So it must not change the state, and must not rely on a part that an entry changes.
    pub(super) fn lending_writer<T>(&self, writer: &Writer<S>, call: impl FnOnce() -> T) -> T {
        self.lent.set(Some(writer.closing));
        let result = call();
        self.lent.set(None);
        result
    }

    /// Runs `apply` with [`Writer::closing`] if the writer's lock is free or lent. No other thread changes the state meanwhile.
    pub(super) fn try_as_writer<T>(&self, apply: impl FnOnce(bool) -> T) -> Option<T> {
        if let Some(writer) = free(self.writer.try_lock()) {
            return Some(apply(writer.closing));
        }
        let lent = free(self.lent.0.try_lock())?;
        let result = lent.map(apply);
        drop(lent);
        result
    }
}
