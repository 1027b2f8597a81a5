//! The interface to a key-value engine: ordered keys, atomic batches, checkpoints.

use crate::error::StoreError;
use crate::mvcc::layout::head_of;
use bytes::Bytes;

/// Rows that the default [`StateStore::remove_some`] removes in one batch.
const REMOVALS_MAX: usize = 1024;
/// Page that is scanned for rows to remove: about as much as an engine removes at once.
pub(crate) const CLEAR_PAGE: PageLimit = PageLimit {
    rows: REMOVALS_MAX,
    bytes: 256 << 10,
};

/// One change of a batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BatchOp {
    /// Sets a key.
    Put(Bytes, Bytes),
    /// Removes a key; no error if it is not there.
    Delete(Bytes),
    /// Sets keys that an engine may store together as one value: they are in order and new, no other key will ever lie
    /// between the first and the last, and none is set again. They are read and removed like any other key.
    Run(Vec<(Bytes, Bytes)>),
}

/// Changes that take effect together or not at all, also across a crash. A key occurs at most once.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Batch(pub Vec<BatchOp>);

impl Batch {
    /// Adds a put.
    pub fn put(&mut self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.0.push(BatchOp::Put(key.into(), value.into()));
    }

    /// Adds a run of rows; see [`BatchOp::Run`] for what the caller promises.
    pub fn run(&mut self, rows: impl IntoIterator<Item = (Bytes, Bytes)>) {
        self.0.push(BatchOp::Run(rows.into_iter().collect()));
    }

    /// Adds a removal.
    pub fn delete(&mut self, key: impl Into<Bytes>) {
        self.0.push(BatchOp::Delete(key.into()));
    }
}

/// Keys `[start, end)`; no `end` means all from `start` on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeySpan {
    /// First key.
    pub start: Bytes,
    /// First key after the span.
    pub end: Option<Bytes>,
}

impl KeySpan {
    /// All keys that begin with `prefix`.
    #[must_use]
    pub fn prefix(prefix: &[u8]) -> Self {
        let end = prefix.iter().rposition(|byte| *byte != u8::MAX).map(|at| {
            let mut end = prefix[..=at].to_vec();
            end[at] += 1;
            Bytes::from(end)
        });
        Self {
            start: Bytes::copy_from_slice(prefix),
            end,
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.end.as_ref().is_some_and(|end| *end <= self.start)
    }
}

/// How much one step of a deletion does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StepLength {
    /// About a millisecond of work, because a client's write may wait for its end.
    Short,
    /// Some milliseconds. It takes fewer syncs for the same rows.
    Long,
}

/// Which end of a span a scan starts at.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Order {
    /// Smallest key first.
    Forward,
    /// Largest key first.
    Backward,
}

/// How much one `scan` may return. The first row is always returned, however large.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PageLimit {
    /// Rows.
    pub rows: usize,
    /// Bytes of keys and values.
    pub bytes: usize,
}

impl PageLimit {
    /// For scans of whole spans: large enough to make the seek per page cheap, small enough not to matter for memory.
    pub const WALK: Self = Self {
        rows: 1024,
        bytes: 4 << 20,
    };
}

/// Rows in the order of the scan. Empty exactly if the span has none.
pub type Page = Vec<(Bytes, Bytes)>;

/// A row without the client's value, which an engine may keep elsewhere.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RowHead {
    /// The beginning of the row.
    pub bytes: Bytes,
    /// The length of the rest.
    pub omitted: usize,
}

impl RowHead {
    pub(crate) fn of(key: &[u8], row: &Bytes) -> Self {
        let bytes = row.slice_ref(head_of(key, row));
        let omitted = row.len() - bytes.len();
        Self { bytes, omitted }
    }
}

impl AsRef<[u8]> for RowHead {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// An ordered key-value engine. Cloning gives another handle to the same data.
///
/// Contract: `apply` is atomic, also across a crash, and becomes visible at once; it is called from one thread at a
/// time. Batches become durable in order, so what a crash leaves is the state after some prefix of them, no shorter
/// than at the last `checkpoint`. Reads may run on any thread at any time.
pub trait StateStore: Clone + Send + Sync + 'static {
    /// Whether a second thread scans the rows of a group while the group is opened. An engine in memory needs none, and the
    /// simulator must have none.
    const READS_AHEAD: bool = false;

    /// A handle for a thread that must not wait. Its `get` may answer [`StoreError::WouldWait`] instead of reading the disk.
    #[must_use]
    fn without_waiting(&self) -> Self {
        self.clone()
    }

    /// A handle for one of many reads among rows of so many bytes. Its `get` may have the kernel load a row's neighbours.
    #[must_use]
    fn for_list_among(&self, _bytes: u64) -> Self {
        self.clone()
    }

    /// Reads one key.
    ///
    /// # Errors
    /// If the engine fails.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Reads rows that never change, and returns them in the order of their keys here.
    ///
    /// # Errors
    /// If the engine fails.
    fn get_many(&self, keys: &[&[u8]]) -> Result<Vec<Option<Bytes>>, StoreError> {
        keys.iter().map(|key| self.get(key)).collect()
    }

    /// Reads some of a span. To go on, scan again from after the last key.
    ///
    /// # Errors
    /// If the engine fails.
    fn scan(&self, span: &KeySpan, order: Order, limit: PageLimit) -> Result<Page, StoreError>;

    /// As `scan` forward, for a caller that keeps no row for long: a row may keep its neighbours in memory.
    ///
    /// # Errors
    /// If the engine fails.
    fn scan_uncopied(&self, span: &KeySpan, limit: PageLimit) -> Result<Page, StoreError> {
        self.scan(span, Order::Forward, limit)
    }

    /// As `get`, for a caller that needs no value.
    ///
    /// # Errors
    /// If the engine fails.
    fn get_head(&self, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.get(key)?.map(|row| RowHead::of(key, &row).bytes))
    }

    /// As `scan_uncopied`, for such a caller.
    ///
    /// # Errors
    /// If the engine fails.
    fn scan_heads(&self, span: &KeySpan, limit: PageLimit) -> Result<Vec<(Bytes, RowHead)>, StoreError> {
        let rows = self.scan_uncopied(span, limit)?.into_iter();
        Ok(rows.map(|(key, row)| (key.clone(), RowHead::of(&key, &row))).collect())
    }

    /// Applies a batch.
    ///
    /// # Errors
    /// If the engine fails; whether the batch took effect is then unknown.
    fn apply(&self, batch: Batch) -> Result<(), StoreError>;

    /// Makes everything applied before this call durable.
    ///
    /// # Errors
    /// If the engine or the disk fails.
    fn checkpoint(&self) -> Result<(), StoreError>;

    /// Bytes on disk.
    ///
    /// # Errors
    /// If the engine fails.
    fn size_on_disk(&self) -> Result<u64, StoreError>;

    /// Removes the first of these keys in one batch: as many as one batch should remove, but at least one. Returns how
    /// many. Keys in the engine's order cost least, because those that lie together are changed at once.
    ///
    /// # Errors
    /// If the engine fails.
    fn remove_some(&self, keys: &[Bytes]) -> Result<usize, StoreError> {
        self.remove_some_with(keys.iter(), StepLength::Long, |_| Batch::default())
    }

    /// As `remove_some`, and it takes hardly more keys from the iterator than it removes. `also` gets the number of removed keys,
    /// and returns further changes for the same batch.
    ///
    /// # Errors
    /// If the engine fails.
    fn remove_some_with(
        &self,
        keys: impl Iterator<Item: AsRef<[u8]>>,
        _length: StepLength,
        also: impl FnOnce(usize) -> Batch,
    ) -> Result<usize, StoreError> {
        let delete = |key: &[u8]| BatchOp::Delete(Bytes::copy_from_slice(key));
        let deletions: Vec<BatchOp> = keys.take(REMOVALS_MAX).map(|key| delete(key.as_ref())).collect();
        let removed = deletions.len();
        let mut batch = also(removed);
        batch.0.extend(deletions);
        self.apply(batch)?;
        Ok(removed)
    }

    /// Removes the first rows of a span in one batch; `true` if the span was empty. Repeat it to clear a span.
    ///
    /// # Errors
    /// If the engine fails.
    fn clear_some(&self, span: &KeySpan) -> Result<bool, StoreError> {
        clear_page(self, span)
    }

    /// Removes all of a span, in bounded batches.
    ///
    /// # Errors
    /// If the engine fails.
    fn clear(&self, span: &KeySpan) -> Result<(), StoreError> {
        while !self.clear_some(span)? {}
        Ok(())
    }
}

/// [`StateStore::clear_some`] by a scan and a removal.
pub(crate) fn clear_page<S: StateStore>(store: &S, span: &KeySpan) -> Result<bool, StoreError> {
    let page = store.scan(span, Order::Forward, CLEAR_PAGE)?;
    if page.is_empty() {
        return Ok(true);
    }
    let keys: Vec<Bytes> = page.into_iter().map(|(key, _)| key).collect();
    store.remove_some(&keys)?;
    Ok(false)
}
