//! Serves the connections of a client port, by HTTP/1 and HTTP/2.

use crate::connection::authority::AnyAuthority;
use crate::connection::read_yield::YieldingSocket;
use crate::connection::scheduling::{ConnectionKeyspace, ConnectionScheduler, RequestExecutor};
use crate::connection::virtual_hosts::PortService;
use crate::connection::write_coalescer::{DelayedPongs, WriteCoalescer};
use crate::limits::admission::Metered;
use crate::limits::unsent::UnsentPieces;
use crate::server::called;
use crate::services::Closing;
use crate::unary::{self, Answer};
use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt};
use http::Request;
use hyper::body::Incoming;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

/// Flow-control window of a stream in bytes: the largest request fits without a round trip.
pub(crate) const STREAM_WINDOW: u32 = 2 * 1024 * 1024;

/// Flow-control window of a connection in bytes, and so the most that one connection makes us buffer.
const CONNECTION_WINDOW: u32 = 16 * 1024 * 1024;

/// Unsent bytes of a stream from which on it gets no further response. hyper's default is 400 KiB.
const SEND_BUFFER_BYTES: usize = 32 << 10;

/// Streams that a client may reset before we have read them; beyond it the connection is closed (CVE-2023-44487).
/// Clients with short deadlines reset many streams when a member is slow, and hyper's default of 20 would close their
/// connections.
const MAX_PENDING_RESETS: usize = 4096;

/// Interval of HTTP/2 keepalive pings, and how long the client may take to answer one. Without them a connection would
/// stay open for ever after the client's machine lost power.
const KEEPALIVE: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(20));

/// How long an HTTP/1 connection may wait for a request. hyper's default of 30 seconds would close connections that
/// clients of the JSON gateway keep for their next request, and such a request could be lost. etcd gives the headers of
/// a request as much time.
const HTTP1_IDLE: Duration = Duration::from_secs(300);

/// The service of one connection. Requests that may last for long learn when the connection is about to close.
struct ConnectionService {
    port_service: PortService,
    closing: watch::Receiver<bool>,
    unsent: Arc<UnsentPieces>,
}

/// Tells a response's body which connection it goes to.
struct ConnectionResponse {
    response: <PortService as hyper::service::Service<Request<Incoming>>>::Future,
    unsent: Option<Arc<UnsentPieces>>,
}

impl Future for ConnectionResponse {
    type Output = Result<http::Response<Metered<Answer>>, Infallible>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let mut polled = self.response.as_mut().poll(context);
        if let Poll::Ready(Ok(response)) = &mut polled
            && let Some(unsent) = self.unsent.take()
        {
            let place = response.body_mut().place.take().or_else(|| unsent.spare_place());
            if let Some(place) = &place
                && http_body::Body::is_end_stream(response.body())
            {
                place.attach_to_headers(response.headers_mut());
            }
            response.body_mut().place = place;
            response.body_mut().unsent = Some(unsent);
            response.body_mut().encoded = response.extensions_mut().remove();
        }
        polled
    }
}

impl hyper::service::Service<Request<Incoming>> for ConnectionService {
    type Response = <PortService as hyper::service::Service<Request<Incoming>>>::Response;
    type Error = <PortService as hyper::service::Service<Request<Incoming>>>::Error;
    type Future = ConnectionResponse;

    fn call(&self, mut request: Request<Incoming>) -> Self::Future {
        // Calls of KV are short and frequent, and an extension costs an allocation.
        if !request.uri().path().starts_with("/etcdserverpb.KV/") {
            request
                .extensions_mut()
                .insert(Closing(self.closing.clone(), self.port_service.control()));
            if !unary::is_grpc(request.headers()) {
                self.port_service.control().note_stream(false);
            }
            if called(&request) == "etcdserverpb.Cluster/MemberList"
                && let Some(url) = self.port_service.url_of(&request)
            {
                request.extensions_mut().insert(url);
            }
        }
        // For the audit log too, where a range or a put appears only for its certificate.
        let is_frequent = matches!(request.uri().path(), "/etcdserverpb.KV/Range" | "/etcdserverpb.KV/Put");
        if let Some(address) = self.port_service.address()
            && (!is_frequent || self.port_service.common_name().is_some())
        {
            request.extensions_mut().insert(address);
        }
        // For web pages, see `origins`.
        if let Some(certificate) = self.port_service.certificate()
            && request.headers().contains_key(http::header::ORIGIN)
        {
            request.extensions_mut().insert(certificate.clone());
        }
        if let Some(common_name) = self.port_service.common_name() {
            request.extensions_mut().insert(common_name.clone());
        }
        ConnectionResponse {
            response: self.port_service.call(request),
            unsent: Some(Arc::clone(&self.unsent)),
        }
    }
}

fn protocols<E>(executor: E, max_concurrent_streams: u32) -> auto::Builder<E> {
    let mut http = auto::Builder::new(executor);
    // HTTP/1 is for the probes and the JSON gateway; gRPC is HTTP/2.
    http.http1().timer(TokioTimer::new()).header_read_timeout(HTTP1_IDLE);
    http.http2()
        .timer(TokioTimer::new())
        // gRPC clients do not use the date header.
        .auto_date_header(false)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .max_concurrent_streams(max_concurrent_streams)
        .max_pending_accept_reset_streams(MAX_PENDING_RESETS)
        .keep_alive_interval(KEEPALIVE.0)
        .keep_alive_timeout(KEEPALIVE.1);
    http
}

/// Serves connections, each by the service of its port, until the stream of connections ends or `until` completes. Then it
/// ends the streams of watches and renewals, and waits for the requests under way. Connections and
/// requests run where `scheduler_of` says.
pub async fn serve<S, C>(
    connections: impl Stream<Item = (S, PortService)>,
    until: impl Future<Output = ()>,
    scheduler_of: impl Fn(ConnectionKeyspace) -> C,
) where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    C: ConnectionScheduler,
{
    let pongs = DelayedPongs::default();
    // Each connection holds a receiver, so `end.closed()` waits for all of them.
    let (end, ending) = watch::channel(false);
    let (mut connections, mut until) = (pin!(connections), pin!(until));
    loop {
        let (socket, port_service) = tokio::select! {
            () = &mut until => break,
            arrived = connections.next() => match arrived {
                Some(arrived) => arrived,
                None => break,
            },
        };
        let mut port_service = port_service.for_connection();
        let (close, closing) = watch::channel(false);
        let scheduler = Arc::new(scheduler_of(port_service.keyspace()));
        let unsent = Arc::new(UnsentPieces::new(Arc::<C>::clone(&scheduler)));
        let service = ConnectionService {
            unsent: Arc::clone(&unsent),
            port_service: port_service.clone(),
            closing,
        };
        let http = protocols(
            RequestExecutor(Arc::clone(&scheduler)),
            port_service.max_concurrent_streams(),
        );
        let socket = WriteCoalescer::new(
            TokioIo::new(AnyAuthority::new(YieldingSocket::new(
                socket,
                Arc::clone(&unsent.written),
            ))),
            pongs.clone(),
        );
        // Pinned within its task, it would be there twice.
        let mut connection = Box::pin(http.serve_connection(socket, service).into_owned());
        let (mut ending, entry) = (ending.clone(), port_service.list_connection());
        let task = scheduler.spawn(async move {
            let signals = async {
                tokio::select! {
                    // A dropped sender means the same.
                    _ = ending.wait_for(|end| *end) => None,
                    deadline = port_service.shut() => deadline,
                }
            };
            let ended = tokio::select! {
                biased;
                ended = connection.as_mut() => ended,
                deadline = when_woken(signals) => {
                    drop(entry);
                    close.send_replace(true);
                    connection.as_mut().graceful_shutdown();
                    tokio::select! {
                        biased;
                        () = revoked(&mut port_service, deadline) => Err("it was revoked, and its client did not leave".into()),
                        ended = connection => ended,
                    }
                }
            };
            if let Err(error) = ended {
                tracing::debug!(%error, "a client's connection ended");
            }
        });
        unsent.connection.task.get_or_init(|| task);
    }
    drop(ending);
    // This fails only if no connection is open any more.
    let _ = end.send(true);
    end.closed().await;
}

/// Polls a future only after its own wake-ups, and not for each request of the connection whose task it shares.
fn when_woken<F: Future>(future: F) -> impl Future<Output = F::Output> {
    // Boxed, because the set has room for a second one.
    let mut set = FuturesUnordered::from_iter([Box::pin(future)]);
    async move { set.select_next_some().await }
}

/// Returns when a closing connection must be dropped: at its deadline, or at that of the next revocation.
async fn revoked(port_service: &mut PortService, deadline: Option<tokio::time::Instant>) {
    let deadline = match deadline {
        Some(deadline) => deadline,
        None => port_service.revocation().await,
    };
    // Few connections get here, and the tasks of all would have room for the timer.
    Box::pin(tokio::time::sleep_until(deadline)).await;
}
