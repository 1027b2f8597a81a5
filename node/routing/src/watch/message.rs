//! What members ask each other on behalf of watches, and its binary format.
//!
//! ```text
//! request  := Changes (1) : group u64 | flags u8 | after i64 | revision i64 | index u64 | milliseconds u32 |
//!                           command (a transaction with one range: the keys; without one: all of the shard)
//!             Resolve (2) : group u64 | witness
//!             Push (3)    : group u64 | id u64 | after i64 | the body of the response Changes
//! response := Changes (1) : epoch u64 | count u32 | flags u8 for each event |
//!                           answer (a range: the key of each event, followed by the previous one if it has any)
//!             Compacted (2) : revision i64
//!             WrongShard (3)
//!             Resolved (4) : index u64 | revision i64
//! ```
//!
//! A subscription is a request for changes with one more flag, so that earlier releases take it for a poll. Its transaction has the
//! ranges in the other branch, and a comparison whose key is `member u64 | id u64 | replaces u64 | epoch u64 | progress i64`.
//!
//! Little-endian. Commands and answers are as everywhere.

use crate::rpc::message::{ShardMessageError, decode_witness, encode_witness};
use althing_raft::ids::{GroupId, Index, MemberId};
use althing_raft::io::Witness;
use althing_store::answer::{decode_answer, put_answer};
use althing_store::codec::{decode_command, encode_command};
use althing_store::ops::{
    Command, Compare, CompareOp, CompareTarget, KeyRange, Op, OpResult, Range, RangeResult, Revision, Txn,
};
use althing_store::watch::Event;
use althing_store::{Changes, ChangesEnd, CommandResult};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::time::Duration;

/// Up to where a shard has all revisions that the sequencer gave to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Resolved {
    /// Every change up to here is in the state of a replica,
    pub revision: Revision,
    /// once it has applied this entry.
    pub index: Index,
}

/// Asks for changes of one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ChangesRequest {
    /// The shard.
    pub group: GroupId,
    /// Which keys; `None`: all that it owns.
    pub keys: Option<KeyRange>,
    /// Those after this revision; `None`: after the present one.
    pub after: Option<Revision>,
    /// Whether they are wanted with their previous keys.
    pub prev_kv: bool,
    /// Whether history counts that clients have compacted and the shard retains.
    pub retained: bool,
    /// What the caller knows of the shard.
    pub resolved: Resolved,
    /// How long to wait for changes.
    pub wait: Duration,
}

/// Asks a replica to push the changes of some keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subscription {
    /// The poll that it stands for.
    pub(super) request: ChangesRequest,
    /// Disjoint.
    pub(super) ranges: Vec<KeyRange>,
    pub(super) member: MemberId,
    pub(super) id: u64,
    /// The id of the subscription that ends with it.
    pub(super) replaces: u64,
    /// Of the shard range that the member reads.
    pub(super) epoch: u64,
    /// Up to this revision it wants to hear how far the shard is, also without changes of its keys.
    pub(super) progress_upto: Revision,
}

/// The next changes of a [`Subscription`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PushedChanges {
    pub(super) group: GroupId,
    pub(super) id: u64,
    /// Where the push before it ended.
    pub(super) after: Revision,
    pub(super) changes: Changes,
}

/// A request on behalf of watches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchRequest {
    /// To any voter.
    Changes(ChangesRequest),
    /// To the shard's leader: waits until every revision that the sequencer gave to the shard before now is applied, or
    /// never will be.
    Resolve {
        /// The shard.
        group: GroupId,
        /// The member that asks.
        witness: Witness,
    },
    /// To any voter, which responds when it stops pushing.
    Subscribe(Box<Subscription>),
    /// To the member that has subscribed, without a response.
    Push(PushedChanges),
}

/// The answer to a [`WatchRequest`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum WatchResponse {
    /// What there is, or why the shard does not say it.
    Changes(Result<Changes, ChangesEnd>),
    /// The leader's state after it has waited.
    Resolved {
        /// The last entry that it had to apply.
        index: Index,
        /// Its current revision.
        revision: Revision,
    },
}

const PREV_KV: u8 = 1;
const AFTER: u8 = 2;
const RETAINED: u8 = 4;
const SUBSCRIBES: u8 = 8;

const DELETED: u8 = 1;
const HAS_PREV: u8 = 2;

fn flag(set: bool, bit: u8) -> u8 {
    if set { bit } else { 0 }
}

impl ChangesRequest {
    fn encode(&self, subscription: Option<&Subscription>, out: &mut BytesMut) {
        out.put_u8(1);
        out.put_u64_le(self.group.0);
        let flags = flag(self.prev_kv, PREV_KV) | flag(self.after.is_some(), AFTER);
        out.put_u8(flags | flag(self.retained, RETAINED) | flag(subscription.is_some(), SUBSCRIBES));
        out.put_i64_le(self.after.unwrap_or_default().0);
        out.put_i64_le(self.resolved.revision.0);
        out.put_u64_le(self.resolved.index.0);
        out.put_u32_le(u32::try_from(self.wait.as_millis()).unwrap_or(u32::MAX));
        let keys = self.keys.clone().map(|keys| Op::Range(Range::of(keys)));
        let txn = Txn {
            success: keys.into_iter().collect(),
            ..subscription.map(Subscription::to_txn).unwrap_or_default()
        };
        encode_command(&Command::Txn(txn), out);
    }
}

impl Subscription {
    fn to_txn(&self) -> Txn {
        let progress = self.progress_upto.0.cast_unsigned();
        let numbers = [self.member.0, self.id, self.replaces, self.epoch, progress];
        let compare = Compare {
            keys: KeyRange::Single(numbers.into_iter().flat_map(u64::to_le_bytes).collect()),
            op: CompareOp::Equal,
            target: CompareTarget::Mod(0),
        };
        Txn {
            compares: vec![compare],
            success: Vec::new(),
            failure: self
                .ranges
                .iter()
                .map(|keys| Op::Range(Range::of(keys.clone())))
                .collect(),
        }
    }

    fn from_txn(request: ChangesRequest, mut txn: Txn) -> Option<Self> {
        let KeyRange::Single(mut numbers) = txn.compares.pop()?.keys else {
            return None;
        };
        let keys = |op| {
            if let Op::Range(range) = op {
                Some(range.keys)
            } else {
                None
            }
        };
        Some(Self {
            request,
            ranges: txn.failure.into_iter().map(keys).collect::<Option<_>>()?,
            member: MemberId(numbers.try_get_u64_le().ok()?),
            id: numbers.try_get_u64_le().ok()?,
            replaces: numbers.try_get_u64_le().ok()?,
            epoch: numbers.try_get_u64_le().ok()?,
            progress_upto: Revision(numbers.try_get_i64_le().ok()?),
        })
    }
}

impl WatchRequest {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Changes(request) => request.encode(None, out),
            Self::Subscribe(subscription) => subscription.request.encode(Some(subscription), out),
            Self::Push(push) => {
                out.put_u8(3);
                out.put_u64_le(push.group.0);
                out.put_u64_le(push.id);
                out.put_i64_le(push.after.0);
                encode_changes(&push.changes, out);
            }
            Self::Resolve { group, witness } => {
                out.put_u8(2);
                out.put_u64_le(group.0);
                encode_witness(*witness, out);
            }
        }
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Result<Self, ShardMessageError> {
        let short = ShardMessageError::Short(bytes.len());
        match bytes.try_get_u8().map_err(|_| short.clone())? {
            1 => {
                let group = GroupId(bytes.try_get_u64_le().map_err(|_| short.clone())?);
                let flags = bytes.try_get_u8().map_err(|_| short.clone())?;
                let after = Revision(bytes.try_get_i64_le().map_err(|_| short.clone())?);
                let resolved = Resolved {
                    revision: Revision(bytes.try_get_i64_le().map_err(|_| short.clone())?),
                    index: Index(bytes.try_get_u64_le().map_err(|_| short.clone())?),
                };
                let wait = bytes.try_get_u32_le().map_err(|_| short)?;
                let Command::Txn(mut txn) = decode_command(bytes)? else {
                    return Err(ShardMessageError::NoRead);
                };
                let keys = match txn.success.pop() {
                    None => None,
                    Some(Op::Range(range)) => Some(range.keys),
                    Some(_) => return Err(ShardMessageError::NoRead),
                };
                let request = ChangesRequest {
                    group,
                    keys,
                    after: (flags & AFTER != 0).then_some(after),
                    prev_kv: flags & PREV_KV != 0,
                    retained: flags & RETAINED != 0,
                    resolved,
                    wait: Duration::from_millis(wait.into()),
                };
                if flags & SUBSCRIBES == 0 {
                    return Ok(Self::Changes(request));
                }
                let subscription = Subscription::from_txn(request, txn).ok_or(ShardMessageError::NoRead)?;
                Ok(Self::Subscribe(Box::new(subscription)))
            }
            3 => Ok(Self::Push(PushedChanges {
                group: GroupId(bytes.try_get_u64_le().map_err(|_| short.clone())?),
                id: bytes.try_get_u64_le().map_err(|_| short.clone())?,
                after: Revision(bytes.try_get_i64_le().map_err(|_| short)?),
                changes: decode_changes(bytes)?,
            })),
            2 => Ok(Self::Resolve {
                group: GroupId(bytes.try_get_u64_le().map_err(|_| short.clone())?),
                witness: decode_witness(&mut bytes).ok_or(short)?,
            }),
            tag => Err(ShardMessageError::Tag(tag)),
        }
    }
}

fn encode_changes(changes: &Changes, out: &mut BytesMut) {
    let events = &changes.events;
    out.put_u64_le(changes.epoch);
    out.put_u32_le(u32::try_from(events.len()).expect("invariant: a batch has thousands of events"));
    for event in events {
        out.put_u8(flag(event.deleted, DELETED) | flag(event.prev_kv.is_some(), HAS_PREV));
    }
    let kvs = events
        .iter()
        .flat_map(|event| std::iter::once(&event.kv).chain(&event.prev_kv));
    let found = RangeResult {
        kvs: kvs.cloned().collect(),
        ..RangeResult::default()
    };
    let answer = CommandResult {
        revision: changes.upto,
        result: Ok(OpResult::Range(found)),
    };
    put_answer(&answer, out);
}

fn decode_changes(mut bytes: Bytes) -> Result<Changes, ShardMessageError> {
    let short = ShardMessageError::Short(bytes.len());
    let epoch = bytes.try_get_u64_le().map_err(|_| short.clone())?;
    let count = bytes.try_get_u32_le().map_err(|_| short.clone())? as usize;
    if bytes.len() < count {
        return Err(short);
    }
    let flags = bytes.split_to(count);
    let answer = decode_answer(bytes)?;
    let Ok(OpResult::Range(found)) = answer.result else {
        return Err(short);
    };
    let mut kvs = found.kvs.into_iter();
    let event = |flags: &u8| {
        Some(Event {
            kv: kvs.next()?,
            deleted: flags & DELETED != 0,
            prev_kv: if flags & HAS_PREV == 0 { None } else { Some(kvs.next()?) },
        })
    };
    let events = flags.iter().map(event).collect::<Option<Vec<Event>>>();
    Ok(Changes {
        events: events.ok_or(short)?,
        upto: answer.revision,
        epoch,
    })
}

impl WatchResponse {
    /// About the bytes of its keys and values.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Changes(Ok(changes)) => {
                let events = changes.events.iter();
                events.map(althing_shard::watch::event_bytes).sum()
            }
            Self::Changes(Err(_)) | Self::Resolved { .. } => 0,
        }
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Changes(Ok(changes)) => {
                out.put_u8(1);
                encode_changes(changes, out);
            }
            Self::Changes(Err(ChangesEnd::Compacted(revision))) => {
                out.put_u8(2);
                out.put_i64_le(revision.0);
            }
            Self::Changes(Err(ChangesEnd::TooLarge(revision))) => {
                // Earlier releases do not read the last byte, and take it for a compaction beyond the revision.
                out.put_u8(2);
                out.put_i64_le(revision.0.saturating_add(1));
                out.put_u8(1);
            }
            Self::Changes(Err(ChangesEnd::WrongShard)) => out.put_u8(3),
            Self::Resolved { index, revision } => {
                out.put_u8(4);
                out.put_u64_le(index.0);
                out.put_i64_le(revision.0);
            }
        }
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Result<Self, ShardMessageError> {
        let short = ShardMessageError::Short(bytes.len());
        match bytes.try_get_u8().map_err(|_| short.clone())? {
            1 => Ok(Self::Changes(Ok(decode_changes(bytes)?))),
            2 => {
                let revision = Revision(bytes.try_get_i64_le().map_err(|_| short)?);
                Ok(Self::Changes(Err(match bytes.try_get_u8() {
                    Ok(1) => ChangesEnd::TooLarge(Revision(revision.0.saturating_sub(1))),
                    Ok(_) | Err(_) => ChangesEnd::Compacted(revision),
                })))
            }
            3 => Ok(Self::Changes(Err(ChangesEnd::WrongShard))),
            4 => Ok(Self::Resolved {
                index: Index(bytes.try_get_u64_le().map_err(|_| short.clone())?),
                revision: Revision(bytes.try_get_i64_le().map_err(|_| short)?),
            }),
            tag => Err(ShardMessageError::Tag(tag)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use althing_raft::ids::Term;
    use althing_store::ops::{KeyValue, Span};

    fn key_value(value: &'static str) -> KeyValue {
        KeyValue {
            key: Bytes::from_static(b"k"),
            mod_revision: Revision(7),
            value: Bytes::from_static(value.as_bytes()),
            ..KeyValue::default()
        }
    }

    #[test]
    fn requests_come_back() {
        let request = |keys, after| {
            WatchRequest::Changes(ChangesRequest {
                group: GroupId(7),
                keys,
                after,
                prev_kv: after.is_none(),
                retained: after.is_some(),
                resolved: Resolved {
                    revision: Revision(8),
                    index: Index(9),
                },
                wait: Duration::from_millis(4500),
            })
        };
        let part = KeyRange::Part {
            start: Bytes::from_static(b"a"),
            end: None,
            span: Span::default(),
        };
        for request in [
            request(None, None),
            request(Some(part), Some(Revision(0))),
            request(Some(KeyRange::Single(Bytes::from_static(b"k"))), Some(Revision(5))),
            WatchRequest::Resolve {
                group: GroupId(3),
                witness: Witness {
                    member: MemberId(u64::MAX),
                    term: Term(4),
                },
            },
        ] {
            let mut out = BytesMut::new();
            request.encode(&mut out);
            assert_eq!(WatchRequest::decode(out.freeze()), Ok(request));
        }
    }

    #[test]
    fn a_subscription_comes_back_and_is_a_poll_for_a_release_that_does_not_know_its_flag() {
        let request = ChangesRequest {
            group: GroupId(7),
            keys: None,
            after: Some(Revision(5)),
            prev_kv: true,
            retained: false,
            resolved: Resolved::default(),
            wait: Duration::from_secs(5),
        };
        let subscribe = WatchRequest::Subscribe(Box::new(Subscription {
            request: request.clone(),
            ranges: vec![KeyRange::Between(Bytes::new(), "b".into()), KeyRange::From("c".into())],
            member: MemberId(u64::MAX),
            id: 2,
            replaces: 1,
            epoch: 3,
            progress_upto: Revision(i64::MAX),
        }));
        let mut out = BytesMut::new();
        subscribe.encode(&mut out);
        assert_eq!(WatchRequest::decode(out.clone().freeze()), Ok(subscribe));
        out[9] &= !SUBSCRIBES;
        assert_eq!(WatchRequest::decode(out.freeze()), Ok(WatchRequest::Changes(request)));
    }

    #[test]
    fn responses_come_back() {
        let event = |deleted, prev_kv| Event {
            kv: key_value("new"),
            deleted,
            prev_kv,
        };
        let changes = Changes {
            events: vec![
                event(false, None),
                event(true, Some(key_value("old"))),
                event(false, None),
            ],
            upto: Revision(12),
            epoch: 3,
        };
        for response in [
            WatchResponse::Changes(Ok(changes)),
            WatchResponse::Changes(Err(ChangesEnd::Compacted(Revision(4)))),
            WatchResponse::Changes(Err(ChangesEnd::WrongShard)),
            WatchResponse::Resolved {
                index: Index(5),
                revision: Revision(6),
            },
        ] {
            let mut out = BytesMut::new();
            response.encode(&mut out);
            let bytes = out.freeze();
            assert!(
                WatchResponse::decode(bytes.slice(..bytes.len() - 1)).is_err(),
                "{response:?}"
            );
            assert_eq!(WatchResponse::decode(bytes), Ok(response));
        }
    }
}
