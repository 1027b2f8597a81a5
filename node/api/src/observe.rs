//! Metrics and tracing of requests: each request has one call of the node's [`Observer`] and one span.

use crate::errors::message_too_large;
use crate::keyspace::{Admission, MemoryHold};
use crate::limits::admission::{Entered, PlatformRequest, beyond_share, turn_of};
use crate::limits::arrival::Arrivals;
use crate::limits::request_memory::RequestReservation;
use crate::limits::response_permit::ResponsePermit;
use crate::limits::stream_backlog;
use crate::observation::RequestObservation;
use crate::unary;
use bytes::Bytes;
use futures::StreamExt;
use http::{HeaderMap, Request, Response};
use http_body::{Body, Frame, SizeHint};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::{Code, Status};
use tower::{Layer, Service};
use tracing::{Instrument, Span};

/// Receives a measurement of every request. It is called while the request is served, so it must not block.
pub trait Observer: Send + Sync + 'static {
    /// Records an answered request: its gRPC method (`service/method`, or `other` if it is not registered), the status
    /// code, and the time until the answer's headers. A stream is answered when it begins, however long it lasts. A request that its
    /// client gives up is `DeadlineExceeded` or `Cancelled`.
    fn observe(&self, method: &'static str, code: Code, duration: Duration);

    /// Records that a stream has ended whose answer was recorded with [`Code::Ok`], with whatever status.
    fn stream_ended(&self, method: &'static str) {
        let _ = method;
    }

    /// The span of a request. A node that exports traces gives it the client's trace as parent, which `headers` names
    /// (W3C `traceparent`).
    fn span(&self, method: &'static str, headers: &HeaderMap) -> Span {
        let _ = headers;
        tracing::info_span!(
            "grpc",
            rpc.system = "grpc",
            rpc.method = method,
            otel.name = method,
            otel.kind = "server"
        )
    }
}

/// Ignores all measurements; for tests.
impl Observer for () {
    fn observe(&self, _method: &'static str, _code: Code, _duration: Duration) {}
}

/// The method of a path as a metric label. The set of labels is fixed, so that clients cannot fill the node's memory
/// with new ones.
pub(crate) fn method_of(path: &str) -> &'static str {
    const METHODS: &[&str] = &[
        "etcdserverpb.KV/Range",
        "etcdserverpb.KV/RangeStream",
        "etcdserverpb.KV/Put",
        "etcdserverpb.KV/DeleteRange",
        "etcdserverpb.KV/Txn",
        "etcdserverpb.KV/Compact",
        "etcdserverpb.Watch/Watch",
        "etcdserverpb.Lease/LeaseGrant",
        "etcdserverpb.Lease/LeaseRevoke",
        "etcdserverpb.Lease/LeaseKeepAlive",
        "etcdserverpb.Lease/LeaseTimeToLive",
        "etcdserverpb.Lease/LeaseLeases",
        "etcdserverpb.Cluster/MemberAdd",
        "etcdserverpb.Cluster/MemberRemove",
        "etcdserverpb.Cluster/MemberUpdate",
        "etcdserverpb.Cluster/MemberList",
        "etcdserverpb.Cluster/MemberPromote",
        "etcdserverpb.Maintenance/Alarm",
        "etcdserverpb.Maintenance/Status",
        "etcdserverpb.Maintenance/Defragment",
        "etcdserverpb.Maintenance/Hash",
        "etcdserverpb.Maintenance/HashKV",
        "etcdserverpb.Maintenance/Snapshot",
        "etcdserverpb.Maintenance/MoveLeader",
        "etcdserverpb.Maintenance/Downgrade",
        "etcdserverpb.Auth/AuthEnable",
        "etcdserverpb.Auth/AuthDisable",
        "etcdserverpb.Auth/AuthStatus",
        "etcdserverpb.Auth/Authenticate",
        "etcdserverpb.Auth/UserAdd",
        "etcdserverpb.Auth/UserGet",
        "etcdserverpb.Auth/UserList",
        "etcdserverpb.Auth/UserDelete",
        "etcdserverpb.Auth/UserChangePassword",
        "etcdserverpb.Auth/UserGrantRole",
        "etcdserverpb.Auth/UserRevokeRole",
        "etcdserverpb.Auth/RoleAdd",
        "etcdserverpb.Auth/RoleGet",
        "etcdserverpb.Auth/RoleList",
        "etcdserverpb.Auth/RoleDelete",
        "etcdserverpb.Auth/RoleGrantPermission",
        "etcdserverpb.Auth/RoleRevokePermission",
        "v3lockpb.Lock/Lock",
        "v3lockpb.Lock/Unlock",
        "v3electionpb.Election/Campaign",
        "v3electionpb.Election/Proclaim",
        "v3electionpb.Election/Leader",
        "v3electionpb.Election/Observe",
        "v3electionpb.Election/Resign",
        "grpc.health.v1.Health/Check",
        "grpc.health.v1.Health/Watch",
    ];
    let path = path.strip_prefix('/').unwrap_or(path);
    METHODS
        .iter()
        .find(|method| **method == path)
        .copied()
        .unwrap_or("other")
}

/// Whether a method answers with a stream, which may last for days. Methods are named as [`Observer::observe`] gets them.
#[must_use]
pub fn is_stream(method: &str) -> bool {
    matches!(
        method,
        "etcdserverpb.Watch/Watch"
            | "etcdserverpb.Lease/LeaseKeepAlive"
            | "etcdserverpb.KV/RangeStream"
            | "etcdserverpb.Maintenance/Snapshot"
            | "v3electionpb.Election/Observe"
            | "grpc.health.v1.Health/Watch"
    )
}

/// The body of a stream. Its drop is the stream's end, at whichever side.
struct ObservedStream {
    body: tonic::body::Body,
    method: &'static str,
    observer: Arc<dyn Observer>,
}

impl Drop for ObservedStream {
    fn drop(&mut self) {
        self.observer.stream_ended(self.method);
    }
}

impl Body for ObservedStream {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Pin::new(&mut self.get_mut().body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// Wraps every request of the port, except those that [`crate::server`] answers without tonic. Lets each in when its turn
/// has come, and ends it with its client's deadline.
#[derive(Clone)]
pub(crate) struct ObserveLayer {
    observer: Arc<dyn Observer>,
    admission: Arc<dyn Admission>,
    message_bytes_max: usize,
}

impl ObserveLayer {
    pub(crate) fn new(observer: Arc<dyn Observer>, admission: Arc<dyn Admission>, message_bytes_max: usize) -> Self {
        Self {
            observer,
            admission,
            message_bytes_max,
        }
    }
}

impl<S> Layer<S> for ObserveLayer {
    type Service = Observed<S>;

    fn layer(&self, inner: S) -> Self::Service {
        Observed {
            inner,
            observer: Arc::clone(&self.observer),
            admission: Arc::clone(&self.admission),
            message_bytes_max: self.message_bytes_max,
        }
    }
}

/// A service that reports its requests to the observer.
#[derive(Clone)]
pub(crate) struct Observed<S> {
    inner: S,
    observer: Arc<dyn Observer>,
    admission: Arc<dyn Admission>,
    message_bytes_max: usize,
}

impl<S> Service<Request<tonic::body::Body>> for Observed<S>
where
    S: Clone
        + Send
        + 'static
        + Service<Request<tonic::body::Body>, Response = Response<tonic::body::Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<tonic::body::Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Infallible>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<tonic::body::Body>) -> Self::Future {
        let method = method_of(request.uri().path());
        let platform = request.extensions().get::<PlatformRequest>();
        let admission = Arc::clone(platform.map_or(&self.admission, |platform| &platform.0));
        let observer = Arc::clone(&self.observer);
        let span = observer.span(method, request.headers());
        let (path, observed_span) = (request.uri().clone(), span.clone());
        let timeout = unary::timeout(request.headers());
        let entered = request.extensions().get::<Entered>().is_some();
        let (mut inner, bytes_max) = (self.inner.clone(), self.message_bytes_max);
        Box::pin(
            async move {
                let observation = RequestObservation::begin(&*observer, method, &observed_span, &timeout);
                let mut place = None;
                let work = async {
                    let wait = if entered {
                        Duration::ZERO
                    } else {
                        turn_of(&*admission, method)?
                    };
                    let (stream, room) = take_room(&*admission, method)?;
                    let room = Arc::new(Mutex::new(room));
                    place = (method != "other").then(|| ResponsePermit::new(Box::new((stream, Arc::clone(&room)))));
                    let (parts, body) = request.into_parts();
                    let mut body = axum::body::Body::new(body);
                    if let ("etcdserverpb.Watch/Watch" | "etcdserverpb.Lease/LeaseKeepAlive", Some(memory)) =
                        (method, admission.memory())
                    {
                        body = stream_backlog::counted(body, memory);
                    }
                    let arrivals = Arrivals::new(body, method, unary::is_gzip(&parts.headers), bytes_max, room);
                    let body = read_ahead(arrivals, wait).await;
                    Ok::<_, Status>(inner.call(Request::from_parts(parts, body)).await)
                };
                let response = match unary::in_time(timeout, work).await {
                    Ok(response) => response?,
                    Err(status) => status.into_http(),
                };
                let mut response = reword(response, path.path());
                if let Some(place) = place {
                    response.extensions_mut().insert(place);
                }
                // A refusal has its status in the headers. Other answers have it in the trailers, which are not there
                // yet.
                let code = Status::from_header_map(response.headers()).map_or(Code::Ok, |status| status.code());
                observation.end(code);
                if code != Code::Ok || !is_stream(method) {
                    return Ok(response);
                }
                Ok(response.map(|body| tonic::body::Body::new(ObservedStream { body, method, observer })))
            }
            .instrument(span),
        )
    }
}

/// The place of a stream, and the room of any call. Probes over HTTP are never refused.
fn take_room(admission: &dyn Admission, method: &str) -> Result<(Option<MemoryHold>, RequestReservation), Status> {
    if is_stream(method) {
        let stream = admission.open_stream().ok_or_else(|| beyond_share("streams"))?;
        return Ok((Some(stream), RequestReservation::of_stream(admission.memory())));
    }
    Ok((
        None,
        RequestReservation::of_call(admission.memory().filter(|_| method != "other"))?,
    ))
}

/// Waits, and reads the first message meanwhile.
async fn read_ahead(arrivals: Arrivals, wait: Duration) -> tonic::body::Body {
    let mut messages = arrivals.messages().boxed().peekable();
    if !wait.is_zero() {
        let read = async {
            Pin::new(&mut messages).peek().await;
            std::future::pending::<()>().await;
        };
        // It always times out.
        let _ = tokio::time::timeout(wait, read).await;
    }
    tonic::body::Body::new(axum::body::Body::from_stream(messages))
}

/// Replaces statuses of tonic that differ from etcd's.
///
/// For messages over the decoding limit tonic answers `OutOfRange`, but gRPC for Go, and so etcd, `ResourceExhausted`:
/// clients that split their batches look for the latter. For an unknown method of a known service tonic gives no text.
fn reword<R: Default>(response: Response<R>, path: &str) -> Response<R> {
    let Some(status) = Status::from_header_map(response.headers()) else {
        return response;
    };
    let (code, text) = (status.code(), status.message());
    if code == Code::OutOfRange && text.contains("message length too large") {
        let mut numbers = text.split(' ').filter_map(|word| word.parse().ok());
        let (bytes, max) = (numbers.next().unwrap_or_default(), numbers.next().unwrap_or_default());
        message_too_large(bytes, max).into_http()
    } else if code == Code::Unimplemented && text.is_empty() {
        let method = path.trim_start_matches('/');
        Status::unimplemented(format!("etcdserver: {method} is not supported by this Althing release")).into_http()
    } else {
        response
    }
}
