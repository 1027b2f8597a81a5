//! Finds what is left of a full backup and the changes after it, so that a load needs no room for history. Pure.
//!
//! A first pass notes the changes, and a second one filters the full backup and the changes. Memory is in proportion to the keys
//! that exist at one time and those of the full backup, without values.

use crate::checksum::Checksum;
use crate::source::ENDED_TTL;
use crate::{Change, LeaseId, LeaseRow, LoadBatch, Revision};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// Leases without a key that are remembered in any case: a later segment may have one of them as ended.
const SPARE_LEASES: usize = 10_000;

#[derive(Clone, Copy)]
struct LastPut {
    revision: Revision,
    lease: LeaseId,
    batch: usize,
}

struct ChangedKey {
    is_in_full: bool,
    /// `None`: it is deleted.
    last: Option<LastPut>,
}

#[derive(Default)]
pub(super) struct Survivors {
    /// The revision of the full backup.
    base: Revision,
    changed: BTreeMap<Bytes, ChangedKey>,
    ttls: BTreeMap<LeaseId, i64>,
    /// Leases of the full backup that none of its keys has had so far.
    keyless: BTreeSet<LeaseId>,
    loaded: BTreeSet<LeaseId>,
    /// Of all keys that have passed the filter.
    pub(super) checksum: Checksum,
}

impl Survivors {
    pub(super) fn after(base: Revision) -> Self {
        Self {
            base,
            ..Self::default()
        }
    }

    /// Notes the batch of this number. Changes come once, and in their order.
    pub(super) fn note(&mut self, number: usize, batch: &LoadBatch) {
        for row in &batch.leases {
            // One that had ended when its segment was written may have been alive at the revision that is restored.
            if row.ttl > ENDED_TTL {
                self.ttls.insert(row.lease, row.ttl);
            }
        }
        for change in &batch.changes {
            let (last, is_old) = match change {
                Change::Put(row) => {
                    let last = LastPut {
                        revision: row.mod_revision,
                        lease: LeaseId(row.lease),
                        batch: number,
                    };
                    (Some(last), row.create_revision <= self.base)
                }
                Change::Delete { .. } => (None, true),
            };
            match self.changed.get_mut(change.key()) {
                Some(known) if last.is_none() && !known.is_in_full => drop(self.changed.remove(change.key())),
                Some(known) => known.last = last,
                None => {
                    // A copy, because the key shares the memory of its whole batch.
                    self.changed.insert(
                        Bytes::copy_from_slice(change.key()),
                        ChangedKey {
                            is_in_full: is_old,
                            last,
                        },
                    );
                }
            }
        }
    }

    fn last_puts(&self) -> impl Iterator<Item = LastPut> {
        self.changed.values().filter_map(|key| key.last)
    }

    /// Call this between two segments: each brings the leases of its keys.
    pub(super) fn forget_unused_leases(&mut self) {
        if self.ttls.len() > 2 * self.changed.len() + SPARE_LEASES {
            let used = BTreeSet::from_iter(self.last_puts().map(|put| put.lease));
            self.ttls.retain(|lease, _| used.contains(lease));
        }
    }

    /// The numbers of the noted batches that have a survivor.
    pub(super) fn batches(&self) -> BTreeSet<usize> {
        self.last_puts().map(|put| put.batch).collect()
    }

    /// What is left of a batch of the full backup, under a prefix.
    pub(super) fn of_full(&mut self, mut batch: LoadBatch, prefix: &[u8]) -> LoadBatch {
        for row in &batch.leases {
            self.ttls.entry(row.lease).or_insert(row.ttl);
            self.keyless.insert(row.lease);
        }
        batch.changes.retain(|change| {
            if let Change::Put(row) = change {
                self.keyless.remove(&LeaseId(row.lease));
            }
            change.key().starts_with(prefix) && !self.changed.contains_key(change.key())
        });
        self.with_leases(batch.changes)
    }

    /// What is left of a noted batch.
    pub(super) fn of_changes(&mut self, number: usize, mut batch: LoadBatch) -> LoadBatch {
        batch.changes.retain(|change| {
            let last = self.changed.get(change.key()).and_then(|key| key.last);
            matches!(change, Change::Put(_))
                && last.is_some_and(|last| (last.batch, last.revision) == (number, change.revision()))
        });
        self.with_leases(batch.changes)
    }

    /// The leases that had no key in the full backup. Nothing says that they have ended, and clients may renew them.
    pub(super) fn keyless_leases(&self) -> LoadBatch {
        LoadBatch {
            leases: self
                .keyless
                .difference(&self.loaded)
                .map(|lease| self.lease(*lease))
                .collect(),
            changes: Vec::new(),
        }
    }

    fn lease(&self, lease: LeaseId) -> LeaseRow {
        LeaseRow {
            lease,
            ttl: self.ttls.get(&lease).copied().unwrap_or(ENDED_TTL),
        }
    }

    fn with_leases(&mut self, changes: Vec<Change>) -> LoadBatch {
        let mut leases = Vec::new();
        for change in &changes {
            let Change::Put(row) = change else { continue };
            self.checksum.add(row);
            if row.lease != 0 && self.loaded.insert(LeaseId(row.lease)) {
                leases.push(self.lease(LeaseId(row.lease)));
            }
        }
        LoadBatch { leases, changes }
    }
}
