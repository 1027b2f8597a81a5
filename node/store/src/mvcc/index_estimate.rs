//! The memory that a load will take in the key index, before anything is loaded.

use super::index::index_memory;
use super::leases::lease_memory;
use crate::load::{Change, LoadBatch};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hasher};

/// Counts distinct keys by their hashes, which take a fraction of their memory.
#[derive(Debug, Default)]
struct KeyCounter {
    hashes: BTreeSet<u64>,
    bytes: u64,
}

impl KeyCounter {
    fn add(&mut self, key: &[u8]) {
        let mut hasher = DefaultHasher::new();
        hasher.write(key);
        if self.hashes.insert(hasher.finish()) {
            self.bytes += key.len() as u64;
        }
    }

    fn keys(&self) -> u64 {
        self.hashes.len() as u64
    }
}

/// An upper bound of [`StoreSize::index`](super::StoreSize::index) at any time of a load into one shard.
#[derive(Debug, Default)]
pub struct IndexEstimate {
    all: KeyCounter,
    /// Those that have a lease at any revision.
    leased: KeyCounter,
    rows: u64,
    leases: u64,
}

impl IndexEstimate {
    /// Counts the next batch.
    pub fn add(&mut self, batch: &LoadBatch) {
        self.leases += batch.leases.len() as u64;
        self.rows += batch.changes.len() as u64;
        for change in &batch.changes {
            self.all.add(change.key());
            if matches!(change, Change::Put(kv) if kv.lease != 0) {
                self.leased.add(change.key());
            }
        }
    }

    /// Distinct keys so far, deleted ones included.
    #[must_use]
    pub fn keys(&self) -> u64 {
        self.all.keys()
    }

    /// For all batches so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        index_memory(self.all.keys(), self.all.bytes, self.rows)
            + lease_memory(self.leases, self.leased.keys(), self.leased.bytes)
    }
}
