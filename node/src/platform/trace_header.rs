//! The context of a trace in a call between members. Pure.
//!
//! ```text
//! call := Request (240) : context | ask (`althing_routing::rpc::message`)
//!         Entry (241)   : context | group u64 | boot u64 | request u64; not answered
//! context := trace id, 16 bytes | span id, 8 bytes
//! ```

use althing_raft::ids::GroupId;
use althing_routing::platform::TraceParent;
use althing_shard::envelope::{BootNonce, CommandId};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use opentelemetry::Context;
use opentelemetry::trace::{SpanContext, TraceContextExt, TraceFlags, TraceState};

const REQUEST: u8 = 240;
const ENTRY: u8 = 241;

pub(super) fn parent_of(context: &Context) -> TraceParent {
    let span = context.span();
    let ids = span.span_context();
    (
        u128::from_be_bytes(ids.trace_id().to_bytes()),
        u64::from_be_bytes(ids.span_id().to_bytes()),
    )
}

/// A context with this parent, which does not keep that span open.
pub(super) fn context_of((trace, span): TraceParent) -> Context {
    let parent = SpanContext::new(trace.into(), span.into(), TraceFlags::SAMPLED, true, TraceState::NONE);
    Context::new().with_remote_span_context(parent)
}

/// What belongs to a trace.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum TracedCall {
    /// This encoded request.
    Request(Bytes),
    /// The entry of this command, which Raft brings.
    Entry(GroupId, CommandId),
}

impl TracedCall {
    pub(crate) fn encode(&self, parent: &Context) -> Bytes {
        let (mut bytes, (trace, span)) = (BytesMut::new(), parent_of(parent));
        bytes.put_u8(if matches!(self, Self::Request(_)) {
            REQUEST
        } else {
            ENTRY
        });
        bytes.put_u128(trace);
        bytes.put_u64(span);
        match self {
            Self::Request(request) => bytes.put_slice(request),
            Self::Entry(group, (boot, request)) => [group.0, boot.0, *request]
                .into_iter()
                .for_each(|number| bytes.put_u64_le(number)),
        }
        bytes.freeze()
    }

    /// With its parent; `None` for any other call.
    pub(crate) fn decode(body: &Bytes) -> Option<(Context, Self)> {
        let tag = body.first().filter(|tag| matches!(**tag, REQUEST | ENTRY))?;
        let mut rest = body.slice(1..);
        let parent = context_of((rest.try_get_u128().ok()?, rest.try_get_u64().ok()?));
        let call = if *tag == REQUEST {
            Self::Request(rest)
        } else {
            let mut number = || rest.try_get_u64_le().ok();
            Self::Entry(GroupId(number()?), (BootNonce(number()?), number()?))
        };
        Some((parent, call))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_routing::rpc::message::ShardRequest;

    #[test]
    fn a_call_keeps_its_parent_and_neither_a_part_of_it_nor_a_plain_request_is_taken_for_one() {
        let span = SpanContext::new(
            0x0102.into(),
            0x0304.into(),
            TraceFlags::SAMPLED,
            true,
            TraceState::NONE,
        );
        let (parent, plain) = (
            Context::new().with_remote_span_context(span.clone()),
            ShardRequest::Control(Bytes::from(vec![b' '; 99])).encode(),
        );
        let entry = TracedCall::Entry(GroupId(1), (BootNonce(2), 3));
        for call in [TracedCall::Request(plain.clone()), entry.clone()] {
            let (found, decoded) = TracedCall::decode(&call.encode(&parent)).unwrap();
            assert_eq!((found.span().span_context(), &decoded), (&span, &call));
            assert!(ShardRequest::decode(call.encode(&parent)).is_err());
        }
        let whole = entry.encode(&parent);
        assert!(
            (0..whole.len())
                .map(|end| whole.slice(..end))
                .chain([plain])
                .all(|bytes| TracedCall::decode(&bytes).is_none())
        );
    }
}
