//! The keys that a request needs beside its first one. A split between them makes the request dearer instead of spreading it.

use crate::meta::rows;
use althing_store::ops::{KeyRange, Op, Txn};
use althing_store::partition::{Partitioning, Span};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// How far a request reaches from its first key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RequestExtent {
    /// All keys before this one; if it is empty, up to the end.
    Until(#[serde(with = "rows::key")] Bytes),
    /// One more key of a transaction.
    SecondKey(#[serde(with = "rows::key")] Bytes),
    /// All slots of a hashed keyspace.
    AllSlots,
}

impl RequestExtent {
    /// `None` for a single key.
    #[must_use]
    pub fn of_range(keys: &KeyRange) -> Option<Self> {
        match keys {
            KeyRange::Single(_) => None,
            KeyRange::Between(_, end) | KeyRange::Part { end: Some(end), .. } => Some(Self::Until(end.clone())),
            KeyRange::From(_) | KeyRange::Part { end: None, .. } => Some(Self::Until(Bytes::new())),
        }
    }

    /// That of the last operation that needs more than the key `first`.
    #[must_use]
    pub fn of_txn(txn: &Txn, first: &Bytes) -> Option<Self> {
        let of_key = |key: &Bytes| (key != first).then(|| Self::SecondKey(key.clone()));
        let of_keys = |keys: &KeyRange| of_key(keys.start()).or_else(|| Self::of_range(keys));
        txn.success.iter().chain(&txn.failure).rev().find_map(|op| match op {
            Op::Put(put) => of_key(&put.key),
            Op::Range(range) => of_keys(&range.keys),
            Op::Delete(delete) => of_keys(&delete.keys),
            Op::Txn(inner) => Self::of_txn(inner, first),
            Op::Lease(_) => None,
        })
    }

    /// A copy with at most so many bytes, which does not keep the request's buffer.
    pub(super) fn shortened(&self, bytes: usize) -> Self {
        let copy = |key: &Bytes| Bytes::copy_from_slice(&key[..key.len().min(bytes)]);
        match self {
            Self::Until(end) => Self::Until(copy(end)),
            Self::SecondKey(key) => Self::SecondKey(copy(key)),
            Self::AllSlots => Self::AllSlots,
        }
    }

    /// The same in partition keys.
    pub(super) fn partitioned(self, partitioning: Partitioning, first: &Bytes) -> Option<Self> {
        let slot_of = |key: &Bytes| Some(Bytes::copy_from_slice(&partitioning.slot(key)?.to_be_bytes()));
        if partitioning == Partitioning::Range {
            return Some(self);
        }
        match self {
            Self::SecondKey(key) => slot_of(&key).map(Self::SecondKey),
            Self::Until(end)
                if partitioning
                    .slot_of_all(&KeyRange::Between(first.clone(), end.clone()))
                    .is_some() =>
            {
                None
            }
            Self::Until(_) | Self::AllSlots => Some(Self::AllSlots),
        }
    }

    /// Whether a request that begins in a shard needs both sides of a split.
    pub(super) fn crosses(&self, first: &Bytes, shard: &Span, at: &Bytes) -> bool {
        match self {
            Self::Until(end) => first < at && (end.is_empty() || at < end),
            Self::SecondKey(key) => shard.contains(key) && (first < at) != (key < at),
            Self::AllSlots => true,
        }
    }
}
