//! `/metrics` of the admin port.

use super::Context;
use crate::telemetry::metrics::CONTENT_TYPE;
use althing_admin::paths;
use althing_api::MetricsFormat;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};

/// Metrics for Prometheus
#[utoipa::path(get, path = paths::METRICS, responses((status = 200, description = "OpenMetrics text", body = String)))]
pub(super) async fn metrics(State(context): State<Context>, headers: HeaderMap) -> Response {
    match context.member.scraper.text(context.shard_maps.current()).await {
        Some(text) => MetricsFormat::accepted(&headers)
            .unwrap_or(MetricsFormat::OpenMetrics)
            .respond(CONTENT_TYPE, text.to_string().into()),
        None => (StatusCode::INTERNAL_SERVER_ERROR, "the member's log has the reason\n").into_response(),
    }
}
