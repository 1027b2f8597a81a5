//! The wire format between peers.
//!
//! ```text
//! frame    := len u32 | crc32c u32 | kind u8 | body[len]
//! ```
//!
//! Little-endian; the CRC covers kind and body. A connection starts with a `Hello`, which carries the protocol version,
//! and its `HelloReply`. Then follow `Messages` in one direction, or calls in one direction and their answers in the
//! other, or one snapshot. One frame holds messages of all groups. The decoder checks every length before it slices or
//! reserves memory.

use crate::fields::{get_bool, get_text, get_u8, get_u64, need, put_text};
use crate::heartbeat_frame::{encode_piece, together};
use crate::message_frame::{decode_messages, decode_meta, decode_meta_reads, encode_meta};
use althing_raft::entry::SnapshotMeta;
use althing_raft::ids::{GroupId, Index, MemberId, Term};
use althing_raft::message::Message;
use althing_raft::roster::ReadsState;
use althing_wal::codec::{self, CodecError};
use bytes::{Buf, BufMut, Bytes, BytesMut};

/// Version of handshake and frames that members speak once their cluster has
/// [`FeatureLevel::CLOSED`](crate::map::FeatureLevel::CLOSED).
pub const PROTOCOL_VERSION: u16 = 2;
/// The version that they speak before. It has the same frames: the number alone keeps earlier releases out.
pub const PREVIOUS_PROTOCOL_VERSION: u16 = 1;
/// Bytes before a frame's body.
pub const HEADER_BYTES: usize = 9;
/// Largest body. One message can hold one append (1 MiB) or one turn's forwarded commands; the rest is headroom.
pub const BODY_BYTES_MAX: usize = 16 << 20;
/// A frame is closed once its body has this many bytes, so that a slow connection progresses in small steps.
pub const BODY_BYTES_TARGET: usize = 1 << 20;
/// Longest text (address, reason).
pub const TEXT_BYTES_MAX: usize = 1024;

/// What a connection is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Purpose {
    /// A stream of messages.
    Messages,
    /// One snapshot.
    Snapshot,
    /// Calls and their answers, in any order.
    Calls,
}

/// The first frame of a connection.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hello {
    /// Protocol version of the sender.
    pub version: u16,
    /// The sender's cluster.
    pub cluster: u64,
    /// The sender.
    pub from: MemberId,
    /// The member that the sender expects at this address.
    pub to: MemberId,
    /// The sender's own address, for connections back to it.
    pub address: String,
    /// What the connection will carry.
    pub purpose: Purpose,
}

/// Answer to a `Hello`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HelloReply {
    /// The receiver accepts the connection.
    Accepted,
    /// The receiver belongs to another cluster.
    OtherCluster {
        /// The receiver's cluster.
        cluster: u64,
    },
    /// The receiver is another member: its volume was wiped, or another member has this address now.
    WrongMember {
        /// The receiver's id.
        member: MemberId,
    },
    /// The receiver does not speak the sender's protocol version.
    Version {
        /// The newest version that the receiver speaks.
        newest: u16,
    },
    /// The receiver leads, as a majority has just confirmed, and the sender is no longer a member.
    Removed {
        /// Index of the configuration that lacks the sender. 0 from a follower, and from versions that do not confirm
        /// their leadership first.
        config: Index,
    },
    /// The receiver is in no cluster, and waits until it is invited to one. Like `Founds`, only for a sender that names no
    /// cluster.
    Waits,
    /// The receiver is in no cluster, and founds one together with others.
    Founds {
        /// The cluster whose first log it holds; 0 if it holds none.
        cluster: u64,
    },
    /// Another process with the sender's id is connected, and alive. Earlier releases cannot decode this, and try again.
    Duplicate {
        /// The address that the other process advertises.
        address: String,
    },
}

/// Announces a snapshot; its chunks follow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotHead {
    /// The group.
    pub group: GroupId,
    /// The sender's term.
    pub term: Term,
    /// The entry and the configuration that the snapshot covers.
    pub meta: SnapshotMeta,
    /// Names the sender's export, so that an interrupted transfer can continue over another connection.
    pub transfer: u64,
}

/// One frame.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Frame {
    /// Opens a connection.
    Hello(Hello),
    /// Answers a `Hello`. Also sent later with `Removed`, when the leader sees that the sender has left the cluster.
    HelloReply(HelloReply),
    /// Messages of all groups.
    Messages(Vec<Message>),
    /// Starts a snapshot.
    SnapshotHead(SnapshotHead),
    /// The receiver's progress, in the state machine's encoding: the sender continues from there.
    SnapshotFrom(Bytes),
    /// A part of the snapshot.
    SnapshotChunk(Bytes),
    /// The snapshot is complete.
    SnapshotEnd,
    /// The receiver has stored the snapshot (empty text), or the reason why it has not.
    SnapshotReply(String),
    /// A request of another node, or a part of one.
    Call(Piece),
    /// The answer to a call, or a part of it.
    Answer(Piece),
    /// A call gets no answer. The caller cannot know whether it took effect.
    NoAnswer {
        /// Id of the call.
        id: u64,
        /// The reason, for logs.
        reason: String,
    },
}

/// A part of a call or of an answer. Large ones are sent in several parts, so that small ones do not wait behind them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Piece {
    /// Number of the call within its connection.
    pub id: u64,
    /// Whether this is the last part of the body.
    pub last: bool,
    /// Opaque to this module.
    pub body: Bytes,
}

/// Why bytes are not a valid frame.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FrameError {
    /// The length is above [`BODY_BYTES_MAX`].
    #[error("a frame of {0} bytes is over the limit of {BODY_BYTES_MAX}; is the peer another program?")]
    TooLong(usize),
    /// The checksum is wrong.
    #[error("a frame's checksum is wrong; the bytes were damaged on the way")]
    Checksum,
    /// This build does not know the frame's kind.
    #[error("frame kind {0} is not known to this build")]
    Kind(u8),
    /// The body does not parse.
    #[error(transparent)]
    Body(#[from] CodecError),
    /// A text is too long or not UTF-8.
    #[error("{0} is longer than {TEXT_BYTES_MAX} bytes or not UTF-8")]
    Text(&'static str),
}

const HELLO: u8 = 1;
const HELLO_REPLY: u8 = 2;
const MESSAGES: u8 = 3;
const SNAPSHOT_HEAD: u8 = 4;
const SNAPSHOT_CHUNK: u8 = 5;
const SNAPSHOT_END: u8 = 6;
const SNAPSHOT_REPLY: u8 = 7;
const SNAPSHOT_FROM: u8 = 8;
/// A snapshot head with a read specification. Heads with the default specification use the plain kind.
const SNAPSHOT_HEAD_READS: u8 = 9;
const CALL: u8 = 10;
const ANSWER: u8 = 11;
const NO_ANSWER: u8 = 12;

/// A frame's header, checked against the limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Header {
    /// Bytes of the body that follows.
    pub len: usize,
    crc: u32,
    kind: u8,
}

impl Header {
    /// Decodes a header.
    ///
    /// # Errors
    /// If the body would be too long.
    pub fn decode(bytes: [u8; HEADER_BYTES]) -> Result<Self, FrameError> {
        let mut bytes = &bytes[..];
        let len = bytes.get_u32_le() as usize;
        let header = Self {
            len,
            crc: bytes.get_u32_le(),
            kind: bytes.get_u8(),
        };
        if len > BODY_BYTES_MAX {
            Err(FrameError::TooLong(len))
        } else {
            Ok(header)
        }
    }

    /// Decodes the body, which must have `len` bytes.
    ///
    /// # Errors
    /// If the body is damaged or has an unknown form.
    pub fn decode_body(self, mut body: Bytes) -> Result<Frame, FrameError> {
        if body.len() != self.len || checksum(self.kind, &body) != self.crc {
            return Err(FrameError::Checksum);
        }
        let buf = &mut body;
        let frame = match self.kind {
            HELLO => Frame::Hello(decode_hello(buf)?),
            HELLO_REPLY => Frame::HelloReply(decode_reply(buf)?),
            MESSAGES => {
                let mut messages = Vec::new();
                while !buf.is_empty() {
                    decode_messages(buf, &mut messages)?;
                }
                Frame::Messages(messages)
            }
            SNAPSHOT_HEAD => Frame::SnapshotHead(SnapshotHead {
                group: GroupId(get_u64(buf, "group")?),
                term: Term(get_u64(buf, "term")?),
                meta: decode_meta(buf)?,
                transfer: get_u64(buf, "transfer")?,
            }),
            SNAPSHOT_FROM => Frame::SnapshotFrom(buf.split_to(buf.len())),
            SNAPSHOT_HEAD_READS => Frame::SnapshotHead(SnapshotHead {
                group: GroupId(get_u64(buf, "group")?),
                term: Term(get_u64(buf, "term")?),
                meta: decode_meta_reads(buf)?,
                transfer: get_u64(buf, "transfer")?,
            }),
            SNAPSHOT_CHUNK => Frame::SnapshotChunk(buf.split_to(buf.len())),
            SNAPSHOT_END => Frame::SnapshotEnd,
            SNAPSHOT_REPLY => Frame::SnapshotReply(get_text(buf, "reason")?),
            CALL => Frame::Call(decode_part(buf)?),
            ANSWER => Frame::Answer(decode_part(buf)?),
            NO_ANSWER => Frame::NoAnswer {
                id: get_u64(buf, "call")?,
                reason: get_text(buf, "reason")?,
            },
            kind => return Err(FrameError::Kind(kind)),
        };
        codec::finish(&body, "frame")?;
        Ok(frame)
    }
}

pub(crate) fn checksum(kind: u8, body: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&[kind]), body)
}

/// Appends a frame; `write` appends its body.
fn seal_to(out: &mut BytesMut, kind: u8, write: impl FnOnce(&mut BytesMut)) {
    let start = out.len();
    out.put_bytes(0, HEADER_BYTES);
    write(out);
    fill_header(kind, &mut out[start..]);
}

/// Writes the header of a frame into the room before its body.
fn fill_header(kind: u8, frame: &mut [u8]) {
    let (mut header, body) = frame.split_at_mut(HEADER_BYTES);
    let len = body.len();
    assert!(
        len <= BODY_BYTES_MAX,
        "invariant: frames are built under the limit, this one has {len} bytes"
    );
    let crc = checksum(kind, body);
    header.put_u32_le(u32::try_from(len).expect("invariant: under BODY_BYTES_MAX"));
    header.put_u32_le(crc);
    header.put_u8(kind);
}

impl Frame {
    /// Encodes the frame.
    ///
    /// # Panics
    /// If the body is over [`BODY_BYTES_MAX`]: use [`messages_to_frames`] for messages, and chunks and pieces under
    /// [`BODY_BYTES_TARGET`].
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        self.encode_to(&mut out);
        out.freeze()
    }

    /// Appends the encoded frame to others that are written together.
    ///
    /// # Panics
    /// As `encode`.
    pub fn encode_to(&self, frames: &mut BytesMut) {
        let mut seal = |kind, write: &dyn Fn(&mut BytesMut)| seal_to(frames, kind, write);
        match self {
            Self::Hello(hello) => seal(HELLO, &|out| {
                out.put_u16_le(hello.version);
                out.put_u64_le(hello.cluster);
                out.put_u64_le(hello.from.0);
                out.put_u64_le(hello.to.0);
                out.put_u8(match hello.purpose {
                    Purpose::Messages => 0,
                    Purpose::Snapshot => 1,
                    Purpose::Calls => 2,
                });
                put_text(&hello.address, out);
            }),
            Self::HelloReply(reply) => seal(HELLO_REPLY, &|out| {
                let (tag, value) = match reply {
                    HelloReply::Accepted => (0, 0),
                    HelloReply::OtherCluster { cluster } => (1, *cluster),
                    HelloReply::WrongMember { member } => (2, member.0),
                    HelloReply::Version { newest } => (3, u64::from(*newest)),
                    HelloReply::Removed { config } => (4, config.0),
                    HelloReply::Waits => (5, 0),
                    HelloReply::Founds { cluster } => (6, *cluster),
                    HelloReply::Duplicate { .. } => (7, 0),
                };
                out.put_u8(tag);
                out.put_u64_le(value);
                if let HelloReply::Duplicate { address } = reply {
                    put_text(address, out);
                }
            }),
            Self::Messages(messages) => seal(MESSAGES, &|out| {
                let mut rest = &messages[..];
                while !rest.is_empty() {
                    let (piece, others) = rest.split_at(together(rest));
                    encode_piece(piece, out);
                    rest = others;
                }
            }),
            Self::SnapshotHead(head) => {
                let plain = head.meta.reads == ReadsState::default();
                seal(if plain { SNAPSHOT_HEAD } else { SNAPSHOT_HEAD_READS }, &|out| {
                    out.put_u64_le(head.group.0);
                    out.put_u64_le(head.term.0);
                    encode_meta(&head.meta, out);
                    out.put_u64_le(head.transfer);
                })
            }
            Self::SnapshotFrom(bytes) => seal(SNAPSHOT_FROM, &|out| out.put_slice(bytes)),
            Self::SnapshotChunk(bytes) => seal(SNAPSHOT_CHUNK, &|out| out.put_slice(bytes)),
            Self::SnapshotEnd => seal(SNAPSHOT_END, &|_| {}),
            Self::SnapshotReply(reason) => seal(SNAPSHOT_REPLY, &|out| put_text(reason, out)),
            Self::Call(piece) => seal(CALL, &|out| encode_part(piece, out)),
            Self::Answer(piece) => seal(ANSWER, &|out| encode_part(piece, out)),
            Self::NoAnswer { id, reason } => seal(NO_ANSWER, &|out| {
                out.put_u64_le(*id);
                put_text(reason, out);
            }),
        }
    }
}

/// Room with which a frame begins: that of a few messages without entries.
const SMALL_FRAME_BYTES: usize = 128;

/// Packs messages into as few frames as the limits allow, in order. Returns the frames and the number of messages left
/// out because one alone exceeds the limit. Raft tolerates their loss, and the limits on entries prevent it.
#[must_use]
pub fn messages_to_frames(messages: &[Message]) -> (Vec<Bytes>, usize) {
    let mut frames = Vec::new();
    let mut too_long = 0;
    // Messages are encoded behind room for the header, so that their entries are copied only once.
    let mut frame = BytesMut::new();
    let mut close = |mut frame: BytesMut| {
        if frame.len() > HEADER_BYTES {
            fill_header(MESSAGES, &mut frame);
            frames.push(frame.freeze());
        }
    };
    let mut rest = messages;
    while !rest.is_empty() {
        if frame.is_empty() {
            frame.reserve(SMALL_FRAME_BYTES);
            frame.put_bytes(0, HEADER_BYTES);
        }
        let start = frame.len();
        let (piece, others) = rest.split_at(together(rest));
        rest = others;
        encode_piece(piece, &mut frame);
        if frame.len() - start > BODY_BYTES_MAX {
            frame.truncate(start);
            too_long += 1;
        } else if frame.len() - HEADER_BYTES > BODY_BYTES_MAX {
            let last = frame.split_off(start);
            close(std::mem::replace(&mut frame, BytesMut::zeroed(HEADER_BYTES)));
            frame.extend_from_slice(&last);
        }
        if frame.len() - HEADER_BYTES >= BODY_BYTES_TARGET {
            close(std::mem::take(&mut frame));
        }
    }
    close(frame);
    (frames, too_long)
}

fn encode_part(piece: &Piece, out: &mut BytesMut) {
    out.reserve(piece.body.len() + 9);
    out.put_u64_le(piece.id);
    out.put_u8(u8::from(piece.last));
    out.put_slice(&piece.body);
}

fn decode_part(buf: &mut Bytes) -> Result<Piece, FrameError> {
    Ok(Piece {
        id: get_u64(buf, "call")?,
        last: get_bool(buf)?,
        body: buf.split_to(buf.len()),
    })
}

fn decode_hello(buf: &mut Bytes) -> Result<Hello, FrameError> {
    need(buf, "hello", 2)?;
    Ok(Hello {
        version: buf.get_u16_le(),
        cluster: get_u64(buf, "hello")?,
        from: MemberId(get_u64(buf, "hello")?),
        to: MemberId(get_u64(buf, "hello")?),
        purpose: match get_u8(buf, "hello")? {
            0 => Purpose::Messages,
            1 => Purpose::Snapshot,
            2 => Purpose::Calls,
            tag => return Err(CodecError::Tag { what: "purpose", tag }.into()),
        },
        address: get_text(buf, "address")?,
    })
}

fn decode_reply(buf: &mut Bytes) -> Result<HelloReply, FrameError> {
    let tag = get_u8(buf, "hello reply")?;
    let value = get_u64(buf, "hello reply")?;
    Ok(match tag {
        0 => HelloReply::Accepted,
        1 => HelloReply::OtherCluster { cluster: value },
        2 => HelloReply::WrongMember {
            member: MemberId(value),
        },
        3 => HelloReply::Version {
            newest: u16::try_from(value).unwrap_or(u16::MAX),
        },
        4 => HelloReply::Removed { config: Index(value) },
        5 => HelloReply::Waits,
        6 => HelloReply::Founds { cluster: value },
        7 => HelloReply::Duplicate {
            address: get_text(buf, "address")?,
        },
        tag => {
            return Err(CodecError::Tag {
                what: "hello reply",
                tag,
            }
            .into());
        }
    })
}

#[cfg(test)]
#[path = "frame_tests.rs"]
mod tests;
