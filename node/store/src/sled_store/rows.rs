//! How rows are stored in sled's tree: small rows in packs, and large values and packs in the value log.
//!
//! ```text
//! 'd' key               tag 0 | value
//!                       tag 2 | entries                              a pack, see `pack.rs`
//!                       tag 3 | offset u64 | length u32 | CRC u32    a value in the value log
//!                       tag 4 | the same                             a pack in the value log
//!                       tag 5 or 6 | the same | heads                as 3 or 4, of revision rows; see `heads.rs`
//! 'p' region u64        the counts of a region's pages, see `pages.rs`
//! 'l'                   the count and the hash of all other rows, see `ledger.rs`
//! ```
//!
//! Versions 1 and 2 divided a large value into chunks. These rows are still read and removed:
//!
//! ```text
//! 'd' key               tag 1 | length u32
//! 'c' key | number u32  a chunk
//! ```

use super::pages::Extent;
use super::value_log::Pointer;
use super::{INLINE_BYTES_MAX, StoreFormat, heads};
use crate::mvcc::layout::is_revision_key;
use crate::pack;
use bytes::{Buf, BufMut, Bytes};
use std::collections::BTreeMap;

/// Row prefixes inside sled's tree.
pub(super) const DATA: u8 = b'd';
pub(super) const REGION: u8 = b'p';
const CHUNK: u8 = b'c';

/// Value tags, beside [`pack::PACKED`].
const INLINE: u8 = 0;
const CHUNKED: u8 = 1;
const LOGGED_VALUE: u8 = 3;
const LOGGED_PACK: u8 = 4;
const HEADED_VALUE: u8 = 5;
const HEADED_PACK: u8 = 6;

const POINTER_BYTES: usize = 16;

const CHUNK_BYTES: usize = 6 << 10;
/// Largest pack. A read of one value reads and checks its whole pack, and a start reads one row of sled for each pack.
const PACK_BYTES: usize = INLINE_BYTES_MAX;

/// Largest value or pack that always stays in sled: a pointer and a system call for each read would cost more.
pub(super) const SMALL_BYTES_MAX: usize = 256;
/// A batch with fewer bytes stays in sled, which saves a sync. A member with many shards writes many small batches, and applies
/// no entries while it syncs.
const LOGGED_BYTES_MIN: usize = 16 << 10;

/// What a row of sled holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    Value,
    Pack,
}

/// What a row of sled holds, wherever its bytes are.
pub(super) struct Content {
    pub(super) kind: Kind,
    pub(super) bytes: Bytes,
}

impl Content {
    pub(super) fn inline_row(&self) -> Vec<u8> {
        match self.kind {
            Kind::Value => [&[INLINE], &self.bytes[..]].concat(),
            Kind::Pack => self.bytes.to_vec(),
        }
    }

    /// The row of sled at `at` that points to it. Heads that are too long for sled are left out, and read from the value log.
    pub(super) fn logged_row(&self, at: &[u8], pointer: Pointer, format: StoreFormat) -> Vec<u8> {
        let has_heads = format == StoreFormat::Current && is_of_revisions(at);
        let mut row = vec![match (self.kind, has_heads) {
            (Kind::Value, false) => LOGGED_VALUE,
            (Kind::Pack, false) => LOGGED_PACK,
            (Kind::Value, true) => HEADED_VALUE,
            (Kind::Pack, true) => HEADED_PACK,
        }];
        row.put_u64_le(pointer.extent.offset);
        row.put_u32_le(pointer.extent.len);
        row.put_u32_le(pointer.checksum);
        if has_heads {
            heads::encode(&at[1..], self, &mut row);
        }
        if row.len() > INLINE_BYTES_MAX {
            row.truncate(1 + POINTER_BYTES);
        }
        row
    }
}

/// Where the bytes of a row are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stored<'a> {
    Inline(&'a [u8]),
    Logged(Pointer),
    /// In so many chunks, with so many bytes in all.
    Chunked(u32, usize),
}

/// Reads a row below [`DATA`]; `None` if it is damaged.
pub(super) fn decode(row: &[u8]) -> Option<(Kind, Stored<'_>)> {
    let (&tag, mut rest) = row.split_first()?;
    Some(match (tag, rest.len()) {
        (INLINE, _) => (Kind::Value, Stored::Inline(rest)),
        (pack::PACKED, _) => (Kind::Pack, Stored::Inline(row)),
        (LOGGED_VALUE | LOGGED_PACK, POINTER_BYTES) | (HEADED_VALUE | HEADED_PACK, POINTER_BYTES..) => {
            let (offset, len, checksum) = (rest.get_u64_le(), rest.get_u32_le(), rest.get_u32_le());
            // No file is longer.
            i64::try_from(offset).ok()?.checked_add(len.into())?;
            let (extent, kind) = (
                Extent { offset, len },
                if matches!(tag, LOGGED_PACK | HEADED_PACK) {
                    Kind::Pack
                } else {
                    Kind::Value
                },
            );
            (kind, Stored::Logged(Pointer { extent, checksum }))
        }
        (CHUNKED, 4) => {
            let len = rest.get_u32_le() as usize;
            let chunks = u32::try_from(len.div_ceil(CHUNK_BYTES)).ok()?;
            (Kind::Value, Stored::Chunked(chunks, len))
        }
        _ => return None,
    })
}

/// `None` if the row has no place for heads.
pub(super) fn heads_in(row: &[u8]) -> Option<&[u8]> {
    row.get(1 + POINTER_BYTES..)
        .filter(|_| matches!(row[0], HEADED_VALUE | HEADED_PACK))
}

/// Whether the row of sled at a key holds revision rows.
pub(super) fn is_of_revisions(at: &[u8]) -> bool {
    at.strip_prefix(&[DATA]).is_some_and(is_revision_key)
}

pub(super) fn data_key(key: &[u8]) -> Vec<u8> {
    [&[DATA], key].concat()
}

pub(super) fn region_key(region: u64) -> Vec<u8> {
    [&[REGION], &region.to_be_bytes()[..]].concat()
}

pub(super) fn parse_region_key(key: &[u8]) -> Option<u64> {
    Some(u64::from_be_bytes(key.strip_prefix(&[REGION])?.try_into().ok()?))
}

/// `at` is the key of the value's row in sled.
pub(super) fn chunk_key(at: &[u8], number: u32) -> Vec<u8> {
    [&[CHUNK], &at[1..], &number.to_be_bytes()].concat()
}

/// The changes of a batch, by their keys in sled.
#[derive(Default)]
pub(super) struct Changes {
    /// `None` removes a row.
    pub(super) rows: BTreeMap<Vec<u8>, Option<Content>>,
    /// New rows of sled for values that keep their place in the value log.
    pub(super) repointed: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Changes {
    /// Values and packs above so many bytes go to the value log. In a small batch none do, if sled can keep them all.
    pub(super) fn inline_bytes_max(&self) -> usize {
        let lens = self.rows.values().flatten().map(|content| content.bytes.len());
        let larger = lens.filter(|len| *len > SMALL_BYTES_MAX);
        if larger.clone().sum::<usize>() < LOGGED_BYTES_MIN && larger.max() <= Some(INLINE_BYTES_MAX) {
            INLINE_BYTES_MAX
        } else {
            SMALL_BYTES_MAX
        }
    }

    pub(super) fn set(&mut self, at: Vec<u8>, kind: Kind, bytes: Bytes) {
        self.rows.insert(at, Some(Content { kind, bytes }));
    }

    pub(super) fn remove(&mut self, at: Vec<u8>) {
        self.rows.insert(at, None);
    }

    pub(super) fn put(&mut self, key: &[u8], value: Bytes) {
        self.set(data_key(key), Kind::Value, value);
    }

    /// Puts the rows into packs of up to [`PACK_BYTES`]. A row that would be alone in its pack, or is too large, gets its
    /// own row.
    pub(super) fn put_run(&mut self, mut run: &[(Bytes, Bytes)]) {
        while let Some((first, value)) = run.first() {
            let mut bytes = 0;
            let fit = run.iter().take_while(|(key, value)| {
                bytes += pack::entry_bytes(key, value);
                pack::fits(key, value) && bytes < PACK_BYTES
            });
            let (rows, rest) = run.split_at(fit.count().max(1));
            if rows.len() == 1 {
                self.put(first, value.clone());
            } else {
                let pack = pack::encode(rows.iter().map(|(key, value)| (&key[..], &value[..])));
                self.set(data_key(first), Kind::Pack, pack.into());
            }
            run = rest;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_uses_the_value_log_if_it_is_large_or_sled_cannot_keep_one_of_its_values() {
        for (lens, logged) in [
            (&[100; 1_000][..], 0),
            (&[6_144, 6_144, 100], 0),
            (&[6_145, 300, 100], 2),
            (&[2_040; 250], 250),
        ] {
            let mut changes = Changes::default();
            for (key, len) in (0_u32..).zip(lens) {
                changes.put(&key.to_be_bytes(), vec![7; *len].into());
            }
            let most = changes.inline_bytes_max();
            assert_eq!(lens.iter().filter(|len| **len > most).count(), logged, "{lens:?}");
        }
    }
}
