//! Nests messages that are encoded already. Two encodings in a row are one message with the fields of both, so what never changes is
//! encoded once. Pure.

use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint};

/// Field numbers of OTLP's `metrics.proto`.
pub(super) const METRICS: u32 = 2;
pub(super) const GAUGE: u32 = 5;
pub(super) const SUM: u32 = 7;
pub(super) const HISTOGRAM: u32 = 9;
pub(super) const DATA_POINTS: u32 = 1;

/// Appends a field whose value is `message`, with the further fields in `encoded`.
pub(super) fn put_merged(out: &mut Vec<u8>, field: u32, message: &impl Message, encoded: &[u8]) {
    put_start(out, field, message, encoded.len());
    out.extend_from_slice(encoded);
}

/// The same without the further fields, which the caller appends.
pub(super) fn put_start(out: &mut Vec<u8>, field: u32, message: &impl Message, further_bytes: usize) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint((message.encoded_len() + further_bytes) as u64, out);
    message.encode_raw(out);
}
