//! etcd's JSON gateway: its gRPC interface over plain HTTP, for clients without gRPC (APISIX, Patroni, etcd3gw, curl).
//!
//! The gateway is a client of this member's gRPC services, in the same process. It knows no service by itself:
//! [`methods`] says which path means which method, and the descriptors of `proto/` say how messages are written
//! ([`json`]). So limits, errors, metrics and the ends of streams are those of gRPC.
//!
//! The rules are those of grpc-gateway 2, which etcd uses. The body of a request is a JSON object, or several for a
//! method that takes a stream. The answer is an object, or a line with one for each answer of a stream.

mod documents;
mod json;
mod messages;
mod methods;

use crate::connection::request_body::{RequestBody, pass_over};
use crate::errors::deadline_passed;
use crate::keyspace::{Admission, ResponseMemory};
use crate::limits::admission::{Entered, Metered, pause, turn_of};
use crate::limits::request_memory::{ARRIVAL_TIMEOUT, OPERATION_BYTES, RequestReservation, SMALL_MESSAGE_BYTES};
use crate::limits::response_permit::ResponsePermit;
use crate::observe::Observed;
use crate::services::until;
use crate::unary;
use axum::body::BodyDataStream;
use axum::response::IntoResponse;
use bytes::Bytes;
use documents::Documents;
use futures::future::{FutureExt, pending};
use futures::stream::{self, BoxStream, Fuse, StreamExt};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, StatusCode, Uri, header};
use methods::Method;
pub use methods::PATHS;
use prost_reflect::{DynamicMessage, MessageDescriptor};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tonic::body::Body;
use tonic::codec::EncodeBody;
use tonic::service::Routes;
use tonic::{Code, Status};
use tonic_prost::ProstEncoder;
use tower::Service;

/// How many times as long as its message a request may be. Base64 takes a third more than the bytes do, and names and
/// brackets the rest.
const JSON_FACTOR: usize = 2;

/// Documents above this size are read and written on another thread, because that takes longer than the switch.
const LARGE_BYTES: usize = 64 << 10;

/// Headers with this prefix become metadata, without it.
const METADATA: &str = "grpc-metadata-";

/// Headers that gRPC has too.
const SHARED: [&str; 4] = ["authorization", "grpc-timeout", "traceparent", "tracestate"];

/// Whether a browser sends a request for a web page: only browsers name an origin. No page is served here, so it is
/// another site's. A request of gRPC is none: for its content type the browser would have asked first.
pub(crate) fn is_from_page<B>(request: &Request<B>) -> bool {
    let headers = request.headers();
    request.method() == http::Method::POST && headers.contains_key(header::ORIGIN) && !unary::is_grpc(headers)
}

/// Refuses the request of a page, which might change keys even if the page cannot read the answer.
pub(crate) fn refuse_page() -> Response<Body> {
    let why = "web pages may not send requests, unless the member's setting `cors` has their origin";
    refusal(&Status::permission_denied(why), false)
}

/// Refuses a request before any of it is read, in the form of its method's answers.
pub(crate) fn refuse<B>(request: &Request<B>, status: &Status) -> Response<Body> {
    let method = methods::find(request.method(), request.uri().path());
    let streams = method.is_ok_and(|method| method.descriptor.is_server_streaming());
    refusal(status, streams)
}

/// Whether a path belongs to the gateway.
pub(crate) fn serves(path: &str) -> bool {
    methods::name(path).is_some()
}

/// The method of gRPC that a request calls, as metrics name it.
pub(crate) fn method_of<B>(request: &Request<B>) -> &'static str {
    let method = methods::find(request.method(), request.uri().path());
    method.map_or("other", |method| method.path.trim_start_matches('/'))
}

/// Answers a request through `grpc`, which reads messages of up to `bytes_max`. At a limit it is refused before any of it is read.
pub(crate) async fn answer(
    grpc: Observed<Routes>,
    mut request: Request<Metered<RequestBody>>,
    bytes_max: usize,
    admission: &dyn Admission,
    memory: Option<&Arc<dyn ResponseMemory>>,
) -> Response<Body> {
    let method = match methods::find(request.method(), request.uri().path()) {
        Ok(method) => method,
        Err(status) => return refusal(&status, false),
    };
    let streams = method.descriptor.is_server_streaming();
    let mut place = None;
    let answered = async {
        let wait = match request.extensions_mut().insert(Entered) {
            Some(Entered) => Duration::ZERO,
            None => turn_of(admission, method.path.trim_start_matches('/'))?,
        };
        let room = if method.descriptor.is_client_streaming() {
            RequestReservation::of_stream(memory)
        } else {
            RequestReservation::of_call(memory)?
        };
        translate(grpc, method, request, bytes_max, room, wait, &mut place).await
    };
    let mut response = answered.await.unwrap_or_else(|status| refusal(&status, streams));
    if let Some(place) = place {
        response.extensions_mut().insert(place);
    }
    response
}

async fn translate(
    grpc: Observed<Routes>,
    method: &Method,
    request: Request<Metered<RequestBody>>,
    bytes_max: usize,
    room: RequestReservation,
    wait: Duration,
    place: &mut Option<ResponsePermit>,
) -> Result<Response<Body>, Status> {
    let (parts, body) = request.into_parts();
    // grpc-gateway calls a malformed deadline an invalid request, and gRPC an internal error.
    let timeout = unary::timeout(&parts.headers).map_err(|status| Status::invalid_argument(status.message()))?;
    let requests = Requests {
        body: axum::body::Body::new(body).into_data_stream().fuse(),
        documents: Documents::new(bytes_max.saturating_mul(JSON_FACTOR)),
        kind: method.descriptor.input(),
        room,
    };
    let requests = if method.descriptor.is_client_streaming() {
        pause(wait).await;
        requests.all()
    } else {
        let request = requests.only(wait).await?;
        stream::iter([Ok(request)]).boxed()
    };
    // gRPC's client cancels a stream at its deadline, not the server. Here the client is the gateway.
    let deadline = timeout.map(tokio::time::sleep);
    let end = async move {
        match deadline {
            Some(deadline) => deadline.await,
            None => pending().await,
        }
        deadline_passed()
    };
    let mut answers = call(grpc, method, parts, requests, place).await?;
    let kind = method.descriptor.output();
    if !method.descriptor.is_server_streaming() {
        let answer = answers.next().await.transpose()?;
        let answer = answer.ok_or_else(|| Status::internal("the method has not answered"))?;
        let text = write(kind, answer, false).await?;
        return Ok(respond(StatusCode::OK, text.into()));
    }
    let lines = answers.then(move |answer| write_line(kind.clone(), answer));
    let mut lines = until(lines, end.boxed());
    // The first answer decides on the status of the response.
    let first = lines.next().await.transpose()?;
    // Each line is a chunk of its own: APISIX parses chunk by chunk.
    let lines = stream::iter(first.map(Ok))
        .chain(lines)
        .map(|line| Ok::<_, Infallible>(line.unwrap_or_else(|status| json::refusal(&status, true))));
    Ok(respond(StatusCode::OK, axum::body::Body::from_stream(lines)))
}

/// Calls a method of this member as a client of gRPC would. `place` gets that of its response, also if it fails.
async fn call(
    mut grpc: Observed<Routes>,
    method: &Method,
    parts: Parts,
    requests: BoxStream<'static, Result<DynamicMessage, Status>>,
    place: &mut Option<ResponsePermit>,
) -> Result<BoxStream<'static, Result<Bytes, Status>>, Status> {
    let encoder = ProstEncoder::<DynamicMessage>::default();
    let mut request = Request::new(Body::new(EncodeBody::new_client(encoder, requests, None, None)));
    *request.method_mut() = http::Method::POST;
    *request.uri_mut() = Uri::from_static(method.path);
    *request.headers_mut() = metadata(&parts.headers);
    // One of them says when the connection is about to close.
    *request.extensions_mut() = parts.extensions;
    let Ok(mut response) = grpc.call(request).await;
    *place = response.extensions_mut().remove();
    if let Some(status) = Status::from_header_map(response.headers())
        && status.code() != Code::Ok
    {
        return Err(status);
    }
    Ok(messages::of(response.into_body()))
}

/// The headers of gRPC for those of a request.
pub(crate) fn metadata(headers: &HeaderMap) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        let name = name.as_str();
        let given = match name.strip_prefix(METADATA) {
            // They would speak for the gateway: for example, that its messages are compressed.
            Some(given) if given.starts_with("grpc-") => None,
            Some(given) => Some(given),
            None => SHARED.contains(&name).then_some(name),
        };
        if let Some(Ok(name)) = given.map(HeaderName::try_from) {
            metadata.append(name, value.clone());
        }
    }
    metadata.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    metadata
}

/// The requests in a body.
struct Requests {
    body: Fuse<BodyDataStream>,
    documents: Documents,
    room: RequestReservation,
    kind: MessageDescriptor,
}

impl Requests {
    async fn next(&mut self) -> Result<Option<DynamicMessage>, Status> {
        let mut deadline = None;
        loop {
            let held = self.documents.held_bytes();
            self.room.grow(held)?;
            if let Some(document) = self.documents.next()? {
                self.room.grow(held + self.documents.objects() * OPERATION_BYTES)?;
                let (kind, is_large) = (self.kind.clone(), document.len() > LARGE_BYTES);
                let read = move || json::read(kind, &document).map(Some);
                return if is_large {
                    unary::off_thread(read).await
                } else {
                    read()
                };
            }
            let more = if held > SMALL_MESSAGE_BYTES {
                let deadline = *deadline.get_or_insert_with(|| Instant::now() + ARRIVAL_TIMEOUT);
                Box::pin(timeout_at(deadline, self.body.next()))
                    .await
                    .map_err(|_| deadline_passed())?
            } else {
                self.body.next().await
            };
            match more {
                Some(Ok(data)) => self.documents.add(&data),
                // The connection broke, so no client hears this.
                Some(Err(_)) => return Err(Status::cancelled("the request ended early")),
                None => return self.documents.end().map(|()| None),
            }
        }
    }

    /// The requests as they come.
    fn all(self) -> BoxStream<'static, Result<DynamicMessage, Status>> {
        let next = |mut requests: Self| async move {
            let request = requests.next().await?;
            Ok::<_, Status>(request.map(|request| (request, requests)))
        };
        stream::try_unfold(self, next).boxed()
    }

    /// The first request, after a wait; as in etcd, no body is an empty one. What follows it has no effect.
    async fn only(mut self, wait: Duration) -> Result<DynamicMessage, Status> {
        let request = self.next().await;
        self.documents = Documents::new(0);
        let _room = request.is_ok().then_some(self.room);
        pass_over(&mut self.body).await;
        pause(wait).await;
        Ok(request?.unwrap_or_else(|| DynamicMessage::new(self.kind.clone())))
    }
}

async fn write_line(kind: MessageDescriptor, answer: Result<Bytes, Status>) -> Result<Bytes, Status> {
    write(kind, answer?, true).await
}

/// Writes an encoded answer as JSON, as a line of a stream or alone.
async fn write(kind: MessageDescriptor, answer: Bytes, line: bool) -> Result<Bytes, Status> {
    if answer.len() <= LARGE_BYTES {
        return json::write(kind, answer, line);
    }
    unary::off_thread(move || json::write(kind, answer, line)).await
}

fn refusal(status: &Status, line: bool) -> Response<Body> {
    respond(json::http_status(status.code()), json::refusal(status, line).into())
}

fn respond(status: StatusCode, body: axum::body::Body) -> Response<Body> {
    let headers = [(header::CONTENT_TYPE, "application/json")];
    (status, headers, body).into_response().map(Body::new)
}
