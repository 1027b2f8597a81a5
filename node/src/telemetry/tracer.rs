//! Makes spans. A request is traced or not when it comes in, and its task has the trace's context from then on. Spans of other
//! threads are made afterwards, from the moments that those have noted.

#![expect(clippy::disallowed_methods, reason = "measured, not decided on")]

use crate::telemetry::recent_entries::RecentEntries;
use crate::telemetry::request_observer::is_failure;
use crate::telemetry::trace_limits::FollowedEntries;
use althing_otlp::TraceExporter;
use http::HeaderMap;
use opentelemetry::trace::{Span as _, SpanBuilder, TraceContextExt, Tracer as _};
use opentelemetry::{Context, KeyValue};
use std::sync::Arc;
use std::time::{Instant, SystemTime};
use tonic::Code;
use tracing::Span;
use tracing::field::Empty;
use tracing_opentelemetry::OpenTelemetrySpanExt;

/// gRPC's status codes, by number.
const CODE_NAMES: [&str; 17] = [
    "OK",
    "CANCELLED",
    "UNKNOWN",
    "INVALID_ARGUMENT",
    "DEADLINE_EXCEEDED",
    "NOT_FOUND",
    "ALREADY_EXISTS",
    "PERMISSION_DENIED",
    "RESOURCE_EXHAUSTED",
    "FAILED_PRECONDITION",
    "ABORTED",
    "OUT_OF_RANGE",
    "UNIMPLEMENTED",
    "INTERNAL",
    "UNAVAILABLE",
    "DATA_LOSS",
    "UNAUTHENTICATED",
];

/// Decides which requests are traced, and traces them. Traces nothing by default.
#[derive(Clone, Default)]
pub struct Tracer(Option<Arc<ActiveTracer>>);

/// That of a member with a collector.
pub(crate) struct ActiveTracer {
    pub(crate) exporter: TraceExporter,
    pub(crate) entries: RecentEntries,
    pub(crate) followed: FollowedEntries,
}

impl Tracer {
    pub(super) fn new(exporter: Option<TraceExporter>) -> Self {
        Self(exporter.map(|exporter| {
            Arc::new(ActiveTracer {
                exporter,
                entries: RecentEntries::default(),
                followed: FollowedEntries::default(),
            })
        }))
    }

    pub(crate) fn active(&self) -> Option<&Arc<ActiveTracer>> {
        self.0.as_ref()
    }

    /// `None` unless the request that runs now is traced.
    pub(crate) fn of_request(&self) -> Option<&Arc<ActiveTracer>> {
        self.active().filter(|_| Context::map_current(Context::has_active_span))
    }

    pub(super) fn span(
        &self,
        method: &'static str,
        keyspace: &str,
        headers: &HeaderMap,
        may_force: impl FnOnce() -> bool,
    ) -> Span {
        let Some(parent) = self
            .active()
            .and_then(|tracer| tracer.exporter.sample_limited(headers, may_force))
        else {
            return Span::none();
        };
        let span = tracing::info_span!(
            "grpc",
            otel.name = method,
            otel.kind = "server",
            rpc.system = "grpc",
            rpc.system.name = "grpc",
            rpc.method = method,
            althing.keyspace = keyspace,
            rpc.response.status_code = Empty,
            otel.status_code = Empty,
            "error.type" = Empty
        );
        if parent.has_active_span()
            && let Err(error) = span.set_parent(parent)
        {
            tracing::debug!(%error, "a trace is not joined to its caller's");
        }
        span
    }

    /// Notes how the request that runs now has ended. By the conventions for gRPC servers, a caller's mistake is no error.
    pub(super) fn record_status(&self, code: Code) {
        if self.of_request().is_none() {
            return;
        }
        let (span, name) = (Span::current(), CODE_NAMES[code as usize]);
        span.record("rpc.response.status_code", name);
        if is_failure(code) || code == Code::Unimplemented {
            span.record("error.type", name).record("otel.status_code", "error");
        }
    }
}

impl ActiveTracer {
    /// Begins a span, which ends with the last clone of the result.
    pub(crate) fn open(&self, parent: &Context, span: SpanBuilder) -> Context {
        parent.with_span(self.exporter.tracer().build_with_context(span, parent))
    }

    /// Adds the spans of stages that are over, and leaves out those without times.
    pub(crate) fn add_stages(
        &self,
        parent: &Context,
        attributes: &[KeyValue],
        stages: &[(&'static str, Option<(Instant, Instant)>)],
    ) {
        // The present time of day, which other members agree with even if it was set since this one started.
        let (wall, now) = (SystemTime::now(), Instant::now());
        let wall_of = |moment: Instant| wall - now.saturating_duration_since(moment);
        for (name, times) in stages {
            let Some((from, to)) = *times else { continue };
            SpanBuilder::from_name(*name)
                .with_start_time(wall_of(from))
                .with_attributes(attributes.to_vec())
                .start_with_context(self.exporter.tracer(), parent)
                .end_with_timestamp(wall_of(to.max(from)));
        }
    }
}
