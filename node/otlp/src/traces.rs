//! Decides what is traced. The SDK makes spans and batches of them, and `opentelemetry-otlp` encodes those.

use crate::client::{CollectorClient, scopes_of};
use crate::connection::causes;
use crate::settings::{SamplerSettings, SpanSettings};
use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use opentelemetry::Context;
use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{TraceContextExt, TracerProvider};
use opentelemetry_http::{HeaderExtractor, HeaderInjector, HttpClient, HttpError};
use opentelemetry_otlp::{Protocol, SpanExporter, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{BatchConfigBuilder, BatchSpanProcessor, Sampler, SdkTracer, SdkTracerProvider};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::runtime::Handle;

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
        client: CollectorClient,
        settings: SamplerSettings,
        spans: SpanSettings,
    ) -> Result<Self, String> {
        let exporter = SpanExporter::builder()
            .with_http()
            .with_protocol(Protocol::HttpBinary)
            .with_endpoint("http://transport.invalid")
            .with_http_client(SpanTransport {
                client: Arc::new(client),
                runtime: Handle::current(),
            })
            .build()
            .map_err(causes)?;
        // Each value replaces the one that the SDK has read from the environment, without bounds.
        let batches = BatchConfigBuilder::default()
            .with_max_queue_size(spans.queue_size)
            .with_max_export_batch_size(spans.batch_size)
            .with_scheduled_delay(spans.delay)
            .build();
        let provider = SdkTracerProvider::builder()
            .with_span_processor(BatchSpanProcessor::new(exporter, batches))
            .with_sampler(Sampler::AlwaysOn)
            .with_max_attributes_per_span(spans.attributes_max)
            .with_max_events_per_span(spans.events_max)
            .with_max_links_per_span(spans.links_max)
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

    /// Sends what waits. Blocks for some seconds at most, during which the runtime must go on.
    pub fn stop(&self) {
        if let Err(error) = self.provider.shutdown() {
            tracing::warn!(%error, "some traces were not sent");
        }
    }
}

/// Takes the requests of `opentelemetry-otlp`, without the headers that it reads from the environment by rules of its own.
#[derive(Debug)]
struct SpanTransport {
    client: Arc<CollectorClient>,
    /// The SDK exports from a thread that has none.
    runtime: Handle,
}

#[async_trait::async_trait]
impl HttpClient for SpanTransport {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let (client, scopes) = (Arc::clone(&self.client), scopes_of(request.into_body())?);
        // The client repeats a failed request and logs it, and the library would do both again.
        drop(self.runtime.spawn(async move { client.send(scopes).await }).await);
        Ok(Response::default())
    }
}
