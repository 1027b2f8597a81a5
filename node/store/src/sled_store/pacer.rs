//! Rule 11 within one large batch: keeps it from running ahead of the disk.
//!
//! The only thing that holds a batch up between two rows is a subscriber whose queue of 1,024 events is full. So a thread subscribes,
//! and waits for the disk now and then. However large the batch is, only the writes of some 1,500 rows are queued.

use std::sync::{Arc, Mutex, PoisonError, TryLockError};

/// Each wait costs a sync.
const ROWS_PER_WAIT: u64 = 256;

#[derive(Default)]
pub(super) struct BatchPacer {
    /// Held during each batch. To drop a subscriber then could deadlock: that takes a lock which a held-up batch has.
    applying: Arc<Mutex<()>>,
}

impl BatchPacer {
    pub(super) fn apply(&self, db: &sled::Db, batch: sled::Batch, is_large: bool) -> sled::Result<()> {
        let _applying = self.applying.lock().unwrap_or_else(PoisonError::into_inner);
        let _under_way = is_large.then(|| self.subscribe(db)).transpose()?;
        db.apply_batch(batch)
    }

    /// Paces for as long as the result lives. The thread ends with the first event that it takes between batches, or with the database.
    fn subscribe(&self, db: &sled::Db) -> sled::Result<Arc<dyn Send>> {
        let under_way = Arc::new(db.context.pagecache.clone());
        let (pages, applying) = (Arc::downgrade(&under_way), Arc::clone(&self.applying));
        let mut events = db.watch_prefix([]);
        std::thread::Builder::new()
            .name("sled pacer".to_owned())
            .spawn(move || {
                let mut rows = 0_u64;
                while events.next().is_some() {
                    let between_batches = applying.try_lock();
                    if !matches!(between_batches, Err(TryLockError::WouldBlock)) {
                        return drop(events);
                    }
                    rows += 1;
                    if rows.is_multiple_of(ROWS_PER_WAIT)
                        && let Some(pages) = pages.upgrade()
                    {
                        // The batch meets the same error.
                        let _ = wait_for_disk(&pages.log, || Arc::strong_count(&pages) > 1);
                    }
                }
            })?;
        Ok(under_way)
    }
}

/// `make_stable` would wait for the end of the batch. A read waits only until its own buffer is written.
fn wait_for_disk(log: &sled::Log, is_under_way: impl Fn() -> bool) -> sled::Result<()> {
    let (end, place) = super::backlog::log_end(log)?;
    // Otherwise that buffer may have the manifest of the next batch, which is written last.
    if is_under_way() {
        log.read(0, end, place)?;
    }
    Ok(())
}
