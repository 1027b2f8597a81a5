//! The read side of a connection. It removes every `:authority` that is not a host name.
//!
//! Some clients send other text there: a list of endpoints, the path of a socket, nothing, or `#initially=[host:port]`
//! (etcd's client for Go, 3.5.0). We use the field only to choose the keyspace ([`crate::connection::virtual_hosts`]), and etcd
//! ignores it. But the HTTP/2 library refuses such requests with `PROTOCOL_ERROR`, while it accepts requests without an
//! authority.
//!
//! The first request of a connection decides, because clients use one authority for the whole connection: if the
//! library accepts it, all later bytes pass unread. Only connections that the library would refuse are rewritten.

use crate::connection::hpack;
use std::borrow::Cow;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The first bytes of an HTTP/2 connection (RFC 9113, section 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Length of a frame's header: payload length, type, flags and stream.
const HEAD_BYTES: usize = 9;
/// Most bytes of a frame's payload: the protocol's default, which the server does not change.
const FRAME_BYTES_MAX: usize = 16 << 10;
/// Most bytes buffered of a header block that spans several frames. The library refuses requests with half as many.
pub(crate) const HELD_BYTES_MAX: usize = 32 << 10;

const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;

/// A frame that makes the library close the connection: its header block refers to index 0. On a rewritten connection
/// it replaces an invalid header block: the library lacks the table entries that such a block refers to, so it could
/// misread the block.
const MALFORMED: &[u8] = &[0, 0, 1, HEADERS, END_HEADERS, 0, 0, 0, 1, 0x80];

/// The header of a frame.
#[derive(Clone, Copy)]
struct Head {
    payload: usize,
    kind: u8,
    flags: u8,
    stream: [u8; 4],
}

impl Head {
    fn read(bytes: &[u8]) -> Option<Self> {
        let [a, b, c, kind, flags, stream @ ..] = *bytes.first_chunk::<HEAD_BYTES>()?;
        Some(Self {
            payload: u32::from_be_bytes([0, a, b, c]) as usize,
            kind,
            flags,
            stream,
        })
    }

    fn write(self, out: &mut Vec<u8>) {
        let payload = u32::try_from(self.payload).expect("invariant: no longer than a frame");
        out.extend_from_slice(&payload.to_be_bytes()[1..]);
        out.extend_from_slice(&[self.kind, self.flags]);
        out.extend_from_slice(&self.stream);
    }
}

/// What the next bytes of a connection are.
enum Found<'a> {
    /// `bytes` of a frame without header fields, or of an invalid one.
    Other { bytes: usize },
    /// The headers or trailers of a request.
    Fields(Fields<'a>),
    /// An incomplete frame or header block.
    Part,
}

struct Fields<'a> {
    /// Length of the HEADERS frame and its CONTINUATION frames.
    bytes: usize,
    head: Head,
    priority: &'a [u8],
    block: Cow<'a, [u8]>,
}

impl<'a> Found<'a> {
    fn read(bytes: &'a [u8]) -> Self {
        let Some(head) = Head::read(bytes) else {
            return Self::Part;
        };
        let end = HEAD_BYTES + head.payload;
        let other = Self::Other { bytes: end };
        if head.kind != HEADERS || head.payload > FRAME_BYTES_MAX {
            return other;
        }
        let Some(mut payload) = bytes.get(HEAD_BYTES..end) else {
            return Self::Part;
        };
        if head.flags & PADDED != 0 {
            let Some((padding, padded)) = payload.split_first() else {
                return other;
            };
            let Some(len) = padded.len().checked_sub(usize::from(*padding)) else {
                return other;
            };
            payload = &padded[..len];
        }
        let mut priority = &[][..];
        if head.flags & PRIORITY != 0 {
            let Some(parts) = payload.split_at_checked(PRIORITY_BYTES) else {
                return other;
            };
            (priority, payload) = parts;
        }
        let mut fields = Fields {
            bytes: end,
            head,
            priority,
            block: Cow::Borrowed(payload),
        };
        let mut last = head;
        while last.flags & END_HEADERS == 0 {
            let rest = &bytes[fields.bytes..];
            let Some(next) = Head::read(rest) else {
                return Self::Part;
            };
            if next.kind != CONTINUATION || next.stream != head.stream || next.payload > FRAME_BYTES_MAX {
                return other;
            }
            let Some(payload) = rest.get(HEAD_BYTES..HEAD_BYTES + next.payload) else {
                return Self::Part;
            };
            fields.block.to_mut().extend_from_slice(payload);
            fields.bytes += HEAD_BYTES + next.payload;
            last = next;
        }
        Self::Fields(fields)
    }
}

impl Fields<'_> {
    /// Writes the frames again, with another header block.
    fn write(&self, block: &[u8], out: &mut Vec<u8>) {
        let (mut part, mut rest) = block.split_at(block.len().min(FRAME_BYTES_MAX - PRIORITY_BYTES));
        let mut head = Head {
            payload: self.priority.len() + part.len(),
            flags: self.head.flags & (END_STREAM | PRIORITY),
            ..self.head
        };
        let mut priority = self.priority;
        loop {
            if rest.is_empty() {
                head.flags |= END_HEADERS;
            }
            head.write(out);
            out.extend_from_slice(priority);
            out.extend_from_slice(part);
            if rest.is_empty() {
                return;
            }
            (part, rest) = rest.split_at(rest.len().min(FRAME_BYTES_MAX));
            priority = &[];
            head = Head {
                payload: part.len(),
                kind: CONTINUATION,
                flags: 0,
                ..self.head
            };
        }
    }
}

enum State {
    /// Number of bytes of the preface that have arrived.
    Preface(usize),
    /// Number of bytes until the next frame begins.
    Frames(usize),
    /// All bytes pass unchanged: HTTP/1, or an HTTP/2 connection that the library accepts or must refuse itself.
    Passes,
}

/// Whether the HTTP/2 library accepts the value as an authority. It makes the same check.
pub(crate) fn is_host(value: &[u8]) -> bool {
    http::uri::Authority::try_from(value).is_ok()
}

/// Rewrites the bytes of a client for the HTTP/2 library.
struct Stream {
    state: State,
    /// The beginning of an incomplete frame or header block.
    held: Vec<u8>,
    fields: hpack::Reader,
}

impl Stream {
    fn new() -> Self {
        Self {
            state: State::Preface(0),
            held: Vec::new(),
            fields: hpack::Reader::new(),
        }
    }

    /// The bytes that replace `next`; `None` if it passes unchanged.
    fn take(&mut self, next: &[u8]) -> Option<Vec<u8>> {
        if matches!(self.state, State::Passes) && self.held.is_empty() {
            return None;
        }
        let mut held = std::mem::take(&mut self.held);
        let joined = !held.is_empty();
        let bytes = if joined {
            held.extend_from_slice(next);
            Cow::Owned(held)
        } else {
            Cow::Borrowed(next)
        };
        let mut out = Vec::new();
        // `out` has all bytes before `copied`; all bytes before `at` are parsed.
        let (mut copied, mut at) = (0, 0);
        while at < bytes.len() {
            let rest = &bytes[at..];
            match self.state {
                State::Passes => at = bytes.len(),
                State::Preface(seen) => {
                    let expected = &PREFACE[seen..];
                    let len = expected.len().min(rest.len());
                    self.state = if rest[..len] != expected[..len] {
                        State::Passes
                    } else if len == expected.len() {
                        State::Frames(0)
                    } else {
                        State::Preface(seen + len)
                    };
                    at += len;
                }
                State::Frames(0) => match Found::read(rest) {
                    Found::Other { bytes } => self.state = State::Frames(bytes),
                    Found::Fields(fields) => {
                        let read = self.fields.read(&fields.block, is_host);
                        if !self.fields.writes_out() {
                            self.pass();
                            continue;
                        }
                        out.extend_from_slice(&bytes[copied..at]);
                        at += fields.bytes;
                        copied = at;
                        match read {
                            Ok(block) => fields.write(&block.unwrap_or_default(), &mut out),
                            Err(hpack::Malformed) => {
                                out.extend_from_slice(MALFORMED);
                                self.pass();
                            }
                        }
                    }
                    Found::Part if rest.len() > HELD_BYTES_MAX => {
                        let rewritten = self.fields.writes_out();
                        self.pass();
                        if rewritten {
                            out.extend_from_slice(&bytes[copied..at]);
                            out.extend_from_slice(MALFORMED);
                            (copied, at) = (bytes.len(), bytes.len());
                        }
                    }
                    Found::Part => {
                        self.held = rest.to_vec();
                        break;
                    }
                },
                State::Frames(before) => {
                    let len = before.min(rest.len());
                    self.state = State::Frames(before - len);
                    at += len;
                }
            }
        }
        if !joined && copied == 0 && at == bytes.len() {
            return None;
        }
        out.extend_from_slice(&bytes[copied..at]);
        Some(out)
    }

    /// Lets all later bytes pass. The table of header fields is not needed any more.
    fn pass(&mut self) {
        self.state = State::Passes;
        self.fields = hpack::Reader::new();
    }

    /// The client sends no more: returns the incomplete frame, so that the library sees where the stream ended.
    fn end(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.held)
    }
}

/// What the HTTP/2 library reads of a connection that arrives in these pieces.
pub(crate) fn rewritten<'a>(pieces: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let (mut stream, mut out) = (Stream::new(), Vec::new());
    for piece in pieces {
        out.extend(stream.take(piece).unwrap_or_else(|| piece.to_vec()));
    }
    out.extend(stream.end());
    out
}

/// A connection whose requests have a valid `:authority` or none.
pub(crate) struct AnyAuthority<T> {
    io: T,
    stream: Stream,
    /// Bytes to return before the next read of the socket, from `given` on.
    ready: Vec<u8>,
    given: usize,
}

impl<T> AnyAuthority<T> {
    pub(crate) fn new(io: T) -> Self {
        Self {
            io,
            stream: Stream::new(),
            ready: Vec::new(),
            given: 0,
        }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for AnyAuthority<T> {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            let ready = &this.ready[this.given..];
            if !ready.is_empty() {
                let len = ready.len().min(buffer.remaining());
                buffer.put_slice(&ready[..len]);
                this.given += len;
                return Poll::Ready(Ok(()));
            }
            (this.ready, this.given) = (Vec::new(), 0);
            if buffer.remaining() == 0 {
                return Poll::Ready(Ok(()));
            }
            let before = buffer.filled().len();
            ready!(Pin::new(&mut this.io).poll_read(context, buffer))?;
            let next = &buffer.filled()[before..];
            this.ready = if next.is_empty() {
                this.stream.end()
            } else {
                match this.stream.take(next) {
                    None => return Poll::Ready(Ok(())),
                    Some(instead) => instead,
                }
            };
            let ended = next.is_empty() && this.ready.is_empty();
            buffer.set_filled(before);
            if ended {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for AnyAuthority<T> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.get_mut().io).poll_write(context, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().io).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use loona_hpack::{Decoder, Encoder};
    use proptest::prelude::*;
    use tokio::io::AsyncReadExt;

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        let head = Head {
            payload: payload.len(),
            kind,
            flags,
            stream: [0, 0, 0, 1],
        };
        head.write(&mut out);
        out.extend_from_slice(payload);
        out
    }

    /// `:method: POST`, an authority that is added to the table, `:scheme: http`.
    fn block(authority: &str) -> Vec<u8> {
        let mut block = vec![0x83, 0x41, u8::try_from(authority.len()).unwrap()];
        block.extend_from_slice(authority.as_bytes());
        block.push(0x86);
        block
    }

    fn all(connection: &[u8], pieces: impl IntoIterator<Item = usize>) -> Vec<u8> {
        let (mut rest, mut pieces) = (connection, pieces.into_iter());
        rewritten(std::iter::from_fn(|| {
            let piece;
            (piece, rest) = rest.split_at(pieces.next().unwrap_or(rest.len()).max(1).min(rest.len()));
            (!piece.is_empty()).then_some(piece)
        }))
    }

    fn connection(authority: &str) -> Vec<u8> {
        let block = block(authority);
        let (left, right) = block.split_at(5);
        let padded = [&[3][..], &block, &[0; 3]].concat();
        [
            PREFACE.to_vec(),
            frame(4, 0, &[]),
            frame(HEADERS, END_HEADERS, &block),
            frame(0, END_STREAM, &[7; 300]),
            // Refers to the table entry that the first block added.
            frame(HEADERS, END_HEADERS | END_STREAM, &[0x83, 0xbe, 0x86]),
            frame(HEADERS, PRIORITY, &[&[9; 5], left].concat()),
            frame(CONTINUATION, END_HEADERS, right),
            frame(HEADERS, END_HEADERS | PADDED, &padded),
            frame(0, 0, &[])[..6].to_vec(),
        ]
        .concat()
    }

    type Field = (Vec<u8>, Vec<u8>);

    /// A frame of a client: header fields in all kinds of frames, or another frame.
    #[derive(Clone, Debug)]
    enum Sent {
        Fields {
            fields: Vec<Field>,
            /// Bytes of the header block that are in the first frame.
            first: usize,
            padding: Option<u8>,
            priority: bool,
        },
        Other(Vec<u8>),
    }

    impl Sent {
        fn any() -> impl Strategy<Value = Self> {
            let field = prop_oneof![
                proptest::sample::select(vec!["locks:2379", "10.0.0.1", "a b", "", "#initially=[x:1]"])
                    .prop_map(|value| (b":authority".to_vec(), value.as_bytes().to_vec())),
                ("[a-c]{1,2}", "[a-z]{0,90}").prop_map(|(name, value)| (name.into_bytes(), value.into_bytes())),
            ];
            let fields = (
                proptest::collection::vec(field, 0..8),
                0..300_usize,
                any::<Option<u8>>(),
                any::<bool>(),
            );
            let other = (
                proptest::sample::select(vec![0, 4, 6, 8, 200]),
                any::<u8>(),
                proptest::collection::vec(any::<u8>(), 0..600),
            );
            prop_oneof![
                fields.prop_map(|(fields, first, padding, priority)| Self::Fields {
                    fields,
                    first,
                    padding,
                    priority
                }),
                other.prop_map(|(kind, flags, payload)| Self::Other(frame(kind, flags, &payload))),
            ]
        }

        fn write(&self, client: &mut Encoder<'_>, out: &mut Vec<u8>) {
            let (fields, first, padding, priority) = match self {
                Self::Fields {
                    fields,
                    first,
                    padding,
                    priority,
                } => (fields, *first, *padding, *priority),
                Self::Other(frame) => return out.extend_from_slice(frame),
            };
            let block = client.encode(fields.iter().map(|(name, value)| (&name[..], &value[..])));
            let (first, more) = block.split_at(first.min(block.len()));
            let (mut flags, mut payload) = (0, Vec::new());
            if let Some(padding) = padding {
                flags |= PADDED;
                payload.push(padding);
            }
            if priority {
                flags |= PRIORITY;
                payload.extend([9; PRIORITY_BYTES]);
            }
            payload.extend_from_slice(first);
            payload.resize(payload.len() + usize::from(padding.unwrap_or(0)), 0);
            if more.is_empty() {
                return out.extend(frame(HEADERS, flags | END_HEADERS, &payload));
            }
            out.extend(frame(HEADERS, flags, &payload));
            out.extend(frame(CONTINUATION, END_HEADERS, more));
        }
    }

    /// The decoded header blocks of a connection, and its other frames unchanged.
    fn frames(connection: &[u8]) -> Vec<Result<Vec<Field>, Vec<u8>>> {
        let (mut server, mut frames) = (Decoder::new(), Vec::new());
        let mut rest = connection.strip_prefix(PREFACE).expect("a preface");
        while !rest.is_empty() {
            let bytes = match Found::read(rest) {
                Found::Fields(fields) => {
                    frames.push(Ok(server.decode(&fields.block).expect("a good block")));
                    fields.bytes
                }
                Found::Other { bytes } => {
                    frames.push(Err(rest[..bytes].to_vec()));
                    bytes
                }
                Found::Part => panic!("whole frames"),
            };
            rest = &rest[bytes..];
        }
        frames
    }

    #[test]
    fn host_names_pass_and_what_is_none_is_left_out_of_every_request() {
        let good = connection("locks:2379");
        assert_eq!(all(&good, []), good);
        let expected = [
            PREFACE.to_vec(),
            frame(4, 0, &[]),
            frame(HEADERS, END_HEADERS, &[0x83, 0x86]),
            frame(0, END_STREAM, &[7; 300]),
            frame(HEADERS, END_HEADERS | END_STREAM, &[0x83, 0x86]),
            frame(HEADERS, END_HEADERS | PRIORITY, &[9, 9, 9, 9, 9, 0x83, 0x86]),
            frame(HEADERS, END_HEADERS, &[0x83, 0x86]),
            frame(0, 0, &[])[..6].to_vec(),
        ]
        .concat();
        assert_eq!(all(&connection("#initially=[x:1]"), []), expected);
    }

    proptest! {
        #[test]
        fn the_library_gets_the_same_requests_however_a_connection_is_cut(
            sent in proptest::collection::vec(Sent::any(), 0..12),
            pieces in proptest::collection::vec(prop_oneof![1..12_usize, 1..400_usize], 0..80),
        ) {
            let (mut client, mut connection) = (Encoder::new(), PREFACE.to_vec());
            for sent in &sent {
                sent.write(&mut client, &mut connection);
            }
            let read = all(&connection, pieces);
            let refused = |field: &Field| field.0 == b":authority" && !is_host(&field.1);
            let first = sent.iter().find_map(|sent| match sent {
                Sent::Fields { fields, .. } => Some(fields),
                Sent::Other(_) => None,
            });
            if !first.is_some_and(|fields| fields.iter().any(refused)) {
                prop_assert_eq!(read, connection);
                return Ok(());
            }
            let expected: Vec<_> = sent
                .into_iter()
                .map(|sent| match sent {
                    Sent::Fields { fields, .. } => Ok(fields.into_iter().filter(|field| !refused(field)).collect()),
                    Sent::Other(frame) => Err(frame),
                })
                .collect();
            prop_assert_eq!(frames(&read), expected);
        }

        #[test]
        fn what_is_no_http2_passes_as_it_is(bytes in proptest::collection::vec(any::<u8>(), 0..300), pieces in proptest::collection::vec(1..60_usize, 0..9)) {
            let request = [b"PRI me? HTTP/1.1\r\n", &bytes[..]].concat();
            prop_assert_eq!(all(&request, pieces), request);
        }

        #[test]
        fn no_frames_make_it_panic_or_hold_much(bytes in proptest::collection::vec(any::<u8>(), 0..300), kind in 0..10_u8, flags: u8) {
            let mut stream = Stream::new();
            stream.take(&[PREFACE, &frame(kind, flags, &bytes), &bytes].concat());
            stream.take(&frame(HEADERS, flags, &bytes));
            for _ in 0..8 {
                stream.take(&frame(CONTINUATION, 0, &[0; FRAME_BYTES_MAX]));
                prop_assert!(stream.held.len() <= HELD_BYTES_MAX);
            }
        }
    }

    #[test]
    fn a_broken_block_behind_one_that_was_written_out_stays_broken() {
        let broken = frame(HEADERS, END_HEADERS, &[0xff, 0xff]);
        let rest = frame(0, 0, &[1]);
        let good = [PREFACE, &broken, &rest].concat();
        assert_eq!(all(&good, []), good);
        let connection = [PREFACE, &frame(HEADERS, END_HEADERS, &block("")), &broken, &rest].concat();
        let expected = [PREFACE, &frame(HEADERS, END_HEADERS, &[0x83, 0x86]), MALFORMED, &rest];
        assert_eq!(all(&connection, []), expected.concat());
    }

    #[tokio::test]
    async fn a_small_buffer_gets_all_of_it_piece_by_piece() {
        let connection = connection("a:1,b:2");
        let mut io = AnyAuthority::new(&connection[..]);
        let (mut read, mut buffer) = (Vec::new(), [0; 7]);
        loop {
            let len = io.read(&mut buffer).await.unwrap();
            if len == 0 {
                break;
            }
            read.extend_from_slice(&buffer[..len]);
        }
        assert_eq!(read, all(&connection, []));
    }
}
