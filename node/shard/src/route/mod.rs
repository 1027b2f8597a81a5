//! Finds the shards that answer a request, and merges their answers into one.
//!
//! Contract: [`plan`] finds the shards of a request in a [`RouteTable`] and divides the request into one part for each.
//! A part is a transaction of the same shape as the request, in which operations on other shards' keys are replaced by
//! ranges that find nothing. So [`Parts::merge`] can merge the answers operation by operation, into the answer that one
//! shard with all the keys would give. A part names only keys that its shard owns according to the table. A shard that
//! owns others refuses it, so a stale table costs a retry.
//!
//! What it is not: it runs nothing; `crate::txn` does.

mod batch;
mod compaction;
mod leases;
mod merge;
mod pages;
mod parts;
mod read_plan;

pub use batch::BATCH_WEIGHT_MAX;
pub use compaction::Compaction;
pub use leases::{Attachment, home_of_leases, lease_txn, leases_elsewhere, revocation, shards_with_lease};
pub use pages::Page;
pub use parts::owners;
pub use read_plan::{ReadConsistency, ReadPlan, look, names_revision, range_names_revision, serializable_locks};

use crate::map::RouteTable;
use althing_raft::ids::GroupId;
use althing_store::ops::{Command, LeaseOp, Op, OpError, OpResult, Range, Revision, RevisionSource, Txn, Verdict};
use std::collections::BTreeMap;

/// Most shards that one writing transaction may touch. Each costs two entries in its log and holds its locks until the
/// slowest shard has answered, so a wider transaction would delay too many others. A revocation may touch more: a lease
/// that cannot be revoked would keep its keys for ever.
pub const TXN_SHARDS_MAX: usize = 64;
/// Most shards that one read may touch, so that one node can have all the requests for it under way. A keyspace with
/// more shards is read in narrower ranges.
pub const READ_SHARDS_MAX: usize = 1024;

/// A request, as a client sent it.
#[derive(Clone, Copy, Debug)]
pub enum Request<'r> {
    /// A range.
    Range(&'r Range),
    /// A transaction that cannot write.
    ReadTxn(&'r Txn),
    /// Anything else.
    Command(&'r Command),
}

/// How a request is executed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Plan {
    /// One shard executes it unchanged. For reads only where revisions are dense, see [`Plan::Snapshot`].
    One(GroupId),
    /// A read at one revision on every shard that it touches: [`crate::txn::SnapshotRead`]. In a sequenced keyspace
    /// also on a single shard. A shard that has not waited for the revisions that it was given could show writes of
    /// several shards in the wrong order: a client reads y at 7, then x without its write at 5, while a snapshot at 6
    /// has that write and not y.
    Snapshot(Parts),
    /// A write on several shards: [`crate::txn::Transaction`].
    TwoPhase(Parts),
    /// The same command on every shard, one after another: [`Compaction`].
    Everywhere(Vec<GroupId>),
}

/// Why a request cannot be planned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RouteError {
    /// It touches too many shards.
    #[error("the request touches {shards} shards and at most {max} may be touched at once; use narrower ranges")]
    TooManyShards {
        /// Number of shards that it touches.
        shards: usize,
        /// The limit.
        max: usize,
    },
    /// It is a command for the state machine of one shard, not for a keyspace.
    #[error("commands about a shard are not routed by keys; send them to its group")]
    NotRouted,
}

/// The answers of shards do not match their parts: the shards run another version, or there is a bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("shards answered {found} where {wanted} was due; they may run another version")]
pub struct Mismatch {
    /// What was expected.
    pub wanted: &'static str,
    /// What came.
    pub found: &'static str,
}

/// The form of a request before it became a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Shape {
    /// A transaction.
    Txn,
    /// One operation, which is now the only one of a transaction.
    Single,
    /// Several transactions, which are now nested in one.
    Batch,
}

/// A request, divided into one part for each shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Parts {
    whole: Txn,
    parts: BTreeMap<GroupId, Txn>,
    shape: Shape,
}

/// What a shard reports after it has locked its part (`ShardResult::Prepared`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Prepared {
    /// The results of the comparisons, for each transaction in depth-first order.
    pub verdicts: Vec<Vec<Verdict>>,
    /// The errors that the branches (success, failure) would cause, for each transaction in the same order.
    pub errors: Vec<[Option<OpError>; 2]>,
}

/// Plans a request.
///
/// # Errors
/// If it touches too many shards, or is not a client's request.
pub fn plan(table: &RouteTable, request: Request<'_>) -> Result<Plan, RouteError> {
    match only_shard(table, request) {
        Some(group) => Ok(Plan::One(group)),
        None => divide(table, request),
    }
}

/// The keyspace's only shard, if it executes the request unchanged. Most keyspaces have one shard, and [`divide`] copies the
/// request several times to find that out.
fn only_shard(table: &RouteTable, request: Request<'_>) -> Option<GroupId> {
    let [only] = table.shards() else {
        return None;
    };
    let unchanged = match request {
        Request::Range(_) | Request::ReadTxn(_) => table.source == RevisionSource::Dense,
        Request::Command(command) => match command {
            Command::Put(_) | Command::Delete(_) | Command::Txn(_) => true,
            Command::Compact(_) | Command::Shard(_) => false,
        },
    };
    unchanged.then_some(only.group)
}

/// Plans a request by the keys that it touches.
fn divide(table: &RouteTable, request: Request<'_>) -> Result<Plan, RouteError> {
    let reading = |parts: Parts| match (table.source, parts.only()) {
        (RevisionSource::Dense, Some(group)) => Ok(Plan::One(group)),
        (RevisionSource::Dense | RevisionSource::Sequenced, _) => parts.at_most(READ_SHARDS_MAX).map(Plan::Snapshot),
    };
    let writing = |parts: Parts| match parts.only() {
        Some(group) => Ok(Plan::One(group)),
        None if parts.revokes() => Ok(Plan::TwoPhase(parts)),
        None => parts.at_most(TXN_SHARDS_MAX).map(Plan::TwoPhase),
    };
    match request {
        Request::Range(range) => reading(Parts::of_op(table, Op::Range(range.clone()))),
        Request::ReadTxn(txn) => reading(Parts::of_txn(table, txn.clone())),
        Request::Command(command) => match command {
            Command::Put(put) => Ok(Plan::One(table.shard_of(&put.key).group)),
            Command::Delete(delete) => writing(Parts::of_op(table, Op::Delete(delete.clone()))),
            Command::Txn(txn) => writing(Parts::of_txn(table, txn.clone())),
            Command::Compact(_) => Ok(Plan::Everywhere(
                table.shards().iter().map(|route| route.group).collect(),
            )),
            Command::Shard(_) => Err(RouteError::NotRouted),
        },
    }
}

impl Parts {
    fn of_txn(table: &RouteTable, whole: Txn) -> Self {
        Self {
            parts: parts::cut(table, &whole),
            whole,
            shape: Shape::Txn,
        }
    }

    fn of_op(table: &RouteTable, op: Op) -> Self {
        let success = vec![op];
        let whole = Txn {
            success,
            ..Txn::default()
        };
        Self {
            shape: Shape::Single,
            ..Self::of_txn(table, whole)
        }
    }

    /// The shard, if it is only one.
    fn only(&self) -> Option<GroupId> {
        let (group, _) = self.parts.first_key_value()?;
        (self.parts.len() == 1).then_some(*group)
    }

    fn at_most(self, max: usize) -> Result<Self, RouteError> {
        match self.parts.len() {
            shards if shards > max => Err(RouteError::TooManyShards { shards, max }),
            _ => Ok(self),
        }
    }

    /// Whether it revokes a lease.
    fn revokes(&self) -> bool {
        let revokes = |op: &Op| matches!(op, Op::Lease(LeaseOp::Revoke { .. }));
        self.whole.success.iter().any(revokes)
    }

    /// The whole request, as a transaction.
    #[must_use]
    pub fn whole(&self) -> &Txn {
        &self.whole
    }

    /// Each shard's part.
    #[must_use]
    pub fn each(&self) -> &BTreeMap<GroupId, Txn> {
        &self.parts
    }

    /// The branch that each transaction of the request takes, in depth-first order (`Decision::Commit`), according to
    /// what all shards reported.
    ///
    /// # Errors
    /// The inner error is for the client: a branch to be taken would be refused, or reads at `revision` or later, which
    /// is the transaction's own. If several shards have errors, any of them is returned.
    pub fn choose(
        &self,
        prepared: &BTreeMap<GroupId, Prepared>,
        revision: Revision,
    ) -> Result<Result<Vec<bool>, OpError>, Mismatch> {
        merge::choose(&self.whole, prepared, revision)
    }

    /// Merges the answers of all parts at a revision. Returns the revision for the header, which is the one before if
    /// nothing has changed, and the answer to the request.
    ///
    /// # Errors
    /// If the answers do not match the parts.
    pub fn merge(
        &self,
        results: &BTreeMap<GroupId, OpResult>,
        Revision(revision): Revision,
    ) -> Result<(Revision, OpResult), Mismatch> {
        let mut merged = merge::merge(&self.whole, results.values().collect())?;
        let unchanged = !merge::changed(&merged, Revision(revision));
        if self.shape == Shape::Batch {
            batch::set_headers(&mut merged, revision);
        }
        if self.shape == Shape::Single
            && let OpResult::Txn { results, .. } = &mut merged
            && let Some((_, only)) = results.pop()
        {
            merged = only;
        }
        Ok((Revision(revision - i64::from(unchanged)), merged))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::map::{KeyspaceId, MemberRecord};
    use crate::meta::MetaState;
    use althing_raft::ids::MemberId;
    use althing_store::ops::{Delete, KeyRange};
    use bytes::Bytes;

    #[test]
    fn a_request_to_a_keyspace_with_one_shard_is_planned_as_if_it_were_cut_into_parts() {
        let mut map = MetaState::default();
        let members = BTreeMap::from([(MemberId(1), MemberRecord::default())]);
        map.apply(&map.initial_map(&members).unwrap());
        let mut table = RouteTable::all(&map).remove(&KeyspaceId::FIRST).unwrap();
        let (a, b) = (Bytes::from_static(b"a"), Bytes::from_static(b"b"));
        let mut txns = vec![Txn::default()];
        let mut commands = vec![Command::Compact(Revision(7))];
        for keys in [
            KeyRange::Single(a.clone()),
            KeyRange::Between(a.clone(), b.clone()),
            // No key lies there.
            KeyRange::Between(b, a.clone()),
            KeyRange::From(a),
        ] {
            for revision in [None, Some(Revision(7))] {
                let range = Range {
                    revision,
                    ..Range::of(keys.clone())
                };
                txns.push(Txn {
                    success: vec![Op::Range(range)],
                    ..Txn::default()
                });
            }
            commands.push(Command::Delete(Delete { keys, prev_kv: false }));
        }
        commands.extend(txns.iter().cloned().map(Command::Txn));
        let ranges = txns.iter().flat_map(|txn| &txn.success).filter_map(|op| match op {
            Op::Range(range) => Some(Request::Range(range)),
            Op::Put(_) | Op::Delete(_) | Op::Lease(_) | Op::Txn(_) => None,
        });
        let reads = ranges.chain(txns.iter().map(Request::ReadTxn));
        let requests: Vec<Request<'_>> = reads.chain(commands.iter().map(Request::Command)).collect();
        assert_eq!(requests.len(), 17 + 14);
        for source in [RevisionSource::Dense, RevisionSource::Sequenced] {
            table.source = source;
            for request in &requests {
                let planned = plan(&table, *request);
                assert_eq!(planned, divide(&table, *request), "{source:?} {request:?}");
            }
        }
    }
}
