//! Keeps sled's page cache near the size that it was given.
//!
//! sled divides its cache into 256 parts by the numbers of pages, and a part looks for pages to evict only after every
//! 64 accesses. A scan accesses each leaf once, and a read twice. So 16,384 leaves of up to 32 KiB stay in memory after a
//! scan, whatever size the cache has. Therefore what is read from a database that is larger than its cache is accessed
//! more often.

use super::database::Database;
use crate::error::StoreError;
use std::sync::atomic::{AtomicU64, Ordering};

/// More accesses for each of sled's rows in a scan. A leaf has 9 to 16 rows, so a part looks for pages to evict after some
/// six leaves.
pub(super) const SCANNED: usize = 1;
/// More accesses for a row that is read by itself. Each takes about half a microsecond, and a leaf that is not in memory
/// takes fifty.
pub(super) const READ: usize = 2;

/// The size of the cache, and that of sled's file when it was last measured.
pub(super) struct Cache {
    bytes: u64,
    on_disk: AtomicU64,
}

impl Cache {
    pub(super) fn new(bytes: u64) -> Self {
        Self {
            bytes,
            on_disk: AtomicU64::new(0),
        }
    }

    /// About the most that it holds: sled does not say how full it is.
    pub(super) fn filled_bytes(&self) -> u64 {
        self.on_disk.load(Ordering::Relaxed).min(self.bytes)
    }

    /// Most rows for whose lists values are prefetched: the kernel's cache must keep those until their turn. With the default size of this
    /// cache, that is a quarter of the member's memory.
    pub(super) fn prefetched_bytes_max(&self) -> u64 {
        self.bytes.saturating_mul(4)
    }

    fn is_outgrown(&self) -> bool {
        self.on_disk.load(Ordering::Relaxed) > self.bytes
    }
}

impl Database {
    /// Measures sled's file. If it cannot be measured now, for instance without a free file descriptor, the
    /// last answer stays.
    pub(super) fn measure_cache(&self) {
        if let Ok(on_disk) = self.sled_bytes() {
            self.cache.on_disk.store(on_disk, Ordering::Relaxed);
        }
    }

    /// Accesses the leaf of a row so many times more, if the database is larger than its cache.
    pub(super) fn access_again(&self, at: &[u8], times: usize) -> Result<(), StoreError> {
        if self.cache.is_outgrown() {
            for _ in 0..times {
                self.row(at)?;
            }
        }
        Ok(())
    }
}
