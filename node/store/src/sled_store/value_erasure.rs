//! Rule 16: overwrites the bytes of removed values, also where they share a page with live ones.
//!
//! sled's rows say which bytes are live. Everything else is dead once the removals so far are durable and unread, but for pages that
//! batches have taken meanwhile: those were written whole. A shared page is written again with its live bytes unchanged, as the WAL's last
//! page is, so a torn write keeps them.

use super::SledStore;
use super::cache::SCANNED;
use super::census::RowSpace;
use super::database::Database;
use super::pages::{Extent, PAGE_BYTES, SEGMENT_BYTES};
use super::rows::DATA;
use crate::error::StoreError;
use std::ops::Range;
use std::sync::PoisonError;

/// Values whose places are in memory at a time, at 16 bytes each. Each such part of the file takes a pass over sled's rows.
const VALUES_MAX: usize = 1 << 20;
const STEP_ROWS: usize = 4096;

type GoOn<'a> = &'a mut dyn FnMut() -> bool;

impl Database {
    /// The values with bytes in a part of the file, in order. `None` if `go_on` has said no.
    fn values_in(&self, part: &Range<u64>, go_on: GoOn<'_>) -> Result<Option<Vec<Extent>>, StoreError> {
        let (mut values, mut from) = (Vec::new(), vec![DATA]);
        while go_on() {
            let step = |db: &sled::Db| db.range(from..vec![DATA + 1]).take(STEP_ROWS).collect();
            let rows: Vec<(sled::IVec, sled::IVec)> = self.call("scan", step)?;
            let Some((last, _)) = rows.last() else {
                values.sort_unstable_by_key(|value: &Extent| value.offset);
                return Ok(Some(values));
            };
            from = [last, &[0][..]].concat();
            for (at, row) in rows {
                self.access_again(&at, SCANNED)?;
                let value = RowSpace::of(&at, &row).logged;
                values.extend(value.filter(|value| value.offset < part.end && value.end() > part.start));
            }
        }
        Ok(None)
    }

    fn erase_segment(&self, segment: Range<u64>, values: &[Extent]) -> Result<(), StoreError> {
        let (offset, len) = (segment.start, u32::try_from(segment.end - segment.start));
        let bytes = self.values.read_unchecked(Extent {
            offset,
            len: len.expect("invariant: a segment is short"),
        });
        let is_blank = |gap: &Range<u64>| {
            let found = bytes.get((gap.start - offset) as usize..(gap.end - offset) as usize);
            found.is_some_and(|found| found.iter().fold(0, |all, byte| all | byte) == 0)
        };
        // No batch takes these pages meanwhile, and none has writes whose failure this sync could hide from it.
        let writer = self.lock_writer();
        let mut gaps = writer
            .pages
            .gaps(segment, values)
            .ok_or_else(|| StoreError::Defragment {
                path: self.path.clone(),
                what: "a page has more values than rows point to",
            })?;
        gaps.retain(|gap| !is_blank(gap));
        gaps.iter().try_for_each(|gap| self.values.erase(gap))?;
        if gaps.is_empty() { Ok(()) } else { self.values.sync() }
    }

    /// `false` if `go_on` has said no.
    fn erase_part(&self, part: &Range<u64>, go_on: GoOn<'_>) -> Result<bool, StoreError> {
        let Some(values) = self.values_in(part, go_on)? else {
            return Ok(false);
        };
        let are_unread = self.settle_removals()?;
        while !are_unread() {
            if !go_on() {
                return Ok(false);
            }
        }
        let mut rest = &values[..];
        for start in part.clone().step_by(SEGMENT_BYTES as usize) {
            if !go_on() {
                return Ok(false);
            }
            let end = part.end.min(start + SEGMENT_BYTES);
            rest = &rest[rest.iter().take_while(|value| value.end() <= start).count()..];
            self.erase_segment(start..end, &rest[..rest.partition_point(|value| value.offset < end)])?;
        }
        Ok(true)
    }
}

impl SledStore {
    /// Leaves no byte of the values in the value log that were removed before. It reads the whole file, beside readers and the writer, and
    /// needs no room. `go_on` is asked between its steps, and while it waits for reads. Returns whether it has come to its end.
    ///
    /// # Errors
    /// If the engine or the disk fails, or the file system cannot make holes in files.
    pub fn erase_removed_values(&self, mut go_on: impl FnMut() -> bool) -> Result<bool, StoreError> {
        // The cleaner would move values, and a defragmentation the pages.
        let _alone = self.0.defragmenting.lock().unwrap_or_else(PoisonError::into_inner);
        self.call(&self.current(), "erase", |database| {
            let writer = database.lock_writer();
            let mut rest = 0..writer.pages.end();
            // A crash may have left a part of a page.
            database.values.punch_hole(&(rest.end..rest.end + PAGE_BYTES))?;
            drop(writer);
            loop {
                let part = database.lock_writer().pages.watch(rest.clone(), VALUES_MAX);
                if part.is_empty() {
                    return Ok(true);
                }
                if !database.erase_part(&part, &mut go_on)? {
                    return Ok(false);
                }
                rest.start = part.end;
            }
        })
    }
}
