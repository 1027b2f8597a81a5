//! Logs why exports fail. A collector that is away fails each of them.

use crate::settings::CollectorSettings;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// That of one signal.
#[derive(Debug)]
pub(crate) struct FailureLog {
    /// Its host and port. The rest of its URL may have a password.
    collector: String,
    protocol: &'static str,
    last: Mutex<Option<Instant>>,
}

impl FailureLog {
    pub(crate) fn new(collector: &CollectorSettings) -> Self {
        let url: http::Uri = collector.url.parse().unwrap_or_default();
        let address = url
            .authority()
            .and_then(|authority| authority.as_str().rsplit('@').next());
        Self {
            collector: address.unwrap_or_default().to_owned(),
            protocol: if collector.is_grpc { "grpc" } else { "http/protobuf" },
            last: Mutex::default(),
        }
    }

    pub(crate) fn note(&self, signal: &str, cause: &str) {
        let mut last = self.last.lock();
        if last.is_none_or(|last| last.elapsed() >= LOG_INTERVAL) {
            *last = Some(Instant::now());
            tracing::warn!(
                collector = self.collector,
                protocol = self.protocol,
                cause,
                "cannot export {signal} over OTLP; this is logged once a minute"
            );
        }
    }
}
