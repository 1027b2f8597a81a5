//! Rule 13: wakes the threads that wait for a write which has failed.
//!
//! sled writes the manifest of each batch from `Log::exit_reservation`. If that write fails, sled records the error and notifies no
//! waiter, so a flush or a read that waits already would wait for ever. Any new wait sees the error and wakes them all.

use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The longest delay of the error. An idle member wakes this often for it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Its thread ends after it is dropped. Drop it after the database, which flushes when it is dropped.
pub(super) struct FailedWriteWaker {
    _pages: Arc<dyn Send + Sync>,
}

impl FailedWriteWaker {
    #[expect(clippy::disallowed_methods, reason = "sled offers no event for this")]
    pub(super) fn start(db: &sled::Db) -> io::Result<Self> {
        let kept = Arc::new(db.context.pagecache.clone());
        let (config, pages) = (sled::Config::clone(&db.context), Arc::downgrade(&kept));
        let watch = move || {
            while pages.strong_count() > 0 && config.global_error().is_ok() {
                std::thread::sleep(CHECK_INTERVAL);
            }
            if let Some(pages) = pages.upgrade() {
                // The waiters report the error.
                let _ = pages.log.make_stable(sled::Lsn::MAX);
            }
        };
        std::thread::Builder::new()
            .name("sled errors".to_owned())
            .spawn(watch)?;
        Ok(Self { _pages: kept })
    }
}
