//! What a call takes of its keyspace's share of the member's memory, from its headers until its end.

use crate::errors::status_of;
use crate::keyspace::{KeyspaceError, MemoryHold, ResponseMemory};
use crate::limits::admission::beyond_share;
use crate::limits::response_permit::ResponsePermit;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use std::sync::Arc;
use std::time::Duration;
use tonic::Status;

/// Memory of a call with a message of up to [`INCLUDED_BYTES`]: its stream, its headers and its task.
const CALL_BYTES: usize = 8 << 10;
const INCLUDED_BYTES: usize = 2 << 10;
/// Larger messages have a pool of their own, and a time in which they must arrive.
pub(crate) const SMALL_MESSAGE_BYTES: usize = 64 << 10;
pub(crate) const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Memory of a comparison or an operation, decoded and parsed. In a message it may have two bytes.
pub(crate) const OPERATION_BYTES: usize = 400;
/// Copies of a lock's or an election's name: the message, the key, and the bounds of two ranges.
const NAME_COPIES: usize = 6;
/// The decoder refuses deeper transactions.
const DEPTH_MAX: u32 = 50;
/// Number of the field `TxnRequest.compare`.
const COMPARE_FIELD: u32 = 1;
/// Number of the field `RequestOp.request_txn`.
const NESTED_FIELD: u32 = 4;

/// It only grows, because decoders keep a buffer as large as their largest message.
pub(crate) struct RequestReservation {
    memory: Option<Arc<dyn ResponseMemory>>,
    /// `None` for a stream.
    call: Option<MemoryHold>,
    message: Vec<MemoryHold>,
    bytes: usize,
}

impl RequestReservation {
    /// For a stream, which counts among the watches itself.
    pub(crate) fn of_stream(memory: Option<&Arc<dyn ResponseMemory>>) -> Self {
        Self {
            memory: memory.cloned(),
            call: None,
            message: Vec::new(),
            bytes: INCLUDED_BYTES,
        }
    }

    pub(crate) fn of_call(memory: Option<&Arc<dyn ResponseMemory>>) -> Result<Self, Status> {
        let mut room = Self::of_stream(memory);
        room.call = memory
            .map(|memory| memory.hold_call(CALL_BYTES).ok_or_else(too_many))
            .transpose()?;
        Ok(room)
    }

    /// Gives back the room of the message, and keeps that of the call for its response.
    pub(crate) fn into_place(self) -> Option<ResponsePermit> {
        self.call.map(ResponsePermit::new)
    }

    /// Makes it enough for a message that takes so many bytes.
    pub(crate) fn grow(&mut self, bytes: usize) -> Result<(), Status> {
        let Some(memory) = self.memory.as_ref().filter(|_| bytes > self.bytes) else {
            return Ok(());
        };
        let more = (bytes - self.bytes).next_multiple_of(INCLUDED_BYTES);
        let hold = if bytes > SMALL_MESSAGE_BYTES {
            memory.receive(more)
        } else {
            memory.hold_call(more)
        };
        let refusal = || {
            if self.call.is_some() {
                too_many()
            } else {
                beyond_share("memory for requests")
            }
        };
        self.message.push(hold.ok_or_else(refusal)?);
        self.bytes += more;
        Ok(())
    }
}

fn too_many() -> Status {
    status_of(&KeyspaceError::TooManyRequests)
}

/// About the memory that a message of this method takes while its call runs.
pub(crate) fn decoded_bytes(method: &str, message: &[u8]) -> usize {
    if method == "etcdserverpb.KV/Txn" {
        message.len() + operations(message, DEPTH_MAX) * OPERATION_BYTES
    } else if method.starts_with("v3lockpb.") || method.starts_with("v3electionpb.") {
        message.len() * NAME_COPIES
    } else {
        message.len()
    }
}

/// The comparisons and operations of an encoded transaction.
fn operations(txn: &[u8], depth: u32) -> usize {
    let with_nested = |(number, operation)| {
        if number == COMPARE_FIELD || depth == 0 {
            return 1;
        }
        let nested = submessages(operation).filter(|(number, _)| *number == NESTED_FIELD);
        1 + nested.map(|(_, txn)| operations(txn, depth - 1)).sum::<usize>()
    };
    submessages(txn).map(with_nested).sum()
}

/// The fields that have a length, with their numbers, as far as the message is valid.
fn submessages(mut rest: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        while !rest.is_empty() {
            let (number, kind) = decode_key(&mut rest).ok()?;
            if kind == WireType::LengthDelimited {
                let length = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
                return Some((number, rest.split_off(..length)?));
            }
            skip_field(kind, number, &mut rest, DecodeContext::default()).ok()?;
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pb::etcdserverpb::{Compare, RequestOp, TxnRequest, request_op};
    use prost::Message;

    #[test]
    fn operations_count_at_every_level_and_behind_unknown_fields() {
        let txn = |request| TxnRequest {
            compare: vec![Compare::default(); 2],
            success: vec![RequestOp::default()],
            failure: vec![RequestOp { request }; 3],
        };
        let nested = txn(Some(request_op::Request::RequestTxn(txn(None))));
        let message = [vec![9 << 3, 7], nested.encode_to_vec()].concat();
        assert_eq!(operations(&message, DEPTH_MAX), 6 + 3 * 6);
        assert_eq!(operations(&message[..message.len() - 1], DEPTH_MAX), 5 + 2 * 6);
    }
}
