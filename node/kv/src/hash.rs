//! The request for a hash of a history, and its result.

use crate::ops::Revision;

/// Which history to hash: the keys as they were at one revision, and all later changes up to another one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HashQuery {
    /// The first of these revisions. The compacted revision counts if it is later.
    pub from: Revision,
    /// The last one; `None`: the present revision. In a sequenced shard, all of its changes up to there must be applied
    /// or locked.
    pub upto: Option<Revision>,
}

/// The hash of a shard's history, or of a keyspace's.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct HistoryHash {
    /// Sum over the changes.
    pub sum: u64,
    /// The first revision that was asked for, or the compacted one; -1 if nothing was ever compacted.
    pub from: Revision,
    /// The last revision.
    pub upto: Revision,
}

impl HistoryHash {
    /// The hash with another shard's changes of the same revisions.
    #[must_use]
    pub fn with(self, other: Self) -> Self {
        Self {
            sum: self.sum.wrapping_add(other.sum),
            ..self
        }
    }

    /// The hash in 32 bits, as etcd's API has it.
    #[must_use]
    pub fn short(self) -> u32 {
        let [a, b, c, d, e, f, g, h] = self.sum.to_le_bytes();
        u32::from_le_bytes([a, b, c, d]) ^ u32::from_le_bytes([e, f, g, h])
    }
}
