//! Logs why exports fail. A collector that is away fails each of them.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// That of one signal.
#[derive(Debug, Default)]
pub(crate) struct FailureLog(Mutex<Option<Instant>>);

impl FailureLog {
    pub(crate) fn note(&self, signal: &str, cause: &str) {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if last.is_none_or(|last| last.elapsed() >= LOG_INTERVAL) {
            *last = Some(Instant::now());
            tracing::warn!(cause, "cannot export {signal} over OTLP; this is logged once a minute");
        }
    }
}
