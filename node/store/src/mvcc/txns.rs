//! This shard's part in cross-shard transactions: what is prepared and locked, and what was decided.
//!
//! Two-phase commit over replicated logs with presumed abort. `Prepare` locks keys; the first `Decide` in the
//! coordinator's group is the outcome; `Finish` carries it out here. Keys that are only read get a shared lock, keys
//! that any branch may change an exclusive one. A lease gets a shared lock if a key gets the lease or if it is attached,
//! and an exclusive one if it is revoked.

use crate::codec::shard::{decode_decision, decode_prepared, encode_decision, encode_prepared};
use crate::codec::{CodecError, Reader};
use crate::mvcc::claim::{Claim, Need};
use crate::mvcc::shard::{Access, each_key_of_txn, each_lease_of_txn};
use crate::ops::{Decision, KeyRange, LeaseId, Op, OpError, Revision, Txn, TxnId};
use althing_raft::ids::GroupId;
use althing_raft::mutant::Mutant;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Most transactions that one shard has prepared at a time. Every command is compared with each of them, so there must
/// be few; further ones are refused as if the first one had locked their keys.
pub const PREPARED_MAX: usize = 1024;
/// Most decisions that one coordinating shard keeps until they are forgotten. Only those of crashed coordinators stay
/// for long.
pub(crate) const DECISIONS_MAX: usize = 1 << 16;

/// A transaction that waits for its decision.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Prepared {
    pub(crate) coordinator: GroupId,
    /// Current revision when it was prepared. If it commits, its revision is later.
    pub(crate) floor: i64,
    pub(crate) part: Txn,
    /// Its locks: shared for keys that it reads, exclusive for keys that it may change; and those of leases.
    locks: Claim,
}

impl Prepared {
    pub(crate) fn new(coordinator: GroupId, floor: i64, part: Txn) -> Self {
        let locks = Claim::of_txn(&part);
        Self {
            coordinator,
            floor,
            part,
            locks,
        }
    }

    pub(crate) fn encode(&self) -> Bytes {
        encode_prepared(self.coordinator, self.floor, &self.part)
    }

    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, CodecError> {
        let (coordinator, floor, part) = decode_prepared(reader)?;
        Ok(Self::new(coordinator, floor, part))
    }

    /// Whether its locks exclude this access. A read at a revision from before the prepare does not see its changes.
    fn locks(&self, keys: &KeyRange, access: Access, at: Option<Revision>) -> bool {
        let before = at.is_some_and(|Revision(at)| at > 0 && at <= self.floor);
        !before && self.locks.touches(keys, access)
    }

    /// Whether it reads at a revision before this one, so that this history must stay until it is finished.
    fn looks_before(&self, revision: i64) -> bool {
        fn any(txn: &Txn, revision: i64) -> bool {
            txn.success.iter().chain(&txn.failure).any(|op| match op {
                Op::Range(range) => range
                    .revision
                    .is_some_and(|Revision(asked)| asked > 0 && asked < revision),
                Op::Put(_) | Op::Delete(_) | Op::Lease(_) => false,
                Op::Txn(inner) => any(inner, revision),
            })
        }
        any(&self.part, revision)
    }
}

/// Which of the two tables a row is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Table {
    Prepared,
    Decided,
}

/// Rows set (`Some`) and removed (`None`).
pub(crate) type TxnChanges = BTreeMap<(Table, TxnId), Option<Bytes>>;

/// All that a shard stores about cross-shard transactions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Transactions {
    pub(crate) prepared: BTreeMap<TxnId, Arc<Prepared>>,
    pub(crate) decided: BTreeMap<TxnId, Decision>,
}

impl Transactions {
    /// Fails with the first prepared transaction, if there is one: the shard as a whole must not change then.
    pub(crate) fn any_prepared(&self) -> Result<(), OpError> {
        match self.prepared.first_key_value() {
            None => Ok(()),
            Some((txn, prepared)) => Err(locked(*txn, prepared.coordinator)),
        }
    }

    /// Whether the keys are free for this access.
    pub(crate) fn admit(&self, keys: &KeyRange, access: Access, at: Option<Revision>) -> Result<(), OpError> {
        let careless = match access {
            Access::Read => Mutant::LockedKeysRead.active(),
            Access::Write => Mutant::LockedKeysWritten.active(),
        };
        if careless {
            return Ok(());
        }
        for (txn, prepared) in &self.prepared {
            if prepared.locks(keys, access, at) {
                return Err(locked(*txn, prepared.coordinator));
            }
        }
        Ok(())
    }

    /// The last revision, at most `current`, up to which these keys have all their changes: a prepared transaction may
    /// commit right after its floor.
    pub(crate) fn settled(&self, keys: &KeyRange, current: i64) -> i64 {
        let open = self
            .prepared
            .values()
            .filter(|prepared| prepared.locks(keys, Access::Read, None));
        open.map(|prepared| prepared.floor).fold(current, i64::min)
    }

    /// As `settled`, for all keys of a transaction.
    pub(crate) fn settled_txn(&self, txn: &Txn, current: i64) -> i64 {
        let mut settled = current;
        if !self.prepared.is_empty() {
            each_key_of_txn(txn, &mut |keys, _, _| settled = self.settled(keys, settled));
        }
        settled
    }

    /// Whether a lease is free for this access.
    pub(crate) fn admit_lease(&self, lease: LeaseId, access: Access) -> Result<(), OpError> {
        let mut prepared = self.prepared.iter();
        let found = prepared.find(|(_, prepared)| prepared.locks.touches_lease(lease, access));
        found.map_or(Ok(()), |(txn, prepared)| Err(locked(*txn, prepared.coordinator)))
    }

    /// Whether all keys and leases of a transaction are free.
    pub(crate) fn admit_txn(&self, txn: &Txn) -> Result<(), OpError> {
        if self.prepared.is_empty() {
            return Ok(());
        }
        let mut result = Ok(());
        each_key_of_txn(txn, &mut |keys, access, at| {
            if result.is_ok() {
                result = self.admit(keys, access, at);
            }
        });
        each_lease_of_txn(txn, &mut |lease, access| {
            if result.is_ok() {
                result = self.admit_lease(lease, access);
            }
        });
        result
    }

    /// The transactions that have locked keys which a read looks at.
    pub(crate) fn locking(&self, txn: &Txn) -> BTreeSet<TxnId> {
        if Mutant::LockedKeysRead.active() {
            return BTreeSet::new();
        }
        let claim = Claim::of_txn(txn);
        let locks = |prepared: &Prepared| claim.each().any(|(keys, access, at)| prepared.locks(&keys, access, at));
        let locking = self.prepared.iter().filter(|(_, prepared)| locks(prepared));
        locking.map(|(txn, _)| *txn).collect()
    }

    /// The first transaction that a request has to wait for.
    pub(crate) fn in_the_way(&self, need: &Need) -> Option<(TxnId, GroupId)> {
        let mut prepared = self.prepared.iter();
        let found = prepared.find(|(txn, prepared)| {
            let later = !need.ended.is_empty() && Mutant::WaitForLaterLocks.active();
            later
                || need.ended.contains(txn)
                || need
                    .keys
                    .each()
                    .any(|(keys, access, at)| prepared.locks(&keys, access, at))
                || prepared.locks.leases_conflict(&need.keys)
        });
        found.map(|(txn, prepared)| (*txn, prepared.coordinator))
    }

    /// Whether history before a revision may be deleted.
    pub(crate) fn admit_compaction(&self, revision: i64) -> Result<(), OpError> {
        let looks = self
            .prepared
            .iter()
            .find(|(_, prepared)| prepared.looks_before(revision));
        looks.map_or(Ok(()), |(txn, prepared)| Err(locked(*txn, prepared.coordinator)))
    }

    /// Loads a stored row.
    pub(crate) fn load(&mut self, table: Table, txn: TxnId, row: Bytes) -> Result<(), CodecError> {
        let mut reader = Reader(row);
        match table {
            Table::Prepared => {
                self.prepared.insert(txn, Arc::new(Prepared::decode(&mut reader)?));
            }
            Table::Decided => {
                self.decided.insert(txn, decode_decision(&mut reader)?);
            }
        }
        reader.finish("a transaction's row")
    }

    /// Both tables as rows.
    pub(crate) fn rows(&self) -> TxnChanges {
        let prepared = self.prepared.iter();
        let prepared = prepared.map(|(txn, prepared)| ((Table::Prepared, *txn), Some(prepared.encode())));
        let decided = self.decided.iter();
        let decided = decided.map(|(txn, decision)| ((Table::Decided, *txn), Some(decision_row(decision))));
        prepared.chain(decided).collect()
    }
}

pub(crate) fn decision_row(decision: &Decision) -> Bytes {
    let mut out = Vec::new();
    encode_decision(decision, &mut out);
    out.into()
}

pub(crate) fn locked(txn: TxnId, coordinator: GroupId) -> OpError {
    OpError::Locked { txn, coordinator }
}
