//! Decides what is traced, and exports spans by the SDK.

use crate::connection::{self, causes};
use crate::failure_log::FailureLog;
use crate::settings::{CollectorSettings, SamplerSettings};
use althing_admin::http::{describe, with_causes};
use http::HeaderMap;
use opentelemetry::Context;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{TraceContextExt, TracerProvider};
use opentelemetry_http::{Bytes, HeaderExtractor, HeaderInjector, HttpClient, HttpError};
use opentelemetry_otlp::{Protocol, WithExportConfig, WithHttpConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracer, SdkTracerProvider, SpanData, SpanExporter};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Exports every span of its tracer. [`Self::sample`] decides before a trace's first span is made.
pub struct TraceExporter {
    provider: SdkTracerProvider,
    tracer: SdkTracer,
    settings: SamplerSettings,
    /// A share of 2^64: `sum` wraps once per sampled request.
    step: u64,
    sum: AtomicU64,
}

impl TraceExporter {
    pub(crate) fn new(
        service: &'static str,
        resource: &Resource,
        collector: &CollectorSettings,
        settings: SamplerSettings,
    ) -> Result<Self, String> {
        let provider = SdkTracerProvider::builder()
            .with_batch_exporter(LoggingExporter::new(collector)?)
            .with_sampler(Sampler::AlwaysOn)
            .with_resource(resource.clone())
            .build();
        Ok(Self {
            tracer: provider.tracer(service),
            provider,
            settings,
            step: (settings.ratio * u64::MAX as f64) as u64,
            // Full, so that the first request is in the share.
            sum: AtomicU64::new(u64::MAX),
        })
    }

    /// Makes the spans.
    #[must_use]
    pub fn tracer(&self) -> &SdkTracer {
        &self.tracer
    }

    /// The parent of a request with these headers, which is empty for a new trace; `None` if it is not traced.
    #[must_use]
    pub fn sample(&self, headers: &HeaderMap) -> Option<Context> {
        self.sample_limited(headers, || true)
    }

    /// As [`Self::sample`]. A request that its caller traces, and that `may_force` refuses, is sampled by the ratio.
    #[must_use]
    pub fn sample_limited(&self, headers: &HeaderMap, may_force: impl FnOnce() -> bool) -> Option<Context> {
        match self.caller(headers) {
            None => self.is_in_ratio().then(Context::new),
            Some(caller) => (self.follows(&caller) && (may_force() || self.is_in_ratio())).then_some(caller),
        }
    }

    /// An even share of all requests, without randomness.
    fn is_in_ratio(&self) -> bool {
        let before = self.sum.fetch_add(self.step, Ordering::Relaxed);
        before.checked_add(self.step).is_none()
    }

    /// As [`Self::sample`], for a request that begins no trace.
    #[must_use]
    pub fn join(&self, headers: &HeaderMap) -> Option<Context> {
        self.caller(headers).filter(|caller| self.follows(caller))
    }

    /// The headers that make a span the parent of a request.
    #[must_use]
    pub fn headers(&self, parent: &Context) -> HeaderMap {
        let mut headers = HeaderMap::new();
        if self.settings.propagates {
            TraceContextPropagator::new().inject_context(parent, &mut HeaderInjector(&mut headers));
        }
        headers
    }

    fn caller(&self, headers: &HeaderMap) -> Option<Context> {
        static TRACEPARENT: http::HeaderName = http::HeaderName::from_static("traceparent");
        if !self.settings.propagates || !headers.contains_key(&TRACEPARENT) {
            return None;
        }
        let caller = TraceContextPropagator::new().extract_with_context(&Context::new(), &HeaderExtractor(headers));
        Some(caller).filter(|caller| caller.span().span_context().is_valid())
    }

    fn follows(&self, caller: &Context) -> bool {
        let span = caller.span();
        if self.settings.follows_parent {
            return span.span_context().is_sampled();
        }
        // By the id's lower half, as the SDKs do, so that services with the same ratio keep the same traces.
        (u128::from_be_bytes(span.span_context().trace_id().to_bytes()) as u64) < self.step
    }

    /// Sends what waits. Blocks for some seconds at most.
    pub fn stop(&self) {
        if let Err(error) = self.provider.shutdown() {
            tracing::warn!(%error, "some traces were not sent");
        }
    }
}

/// Why the last HTTP request got no response. The library calls each such fault a network error.
type LastCause = Arc<Mutex<Option<String>>>;

#[derive(Debug)]
struct CauseRecorder(reqwest::blocking::Client, LastCause);

#[async_trait::async_trait]
impl HttpClient for CauseRecorder {
    async fn send_bytes(&self, request: http::Request<Bytes>) -> Result<http::Response<Bytes>, HttpError> {
        let response = self
            .0
            .send_bytes(request)
            .await
            .map_err(|error| match error.downcast::<reqwest::Error>() {
                Ok(error) => describe(*error),
                Err(other) => with_causes(&*other),
            })
            .and_then(|response| connection::refuse_web_page(response.status(), response.headers()).map(|()| response));
        *self.1.lock() = response.as_ref().err().cloned();
        Ok(response?)
    }
}

#[derive(Debug)]
struct LoggingExporter {
    exporter: opentelemetry_otlp::SpanExporter,
    cause: LastCause,
    failures: FailureLog,
}

impl LoggingExporter {
    fn new(collector: &CollectorSettings) -> Result<Self, String> {
        let (builder, cause) = (opentelemetry_otlp::SpanExporter::builder(), LastCause::default());
        let exporter = if collector.is_grpc {
            builder
                .with_tonic()
                .with_protocol(Protocol::Grpc)
                .with_timeout(collector.timeout)
                .with_channel(connection::grpc(collector)?)
                .build()
        } else {
            let http = reqwest::blocking::ClientBuilder::from(connection::http(collector)?).timeout(collector.timeout);
            // The SDK exports from a thread without a runtime, so the client blocks. It cannot be built inside a runtime.
            let building = std::thread::Builder::new().spawn(|| http.build()).map_err(causes)?;
            let http = building.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            builder
                .with_http()
                .with_protocol(Protocol::HttpBinary)
                .with_endpoint(&collector.url)
                .with_timeout(collector.timeout)
                .with_http_client(CauseRecorder(http.map_err(causes)?, Arc::clone(&cause)))
                .build()
        };
        Ok(Self {
            exporter: exporter.map_err(causes)?,
            cause,
            failures: FailureLog::new(collector),
        })
    }
}

impl SpanExporter for LoggingExporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        if let Err(error) = self.exporter.export(batch).await {
            let cause = self.cause.lock().take();
            self.failures
                .note("traces", &cause.unwrap_or_else(|| error.to_string()));
        }
        // The SDK would only log it again.
        Ok(())
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.exporter.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}
