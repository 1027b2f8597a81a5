//! Serves /healthz, /readyz and /metrics on every replica.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use althing_exposition::MetricsFormat;
use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;

use crate::runtime::health::Health;

/// The content type of OpenMetrics text.
const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// `0.0.0.0` means both IP families where the system has them: the kubelet probes a pod's first address, which may be of either.
pub(crate) async fn listen(address: SocketAddr) -> std::io::Result<TcpListener> {
    if address.ip() == Ipv4Addr::UNSPECIFIED
        && let Ok(listener) = TcpListener::bind((Ipv6Addr::UNSPECIFIED, address.port())).await
    {
        return Ok(listener);
    }
    TcpListener::bind(address).await
}

/// Serves until `shutdown` ends. A replica that waits for the lease counts as ready, because it can take over.
pub(crate) async fn serve(
    listener: TcpListener,
    registry: Arc<Registry>,
    health: Health,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<()> {
    axum::serve(listener, router(registry, health))
        .with_graceful_shutdown(shutdown)
        .await
}

fn router(registry: Arc<Registry>, health: Health) -> Router {
    Router::new()
        .route("/healthz", get(move || async move { alive(&health) }))
        .route("/readyz", get(|| async { "ok" }))
        .route("/metrics", get(metrics))
        .with_state(registry)
}

fn alive(health: &Health) -> (StatusCode, String) {
    match health.hanging(Instant::now()) {
        None => (StatusCode::OK, "ok".to_owned()),
        Some(controller) => {
            tracing::error!(
                controller,
                "the controller has ended no reconciliation for long; the liveness probe fails"
            );
            (
                StatusCode::SERVICE_UNAVAILABLE,
                format!("the controller of {controller} hangs"),
            )
        }
    }
}

async fn metrics(State(registry): State<Arc<Registry>>, headers: HeaderMap) -> Response {
    let format = MetricsFormat::accepted(&headers).unwrap_or(MetricsFormat::OpenMetrics);
    let mut text = String::new();
    match prometheus_client::encoding::text::encode(&mut text, &registry) {
        Ok(()) => format.respond(OPEN_METRICS, text.into()),
        Err(error) => (
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("cannot write metrics: {error}"),
        )
            .into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::header::{ACCEPT, CONTENT_TYPE};
    use prometheus_client::metrics::counter::Counter;

    #[tokio::test]
    async fn metrics_come_in_the_format_that_the_scraper_accepts() {
        for (accept, content_type, line) in [
            ("*/*", OPEN_METRICS, "# TYPE steps counter"),
            (
                "text/plain",
                "text/plain; version=0.0.4; charset=utf-8",
                "# TYPE steps_total counter",
            ),
        ] {
            let mut registry = Registry::default();
            registry.register("steps", "Steps", Counter::<u64>::default());
            let headers = HeaderMap::from_iter([(ACCEPT, accept.parse().unwrap())]);
            let response = metrics(State(Arc::new(registry)), headers).await;
            assert_eq!(response.headers()[CONTENT_TYPE], content_type);
            let page = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
            assert!(String::from_utf8_lossy(&page).contains(line), "{page:?}");
        }
    }
}
