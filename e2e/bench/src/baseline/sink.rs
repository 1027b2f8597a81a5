//! Stands in for a collector: it accepts and counts exports.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use althing_harness::{Error, Result};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{HeaderName, HeaderValue};
use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};

const EMPTY_GRPC_MESSAGE: &[u8] = &[0; 5];

#[derive(Clone, Copy)]
pub(super) enum Protocol {
    Grpc,
    Http,
}

impl Protocol {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Grpc => "grpc",
            Self::Http => "http/protobuf",
        }
    }
}

pub(super) struct Sink {
    pub(super) protocol: Protocol,
    address: SocketAddr,
    requests: Arc<AtomicU32>,
    _runtime: Runtime,
}

async fn serve(socket: TcpStream, protocol: Protocol, requests: Arc<AtomicU32>) -> hyper::Result<()> {
    let service = service_fn(move |request: Request<Incoming>| {
        requests.fetch_add(1, Ordering::Relaxed);
        async move {
            request.into_body().collect().await?;
            let status = (HeaderName::from_static("grpc-status"), HeaderValue::from(0));
            let (body, trailers) = match protocol {
                Protocol::Grpc => (EMPTY_GRPC_MESSAGE, Some(Ok(HeaderMap::from_iter([status])))),
                Protocol::Http => (&[][..], None),
            };
            hyper::Result::Ok(Response::new(
                Full::new(bytes::Bytes::from_static(body)).with_trailers(std::future::ready(trailers)),
            ))
        }
    });
    let socket = TokioIo::new(socket);
    match protocol {
        Protocol::Grpc => {
            http2::Builder::new(TokioExecutor::new())
                .serve_connection(socket, service)
                .await
        }
        Protocol::Http => http1::Builder::new().serve_connection(socket, service).await,
    }
}

impl Sink {
    pub(super) fn start(protocol: Protocol) -> Result<Self> {
        let start = || {
            let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
            let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))?;
            let (address, requests) = (listener.local_addr()?, Arc::default());
            let counted = Arc::clone(&requests);
            runtime.spawn(async move {
                while let Ok((socket, _)) = listener.accept().await {
                    tokio::spawn(serve(socket, protocol, Arc::clone(&counted)));
                }
            });
            Ok(Self {
                protocol,
                address,
                requests,
                _runtime: runtime,
            })
        };
        start().map_err(Error::io("start", "a stand-in for a collector"))
    }

    /// A command that has a member export here, and sample nothing.
    pub(super) fn wrapper(&self, interval: Duration) -> Vec<String> {
        vec![
            "env".to_owned(),
            "ALTHING_TRACE_SAMPLE_RATIO=0".to_owned(),
            format!("ALTHING_OTLP_ENDPOINT=http://{}", self.address),
            format!("OTEL_EXPORTER_OTLP_PROTOCOL={}", self.protocol.name()),
            format!("OTEL_METRIC_EXPORT_INTERVAL={}", interval.as_millis()),
        ]
    }

    /// Since the last call.
    pub(super) fn take_requests(&self) -> u32 {
        self.requests.swap(0, Ordering::Relaxed)
    }
}
