//! Ends the wait for sled when it spins: it retries for ever if a page of its tree is missing.
//!
//! The spinning thread cannot be stopped. The process should be replaced once the store is in quarantine.

use super::io_error;
use crate::error::StoreError;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// CPU time in user mode without progress, in hundredths of a second. A row takes microseconds, and a slow disk none.
const SPIN_TICKS_MAX: u64 = 200;

static SPINS: AtomicBool = AtomicBool::new(false);

/// Whether a thread of this process spins in a damaged database.
#[must_use]
pub fn has_spinning_thread() -> bool {
    SPINS.load(Ordering::Relaxed)
}

/// `thread` is its directory below `/proc`.
fn user_ticks(thread: &Path) -> Option<u64> {
    let stat = std::fs::read_to_string(Path::new("/proc").join(thread).join("stat")).ok()?;
    stat.rsplit_once(')')?.1.split_whitespace().nth(11)?.parse().ok()
}

/// Runs `work` on the database at `path`. It counts its steps in its argument.
pub(super) fn run<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce(&AtomicU64) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    let progress = Arc::new(AtomicU64::new(0));
    let ((start, started), (finish, finished)) = (sync_channel(1), sync_channel(1));
    let steps = Arc::clone(&progress);
    let worker = std::thread::Builder::new().name("verify".to_owned()).spawn(move || {
        let _ = start.send(std::fs::read_link("/proc/thread-self"));
        let _ = finish.send(work(&steps));
    });
    let worker = worker.map_err(io_error("start a thread for", path))?;
    let thread = started.recv().ok().and_then(Result::ok);
    let (mut steps_seen, mut ticks_then) = (0, 0);
    loop {
        match finished.recv_timeout(CHECK_INTERVAL) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                std::panic::resume_unwind(worker.join().expect_err("invariant: only a panic sends no result"))
            }
        }
        let Some(ticks) = thread.as_deref().and_then(user_ticks) else {
            continue;
        };
        let steps = progress.load(Ordering::Relaxed);
        if steps != steps_seen {
            (steps_seen, ticks_then) = (steps, ticks);
        } else if ticks.saturating_sub(ticks_then) > SPIN_TICKS_MAX {
            SPINS.store(true, Ordering::Relaxed);
            let (path, what) = (path.to_owned(), "a search in its tree does not end".to_owned());
            return Err(StoreError::Damaged { path, what });
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn work_that_spins_is_damage_and_work_that_waits_is_not() {
        let (stop, stopped) = sync_channel(1);
        let spun = run(Path::new("db"), move |_| {
            while stopped.try_recv().is_err() {}
            Ok(())
        });
        stop.send(()).unwrap();
        assert!(spun.unwrap_err().is_damage());

        let (_never, silent) = sync_channel::<()>(1);
        let waited = run(
            Path::new("db"),
            move |_| Ok(silent.recv_timeout(Duration::from_secs(3))),
        );
        assert_eq!(waited.unwrap(), Err(RecvTimeoutError::Timeout));
    }
}
