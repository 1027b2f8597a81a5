//! Requests to lessors and their answers, and their binary format.
//!
//! ```text
//! request  := Grant (0)      : lease i64 | ttl i64
//!             Revoke (1)     : lease i64
//!             Renew (2)      : lease i64 ...
//!             TimeToLive (3) : lease i64 | with keys u8
//!             List (4)       : nothing
//!             Keys (5)       : lease i64 | the shard's span as keys: its start, and its end if it has one
//! response := Renewed (0)    : seconds i64 ... ; 0 if there is no such lease, -1 if it expires now
//!             TimeToLive (1) : left i64 (-1 if there is no such lease) | granted i64 | keys
//!             List (2)       : lease i64 ...
//!             Keys (3)       : keys
//! keys     := (length u32 | key) ...
//! ```
//!
//! Little-endian. A grant and a revocation are answered with the state machine's answer.

use crate::rpc::message::ShardMessageError;
use althing_store::ops::{LeaseId, Span};
use bytes::{Buf, BufMut, Bytes};

/// What a member asks the leader of the leases' home for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LeaseRequest {
    /// Grant a lease.
    Grant {
        /// Its id.
        lease: LeaseId,
        /// Seconds that it lives without a renewal.
        ttl: i64,
    },
    /// Revoke a lease, and delete its keys.
    Revoke {
        /// The lease.
        lease: LeaseId,
    },
    /// Renew these leases.
    Renew(Vec<LeaseId>),
    /// Say how much time a lease has left.
    TimeToLive {
        /// The lease.
        lease: LeaseId,
        /// Whether its keys are wanted too.
        keys: bool,
    },
    /// List all leases, the one that expires first at the beginning.
    List,
    /// Any shard: list its keys that have a lease.
    Keys {
        /// The lease.
        lease: LeaseId,
        /// What the shard owns, as far as the caller knows. A shard that owns something else refuses: after a split the
        /// caller would not ask the new one.
        span: Span,
    },
}

impl LeaseRequest {
    /// Whether another replica may be asked when the outcome is not known.
    #[must_use]
    pub fn may_repeat(&self) -> bool {
        match self {
            // The second one would be told that the lease exists, or that it does not.
            Self::Grant { .. } | Self::Revoke { .. } => false,
            Self::Renew(_) | Self::TimeToLive { .. } | Self::List | Self::Keys { .. } => true,
        }
    }
}

/// What became of a renewal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Renewal {
    /// The lease lives for so many seconds from now on.
    Renewed(i64),
    /// There is no such lease.
    NotFound,
    /// It has expired and is being revoked.
    Expired,
}

/// What is left of a lease.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TimeToLive {
    /// Seconds until it expires; `None` if there is no such lease.
    pub left: Option<i64>,
    /// Seconds that it was granted.
    pub granted: i64,
    /// Its keys, if they were asked for.
    pub keys: Vec<Bytes>,
}

/// The answer of the leader of the leases' home.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LeaseResponse {
    /// One for each lease of the request, in the same order.
    Renewed(Vec<Renewal>),
    /// Of a lease.
    TimeToLive(TimeToLive),
    /// All leases.
    List(Vec<LeaseId>),
    /// Keys of a lease.
    Keys(Vec<Bytes>),
}

fn put_leases(leases: &[LeaseId], out: &mut impl BufMut) {
    leases.iter().for_each(|lease| out.put_i64_le(lease.0));
}

fn put_keys<'k>(keys: impl IntoIterator<Item = &'k Bytes>, out: &mut impl BufMut) {
    for key in keys {
        out.put_u32_le(u32::try_from(key.len()).expect("invariant: keys are shorter than a request"));
        out.put_slice(key);
    }
}

/// Bytes that are being decoded.
struct Reader {
    bytes: Bytes,
    short: ShardMessageError,
}

impl Reader {
    fn new(bytes: Bytes) -> Self {
        let short = ShardMessageError::Short(bytes.len());
        Self { bytes, short }
    }

    fn u8(&mut self) -> Result<u8, ShardMessageError> {
        self.bytes.try_get_u8().map_err(|_| self.short.clone())
    }

    fn i64(&mut self) -> Result<i64, ShardMessageError> {
        self.bytes.try_get_i64_le().map_err(|_| self.short.clone())
    }

    /// All that is left, one item after another.
    fn rest<T>(
        &mut self,
        mut next: impl FnMut(&mut Self) -> Result<T, ShardMessageError>,
    ) -> Result<Vec<T>, ShardMessageError> {
        let mut all = Vec::new();
        while self.bytes.has_remaining() {
            all.push(next(self)?);
        }
        Ok(all)
    }

    fn lease(&mut self) -> Result<LeaseId, ShardMessageError> {
        self.i64().map(LeaseId)
    }

    fn renewal(&mut self) -> Result<Renewal, ShardMessageError> {
        Ok(match self.i64()? {
            0 => Renewal::NotFound,
            ttl if ttl > 0 => Renewal::Renewed(ttl),
            _ => Renewal::Expired,
        })
    }

    fn key(&mut self) -> Result<Bytes, ShardMessageError> {
        let len = self.bytes.try_get_u32_le().map_err(|_| self.short.clone())?;
        let len = usize::try_from(len).unwrap_or(usize::MAX);
        if len > self.bytes.remaining() {
            return Err(self.short.clone());
        }
        Ok(self.bytes.split_to(len))
    }
}

impl LeaseRequest {
    /// Appends it.
    pub(crate) fn encode(&self, out: &mut impl BufMut) {
        match self {
            Self::Grant { lease, ttl } => {
                out.put_u8(0);
                out.put_i64_le(lease.0);
                out.put_i64_le(*ttl);
            }
            Self::Revoke { lease } => {
                out.put_u8(1);
                out.put_i64_le(lease.0);
            }
            Self::Renew(leases) => {
                out.put_u8(2);
                put_leases(leases, out);
            }
            Self::TimeToLive { lease, keys } => {
                out.put_u8(3);
                out.put_i64_le(lease.0);
                out.put_u8(u8::from(*keys));
            }
            Self::List => out.put_u8(4),
            Self::Keys { lease, span } => {
                out.put_u8(5);
                out.put_i64_le(lease.0);
                put_keys([&span.start].into_iter().chain(&span.end), out);
            }
        }
    }

    /// From all of these bytes.
    pub(crate) fn decode(bytes: Bytes) -> Result<Self, ShardMessageError> {
        let mut reader = Reader::new(bytes);
        Ok(match reader.u8()? {
            0 => Self::Grant {
                lease: reader.lease()?,
                ttl: reader.i64()?,
            },
            1 => Self::Revoke { lease: reader.lease()? },
            2 => Self::Renew(reader.rest(Reader::lease)?),
            3 => Self::TimeToLive {
                lease: reader.lease()?,
                keys: reader.u8()? != 0,
            },
            4 => Self::List,
            5 => Self::Keys {
                lease: reader.lease()?,
                span: Span {
                    start: reader.key()?,
                    end: reader.rest(Reader::key)?.pop(),
                },
            },
            tag => return Err(ShardMessageError::Tag(tag)),
        })
    }
}

impl LeaseResponse {
    /// Appends it.
    pub(crate) fn encode(&self, out: &mut impl BufMut) {
        match self {
            Self::Renewed(renewals) => {
                out.put_u8(0);
                for renewal in renewals {
                    out.put_i64_le(match renewal {
                        Renewal::Renewed(ttl) => *ttl,
                        Renewal::NotFound => 0,
                        Renewal::Expired => -1,
                    });
                }
            }
            Self::TimeToLive(TimeToLive { left, granted, keys }) => {
                out.put_u8(1);
                out.put_i64_le(left.unwrap_or(-1));
                out.put_i64_le(*granted);
                put_keys(keys, out);
            }
            Self::List(leases) => {
                out.put_u8(2);
                put_leases(leases, out);
            }
            Self::Keys(keys) => {
                out.put_u8(3);
                put_keys(keys, out);
            }
        }
    }

    /// From all of these bytes.
    pub(crate) fn decode(bytes: Bytes) -> Result<Self, ShardMessageError> {
        let mut reader = Reader::new(bytes);
        Ok(match reader.u8()? {
            0 => Self::Renewed(reader.rest(Reader::renewal)?),
            1 => Self::TimeToLive(TimeToLive {
                left: Some(reader.i64()?).filter(|left| *left >= 0),
                granted: reader.i64()?,
                keys: reader.rest(Reader::key)?,
            }),
            2 => Self::List(reader.rest(Reader::lease)?),
            3 => Self::Keys(reader.rest(Reader::key)?),
            tag => return Err(ShardMessageError::Tag(tag)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEASE: LeaseId = LeaseId(7);

    fn keys() -> Vec<Bytes> {
        vec![Bytes::from_static(b"a"), Bytes::new(), Bytes::from_static(b"bc")]
    }

    #[test]
    fn requests_and_answers_come_back() {
        for request in [
            LeaseRequest::Grant { lease: LEASE, ttl: 60 },
            LeaseRequest::Revoke { lease: LEASE },
            LeaseRequest::Renew(vec![LEASE, LeaseId(8)]),
            LeaseRequest::TimeToLive {
                lease: LEASE,
                keys: true,
            },
            LeaseRequest::List,
            LeaseRequest::Keys {
                lease: LEASE,
                span: Span::default(),
            },
            LeaseRequest::Keys {
                lease: LEASE,
                span: Span {
                    start: Bytes::from_static(b"a"),
                    end: Some(Bytes::from_static(b"m")),
                },
            },
        ] {
            let mut bytes = Vec::new();
            request.encode(&mut bytes);
            assert_eq!(LeaseRequest::decode(bytes.into()), Ok(request));
        }
        for response in [
            LeaseResponse::Renewed(vec![Renewal::Renewed(5), Renewal::NotFound, Renewal::Expired]),
            LeaseResponse::TimeToLive(TimeToLive::default()),
            LeaseResponse::TimeToLive(TimeToLive {
                left: Some(0),
                granted: 60,
                keys: keys(),
            }),
            LeaseResponse::List(vec![LEASE]),
            LeaseResponse::Keys(keys()),
        ] {
            let mut bytes = Vec::new();
            response.encode(&mut bytes);
            assert_eq!(LeaseResponse::decode(bytes.into()), Ok(response));
        }
    }

    #[test]
    fn nonsense_is_an_error() {
        for bytes in [&b""[..], b"\x09", b"\x00\x01", b"\x02\x01\x02\x03"] {
            assert!(LeaseRequest::decode(Bytes::from_static(bytes)).is_err(), "{bytes:?}");
        }
        for bytes in [&b""[..], b"\x09", b"\x00\x01", b"\x03\xff\xff\xff\xff"] {
            assert!(LeaseResponse::decode(Bytes::from_static(bytes)).is_err(), "{bytes:?}");
        }
    }
}
