//! Keeps the failure of an entry to its shard: see [`crate::storage::suspensions`].

use super::Applier;
use crate::runtime::die;
use crate::storage::crash_guard::EntrySpan;
use crate::storage::groups::Store;
use crate::storage::suspensions::ApplyFailure;
use althing_raft::ids::GroupId;
use althing_routing::replicas::apply::{Applied, Batch};
use althing_shard::Item;
use althing_store::{ApplyItem, SledStore, StoreError};
use parking_lot::MutexGuard;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// In unoptimised builds, tests make the put of a key fail: it panics, or ends the process, while the directory
/// `ALTHING_TEST_FAULTS` has a file of that name.
#[cfg(debug_assertions)]
fn inject_faults(batch: &Batch) {
    let is_on = |name| {
        std::env::var_os("ALTHING_TEST_FAULTS").is_some_and(|dir| std::path::Path::new(&dir).join(name).exists())
    };
    for item in &batch.items {
        if let ApplyItem::Command {
            command: althing_store::ops::Command::Put(put),
            ..
        } = item
        {
            assert!(!(put.key == "panic" && is_on("panic")), "an injected panic");
            if put.key == "abort" && is_on("abort") {
                std::process::abort();
            }
        }
    }
}

/// Whether a failure has changed nothing, and the member can do without the group.
fn is_contained(store: &Store, batch: &Batch) -> bool {
    store.group() != GroupId::META && store.is_intact() && !batch.items.iter().any(ApplyItem::ends_batch)
}

/// `None` after a panic that concerns this group alone. Any other one ends the process.
pub(super) fn catch_panic<T>(store: &Store, batch: &Batch, apply: impl FnOnce() -> T) -> Option<T> {
    let caught = catch_unwind(AssertUnwindSafe(|| {
        #[cfg(debug_assertions)]
        inject_faults(batch);
        apply()
    }));
    match caught {
        Err(panic) if !is_contained(store, batch) => resume_unwind(panic),
        caught => caught.ok(),
    }
}

impl Applier {
    /// Applies a batch, or nothing of it. A failure of the engine, which all groups share, ends the process.
    pub(super) fn attempt(&self, store: &Store, batch: &Batch) -> Result<Applied<SledStore>, ApplyFailure> {
        let last = batch.meta.position.index.0;
        let span = EntrySpan {
            group: store.group().0,
            first: last + 1 - batch.items.len() as u64,
            last,
        };
        let apply = || catch_panic(store, batch, || batch.apply(store, |group| self.groups.get(group)));
        let guarded = || self.groups.crashes.guard(span, apply);
        let applied = if batch.is_small() {
            self.soon(guarded)
        } else {
            guarded()
        };
        applied
            .ok_or(ApplyFailure::Crash)?
            .ok_or(ApplyFailure::Panic)?
            .map_err(|error| {
                let is_of_group = matches!(
                    error,
                    StoreError::Corrupt { .. } | StoreError::Unreadable { .. } | StoreError::OutOfOrder { .. }
                );
                if error.awaits_repair() {
                    self.groups.damage.note(&error);
                    ApplyFailure::DamagedValue(error.to_string())
                } else if is_of_group && is_contained(store, batch) {
                    ApplyFailure::Error(error.to_string())
                } else {
                    die("committed entries cannot be applied", &error)
                }
            })
    }

    pub(super) fn parked(&self) -> MutexGuard<'_, BTreeMap<GroupId, Vec<Item>>> {
        self.parked.lock()
    }

    /// Takes the entries of a suspended group for another try. They come before all others of it.
    pub(in crate::replica) fn unpark(&self, group: GroupId) -> Vec<Item> {
        let items = self.parked().remove(&group).unwrap_or_default();
        if let Some(last) = items.last() {
            self.groups.crashes.retry(group, last.position.index);
        }
        items
    }

    /// A snapshot covers a group's entries, or its replica is gone.
    pub(in crate::replica) fn end_suspension(&self, group: GroupId) {
        let parked = self.parked().remove(&group).unwrap_or_default();
        self.count_off(group, parked.len());
        self.groups.suspensions.remove(group);
        self.groups.crashes.forget(group);
    }
}
