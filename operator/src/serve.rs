//! Serves /healthz, /readyz and /metrics on every replica.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use prometheus_client::registry::Registry;
use tokio::net::TcpListener;

use crate::health::Health;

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
    registry: Registry,
    health: Health,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<()> {
    axum::serve(listener, router(registry, health))
        .with_graceful_shutdown(shutdown)
        .await
}

fn router(registry: Registry, health: Health) -> Router {
    Router::new()
        .route("/healthz", get(move || async move { alive(&health) }))
        .route("/readyz", get(|| async { "ok" }))
        .route("/metrics", get(metrics))
        .with_state(Arc::new(registry))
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

async fn metrics(State(registry): State<Arc<Registry>>) -> impl IntoResponse {
    let mut text = String::new();
    match prometheus_client::encoding::text::encode(&mut text, &registry) {
        Ok(()) => (StatusCode::OK, [(header::CONTENT_TYPE, OPEN_METRICS)], text),
        Err(error) => (
            StatusCode::INTERNAL_SERVER_ERROR,
            [(header::CONTENT_TYPE, "text/plain")],
            format!("cannot write metrics: {error}"),
        ),
    }
}
