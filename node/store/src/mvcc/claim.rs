//! The keys that a request needs, to compare it with locks and with other requests that wait for them.

use crate::mvcc::shard::{Access, each_key, each_key_of_txn, each_lease, each_lease_of_txn};
use crate::ops::{Command, KeyRange, LeaseId, Revision, ShardCommand, Txn, TxnId};
use bytes::Bytes;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// The keys that a request reads and those that it may change, in any branch; and the same of leases.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Claim {
    /// With the revision that the client named, if it named one.
    read: Vec<(KeyRange, Option<Revision>)>,
    /// Single keys that it may change, in order. The revocation of a lease may have thousands, and every command of the
    /// shard is compared with them.
    written: Vec<Bytes>,
    /// Ranges that it may change.
    written_ranges: Vec<KeyRange>,
    /// Leases that must stay (`Read`), and those that it may end (`Write`).
    leases: Vec<(LeaseId, Access)>,
}

impl Claim {
    /// The keys of a command. `Prepare` needs the keys of its part; other shard commands need none.
    #[must_use]
    pub fn of(command: &Command) -> Self {
        if let Command::Shard(ShardCommand::Prepare { part, .. }) = command {
            return Self::of_txn(part);
        }
        let mut claim = Self::default();
        each_key(command, &mut |keys, access, at| claim.add(keys, access, at));
        each_lease(command, &mut |lease, access| claim.leases.push((lease, access)));
        claim.sorted()
    }

    pub(crate) fn of_txn(txn: &Txn) -> Self {
        let mut claim = Self::default();
        each_key_of_txn(txn, &mut |keys, access, at| claim.add(keys, access, at));
        each_lease_of_txn(txn, &mut |lease, access| claim.leases.push((lease, access)));
        claim.sorted()
    }

    fn add(&mut self, keys: &KeyRange, access: Access, at: Option<Revision>) {
        match access {
            Access::Read => self.read.push((keys.clone(), at)),
            Access::Write if matches!(keys, KeyRange::Single(_)) => self.written.push(keys.start().clone()),
            Access::Write => self.written_ranges.push(keys.clone()),
        }
    }

    /// To be called once all keys are added.
    fn sorted(mut self) -> Self {
        self.written.sort_unstable();
        self
    }

    /// Whether one of the two requests may change keys or end leases that the other one needs.
    #[must_use]
    pub fn conflicts(&self, other: &Self) -> bool {
        self.each().any(|(keys, access, _)| other.touches(&keys, access)) || self.leases_conflict(other)
    }

    /// Whether one of the two requests may end leases that the other one needs.
    pub(crate) fn leases_conflict(&self, other: &Self) -> bool {
        self.leases
            .iter()
            .any(|(lease, access)| other.touches_lease(*lease, *access))
    }

    /// Whether another request's access to a lease conflicts with this claim.
    pub(crate) fn touches_lease(&self, lease: LeaseId, access: Access) -> bool {
        let conflicts =
            |(mine, need): &(LeaseId, Access)| *mine == lease && (*need == Access::Write || access == Access::Write);
        self.leases.iter().any(conflicts)
    }

    /// Whether another request's access to these keys conflicts with this claim.
    pub(crate) fn touches(&self, keys: &KeyRange, access: Access) -> bool {
        let first = self.written.partition_point(|written| written < keys.start());
        let first = self.written.get(first);
        first.is_some_and(|written| keys.contains(written))
            || self.written_ranges.iter().any(|written| written.overlaps(keys))
            || access == Access::Write && self.read.iter().any(|(read, _)| read.overlaps(keys))
    }

    pub(crate) fn each(&self) -> impl Iterator<Item = (Cow<'_, KeyRange>, Access, Option<Revision>)> {
        let read = self
            .read
            .iter()
            .map(|(keys, at)| (Cow::Borrowed(keys), Access::Read, *at));
        let single = self.written.iter().cloned().map(KeyRange::Single).map(Cow::Owned);
        let written = single.chain(self.written_ranges.iter().map(Cow::Borrowed));
        read.chain(written.map(|keys| (keys, Access::Write, None)))
    }
}

/// What a request that met a lock waits for.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Need {
    /// These keys must be free for it.
    pub keys: Claim,
    /// None of these transactions may be prepared any more.
    pub ended: BTreeSet<TxnId>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::{Delete, Op, Range};
    use bytes::Bytes;
    use proptest::prelude::*;

    fn keys() -> impl Strategy<Value = KeyRange> {
        let key = || "[a-d]{1,2}".prop_map(Bytes::from);
        prop_oneof![
            4 => key().prop_map(KeyRange::Single),
            1 => (key(), key()).prop_map(|(start, end)| KeyRange::Between(start, end)),
            1 => key().prop_map(KeyRange::From),
        ]
    }

    fn txn() -> impl Strategy<Value = Txn> {
        let op = (keys(), any::<bool>()).prop_map(|(keys, writes)| {
            if writes {
                Op::Delete(Delete { keys, prev_kv: false })
            } else {
                Op::Range(Range::of(keys))
            }
        });
        let ops = proptest::collection::vec(op, 0..8);
        ops.prop_map(|success| Txn {
            success,
            ..Txn::default()
        })
    }

    /// All keys of a transaction, and whether it may change them.
    fn all_keys(txn: &Txn) -> Vec<(KeyRange, bool)> {
        let mut all = Vec::new();
        each_key_of_txn(txn, &mut |keys, access, _| {
            all.push((keys.clone(), access == Access::Write))
        });
        all
    }

    proptest! {
        #[test]
        fn two_requests_conflict_if_one_may_change_a_key_of_the_other(one in txn(), other in txn()) {
            let (mine, theirs) = (all_keys(&one), all_keys(&other));
            let meets = |(keys, writes): &(KeyRange, bool)| {
                theirs.iter().any(|(others, write)| (*writes || *write) && keys.overlaps(others))
            };
            let conflict = mine.iter().any(meets);
            prop_assert_eq!(Claim::of_txn(&one).conflicts(&Claim::of_txn(&other)), conflict);
        }
    }
}
