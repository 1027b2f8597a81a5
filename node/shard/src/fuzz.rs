//! The entry point of the fuzz target `peer_frames`.

use crate::frame::{Frame, HEADER_BYTES, Header, checksum};
use bytes::{BufMut, Bytes};

/// Whether a frame decodes. The input is its kind and its body; length and checksum are added.
///
/// # Panics
/// If it changes when it is encoded and decoded again.
#[must_use]
pub fn frame(input: &[u8]) -> bool {
    let Some(frame) = decode(input) else { return false };
    assert_eq!(decode(&input_of(&frame)), Some(frame));
    true
}

pub(crate) fn input_of(frame: &Frame) -> Vec<u8> {
    frame.encode()[HEADER_BYTES - 1..].to_vec()
}

fn decode(input: &[u8]) -> Option<Frame> {
    let (&kind, body) = input.split_first()?;
    let mut header = [0; HEADER_BYTES];
    let mut out = &mut header[..];
    out.put_u32_le(body.len().try_into().ok()?);
    out.put_u32_le(checksum(kind, body));
    out.put_u8(kind);
    Header::decode(header)
        .ok()?
        .decode_body(Bytes::copy_from_slice(body))
        .ok()
}

#[cfg(test)]
#[path = "../../fuzz/seeded.rs"]
pub(crate) mod seeded;
