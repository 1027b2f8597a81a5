//! A program that never ends has no last words, so the operator asks it over HTTP.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use axum::routing::get;
use axum::{Json, Router};
use serde::Serialize;
use tokio::net::TcpListener;

use crate::error::TransferError;

/// Serves a report until the process ends.
pub(crate) async fn serve<T: Serialize + Send + 'static>(
    port: u16,
    report: impl Fn() -> T + Clone + Send + Sync + 'static,
) -> Result<(), TransferError> {
    // The first takes both families, unless the kernel has no IPv6.
    let any: [SocketAddr; 2] = [
        (Ipv6Addr::UNSPECIFIED, port).into(),
        (Ipv4Addr::UNSPECIFIED, port).into(),
    ];
    let listener = TcpListener::bind(&any[..]).await;
    let listener =
        listener.map_err(|error| TransferError::new(format!("cannot serve on --status-port {port}: {error}")))?;
    let routes = Router::new().route("/", get(move || std::future::ready(Json(report()))));
    tokio::spawn(axum::serve(listener, routes).into_future());
    Ok(())
}
