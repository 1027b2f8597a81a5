//! Logs why exports fail. A collector that is away fails each of them.

use crate::settings::{CollectorSettings, Signal};
use parking_lot::Mutex;
use std::time::{Duration, Instant};

const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// That of one signal.
#[derive(Debug)]
pub(crate) struct FailureLog {
    signal: Signal,
    /// Its host and port. The rest of its URL may have a token.
    collector: String,
    protocol: &'static str,
    last: Mutex<Option<Instant>>,
}

impl FailureLog {
    pub(crate) fn new(collector: &CollectorSettings) -> Self {
        let url: http::Uri = collector.url.parse().unwrap_or_default();
        Self {
            signal: collector.signal,
            collector: url.authority().map(ToString::to_string).unwrap_or_default(),
            protocol: if collector.is_grpc { "grpc" } else { "http/protobuf" },
            last: Mutex::default(),
        }
    }

    pub(crate) fn note(&self, cause: &str) {
        let mut last = self.last.lock();
        if last.is_none_or(|last| last.elapsed() >= LOG_INTERVAL) {
            *last = Some(Instant::now());
            tracing::warn!(
                collector = self.collector,
                protocol = self.protocol,
                cause,
                "cannot export {} over OTLP; this is logged once a minute",
                self.signal.name()
            );
        }
    }
}
