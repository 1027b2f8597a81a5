//! Requests between members on behalf of clients, and their binary format.
//!
//! ```text
//! ask   := Execute (1) : group u64 | command
//!          Read (2)    : group u64 | flags u8 | command (a read-only transaction)
//!          Stamp (3)   : group u64 | count u32 | witness
//!          Control (4) : JSON (`crate::rpc::replica_command`)
//!          Newest (5)  : group u64 | confirmed u8 | witness
//!          Wait (6)    : group u64 | milliseconds u32 | command; as Execute, and waits so long for locks
//!          Lease (10)  : group u64 | request to a lessor (`crate::leases::message`)
//!          Watch (9)   : a request of `crate::watch`
//!          Hash (11)   : group u64 | from i64 | upto i64; 0: the present revision
//!          Batch (12: writes, 13: keys, 14: ranges) : group u64 | (length u32 | command or key) ...
//!          Granted (15): bytes u64 | ask; from protocol 2 on
//! reply := Answer (1)  : answer of the state machine (`althing_store::answer`)
//!          Failure (2) : kind u8; at the memory limit also: needed MiB u32 | budget MiB u32
//!          Stamp (3)   : first revision i64
//!          Control (4) : JSON
//!          Newest (5)  : term u64 | revision i64 | confirmed u8
//!          Lease (10)  : answer of a lessor
//!          Watch (9)   : a response of `crate::watch`
//!          Hash (11)   : sum u64 | from i64 | upto i64
//!          Batch (12)  : (length u32 | Answer or Failure) ...
//!          BeyondGrant (15): needed bytes u64
//! ```
//!
//! Little-endian. Commands are as in the log. A witness is `member u64 | term u64`: the member that asks, and the latest
//! term of the group that it knows. The tags from 240 on are the node's, for the context of a trace.

use crate::leases::message::{LeaseRequest, LeaseResponse};
use crate::limits::tenants::memory::MemoryGrant;
pub use crate::rpc::forwarding::message::RequestBatch;
use crate::rpc::forwarding::message::{BatchKind, decode_responses, encode_responses};
use crate::watch::{WatchRequest, WatchResponse};
use althing_raft::ids::{GroupId, MemberId, Term};
use althing_raft::io::Witness;
use althing_shard::route::serializable_locks;
use althing_store::answer::{decode_answer, put_answer};
use althing_store::codec::{CodecError, decode_command, encode_command};
use althing_store::ops::{Command, Revision, Txn};
use althing_store::{CommandResult, HashQuery, HistoryHash, KeyspaceError, Locks};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::time::Duration;

/// How a read is meant.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ReadTerms {
    /// Any applied state will do.
    pub serializable: bool,
    /// After everything is settled that the sequencer had given to the shard before: in a keyspace of several shards.
    /// Only its leader knows.
    pub settled: bool,
    /// Any responder of the keys will do, although the keyspace is sequenced (`Revisions::OfKeys`).
    pub own_keys: bool,
}

impl ReadTerms {
    /// How such a read minds the locks of transactions over several shards. `names_revision`: whether it names the
    /// revision to read at.
    #[must_use]
    pub fn locks(self, names_revision: bool) -> Locks {
        if self.serializable {
            serializable_locks(names_revision)
        } else if self.settled || self.own_keys {
            Locks::Heed
        } else {
            Locks::Absent
        }
    }
}

/// A request to a member.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShardRequest {
    /// Replicate and apply a command.
    Execute {
        /// The shard.
        group: GroupId,
        /// As it goes into the log.
        command: Bytes,
        /// How long it may wait for locks, at the shard's leader. Zero: it is refused if it meets one.
        wait: Duration,
    },
    /// Read.
    Read {
        /// The shard.
        group: GroupId,
        /// How.
        terms: ReadTerms,
        /// A transaction that only reads.
        txn: Txn,
    },
    /// Allocate revisions.
    Stamp {
        /// The sequencer.
        group: GroupId,
        /// So many; 0: only say which was the last.
        count: u32,
        /// The member that asks.
        witness: Witness,
    },
    /// A [`crate::rpc::replica_command::ReplicaCommand`] as JSON.
    Control(Bytes),
    /// Say which revision is the newest one allocated.
    Newest {
        /// The sequencer.
        group: GroupId,
        /// After its leader has made sure that it still leads.
        confirmed: bool,
        /// The member that asks.
        witness: Witness,
    },
    /// About the leases of a keyspace.
    Lease {
        /// Their home; or a shard with keys of a lease.
        group: GroupId,
        /// What is asked for.
        request: LeaseRequest,
    },
    /// On behalf of watches.
    Watch(WatchRequest),
    /// Hash the history of a shard.
    Hash {
        /// The shard.
        group: GroupId,
        /// Which history.
        query: HashQuery,
    },
    /// Several requests, which only the shard's leader takes.
    Batch {
        /// The shard.
        group: GroupId,
        /// The requests.
        batch: RequestBatch,
    },
}

impl ShardRequest {
    /// Whether the answer may take much reading. As with [`crate::task::Task::is_long`], no socket must wait for that.
    #[must_use]
    pub fn is_long(&self) -> bool {
        match self {
            Self::Lease { request, .. } => matches!(
                request,
                LeaseRequest::Keys { .. } | LeaseRequest::TimeToLive { keys: true, .. }
            ),
            Self::Watch(request) => matches!(request, WatchRequest::Changes(_)),
            // Ranges are read, and history is hashed, on threads of their own.
            Self::Execute { .. }
            | Self::Read { .. }
            | Self::Stamp { .. }
            | Self::Newest { .. }
            | Self::Hash { .. }
            | Self::Batch { .. } => false,
            Self::Control(_) => true,
        }
    }

    /// Whether it is answered when there is news, and not as soon as possible.
    #[must_use]
    pub fn waits_for_news(&self) -> bool {
        matches!(self, Self::Watch(WatchRequest::Changes(request)) if !request.wait.is_zero())
            || matches!(self, Self::Watch(WatchRequest::Subscribe(_)))
    }
}

/// The newest revision that a sequencer has allocated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Newest {
    /// The revision.
    pub revision: Revision,
    /// The term in which the sequencer's leader allocated it.
    pub term: Term,
    /// Whether that member certainly still led when it was asked. Otherwise a later leader may have allocated more.
    pub confirmed: bool,
}

/// The answer to a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ShardResponse {
    /// The state machine's answer.
    Answer(CommandResult),
    /// It failed, or its outcome is unknown.
    Failure(KeyspaceError),
    /// The first of the revisions; for a count of 0 the last one allocated.
    Stamp(Revision),
    /// A [`crate::rpc::replica_command::ReplicaReport`] as JSON.
    Control(Bytes),
    /// The newest revision.
    Newest(Newest),
    /// The answer of a lessor. Grants and revocations have the state machine's answer instead.
    Lease(LeaseResponse),
    /// To a request on behalf of watches.
    Watch(WatchResponse),
    /// The hash of a shard's history.
    Hash(HistoryHash),
    /// An answer or a failure for each request of a batch.
    Batch(Vec<ShardResponse>),
}

/// Why bytes are no request or response.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ShardMessageError {
    /// They end early.
    #[error("an ask of {0} bytes ends early")]
    Short(usize),
    /// A tag that this build does not know.
    #[error("unknown tag {0} in an ask; it may come from a newer version")]
    Tag(u8),
    /// What it carries does not parse.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// A read with something else than a transaction that reads.
    #[error("a read asks for something else than reading")]
    NoRead,
}

pub(crate) fn encode_witness(witness: Witness, out: &mut BytesMut) {
    out.put_u64_le(witness.member.0);
    out.put_u64_le(witness.term.0);
}

/// `None` if the bytes end early.
pub(crate) fn decode_witness(bytes: &mut Bytes) -> Option<Witness> {
    Some(Witness {
        member: MemberId(bytes.try_get_u64_le().ok()?),
        term: Term(bytes.try_get_u64_le().ok()?),
    })
}

/// Room for what precedes a command, and for most messages without one.
const HEAD_BYTES: usize = 64;

const GRANT_TAG: u8 = 15;

const SERIALIZABLE: u8 = 1;
const SETTLED: u8 = 2;
const OWN_KEYS: u8 = 4;

impl ShardRequest {
    /// As bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.encode_granting(None)
    }

    /// The same, with what its response may take.
    #[must_use]
    pub fn encode_granting(&self, grant: Option<MemoryGrant>) -> Bytes {
        let command_bytes = if let Self::Execute { command, .. } = self {
            command.len()
        } else {
            0
        };
        let mut out = BytesMut::with_capacity(HEAD_BYTES + command_bytes);
        if let Some(grant) = grant {
            out.put_u8(GRANT_TAG);
            out.put_u64_le(grant.0);
        }
        match self {
            Self::Execute { group, command, wait } => {
                out.put_u8(if wait.is_zero() { 1 } else { 6 });
                out.put_u64_le(group.0);
                if !wait.is_zero() {
                    out.put_u32_le(u32::try_from(wait.as_millis()).unwrap_or(u32::MAX));
                }
                out.put_slice(command);
            }
            Self::Read { group, terms, txn } => {
                out.put_u8(2);
                out.put_u64_le(group.0);
                let flag = |set: bool, bit| if set { bit } else { 0 };
                let flags = flag(terms.serializable, SERIALIZABLE) | flag(terms.settled, SETTLED);
                out.put_u8(flags | flag(terms.own_keys, OWN_KEYS));
                encode_command(&Command::Txn(txn.clone()), &mut out);
            }
            Self::Stamp { group, count, witness } => {
                out.put_u8(3);
                out.put_u64_le(group.0);
                out.put_u32_le(*count);
                encode_witness(*witness, &mut out);
            }
            Self::Control(json) => {
                out.put_u8(4);
                out.put_slice(json);
            }
            Self::Newest {
                group,
                confirmed,
                witness,
            } => {
                out.put_u8(5);
                out.put_u64_le(group.0);
                out.put_u8(u8::from(*confirmed));
                encode_witness(*witness, &mut out);
            }
            Self::Lease { group, request } => {
                out.put_u8(10);
                out.put_u64_le(group.0);
                request.encode(&mut out);
            }
            Self::Watch(request) => {
                out.put_u8(9);
                request.encode(&mut out);
            }
            Self::Batch { group, batch } => {
                out.put_u8(batch.kind.tag());
                out.put_u64_le(group.0);
                batch.encode(&mut out);
            }
            Self::Hash { group, query } => {
                out.put_u8(11);
                out.put_u64_le(group.0);
                out.put_i64_le(query.from.0);
                out.put_i64_le(query.upto.unwrap_or_default().0);
            }
        }
        out.freeze()
    }

    /// From the bytes of [`Self::encode_granting`].
    ///
    /// # Errors
    /// If they are anything else.
    pub fn decode_granted(mut bytes: Bytes) -> Result<(Self, Option<MemoryGrant>), ShardMessageError> {
        let (short, mut grant) = (ShardMessageError::Short(bytes.len()), None);
        if bytes.first() == Some(&GRANT_TAG) {
            bytes.advance(1);
            grant = Some(MemoryGrant(bytes.try_get_u64_le().map_err(|_| short)?));
        }
        Ok((Self::decode(bytes)?, grant))
    }

    /// From bytes.
    ///
    /// # Errors
    /// If they are anything else.
    pub fn decode(mut bytes: Bytes) -> Result<Self, ShardMessageError> {
        let short = ShardMessageError::Short(bytes.len());
        match bytes.try_get_u8().map_err(|_| short.clone())? {
            tag @ (1 | 6) => {
                let group = GroupId(bytes.try_get_u64_le().map_err(|_| short.clone())?);
                let wait = match tag {
                    1 => 0,
                    _ => bytes.try_get_u32_le().map_err(|_| short)?,
                };
                // What cannot be read must not get into a log, where every replica would have to read it.
                decode_command(bytes.clone())?;
                Ok(Self::Execute {
                    group,
                    command: bytes,
                    wait: Duration::from_millis(wait.into()),
                })
            }
            2 => {
                let group = GroupId(bytes.try_get_u64_le().map_err(|_| short.clone())?);
                let flags = bytes.try_get_u8().map_err(|_| short)?;
                let Command::Txn(txn) = decode_command(bytes)? else {
                    return Err(ShardMessageError::NoRead);
                };
                if !txn.read_only() {
                    return Err(ShardMessageError::NoRead);
                }
                let terms = ReadTerms {
                    serializable: flags & SERIALIZABLE != 0,
                    settled: flags & SETTLED != 0,
                    own_keys: flags & OWN_KEYS != 0,
                };
                Ok(Self::Read { group, terms, txn })
            }
            3 => Ok(Self::Stamp {
                group: GroupId(bytes.try_get_u64_le().map_err(|_| short.clone())?),
                count: bytes.try_get_u32_le().map_err(|_| short.clone())?,
                witness: decode_witness(&mut bytes).ok_or(short)?,
            }),
            4 => Ok(Self::Control(bytes)),
            5 => Ok(Self::Newest {
                group: GroupId(bytes.try_get_u64_le().map_err(|_| short.clone())?),
                confirmed: bytes.try_get_u8().map_err(|_| short.clone())? != 0,
                witness: decode_witness(&mut bytes).ok_or(short)?,
            }),
            10 => Ok(Self::Lease {
                group: GroupId(bytes.try_get_u64_le().map_err(|_| short)?),
                request: LeaseRequest::decode(bytes)?,
            }),
            9 => Ok(Self::Watch(WatchRequest::decode(bytes)?)),
            11 => Ok(Self::Hash {
                group: GroupId(bytes.try_get_u64_le().map_err(|_| short.clone())?),
                query: HashQuery {
                    from: Revision(bytes.try_get_i64_le().map_err(|_| short.clone())?),
                    upto: match bytes.try_get_i64_le().map_err(|_| short)? {
                        0 => None,
                        upto => Some(Revision(upto)),
                    },
                },
            }),
            tag => {
                let kind = BatchKind::of_tag(tag).ok_or(ShardMessageError::Tag(tag))?;
                Ok(Self::Batch {
                    group: GroupId(bytes.try_get_u64_le().map_err(|_| short)?),
                    batch: RequestBatch::decode(kind, bytes)?,
                })
            }
        }
    }
}

/// Failures by number. An operation's own error travels inside an answer.
const FAILURES: [KeyspaceError; 9] = [
    KeyspaceError::NoLeader,
    KeyspaceError::LeaderChanged,
    KeyspaceError::Timeout,
    KeyspaceError::TooManyRequests,
    KeyspaceError::TooLarge,
    KeyspaceError::Stopped,
    KeyspaceError::Learner,
    KeyspaceError::NotLeader,
    KeyspaceError::BadTransferee,
];

impl ShardResponse {
    /// The state machine's answer to a command or a read.
    pub(crate) fn into_answer(self) -> Result<CommandResult, KeyspaceError> {
        match self {
            Self::Answer(answer) => Ok(answer),
            Self::Failure(failure) => Err(failure),
            Self::Stamp(_)
            | Self::Control(_)
            | Self::Newest(..)
            | Self::Lease(_)
            | Self::Watch(_)
            | Self::Batch(_)
            | Self::Hash(_) => Err(KeyspaceError::Timeout),
        }
    }

    /// As bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.encode_in(BytesMut::with_capacity(HEAD_BYTES))
    }

    /// The same, in an empty buffer.
    #[must_use]
    pub fn encode_in(&self, mut out: BytesMut) -> Bytes {
        match self {
            Self::Answer(answer) => {
                out.put_u8(1);
                put_answer(answer, &mut out);
            }
            Self::Failure(KeyspaceError::MemoryLimit { needed_mib, budget_mib }) => {
                // Earlier releases do not read beyond the kind.
                out.put_slice(&Self::Failure(KeyspaceError::TooManyRequests).encode());
                out.put_u32_le(*needed_mib);
                out.put_u32_le(*budget_mib);
            }
            Self::Failure(KeyspaceError::BeyondGrant { bytes }) => {
                out.put_u8(GRANT_TAG);
                out.put_u64_le(*bytes);
            }
            Self::Failure(failure) => {
                let number = FAILURES.iter().position(|known| known == failure);
                out.put_u8(2);
                // An error that is missing in `FAILURES` is never sent; it would be encoded as `Timeout`.
                out.put_u8(number.and_then(|at| u8::try_from(at).ok()).unwrap_or(2));
            }
            Self::Stamp(first) => {
                out.put_u8(3);
                out.put_i64_le(first.0);
            }
            Self::Control(json) => {
                out.put_u8(4);
                out.put_slice(json);
            }
            Self::Newest(newest) => {
                out.put_u8(5);
                out.put_u64_le(newest.term.0);
                out.put_i64_le(newest.revision.0);
                out.put_u8(u8::from(newest.confirmed));
            }
            Self::Lease(response) => {
                out.put_u8(10);
                response.encode(&mut out);
            }
            Self::Watch(response) => {
                out.put_u8(9);
                response.encode(&mut out);
            }
            Self::Batch(responses) => {
                out.put_u8(12);
                encode_responses(responses, &mut out);
            }
            Self::Hash(HistoryHash { sum, from, upto }) => {
                out.put_u8(11);
                out.put_u64_le(*sum);
                out.put_i64_le(from.0);
                out.put_i64_le(upto.0);
            }
        }
        out.freeze()
    }

    /// From bytes.
    ///
    /// # Errors
    /// If they are anything else.
    pub fn decode(mut bytes: Bytes) -> Result<Self, ShardMessageError> {
        let short = ShardMessageError::Short(bytes.len());
        match bytes.try_get_u8().map_err(|_| short.clone())? {
            1 => Ok(Self::Answer(decode_answer(bytes)?)),
            2 => {
                let number = bytes.try_get_u8().map_err(|_| short)?;
                let failure = FAILURES
                    .get(usize::from(number))
                    .ok_or(ShardMessageError::Tag(number))?;
                Ok(Self::Failure(
                    match (failure, bytes.try_get_u32_le(), bytes.try_get_u32_le()) {
                        (KeyspaceError::TooManyRequests, Ok(needed_mib), Ok(budget_mib)) => {
                            KeyspaceError::MemoryLimit { needed_mib, budget_mib }
                        }
                        _ => failure.clone(),
                    },
                ))
            }
            GRANT_TAG => Ok(Self::Failure(KeyspaceError::BeyondGrant {
                bytes: bytes.try_get_u64_le().map_err(|_| short)?,
            })),
            3 => Ok(Self::Stamp(Revision(bytes.try_get_i64_le().map_err(|_| short)?))),
            4 => Ok(Self::Control(bytes)),
            5 => Ok(Self::Newest(Newest {
                term: Term(bytes.try_get_u64_le().map_err(|_| short.clone())?),
                revision: Revision(bytes.try_get_i64_le().map_err(|_| short.clone())?),
                confirmed: bytes.try_get_u8().map_err(|_| short)? != 0,
            })),
            10 => Ok(Self::Lease(LeaseResponse::decode(bytes)?)),
            9 => Ok(Self::Watch(WatchResponse::decode(bytes)?)),
            12 => Ok(Self::Batch(decode_responses(bytes)?)),
            11 => Ok(Self::Hash(HistoryHash {
                sum: bytes.try_get_u64_le().map_err(|_| short.clone())?,
                from: Revision(bytes.try_get_i64_le().map_err(|_| short.clone())?),
                upto: Revision(bytes.try_get_i64_le().map_err(|_| short)?),
            })),
            tag => Err(ShardMessageError::Tag(tag)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watch::{ChangesRequest, Resolved};
    use althing_store::ChangesEnd;
    use althing_store::ops::{KeyRange, Op, OpError, Put, Range};

    #[test]
    fn asks_come_back() {
        let range = Op::Range(Range::of(KeyRange::From(Bytes::from_static(b"k"))));
        let txn = Txn {
            success: vec![range],
            ..Txn::default()
        };
        let group = GroupId(7);
        let read = |serializable, settled, own_keys| ShardRequest::Read {
            group,
            terms: ReadTerms {
                serializable,
                settled,
                own_keys,
            },
            txn: txn.clone(),
        };
        let mut command = BytesMut::new();
        encode_command(&Command::Txn(txn.clone()), &mut command);
        let command = command.freeze();
        let execute = |wait| ShardRequest::Execute {
            group,
            command: command.clone(),
            wait,
        };
        let hash = |upto| {
            let from = Revision(-1);
            let query = HashQuery { from, upto };
            ShardRequest::Hash { group, query }
        };
        let witness = Witness {
            member: MemberId(u64::MAX),
            term: Term(4),
        };
        for ask in [
            execute(Duration::ZERO),
            execute(Duration::from_millis(4500)),
            read(false, false, false),
            read(true, false, false),
            read(false, true, false),
            read(false, false, true),
            ShardRequest::Stamp {
                group,
                count: 3,
                witness,
            },
            ShardRequest::Control(Bytes::from_static(b"{}")),
            ShardRequest::Newest {
                group,
                confirmed: true,
                witness,
            },
            ShardRequest::Lease {
                group,
                request: LeaseRequest::List,
            },
            ShardRequest::Watch(WatchRequest::Resolve { group, witness }),
            hash(None),
            hash(Some(Revision(9))),
        ] {
            assert_eq!(ShardRequest::decode(ask.encode()), Ok(ask));
        }
    }

    #[test]
    fn a_request_for_changes_waits_for_news_if_it_has_time() {
        let changes = |wait| {
            ShardRequest::Watch(WatchRequest::Changes(ChangesRequest {
                group: GroupId(1),
                keys: None,
                after: None,
                prev_kv: false,
                retained: false,
                resolved: Resolved::default(),
                wait,
            }))
        };
        assert!(changes(Duration::from_secs(5)).waits_for_news());
        assert!(!changes(Duration::ZERO).waits_for_news());
        let resolve = WatchRequest::Resolve {
            group: GroupId(1),
            witness: Witness::default(),
        };
        assert!(!ShardRequest::Watch(resolve).waits_for_news());
    }

    #[test]
    fn a_read_that_would_write_is_refused() {
        let put = Op::Put(Put {
            key: Bytes::from_static(b"k"),
            value: None,
            lease: None,
            prev_kv: false,
        });
        let ask = ShardRequest::Read {
            group: GroupId(1),
            terms: ReadTerms::default(),
            txn: Txn {
                failure: vec![put],
                ..Txn::default()
            },
        };
        assert_eq!(ShardRequest::decode(ask.encode()), Err(ShardMessageError::NoRead));
    }

    #[test]
    fn replies_come_back_with_every_failure() {
        let refused = CommandResult {
            revision: Revision(3),
            result: Err(OpError::WrongShard),
        };
        let replies = [
            ShardResponse::Answer(refused),
            ShardResponse::Stamp(Revision(12)),
            ShardResponse::Control(Bytes::from_static(b"[]")),
            ShardResponse::Newest(Newest {
                revision: Revision(12),
                term: Term(3),
                confirmed: true,
            }),
            ShardResponse::Lease(LeaseResponse::List(Vec::new())),
            ShardResponse::Watch(WatchResponse::Changes(Err(ChangesEnd::WrongShard))),
            ShardResponse::Hash(HistoryHash {
                sum: u64::MAX,
                from: Revision(-1),
                upto: Revision(9),
            }),
        ];
        for reply in replies.into_iter().chain(FAILURES.map(ShardResponse::Failure)) {
            assert_eq!(ShardResponse::decode(reply.encode()), Ok(reply));
        }
    }

    #[test]
    fn nonsense_is_an_error() {
        for bytes in [
            &b""[..],
            b"\x09",
            b"\x03\x00\x00",
            b"\x02\x00\x00\x00\x00\x00\x00\x00\x00",
            b"\x01\x07\x00\x00\x00\x00\x00\x00\x00not a command",
        ] {
            assert!(ShardRequest::decode(Bytes::from_static(bytes)).is_err(), "{bytes:?}");
        }
        for bytes in [&b""[..], b"\x09", b"\x03\x00\x00", b"\x02", b"\x02\x63", b"\x01\x02"] {
            assert!(ShardResponse::decode(Bytes::from_static(bytes)).is_err(), "{bytes:?}");
        }
    }

    #[test]
    fn a_grant_and_the_size_that_exceeds_it_are_read_back() {
        let request = ShardRequest::Control("{}".into());
        for grant in [None, Some(MemoryGrant(7 << 32))] {
            let decoded = ShardRequest::decode_granted(request.encode_granting(grant));
            assert_eq!(decoded, Ok((request.clone(), grant)));
        }
        let refusal = ShardResponse::Failure(KeyspaceError::BeyondGrant { bytes: 7 << 32 });
        assert_eq!(ShardResponse::decode(refusal.encode()), Ok(refusal));
    }
}
