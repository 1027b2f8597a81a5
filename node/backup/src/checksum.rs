//! A checksum of keys with their values, revisions and leases, in any order. Pure.

use crate::Row;
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};

/// Detects accidents, not forgery.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Checksum {
    pub(crate) keys: u64,
    sum: u64,
}

impl Checksum {
    /// Adds a key.
    pub fn add(&mut self, row: &Row) {
        let mut hash = Context::new(&SHA256);
        for number in [
            row.create_revision.0,
            row.mod_revision.0,
            row.version,
            row.lease,
            row.key.len() as i64,
        ] {
            hash.update(&number.to_le_bytes());
        }
        hash.update(&row.key);
        hash.update(&row.value);
        let first = *hash
            .finish()
            .as_ref()
            .first_chunk()
            .expect("invariant: SHA-256 has 32 bytes");
        self.sum = self.sum.wrapping_add(u64::from_le_bytes(first));
        self.keys += 1;
    }
}
