//! Joins the traces of callers, such as a reconcile of the operator. An admin call begins none.

use crate::telemetry::Tracer;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use opentelemetry::KeyValue;
use opentelemetry::trace::{FutureExt, SpanBuilder, SpanKind, Status, TraceContextExt};

pub(super) async fn join(State(tracer): State<Tracer>, request: Request, next: Next) -> Response {
    let context = tracer.active().and_then(|tracer| {
        let parent = tracer.exporter.join(request.headers())?;
        let (method, route) = (request.method(), request.extensions().get::<MatchedPath>()?.as_str());
        let span = SpanBuilder::from_name(format!("{method} {route}"))
            .with_kind(SpanKind::Server)
            .with_attributes([
                KeyValue::new("http.request.method", method.to_string()),
                KeyValue::new("http.route", route.to_owned()),
            ]);
        Some(tracer.open(&parent, span))
    });
    let Some(context) = context else {
        return next.run(request).await;
    };
    let response = next.run(request).with_context(context.clone()).await;
    let (span, status) = (context.span(), response.status());
    span.set_attribute(KeyValue::new("http.response.status_code", i64::from(status.as_u16())));
    if status.is_server_error() {
        span.set_status(Status::error(""));
    }
    response
}
