//! Counts and traces the requests of the client port.

use crate::telemetry::metrics::{Method, Metrics, Request};
use crate::telemetry::recent::RequestKind;
use crate::telemetry::tracer::Tracer;
use parking_lot::RwLock;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::Code;

const KV_METHODS: [&str; 4] = [
    "etcdserverpb.KV/Range",
    "etcdserverpb.KV/Put",
    "etcdserverpb.KV/DeleteRange",
    "etcdserverpb.KV/Txn",
];
const OUTAGE_CODES: [Code; 2] = [Code::Unavailable, Code::DeadlineExceeded];

/// Where requests of one method are counted.
struct Counted {
    requests: Counter,
    durations: Histogram,
    kind: RequestKind,
}

pub(crate) struct RequestObserver {
    metrics: Arc<Metrics>,
    pub(super) tracer: Tracer,
    /// Where requests that went well are counted, by method: found once, because they are nearly all there are.
    good: RwLock<BTreeMap<&'static str, Counted>>,
}

impl RequestObserver {
    /// Into these metrics and traces.
    #[must_use]
    pub(crate) fn new(metrics: Arc<Metrics>, tracer: Tracer) -> Self {
        Self {
            metrics,
            tracer,
            good: RwLock::default(),
        }
    }

    pub(super) fn observe(&self, method: &'static str, code: Code, duration: Duration) {
        self.tracer.record_status(code);
        if code != Code::Ok {
            if is_failure(code) {
                self.metrics.recent.failed.add(duration);
            }
            return self.find(method, code).note(duration);
        }
        if let Some(found) = self.good.read().get(method) {
            return self.note_good(found, duration);
        }
        if KV_METHODS.contains(&method) {
            // Prometheus sees no increase in the first value of a series, and would miss the first burst of failures.
            for (method, code) in KV_METHODS
                .into_iter()
                .flat_map(|method| OUTAGE_CODES.map(|code| (method, format!("{code:?}"))))
            {
                drop(self.metrics.grpc_requests.get_or_create(&Request { method, code }));
            }
        }
        let found = self.find(method, code);
        self.note_good(&found, duration);
        let mut good = self.good.write();
        good.insert(method, found);
    }

    pub(super) fn stream_ended(&self, method: &'static str) {
        self.metrics.grpc_streams_ended.get_or_create(&Method { method }).inc();
    }

    fn find(&self, method: &'static str, code: Code) -> Counted {
        let code = format!("{code:?}");
        Counted {
            requests: self
                .metrics
                .grpc_requests
                .get_or_create_owned(&Request { method, code }),
            durations: self.metrics.grpc_duration.get_or_create_owned(&Method { method }),
            kind: RequestKind::of(method),
        }
    }

    /// A request went well.
    fn note_good(&self, counted: &Counted, duration: Duration) {
        counted.note(duration);
        self.metrics.recent.requests(counted.kind).add(duration);
    }
}

impl Counted {
    fn note(&self, duration: Duration) {
        self.requests.inc();
        self.durations.observe(duration.as_secs_f64());
    }
}

/// Whether a request failed because of the member or the cluster, and not because of what it asked for.
pub(super) fn is_failure(code: Code) -> bool {
    matches!(
        code,
        Code::Unavailable
            | Code::DeadlineExceeded
            | Code::ResourceExhausted
            | Code::Internal
            | Code::Unknown
            | Code::DataLoss
    )
}
