//! Sends the operator's metrics, and traces of its reconciliations, to the collector that OpenTelemetry's variables name.

use std::sync::{Arc, OnceLock};

use althing_otlp::{Exporters, TraceExporter};
use opentelemetry::trace::{FutureExt, SpanBuilder, SpanKind, Status, TraceContextExt, Tracer};
use opentelemetry::{Context, KeyValue};
use prometheus_client::encoding::text::encode;
use prometheus_client::registry::Registry;
use reqwest::header::HeaderMap;
use reqwest::{RequestBuilder, Response};

use crate::error::Error;
use crate::settings::Settings;

/// As that of members. A thousand layouts are a hundred reconciliations a second.
const SAMPLE_RATIO: f64 = 0.05;

/// One for the process, as the log is.
static TRACES: OnceLock<TraceExporter> = OnceLock::new();

pub(crate) fn start(settings: &Settings, registry: Arc<Registry>) {
    let exporters = Exporters::new(
        "althing-operator",
        &[("service.instance.id", &settings.pod_name)],
        None,
        SAMPLE_RATIO,
    );
    for warning in exporters.warnings {
        tracing::warn!("{warning}");
    }
    if let Some(traces) = exporters.traces {
        TRACES.get_or_init(|| traces);
    }
    let Some(mut metrics) = exporters.metrics else { return };
    tokio::spawn(async move {
        loop {
            metrics.tick().await;
            let mut page = String::new();
            match encode(&mut page, &registry) {
                Ok(()) => metrics.export(&page).await,
                Err(error) => tracing::warn!(%error, "cannot write metrics"),
            }
        }
    });
}

/// Sends the spans that wait.
pub(crate) fn stop() {
    if let Some(traces) = TRACES.get() {
        tokio::task::block_in_place(|| traces.stop());
    }
}

/// The trace of one reconciliation. It is empty unless that is sampled.
pub(crate) struct ReconcileTrace(Context);

impl ReconcileTrace {
    pub(crate) fn begin(kind: &str, namespace: String, name: String) -> Self {
        let context = TRACES.get().and_then(|traces| {
            let parent = traces.sample(&HeaderMap::new())?;
            let span = SpanBuilder::from_name(format!("reconcile {kind}")).with_attributes([
                KeyValue::new("althing.object.namespace", namespace),
                KeyValue::new("althing.object.name", name),
            ]);
            Some(parent.with_span(traces.tracer().build_with_context(span, &parent)))
        });
        Self(context.unwrap_or_default())
    }

    pub(crate) fn around<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        work.with_context(self.0.clone())
    }

    pub(crate) fn end(self, error: Option<&Error>) {
        if let Some(error) = error {
            mark_failed(&self.0, error.word().to_owned());
        }
    }
}

fn mark_failed(context: &Context, kind: String) {
    context.span().set_attribute(KeyValue::new("error.type", kind));
    context.span().set_status(Status::error(""));
}

/// Sends a request to a member, as a part of the current reconciliation's trace.
pub(crate) async fn send(request: RequestBuilder) -> reqwest::Result<Response> {
    let Some(traces) = TRACES.get().filter(|_| Context::map_current(Context::has_active_span)) else {
        return request.send().await;
    };
    let (client, request) = request.build_split();
    let mut request = request?;
    let span = SpanBuilder::from_name(request.method().to_string())
        .with_kind(SpanKind::Client)
        .with_attributes([
            KeyValue::new("http.request.method", request.method().to_string()),
            KeyValue::new("url.full", request.url().to_string()),
        ]);
    let context = Context::current_with_span(traces.tracer().build(span));
    request.headers_mut().extend(traces.headers(&context));
    let response = client.execute(request).await.inspect_err(|error| {
        mark_failed(
            &context,
            if error.is_timeout() { "timeout" } else { "connection" }.to_owned(),
        );
    })?;
    let status = response.status();
    context
        .span()
        .set_attribute(KeyValue::new("http.response.status_code", i64::from(status.as_u16())));
    if !status.is_success() {
        mark_failed(&context, status.as_str().to_owned());
    }
    Ok(response)
}
