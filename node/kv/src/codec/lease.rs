//! Encoding of operations on leases.

use super::shard::{decode_span, decode_spans, encode_span, encode_spans};
use super::{CodecError, Reader, put_bytes, put_len};
use crate::ops::{LeaseId, LeaseOp, LessorId};
use bytes::BufMut;

const GRANT: u8 = 0;
const ATTACH: u8 = 1;
const REVOKE: u8 = 2;
const TAKE_OVER: u8 = 3;

pub(super) fn encode(op: &LeaseOp, out: &mut impl BufMut) {
    match op {
        LeaseOp::Grant { lease, ttl } => {
            out.put_u8(GRANT);
            out.put_i64_le(lease.0);
            out.put_i64_le(*ttl);
        }
        LeaseOp::Attach { lease, span } => {
            out.put_u8(ATTACH);
            out.put_i64_le(lease.0);
            encode_span(span, out);
        }
        LeaseOp::Revoke {
            lease,
            spans,
            lessor,
            keys,
        } => {
            out.put_u8(REVOKE);
            out.put_i64_le(lease.0);
            encode_spans(spans, out);
            match lessor {
                None => out.put_u8(0),
                Some(lessor) => {
                    out.put_u8(1);
                    out.put_u64_le(lessor.0);
                }
            }
            put_len(keys.len(), out);
            keys.iter().for_each(|key| put_bytes(key, out));
        }
        LeaseOp::TakeOver { lessor } => {
            out.put_u8(TAKE_OVER);
            out.put_u64_le(lessor.0);
        }
    }
}

pub(super) fn decode(reader: &mut Reader) -> Result<LeaseOp, CodecError> {
    Ok(match reader.u8("operation on leases")? {
        GRANT => LeaseOp::Grant {
            lease: LeaseId(reader.i64("lease")?),
            ttl: reader.i64("time to live")?,
        },
        ATTACH => LeaseOp::Attach {
            lease: LeaseId(reader.i64("lease")?),
            span: decode_span(reader)?,
        },
        REVOKE => LeaseOp::Revoke {
            lease: LeaseId(reader.i64("lease")?),
            spans: decode_spans(reader)?,
            lessor: reader.option("lessor", |reader| reader.u64("lessor").map(LessorId))?,
            keys: {
                let mut keys = Vec::new();
                for _ in 0..reader.u32("keys of a lease")? {
                    keys.push(reader.bytes("key of a lease")?);
                }
                keys
            },
        },
        TAKE_OVER => LeaseOp::TakeOver {
            lessor: LessorId(reader.u64("lessor")?),
        },
        tag => {
            return Err(CodecError::Tag {
                what: "operation on leases",
                tag,
            });
        }
    })
}
