//! gRPC calls with one message in each direction, read and answered without tonic's code for streams.
//!
//! For the frequent calls of a key-value server, tonic's boxed services, boxed bodies and stream codec cost about a
//! third of a call's processor time. This module implements the same protocol (gRPC over HTTP/2, PROTOCOL-HTTP2.md) for
//! the simple case; compressed messages and all other calls go to tonic.

use crate::errors::{RequestError, deadline_passed, message_too_large};
use crate::keyspace::Admission;
use crate::limits::admission::PIECE_BYTES;
use crate::limits::request_memory::{ARRIVAL_TIMEOUT, RequestReservation, SMALL_MESSAGE_BYTES, decoded_bytes};
use crate::limits::unsent::EncodedHold;
use crate::pb::etcdserverpb::RangeResponse;
use crate::pb::mvccpb::KeyValue;
use bytes::{Buf, BufMut, Bytes, BytesMut};
use data_encoding::HEXLOWER_PERMISSIVE;
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header};
use http_body::{Body, Frame, SizeHint};
use prost::Message;
use std::any::Any;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tonic::Status;
use tonic::metadata::MetadataMap;

/// Length of a message's prefix: a compression flag and the message's length.
pub(crate) const PREFIX_BYTES: usize = 5;
/// Messages above this size are encoded on another thread, because encoding takes longer than the switch.
const LARGE_BYTES: usize = 256 << 10;
/// Ranges above this size are encoded while they are sent, so that they are in memory only once.
const PIECEWISE_BYTES: usize = 8 << 20;
/// Number of the field `RangeResponse.kvs`.
const KVS_FIELD: u32 = 2;
/// Header with the time that the client waits. Every request needs this and the next two: a plain text would be read anew
/// each time, and copied into each answer.
static TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
static STATUS: HeaderName = HeaderName::from_static("grpc-status");
static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
const MESSAGE: &str = "grpc-message";
const ACCEPT_ENCODING: &str = "grpc-accept-encoding";

/// A header that most requests lack. They have few, so a look at each name costs less than its hash.
#[inline]
pub(crate) fn rare_header<'h>(headers: &'h HeaderMap, name: &HeaderName) -> Option<&'h HeaderValue> {
    headers.keys().find(|key| *key == name).and_then(|key| headers.get(key))
}

/// Whether the headers are those of a gRPC request.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Whether this module can answer a request: gRPC, and not compressed.
pub(crate) fn is_simple<B>(request: &Request<B>) -> bool {
    let headers = request.headers();
    let plain = rare_header(headers, &ENCODING).is_none_or(|encoding| encoding == "identity");
    request.method() == http::Method::POST && is_grpc(headers) && plain
}

pub(crate) fn is_gzip(headers: &HeaderMap) -> bool {
    headers.get(&ENCODING).is_some_and(|encoding| encoding == "gzip")
}

/// Has tonic compress the answer if, and only if, the request is compressed, as gRPC for Go does, and so etcd. Many
/// clients say that they accept compressed answers, and few want them.
pub(crate) fn compress_in_kind(headers: &mut HeaderMap) {
    match headers.get(&ENCODING).cloned() {
        Some(encoding) => headers.insert(ACCEPT_ENCODING, encoding),
        None => headers.remove(ACCEPT_ENCODING),
    };
}

/// How long the client waits; `None` if it does not say.
///
/// # Errors
/// If the value is malformed, as gRPC for Go, and so etcd, refuses it.
pub(crate) fn timeout(headers: &HeaderMap) -> Result<Option<Duration>, Status> {
    let Some(value) = headers.get(&TIMEOUT) else {
        return Ok(None);
    };
    match value.to_str().ok().and_then(duration) {
        Some(timeout) => Ok(Some(timeout)),
        None => Err(Status::internal(format!("malformed grpc-timeout: {value:?}"))),
    }
}

fn duration(text: &str) -> Option<Duration> {
    /// The protocol's limit.
    const DIGITS_MAX: usize = 8;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > DIGITS_MAX || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let value: u64 = digits.parse().ok()?;
    match unit {
        "H" => Some(Duration::from_secs(value * 3600)),
        "M" => Some(Duration::from_secs(value * 60)),
        "S" => Some(Duration::from_secs(value)),
        "m" => Some(Duration::from_millis(value)),
        "u" => Some(Duration::from_micros(value)),
        "n" => Some(Duration::from_nanos(value)),
        _ => None,
    }
}

/// Does the work of a request within what [`timeout`] has found.
///
/// # Errors
/// If the time is malformed or has passed, and whatever the work returns.
pub(crate) async fn in_time<T>(
    timeout: Result<Option<Duration>, Status>,
    work: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    match timeout? {
        None => work.await,
        // The timer would let work pass that needs no time.
        Some(timeout) if timeout.is_zero() => Err(deadline_passed()),
        Some(timeout) => match tokio::time::timeout(timeout, work).await {
            Ok(outcome) => outcome,
            Err(_) => Err(deadline_passed()),
        },
    }
}

/// Writes the text of a status as gRPC for Go does, and so etcd: only `%` and bytes that are not printable ASCII are
/// percent-encoded. tonic encodes spaces and others too, which shows in logs of proxies.
pub(crate) fn plain_text(headers: &mut HeaderMap) {
    if let Some(text) = headers.get_mut(MESSAGE)
        && let Ok(value) = HeaderValue::from_bytes(&plain(text.as_bytes()))
    {
        *text = value;
    }
}

fn plain(encoded: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(encoded.len());
    let mut rest = encoded;
    while let [first, after @ ..] = rest {
        let escaped = match rest {
            [b'%', high, low, ..] => HEXLOWER_PERMISSIVE.decode(&[*high, *low]).ok().map(|byte| byte[0]),
            _ => None,
        };
        match escaped {
            Some(byte @ b' '..=b'~') if byte != b'%' => {
                text.push(byte);
                rest = &rest[3..];
            }
            Some(_) | None => {
                text.push(*first);
                rest = after;
            }
        }
    }
    text
}

/// Reads the message of a request. Says its bytes too. The caller keeps the `room` while it has the message.
pub(crate) async fn read<B, M>(
    request: Request<B>,
    bytes_max: usize,
    method: &str,
    room: &mut RequestReservation,
) -> Result<(tonic::Request<M>, usize), Status>
where
    B: Body<Data = Bytes> + Unpin,
    M: Message + Default + 'static,
{
    let (parts, mut body) = request.into_parts();
    let mut message = Gathered::default();
    while let Some(frame) = std::future::poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        // The connection broke, or the client cancelled the call: the status is not delivered.
        let frame = frame.map_err(|_| Status::cancelled("the request ended early"))?;
        if let Ok(data) = frame.into_data() {
            message.add(data, bytes_max)?;
            let bytes = message.announced().unwrap_or_default();
            room.grow(bytes)?;
            if bytes > SMALL_MESSAGE_BYTES {
                Box::pin(read_rest(&mut body, &mut message, bytes)).await?;
                break;
            }
        }
    }
    let message = message.finish()?;
    let bytes = message.len();
    let decoded = decoded_bytes(method, &message);
    room.grow(decoded)?;
    let decode = || M::decode(message).map_err(|error| undecodable(&error));
    // Values are not copied, so only many operations take time.
    let message = if decoded - bytes > LARGE_BYTES {
        Box::pin(off_thread(decode)).await?
    } else {
        decode()?
    };
    let request = tonic::Request::from_parts(
        MetadataMap::from_headers(parts.headers),
        // One of them may name the client.
        parts.extensions,
        message,
    );
    Ok((request, bytes))
}

/// Reads the rest of a large message, which has announced so many bytes.
async fn read_rest(
    body: &mut (impl Body<Data = Bytes> + Unpin),
    message: &mut Gathered,
    bytes: usize,
) -> Result<(), Status> {
    message.rest.reserve(PREFIX_BYTES + bytes - message.rest.len());
    let rest = async {
        while let Some(frame) = std::future::poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await {
            let frame = frame.map_err(|_| Status::cancelled("the request ended early"))?;
            if let Ok(data) = frame.into_data() {
                message.add(data, bytes)?;
            }
        }
        Ok(())
    };
    in_time(Ok(Some(ARRIVAL_TIMEOUT)), rest).await
}

fn undecodable(error: &prost::DecodeError) -> Status {
    let text = error.to_string();
    // Only transactions are recursive.
    if text.contains("recursion limit reached") {
        return RequestError::TooDeep.into();
    }
    Status::internal(text)
}

fn not_one_message() -> Status {
    Status::internal("the request is not one message")
}

/// The bytes of a message, as they arrive. Usually they arrive in one piece, which is not copied.
#[derive(Default)]
struct Gathered {
    first: Bytes,
    rest: BytesMut,
}

impl Gathered {
    fn add(&mut self, data: Bytes, bytes_max: usize) -> Result<(), Status> {
        if self.first.is_empty() && self.rest.is_empty() {
            self.first = data;
        } else {
            if self.rest.is_empty() {
                self.rest.reserve(self.first.len() + data.len());
                self.rest.extend_from_slice(&std::mem::take(&mut self.first));
            }
            self.rest.extend_from_slice(&data);
        }
        // Checked with each piece, before more bytes are stored: a client can also send more than it announces.
        match self.announced() {
            Some(len) if len > bytes_max => Err(message_too_large(len, bytes_max)),
            Some(len) if self.bytes().len() > PREFIX_BYTES + len => Err(not_one_message()),
            Some(_) | None => Ok(()),
        }
    }

    fn bytes(&self) -> &[u8] {
        if self.rest.is_empty() { &self.first } else { &self.rest }
    }

    fn announced(&self) -> Option<usize> {
        let prefix = self.bytes().get(1..PREFIX_BYTES)?;
        let len = u32::from_be_bytes(prefix.try_into().expect("invariant: four bytes"));
        Some(len as usize)
    }

    fn finish(self) -> Result<Bytes, Status> {
        let announced = self.announced();
        let mut bytes = if self.rest.is_empty() {
            self.first
        } else {
            self.rest.freeze()
        };
        // Without a complete prefix the length is unknown.
        if announced.is_none() || announced != bytes.len().checked_sub(PREFIX_BYTES) {
            return Err(not_one_message());
        }
        if bytes.get_u8() != 0 {
            return Err(Status::internal(
                "the message is compressed and the request does not say how",
            ));
        }
        bytes.advance(PREFIX_BYTES - 1);
        Ok(bytes)
    }
}

/// Does long work on another thread. This one serves sockets, and may run the event loop of every keyspace.
pub(crate) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|_| Err(Status::unavailable("the server is going down")))
}

/// An answer with its message, or with an error status alone. A large message is encoded on another thread, because this one
/// serves sockets.
pub(crate) async fn answer_soon<M: Message + 'static>(
    outcome: Result<tonic::Response<M>, Status>,
    admission: &dyn Admission,
) -> Response<Answer> {
    let mut message = match outcome {
        Ok(response) => response.into_inner(),
        Err(status) => return refusal(&status),
    };
    let len = message.encoded_len();
    if len <= LARGE_BYTES {
        return answer(&message, len, Vec::with_capacity(PREFIX_BYTES + len));
    }
    if len > PIECEWISE_BYTES
        && let Ok(announced) = u32::try_from(len)
        && let Some(range) = (&mut message as &mut dyn Any).downcast_mut::<RangeResponse>()
    {
        return grpc_response(Answer::Range(Box::new(RangePieces::new(
            std::mem::take(range),
            announced,
        ))));
    }
    let copy = admission.memory().map(|memory| memory.charge(len));
    // On this thread, so that it reuses the last one's memory: an allocator keeps freed blocks for each thread.
    let buffer = Vec::with_capacity(PREFIX_BYTES + len);
    let made = tokio::task::spawn_blocking(move || answer(&message, len, buffer)).await;
    let mut response = made.unwrap_or_else(|_| refusal(&Status::unavailable("the server is going down")));
    if let Some(copy) = copy {
        response.extensions_mut().insert(EncodedHold::from(copy));
    }
    response
}

/// An answer with a message, which takes `len` bytes.
fn answer<M: Message>(message: &M, len: usize, mut out: Vec<u8>) -> Response<Answer> {
    let Ok(announced) = u32::try_from(len) else {
        return refusal(&Status::resource_exhausted(
            "grpc: trying to send message larger than max",
        ));
    };
    out.put_u8(0);
    out.put_u32(announced);
    message.encode_raw(&mut out);
    grpc_response(Answer::Message(Some(out.into()), true))
}

pub(crate) fn grpc_response<B>(body: B) -> Response<B> {
    let mut response = Response::new(body);
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}

/// An answer that consists of a status only.
pub(crate) fn refusal(status: &Status) -> Response<Answer> {
    let mut response = status.clone().into_http::<tonic::body::Body>();
    plain_text(response.headers_mut());
    response.map(Answer::Other)
}

/// The encoding of a range, piece by piece.
pub struct RangePieces {
    /// The prefix and all other fields, until they are sent. Fields may come in any order.
    head: Vec<u8>,
    kvs: std::vec::IntoIter<KeyValue>,
}

impl RangePieces {
    fn new(mut range: RangeResponse, announced: u32) -> Self {
        let (kvs, mut head) = (std::mem::take(&mut range.kvs).into_iter(), vec![0]);
        head.put_u32(announced);
        range.encode_raw(&mut head);
        Self { head, kvs }
    }

    /// It is longer than [`PIECE_BYTES`], so a rate limit treats it as a part of something large.
    fn next_piece(&mut self) -> Bytes {
        let mut piece = std::mem::take(&mut self.head);
        piece.reserve(2 * PIECE_BYTES);
        while piece.len() <= PIECE_BYTES
            && let Some(kv) = self.kvs.next()
        {
            prost::encoding::message::encode(KVS_FIELD, &kv, &mut piece);
        }
        piece.into()
    }
}

/// The body of an answer.
pub enum Answer {
    /// The message, until it is sent, and whether the trailers are still to be sent.
    Message(Option<Bytes>, bool),
    /// A large range.
    Range(Box<RangePieces>),
    /// A body made by tonic or axum.
    Other(tonic::body::Body),
}

impl Body for Answer {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        match this {
            Self::Range(pieces) => {
                let piece = pieces.next_piece();
                if pieces.kvs.len() == 0 {
                    *this = Self::Message(None, true);
                }
                Poll::Ready(Some(Ok(Frame::data(piece))))
            }
            Self::Message(message, trailers) => Poll::Ready(match message.take() {
                Some(message) => Some(Ok(Frame::data(message))),
                None if *trailers => {
                    *trailers = false;
                    let mut map = HeaderMap::with_capacity(1);
                    map.insert(&STATUS, HeaderValue::from_static("0"));
                    Some(Ok(Frame::trailers(map)))
                }
                None => None,
            }),
            Self::Other(body) => Pin::new(body)
                .poll_frame(context)
                .map_ok(|frame| match frame.into_trailers() {
                    Ok(mut trailers) => {
                        plain_text(&mut trailers);
                        Frame::trailers(trailers)
                    }
                    Err(frame) => frame,
                }),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Message(_, trailers) => !trailers,
            Self::Range(_) => false,
            Self::Other(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            // Not exact: hyper would send a content length, and the trailers would not fit it.
            Self::Message(..) | Self::Range(_) => SizeHint::default(),
            Self::Other(body) => body.size_hint(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pb::etcdserverpb::RangeRequest;
    use crate::{ClientCertificate, CommonName};

    fn gather(pieces: &[&[u8]]) -> Result<Bytes, Status> {
        let mut gathered = Gathered::default();
        for piece in pieces {
            gathered.add(Bytes::copy_from_slice(piece), 10)?;
        }
        gathered.finish()
    }

    #[test]
    fn a_message_is_whole_however_it_was_cut() {
        let whole: &[u8] = &[0, 0, 0, 0, 3, 7, 8, 9];
        for at in 0..whole.len() {
            let (left, right) = whole.split_at(at);
            assert_eq!(gather(&[left, right]).unwrap()[..], [7, 8, 9], "cut at {at}");
        }
        assert_eq!(gather(&[&[0, 0, 0, 0, 0]]).unwrap().len(), 0);
    }

    #[test]
    fn what_is_no_single_plain_message_within_the_limit_is_refused() {
        for wrong in [
            &[][..],
            &[0, 0, 0],
            &[0, 0, 0, 0, 3, 7],
            &[0, 0, 0, 0, 1, 7, 8],
            &[1, 0, 0, 0, 1, 7],
            &[0, 0, 0, 0, 11],
            &[0, 255, 255, 255, 255],
        ] {
            assert!(gather(&[wrong]).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn a_client_that_sends_more_than_it_announced_is_refused_before_it_ends() {
        let mut gathered = Gathered::default();
        gathered.add(Bytes::from_static(&[0, 0, 0, 0, 1, 7]), 10).unwrap();
        assert!(gathered.add(Bytes::from_static(&[8]), 10).is_err());
    }

    #[tokio::test]
    async fn a_message_comes_with_what_is_known_of_its_client() {
        let certificate = ClientCertificate::default();
        certificate.verified(Some("root"), None);
        let mut request = Request::new(axum::body::Body::from(&[0_u8; PREFIX_BYTES][..]));
        let common_name = certificate.common_name().unwrap().clone();
        request.extensions_mut().insert(common_name.clone());
        let (message, _): (tonic::Request<RangeRequest>, _) =
            read(request, 10, "other", &mut RequestReservation::of_stream(None))
                .await
                .unwrap();
        assert_eq!(message.extensions().get::<CommonName>(), Some(&common_name));
    }

    #[test]
    fn timeouts_are_read_as_the_protocol_writes_them() {
        let of = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(&TIMEOUT, HeaderValue::from_bytes(text.as_bytes()).unwrap());
            timeout(&headers)
        };
        let seconds = |seconds| Some(Duration::from_secs(seconds));
        assert_eq!(of("5S").unwrap(), seconds(5));
        assert_eq!(of("0S").unwrap(), seconds(0));
        assert_eq!(of("250m").unwrap(), Some(Duration::from_millis(250)));
        assert_eq!(of("99999999H").unwrap(), seconds(99_999_999 * 3600));
        for wrong in ["", "S", "5", "5x", "-5S", "123456789S", "5é"] {
            assert_eq!(of(wrong).unwrap_err().code(), tonic::Code::Internal, "{wrong}");
        }
        assert_eq!(timeout(&HeaderMap::new()).unwrap(), None);
    }

    #[test]
    fn only_what_grpc_encodes_stays_encoded_in_a_text() {
        for (encoded, text) in [
            ("etcdserver:%20key%20not%20found", "etcdserver: key not found"),
            ("100%25%20%C3%A9%0A", "100%25 %C3%A9%0A"),
            ("%2520%", "%2520%"),
        ] {
            assert_eq!(plain(encoded.as_bytes()), text.as_bytes());
        }
    }
}
