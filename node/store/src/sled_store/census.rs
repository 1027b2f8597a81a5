//! What sled's rows take and point to. A start counts it, and each batch keeps it right. Pure.

use super::pages::{Extent, Pages, SEGMENT_BYTES};
use super::rows::{DATA, SMALL_BYTES_MAX, Stored, decode, heads_in, is_of_revisions};
use std::collections::BTreeMap;
use std::ops::Range;

/// A segment is cleaned if its values fill less than so much of the pages that they keep. Values on pages of their own fill more.
const SPARSE_PERCENT: u64 = 70;

/// sled's key of a revision row, as that of its table and the rest.
type RevisionKey = ([u8; 15], [u8; 12]);

/// What one row of sled adds.
#[derive(Clone, Copy, Default)]
pub(super) struct RowSpace {
    bytes: u64,
    pub(super) logged: Option<Extent>,
    /// Bytes of revision rows that a small batch has left in sled.
    pub(super) inline_bytes: u64,
    /// The key of such a row.
    inline_at: Option<RevisionKey>,
    /// Whether it points to revision rows in the format before heads.
    pub(super) lacks_heads: bool,
}

impl RowSpace {
    pub(super) fn of(at: &[u8], row: &[u8]) -> Self {
        let mut space = Self {
            bytes: (at.len() + row.len()) as u64,
            ..Self::default()
        };
        let inline_bytes = match decode(row).filter(|_| at.first() == Some(&DATA)) {
            Some((_, Stored::Logged(pointer))) => {
                space.logged = Some(pointer.extent);
                space.lacks_heads = heads_in(row).is_none() && is_of_revisions(at);
                0
            }
            Some((_, Stored::Inline(bytes))) => bytes.len(),
            Some((_, Stored::Chunked(_, len))) => len,
            None => 0,
        };
        if inline_bytes > SMALL_BYTES_MAX && is_of_revisions(at) {
            space.inline_at = at
                .split_first_chunk()
                .and_then(|(table, id)| Some((*table, id.try_into().ok()?)));
            space.inline_bytes = space.inline_at.map_or(0, |_| inline_bytes as u64);
        }
        space
    }
}

/// For each table, the first row that may have an inline value. These are mostly its newest, so a cleaning skips the others.
#[derive(Default)]
pub(super) struct InlineStarts(BTreeMap<[u8; 15], [u8; 12]>);

impl InlineStarts {
    fn add(&mut self, (table, id): RevisionKey) {
        let first = self.0.entry(table).or_insert(id);
        *first = id.min(*first);
    }

    pub(super) fn merge(&mut self, other: Self) {
        other.0.into_iter().for_each(|start| self.add(start));
    }

    /// Keys of sled, in order.
    pub(super) fn spans(&self) -> impl Iterator<Item = Range<Vec<u8>>> {
        self.0
            .iter()
            .map(|(table, id)| [&table[..], id].concat()..[&table[..], &[u8::MAX; 13]].concat())
    }
}

/// How far the values are in the order of their rows. A start knows nothing of that.
#[derive(Default)]
pub(super) struct OrderProgress {
    /// Bytes of values that were counted since the last pass began, other than by the cleaner.
    pub(super) new_bytes: u64,
    /// The key of sled from which an unfinished pass goes on.
    pub(super) resumes_at: Option<Vec<u8>>,
}

impl OrderProgress {
    /// The key of sled at which a pass begins or goes on.
    pub(super) fn begin(&mut self) -> Vec<u8> {
        if self.resumes_at.is_none() {
            self.new_bytes = 0;
        }
        self.resumes_at.get_or_insert_with(|| vec![DATA]).clone()
    }
}

/// The sums of all rows.
#[derive(Default)]
pub(super) struct RowCensus {
    pub(super) row_bytes: u64,
    pub(super) inline_bytes: u64,
    pub(super) inline_starts: InlineStarts,
    pub(super) without_heads: u64,
    pub(super) order: OrderProgress,
    /// Bytes of values in each segment of the value log that has any.
    segments: BTreeMap<u64, u64>,
}

impl RowCensus {
    pub(super) fn add(&mut self, row: RowSpace) {
        self.add_moved(row);
        self.order.new_bytes += row.logged.map_or(0, |extent| extent.len.into());
    }

    /// As `add`, for a row that the cleaner has written.
    pub(super) fn add_moved(&mut self, row: RowSpace) {
        self.count(row, u64::saturating_add);
        if let Some(at) = row.inline_at {
            self.inline_starts.add(at);
        }
    }

    /// Adds the census that a start has taken of other rows.
    pub(super) fn merge(&mut self, other: Self) {
        self.row_bytes += other.row_bytes;
        self.inline_bytes += other.inline_bytes;
        self.inline_starts.merge(other.inline_starts);
        self.without_heads += other.without_heads;
        self.order.new_bytes += other.order.new_bytes;
        for (segment, bytes) in other.segments {
            *self.segments.entry(segment).or_default() += bytes;
        }
    }

    pub(super) fn subtract(&mut self, row: RowSpace) {
        self.count(row, u64::saturating_sub);
    }

    fn count(&mut self, row: RowSpace, change: fn(u64, u64) -> u64) {
        self.row_bytes = change(self.row_bytes, row.bytes);
        self.inline_bytes = change(self.inline_bytes, row.inline_bytes);
        self.without_heads = change(self.without_heads, row.lacks_heads.into());
        let Some(extent) = row.logged else { return };
        for segment in extent.segments() {
            let start = segment * SEGMENT_BYTES;
            let bytes = self.segments.entry(segment).or_default();
            *bytes = change(
                *bytes,
                extent.end().min(start + SEGMENT_BYTES) - extent.offset.max(start),
            );
            if *bytes == 0 {
                self.segments.remove(&segment);
            }
        }
    }

    pub(super) fn logged_bytes(&self) -> u64 {
        self.segments.values().sum()
    }

    /// The segments that are worth cleaning, each with the bytes that this frees.
    pub(super) fn sparse_segments(&self, pages: &Pages) -> BTreeMap<u64, u64> {
        let sparse = self.segments.iter().filter_map(|(&segment, &live)| {
            let kept = pages.kept_bytes(segment);
            (100 * live < SPARSE_PERCENT * kept).then(|| (segment, kept - live))
        });
        sparse.collect()
    }
}
