//! Repeats a step of the takeover for as long as the process runs: members may be down for any time.

use super::way_back;
use std::error::Error;
use std::path::Path;
use std::time::{Duration, Instant};

const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// A step that fails for so long does not just wait for an election.
const STUCK_TIME: Duration = Duration::from_secs(15);
/// Between two errors in the log.
const REMINDER_INTERVAL: Duration = Duration::from_secs(60);

pub(super) type Attempt<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// No obstacle, however long it lasts.
#[derive(Debug, thiserror::Error)]
#[error("{0} has the newest data, and loads it")]
pub(super) struct LoadElsewhere(pub(super) String);

/// Logs each new obstacle, and as an error if it lasts. `dir` is the data directory.
pub(super) async fn persist<T, F: Future<Output = Attempt<T>>>(dir: &Path, step: impl Fn() -> F) -> T {
    let (mut told, mut next_error) = (String::new(), Instant::now() + STUCK_TIME);
    loop {
        let error = match step().await {
            Ok(done) => return done,
            Err(error) => error,
        };
        let reason = error.to_string();
        if error.is::<LoadElsewhere>() {
            next_error = Instant::now() + STUCK_TIME;
        }
        if Instant::now() >= next_error {
            tracing::error!("the takeover of etcd's data cannot finish: {reason}. {}", way_back(dir));
            next_error = Instant::now() + REMINDER_INTERVAL;
        } else if reason != told {
            tracing::info!(reason, "the takeover of etcd's data waits");
        }
        told = reason;
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
