//! Lets a list read the value log in large pieces. It asks for rows in the order of their keys, and they lie in that of their revisions.

use super::census::RowSpace;
use super::database::Database;
use super::pages::{Extent, SEGMENT_BYTES};
use super::value_log::{Pointer, Wait};
use crate::error::StoreError;
use bytes::Bytes;
use sled::IVec;

/// How far the rows' values continue the run of `own`, up to a segment away. `are_joined` gets the nearer value first.
fn last_of_run(
    own: Extent,
    rows: impl Iterator<Item = sled::Result<(IVec, IVec)>>,
    are_joined: fn(Extent, Extent) -> bool,
) -> sled::Result<Extent> {
    /// Rows without a value, such as removals, end no run.
    const ROWS_MAX: usize = 512;
    let mut last = own;
    for row in rows.take(ROWS_MAX) {
        let (at, row) = row?;
        let Some(next) = RowSpace::of(&at, &row).logged else {
            continue;
        };
        if !are_joined(last, next) || next.end().abs_diff(own.offset) > SEGMENT_BYTES {
            break;
        }
        last = next;
    }
    Ok(last)
}

impl Database {
    /// Reads the value of sled's row at a key.
    pub(super) fn read_value(&self, at: &[u8], pointer: Pointer, wait: Wait) -> Result<Bytes, StoreError> {
        if wait == Wait::Prefetching {
            match self.values.read(pointer, Wait::No) {
                Err(StoreError::WouldWait) => self.prefetch_run(at, pointer.extent)?,
                read => return read,
            }
        }
        self.values.read(pointer, wait)
    }

    fn prefetch_run(&self, at: &[u8], own: Extent) -> Result<(), StoreError> {
        let run = self.call("scan", |db| {
            let first = last_of_run(own, db.range(..at).rev(), |near, far| far.leads_to(near))?;
            let last = last_of_run(own, db.range(at..).skip(1), Extent::leads_to)?;
            Ok(first.offset..last.end())
        })?;
        self.values.prefetch(&run);
        Ok(())
    }
}
