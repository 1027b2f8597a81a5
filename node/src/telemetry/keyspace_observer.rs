//! Measures the latency and the failures of one keyspace's requests. Its series exist from its first request on, so a member has none
//! for keyspaces whose clients connect elsewhere.

use crate::telemetry::metrics::{Keyspace, Metrics};
use crate::telemetry::request_observer::{RequestObserver, is_failure};
use crate::telemetry::trace_limits::ForcedTraces;
use althing_api::Observer;
use althing_raft::ids::Now;
use http::HeaderMap;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tonic::Code;
use tracing::Span;

/// Other requests, such as those for a lock, may wait for days.
const KV_SERVICE: &str = "etcdserverpb.KV/";

/// Also passes everything on to the member's observer.
pub(crate) struct KeyspaceObserver {
    member: Arc<RequestObserver>,
    metrics: Arc<Metrics>,
    labels: Keyspace,
    series: OnceLock<(Histogram, Counter)>,
    forced_traces: Mutex<ForcedTraces>,
    created: Instant,
}

fn labels(keyspace: &str) -> Keyspace {
    Keyspace {
        keyspace: keyspace.to_owned(),
    }
}

impl KeyspaceObserver {
    #[expect(clippy::disallowed_methods, reason = "it limits only what is measured")]
    pub(crate) fn new(member: Arc<RequestObserver>, metrics: Arc<Metrics>, keyspace: &str) -> Self {
        Self {
            member,
            metrics,
            labels: labels(keyspace),
            series: OnceLock::new(),
            forced_traces: Mutex::default(),
            created: Instant::now(),
        }
    }

    /// Creates the series if there are none.
    pub(crate) fn series(&self) -> &(Histogram, Counter) {
        self.series.get_or_init(|| {
            (
                self.metrics.keyspace_duration.get_or_create_owned(&self.labels),
                self.metrics.keyspace_failed.get_or_create_owned(&self.labels),
            )
        })
    }

    /// Removes the series of a keyspace that is gone.
    pub(crate) fn forget(metrics: &Metrics, keyspace: &str) {
        metrics.keyspace_duration.remove(&labels(keyspace));
        metrics.keyspace_failed.remove(&labels(keyspace));
    }
}

impl Observer for KeyspaceObserver {
    fn observe(&self, method: &'static str, code: Code, duration: Duration) {
        self.member.observe(method, code, duration);
        if method.starts_with(KV_SERVICE) {
            let (durations, failed) = self.series();
            durations.observe(duration.as_secs_f64());
            // Refusals at a limit have a counter of their own.
            if is_failure(code) && code != Code::ResourceExhausted {
                failed.inc();
            }
        }
    }

    fn stream_ended(&self, method: &'static str) {
        self.member.stream_ended(method);
    }

    fn span(&self, method: &'static str, headers: &HeaderMap) -> Span {
        let keyspace = &self.labels.keyspace;
        self.member.tracer.span(method, keyspace, headers, || {
            let mut forced = self.forced_traces.lock();
            forced.admit(Now::default().after(self.created.elapsed()), keyspace)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyspace_has_series_from_its_first_request_until_it_is_gone() {
        let metrics = Arc::new(Metrics::new(String::new()));
        let member = RequestObserver::new(Arc::clone(&metrics), crate::telemetry::Tracer::default());
        let observer = KeyspaceObserver::new(Arc::new(member), Arc::clone(&metrics), "blue");
        let series = || metrics.text().matches(r#"keyspace="blue""#).count();
        observer.observe("v3lockpb.Lock/Lock", Code::Ok, Duration::from_secs(9));
        assert_eq!(series(), 0);
        for code in [
            Code::Ok,
            Code::Unavailable,
            Code::InvalidArgument,
            Code::ResourceExhausted,
        ] {
            observer.observe("etcdserverpb.KV/Put", code, Duration::from_millis(3));
        }
        assert!(
            metrics
                .text()
                .contains(r#"althing_keyspace_failed_total{keyspace="blue"} 1"#)
        );
        assert_eq!(series(), 12, "docs/reference/metrics.md has this number");
        KeyspaceObserver::forget(&metrics, "blue");
        assert_eq!(series(), 0);
    }
}
