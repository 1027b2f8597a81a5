//! Several transactions in one two-phase commit, each at a revision of its own.
//!
//! A batch is a transaction whose success branch holds the others. Shards evaluate all comparisons on the state before
//! the batch. A comparison of a key that an earlier transaction of the batch writes is evaluated here instead.

use crate::map::RouteTable;
use crate::route::{Mismatch, Parts, Prepared, Shape, merge};
use althing_raft::ids::GroupId;
use althing_store::compare_holds;
use althing_store::ops::{CompareTarget, Decision, KeyRange, KeyValue, Op, OpError, OpResult, Revision, Txn, Verdict};
use bytes::Bytes;
use std::collections::BTreeMap;

/// Most weight of a batch: about its bytes in the log.
pub const BATCH_WEIGHT_MAX: usize = 512 << 10;
/// Weight of a transaction, comparison or operation beside its key and value.
const OP_WEIGHT: usize = 512;
/// Weight of a key in a response. A batch returns no more keys than one transaction of 128 operations.
const RETURNED_WEIGHT: usize = BATCH_WEIGHT_MAX / 128;

fn single(keys: &KeyRange) -> Option<usize> {
    matches!(keys, KeyRange::Single(_)).then(|| keys.start().len())
}

impl Parts {
    /// Its share of [`BATCH_WEIGHT_MAX`]. `None` if it must run alone: it may fail, or the request does not tell what it
    /// changes or how its comparisons end after another transaction.
    #[must_use]
    pub fn batch_weight(&self) -> Option<usize> {
        let compares = self.whole.compares.iter().map(|compare| match &compare.target {
            CompareTarget::Version(1..) | CompareTarget::Create(1..) => None,
            CompareTarget::Value(value) => Some(single(&compare.keys)? + value.len()),
            CompareTarget::Version(_) | CompareTarget::Create(_) | CompareTarget::Mod(_) | CompareTarget::Lease(_) => {
                single(&compare.keys)
            }
        });
        let previous = |prev_kv: bool| usize::from(prev_kv) * RETURNED_WEIGHT;
        let ops = self.whole.success.iter().chain(&self.whole.failure).map(|op| match op {
            Op::Put(put) if put.lease == Some(0) => {
                Some(put.key.len() + put.value.as_ref()?.len() + previous(put.prev_kv))
            }
            Op::Delete(delete) => Some(single(&delete.keys)? + previous(delete.prev_kv)),
            Op::Range(range) if range.revision.is_none() => Some(single(&range.keys)? + RETURNED_WEIGHT),
            Op::Put(_) | Op::Range(_) | Op::Txn(_) | Op::Lease(_) => None,
        });
        let weight = compares
            .chain(ops)
            .try_fold(OP_WEIGHT, |sum, bytes| Some(sum + OP_WEIGHT + bytes?));
        weight.filter(|_| self.shape == Shape::Txn)
    }

    /// A batch of requests that have a [`Parts::batch_weight`].
    #[must_use]
    pub fn batch<'a>(table: &RouteTable, requests: impl IntoIterator<Item = &'a Self>) -> Self {
        let success = requests.into_iter().map(|parts| Op::Txn(parts.whole.clone())).collect();
        Self {
            shape: Shape::Batch,
            ..Self::of_txn(
                table,
                Txn {
                    success,
                    ..Txn::default()
                },
            )
        }
    }

    /// Number of consecutive revisions that its commit takes.
    #[must_use]
    pub fn revision_count(&self) -> u32 {
        match self.shape {
            Shape::Batch => u32::try_from(self.whole.success.len()).expect("invariant: a batch is bounded"),
            Shape::Txn | Shape::Single => 1,
        }
    }

    /// The decision to commit, from `revision` on.
    ///
    /// # Errors
    /// As [`Parts::choose`].
    pub fn commit(
        &self,
        prepared: &BTreeMap<GroupId, Prepared>,
        revision: Revision,
    ) -> Result<Result<Decision, OpError>, Mismatch> {
        Ok(self.choose(prepared, revision)?.map(|path| match self.shape {
            Shape::Batch => Decision::CommitBatch {
                revision,
                branches: branches(&self.whole, prepared, revision),
            },
            Shape::Txn | Shape::Single => Decision::Commit { revision, path },
        }))
    }
}

fn branches(batch: &Txn, prepared: &BTreeMap<GroupId, Prepared>, Revision(first): Revision) -> Vec<bool> {
    let mut written: BTreeMap<&Bytes, Option<KeyValue>> = BTreeMap::new();
    let mut branches = Vec::new();
    for (op, revision) in batch.success.iter().zip((first..).map(Revision)) {
        let Op::Txn(txn) = op else {
            unreachable!("invariant: a batch holds transactions")
        };
        // The batch itself has the first verdicts.
        let number = branches.len() + 1;
        let succeeds = txn
            .compares
            .iter()
            .enumerate()
            .all(|(at, compare)| match written.get(compare.keys.start()) {
                Some(kv) => compare_holds(compare, kv.as_ref()),
                None => Verdict::all(
                    prepared
                        .values()
                        .filter_map(|shard| shard.verdicts[number].get(at).copied()),
                ),
            });
        for op in if succeeds { &txn.success } else { &txn.failure } {
            if let Op::Put(put) = op {
                // Version and creation are compared with no number above zero, so any positive one will do.
                let kv = KeyValue {
                    create_revision: revision,
                    mod_revision: revision,
                    version: 1,
                    value: put.value.clone().unwrap_or_default(),
                    ..KeyValue::default()
                };
                written.insert(&put.key, Some(kv));
            } else if let Op::Delete(delete) = op {
                written.insert(delete.keys.start(), None);
            }
        }
        branches.push(succeeds);
    }
    branches
}

/// Gives each transaction of a merged batch the revision for its header.
pub(super) fn set_headers(merged: &mut OpResult, first: i64) {
    if let OpResult::Txn { results, .. } = merged {
        for ((header, result), revision) in results.iter_mut().zip(first..) {
            *header = Revision(revision - i64::from(!merge::changed(result, Revision(revision))));
        }
    }
}
