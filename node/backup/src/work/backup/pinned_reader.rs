//! Reads all keys as they were at one revision, although compactions pass it. Kubernetes compacts every five minutes, and a large
//! keyspace takes longer.
//!
//! A watch finds the keys that change before their page is read, and each is read at once as it was before. So pages can be read at the
//! watch's revision, without those keys.

use crate::source::Page;
use crate::{BackupError, Change, OBJECT_BYTES, Revision, Row, Source};
use bytes::Bytes;
use futures::future::try_join_all;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;
use tokio::sync::Notify;

/// Most backups end within this time, and need no watch.
const UNWATCHED: Duration = Duration::from_secs(1);
const READS_AT_ONCE: usize = 64;

#[derive(Default)]
struct ReaderState {
    /// The last key of the last page.
    last: Option<Bytes>,
    /// All changes up to this revision are in `changed`.
    through: Revision,
    /// The keys after `last` that have changed.
    changed: BTreeSet<Bytes>,
    /// What they were, until the next page takes it.
    rows: Vec<Row>,
    bytes: usize,
}

impl ReaderState {
    fn lacks(&self, key: &Bytes) -> bool {
        Some(key) > self.last.as_ref() && !self.changed.contains(key)
    }
}

pub(super) struct PinnedReader<'a> {
    source: &'a dyn Source,
    pinned: Revision,
    state: Mutex<ReaderState>,
    taken: Notify,
}

impl<'a> PinnedReader<'a> {
    pub(super) fn new(source: &'a dyn Source, pinned: Revision) -> Self {
        let state = ReaderState {
            through: pinned,
            ..ReaderState::default()
        };
        Self {
            source,
            pinned,
            state: Mutex::new(state),
            taken: Notify::new(),
        }
    }

    /// The next keys, in no order.
    pub(super) async fn page(&self) -> Result<Page, BackupError> {
        let mut page = loop {
            let (at, after) = {
                let state = self.state.lock();
                (state.through, state.last.clone())
            };
            match self.source.page(at, after.as_ref()).await {
                Err(BackupError::Compacted { .. }) if self.state.lock().through > at => {}
                page => break page?,
            }
        };
        let mut state = self.state.lock();
        let last = page.rows.last().map(|row| row.key.clone());
        page.rows.retain(|row| !state.changed.contains(&row.key));
        page.rows.append(&mut state.rows);
        state.bytes = 0;
        if let Some(last) = last {
            state.changed = state.changed.split_off(&last);
            state.last = Some(last);
        }
        self.taken.notify_one();
        Ok(page)
    }

    /// Runs beside the pages. If it fails, they go on until they meet a compaction.
    pub(super) async fn follow(&self) -> Infallible {
        tokio::time::sleep(UNWATCHED).await;
        drop(self.watch().await);
        std::future::pending().await
    }

    async fn watch(&self) -> Result<Infallible, BackupError> {
        let mut stream = self.source.changes(self.pinned).await?;
        loop {
            let changes = stream.next().await?;
            for some in changes.batch.changes.chunks(READS_AT_ONCE) {
                self.read_former(some).await?;
                while self.state.lock().bytes > OBJECT_BYTES {
                    self.taken.notified().await;
                }
            }
            let mut state = self.state.lock();
            state.through = state.through.max(changes.through);
        }
    }

    async fn read_former(&self, changes: &[Change]) -> Result<(), BackupError> {
        let mut first: BTreeMap<&Bytes, &Change> = BTreeMap::new();
        for change in changes.iter().filter(|change| self.state.lock().lacks(change.key())) {
            first.entry(change.key()).or_insert(change);
        }
        let mut reads = Vec::new();
        for change in first.into_values() {
            reads.push(async move {
                let is_new = matches!(change, Change::Put(row) if row.version == 1);
                let before = Revision(change.revision().0 - 1);
                let former = if is_new {
                    None
                } else {
                    self.source.row(change.key().clone(), before).await?
                };
                Ok::<_, BackupError>((change.key(), former))
            });
        }
        let found = try_join_all(reads).await?;
        let mut state = self.state.lock();
        // A page may have had some of them meanwhile.
        for (key, former) in found {
            if state.lacks(key) {
                // A copy, because the key shares the memory of its whole response.
                state.changed.insert(Bytes::copy_from_slice(key));
                state.bytes += former.as_ref().map_or(0, |row| row.key.len() + row.value.len());
                state.rows.extend(former);
            }
        }
        Ok(())
    }
}
